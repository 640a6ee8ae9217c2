//! Applies lifecycle rules.

mod expire;
mod job;
mod survey;
mod transition;

pub use expire::Expiry;
pub use job::apply_rules;
pub use survey::{ExpiryCandidate, ExpiryKind, ExpiryScan, Page, ScanCursor};
pub use transition::PlannedTransition;
