//! The metrics of replication.

use metrics::{counter, describe_counter, describe_gauge, gauge};
use ringfort_admin_api::replication::{LinkInfo, LinkState};
use std::time::Duration;

pub(crate) const SENT: &str = "ringfort_bucket_replication_sent_total";
pub(crate) const SENT_BYTES: &str = "ringfort_bucket_replication_sent_bytes_total";
pub(crate) const FAILED: &str = "ringfort_bucket_replication_failed_total";
const LAG: &str = "ringfort_bucket_replication_lag_seconds";
const LAG_BYTES: &str = "ringfort_bucket_replication_lag_bytes";
const ESTIMATE: &str = "ringfort_bucket_replication_estimate_seconds";
const PARKED: &str = "ringfort_bucket_replication_parked_keys";
const STALLED: &str = "ringfort_bucket_replication_stalled_links";

/// Describes them, and starts them at zero.
pub fn describe() {
    for (name, text) in [
        (SENT, "Versions and delete markers sent to remotes."),
        (SENT_BYTES, "Bytes of bodies sent to remotes."),
        (
            FAILED,
            "Failed tries to replicate a key or to reach a remote; `ringfort replication show` has the reason.",
        ),
    ] {
        describe_counter!(name, text);
        counter!(name).increment(0);
    }
    for (name, text) in [
        (
            LAG,
            "The longest time since a replicated bucket's copy was last known to be complete. First copies and keys in the retry queue do not count.",
        ),
        (
            LAG_BYTES,
            "Bytes that are known to wait for replication. First copies and keys in the retry queue count only once they are under way.",
        ),
        (
            ESTIMATE,
            "How long the slowest link needs for what waits, at its present pace. NaN if that is not known for some link.",
        ),
        (PARKED, "Keys whose replication keeps failing."),
        (
            STALLED,
            "Pairs of a bucket and a destination whose replication is failing or paused.",
        ),
    ] {
        describe_gauge!(name, text);
    }
    set_gauges(&[]);
}

pub(crate) fn set_gauges(links: &[&LinkInfo]) {
    let number = |count: u64| f64::from(u32::try_from(count).unwrap_or(u32::MAX));
    let lag_ms = links.iter().filter_map(|it| it.lag_ms).max();
    let is_stalled = |it: &&&LinkInfo| matches!(it.state, LinkState::Failing | LinkState::Paused);
    gauge!(LAG).set(Duration::from_millis(lag_ms.unwrap_or(0)));
    let backlogs = || links.iter().flat_map(|it| &it.backlog);
    let bytes = backlogs().fold(0_u64, |sum, it| sum.saturating_add(it.bytes));
    gauge!(LAG_BYTES).set(number(bytes >> 30) * f64::from(1_u32 << 30) + number(bytes % (1 << 30)));
    let estimate_ms = backlogs().try_fold(0_u64, |most, it| Some(most.max(it.estimate_ms?)));
    gauge!(ESTIMATE)
        .set(estimate_ms.map_or(f64::NAN, |ms| Duration::from_millis(ms).as_secs_f64()));
    gauge!(PARKED).set(number(links.iter().map(|it| it.parked_keys).sum()));
    gauge!(STALLED).set(number(links.iter().filter(is_stalled).count() as u64));
}
