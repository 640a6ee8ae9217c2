//! The messages that carry a large body in pieces.

use crate::protocol::message::VersionPosition;
#[cfg(test)]
use ringfort_objects::history::PieceStatus;
use ringfort_objects::history::ReplicaObject;
use ringfort_types::id::UploadId;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A request with the operation `Piece`.
#[derive(Serialize, Deserialize)]
pub(crate) enum PieceMessage {
    /// An object of so many units. Answered with a `PieceStatus`.
    Offer(VersionPosition, Box<ReplicaObject>, u16),
    /// Followed by these units, which hold so many bytes of the object. Answered with `true`.
    Piece(UploadId, Range<u16>, u64),
}

#[cfg(test)]
ringfort_pins::pin!("replication-pieces", types: [PieceMessage, PieceStatus]);
