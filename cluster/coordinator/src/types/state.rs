//! What a proposal needs to know about the value of a register.

use crate::rounds::Rounds;
use bytes::Bytes;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::operations::RecentOperations;
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::storage_class;
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{DecodeError, KeyState, ObjectHead, PartState};
use std::borrow::Cow;

/// A register's state: a key's or a part's.
pub trait RegisterState: Rounds + Clone + Default + Send + Sync + 'static {
    /// The bytes that are stored.
    fn encode_state(&self) -> Bytes;
    /// Decodes the stored bytes.
    ///
    /// # Errors
    /// If their version is unknown, or they are incomplete.
    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError>;
    /// The recent operations that produced it.
    fn operations(&self) -> &RecentOperations;
    /// The recent operations that produced it.
    fn operations_mut(&mut self) -> &mut RecentOperations;
    /// The length of its inline body in bytes, or 0 if it has none.
    fn inline_len(&self) -> u64;
    /// Whether it stores something that the previous value does not, apart from bookkeeping.
    fn adds_to(&self, before: Option<&Self>) -> bool;
    /// Called once the value is chosen: the time that replicas had to wait for has passed.
    fn end_wait(&mut self);
    /// Called if the value that this one replaces may not be chosen: carries over what must not be forgotten until it is.
    fn keep_undecided(&mut self, before: &Self);
    /// Checks this value against the lock on the value that it replaces.
    ///
    /// # Errors
    /// If the write would remove a locked version.
    fn keep_lock(&mut self, before: &Self, now_ms: u64, may_bypass: bool) -> Result<(), Held>;
    /// Whether it loses what the snapshot shows of the value that it replaces.
    fn drops_from(&self, _snapshot: Generation, _before: &Self) -> bool {
        false
    }
}

impl RegisterState for KeyState {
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
        // A version that becomes current again is stored already.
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

    fn end_wait(&mut self) {
        Self::end_wait(self);
    }

    /// A listing of uploads omits rows that mention none, so the last mention may go only once its end is chosen
    /// (docs/internals/design/listings.md).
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

/// Whether full disks refuse this change to a version, because it must not use up the reserve that deletions need.
/// The extension `exempt` may grow. So may the records of label changes, or a full disk would refuse to release a legal hold.
pub(crate) fn change_needs_room(
    old: &ObjectHead,
    new: &ObjectHead,
    exempt: Option<ExtensionTag>,
) -> bool {
    let records = [
        ExtensionTag::TAG_STAMP,
        ExtensionTag::HOLD_STAMP,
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
    // Such a body has found its room elsewhere, and frees the old one.
    let has_moved = new.owner != old.owner
        && (storage_class(&new.extensions) != storage_class(&old.extensions)
            || new.only_tiered().is_some());
    !has_moved && (new.body != old.body || labels(new) > labels(old))
}

impl RegisterState for PartState {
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

    fn end_wait(&mut self) {}

    fn keep_undecided(&mut self, _before: &Self) {}

    fn keep_lock(&mut self, _before: &Self, _now_ms: u64, _may_bypass: bool) -> Result<(), Held> {
        Ok(())
    }
}
