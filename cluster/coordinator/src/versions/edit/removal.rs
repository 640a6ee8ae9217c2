//! Removes or hides a version, unless an object lock or a snapshot forbids that. Also finds the version that becomes current
//! next. No IO.

use super::{Missing, VersionChange, VersionEdit, with_body};
use crate::InlineBody;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::stamp::Stamp;
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks::lock;
use ringfort_types::manifest::KeyState;
use ringfort_types::stamp::UNCHARGED;
use ringfort_types::versions::Predecessor;

/// What a removal does with a version that a snapshot holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfHeld {
    /// Refuse to remove the version.
    Refuse,
    /// Hide the version: clients no longer see it, but it stays stored for the snapshot.
    ///
    /// If a removal has just made a version current, the same edit must not hide that version. Hiding would store it with the
    /// inline body that the key had before the edit, which belongs to the removed version.
    Hide,
    /// Remove the version despite the snapshot, if it is a delete marker with no older version. With or without that marker, the
    /// snapshot shows no object for the key.
    DropLoneMarker,
}

impl VersionEdit<'_> {
    /// Removes a version, if it still exists. If it is the newest, the next older version becomes current.
    ///
    /// # Errors
    /// [`Missing`] if something has to be read first. The inner error is the object lock or snapshot that forbids the removal.
    pub fn remove(&mut self, id: Ballot) -> Result<Result<(), Held>, Missing> {
        self.remove_or(id, IfHeld::Refuse)
    }

    /// Like [`Self::remove`], but `if_held` decides what happens to a version that a snapshot holds. An object lock always
    /// forbids the removal.
    ///
    /// # Errors
    /// As [`Self::remove`].
    pub fn remove_or(&mut self, id: Ballot, if_held: IfHeld) -> Result<Result<(), Held>, Missing> {
        let Some(version) = self.version(id)? else {
            return Ok(Ok(()));
        };

        let head = version.head.as_ref();
        let mut lock = head.map(|it| lock(&it.extensions)).unwrap_or_default();
        if self.context.bypasses_governance {
            lock = lock.without_governance();
        }
        let ended_ms = match lock.removal(self.context.now_ms) {
            Ok(ended_ms) => ended_ms,
            Err(held) => return Ok(Err(held)),
        };

        // If a snapshot holds the version, hide it or refuse.
        let stamp = match self.is_newest(id) {
            true => version.stamp().current(),
            false => version.stamp(),
        };
        let is_needless = if_held == IfHeld::DropLoneMarker && self.is_lone_marker(id)?;
        let holder = self.holder(id, stamp).filter(|_| !is_needless);
        match (holder, self.seen.generation) {
            (None, _) => self.removed.push((id, version.head.clone())),
            (Some(_), Some(now)) if if_held == IfHeld::Hide => self.hide(id, stamp, now),
            (Some(snapshot), _) => return Ok(Err(Held::Snapshot(snapshot))),
        }

        // If the newest version goes, the next older one moves into the key's value.
        self.state.record_removal(&version, self.context.now_ms);
        let versions = self.state.versions();
        let mut overrides = self.state.overrides();
        let mut merges = self.state.merges();
        let (promoted, predecessor) = if self.is_newest(id) {
            let next = self.second_newest()?.unwrap_or_default();
            if let (Some(_), Some(replica)) = (version.origin(), version.original_id()) {
                merges.withdraw(replica);
            }
            let promoted = next.versions().newest;
            let predecessor = next.predecessor();
            let body = promoted.map(|it| self.body_of(it.id, &next)).transpose()?;
            self.body = body.map_or(InlineBody::None, InlineBody::New);
            self.state.set_original_id(next.original_id());
            self.state.set_origin(next.origin().as_ref());
            self.state.set_stamp(next.stamp().replaced(Generation(0)));
            self.state.head = next.head;
            (promoted, predecessor)
        } else {
            (None, self.predecessor_without(id, &version))
        };

        let mut change = versions.remove(id, promoted);
        change.next.removed.take_if(|_| holder.is_some());
        if let Some(earlier) = change.drops {
            overrides.remove(earlier);
        }
        if change.next.newest.is_none() {
            // No version is left, so the key becomes a tombstone. Clear its remaining bookkeeping, which would keep garbage
            // collection from purging the tombstone.
            if let Some(reserved) = std::mem::take(&mut merges).reserved {
                overrides.remove(reserved);
            }
            self.retire_copy_cursors();
        }

        self.state.set_merges(&merges);
        self.state.set_versions(change.next);
        self.state.set_overrides(overrides);
        self.state.set_predecessor(predecessor);
        self.state.wait_until(ended_ms);
        self.removed_aliases.extend(version.alias());
        self.changes.push(VersionChange {
            before: version,
            after: None,
        });
        self.is_changed = true;
        Ok(Ok(()))
    }

    /// Takes the copy cursors from a key that has no versions left. Its copies stay at other stores, so the tombstone remembers
    /// them in a form that does not keep it from being purged. If the key is written again before that, replication still
    /// recognises those copies.
    fn retire_copy_cursors(&mut self) {
        let extensions = &mut self.state.extensions;
        let cursors = extensions.bytes(ExtensionTag::COPY_CURSORS).map(Vec::from);
        extensions.set_bytes(ExtensionTag::COPY_CURSORS, None);
        if cursors.is_some() {
            extensions.set_bytes(ExtensionTag::FORMER_CURSORS, cursors);
        }
    }

    fn hide(&mut self, id: Ballot, stamp: Stamp, now: Generation) {
        self.copy_if_newest(id);
        let mut hidden = self.state.hidden();
        hidden.add(id, stamp, now);
        self.state.set_hidden(&hidden);
    }

    /// Exempts the key's hidden versions from quotas. Call it only after this edit has hidden one.
    pub fn stop_charging_hidden(&mut self) {
        self.state.extensions.set(UNCHARGED, Some(&()));
    }

    /// Permanently removes a hidden version, unless a snapshot still needs it. Returns the version's size if it was removed.
    ///
    /// A *hidden* version is one that was deleted, but kept for a snapshot. Removing it causes no change event.
    ///
    /// # Errors
    /// [`Missing`] if the version's row has not been read yet.
    pub fn free(&mut self, id: Ballot) -> Result<Option<u64>, Missing> {
        let mut hidden = self.state.hidden();
        let mut overrides = self.state.overrides();
        if (hidden.stamp(id)).is_none_or(|it| self.holder(id, it).is_some()) {
            return Ok(None);
        }
        let head = self.kept_version(id)?.and_then(|it| it.head);
        let size = head.as_ref().map_or(0, |it| it.size);
        hidden.forget(id);
        overrides.remove(id);
        self.state.set_hidden(&hidden);
        self.state.set_overrides(overrides);
        self.removed.push((id, head));
        self.is_changed = true;
        Ok(Some(size))
    }

    /// Whether version `id` is the key's newest version, and is a delete marker with no older version. Deleted versions that are
    /// kept for a snapshot also count as older versions.
    ///
    /// # Errors
    /// [`Missing`] if something has to be read first.
    pub fn is_lone_marker(&mut self, id: Ballot) -> Result<bool, Missing> {
        let covers_hidden = self.state.hidden().ids().any(|it| it < id);
        let is_marker = self.is_newest(id) && self.state.is_marked();
        Ok(is_marker && !covers_hidden && self.second_newest()?.is_none())
    }

    /// Returns the oldest snapshot that shows version `id`. Such a snapshot prevents the version's removal.
    ///
    /// A snapshot shows only one version of a key. So a snapshot does not count if it shows a hidden version that is newer than
    /// `id`. A *hidden* version is one that was deleted, but is kept for a snapshot.
    ///
    /// If the operation's list of snapshots is outdated, we cannot tell. Returns the latest snapshot then, to be safe.
    fn holder(&self, id: Ballot, stamp: Stamp) -> Option<Generation> {
        let snapshots = self.context.snapshots;
        let latest = self.context.latest_snapshot;
        if snapshots.last().copied() != latest {
            return latest;
        }
        let hidden = self.state.hidden();
        let all = snapshots.iter().copied();
        stamp.holder(all.filter(|it| hidden.held_by(*it) <= Some(id)))
    }

    /// The version that becomes current if the newest one is removed.
    ///
    /// # Errors
    /// [`Missing`] if something has to be read first.
    pub fn second_newest(&mut self) -> Result<Option<KeyState>, Missing> {
        // The newest version points to its predecessor. Start there if possible, which skips the tombstones of all versions that
        // were removed in between. Ignore the pointer if a version was ever inserted into the middle of the key's history,
        // because the pointer could skip that version too.
        let inserted = self.state.merges().inserted;
        let start = match self.state.predecessor().filter(|_| inserted.is_none()) {
            Some(predecessor) => predecessor.id,
            None => self.state.versions().newest.map(|newest| newest.id),
        };
        let Some(start) = start else {
            return Ok(None);
        };
        self.require([with_body(start)])?;
        if !self.is_newest(start)
            && let Some(version) = self.version(start)?
        {
            return Ok(Some(version));
        }

        // The pointer to the predecessor is missing or outdated, so find the next older version with a listing.
        let listed = self
            .context
            .listed
            .filter(|listed| start <= listed.from && listed.inserted == inserted);
        let listed = listed.ok_or(Missing::IdsBelow(start))?;
        let candidates = listed.ids.iter().copied().filter(|id| *id < start);
        self.prefetch(candidates.clone())?;
        for id in candidates {
            if let Some(version) = self.version(id)? {
                return Ok(Some(version));
            }
        }
        if listed.is_complete {
            Ok(None)
        } else {
            Err(Missing::IdsBelow(start))
        }
    }

    /// Returns what the newest version should record as its predecessor, once the older version `id` is removed.
    fn predecessor_without(&self, id: Ballot, version: &KeyState) -> Option<Predecessor> {
        let mut own = self.state.predecessor()?;
        if own.id == Some(id) {
            own.id = version.predecessor().unwrap_or(own).id;
        }
        Some(own)
    }
}
