//! Applies lifecycle rules.

mod survey;

pub use survey::{ExpiryCandidate, Page, ScanCursor, ExpiryScan, ExpiryKind};
