//! What a manifest records about a body in a tier, which is another S3 store (docs/internals/design/tiers.md).
//!
//! The manifest's place keeps the key of such a body. It names chunks only while a restored copy exists.

use crate::data_key::DataKey;
use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::id::UploadId;
use crate::manifest::{BodyList, BodyOwner, DecodeError, ObjectHead};
use ringfort_ring::id::{ClusterId, Era};
use serde::{Deserialize, Serialize};

const TIERED_BODY: Extension<TieredBody> = Extension::new(ExtensionTag::TIERED_BODY);
const TIER_RESTORE: Extension<TierRestore> = Extension::new(ExtensionTag::TIER_RESTORE);

#[cfg(test)]
ringfort_pins::pin!("tier-body", extensions: [TIERED_BODY, TIER_RESTORE]);

/// A sealed body in a tier. With the tier's definition and the body's key, this is enough to read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TieredBody {
    /// The tier, which is named after its storage class.
    pub tier: String,
    /// Its name there.
    pub name: RemoteName,
    /// Its chunks and parts. The ids of the chunks are zero.
    pub list: TieredList,
}

/// Names one attempt to store a body in a tier. No other attempt or version has the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteName {
    /// The cluster that wrote it.
    pub cluster: ClusterId,
    /// That cluster's era.
    pub era: Era,
    /// The hidden upload that wrote it.
    pub id: UploadId,
}

/// Where the list of a tiered body is. The order of the variants is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TieredList {
    /// In the manifest.
    Embedded(BodyList),
    /// Beside the body, sealed like an inline body.
    Remote {
        /// Seals only the list, so that reading it needs no customer's key.
        key: DataKey,
        /// Its stored length in bytes.
        len: u64,
    },
}

/// The state of a RestoreObject request. The order of the variants is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierRestore {
    /// A local copy is wanted.
    Pending {
        /// For how long.
        days: u32,
    },
    /// The body is in the cluster.
    Ready {
        /// Until when, in milliseconds since 1970.
        expires_ms: u64,
    },
}

impl TieredList {
    /// Above this many encoded bytes, a list is stored in the tier.
    pub const EMBEDDED_MAX_BYTES: usize = 4 * 1024;
}

impl RemoteName {
    /// Stands for the body among a key's [rewrites](crate::rewrites::Rewrites). It owns no chunks.
    pub const fn owner(self) -> BodyOwner {
        BodyOwner::Upload(self.id)
    }
}

impl ObjectHead {
    /// Its body in a tier, if it has one.
    pub fn tiered(&self) -> Option<TieredBody> {
        // Decoding the state has checked it.
        self.extensions.get(TIERED_BODY).ok().flatten()
    }

    /// Its body in a tier, unless the cluster has a restored copy.
    pub fn only_tiered(&self) -> Option<TieredBody> {
        self.tiered()
            .filter(|_| !matches!(self.tier_restore(), Some(TierRestore::Ready { .. })))
    }

    /// Whether its body is both in a tier and in the cluster.
    pub fn has_restored_copy(&self) -> bool {
        self.tiered().is_some() && self.only_tiered().is_none()
    }

    /// Sets or removes its body in a tier, and forgets any restore.
    pub fn set_tiered(&mut self, body: Option<&TieredBody>) {
        self.extensions.set(TIERED_BODY, body);
        self.set_tier_restore(None);
    }

    /// The state of its restore, if one was requested and has not ended.
    pub fn tier_restore(&self) -> Option<TierRestore> {
        self.extensions.get(TIER_RESTORE).ok().flatten()
    }

    /// The state of its restore as clients see it. In a class without a tier, no job removes a state that has expired.
    pub fn visible_restore(&self, now_ms: u64) -> Option<TierRestore> {
        self.tier_restore().filter(|restore| match restore {
            TierRestore::Pending { .. } => true,
            TierRestore::Ready { expires_ms } => now_ms < *expires_ms || self.tiered().is_some(),
        })
    }

    /// Sets or removes that state.
    pub fn set_tier_restore(&mut self, restore: Option<TierRestore>) {
        self.extensions.set(TIER_RESTORE, restore.as_ref());
    }

    /// What its stored bytes belong to: the owner of its chunks, and its name in a tier.
    pub fn owners(&self) -> impl Iterator<Item = BodyOwner> + use<> {
        let remote = self.tiered().map(|body| body.name.owner());
        [self.owner].into_iter().chain(remote)
    }

    /// A tiered body that passed for a local one would be deleted from its tier.
    pub(crate) fn check_tier(&self) -> Result<(), DecodeError> {
        self.extensions.get(TIERED_BODY)?;
        self.extensions.get(TIER_RESTORE).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extensions::encode;

    #[test]
    fn the_forms_keep_their_encoding() {
        let body = TieredBody {
            tier: "GLACIER".to_owned(),
            name: RemoteName {
                cluster: ClusterId([1; 16]),
                era: Era(2),
                id: UploadId([3; 16]),
            },
            list: TieredList::Remote {
                key: DataKey::new([4; 32]),
                len: 5,
            },
        };
        let expected: [&[u8]; 7] = [
            b"\x07GLACIER",
            &[1; 16],
            &[2],
            &[3; 16],
            &[1],
            &[4; 32],
            &[5],
        ];
        assert_eq!(encode(&body), expected.concat());
        assert_eq!(encode(&TierRestore::Pending { days: 6 }), [0, 6]);
        assert_eq!(encode(&TierRestore::Ready { expires_ms: 7 }), [1, 7]);
    }
}
