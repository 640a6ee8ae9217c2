//! Findings about the consumers of change feeds.

use super::{note, problem};
use crate::feed::LAG_SHOWN_MS;
use crate::figures::span;
use crate::health::Finding;
use crate::message::ClusterStatus;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for behind in &status.subscriptions_behind {
        let (bucket, name, lag) = (&behind.bucket, &behind.name, span(behind.lag_ms / 1_000));
        let about = format!("{bucket} {name}");
        let what = format!("The events of bucket {bucket} for {name} are {lag} behind");
        let retention = format!(
            "Events wait for as long as the retention that `ringfort bucket feed status {bucket}` shows."
        );
        findings.push(match &behind.last_error {
            None => note("feed-behind", &about, format!("{what}."), retention),
            Some(why) => {
                let remedy =
                    format!("Remove the cause; delivery then goes on by itself. {retention}");
                Finding {
                    may_pass: behind.lag_ms < LAG_SHOWN_MS,
                    ..problem("feed-failing", &about, format!("{what}: {why}."), remedy)
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::SubscriptionInfo;

    #[test]
    fn a_failing_consumer_is_a_problem_and_a_slow_one_a_note() {
        let behind = |last_error| SubscriptionInfo {
            lag_ms: LAG_SHOWN_MS,
            last_error,
            ..SubscriptionInfo::default()
        };
        let status = ClusterStatus {
            subscriptions_behind: vec![behind(Some("refused".to_owned())), behind(None)],
            ..ClusterStatus::default()
        };
        let mut findings = Vec::new();
        look(&status, &mut findings);
        let found: Vec<_> = findings
            .iter()
            .map(|it| (it.is_problem, it.what.contains("refused")))
            .collect();
        assert_eq!(found, [(true, true), (false, false)]);
    }
}
