//! Records a newly stored body in an object's manifest, and finds the chunks of a body from its manifest.

use super::{Coordinator, ReadError, StoredBody, SuspectBody, WriteError};
use bytes::{Bytes, BytesMut};
use ringfort_types::compressed::packed_size;
use ringfort_types::data_key::{BodyKey, DataKey, StoredKey};
use ringfort_types::manifest::{BodyList, BodyPlace, ChunkOwner, ChunkRef, ObjectHead};
use ringfort_types::sealed::compressed_salt;
use ringfort_wire::compression::{PackOptions, pack};
use ringfort_wire::seal::seal_inline;
use ringfort_wire::task::{boxed, spawn_boxed};
use std::sync::Arc;
use std::time::Duration;

/// An object's data, after it has been stored but before any metadata refers to it. Each of its chunks is already durable.
///
/// Dropping a `Body` deletes its chunks, unless [`Body::keep`] was called.
pub struct Body {
    pub(super) coordinator: Coordinator,
    pub(super) owner: ChunkOwner,
    pub(super) key: Option<BodyKey>,
    pub(super) stored: StoredBody,
    /// How to compress an inline body, if at all.
    pub(super) packing: Option<PackOptions>,
    pub(super) is_kept: bool,
}

/// The location of a body, ready to be written into the object's metadata.
///
/// If the body's list of chunks is too long for the metadata, the list is stored in extra chunks. Dropping a `PlacedBody` deletes
/// those extra chunks, unless [`PlacedBody::keep`] was called.
pub struct PlacedBody {
    place: BodyPlace,
    packed_size: Option<u64>,
    list: Option<Box<Body>>,
}

impl Coordinator {
    /// Decides where an object keeps its list of chunks. A short list goes into the object's metadata. A long list goes into
    /// extra chunks, which this function stores. `key` is the key that encrypted the body's chunks.
    ///
    /// # Errors
    /// If a chunk could not be stored. [`WriteError::Corrupt`] if the parts are encrypted but `key` is `None`, or the other way
    /// round.
    #[boxed]
    pub async fn body_place(
        &self,
        owner: &ChunkOwner,
        list: BodyList,
        key: Option<StoredKey>,
    ) -> Result<PlacedBody, WriteError> {
        let encoded = list.encode();
        let size_of_parts = list
            .parts
            .iter()
            .map(|part| part.size)
            .reduce(u64::saturating_add);
        let packed_size = key.as_ref().and_then(|_| packed_size(&list.chunks));
        let place = BodyPlace::chunks(list, key);
        let size = place.plain_size(place.named_chunks().as_slice());
        if size.is_none() || size_of_parts.is_some_and(|parts| Some(parts) != size) {
            let why = "the body's chunks are not sealed as its key says";
            return Err(WriteError::Corrupt(why.to_owned()));
        }

        if encoded.len() <= BodyList::INLINE_MAX_BYTES {
            return Ok(PlacedBody::of(place, packed_size));
        }

        let mut writer = self.body_writer(owner.clone(), 0, None);
        writer.expect(encoded.len() as u64);
        writer.push(encoded).await?;
        let list = Box::new(writer.finish().await?);
        Ok(PlacedBody {
            place: BodyPlace::external_list(list.chunks().to_vec(), place.key().cloned()),
            packed_size,
            list: Some(list),
        })
    }

    /// Returns the location of an inline body, and the bytes to store for it. With `packing`, compresses it if it shrinks.
    ///
    /// Encrypts the body only if its data key is wrapped, that is, encrypted under another key. An unwrapped key would be stored
    /// right next to the bytes, so it would protect nothing.
    pub fn place_inline(
        &self,
        plain: &Bytes,
        key: Option<&BodyKey>,
        packing: Option<PackOptions>,
    ) -> (PlacedBody, Bytes) {
        let packed = packing.and_then(|options| pack(plain, options));
        let packed_size = packed.as_ref().map(|it| it.len() as u64);
        let content = packed.unwrap_or_else(|| plain.clone());
        let Some(key) = key.filter(|key| key.stored().envelope().is_some()) else {
            return (PlacedBody::of(BodyPlace::INLINE, packed_size), content);
        };
        let place = BodyPlace::sealed_inline(key.stored().clone());
        let sealed = self.seal_inline(key.data_key(), &content, packed_size.is_some());
        (PlacedBody::of(place, packed_size), sealed)
    }

    /// Seals the content of an inline body, under a salt that also suits a chunk with the same content.
    pub fn seal_inline(&self, key: &DataKey, content: &[u8], is_compressed: bool) -> Bytes {
        let mut salt = self.environment().random_id();
        if is_compressed {
            salt = compressed_salt(salt);
        }
        seal_inline(key, salt, content)
    }

    /// The chunks and parts of a body. Fetches the list if it is itself stored in chunks.
    ///
    /// # Errors
    /// If a chunk could not be fetched. A list that cannot be decoded is [`ReadError::Corrupt`].
    #[boxed]
    pub async fn body_list(&self, place: &BodyPlace) -> Result<BodyList, ReadError> {
        if let Some(list) = place.embedded_list() {
            return Ok(list);
        }
        let mut encoded = BytesMut::new();
        for chunk in place.named_chunks() {
            encoded.extend_from_slice(&self.read_chunk(*chunk, 0..chunk.len).await?);
        }
        BodyList::decode(&encoded).map_err(|error| ReadError::Corrupt(error.to_string()))
    }

