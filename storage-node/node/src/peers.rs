//! The requests that repairs send to other nodes.

use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use ringfort_wire::error::CallError;
use ringfort_wire::message::Call;
use ringfort_wire::transport::{Lane, Transport, call};
use std::time::Duration;

/// How long one request may take.
const DEADLINE: Duration = Duration::from_secs(10);

/// Sends a request in the lane of repairs.
pub(crate) fn ask_peer<C: Call>(
    transport: &dyn Transport,
    node: NodeId,
    request: C,
    payload: Payload,
) -> impl Future<Output = Result<(C::Reply, Payload), CallError>> {
    call(transport, node, Lane::Repair, request, payload, DEADLINE)
}
