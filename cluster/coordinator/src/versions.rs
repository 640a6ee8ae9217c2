//! Support for keys with several versions. The key's value holds the newest version, and each older version has a row of its own.
//! This module builds the writes of those rows, and reads older versions.

mod apply;
mod edit;

pub use apply::{Edited, REMOVALS_MAX};
pub use edit::{IfHeld, Missing, VersionChange, VersionEdit};

use super::{
    AfterVersion, BucketRef, Change, Coordinator, FoundVersion, InlineBody, ReadError, RowWrite,
    Seen, VersionQuery,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::Stamp;
use ringfort_ring::register::versions::{self, Version, Versions};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::task::boxed;

/// Completes `write`, which adds a new version to a key, with the rows that must be written first. For example, the previous
/// version must first be copied to a row of its own.
///
/// Also stores the bucket's generation in the new version. Each snapshot increments the generation, so earlier snapshots can tell
/// that the version is too new for them.
pub fn behind_rows<R>(
    key: &RowKey,
    seen: &Seen<'_, KeyState>,
    change: &versions::Change,
    mut write: Change<KeyState, R>,
) -> Change<KeyState, R> {
    let mut rows = Vec::new();
    if let Some(state) = seen.state
        && let Some(newest) = state.versions().newest
        && change.keeps == Some(newest.id)
    {
        rows.push(row_of_newest(key, state, newest, seen.generation));
        rows.extend(state.alias().map(|it| bare_row(key, it.row, &it.state())));
    }
    rows.extend(change.drops.map(|id| tombstone(key, id)));

    if let (Some(before), Change::Write { state, .. }) = (seen.state, &mut write) {
        // Write tombstones for the versions that were removed earlier. Other pending changes to older versions stay in the key's
        // value, because copying them to their rows would need a read.
        let mut overrides = before.overrides();
        for id in before.overrides().removed() {
            rows.push(tombstone(key, id));
            overrides.forget(id);
        }
        state.set_overrides(overrides);
        rows.extend(alias_tombstones(key, before));
        state.set_removed_aliases(Vec::new());
    }

    if let Change::Write { state, .. } = &mut write {
        let before = seen.state.map(KeyState::stamp).unwrap_or_default();
        let stamp = seen
            .generation
            .map(|it| Stamp::on_top(seen.ballot, it, before));
        state.set_stamp(stamp.unwrap_or_default());
    }

    match rows.is_empty() {
        true => write,
        false => Change::WriteBehind {
            rows,
            needs_room: false,
            then: Box::new(write),
        },
    }
}

/// Returns the rows that insert `version` into a key's history, below the key's newest version. `version` must hold only that one
/// version.
///
/// The first row is the version's own. If the version had a different id in another store, an alias row follows. The alias maps
/// that other id to `id`.
pub fn inserted_rows(
    key: &RowKey,
    seen: &Seen<'_, KeyState>,
    id: Ballot,
    mut version: KeyState,
    body: InlineBody,
) -> Vec<RowWrite> {
    // Mark the version as written after all existing snapshots. None of them may show it, however old its date and id are.
    version.set_stamp(Stamp {
        generation: seen.generation.unwrap_or_default(),
        ..Stamp::default()
    });
    let row = RowWrite {
        body,
        ..bare_row(key, id, &version)
    };
    let alias = version.alias().map(|it| bare_row(key, it.row, &it.state()));
    [row].into_iter().chain(alias).collect()
}

/// Builds the write that copies a key's newest version to a row of its own.
///
/// `until` is the bucket's current generation, a counter that each snapshot increments. The row records that the version was
/// replaced in that generation.
///
/// We record this even if our proposal does not replace the version. A competing writer may be replacing it, and writing the same
/// row. Our copy can overwrite that writer's row, although that writer's proposal wins. If our copy lacked `until`, the row would
/// no longer say which snapshots contain the version.
fn row_of_newest(
    key: &RowKey,
    state: &KeyState,
    newest: Version,
    until: Option<Generation>,
) -> RowWrite {
    let mut kept = KeyState {
        head: state.head.clone(),
        ..KeyState::default()
    };
    kept.set_versions(Versions {
        newest: Some(newest),
        ..Versions::default()
    });
    kept.set_predecessor(state.predecessor());
    kept.set_original_id(state.original_id());
    kept.set_origin(state.origin().as_ref());
    kept.set_stamp(state.stamp().replaced(until.unwrap_or_default()));

    RowWrite {
        row: row_key(key, newest.id),
        state: kept.encode(),
        body: match state.head {
            Some(_) => InlineBody::Keep,
            None => InlineBody::None,
        },
    }
}

pub(crate) fn row_key(key: &RowKey, id: Ballot) -> RowKey {
    RowKey::object(key.bucket, key.key.row_of(id))
}

fn tombstone(key: &RowKey, id: Ballot) -> RowWrite {
    bare_row(key, id, &KeyState::default())
}

fn alias_tombstones(key: &RowKey, state: &KeyState) -> impl Iterator<Item = RowWrite> {
    let removed = state.removed_aliases().into_iter();
    removed.map(|alias| bare_row(key, alias.row, &alias.tombstone()))
}

fn bare_row(key: &RowKey, id: Ballot, state: &KeyState) -> RowWrite {
    RowWrite {
        row: row_key(key, id),
        state: state.encode(),
        body: InlineBody::None,
    }
}

impl Coordinator {
    /// Reads version `id` of a key, linearizably. The result is a `KeyState` whose newest version is `id`, or `None` if there is
    /// no such version.
    ///
    /// # Errors
    /// If a read fails.
    #[boxed]
    pub async fn read_version(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Ballot,
    ) -> Result<Option<KeyState>, ReadError> {
        let key = RowKey::object(bucket.id, key.clone());
        let read = self.read::<KeyState>(bucket, &key, false).await?;
        let state = read.state.unwrap_or_default();
        let is_seen = state.counts_row(id) || (bucket.sees_hidden && state.hides(id));
        if !is_seen {
            let is_newest = state.versions().newest.is_some_and(|it| it.id == id);
            return Ok(is_newest.then_some(state));
        }
        let row = self
            .read::<KeyState>(bucket, &row_key(&key, id), false)
            .await?;
        Ok(state.resolve_kept_row(id, row.state))
    }

    /// Returns the time at which the predecessor of `version` became noncurrent. Normally that is when `version` was created.
    ///
    /// Null versions are the exception. They are written while versioning is off, and each overwrites the previous one. If
    /// `version` is the last in such a series, the result is the creation time of the first.
    ///
    /// # Errors
    /// If the read fails.
    #[boxed]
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

    /// Lists the versions of one key that are older than `id`, newest first. This can include the current version. Returns up to
    /// `limit` versions. The caller must keep `limit` at or below 1,000.
    ///
    /// Asks only the key's replicas. Does not stop early, even if it has to skip many removed versions.
    ///
    /// # Errors
    /// If the listing fails.
    #[boxed]
    pub async fn older_versions(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Ballot,
        limit: usize,
    ) -> Result<Vec<FoundVersion>, ReadError> {
        let row = RowKey::object(bucket.id, key.clone());
        let place = self.view().and_then(|view| view.place_row(bucket, &row));
        let place = place.ok_or_else(ReadError::not_formed)?;
        let of_key = BucketRef {
            shard_count: 1,
            partition: Some(place.partition),
            ..bucket
        };
        let from = AfterVersion::Version(key.clone(), id);
        let mut query = VersionQuery::flat(format!("{key}\0"), from, limit);

        let mut found = Vec::new();
        loop {
            let mut page = self.list_versions(of_key, &query).await?;
            found.extend(page.take_versions());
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

/// Whether the key's value has pending removals or changes of older versions. These may still have to be written to the versions'
/// own rows.
pub fn is_untidy(state: &KeyState) -> bool {
    state.versions().removed.is_some() || !state.overrides().is_empty()
}
