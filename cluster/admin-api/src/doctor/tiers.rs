//! Findings about tiers.

use super::{note, problem};
use crate::health::Finding;
use crate::message::ClusterStatus;
use crate::tier::{TierInfo, WAITING_MAX};

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if let Some(why) = status.tiers_error.as_ref().filter(|_| status.is_ready) {
        let what = format!("The tiers were not checked: {why}.");
        findings.push(note("tiers-unchecked", "", what, "Run `ringfort tier list`.").passing());
    }
    for tier in &status.tiers {
        findings.extend(trouble(tier));
        let name = &tier.name;
        // Only a note: a node need not have the key file or Vault.
        if let Some(why) = &tier.definition_error {
            let what = format!("The definition of the tier {name} was not checked: {why}.");
            let remedy = "Run `ringfort tier list` against a process that has the master key.";
            findings.push(note("tiers-unchecked", name, what, remedy).passing());
        }
        if !tier.unsaved_buckets.is_empty() {
            let buckets = tier.unsaved_buckets.join(", ");
            findings.push(note(
                "tier-backup-outdated",
                name,
                format!("Earlier metadata backups cannot restore the objects that were encrypted in the tier {name}, or came from another tier. Buckets: {buckets}."),
                format!("Run `ringfort tier sweep {name} --wait`, and then `ringfort backup metadata`."),
            ));
        }
        if tier.stranded > 0 {
            findings.push(note(
                "tier-stranded",
                name,
                format!("The tier {name} holds bodies that no version of this cluster names: {}.", tier.stranded),
                "They are kept. After a recovery or a rollback, `ringfort backup restore --tiered-objects` can bring their versions back. Otherwise, look for a copy of this cluster that is running.",
            ));
        }
    }
}

fn trouble(tier: &TierInfo) -> Option<Finding> {
    let name = &tier.name;
    Some(if let Some(error) = &tier.last_error {
        problem(
            "tier-failing",
            name,
            format!("Objects of the class {name} may be unreadable, or unable to move: {error}."),
            format!("Run `ringfort tier test {name}`. Once the cause is gone, run `ringfort tier sweep {name} --wait`."),
        )
        .passing()
    } else if tier.is_sweep_overdue {
        problem(
            "tier-behind",
            name,
            format!(
                "The tier {name} has not been scanned for three days, so deleted objects may still take space there."
            ),
            "Check that a gateway runs, and what `ringfort jobs` says about the job `tiers`.",
        )
    } else if tier.moves_waiting.max(tier.restores_waiting) >= WAITING_MAX {
        note(
            "tier-busy",
            name,
            format!("At least {WAITING_MAX} versions wait to move to or from the tier {name}."),
            format!("`ringfort tier show {name}` shows the progress."),
        )
    } else {
        return None;
    })
}
