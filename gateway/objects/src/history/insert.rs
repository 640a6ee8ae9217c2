//! Inserts a replicated version into the middle of a key's history (docs/internals/design/replication.md). This is needed when a
//! version arrives after newer ones. The key's current version does not change at any point.
//!
//! An insertion takes two consensus writes:
//!
//! 1. Reserve an internal version id.
//! 2. Store the version under that id, and make the version visible.
//!
//! An interrupted second write may leave data behind. The next reservation on the key removes that data.

use super::append::{Append, OUTDATED};
use super::{AppendError, Insertion};
use crate::hidden_upload::end_hidden_upload;
use crate::multipart::state::unchanged_body;
use crate::quota::UsageDelta;
use crate::{CommitRound, Mutation, NewObject, ObjectHandle, PendingChunks};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, InlineBody, inserted_rows};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_types::alias::Alias;
use ringfort_types::manifest::{BodyOwner, KeyState};
use ringfort_types::merge::id_between;
use ringfort_types::versions::Predecessor;
use ringfort_wire::task::boxed;

struct Insert<'a> {
    replica: Append<'a>,
    place: Insertion,
    id: Ballot,
}

impl ObjectHandle<'_> {
    /// Inserts a replicated version at `place`, and returns its internal id.
    pub(super) async fn insert(
        &self,
        replica: Append<'_>,
        place: Insertion,
        chunks: PendingChunks,
    ) -> Result<Ballot, OperationError> {
        let owner = replica.object.as_ref().map(|it| it.head.owner);
        let reserved = self.reserve(place).await;
        if let (Err(_), Some(owner @ BodyOwner::Upload(_))) = (&reserved, owner)
            && !chunks.is_resumable()
        {
            self.abort(owner).await;
        }
        let mut insert = Insert {
            replica,
            place,
            id: reserved?,
        };
        self.commit_insert(owner, &mut insert, chunks).await
    }

    #[boxed]
    async fn commit_insert(
        &self,
        owner: Option<BodyOwner>,
        insert: &mut Insert<'_>,
        chunks: PendingChunks,
    ) -> Result<Ballot, OperationError> {
        self.commit_owned(owner, insert, chunks).await?;
        Ok(insert.id)
    }

    #[boxed]
    async fn reserve(&self, place: Insertion) -> Result<Ballot, OperationError> {
        let random = self.coordinator().environment().random_below(u64::MAX);
        let no_room = || AppendError::Invalid("its place is not between two versions".to_owned());
        let id = id_between(place.below, place.above, random).ok_or_else(no_room)?;
        let operation = self.coordinator().operation(None);
        let reserved = self.commit_edit(operation, &WriteCondition::None, |edit| {
            // Readers ignore whatever is stored under a reserved id. So do not reserve an id that an existing version uses, or
            // that version would disappear. Without the reservation, the `Insert` that follows fails.
            if is_open(edit.state(), place, id) && edit.kept_version(id)?.is_none() {
                edit.reserve(id);
            }
            Ok(())
        });
        reserved.await?;
        Ok(id)
    }
}

/// Whether the version `id` can still be inserted at `place`.
///
/// A version newer than `id` must still exist. Also, no other version may have been inserted since the sender read the key.
fn is_open(state: &KeyState, place: Insertion, id: Ballot) -> bool {
    state.merges().inserted == place.after && state.versions().counts_row(id)
}

impl Mutation for Insert<'_> {
    type State = KeyState;

    fn needs_quota(&self) -> bool {
        self.replica.object.is_some()
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let state = round.seen.state.cloned().unwrap_or_default();
        // This write also stores an alias, which maps the sender's version id to our internal id.
        //
        // An old alias for the same version id may still be awaiting deletion. That deletion could take effect after this write,
        // and erase the new alias. So refuse the version until the old alias is gone.
        let alias = self.replica.original_id().map(Alias::row_for);
        let is_free = match alias {
            Some(row) => state.removed_aliases().iter().all(|it| it.row != row),
            None => state.versions().null_version().is_none(),
        };
        let is_reserved = state.merges().reserved == Some(self.id);
        if !(is_free && is_reserved && is_open(&state, self.place, self.id)) {
            return Err(OUTDATED.into());
        }
        match self.replica.is_unwanted(&state, round) {
            Ok(false) => self.write(state, round).map(Some),
            Ok(true) => Err(OUTDATED.into()),
            Err(row) => Ok(Some(Change::ReadRows(vec![row]))),
        }
    }
}

impl Insert<'_> {
    fn write<R>(
        &self,
        mut state: KeyState,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Change<KeyState, R>, S3Error> {
        let object = self.replica.object.as_ref();
        let version = Version {
            id: self.id,
            is_null: self.replica.version.id == VersionId::Null,
            made_ms: self.replica.version.modified_ms,
        };
        if let Some(NewObject { head, .. }) = object {
            end_hidden_upload(&mut state, head.owner)?;
            round
                .reservation
                .reserve(UsageDelta::of_object(head.size))?;
        }

        let mut merges = state.merges();
        let mut versions = state.versions();
        merges.reserved = None;
        merges.inserted = Some(self.id);
        versions.null = versions.null.or(version.is_null.then_some(self.id));
        state.set_merges(&merges);
        state.note_versions(versions);
        state.record_arrival(version);

        let body = object.map_or(InlineBody::None, NewObject::inline_body);
        let key_body = unchanged_body(&state);
        Ok(Change::WriteBehind {
            rows: inserted_rows(
                round.row,
                round.seen,
                self.id,
                self.row_state(version),
                body,
            ),
            needs_room: object.is_some(),
            then: Box::new(Change::write(state, key_body)),
        })
    }

    fn row_state(&self, version: Version) -> KeyState {
        let mut row = KeyState::default();
        if let Some(object) = &self.replica.object {
            let head = row.head.insert(Box::new(object.head.clone()));
            head.version = version.id;
            head.modified_ms = version.made_ms;
        }
        row.set_versions(Versions {
            newest: Some(version),
            ..Versions::default()
        });
        row.set_predecessor(Some(Predecessor {
            id: self.place.below,
            replaced_ms: version.made_ms,
        }));
        row.set_original_id(self.replica.original_id());
        row.set_origin(self.replica.origin());
        row
    }
}
