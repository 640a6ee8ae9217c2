//! Backups of metadata.

pub(crate) mod load;
pub(crate) mod load_tiered;
pub(crate) mod save;
