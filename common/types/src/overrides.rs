//! How a key's state stores its [`Overrides`], and how readers combine them with the rows of older versions.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, KeyState, ObjectHead};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::overrides::Overrides;

const OVERRIDES: Extension<Overrides<ObjectHead>> = Extension::new(ExtensionTag::OVERRIDES);

#[cfg(test)]
ringfort_pins::pin!("register-overrides", extensions: [OVERRIDES]);

impl KeyState {
    /// The changes to older versions that their rows may not show yet. If an amended head is inline, its row holds the body.
    pub fn overrides(&self) -> Overrides<ObjectHead> {
        // Overrides that cannot be decoded were already rejected with the whole state.
        self.read_overrides().unwrap_or_default()
    }

    pub(crate) fn read_overrides(&self) -> Result<Overrides<ObjectHead>, DecodeError> {
        self.extensions
            .get(OVERRIDES)
            .map(Option::unwrap_or_default)
    }

    /// Records the overrides that still apply. Call it after [`KeyState::set_versions`].
    pub fn set_overrides(&mut self, mut overrides: Overrides<ObjectHead>) {
        overrides.prune(|id| self.versions().counts_row(id) || self.hides(id));
        let stored = Some(&overrides).filter(|overrides| !overrides.is_empty());
        self.extensions.set(OVERRIDES, stored);
    }

    /// Whether the row of a version counts: it is older than the newest, was not removed or hidden, and is not still being inserted.
    pub fn counts_row(&self, id: Ballot) -> bool {
        self.overrides().counts_row(&self.versions(), id)
            && self.merges().reserved != Some(id)
            && !self.hides(id)
    }

    /// Whether the row of a version must stay: it counts, or the version is hidden.
    pub fn keeps_row(&self, id: Ballot) -> bool {
        self.counts_row(id) || self.hides(id)
    }

    /// The removed versions whose rows may still exist.
    pub fn removed_versions(&self) -> Vec<Ballot> {
        let last = self.versions().removed;
        self.overrides().removed().chain(last).collect()
    }

    /// An older version as clients see it, or `None` if it does not exist. `row` must have been read after this state.
    pub fn resolve_row(&self, id: Ballot, row: Option<Self>) -> Option<Self> {
        self.resolve_kept_row(id, row.filter(|_| !self.hides(id)))
    }

    /// The same for a version that may be hidden.
    pub fn resolve_kept_row(&self, id: Ballot, row: Option<Self>) -> Option<Self> {
        let mut row = row.filter(|row| row.versions().newest.is_some() && self.keeps_row(id))?;
        if let Some(head) = self.overrides().amendment(id) {
            // A rewrite may have replaced the row's inline body since this state was read. The row is then the newer of the two.
            let is_outdated =
                head.body.is_inline() && row.head.as_ref().is_some_and(|it| it.owner != head.owner);
            if !is_outdated {
                row.head = Some(Box::new(head.clone()));
            }
        }
        Some(row)
    }
}
