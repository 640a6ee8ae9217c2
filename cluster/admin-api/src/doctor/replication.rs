//! Findings about replication to other stores.

use super::{note, problem};
use crate::figures::span;
use crate::health::Finding;
use crate::message::ClusterStatus;
use crate::replication::LinkState;

/// AWS's own goal for replication.
const LAG_MAX_MS: u64 = 15 * 60 * 1000;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if let Some(why) = status
        .bucket_replication_error
        .as_ref()
        .filter(|_| status.is_ready)
    {
        let what = format!("The replication to other stores was not checked: {why}.");
        let remedy = "Run `ringfort replication status`.";
        findings.push(note("replication-unchecked", "", what, remedy).passing());
    }
    for link in &status.bucket_replication {
        let (bucket, destination) = (&link.bucket, link.destination());
        let about = format!("{bucket} to {destination}");
        let error = link.error.as_deref().unwrap_or_default();
        match (link.state, link.lag_ms.filter(|ms| *ms > LAG_MAX_MS)) {
            (LinkState::Paused, _) => findings.push(problem(
                "replication-paused",
                &about,
                format!("The replication of {about} is paused, because this cluster was recovered. The destination may have versions that were lost here."),
                format!("Run `ringfort replication compare {bucket}`, copy back what you need, then run `ringfort replication resume {bucket}`."),
            )),
            (LinkState::Failing, _) => findings.push(
                problem(
                    "replication-failing",
                    &about,
                    format!("The replication of {about} is failing: {error}."),
                    format!("Run `ringfort remote test {}`. Replication catches up by itself once the cause is gone.", link.remote),
                )
                .passing(),
            ),
            (_, Some(lag_ms)) => findings.push(problem(
                "replication-behind",
                &about,
                format!("The replication of {about} is {} behind.", span(lag_ms / 1_000)),
                "Check that a gateway runs, and that the remote's bandwidth is enough for what clients write.",
            )),
            (_, None) => {}
        }
        if link.parked_keys > 0 {
            findings.push(problem(
                "replication-keys-failing",
                &about,
                format!("Some keys of {bucket} cannot be replicated to {destination}: {}.", link.parked_keys),
                format!("`ringfort replication status {bucket}` names them and the reasons. Then run `ringfort replication retry {bucket}`."),
            ));
        }
    }
}
