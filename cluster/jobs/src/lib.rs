//! Runs the background jobs of nodes and gateways.
//!
//! - [`JobRunner`] restarts a job that panics, and lists all jobs of its process.
//! - [`report`] records a job's progress and errors.
//! - [`schedule`] runs a [`SharedJob`]: work that every gateway looks for, and one at a time does under a lease.
//! - [`LeaseHolder`] takes and renews that lease. [`run_steps`] uses it for work that resumes at a cursor.
//! - [`RateLimiter`] throttles jobs that copy bytes, and makes them yield to [`Clients`]: at a fixed rate, or an [`AdaptivePace`].

mod adaptive;
mod backoff;
mod headroom;
mod health;
mod holder;
mod item;
mod item_name;
mod lease;
mod outcome;
mod pace;
mod queue;
mod rate_limiter;
pub mod report;
mod runner;
mod scheduler;
mod steps;
mod wake;

pub use adaptive::AdaptivePace;
pub use backoff::Backoff;
pub use holder::{LeaseHolder, Renew};
pub use item::Heartbeat;
pub use item_name::ItemName;
pub use lease::{Lease, LeaseTerms};
pub use outcome::{Interrupted, Step};
pub use rate_limiter::{Clients, RateLimiter};
pub use runner::JobRunner;
pub use scheduler::{Schedule, SharedJob, schedule};
pub use steps::{Checkpoint, SteppedJob, run_steps};
