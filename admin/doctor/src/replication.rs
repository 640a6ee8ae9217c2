//! Findings and claims about the copies in other stores. [`LinkInfo::problems`] judges each link.

use super::site::{UPGRADE, with_cause};
use super::{note, problem};
use crate::advice::{accept, inspect, manual, run, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::{moment, quoted, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::replication::{CopyEvidence, LAG_MAX_MS, LinkInfo, LinkProblem, LinkState};
use ringfort_admin_api::site::SITE_REMOTE;
use ringfort_admin_api::step::Step;
use ringfort_wire::cause::FailureCause;

const KIND: ClaimKind = ClaimKind::RemoteCopy;
const LATE: &str = "If this cluster is lost, so are the changes that have not arrived.";
const INCOMPLETE: &str = "The copy cannot stand in for this bucket.";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if let Some(why) = status
        .bucket_replication_error
        .as_ref()
        .filter(|_| status.is_ready)
    {
        let what = format!("The replication to other stores was not checked: {why}.");
        let remedy = inspect("Run `ringfort replication show`.");
        findings.push(note(FindingCode::ReplicationUnchecked, "", what, remedy).passing());
    }
    for link in &status.bucket_replication {
        let (bucket, count) = (
            &link.bucket,
            link.evidence.as_ref().map_or(0, |it| it.extra_keys),
        );
        if link.remote == SITE_REMOTE && count > 0 {
            let what = format!(
                "Keys of {bucket} that read differently at the follower: at least {count}."
            );
            let remedy = [
                manual(format!(
                    "There, `ringfort replication unsent {bucket}` lists the changes that only a switch would bring here. With `--erased`, it lists the copies of what was erased here, which can block a switch."
                )),
                run(format!(
                    "Here, `ringfort replication repair {bucket}` sends what the follower erased while it led."
                )),
            ];
            findings.push(note(
                FindingCode::ReplicationKeysDiffer,
                &about(link),
                what,
                remedy,
            ));
        }
        findings.extend(
            problems(status, link)
                .into_iter()
                .map(|it| with_cause(status, link, it, describe(link, it))),
        );
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unread = status.bucket_replication_error.iter().map(|why| {
        let why = format!("The links could not be read: {why}.");
        Claim::unknown(KIND, "", why, None, false)
    });
    let links = status
        .bucket_replication
        .iter()
        .map(|link| claim(status, link));
    unread.chain(links).collect()
}

fn claim(status: &ClusterStatus, link: &LinkInfo) -> Claim {
    let (about, evidence) = (about(link), link.evidence.clone().unwrap_or_default());
    let unknown =
        |why, is_overdue| Claim::unknown(KIND, &about, why, evidence.checked_ms, is_overdue);
    let problems = problems(status, link);
    if let Some(worst) = problems.iter().find(|it| **it != LinkProblem::Unchecked) {
        let since_ms = evidence.faults_since_ms.or(evidence.gap_ms);
        return Claim::broken(KIND, &about, describe(link, *worst).what, since_ms);
    }
    if !problems.is_empty() {
        return unknown(describe(link, LinkProblem::Unchecked).what, true);
    }
    let is_recent = evidence.age_ms.is_some_and(|it| it <= evidence.grace_ms());
    let why = match (evidence.checked_ms.filter(|_| is_recent), &evidence.error) {
        _ if link.state == LinkState::Copying => "A full copy is under way.".to_owned(),
        _ if evidence.is_shared => format!("{}.", link.sentence()),
        (_, Some(error)) => format!("The last check of the destination failed: {error}."),
        (None, None) => "The destination has not been checked lately.".to_owned(),
        (Some(at_ms), None) => {
            let found = format!("{}. A sample of it is at the destination.", link.sentence());
            return Claim::confirmed(KIND, &about, found, at_ms);
        }
    };
    unknown(why, false)
}

/// A cluster that has just started could not have done the work that is late.
fn problems(status: &ClusterStatus, link: &LinkInfo) -> Vec<LinkProblem> {
    let uptime_s = status.longest_uptime_s();
    let has_run = |ms: u64| uptime_s.is_none_or(|it| it > ms / 1_000);
    let evidence = link.evidence.clone().unwrap_or_default();
    let mut problems = link.problems();
    problems.retain(|problem| match problem {
        LinkProblem::Stalled => has_run(LAG_MAX_MS),
        LinkProblem::Unchecked => evidence.error.is_some() || has_run(evidence.grace_ms()),
        _ => true,
    });
    problems
}

/// The steps that end a link's worst problem.
pub fn remedy(link: &LinkInfo) -> Vec<Step> {
    let worst = link.problems().into_iter().next();
    worst.map_or_else(Vec::new, |it| describe(link, it).steps)
}

fn about(link: &LinkInfo) -> String {
    format!("{} to {}", link.bucket, link.destination())
}

fn describe(link: &LinkInfo, found: LinkProblem) -> Finding {
    let (about, evidence) = (about(link), link.evidence.clone().unwrap_or_default());
    let (bucket, remote) = (quoted(&link.bucket), quoted(&link.remote));
    let names = format!("{bucket} --to {}", quoted(&link.destination()));
    let error = link.last_error().unwrap_or("no gateway has tried");
    let error = error.trim_end_matches('.');
    let finding = |code, what, risk: &str, remedy: Vec<Step>| {
        problem(code, &about, what, remedy).risking(risk)
    };
    let confirm = wait(
        None,
        format!("Then run `ringfort replication show {bucket} --wait`."),
    );
    match found {
        LinkProblem::SiteTooOld => finding(
            FindingCode::ReplicationSiteTooOld,
            format!("The replication of {about} is paused, because that site is too old."),
            LATE,
            vec![manual(UPGRADE), confirm],
        ),
        LinkProblem::Paused => finding(
            FindingCode::ReplicationPaused,
            format!("The replication of {about} is paused, because this cluster was recovered. The destination may have versions that were lost here."),
            LATE,
            vec![
                inspect(format!("Run `ringfort replication compare {bucket}`.")),
                manual("Copy back what you need."),
                run(format!("Then run `ringfort replication resume {bucket}`.")),
            ],
        ),
        LinkProblem::NoDestination => finding(
            FindingCode::ReplicationFailing,
            format!("The replication of {about} has lost its destination: {error}."),
            INCOMPLETE,
            vec![
                run(format!("Run `ringfort replication repair {names}`. It creates the bucket, enables versioning and copies what is missing.")),
                confirm,
            ],
        ),
        LinkProblem::Failing if link.remote == SITE_REMOTE => finding(
            FindingCode::ReplicationFailing,
            format!("The replication of {about} is failing: {error}."),
            LATE,
            vec![
                run("Run `ringfort site sync`, and remove the cause that it names."),
                confirm,
            ],
        )
        .failing_with(FailureCause::of(error))
        .passing(),
        LinkProblem::Failing => finding(
            FindingCode::ReplicationFailing,
            format!("The replication of {about} is failing: {error}."),
            LATE,
            vec![
                inspect(format!("Repair the remote, until `ringfort remote test {remote}` passes.")),
                confirm,
                run(format!("If its address or key has changed, run `ringfort remote create {remote} URL --remote-access-key KEY --remote-secret-key-file FILE --replace`, with the other settings that `ringfort remote list` shows.")).fallback(),
            ],
        )
        .failing_with(FailureCause::of(error))
        .passing(),
        LinkProblem::Stalled => finding(
            FindingCode::ReplicationStalled,
            format!("The copy of {about} has stood still for {}.", span(evidence.idle_ms / 1_000)),
            INCOMPLETE,
            vec![inspect("Start a gateway. If one runs, `ringfort jobs --errors` shows what holds it up.")],
        )
        .passing(),
        LinkProblem::Behind => finding(
            FindingCode::ReplicationBehind,
            format!("The replication of {about} is {} behind.", span(link.lag_ms.unwrap_or(0) / 1_000)),
            LATE,
            vec![manual("Check that a gateway runs, and that the remote's bandwidth is enough for what clients write.")],
        ),
        LinkProblem::FailingKeys => finding(
            FindingCode::ReplicationKeysFailing,
            format!("Some keys of {} cannot be replicated to {}: {}.", link.bucket, link.destination(), link.parked_keys),
            LATE,
            vec![
                inspect(format!("`ringfort replication show {bucket}` names them and the reasons.")),
                run(format!("Remove those, then run `ringfort replication repair {bucket}`.")),
            ],
        ),
        LinkProblem::Faults => finding(
            FindingCode::ReplicationIncomplete,
            format!("The copy of {about} is incomplete: {}.", evidence.faults.sentence()),
            INCOMPLETE,
            remedy_for_faults(link, &evidence, &names, confirm),
        ),
        LinkProblem::Gap => finding(
            FindingCode::ReplicationGap,
            format!("Deletions of {about} may be missing: their events had expired by {}.", moment(evidence.gap_ms.unwrap_or(0))),
            "The destination may show objects that were deleted here.",
            vec![
                inspect(format!("`ringfort replication compare {names}` notes the keys that have more versions there: delete those that you do not want.")),
                accept(format!("Then run `ringfort replication compare {names} --accept`.")),
            ],
        ),
        LinkProblem::WithheldDeletes => finding(
            FindingCode::ReplicationDeletesWithheld,
            format!("The replication of {about} leaves out deletions: a rule asks for them, but the remote does not allow them."),
            "Versions that are deleted here for good stay at the destination.",
            vec![
                run(format!("Repeat `ringfort replication create {names}` with its filter, and without `--version-deletes`.")),
                run(format!("If the destination should delete them too, repeat `ringfort remote create {remote} URL --remote-access-key KEY --remote-secret-key-file FILE --replace --allow-version-deletes` instead.")).giving_up_data().fallback(),
            ],
        ),
        LinkProblem::Unchecked => finding(
            FindingCode::ReplicationCheckOverdue,
            format!("The copy of {about} has been unchecked for {}: {error}.", span(evidence.unchecked_ms / 1_000)),
            "A loss at the destination would go unnoticed.",
            vec![
                inspect(format!("See that a gateway runs, that `ringfort remote test {remote}` passes, and that the key may list the bucket's versions.")),
                confirm,
            ],
        ),
    }
}

fn remedy_for_faults(
    link: &LinkInfo,
    evidence: &CopyEvidence,
    names: &str,
    confirm: Step,
) -> Vec<Step> {
    let bucket = quoted(&link.bucket);
    if link.is_mending() {
        return vec![wait(
            None,
            format!(
                "It is being copied and compared again. `ringfort replication show {bucket} --wait` waits for that."
            ),
        )];
    }
    let faults = evidence.faults;
    let start = match faults.missing_keys {
        0 => "Run",
        _ => "Unless clients have deleted those versions there on purpose, run",
    };
    let hint = match faults.missing_keys {
        0 => "",
        _ => {
            " If lifecycle rules remove older versions there, first allow the remote's key s3:GetLifecycleConfiguration."
        }
    };
    vec![
        run(format!("{start} `ringfort replication repair {names}`.{hint}")),
        confirm,
        accept(format!("If this stays, `ringfort replication compare {names} --accept` names the keys that differ, and accepts them as they are there.")).fallback(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimState::{Broken, Confirmed, Unknown};
    use ringfort_wire::cause::FailureCause::{SiteTooOld, Unversioned};

    type Change = fn(&mut LinkInfo, &mut CopyEvidence);

    #[test]
    fn a_claim_needs_action_exactly_if_it_has_a_problem() {
        let cases: [(Change, _, &[&str]); 10] = [
            (|_, _| (), Confirmed, &[]),
            (|_, it| it.age_ms = None, Unknown, &[]),
            (
                |link, _| {
                    (link.state, link.error) = (LinkState::Paused, Some(SiteTooOld.to_string()))
                },
                Broken,
                &["replication-site-too-old"],
            ),
            (|_, it| it.error = Some("403".to_owned()), Unknown, &[]),
            (
                |_, it| it.unchecked_ms = 601_000,
                Unknown,
                &["replication-check-overdue"],
            ),
            (
                |_, it| it.error = Some(Unversioned.to_string()),
                Broken,
                &["replication-failing"],
            ),
            (
                |_, it| it.faults.missing_keys = 1,
                Broken,
                &["replication-incomplete"],
            ),
            (
                |_, it| it.withholds_deletes = true,
                Broken,
                &["replication-deletes-withheld"],
            ),
            (|link, _| link.state = LinkState::Copying, Unknown, &[]),
            (
                |_, it| it.idle_ms = LAG_MAX_MS + 1,
                Broken,
                &["replication-stalled"],
            ),
        ];
        for (change, state, codes) in cases {
            let mut link = crate::tests::evidence::confirmed_link();
            let mut evidence = link.evidence.take().unwrap();
            change(&mut link, &mut evidence);
            link.evidence = Some(evidence);
            let status = ClusterStatus {
                bucket_replication: vec![link],
                ..ClusterStatus::default()
            };
            let mut findings = Vec::new();
            look(&status, &mut findings);
            findings.retain(|it| it.is_problem);
            let found: Vec<_> = findings.iter().map(|it| it.code.as_str()).collect();
            let claim = claims(&status).remove(0);
            assert_eq!((claim.state, &found[..]), (state, codes));
            assert_eq!(claim.needs_action(), !codes.is_empty());
        }
    }
}
