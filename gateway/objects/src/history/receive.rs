//! Stores the versions that another Ringfort replicates into a bucket, while clients use that bucket
//! (docs/internals/design/replication.md).
//!
//! Object locks apply to replication just as to clients. Nothing here removes or replaces a version, or weakens a retention.

use super::append::Append;
use super::locks::{OWN_RETENTION, covers};
use super::pieces::is_customers;
use super::{
    AppendError, BodyClaim, ForeignObject, ForeignPart, ForeignVersion, HistoryHandle, ReplicaBody,
    ReplicaLabels, ReplicaObject, ReplicationState,
};
use crate::{BodySource, NewObject, ObjectHandle, PendingChunks};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyWriter, IncomingChunk};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::{Lock, Retention};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::names::VersionId;
use ringfort_s3::{object_lock, storage_class};
use ringfort_types::data_key::StoredKey;
use ringfort_types::extensions::encode;
use ringfort_types::labels;
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, Extensions};
use ringfort_wire::task::boxed;
use tokio::sync::mpsc;

/// The limit on the combined size of a replicated object's tags, checksums and KMS key name, which are all stored in its
/// metadata.
const LABEL_BYTES_MAX: usize = 16 << 10;

type Part = Result<ForeignPart<OperationError>, OperationError>;

impl ObjectHandle<'_> {
    /// Appends a delete marker replicated from another cluster, and returns its internal version id.
    ///
    /// # Errors
    /// `PreconditionFailed` if the key's history has changed since the sender read it.
    #[boxed]
    pub async fn receive_marker(&self, version: &ForeignVersion) -> Result<Ballot, OperationError> {
        self.check_null_is_free(version).await?;
        Ok(HistoryHandle(*self).append_marker(version).await?)
    }

    /// Appends an object replicated from another cluster, including its object lock, and returns its internal version id.
    ///
    /// # Errors
    /// As [`Self::receive_marker`]; `BadDigest` if the bytes are not those described.
    pub async fn receive_object(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
        source: &mut impl BodySource,
    ) -> Result<Ballot, OperationError> {
        self.check_null_is_free(version).await?;
        let object = self.foreign_object(version, replica)?;
        if let Some(position) = self.append_pieces(version, replica, &object).await? {
            return Ok(position);
        }
        if let ReplicaBody::Sealed { envelope } = &replica.body {
            let receiving = self.receive_sealed(version, replica, object, envelope, source);
            return receiving.await;
        }

        let mut sizes: Vec<u64> = replica.parts.iter().map(|part| part.size).collect();
        if sizes.is_empty() {
            sizes.push(replica.size);
        }
        let history = HistoryHandle(*self);
        let (parts, received) = mpsc::channel(1);
        let appending = history.append_object(version, object, stream_of(received));
        let splitting = async {
            split(source, sizes, parts).await?;
            std::future::pending().await
        };

        tokio::select! {
            biased;
            appended = appending.boxed() => Ok(appended?),
            // Reading the body has failed. Returning here cancels the append, which is safe because the append cannot start its
            // commit before it has all bytes.
            failed = splitting => failed,
        }
    }

    /// Whether an enabled rule replicates this key to another store. That store may also be replicating the key back to this
    /// cluster.
    pub fn is_replicated(&self) -> bool {
        let mut rules = self
            .bucket
            .settings
            .replication
            .iter()
            .flat_map(|it| &it.rules);
        rules.any(|it| it.is_enabled && it.covers(self.key.as_str()))
    }

    /// Makes the local version `hidden` current again, after an older replicated version (`after`) was appended on top of it.
    ///
    /// This appends a copy with the same date and lock. The copy has a new id, so it is replicated like any new version.
    ///
    /// # Errors
    /// As [`Self::receive_marker`].
    #[boxed]
    pub async fn reinstate(&self, hidden: Ballot, after: Ballot) -> Result<Ballot, OperationError> {
        let read = self
            .coordinator()
            .read_version(self.bucket.reference, self.key, hidden);
        let state = read.await?.unwrap_or_default();
        let (found, id) = Option::zip(state.versions().newest, VersionId::of_state(&state))
            .ok_or(AppendError::Outdated)?;

        let (object, chunks) = match state.head {
            Some(_) => {
                let source = self.find(Some(&id), true).await?;
                let locked = self.with_default_retention(lock(&source.head.extensions), 0, None);
                let (mut copy, chunks) = self.copy_version(source).await?;
                set_lock(&mut copy.head.extensions, &locked);
                Some((copy, chunks))
            }
            None => None,
        }
        .unzip();

        let version = ForeignVersion {
            id,
            modified_ms: found.made_ms,
            after: Some(after),
            merge: None,
        };
        let append = Append {
            version: &version,
            object,
            keeps_id: false,
        };
        let history = HistoryHandle(*self);
        Ok(history.commit(append, chunks.unwrap_or_default()).await?)
    }

    /// Refuses a replicated null version if the key already has a null version. The existing version would be overwritten, even
    /// if it is locked.
    ///
    /// No null version can appear between this check and the append. Versioning is enabled, so clients do not create null
    /// versions. And if another version is appended in between, our append fails because the key's newest version has changed.
    ///
    /// A version that is inserted below newer ones is not checked here, because `Insert` checks it.
    async fn check_null_is_free(&self, version: &ForeignVersion) -> Result<(), OperationError> {
        let is_inserted = version.merge.iter().any(|it| it.insertion.is_some());
        if version.id == VersionId::Null && !is_inserted && version.replaces().is_none() {
            let versions = self.state().await?.versions();
            if versions.null_version().is_some() || versions.newest.map(|it| it.id) != version.after
            {
                return Err(AppendError::Outdated.into());
            }
        }
        Ok(())
    }

    pub(super) fn foreign_object(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
    ) -> Result<ForeignObject, S3Error> {
        let ReplicaObject {
            size,
            etag,
            headers,
            metadata,
            checksums,
            parts,
            body,
            // `labels_of_replica` stores these.
            storage_class: _,
            labels: _,
        } = replica;
        let mut object = ForeignObject {
            size: *size,
            etag: etag.clone(),
            part_count: parts.len().try_into().unwrap_or(u16::MAX),
            headers: ObjectHeaders {
                headers: headers.clone(),
                metadata: metadata.clone(),
            },
            labels: self.labels_of_replica(version, replica)?,
            ..ForeignObject::default()
        };

        if let ReplicaBody::Plain {
            encryption,
            is_etag_opaque,
        } = body
        {
            object.encryption = encryption.clone();
            object.is_etag_opaque = *is_etag_opaque;
            object.checksum = checksums.first().cloned();
        }
        Ok(object)
    }

    fn labels_of_replica(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
    ) -> Result<Extensions, S3Error> {
        let other_bytes = encode(&(&replica.checksums, &replica.body)).len();
        self.check_labels(&replica.labels, other_bytes)?;

        let mut extensions = Extensions::new();
        let class = replica.storage_class.as_deref().map(storage_class::parse);
        if let Some(class) = class.transpose()?.flatten() {
            labels::set_storage_class(&mut extensions, class);
        }
        replica.labels.apply(&mut extensions, self.now_ms());
        if let Some(merge) = &version.merge {
            merge.stamps.store(&mut extensions);
            if let Some(acl) = &merge.acl {
                acl.apply(&mut extensions, &self.bucket.owner);
            }
        }

        let sent_ms = version.merge.as_ref().and_then(|it| it.sent_ms);
        let locked = self.with_default_retention(lock(&extensions), version.modified_ms, sent_ms);
        if self.actor.is_peer_site() && locked != lock(&extensions) {
            extensions.set(OWN_RETENTION, locked.retention.as_ref());
        }
        set_lock(&mut extensions, &locked);
        let state = ReplicationState {
            received: Some(ReplicaLabels::of(&extensions).digest()),
            ..ReplicationState::default()
        };
        state.store(&mut extensions);
        Ok(extensions)
    }

    /// Adds the bucket's default retention to a replicated object's lock, unless the lock already has an active retention.
    ///
    /// The retention period starts now, because counting from an old `modified_ms` would end the period early. If `modified_ms`
    /// lies in the future, the period starts then.
    ///
    /// A governance default replaces a compliance retention only if that has ended by the sender's time, `sent_ms`, too. A clock
    /// that is ahead here would otherwise weaken it for good.
    fn with_default_retention(
        &self,
        mut locked: Lock,
        modified_ms: u64,
        sent_ms: Option<u64>,
    ) -> Lock {
        // Skip the default if the sender is our failover partner, and this bucket's lock settings were copied from there. The
        // sender has then already applied the default to every object that should have it.
        let is_applied = self.actor.is_peer_site() && self.bucket.pairing.has_leader_lock;
        if let Some(default) = self.bucket.lock.and_then(|it| it.default)
            && !is_applied
        {
            let begun = object_lock::begin(&default, self.now_ms().max(modified_ms));
            let earlier_ms = self.now_ms().min(sent_ms.unwrap_or(u64::MAX));
            let stays = |it: &Retention| {
                it.until_ms > self.now_ms() || !covers(Some(begun), Some(*it), earlier_ms)
            };
            locked.retention = locked.retention.filter(stays).or(Some(begun));
        }
        locked
    }

    pub(super) fn check_labels(
        &self,
        labels: &ReplicaLabels,
        other_bytes: usize,
    ) -> Result<(), S3Error> {
        if encode(labels).len() + other_bytes > LABEL_BYTES_MAX {
            return Err(ErrorCode::MetadataTooLarge.into());
        }
        if self.bucket.lock.is_none() && labels.lock() != Lock::default() {
            return Err(object_lock::refuse_unlocked_bucket());
        }
        Ok(())
    }

    /// Stores the ciphertext of an SSE-C object as it is.
    async fn receive_sealed(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
        object: ForeignObject,
        envelope: &[u8],
        source: &mut impl BodySource,
    ) -> Result<Ballot, OperationError> {
        let history = HistoryHandle(*self);
        history.check::<OperationError>(version, Some(&object))?;
        self.check_customer_keys_allowed()?;
        let mut sizes = replica.parts.iter().map(|part| part.size);
        let total = sizes.try_fold(0, u64::checked_add);
        if !is_customers(envelope) || (!replica.parts.is_empty() && total != Some(replica.size)) {
            let why = "its key or its parts are not those of an SSE-C object";
            return Err(AppendError::Invalid(why.to_owned()).into());
        }

        let owner = self.open_hidden_upload(&version.id).await?;
        let key = StoredKey::Wrapped(envelope.to_vec());
        let storing = self.store_sealed(replica, &object.labels, owner, key, source);
        let (body, chunks) = self.while_open(owner, storing.boxed()).await?;

        let mut head = object.head(owner, body);
        head.checksums.clone_from(&replica.checksums);
        head.extensions = object.labels;

        let inline = Bytes::new();
        let append = Append::keeping_id(version, Some(NewObject { head, inline }));
        Ok(history.commit(append, chunks).await?)
    }

    async fn store_sealed(
        &self,
        replica: &ReplicaObject,
        extensions: &Extensions,
        owner: BodyOwner,
        key: StoredKey,
        source: &mut impl BodySource,
    ) -> Result<(BodyPlace, PendingChunks), OperationError> {
        let importing = self.import_chunks(owner, extensions, replica.size, source);
        let writer = importing.await?;
        let coordinator = self.coordinator();
        let owner = self.chunk_owner(owner)?;
        if replica.size == 0 && replica.parts.is_empty() {
            return Ok((BodyPlace::sealed_inline(key), PendingChunks::default()));
        }

        let body = writer.finish().await?;
        let list = BodyList {
            chunks: body.chunks().to_vec(),
            parts: replica.parts.clone(),
        };
        let placed = coordinator.body_place(&owner, list, Some(key)).await?;
        let place = placed.place().clone();
        let chunks = PendingChunks {
            body: Some(body),
            list: Some(placed),
        };
        Ok((place, chunks))
    }

    /// Stores already encrypted chunks from another cluster. `size` is the number of object bytes in the chunks, and `extensions`
    /// names their storage class.
    pub(super) async fn import_chunks(
        &self,
        owner: BodyOwner,
        extensions: &Extensions,
        size: u64,
        source: &mut impl BodySource,
    ) -> Result<BodyWriter, OperationError> {
        let mut writer = self
            .coordinator()
            .body_writer(self.chunk_owner(owner)?, 0, None)
            .in_class(labels::storage_class(extensions));
        let mut received = IncomingChunk::default();
        let mut left = size;
        while let Some(bytes) = source.next_bytes().await? {
            let stored = writer.import_sealed(&mut received, &bytes).await?;
            let rest = stored.and_then(|stored| left.checked_sub(stored));
            left = rest.ok_or(AppendError::Mismatch(BodyClaim::Chunks))?;
        }
        if left > 0 || !received.is_empty() {
            return Err(AppendError::Mismatch(BodyClaim::Length).into());
        }
        Ok(writer)
    }
}

