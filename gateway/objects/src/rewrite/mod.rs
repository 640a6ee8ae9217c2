//! Rewraps, encrypts and moves existing versions while clients use them (DESIGN 4.21), and reports what still needs each key.

mod body;
mod job;
mod key_usage;
mod preview;
mod relocate;
mod resume;
pub(crate) mod scan;
mod version;

pub use body::StagedBody;
pub use job::run_rewrites;
pub use key_usage::key_usage_page;
pub use preview::relocation_page;
pub use version::RewriteOutcome;
pub(crate) use version::backlogged;
