//! Findings about the pin of a backup.

use super::{note, problem};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::message::PinState;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let find = |state| status.pins.iter().find(|it| it.state == state);
    if let Some(pin) = find(PinState::Held) {
        let what = format!(
            "The disks are pinned for a backup, and free no space until {}.",
            moment(pin.until_ms)
        );
        let remedy = "Once the copy has ended, run `ringfort backup unpin`. If this store is that copy, stop it and run `ringfort cluster restore --to-pin`.";
        findings.push(note(FindingCode::BackupPinned, "backup", what, remedy));
    }
    if let Some(pin) = find(PinState::Broken).or_else(|| find(PinState::Expired)) {
        let what = format!(
            "The backup's pin of {} ended before anybody released it.",
            moment(pin.at_ms)
        );
        let remedy = "Run `ringfort backup unpin`, which says why. Then pin and copy again. If this store is that copy, put it back afresh, and run `ringfort cluster restore --to-pin` before its start.";
        let finding = problem(FindingCode::BackupPinEnded, "backup", what, remedy);
        findings.push(finding.risking("That backup may lack objects of any age."));
    }
}
