//! The object layer's metrics.

use crate::tier::TierStatus;
use metrics::{counter, gauge};

/// What lifecycle rules have removed, by kind.
pub const LIFECYCLE_REMOVED: &str = "ringfort_lifecycle_removed_total";
/// Bytes of the objects and versions among it.
pub const LIFECYCLE_REMOVED_BYTES: &str = "ringfort_lifecycle_removed_bytes_total";
/// Bytes of the versions that lifecycle rules have moved to another storage class.
pub const LIFECYCLE_TRANSITIONED_BYTES: &str = "ringfort_lifecycle_transitioned_bytes_total";
/// Keys that lifecycle rules skipped, and buckets whose work was interrupted.
pub const LIFECYCLE_FAILED: &str = "ringfort_lifecycle_failed_total";
/// Writes refused because they exceed a quota, by kind of holder.
pub const QUOTA_EXCEEDED: &str = "ringfort_quota_exceeded_total";
/// Bytes sent to and received from each tier.
pub const TIER_BYTES: &str = "ringfort_tier_bytes_total";
/// Calls to a tier that failed, or found an object missing or damaged.
pub const TIER_ERRORS: &str = "ringfort_tier_errors_total";
/// Bodies that were moved to a tier, restored, expired, brought home or deleted.
pub const TIER_BODIES: &str = "ringfort_tier_bodies_total";
/// The size of the bodies in each tier.
pub const TIER_STORED_BYTES: &str = "ringfort_tier_stored_bytes";
/// Moves and restores that wait for each tier.
pub const TIER_WAITING: &str = "ringfort_tier_waiting";

pub(crate) fn tier_transferred(tier: &str, direction: &'static str, bytes: u64) {
    counter!(TIER_BYTES, "tier" => tier.to_owned(), "direction" => direction).increment(bytes);
}

pub(crate) fn tier_failed(tier: &str) {
    counter!(TIER_ERRORS, "tier" => tier.to_owned()).increment(1);
}

pub(crate) fn tier_handled(tier: &str, action: &'static str) {
    counter!(TIER_BODIES, "tier" => tier.to_owned(), "action" => action).increment(1);
}

#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
pub(crate) fn tier_state(tier: &str, status: &TierStatus) {
    gauge!(TIER_STORED_BYTES, "tier" => tier.to_owned()).set(status.bytes as f64);
    for (action, count) in [
        ("move", status.moves_waiting),
        ("restore", status.restores_waiting),
    ] {
        gauge!(TIER_WAITING, "tier" => tier.to_owned(), "action" => action).set(count as f64);
    }
}

/// A write was refused because it exceeds the quota of a bucket or an account.
pub(crate) fn quota_exceeded(whose: &'static str) {
    counter!(QUOTA_EXCEEDED, "of" => whose).increment(1);
}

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
pub fn lifecycle_failed() {
    counter!(LIFECYCLE_FAILED).increment(1);
}
