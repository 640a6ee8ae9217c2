//! Applies lifecycle rules.

mod survey;

pub use survey::{ExpiryCandidate, ExpiryKind, ExpiryScan, Page, ScanCursor};
