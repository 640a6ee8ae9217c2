//! What a listing says of a key's versions.
//!
//! It is encoded as plain [`Versions`], unless it has overrides, an original id or a stamp. Those use further discriminants of the
//! first field's `Option`.

use super::summary::{self, ObjectSummary};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::overrides::Overrides;
use ringfort_ring::register::stamp::{Hidden, Stamp};
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::manifest::{BodyOwner, KeyState};
use serde::{Deserialize, Serialize};

/// What decides how the rows of a key are listed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Sent", into = "Sent")]
pub struct VersionsSummary {
    /// What the key records about its versions.
    pub versions: Versions,
    /// The changes that their rows may not show yet.
    pub overrides: Overrides<AmendedSummary>,
    /// The id that the newest version had in another store.
    pub original_id: Option<String>,
    /// The stamp of the newest version.
    pub stamp: Stamp,
    /// The versions that only snapshots show.
    pub hidden: Hidden,
}

/// The fields of a row's listing entry that an amendment replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AmendedSummary {
    /// The object.
    #[serde(with = "summary::object")]
    pub object: Option<ObjectSummary>,
    /// Who owns its chunks.
    pub owner: BodyOwner,
}

impl VersionsSummary {
    /// An upper bound on the encoded size of the overrides, the original id and the stamp.
    pub(super) fn extra_bytes_at_most(&self) -> usize {
        /// An id, an owner, tags and numbers, at their longest.
        const ENTRY: usize = 96;
        let objects = self.overrides.amended().flat_map(|(_, it)| &it.object);
        let amended: usize = objects.map(|it| ENTRY + it.bytes_at_most()).sum();
        let id = self.original_id.as_ref().map_or(0, |id| 8 + id.len());
        let stamps = usize::from(self.stamp != Stamp::default()) + self.hidden.ids().count();
        id + amended + ENTRY * (self.overrides.removed().count() + stamps)
    }
}

impl From<&KeyState> for VersionsSummary {
    fn from(state: &KeyState) -> Self {
        let mut overrides = state.overrides().map(|head| AmendedSummary {
            object: Some(head.into()),
            owner: head.owner,
        });
        // To a listing, a row that does not count yet is like one that no longer does.
        if let Some(reserved) = state.merges().reserved {
            overrides.remove(reserved);
        }
        Self {
            versions: state.versions(),
            original_id: state.original_id().map(str::to_owned),
            stamp: state.stamp(),
            hidden: state.hidden(),
            overrides,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Sent {
    newest: Newest,
    null: Option<Ballot>,
    removed: Option<Ballot>,
}

#[derive(Serialize, Deserialize)]
enum Newest {
    None,
    Some(Version),
    WithOverrides(Option<Version>, Overrides<AmendedSummary>),
    WithOriginalId(Option<Version>, Overrides<AmendedSummary>, String),
    WithStamp(
        Option<Version>,
        Overrides<AmendedSummary>,
        Option<String>,
        Stamp,
    ),
    WithHidden(
        Option<Version>,
        Overrides<AmendedSummary>,
        Option<String>,
        (Stamp, Hidden),
    ),
}

impl From<VersionsSummary> for Sent {
    fn from(summary: VersionsSummary) -> Self {
        let Versions {
            newest,
            null,
            removed,
        } = summary.versions;
        let newest = if !summary.hidden.is_empty() {
            let stamps = (summary.stamp, summary.hidden);
            Newest::WithHidden(newest, summary.overrides, summary.original_id, stamps)
        } else if summary.stamp != Stamp::default() {
            Newest::WithStamp(
                newest,
                summary.overrides,
                summary.original_id,
                summary.stamp,
            )
        } else if let Some(id) = summary.original_id {
            Newest::WithOriginalId(newest, summary.overrides, id)
        } else if summary.overrides.is_empty() {
            newest.map_or(Newest::None, Newest::Some)
        } else {
            Newest::WithOverrides(newest, summary.overrides)
        };
        Self {
            newest,
            null,
            removed,
        }
    }
}

impl From<Sent> for VersionsSummary {
    fn from(sent: Sent) -> Self {
        let (mut stamp, mut hidden) = (Stamp::default(), Hidden::default());
        let (newest, overrides, original_id) = match sent.newest {
            Newest::None => (None, Overrides::default(), None),
            Newest::Some(newest) => (Some(newest), Overrides::default(), None),
            Newest::WithOverrides(newest, overrides) => (newest, overrides, None),
            Newest::WithOriginalId(newest, overrides, id) => (newest, overrides, Some(id)),
            Newest::WithStamp(newest, overrides, id, sent) => {
                stamp = sent;
                (newest, overrides, id)
            }
            Newest::WithHidden(newest, overrides, id, stamps) => {
                (stamp, hidden) = stamps;
                (newest, overrides, id)
            }
        };
        let versions = Versions {
            newest,
            null: sent.null,
            removed: sent.removed,
        };
        Self {
            versions,
            overrides,
            original_id,
            stamp,
            hidden,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{decode, encode};
    use super::*;

    #[test]
    fn only_overrides_change_the_encoding() {
        let version = Version {
            id: Ballot::ZERO,
            is_null: false,
            made_ms: 7,
        };
        for newest in [None, Some(version)] {
            let mut summary = VersionsSummary::default();
            summary.versions.newest = newest;
            summary.versions.removed = Some(Ballot::ZERO);
            assert_eq!(encode(&summary), encode(&summary.versions));
            summary.overrides.remove(Ballot::ZERO);
            assert_eq!(
                decode::<VersionsSummary>(&encode(&summary)).unwrap(),
                summary
            );
        }
    }
}
