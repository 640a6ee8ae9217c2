//! Records the events of each commit, and publishes them to the bucket's change feed (its log of changes).

use crate::ObjectHandle;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{
    BodySwap, Change, RowWrite, Seen, SwapOutcome, VersionEdit, WriteError,
};
use ringfort_feed::{OutboxFull, Recorder};
use ringfort_types::manifest::{KeyState, ObjectHead, PartState};

/// A stored value that may have an outbox: a list of events that are stored with the value until they are published.
pub(crate) trait EventHolder: Sized {
    /// Adds the events of a write to `self`, the value about to be stored. `rows` are the records that the same write stores
    /// beside this value, such as a noncurrent version.
    ///
    /// # Errors
    /// If the value has no room for more unpublished events.
    fn record(
        &mut self,
        _recorder: &Recorder<'_>,
        _seen: &Seen<'_, Self>,
        _rows: &[RowWrite],
    ) -> Result<(), OutboxFull> {
        Ok(())
    }

    /// Publishes the events in this value. Call it only once the value is committed.
    fn publish(&self, _recorder: &Recorder<'_>) {}

    /// The newest object in this value, if any.
    fn object(&self) -> Option<&ObjectHead> {
        None
    }
}

impl EventHolder for PartState {}

impl EventHolder for KeyState {
    fn record(
        &mut self,
        recorder: &Recorder<'_>,
        seen: &Seen<'_, Self>,
        rows: &[RowWrite],
    ) -> Result<(), OutboxFull> {
        let has_inserted = self.merges().inserted != seen.state.and_then(|it| it.merges().inserted);
        let row = rows.first().filter(|_| has_inserted);
        match row.and_then(|it| Self::decode(&it.state).ok()) {
            Some(version) => recorder.record_insertion(seen, self, &version),
            None => recorder.record_write(seen, self),
        }
    }

    fn publish(&self, recorder: &Recorder<'_>) {
        recorder.publish(Some(self));
    }

    fn object(&self) -> Option<&ObjectHead> {
        self.head.as_deref()
    }
}

/// Adds the events that `change` causes to the value that it writes. Does nothing if it writes no value.
pub(crate) fn record<S: EventHolder, R>(
    recorder: &Recorder<'_>,
    seen: &Seen<'_, S>,
    change: &mut Change<S, R>,
) -> Result<(), OutboxFull> {
    let (rows, write) = match change {
        Change::WriteBehind { rows, then, .. } => (rows.as_slice(), &mut **then),
        write => (&[][..], write),
    };
    match write {
        Change::Write { state, .. } => state.record(recorder, seen, rows),
        Change::WriteBehind { .. } | Change::Refuse(_) | Change::ReadRows(_) => Ok(()),
    }
}

impl<'a> ObjectHandle<'a> {
    /// Returns the recorder for this key's events, or `None` if the bucket has no change feed or the actor produces no events.
    pub(crate) fn recorder(&self) -> Option<Box<Recorder<'a>>> {
        if !self.actor.has_events() {
            return None;
        }
        let actor = || (self.actor.operation(), self.actor.event_source());
        self.objects.feeds().recorder(self.bucket, self.key, actor)
    }

    /// Commits a change to how a version's body is stored. It produces an event only if clients can see it: a change of storage
    /// class, or progress of a RestoreObject.
    pub(crate) async fn commit_swap(
        &self,
        bucket: &Bucket,
        swap: &BodySwap<'_>,
    ) -> Result<SwapOutcome, WriteError> {
        let object = self.in_bucket(Some(bucket));
        let row = self.row();
        let is_visible =
            swap.class_change.is_some() || swap.new.tier_restore() != swap.old.tier_restore();
        let recorder = object.recorder().filter(|_| is_visible);
        // If the key has too many unpublished events to add another, the change is refused. The next lifecycle pass tries again.
        let record = |edit: &mut VersionEdit<'_>| {
            recorder
                .as_ref()
                .is_none_or(|it| it.record_edit(edit).is_ok())
        };
        let outcome = self
            .coordinator()
            .swap_body_and(bucket.reference, &row, swap, &record)
            .await?;
        if let Some(recorder) = &recorder {
            recorder.publish(None);
        }
        Ok(outcome)
    }
}

/// Publishes a key's pending events. Call this when a write failed because the key had no room for more events, and then retry
/// the write.
pub(crate) async fn make_room(recorder: Option<&Recorder<'_>>) -> Result<(), OperationError> {
    match recorder {
        Some(recorder) => Ok(Box::pin(recorder.make_room()).await?),
        None => Ok(()),
    }
}
