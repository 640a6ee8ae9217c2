//! Findings about keys that are there, but in danger or less protected than they seem.

use super::{note, problem};
use crate::advice::{manual, run, wait};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::kms::{KmsKeyList, KmsKeyStatus, KmsSource, MASTER_KEY, ProcessKeys};
use ringfort_admin_api::message::ClusterStatus;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let Some(keys) = &status.keys else {
        return;
    };
    look_at_list(&keys.list, findings);
    look_at_processes(&keys.processes, findings);
    findings.extend(keys.secrets_on_disk.iter().map(|it| secret_on_disk(it)));
}

fn look_at_list(list: &KmsKeyList, findings: &mut Vec<Finding>) {
    let names = |is_affected: fn(&KmsKeyStatus) -> bool| {
        let affected = list.keys.iter().filter(|it| it.is_used && is_affected(it));
        joined(affected.map(|it| &it.key.name))
    };
    if let Some(keys) = names(|it| !it.is_exported && !it.on_nodes.is_empty()) {
        findings.push(problem(
            FindingCode::KmsKeyNotExported,
            "",
            format!("Objects are encrypted with generations of KMS keys that were never exported ({keys})."),
            run("Run `ringfort kms export --output ringfort.keys`, with a name that is not taken. Keep the file away from the cluster."),
        ).risking("Those objects are lost if the nodes' --data folders are."));
    }
    if let Some(keys) = names(|it| it.shares_device) {
        findings.push(note(
            FindingCode::KmsKeyBesideData,
            "",
            format!("KMS keys ({keys}) share a device with data: whoever takes that disk can decrypt its objects."),
            "If that matters, keep the keys in a file or in Vault (--kms-key-file, --vault-address).",
        ));
    }
    let used = list.keys.iter().filter(|it| it.is_used);
    if let Some(nodes) = joined(used.flat_map(|it| &it.missing_on)) {
        let finding = note(
            FindingCode::KmsKeyNotCopied,
            "",
            format!("Some nodes lack built-in KMS keys ({nodes})."),
            [
                wait(Some(60), "They copy them within seconds."),
                manual("If this stays, check that their --data folders can be written.").fallback(),
            ],
        );
        findings.push(finding.passing());
    }
    let is_built_in_master = |it: &KmsKeyStatus| {
        it.is_current
            && it.key.name == MASTER_KEY
            && it.key.source == KmsSource::BuiltIn
            && !it.on_nodes.is_empty()
    };
    if list.preferred_source != KmsSource::BuiltIn && list.keys.iter().any(is_built_in_master) {
        let source = list.preferred_source.as_str();
        findings.push(problem(
            FindingCode::MasterKeyBuiltIn,
            MASTER_KEY,
            format!("This process has an external source of keys ({source}), but the master key is still on the nodes."),
            [
                manual("Give every gateway the same settings."),
                run(format!("Then run `ringfort kms rotate master --source {source}`.")),
            ],
        ));
    }
}

fn look_at_processes(processes: &[ProcessKeys], findings: &mut Vec<Finding>) {
    let mut files = BTreeMap::<&str, Vec<&str>>::new();
    let mut first_token = None;
    for process in processes {
        let name = process.name.as_str();
        if let Some(why) = &process.token_error {
            let finding = vault_token_fails(name, why);
            findings.push(match first_token {
                Some(first) => finding.caused_by(FindingCode::VaultToken, first),
                None => finding,
            });
            first_token = first_token.or(Some(name));
        }
        if let Some(file) = &process.key_file {
            files.entry(file).or_default().push(name);
        }
    }
    if files.len() > 1 {
        let groups: Vec<String> = files.values().map(|names| names.join(", ")).collect();
        findings.push(key_files_differ(&groups));
    }
}

/// The finding for a file of the answering process that holds a secret which the external master key does not seal.
fn secret_on_disk(path: &str) -> Finding {
    note(
        FindingCode::SecretOnDisk,
        "",
        format!(
            "{path} holds a secret that the master key does not seal: whoever takes that disk can use it."
        ),
        "Save its contents elsewhere, and remove it with `shred -u`. For `ringfort server`, also remove its copies in `store/` of the \
         other folders, and set RINGFORT_ADMIN_TOKEN at every start.",
    )
}

/// The finding for key files whose newest lines differ. Each group names processes that agree.
fn key_files_differ(groups: &[String]) -> Finding {
    note(
        FindingCode::KmsFilesDiffer,
        "",
        format!(
            "The key files differ between {}: a gateway that lacks a line answers 503 for its objects.",
            groups.join(" and ")
        ),
        "Add to each file the lines that only the others have, in the same order. Remove no line: objects may need it.",
    )
    .passing()
}

/// The finding for a Vault token that is about to expire, or cannot be renewed.
fn vault_token_fails(process: &str, why: &str) -> Finding {
    problem(
        FindingCode::VaultToken,
        process,
        format!("On {process}, {why}."),
        "Check that Vault answers, and put a periodic token into --vault-token-file; no restart is needed.",
    )
    .risking("Without a valid token, encrypted objects get 503.")
    .passing()
}

fn joined<'a>(names: impl Iterator<Item = &'a String>) -> Option<String> {
    let names: BTreeSet<&str> = names.map(String::as_str).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: fn(&mut KmsKeyStatus, &mut KmsSource), expected: &[&str]) {
        let (mut master, mut list) = (KmsKeyStatus::default(), KmsKeyList::default());
        master.key.name = MASTER_KEY.to_owned();
        (
            master.is_current,
            master.is_configured,
            master.shares_device,
        ) = (true, true, true);
        master.on_nodes = vec!["n1".to_owned()];
        change(&mut master, &mut list.preferred_source);
        list.keys.push(master);
        let mut findings = Vec::new();
        look_at_list(&list, &mut findings);
        let codes: Vec<String> = findings.into_iter().map(|it| it.code).collect();
        assert_eq!(codes, expected);
    }

    #[test]
    fn a_key_is_reported_once_something_depends_on_it() {
        check(|_, _| {}, &[]);
        check(
            |key, _| key.is_used = true,
            &["kms-key-not-exported", "kms-key-beside-data"],
        );
        check(
            |key, _| (key.is_used, key.is_exported) = (true, true),
            &["kms-key-beside-data"],
        );
        check(
            |_, preferred| *preferred = KmsSource::Vault,
            &["master-key-built-in"],
        );
    }
}
