//! MinIO's dialect. The import carries identities and bucket settings over with it, and the S3 port answers MinIO's clients.
//!
//! Where a rule has no exact translation, the result allows less and deletes less, and an [`Omission`] names it.
//!
//! Left out: fetching the documents, and objects.

pub mod admin;
mod anonymous;
pub mod answers;
pub mod batch;
mod bucket;
pub mod bucket_policy;
pub mod documents;
mod export;
pub mod extension;
mod identities;
mod omission;
mod policy;
pub mod settings;
pub mod stored;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;

pub use anonymous::set_anonymous;
pub use bucket::{BucketDocuments, BucketPlan, Dialect, PublicAccess, SUBRESOURCES};
pub use export::{
    BUCKET_EXPORT_PATH, BucketExport, EXPORT_BYTES_MAX, ExportError, IAM_EXPORT_PATH, IamExport,
};
pub use identities::{
    IamDestination, IamReport, apply_identities, correct_boundaries, plan_identities,
};
pub use omission::Omission;
pub use policy::session_policy;
