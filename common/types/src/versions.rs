//! How versions are stored: what a key's state records about them, and where the older ones are.
//!
//! A key's state holds the newest version: an object, or nothing for a delete marker. What it knows about the others is in a
//! separate [`ExtensionTag`], which is absent if there is only a single null version. So a key that never had versions is stored just as
//! it was before versioning existed.
//!
//! An older version is a state like a key's, in a separate register: its row. The row's key is the object's key, a NUL (which no
//! key contains) and the version's id. So rows follow their key in the index, newest first, and are in the same shard.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::id::ObjectKey;
use crate::manifest::{DecodeError, KeyState};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use serde::{Deserialize, Serialize};

const VERSIONS: Extension<Versions> = Extension::new(ExtensionTag::VERSIONS);

/// Separates a key from a version's id.
const SEPARATOR: char = '\0';
/// The tag of the extension that holds a version's id and its [`Predecessor`]. Readers may ignore it.
const PREDECESSOR: Extension<(Ballot, Predecessor)> = Extension::new(ExtensionTag::optional(1));

#[cfg(test)]
ringfort_pins::pin!("register-versions", extensions: [VERSIONS, PREDECESSOR]);

/// What a version knows about the versions before it. It stays true whatever is written or removed later, except for
/// [insertions](crate::merge).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Predecessor {
    /// No version lies between this id and the version itself; it may have been removed since. `None`: there is no older version.
    pub id: Option<Ballot>,
    /// All older versions have been noncurrent since this time at the latest, in milliseconds since 1970.
    pub replaced_ms: u64,
}

impl KeyState {
    /// What the state records about the key's versions.
    pub fn versions(&self) -> Versions {
        self.noted_versions()
            .ok()
            .flatten()
            .unwrap_or_else(|| self.plain_versions())
    }

    /// Records the versions. Set `head` first. A key that has such a record keeps it for as long as it has versions, because it
    /// tells others that there may be rows.
    pub fn set_versions(&mut self, versions: Versions) {
        let had_note = self.extensions.bytes(ExtensionTag::VERSIONS).is_some();
        let is_needed = versions != self.plain_versions() || (had_note && !versions.is_empty());
        self.extensions
            .set(VERSIONS, is_needed.then_some(&versions));
        if versions.newest.is_none() {
            // Any extension would keep the tombstone from being collected.
            self.set_predecessor(None);
        }
    }

    /// Records the versions even if the state implies them, because a row is inserted below its only one.
    pub fn note_versions(&mut self, versions: Versions) {
        self.extensions.set(VERSIONS, Some(&versions));
    }

    /// The predecessor of the version that this state holds, if it was recorded.
    pub fn predecessor(&self) -> Option<Predecessor> {
        let (of, predecessor) = self.extensions.get(PREDECESSOR).ok()??;
        // A process that does not know the extension copies it to the next version.
        (self.versions().newest?.id == of).then_some(predecessor)
    }

    /// Records the predecessor of the version that this state holds. Call it after [`KeyState::set_versions`].
    pub fn set_predecessor(&mut self, predecessor: Option<Predecessor>) {
        let newest = self.versions().newest.map(|newest| newest.id);
        self.extensions
            .set(PREDECESSOR, newest.zip(predecessor).as_ref());
    }

    /// The predecessor of a version that is written over this state. A null version inherits it from the one that it replaces.
    pub fn predecessor_for(&self, next: Version) -> Predecessor {
        match self.versions().newest {
            Some(newest) if newest.is_null && next.is_null => {
                self.predecessor().unwrap_or(Predecessor {
                    id: Some(newest.id),
                    replaced_ms: newest.made_ms,
                })
            }
            newest => Predecessor {
                id: newest.map(|newest| newest.id),
                replaced_ms: next.made_ms,
            },
        }
    }

    /// Whether the newest version is a delete marker.
    pub fn is_marked(&self) -> bool {
        self.head.is_none() && self.versions().newest.is_some()
    }

    /// Whether there may be more to a key than one null version.
    pub fn has_noted_versions(&self) -> bool {
        !matches!(self.noted_versions(), Ok(None)) || !self.hidden().is_empty()
    }

    /// The recorded versions. They must decode: nothing may be built on a state whose versions are unknown.
    pub(crate) fn noted_versions(&self) -> Result<Option<Versions>, DecodeError> {
        self.extensions.get(VERSIONS)
    }

    /// The versions implied by a state that records none.
    fn plain_versions(&self) -> Versions {
        Versions {
            newest: self.head.as_ref().map(|head| Version {
                id: head.version,
                is_null: true,
                made_ms: head.modified_ms,
            }),
            ..Versions::default()
        }
    }
}

impl ObjectKey {
    /// The key of the row of an older version of this key.
    #[must_use]
    pub fn row_of(&self, version: Ballot) -> Self {
        let newest_first = version.to_bytes().map(|byte| !byte);
        Self::of_row(format!("{self}{SEPARATOR}{}", hex::encode(newest_first)))
    }

    /// Parses a key from the index: either an object's key or that of a version's row.
    pub fn parse_row(text: &str) -> Option<Self> {
        let Some((key, _)) = text.split_once(SEPARATOR) else {
            return Self::parse(text);
        };
        let row = Self::of_row(text.to_owned());
        (Self::parse(key).is_some() && row.split().1.is_some()).then_some(row)
    }

    /// The object's key, and the version whose row this is.
    pub fn split(&self) -> (&str, Option<Ballot>) {
        let Some((key, version)) = self.as_str().split_once(SEPARATOR) else {
            return (self.as_str(), None);
        };
        let mut bytes = [0; Ballot::BYTES];
        match hex::decode_to_slice(version, &mut bytes) {
            Ok(()) => (key, Some(Ballot::from_bytes(bytes.map(|byte| !byte)))),
            Err(_) => (self.as_str(), None),
        }
    }

    /// The object's own key, for which chunks are stored.
    #[must_use]
    pub fn without_version(&self) -> Self {
        match self.split() {
            (_, None) => self.clone(),
            (key, Some(_)) => Self::of_row(key.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests;
