//! Lists keys together with all their versions, including the version ids that clients see.

use super::HistoryHandle;
use crate::Objects;
use crate::walk::VersionWalk;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{AfterVersion, ReadError};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::Stamp;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::{After, ObjectSummary};
use ringfort_wire::task::boxed;

/// An object or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The version id that clients see.
    pub id: VersionId,
    /// The internal version id, which orders the versions of a key.
    pub position: Ballot,
    /// The version's date, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Whether `id` comes from another store.
    pub has_original_id: bool,
    /// The object's summary, or `None` if the version is a delete marker.
    pub object: Option<ObjectSummary>,
    /// The bucket generations in which the version was written and replaced. A generation is a counter that rises with each
    /// snapshot, so the stamp tells which snapshots contain the version.
    pub stamp: Stamp,
}

/// A key with all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyHistory {
    /// The key.
    pub key: ObjectKey,
    /// The visible versions, oldest first. If there are none, `hidden` has at least one entry.
    pub versions: Vec<HistoryEntry>,
    /// Deleted versions that snapshots still show. They are listed only with [`Bucket::with_hidden`].
    pub hidden: Vec<HistoryEntry>,
}

impl KeyHistory {
    /// The version that a snapshot shows. It may be a delete marker.
    pub fn shown_in(&self, snapshot: Generation) -> Option<&HistoryEntry> {
        let existed = |it: &&HistoryEntry| it.stamp.existed_at(snapshot);
        let found = self.hidden.iter().filter(existed);
        let found = found.chain(self.versions.iter().rfind(existed));
        found.max_by_key(|it| it.position)
    }
}

/// One page of a bucket's keys, each with all its versions.
#[derive(Clone, Debug, Default)]
pub struct HistoryPage {
    /// The keys, in byte order. Empty only at the end of the listing.
    pub keys: Vec<KeyHistory>,
    /// Whether more keys may follow this page.
    pub is_truncated: bool,
}

impl Objects {
    /// Returns the histories of the next keys with `prefix`. Reads one page of versions, and then the remaining versions of its
    /// last key.
    #[boxed]
    pub async fn histories(
        &self,
        bucket: &Bucket,
        prefix: &str,
        after_key: Option<&str>,
    ) -> Result<HistoryPage, OperationError> {
        let after = after_key.map_or(After::Start, |key| After::Prefix(format!("{key}\0")));
        let mut after = Some(AfterVersion::Key(after));
        let mut keys = Vec::new();
        while let Some(from) = after.take_if(|_| keys.is_empty()) {
            after = self
                .add_page(bucket, prefix, from, usize::MAX, &mut keys)
                .await?;
        }
        if let Some(AfterVersion::Version(key, position)) = &after {
            self.add_older(bucket, key, *position, usize::MAX, &mut keys)
                .await?;
        }

        for history in &mut keys {
            history.versions.reverse();
            let hidden = history.versions.extract_if(.., |it| it.stamp.is_hidden);
            history.hidden = hidden.collect();
        }
        Ok(HistoryPage {
            keys,
            is_truncated: after.is_some(),
        })
    }

    /// Lists the versions of `key` that are older than the internal id `position`, and adds them to the key's entry in `keys`.
    /// Stops once the entry has `limit` versions.
    async fn add_older(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        position: Ballot,
        limit: usize,
        keys: &mut Vec<KeyHistory>,
    ) -> Result<(), ReadError> {
        let mut after = Some(AfterVersion::Version(key.clone(), position));
        while let Some(from) = after {
            let left = limit.saturating_sub(keys.last().map_or(0, |it| it.versions.len()));
            if left == 0 {
                break;
            }
            after = self
                .add_page(bucket, &format!("{key}\0"), from, left, keys)
                .await?;
        }
        Ok(())
    }

    /// Lists one page of versions, newest first, and adds them to `keys`. Returns the position at which the next page begins.
    async fn add_page(
        &self,
        bucket: &Bucket,
        prefix: &str,
        after: AfterVersion,
        limit: usize,
        keys: &mut Vec<KeyHistory>,
    ) -> Result<Option<AfterVersion>, ReadError> {
        let mut walk = VersionWalk::new(self.coordinator(), bucket.reference, limit);
        walk.prefix = prefix;
        let (versions, next) = walk.versions(after).await?;

        for listed in versions {
            let entry = HistoryEntry {
                id: listed.id(),
                position: listed.version.id,
                has_original_id: listed.original_id.is_some(),
                modified_ms: listed.version.made_ms,
                object: listed.object,
                stamp: listed.stamp,
            };
            match keys.last_mut() {
                Some(last) if last.key == listed.key => last.versions.push(entry),
                _ => keys.push(KeyHistory {
                    key: listed.key,
                    versions: vec![entry],
                    hidden: Vec::new(),
                }),
            }
        }
        Ok(next.map(|(key, id)| AfterVersion::Version(key, id)))
    }
}

impl HistoryHandle<'_> {
    /// All versions of the key, oldest first.
    pub async fn versions(&self) -> Result<Vec<HistoryEntry>, OperationError> {
        self.newest_versions(usize::MAX).await
    }

    /// The newest `limit` versions of the key, oldest first.
    #[boxed]
    pub async fn newest_versions(&self, limit: usize) -> Result<Vec<HistoryEntry>, OperationError> {
        let handle = self.0;
        let mut keys = Vec::new();
        // Return no versions if the key contains a NUL, which no object's key does. Looking it up would be wrong: an older
        // version of `photo` is stored under an internal name that begins with `photo\0`, so we could find a version of another
        // key.
        if !handle.key.as_str().contains('\0') {
            let top = Ballot::last_at(Timestamp::MAX);
            handle
                .objects
                .add_older(handle.bucket, handle.key, top, limit, &mut keys)
                .await?;
        }
        Ok(keys.into_iter().flat_map(|it| it.versions).rev().collect())
    }
}
