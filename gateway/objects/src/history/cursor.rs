//! Tracks what replication has written under a key in a third-party S3 store. No IO.
//!
//! Such a store cannot say who wrote its current version, so the key here has to remember. A record on each object would not be
//! enough: delete markers have none, and an object may be deleted permanently.

use super::destination_id;
use ringfort_catalog::Bucket;
use ringfort_ring::ballot::Ballot;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::KeyState;
use serde::{Deserialize, Serialize};

const CURSORS: Extension<Vec<CopyCursor>> = Extension::new(ExtensionTag::COPY_CURSORS);

#[cfg(test)]
ringfort_pins::pin!("replication-cursors", extensions: [CURSORS]);

/// The progress of replicating one key to one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCursor {
    /// Identifies the destination.
    pub destination: u64,
    /// The version that replication left as the current one at the destination. `None` before the first write.
    pub top: Option<CopyTop>,
    /// Writes whose outcome is unknown, oldest first.
    pub doubtful: Vec<DoubtfulWrite>,
    /// The internal id of a version whose copy may have got a legal hold from replication, although its delivery is not recorded.
    pub held: Option<Ballot>,
}

/// A destination's current version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTop {
    /// The internal id of the local version that this corresponds to. That version and older ones are never sent on top of it.
    pub through: Ballot,
    /// The version id at the destination, or `None` if the destination is unversioned.
    pub version_id: Option<String>,
    /// The ETag, or `None` if the key is deleted at the destination.
    pub etag: Option<String>,
    /// Whether a client of the destination wrote this version, and an operator has accepted that.
    pub is_accepted: bool,
}

/// A write to the destination whose outcome is unknown. It may have been applied, or may still be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoubtfulWrite {
    /// The object's size, and its ETag unless encryption at the destination may change it. `None` for a deletion.
    pub object: Option<(u64, Option<String>)>,
    /// When the write was sent, by the destination's clock.
    pub sent_ms: u64,
}

impl CopyCursor {
    /// The cursor of a key for one destination.
    #[must_use]
    pub fn of(state: &KeyState, destination: u64) -> Self {
        let found = all(state)
            .into_iter()
            .find(|it| it.destination == destination);
        found.unwrap_or(Self {
            destination,
            ..Self::default()
        })
    }

    /// Encodes this cursor together with the key's other cursors. Drops those of destinations that no rule names any more.
    pub(super) fn encode_with_others(&self, state: &KeyState, bucket: &Bucket) -> Vec<u8> {
        let rules = bucket.settings.replication.iter().flat_map(|it| &it.rules);
        let named: Vec<u64> = rules.map(|it| destination_id(&it.destination)).collect();
        let mut cursors = all(state);
        cursors.retain(|it| it.destination != self.destination && named.contains(&it.destination));
        cursors.push(self.clone());
        cursors.sort_by_key(|it| it.destination);
        encode(&cursors)
    }
}

fn all(state: &KeyState) -> Vec<CopyCursor> {
    state
        .extensions
        .get(CURSORS)
        .ok()
        .flatten()
        .unwrap_or_default()
}
