//! Findings about people from a directory or an OpenID Connect provider. They warn before keys pause.

use super::{note, problem};
use crate::advice::{inspect, manual};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::{moment, quoted, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::people::{PeopleEvidence, PersonEvidence};
use ringfort_admin_api::step::{Step, StepSite};

/// The subject of the finding about the check, and the item of the job that makes it.
pub(super) const DIRECTORY: &str = "the directory";
/// How long a cluster may take for a check that is due.
const GRACE_MS: u64 = 60_000;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let Some(Ok(evidence)) = &status.people else {
        return;
    };
    findings.extend(unusable(evidence));
    findings.extend(unchecked(status, evidence));
    findings.extend(missing(evidence));
    findings.extend(unconfirmed_groups(evidence));
    findings.extend(imported(evidence));
    findings.extend(missing_policy(evidence));
    findings.extend(pausing(evidence, status.at_ms));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let Some(Err(why)) = &status.people else {
        return Vec::new();
    };
    let why = format!("The people from providers could not be read: {why}.");
    vec![Claim::unknown(
        ClaimKind::Cluster,
        "people",
        why,
        None,
        false,
    )]
}

fn unusable(evidence: &PeopleEvidence) -> Option<Finding> {
    let code = FindingCode::ProviderUnusable;
    let issuer = evidence.unreachable_issuer.as_ref()?;
    let what = format!("This process cannot use the OpenID Connect provider {issuer}.");
    let remedy = "Check that the provider runs, and that this process reaches it and trusts its certificate. The log of this process has the error.";
    let risk = "People cannot sign in, so their keys pause when their period ends.";
    Some(problem(code, issuer, what, remedy).risking(risk).passing())
}

fn unchecked(status: &ClusterStatus, evidence: &PeopleEvidence) -> Option<Finding> {
    let people = select(evidence, |it| it.keys_last_ms.is_none());
    if people.is_empty() && evidence.check_every_ms.is_none() {
        return None;
    }
    let late = lateness(evidence, status.at_ms).filter(|_| !people.is_empty());
    let error = evidence.check_error.as_ref();
    let (what, steps) = match (error, late) {
        (Some(why), _) => (
            format!(
                "The check of the directory has met a fault: {}.",
                why.trim_end_matches('.')
            ),
            vec![manual(
                "Remove that cause; the check then repeats by itself. If no gateway has --ldap-url any more, give it to one.",
            )],
        ),
        (None, Some(late)) if evidence.is_following => (
            format!("No check of the directory has arrived from the leading site {late}."),
            vec![StepSite::Leader.run("Run `ringfort doctor`, and follow its steps.")],
        ),
        (None, Some(late)) => (
            format!("No gateway has checked the directory {late}."),
            vec![
                manual("Start a gateway that has --ldap-url."),
                manual("Delete its people with `ringfort user delete`.")
                    .only_if("the directory is gone for good"),
            ],
        ),
        (None, None) => return None,
    };
    let pauses = Vec::from_iter(people.iter().filter_map(|it| it.pause_ms));
    let paused = pauses.iter().filter(|it| **it <= status.at_ms).count();
    let keys = match pauses.iter().min() {
        None => String::new(),
        Some(_) if paused > 0 => format!(" The keys of {} are paused.", count(paused)),
        Some(first_ms) => format!(" Keys begin to pause at {}.", moment(*first_ms)),
    };
    // A cluster that has just started could not have made the check that is late.
    let has_run = status
        .longest_uptime_s()
        .is_none_or(|it| it > GRACE_MS / 1_000);
    let report = if error.is_some() || has_run {
        problem
    } else {
        note
    };
    let finding = report(
        FindingCode::DirectoryUnchecked,
        DIRECTORY,
        what + &keys,
        steps,
    )
    .risking(
        "People who leave keep their keys until these pause. Then those of the others stop too.",
    )
    .passing();
    Some(match evidence.is_following {
        true => finding.caused_by(FindingCode::SiteFailing, ""),
        false => finding,
    })
}

/// For how long a check has been missing, in words, if that is too long. Only a process that checks knows the period.
fn lateness(evidence: &PeopleEvidence, now_ms: u64) -> Option<String> {
    let Some((began_ms, until_ms)) = evidence.last_check else {
        return Some("yet".to_owned());
    };
    let every_ms = evidence.check_every_ms.filter(|_| !evidence.is_following);
    let due_ms = every_ms.map_or(u64::MAX, |it| it.saturating_mul(2).saturating_add(GRACE_MS));
    let limit_ms = due_ms.min(until_ms.saturating_sub(began_ms) / 4 * 3);
    let age_ms = now_ms.saturating_sub(began_ms);
    (age_ms > limit_ms).then(|| format!("for {}", span(age_ms / 1_000)))
}

