//! The claim that every version can be read, and the findings of the damage log.

use super::{note, problem};
use crate::advice::{inspect, run};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::damage::{
    CATALOG, CLOCK_TOLERANCE_MS, DamageCause, DamageGroup, DamageState,
};
use ringfort_admin_api::figures::{moment, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;

/// How long a suspicion may wait for its check before it is worth a note, and before it is a problem.
const SUSPICION_NOTE_MS: u64 = 60_000;
const SUSPICION_OVERDUE_MS: u64 = 3_600_000;
/// For how long a pass that is due may stand still.
const PASS_OVERDUE_MS: u64 = 3_600_000;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if let Some(damage) = &status.damage {
        findings.extend(judge(status, damage).1);
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let damage = status.damage.iter();
    damage.map(|damage| judge(status, damage).0).collect()
}

fn judge(status: &ClusterStatus, damage: &DamageState) -> (Claim, Vec<Finding>) {
    let mut findings: Vec<_> = damage.losses().map(|it| loss(status, it)).collect();
    let doubt = doubt(status, damage);
    let confirmed_ms = damage.verification.confirmed_ms;
    let claim = if !findings.is_empty() {
        let versions = damage.losses().map(|group| group.versions).sum();
        let has_more = damage.losses().any(|group| group.has_more);
        let evidence = format!(
            "The damage log holds {}.",
            versions_in_words(versions, has_more)
        );
        let since_ms = damage.losses().map(|group| group.since_ms).min();
        Claim::broken(ClaimKind::Readable, "", evidence, since_ms)
    } else if let Some((why, finding)) = &doubt {
        let is_overdue = finding.as_ref().is_some_and(|it| it.is_problem);
        let last_ms = confirmed_ms.filter(|ms| *ms <= status.at_ms);
        Claim::unknown(ClaimKind::Readable, "", why.clone(), last_ms, is_overdue)
    } else {
        let but = match damage.has_accepted {
            true => " but the accepted losses",
            false => "",
        };
        let versions = versions_in_words(damage.verification.versions, false);
        let evidence = format!("The last pass verified {versions}, and nothing is damaged{but}.");
        Claim::confirmed(ClaimKind::Readable, "", evidence, confirmed_ms.unwrap_or(0))
    };
    findings.extend(doubt.and_then(|(_, finding)| finding));
    (claim, findings)
}

fn loss(status: &ClusterStatus, group: &DamageGroup) -> Finding {
    let (versions, subject) = (
        versions_in_words(group.versions, group.has_more),
        &group.subject,
    );
    let reason = &group.reason;
    let unreadable =
        "Reads of them fail. More may be damaged: `ringfort verify --objects` checks all objects.";
    let (code, what, risk) = match group.cause {
        DamageCause::BodyLost if subject == CATALOG => (
            FindingCode::VersionsLost,
            format!(
                "No replica can read {} of the catalog's records.",
                group.versions
            ),
            "Requests and jobs that need them fail, and lists of buckets and keys omit them. Loading a metadata backup replaces those that it holds.",
        ),
        DamageCause::BodyLost | DamageCause::Suspected => (
            FindingCode::VersionsLost,
            format!("{versions} cannot be read: too few replicas or fragments are intact."),
            unreadable,
        ),
        DamageCause::TieredBodyLost => (
            FindingCode::TieredBodiesLost,
            format!("The tier {subject} has lost the data of {versions}: {reason}."),
            "The tier held the only copies, so reads of them fail.",
        ),
        DamageCause::KeyMissing => (
            FindingCode::VersionsLackKey,
            format!("{versions} cannot be decrypted: {reason}."),
            "Reads of them fail until the key is back.",
        ),
        DamageCause::WrongParity => (
            FindingCode::ParityWrong,
            format!("The parity of {versions} is wrong."),
            "They can be read, but would not survive the loss of a disk.",
        ),
    };
    let remedy = crate::rescue::steps(status, group);
    let what = format!("{what} Since {}{}.", moment(group.since_ms), names(group));
    let finding = problem(code, subject, what, remedy).risking(risk);
    match subject.rsplit_once(':') {
        Some((key, _)) if group.cause == DamageCause::KeyMissing => {
            finding.caused_by(FindingCode::KmsKeyUnavailable, key)
        }
        _ => finding,
    }
}

/// Why the claim is not confirmed, although no loss is known.
fn doubt(status: &ClusterStatus, damage: &DamageState) -> Option<(String, Option<Finding>)> {
    // Otherwise another finding names the cause.
    let is_whole =
        status.partitions.total > 0 && status.partitions.whole == status.partitions.total;
    if let Some(why) = &damage.error {
        let what = format!("The damage log cannot be read: {why}.");
        let remedy = inspect("Run `ringfort damage list`.");
        let finding = note(FindingCode::DamageUnchecked, "", what.clone(), remedy).passing();
        return Some((what, is_whole.then_some(finding)));
    }
    let mut groups = damage.groups.iter();
    if let Some(group) = groups.find(|it| it.cause == DamageCause::Suspected) {
        return Some(suspicion(status, group, is_whole));
    }
    verification(status, damage, is_whole)
}

fn suspicion(
    status: &ClusterStatus,
    group: &DamageGroup,
    is_whole: bool,
) -> (String, Option<Finding>) {
    let why = match group.reason.as_str() {
        "" => "the check is running",
        reason => reason,
    };
    let versions = versions_in_words(group.versions, group.has_more);
    let what = format!("{versions} may be damaged: {why}.");
    let age_ms = status.at_ms.saturating_sub(group.since_ms);
    let finding = (group.since_ms > 0 && age_ms >= SUSPICION_NOTE_MS).then(|| {
        let remedy = run("Bring back what the check waits for, and run `ringfort damage check`.");
        let mut finding = note(FindingCode::DamageSuspected, "", what.clone(), remedy);
        finding.is_problem = is_whole && waited_ms(status, age_ms) >= SUSPICION_OVERDUE_MS;
        let finding = finding.risking("Reads of them may fail.");
        finding.caused_by(FindingCode::TierFailing, "")
    });
    (what, finding)
}

fn verification(
    status: &ClusterStatus,
    damage: &DamageState,
    is_whole: bool,
) -> Option<(String, Option<Finding>)> {
    let pass = &damage.verification;
    if pass.period_ms == 0 {
        let why = "No schedule verifies the objects, because --verify-interval is 0.";
        return Some((why.to_owned(), None));
    }
    let age = |at_ms: Option<u64>| {
        let at_ms = at_ms.filter(|ms| *ms <= status.at_ms.saturating_add(CLOCK_TOLERANCE_MS))?;
        Some(status.at_ms.saturating_sub(at_ms))
    };
    if age(pass.confirmed_ms).is_some_and(|ms| ms <= pass.period_ms.saturating_mul(2)) {
        let why = "Objects have not been checked yet: there were none at the last pass.";
        return (pass.versions == 0).then(|| (why.to_owned(), None));
    }
    let still_ms = age(pass.advanced_ms).map_or(0, |ms| match pass.running_since_ms {
        Some(_) => ms,
        None => ms.saturating_sub(pass.period_ms),
    });
    if !is_whole || waited_ms(status, still_ms) < PASS_OVERDUE_MS {
        let why = "The verification of all versions has not finished yet.";
        let running_ms = waited_ms(status, age(pass.running_since_ms).unwrap_or(0));
        let slow = (is_whole && running_ms > pass.period_ms.max(PASS_OVERDUE_MS)).then(|| {
            let period = span(pass.period_ms / 1_000);
            let what = format!("The verification of all versions takes longer than {period}.");
            let remedy = "Put the indexes on SSDs with --index-dir, or raise --verify-interval.";
            note(FindingCode::VerificationOverdue, "", what, remedy)
        });
        return Some((why.to_owned(), slow));
    }
    let why = pass.error.as_deref().unwrap_or("no gateway works on it");
    let still = span(still_ms / 1_000);
    let what = format!("The verification of all versions has stood still for {still}: {why}.");
    let remedy = inspect(
        "Check that a gateway runs, and what `ringfort jobs --errors` says about the job `verify`.",
    );
    let finding = problem(FindingCode::VerificationOverdue, "", what.clone(), remedy)
        .risking("A lost object would go unnoticed until a client reads it.")
        .caused_by(FindingCode::JobStalled, "");
    Some((what, Some(finding)))
}

/// The part of a wait during which the cluster has been running.
fn waited_ms(status: &ClusterStatus, age_ms: u64) -> u64 {
    let uptime_s = status.longest_uptime_s().unwrap_or(0);
    age_ms.min(uptime_s.saturating_mul(1_000))
}

fn versions_in_words(versions: u64, has_more: bool) -> String {
    match (versions, has_more) {
        (_, true) => format!("{versions} or more versions"),
        (1, _) => "1 version".to_owned(),
        _ => format!("{versions} versions"),
    }
}

fn names(group: &DamageGroup) -> String {
    let names = group
        .examples
        .iter()
        .map(|it| match it.version_id.as_str() {
            "null" => format!("s3://{}/{}", it.bucket, it.key),
            id => format!("s3://{}/{} (version {id})", it.bucket, it.key),
        });
    let names: Vec<_> = names.collect();
    match names.len() as u64 {
        0 => String::new(),
        shown if shown < group.versions => format!(": {}, and others", names.join(", ")),
        _ => format!(": {}", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimState::{self, Broken, Confirmed, Unknown};
    use ringfort_admin_api::damage::{DamagedVersion, VerificationState};
    use ringfort_admin_api::message::NodeState;

    const DAY_MS: u64 = 86_400_000;

    /// Verified on day 10, and running for so many days.
    fn on_day(day: u64, uptime_days: u64) -> ClusterStatus {
        let mut status = ClusterStatus {
            at_ms: day * DAY_MS,
            nodes: vec![NodeState {
                uptime_s: Some(uptime_days * 86_400),
                ..NodeState::default()
            }],
            damage: Some(DamageState {
                verification: VerificationState {
                    period_ms: 7 * DAY_MS,
                    confirmed_ms: Some(10 * DAY_MS),
                    versions: 1,
                    advanced_ms: Some(10 * DAY_MS),
                    ..VerificationState::default()
                },
                ..DamageState::default()
            }),
            ..ClusterStatus::default()
        };
        (status.partitions.total, status.partitions.whole) = (4, 4);
        status
    }

    fn check(status: &ClusterStatus, state: ClaimState, problems: &[&str]) -> Vec<Finding> {
        let mut findings = Vec::new();
        look(status, &mut findings);
        let found = findings.iter().filter(|it| it.is_problem);
        assert_eq!(Vec::from_iter(found.map(|it| &*it.code)), problems);
        let claim = &claims(status)[0];
        assert_eq!(claim.state, state);
        assert_eq!(claim.needs_action(), !problems.is_empty());
        findings
    }

    #[test]
    fn only_a_recent_pass_confirms_and_only_a_long_wait_is_a_problem() {
        check(&on_day(12, 9), Confirmed, &[]);
        check(&on_day(8, 8), Unknown, &[]);
        check(&on_day(30, 0), Unknown, &[]);
        let mut status = on_day(30, 9);
        check(&status, Unknown, &["verification-overdue"]);
        status.partitions.whole = 3;
        check(&status, Unknown, &[]);
    }

    #[test]
    fn a_pass_over_no_objects_confirms_nothing() {
        let mut status = on_day(12, 9);
        status.damage.get_or_insert_default().verification.versions = 0;
        assert_eq!(check(&status, Unknown, &[]), []);
    }

    #[test]
    fn a_pass_that_outlasts_its_period_is_a_note() {
        for (days, notes) in [(6, 0), (8, 1)] {
            let mut status = on_day(30, 9);
            let pass = &mut status.damage.get_or_insert_default().verification;
            pass.running_since_ms = Some(status.at_ms - days * 86_400_000);
            pass.advanced_ms = Some(status.at_ms);
            assert_eq!(check(&status, Unknown, &[]).len(), notes);
        }
    }

    #[test]
    fn a_suspicion_is_unknown_and_a_loss_names_its_version() {
        let with = |cause, since_ms| {
            let mut status = on_day(12, 9);
            let group = DamageGroup {
                cause,
                since_ms,
                versions: 1,
                disks: vec!["d1".to_owned()],
                examples: vec![DamagedVersion {
                    bucket: "photos".to_owned(),
                    key: "-a b".to_owned(),
                    version_id: "null".to_owned(),
                    ..DamagedVersion::default()
                }],
                ..DamageGroup::default()
            };
            status
                .damage
                .iter_mut()
                .for_each(|it| it.groups = vec![group.clone()]);
            status
        };
        assert!(check(&with(DamageCause::Suspected, 12 * DAY_MS), Unknown, &[]).is_empty());
        check(
            &with(DamageCause::Suspected, DAY_MS),
            Unknown,
            &["damage-suspected"],
        );
        let lost = &check(
            &with(DamageCause::BodyLost, DAY_MS),
            Broken,
            &["versions-lost"],
        )[0];
        assert!(lost.what.contains("s3://photos/-a b"), "{lost:?}");
        assert!(lost.remedy.contains("ringfort extract"), "{lost:?}");
        assert!(lost.remedy.contains("a version `null`"), "{lost:?}");
        assert!(
            lost.remedy.contains("--key='-a b' --version-id=null"),
            "{lost:?}"
        );
    }
}
