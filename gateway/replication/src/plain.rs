//! Brings a key up to date in any S3 store: it sends the versions oldest first, and makes the current one equal.
//!
//! The destination chooses its own ids and dates, so each object here records what it became there. A write whose outcome is
//! unknown may leave a second copy, or land after its successor; the next look at the key puts the right version on top again.

use crate::key::KeyTask;
use crate::plan::SyncReason;
use crate::{ReplicationError, metrics};
use ::metrics::counter;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ringfort_objects::history::{
    HistoryEntry, ReplicaBody, ReplicaDelivery, ReplicaLabels, ReplicaObject, ReplicationState,
};
use ringfort_remote::{ObjectHead as RemoteHead, RemoteError, StoredObject};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::encryption::{KMS_KEY_ID, SSE_HEADER, SseAlgorithm};
use ringfort_s3::headers::{ObjectHeaders, write_stored};
use ringfort_s3::object_lock;
use ringfort_s3::replication::ReplicationRule;
use ringfort_s3::storage_class::STORAGE_CLASS;
use ringfort_s3::tags::TAGGING;
use ringfort_s3::xml::object_lock::{write_legal_hold, write_retention};
use ringfort_s3::xml::tagging::write_tagging;
use ringfort_types::manifest::ObjectHead;
use std::sync::Arc;

const RENAMED: &str = "the destination would store it under another key: copy it to a key without empty, `.` or `..` segments, and delete its versions";

/// Whether an object at the destination is the copy that was recorded.
pub(crate) fn is_copy(delivery: &ReplicaDelivery, there: &StoredObject) -> bool {
    delivery.labels.is_some()
        && match &delivery.version_id {
            Some(_) => delivery.version_id == there.version_id,
            None => delivery.etag == there.etag,
        }
}

