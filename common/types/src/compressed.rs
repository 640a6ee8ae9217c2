//! What a head or a part records about a compressed body. The codec is in `ringfort_wire::compression`.
//!
//! A body's *packed size* is its length after compression and before sealing. Recording it also makes older releases refuse the
//! state, where they would otherwise report a damaged body.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::id::BucketId;
use crate::manifest::{ChunkRef, ObjectHead, PartHead};

pub(crate) const PACKED_SIZE: Extension<u64> = Extension::new(ExtensionTag::COMPRESSED_BODY);
/// The end of the id under which disks count what a bucket saves.
const SAVINGS_SUFFIX: [u8; 6] = *b"\xffsaved";

#[cfg(test)]
ringfort_pins::pin!("compressed-body", extensions: [PACKED_SIZE]);

/// The packed size of a body in these sealed chunks, or `None` if none of them is compressed.
pub fn packed_size(chunks: &[ChunkRef]) -> Option<u64> {
    let lengths = chunks.iter().map(|it| u64::from(it.content_len()));
    chunks
        .iter()
        .any(ChunkRef::is_compressed)
        .then(|| lengths.sum())
}

impl ObjectHead {
    /// Its packed size, or `None` if no part of its body is compressed.
    pub fn packed_size(&self) -> Option<u64> {
        // Decoding the state has checked it.
        self.extensions.get(PACKED_SIZE).ok().flatten()
    }

    /// Sets [`Self::packed_size`].
    pub fn set_packed_size(&mut self, size: Option<u64>) {
        self.extensions.set(PACKED_SIZE, size.as_ref());
    }

    /// How many bytes compression saves in one copy of its body.
    pub fn saved_bytes(&self) -> u64 {
        let packed = self.packed_size().unwrap_or(self.size);
        self.size.saturating_sub(packed)
    }
}

impl PartHead {
    /// Records the packed size of its chunks, if any of them is compressed.
    pub fn note_packed_size(&mut self) {
        let size = packed_size(&self.chunks);
        self.extensions.set(PACKED_SIZE, size.as_ref());
    }
}

impl BucketId {
    /// The id under which disks count this bucket's [saved bytes](ObjectHead::saved_bytes), as if they were a bucket's usage.
    /// No row has this id.
    #[must_use]
    pub fn savings(mut self) -> Self {
        let start = self.0.len() - SAVINGS_SUFFIX.len();
        self.0[start..].copy_from_slice(&SAVINGS_SUFFIX);
        self
    }
}
