//! The bodies that clients are downloading. Nodes postpone the deletion of their chunks
//! (docs/internals/design/garbage.md).

use ringfort_types::manifest::BodyOwner;
use serde::{Deserialize, Serialize};

/// Delete no chunk of these bodies for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldBodiesRequest {
    /// For how long, in milliseconds.
    pub hold_ms: u32,
    /// The owners of their chunks. A body in a tier goes by the upload in its name.
    pub bodies: Vec<BodyOwner>,
}

/// The answer to a HoldBodies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldBodiesReply {}

/// Which of these bodies are held?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBodiesRequest {
    /// As in a HoldBodies.
    pub bodies: Vec<BodyOwner>,
}

/// The answer to a HeldBodies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBodiesReply {
    /// Those that are.
    pub held: Vec<BodyOwner>,
}
