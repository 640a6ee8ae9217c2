//! Repair in pools, whose chunks are erasure coded.
//!
//! `plan` decides from what the members hold of one chunk, and `rebuilder` carries that out. Three jobs use them: `queue` for what
//! hints, sweeps and scrubs have found, `join` for a new member, and `leave` for a former one.

mod join;
mod leave;
mod plan;
mod queue;
mod rebuilder;
mod whole_copies;

pub use rebuilder::RebuildTotals;
pub(crate) use rebuilder::Rebuilder;
