//! Versioned keys: the rows that a change must write, and queries that only repair needs.

use super::{
    AfterVersion, BucketRef, Change, Coordinator, InlineBody, ListedVersion, Proposed, ReadError,
    RowWrite, Seen, VersionQuery, WriteError,
};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::versions::{self, Version, Versions};
use ringfort_wire::id::{ObjectKey, RowKey};
use ringfort_wire::manifest::{BodyOwner, KeyState};
use ringfort_wire::message::ObjectSummary;

/// A version is usually created within this time of the start of its operation.
const SOON_MS: u64 = 60_000;
/// How many versions to request per page.
const PAGE: usize = 1_000;

/// An older version and its object's summary, which is `None` for a delete marker.
pub type OlderVersion = (Version, Option<(ObjectSummary, BodyOwner)>);

/// Combines a key's write with the version rows that `change` requires to be written first.
#[must_use]
pub fn behind_rows<R>(
    key: &RowKey,
    seen: &Seen<'_, KeyState>,
    change: &versions::Change,
    write: Change<KeyState, R>,
) -> Change<KeyState, R> {
    let row = |id| RowKey::object(key.bucket, key.key.row_of(id));
    let mut rows = Vec::new();
    if let Some(state) = seen.state
        && let Some(newest) = state.versions().newest
        && change.keeps == Some(newest.id)
    {
        let mut kept = KeyState {
            head: state.head.clone(),
            ..KeyState::default()
        };
        kept.set_versions(Versions {
            newest: Some(newest),
            ..Versions::default()
        });
        kept.set_predecessor(state.predecessor());
        rows.push(RowWrite {
            row: row(newest.id),
            state: kept.encode(),
            body: match state.head {
                Some(_) => InlineBody::Keep,
                None => InlineBody::None,
            },
        });
    }
    rows.extend(change.drops.map(|id| RowWrite {
        row: row(id),
        state: KeyState::default().encode(),
        body: InlineBody::None,
    }));
    match rows.is_empty() {
        true => write,
        false => Change::WriteBehind {
            rows,
            then: Box::new(write),
        },
    }
}

