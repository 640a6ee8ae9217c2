//! Writes and reads the chunks of erasure-coded pools. The plans decide, and the drivers beside them send the requests.

pub(super) mod frames;
mod parity;
pub(super) mod read;
mod read_plan;
mod write;
mod write_plan;
