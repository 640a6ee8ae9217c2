//! What a key's state records while the bodies of its versions are rewritten (docs/internals/design/rewrites.md). Clients see none
//! of it.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::id::UploadId;
use crate::manifest::{BodyOwner, KeyState};
use ringfort_ring::ballot::Ballot;
use serde::{Deserialize, Serialize};

pub(crate) const REWRITES: Extension<Rewrites> = Extension::new(ExtensionTag::REWRITES);

#[cfg(test)]
ringfort_pins::pin!("register-rewrites", extensions: [REWRITES]);

/// The owners whose chunks must be kept although no version refers to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrites {
    /// Bodies that are being written, oldest first.
    pub open: Vec<OpenRewrite>,
    /// Bodies that were swapped out, until every replica holds the swap.
    pub retired: Vec<RetiredBody>,
}

/// A hidden upload of a new body for an existing version. Once it has ended, it never opens again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRewrite {
    /// Owns the new chunks.
    pub id: UploadId,
    /// The version.
    pub version: Ballot,
    /// When its writer last showed that it is alive, in milliseconds since 1970.
    pub renewed_ms: u64,
}

/// The body that a version had before a swap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredBody {
    /// The version.
    pub version: Ballot,
    /// Owns the old chunks.
    pub owner: BodyOwner,
}

impl OpenRewrite {
    /// Whether it was abandoned. A date that is as far in the future comes from a wrong clock, and counts too.
    pub fn is_expired(&self, now_ms: u64, age_ms: u64) -> bool {
        now_ms.abs_diff(self.renewed_ms) > age_ms
    }
}

impl Rewrites {
    /// The most entries of each kind: they travel with every write of the key.
    pub const MAX: usize = 16;

    /// Whether there are none.
    pub const fn is_empty(&self) -> bool {
        self.open.is_empty() && self.retired.is_empty()
    }

    /// Whether all chunks of this owner must be kept.
    pub fn protects(&self, owner: BodyOwner) -> bool {
        let is_open = self.open.iter().any(|it| BodyOwner::Upload(it.id) == owner);
        let is_retired = self.retired.iter().any(|it| it.owner == owner);
        is_open || is_retired
    }

    /// Opens a rewrite. It ends any other of the same version, whose writer has probably died, and the oldest if there are too many.
    pub fn begin(&mut self, rewrite: OpenRewrite) {
        self.open.retain(|it| it.version != rewrite.version);
        if self.open.len() >= Self::MAX {
            self.open.remove(0);
        }
        self.open.push(rewrite);
    }

    /// Ends the rewrite that `owner` stands for, and returns it if it was open.
    pub fn end(&mut self, owner: BodyOwner) -> Option<OpenRewrite> {
        let at = self
            .open
            .iter()
            .position(|it| BodyOwner::Upload(it.id) == owner)?;
        Some(self.open.remove(at))
    }
}

impl KeyState {
    /// The key's unfinished rewrites.
    pub fn rewrites(&self) -> Rewrites {
        // Any that cannot be decoded were already rejected with the whole state.
        self.extensions
            .get(REWRITES)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Records them. Without any, nothing is stored.
    pub fn set_rewrites(&mut self, rewrites: &Rewrites) {
        self.extensions
            .set(REWRITES, Some(rewrites).filter(|it| !it.is_empty()));
    }
}
