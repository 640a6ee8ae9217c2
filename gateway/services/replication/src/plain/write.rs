//! Writes one version to a store that is no Ringfort, and records what it became there.
//!
//! Each write names the object that it replaces, so a client's write in between, or a successor, makes it fail. Not every store
//! has such conditions.

use crate::link::key::KeyTask;
use crate::plain::labels::running;
use crate::plain::top::condition;
use crate::{ReplicationError, metrics};
use ::metrics::counter;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ringfort_objects::ObjectVersion;
use ringfort_objects::history::{
    CopyCursor, CopyTop, DoubtfulWrite, HistoryEntry, ReplicaBody, ReplicaDelivery, ReplicaLabels,
    ReplicaObject,
};
use ringfort_remote::{Feature, RemoteError, StoredObject};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::{KMS_KEY_ID, SSE_HEADER, SseAlgorithm};
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::write_stored;
use ringfort_s3::object_lock;
use ringfort_s3::replication::ReplicationRule;
use ringfort_s3::storage_class::STORAGE_CLASS;
use ringfort_s3::tags::TAGGING;
use ringfort_wire::task::boxed;
use std::sync::Arc;

pub(crate) const RENAMED: &str = "the destination would store it under another key: copy it to a key without empty, `.` or `..` segments, and delete its versions";
/// Metadata that stays behind. MinIO would take the object for an archive, and unpack it over other keys.
const AUTO_EXTRACT: &str = "snowball-auto-extract";
/// How many writes with an unknown outcome a key remembers.
const DOUBTFUL_MAX: usize = 8;

