//! Remembers what replication has written to a key in a third-party S3 store. No IO.
//!
//! Such a store cannot tell us whether its current version came from replication or from one of its own clients. So we keep track
//! of our own writes.
//!
//! The information is kept in the local key's state, not with each version. A delete marker has no object metadata to hold it,
//! and an object's metadata disappears when that version is deleted.

use super::destination_id;
use ringfort_catalog::Bucket;
use ringfort_ring::ballot::Ballot;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::KeyState;
use serde::{Deserialize, Serialize};

const CURSORS: Extension<Vec<CopyCursor>> = Extension::new(ExtensionTag::COPY_CURSORS);
const FORMER: Extension<Vec<CopyCursor>> = Extension::new(ExtensionTag::FORMER_CURSORS);

#[cfg(test)]
ringfort_pins::pin!("replication-cursors", extensions: [CURSORS, FORMER]);

/// The progress of replicating one key to one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCursor {
    /// Identifies the destination.
    pub destination: u64,
    /// The version that replication left as the current one at the destination. `None` before the first write.
    pub top: Option<CopyTop>,
    /// Writes whose outcome is unknown, oldest first.
    pub doubtful: Vec<DoubtfulWrite>,
    /// The internal id of a version whose legal hold is being replicated.
    ///
    /// The id is stored before the hold is sent, and cleared once the version is delivered. If a retry finds a hold at the
    /// destination, the id shows that replication placed the hold and may lift it.
    pub held: Option<Ballot>,
}

/// The current version of a key at a replication destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTop {
    /// The internal id of the local version up to which the destination is in sync. Only newer versions may be sent from now on.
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
    /// The size and ETag of the object that was sent, or `None` if the write was a deletion.
    ///
    /// The ETag is left out if encryption at the destination may change it.
    pub object: Option<(u64, Option<String>)>,
    /// When the write was sent, by the destination's clock.
    pub sent_ms: u64,
}

impl CopyCursor {
    /// Reads from a key's state how far the key has been replicated to `destination`.
    pub fn of(state: &KeyState, destination: u64) -> Self {
        Self::find(all(state, CURSORS), destination)
    }

    /// Reads the cursor that the key had when its last version was removed. A key keeps that until its
    /// tombstone is purged, or its next copy is recorded.
    pub fn former(state: &KeyState, destination: u64) -> Self {
        Self::find(all(state, FORMER), destination)
    }

    fn find(cursors: Vec<Self>, destination: u64) -> Self {
        let found = cursors.into_iter().find(|it| it.destination == destination);
        found.unwrap_or(Self {
            destination,
            ..Self::default()
        })
    }

    /// Encodes this cursor together with the key's cursors for other destinations. Drops the cursors of destinations that no
    /// replication rule names any more.
    pub(super) fn encode_with_others(&self, state: &KeyState, bucket: &Bucket) -> Vec<u8> {
        let mut cursors = self.others(all(state, CURSORS), bucket);
        cursors.push(self.clone());
        cursors.sort_by_key(|it| it.destination);
        encode(&cursors)
    }

    /// Encodes the key's former cursors for other destinations, if it has any. Its own has no use once this one records a copy.
    pub(super) fn encode_other_former(&self, state: &KeyState, bucket: &Bucket) -> Option<Vec<u8>> {
        let cursors = self.others(all(state, FORMER), bucket);
        (!cursors.is_empty()).then(|| encode(&cursors))
    }

    /// Keeps the cursors of the other destinations that a replication rule names.
    fn others(&self, mut cursors: Vec<Self>, bucket: &Bucket) -> Vec<Self> {
        let rules = bucket.settings.replication.iter().flat_map(|it| &it.rules);
        let named: Vec<u64> = rules.map(|it| destination_id(&it.destination)).collect();
        cursors.retain(|it| it.destination != self.destination && named.contains(&it.destination));
        cursors
    }
}

fn all(state: &KeyState, extension: Extension<Vec<CopyCursor>>) -> Vec<CopyCursor> {
    state
        .extensions
        .get(extension)
        .ok()
        .flatten()
        .unwrap_or_default()
}
