//! Finds a network that carries small messages but loses large ones, such as a switch port with the wrong MTU.
//!
//! The probe is a ping with a payload. Nodes discard that payload, so no disk takes part, and slow or full
//! disks cannot fail the probe.

use crate::Coordinator;
use bytes::Bytes;
use futures_util::future::join_all;
use ringfort_ring::capacity::is_standard;
use ringfort_ring::id::{NodeId, PartitionId};
use ringfort_wire::error::CallError;
use ringfort_wire::message::PingRequest;
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use tokio::time::timeout;

const PAYLOAD_BYTES: usize = 256 << 10;
/// A node counts as up if it has answered this recently. A lost message breaks its connection, and so interrupts small calls too.
const HEARD_WITHIN_MS: u64 = 8_000;

impl Coordinator {
    /// Whether most partitions are out of reach for large messages, although their nodes answer small ones. If only a few are,
    /// uploads succeed by placing their chunks elsewhere.
    #[boxed]
    pub async fn loses_large_messages(&self) -> bool {
        let Some(view) = self.view() else {
            return false;
        };
        let heard = self.silences().into_iter();
        let up = heard.filter(|(_, silent_ms)| *silent_ms < HEARD_WITHIN_MS);
        let up: Vec<_> = up.map(|(node, _)| node).collect();

        let payload = &Bytes::from(vec![0; PAYLOAD_BYTES.min(self.inner.options.chunk_bytes)]);
        let probe = |&node| async move { self.carries(node, payload).await.then_some(node) };
        let reached = join_all(up.iter().map(probe)).await;
        let reached: Vec<_> = reached.into_iter().flatten().collect();

        let layout = &view.layout;
        let available_on = |nodes: &[NodeId]| {
            let serves = |replica| view.node(replica).is_some_and(|it| nodes.contains(&it));
            (0..layout.partition_count())
                .map(PartitionId)
                .filter(|it| is_standard(layout, *it) && layout.is_available(*it, serves))
                .count()
        };
        2 * available_on(&reached) < available_on(&up)
    }

    /// Whether the link to a node carries this payload, however slowly.
    async fn carries(&self, node: NodeId, payload: &Bytes) -> bool {
        let send = |lane| self.call(node, lane, PingRequest {}, payload.clone());
        let probe = async {
            match send(Lane::Chunks).await {
                // The node may be busy with clients' chunks. Clients cannot fill the lane for repairs.
                Err(CallError::TimedOut) => send(Lane::Repair).await,
                outcome => outcome,
            }
        };
        // Calls outlast their timeouts only while their link moves data.
        let Ok(outcome) = timeout(3 * self.inner.options.call_timeout, probe).await else {
            return true;
        };
        match outcome {
            // An unencrypted connection refuses pings, but only after it has read them.
            Ok(_) | Err(CallError::Refused(_)) => true,
            Err(CallError::Unreachable(_) | CallError::TimedOut) => false,
        }
    }
}
