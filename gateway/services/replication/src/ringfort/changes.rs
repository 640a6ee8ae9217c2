//! Sends a version or a removal to another Ringfort. `merge` decides which are owed.

use crate::ReplicationError;
use crate::link::key::{KeyTask, RELEASED};
use crate::protocol::message::{Message, VersionPosition};
use ringfort_admin_api::figures::quoted;
use ringfort_objects::history::{HistoryEntry, ReplicaBody, ReplicationState, Stamp};
use ringfort_remote::RemoteError::{self, Refused};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_wire::task::boxed;
use std::sync::Arc;

impl KeyTask<'_> {
    /// Ends the work on a key, and fails if the destination has refused a removal or a retention.
    pub(crate) async fn send_removals(&mut self) -> Result<(), ReplicationError> {
        let (link, key, work) = (self.link, self.key(), self.work);
        if link.replicates_deletes(key) {
            for (id, etag) in &work.removed {
                let released = etag.as_deref().and_then(|it| it.strip_prefix(RELEASED));
                let etag = released.or(etag.as_deref()).filter(|it| !it.is_empty());
                let etag = etag.map(str::to_owned);
                let message = match link.is_pair() {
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
        let remedy = if self.link.is_pair() {
            let flags = format!("--locks --version-id={}", quoted(id));
            format!("see `ringfort replication unsent {bucket} {flags}` at the follower")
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
            if !link.is_pair() {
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
}