/// People leave one by one. If most are missing, a setting is probably wrong.
fn missing(evidence: &PeopleEvidence) -> Option<Finding> {
    let all = select(evidence, |it| it.keys_last_ms.is_none()).len();
    let missing = select(evidence, |it| it.is_missing);
    let first = missing.first().filter(|_| missing.len() * 2 > all)?;
    let what = format!(
        "The directory no longer finds {} of {}, so their keys are suspended.",
        missing.len(),
        count(all)
    );
    let steps = [
        test(first),
        manual(
            "Correct --ldap-user-base or --ldap-user-filter, and restart the gateways. The next check brings the keys back.",
        ),
        manual("Remove them with `ringfort user delete`.").only_if("those people have left, or a rebuilt directory has given them new ids, so that they need new keys"),
    ];
    let report = if missing.len() > 1 { problem } else { note };
    Some(report(FindingCode::PeopleMissing, "", what, steps))
}

fn unconfirmed_groups(evidence: &PeopleEvidence) -> Option<Finding> {
    let people = select(evidence, |it| {
        it.has_unconfirmed_group && it.pause_ms.is_some()
    });
    let steps = [
        test(people.first()?),
        manual(
            "Correct --ldap-group-base, --ldap-group-filter or --ldap-nested-groups, and restart the gateways.",
        ),
        manual("Link a group that lists these people instead.")
            .only_if("it is their primary group"),
        manual("Raise the directory's size limit for --ldap-bind-dn.")
            .only_if("a gateway logs that it cannot confirm that a person has left a group"),
        manual("Link its new DN with `ringfort group add-user --link`.")
            .only_if("the group was moved or renamed"),
        manual(
            "Remove the old link with `ringfort group remove-user --link`. If that is refused, take the group's denials away first.",
        )
        .only_if("its new DN is linked, or the group was deleted"),
    ];
    let what = format!(
        "The search for groups misses a linked group that {} may still be in.",
        count(people.len())
    );
    let finding = problem(FindingCode::PeopleGroupsUnconfirmed, "", what, steps);
    Some(finding.risking("They keep the denials of that group, but lack its rights."))
}

fn imported(evidence: &PeopleEvidence) -> Option<Finding> {
    let people = select(evidence, |it| it.is_unconfirmed);
    let steps = [
        test(people.first()?),
        manual(
            "The next check confirms people from the directory. Ask those from OpenID Connect to sign in to the console.",
        ),
    ];
    let what = format!(
        "The keys of {} from an import are paused until the provider confirms them.",
        count(people.len())
    );
    Some(note(FindingCode::PeopleKeysPausing, "import", what, steps))
}

/// A policy that only claims name is attached to nobody, so it looks unused.
fn missing_policy(evidence: &PeopleEvidence) -> Option<Finding> {
    let people = select(evidence, |it| it.has_keys && it.missing_policy.is_some());
    let what = format!(
        "The keys of {} are suspended, because their claim names a policy that does not exist, such as {:?}.",
        count(people.len()),
        people.first()?.missing_policy.as_ref()?
    );
    let remedy = "Create that policy again. Or remove it from the claim at the provider, and ask them to sign in to the console.";
    Some(note(FindingCode::PeopleKeysPausing, "policy", what, remedy))
}

/// The keys of those who have left pause by design, so this note ends after a while.
fn pausing(evidence: &PeopleEvidence, now_ms: u64) -> Option<Finding> {
    let people = select(evidence, |it| {
        let period = it.pause_ms.zip(it.keys_last_ms).filter(|_| it.has_keys);
        period.is_some_and(|(pause_ms, last_ms)| pause_ms.abs_diff(now_ms) < last_ms / 4)
    });
    let first = people.iter().min_by_key(|it| it.pause_ms)?;
    let what = format!(
        "The keys of {} pause soon, or have just paused: first those of {}, at {}.",
        count(people.len()),
        first.name,
        moment(first.pause_ms?)
    );
    let remedy = "Ask them to sign in to the console, which renews their keys. `ringfort user list` shows who they are.";
    Some(note(FindingCode::PeopleKeysPausing, "", what, remedy))
}

fn select(
    evidence: &PeopleEvidence,
    is_meant: impl Fn(&PersonEvidence) -> bool,
) -> Vec<&PersonEvidence> {
    evidence.people.iter().filter(|it| is_meant(it)).collect()
}

fn test(person: &PersonEvidence) -> Step {
    let end_of_options = if person.name.starts_with('-') {
        "-- "
    } else {
        ""
    };
    let name = quoted(&person.name);
    inspect(format!(
        "`ringfort user test {end_of_options}{name}` shows one of them."
    ))
}

fn count(people: usize) -> String {
    match people {
        1 => "1 person".to_owned(),
        _ => format!("{people} people"),
    }
}
