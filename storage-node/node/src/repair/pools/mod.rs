//! Repairs chunks in pools, which are sets of erasure-coded partitions.
//!
//! `plan` decides what to do about one chunk, given the pieces (fragments and whole copies) that the members hold, and
//! `rebuilder` carries that out. Three jobs use them: `queue` repairs the chunks that were found missing or damaged, `join` fills
//! a new member, and `leave` empties a former one.

mod join;
mod leave;
mod plan;
mod queue;
mod rebuilder;
mod whole_copies;

pub use rebuilder::RebuildTotals;
pub(crate) use rebuilder::Rebuilder;
