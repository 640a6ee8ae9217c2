//! Where a body is, and the key that seals it. No other file knows the stored variants.
//!
//! The key is part of the place, so code that copies a manifest cannot keep the chunks and lose their key.

use crate::data_key::StoredKey;
use crate::manifest::{BodyList, ChecksumKind, ChunkRef, Malformed, ObjectHead};
use crate::sealed::sealed_inline_len;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use std::marker::PhantomData;

/// Where a body is: inline, in chunks that the manifest lists, or in chunks whose list is itself stored in chunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BodyPlace(Place<BodyList, Vec<ChunkRef>, StoredKey>);

/// The order of the variants is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Place<List, ListChunks, Key> {
    Inline,
    Chunks(List),
    Listed(ListChunks),
    SealedInline(Key),
    SealedChunks(List, Key),
    SealedListed(ListChunks, Key),
}

impl BodyPlace {
    /// Next to the state, in the Accept's own record, and not sealed. Also used for an empty body.
    pub const INLINE: Self = Self(Place::Inline);

    /// An inline body that is sealed under `key`.
    pub fn sealed_inline(key: StoredKey) -> Self {
        Self(Place::SealedInline(key))
    }

    /// A body in these chunks, which are sealed if there is a key.
    pub fn chunks(list: BodyList, key: Option<StoredKey>) -> Self {
        Self(match key {
            None => Place::Chunks(list),
            Some(key) => Place::SealedChunks(list, key),
        })
    }

    /// A body whose encoded [`BodyList`] is stored in `list_chunks`. Those are never sealed, because nodes read them.
    pub fn external_list(list_chunks: Vec<ChunkRef>, key: Option<StoredKey>) -> Self {
        Self(match key {
            None => Place::Listed(list_chunks),
            Some(key) => Place::SealedListed(list_chunks, key),
        })
    }

    /// Whether the body is stored with its state.
    pub fn is_inline(&self) -> bool {
        matches!(self.0, Place::Inline | Place::SealedInline(_))
    }

    /// Whether [`Self::named_chunks`] hold a list of further chunks.
    pub fn has_external_list(&self) -> bool {
        matches!(self.0, Place::Listed(_) | Place::SealedListed(..))
    }

    /// The chunks that the manifest itself names, in order: the body's, or those of its external list.
    pub fn named_chunks(&self) -> std::slice::Iter<'_, ChunkRef> {
        match &self.0 {
            Place::Inline | Place::SealedInline(_) => [].iter(),
            Place::Chunks(list) | Place::SealedChunks(list, _) => list.chunks.iter(),
            Place::Listed(chunks) | Place::SealedListed(chunks, _) => chunks.iter(),
        }
    }

    /// The body's chunks and parts, unless its list is external.
    pub fn embedded_list(&self) -> Option<BodyList> {
        match &self.0 {
            Place::Inline | Place::SealedInline(_) => Some(BodyList::default()),
            Place::Chunks(list) | Place::SealedChunks(list, _) => Some(list.clone()),
            Place::Listed(_) | Place::SealedListed(..) => None,
        }
    }

    /// The key of a sealed body.
    pub fn key(&self) -> Option<&StoredKey> {
        match &self.0 {
            Place::Inline | Place::Chunks(_) | Place::Listed(_) => None,
            Place::SealedInline(key)
            | Place::SealedChunks(_, key)
            | Place::SealedListed(_, key) => Some(key),
        }
    }

    /// The wrapped key of a body with server-side encryption.
    pub fn envelope(&self) -> Option<&[u8]> {
        self.key()?.envelope()
    }

    /// The same bytes with a new envelope around the same data key. `None` unless the key is wrapped: a bare one remains in old
    /// segments and backups, so its body has to be sealed again.
    pub fn rewrapped(&self, envelope: Vec<u8>) -> Option<Self> {
        self.envelope()?;
        let mut place = self.clone();
        match &mut place.0 {
            Place::Inline | Place::Chunks(_) | Place::Listed(_) => return None,
            Place::SealedInline(key)
            | Place::SealedChunks(_, key)
            | Place::SealedListed(_, key) => {
                *key = StoredKey::Wrapped(envelope);
            }
        }
        Some(place)
    }

    /// How many of the body's bytes one of its chunks holds. `None` if the body is sealed and the chunk is not.
    pub fn plain_len(&self, chunk: &ChunkRef) -> Option<u32> {
        match self.key() {
            None => Some(chunk.len),
            Some(_) => chunk.seal().map(|seal| seal.plain_len),
        }
    }

    /// The sum of [`Self::plain_len`].
    pub fn plain_size(&self, chunks: &[ChunkRef]) -> Option<u64> {
        chunks
            .iter()
            .map(|chunk| self.plain_len(chunk).map(u64::from))
            .sum()
    }

    /// Returns what follows an encoded place. Allocates nothing, because listings and checkpoints call it for every row.
    ///
    /// # Errors
    /// If the place is malformed.
    pub fn skip(encoded: &[u8]) -> Result<&[u8], Malformed> {
        type Chunks = Skip<ChunkRef>;
        type Parts<'a> = Skip<(u16, u64, Skip<(ChecksumKind, bool, &'a [u8])>)>;
        type Skipped<'a> = Place<(Chunks, Parts<'a>), Chunks, StoredKey<&'a [u8]>>;
        postcard::take_from_bytes::<Skipped<'_>>(encoded).map(|(_, rest)| rest)
    }
}

impl ObjectHead {
    /// The stored length of its inline body, or 0 if it has none.
    pub fn inline_len(&self) -> u64 {
        if !self.body.is_inline() {
            return 0;
        }
        let content_len = self.packed_size().unwrap_or(self.size);
        match self.body.key() {
            Some(_) => sealed_inline_len(content_len),
            None => content_len,
        }
    }
}

/// Deserialises like a `Vec<T>`, and keeps nothing.
struct Skip<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Skip<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for Skip<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self, A::Error> {
        while elements.next_element::<T>()?.is_some() {}
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_key::DataKey;

    fn sealed_places(key: &StoredKey) -> [BodyPlace; 3] {
        [
            BodyPlace::sealed_inline(key.clone()),
            BodyPlace::chunks(BodyList::default(), Some(key.clone())),
            BodyPlace::external_list(Vec::new(), Some(key.clone())),
        ]
    }

    #[test]
    fn sealed_places_keep_their_encoding() {
        let encoded = sealed_places(&StoredKey::Wrapped(vec![9]))
            .map(|place| postcard::to_vec(&place).unwrap());
        assert_eq!(
            encoded,
            [
                vec![3, 1, 1, 9],
                vec![4, 0, 0, 1, 1, 9],
                vec![5, 0, 1, 1, 9]
            ]
        );
    }

    #[test]
    fn only_a_wrapped_key_can_be_rewrapped() {
        let rewrap = |key| sealed_places(&key).map(|place| place.rewrapped(vec![2]));
        assert_eq!(
            rewrap(StoredKey::Wrapped(vec![1])),
            sealed_places(&StoredKey::Wrapped(vec![2])).map(Some)
        );
        assert_eq!(
            rewrap(StoredKey::Bare(DataKey::new([1; 32]))),
            [None, None, None]
        );
    }
}
