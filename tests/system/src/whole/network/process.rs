//! A process on the network: its name, its certificate, and whether it still runs.

use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::id::NodeId;
use ringfort_wire::transport::Peer;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether a process still runs. Tasks that it began go on after a crash, for nobody can find them all; but nothing that
/// they say reaches anyone.
#[derive(Clone, Debug, Default)]
pub struct Life {
    is_over: Arc<AtomicBool>,
    /// The disks of its machine, which dies when the power goes in the middle of an operation.
    disks: Arc<[SimulatedDisk]>,
}

impl Life {
    /// Of a process whose machine has disks.
    #[must_use]
    pub fn on(disks: Arc<[SimulatedDisk]>) -> Self {
        Self {
            disks,
            ..Self::default()
        }
    }

    /// The process is gone.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Whether it is.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed) || self.disks.iter().any(SimulatedDisk::is_down)
    }
}

/// A process, as people read it.
#[must_use]
pub fn short(node: NodeId) -> String {
    match node.0[15] {
        OPERATOR => "operator".to_owned(),
        STRANGER => "stranger".to_owned(),
        number => match number.checked_sub(GATEWAYS_FROM) {
            Some(gateway) => format!("g{gateway}"),
            None => format!("n{number}"),
        },
    }
}

/// What a process' certificate would say.
pub(super) fn peer(process: NodeId) -> Peer {
    match process.0[15] {
        STRANGER => Peer::Stranger,
        GATEWAYS_FROM..STRANGER => Peer::Gateway(process),
        _ => Peer::Node(process),
    }
}

/// Gateways are numbered from here on, nodes below.
pub const GATEWAYS_FROM: u8 = 100;
/// Who has no certificate yet.
pub const STRANGER: u8 = 254;
/// Who is no process of the cluster, and may ask all the same.
pub const OPERATOR: u8 = 255;
