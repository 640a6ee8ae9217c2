//! Sends a key to a store that is no Ringfort.

mod labels;
pub(crate) mod sync;
mod top;
mod upload;
pub(crate) mod upload_record;
mod write;
