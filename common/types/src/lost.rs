//! Lost rows (docs/internals/design/lost-rows.md). A disk knows the key and ballot of such a row, but not its value.
//!
//! A lost row has an empty state, which no release can decode. So no release mistakes it for an object or a tombstone.

use crate::id::{ObjectKey, OperationId};
use crate::manifest::{BodyOwner, BodyPlace, Extensions, KeyState, ObjectHead};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::operations::RecentOperations;
use ringfort_ring::register::versions::Versions;

/// The owner of a placeholder's body. No real operation has this id.
pub const UNKNOWN_OWNER: BodyOwner = BodyOwner::Operation(OperationId {
    id: *b"ringfort: lost  ",
    born: Timestamp::ZERO,
});

/// The ETag of a placeholder. Listings have no other sign of one.
pub const PLACEHOLDER_ETAG: &str = "lost";

/// Whether this encoded state is that of a lost row.
pub const fn is_lost(state: &[u8]) -> bool {
    state.is_empty()
}

impl KeyState {
    /// Returns the object that stands in for the lost row `row`, which was accepted at `accepted`. Its body cannot be read.
    pub fn placeholder(row: &ObjectKey, accepted: Ballot) -> Self {
        let (_, older) = row.split();
        let version = older.unwrap_or(accepted);
        let head = ObjectHead {
            version,
            owner: UNKNOWN_OWNER,
            modified_ms: version.time.ms(),
            // A client may copy an empty object without reading it, and would overwrite its own good copy.
            size: 1,
            etag: PLACEHOLDER_ETAG.to_owned(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: Vec::new(),
            part_count: 0,
            body: BodyPlace::INLINE,
            extensions: Extensions::default(),
        };
        let mut state = Self {
            head: Some(Box::new(head)),
            operations: RecentOperations::after_empty(accepted),
            ..Self::default()
        };
        if older.is_some() {
            state.give_version_id(None);
        }
        state
    }

    /// Turns a placeholder from the null version into a version with an id. `null` names the key's real null version.
    pub fn give_version_id(&mut self, null: Option<Ballot>) {
        let mut versions = self.versions();
        if let Some(newest) = &mut versions.newest {
            newest.is_null = false;
        }
        self.set_versions(Versions { null, ..versions });
    }
}

impl ObjectHead {
    /// Whether this version stands in for one whose metadata is lost.
    pub fn is_placeholder(&self) -> bool {
        self.owner == UNKNOWN_OWNER
    }
}
