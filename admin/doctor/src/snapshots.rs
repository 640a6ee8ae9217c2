//! Findings and claims about snapshots, their schedules, and the hold after a recovery.

use super::{note, problem};
use crate::advice::{inspect, manual, run};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::{moment, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::snapshot::SnapshotList;
use ringfort_admin_api::step::{Step, StepAction};

const KIND: ClaimKind = ClaimKind::Snapshots;
/// A snapshot becomes final within seconds, unless a node is restarting.
const FINAL_WITHIN_MS: u64 = 600_000;
/// How late a scheduled snapshot may be. It covers a dead gateway's lease, and clocks that differ.
const LATE_MS_MAX: u64 = 600_000;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for (bucket, list) in status.snapshots.iter().flatten().flatten() {
        findings.extend(judge(bucket, list, status.at_ms));
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    match &status.snapshots {
        None => Vec::new(),
        Some(Err(why)) => {
            let why = format!("The snapshots could not be read: {why}.");
            vec![Claim::unknown(KIND, "", why, None, false)]
        }
        Some(Ok(buckets)) => buckets
            .iter()
            .filter(|(_, list)| list.is_in_use())
            .map(|(bucket, list)| claim(bucket, list, status.at_ms))
            .collect(),
    }
}

fn claim(bucket: &str, list: &SnapshotList, now_ms: u64) -> Claim {
    let unknown = |why: &str| Claim::unknown(KIND, bucket, why.to_owned(), None, false);
    let mut findings = judge(bucket, list, now_ms).into_iter();
    if let Some(found) = findings.find(|it| it.is_problem) {
        Claim::broken(KIND, bucket, found.what, None)
    } else if list.snapshots.iter().any(|it| !it.is_final) {
        unknown("A recent snapshot is not final yet.")
    } else if let Some(newest) = list.snapshots.last() {
        let evidence = format!(
            "Every snapshot is final; the newest is from {}.",
            moment(newest.created_ms)
        );
        Claim::confirmed(KIND, bucket, evidence, now_ms)
    } else {
        unknown("The schedule has not taken a snapshot yet.")
    }
}

fn judge(bucket: &str, list: &SnapshotList, now_ms: u64) -> Vec<Finding> {
    let findings = [
        recovery_hold(bucket, list),
        stopped_schedule(bucket, list, now_ms),
        not_final(bucket, list, now_ms),
        piling_up(bucket, list),
    ];
    findings.into_iter().flatten().collect()
}

fn recovery_hold(bucket: &str, list: &SnapshotList) -> Option<Finding> {
    list.has_recovery_hold.then(|| {
        // The recovery may have lost a bucket's only snapshot, but most such buckets never had one.
        let finding = problem(
            FindingCode::SnapshotRecoveryHold,
            bucket,
            format!("A recovery may have lost snapshots of the bucket {bucket}, so the versions that they could show are held."),
            [
                inspect(format!("Check `ringfort snapshot list {bucket}`, and copy what you need of any snapshot that it lacks.")),
                Step::new(StepAction::Release, format!("Then run `ringfort snapshot release {bucket}`.")).giving_up_data(),
            ],
        );
        Finding {
            is_problem: list.is_in_use(),
            ..finding.risking("Those versions do not expire, so they fill the disks.")
        }
    })
}

fn stopped_schedule(bucket: &str, list: &SnapshotList, now_ms: u64) -> Option<Finding> {
    list.schedule?;
    let late_ms = list
        .next_ms
        .map_or(0, |due_ms| now_ms.saturating_sub(due_ms));
    let finding = if let Some(why) = &list.obstacle {
        problem(
            FindingCode::SnapshotScheduleBlocked,
            bucket,
            format!("The schedule of the bucket {bucket} cannot take its next snapshot: {why}."),
            [
                manual("Remove that cause."),
                run(format!("If you cannot, end the schedule with `ringfort snapshot schedule delete {bucket}`.")).fallback(),
            ],
        )
    } else if late_ms > LATE_MS_MAX {
        problem(
            FindingCode::SnapshotScheduleLate,
            bucket,
            format!(
                "The scheduled snapshot of the bucket {bucket} is {} late.",
                span(late_ms / 1000)
            ),
            inspect(
                "Check that a gateway runs, and look for the job snapshot-schedule in `ringfort jobs --errors`.",
            ),
        )
    } else {
        return None;
    };
    Some(
        finding
            .passing()
            .risking("No snapshot protects what was written since the last one."),
    )
}

fn not_final(bucket: &str, list: &SnapshotList, now_ms: u64) -> Option<Finding> {
    let oldest = list.snapshots.iter().find(|it| !it.is_final)?;
    let age_ms = now_ms.saturating_sub(oldest.created_ms);
    (age_ms > FINAL_WITHIN_MS).then(|| {
        problem(
            FindingCode::SnapshotNotFinal,
            bucket,
            format!(
                "The snapshot {} of the bucket {bucket} is not final after {}.",
                oldest.name,
                span(age_ms / 1000)
            ),
            "It waits for every disk that holds keys of the bucket. Bring back the nodes and disks that are away, as their own findings say.",
        )
        .passing()
        .risking("A write that was under way when it was taken may still join it.")
    })
}

fn piling_up(bucket: &str, list: &SnapshotList) -> Option<Finding> {
    (list.schedule.is_some() && !list.expires_older_versions).then(|| {
        note(
            FindingCode::SnapshotVersionsPileUp,
            bucket,
            format!("No rule expires all older versions of the bucket {bucket}, so deleting a snapshot may free no space."),
            run(format!("Unless you want every version, run `ringfort snapshot expire {bucket} --days DAYS`.")).giving_up_data(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimState::{Broken, Confirmed, Unknown};
    use ringfort_admin_api::snapshot::{SnapshotInfo, SnapshotSchedule};

    const HOUR_MS: u64 = 3_600_000;

    /// The codes and the claim after so many hours, for an hourly schedule with one snapshot.
    fn after(
        hours: u64,
        change: fn(&mut SnapshotList),
    ) -> (String, ringfort_admin_api::claim::ClaimState) {
        let mut list = SnapshotList {
            snapshots: vec![SnapshotInfo {
                is_of_copy: false,
                complete_before_ms: None,
                name: "first".to_owned(),
                alias: String::new(),
                created_ms: 0,
                is_final: true,
                is_scheduled: true,
            }],
            schedule: Some(SnapshotSchedule {
                every_seconds: 3600,
                keep: 2,
            }),
            next_ms: Some(HOUR_MS),
            expires_older_versions: true,
            ..SnapshotList::default()
        };
        change(&mut list);
        let findings = judge("photos", &list, hours * HOUR_MS);
        let codes = Vec::from_iter(findings.into_iter().map(|it| it.code)).join(" ");
        (codes, claim("photos", &list, hours * HOUR_MS).state)
    }

    #[test]
    fn snapshots_that_are_stuck_break_their_claim() {
        let unsettled = |list: &mut SnapshotList| {
            (list.schedule, list.snapshots[0].is_final) = (None, false);
        };
        assert_eq!(after(1, |_| ()), (String::new(), Confirmed));
        assert_eq!(after(0, unsettled), (String::new(), Unknown));
        assert_eq!(after(2, unsettled), ("snapshot-not-final".into(), Broken));
        assert_eq!(after(2, |_| ()), ("snapshot-schedule-late".into(), Broken));
        assert_eq!(
            after(0, |it| it.obstacle = Some("it is full".to_owned())),
            ("snapshot-schedule-blocked".into(), Broken)
        );
        assert_eq!(
            after(0, |it| it.has_recovery_hold = true),
            ("snapshot-recovery-hold".into(), Broken)
        );
        assert_eq!(
            after(0, |it| it.expires_older_versions = false),
            ("snapshot-versions-pile-up".into(), Confirmed)
        );
    }
}
