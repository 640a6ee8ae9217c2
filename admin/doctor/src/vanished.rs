//! Buckets whose record a recovery has lost.

use crate::advice::inspect;
use crate::rescue::EXTRACT;
use crate::{note, problem};
use ringfort_admin_api::finding::FindingCode::BucketVanished;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};

pub(crate) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    match &status.vanished_buckets {
        Some(Ok(ids)) if !ids.is_empty() => {
            let what = format!(
                "The disks hold objects of buckets that have no record since the last recovery, so clients cannot reach them. \
                 The buckets had the ids {}.",
                ids.join(", ")
            );
            let save = Step::new(
                StepAction::Extract,
                format!("{EXTRACT} The command names each of these buckets by its id."),
            );
            let release = "run `ringfort jobs release`, which also ends this report.";
            let release = Step::new(StepAction::Release, release)
                .giving_up_data()
                .only_if("you have saved them, or do not need them");
            findings.push(problem(BucketVanished, "", what, [save, release]));
        }
        Some(Err(why)) => {
            let what =
                format!("It is not known yet whether the recovery has lost a bucket: {why}.");
            let step = inspect("Check that `ringfort bucket list` shows all your buckets.");
            findings.push(note(BucketVanished, "", what, step));
        }
        _ => {}
    }
}
