//! What a proposal needs to know about the value of a register.

use crate::rounds::Rounds;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::operations::RecentOperations;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels::storage_class;
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{DecodeError, KeyState, ObjectHead, PartHead, PartState};
use std::borrow::Cow;

/// The value of a register, without its inline body. A register holds either a key or one part of a multipart upload.
pub trait RegisterState: Rounds + Clone + Default + Send + Sync + 'static {
    /// Encodes the state into the bytes that are stored.
    fn encode_state(&self) -> Bytes;
    /// Decodes the stored bytes.
    ///
    /// # Errors
    /// If the bytes have an unknown format version, or are incomplete.
    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError>;
    /// Returns the value that stands in for the lost row `row`, which was accepted at `accepted`.
    fn placeholder(row: &ObjectKey, accepted: Ballot) -> Self;
    /// Returns the records of the recent operations that produced this value.
    fn operations(&self) -> &RecentOperations;
    /// Like [`Self::operations`], but mutable.
    fn operations_mut(&mut self) -> &mut RecentOperations;
    /// Returns the length of the value's inline body in bytes, or 0 if it has none.
    fn inline_len(&self) -> u64;
    /// Whether this value stores something that `before` does not, apart from bookkeeping. Full disks refuse such a value.
    fn adds_to(&self, before: Option<&Self>) -> bool;
    /// Returns the time until which replicas refuse this value, or 0. For example, a removal is refused until the version's
    /// retention ends.
    fn not_before_ms(&self) -> u64;
    /// Clears the value's "not before" time. Call this once a majority has accepted the value, because the time must have passed
    /// by then.
    fn end_wait(&mut self);
    /// Copies from `before` the information that must be kept until a majority has stored it, such as the end of a multipart
    /// upload.
    ///
    /// Called when this value replaces `before` while `before` may still be on only a minority.
    fn keep_undecided(&mut self, before: &Self);
    /// Checks this value against the object lock on the value that it replaces.
    ///
    /// # Errors
    /// If the write would remove a locked version.
    fn keep_lock(&mut self, before: &Self, now_ms: u64, may_bypass: bool) -> Result<(), Held>;
    /// Whether replacing `before` with this value would lose a version that the snapshot shows.
    fn drops_from(&self, _snapshot: Generation, _before: &Self) -> bool {
        false
    }
    /// Whether the value holds change events that wait to be published.
    fn has_outbox(&self) -> bool {
        false
    }
}

impl RegisterState for KeyState {
    fn has_outbox(&self) -> bool {
        self.extensions.bytes(ExtensionTag::OUTBOX).is_some()
    }

    fn placeholder(row: &ObjectKey, accepted: Ballot) -> Self {
        Self::placeholder(row, accepted)
    }

    fn encode_state(&self) -> Bytes {
        self.encode()
    }

    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn operations(&self) -> &RecentOperations {
        &self.operations
    }

    fn operations_mut(&mut self) -> &mut RecentOperations {
        &mut self.operations
    }

    fn inline_len(&self) -> u64 {
        self.head.as_ref().map_or(0, |head| head.inline_len())
    }

    fn adds_to(&self, before: Option<&Self>) -> bool {
        let version = |state: &KeyState| state.head.as_ref().map(|head| head.version);
        // If an older version becomes current because the newer one was removed, it needs no new space: it is stored already.
        if before
            .zip(version(self))
            .is_some_and(|(before, id)| before.has_noted_versions() && before.counts_row(id))
        {
            return false;
        }
        let is_new_head = self.head.is_some() && version(self) != before.and_then(version);
        let uploads_before = before.map_or(0, |before| before.uploads.len());
        let heads = self
            .head
            .as_ref()
            .zip(before.and_then(|it| it.head.as_ref()));
        is_new_head
            || self.uploads.len() > uploads_before
            || heads.is_some_and(|(new, old)| change_needs_room(old, new, None))
    }

    fn not_before_ms(&self) -> u64 {
        Self::not_before_ms(self)
    }

    fn end_wait(&mut self) {
        Self::end_wait(self);
    }

    /// Copies the record of the last ended multipart upload from `before`, because the upload's end may not have reached a
    /// majority.
    ///
    /// When listing uploads, a replica omits rows that record no upload at all, open or ended. Suppose that an Abort has reached
    /// only replica A, so the upload is still open, and that replica B has missed the upload altogether. If A dropped its record,
    /// both would omit the row, and a listing would miss the upload (docs/internals/design/listings.md).
    fn keep_undecided(&mut self, before: &Self) {
        if self.ended.is_empty() {
            self.ended.extend(before.ended.last().cloned());
        }
    }

    fn keep_lock(&mut self, before: &Self, now_ms: u64, may_bypass: bool) -> Result<(), Held> {
        let mut before = Cow::Borrowed(before);
        if may_bypass && let Some(head) = &mut before.to_mut().head {
            let left = lock(&head.extensions).without_governance();
            set_lock(&mut head.extensions, &left);
        }
        Self::keep_lock(self, &before, now_ms)
    }

    fn drops_from(&self, snapshot: Generation, before: &Self) -> bool {
        Self::drops_from(self, snapshot, before)
    }
}

/// Whether changing a version's metadata from `old` to `new` needs free space. Full disks refuse such changes, to save their
/// reserve for deletions.
///
/// Two kinds of field may grow without counting:
///
/// - The field that the caller passes as `exempt`.
/// - The fields that track changes to tags, locks and ACLs. Otherwise a full disk would refuse to release a legal hold.
pub(crate) fn change_needs_room(
    old: &ObjectHead,
    new: &ObjectHead,
    exempt: Option<ExtensionTag>,
) -> bool {
    let records = [
        ExtensionTag::TAG_STAMP,
        ExtensionTag::HOLD_STAMP,
        ExtensionTag::RETENTION_STAMP,
        ExtensionTag::ACL_STAMP,
        ExtensionTag::ACL_UNSENT,
        ExtensionTag::EARLIER_TAGS,
    ];
    let labels = |head: &ObjectHead| -> usize {
        let counted = head
            .extensions
            .iter()
            .filter(|(tag, _)| records.iter().chain(&exempt).all(|it| it.tag() != *tag));
        counted.map(|(_, bytes)| bytes.len()).sum()
    };

    // A move to another storage class or to a tier (an external store) needs no room. The new body is stored already, and this
    // change frees the old one.
    let has_moved = new.owner != old.owner
        && (storage_class(&new.extensions) != storage_class(&old.extensions)
            || new.only_tiered().is_some());
    !has_moved && (new.body != old.body || labels(new) > labels(old))
}

impl RegisterState for PartState {
    fn placeholder(_row: &ObjectKey, accepted: Ballot) -> Self {
        Self {
            part: Some(PartHead::default()),
            operations: RecentOperations::after_empty(accepted),
            ..Self::default()
        }
    }

    fn encode_state(&self) -> Bytes {
        self.encode()
    }

    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn operations(&self) -> &RecentOperations {
        &self.operations
    }

    fn operations_mut(&mut self) -> &mut RecentOperations {
        &mut self.operations
    }

    fn inline_len(&self) -> u64 {
        0
    }

    fn adds_to(&self, _before: Option<&Self>) -> bool {
        self.part.is_some()
    }

    fn not_before_ms(&self) -> u64 {
        0
    }

    fn end_wait(&mut self) {}

    fn keep_undecided(&mut self, _before: &Self) {}

    fn keep_lock(&mut self, _before: &Self, _now_ms: u64, _may_bypass: bool) -> Result<(), Held> {
        Ok(())
    }
}
