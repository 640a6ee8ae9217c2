//! The S3 versions of one key: how they are stored, and what each change must write.
//!
//! The key's register holds the newest version. Every older version has a *row*: a register of its own, at an address derived
//! from its id. Every change that a client can see is a single proposal on the key's register. These rules keep the rows
//! consistent with it:
//!
//! - before a proposal supersedes the newest version, that version is written to its row. The writer has seen it chosen, so a row
//!   never holds a version that never existed;
//! - a removal records the version's id in the register. Its row may still exist, but is ignored. Before the next change the row
//!   becomes a tombstone; only then does the register forget the id;
//! - rows are written at the ballot of the proposal that they belong to. So a delayed write cannot undo a newer one. Either the
//!   row has a higher ballot, or it was dropped and the replica refuses all ballots that old.
//!
//! A failed proposal leaves only redundant rows behind: a copy of the newest version, or a tombstone for a version that was
//! already removed.

use crate::ballot::Ballot;
use serde::{Deserialize, Serialize};

/// One version of a key, an object or a delete marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Version {
    /// The ballot of the proposal that created the version, so ids order versions by age.
    pub id: Ballot,
    /// Whether this is S3's "null" version, which is written while versioning is off or suspended. A key has at most one.
    pub is_null: bool,
    /// Creation time in milliseconds since 1970, for display and for age-based rules. The time in `id` is a ballot's time, which
    /// may be ahead of every clock.
    pub made_ms: u64,
}

/// What a key's register records about its versions. If this is empty, the register may be dropped. Invariants:
///
/// - `null` is set only if `newest` is not itself the null version.
/// - No existing version has a higher id than `newest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Versions {
    /// The newest version, which the key's register itself holds.
    pub newest: Option<Version>,
    /// The id of the key's "null" version, or `None` if that is the newest version or does not exist. S3 gives this name to a
    /// version written while versioning was off or suspended.
    ///
    /// The id can be stale: the version may have been removed since.
    pub null: Option<Ballot>,
    /// The id of the most recently removed version. Its stored row may not have been deleted yet, and readers must ignore it.
    pub removed: Option<Ballot>,
}

/// A change of a key's versions, and what has to be written before it is proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    /// What the register records afterwards.
    pub next: Versions,
    /// The id of the version that was the newest until this change, if that version is to be kept.
    ///
    /// Each older version is stored in a row of its own. The caller must write this version's row before proposing the change.
    pub keeps: Option<Ballot>,
    /// The id of a version that an earlier change removed, but that may still be stored.
    ///
    /// `next` no longer records that removal. So the caller must overwrite the stored version with a tombstone before proposing
    /// this change.
    pub drops: Option<Ballot>,
}

impl Versions {
    /// Returns the change that adds `version` as the newest. A key has at most one "null" version, so a new null version removes
    /// the previous one.
    pub fn put(&self, version: Version) -> Change {
        let keeps = self
            .newest
            .filter(|newest| !(newest.is_null && version.is_null));
        let older_null = match self.newest {
            Some(newest) if newest.is_null => Some(newest.id),
            _ => self.null,
        };
        let (null, removed) = if version.is_null {
            (None, older_null)
        } else {
            (older_null, None)
        };
        Change {
            next: Self {
                newest: Some(version),
                null,
                removed,
            },
            keeps: keeps.map(|newest| newest.id),
            drops: self.removed,
        }
    }

    /// Returns the change that removes version `id`. If that is the newest version, `before` must be the second newest, which
    /// takes its place.
    pub fn remove(&self, id: Ballot, before: Option<Version>) -> Change {
        let newest = match self.newest {
            Some(newest) if newest.id == id => before,
            newest => newest,
        };
        let is_named = |null: &Ballot| *null != id && newest.is_some_and(|newest| !newest.is_null);
        Change {
            next: Self {
                newest,
                null: self.null.filter(is_named),
                removed: Some(id),
            },
            keeps: None,
            drops: self.removed.filter(|removed| *removed != id),
        }
    }

    /// Returns the change that finishes removing the version in `self.removed`, and clears that field.
    ///
    /// If that was the key's last version, the key's register is then empty and can be dropped.
    pub fn tidy(&self) -> Change {
        Change {
            next: Self {
                removed: None,
                ..*self
            },
            keeps: None,
            drops: self.removed,
        }
    }

