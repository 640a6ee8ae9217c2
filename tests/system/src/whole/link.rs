//! A narrow link between the gateways and the nodes. Its connections share it evenly, and each sends one body after another.
//!
//! Bodies are far smaller here than in production, but take as long: a full chunk counts as 4 MB, and a full inline body as 128 kB.

use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex as FairMutex;
use tokio::time::Instant;

/// A connection sends this much before the next one has its turn.
const SLICE_BYTES: usize = 128_000;
/// As `TcpTransport` reports congestion.
const CONGESTED_AFTER: Duration = Duration::from_millis(250);
const CONGESTED_FOR: Duration = Duration::from_secs(2);

/// The sender and the receiver.
type Ends = (NodeId, NodeId);

#[derive(Default)]
struct Connection {
    sending: FairMutex<()>,
    /// When it last moved bytes that had waited long.
    congested_at: Mutex<Option<Instant>>,
}

pub(super) struct NarrowLink {
    mbit_per_s: u64,
    /// One for each direction.
    wires: [FairMutex<()>; 2],
    connections: Mutex<BTreeMap<(Ends, u8), Arc<Connection>>>,
}

impl NarrowLink {
    pub(super) fn new(mbit_per_s: u64) -> Self {
        Self {
            mbit_per_s,
            wires: Default::default(),
            connections: Mutex::default(),
        }
    }

    pub(super) fn is_congested(&self, ends: Ends, lane: Lane) -> bool {
        let connection = self.connections.lock().get(&(ends, lane.number())).cloned();
        let at = connection.and_then(|it| *it.congested_at.lock());
        at.is_some_and(|at| at.elapsed() < CONGESTED_FOR)
    }

    /// Waits until the payload has crossed the link.
    pub(super) async fn transmit(&self, (from, to): Ends, lane: Lane, payload: &[u8]) {
        let scale = if lane == Lane::Chunks { 1_000 } else { 128 };
        let id = ((from, to), lane.number());
        let connection = Arc::clone(self.connections.lock().entry(id).or_default());
        let queued_at = Instant::now();
        let _sending = connection.sending.lock().await;
        for slice in payload.chunks(SLICE_BYTES / scale) {
            let _turn = self.wires[usize::from(from < to)].lock().await;
            let bits = (slice.len() * scale * 8) as u64;
            tokio::time::sleep(Duration::from_micros(bits / self.mbit_per_s)).await;
            if queued_at.elapsed() > CONGESTED_AFTER {
                *connection.congested_at.lock() = Some(Instant::now());
            }
        }
    }
}
