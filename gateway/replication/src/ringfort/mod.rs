//! Sends a key to another Ringfort.

mod exact;
mod merge;
pub(crate) mod pieces;
mod placement;
pub(crate) mod plan;
pub(crate) mod survey;
