//! The client for other S3 stores.
//!
//! Calls retry what may pass, unless that could add a version twice, and end within minutes of a stall. A listing or a body is complete, or it ends with an error. Signed
//! requests go only to the configured endpoint, or from one AWS region to another. Requests are path-style.

mod bucket;
mod config;
mod error;
mod lifecycle;
mod listing;
mod object;
mod probe;
mod profile;
mod purge;
mod request;
mod retry;
mod store;
#[cfg(test)]
mod tests;
mod write;
mod xml;

pub use config::{Clock, Credentials, RemoteConfig};
pub use error::RemoteError;
pub use lifecycle::Retention;
pub use listing::{
    HistoryListing, KeyHistory, ListedDetails, ListedVersion, OpenUpload, UploadListing,
    is_implied_marker,
};
pub use object::{ObjectBody, ObjectHead, ObjectRef};
pub use profile::Feature;
use ringfort_boxed::boxed;
pub use store::{IMPORTING_HEADER, RemoteStore};
pub use write::{BucketVersioning, Payload, StoredObject};
