//! Applies lifecycle rules: expires objects, versions and uploads, and moves versions to other storage classes.

mod expire;
mod job;
pub mod metrics;
mod survey;
mod transition;

pub use job::apply_rules;
pub use survey::{ExpiryCandidate, ExpiryKind, ExpiryScan, Page, ScanCursor};
pub use transition::run_queued_transition;

use expire::Expiry;
