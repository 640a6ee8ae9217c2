//! Repairs chunks in pools. A pool is a set of erasure-coded partitions.
//!
//! `plan` decides what to do about one chunk, and `rebuilder` carries out the decision. Three jobs use these two modules:
//!
//! - `queue` repairs the chunks that were found missing or damaged.
//! - `join` fills a disk that has gained a partition.
//! - `leave` empties a disk that has left a partition.

mod join;
mod leave;
mod plan;
mod queue;
mod rebuilder;
mod whole_copies;

pub use rebuilder::RebuildTotals;
pub(crate) use rebuilder::Rebuilder;
