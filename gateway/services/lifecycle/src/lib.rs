//! Applies lifecycle rules: expires objects, versions and uploads, and moves versions to other storage classes. Also takes and deletes
//! scheduled snapshots.

mod expire;
mod job;
pub mod metrics;
mod record;
mod snapshots;
mod stale_uploads;
mod survey;
mod transition;

pub use job::apply_rules;
pub use snapshots::run_snapshot_schedules;
pub use stale_uploads::{StaleUploads, abort_stale_uploads};
pub use survey::{ExpiryCandidate, ExpiryKind, ExpiryScan, Page, ScanCursor};
pub use transition::run_queued_transition;

use expire::Expiry;
