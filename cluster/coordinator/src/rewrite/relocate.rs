//! Finds object bodies that are stored differently than a new write would store them, for example replicated instead of
//! erasure-coded.

use crate::destination::{ChunkSpec, code_of};
use crate::{BucketRef, Coordinator, ReadError};
use bytes::Bytes;
use ringfort_ring::class::ClassName;
use ringfort_ring::layout::Layout;
use ringfort_ring::pool::ChunkHome;
use ringfort_types::id::ChunkId;
use ringfort_types::labels;
use ringfort_types::manifest::{ChunkRef, ObjectHead};
use ringfort_types::sealed::{ChunkSeal, Salt};
use ringfort_wire::seal::mac;
use ringfort_wire::task::boxed;

/// A planned move of an object's body to where its storage class keeps new bodies. Describes the body's storage before and after
/// the move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relocation {
    /// How the body is stored now, for example `inline`, `3 replicas` or `4+2`.
    pub from: String,
    /// How the body would be stored after the move.
    pub to: String,
    /// The body's bytes on all disks before the move.
    pub disk_bytes_before: u64,
    /// The body's bytes on all disks after the move.
    pub disk_bytes_after: u64,
}

impl Coordinator {
    /// Plans the move of a version's body to the place where its storage class stores new bodies.
    ///
    /// Returns `None` if the body is there already, or is in a tier (an external store). A body that is stored in chunks is never
    /// made inline.
    ///
    /// # Errors
    /// If the cluster has not formed, or the chunk list cannot be read.
    #[boxed]
    pub async fn plan_relocation(
        &self,
        bucket: BucketRef,
        head: &ObjectHead,
    ) -> Result<Option<Relocation>, ReadError> {
        if head.tiered().is_some() {
            return Ok(None);
        }
        let layout = self.layout().ok_or_else(ReadError::not_formed)?;
        let class = labels::storage_class(&head.extensions).and_then(ClassName::parse);
        let new_id = |len| {
            self.chunk_id(
                ChunkSpec {
                    class,
                    is_sealed: true,
                    len,
                },
                [0; 16],
            )
        };

        if head.body.is_inline() {
            let inline_max = if self.has_own_home(class) {
                0
            } else {
                self.inline_max_of(bucket)
            };
            let len = u32::try_from(head.size - head.saved_bytes()).unwrap_or(u32::MAX);
            return Ok((head.size > inline_max as u64).then(|| Relocation {
                from: "inline".to_owned(),
                to: describe(&layout, new_id(len)),
                disk_bytes_before: u64::from(len) * u64::from(layout.replicas),
                disk_bytes_after: disk_bytes(&layout, new_id(len), len),
            }));
        }

        let chunks = self.data_chunks(&head.body, head.size).await?;
        let home = layout.home_for(class);
        let misplaced = chunks
            .iter()
            .find(|it| ChunkHome::of_chunk(it.id.0) != home);
        Ok(misplaced.map(|first| Relocation {
            from: describe(&layout, first.id),
            to: describe(&layout, new_id(first.len)),
            disk_bytes_before: chunks
                .iter()
                .map(|it| disk_bytes(&layout, it.id, it.len))
                .sum(),
            disk_bytes_after: chunks
                .iter()
                .map(|it| disk_bytes(&layout, new_id(it.len), it.len))
                .sum(),
        }))
    }
}

/// Converts an encrypted inline body into a chunk without decrypting it. Both forms have the same ciphertext. Only the salt
/// moves, from the start of the inline body into the chunk's digest. The caller must give the chunk an id.
///
/// # Errors
/// If the body is empty, or its length does not match `head`.
pub fn inline_as_chunk(head: &ObjectHead, inline: &Bytes) -> Result<(ChunkRef, Bytes), ReadError> {
    let damaged = || ReadError::Corrupt("a sealed inline body has the wrong length".to_owned());
    let whole = inline
        .split_first_chunk()
        .filter(|_| inline.len() as u64 == head.inline_len());
    let (salt, frames): (&Salt, _) = whole.ok_or_else(damaged)?;
    let seal = ChunkSeal {
        salt: *salt,
        mac: mac(salt, frames),
        plain_len: head.size.try_into().map_err(|_| damaged())?,
        mac_fragments: 0,
        is_compressed: head.packed_size().is_some(),
    };
    let chunk = ChunkRef {
        id: ChunkId::default(),
        len: frames.len().try_into().map_err(|_| damaged())?,
        digest: seal.to_digest(),
    };
    Ok((chunk, inline.slice_ref(frames)))
}

fn describe(layout: &Layout, id: ChunkId) -> String {
    let partition = layout.chunk_placement().partition_of(id.0);
    match (layout.code_of(partition), layout.replicas_wanted(partition)) {
        (Some(code), _) => code.to_string(),
        (None, 1) => "1 replica".to_owned(),
        (None, replicas) => format!("{replicas} replicas"),
    }
}

fn disk_bytes(layout: &Layout, id: ChunkId, len: u32) -> u64 {
    let partition = layout.chunk_placement().partition_of(id.0);
    let len = u64::from(len);
    match (code_of(layout, id), layout.code_of(partition)) {
        (Some(code), _) => len * code.width() as u64 / code.k() as u64,
        (None, Some(code)) => len * (code.m() as u64 + 1),
        (None, None) => len * u64::from(layout.replicas_wanted(partition)),
    }
}
