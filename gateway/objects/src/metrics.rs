//! The object layer's metrics.

use metrics::counter;

/// Writes refused because they exceed a quota, by kind of holder.
pub const QUOTA_EXCEEDED: &str = "ringfort_quota_exceeded_total";
/// Bytes sent to and received from each tier.
pub const TIER_BYTES: &str = "ringfort_tier_bytes_total";
/// Calls to a tier that failed, or found an object missing or damaged.
pub const TIER_ERRORS: &str = "ringfort_tier_errors_total";

pub(crate) fn tier_transferred(tier: &str, direction: &'static str, bytes: u64) {
    counter!(TIER_BYTES, "tier" => tier.to_owned(), "direction" => direction).increment(bytes);
}

pub(crate) fn tier_failed(tier: &str) {
    counter!(TIER_ERRORS, "tier" => tier.to_owned()).increment(1);
}

/// Counts a write that was refused because it exceeds the quota of a bucket or an account.
pub(crate) fn quota_exceeded(whose: &'static str) {
    counter!(QUOTA_EXCEEDED, "of" => whose).increment(1);
}
