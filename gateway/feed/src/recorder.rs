//! Adds the events of a change to the value that it proposes. They follow from the difference between the old value and the new
//! one, so an event exists exactly if its change is chosen.

use crate::Feeds;
use crate::publisher::{OutboxSnapshot, Publisher};
use crate::recent::Window;
use ringfort_catalog::{Bucket, CatalogError, SITE_KEY_ID};
use ringfort_coordinator::{Seen, VersionChange, VersionEdit};
use ringfort_ring::class::ClassName;
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::versioning::Versioning;
use ringfort_types::event::{Cause, Event, EventId, EventKind, EventSource};
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::tier::TierRestore;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// A writer that finds this many unpublished events publishes them first.
pub const OUTBOX_MAX: usize = 64;

/// The change must not be written. Call [`Recorder::make_room`], and try again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutboxFull;

/// Records the events of one proposal on one key.
pub struct Recorder<'a> {
    publisher: Arc<Publisher>,
    /// Taken before the proposal begins.
    window: Window,
    bucket: &'a Bucket,
    key: &'a ObjectKey,
    operation: Operation,
    source: EventSource,
    now_ms: u64,
}

impl Feeds {
    /// A recorder for a proposal that is about to begin, or `None` if the bucket has no feed.
    pub fn recorder<'a>(
        &self,
        bucket: &'a Bucket,
        key: &'a ObjectKey,
        actor: impl FnOnce() -> (Operation, EventSource),
    ) -> Option<Box<Recorder<'a>>> {
        if !bucket.has_feed() {
            return None;
        }
        let (publisher, (operation, mut source)) = (self.publisher(bucket), actor());
        // The rules are the leader's, which announces what they do. The mark outlasts a switch.
        if source.cause == Cause::Lifecycle && bucket.follows_site() {
            SITE_KEY_ID.clone_into(&mut source.principal);
        }
        Some(Box::new(Recorder {
            window: publisher.window(),
            publisher,
            bucket,
            key,
            operation,
            source,
            now_ms: self.now_ms(),
        }))
    }
}

