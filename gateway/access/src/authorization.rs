//! Who may do what. Every request is decided here, and so is each object that it names: a copy's source, an entry of
//! DeleteObjects. Pure: `ringfort_gateway::ops` collects what a decision needs.
//!
//! A request needs permissions ([`needed`]). [`decide`] grants or denies each one, based on the rights of the access key or its
//! user ([`identity`]) and on what the bucket's owner allows others.

mod context;
mod decision;
mod granted;
pub mod identity;
pub mod minio_users;
pub mod minio_versions;
mod permission;
mod request_keys;

pub use context::{RequestFacts, request_to};
pub use decision::{AccessList, AccessRequest, Decision, decide, is_restricted, judge};
pub use granted::granted;
pub use permission::{in_snapshot, needed};
pub use request_keys::{
    NEW_OBJECT_KEYS, add_condition, add_encryption, add_parameters, add_request_tags,
};
pub use ringfort_policy::Permission;
