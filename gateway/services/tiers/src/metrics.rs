//! The metrics of the tiers' job. The object layer counts the calls to their stores.

use crate::TierStatus;
use metrics::{counter, gauge};

/// Bodies that were moved to a tier, restored, expired, recalled or deleted.
pub const TIER_BODIES: &str = "ringfort_tier_bodies_total";
/// The size of the bodies in each tier.
pub const TIER_STORED_BYTES: &str = "ringfort_tier_stored_bytes";
/// Moves and restores that wait for each tier.
pub const TIER_WAITING: &str = "ringfort_tier_waiting";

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
