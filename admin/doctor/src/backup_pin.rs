//! Findings about the pin of a backup.

use super::{note, problem};
use crate::advice::{manual, run};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::message::PinState;

/// This comes before any advice to unpin, which would take the pin from a backup that has booted.
const RESTORE_FIRST: &str = "If this store has started from a backup or a snapshot, do not unpin it: stop every node, and run \
                             `ringfort cluster restore --auto` on each.";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let find = |state| status.pins.iter().find(|it| it.state == state);
    let steps = |unpin: &str| {
        [
            manual(RESTORE_FIRST),
            run(unpin).only_if("it is the original store"),
        ]
    };
    if let Some(pin) = find(PinState::Held) {
        let until = moment(pin.until_ms);
        let steps = steps("Run `ringfort backup unpin` once the copy has ended.");
        findings.push(if status.at_ms > pin.until_ms {
            let what = format!("The backup's pin is overdue since {until}. It no longer expires, because a node has started with it.");
            problem(FindingCode::BackupPinOverdue, "backup", what, steps)
                .risking("Pinned disks free no space, and no new backup can begin. From feature level 6, no job deletes anything.")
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
