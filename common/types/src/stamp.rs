//! How a state stores the [`Stamp`] of the version that it holds.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, KeyState};
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::Stamp;

const STAMP: Extension<Stamp> = Extension::new(ExtensionTag::VERSION_STAMP);

#[cfg(test)]
ringfort_pins::pin!("register-stamp", extensions: [STAMP]);

impl KeyState {
    /// The stamp of this state's version. Only in a version's row does `until` mean anything.
    #[must_use]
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

    /// Whether this value of a key has lost the newest version of `before`, although `snapshot` shows it.
    #[must_use]
    pub fn drops_from(&self, snapshot: Generation, before: &Self) -> bool {
        let newest = before.versions().newest;
        let held = newest.filter(|_| before.stamp().precedes(snapshot));
        held.is_some_and(|held| {
            let is_newest = self.versions().newest.is_some_and(|it| it.id == held.id);
            !is_newest && !self.counts_row(held.id)
        })
    }
}
