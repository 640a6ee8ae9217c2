//! Checks that one version is readable. A failed read counts as damage only if the version still exists afterwards, because a
//! concurrent deletion also removes its chunks.

use crate::tier_store::TierStores;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use ringfort_coordinator::{BucketRef, Coordinator, ReadError};
use ringfort_kms::{EnvelopeVerifier, KmsError};
use ringfort_ring::piece::chunk_of;
use ringfort_ring::register::versions::Version;
use ringfort_types::data_key::{DataKey, StoredKey};
use ringfort_types::id::{ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{BodyPlace, ChunkRef, KeyState};
use ringfort_types::tier::TieredBody;
use ringfort_wire::compression::unpack;
use ringfort_wire::seal::open_chunk;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const CHUNKS_AT_ONCE: usize = 4;
const LOOKUPS_AT_ONCE: usize = 16 * CHUNKS_AT_ONCE;
/// The sampling interval for checking erasure-coding parity: a version's first chunk is checked, and then every 16th.
const PARITY_SAMPLE_EVERY: usize = 16;

/// A version to check.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct VersionToCheck {
    pub(crate) key: ObjectKey,
    pub(crate) version: Version,
    pub(crate) original_id: Option<String>,
    /// The index of the chunk to start at. Earlier pages have already checked the chunks before it.
    pub(crate) first_chunk: usize,
}

pub(crate) enum CheckOutcome {
    /// The version was deleted or overwritten after it was listed.
    Gone,
    /// The stored bytes exist, but the data key cannot be unwrapped.
    Undecryptable(KmsError),
    /// The version can be read, but the parity of this chunk does not decode to its data.
    WrongParity(ChunkId),
    /// `bytes` bytes were read successfully. If more is left, `next_chunk` says where to continue.
    Read {
        bytes: u64,
        parity_samples: u64,
        next_chunk: Option<usize>,
    },
}

/// Why a version could not be read.
#[derive(Debug)]
pub(crate) struct CheckError {
    pub(crate) error: ReadError,
    /// The chunk that failed, if it is in the cluster.
    pub(crate) chunk: Option<ChunkId>,
}

impl From<ReadError> for CheckError {
    fn from(error: ReadError) -> Self {
        Self { error, chunk: None }
    }
}

/// How much of a body is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// The check reads the whole body.
    Full,
    /// The check reads one byte of each chunk. For an erasure-coded chunk, it reads one byte per fragment, from enough fragments
    /// to decode the chunk. For a body in a remote store, it reads one byte of each remote object.
    Quick,
    /// Like `Quick`, but cheaper. A chunk is not read at all if the disks' indexes list it as present. Bodies in remote stores
    /// are skipped.
    Local,
    /// The check reads one whole chunk. For an erasure-coded chunk, the id may also be that of a fragment.
    Chunk(ChunkId),
}

/// Where a version is stored.
#[derive(PartialEq)]
struct VersionLocation {
    row: RowKey,
    body: BodyPlace,
    /// The body's location in a tier (a remote store), if it has moved there. A local copy made by RestoreObject is temporary,
    /// and is not checked.
    remote: Option<TieredBody>,
    size: u64,
}

pub(crate) struct VersionChecker<'a> {
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) keys: &'a EnvelopeVerifier,
    pub(crate) tiers: &'a TierStores,
    pub(crate) bucket: BucketRef,
    pub(crate) depth: Depth,
    /// The time after which a check starts no further reads.
    pub(crate) budget: Duration,
}

/// The outcome of a check that must start over, because the version moved while it was being checked. For example, a version's
/// metadata moves to another storage key when a newer version is written.
const MOVED: CheckOutcome = CheckOutcome::Read {
    bytes: 0,
    parity_samples: 0,
    next_chunk: Some(0),
};

