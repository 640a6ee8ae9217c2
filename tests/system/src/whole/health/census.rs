//! The truth about versions: which exist, and which chunks and keys they need.

use crate::clients::inventory::Inventory;
use crate::whole::part::Run;
use futures_util::TryStreamExt as _;
use ringfort_admin_api::damage::DamagedVersion;
use ringfort_coordinator::{
    AfterVersion, BucketRef, Coordinator, FoundVersion, ListedVersion, VersionQuery,
};
use ringfort_gateway::Gateway;
use ringfort_kms::{Envelope, KeyVersion};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_types::id::{ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::message::After;
use std::error::Error;
use std::sync::Arc;

type Failure = Box<dyn Error>;

/// A version, as S3 names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionName {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Its id; `null` in a bucket without versions.
    pub id: String,
}

impl From<&DamagedVersion> for VersionName {
    fn from(record: &DamagedVersion) -> Self {
        Self {
            bucket: record.bucket.clone(),
            key: record.key.clone(),
            id: record.version_id.clone(),
        }
    }
}

/// A version with a body.
pub(super) struct Counted {
    pub(super) name: VersionName,
    /// Those without which it is lost: none if the body is inline or in a tier.
    pub(super) chunks: Vec<ChunkId>,
    pub(super) key: Option<KeyVersion>,
}

fn gateway(run: Run<'_>) -> Result<Arc<Gateway>, String> {
    let gateway = run.cluster.gateways.running(0);
    gateway.ok_or_else(|| "no gateway runs".to_owned())
}

async fn buckets(gateway: &Gateway) -> Result<Vec<BucketName>, String> {
    let names = gateway.catalog().bucket_names("", None).try_collect().await;
    names.map_err(|error| error.to_string())
}

/// A client of all buckets.
pub(super) async fn inventory(run: Run<'_>) -> Result<Inventory, String> {
    let names = buckets(&*gateway(run)?).await?;
    let names = names.iter().map(|it| it.as_str().to_owned());
    Ok(Inventory::new(run.clients, names.collect()))
}

/// Removes the lifecycle rules of all other buckets.
pub(in crate::whole) async fn keep_rules_of(run: Run<'_>, kept: &[&str]) -> Result<(), String> {
    let names = buckets(&*gateway(run)?).await?;
    let names = names.iter().map(|it| it.as_str().to_owned());
    let others = names.filter(|it| !kept.contains(&it.as_str())).collect();
    Inventory::new(run.clients, others)
        .remove_lifecycle_rules()
        .await
}

/// All versions of all buckets.
pub(super) async fn versions(run: Run<'_>) -> Result<Vec<Counted>, String> {
    let (gateway, mut versions) = (gateway(run)?, Vec::new());
    for name in buckets(&gateway).await? {
        let counted = Box::pin(versions_of(&gateway, &name)).await;
        versions.extend(counted.map_err(|why| format!("no census of {name}: {why}"))?);
    }
    Ok(versions)
}

async fn versions_of(gateway: &Gateway, name: &BucketName) -> Result<Vec<Counted>, Failure> {
    let coordinator = gateway.coordinator();
    let bucket = gateway.catalog().bucket_fresh(name).await?;
    let bucket = bucket.ok_or("it is gone")?.reference;
    let (mut after, mut counted) = (AfterVersion::Key(After::Start), Vec::new());
    loop {
        let query = VersionQuery {
            prefix: String::new(),
            after,
            delimiter: None,
            limit: 1_000,
        };
        let page = coordinator.list_versions(bucket, &query).await?;
        for entry in page.entries {
            let ListedVersion::Version(FoundVersion {
                key,
                version,
                original_id,
                object: Some(_),
                ..
            }) = entry
            else {
                continue;
            };
            let Some(head) = head_of(coordinator, bucket, &key, version.id).await? else {
                continue;
            };
            let id = VersionId::of(version, original_id.as_deref());
            let name = VersionName {
                bucket: name.as_str().to_owned(),
                key,
                id: id.as_str().to_owned(),
            };
            counted.push(count(coordinator, name, &head).await?);
        }
        let Some((key, id)) = page.next else {
            return Ok(counted);
        };
        let key = ObjectKey::parse(key).ok_or("a listed key is invalid")?;
        after = AfterVersion::Version(key, id.unwrap_or(Ballot::ZERO));
    }
}

async fn head_of(
    coordinator: &Coordinator,
    bucket: BucketRef,
    key: &str,
    id: Ballot,
) -> Result<Option<Box<ObjectHead>>, Failure> {
    let read = async |key: ObjectKey| {
        let row = RowKey::object(bucket.id, key);
        let read = coordinator.read::<KeyState>(bucket, &row, false).await;
        read.map(|it| it.state.unwrap_or_default())
    };
    let key = ObjectKey::parse(key).ok_or("a listed key is invalid")?;
    let mut state = read(key.clone()).await?;
    if state.counts_row(id) {
        let older = read(key.row_of(id)).await?;
        state = state.resolve_row(id, Some(older)).unwrap_or_default();
    }
    Ok(state.head)
}

async fn count(
    coordinator: &Coordinator,
    name: VersionName,
    head: &ObjectHead,
) -> Result<Counted, Failure> {
    let mut chunks = Vec::new();
    if head.tiered().is_none() && !head.body.is_inline() {
        let list = coordinator.body_list(&head.body).await?;
        chunks.extend(list.chunks.iter().map(|it| it.id));
    }
    let envelope = head.body.envelope().map(Envelope::decode).transpose()?;
    let key = envelope.and_then(|it| it.key().cloned());
    Ok(Counted { name, chunks, key })
}
