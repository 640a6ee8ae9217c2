//! The feed's metrics. Anybody can read them, so they name no bucket, and have no series per bucket.

use crate::SubscriptionStatus;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use std::collections::BTreeMap;
use std::time::Duration;

const PUBLISHED: &str = "ringfort_feed_published_events_total";
const DELIVERED: &str = "ringfort_feed_delivered_events_total";
const FAILED: &str = "ringfort_feed_failed_deliveries_total";
const GAPS: &str = "ringfort_feed_gaps_total";
const LAG: &str = "ringfort_feed_lag_seconds";

/// Describes them to the recorder.
pub fn describe() {
    describe_counter!(PUBLISHED, "Events that this gateway has appended to logs.");
    describe_counter!(
        DELIVERED,
        "Events that consumers have taken, or skipped by their filters. Labels: `subscription`."
    );
    describe_counter!(
        FAILED,
        "Deliveries that have failed and will be repeated. Labels: `subscription`."
    );
    describe_counter!(
        GAPS,
        "How often a consumer went on although events may have been missing. Labels: `subscription`."
    );
    describe_gauge!(
        LAG,
        "The lag of the bucket that is furthest behind. Every gateway reports it. Labels: `subscription`."
    );
    counter!(PUBLISHED).increment(0);
    // Alerts refer to these metrics, so export them from the start.
    counter!(FAILED).increment(0);
    counter!(GAPS).increment(0);
    gauge!(LAG).set(0);
}

/// The consumer's kind and the operator's destination. The rest of a subscription's name is up to a bucket's owner.
fn label(subscription: &str) -> String {
    Vec::from_iter(subscription.split('/').take(2)).join("/")
}

pub(crate) fn published(events: usize) {
    counter!(PUBLISHED).increment(events as u64);
}

pub(crate) fn delivered(name: &str, events: usize) {
    // An alert sees an increase only from an earlier sample.
    counter!(GAPS, "subscription" => label(name)).increment(0);
    counter!(DELIVERED, "subscription" => label(name)).increment(events as u64);
}

pub(crate) fn failed(name: &str) {
    counter!(FAILED, "subscription" => label(name)).increment(1);
}

pub(crate) fn gap(name: &str) {
    counter!(GAPS, "subscription" => label(name)).increment(1);
}

/// The gauges that are not zero, in milliseconds.
#[derive(Default)]
pub(crate) struct Lags(BTreeMap<String, u64>);

impl Lags {
    pub(crate) fn update(&mut self, behind: &[SubscriptionStatus]) {
        self.0.values_mut().for_each(|lag_ms| *lag_ms = 0);
        for status in behind {
            let lag_ms = self.0.entry(label(&status.name)).or_default();
            *lag_ms = status.lag_ms.max(*lag_ms);
        }
        for (name, lag_ms) in &self.0 {
            gauge!(LAG, "subscription" => name.clone()).set(Duration::from_millis(*lag_ms));
        }
        self.0.retain(|_, lag_ms| *lag_ms > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_names_no_bucket() {
        assert_eq!(label("replicate/dr/acme-merger"), "replicate/dr");
        assert_eq!(label("notify/orders"), "notify/orders");
    }
}
