//! The work on one key, whichever store is the destination: its versions, and what they record.

use crate::ReplicationError;
use crate::link::Link;
use crate::link::mode::Mode;
use crate::link::reason::SyncReason;
use crate::protocol::message::VERSIONS_MAX;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{
    Candidate, CopyCursor, HistoryEntry, ReplicaDelivery, ReplicationState, destination_id,
};
use ringfort_objects::{ObjectHandle, ObjectVersion, System};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::stamp::Stamp;
use ringfort_s3::names::VersionId;
use ringfort_s3::replication::ReplicationRule;
use ringfort_s3::versioning::{id_text, stored_id};
use ringfort_types::event::{Cause, Event, EventKind};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How many versions are listed at first, besides those that events name.
const WINDOW_MIN: usize = 16;
const PURGED_MAX: usize = 64;
/// Precedes the ETag, if any, of a removal that may lift the legal hold of the follower's copy. A queued removal without it
/// erases nothing that a hold has kept.
pub(crate) const RELEASED: &str = "released ";
/// Precedes the ETag of a version that lifecycle rules have removed, so that nothing takes that for a client's erasure.
const EXPIRED: &str = "expired ";

/// What is known to be left to do for a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyWork {
    pub(crate) key: ObjectKey,
    pub(crate) reason: SyncReason,
    /// The versions that have changed; `None`: any may have. Empty after a failure: only refused deletions and locks are left.
    pub(crate) changed: Option<BTreeSet<Ballot>>,
    /// The first version that is known to be no existing object.
    pub(crate) first_new: Option<Ballot>,
    /// The ids of versions to remove, each with the ETag that it must have, if any. Nothing is removed from a store that is no
    /// Ringfort: there, the ETags only help to recognise copies, and an id without one is that of a delete marker.
    pub(crate) removed: BTreeMap<String, Option<String>>,
    /// The position and date of the last new version, if that is a delete marker.
    pub(crate) marker: Option<(Ballot, u64)>,
    /// The newest version that a client has deleted for good.
    pub(crate) purged: Option<Ballot>,
}

impl KeyWork {
    pub(crate) fn new(key: ObjectKey, reason: SyncReason) -> Self {
        Self {
            key,
            reason,
            changed: (reason == SyncReason::Change).then(BTreeSet::new),
            first_new: None,
            removed: BTreeMap::new(),
            marker: None,
            purged: None,
        }
    }

    pub(crate) fn add_event(&mut self, event: &Event, link: &Link) {
        let is_purge = event.kind == EventKind::Delete && event.source.cause != Cause::Lifecycle;
        // Once such a marker is gone, nothing tells whether the destination is where it came from, or what it has expired.
        let may_return = !link.is_plain()
            && link.bucket.has_replicas
            && !link.is_pair()
            && matches!(event.source.cause, Cause::Lifecycle | Cause::Replication);
        if let Some(changed) = &mut self.changed {
            changed.insert(event.version);
        }
        if is_purge {
            self.purged = self.purged.max(Some(event.version));
        }
        match event.kind {
            EventKind::Put
            | EventKind::Post
            | EventKind::Copy
            | EventKind::CompleteMultipartUpload
            | EventKind::DeleteMarkerCreated => {
                self.note_new(Some(event.version));
                let is_marker = event.kind == EventKind::DeleteMarkerCreated && !may_return;
                self.marker = is_marker.then_some((event.version, event.time_ms));
            }
            _ if is_purge && link.is_plain() => self.note_purged(event),
            EventKind::Delete if link.is_plain() => self.note_expired(event),
            _ if is_purge && link.replicates_deletes(self.key.as_str()) => {
                self.note_removed(event, link.is_pair().then_some(RELEASED))
            }
            _ => {}
        }
    }

    fn note_new(&mut self, version: Option<Ballot>) {
        self.first_new = self.first_new.into_iter().chain(version).min();
    }

