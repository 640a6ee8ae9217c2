//! The log: append-only segment files of self-describing records.

pub mod file;
pub mod location;
pub(crate) mod reader;
pub(crate) mod record_format;
pub mod scan;
pub(crate) mod window;
pub mod writer;
mod zeros;
