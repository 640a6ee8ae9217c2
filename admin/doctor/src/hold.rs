//! The finding about held deletions, and the steps that lead to their release.

use crate::advice::{inspect, manual};
use crate::note;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::hold::{HoldEvidence, ReleasePage};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};

/// An operator has probably forgotten a hold of this age.
const FORGOTTEN_MS: u64 = 7 * 24 * 3_600_000;
/// How many groups of the preview the finding quotes.
const GROUPS_MAX: usize = 5;

const SAVE: &str = "Save what you need first: copy it elsewhere, set its legal hold or retention again, or change the bucket's \
                    lifecycle rules or snapshot schedule. Changes since the backup or the failure may have been undone.";
const PREVIEW: &str =
    "See all that is due, and how to release it, with `ringfort jobs release --dry-run`.";

/// Must run after the findings about disks.
pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let mut finding = match &status.deletion_hold {
        None => return,
        Some(HoldEvidence::BootedPin) => note(
            FindingCode::DeletionsHeld,
            "jobs",
            "Background jobs delete nothing, because a node has started while it was pinned for a backup.".to_owned(),
            "If this store is that backup, stop it and restore it. Otherwise, run `ringfort backup unpin` once the copy has ended.",
        ),
        Some(HoldEvidence::Unreleased { since_ms, preview }) => Finding {
            is_problem: status.at_ms.saturating_sub(*since_ms) >= FORGOTTEN_MS,
            ..unreleased(preview.as_ref())
        },
    };
    let low_space = [FindingCode::DiskNearlyFull, FindingCode::DiskFull].map(FindingCode::name);
    finding.is_problem |= findings
        .iter()
        .any(|it| low_space.contains(&it.code.as_str()));
    findings.push(finding.risking("Nothing expires, so disks and tiers fill up."));
}

fn unreleased(preview: Result<&ReleasePage, &String>) -> Finding {
    let due = preview.map_or_else(|why| format!("What is due is unknown: {why}."), describe);
    let what = format!(
        "Background jobs have deleted nothing since the restore or recovery, which may also have brought back revoked keys and rights. {due}"
    );
    let steps = match preview {
        Ok(page) if page.next.is_none() && page.due.len() <= GROUPS_MAX => release_steps(page),
        // Offer no release of anything that the operator has not seen.
        _ => vec![inspect(PREVIEW), manual(SAVE)],
    };
    note(FindingCode::DeletionsHeld, "jobs", what, steps)
}

fn describe(page: &ReleasePage) -> String {
    let groups = page.due.iter().take(GROUPS_MAX).map(ToString::to_string);
    let groups = Vec::from_iter(groups).join(", ");
    let is_all = page.next.is_none() && page.due.len() <= GROUPS_MAX;
    match (page.due.is_empty(), is_all) {
        (true, true) => "No version or snapshot is due.".to_owned(),
        (true, false) => "Counting what is due takes longer than this check.".to_owned(),
        (false, true) => format!("A release would delete {groups}."),
        (false, false) => format!("A release would delete {groups}, and perhaps more."),
    }
}

/// What an operator does after reading a complete preview.
pub fn release_steps(preview: &ReleasePage) -> Vec<Step> {
    let release = |lead: &str| {
        let text = format!("{lead}, run `{}`.", preview.command());
        Step::new(StepAction::Release, text)
    };
    match preview.total() {
        0 if preview.uncounted.is_empty() => vec![release(
            "Once all that you need is back, with its locks and rules",
        )],
        _ => vec![manual(SAVE), release("To delete the rest").giving_up_data()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::hold::DueDeletions;

    fn page(buckets: usize) -> ReleasePage {
        let due = (0..buckets).map(|number| DueDeletions {
            bucket: format!("b{number}"),
            rule: Some("old".to_owned()),
            what: "older-version".to_owned(),
            count: 10,
            bytes: 0,
        });
        ReleasePage {
            era: 3,
            due: due.collect(),
            ..ReleasePage::default()
        }
    }

    #[test]
    fn a_release_is_offered_only_for_what_the_finding_shows() {
        let finding = unreleased(Ok(&page(2)));
        assert!(finding.what.contains("10 older versions in b1"));
        assert_eq!(finding.steps[0].text, SAVE);
        assert!(finding.steps[1].gives_up_data);
        let command = finding.steps[1].command.as_deref();
        assert_eq!(command, Some("ringfort jobs release --era 3 --up-to 20"));

        let unfinished = ReleasePage {
            next: Some(String::new()),
            ..page(0)
        };
        for preview in [Ok(unfinished), Ok(page(6)), Err("no quorum".to_owned())] {
            let steps = unreleased(preview.as_ref()).steps;
            assert!(steps.iter().all(|it| it.action != StepAction::Release));
        }
    }

    #[test]
    fn the_note_becomes_a_problem_after_a_week_or_when_space_runs_low() {
        let is_problem = |at_ms, other| {
            let status = ClusterStatus {
                at_ms,
                deletion_hold: Some(HoldEvidence::Unreleased {
                    since_ms: 1,
                    preview: Ok(page(0)),
                }),
                ..ClusterStatus::default()
            };
            let mut findings = vec![note(other, "n1", String::new(), "")];
            look(&status, &mut findings);
            findings[1].is_problem
        };
        assert!(!is_problem(FORGOTTEN_MS, FindingCode::BackupPinned));
        assert!(is_problem(FORGOTTEN_MS + 1, FindingCode::BackupPinned));
        assert!(is_problem(0, FindingCode::DiskNearlyFull));
    }
}
