//! The object layer: what S3 does to objects, without HTTP.
//!
//! [`Objects::object`] gives an [`Actor`] a handle for one key. Every client's write goes through `ObjectHandle::commit` or, for
//! existing versions, [`ObjectHandle::commit_edit`]. The module `body` handles uploads and downloads. Authorization is the
//! caller's job.
//!
//! The background services (rewrites, tiering and lifecycle rules) live in crates that depend on this one. They change how a
//! version is stored through [`swap`]. Reads do not depend on those crates, because [`tier_store`] fetches the bodies that were
//! moved to a tier (a remote store).

mod actor;
mod body;
mod cleanup;
mod commit;
mod copy;
pub mod damage;
mod delete;
mod encryption;
mod erase;
mod events;
mod get;
mod handle;
mod hidden_upload;
pub mod history;
mod invocation;
pub mod limits;
mod list;
pub mod list_position;
pub mod metrics;
pub mod multipart;
mod mutation;
mod pass;
mod pending_put;
mod put;
mod quota;
mod receipt;
mod relabel;
mod resume;
mod rewind;
pub mod search;
mod settings_follower;
pub mod stored_chunks;
pub mod swap;
#[cfg(test)]
mod tests;
pub mod tier_store;
pub mod verify;
mod version_ids;
pub mod walk;

pub use actor::{Actor, RetryStatus, System};
pub use body::{BodySource, BodyTransfer, StreamSource, WrittenBody};
pub use commit::CommitOutcome;
pub use delete::{DeleteResult, VersionRemoval};
pub use encryption::{KeyUse, has_customer_key, object_encryption, upload_encryption};
pub use get::ObjectVersion;
pub use handle::{ObjectHandle, Objects};
pub use invocation::Invocation;
pub use mutation::{KeyMutation, RemovalFilter};
pub use pass::BucketPass;
pub use pending_put::PendingPut;
pub use put::{PutOptions, SourceObject};
pub use receipt::{PutResult, WriteReceipt};

use actor::SystemFor;
use commit::{CommitResult, CommitRound, Mutation, PendingChunks};
use mutation::NewObject;

/// The most attempts that an operation makes if its bucket or its key keeps changing concurrently.
pub const ATTEMPTS_MAX: usize = 6;
