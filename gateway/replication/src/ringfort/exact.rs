//! Brings a key up to date in another Ringfort, with the ids and dates of its versions, while one of the two cannot `merge`.
//!
//! Every append names the version that it follows. So a request that is repeated or delayed cannot double or reorder versions.

use crate::link::key::{KeyTask, RELEASED};
use crate::link::reason::SyncReason;
use crate::protocol::message::{Message, VERSIONS_MAX, VersionEntry, VersionPosition};
use crate::ringfort::plan;
use crate::{Capability, ReplicationError, metrics};
use ::metrics::counter;
use ringfort_admin_api::figures::quoted;
use ringfort_objects::history::{
    HistoryEntry, ReplicaBody, ReplicaLabels, ReplicationState, Stamp,
};
use ringfort_remote::RemoteError::{self, Refused};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_wire::task::boxed;
use std::collections::HashSet;
use std::sync::Arc;

/// How often labels are sent before the destination's revision is taken for unsettled.
const REVISIONS_MAX: usize = 5;

impl KeyTask<'_> {
    /// `is_whole`: compare all versions, not only the newest.
    pub(crate) async fn sync_exact(&mut self, is_whole: bool) -> Result<(), ReplicationError> {
        let (link, key) = (self.link, self.key());
        let (versions, limit) = self.window(is_whole).await?;
        let mut destination: Vec<VersionEntry> = link.call(key, Message::List(limit), None).await?;
        let mut source: Vec<VersionEntry> = versions.iter().map(VersionEntry::from).collect();
        for entry in &mut source {
            // An imported version has another store's id too.
            entry.is_replica &= link.bucket.has_replicas;
        }
        plan::rename_null(&mut source, &destination);
        let present: HashSet<String> = destination.iter().map(|it| it.id.clone()).collect();
        let mut sent = HashSet::new();
        for index in plan::unsent(&source, &destination, self.work.reason) {
            let place = VersionPosition {
                id: source[index].id.clone(),
                modified_ms: source[index].modified_ms,
                after: destination.last().map(|it| it.position),
                merge: None,
            };
            let is_current = index + 1 == source.len();
            let appending = self.append(&versions[index], place, is_current);
            if let Some(position) = appending.await? {
                counter!(metrics::SENT).increment(1);
                sent.insert(index);
                destination.push(VersionEntry {
                    position,
                    is_replica: true,
                    ..source[index].clone()
                });
            }
        }
        if let Some((hidden, after)) = plan::hidden(&source, &destination) {
            if versions.len() == limit && limit < VERSIONS_MAX {
                // That write may be known here, before the window.
                return Box::pin(self.sync_exact(true)).await;
            }
            let message = Message::Reinstate { hidden, after };
            link.call::<Ballot>(key, message, None).await?;
        }
        for (index, (version, entry)) in versions.iter().zip(&source).enumerate() {
            if self.has_changed(version.position) && !sent.contains(&index) {
                let is_present = present.contains(&entry.id);
                let sending = self.send_labels(version, &entry.id, is_present);
                sending.await?;
            }
        }
        self.send_removals().await
    }

    /// Ends the work on a key, and fails if the destination has refused a removal or a retention.
    pub(crate) async fn send_removals(&mut self) -> Result<(), ReplicationError> {
        let (link, key, work) = (self.link, self.key(), self.work);
        if link.replicates_deletes(key) {
            for (id, etag) in &work.removed {
                let released = etag.as_deref().and_then(|it| it.strip_prefix(RELEASED));
                let etag = released.or(etag.as_deref()).filter(|it| !it.is_empty());
                let etag = etag.map(str::to_owned);
                let message = match link.can(Capability::Exact) {
                    true => Message::Erase(id.clone(), etag, released.is_some()),
                    false => Message::Remove(id.clone(), etag),
                };
                match link.call::<bool>(key, message, None).await {
                    Err(ReplicationError::Remote(it @ Refused { status: 403, .. })) => {
                        self.note_refusal(id, it)
                    }
                    outcome => outcome.map(drop)?,
                }
            }
        }
        self.refusal.take().map_or(Ok(()), Err)
    }

    /// Adds the remedy to the destination's refusal to change the version `id`, and keeps it for the end of the work.
    pub(crate) fn note_refusal(&mut self, id: &str, mut error: RemoteError) {
        let bucket = &self.link.destination.bucket;
        let remedy = if self.link.can(Capability::Exact) {
            let flags = format!("--locks --version-id={}", quoted(id));
            format!("see `ringfort replication unsent {bucket} {flags}` at the follower")
        } else if self.link.is_pair() {
            "raise both sites to feature level 6, or switch with `--force`".to_owned()
        } else {
            "end that".to_owned()
        };
        if let Refused { message, .. } = &mut error {
            let cause = "if a lock or a snapshot holds version";
            *message = format!("{message} ({cause} {id} there, {remedy})");
        }
        self.refusal
            .get_or_insert(ReplicationError::DeletionRefused(error));
    }

    /// Returns its position at the destination, unless it is not to be sent.
    async fn append(
        &mut self,
        entry: &HistoryEntry,
        place: VersionPosition,
        is_current: bool,
    ) -> Result<Option<Ballot>, ReplicationError> {
        if !self.is_due(entry.position) {
            return Ok(None);
        }
        let (destination, is_copy) = (self.link.id(), self.work.reason == SyncReason::Copy);
        // The destination's own lifecycle rules may have removed an older version.
        let is_settled = |state: &ReplicationState| {
            !is_copy
                && (state.received.is_some() || (state.has_reached(destination) && !is_current))
        };
        self.send_version(entry, place, &is_settled).await
    }

    /// Returns its position at the destination, unless it is gone, no rule selects it, or it is settled.
    #[boxed]
    pub(crate) async fn send_version(
        &mut self,
        entry: &HistoryEntry,
        mut place: VersionPosition,
        is_settled: &(dyn Fn(&ReplicationState) -> bool + Sync),
    ) -> Result<Option<Ballot>, ReplicationError> {
        let (link, key, position) = (self.link, self.key(), entry.position);
        link.announce([position].into()).await?;
        if entry.object.is_none() {
            return match self.rule(position, None) {
                Some(_) => link.call(key, Message::Marker(place), None).await.map(Some),
                None => Ok(None),
            };
        }
        let Some(mut version) = self.find(entry).await? else {
            return Ok(None);
        };
        let state = ReplicationState::of(&version.head.extensions);
        let rule = self.rule(position, Some(&version.head));
        let Some(rule) = rule.filter(|_| !is_settled(&state)) else {
            return Ok(None);
        };
        self.sending = Some(position);
        let object = self.object();
        let mut replica = Box::new(object.describe_replica(&mut version).await?);
        replica.storage_class = rule.storage_class.clone().or(replica.storage_class.take());
        if let ReplicaBody::Plain { encryption, .. } = &mut replica.body {
            let kms = encryption.as_mut();
            if let Some(kms) = kms.filter(|it| it.algorithm == SseAlgorithm::Kms) {
                kms.key_id = rule.kms_key.clone().or(kms.key_id.take());
            }
        }
        let (version, named) = (Arc::new(version), (place.id.as_str(), place.modified_ms));
        let body = self.prepare_body(&version, named, &replica).await?;
        let labels = replica.labels.digest();
        let site = place.merge.as_mut().and_then(|merge| {
            merge.stamps = replica.labels.stamps.clone();
            if !link.can(Capability::Exact) {
                merge.stamps.retention = Stamp::default();
            }
            merge.acl = self.acl_to_send(&version.head);
            link.incarnation().map(str::to_owned)
        });
        let message = Message::Object(place, replica);
        let append = |body| link.call(key, message, body);
        let appended = self.send_append(body, append).await?;
        self.record(position, |it| {
            (it.labels, it.version_id) = (Some(labels), site.clone())
        })
        .await?;
        self.note_acl_sent(entry, &version.head).await?;
        self.sending = None;
        Ok(Some(appended))
    }

    /// Sends an object's tags and lock, unless they are those that the destination last sent or got.
    async fn send_labels(
        &mut self,
        entry: &HistoryEntry,
        id: &str,
        is_present: bool,
    ) -> Result<(), ReplicationError> {
        let Some(head) = self.head(entry).await?.filter(|it| !it.is_placeholder()) else {
            return Ok(());
        };
        let (state, labels) = (
            ReplicationState::of(&head.extensions),
            ReplicaLabels::of(&head.extensions),
        );
        let delivered = state.delivery(self.link.id()).and_then(|it| it.labels);
        let (known, digest) = (delivered.or(state.received), labels.digest());
        let may_send = state.received.is_none() || self.link.sends_modifications(self.key());
        if known == Some(digest) || !may_send {
            return Ok(());
        }
        if known.is_none() && !is_present {
            return self.skip(&head).await;
        }
        self.sending = Some(entry.position);
        if let Some(known) = known {
            let doubtful = Some(labels.digest_in_doubt(known));
            self.record(entry.position, |it| it.labels = doubtful)
                .await?;
        }
        let mut revision = 0;
        for _ in 0..REVISIONS_MAX {
            let message = Message::Labels {
                id: id.to_owned(),
                revision,
                labels: labels.clone(),
                may_release: known.is_some_and(ReplicaLabels::has_hold),
            };
            let found: Option<u64> = self.link.call(self.key(), message, None).await?;
            let Some(other) = found.filter(|it| *it != revision) else {
                self.record(entry.position, |it| it.labels = Some(digest))
                    .await?;
                self.sending = None;
                return Ok(());
            };
            revision = other;
        }
        Err(ReplicationError::invalid(
            "its labels keep changing at the destination",
        ))
    }
}