/// Splits `source` into parts of the given sizes, and sends them to `parts`. If the channel's consumer stops early, this returns
/// `Ok`, because the consumer reports its own error.
async fn split(
    source: &mut impl BodySource,
    sizes: Vec<u64>,
    parts: mpsc::Sender<Part>,
) -> Result<(), OperationError> {
    let mut rest = Bytes::new();
    for size in sizes {
        let (pieces, received) = mpsc::channel(2);
        let bytes = stream_of(received);
        if parts.send(Ok(ForeignPart { size, bytes })).await.is_err() {
            return Ok(());
        }

        let mut left = size;
        while left > 0 {
            if rest.is_empty() {
                let next = source.next_bytes().await?;
                rest = next.ok_or(ErrorCode::IncompleteBody)?;
            }
            let piece = rest.split_to(rest.len().min(left.try_into().unwrap_or(usize::MAX)));
            left -= piece.len() as u64;
            if pieces.send(Ok(piece)).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn stream_of<T: Send + 'static>(mut receiver: mpsc::Receiver<T>) -> BoxStream<'static, T> {
    stream::poll_fn(move |context| receiver.poll_recv(context)).boxed()
}

impl From<AppendError<Self>> for OperationError {
    fn from(error: AppendError<Self>) -> Self {
        let code = match error {
            AppendError::Source(error) | AppendError::Store(error) => return error,
            AppendError::Mismatch(_) => ErrorCode::BadDigest,
            AppendError::Invalid(_) | AppendError::ChecksumType(_) => ErrorCode::InvalidRequest,
            AppendError::Outdated => ErrorCode::PreconditionFailed,
        };
        let why = match error {
            AppendError::Mismatch(claim) => claim.to_string(),
            AppendError::Invalid(why) | AppendError::ChecksumType(why) => why,
            _ => "the key has other versions by now".to_owned(),
        };
        S3Error::with_message(code, format!("The replica was not stored: {why}.")).into()
    }
}
