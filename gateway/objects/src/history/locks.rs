//! Applies another site's locks to a version (docs/internals/design/site.md#locks).
//!
//! A copy gets the sender's retention, or keeps its own. Only the leader of a pair can weaken a retention, only one in governance
//! mode, and only if this site's operator agrees. Every write here passes the coordinator's check of locks, like a client's.

use super::stamps::note_earlier_tags;
use super::{LabelMerge, LabelStamps, ReplicaLabels, ReplicationState, Stamp, destination_id};
use crate::ObjectHandle;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::register::lock::{Mode, Retention};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::refuse_held;
use ringfort_s3::operation::Operation;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::set_tags;
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) const RETENTION_STAMP: Extension<Stamp> = Extension::new(ExtensionTag::RETENTION_STAMP);
pub(super) const OWN_RETENTION: Extension<Retention> = Extension::new(ExtensionTag::OWN_RETENTION);

/// The refusal of a retention. The other labels have arrived. Senders recognise the text, so it never changes.
pub const LOCK_KEPT: &str = "The copy keeps its longer or stricter retention.";
const CHANGED: &str = "This version has changed since it was listed: repeat the command.";

#[cfg(test)]
ringfort_pins::pin!("replication-locks", extensions: [RETENTION_STAMP, OWN_RETENTION]);

/// A version's tags and lock at the leader of a pair. This is a wire format between clusters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaderLabels {
    /// What any destination gets.
    pub merge: LabelMerge,
    retention: Stamp,
    /// Whether the leader has never received replicas, so that a client must have set the retention, even if it has no stamp.
    is_original: bool,
}

impl LeaderLabels {
    /// Adds the retention's stamp to labels that were read at this site.
    pub fn new(merge: LabelMerge, is_original: bool) -> Self {
        Self {
            retention: merge.stamps.retention.clone(),
            merge,
            is_original,
        }
    }

    /// Applies the labels to a copy. Returns `false` if the copy refuses the retention.
    fn apply(&self, extensions: &mut Extensions, now_ms: u64, may_bypass: bool) -> bool {
        let mut held = lock(extensions);
        let mut stamp = LabelStamps::of(extensions).retention;
        let sent = self.merge.labels.retention;
        let is_stamped = self.retention != Stamp::default();
        // A stored retention without a stamp may be one that no client has set, so a change of tags must not spread it.
        let is_due = match is_stamped {
            true => !stamp.has_seen(&self.retention),
            false => self.is_original && stamp == self.retention,
        };
        let is_allowed = covers(sent, held.retention, now_ms)
            || (is_stamped && held.change(sent, now_ms, may_bypass).is_ok());
        if is_due && is_allowed {
            held.retention = sent;
            set_lock(extensions, &held);
            stamp.join(&self.retention, true);
            extensions.set(RETENTION_STAMP, is_stamped.then_some(&stamp));
        }

        let mut rest = self.merge.clone();
        rest.labels.retention = None;
        // Otherwise a retention that a client has removed here would look like the leader's state, and not like an unsent change.
        rest.is_from_source &= held.retention == sent;
        rest.apply(extensions, now_ms, true);
        is_allowed || !is_due || !is_stamped
    }
}

/// Whether `one` protects a version at least as long and as strictly as `other`. The mode of an expired retention only breaks a tie.
pub(super) fn covers(one: Option<Retention>, other: Option<Retention>, now_ms: u64) -> bool {
    let Some((one, other)) = one.zip(other) else {
        return other.is_none();
    };
    match (one.mode, other.mode) {
        (Mode::Governance, Mode::Compliance) => {
            one.until_ms > other.until_ms && other.until_ms <= now_ms
        }
        _ => one.until_ms >= other.until_ms,
    }
}

