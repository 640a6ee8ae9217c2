//! What a key remembers of the versions that it has lost, so that nobody takes its remaining history for the whole
//! (docs/internals/design/versions.md).

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::KeyState;
use crate::versions::Predecessor;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::versions::Version;
use serde::{Deserialize, Serialize};

/// It keeps no tombstone from being collected.
pub(crate) const HISTORY_GAPS_TAG: ExtensionTag = ExtensionTag::optional(120);
const HISTORY_GAPS: Extension<HistoryGaps> = Extension::new(HISTORY_GAPS_TAG);

#[cfg(test)]
ringfort_pins::pin!("history-gaps", extensions: [HISTORY_GAPS]);

/// More gaps than this are merged, so that a removal still fits into a state that a full disk accepts.
const GAPS_MAX: usize = 4;

/// Versions that were removed for good, or overwritten.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Gap {
    /// Their ids are above this one.
    below: Option<Ballot>,
    /// Their highest id.
    newest: Ballot,
    /// None of them existed before this time.
    from_ms: u64,
    /// None of them existed after this time.
    until_ms: u64,
}

impl Gap {
    /// A version of which only the id is known.
    fn undated(newest: Ballot, until_ms: u64) -> Self {
        Self {
            below: None,
            newest,
            from_ms: 0,
            until_ms,
        }
    }

    fn merge(&mut self, other: Self) {
        self.below = self.below.min(other.below);
        self.newest = self.newest.max(other.newest);
        self.from_ms = self.from_ms.min(other.from_ms);
        self.until_ms = self.until_ms.max(other.until_ms);
    }
}

/// The gaps in one key's history. They may cover more than was lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryGaps {
    /// A version with an earlier date may have lost its predecessor unnoticed: before removals were recorded, or in another store.
    recorded_from_ms: u64,
    /// Ordered by `newest`.
    gaps: Vec<Gap>,
}

impl HistoryGaps {
    /// Whether a lost version may have been current at a time. `survivor` is the newest remaining version of that time.
    pub fn may_hide(&self, survivor: Option<Ballot>, at_ms: u64) -> bool {
        self.gaps
            .iter()
            .any(|gap| Some(gap.newest) > survivor && (gap.from_ms..=gap.until_ms).contains(&at_ms))
    }

    /// Whether a version's predecessor record shows a loss that [`Self::may_hide`] does not know. That version is the first after
    /// `survivor`, and was made after `at_ms`.
    pub fn omits(&self, predecessor: Predecessor, survivor: Option<Ballot>, at_ms: u64) -> bool {
        let is_known = |id| {
            self.gaps
                .iter()
                .any(|gap| gap.below < id && id <= Some(gap.newest))
        };
        let has_overwritten_null = predecessor.replaced_ms <= at_ms;
        has_overwritten_null || (predecessor.id > survivor && !is_known(predecessor.id))
    }

    /// Whether losses were being recorded when a version with this date was made.
    pub fn was_recording(&self, made_ms: u64) -> bool {
        made_ms >= self.recorded_from_ms
    }

    fn add(&mut self, gap: Gap) {
        self.gaps.push(gap);
        self.gaps.sort_by_key(|gap| gap.newest);
        // No version lies between these, so merging them loses nothing.
        self.gaps.dedup_by(|upper, lower| {
            let touches = upper.below == Some(lower.newest);
            if touches {
                lower.merge(*upper);
            }
            touches
        });
        let distance = |upper: &usize| {
            self.gaps[*upper]
                .from_ms
                .abs_diff(self.gaps[upper - 1].from_ms)
        };
        if self.gaps.len() > GAPS_MAX
            && let Some(upper) = (1..self.gaps.len()).min_by_key(distance)
        {
            let merged = self.gaps.remove(upper);
            self.gaps[upper - 1].merge(merged);
        }
    }
}

impl KeyState {
    /// What the key knows of the versions that it has lost.
    pub fn history_gaps(&self) -> HistoryGaps {
        self.gaps_or_begin(u64::MAX)
    }

    /// Records that the newest version of `removed` leaves this key. Call it before the key's versions change.
    pub fn record_removal(&mut self, removed: &Self, now_ms: u64) {
        let Some((version, newest)) = removed.versions().newest.zip(self.versions().newest) else {
            return;
        };
        let until_ms = now_ms.max(newest.made_ms);
        let mut gaps = self.gaps_or_begin(until_ms.saturating_add(1));
        gaps.add(match removed.predecessor() {
            Some(predecessor) => Gap {
                below: predecessor.id,
                newest: version.id,
                from_ms: predecessor.replaced_ms.min(version.made_ms),
                until_ms,
            },
            None => Gap::undated(version.id, until_ms),
        });
        self.extensions.set(HISTORY_GAPS, Some(&gaps));
    }

    /// Records that `version` is written over `before`, which loses its null version if the new one is null.
    pub fn record_write(&mut self, before: &Self, version: Version) {
        let mut gaps = self.gaps_or_begin(version.made_ms);
        let versions = before.versions();
        // Then the new version's predecessor record tells since when null versions have been overwritten.
        let is_inherited =
            versions.newest.is_some_and(|it| it.is_null) && before.predecessor().is_some();
        if let Some(null) = versions.null_version()
            && version.is_null
            && !is_inherited
        {
            gaps.add(Gap::undated(null, version.made_ms));
        }
        self.extensions.set(HISTORY_GAPS, Some(&gaps));
    }

