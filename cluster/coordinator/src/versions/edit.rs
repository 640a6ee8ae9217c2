//! Builds the writes that remove or change existing versions of a key (docs/internals/design/versions.md). No IO.
//!
//! An edit yields the key's new value, and the rows that must be written before that value. A change to an older version is
//! called an *amendment*. It is first recorded in the key's value, and a later proposal copies it to the version's row.
//!
//! A method returns [`Missing`] if it needs a row that has not been read. The caller passes that error on with `?`. Once the row
//! has been read, the caller runs again with a fresh edit.

mod removal;

pub use removal::IfHeld;

use super::{alias_tombstones, row_key, row_of_newest, tombstone};
use crate::types::change_needs_room;
use crate::{BodyNeed, Change, FoundRow, InlineBody, RowRead, RowWrite, Seen};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::versions::Versions;
use ringfort_types::alias::Alias;
use ringfort_types::event::Event;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::rewrites::Rewrites;

/// The limit on amendments in a key's value. An amendment is a change to an older version that is not yet in that version's row.
///
/// Normally there is at most one, because each edit that adds one writes the earlier ones to their rows. Amendments pile up only
/// while the inline bodies in those rows cannot be read.
const AMENDMENTS_MAX: usize = 8;

/// What has to be read before an edit can go on.
#[derive(Debug)]
pub enum Missing {
    /// The edit needs these version rows.
    Rows(Vec<RowRead>),
    /// The edit needs a listing of the versions that are older than this id.
    IdsBelow(Ballot),
}

/// The ids of a key's next few versions older than `from`, newest first, as found by a listing.
///
/// Ordinary writes do not outdate this list, because they add only newer versions. Only inserting a version into the middle of
/// the key's history can leave a gap in the list.
pub(super) struct IdsBelow {
    /// The id of the last version that replication had inserted into the middle of the key's history when this listing was made.
    ///
    /// If the key now records a different id, another version has been inserted, and the listing is outdated.
    pub(super) inserted: Option<Ballot>,
    pub(super) from: Ballot,
    pub(super) ids: Vec<Ballot>,
    pub(super) is_complete: bool,
}

/// What an edit depends on besides the key's value and rows.
pub(super) struct EditContext<'a> {
    pub(super) key: &'a RowKey,
    pub(super) now_ms: u64,
    pub(super) bypasses_governance: bool,
    pub(super) removals_max: usize,
    pub(super) listed: Option<&'a IdsBelow>,
    pub(super) snapshots: &'a [Generation],
    pub(super) latest_snapshot: Option<Generation>,
}

/// A version that an edit amends or removes.
pub struct VersionChange {
    /// The version as it was before the edit. It is stored as the newest version of this `KeyState`.
    pub before: KeyState,
    /// The version's new metadata, or `None` if the edit removes the version.
    pub after: Option<ObjectHead>,
}

/// One proposal's changes to the versions of a key: either new metadata for one version, or some removals. The edit refuses
/// changes that an object lock or a snapshot forbids.
pub struct VersionEdit<'a> {
    context: EditContext<'a>,
    seen: Seen<'a, KeyState>,
    state: KeyState,
    body: InlineBody,
    rows: Vec<RowWrite>,
    answer: Vec<u8>,
    is_changed: bool,
    needs_room: bool,
    /// The versions that this edit removes, and their objects.
    pub(super) removed: Vec<(Ballot, Option<Box<ObjectHead>>)>,
    removed_aliases: Vec<Alias>,
    changes: Vec<VersionChange>,
}

