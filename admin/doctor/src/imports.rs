//! Findings and claims about unfinished imports. [`ImportInfo::outcome`] judges each.

use super::{note, problem};
use crate::advice::{inspect, manual, run};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::import::{ImportInfo, ImportOutcome, ImportState};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::cause::FailureCause;

const KIND: ClaimKind = ClaimKind::Import;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.imports.iter().filter_map(judge));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unread = status.imports_error.iter().map(|why| {
        let why = format!("The imports could not be read: {why}.");
        Claim::unknown(KIND, "", why, None, false)
    });
    let imports = status.imports.iter().map(|import| match judge(import) {
        Some(found) if found.is_problem => Claim::broken(KIND, &import.name, found.what, None),
        Some(found) => Claim::confirmed(KIND, &import.name, found.what, status.at_ms),
        None => Claim::unknown(
            KIND,
            &import.name,
            "A pass is under way.".to_owned(),
            None,
            false,
        ),
    });
    unread.chain(imports).collect()
}

/// `None` while a pass goes on: it may yet be its own remedy.
fn judge(import: &ImportInfo) -> Option<Finding> {
    let ImportInfo { name, failed, .. } = import;
    let option = format!("--name {}", quoted(name));
    let finding = match (import.state, &import.error) {
        (ImportState::Ready, _) if import.outcome() != ImportOutcome::Failed => note(
            FindingCode::ImportWaiting,
            name,
            format!("The import {name} waits for its last pass, and its buckets are read-only."),
            [
                manual("Stop the source's writers."),
                run(format!("Then run `ringfort import finish {option}`.")),
            ],
        ),
        (ImportState::Ready, Some(why)) if *failed == 0 => problem(
            FindingCode::ImportBlocked,
            name,
            format!("The import {name} has stopped: {why}."),
            [
                manual(format!("Do that, and give the command `{option}`.")),
                run(format!("If you cannot, `ringfort import cancel {option}` gives it up.")).fallback(),
            ],
        ),
        (ImportState::Ready, _) => problem(
            FindingCode::ImportItemsFailed,
            name,
            format!("The import {name} is incomplete: {failed} of its items failed, and its buckets are read-only."),
            [
                inspect(format!("`ringfort import show {option}` groups them by cause.")),
                run(format!("Remove the causes, then run `ringfort import sync {option}`.")),
            ],
        ),
        (_, Some(why)) => problem(
            FindingCode::ImportFailing,
            name,
            format!("The import {name} cannot go on: {why}."),
            format!("Remove that cause; it then goes on by itself. To change the source's key, repeat `ringfort import start` with `{option}`."),
        )
        .failing_with(FailureCause::of(why))
        .passing(),
        (_, None) => return None,
    };
    Some(match finding.is_problem {
        true => finding.risking("The buckets here lack objects of the source, so keep the source."),
        false => finding,
    })
}