    /// Records that a version comes from another store, which may have lost the one before it.
    pub fn record_arrival(&mut self, version: Version) {
        let mut gaps = self.gaps_or_begin(0);
        gaps.recorded_from_ms = gaps.recorded_from_ms.max(version.made_ms.saturating_add(1));
        self.extensions.set(HISTORY_GAPS, Some(&gaps));
    }

    /// A record that cannot be decoded may have named any older version.
    fn gaps_or_begin(&self, recorded_from_ms: u64) -> HistoryGaps {
        let gaps = match self.extensions.get(HISTORY_GAPS) {
            Ok(Some(recorded)) => return recorded,
            Ok(None) => Vec::new(),
            Err(_) => {
                let newest = self.versions().newest.map(|it| it.id);
                let newest = newest.unwrap_or(Ballot::last_at(Timestamp::MAX));
                vec![Gap::undated(newest, u64::MAX)]
            }
        };
        HistoryGaps {
            recorded_from_ms,
            gaps,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::Incarnation;
    use ringfort_ring::register::versions::Versions;

    fn at(ms: u64) -> Ballot {
        Ballot {
            time: Timestamp::from_ms(ms),
            incarnation: Incarnation([7; 16]),
        }
    }

    /// A delete marker that was made at `ms`, over the one that was made at `below_ms`.
    fn marker(ms: u64, below_ms: Option<u64>) -> KeyState {
        let mut state = KeyState::default();
        state.set_versions(Versions {
            newest: Some(Version {
                id: at(ms),
                is_null: false,
                made_ms: ms,
            }),
            ..Versions::default()
        });
        state.set_predecessor(Some(Predecessor {
            id: below_ms.map(at),
            replaced_ms: ms,
        }));
        state
    }

    /// Nine versions, ten milliseconds apart; every subset of the older ones is removed, from either end.
    #[test]
    fn no_lost_version_is_forgotten_and_few_gaps_are_exact() {
        for (lost, is_reversed) in (0..256_u64).flat_map(|lost| [(lost, false), (lost, true)]) {
            let is_lost = |number: u64| (lost << 1) & (1 << number) != 0;
            let mut order: Vec<u64> = (1..9).filter(|it| is_lost(*it)).collect();
            if is_reversed {
                order.reverse();
            }
            let mut key = marker(90, Some(80));
            for number in order {
                let below_ms = (number > 1).then(|| number * 10 - 10);
                key.record_removal(&marker(number * 10, below_ms), 100);
            }
            let gaps = key.history_gaps();
            assert!(gaps.gaps.len() <= GAPS_MAX);
            for number in 0..10 {
                let survivor = (1..=number).rfind(|it| !is_lost(*it));
                let is_hidden = gaps.may_hide(survivor.map(|it| at(it * 10)), number * 10 + 5);
                assert_eq!(is_hidden, is_lost(number), "{lost:b} at {number}");
            }
        }
    }

    #[test]
    fn many_gaps_are_merged_with_their_nearest_neighbours() {
        let mut key = marker(9_000, None);
        let lost = [10, 5_000, 5_010, 5_020, 5_030, 5_040, 5_050];
        for ms in lost {
            key.record_removal(&marker(ms, Some(ms - 5)), 9_500);
        }
        let gaps = key.history_gaps();
        assert_eq!(gaps.gaps.len(), GAPS_MAX);
        assert!(lost.iter().all(|ms| gaps.may_hide(Some(at(ms - 5)), *ms)));
        assert!(!gaps.may_hide(Some(at(1_000)), 2_000));
    }

    #[test]
    fn a_removal_by_an_older_release_shows_in_the_predecessor() {
        let mut key = marker(30, Some(20));
        let predecessor = key.predecessor().expect("it was set");
        assert!(!key.history_gaps().was_recording(30));
        assert!(key.history_gaps().omits(predecessor, Some(at(10)), 15));
        assert!(!key.history_gaps().omits(predecessor, Some(at(20)), 25));
        key.record_removal(&marker(20, Some(10)), 40);
        assert!(!key.history_gaps().omits(predecessor, Some(at(10)), 15));
    }

    #[test]
    fn a_damaged_record_vouches_for_no_older_version() {
        let mut key = marker(30, Some(20));
        key.extensions.set_bytes(HISTORY_GAPS_TAG, Some(vec![0x80]));
        assert!(key.history_gaps().may_hide(Some(at(20)), 25));
    }

    #[test]
    fn the_record_keeps_its_bytes_and_no_tombstone() {
        let mut key = marker(20, Some(10));
        key.record_removal(&key.clone(), 30);
        key.set_versions(Versions::default());
        let id = |ms| crate::extensions::encode(&at(ms));
        let bytes = [vec![31, 1, 1], id(10), id(20), vec![20, 30]].concat();
        assert_eq!(*key.extensions, [(0x78, bytes)]);
        assert!(key.is_collectable(0));
    }
}
