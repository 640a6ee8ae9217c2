//! Findings and the claim about a site that follows another. Each bucket's objects have a claim of their own.

use super::{note, problem};
use crate::advice::{inspect, manual, run};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::span;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::replication::{LinkInfo, LinkProblem};
use ringfort_admin_api::site::{REPLACED, SITE_REMOTE, SiteDifferenceKind, SiteInfo, SiteRole};
use ringfort_wire::cause::FailureCause;

pub(super) const UPGRADE: &str = "Upgrade the other site, and raise it to feature level 6 or higher. Replication then resumes by itself.";

const KIND: ClaimKind = ClaimKind::RemoteCopy;
pub(super) const ABOUT: &str = "the site";
const RISK: &str = "After a switch, clients would meet other keys, rights or settings.";
const SHOW_COPIES: &str =
    "Run `ringfort replication role` here: it shows up to when each copy is complete.";
/// How late a comparison may be, beyond twice its period.
const GRACE_MS: u64 = 60_000;
const NO_REVOCATIONS: &str = "Revocations do not arrive there, and later objects wait for them.";
const NAMES_MAX: usize = 3;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.site.iter().flat_map(|site| judge(status, site)));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unread = status.site_error.iter().map(|why| {
        let why = format!("The pairing with another site could not be read: {why}.");
        Claim::unknown(KIND, ABOUT, why, None, false)
    });
    let paired = status.site.iter().filter(|it| it.role != SiteRole::Invited);
    let paired = paired.map(|site| claim(site, judge(status, site)));
    unread.chain(paired).collect()
}

/// Links to the other site wait for its identities, so they fail for as long as the pairing does.
pub(super) fn with_cause(
    status: &ClusterStatus,
    link: &LinkInfo,
    problem: LinkProblem,
    finding: Finding,
) -> Finding {
    let waits = link.remote == SITE_REMOTE
        && matches!(
            problem,
            LinkProblem::Failing | LinkProblem::Unchecked | LinkProblem::SiteTooOld
        );
    match status.site.as_ref().filter(|_| waits) {
        Some(site) if site.is_rolled_back => finding.caused_by(FindingCode::SiteRolledBack, ABOUT),
        Some(site) if site.error.is_some() => finding.caused_by(FindingCode::SiteFailing, ABOUT),
        _ => finding,
    }
}

/// A cluster that has just started could not have made the comparison that is late.
fn judge(status: &ClusterStatus, site: &SiteInfo) -> Vec<Finding> {
    let uptime_s = status.longest_uptime_s();
    let has_run = uptime_s.is_none_or(|it| it > grace_ms(site) / 1_000);
    let mut findings = diagnose(site);
    findings.retain(|it| has_run || it.code != FindingCode::SiteCheckOverdue);
    findings
}

fn claim(site: &SiteInfo, findings: Vec<Finding>) -> Claim {
    let unknown = |why, is_overdue| Claim::unknown(KIND, ABOUT, why, site.compared_ms, is_overdue);
    let problem = findings.into_iter().find(|it| it.is_problem);
    match (problem, site.compared_ms) {
        (Some(late), _) if late.code == FindingCode::SiteCheckOverdue => unknown(late.what, true),
        (Some(worst), _) => Claim::broken(KIND, ABOUT, worst.what, None),
        (None, Some(at_ms)) if is_confirmed(site) => {
            let found = format!(
                "Both sites have the same {} identities, and the same settings in {} buckets.",
                site.identities, site.buckets
            );
            Claim::confirmed(KIND, ABOUT, found, at_ms)
        }
        (None, _) => unknown(
            "The sites have not been compared in full lately.".to_owned(),
            false,
        ),
    }
}

/// Whether a recent comparison has found the sites alike, and every bucket has its link.
pub fn is_confirmed(site: &SiteInfo) -> bool {
    site.compared_ms.is_some()
        && site.age_ms.is_some_and(|it| it <= grace_ms(site))
        && site.buckets_unlinked == 0
        && !diagnose(site).iter().any(|it| it.is_problem)
}

