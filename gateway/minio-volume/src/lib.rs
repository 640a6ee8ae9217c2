//! Reads the drives of a stopped MinIO: a single drive, or one erasure set. docs/internals/design/takeover.md has the format.
//!
//! Nothing here writes, starts a thread or reads a clock. Every call blocks, and reaches files only through [`Drive`].
//!
//! An error names what could not be read. Its kind is the operating system's, or one of these:
//!
//! | Kind | Meaning |
//! |---|---|
//! | `InvalidData` | a file is damaged, or MinIO did not write it |
//! | `Unsupported` | a feature or a format that this crate does not read |
//! | `InvalidInput` | `MINIO_KMS_SECRET_KEY` is missing or wrong |

mod body;
mod documents;
mod drive;
mod encryption;
mod error;
mod history;
mod kms;
mod meaning;
mod shards;
mod stream;
#[cfg(test)]
mod tests;
mod volume;
mod walk;
mod xl_meta;

pub use body::Unsealed;
pub use documents::{BucketSettings, SYSTEM_BUCKET};
pub use drive::{DirEntry, Drive, LocalDrive};
pub use encryption::Encryption;
pub use history::{History, Part, Version, meta_path};
pub use kms::KmsKey;
pub use meaning::hash_meaning;
pub use volume::Volume;
pub use walk::Walk;