impl KeyTask<'_> {
    /// Puts a version on top of `current`, which then describes the new top. Does nothing if it is gone, or no rule selects it.
    #[boxed]
    pub(crate) async fn write_version(
        &mut self,
        entry: &HistoryEntry,
        (cursor, current): (&mut CopyCursor, &mut CopyTop),
    ) -> Result<(), ReplicationError> {
        if entry.object.is_none() {
            return self.write_marker(entry.position, cursor, current).await;
        }
        let Some(mut version) = self.find(entry).await? else {
            return Ok(());
        };
        let Some(rule) = self.rule(entry.position, Some(&version.head)) else {
            return Ok(());
        };
        self.sending = Some(entry.position);
        let replica = self.object().describe_replica(&mut version).await?;
        let (headers, version) = (
            headers_of(&replica, rule, self.link.retention_now_ms())?,
            Arc::new(version),
        );
        let is_encrypted = headers.contains_key(SSE_HEADER);
        let delivery = self.delivery(&version.head);
        let is_repeated = delivery.is_some();
        // If this copy's own record fails, the record of the first must not vouch for its labels. A version that an operator has
        // given up stays so until it has arrived.
        let known = delivery.and_then(|it| it.labels.filter(|_| !it.is_skipped));
        if let Some(known) = known.filter(|it| *it != replica.labels.digest()) {
            let doubtful = Some(replica.labels.digest_in_doubt(known));
            self.record(entry.position, |it| it.labels = doubtful)
                .await?;
        }
        // The copy of an encrypted object may not be told by its ETag, and a second copy looks like a client's restore. So the key
        // must know beforehand that it is on its way.
        let is_announced = is_encrypted || is_repeated;
        let write = Some((replica.size, (!is_encrypted).then(|| replica.etag.clone())));
        self.announce_hold(entry.position, &replica.labels, cursor)
            .await?;
        if is_announced {
            self.announce(cursor.clone(), write.clone()).await?;
        }
        let sent = self.put_over(current, (&version, &replica, &headers)).await;
        if sent.as_ref().is_err_and(ReplicationError::is_unavailable) && !is_announced {
            self.announce_again(write).await?;
        }
        let stored = sent?;
        if self.is_renamed_there().await? {
            self.delete_wrong_copy(&stored).await?;
            return Err(ReplicationError::invalid(RENAMED));
        }
        if is_encrypted {
            self.confirm_encrypted(&stored, cursor).await?;
        }
        counter!(metrics::SENT).increment(1);
        *current = self
            .record_copy(entry.position, (&stored, replica.labels.digest()), cursor)
            .await?;
        self.sending = None;
        Ok(())
    }

    #[boxed]
    async fn put_over(
        &self,
        current: &CopyTop,
        (version, replica, headers): (&Arc<ObjectVersion>, &ReplicaObject, &HeaderMap),
    ) -> Result<StoredObject, ReplicationError> {
        let (store, bucket) = (self.link.store(), &self.link.destination.bucket);
        let mut is_unsupported = false;
        if !store.lacks(bucket, Feature::ConditionalWrites) {
            let condition = condition(current.etag.as_deref());
            let sent = self
                .send_with_tags(version, replica, (headers, &condition))
                .await;
            let Err(ReplicationError::Remote(error)) = &sent else {
                return sent;
            };
            if !self.is_condition_to_blame(error, current).await? {
                return sent;
            }
            is_unsupported = !matches!(error, RemoteError::Refused { status: 412, .. });
        }
        let stored = self
            .send_with_tags(version, replica, (headers, &HeaderMap::new()))
            .await?;
        if is_unsupported {
            store.note_lack(bucket, Feature::ConditionalWrites);
        }
        Ok(stored)
    }

    /// Leaves the tags behind only if the destination has none at all.
    #[boxed]
    async fn send_with_tags(
        &self,
        version: &Arc<ObjectVersion>,
        replica: &ReplicaObject,
        (headers, condition): (&HeaderMap, &HeaderMap),
    ) -> Result<StoredObject, ReplicationError> {
        let (store, there) = (self.link.store(), self.link.at(self.key(), None));
        if !store.lacks(there.bucket, Feature::Tags) {
            let sent = self
                .send_plain(version, replica, (headers, condition))
                .await;
            let Err(ReplicationError::Remote(error)) = &sent else {
                return sent;
            };
            if !headers.contains_key(TAGGING) || !store.is_refusal_of_tags(there, error).await? {
                return sent;
            }
            self.link.warn_of_lost_tags();
        }
        let mut headers = headers.clone();
        headers.remove(TAGGING);
        self.send_plain(version, replica, (&headers, condition))
            .await
    }

    /// Deletes the key there, unless it is deleted already.
    #[boxed]
    pub(crate) async fn write_marker(
        &self,
        through: Ballot,
        cursor: &mut CopyCursor,
        current: &mut CopyTop,
    ) -> Result<(), ReplicationError> {
        if let Some(etag) = current.etag.as_deref() {
            // One marker looks like any other.
            self.announce(cursor.clone(), None).await?;
            let (store, there) = (self.link.store(), self.link.at(self.key(), None));
            let mut deleted = store.delete_object_if(there, &condition(Some(etag))).await;
            if let Err(error) = &deleted
                && self.is_condition_to_blame(error, current).await?
            {
                deleted = store.delete_object_if(there, &HeaderMap::new()).await;
            }
            (current.version_id, current.etag) = (deleted?, None);
            counter!(metrics::SENT).increment(1);
        }
        current.through = through;
        cursor.top = Some(current.clone());
        self.store_cursor(cursor).await
    }

    /// Whether a store may have refused a write because it does not understand the condition, which still holds.
    async fn is_condition_to_blame(
        &self,
        error: &RemoteError,
        current: &CopyTop,
    ) -> Result<bool, ReplicationError> {
        let is_suspect = error.is_not_implemented()
            || matches!(
                error,
                RemoteError::Refused {
                    status: 400 | 412,
                    ..
                }
            );
        Ok(is_suspect && self.top(true).await?.is(current))
    }

    /// Records that a version's copy is about to get a legal hold. If the copy's own record fails, only this tells that hold from
    /// one that a client has set there.
    pub(crate) async fn announce_hold(
        &self,
        position: Ballot,
        labels: &ReplicaLabels,
        cursor: &mut CopyCursor,
    ) -> Result<(), ReplicationError> {
        if labels.legal_hold != Some(true) || cursor.held == Some(position) {
            return Ok(());
        }
        cursor.held = Some(position);
        self.store_cursor(cursor).await
    }

    /// Records that a copy is about to get another ETag than its version. If the copy's own record fails and the version is
    /// erased, only this tells the copy from a client's write.
    pub(crate) async fn announce_reshaped(
        &self,
        replica: &ReplicaObject,
        etag: Option<ETag>,
    ) -> Result<(), ReplicationError> {
        match etag.filter(|it| it.as_str() != replica.etag) {
            Some(etag) => {
                self.announce_again(Some((replica.size, Some(etag.as_str().to_owned()))))
                    .await
            }
            None => Ok(()),
        }
    }

    /// As [`Self::announce`], for a write that may have added to the stored cursor already.
    async fn announce_again(
        &self,
        object: Option<(u64, Option<String>)>,
    ) -> Result<(), ReplicationError> {
        self.announce(self.cursor().await?, object).await
    }

    /// Stores the cursor with one more write whose outcome is unknown. The write's own record removes that again.
    #[boxed]
    async fn announce(
        &self,
        mut cursor: CopyCursor,
        object: Option<(u64, Option<String>)>,
    ) -> Result<(), ReplicationError> {
        let sent_ms = self.link.clocks().receiver_ms;
        if cursor.doubtful.len() >= DOUBTFUL_MAX {
            cursor.doubtful.remove(0);
        }
        cursor.doubtful.push(DoubtfulWrite { object, sent_ms });
        self.store_cursor(&cursor).await
    }

    #[boxed]
    pub(crate) async fn store_cursor(&self, cursor: &CopyCursor) -> Result<(), ReplicationError> {
        let object = self.object();
        let stored = object.record_replication(None, |_| (), Some(cursor));
        Ok(stored.await?)
    }

    /// Records that an object's copy is on top, and returns that. `labels` is the digest of the copy's tags and lock.
    pub(crate) async fn record_copy(
        &self,
        position: Ballot,
        (stored, labels): (&StoredObject, u64),
        cursor: &mut CopyCursor,
    ) -> Result<CopyTop, ReplicationError> {
        let top = CopyTop {
            through: position,
            version_id: stored.version_id.clone(),
            etag: Some(stored.etag.clone()),
            is_accepted: false,
        };
        cursor.top = Some(top.clone());
        cursor.held = None;
        let note = |it: &mut ReplicaDelivery| {
            it.labels = Some(labels);
            it.version_id.clone_from(&stored.version_id);
            it.etag.clone_from(&stored.etag);
        };
        self.record_with(position, note, Some(&*cursor)).await?;
        Ok(top)
    }

    /// A store may ignore the request for encryption. Its plaintext copy is then deleted.
    async fn confirm_encrypted(
        &self,
        stored: &StoredObject,
        cursor: &mut CopyCursor,
    ) -> Result<(), ReplicationError> {
        let id = stored.version_id.as_deref();
        let head = self.head_at_destination(id).await?;
        if head.is_none_or(|it| it.headers.contains_key(SSE_HEADER)) {
            return Ok(());
        }
        self.delete_wrong_copy(stored).await?;
        // Without version ids, the copy before it does not come back. That must not pass for a client's deletion.
        if id.is_none()
            && let Some(top) = cursor.top.as_mut().filter(|it| it.etag.is_some())
        {
            (top.version_id, top.etag) = (None, None);
            if !top.is_accepted {
                // The earlier version is sent again if it becomes current.
                top.through = Ballot::ZERO;
            }
            self.store_cursor(cursor).await?;
        }
        let why = "it is encrypted, but the destination does not encrypt its copy";
        Err(ReplicationError::invalid(why))
    }

    /// Deletes a copy that is not what was asked for.
    async fn delete_wrong_copy(&self, stored: &StoredObject) -> Result<(), ReplicationError> {
        let id = stored.version_id.as_ref().or(stored.generation.as_ref());
        let there = self.link.at(self.key(), id.map(String::as_str));
        self.link.store().delete_object(there).await?;
        Ok(())
    }

    /// Whether the object that the destination shows for this key is listed under another. Some stores clean keys as they would
    /// paths: MinIO stores `/a` as `a`.
    pub(crate) async fn is_renamed_there(&self) -> Result<bool, ReplicationError> {
        let key = self.key();
        let mut segments = key.strip_suffix('/').unwrap_or(key).split('/');
        if !segments.any(|it| matches!(it, "" | "." | "..")) {
            return Ok(false);
        }
        match self.listed_there().await {
            Ok(listed) => Ok(listed.is_empty()),
            Err(RemoteError::Refused { status: 400, .. }) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }
}

