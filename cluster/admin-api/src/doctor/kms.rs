//! Findings about encryption keys.

use super::{note, problem};
use crate::health::Finding;
use crate::kms::{KmsKeyList, KmsKeyStatus, KmsSource, MASTER_KEY};
use std::collections::BTreeSet;

/// What endangers encrypted objects, or leaves them less protected than they seem.
#[must_use]
pub fn diagnose_keys(list: &KmsKeyList) -> Vec<Finding> {
    let mut findings: Vec<Finding> = list.keys.iter().filter_map(unavailable).collect();
    let names = |is_affected: fn(&KmsKeyStatus) -> bool| {
        let affected = list.keys.iter().filter(|it| it.is_used && is_affected(it));
        joined(affected.map(|it| &it.key.name))
    };
    if let Some(keys) = names(|it| !it.is_exported && !it.on_nodes.is_empty()) {
        findings.push(problem(
            "kms-key-not-exported",
            "",
            format!("Objects are encrypted with generations of KMS keys that were never exported ({keys}): they are lost if the nodes' --data folders are."),
            "Run `ringfort kms export --output FILE`, and keep the file away from the cluster.",
        ));
    }
    if let Some(keys) = names(|it| it.shares_device) {
        findings.push(note(
            "kms-key-beside-data",
            "",
            format!("KMS keys ({keys}) share a device with data: whoever takes that disk can decrypt its objects."),
            "If that matters, keep the keys in a file or in Vault (--kms-key-file, --vault-address).",
        ));
    }
    let used = list.keys.iter().filter(|it| it.is_used);
    if let Some(nodes) = joined(used.flat_map(|it| &it.missing_on)) {
        let finding = note(
            "kms-key-not-copied",
            "",
            format!("Some nodes lack built-in KMS keys ({nodes})."),
            "They copy them within seconds. If this stays, check that their --data folders can be written.",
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
            "master-key-built-in",
            MASTER_KEY,
            format!("This process has an external source of keys ({source}), but the master key is still on the nodes."),
            format!("Give every gateway the same settings, then run `ringfort kms rotate master --source {source}`."),
        ));
    }
    findings
}

/// The finding for a file of the answering process that holds a secret which the external master key does not seal.
#[must_use]
pub fn secret_on_disk(path: &str) -> Finding {
    note(
        "secret-on-disk",
        "",
        format!(
            "{path} holds a secret that the master key does not seal: whoever takes that disk can use it."
        ),
        "Save its contents elsewhere, and remove it with `shred -u`. For `ringfort server`, also remove its copies in `store/` of the \
         other folders, and set RINGFORT_ADMIN_TOKEN at every start.",
    )
}

/// The finding for a gateway that cannot get or create the master key, although no recorded generation explains it.
#[must_use]
pub fn no_master_key(why: &str) -> Finding {
    problem(
        "kms-key-unavailable",
        MASTER_KEY,
        format!("This process has no master key: {why}."),
        "Remove the cause; no restart is needed. Until then, the process is not ready.",
    )
    .passing()
}

/// The finding for another process that cannot get the master key.
#[must_use]
pub fn gateway_lacks_key(process: &str, why: &str) -> Finding {
    problem(
        "kms-key-unavailable",
        process,
        format!("{process} has no master key, and is not ready: {why}."),
        "Give it the same keys and settings as the other gateways. A corrected key file needs no restart.",
    )
    .passing()
}

/// The finding for key files whose newest lines differ. Each group names processes that agree.
#[must_use]
pub fn key_files_differ(groups: &[String]) -> Finding {
    note(
        "kms-files-differ",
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
#[must_use]
pub fn vault_token_fails(process: &str, why: &str) -> Finding {
    problem(
        "vault-token",
        process,
        format!("On {process}, {why}."),
        "Check that Vault answers, and put a periodic token into --vault-token-file; no restart is needed. Without a valid token, \
         encrypted objects get 503.",
    )
    .passing()
}

/// The finding when the keys could not be checked.
#[must_use]
pub fn keys_unchecked(why: &str) -> Finding {
    let what = format!("The KMS keys were not checked: {why}.");
    note("kms-unchecked", "", what, "Run `ringfort kms list`.").passing()
}

/// A node without S3 need not reach external keys, and an operator may have retired their older generations.
fn unavailable(status: &KmsKeyStatus) -> Option<Finding> {
    let why = status.error.as_ref().filter(|_| status.is_configured)?;
    let KmsKeyStatus {
        key, is_current, ..
    } = status;
    let finding = problem(
        "kms-key-unavailable",
        &key.name,
        format!(
            "Generation {} of the KMS key {} is unavailable: {why}.",
            key.generation, key.name
        ),
        "Make it available again. Until then, requests that need it get 503 once it has left a gateway's cache.",
    );
    let matters = *is_current || (status.is_used && key.source == KmsSource::BuiltIn);
    matters.then(|| Finding {
        is_problem: *is_current,
        ..finding.passing()
    })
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
        let codes: Vec<String> = diagnose_keys(&list).into_iter().map(|it| it.code).collect();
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
            |key, _| key.error = Some(String::new()),
            &["kms-key-unavailable"],
        );
        check(
            |key, _| (key.error, key.is_configured) = (Some(String::new()), false),
            &[],
        );
        check(
            |_, preferred| *preferred = KmsSource::Vault,
            &["master-key-built-in"],
        );
    }
}
