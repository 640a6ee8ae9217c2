//! Pending changes to an object's older versions (docs/internals/design/versions.md).
//!
//! Each older version is stored in a row of its own, apart from the key's value. If writers changed that row directly, two
//! writers could miss each other's change.
//!
//! So a change is first recorded in the key's value, as an *override*. An override takes precedence over the row. Later, a writer
//! that has seen the override chosen applies it to the row. Only then is the override dropped.

use super::versions::Versions;
use crate::ballot::Ballot;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A pending change to an older version of an object: it is removed, or its description is replaced by a new `T`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Override<T> {
    Removed,
    Amended(T),
}

/// Pending changes to a key's older versions, at most one per version. Each change is decided, but the stored version may not
/// reflect it yet.
///
/// This list supplements [`Versions::removed`], which can hold only a single removal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Overrides<T>(Vec<(Ballot, Override<T>)>);

impl<T> Default for Overrides<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Overrides<T> {
    /// Records that a version is removed.
    pub fn remove(&mut self, id: Ballot) {
        self.forget(id);
        self.0.push((id, Override::Removed));
    }

    /// Records that version `id` is now described by `object`, whatever its stored row says.
    pub fn amend(&mut self, id: Ballot, object: T) {
        self.forget(id);
        self.0.push((id, Override::Amended(object)));
    }

    /// Drops the pending change to object version `id` from this list.
    ///
    /// The caller must apply the change to the stored version before storing the shortened list. Otherwise the change is lost.
    pub fn forget(&mut self, id: Ballot) {
        self.0.retain(|(other, _)| *other != id);
    }

    /// Drops the pending amendments that no longer have a row to be applied to. Pending removals are kept.
    ///
    /// Each version except the newest is stored in a row of its own, and `keeps_row` says whether that row is still in use. It is
    /// not if the version has become the newest, or was removed and is not kept for a snapshot.
    pub fn prune(&mut self, keeps_row: impl Fn(Ballot) -> bool) {
        self.0
            .retain(|(id, entry)| matches!(entry, Override::Removed) || keeps_row(*id));
    }

    /// Whether readers should use the stored row of version `id`: the version is older than the newest, and was not removed.
    pub fn counts_row(&self, versions: &Versions, id: Ballot) -> bool {
        versions.counts_row(id) && self.removed().all(|removed| removed != id)
    }

    /// Returns the amended object of version `id`, if any. Readers must use it instead of the version's stored row.
    pub fn amendment(&self, id: Ballot) -> Option<&T> {
        self.amended()
            .find_map(|(other, object)| (other == id).then_some(object))
    }

    /// The versions that are amended, and their objects.
    pub fn amended(&self) -> impl Iterator<Item = (Ballot, &T)> {
        self.0.iter().filter_map(|(id, entry)| match entry {
            Override::Amended(object) => Some((*id, object)),
            Override::Removed => None,
        })
    }

    /// The versions that are removed.
    pub fn removed(&self) -> impl Iterator<Item = Ballot> {
        self.0
            .iter()
            .filter_map(|(id, entry)| matches!(entry, Override::Removed).then_some(*id))
    }

    /// Returns a copy in which `describe` has converted each amended object.
    pub fn map<U>(&self, describe: impl Fn(&T) -> U) -> Overrides<U> {
        let entries = self.0.iter().map(|(id, entry)| match entry {
            Override::Amended(object) => (*id, Override::Amended(describe(object))),
            Override::Removed => (*id, Override::Removed),
        });
        Overrides(entries.collect())
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Timestamp;
    use crate::register::versions::Version;

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    fn with_newest(ms: u64) -> Versions {
        let version = Version {
            id: at(ms),
            is_null: false,
            made_ms: ms,
        };
        Versions::default().put(version).next
    }

    #[test]
    fn the_last_change_of_a_version_wins() {
        let mut overrides = Overrides::default();
        overrides.amend(at(1), "tagged");
        overrides.amend(at(1), "held");
        assert_eq!(overrides.amendment(at(1)), Some(&"held"));
        assert!(overrides.counts_row(&with_newest(9), at(1)));
        overrides.remove(at(1));
        assert_eq!(overrides.amendment(at(1)), None);
        assert!(!overrides.counts_row(&with_newest(9), at(1)));
    }

    #[test]
    fn a_promotion_ends_an_amendment_but_not_a_removal() {
        let mut overrides = Overrides::default();
        overrides.amend(at(1), "older");
        overrides.amend(at(2), "promoted");
        overrides.remove(at(3));
        overrides.prune(|id| with_newest(2).counts_row(id));
        assert!(overrides.amended().eq([(at(1), &"older")]));
        assert!(overrides.removed().eq([at(3)]));
    }
}
