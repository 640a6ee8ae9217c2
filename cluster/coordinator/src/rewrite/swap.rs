//! The step of a rewrite that switches a version from its old body to a newly stored one. Checks that the switch is still
//! allowed, and then edits the key's value. No IO.

use crate::{Missing, VersionEdit};
use bytes::Bytes;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::{BodyOwner, ObjectHead};
use ringfort_types::part_digests::PART_DIGESTS_TAG;
use ringfort_types::rewrites::{RetiredBody, Rewrites};
use std::collections::HashSet;

/// The optional fields of an object's metadata that describe how it is stored, and so are replaced together with its body.
const STORAGE_TAGS: [ExtensionTag; 4] = [
    ExtensionTag::COMPRESSED_BODY,
    ExtensionTag::KMS_LABEL,
    ExtensionTag::STORAGE_CLASS,
    PART_DIGESTS_TAG,
];

/// A change to how an object version is stored.
///
/// `new` must either keep all of the old chunks or none of them. In the first case it has the same owner as `old`, and in the
/// second case a new owner. The *owner* is the write or upload that stored the chunks.
#[derive(Debug)]
pub struct BodySwap<'a> {
    /// The version's metadata, as it was read before the change was prepared.
    pub old: &'a ObjectHead,
    /// The version's new metadata. Only its fields about storage are used, because tags and locks may have changed meanwhile.
    pub new: &'a ObjectHead,
    /// The bytes to store inline if `new` describes an inline body, and empty otherwise. Ignored if `new` has the same owner as
    /// `old`, because the version then keeps its stored bytes.
    ///
    /// Only a key's newest version can be given inline bytes.
    pub inline: Bytes,
    /// Set if `new` has another storage class.
    pub class_change: Option<ClassChange>,
}

/// The conditions under which a lifecycle rule changes a version's storage class. The swap checks them again, and also that the
/// version's class and tags are unchanged.
#[derive(Clone, Copy, Debug)]
pub struct ClassChange {
    /// The replicas' clocks must have reached this time.
    pub due_ms: u64,
    /// Whether the version was its key's newest when the rule was evaluated.
    pub is_current: bool,
}

/// The result of trying to replace a version's body. Unless it is `Swapped`, nothing will ever refer to the new body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwapOutcome {
    /// The version has the new body.
    Swapped,
    /// The version is gone or stored differently, or the rewrite has ended. Read the version again.
    Outdated,
    /// Too many old bodies from this key's earlier rewrites still await deletion. An old body must be kept while any replica may
    /// refer to it.
    Backlogged,
}

