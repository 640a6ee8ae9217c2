//! Copies buckets, with their history, from another S3 store or from the volume of a stopped MinIO.
//!
//! [`Imports`] takes an operator's requests, and [`run_imports`] carries them out. A job goes through phases (`job`). Each phase
//! visits the buckets (`pass`), walks both stores' listings (`walk`), and handles one key at a time (`key`).
//!
//! The source is only read. Only buckets that the import has created are written to. A version is deleted here only if the source,
//! asked for it by name, says that it is gone, and only after a `survey` of its bucket has found the deletions ordinary, or the
//! operator has consented to them.
//!
//! [`VolumeImport`] runs the same phases on a volume, within one process.

mod attributes;
mod buckets;
mod consent;
mod control;
mod copy;
pub mod diff;
mod error;
mod exports;
mod hidden_keys;
mod job;
mod key;
mod losses;
pub mod metrics;
mod origin;
mod pass;
mod progress;
mod record;
mod source;
mod survey;
mod sync;
mod volume;
mod walk;
mod worker;

pub use control::Imports;
pub use error::ImportError;
pub use ringfort_remote::IMPORTING_HEADER;
pub use source::SourceClient;
pub use volume::{VOLUME_IMPORT, VolumeImport, VolumeOutcome};
pub use worker::run_imports;