impl ObjectHandle<'_> {
    /// Merges the tags and lock that another site has sent into those of the local version. A repeated or delayed call does no
    /// harm. Returns whether the version exists.
    ///
    /// # Errors
    /// [`LOCK_KEPT`] if one retention is longer and the other stricter; `InvalidRequest` for a lock in a bucket without object lock.
    #[boxed]
    pub async fn merge_labels(
        &self,
        id: &VersionId,
        merge: &LabelMerge,
    ) -> Result<bool, OperationError> {
        let now_ms = self.now_ms();
        self.store_labels(id, merge, &|extensions| {
            merge.apply(extensions, now_ms, self.is_replicated());
            Ok(merge.labels.is_retained_by(lock(extensions), now_ms))
        })
        .await
    }

    /// Like [`Self::merge_labels`], but also follows a retention that the leader has weakened.
    ///
    /// # Errors
    /// [`LOCK_KEPT`] if this site may not.
    #[boxed]
    pub async fn mirror_labels(
        &self,
        id: &VersionId,
        sent: &LeaderLabels,
    ) -> Result<bool, OperationError> {
        let has_consent =
            sent.retention != Stamp::default() && self.objects.catalog.is_site_mirror().await?;
        self.store_labels(id, &sent.merge, &|extensions| {
            let may_bypass = has_consent && self.has_leader_retention(extensions);
            Ok(sent.apply(extensions, self.now_ms(), may_bypass))
        })
        .await
    }

    /// Gives a version the leader's lock at an operator's command, and with `takes_tags` its tags, if its labels are still `seen`.
    ///
    /// # Errors
    /// [`LOCK_KEPT`] if a compliance retention stays. The other labels are the leader's then.
    #[boxed]
    pub async fn accept_labels(
        &self,
        id: &VersionId,
        seen: &ReplicaLabels,
        leader: &LeaderLabels,
        takes_tags: bool,
    ) -> Result<bool, OperationError> {
        self.store_labels(id, &leader.merge, &|extensions| {
            let mut held = ReplicaLabels::of(extensions);
            if held != *seen {
                return Err(S3Error::invalid_request(CHANGED));
            }
            // The discarded changes leave the stamps too, or they would win over the leader's next release of a hold.
            let (sent, stamps) = (&leader.merge.labels, &leader.merge.stamps);
            let is_allowed = held
                .lock()
                .change(sent.retention, self.now_ms(), true)
                .is_ok();
            if is_allowed {
                (held.retention, held.stamps.retention) =
                    (sent.retention, leader.retention.clone());
                extensions.set(OWN_RETENTION, None);
            }
            if takes_tags {
                held.stamps.tags.clone_from(&stamps.tags);
                set_tags(extensions, &sent.tags);
            }
            (held.legal_hold, held.stamps.hold) = (sent.legal_hold, stamps.hold.clone());
            held.stamps.store(extensions);
            set_lock(extensions, &held.lock());
            if is_allowed && takes_tags {
                self.note_known_to_peer(extensions);
            }
            Ok(is_allowed)
        })
        .await
    }

    /// Erases a locked version that the leader has erased. `is_released`: the leader vouches that it released any legal hold first.
    ///
    /// The hold is released in a write of its own, and only if the erasure can follow. If the erasure then fails, the version has
    /// a lock that the leader had too.
    #[boxed]
    pub async fn erase_locked(
        &self,
        id: &VersionId,
        condition: &WriteCondition,
        is_released: bool,
    ) -> Result<(), OperationError> {
        let has_consent = self.objects.catalog.is_site_mirror().await?;
        let released = self.relabel(Some(id), condition, None, |head| {
            let extensions = &mut head.extensions;
            let mut held = lock(extensions);
            if (is_released || has_consent) && self.is_known_to_peer(extensions) {
                held.legal_hold = held.legal_hold.map(|_| false);
                set_lock(extensions, &held);
                self.note_known_to_peer(extensions);
            }
            if has_consent && self.has_leader_retention(extensions) {
                held = held.without_governance();
            }
            held.removal(self.now_ms()).map_err(refuse_held)?;
            Ok(true)
        });
        released.await?;
        self.erase_bypassing(id, condition, has_consent).await?;
        Ok(())
    }

    /// Lets `change` apply `sent` to a version, and returns whether the version exists. `change` returns `false` if it has refused
    /// the retention.
    async fn store_labels(
        &self,
        id: &VersionId,
        sent: &LabelMerge,
        change: &(dyn Fn(&mut Extensions) -> Result<bool, S3Error> + Sync),
    ) -> Result<bool, OperationError> {
        self.check_labels(&sent.labels, encode(&sent.stamps).len())?;
        let is_taken = AtomicBool::new(true);
        let changed = self.relabel(Some(id), &WriteCondition::None, None, |head| {
            let before = head.extensions.clone();
            is_taken.store(change(&mut head.extensions)?, Ordering::Relaxed);
            let after = ReplicaLabels::of(&head.extensions);
            if after == ReplicaLabels::of(&before) {
                return Ok(ReplicationState::of(&head.extensions) != ReplicationState::of(&before));
            }
            note_earlier_tags(&before, &mut head.extensions);
            // A change from the leader is no unsent change of this site.
            let is_from_third = matches!(self.actor.operation(), Operation::Replica(_))
                && !self.actor.is_peer_site();
            let is_as_sent =
                after.lock() == sent.labels.lock() && encode(&after.stamps) == encode(&sent.stamps);
            if !is_from_third && (is_as_sent || self.is_known_to_peer(&before)) {
                self.note_known_to_peer(&mut head.extensions);
            }
            Ok(true)
        });
        match changed.await {
            Ok(_) if is_taken.load(Ordering::Relaxed) => Ok(true),
            Ok(_) => Err(S3Error::access_denied(LOCK_KEPT).into()),
            Err(OperationError::Refused(error)) if error.status() == 404 => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the version's retention is the leader's alone: no change is unsent, and no default of this site still runs beneath it.
    fn has_leader_retention(&self, extensions: &Extensions) -> bool {
        let own = extensions.get(OWN_RETENTION).ok().flatten();
        self.is_known_to_peer(extensions) && own.is_none_or(|it| it.until_ms <= self.now_ms())
    }

    /// Whether the paired site has got every change that was made here to the version's tags and lock.
    fn is_known_to_peer(&self, extensions: &Extensions) -> bool {
        let mut state = ReplicationState::of(extensions);
        self.peer_digest(&mut state).copied() == Some(ReplicaLabels::of(extensions).digest())
    }

    fn note_known_to_peer(&self, extensions: &mut Extensions) {
        let mut state = ReplicationState::of(extensions);
        if let Some(digest) = self.peer_digest(&mut state) {
            *digest = ReplicaLabels::of(extensions).digest();
        }
        state.store(extensions);
    }

    /// The digest of the labels that were last exchanged with the paired site.
    fn peer_digest<'s>(&self, state: &'s mut ReplicationState) -> Option<&'s mut u64> {
        let peer = destination_id(self.bucket.role.as_ref()?.peer.as_ref()?);
        let mut deliveries = state.deliveries.iter_mut();
        let delivery = deliveries.find(|it| it.destination == peer);
        let delivered = delivery.and_then(|it| it.labels.as_mut());
        delivered.or(state.received.as_mut())
    }
}