impl BodySwap<'_> {
    fn keeps_bytes(&self) -> bool {
        self.new.owner == self.old.owner
    }

    /// Checks that the swap either keeps all chunks or replaces all of them.
    ///
    /// Each chunk belongs forever to one *owner*: the write or upload that stored it. A version records only one owner, so
    /// garbage collection would delete any of its chunks that belong to another.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        let ids = |head: &ObjectHead| -> HashSet<_> {
            head.body.named_chunks().map(|it| it.id).collect()
        };
        let is_valid = if self.keeps_bytes() {
            ids(self.new) == ids(self.old) && self.new.inline_len() == self.old.inline_len()
        } else {
            ids(self.new).is_disjoint(&ids(self.old))
        };
        if !is_valid {
            return Err("a rewrite must replace all chunks, or keep all with their owner");
        }

        let old = self.old.tiered();
        let new = self.new.tiered();
        let is_valid = if self.keeps_bytes() {
            old == new
        } else {
            new.is_none() || old != new || self.new.body.key() == self.old.body.key()
        };
        is_valid
            .then_some(())
            .ok_or("a body enters or leaves a tier under a new owner, and keeps its key there")
    }

    /// Returns the internal upload that stored the new body, either in this cluster or in a tier (an external store).
    ///
    /// Returns `None` if nothing was uploaded. That happens when a body is both in a tier and in this cluster, and the swap only
    /// drops the cluster's copy.
    fn upload(&self) -> Option<BodyOwner> {
        match self.new.only_tiered() {
            None => Some(self.new.owner),
            Some(body) if self.old.tiered().as_ref() == Some(&body) => None,
            Some(body) => Some(body.name.owner()),
        }
    }

    pub(super) fn apply(&self, edit: &mut VersionEdit<'_>) -> Result<SwapOutcome, Missing> {
        let version = self.old.version;
        edit.prefetch_to_amend(version)?;
        let Some(current) = edit.kept_version(version)?.and_then(|state| state.head) else {
            return Ok(SwapOutcome::Outdated);
        };
        // The version already has the new body, from an earlier attempt. Report success, or the caller would delete the chunks
        // that the version now uses.
        if !self.keeps_bytes() && current.owner == self.new.owner {
            return Ok(SwapOutcome::Swapped);
        }

        // Give up if the version has changed since the caller read it.
        if (current.owner, &current.body) != (self.old.owner, &self.old.body) {
            return Ok(SwapOutcome::Outdated);
        }
        let is_same = |tag| current.extensions.bytes(tag) == self.old.extensions.bytes(tag);
        let is_due = |change: ClassChange| {
            edit.seen().has_reached(change.due_ms)
                && edit.is_newest(version) == change.is_current
                && is_same(ExtensionTag::TAGS)
        };
        if !is_same(ExtensionTag::STORAGE_CLASS) || !self.class_change.is_none_or(is_due) {
            return Ok(SwapOutcome::Outdated);
        }

        // If the body was stored anew, close the internal upload that stored it. Also list the old body as retired. A retired
        // body is kept until no replica refers to it.
        let mut rewrites = edit.state().rewrites();
        if !self.keeps_bytes() {
            // Give up if the restore status has changed. A client may meanwhile have asked to restore the body from its tier (an
            // external store), or to keep the restored copy longer.
            if !is_same(ExtensionTag::TIER_RESTORE) {
                return Ok(SwapOutcome::Outdated);
            }
            let was_open = self.upload().is_none_or(|it| rewrites.end(it).is_some());
            // Only the newest version can get an inline body. A change to any other version is first recorded in the key's value,
            // and that record cannot carry a body.
            //
            // New chunks are usable only if the upload that stored them was still open. Otherwise garbage collection may have
            // deleted them.
            let is_possible = if self.new.body.is_inline() {
                edit.is_newest(version)
            } else {
                was_open
            };
            if !is_possible {
                return Ok(SwapOutcome::Outdated);
            }
            let is_left = |owner: &BodyOwner| self.new.owners().all(|kept| kept != *owner);
            let left = self.old.owners().filter(is_left);
            rewrites
                .retired
                .extend(left.map(|owner| RetiredBody { version, owner }));
            if rewrites.retired.len() > Rewrites::MAX {
                return Ok(SwapOutcome::Backlogged);
            }
        }

        // Take only the storage fields from the new metadata. Other fields, such as tags and locks, may have changed meanwhile.
        let mut head = ObjectHead {
            owner: self.new.owner,
            body: self.new.body.clone(),
            checksums: self.new.checksums.clone(),
            ..*current
        };
        for tag in STORAGE_TAGS {
            let label = self.new.extensions.bytes(tag);
            head.extensions.set_bytes(tag, label.map(<[u8]>::to_vec));
        }
        if !self.keeps_bytes() {
            head.set_tiered(self.new.tiered().as_ref());
            head.set_tier_restore(self.new.tier_restore());
        }

        if edit.amend(version, head)?.is_err() {
            return Ok(SwapOutcome::Outdated);
        }
        if !self.keeps_bytes() && edit.is_newest(version) {
            edit.set_inline_body(self.inline.clone());
        }
        edit.set_rewrites(&rewrites);
        Ok(SwapOutcome::Swapped)
    }
}
