//! What can go wrong between two processes.

use serde::{Deserialize, Serialize};

/// A request failed on a node, for a reason other than the register's rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code:?}: {message}")]
pub struct NodeError {
    /// The kind of error.
    pub code: NodeErrorCode,
    /// A sentence for the log. Never shown to an S3 client.
    pub message: String,
}

impl NodeError {
    /// An error.
    pub fn new(code: NodeErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// The error for a message that breaks the protocol.
    pub fn malformed(message: impl Into<String>) -> Self {
        Self::new(NodeErrorCode::Malformed, message)
    }
}

/// Kinds of error. Discriminants are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum NodeErrorCode {
    /// Stored bytes fail their checksum.
    Corrupt = 0,
    /// The disk failed.
    Io = 1,
    /// The disk is full.
    Full = 2,
    /// The disk no longer accepts writes.
    WritesClosed = 3,
    /// The named replica is not on this node.
    NotMember = 4,
    /// This release does not know the request.
    UnknownRequest = 5,
    /// The body does not match the message kind.
    Malformed = 6,
    /// The peer may not ask this.
    Unauthorised = 7,
    /// The frame belongs to another cluster or an older era.
    WrongCluster = 8,
    /// The node is starting or stopping.
    Unavailable = 9,
    /// The bytes received do not match the given digest.
    DigestMismatch = 10,
}

/// Why a call got no valid reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent, or the connection broke: the request may or may not have been carried out.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// No answer in time: the request may or may not have been carried out.
    #[error("timed out")]
    TimedOut,
    /// The node answered with an error.
    #[error(transparent)]
    Refused(#[from] NodeError),
}
