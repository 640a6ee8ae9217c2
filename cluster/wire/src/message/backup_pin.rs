//! Pins, which make a running node's disks safe to copy.

use ringfort_ring::id::DiskId;
use serde::{Deserialize, Serialize};

/// What to do with the pins of a node's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PinRequest {
    /// Only report them.
    Show,
    /// Pin each disk that has no pin in force.
    Take {
        /// The caller's time, which names the pin on all disks.
        at_ms: u64,
        /// How long it lasts.
        for_ms: u64,
    },
    /// End them, and report what they were.
    Release,
    /// Compact disks with little room for a moment. One that has more to do reports an error.
    MakeRoom,
    /// Report only the pins that disks have started with, and that no operator has ended.
    ShowBooted,
}

/// The answer to a Pin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinReply {
    /// The last pin of each open disk, or why the disk has failed.
    pub disks: Vec<(DiskId, Result<Option<PinStatus>, String>)>,
}

/// A disk's last pin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinStatus {
    /// When it was taken.
    pub at_ms: u64,
    /// When it expires, by the node's clock.
    pub until_ms: u64,
    /// How many disks the cluster used then.
    pub disks: u64,
    /// What has become of it.
    pub state: PinState,
}

/// What has become of a pin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PinState {
    /// It is in force.
    Held,
    /// It held until an operator ended it.
    Released,
    /// Its time ran out.
    Expired,
    /// The disk needed the space.
    Broken,
    /// It had expired or broken, and an operator has been told.
    Dismissed,
    /// The disk is a restored copy that has not run yet.
    Restored,
}
