//! The repairs that a node makes by itself, in addition to those made during reads and writes.

mod diff;
mod garbage;
mod join;
mod leave;
mod losses;
mod owners;
mod pools;
mod scrub;
mod sweep;
mod sweep_board;
#[cfg(test)]
mod testing;

pub use garbage::{GarbagePace, GarbageReport, GarbageTotals};
pub use join::{JoinPace, JoinTotals};
pub use pools::RebuildTotals;
pub use scrub::ScrubPace;
pub use sweep::{SweepPace, SweepTotals};
pub use sweep_board::SweepReport;

pub(crate) use garbage::{Collector, GarbageMemory, collect_disk};
pub(crate) use join::{BatchOutcome, Joiner};
pub(crate) use leave::{LEAVE_GRACE, Leaver};
pub(crate) use losses::judge_unfetchable;
pub(crate) use pools::Rebuilder;
pub(crate) use scrub::{ScrubBoard, Scrubber, read_scrub_state};
pub(crate) use sweep::{Plan as SweepPlan, Scope as SweepScope, Sweeper, sweep_disk};
pub(crate) use sweep_board::SweepBoard;
