//! Runs the background jobs of nodes and gateways.
//!
//! - [`JobRunner`] restarts a job that panics, and lists all jobs of its process.
//! - [`report`] records a job's progress and errors.
//! - [`run_turn`] drives a [`LeasedJob`]: work that one process does at a time, and that another can resume at its cursor.
//! - [`RateLimiter`] throttles jobs that copy bytes.

mod lease;
mod rate_limiter;
pub mod report;
mod runner;
mod turn;

pub use lease::{Claimant, Lease};
pub use rate_limiter::RateLimiter;
pub use runner::JobRunner;
pub use turn::{Checkpoint, Interrupted, LeasedJob, Step, run_turn};
