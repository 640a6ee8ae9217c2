//! What a key remembers of its copy in a store that is no Ringfort. Pure.
//!
//! Such a store cannot say who has written its current version. An object's own record is not enough: a delete marker has none, and
//! the object may be deleted for good.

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

/// How far one destination has got with a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCursor {
    /// Identifies the destination.
    pub destination: u64,
    /// What the link has left current there; `None` before its first write.
    pub top: Option<CopyTop>,
    /// Writes whose outcome is unknown, oldest first.
    pub doubtful: Vec<DoubtfulWrite>,
    /// The position of an unrecorded version whose copy may have got a legal hold from the link.
    pub held: Option<Ballot>,
}

/// A destination's current version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTop {
    /// The position of the version here that it stands for. Nothing up to that one is sent on top of it.
    pub through: Ballot,
    /// `None` if the destination has no versions.
    pub version_id: Option<String>,
    /// `None` if the key is deleted there.
    pub etag: Option<String>,
    /// Whether a client has written it, and an operator has accepted that.
    pub is_accepted: bool,
}

/// A write that may have landed, or may yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoubtfulWrite {
    /// Its size, and its ETag unless encryption may change that. `None` for a deletion.
    pub object: Option<(u64, Option<String>)>,
    /// When it was sent, by the destination's clock.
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

    /// The key's cursors with this one. It forgets the destinations that no rule names any more.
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
