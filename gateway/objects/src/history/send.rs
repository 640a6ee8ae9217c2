//! Reads a version in order to replicate it, and records the outcome of sending it.

use super::pieces::is_customers;
use super::{CopyCursor, ReplicaBody, ReplicaObject, ReplicationState};
use crate::{KeyUse, ObjectHandle, ObjectVersion, object_encryption, stored_chunks};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyStream, WriteError, export_chunks};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_types::manifest::KeyState;
use ringfort_wire::task::boxed;
use std::ops::Range;

impl ObjectHandle<'_> {
    /// Returns the metadata that replication sends for `version`. The version must have been found with `wants_body` set.
    ///
    /// Unless the version uses SSE-C, this also unwraps its data key, so that the caller can read the body.
    #[boxed]
    pub async fn describe_replica(
        &self,
        version: &mut ObjectVersion,
    ) -> Result<ReplicaObject, OperationError> {
        let envelope = version.head.body.envelope().filter(|it| is_customers(it));
        let (body, parts) = if let Some(envelope) = envelope.map(<[u8]>::to_vec) {
            let list = self.body_list(&version.head).await?;
            (ReplicaBody::Sealed { envelope }, list.parts)
        } else {
            self.unlock(version, None, KeyUse::Body).await?;
            let body = ReplicaBody::Plain {
                encryption: object_encryption(&version.head),
                // After a rewrite or an import, the ETag may not be an MD5. If there is a checksum, the receiver verifies that
                // instead.
                is_etag_opaque: version.cipher.hides_digests
                    || !version.head.checksums.is_empty()
                    || self.bucket.has_original_ids(),
            };
            (body, self.parts_of(version).await?)
        };

        Ok(ReplicaObject::of(&version.head, parts, body))
    }

    /// Returns the plaintext size of each chunk of a [`ReplicaBody::Sealed`].
    #[boxed]
    pub async fn sealed_chunk_sizes(
        &self,
        version: &ObjectVersion,
    ) -> Result<Vec<u64>, OperationError> {
        let chunks = self.body_list(&version.head).await?.chunks.into_iter();
        Ok(chunks.map(|it| it.plain_len().into()).collect())
    }

    /// Streams encrypted chunks of an SSE-C body ([`ReplicaBody::Sealed`]) for replication. `wanted` selects the chunks by index,
    /// and indexes past the end are ignored. Returns the length of the stream in bytes, and the stream.
    #[boxed]
    pub async fn read_sealed_chunks(
        &self,
        version: &ObjectVersion,
        wanted: Range<usize>,
    ) -> Result<(u64, BodyStream), OperationError> {
        let coordinator = self.coordinator();
        let within = |count: usize| wanted.start.min(count)..wanted.end.min(count);
        if let Some(remote) = self.remote_body(&version.head).await? {
            let indexes = within(remote.list.chunks.len());
            let chunks = remote.list.chunks[indexes.clone()].to_vec();
            let stored = remote.chunks(coordinator, indexes);
            return Ok(export_chunks(chunks, self.watched(&version.head, stored)));
        }
        if version.head.body.is_inline() && version.head.size > 0 {
            let (chunks, stored) = stored_chunks::inline(&version.head, &version.inline)?;
            return Ok(export_chunks(chunks, stored));
        }
        let list = coordinator.body_list(&version.head.body).await?;
        let chunks = list.chunks[within(list.chunks.len())].to_vec();
        let (length, stored) = stored_chunks::export(coordinator, chunks);
        Ok((length, self.watched(&version.head, stored)))
    }

    /// Decides every failed write to the key for good, even if the only replica that has it is down.
    ///
    /// On full disks this does nothing, so that a bucket can still be copied off them.
    #[boxed]
    pub async fn decide_failed_writes(&self) -> Result<(), OperationError> {
        // A write would give up an inline body that no replica can read at the moment.
        let (coordinator, row) = (self.coordinator(), self.row());
        coordinator
            .read::<KeyState>(self.bucket.reference, &row, true)
            .await?;
        let edited = self.commit_edit(coordinator.operation(None), &WriteCondition::None, |edit| {
            edit.rewrite();
            Ok(())
        });
        match edited.await {
            Err(OperationError::Write(WriteError::Full)) => Ok(()),
            edited => edited.map(drop),
        }
    }

    /// Applies `change` to the replication state of the version with the internal id `position`, if that version still exists. If
    /// `cursor` (the key's replication progress) is given, it is stored in the same atomic write.
    pub async fn record_replication(
        &self,
        position: Option<Ballot>,
        change: impl Fn(&mut ReplicationState) + Send + Sync,
        cursor: Option<&CopyCursor>,
    ) -> Result<(), OperationError> {
        let operation = self.coordinator().operation(None);
        let edited = self.commit_edit(operation, &WriteCondition::None, |edit| {
            if let Some(cursor) = cursor {
                let encoded = cursor.encode_with_others(edit.state(), self.bucket);
                edit.set_copy_cursors(encoded);
                if cursor.top.is_some() {
                    edit.set_former_cursors(cursor.encode_other_former(edit.state(), self.bucket));
                }
            }

            let Some(position) = position else {
                return Ok(());
            };
            edit.prefetch_to_amend(position)?;
            let Some(mut head) = edit.version(position)?.and_then(|state| state.head) else {
                return Ok(());
            };

            let before = ReplicationState::of(&head.extensions);
            let mut state = before.clone();
            change(&mut state);
            if state == before {
                return Ok(());
            }
            state.store(&mut head.extensions);
            // `amend` refuses only changes that the object lock forbids. The lock is untouched here, so the result can be
            // ignored.
            edit.amend(position, *head).map(drop)
        });
        edited.await.map(drop)
    }
}
