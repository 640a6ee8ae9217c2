//! The mutation that appends a version from another store to a key, provided that the key's history is still as expected.

use super::{ForeignVersion, ReplicaAcl, ReplicaLabels, ReplicationState};
use crate::hidden_upload::end_hidden_upload;
use crate::mutation::Provenance;
use crate::quota::{UsageDelta, freed_usage};
use crate::{CommitOutcome, CommitRound, Mutation, NewObject, ObjectHandle, PendingChunks};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyNeed, Change, InlineBody, Proposed, RowRead};
use ringfort_ring::register::versions::Version;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_types::alias::Alias;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::merge::Origin;
use ringfort_wire::task::boxed;

/// The error code for appending a version to a key that has changed since the caller read the key's history.
pub(super) const OUTDATED: ErrorCode = ErrorCode::PreconditionFailed;

pub(super) struct Append<'a> {
    pub(super) version: &'a ForeignVersion,
    /// The object to append, or `None` to append a delete marker.
    pub(super) object: Option<NewObject>,
    /// Whether the version keeps its id from the other store. If not, it gets a new id like a client's write.
    pub(super) keeps_id: bool,
}

impl ObjectHandle<'_> {
    /// Appends a version whose body is already stored. The internal upload that stored the body must still be open. If `head` is
    /// `None`, appends a delete marker.
    ///
    /// Returns `false` if the version was already the key's newest.
    #[boxed]
    pub async fn append_stored(
        &self,
        version: &ForeignVersion,
        head: Option<ObjectHead>,
    ) -> Result<bool, OperationError> {
        let owner = head.as_ref().map(|it| it.owner);
        let inline = Bytes::new();
        let mut append = Append::keeping_id(version, head.map(|head| NewObject { head, inline }));
        let outcome = self.commit_owned(owner, &mut append, PendingChunks::default());
        Ok(!matches!(outcome.await?, Proposed::Refused(_)))
    }

    /// Whether the key has a version with this `id`. `state` is the key's current state.
    ///
    /// `id` is looked up both as an imported id and as an id that this cluster issued. The second case arises when a recovered
    /// cluster is offered a version that it created itself and still has.
    #[boxed]
    pub async fn has_version(
        &self,
        state: &KeyState,
        id: &VersionId,
    ) -> Result<bool, OperationError> {
        if id.names(state) {
            return Ok(true);
        }
        let imported = self.resolve_alias_in(state, id).await?;
        let Some(position) = imported.or_else(|| id.find(&state.versions())) else {
            return Ok(false);
        };
        let read = self
            .coordinator()
            .read_version(self.bucket.reference, self.key, position);
        Ok(read.await?.is_some())
    }
}

impl Mutation for Append<'_> {
    type State = KeyState;

    fn needs_quota(&self) -> bool {
        self.object.is_some()
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let state = round.seen.state.cloned().unwrap_or_default();
        if state.versions().newest.map(|newest| newest.id) != self.version.after {
            return if self.is_newest_of(&state) && self.has_labels_of(&state) {
                Ok(None)
            } else {
                Err(OUTDATED.into())
            };
        }
        match self.is_unwanted(&state, round) {
            Ok(false) => self.write(state, round).map(Some),
            Ok(true) => Err(OUTDATED.into()),
            Err(alias) => Ok(Some(Change::ReadRows(vec![alias]))),
        }
    }

    fn clean_up(&self, object: ObjectHandle<'_>, outcome: &CommitOutcome<KeyState>) {
        if let Proposed::Written {
            state,
            replaced: Some(replaced),
            ..
        } = outcome
        {
            object.free_displaced(state, replaced);
        }
    }
}

impl<'a> Append<'a> {
    /// Appends a version under the id that it has in the other store.
    pub(super) const fn keeping_id(version: &'a ForeignVersion, object: Option<NewObject>) -> Self {
        Self {
            version,
            object,
            keeps_id: true,
        }
    }

    pub(super) fn original_id(&self) -> Option<&str> {
        match &self.version.id {
            VersionId::Id(id) if self.keeps_id => Some(id),
            VersionId::Id(_) | VersionId::Null => None,
        }
    }

