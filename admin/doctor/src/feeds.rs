//! Findings and claims about the consumers of change feeds.

use super::{note, problem};
use crate::advice::{accept, inspect, manual, run, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::feed::{LAG_SHOWN_MS, SubscriptionInfo};
use ringfort_admin_api::figures::{moment, quoted, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::replication::LAG_MAX_MS;
use ringfort_wire::cause::FailureCause;

const KIND: ClaimKind = ClaimKind::Events;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.subscriptions_behind.iter().flat_map(judge));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let broken = status.subscriptions_behind.iter().filter_map(|it| {
        let worst = judge(it).into_iter().find(|it| it.is_problem)?;
        Some(Claim::broken(
            KIND,
            &worst.about,
            worst.what,
            it.last_gap_ms,
        ))
    });
    let mut claims: Vec<_> = broken.collect();
    if let Some(why) = &status.subscriptions_error {
        let why = format!("Not every feed could be read: {why}.");
        claims.push(Claim::unknown(KIND, "", why, None, false));
    } else if claims.is_empty() && status.subscriptions > 0 {
        let found = format!(
            "Subscriptions: {}. None fails or has missed events.",
            status.subscriptions
        );
        claims.push(Claim::confirmed(KIND, "", found, status.at_ms));
    }
    claims
}

fn judge(subscription: &SubscriptionInfo) -> Vec<Finding> {
    let SubscriptionInfo {
        bucket,
        name,
        lag_ms,
        ..
    } = subscription;
    let (about, argument) = (format!("{bucket} {name}"), quoted(bucket));
    let gap = subscription.last_gap_ms.map(|at_ms| {
        let what = format!(
            "Events of bucket {bucket} never reached {name}: they expired unsent, were damaged, or were lost in a recovery, last noticed at {}.",
            moment(at_ms)
        );
        let remedy = [
            manual("Let the receiver catch up from a listing of the bucket."),
            accept(format!("Then run `ringfort bucket feed accept-gaps {argument}`.")),
        ];
        problem(FindingCode::FeedGap, &about, what, remedy).risking("The receiver does not know of those changes.")
    });
    let what = format!(
        "The events of bucket {bucket} for {name} are {} behind",
        span(lag_ms / 1_000)
    );
    let risk = format!(
        "Events expire after the retention that `ringfort bucket feed show {argument}` shows."
    );
    let delay = match &subscription.last_error {
        Some(why) => {
            let target = quoted(name.split_once('/').map_or(name.as_str(), |it| it.1));
            let mut remedy = vec![
                inspect(format!("Repair the receiver, until `ringfort target test {target}` passes. The waiting events then follow.")),
                run(format!("If its address or password has changed, repeat its definition: `ringfort target create {target} URL --replace`, with its other flags.")).fallback(),
            ];
            remedy.extend(subscription.stuck_event.as_ref().map(|event| {
                let skip = format!(
                    "Give that event up: `ringfort target skip {target} {}`.",
                    event.id
                );
                // A client chooses the key, so it belongs in the condition, which is never searched for a command.
                accept(skip).only_if(&format!(
                    "the receiver refuses only the {} of {:?}",
                    event.name, event.key
                ))
            }));
            Some(Finding {
                may_pass: *lag_ms < LAG_SHOWN_MS,
                ..problem(
                    FindingCode::FeedFailing,
                    &about,
                    format!("{what}: {why}."),
                    remedy,
                )
                .failing_with(FailureCause::of(why))
            })
        }
        None if *lag_ms > LAG_MAX_MS => {
            let remedy = "Check that a gateway runs, and that the receiver keeps up with what clients write.";
            Some(problem(FindingCode::FeedBehind, &about, format!("{what}."), remedy).passing())
        }
        None if *lag_ms >= LAG_SHOWN_MS => Some(note(
            FindingCode::FeedBehind,
            &about,
            format!("{what}."),
            wait(None, "Delivery goes on by itself."),
        )),
        None => None,
    };
    gap.into_iter()
        .chain(delay.map(|it| it.risking(risk)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_gaps_and_long_lags_are_problems() {
        for (lag_ms, last_error, last_gap_ms, expected) in [
            (LAG_SHOWN_MS, Some("refused"), None, ("feed-failing", true)),
            (LAG_SHOWN_MS, None, None, ("feed-behind", false)),
            (LAG_MAX_MS + 1, None, None, ("feed-behind", true)),
            (0, None, Some(5), ("feed-gap", true)),
        ] {
            let status = ClusterStatus {
                subscriptions: 1,
                subscriptions_behind: vec![SubscriptionInfo {
                    lag_ms,
                    last_error: last_error.map(str::to_owned),
                    last_gap_ms,
                    ..SubscriptionInfo::default()
                }],
                ..ClusterStatus::default()
            };
            let mut findings = Vec::new();
            look(&status, &mut findings);
            let found: Vec<_> = findings
                .iter()
                .map(|it| (it.code.as_str(), it.is_problem))
                .collect();
            assert_eq!(found, [expected]);
            assert_eq!(claims(&status)[0].needs_action(), expected.1);
        }
    }
}
