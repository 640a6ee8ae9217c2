//! Requests to one register of one replica.

use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Epoch, Generation, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Refusal};
use ringfort_types::id::RowKey;
use serde::{Deserialize, Serialize};

/// Promise a ballot, and show what is accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrepareRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The row's partition.
    pub partition: PartitionId,
    /// The row.
    pub key: RowKey,
    /// Ballot, epoch, generation, birth.
    pub claim: Claim,
}

/// The answer to a Prepare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrepareReply {
    /// Promised. The values returned are durable.
    Promised {
        /// Zero: the empty register.
        accepted: Ballot,
        /// The encoded state, without the inline body; `None` for the empty register.
        state: Option<Bytes>,
        /// The replica's floor.
        floor: Ballot,
        /// Whether its disk is full: it will refuse an Accept of a new value that needs space.
        is_full: bool,
    },
    /// Not promised.
    Refused(Refusal),
}

/// A ballot will have no Accept, so other Prepares need not wait for one. Safe to lose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithdrawRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The row.
    pub key: RowKey,
    /// The round's ballot.
    pub ballot: Ballot,
}

/// The answer to a Withdraw.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithdrawReply {}

/// Accept a value, or a replayed Accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The row's partition.
    pub partition: PartitionId,
    /// The row.
    pub key: RowKey,
    /// Ballot, epoch, generation, birth.
    pub claim: Claim,
    /// The encoded state.
    pub state: Bytes,
}

impl AcceptRequest {
    /// Even a full disk accepts a state up to this size if it has no body. That includes deletes.
    pub const SMALL_STATE_BYTES: usize = 4 * 1024;

    /// Whether a full disk refuses these bytes as a new value.
    pub fn takes_room(key: &RowKey, state_len: usize, body_len: usize) -> bool {
        !key.bucket.may_use_reserve() && (body_len > 0 || state_len > Self::SMALL_STATE_BYTES)
    }
}

/// The answer to an Accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcceptReply {
    /// Fsynced.
    Accepted,
    /// Not accepted.
    Refused(Refusal),
}

/// Read a row's durable state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The row's partition.
    pub partition: PartitionId,
    /// The row's epoch, as the reader knows it.
    pub epoch: Epoch,
    /// The bucket's generation, as the reader knows it.
    pub generation: Generation,
    /// The row.
    pub key: RowKey,
    /// Whether to send the inline body as the payload.
    pub wants_body: bool,
}

/// The answer to a Read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadReply {
    /// The durable state.
    Row {
        /// Zero: the empty register.
        accepted: Ballot,
        /// The encoded state; `None` for the empty register.
        state: Option<Bytes>,
    },
    /// The replica refused.
    Refused(Refusal),
}

/// Read the durable rows of an upload's parts, in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadPartsRequest {
    /// The addressed replica.
    pub to: Replica,
    /// The key's partition.
    pub partition: PartitionId,
    /// The row's epoch, as the reader knows it.
    pub epoch: Epoch,
    /// The bucket's generation, as the reader knows it.
    pub generation: Generation,
    /// The key's row; its `part` names the upload, and the number after which to begin.
    pub after: RowKey,
    /// At most this many rows, 1 to 1,000.
    pub limit: u32,
}

/// The answer to a ReadParts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadPartsReply {
    /// The rows found.
    Parts {
        /// Number, ballot, encoded state.
        rows: Vec<(u16, Ballot, Bytes)>,
        /// Whether no more rows follow.
        is_complete: bool,
    },
    /// The replica refused.
    Refused(Refusal),
}