impl VersionChecker<'_> {
    #[boxed]
    pub(crate) async fn check(
        &self,
        to_check: &VersionToCheck,
    ) -> Result<CheckOutcome, CheckError> {
        let Some(stored) = self.locate(to_check).await? else {
            return Ok(CheckOutcome::Gone);
        };

        let read = if let Some(body) = &stored.remote {
            let read = match self.read_remote(to_check, body, stored.size).await {
                Err(ReadError::Corrupt(why)) if stored.body.named_chunks().len() > 0 => {
                    Err(ReadError::Corrupt(format!(
                        "{why}. Do not delete it: its restored copy replaces that object when it expires"
                    )))
                }
                read => read,
            };
            read.map_err(CheckError::from)
        } else if stored.body.is_inline() {
            self.read_inline(to_check, &stored)
                .await
                .map_err(CheckError::from)
        } else {
            self.read_chunks(to_check, &stored).await
        };

        if matches!(
            read,
            Ok(CheckOutcome::Read {
                next_chunk: None,
                ..
            })
        ) && let Some(envelope) = stored.body.envelope()
            && let Err(error) = self.keys.verify(envelope).await
        {
            return Ok(CheckOutcome::Undecryptable(error));
        }

        // A failure counts only if the version is still stored in the same place.
        let Err(error) = read else {
            return read;
        };
        match self.locate(to_check).await? {
            None => Ok(CheckOutcome::Gone),
            Some(now) if now == stored => Err(error),
            Some(_) => Ok(MOVED),
        }
    }

    fn is_quick(&self) -> bool {
        matches!(self.depth, Depth::Quick | Depth::Local)
    }

    async fn locate(
        &self,
        to_check: &VersionToCheck,
    ) -> Result<Option<VersionLocation>, ReadError> {
        let id = to_check.version.id;
        let mut row = RowKey::object(self.bucket.id, to_check.key.clone());
        let mut state = self.read_state(&row, false).await?;
        if state.keeps_row(id) {
            row.key = to_check.key.row_of(id);
            let older = self.read_state(&row, false).await?;
            state = state.resolve_kept_row(id, Some(older)).unwrap_or_default();
        }
        let is_there = holds(&state, to_check);
        Ok(state.head.filter(|_| is_there).map(|head| VersionLocation {
            row,
            size: head.size,
            remote: head.tiered(),
            body: head.body,
        }))
    }

    async fn read_state(&self, row: &RowKey, wants_body: bool) -> Result<KeyState, ReadError> {
        let read = self
            .coordinator
            .read::<KeyState>(self.bucket, row, wants_body);
        Ok(read.await?.state.unwrap_or_default())
    }

    async fn read_inline(
        &self,
        to_check: &VersionToCheck,
        stored: &VersionLocation,
    ) -> Result<CheckOutcome, ReadError> {
        // A quick check skips an inline body. It is stored together with the metadata, so it cannot be missing.
        if !self.is_quick() && !holds(&self.read_state(&stored.row, true).await?, to_check) {
            return Ok(MOVED);
        }
        Ok(CheckOutcome::Read {
            bytes: if self.is_quick() { 0 } else { stored.size },
            parity_samples: 0,
            next_chunk: None,
        })
    }

    async fn read_chunks(
        &self,
        to_check: &VersionToCheck,
        stored: &VersionLocation,
    ) -> Result<CheckOutcome, CheckError> {
        let mut chunks = self
            .coordinator
            .data_chunks(&stored.body, stored.size)
            .await?;
        let began = Instant::now();
        let mut next = to_check.first_chunk;
        let mut bytes = 0;
        if let Depth::Chunk(id) = self.depth {
            chunks.retain(|chunk| chunk.id == id || chunk.id.0 == chunk_of(id.0));
            next = 0;
        }

        let mut parity_samples = 0;
        let mut indexed = BTreeSet::new();
        let first = next;
        for batch in chunks
            .get(next..)
            .unwrap_or_default()
            .chunks(CHUNKS_AT_ONCE)
        {
            if self.depth == Depth::Local && (next - first).is_multiple_of(LOOKUPS_AT_ONCE) {
                let ahead = &chunks[next..chunks.len().min(next + LOOKUPS_AT_ONCE)];
                indexed = self.coordinator.indexed_chunks(ahead).await;
            }

            let reads: Vec<_> = batch
                .iter()
                .filter(|chunk| !indexed.contains(&chunk.id))
                .map(|chunk| self.read_chunk(&stored.body, *chunk))
                .collect();
            bytes += (batch.len() - reads.len()) as u64;
            bytes += try_join_all(reads).await?.into_iter().sum::<u64>();

            if next.is_multiple_of(PARITY_SAMPLE_EVERY) {
                match self.coordinator.check_parity(batch[0]).await {
                    Some(true) => parity_samples += 1,
                    Some(false) => return Ok(CheckOutcome::WrongParity(batch[0].id)),
                    None => {}
                }
            }

            next += batch.len();
            let has_answers = chunks.get(next).is_some_and(|it| indexed.contains(&it.id));
            if began.elapsed() >= self.budget && !has_answers {
                break;
            }
        }

        Ok(CheckOutcome::Read {
            bytes,
            parity_samples,
            next_chunk: (next < chunks.len()).then_some(next),
        })
    }

    async fn read_remote(
        &self,
        to_check: &VersionToCheck,
        body: &TieredBody,
        size: u64,
    ) -> Result<CheckOutcome, ReadError> {
        if self.depth == Depth::Local {
            return Ok(CheckOutcome::Read {
                bytes: 0,
                parity_samples: 0,
                next_chunk: None,
            });
        }

        let remote = self.tiers.open_body_fresh(body, size).await?;
        let count = remote.list.chunks.len();
        let began = Instant::now();
        let mut next = to_check.first_chunk;
        let mut bytes = 0;
        let mut stored = remote.clone().chunks(self.coordinator, next..count);
        while next < count {
            if self.is_quick() {
                next = remote.probe_from(next).await?;
                bytes += 1;
            } else {
                stored.try_next().await?;
                let seal = remote.list.chunks[next].seal();
                bytes += seal.map_or(0, |it| u64::from(it.plain_len));
                next += 1;
            }
            if began.elapsed() >= self.budget {
                break;
            }
        }

        Ok(CheckOutcome::Read {
            bytes,
            parity_samples: 0,
            next_chunk: (next < count).then_some(next),
        })
    }

    /// Checks one chunk, and returns how many of the body's bytes were read. An encrypted chunk is checked by its MAC, which
    /// needs no key. A compressed one is also decoded, unless that would take a key from the KMS.
    async fn read_chunk(&self, body: &BodyPlace, chunk: ChunkRef) -> Result<u64, CheckError> {
        let failed = |error| CheckError {
            error,
            chunk: Some(chunk.id),
        };
        if self.is_quick() {
            let probed = self.coordinator.probe_chunk(chunk).await;
            return probed.map(|()| 1).map_err(failed);
        }
        let _memory = self.coordinator.reserve_whole(&chunk).await;
        let read = self.coordinator.read_chunk(chunk, 0..chunk.len).await;
        let stored = read.map_err(failed)?;
        if let Some(StoredKey::Bare(key)) = body.key()
            && chunk.is_compressed()
        {
            check_blocks(key, &chunk, stored).await.map_err(failed)?;
        }
        Ok(body.plain_len(&chunk).unwrap_or(chunk.len).into())
    }
}