impl KeyTask<'_> {
    pub(crate) async fn sync_plain(&mut self) -> Result<(), ReplicationError> {
        let (versions, _) = self.window(false).await?;
        let (mut pending, mut last_sent) = self.pending(&versions).await?;
        if !pending.is_empty() || last_sent.is_some() {
            let current = self.head_at_destination(None).await?;
            let had_versions = last_sent
                .as_ref()
                .is_some_and(|it| it.1.version_id.is_some());
            if current.is_none()
                && had_versions
                && self.work.reason == SyncReason::Copy
                && self.is_lost_there(&versions).await?
            {
                self.forget_deliveries(&versions).await?;
                (pending, last_sent) = self.pending(&versions).await?;
            }
            if current.is_some() && self.is_renamed_there().await? {
                // That is the object of another key.
                let has_object = pending.iter().any(|it| it.object.is_some());
                self.sending = pending.last().map(|it| it.position);
                return if has_object {
                    Err(ReplicationError::invalid(RENAMED))
                } else {
                    Ok(())
                };
            }
            let stored = current.as_ref().map(|it| StoredObject::of(&it.headers));
            let is_known = Option::zip(last_sent.as_ref(), stored.as_ref())
                .is_some_and(|((_, delivery), stored)| is_copy(delivery, stored));
            if pending.is_empty()
                && !is_known
                && let Some((entry, delivery)) = last_sent
            {
                // An operator has accepted what a client has put on top of this object's copy.
                let id = delivery.version_id.as_deref();
                let is_accepted = delivery.is_skipped
                    && self.work.purged.is_none()
                    && self.head_at_destination(id).await?.is_some();
                pending.extend((!is_accepted).then_some(entry));
            }
            let mut skipped = 0;
            if let Some(current) = current.as_ref().filter(|_| !is_known) {
                skipped = self.adopt(&pending, current).await?;
            }
            self.send_all(&pending[skipped..], current.is_some())
                .await?;
        }
        for entry in &versions {
            if self.has_changed(entry.position) {
                self.update_labels(entry).await?;
            }
        }
        Ok(())
    }

    /// Whether the destination has no version of the key, and its lifecycle rules do not explain that.
    async fn is_lost_there(&self, versions: &[HistoryEntry]) -> Result<bool, ReplicationError> {
        let is_deleted = versions.last().is_some_and(|it| it.object.is_none());
        if is_deleted && self.link.expires_older_versions(self.key()).await? {
            return Ok(false);
        }
        Ok(!self.is_listed_there().await?)
    }

    /// Makes the key's objects unsent, oldest first. After a crash, the newest still leads the next try here.
    async fn forget_deliveries(&self, versions: &[HistoryEntry]) -> Result<(), ReplicationError> {
        for entry in versions.iter().filter(|it| it.object.is_some()) {
            let head = self.head(entry).await?;
            if head.is_some_and(|it| self.delivery(&it).is_some()) {
                self.record(entry.position, |it| it.labels = None).await?;
            }
        }
        Ok(())
    }

    /// The selected versions after the last object that was sent, and that object.
    async fn pending<'v>(
        &self,
        versions: &'v [HistoryEntry],
    ) -> Result<
        (
            Vec<&'v HistoryEntry>,
            Option<(&'v HistoryEntry, ReplicaDelivery)>,
        ),
        ReplicationError,
    > {
        let (mut pending, mut last_sent) = (Vec::new(), None);
        for entry in versions.iter().rev() {
            let head = self.head(entry).await?;
            if let Some(delivery) = head.as_deref().and_then(|it| self.delivery(it)) {
                last_sent = Some((entry, delivery));
                break;
            }
            // A marker records nothing, so it counts whenever it is the last that is selected.
            let is_open = match (&entry.object, &head) {
                (None, _) => true,
                (Some(_), head) => head.is_some() && self.is_due(entry.position),
            };
            if is_open && self.rule(entry.position, head.as_deref()).is_some() {
                pending.push(entry);
            }
        }
        pending.reverse();
        Ok((pending, last_sent))
    }

    /// Records the destination's current object as the copy of the first pending one, if it is the same: an earlier try has
    /// stored it. Returns how many pending versions that settles.
    async fn adopt(
        &self,
        pending: &[&HistoryEntry],
        current: &RemoteHead,
    ) -> Result<usize, ReplicationError> {
        let Some(index) = pending.iter().position(|it| it.object.is_some()) else {
            return Ok(0);
        };
        let Some(head) = self.head(pending[index]).await? else {
            return Ok(0);
        };
        let is_same = ((current.length, &current.etag) == (head.size, &head.etag)
            || self.is_cut_copy(pending[index], current).await?)
            && (head.body.envelope().is_none() || current.headers.contains_key(SSE_HEADER))
            && ObjectHeaders::from_request(&current.headers)
                .is_ok_and(|it| it.headers == head.headers && it.metadata == head.metadata);
        if !is_same {
            return Ok(0);
        }
        let (stored, labels) = (
            StoredObject::of(&current.headers),
            ReplicaLabels::of(&head.extensions),
        );
        self.put_labels(&labels, false, stored.version_id.as_deref(), current)
            .await?;
        self.record_copy(head.version, &stored, &labels).await?;
        Ok(index + 1)
    }

    async fn send_all(
        &mut self,
        pending: &[&HistoryEntry],
        mut exists: bool,
    ) -> Result<(), ReplicationError> {
        for entry in pending {
            if entry.object.is_some() {
                exists |= self.send_object(entry).await?;
            } else if std::mem::take(&mut exists) {
                let there = self.link.at(self.key(), None);
                self.link.store().delete_object(there).await?;
                counter!(metrics::SENT).increment(1);
            }
        }
        Ok(())
    }

    /// Returns whether it still exists, and a rule still selects it.
    async fn send_object(&mut self, entry: &HistoryEntry) -> Result<bool, ReplicationError> {
        let Some(mut version) = self.find(entry).await? else {
            return Ok(false);
        };
        let Some(rule) = self.rule(entry.position, Some(&version.head)) else {
            return Ok(false);
        };
        self.sending = Some(entry.position);
        let replica = self.object().describe_replica(&mut version).await?;
        let now_ms = self.link.objects.coordinator().environment().now_ms();
        let (headers, version) = (headers_of(&replica, rule, now_ms)?, Arc::new(version));
        let stored = self.send_plain(&version, &replica, &headers).await?;
        if self.is_renamed_there().await? {
            return self.delete_wrong_copy(&stored, RENAMED).await;
        }
        if headers.contains_key(SSE_HEADER) {
            self.confirm_encrypted(&stored).await?;
        }
        counter!(metrics::SENT).increment(1);
        self.record_copy(entry.position, &stored, &replica.labels)
            .await?;
        self.sending = None;
        Ok(true)
    }

    /// A store may ignore the request for encryption. Its plaintext copy is then deleted.
    async fn confirm_encrypted(&self, stored: &StoredObject) -> Result<(), ReplicationError> {
        let id = stored.version_id.as_deref();
        let head = self.head_at_destination(id).await?;
        if head.is_none_or(|it| it.headers.contains_key(SSE_HEADER)) {
            return Ok(());
        }
        let why = "it is encrypted, but the destination does not encrypt its copy";
        self.delete_wrong_copy(stored, why).await
    }

    /// Deletes a copy that is not what was asked for, and fails.
    async fn delete_wrong_copy<T>(
        &self,
        stored: &StoredObject,
        why: &'static str,
    ) -> Result<T, ReplicationError> {
        let there = self.link.at(self.key(), stored.version_id.as_deref());
        self.link.store().delete_object(there).await?;
        Err(ReplicationError::invalid(why))
    }

    /// Whether the object that the destination shows for this key is listed under another. Some stores clean keys as they would
    /// paths: MinIO stores `/a` as `a`.
    async fn is_renamed_there(&self) -> Result<bool, ReplicationError> {
        let key = self.key();
        let mut segments = key.strip_suffix('/').unwrap_or(key).split('/');
        if !segments.any(|it| matches!(it, "" | "." | "..")) {
            return Ok(false);
        }
        match self.is_listed_there().await {
            Ok(is_listed) => Ok(!is_listed),
            Err(RemoteError::Refused { status: 400, .. }) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    async fn is_listed_there(&self) -> Result<bool, RemoteError> {
        let (store, key) = (self.link.store(), self.key());
        let mut listing = store.list_histories(&self.link.destination.bucket, key, None);
        let page = listing.next_page().await?.unwrap_or_default();
        Ok(page.iter().any(|it| it.key == key))
    }

    async fn update_labels(&mut self, entry: &HistoryEntry) -> Result<(), ReplicationError> {
        let Some(head) = self.head(entry).await? else {
            return Ok(());
        };
        let labels = ReplicaLabels::of(&head.extensions);
        let digest = Some(labels.digest());
        let Some(delivery) = self.delivery(&head) else {
            return self.skip(&head).await;
        };
        let Some(known) = delivery.labels.filter(|it| Some(*it) != digest) else {
            return Ok(());
        };
        self.sending = Some(entry.position);
        let doubtful = Some(labels.digest_in_doubt(known));
        self.record(entry.position, |it| it.labels = doubtful)
            .await?;
        let id = delivery.version_id.as_deref();
        if let Some(there) = self.head_at_destination(id).await?
            && is_copy(&delivery, &StoredObject::of(&there.headers))
        {
            self.put_labels(&labels, ReplicaLabels::has_hold(known), id, &there)
                .await?;
        }
        self.record(entry.position, |it| it.labels = digest).await?;
        self.sending = None;
        Ok(())
    }

    /// Writes only what differs, because not every store has tags or locks.
    async fn put_labels(
        &self,
        labels: &ReplicaLabels,
        may_release: bool,
        version_id: Option<&str>,
        there: &RemoteHead,
    ) -> Result<(), ReplicationError> {
        let (store, object) = (self.link.store(), self.link.at(self.key(), version_id));
        let mut tags = store.object_tags(object).await?;
        tags.sort();
        let held = object_lock::from_headers(&there.headers, 0).unwrap_or_default();
        let now_ms = self.link.objects.coordinator().environment().now_ms();
        let lock = running(
            labels
                .keeping_hold(held, may_release)
                .lock_after(held, now_ms),
            now_ms,
        );
        let retention = lock.retention.filter(|it| Some(*it) != held.retention);
        let hold = lock.legal_hold.filter(|it| Some(*it) != held.legal_hold);
        for (subresource, document) in [
            ("retention", retention.as_ref().map(write_retention)),
            ("legal-hold", hold.map(write_legal_hold)),
            (
                "tagging",
                (tags != labels.tags).then(|| write_tagging(&labels.tags)),
            ),
        ] {
            if let Some(document) = document {
                let put = store.put_object_setting(object, subresource, document);
                put.await?;
            }
        }
        Ok(())
    }

    async fn record_copy(
        &self,
        position: Ballot,
        stored: &StoredObject,
        labels: &ReplicaLabels,
    ) -> Result<(), ReplicationError> {
        self.record(position, |it| {
            it.labels = Some(labels.digest());
            it.version_id.clone_from(&stored.version_id);
            it.etag.clone_from(&stored.etag);
        })
        .await
    }

    /// What the destination has of an object, if it has got it.
    pub(crate) fn delivery(&self, head: &ObjectHead) -> Option<ReplicaDelivery> {
        let state = ReplicationState::of(&head.extensions);
        let delivery = state.delivery(self.link.id());
        delivery.filter(|it| it.labels.is_some()).cloned()
    }

    async fn head_at_destination(
        &self,
        id: Option<&str>,
    ) -> Result<Option<RemoteHead>, ReplicationError> {
        let there = self.link.at(self.key(), id);
        match self.link.store().head_object(there, None).await {
            Err(error) if error.is_not_found() => Ok(None),
            head => Ok(Some(head?)),
        }
    }
}

/// Stores refuse a retention that has ended.
fn running(lock: Lock, now_ms: u64) -> Lock {
    Lock {
        retention: lock.retention.filter(|it| it.until_ms > now_ms),
        ..lock
    }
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
    write_stored(&replica.headers, &replica.metadata, &mut headers);
    headers.remove("x-amz-missing-meta");
    if headers
        .values()
        .any(|it| std::str::from_utf8(it.as_bytes()).is_err())
    {
        return Err(ReplicationError::invalid(
            "it has metadata that is not UTF-8, which only another Ringfort can receive",
        ));
    }
    let lock = running(replica.labels.lock_after(Lock::default(), now_ms), now_ms);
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
            let value = HeaderValue::from_str(value)
                .map_err(|_| ReplicationError::Invalid(format!("{name} cannot be sent")))?;
            headers.insert(name, value);
        }
    }
    Ok(headers)
}
