//! The object layer's metrics.

use metrics::counter;

/// Writes refused because they exceed a quota, by kind of holder.
pub const QUOTA_EXCEEDED: &str = "ringfort_quota_exceeded_total";

/// A write was refused because it exceeds the quota of a bucket or an account.
pub(crate) fn quota_exceeded(whose: &'static str) {
    counter!(QUOTA_EXCEEDED, "of" => whose).increment(1);
}
