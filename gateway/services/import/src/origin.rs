//! Recognises a source and its buckets, from one pass to the next and from one import to the next. A URL alone does not: another
//! store may answer there.

use crate::attributes;
use crate::error::WorkError;
use crate::job::Phase;
use crate::key::summary;
use crate::pass::Pass;
use ringfort_catalog::{Bucket, BucketOrigin};
use ringfort_remote::RemoteError;
use serde::Deserialize;
use std::collections::{BTreeMap, HashSet};

const SERVER_INFO_PATH: &str = "/minio/admin/v3/info";
/// Some stores list the dates of versions in whole seconds.
const DATE_PRECISION_MS: u64 = 1000;

/// What the source says about itself.
pub(crate) struct SourceIdentity {
    /// The buckets that it lists, with their creation dates.
    pub(crate) buckets: BTreeMap<String, Option<u64>>,
    pub(crate) server: ServerInfo,
}

/// What MinIO tells an administrator.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ServerInfo {
    #[serde(rename = "deploymentID")]
    deployment_id: Option<String>,
    servers: Vec<Server>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Server {
    version: String,
}

impl ServerInfo {
    /// The oldest among its servers.
    pub(crate) fn release(&self) -> Option<&str> {
        let versions = self.servers.iter().map(|it| it.version.as_str());
        versions.filter(|it| !it.is_empty()).min()
    }
}

/// Whether the source's bucket is the one that earlier passes have copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Continuity {
    Same,
    Recreated,
    /// No pass has recorded its creation date, which is this now.
    CreatedAt(u64),
    #[default]
    Unknown,
}

impl Continuity {
    pub(crate) fn new(recorded: Option<BucketOrigin>, seen: BucketOrigin) -> Self {
        match (recorded.and_then(|it| it.created_ms), seen.created_ms) {
            (Some(before), Some(now)) if before == now => Self::Same,
            (Some(_), Some(_)) => Self::Recreated,
            (None, Some(now)) => Self::CreatedAt(now),
            (_, None) => Self::Unknown,
        }
    }

    /// Whether a version of this date was copied from an earlier bucket of the same name.
    pub(crate) const fn is_recreated_since(self, modified_ms: u64) -> bool {
        match self {
            Self::Recreated => true,
            Self::CreatedAt(created_ms) => {
                created_ms.saturating_sub(modified_ms) >= DATE_PRECISION_MS
            }
            Self::Same | Self::Unknown => false,
        }
    }
}

/// Goes by the strongest evidence that both have.
fn is_same_store(one: BucketOrigin, other: BucketOrigin) -> bool {
    let evidence = one.deployment.zip(other.deployment);
    let (one, other) = evidence
        .or(one.created_ms.zip(other.created_ms))
        .unwrap_or((one.url, other.url));
    one == other
}

impl Pass {
    /// Empty if this phase does not need it, or the source does not tell.
    pub(crate) async fn server_info(&self) -> ServerInfo {
        if !self.is_minio() || matches!(self.job.phase, Phase::Counting | Phase::Comparing) {
            return ServerInfo::default();
        }
        self.admin_document(SERVER_INFO_PATH).await
    }

    pub(crate) fn origin_of(&self, source: &SourceIdentity, bucket: &str) -> BucketOrigin {
        let hash = |text: &String| twox_hash::XxHash64::oneshot(0, text.as_bytes());
        BucketOrigin {
            url: hash(&self.job.source),
            deployment: source.server.deployment_id.as_ref().map(hash),
            created_ms: source.buckets.get(bucket).copied().flatten(),
        }
    }

    /// Whether another import has copied this bucket from the same store.
    pub(crate) async fn is_from_source(
        &self,
        source: &SourceIdentity,
        bucket: &Bucket,
    ) -> Result<bool, WorkError> {
        let name = bucket.name.as_str();
        if let Some(recorded) = self.worker.catalog.bucket_origin(bucket).await? {
            return Ok(is_same_store(recorded, self.origin_of(source, name)));
        }
        // The oldest imports have no record. A version with the same key, id, date and contents shows it too.
        let remote = self.source.remote()?;
        let there = match remote.list_histories(name, "", None).next_page().await {
            Err(RemoteError::Refused { .. }) => return Ok(false),
            page => page?.unwrap_or_default(),
        };
        let here = self.worker.objects.histories(bucket, "", None).await?;
        let mut listed = HashSet::new();
        for history in &there {
            let versions = history.versions.iter();
            listed.extend(versions.map(|it| (history.key.as_str(), attributes::summary(it))));
        }
        Ok(here.keys.iter().any(|history| {
            let mut versions = history.versions.iter();
            versions.any(|it| listed.contains(&(history.key.as_str(), summary(it))))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn origin(url: u64, deployment: Option<u64>, created_ms: Option<u64>) -> BucketOrigin {
        BucketOrigin {
            url,
            deployment,
            created_ms,
        }
    }

    #[test]
    fn a_url_counts_only_if_nothing_else_is_known() {
        let recorded = origin(1, Some(2), Some(300));
        assert_eq!(
            ringfort_types::extensions::encode(&recorded),
            [1, 1, 2, 1, 0xac, 2]
        );
        for (seen, is_same) in [
            (origin(9, Some(2), None), true),
            (origin(1, Some(9), Some(300)), false),
            (origin(9, None, Some(300)), true),
            (origin(1, None, Some(9)), false),
            (origin(1, None, None), true),
            (origin(9, None, None), false),
        ] {
            assert_eq!(is_same_store(recorded, seen), is_same, "{seen:?}");
        }
    }

    #[test]
    fn without_a_record_a_bucket_that_is_younger_than_its_version_was_created_again() {
        let continuity = Continuity::new(None, origin(1, None, Some(5500)));
        assert!(continuity.is_recreated_since(4000) && !continuity.is_recreated_since(5000));
    }
}
