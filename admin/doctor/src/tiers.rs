//! The claim that a tier holds every body that was moved to it, and other findings about tiers.

use super::{note, problem};
use crate::advice::{accept, inspect, manual, run, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::damage::DamageCause;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::Step;
use ringfort_admin_api::tier::{ScanVerdict, TierInfo, WAITING_MAX};
use ringfort_wire::cause::FailureCause;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if let Some(why) = status.tiers_error.as_ref().filter(|_| status.is_ready) {
        let what = format!("The tiers were not checked: {why}.");
        findings.push(
            note(
                FindingCode::TiersUnchecked,
                "",
                what,
                inspect("Run `ringfort tier list`."),
            )
            .passing(),
        );
    }
    for tier in &status.tiers {
        findings.extend(judge(status, tier).1);
        findings.extend(backlog(tier));
        let name = &tier.name;
        // Only a note: a node need not have the key file or Vault.
        if let Some(why) = &tier.definition_error {
            let what = format!("The definition of the tier {name} was not checked: {why}.");
            let remedy =
                inspect("Run `ringfort tier list` against a process that has the master key.");
            findings.push(note(FindingCode::TiersUnchecked, name, what, remedy).passing());
        }
        if !tier.unsaved_buckets.is_empty() {
            let buckets = tier.unsaved_buckets.join(", ");
            findings.push(note(
                FindingCode::TierBackupOutdated,
                name,
                format!("Earlier metadata backups cannot restore the objects that were encrypted in the tier {name}, or came from another tier. Buckets: {buckets}."),
                [
                    run(format!("Run `ringfort tier sweep {name} --wait`.")),
                    run("Then run `ringfort backup create --output FILE --key-file KEY_FILE`."),
                ],
            ));
        }
        if tier.stranded > 0 {
            findings.push(note(
                FindingCode::TierStranded,
                name,
                format!("The tier {name} holds bodies that no version of this cluster names: {}.", tier.stranded),
                [
                    run("They are kept. After a recovery or a rollback, `ringfort backup restore --tiered-objects --buckets-and-keys FILE` can bring their versions back."),
                    manual("Otherwise, look for a copy of this cluster that is running.").fallback(),
                ],
            ));
        }
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unread = status.tiers_error.iter().map(|why| {
        let why = format!("The tiers were not checked: {why}.");
        Claim::unknown(ClaimKind::Tier, "", why, None, false)
    });
    let judged = status.tiers.iter().map(|tier| judge(status, tier).0);
    unread.chain(judged).collect()
}

/// A tier's claim, and the findings that speak against it.
fn judge(status: &ClusterStatus, tier: &TierInfo) -> (Claim, Vec<Finding>) {
    let (kind, name) = (ClaimKind::Tier, tier.name.as_str());
    let (loss, trouble) = (loss(status, tier), trouble(tier));
    let unknown = |why, is_overdue| Claim::unknown(kind, name, why, None, is_overdue);
    let claim = match (&loss, &trouble, tier.verdict().intact().zip(tier.swept_ms)) {
        (Some((loss, since_ms)), ..) => Claim::broken(kind, name, loss.what.clone(), *since_ms),
        (None, Some(trouble), _) => unknown(trouble.what.clone(), trouble.is_problem),
        (None, None, Some((check, at_ms))) => {
            let evidence = format!(
                "A scan has found all bodies in the store ({}), and read back a sample ({}).",
                check.intact, check.sampled
            );
            Claim::confirmed(kind, name, evidence, at_ms)
        }
        (None, None, None) => unknown("It waits for a scan.".to_owned(), false),
    };
    let findings = loss.map(|it| it.0).into_iter().chain(trouble);
    (claim, findings.collect())
}

/// What the last scan or a reader has missed, and since when.
fn loss(status: &ClusterStatus, tier: &TierInfo) -> Option<(Finding, Option<u64>)> {
    let name = &tier.name;
    let mut groups = status.damage.iter().flat_map(|it| &it.groups);
    let logged = groups.find(|it| it.cause == DamageCause::TieredBodyLost && it.subject == *name);
    let (count, since_ms) = match (tier.verdict(), logged) {
        (_, Some(group)) => (group.versions, Some(group.since_ms)),
        (ScanVerdict::Missing(count), None) => (count, tier.swept_ms),
        (_, None) => return None,
    };
    let finding = problem(
        FindingCode::TierBodiesMissing,
        name,
        format!(
            "The tier {name} has lost bodies: {count}. `ringfort damage list` names their objects."
        ),
        [
            manual(format!("Put the objects back into {}.", tier.place())),
            sweep(name),
            accept("Delete their versions, or run `ringfort damage accept --all`.")
                .only_if("they are gone for good"),
        ],
    );
    let finding =
        finding.risking("Those objects cannot be read, unless they have a restored copy.");
    Some((
        finding.caused_by(FindingCode::TieredBodiesLost, name),
        since_ms,
    ))
}

/// Why the tier cannot be confirmed.
fn trouble(tier: &TierInfo) -> Option<Finding> {
    let name = &tier.name;
    if let Some(error) = &tier.last_error {
        let finding = problem(
            FindingCode::TierFailing,
            name,
            format!("The tier {name} is failing: {error}."),
            [
                inspect(format!(
                    "Run `ringfort tier test {name}`, and remove the cause."
                )),
                sweep(name),
            ],
        );
        let risk = format!("Objects of the class {name} may be unreadable, or unable to move.");
        let finding = finding.failing_with(FailureCause::of(error));
        return Some(finding.risking(risk).passing());
    }
    if tier.is_sweep_overdue {
        let finding = problem(
            FindingCode::TierBehind,
            name,
            format!("The tier {name} has not been scanned for three days."),
            [manual("Check that a gateway runs."), sweep(name)],
        );
        let risk = "A loss of its bodies would go unnoticed, and deleted objects may still take space there.";
        return Some(finding.risking(risk).passing());
    }
    let refusal = tier.check.as_ref()?.hidden_rules.as_ref()?;
    // Only a note: some stores have no such rules, and no way to say so.
    let finding = note(
        FindingCode::TierRulesUnchecked,
        name,
        format!(
            "The lifecycle rules in the store of the tier {name} cannot be checked ({refusal})."
        ),
        [
            manual(format!(
                "Allow the tier's key s3:GetLifecycleConfiguration on the bucket {}, or remove the rule that is not understood.",
                tier.settings.bucket
            )),
            sweep(name),
        ],
    );
    Some(finding.risking("A rule that expires the bodies may be noticed too late."))
}

fn sweep(name: &str) -> Step {
    run(format!("Then run `ringfort tier sweep {name} --wait`."))
}

fn backlog(tier: &TierInfo) -> Option<Finding> {
    let name = &tier.name;
    let is_busy = tier.moves_waiting.max(tier.restores_waiting) >= WAITING_MAX;
    (is_busy && tier.last_error.is_none()).then(|| {
        note(
            FindingCode::TierBusy,
            name,
            format!("At least {WAITING_MAX} versions wait to move to or from the tier {name}."),
            wait(
                None,
                format!("`ringfort tier show {name}` shows the progress."),
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimState;
    use ringfort_admin_api::tier::TierCheck;

    /// The state of the claim, whether it needs action, and whether a sweep succeeds.
    fn check(change: fn(&mut TierInfo, &mut TierCheck), expected: (ClaimState, bool, bool)) {
        let (mut tier, mut found) = (TierInfo::default(), TierCheck::default());
        tier.swept_ms = Some(1);
        change(&mut tier, &mut found);
        tier.check = tier.swept_ms.map(|_| found);
        let (claim, findings) = judge(&ClusterStatus::default(), &tier);
        let has_problem = findings.iter().any(|it| it.is_problem);
        assert_eq!(claim.needs_action(), has_problem);
        assert_eq!(
            (claim.state, has_problem, tier.sweep_failure().is_none()),
            expected
        );
    }

    #[test]
    fn only_a_scan_that_has_found_everything_confirms_a_tier() {
        use ClaimState::{Broken, Confirmed, Unknown};
        check(|_, _| {}, (Confirmed, false, true));
        check(|tier, _| tier.swept_ms = None, (Unknown, false, false));
        check(|_, found| found.missing = 1, (Broken, true, false));
        check(
            |_, found| found.hidden_rules = Some("403".to_owned()),
            (Unknown, false, true),
        );
        check(
            |tier, _| tier.is_sweep_overdue = true,
            (Unknown, true, true),
        );
        check(
            |tier, _| (tier.failed, tier.last_error) = (1, Some("403".to_owned())),
            (Unknown, true, false),
        );
    }
}