    /// Whether readers should use the stored row of version `id`: the version is older than the newest, and was not removed.
    pub fn counts_row(&self, id: Ballot) -> bool {
        self.newest.is_some_and(|newest| id < newest.id) && self.removed != Some(id)
    }

    /// Which version is the null version, if there is one.
    pub fn null_version(&self) -> Option<Ballot> {
        match self.newest {
            Some(newest) if newest.is_null => Some(newest.id),
            _ => self.null,
        }
    }

    /// Whether no version and no removal is recorded.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Timestamp;

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    fn version(ms: u64) -> Version {
        Version {
            id: at(ms),
            is_null: false,
            made_ms: ms,
        }
    }

    fn null(ms: u64) -> Version {
        Version {
            id: at(ms),
            is_null: true,
            made_ms: ms,
        }
    }

    #[test]
    fn what_comes_before_a_new_version_goes_to_its_row() {
        let first = Versions::default().put(version(1));
        assert_eq!((first.keeps, first.drops), (None, None));
        let second = first.next.put(version(2));
        assert_eq!((second.keeps, second.drops), (Some(at(1)), None));
        assert!(second.next.counts_row(at(1)));
        assert!(!second.next.counts_row(at(2)));
        assert_eq!(second.next.null_version(), None);
    }

    #[test]
    fn a_key_has_one_null_version_wherever_it_is() {
        let old = Versions::default().put(null(1)).next;
        let behind = old.put(version(2));
        assert_eq!(behind.keeps, Some(at(1)));
        assert_eq!(behind.next.null_version(), Some(at(1)));
        // A second null version removes the first one. The first one is still stored, so its id is recorded in `removed`.
        let again = behind.next.put(null(3));
        assert_eq!((again.keeps, again.drops), (Some(at(2)), None));
        assert_eq!(again.next.null_version(), Some(at(3)));
        assert!(!again.next.counts_row(at(1)));
        assert!(again.next.counts_row(at(2)));
        // A new null version replaces the newest version, which is also null. The replaced version is not saved as an older
        // version. Its id is still recorded as removed, in case an earlier attempt saved it.
        let over = again.next.put(null(4));
        assert_eq!((over.keeps, over.drops), (None, Some(at(1))));
        assert_eq!(over.next.removed, Some(at(3)));
    }

    #[test]
    fn a_removed_version_is_named_until_its_row_is_a_tombstone() {
        let three = Versions::default()
            .put(version(1))
            .next
            .put(version(2))
            .next
            .put(version(3))
            .next;
        let without = three.remove(at(1), None);
        assert_eq!(without.next.newest, Some(version(3)));
        assert!(!without.next.counts_row(at(1)));
        let promoted = without.next.remove(at(3), Some(version(2)));
        assert_eq!(promoted.drops, Some(at(1)));
        assert_eq!(promoted.next.newest, Some(version(2)));
        // Version 2 has become the newest, so it is read from the key's register, and its separate row is ignored.
        assert!(!promoted.next.counts_row(at(2)));
        assert!(!promoted.next.counts_row(at(3)));
        let none = promoted.next.remove(at(2), None);
        assert!(!none.next.is_empty());
        let tidied = none.next.tidy();
        assert_eq!(tidied.drops, Some(at(2)));
        assert!(tidied.next.is_empty());
    }

    #[test]
    fn an_older_null_version_is_known_until_it_is_removed_or_the_newest() {
        let behind = Versions::default().put(null(1)).next.put(version(2)).next;
        assert_eq!(behind.remove(at(1), None).next.null_version(), None);
        let promoted = behind.remove(at(2), Some(null(1))).next;
        assert_eq!(
            (promoted.null, promoted.null_version()),
            (None, Some(at(1)))
        );
        let gone = behind.remove(at(2), None).next;
        assert_eq!(gone.null, None);
    }

    #[test]
    fn to_remove_again_what_was_removed_last_drops_nothing() {
        let two = Versions::default()
            .put(version(1))
            .next
            .put(version(2))
            .next;
        let once = two.remove(at(1), None).next;
        let twice = once.remove(at(1), None);
        assert_eq!((twice.next, twice.drops), (once, None));
    }
}