/// The user metadata that a copy gets.
pub(crate) fn sent_metadata(metadata: &[(String, String)]) -> Vec<(String, String)> {
    let mut sent = metadata.to_vec();
    sent.retain(|(name, _)| !name.eq_ignore_ascii_case(AUTO_EXTRACT));
    sent
}

fn headers_of(
    replica: &ReplicaObject,
    rule: &ReplicationRule,
    now_ms: u64,
) -> Result<HeaderMap, ReplicationError> {
    let ReplicaBody::Plain { encryption, .. } = &replica.body else {
        return Err(ReplicationError::invalid(
            "it is encrypted with a customer's key (SSE-C), which only another Ringfort can receive: copy it with a client that has the key, and delete the version or exclude it from the rules",
        ));
    };
    let mut headers = HeaderMap::new();
    let metadata = sent_metadata(&replica.metadata);
    write_stored(&replica.headers, &metadata, &mut headers);
    headers.remove("x-amz-missing-meta");
    if headers
        .values()
        .any(|it| std::str::from_utf8(it.as_bytes()).is_err())
    {
        return Err(ReplicationError::invalid(
            "it has a header that is not UTF-8, which only another Ringfort can receive",
        ));
    }
    let lock = running(replica.labels.lock(), now_ms);
    object_lock::write_headers(&lock, &mut headers);
    let escape = |text: &String| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let tags = replica.labels.tags.iter();
    let tags = tags.map(|(key, value)| format!("{}={}", escape(key), escape(value)));
    let tags = tags.collect::<Vec<_>>().join("&");
    let algorithm = encryption.as_ref().map(|it| it.algorithm);
    let kms_key = rule.kms_key.as_deref();
    for (name, value) in [
        (TAGGING, Some(tags.as_str()).filter(|it| !it.is_empty())),
        (STORAGE_CLASS, rule.storage_class.as_deref()),
        (SSE_HEADER, algorithm.map(SseAlgorithm::name)),
        (
            KMS_KEY_ID,
            kms_key.filter(|_| algorithm == Some(SseAlgorithm::Kms)),
        ),
    ] {
        if let Some(value) = value {
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| ReplicationError::Invalid(format!("{name} cannot be sent")))?;
            headers.insert(name, value);
        }
    }
    Ok(headers)
}
