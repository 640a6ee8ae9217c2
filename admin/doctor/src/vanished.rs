//! Buckets whose record a recovery has lost.

use crate::advice::{inspect, manual};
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
            let save = manual(
                "Stop the store, and save these objects with the command `extract`, which names each bucket by its id. Then \
                 start the store, and upload them to a new bucket.",
            );
            let release = "run `ringfort jobs release`, which also ends this report.";
            let release = Step::new(StepAction::Release, release)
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
