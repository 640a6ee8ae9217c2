//! Tells a node that has just started what clients are doing.
//!
//! A node often restarts to get a new disk. Its rebuild would run at the limit until the gateways' next reports, and then at the
//! floor until the next baseline.

use super::Node;
use futures_util::future::{FutureExt as _, select_ok};
use ringfort_jobs::Clients;
use ringfort_wire::message::{ReadTrafficRequest, TrafficHistory};
use ringfort_wire::transport::{Transport, ask_node};
use std::time::Duration;

const ATTEMPTS_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const DEADLINE: Duration = Duration::from_secs(1);

impl Node {
    /// Copies the recent traffic from a control node. It soon gives up, because the gateways' reports then arrive anyway.
    pub(super) async fn learn_traffic(&self, transport: &dyn Transport, clients: &Clients) {
        for _ in 0..ATTEMPTS_MAX {
            if let Some(history) = self.ask_traffic(transport).await {
                clients.note_history(&history, self.inner.environment.now_ms());
                return self.inner.traffic.lock().0.extend(history.0);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn ask_traffic(&self, transport: &dyn Transport) -> Option<TrafficHistory> {
        let layout = self.layout()?;
        let (mut nodes, _) = layout.control_ids();
        nodes.retain(|node| *node != self.id());
        if nodes.is_empty() {
            return None;
        }
        let ask = |node| ask_node(transport, node, ReadTrafficRequest {}, DEADLINE).boxed();
        let calls: Vec<_> = nodes.into_iter().map(ask).collect();
        let (history, _) = select_ok(calls).await.ok()?;
        Some(history)
    }
}
