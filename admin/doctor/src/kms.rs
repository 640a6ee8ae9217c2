//! The claim that every generation of every key is at its source, or was retired.

use super::{note, problem};
use crate::advice::{accept, inspect, manual, run, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::kms::{KeyEvidence, KmsKeyStatus, KmsSource, MASTER_KEY};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::Step;
use std::collections::BTreeMap;

const RISK: &str = "Requests that need it get 503 once it has left a gateway's cache.";
/// A gateway's check is this many cache times old at most.
const CACHE_TIMES_VALID: u64 = 3;

/// A finding against the claim.
struct Trouble {
    finding: Finding,
    /// Whether a source has denied having a generation. Otherwise it could not be asked.
    is_proven: bool,
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let troubles = status.keys.iter().flat_map(troubles);
    findings.extend(troubles.map(|it| it.finding));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let kind = ClaimKind::Keys;
    let unknown = |why, is_overdue| vec![Claim::unknown(kind, "", why, None, is_overdue)];
    let Some(keys) = &status.keys else {
        return unknown("The records of the keys need a quorum.".to_owned(), false);
    };
    let troubles = troubles(keys).into_iter();
    match troubles.min_by_key(|it| (!it.is_proven, !it.finding.is_problem)) {
        Some(worst) if worst.is_proven => vec![Claim::broken(kind, "", worst.finding.what, None)],
        Some(worst) => unknown(worst.finding.what, worst.finding.is_problem),
        None => {
            let count = keys.list.keys.len();
            let evidence = format!("Generations of keys found at their sources: {count}.");
            let age_ms = checked_by_gateway_s_ago(keys).filter(|_| relies_on_gateways(keys));
            let at_ms = keys.checked_ms.saturating_sub(age_ms.unwrap_or(0) * 1000);
            vec![Claim::confirmed(kind, "", evidence, at_ms)]
        }
    }
}

fn troubles(keys: &KeyEvidence) -> Vec<Trouble> {
    let mut troubles = of_this_process(keys);
    // The reports of other processes would repeat the same cause.
    if troubles.is_empty() {
        troubles = of_other_processes(keys);
    }
    troubles.extend(unchecked(keys).map(unproven));
    troubles
}

/// One for each key that lacks generations, and one for each whose source does not answer.
fn of_this_process(keys: &KeyEvidence) -> Vec<Trouble> {
    let mut missing = BTreeMap::<&str, Vec<&KmsKeyStatus>>::new();
    let mut unreachable = BTreeMap::<&str, &KmsKeyStatus>::new();
    for status in &keys.list.keys {
        let (name, fingerprint) = (status.key.name.as_str(), &status.key.fingerprint);
        if status.error.is_none() || !status.is_configured || keys.unchecked.contains(fingerprint) {
            continue;
        }
        if keys.missing.contains(fingerprint) {
            missing.entry(name).or_default().push(status);
        } else {
            unreachable.insert(name, status);
        }
    }
    let lacks_master = missing.contains_key(MASTER_KEY) || unreachable.contains_key(MASTER_KEY);
    unreachable.retain(|name, _| !missing.contains_key(name));
    let mut troubles = Vec::new();
    for (name, generations) in missing {
        troubles.push(Trouble {
            finding: generations_missing(keys, name, &generations),
            is_proven: true,
        });
    }
    let mut first = None;
    for (name, status) in unreachable {
        let finding = source_fails(status);
        troubles.push(unproven(match first {
            Some(first) => finding.caused_by(FindingCode::KmsKeyUnavailable, first),
            None if status.key.source == KmsSource::Vault => {
                finding.caused_by(FindingCode::VaultToken, "")
            }
            None => finding,
        }));
        first = first.or(Some(name));
    }
    // A key that could never be created has no record.
    if let Some(why) = keys.master_key_error.as_ref().filter(|_| !lacks_master) {
        let what = format!("This process has no master key: {why}.");
        let remedy = "Remove the cause; no restart is needed.";
        let finding = problem(FindingCode::KmsKeyUnavailable, MASTER_KEY, what, remedy);
        let finding = finding.risking("Until then, the process is not ready.");
        troubles.push(unproven(finding.passing()));
    }
    troubles
}

fn generations_missing(keys: &KeyEvidence, name: &str, missing: &[&KmsKeyStatus]) -> Finding {
    let numbers = missing.iter().map(|it| it.key.generation.to_string());
    let numbers = numbers.collect::<Vec<_>>().join(", ");
    let why = missing.iter().find_map(|it| it.error.as_deref());
    let why = why.unwrap_or_default();
    let what = match missing {
        [_] => format!("Generation {numbers} of the KMS key {name} is unavailable: {why}."),
        _ => format!("Generations {numbers} of the KMS key {name} are unavailable: {why}."),
    };
    let bring_back = match missing.first().map(|it| it.key.source) {
        Some(KmsSource::File) => manual(
            "Add its line to every gateway's --kms-key-file, and keep the other lines. Only a process that lacks that flag needs a restart.",
        ),
        Some(KmsSource::Vault) => manual(
            "In Vault, lower the transit key's min_decryption_version or restore its backup.",
        ),
        Some(KmsSource::BuiltIn) | None => {
            run("Run `ringfort kms import FILE` with an export that has it.")
        }
    };
    let remedy = [vec![bring_back], give_up(keys, name, missing)].concat();
    let finding = problem(FindingCode::KmsKeyUnavailable, name, what, remedy);
    finding.risking(RISK).passing()
}

/// The names of keys need no quotes.
fn give_up(keys: &KeyEvidence, name: &str, missing: &[&KmsKeyStatus]) -> Vec<Step> {
    let gone = "it is gone for good";
    let all = || keys.list.keys.iter().filter(|it| it.key.name == name);
    if name != MASTER_KEY && missing.len() == all().count() {
        return vec![accept(format!("Run `ringfort kms retire {name}`.")).only_if(gone)];
    }
    let flags = missing.iter().map(|status| {
        let number = status.key.generation;
        match all().filter(|it| it.key.generation == number).count() {
            1 => format!(" --generation {number}"),
            _ => format!(" --generation {}", status.key.fingerprint),
        }
    });
    let flags = flags.collect::<Vec<_>>().concat();
    let retire = accept(format!("Run `ringfort kms retire {name}{flags}`."));
    let rotate = run(format!("Run `ringfort kms rotate {name} --force` first."));
    match missing.iter().any(|it| it.is_current) {
        true => vec![rotate.only_if(gone), retire],
        false => vec![retire.only_if(gone)],
    }
}

fn source_fails(status: &KmsKeyStatus) -> Finding {
    let (name, number) = (&status.key.name, status.key.generation);
    let why = status.error.as_deref().unwrap_or_default();
    let what = format!("Generation {number} of the KMS key {name} is unavailable: {why}.");
    let remedy = match status.key.source {
        KmsSource::Vault => "Make sure that Vault answers, is unsealed and accepts the token.",
        KmsSource::File | KmsSource::BuiltIn => "Make the --kms-key-file readable and valid again.",
    };
    let remedy = format!("{remedy} No restart is needed.");
    let finding = problem(FindingCode::KmsKeyUnavailable, name, what, remedy);
    finding.risking(RISK).passing()
}

fn of_other_processes(keys: &KeyEvidence) -> Vec<Trouble> {
    let (mut troubles, mut first) = (Vec::new(), None);
    for process in &keys.processes {
        let name = process.name.as_str();
        let (what, is_known) = match (&process.master_key_error, &process.generation_error) {
            (Some(why), _) => (
                format!("{name} has no master key, and is not ready: {why}."),
                true,
            ),
            (None, Some(why)) => (
                format!("{name} cannot get a KMS key: {why}."),
                !keys.is_just_repaired,
            ),
            (None, None) => continue,
        };
        if !is_known {
            let what = format!("{name} has not yet confirmed that it has all KMS keys again.");
            let remedy = wait(Some(60), "It does so within seconds.");
            troubles.push(unproven(
                note(FindingCode::KmsUnchecked, name, what, remedy).passing(),
            ));
            continue;
        }
        let remedy = [
            manual("Give it the same keys and settings as the other gateways; a corrected key file needs no restart."),
            accept("If no gateway has the generation, and it is gone for good, run `ringfort kms retire KEY --generation NUMBER`.").fallback(),
        ];
        let finding = problem(FindingCode::KmsKeyUnavailable, name, what, remedy)
            .risking(RISK)
            .passing();
        troubles.push(Trouble {
            finding: match first {
                Some(first) => finding.caused_by(FindingCode::KmsKeyUnavailable, first),
                None => finding,
            },
            is_proven: true,
        });
        first = first.or(Some(name));
    }
    troubles
}

fn unchecked(keys: &KeyEvidence) -> Option<Finding> {
    let why = if let Some(why) = &keys.error {
        why.clone()
    } else if !keys.unchecked.is_empty() {
        let count = keys.unchecked.len();
        format!("generations that wait for Vault, or for a node that is away: {count}")
    } else if relies_on_gateways(keys) && checked_by_gateway_s_ago(keys).is_none() {
        "this process lacks the key file or Vault, and no gateway has reported a check".to_owned()
    } else {
        return None;
    };
    let what = format!("The KMS keys were not checked: {why}.");
    let remedy = inspect("Run `ringfort kms list` against a gateway.");
    let finding = match keys.error.is_some() && keys.is_overdue {
        true => problem(FindingCode::KmsUnchecked, "", what, remedy)
            .risking("A lost key would go unnoticed."),
        false => note(FindingCode::KmsUnchecked, "", what, remedy),
    };
    Some(finding.passing())
}

/// A process that serves no S3 need not have the key file or Vault.
fn relies_on_gateways(keys: &KeyEvidence) -> bool {
    let mut generations = keys.list.keys.iter();
    generations.any(|it| it.error.is_some() && !it.is_configured)
}

fn checked_by_gateway_s_ago(keys: &KeyEvidence) -> Option<u64> {
    let ages = keys.processes.iter().filter_map(|it| it.checked_s_ago);
    let valid_s = keys.list.cache_time_s.saturating_mul(CACHE_TIMES_VALID);
    ages.min().filter(|age_s| *age_s <= valid_s)
}

fn unproven(finding: Finding) -> Trouble {
    Trouble {
        finding,
        is_proven: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimState;
    use ringfort_admin_api::kms::ProcessKeys;

    /// The claim's state and the remedies of the problems, for a key with an older and a current generation.
    fn judge(change: impl FnOnce(&mut KeyEvidence)) -> (ClaimState, Vec<String>) {
        let mut keys = KeyEvidence::default();
        keys.list.cache_time_s = 300;
        for number in [1, 2] {
            let mut status = KmsKeyStatus::default();
            "app".clone_into(&mut status.key.name);
            status.key.source = KmsSource::File;
            (status.key.generation, status.key.fingerprint) = (number, format!("f{number}"));
            (status.is_current, status.is_configured) = (number == 2, true);
            keys.list.keys.push(status);
        }
        change(&mut keys);
        let status = ClusterStatus {
            keys: Some(keys),
            ..ClusterStatus::default()
        };
        let (claim, mut findings) = (claims(&status).remove(0), Vec::new());
        look(&status, &mut findings);
        findings.iter().for_each(crate::tests::steps::check_steps);
        findings.retain(|it| it.is_problem);
        assert_eq!(claim.needs_action(), !findings.is_empty());
        let remedies = findings.into_iter().map(|it| it.remedy);
        (claim.state, remedies.collect())
    }

    fn lose(keys: &mut KeyEvidence, index: usize) {
        let status = &mut keys.list.keys[index];
        status.error = Some("gone".to_owned());
        keys.missing.insert(status.key.fingerprint.clone());
    }

    #[test]
    fn an_older_generation_that_is_missing_is_a_problem() {
        assert_eq!(judge(|_| {}), (ClaimState::Confirmed, Vec::new()));
        let (state, remedies) = judge(|keys| lose(keys, 0));
        assert_eq!(state, ClaimState::Broken);
        assert!(remedies[0].ends_with("`ringfort kms retire app --generation 1`."));
        let (_, remedies) = judge(|keys| (0..2).for_each(|index| lose(keys, index)));
        assert!(remedies[0].ends_with("`ringfort kms retire app`."));
    }

    #[test]
    fn what_could_not_be_checked_is_never_confirmed() {
        let (state, remedies) = judge(|keys| keys.list.keys[0].error = Some("down".to_owned()));
        assert_eq!((state, remedies.len()), (ClaimState::Unknown, 1));
        let waiting = judge(|keys| keys.unchecked.extend(["f1".to_owned()]));
        assert_eq!(waiting, (ClaimState::Unknown, Vec::new()));
    }

    #[test]
    fn a_node_without_the_key_file_goes_by_the_reports_of_gateways() {
        let on_node = |checked_s_ago, error: Option<&str>| {
            let verdict = judge(|keys| {
                lose(keys, 0);
                keys.list.keys[0].is_configured = false;
                keys.processes.push(ProcessKeys {
                    checked_s_ago,
                    generation_error: error.map(str::to_owned),
                    ..ProcessKeys::default()
                });
            });
            verdict.0
        };
        assert_eq!(on_node(None, None), ClaimState::Unknown);
        assert_eq!(on_node(Some(5), None), ClaimState::Confirmed);
        assert_eq!(on_node(Some(5_000), None), ClaimState::Unknown);
        assert_eq!(on_node(Some(5), Some("gone")), ClaimState::Broken);
    }
}
