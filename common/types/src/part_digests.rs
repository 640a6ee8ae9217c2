//! What an object remembers about its parts, so that a copy of one need not read it.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{ObjectHead, PartHead};
use serde::{Deserialize, Serialize};

/// The tag of a head's [`PartDigests`].
pub const PART_DIGESTS_TAG: ExtensionTag = ExtensionTag::optional(81);

const OF_OBJECT: Extension<Vec<PartDigests>> = Extension::new(PART_DIGESTS_TAG);
const OF_PART: Extension<[u8; 8]> = Extension::new(ExtensionTag::optional(82));

/// They travel in the head: 30 KiB for 10 GiB in parts of 8 MiB.
const PARTS_MAX: usize = 1_280;

#[cfg(test)]
ringfort_pins::pin!("part-digests", types: [PartDigests], extensions: [OF_OBJECT, OF_PART]);

/// What a copy of a part answers with, unless its upload has chosen a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartDigests {
    /// The MD5 of its bytes.
    pub md5: [u8; 16],
    /// Their CRC-64/NVME.
    pub crc64: [u8; 8],
}

impl PartHead {
    /// `None` if the part was stored without them, and if the part's encryption hides its digests.
    pub fn digests(&self) -> Option<PartDigests> {
        let crc64 = self.extensions.get(OF_PART).ok()??;
        let md5 = self.md5;
        Some(PartDigests { md5, crc64 })
    }

    /// Gives it [`Self::digests`].
    pub fn set_crc64(&mut self, crc64: Option<[u8; 8]>) {
        self.extensions.set(OF_PART, crc64.as_ref());
    }
}

impl ObjectHead {
    /// The digests of the part at this position in the body's list, if they were kept.
    pub fn part_digests(&self, position: usize) -> Option<PartDigests> {
        self.extensions.get(OF_OBJECT).ok()??.get(position).copied()
    }

    /// Keeps the digests of all its parts, unless they are too many. `None` forgets them.
    pub fn set_part_digests(&mut self, digests: Option<Vec<PartDigests>>) {
        let kept = digests.filter(|it| it.len() <= PARTS_MAX);
        self.extensions.set(OF_OBJECT, kept.as_ref());
    }
}
