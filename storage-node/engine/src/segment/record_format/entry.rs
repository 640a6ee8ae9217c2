//! The contents of a record, and the conversion from mutations to records.

use crate::segment::location::Location;
use crate::types::Mutation;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Incarnation, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, RowKey};
use ringfort_types::manifest::ChunkOwner;

/// Identifies a *fact*: a small value of a partition or bucket that only ever rises.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FactKey {
    Floor(PartitionId),
    Bound(PartitionId),
    Epoch(PartitionId),
    Joined(PartitionId),
    Lost(PartitionId),
    Synced(PartitionId),
    Generation(BucketId),
}

/// A record's contents, without its payload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Entry {
    Row {
        partition: PartitionId,
        epoch: Epoch,
        ballot: Ballot,
        state_len: u32,
        key: RowKey,
    },
    DropRow {
        key: RowKey,
        ballot: Ballot,
    },
    Chunk {
        id: ChunkId,
        partition: PartitionId,
        epoch: Epoch,
        digest: [u8; 32],
        owner: ChunkOwner,
    },
    /// A chunk whose bytes are the payload of the earlier `Chunk` record at `target`.
    Link {
        id: ChunkId,
        partition: PartitionId,
        epoch: Epoch,
        digest: [u8; 32],
        owner: ChunkOwner,
        target: Location,
    },
    DeleteChunk {
        id: ChunkId,
    },
    /// A small value of a partition or bucket. The highest value for a key wins. Plain numbers are stored in the ballot's time
    /// field.
    Fact {
        key: FactKey,
        value: Ballot,
    },
    EndMarker,
}

/// Wraps a plain number in a ballot, the type in which all facts are stored.
pub(crate) fn number(value: u64) -> Ballot {
    Ballot {
        time: Timestamp(value),
        incarnation: Incarnation::default(),
    }
}

/// Splits a mutation into its entry and the two pieces of its payload. Returns `None` if a length does not fit the format.
pub(crate) fn split(mutation: Mutation) -> Option<(Entry, Bytes, Bytes)> {
    let fact = |key, value| (Entry::Fact { key, value }, Bytes::new(), Bytes::new());
    Some(match mutation {
        Mutation::Row {
            partition,
            epoch,
            key,
            ballot,
            state,
            body,
        } => {
            let entry = Entry::Row {
                partition,
                epoch,
                ballot,
                state_len: u32::try_from(state.len()).ok()?,
                key,
            };
            u32::try_from(state.len().checked_add(body.len())?).ok()?;
            (entry, state, body)
        }
        Mutation::DropRow { key, ballot } => {
            (Entry::DropRow { key, ballot }, Bytes::new(), Bytes::new())
        }
        Mutation::Chunk {
            id,
            partition,
            epoch,
            owner,
            digest,
            data,
        } => {
            u32::try_from(data.len()).ok()?;
            let entry = Entry::Chunk {
                id,
                partition,
                epoch,
                digest,
                owner,
            };
            (entry, Bytes::new(), data)
        }
        Mutation::Link {
            id,
            partition,
            epoch,
            owner,
            digest,
            source: _,
        } => {
            let entry = Entry::Link {
                id,
                partition,
                epoch,
                digest,
                owner,
                // A placeholder that the writer fills in, because the source chunk may move while the link is queued.
                target: Location::default(),
            };
            (entry, Bytes::new(), Bytes::new())
        }
        Mutation::DeleteChunk { id } => (Entry::DeleteChunk { id }, Bytes::new(), Bytes::new()),
        Mutation::Floor { partition, ballot } => fact(FactKey::Floor(partition), ballot),
        Mutation::Bound { partition, bound } => fact(FactKey::Bound(partition), number(bound.0)),
        Mutation::Epoch { partition, epoch } => fact(FactKey::Epoch(partition), number(epoch.0)),
        Mutation::Joined { partition, epoch } => fact(FactKey::Joined(partition), number(epoch.0)),
        Mutation::Synced { partition, epoch } => fact(FactKey::Synced(partition), number(epoch.0)),
        Mutation::Lost { partition, joined } => {
            // Store the epoch plus one, because a stored zero means that nothing was lost, and 0 is a valid epoch.
            fact(FactKey::Lost(partition), number(joined.0.saturating_add(1)))
        }
        Mutation::Generation { bucket, generation } => {
            fact(FactKey::Generation(bucket), number(generation.0))
        }
    })
}
