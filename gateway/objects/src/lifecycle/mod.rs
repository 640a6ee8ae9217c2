//! Applies lifecycle rules.

mod expire;
mod survey;

pub use expire::Expiry;
pub use survey::{ExpiryCandidate, ExpiryKind, ExpiryScan, Page, ScanCursor};
