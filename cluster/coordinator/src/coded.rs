//! Writes and reads the chunks of erasure-coded pools. `read_plan` and `write_plan` decide what to request, without IO. `read`
//! and `write` send those requests.

pub(super) mod frames;
mod parity;
pub(super) mod read;
pub(super) mod read_plan;
mod write;
mod write_plan;