impl Recorder<'_> {
    /// Adds the event for a new version, or for the deletion of an unversioned object.
    ///
    /// # Errors
    /// If the outbox is full.
    pub fn record_write(
        &self,
        seen: &Seen<'_, KeyState>,
        next: &mut KeyState,
    ) -> Result<(), OutboxFull> {
        let is_new = next
            .versions()
            .newest
            .is_some_and(|it| it.id == seen.ballot);
        let change = match (is_new, &next.head, seen.state) {
            (true, Some(_), _) => (self.creation(), &*next),
            (true, None, _) => (EventKind::DeleteMarkerCreated, &*next),
            (false, None, Some(before)) if before.head.is_some() => (EventKind::Delete, before),
            (false, ..) => return Ok(()),
        };
        let outbox = self.outbox_with(seen, [change])?;
        next.set_outbox(&outbox);
        Ok(())
    }

    /// Adds the event for a version that is inserted below the newest. `version` is the value of its row.
    ///
    /// # Errors
    /// If the outbox is full.
    pub fn record_insertion(
        &self,
        seen: &Seen<'_, KeyState>,
        next: &mut KeyState,
        version: &KeyState,
    ) -> Result<(), OutboxFull> {
        let kind = match version.head {
            Some(_) => self.creation(),
            None => EventKind::DeleteMarkerCreated,
        };
        let outbox = self.outbox_with(seen, [(kind, version)])?;
        next.set_outbox(&outbox);
        Ok(())
    }

    /// Adds the events for what an edit has done.
    ///
    /// # Errors
    /// If the outbox is full.
    pub fn record_edit(&self, edit: &mut VersionEdit<'_>) -> Result<(), OutboxFull> {
        let mut changes = Vec::new();
        for change in edit.changes() {
            changes.extend(
                self.kinds_of(change)
                    .into_iter()
                    .map(|kind| (kind, &change.before)),
            );
        }
        if !changes.is_empty() {
            let outbox = self.outbox_with(edit.seen(), changes)?;
            edit.set_outbox(&outbox);
        }
        Ok(())
    }

    /// Publishes the key's events in the background. `chosen` is the value that the proposal has written, if that is known.
    pub fn publish(&self, chosen: Option<&KeyState>) {
        let snapshot = chosen.map(|state| OutboxSnapshot {
            window: self.window,
            events: state.outbox(),
        });
        self.publisher.submit(self.key.clone(), snapshot);
    }

    /// Publishes the key's events, so that the next proposal drops them.
    ///
    /// # Errors
    /// If the key or the log cannot be read or written.
    #[boxed]
    pub async fn make_room(&self) -> Result<(), CatalogError> {
        self.publisher.publish_now(self.key.clone()).await
    }

    fn creation(&self) -> EventKind {
        match self.operation {
            Operation::PostObject => EventKind::Post,
            Operation::CopyObject => EventKind::Copy,
            Operation::CompleteMultipartUpload => EventKind::CompleteMultipartUpload,
            _ => EventKind::Put,
        }
    }

    /// Other labels, and the way a body is stored, are not for clients to see.
    fn kinds_of(&self, change: &VersionChange) -> Vec<EventKind> {
        let Some((before, after)) = change.before.head.as_ref().zip(change.after.as_ref()) else {
            return vec![EventKind::Delete];
        };
        let tagging = match self.operation {
            Operation::DeleteObjectTagging => EventKind::TaggingDelete,
            _ => EventKind::TaggingPut,
        };
        let differs = |tag| before.extensions.bytes(tag) != after.extensions.bytes(tag);
        // A new stamp has to reach the other sites, even if the label is the same.
        let labels = [
            (
                differs(ExtensionTag::TAGS) || differs(ExtensionTag::TAG_STAMP),
                tagging,
            ),
            (
                differs(ExtensionTag::RETENTION) || differs(ExtensionTag::RETENTION_STAMP),
                EventKind::RetentionPut,
            ),
            (
                differs(ExtensionTag::LEGAL_HOLD) || differs(ExtensionTag::HOLD_STAMP),
                EventKind::LegalHoldPut,
            ),
            (
                differs(ExtensionTag::ACCESS_LIST) || differs(ExtensionTag::ACL_STAMP),
                EventKind::AclPut,
            ),
            (differs(ExtensionTag::STORAGE_CLASS), EventKind::Transition),
        ];
        let changed = labels.into_iter().filter(|(is_changed, _)| *is_changed);
        let kinds = changed.map(|(_, kind)| kind);
        kinds.chain(restore_kinds(before, after)).collect()
    }

    /// The outbox that was seen, without the events that this gateway knows to be published, and with new ones. Each of those is
    /// about the newest version of its state.
    fn outbox_with<'s>(
        &self,
        seen: &Seen<'_, KeyState>,
        changes: impl IntoIterator<Item = (EventKind, &'s KeyState)>,
    ) -> Result<Vec<Event>, OutboxFull> {
        let mut events = seen.state.map(KeyState::outbox).unwrap_or_default();
        if !events.is_empty() {
            let published = self.publisher.published_through(self.key);
            events.retain(|event| Some(event.id) > published);
        }
        if events.len() >= OUTBOX_MAX {
            return Err(OutboxFull);
        }
        let is_versioned = self.bucket.versioning != Versioning::Unversioned;
        for (index, (kind, state)) in (0..=u8::MAX).zip(changes) {
            let version_id = VersionId::of_state(state).filter(|_| is_versioned);
            events.push(Event {
                id: EventId {
                    ballot: seen.ballot,
                    index,
                },
                kind,
                time_ms: seen.written_ms(self.now_ms, 0),
                generation: self.bucket.reference.generation,
                version: state.versions().newest.map_or(seen.ballot, |it| it.id),
                version_id: version_id.map(|it| it.as_str().to_owned()),
                object: state.head.as_deref().map(Into::into),
                source: self.source.clone(),
            });
        }
        Ok(events)
    }
}

fn restore_kinds(before: &ObjectHead, after: &ObjectHead) -> Vec<EventKind> {
    use TierRestore::{Pending, Ready};
    let completed = |expires_ms| EventKind::RestoreCompleted {
        expires_ms,
        class: labels::storage_class(&after.extensions).and_then(ClassName::parse),
    };
    match (before.tier_restore(), after.tier_restore()) {
        (before, after) if before == after => Vec::new(),
        (_, Some(Pending { .. })) | (Some(Ready { .. }), Some(Ready { .. })) => {
            vec![EventKind::RestorePost]
        }
        (None, Some(Ready { expires_ms })) => {
            vec![EventKind::RestorePost, completed(Some(expires_ms))]
        }
        (Some(Pending { .. }), Some(Ready { expires_ms })) => vec![completed(Some(expires_ms))],
        (Some(Pending { .. }), None) => vec![completed(None)],
        // A body that is recalled stays readable.
        (_, None) if before.tiered().is_some() && after.tiered().is_none() => Vec::new(),
        (_, None) => vec![EventKind::RestoreDelete],
    }
}
