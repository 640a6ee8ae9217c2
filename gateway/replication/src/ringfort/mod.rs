//! Sends a key to another Ringfort.

mod client;
pub(crate) mod exact;
mod merge;
mod pieces;
mod placement;
pub(crate) mod plan;
mod survey;
