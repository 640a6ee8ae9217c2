//! Finds the object version that a read request asks for.

use crate::encryption::BodyCipher;
use crate::{ATTEMPTS_MAX, ObjectHandle};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Loss, ReadError, RegisterState as _};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::not_found::no_such_key;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{BodyList, KeyState, ObjectHead, PartSummary, StoredChecksum};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// A version that is an object, not a delete marker. [`ObjectHandle::read`] reads its body.
pub struct ObjectVersion {
    /// The object's metadata.
    pub head: Box<ObjectHead>,
    /// The version id that clients see.
    pub version: VersionId,
    /// The storage key under which this version's metadata is kept.
    pub row: RowKey,
    /// The body, if it is small enough to be stored with the metadata and the caller asked for it.
    pub inline: Bytes,
    /// The body's data key, once [`ObjectHandle::unlock`] has unwrapped it.
    pub(crate) cipher: BodyCipher,
}

impl ObjectVersion {
    /// Decrypts the stored checksums of one of this version's parts.
    pub fn open_checksums(&self, checksums: &mut Vec<StoredChecksum>) -> Result<(), ReadError> {
        self.cipher.open_checksums(checksums)
    }
}

impl ObjectHandle<'_> {
    /// Finds the named version, or else the newest, by a linearizable read. Set `wants_body` if the body will be read afterwards.
    /// If this handle addresses a snapshot, only the version that was current when the snapshot was taken can be found.
    ///
    /// # Errors
    /// `NoSuchKey`, `NoSuchVersion`, or S3's error for a delete marker.
    pub async fn find(
        &self,
        named: Option<&VersionId>,
        wants_body: bool,
    ) -> Result<ObjectVersion, OperationError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = match self.bucket.as_of {
                Some(snapshot) => self.try_find_in(snapshot, named, wants_body).await?,
                None => self.try_find(named, wants_body).await?,
            };
            if let Some(found) = found {
                if found.head.is_placeholder() {
                    return Err(ReadError::from(Loss::Value).into());
                }
                return Ok(found);
            }
        }
        Err(S3Error::kept_changing().into())
    }

    /// Like [`Self::find`], but `None` if the version is gone or a delete marker.
    pub async fn find_if_present(
        &self,
        id: &VersionId,
        wants_body: bool,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        match self.find(Some(id), wants_body).await {
            Err(OperationError::Refused(error)) if error.code != ErrorCode::SlowDown => Ok(None),
            found => found.map(Some),
        }
    }

    /// Finds the object with this position (its internal version id), even if it was deleted and only a snapshot keeps it.
    /// Returns `None` if the version is gone or is a delete marker.
    #[boxed]
    pub async fn find_at(
        &self,
        position: Ballot,
        wants_body: bool,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        for _ in 0..ATTEMPTS_MAX {
            let state = self.state().await?;
            let may_move = holds(&state, position) && state.head.is_some();
            let (_, found) = self.read_at(state, position, wants_body).await?;
            if found.is_some() || !may_move {
                return Ok(found);
            }
        }
        Err(S3Error::kept_changing().into())
    }

    /// The parts that a version was assembled from.
    pub async fn parts_of(
        &self,
        version: &ObjectVersion,
    ) -> Result<Vec<PartSummary>, OperationError> {
        let mut parts = Box::pin(self.body_list(&version.head)).await?.parts;
        for part in &mut parts {
            version.cipher.open_checksums(&mut part.checksums)?;
        }
        Ok(parts)
    }

    /// A version's list of chunks and parts, from the cache if possible. Unlike [`Self::parts_of`], this leaves it to the caller
    /// to [decrypt](ObjectVersion::open_checksums) the checksums that it needs.
    #[boxed]
    pub async fn cached_list(&self, head: &ObjectHead) -> Result<Arc<BodyList>, OperationError> {
        let list = async {
            Ok::<_, OperationError>(match self.remote_body(head).await? {
                Some(remote) => remote.list,
                None => {
                    self.coordinator()
                        .cached_index(&head.body, head.size)
                        .await?
                        .list
                }
            })
        };
        list.await
            .inspect_err(|error| self.note_failure(head, error))
    }

    /// Makes one attempt to find the version that a snapshot shows. Returns `None` if the key changed between two reads, in which
    /// case the caller tries again.
    #[boxed]
    async fn try_find_in(
        &self,
        snapshot: Generation,
        named: Option<&VersionId>,
        wants_body: bool,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        let coordinator = self.coordinator();
        let bucket = self.bucket.reference;
        let absent = || self.missing(None, named);
        let state = self.state().await?;
        let shown = coordinator.version_as_of(bucket, self.key, &state, snapshot);
        let id = shown.await?.ok_or_else(absent)?;
        let (is_there, found) = self.read_at(state, id, wants_body).await?;
        if !is_there {
            return Ok(None);
        }
        let found = found.filter(|it| named.is_none_or(|named| *named == it.version));
        Ok(Some(found.ok_or_else(absent)?))
    }

    /// Reads version `id`. The returned flag says whether the version still exists. The returned object is `None` if the version
    /// is gone or is a delete marker.
    ///
    /// The newest version is already in `state`. Each older version is stored separately, and needs another read.
    async fn read_at(
        &self,
        mut state: KeyState,
        id: Ballot,
        wants_body: bool,
    ) -> Result<(bool, Option<ObjectVersion>), OperationError> {
        let coordinator = self.coordinator();
        let bucket = self.bucket.reference;
        let mut row = self.row();
        let mut inline = Bytes::new();
        if !holds(&state, id) {
            row.key = self.key.row_of(id);
            let read = coordinator.read(bucket, &row, wants_body).await?;
            state = state.resolve_kept_row(id, read.state).unwrap_or_default();
            inline = read.body;
        } else if wants_body && state.inline_len() > 0 {
            // A small body is stored inline with the key's state, but `state` was read without it. Fetch it only now that the
            // newest version is known to be the wanted one. A read that asks for a lost body fails. So always asking for it would
            // also break reads of the key's older versions.
            let read = coordinator.read::<KeyState>(bucket, &row, true).await?;
            state = read.state.unwrap_or_default();
            inline = read.body;
        }

        let is_there = holds(&state, id);
        let version = VersionId::of_state(&state).filter(|_| is_there);
        let found = state
            .head
            .zip(version)
            .map(|(head, version)| ObjectVersion {
                head,
                row,
                inline,
                cipher: BodyCipher::default(),
                version,
            });
        Ok((is_there, found))
    }

    /// Makes one attempt to find a version. Returns `None` if the null version was replaced during the lookup, in which case the
    /// caller tries again.
    async fn try_find(
        &self,
        named: Option<&VersionId>,
        wants_body: bool,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        let coordinator = self.coordinator();
        let bucket = self.bucket;
        let key = self.key;
        let mut row = self.row();
        // The newest version's body may be stored inline with the key's state, and a read that asks for a lost body fails. A
        // request for an older version must not fail for that reason. So if the request names a version, first read the state
        // without the body.
        let mut read = coordinator
            .read::<KeyState>(bucket.reference, &row, wants_body && named.is_none())
            .await?;
        if wants_body
            && let Some((named, state)) = named.zip(read.state.as_ref())
            && state.inline_len() > 0
            && named.names(state)
        {
            read = coordinator.read(bucket.reference, &row, true).await?;
        }
        let mut state = read.state.unwrap_or_default();
        let mut body = read.body;

        let versions = state.versions();
        if let Some(named) = named {
            let imported = self.resolve_alias_in(&state, named).await?;
            let id = imported.or_else(|| named.find(&versions));
            let is_newest = id.is_some() && id == versions.newest.map(|newest| newest.id);
            match id {
                // Asking for the null version of a key without versions gives the same error as any missing key.
                None if *named == VersionId::Null && versions.is_empty() => {
                    return Err(no_such_key(key).into());
                }
                Some(_) if is_newest => {}
                Some(id) if state.counts_row(id) => {
                    row.key = key.row_of(id);
                    let read = coordinator
                        .read::<KeyState>(bucket.reference, &row, wants_body)
                        .await?;
                    state = state.resolve_row(id, read.state).unwrap_or_default();
                    body = read.body;
                    if *named == VersionId::Null && state.versions().newest.is_none() {
                        return Ok(None);
                    }
                }
                _ => state = KeyState::default(),
            }
            if !named.names(&state) {
                return Err(self.missing(None, Some(named)).into());
            }
        }

        let id = VersionId::of_state(&state);
        match state.head.take().zip(id) {
            Some((head, version)) => Ok(Some(ObjectVersion {
                head,
                row,
                inline: body,
                cipher: BodyCipher::default(),
                version,
            })),
            None => Err(self.missing(Some(&state), named).into()),
        }
    }
}

fn holds(state: &KeyState, id: Ballot) -> bool {
    state.versions().newest.is_some_and(|it| it.id == id)
}
