//! Sends changes of tags and locks to a store that is no Ringfort. It keeps no stamps, so tags that a client has set there stay.

use crate::ReplicationError;
use crate::link::key::KeyTask;
use crate::plain::copy::is_copy;
use ringfort_objects::history::{HistoryEntry, LOCK_KEPT, ReplicaLabels, TagsThere};
use ringfort_remote::{Feature, ObjectHead as RemoteHead, StoredObject};
use ringfort_ring::register::lock::Lock;
use ringfort_s3::object_lock;
use ringfort_s3::xml::object_lock::{write_legal_hold, write_retention};
use ringfort_s3::xml::tagging::write_tagging;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

const CONTESTED: &str = "a client has changed its tags at the destination too, so they are left alone: give it the same tags on both sides";

impl KeyTask<'_> {
    #[boxed]
    pub(crate) async fn update_labels(
        &mut self,
        entry: &HistoryEntry,
    ) -> Result<(), ReplicationError> {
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
        if delivery.is_skipped {
            return Ok(());
        }
        self.sending = Some(entry.position);
        let doubtful = Some(labels.digest_in_doubt(known));
        self.record(entry.position, |it| it.labels = doubtful)
            .await?;
        let id = delivery.version_id.as_deref();
        if let Some(there) = self.head_at_destination(id).await?
            && is_copy(&delivery, &StoredObject::of(&there.headers))
        {
            self.put_labels(&head, ReplicaLabels::has_hold(known), id, &there)
                .await?;
        }
        self.record(entry.position, |it| it.labels = digest).await?;
        self.sending = None;
        Ok(())
    }

    /// Writes only what differs, because not every store has tags or locks.
    pub(crate) async fn put_labels(
        &self,
        head: &ObjectHead,
        may_release: bool,
        version_id: Option<&str>,
        there: &RemoteHead,
    ) -> Result<(), ReplicationError> {
        let (store, object) = (self.link.store(), self.link.at(self.key(), version_id));
        let mut tags = store.object_tags(object).await?;
        tags.sort();
        let (labels, tagger) = (
            ReplicaLabels::of(&head.extensions),
            TagsThere::of(&head.extensions, &tags),
        );
        let held = object_lock::from_headers(&there.headers, 0).unwrap_or_default();
        let now_ms = self.link.retention_now_ms();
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
        ] {
            if let Some(document) = document {
                let put = store.put_object_setting(object, subresource, document);
                put.await?;
            }
        }
        let outcome = match labels.is_retained_by(lock, now_ms) {
            true => Ok(()),
            false => Err(ReplicationError::Invalid(format!(
                "{LOCK_KEPT} Give the version the same retention in both stores"
            ))),
        };
        let wanted = match tagger {
            TagsThere::Ours if tags != labels.tags => Some(&labels.tags),
            // A store without tags looks as if a client had removed them. Writing the same empty set tells the two apart.
            TagsThere::Contested if tags.is_empty() => Some(&tags),
            _ => None,
        };
        if let Some(wanted) = wanted {
            let was_known = store.lacks(object.bucket, Feature::Tags);
            if !store.put_object_tags(object, write_tagging(wanted)).await? {
                if !was_known {
                    self.link.warn_of_lost_tags();
                }
                return outcome;
            }
        }
        if tagger == TagsThere::Contested {
            return Err(ReplicationError::invalid(CONTESTED));
        }
        outcome
    }
}

/// Stores refuse a retention that has ended.
pub(crate) fn running(lock: Lock, now_ms: u64) -> Lock {
    Lock {
        retention: lock.retention.filter(|it| it.until_ms > now_ms),
        ..lock
    }
}