async fn check_blocks(key: &DataKey, chunk: &ChunkRef, stored: Bytes) -> Result<(), ReadError> {
    let packed = open_chunk(key, chunk, &(0..chunk.content_len()), stored);
    let packed = packed.map_err(|error| ReadError::Corrupt(error.to_string()))?;
    let plain_len = chunk.plain_len().into();
    for block in unpack(packed, plain_len, 0..plain_len)? {
        drop(block?);
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn holds(state: &KeyState, to_check: &VersionToCheck) -> bool {
    let newest = state.versions().newest;
    newest.is_some_and(|newest| newest.id == to_check.version.id)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::tests::{new_bucket, put_text};
    use crate::{Objects, PutOptions, System};
    use ringfort_catalog::testing::OneNode;
    use ringfort_s3::versioning::Versioning;

    #[tokio::test(start_paused = true)]
    async fn a_version_is_unreadable_if_its_key_is_missing_from_its_source() {
        let node = OneNode::default();
        let catalog = node.catalog_with_keys(&[1]);
        let bucket = new_bucket(&catalog, Versioning::Unversioned).await;
        let mut given = ringfort_catalog::Protections::default();
        given.set("default-encryption", "AES256");
        let objects = Objects::new(catalog.stating(given));
        let key = ObjectKey::parse("key").unwrap();
        let object = objects.object(&System, &bucket, &key);
        put_text(object, "one", PutOptions::default())
            .await
            .unwrap();

        let to_check = VersionToCheck {
            key: key.clone(),
            version: object.state().await.unwrap().versions().newest.unwrap(),
            original_id: None,
            first_chunk: 0,
        };
        for (catalog, is_named) in [
            (node.catalog_with_keys(&[1, 2]), false),
            (node.catalog_with_keys(&[2]), true),
            // A process without any key file, such as a storage node, must not report the version as undecryptable.
            (node.catalog(), false),
        ] {
            let checker = VersionChecker {
                coordinator: catalog.coordinator(),
                keys: &catalog.kms().verifier(),
                tiers: objects.tier_stores(),
                bucket: bucket.reference,
                depth: Depth::Quick,
                budget: Duration::MAX,
            };
            let outcome = checker.check(&to_check).await.unwrap();
            assert_eq!(matches!(outcome, CheckOutcome::Undecryptable(_)), is_named);
        }
    }
}
