//! Removes or hides a version, as its lock and the snapshots allow, and finds the one that takes its place. Pure.

use super::{Missing, VersionChange, VersionEdit, with_body};
use crate::InlineBody;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::stamp::Stamp;
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks::lock;
use ringfort_types::manifest::KeyState;
use ringfort_types::versions::Predecessor;

/// What a removal does with a version that a snapshot holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfHeld {
    /// Nothing.
    Refuse,
    /// The version leaves the key, and its row stays. It needs feature level 5, and the edit must not have promoted the version.
    Hide,
    /// Removes a delete marker that covers nothing: no snapshot shows the key either way.
    DropLoneMarker,
}

impl VersionEdit<'_> {
    /// Removes a version, unless it is gone. If it is the newest, the one before it takes its place.
    ///
    /// # Errors
    /// What has not been read. The inner error is the lock or snapshot that forbids the removal.
    pub fn remove(&mut self, id: Ballot) -> Result<Result<(), Held>, Missing> {
        self.remove_or(id, IfHeld::Refuse)
    }

    /// As [`Self::remove`], but a snapshot need not forbid it. A lock always does.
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
        self.state.record_removal(&version, self.context.now_ms);
        let (versions, mut overrides) = (self.state.versions(), self.state.overrides());
        let mut merges = self.state.merges();
        let (promoted, predecessor) = if self.is_newest(id) {
            let next = self.second_newest()?.unwrap_or_default();
            if let (Some(_), Some(replica)) = (version.origin(), version.original_id()) {
                merges.withdraw(replica);
            }
            let (promoted, predecessor) = (next.versions().newest, next.predecessor());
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
            // Any extension would keep the tombstone from being collected.
            if let Some(reserved) = std::mem::take(&mut merges).reserved {
                overrides.remove(reserved);
            }
            let extensions = &mut self.state.extensions;
            extensions.set_bytes(ExtensionTag::COPY_CURSORS, None);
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

    fn hide(&mut self, id: Ballot, stamp: Stamp, now: Generation) {
        self.copy_if_newest(id);
        let mut hidden = self.state.hidden();
        hidden.add(id, stamp, now);
        self.state.set_hidden(&hidden);
    }

    /// Removes a hidden version, unless a snapshot holds it. That is no event. Returns its size if it did.
    ///
    /// # Errors
    /// Its row, if that has not been read.
    pub fn free(&mut self, id: Ballot) -> Result<Option<u64>, Missing> {
        let (mut hidden, mut overrides) = (self.state.hidden(), self.state.overrides());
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

    /// Whether a version is the newest, and a delete marker with no row below it, hidden or not.
    ///
    /// # Errors
    /// What has not been read.
    pub fn is_lone_marker(&mut self, id: Ballot) -> Result<bool, Missing> {
        let covers_hidden = self.state.hidden().ids().any(|it| it < id);
        let is_marker = self.is_newest(id) && self.state.is_marked();
        Ok(is_marker && !covers_hidden && self.second_newest()?.is_none())
    }

    /// The oldest snapshot that holds a version, and no hidden one above it.
    fn holder(&self, id: Ballot, stamp: Stamp) -> Option<Generation> {
        let (snapshots, latest) = (self.context.snapshots, self.context.latest_snapshot);
        if snapshots.last().copied() != latest {
            return latest;
        }
        let (hidden, all) = (self.state.hidden(), snapshots.iter().copied());
        stamp.holder(all.filter(|it| hidden.held_by(*it) <= Some(id)))
    }

    /// The version that becomes current if the newest one is removed.
    ///
    /// # Errors
    /// What has not been read.
    pub fn second_newest(&mut self) -> Result<Option<KeyState>, Missing> {
        // Starting at the predecessor skips the tombstones of all versions that were removed in between.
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

    /// The newest version's predecessor once an older version is removed.
    fn predecessor_without(&self, id: Ballot, version: &KeyState) -> Option<Predecessor> {
        let mut own = self.state.predecessor()?;
        if own.id == Some(id) {
            own.id = version.predecessor().unwrap_or(own).id;
        }
        Some(own)
    }
}
