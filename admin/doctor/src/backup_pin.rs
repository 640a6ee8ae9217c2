//! Findings about the pin of a backup.

use super::{note, problem};
use crate::advice::{manual, run};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_wire::message::{DiskFault, DiskNote, PinState};

/// This comes before any advice to unpin, which would take the pin from a backup that has booted.
const RESTORE_FIRST: &str = "If this store has started from a backup or a snapshot, do not unpin it: stop every node, and run \
                             `ringfort cluster restore` on each.";
const RESTORE_COPY: &str = "This store is a copy. Unless you have only moved its files, do not unpin it: stop every node, and run \
                            `ringfort cluster restore` on each. It asks before it undoes what clients have written since the pin.";

/// Whether a disk may have started with its pin. That holds deletions, so without a hold this is the original store.
fn may_be_backup(status: &ClusterStatus) -> bool {
    status.deletion_hold.is_some()
}

/// Puts the restore before any recovery of a pinned store, which may be a backup that has booted.
pub(super) fn advise_restore_first(status: &ClusterStatus, findings: &mut [Finding]) {
    let is_pinned = status
        .pins
        .iter()
        .any(|it| matches!(it.state, PinState::Held | PinState::Broken));
    if !(is_pinned && may_be_backup(status))
        || status
            .disks()
            .any(|(_, it)| it.fault == Some(DiskFault::Restored))
    {
        return;
    }
    let recovers = |step: &Step| {
        step.action == StepAction::Recover
            || (step.action == StepAction::Restore && step.gives_up_data)
    };
    for finding in findings
        .iter_mut()
        .filter(|it| it.steps.iter().any(recovers))
    {
        let mut steps = finding.steps.clone();
        steps[0] = steps[0].clone().only_if("it is the original store");
        steps.insert(0, manual(RESTORE_FIRST));
        *finding = std::mem::take(finding).with_steps(steps);
    }
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let find = |state| status.pins.iter().find(|it| it.state == state);
    let is_copy = (status.disks()).any(|it| DiskNote::CopyNotRestored.is_in(&it.1.recovery));
    let steps = |unpin: &str| match (may_be_backup(status), is_copy) {
        (false, _) => vec![run(unpin)],
        (true, true) => vec![manual(RESTORE_COPY)],
        (true, false) => vec![
            manual(RESTORE_FIRST),
            run(unpin).only_if("it is the original store"),
        ],
    };
    if let Some(pin) = find(PinState::Held) {
        let until = moment(pin.until_ms);
        let steps = steps("Run `ringfort backup unpin` once the copy has ended.");
        findings.push(if status.at_ms > pin.until_ms {
            let what = format!("The backup's pin is overdue since {until}. It no longer expires, because a node has started with it.");
            problem(FindingCode::BackupPinOverdue, "backup", what, steps)
                .risking("Pinned disks free no space, and no new backup can begin. No job deletes anything.")
        } else {
            let what = format!("The disks are pinned for a backup, and free no space until {until}.");
            note(FindingCode::BackupPinned, "backup", what, steps)
        });
    }
    if let Some(pin) = find(PinState::Broken).or_else(|| find(PinState::Expired)) {
        let what = format!(
            "The backup's pin of {} ended before anybody released it.",
            moment(pin.at_ms)
        );
        let steps = steps("Run `ringfort backup unpin`, which says why. Then pin and copy again.");
        let finding = problem(FindingCode::BackupPinEnded, "backup", what, steps);
        findings.push(finding.risking("That backup may lack objects of any age."));
    }
}
