//! Sends a key to another Ringfort.

mod changes;
mod client;
mod merge;
pub(crate) mod null;
mod pieces;
mod placement;
mod survey;
