//! The metrics of lifecycle rules.

use metrics::counter;

/// What lifecycle rules have removed, by kind.
pub const LIFECYCLE_REMOVED: &str = "ringfort_lifecycle_removed_total";
/// Bytes of the objects and versions among it.
pub const LIFECYCLE_REMOVED_BYTES: &str = "ringfort_lifecycle_removed_bytes_total";
/// Bytes of the versions that lifecycle rules have moved to another storage class.
pub const LIFECYCLE_TRANSITIONED_BYTES: &str = "ringfort_lifecycle_transitioned_bytes_total";
/// Keys that lifecycle rules skipped, and buckets whose work was interrupted.
pub const LIFECYCLE_FAILED: &str = "ringfort_lifecycle_failed_total";

/// Lifecycle rules have removed so many of each kind, and so many bytes.
pub fn lifecycle_removed(counts: [(&'static str, u64); 4], bytes: u64) {
    for (what, count) in counts {
        counter!(LIFECYCLE_REMOVED, "what" => what).increment(count);
    }
    counter!(LIFECYCLE_REMOVED_BYTES).increment(bytes);
}

pub(crate) fn lifecycle_transitioned(bytes: u64) {
    counter!(LIFECYCLE_TRANSITIONED_BYTES).increment(bytes);
}

/// Lifecycle rules skipped a key, or were interrupted.
pub(crate) fn lifecycle_failed() {
    counter!(LIFECYCLE_FAILED).increment(1);
}
