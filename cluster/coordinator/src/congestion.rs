//! Distinguishes slow network links from nodes that do not answer. Time limits are meant for silent nodes, so work on a slow link
//! gets more time.

use super::Coordinator;
use super::types::BucketRef;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::RowKey;
use ringfort_wire::transport::{Lane, TRANSFER_MAX, Transport};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The network links from this process to the nodes of the layout.
#[derive(Clone)]
pub(super) struct Links {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) layout: watch::Receiver<Option<Arc<Layout>>>,
}

impl Links {
    /// Whether the network link to this node is congested in any lane (class of traffic).
    pub(super) fn is_congested(&self, node: NodeId) -> bool {
        Lane::ALL
            .into_iter()
            .any(|lane| self.transport.is_congested(node, lane))
    }

    /// Whether the network link to any node is congested in one of these lanes (classes of traffic).
    pub(super) fn is_any_congested(&self, lanes: &[Lane]) -> bool {
        let layout = self.layout.borrow().clone();
        let mut nodes = layout.iter().flat_map(|layout| &layout.nodes);
        nodes.any(|node| {
            lanes
                .iter()
                .any(|lane| self.transport.is_congested(node.id, *lane))
        })
    }

    /// Returns a function that says whether any link is congested in this lane, for use by a congestion window.
    pub(super) fn probe(&self, lane: Lane) -> impl Fn() -> bool + Send + Sync + use<> {
        let links = self.clone();
        move || links.is_any_congested(&[lane])
    }
}

/// Returns the deadline for the responses to calls that start now.
///
/// The deadline matters only on a slow network link. Otherwise the transport's own timeout ends each call sooner.
pub(super) fn round_deadline() -> Instant {
    Instant::now() + TRANSFER_MAX
}

impl Coordinator {
    /// Waits until this process's earlier writes to the row have finished. Returns `None` if `deadline` passes first.
    ///
    /// Otherwise returns a guard that keeps later writes waiting, and the new deadline. The deadline is extended if a slow
    /// network link caused the wait.
    pub(super) async fn row_turn<'a>(
        &'a self,
        bucket: BucketRef,
        row: &'a RowKey,
        mut deadline: Instant,
    ) -> Option<(impl Send + 'a, Instant)> {
        let mut turn = pin!(self.inner.queue.turn(row));
        let latest = deadline + TRANSFER_MAX;
        let options = &self.inner.options;
        loop {
            let taken = timeout_at(deadline, &mut turn).await;
            let now = Instant::now();
            if deadline < now + options.operation_timeout / 2
                && self.is_behind_slow_link(bucket, row)
            {
                deadline = latest.min(now + options.operation_timeout);
            }
            if taken.is_ok() || now >= deadline {
                return Some((taken.ok()?, deadline));
            }
        }
    }

    /// Whether a majority of the row's replicas is available, but the network link to at least one replica is congested.
    pub(super) fn is_behind_slow_link(&self, bucket: BucketRef, row: &RowKey) -> bool {
        let Some(place) = self.view().and_then(|view| view.place_row(bucket, row)) else {
            return false;
        };
        let mut recipients = place.recipients().into_iter();
        recipients.any(|(_, node)| self.inner.links.is_congested(node))
            && self.inner.health.has_quorum(&place)
    }
}
