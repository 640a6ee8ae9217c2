//! Sends a key to another Ringfort.

mod client;
mod exact;
mod merge;
mod pieces;
mod placement;
pub(crate) mod plan;
mod survey;
