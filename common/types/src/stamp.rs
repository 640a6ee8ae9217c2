//! How a state stores the [`Stamp`] of the version that it holds, and the [`Hidden`] versions of its key.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, KeyState};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::{Hidden, Stamp};

const STAMP: Extension<Stamp> = Extension::new(ExtensionTag::VERSION_STAMP);
pub(crate) const HIDDEN: Extension<Hidden> = Extension::new(ExtensionTag::HIDDEN_VERSIONS);
/// Marks a key whose hidden versions count towards no quota. It ends with the last of them.
pub const UNCHARGED: Extension<()> = Extension::new(ExtensionTag::HIDDEN_UNCHARGED);

#[cfg(test)]
ringfort_pins::pin!("register-stamp", extensions: [STAMP, HIDDEN, UNCHARGED]);

impl KeyState {
    /// The stamp of this state's version. Only in a version's row does `until` mean anything.
    pub fn stamp(&self) -> Stamp {
        // A stamp that cannot be decoded was already rejected with the whole state.
        self.read_stamp().ok().flatten().unwrap_or_default()
    }

    pub(crate) fn read_stamp(&self) -> Result<Option<Stamp>, DecodeError> {
        self.extensions.get(STAMP)
    }

    /// Records the stamp. Call it whenever the state gets another version.
    pub fn set_stamp(&mut self, stamp: Stamp) {
        let stored = Some(&stamp).filter(|it| **it != Stamp::default());
        self.extensions.set(STAMP, stored);
    }

    /// The versions that only snapshots show.
    pub fn hidden(&self) -> Hidden {
        let stored = self.extensions.get(HIDDEN);
        stored.ok().flatten().unwrap_or_default()
    }

    /// Whether a version is among them.
    pub fn hides(&self, id: Ballot) -> bool {
        self.hidden().stamp(id).is_some()
    }

    /// Records them. Call it before [`KeyState::set_overrides`].
    pub fn set_hidden(&mut self, hidden: &Hidden) {
        let stored = Some(hidden).filter(|it| !it.is_empty());
        self.extensions.set(HIDDEN, stored);
        if hidden.is_empty() {
            self.extensions.set(UNCHARGED, None);
        }
    }

    /// Whether this value of a key has lost the newest or a hidden version of `before`, although `snapshot` shows it.
    pub fn drops_from(&self, snapshot: Generation, before: &Self) -> bool {
        let newest = before.versions().newest;
        let held = newest.filter(|_| before.stamp().precedes(snapshot));
        let hidden = self.hidden().held_by(snapshot);
        let is_dropped = held.is_some_and(|held| {
            let (versions, id) = (self.versions(), Some(held.id));
            let is_newest = versions.newest.map(|it| it.id) == id;
            let was_alone = versions.newest.is_none() && versions.removed == id;
            let is_needless = hidden >= id || (before.is_marked() && was_alone);
            !is_newest && !self.counts_row(held.id) && !is_needless
        });
        is_dropped || hidden < before.hidden().held_by(snapshot)
    }
}
