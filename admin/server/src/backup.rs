//! Backups of metadata, and pins for backups as files.

pub(crate) mod load;
pub(crate) mod load_tiered;
pub(crate) mod pin;
pub(crate) mod save;
