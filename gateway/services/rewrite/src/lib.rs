//! Rewraps, encrypts and moves existing versions while clients use them (docs/internals/design/rewrites.md), and reports what still
//! needs each key.
//!
//! This crate decides what to do with each version. [`ringfort_objects::swap`] stores the new body and swaps it in. It also runs the
//! job that fills clones.

mod clone;
mod job;
mod key_usage;
mod preview;
mod record;
mod relocate;
mod room;
mod scan;
mod version;

pub use clone::run_clones;
pub use job::run_rewrites;
pub use key_usage::key_usage_page;
pub use preview::relocation_page;
pub use record::{RewriteAction, RewriteJob, RewriteProgress, Rewrites};
pub use relocate::relocate;
pub use room::RoomBudget;
pub use version::rewrite_version;
