//! The records of links, and what a `Replicator` holds in memory. Nothing here imports it.

pub(crate) mod check_record;
pub(crate) mod gate;
pub(crate) mod line;
pub(crate) mod log_tally;
pub(crate) mod record;
pub(crate) mod remote;
pub(crate) mod round;
pub(crate) mod wakeups;
mod window;
