//! Who runs which release.

use super::Role;
use crate::release::Release;
use ringfort_ring::id::NodeId;
use serde::{Deserialize, Serialize};

/// Report the releases of this node and its callers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasesRequest {}

/// The answer to a Releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasesReply {
    /// The node's own.
    pub own: Release,
    /// Members that are connected to it, or were lately.
    pub callers: Vec<Caller>,
}

/// A member that calls a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// Its id.
    pub id: NodeId,
    /// Its role.
    pub role: Role,
    /// Where it calls from.
    pub address: String,
    /// Its release, by its last hello.
    pub release: Release,
    /// How long ago that hello was, in milliseconds.
    pub met_ms_ago: u64,
    /// How long ago its last connection ended, in seconds; `None`: it is connected.
    pub left_s_ago: Option<u64>,
}
