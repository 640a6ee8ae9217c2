//! Finds the buckets whose record a recovery has lost (docs/internals/design/restores.md).

use super::deadline::in_time;
use ringfort_coordinator::Coordinator;
use ringfort_wire::message::UsageRequest;
use std::collections::BTreeSet;

/// Returns the ids of the buckets that have objects, but no record. It looks only until the operator ends the deletion hold.
pub(super) async fn buckets(coordinator: &Coordinator) -> Option<Result<Vec<String>, String>> {
    coordinator.layout()?.deletions_held_since_ms?;
    let request = UsageRequest {
        buckets: Vec::new(),
    };
    let mut ids = BTreeSet::new();
    for (_, reply) in coordinator.ask_all_nodes(&request).await {
        // A silent node is a finding of its own.
        let disks = reply.into_iter().flat_map(|it| it.disks);
        ids.extend(disks.flat_map(|it| it.held).map(|(id, ..)| id));
    }
    if ids.is_empty() {
        return None;
    }
    // List the buckets last, so that the list includes any that was created meanwhile.
    let known = in_time(Box::pin(coordinator.bucket_ids())).await;
    Some(known.map(|known| {
        ids.retain(|id| !known.contains(id));
        ids.iter().map(ToString::to_string).collect()
    }))
}
