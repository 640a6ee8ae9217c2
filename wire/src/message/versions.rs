//! What a listing says of a key's versions.
//!
//! Without overrides, it is encoded as plain [`Versions`]. With them, it uses a third discriminant of the first field's `Option`.
//! No process receives one that it cannot read, because overrides need [a feature level](ringfort_types::form::Form::OVERRIDES).

use super::summary::{self, ObjectSummary};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::overrides::Overrides;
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
    /// An upper bound on the encoded size of the overrides.
    pub(super) fn override_bytes_at_most(&self) -> usize {
        /// An id, an owner, tags and numbers, at their longest.
        const ENTRY: usize = 96;
        let objects = self.overrides.amended().flat_map(|(_, it)| &it.object);
        let amended: usize = objects.map(|it| ENTRY + it.bytes_at_most()).sum();
        amended + ENTRY * self.overrides.removed().count()
    }
}

impl From<&KeyState> for VersionsSummary {
    fn from(state: &KeyState) -> Self {
        Self {
            versions: state.versions(),
            overrides: state.overrides().map(|head| AmendedSummary {
                object: Some(head.into()),
                owner: head.owner,
            }),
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
}

impl From<VersionsSummary> for Sent {
    fn from(summary: VersionsSummary) -> Self {
        let Versions {
            newest,
            null,
            removed,
        } = summary.versions;
        let newest = if summary.overrides.is_empty() {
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
        let (newest, overrides) = match sent.newest {
            Newest::None => (None, Overrides::default()),
            Newest::Some(newest) => (Some(newest), Overrides::default()),
            Newest::WithOverrides(newest, overrides) => (newest, overrides),
        };
        let versions = Versions {
            newest,
            null: sent.null,
            removed: sent.removed,
        };
        Self {
            versions,
            overrides,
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