impl Coordinator {
    /// Cleans up a key whose last version was removed but which still names that version. Once that version's row is a tombstone,
    /// the key has nothing left to record and can be collected like any other. Returns whether there was anything to do.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub async fn tidy_key(&self, bucket: BucketRef, key: &RowKey) -> Result<bool, WriteError> {
        let operation = self.operation(None);
        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = seen.state.cloned().unwrap_or_default();
            let versions = state.versions();
            if !is_untidy(&versions) {
                return Change::Refuse(());
            }
            let change = versions.tidy();
            state.set_versions(change.next);
            let write = Change::Write {
                state,
                body: InlineBody::None,
                answer: Vec::new(),
            };
            behind_rows(key, &seen, &change, write)
        };
        let done = self.propose(bucket, key, &operation, decide).await?;
        Ok(!matches!(done, Proposed::Refused(())))
    }

    /// The state and inline body of the version that becomes current if the newest one in `key_state` is removed. The result is
    /// valid only as long as the key still has that state.
    ///
    /// # Errors
    /// If the listing fails.
    pub async fn second_newest(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        key_state: &KeyState,
    ) -> Result<Option<(KeyState, Bytes)>, ReadError> {
        let versions = key_state.versions();
        // Starting at the predecessor skips the tombstones of all versions that were removed in between.
        let start = match key_state.predecessor() {
            Some(predecessor) => predecessor.id,
            None => versions.newest.map(|newest| newest.id),
        };
        let Some(start) = start else {
            return Ok(None);
        };
        if versions.counts_row(start)
            && let Some(found) = self.read_version(bucket, key, start).await?
        {
            return Ok(Some(found));
        }
        match self.version_before(bucket, key, start).await? {
            Some(id) => self.read_version(bucket, key, id).await,
            None => Ok(None),
        }
    }

    /// The state and inline body in a version's row, unless that is a tombstone.
    async fn read_version(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Ballot,
    ) -> Result<Option<(KeyState, Bytes)>, ReadError> {
        let row = RowKey::object(bucket.id, key.row_of(id));
        let read = self.read::<KeyState>(bucket, &row, true).await?;
        let state = read.state.filter(|state| state.versions().newest.is_some());
        Ok(state.map(|state| (state, read.body)))
    }

    /// Since when the versions before `version` have been noncurrent. That is when it was made, except for a null version, which
    /// may have replaced other null versions.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn noncurrent_since_ms(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        version: Version,
    ) -> Result<u64, ReadError> {
        if version.is_null {
            for holder in [key.clone(), key.row_of(version.id)] {
                let row = RowKey::object(bucket.id, holder);
                let read = self.read::<KeyState>(bucket, &row, false).await?;
                let state = read.state.unwrap_or_default();
                if state.versions().newest == Some(version) {
                    return Ok(state
                        .predecessor()
                        .map_or(version.made_ms, |it| it.replaced_ms));
                }
            }
        }
        Ok(version.made_ms)
    }

    /// The newest version of a key that is older than `id`, if there is one.
    ///
    /// # Errors
    /// If the listing fails.
    pub async fn version_before(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Ballot,
    ) -> Result<Option<Ballot>, ReadError> {
        let page = self.older_versions(bucket, key, id, 1).await?;
        Ok(page.first().map(|(version, _)| version.id))
    }

    /// The version of a key whose chunks belong to `owner`, if there is one.
    ///
    /// # Errors
    /// If the listing fails.
    pub(crate) async fn version_of(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        owner: &BodyOwner,
    ) -> Result<Option<Ballot>, ReadError> {
        // A version is newer than its operation's birth. There is no such bound for an upload.
        let (born, mut after) = match owner {
            BodyOwner::Operation(operation) => (operation.born, operation.born.plus_ms(SOON_MS)),
            BodyOwner::Upload(_) => (Timestamp::ZERO, Timestamp::MAX),
        };
        let mut from = Ballot::last_at(after);
        loop {
            let page = self.older_versions(bucket, key, from, PAGE).await?;
            let found = page.iter().find(|(_, object)| {
                let of = object.as_ref().map(|(_, owner)| owner);
                of == Some(owner)
            });
            if let Some((version, _)) = found {
                return Ok(Some(version.id));
            }
            match page.last() {
                Some((last, _)) if page.len() == PAGE && last.id.time >= born => from = last.id,
                _ if after != Timestamp::MAX => {
                    after = Timestamp::MAX;
                    from = Ballot::last_at(after);
                }
                _ => return Ok(None),
            }
        }
    }

    /// Versions of one key that are older than `id`, the newest first, at most 1,000: only the replicas of the key are asked. The
    /// current version is among them if it is older than `id`. Runs of removed versions are skipped however long that takes.
    ///
    /// # Errors
    /// If the listing fails.
    pub async fn older_versions(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Ballot,
        limit: usize,
    ) -> Result<Vec<OlderVersion>, ReadError> {
        let row = RowKey::object(bucket.id, key.clone());
        let place = self.view().and_then(|view| view.place_row(bucket, &row));
        let place = place.ok_or_else(|| {
            ReadError::NotEnoughReplicas("the cluster has not formed yet".to_owned())
        })?;
        let of_key = BucketRef {
            shard_count: 1,
            partition: Some(place.partition),
            ..bucket
        };
        let mut query = VersionQuery {
            prefix: format!("{key}\0"),
            after: AfterVersion::Version(key.clone(), id),
            delimiter: None,
            limit,
        };
        let mut found = Vec::new();
        loop {
            let page = self.list_versions(of_key, &query).await?;
            found.extend(page.entries.into_iter().filter_map(|entry| match entry {
                ListedVersion::Version {
                    version, object, ..
                } => Some((version, object)),
                ListedVersion::Prefix(_) => None,
            }));
            match page.next {
                Some((_, Some(id))) if found.len() < limit => {
                    query.after = AfterVersion::Version(key.clone(), id);
                    query.limit = limit - found.len();
                }
                _ => return Ok(found),
            }
        }
    }
}

/// Whether a key without versions still names one that was removed.
#[must_use]
pub fn is_untidy(versions: &Versions) -> bool {
    versions.newest.is_none() && !versions.is_empty()
}