    fn note_removed(&mut self, event: &Event, mark: Option<&str>) {
        let id = event.version_id.clone().filter(|id| id != "null");
        if let (None, Some(object)) = (&id, &event.object) {
            // The destination's null version may be another than ours, which then has an id there.
            let etag = Some(format!("{}{}", mark.unwrap_or_default(), object.etag));
            self.removed.insert("null".to_owned(), etag);
        }
        let id = id.unwrap_or_else(|| id_text(event.version));
        self.removed.insert(id, mark.map(str::to_owned));
    }

    fn note_purged(&mut self, event: &Event) {
        let id = id_text(event.version);
        match &event.object {
            Some(_) if self.removed.len() >= PURGED_MAX => {}
            Some(object) => drop(self.removed.insert(id, Some(object.etag.clone()))),
            // Only the newest marker matters. The others would take the room of ETags.
            None if Some(event.version) > self.purged_marker() => {
                self.removed.retain(|_, etag| etag.is_some());
                self.removed.insert(id, None);
            }
            None => {}
        }
    }

    /// The newest delete marker that a client has just deleted for good, if the destination is no Ringfort.
    fn purged_marker(&self) -> Option<Ballot> {
        let markers = self.removed.iter().filter(|it| it.1.is_none());
        markers.filter_map(|it| stored_id(it.0)).max()
    }

    fn note_expired(&mut self, event: &Event) {
        if let Some(object) = &event.object {
            let marked = format!("{EXPIRED}{}", object.etag);
            self.removed.insert(id_text(event.version), Some(marked));
            self.keep_newest_expiry();
        }
    }

    /// Only the copy of the newest version that has expired can still be current at the destination.
    fn keep_newest_expiry(&mut self) {
        let is_expiry =
            |etag: &Option<String>| etag.as_ref().is_some_and(|it| it.starts_with(EXPIRED));
        let expiries = self.removed.iter().filter(|it| is_expiry(it.1));
        let newest = expiries.filter_map(|it| stored_id(it.0)).max();
        self.removed
            .retain(|id, etag| !is_expiry(etag) || stored_id(id) == newest);
    }

    /// Whether lifecycle rules have just removed an object with this ETag. Only versions above `after` count.
    pub(crate) fn has_expired(&self, etag: &str, after: Option<Ballot>) -> bool {
        self.has_purged(&format!("{EXPIRED}{etag}"), after)
    }

    /// Whether a client has just deleted an object with this ETag for good. Only versions above `after` count.
    pub(crate) fn has_purged(&self, etag: &str, after: Option<Ballot>) -> bool {
        let mut removed = self.removed.iter();
        removed.any(|(id, it)| it.as_deref() == Some(etag) && stored_id(id) > after)
    }

    /// Whether a client has just deleted an object with this ETag for good, and also a delete marker above it.
    pub(crate) fn has_purged_with_marker(&self, etag: &str) -> bool {
        let (mut removed, marker) = (self.removed.iter(), self.purged_marker());
        removed.any(|(id, it)| it.as_deref() == Some(etag) && stored_id(id) < marker)
    }

    /// Whether a key that has failed lacks no version at the destination.
    pub(crate) fn has_only_deletions(&self) -> bool {
        self.changed.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Adds the work that a queued key has left.
    pub(crate) fn add_queued(&mut self, queued: Self) {
        (self.reason, self.changed) = (self.reason.max(queued.reason), None);
        if self.first_new.is_none() {
            self.marker = queued.marker;
        }
        self.purged = self.purged.max(queued.purged);
        self.note_new(queued.first_new);
        self.removed.extend(queued.removed);
        self.keep_newest_expiry();
    }
}

/// Whether every version with another store's id is a replica. A stored replica may lack an origin, and then nothing else
/// identifies it.
pub(crate) const fn has_only_replica_ids(bucket: &Bucket) -> bool {
    bucket.has_replicas && bucket.import.is_none()
}

/// One attempt at a key.
pub(crate) struct KeyTask<'a> {
    pub(crate) link: &'a Link,
    pub(crate) work: &'a KeyWork,
    /// The object that is being sent.
    pub(crate) sending: Option<Ballot>,
    pub(crate) mode: Mode<'a>,
    /// The first change that a lock at the destination has refused. It does not hold up the key's other changes.
    pub(crate) refusal: Option<ReplicationError>,
}

