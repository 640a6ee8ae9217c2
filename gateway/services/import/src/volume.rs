//! The volume of a stopped MinIO as the source of an import.

mod body;
mod contents;
mod driver;
mod listing;

pub(crate) use contents::VolumeSource;
pub use driver::{VOLUME_IMPORT, VolumeImport, VolumeOutcome};
pub(crate) use listing::StoredKey;