impl<'a> VersionEdit<'a> {
    pub(super) fn new(context: EditContext<'a>, seen: Seen<'a, KeyState>) -> Self {
        Self {
            context,
            state: seen.state.cloned().unwrap_or_default(),
            seen,
            body: InlineBody::Keep,
            rows: Vec::new(),
            answer: Vec::new(),
            is_changed: false,
            needs_room: false,
            removed: Vec::new(),
            removed_aliases: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Returns what the proposal found before this edit, including the key's unchanged value.
    pub fn seen(&self) -> &Seen<'a, KeyState> {
        &self.seen
    }

    /// The key's value, with the changes so far.
    pub fn state(&self) -> &KeyState {
        &self.state
    }

    /// Returns the changes that this edit has made to versions so far, in order.
    pub fn changes(&self) -> &[VersionChange] {
        &self.changes
    }

    /// Replaces the key's unpublished change events. This takes effect only if the edit changes something else too.
    pub fn set_outbox(&mut self, events: &Vec<Event>) {
        self.state.set_outbox(events);
    }

    /// Makes sure that nothing is written.
    pub fn cancel(&mut self) {
        self.is_changed = false;
    }

    /// How many versions this edit may remove; at least one.
    pub fn removals_max(&self) -> usize {
        self.context.removals_max
    }

    /// Sets the answer that the client gets if it retries the same request.
    pub fn set_answer(&mut self, answer: Vec<u8>) {
        self.answer = answer;
    }

    /// Whether a version is the newest.
    pub fn is_newest(&self, id: Ballot) -> bool {
        self.state.versions().newest.is_some_and(|it| it.id == id)
    }

    /// Asks for the rows of several versions at once, so that they are read in one round trip.
    ///
    /// # Errors
    /// [`Missing`], with the rows that have not been read yet.
    pub fn prefetch(&self, ids: impl IntoIterator<Item = Ballot>) -> Result<(), Missing> {
        let body = BodyNeed::None;
        self.require(ids.into_iter().map(|id| RowRead { id, body }))
    }

    /// Asks for all the rows that [`Self::amend`] needs at once, so that they are read in one round trip.
    ///
    /// # Errors
    /// [`Missing`], with the rows that have not been read yet.
    pub fn prefetch_to_amend(&self, id: Ballot) -> Result<(), Missing> {
        if !self.state.keeps_row(id) {
            return Ok(());
        }
        let body = BodyNeed::None;
        let others = self.amended_except(Some(id)).into_iter();
        self.require(others.chain([RowRead { id, body }]))
    }

    /// Returns version `id`, or `None` if it does not exist. The result is a `KeyState` whose newest version is `id`.
    ///
    /// # Errors
    /// [`Missing`] if the version's row has not been read yet.
    pub fn version(&mut self, id: Ballot) -> Result<Option<KeyState>, Missing> {
        Ok(self.kept_version(id)?.filter(|_| !self.state.hides(id)))
    }

    /// Like [`Self::version`], but also finds a hidden version: one that was deleted, but is kept for a snapshot.
    ///
    /// # Errors
    /// As [`Self::version`].
    pub fn kept_version(&mut self, id: Ballot) -> Result<Option<KeyState>, Missing> {
        if self.is_newest(id) {
            return Ok(Some(self.state.clone()));
        }
        self.prefetch([id])?;
        let row = self.found(id).and_then(|row| row.state.clone());
        let version = self.state.resolve_kept_row(id, row);
        // A key has at most one *null version*, which each PUT replaces while versioning is off. Suppose that our copy of the
        // key's value says that `id` is the null version, but the row of `id` is gone. Then another writer has probably replaced
        // it since we read that value. The key would still have a null version, so "no such version" would be wrong.
        //
        // To find out, write the key's value even though it is unchanged. If there was another writer, our write fails, and we
        // retry with the new value. If our write succeeds, there really is no null version.
        self.is_changed |= version.is_none() && self.state.versions().null == Some(id);
        Ok(version)
    }

    /// Replaces the metadata of a version with `head`. If `head` describes an inline body, the version keeps its inline bytes.
    /// Does nothing if the version is gone.
    ///
    /// # Errors
    /// [`Missing`] if rows have to be read first. The inner error is the object lock that forbids the change.
    pub fn amend(&mut self, id: Ballot, head: ObjectHead) -> Result<Result<(), Held>, Missing> {
        self.prefetch_to_amend(id)?;
        let Some(before) = self.kept_version(id)? else {
            return Ok(Ok(()));
        };
        let mut after = before.clone();
        after.head = Some(Box::new(head.clone()));
        if let Err(held) = after.keep_lock(&before, self.context.now_ms) {
            return Ok(Err(held));
        }

        // Allow updates to the version's replication status even on full disks. Lifecycle rules expire an older version only
        // after it is marked as replicated. Refusing that mark would keep them from freeing space.
        let old = before.head.as_deref();
        let exempt = Some(ExtensionTag::REPLICATION_STATE);
        self.needs_room |= old.is_some_and(|old| change_needs_room(old, &head, exempt));
        let differs = after.head != before.head;
        if differs {
            let after = after.head.as_deref().cloned();
            self.changes.push(VersionChange { before, after });
        }

        if self.is_newest(id) {
            self.state = after;
        } else if differs {
            self.copy_amendments(Some(id))?;
            let mut overrides = self.state.overrides();
            overrides.amend(id, head);
            self.state.set_overrides(overrides);
            self.state.wait_until(after.not_before_ms());
        }
        self.is_changed |= differs;
        Ok(Ok(()))
    }

    /// Reserves the row `id` for a version that will be inserted into the middle of the key's history. Until then, the row does
    /// not count as a version.
    ///
    /// A key has at most one reservation, so any previously reserved row is removed.
    pub fn reserve(&mut self, id: Ballot) {
        let mut merges = self.state.merges();
        let mut overrides = self.state.overrides();
        if let Some(abandoned) = merges.reserved.replace(id).filter(|it| *it != id) {
            overrides.remove(abandoned);
        }
        self.state.set_merges(&merges);
        self.state.set_overrides(overrides);
        self.is_changed = true;
    }

    /// Replaces the key's copy cursors. They record what replication last wrote for this key to stores other than Ringfort. Does
    /// nothing if the key has no versions.
    pub fn set_copy_cursors(&mut self, encoded: Vec<u8>) {
        let tag = ExtensionTag::COPY_CURSORS;
        let has_versions = self.state.versions().newest.is_some();
        if has_versions && self.state.extensions.bytes(tag) != Some(encoded.as_slice()) {
            self.state.extensions.set_bytes(tag, Some(encoded));
            self.is_changed = true;
        }
    }

    /// Replaces or drops the copy cursors that the key has kept from before it lost its last version.
    pub fn set_former_cursors(&mut self, encoded: Option<Vec<u8>>) {
        let tag = ExtensionTag::FORMER_CURSORS;
        let has_versions = self.state.versions().newest.is_some();
        if has_versions && self.state.extensions.bytes(tag) != encoded.as_deref() {
            self.state.extensions.set_bytes(tag, encoded);
            self.is_changed = true;
        }
    }

    /// Writes the value of a key that has versions even if nothing changes. Afterwards, no write that has failed earlier can still be
    /// chosen. Full disks refuse to store an inline body again.
    pub fn rewrite(&mut self) {
        self.is_changed |= self.state.versions().newest.is_some();
        self.needs_room |= self
            .state
            .head
            .as_ref()
            .is_some_and(|it| it.inline_len() > 0);
    }

    /// Moves pending changes out of the key's value. Returns whether any change could be moved.
    ///
    /// When an older version is changed or removed, that is first recorded only in the key's value. This function applies those
    /// changes to the versions' own rows.
    pub(super) fn tidy(&mut self) -> Result<bool, Missing> {
        // If the key has a current version, refuse this write up front when the disks are full. The write carries that version's
        // inline body, and very full disks accept a body only as part of a removal. If we sent the write anyway, only the disks
        // with room would accept it, and they may be a minority.
        self.needs_room = self.state.versions().newest.is_some();
        self.is_changed = !self.state.removed_versions().is_empty();
        self.copy_amendments(None)?;
        Ok(self.is_changed)
    }

    /// Brings the row of version `id` up to date. To do so, applies all pending changes in the key's value to their versions'
    /// rows, even on full disks. The edit must change nothing else.
    ///
    /// If `id` is the newest version, it needs no row. But it may have a leftover row, for example from before a newer version
    /// was removed. We overwrite that row with the version's current state. A tombstone would be wrong: a reader that read the
    /// key before that removal still looks for the version in this row.
    pub(crate) fn refresh_row(&mut self, id: Ballot) -> Result<(), Missing> {
        self.copy_if_newest(id);
        self.is_changed = true;
        self.copy_amendments(None)
    }

    fn copy_if_newest(&mut self, id: Ballot) {
        if let Some(newest) = self.state.versions().newest.filter(|it| it.id == id) {
            self.rows.push(row_of_newest(
                self.context.key,
                &self.state,
                newest,
                self.seen.generation,
            ));
        }
    }

    /// Replaces the inline body of the newest version, to match its changed metadata.
    pub(crate) fn set_inline_body(&mut self, body: Bytes) {
        self.body = InlineBody::New(body);
    }

    pub(crate) fn set_rewrites(&mut self, rewrites: &Rewrites) {
        self.state.set_rewrites(rewrites);
        self.is_changed = true;
    }

    /// Returns the write to propose, or `None` if nothing has changed.
    ///
    /// If earlier proposals have removed versions, the write also replaces those versions' rows with tombstones.
    pub(super) fn finish<R>(mut self) -> Option<Change<KeyState, R>> {
        if !self.is_changed {
            return None;
        }

        let earlier = self.seen.state.map(KeyState::removed_versions);
        let earlier = earlier.unwrap_or_default();
        let versions = self.state.versions();
        let mut overrides = self.state.overrides();
        for id in &earlier {
            self.rows.push(tombstone(self.context.key, *id));
            overrides.forget(*id);
        }
        self.state.set_versions(Versions {
            removed: versions.removed.filter(|id| !earlier.contains(id)),
            ..versions
        });
        self.state.set_overrides(overrides);
        self.rows
            .extend(alias_tombstones(self.context.key, &self.state));
        self.state.set_removed_aliases(self.removed_aliases);

        Some(Change::WriteBehind {
            rows: self.rows,
            needs_room: self.needs_room,
            then: Box::new(Change::Write {
                state: self.state,
                body: self.body,
                answer: self.answer,
            }),
        })
    }

    /// Returns a read request for the row of each amended version other than `except`. A version is *amended* if the key's value
    /// holds a pending change to it.
    fn amended_except(&self, except: Option<Ballot>) -> Vec<RowRead> {
        let overrides = self.seen.state.map(KeyState::overrides).unwrap_or_default();
        let ids = overrides.amended().map(|(id, _)| id);
        let ids: Vec<_> = ids.filter(|id| Some(*id) != except).collect();
        let body = match except.is_some() && ids.len() >= AMENDMENTS_MAX {
            true => BodyNeed::Required,
            false => BodyNeed::IfIntact,
        };
        ids.into_iter().map(|id| RowRead { id, body }).collect()
    }

    /// Moves amendments from the key's value to their versions' rows. An *amendment* is a pending change to an older version.
    ///
    /// An amendment stays pending if its version's inline body cannot be read. A row is always written as a whole, so writing it
    /// now would erase that body for good, although an offline replica may still have it.
    fn copy_amendments(&mut self, except: Option<Ballot>) -> Result<(), Missing> {
        for read @ RowRead { id, .. } in self.amended_except(except) {
            self.require([read])?;
            if let Some(version) = self.kept_version(id)? {
                if self.body_of(id, &version).is_err() {
                    continue;
                }
                self.write_row(id, &version)?;
            }
            let mut overrides = self.state.overrides();
            overrides.forget(id);
            self.state.set_overrides(overrides);
            self.is_changed = true;
        }
        Ok(())
    }

    fn write_row(&mut self, id: Ballot, version: &KeyState) -> Result<(), Missing> {
        self.rows.push(RowWrite {
            row: row_key(self.context.key, id),
            state: version.encode(),
            body: InlineBody::New(self.body_of(id, version)?),
        });
        self.is_changed = true;
        Ok(())
    }

    fn body_of(&self, id: Ballot, version: &KeyState) -> Result<Bytes, Missing> {
        // Return no bytes if the version's body is not inline. The version's row may still contain inline bytes, but they are
        // outdated: a pending change has moved the body elsewhere.
        if version.head.as_ref().is_some_and(|it| !it.body.is_inline()) {
            return Ok(Bytes::new());
        }
        let body = self.found(id).and_then(|row| row.body.clone());
        body.ok_or_else(|| Missing::Rows(vec![with_body(id)]))
    }

    fn require(&self, reads: impl IntoIterator<Item = RowRead>) -> Result<(), Missing> {
        let is_missing = |read: &RowRead| {
            let lacks_body = |row: &FoundRow| row.body.is_none() && row.asked < read.body;
            self.found(read.id).is_none_or(lacks_body) && self.state.keeps_row(read.id)
        };
        let missing: Vec<_> = reads.into_iter().filter(is_missing).collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(Missing::Rows(missing))
        }
    }

    /// Returns the result of the latest read of version `id`'s row, if it has been read.
    fn found(&self, id: Ballot) -> Option<&'a FoundRow> {
        self.seen.rows.iter().rfind(|row| row.id == id)
    }
}

fn with_body(id: Ballot) -> RowRead {
    RowRead {
        id,
        body: BodyNeed::Required,
    }
}