    pub(super) fn origin(&self) -> Option<&Origin> {
        self.version.merge.as_ref().map(|it| &it.origin)
    }

    /// Whether an earlier try or a concurrent request has already appended this version.
    fn is_newest_of(&self, state: &KeyState) -> bool {
        self.version.id.names(state)
            && state
                .versions()
                .newest
                .is_some_and(|it| it.made_ms == self.version.modified_ms)
            && state.head.as_ref().map(|it| &it.etag)
                == self.object.as_ref().map(|it| &it.head.etag)
    }

    /// Whether the key's newest version has the tags, lock and ACL that this request carries.
    ///
    /// A client may change them at the sender between two tries. If the second try succeeded without storing them, the sender
    /// would record them as delivered. After a refusal, it looks at the key and sends them separately. An import keeps no such
    /// record, so this is true for every version that is not a replica.
    fn has_labels_of(&self, state: &KeyState) -> bool {
        let labels = |head: &ObjectHead| {
            (
                ReplicaLabels::of(&head.extensions),
                ReplicaAcl::of(&head.extensions),
            )
        };
        let is_replica = |it: &&ObjectHead| ReplicationState::of(&it.extensions).received.is_some();
        let replica = self.object.as_ref().map(|it| &it.head).filter(is_replica);
        replica.is_none_or(|it| state.head.as_deref().map(labels) == Some(labels(it)))
    }

    /// Whether to reject the incoming version. It is rejected if the key already has it. When two sites merge their histories, it
    /// is also rejected if it was permanently deleted here, unless the sender has set `may_return`.
    ///
    /// `Err` means that more data is needed. The caller must read the stored row that the error names, and then call this again.
    pub(super) fn is_unwanted(
        &self,
        state: &KeyState,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<bool, RowRead> {
        let Some(original_id) = self.original_id() else {
            return Ok(false);
        };
        let merges = state.merges();
        let may_return = self.version.merge.as_ref().is_none_or(|it| it.may_return);
        if state.original_id() == Some(original_id)
            || (!may_return && merges.has_withdrawn(original_id))
        {
            return Ok(true);
        }
        if merges.inserted.is_none() && state.predecessor().is_none_or(|older| older.id.is_none()) {
            return Ok(false);
        }

        let read = |id| {
            let row = round.seen.rows.iter().find(|row| row.id == id);
            let body = BodyNeed::None;
            row.map(|it| it.state.as_ref()).ok_or(RowRead { id, body })
        };
        let aliased = read(Alias::row_for(original_id))?.and_then(KeyState::aliased_version);
        // The alias maps the imported id to an internal one. Check that the version behind it exists, because an abandoned
        // insertion leaves an alias without a version.
        match aliased.filter(|version| state.counts_row(*version)) {
            Some(version) => {
                Ok(read(version)?.and_then(KeyState::original_id) == Some(original_id))
            }
            None => Ok(false),
        }
    }

    fn write<R>(
        &self,
        mut state: KeyState,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Change<KeyState, R>, S3Error> {
        let version = Version {
            id: round.seen.ballot,
            is_null: self.keeps_id && self.version.id == VersionId::Null,
            made_ms: self.version.modified_ms,
        };
        if round.bucket.versioning != Versioning::Unversioned {
            state.record_arrival(version);
        }

        let mut body = InlineBody::None;
        state.head = None;
        if let Some(object) = &self.object {
            end_hidden_upload(&mut state, object.head.owner)?;
            let mut usage = UsageDelta::of_object(object.head.size);
            if version.is_null {
                usage += freed_usage(Versioning::Suspended, round.seen.state);
            }
            round.reservation.reserve(usage)?;
            let head = state.head.insert(Box::new(object.head.clone()));
            head.version = version.id;
            head.modified_ms = version.made_ms;
            body = object.inline_body();
        }

        let provenance = Provenance {
            original_id: self.original_id(),
            origin: self.origin(),
        };
        Ok(round.push_version(state, version, provenance, body, Vec::new()))
    }
}
