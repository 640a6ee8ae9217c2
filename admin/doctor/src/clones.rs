//! Findings and claims about unfinished clones.

use super::{note, problem};
use crate::advice::{manual, run, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::clone::{CloneInfo, CloneState};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.clones.iter().map(judge));
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unread = status.clones_error.iter().map(|why| {
        let why = format!("The clones could not be read: {why}.");
        Claim::unknown(ClaimKind::Jobs, "clones", why, None, false)
    });
    let problems = status.clones.iter().map(judge).filter(|it| it.is_problem);
    let broken = problems.map(|it| Claim::broken(ClaimKind::Jobs, &it.about, it.what, None));
    unread.chain(broken).collect()
}

fn judge(clone: &CloneInfo) -> Finding {
    let name = &clone.bucket;
    match (clone.state, &clone.error) {
        (CloneState::Incomplete, Some(why)) => problem(
            FindingCode::CloneIncomplete,
            name,
            format!("The clone {name} is incomplete: {why}."),
            clone.steps(),
        )
        .risking("The bucket lacks objects, and stays read-only."),
        (_, Some(why)) => problem(
            FindingCode::CloneWaiting,
            name,
            format!(
                "The clone {name} cannot go on: {}.",
                why.trim_end_matches('.')
            ),
            [
                manual("Remove that cause; it then goes on by itself."),
                run(format!(
                    "If you cannot, `ringfort bucket clones cancel {name} --delete` gives it up."
                ))
                .fallback(),
            ],
        )
        .risking("The bucket lacks objects, and stays read-only.")
        .passing(),
        (_, None) => note(
            FindingCode::CloneRunning,
            name,
            format!(
                "The clone {name} is being filled, and is read-only until then: {}.",
                clone.progress()
            ),
            wait(
                None,
                format!("Wait for it: `ringfort bucket clones show {name} --wait`."),
            ),
        ),
    }
}