impl<'a> KeyTask<'a> {
    pub(crate) const fn new(link: &'a Link, work: &'a KeyWork) -> Self {
        Self {
            link,
            work,
            sending: None,
            refusal: None,
            mode: Mode::Blocking,
        }
    }

    pub(crate) fn key(&self) -> &'a str {
        self.work.key.as_str()
    }

    pub(crate) fn object(&self) -> ObjectHandle<'a> {
        let link = self.link;
        link.objects.object(&System, &link.bucket, &self.work.key)
    }

    /// Makes sure that no write from before the link replaces what a full copy is about to send. Such a write has no event, so if it
    /// failed on a minority and is chosen later, the destination would keep a version that it erased.
    #[boxed]
    pub(crate) async fn decide_earlier_write(&self) -> Result<(), OperationError> {
        let (link, object) = (self.link, self.object());
        if !link.is_settling || self.work.reason != SyncReason::Copy {
            return Ok(());
        }
        // This read leaves out an inline body, so a key that has arrived does not wait for a replica that can serve one.
        let (coordinator, row) = (link.objects.coordinator(), object.row());
        let current = coordinator.read::<KeyState>(link.bucket.reference, &row, false);
        // A refill or a switch would otherwise write every key of the bucket.
        match current.await?.state.and_then(|it| it.head) {
            Some(head) if self.is_known_there(&head) => Ok(()),
            _ => object.decide_failed_writes().await,
        }
    }

    /// Whether an object records that it was sent to the destination as that is now, or that it came from the paired site.
    fn is_known_there(&self, head: &ObjectHead) -> bool {
        let (link, state) = (self.link, ReplicationState::of(&head.extensions));
        let site = state
            .delivery(link.id())
            .and_then(|it| it.version_id.as_deref());
        let is_same_site = link.is_plain() || site == link.incarnation();
        (state.has_reached(link.id()) && is_same_site)
            || (link.is_pair() && state.received.is_some())
    }

    /// The key's newest versions, from before the first that has changed, and how many were asked for. So an event costs the same,
    /// however long the history is.
    pub(crate) async fn window(
        &self,
        is_whole: bool,
    ) -> Result<(Vec<HistoryEntry>, usize), ReplicationError> {
        let history = self.link.objects.history(&self.link.bucket, &self.work.key);
        let changed = self.work.changed.as_ref().filter(|_| !is_whole);
        let mut limit = changed.map_or(VERSIONS_MAX, |it| WINDOW_MIN + it.len());
        loop {
            let versions = history.newest_versions(limit).await?;
            if versions.is_empty() {
                return Ok((Vec::from_iter(self.lost_marker()), limit));
            }
            let oldest = versions.first().map(|it| &it.position);
            if versions.len() < limit || oldest < changed.and_then(BTreeSet::first) {
                return Ok((versions, limit));
            }
            if limit == VERSIONS_MAX {
                let why = format!("it has {VERSIONS_MAX} versions or more: delete some");
                return Err(ReplicationError::Invalid(why));
            }
            limit = (limit * 8).min(VERSIONS_MAX);
        }
    }

    /// The delete marker of a key that has no versions left. A marker does not record its delivery, so lifecycle rules do not wait
    /// for it. Without it, the destination would show the deleted object for good.
    fn lost_marker(&self) -> Option<HistoryEntry> {
        let marker = self.work.marker.filter(|it| Some(it.0) > self.work.purged);
        let (position, modified_ms) = marker?;
        Some(HistoryEntry {
            id: VersionId::Id(id_text(position)),
            position,
            modified_ms,
            has_original_id: false,
            object: None,
            stamp: Stamp::default(),
        })
    }

    /// Whether a version is so recent that earlier work on the key may not have covered it. A write from before the link has no
    /// event, so if the copy has missed it, the key's next change is its last chance: a gap is never filled.
    pub(crate) fn is_due(&self, position: Ballot) -> bool {
        let changed = self.work.changed.as_ref();
        let changed = changed.filter(|_| !self.link.is_settling);
        changed.is_none_or(|it| it.first().is_some_and(|first| position >= *first))
    }

    /// Whether what the destination has had, and no longer has, is sent again.
    pub(crate) fn refills(&self) -> bool {
        self.link.refills && self.work.reason == SyncReason::Copy
    }

    pub(crate) fn has_changed(&self, position: Ballot) -> bool {
        let changed = self.work.changed.as_ref();
        changed.is_none_or(|it| it.contains(&position))
    }

    /// The rule that selects a version.
    pub(crate) fn rule(
        &self,
        position: Ballot,
        head: Option<&ObjectHead>,
    ) -> Option<&'a ReplicationRule> {
        let candidate = Candidate {
            key: self.key(),
            position,
            head,
            is_new: self.work.first_new.is_some_and(|first| position >= first),
        };
        candidate.rule(&self.link.rules, &self.link.destination)
    }

    /// `None` for a delete marker, and for a version that has been removed since it was listed.
    pub(crate) async fn head(
        &self,
        entry: &HistoryEntry,
    ) -> Result<Option<Box<ObjectHead>>, ReplicationError> {
        if entry.object.is_none() {
            return Ok(None);
        }
        let history = self.link.objects.history(&self.link.bucket, &self.work.key);
        Ok(history.head(entry.position).await?)
    }

    /// A state that holds a version; empty if that has been removed since it was listed.
    pub(crate) async fn version_state(&self, position: Ballot) -> Result<KeyState, OperationError> {
        let (coordinator, bucket) = (self.link.objects.coordinator(), self.link.bucket.reference);
        let read = coordinator.read_version(bucket, &self.work.key, position);
        Ok(read.await?.unwrap_or_default())
    }

    /// Whether a version arrived by replication. An imported version has another store's id too, but counts as written here.
    pub(crate) async fn is_replica(&self, version: &HistoryEntry) -> Result<bool, OperationError> {
        let state = self.version_state(version.position);
        Ok(version.has_original_id
            && (has_only_replica_ids(&self.link.bucket) || state.await?.origin().is_some()))
    }

    /// An object with its body, unless it has been removed since it was listed.
    pub(crate) async fn find(
        &self,
        entry: &HistoryEntry,
    ) -> Result<Option<ObjectVersion>, ReplicationError> {
        match self.object().find(Some(&entry.id), true).await {
            Err(OperationError::Refused(error)) if error.status() == 404 => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Changes what an object records about this destination. It forgets the destinations that no rule names any more.
    pub(crate) async fn record(
        &self,
        position: Ballot,
        change: impl Fn(&mut ReplicaDelivery) + Send + Sync,
    ) -> Result<(), ReplicationError> {
        self.record_with(position, change, None).await
    }

    /// Also stores the key's cursor.
    pub(crate) async fn record_with(
        &self,
        position: Ballot,
        change: impl Fn(&mut ReplicaDelivery) + Send + Sync,
        cursor: Option<&CopyCursor>,
    ) -> Result<(), ReplicationError> {
        let (destination, object) = (self.link.id(), self.object());
        let rules = self.link.rules.rules.iter();
        let known: BTreeSet<u64> = rules.map(|it| destination_id(&it.destination)).collect();
        let note = |state: &mut ReplicationState| {
            let mut delivery = state.delivery(destination).cloned().unwrap_or_default();
            (
                delivery.destination,
                delivery.has_failed,
                delivery.is_skipped,
            ) = (destination, false, false);
            change(&mut delivery);
            let deliveries = &mut state.deliveries;
            deliveries
                .retain(|it| it.destination != destination && known.contains(&it.destination));
            deliveries.push(delivery);
        };
        Ok(object
            .record_replication(Some(position), note, cursor)
            .await?)
    }

    /// Notes that an object which the destination lacks stays behind. Sending it would make it current.
    pub(crate) async fn skip(&self, head: &ObjectHead) -> Result<(), ReplicationError> {
        if self.rule(head.version, Some(head)).is_none() || self.is_skipped(head) {
            return Ok(());
        }
        self.record(head.version, |it| it.is_skipped = true).await
    }

    pub(crate) fn is_skipped(&self, head: &ObjectHead) -> bool {
        let state = ReplicationState::of(&head.extensions);
        state
            .delivery(self.link.id())
            .is_some_and(|it| it.is_skipped)
    }
}
