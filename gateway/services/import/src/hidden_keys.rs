//! MinIO lists no key below `x/` while the key `x` has a version.
//!
//! Its scanner's count can show that keys are hidden, but never that none are: the scan may be hours old, and on several drives it
//! misses them too. So the last pass always asks.

use crate::job::{Goal, Phase};
use crate::pass::Pass;
use crate::progress::item;
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use serde::Deserialize;
use std::collections::BTreeMap;

const USAGE_PATH: &str = "/minio/admin/v3/datausageinfo";

/// The result of MinIO's last scan.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DataUsage {
    last_update: String,
    buckets_usage_info: Option<BTreeMap<String, BucketUsage>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BucketUsage {
    objects_count: u64,
}

impl DataUsage {
    /// Never a failure: the scan may have counted keys that clients have deleted since.
    pub(crate) fn check(&self, bucket: &str, listed: u64, goal: Goal) -> Option<ImportItem> {
        let counted = self.buckets_usage_info.as_ref()?.get(bucket)?.objects_count;
        let message = format!(
            "MinIO lists {listed} keys, but counted {counted} at {}. Unless the others were deleted, they are hidden below another \
             key, and are not copied: see \"Hidden keys\" in the guide \"Move from MinIO\"",
            self.last_update
        );
        let severity = match goal {
            Goal::Finish { .. } => ImportSeverity::Skipped,
            Goal::Sync | Goal::DryRun => ImportSeverity::Note,
        };
        (counted > listed).then(|| item(severity, message))
    }
}

impl Pass {
    /// Empty if this phase does not need it, or the source does not tell.
    pub(crate) async fn data_usage(&self) -> DataUsage {
        if !self.may_hide_keys() {
            return DataUsage::default();
        }
        self.admin_document(USAGE_PATH).await
    }

    /// The question about hidden keys, once all buckets are listed. Only a key can hide another.
    pub(crate) fn hidden_keys_item(&self) -> Option<ImportItem> {
        let has_keys = self.progress.lock().job.cursor.checked.versions > 0;
        let is_last_pass = matches!(self.job.goal, Goal::Finish { .. });
        let severity = match is_last_pass && !self.consent.allows_hidden_keys {
            true => ImportSeverity::Failed,
            false => ImportSeverity::Note,
        };
        let message = "the import cannot know whether MinIO has hidden keys, and does not copy them: while a key `x` has a version \
            or a delete marker, MinIO lists nothing below `x/`. Look for them as \"Hidden keys\" in the guide \"Move from MinIO\" \
            says, and then finish with `--allow-hidden-keys`";
        (has_keys && self.may_hide_keys()).then(|| item(severity, message))
    }

    fn may_hide_keys(&self) -> bool {
        self.is_minio()
            && !self.job.is_from_volume()
            && matches!(self.job.phase, Phase::Inspecting | Phase::Copying)
    }
}
