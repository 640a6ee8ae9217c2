//! Sends a key to a store that is no Ringfort.

pub(crate) mod copy;
mod labels;
mod sync;
mod top;
mod upload;
pub(crate) mod upload_record;
mod write;
