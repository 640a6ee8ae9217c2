//! Findings about restored copies.

use super::{note, problem};
use crate::finding::FindingCode::{self, *};
use crate::health::Finding;
use crate::message::ClusterStatus;
use ringfort_wire::message::{DiskFault, RestoreMark};

/// Runs last, and replaces the findings whose remedies would mislead.
pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    const STUCK: [FindingCode; 3] = [ControlLost, ControlWithoutMajority, PartitionsWithoutQuorum];
    let begin = "Run `ringfort cluster restore` on every stopped node, start them all, and run `ringfort unsafe-recover --restored`.";
    let wait = "Keep all nodes running. If it lasts, `ringfort jobs --errors` names the disk that the merge waits for.";
    for (fault, code, state, remedy) in [
        (
            DiskFault::Restored,
            RestorePending,
            "are not accepted yet",
            begin,
        ),
        (DiskFault::Merging, RestoreMerging, "are being merged", wait),
    ] {
        let disks = Vec::from_iter(status.disks().filter(|(_, it)| it.fault == Some(fault)));
        if !disks.is_empty() {
            findings.retain(|it| it.code != DiskClosed || disks.iter().all(|d| d.1.id != it.about));
            findings.retain(|it| STUCK.iter().all(|code| it.code != *code));
            let what = format!("Restored copies {state}, on {} of the disks.", disks.len());
            let finding = problem(code, "", what, remedy).risking("Requests get 503 meanwhile.");
            findings.push(finding.passing());
        }
    }
    let mut lines = status.disks().flat_map(|(_, disk)| &disk.recovery);
    if lines.any(|line| line == RestoreMark::HAS_LIST) {
        let what = "The restore has found objects, access keys or roles that were perhaps deleted.";
        let remedy = "`ringfort unsafe-recover --restored` lists them.";
        findings.push(note(PerhapsDeleted, "", what.to_owned(), remedy));
    }
}