    /// The chunks that hold a body of `size` bytes, in order.
    ///
    /// # Errors
    /// As [`Self::body_list`], and if the chunks do not add up to `size`.
    #[boxed]
    pub async fn data_chunks(
        &self,
        place: &BodyPlace,
        size: u64,
    ) -> Result<Vec<ChunkRef>, ReadError> {
        Ok(Arc::unwrap_or_clone(self.read_index(place, size).await?.list).chunks)
    }

    /// Returns every chunk that a body needs, including any chunks that hold its chunk list.
    ///
    /// # Errors
    /// As [`Self::body_list`].
    #[boxed]
    pub async fn all_chunks(
        &self,
        place: &BodyPlace,
    ) -> Result<std::vec::IntoIter<ChunkRef>, ReadError> {
        let mut chunks = self.body_list(place).await?.chunks;
        if place.has_external_list() {
            chunks.extend(place.named_chunks());
        }
        Ok(chunks.into_iter())
    }

    /// Deletes the chunks of a replaced object, after a grace period for reads in progress. The write that replaced the object
    /// must have succeeded.
    pub fn delete_replaced(&self, head: &ObjectHead) {
        if let Some((body, layout)) = head.tiered().zip(self.layout()) {
            self.suspect_tiered(SuspectBody {
                tier: body.tier,
                id: body.name.id,
                size: head.size,
                era: layout.era,
            });
        }

        let grace = self.inner.options.delete_grace;
        if !head.body.has_external_list() {
            return self.delete_chunks(head.body.named_chunks().copied().collect(), grace);
        }
        let coordinator = self.clone();
        let place = head.body.clone();
        spawn_boxed(async move {
            match coordinator.all_chunks(&place).await {
                Ok(chunks) => coordinator.delete_chunks(chunks.collect(), grace),
                Err(error) => tracing::warn!(
                    %error,
                    "cannot delete the chunks of a replaced object; leaving them to garbage collection"
                ),
            }
        });
    }
}

impl Body {
    /// Returns the body's inline bytes or chunks. Inline bytes are still plaintext here.
    pub fn stored(&self) -> &StoredBody {
        &self.stored
    }

    /// Returns the body's chunks. An inline body has none.
    pub fn chunks(&self) -> &[ChunkRef] {
        match &self.stored {
            StoredBody::Inline(_) => &[],
            StoredBody::Chunks(chunks) => chunks,
        }
    }

    /// Moves the chunks of `next` to the end of this body. Both bodies must have the same owner and key, and no inline bytes.
    pub fn append_chunks(&mut self, mut next: Self) {
        match &mut self.stored {
            StoredBody::Chunks(chunks) => chunks.extend(next.chunks()),
            StoredBody::Inline(_) => self.stored = next.stored.clone(),
        }
        next.keep();
    }

    /// Returns the body's encryption key, if it has one.
    pub fn data_key(&self) -> Option<&DataKey> {
        self.key.as_ref().map(BodyKey::data_key)
    }

    /// Returns the body's location and encryption key, for the object's metadata. Also returns the bytes to store inline with
    /// that metadata, which are empty if the body is in chunks.
    ///
    /// # Errors
    /// If a long chunk list could not be stored.
    #[boxed]
    pub async fn place(&self) -> Result<(PlacedBody, Bytes), WriteError> {
        if let StoredBody::Inline(plain) = &self.stored {
            let key = self.key.as_ref();
            return Ok(self.coordinator.place_inline(plain, key, self.packing));
        }
        let list = BodyList {
            chunks: self.chunks().to_vec(),
            parts: Vec::new(),
        };
        let key = self.key.as_ref().map(|key| key.stored().clone());
        // `body_place` returns a boxed future, which keeps this future small for inline writes.
        let placed = self.coordinator.body_place(&self.owner, list, key);
        Ok((placed.await?, Bytes::new()))
    }

    /// Keeps the chunks when the body is dropped. Call this once a write that refers to them may have been sent.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Deletes the chunks, even after [`Self::keep`]. Call this only if no write that refers to them has succeeded or ever can.
    pub fn give_up(mut self) {
        self.is_kept = false;
    }
}

impl PlacedBody {
    /// Wraps a location whose chunk list needs no extra chunks.
    fn of(place: BodyPlace, packed_size: Option<u64>) -> Self {
        Self {
            place,
            packed_size,
            list: None,
        }
    }

    /// Returns what to record as the object's [packed size](ObjectHead::packed_size), together with [`Self::place`].
    pub fn packed_size(&self) -> Option<u64> {
        self.packed_size
    }

    /// Returns the location to record in the object's metadata.
    pub fn place(&self) -> &BodyPlace {
        &self.place
    }

    /// Prevents `Drop` from deleting the extra chunks that hold the chunk list, if there are any. See [`Body::keep`] for when to
    /// call this.
    pub fn keep(&mut self) {
        if let Some(list) = &mut self.list {
            list.keep();
        }
    }

    /// Deletes any extra chunks that hold the chunk list. See [`Body::give_up`] for when that is safe.
    pub fn give_up(self) {
        if let Some(list) = self.list {
            list.give_up();
        }
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if let StoredBody::Chunks(chunks) = &mut self.stored
            && !self.is_kept
        {
            let chunks = std::mem::take(chunks);
            self.coordinator.delete_chunks(chunks, Duration::ZERO);
        }
    }
}