/// What is wrong, the worst first.
pub fn diagnose(site: &SiteInfo) -> Vec<Finding> {
    if site.role == SiteRole::Invited {
        let what = "This site has consented to follow another, which has not called yet.";
        let remedy = [
            manual("Run `ringfort site create` there."),
            run("If you have changed your mind, withdraw the invitation with `ringfort site delete`.").fallback(),
        ];
        return vec![note(
            FindingCode::SiteInvited,
            ABOUT,
            what.to_owned(),
            remedy,
        )];
    }
    if site.is_rolled_back {
        let what = "This site was recovered or rolled back, so it may have lost revocations. It sends and accepts no identities or settings.";
        let remedy = [
            manual(
                "Unless the other site is lost, see up to when its copies are complete with `ringfort replication role` there, and promote it.",
            ),
            run("Run `ringfort site delete` here. That makes `/health/writable` pass."),
            manual("Pair them again from there with `ringfort site create --existing remove`.")
                .giving_up_data(),
        ];
        return vec![
            problem(FindingCode::SiteRolledBack, ABOUT, what.to_owned(), remedy).risking(RISK),
        ];
    }
    let late = site.age_ms.filter(|it| *it > grace_ms(site));
    let stuck = match (&site.error, late) {
        (Some(why), _) if site.role == SiteRole::Following => {
            let what = format!("This copy is no longer updated: {why}.");
            let remedy = [
                inspect(SHOW_COPIES),
                run("Run `ringfort replication promote --all` here."),
                manual("Run `ringfort site delete` there."),
                manual("Then pair them again from here with `ringfort site create --existing remove`.").giving_up_data(),
            ];
            let risk = "Only this site may have the writes and revocations that the leader has lost.";
            Some(problem(FindingCode::SiteFailing, ABOUT, what, remedy).risking(risk))
        }
        (Some(why), _) if FailureCause::of(why) == Some(FailureCause::SiteTooOld) => Some(
            problem(
                FindingCode::SiteFailing,
                ABOUT,
                "Identities and settings do not arrive, because the other site is too old.".to_owned(),
                [manual(UPGRADE)],
            )
            .risking(NO_REVOCATIONS),
        ),
        (Some(why), _) => Some(
            problem(
                FindingCode::SiteFailing,
                ABOUT,
                format!("Identities and settings do not arrive: {}.", why.trim_end_matches('.')),
                [
                    run("Remove that cause, then run `ringfort site sync`."),
                    manual("If the other site was rebuilt, repeat `ringfort site create` with its consent.").fallback(),
                ],
            )
            .risking(NO_REVOCATIONS)
            .passing(),
        ),
        (None, Some(age_ms)) => Some(
            problem(
                FindingCode::SiteCheckOverdue,
                ABOUT,
                format!("The sites have not been compared for {}.", span(age_ms / 1_000)),
                [
                    run("Run `ringfort site sync` at the leading site."),
                    inspect(SHOW_COPIES).only_if("that is lost, or none leads"),
                    run("To take over without the later changes, run `ringfort replication promote --all` here.").giving_up_data(),
                ],
            )
            .risking(RISK),
        ),
        (None, None) => None,
    };
    let differences = DIFFERENCES.iter().filter_map(|(kind, code, what, remedy)| {
        let what = format!("{what}: {}.", names_of(site, *kind)?);
        Some(match kind.is_problem() {
            true => problem(*code, ABOUT, what, *remedy).risking(RISK),
            false => note(*code, ABOUT, what, *remedy),
        })
    });
    let findings = stuck.into_iter().chain(differences).chain(replaced(site));
    findings.chain(unsent_buckets(site)).collect()
}

