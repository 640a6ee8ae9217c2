//! How a version keeps the id that it had in another store (docs/internals/design/import.md).
//!
//! The state that holds such a version also holds its *original id*. Once it is no longer the newest, an *alias* leads from that
//! id to its row. An alias is a row too, written with the version's. Its id is above every ballot, so it never counts as a version.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::KeyState;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Incarnation;
use ringfort_ring::register::operations::OperationRecord;
use serde::{Deserialize, Serialize};

const ALIASED_VERSION: Extension<Ballot> = Extension::new(ExtensionTag::ALIASED_VERSION);
const REMOVED: Extension<Vec<Alias>> = Extension::new(ExtensionTag::REMOVED_ALIASES);

#[cfg(test)]
ringfort_pins::pin!("register-aliases", extensions: [ALIASED_VERSION, REMOVED]);

/// The id of the operation record in which an alias's tombstone names its version.
const TOMBSTONE_RECORD: [u8; 16] = [0; 16];

/// Leads from an original id to a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alias {
    /// The id of its own row.
    pub row: Ballot,
    /// The version.
    pub version: Ballot,
}

impl Alias {
    /// The id of the row that holds the alias of an original id.
    pub fn row_for(original_id: &str) -> Ballot {
        let mut digest = [0; 16];
        let mut hasher = blake3::Hasher::new();
        hasher
            .update(original_id.as_bytes())
            .finalize_xof()
            .fill(&mut digest);
        Ballot {
            time: Timestamp::MAX,
            incarnation: Incarnation(digest),
        }
    }

    /// The value of its row.
    pub fn state(&self) -> KeyState {
        let mut state = KeyState::default();
        state.extensions.set(ALIASED_VERSION, Some(&self.version));
        state
    }

    /// The value of its row once its version is removed. It is collected like any tombstone. Until then, a listing can continue
    /// from where the version was.
    pub fn tombstone(&self) -> KeyState {
        let mut state = KeyState::default();
        state.operations.push(OperationRecord {
            id: TOMBSTONE_RECORD,
            invocation: None,
            ballot: self.version,
            answer: Vec::new(),
        });
        state
    }
}

impl KeyState {
    /// The id that this state's version had in another store. Clients know it by no other.
    pub fn original_id(&self) -> Option<&str> {
        std::str::from_utf8(self.extensions.bytes(ExtensionTag::ORIGINAL_ID)?).ok()
    }

    /// Records the original id. Call it whenever the state gets another version.
    pub fn set_original_id(&mut self, id: Option<&str>) {
        self.extensions
            .set_bytes(ExtensionTag::ORIGINAL_ID, id.map(Vec::from));
    }

    /// The alias of this state's version, if it has an original id.
    pub fn alias(&self) -> Option<Alias> {
        Some(Alias {
            row: Alias::row_for(self.original_id()?),
            version: self.versions().newest?.id,
        })
    }

    /// For the row of an alias: its version, unless the row is a tombstone.
    pub fn aliased_version(&self) -> Option<Ballot> {
        self.extensions.get(ALIASED_VERSION).ok().flatten()
    }

    /// For the tombstone of an alias: the version that it led to.
    pub fn formerly_aliased_version(&self) -> Option<Ballot> {
        Some(self.operations.find(TOMBSTONE_RECORD)?.ballot)
    }

    /// The aliases of the key's removed versions. Their rows become tombstones together with those of the versions.
    pub fn removed_aliases(&self) -> Vec<Alias> {
        self.extensions
            .get(REMOVED)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Records them. Without any, nothing is stored.
    pub fn set_removed_aliases(&mut self, aliases: Vec<Alias>) {
        self.extensions
            .set(REMOVED, Some(&aliases).filter(|it| !it.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_has_a_fixed_row_and_only_its_tombstone_is_collected() {
        let alias = Alias {
            row: Alias::row_for("abc"),
            version: Ballot::last_at(Timestamp::from_ms(7)),
        };
        assert_eq!(
            hex::encode(alias.row.to_bytes()),
            "ffffffffffffffff6437b3ac38465133ffb63b75273a8db5"
        );
        assert!(!alias.state().is_collectable(u64::MAX));
        assert!(alias.tombstone().is_collectable(0));
        assert_eq!(alias.tombstone().aliased_version(), None);
        assert_eq!(
            alias.tombstone().formerly_aliased_version(),
            Some(alias.version)
        );
    }
}