/// The follower's changes that the leader's have replaced. If some may be revocations, only those are named.
fn replaced(site: &SiteInfo) -> Option<Finding> {
    let what = |kind| {
        let found = site.differences.iter().filter(|it| it.kind == kind);
        let names = some_of(
            found
                .filter_map(|it| it.name.strip_prefix(REPLACED))
                .collect(),
        )?;
        Some(format!(
            "Both sites had changed these, and the follower's change is lost: {names}."
        ))
    };
    if let Some(what) = what(SiteDifferenceKind::Changed) {
        let remedy = "Look up each change in the follower's audit log, and repeat any revocation at the leading site. Then run `ringfort site sync --overwrite` there, with `--revive replaced/ITEM` for each.";
        let risk = "A right that was revoked may work again at both sites.";
        return Some(problem(FindingCode::SiteReplaced, ABOUT, what, remedy).risking(risk));
    }
    let what = what(SiteDifferenceKind::Own)?;
    let remedy = "If it was a revocation, repeat it at the leader. Once nothing else differs, `ringfort site sync --overwrite` ends this note.";
    Some(note(FindingCode::SiteReplaced, ABOUT, what, remedy))
}

/// After a switch, the follower has led. So a bucket that only it has was never sent, or was created at the wrong site.
fn unsent_buckets(site: &SiteInfo) -> Option<Finding> {
    let differences = site.differences.iter();
    let own = differences.filter(|it| it.kind == SiteDifferenceKind::Own);
    let buckets = own.filter_map(|it| it.name.strip_prefix("bucket/"));
    let unsent = buckets.filter(|it| site.term > 1 && !site.options.excludes(it));
    let what = format!(
        "Only the follower has these buckets, and it accepts writes to them: {}.",
        some_of(unsent.collect())?
    );
    let remedy = "They follow after a switch back. Otherwise, save their objects and delete them there, or repeat `ringfort site create` with `--exclude`.";
    let risk = "Clients of the leading site lack their objects, which have no copy.";
    Some(problem(FindingCode::SiteBucketsUnsent, ABOUT, what, remedy).risking(risk))
}

fn grace_ms(site: &SiteInfo) -> u64 {
    site.compare_every_ms.saturating_mul(2) + GRACE_MS
}

fn names_of(site: &SiteInfo, kind: SiteDifferenceKind) -> Option<String> {
    let found = site.differences.iter().filter(|it| it.kind == kind);
    let names = found.map(|it| it.name.as_str());
    some_of(names.filter(|it| !it.starts_with(REPLACED)).collect())
}

fn some_of(mut names: Vec<&str>) -> Option<String> {
    if names.len() > NAMES_MAX {
        names.truncate(NAMES_MAX);
        names.push("and more");
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// The kind, its code, what has happened, and the remedy.
const DIFFERENCES: [(SiteDifferenceKind, FindingCode, &str, &str); 4] = [
    (
        SiteDifferenceKind::Conflict,
        FindingCode::SiteConflict,
        "These do not follow, because the follower has something else under their names",
        "At the follower, `ringfort site sync --move-aside BUCKET` closes its bucket, and keeps it under a new name. Or save what you need, and delete it there. Then run `ringfort site sync` at the leading site.",
    ),
    (
        SiteDifferenceKind::Changed,
        FindingCode::SiteChanged,
        "These were changed at the follower, and the leading site lacks the change",
        "At the leading site, repeat every revocation, and any other change that should stay. Then undo the rest from there with `ringfort site sync --overwrite`. That spares keys, identities and a bucket's access, unless you name each with `--revive`.",
    ),
    (
        SiteDifferenceKind::Refused,
        FindingCode::SiteRefused,
        "One site lacks all or part of these",
        "`ringfort site show` gives the reasons. Give that site the missing targets, tiers, KMS keys or settings, then run `ringfort site sync` at the leading site.",
    ),
    (
        SiteDifferenceKind::Closed,
        FindingCode::SiteBucketsClosed,
        "These buckets are kept closed, because they no longer follow but still hold objects or snapshots",
        "They stay at their site after a switch: `ringfort bucket list` shows those that are here. To free the space, delete each one's bucket policy at its site, with an admin key of the listed account. Then save or delete its objects and snapshots, and delete it.",
    ),
];
