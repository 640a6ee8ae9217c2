//! Pins all of the node's disks at once.

use crate::node::Node;
use futures_util::future::join_all;
use ringfort_wire::message::{PinReply, PinRequest};

pub(super) async fn answer(node: &Node, request: PinRequest) -> PinReply {
    let now_ms = node.environment().now_ms();
    let disks = node.disks_open().into_iter().map(|disk| async move {
        let engine = disk.engine();
        let pin = match request {
            PinRequest::Show => engine.check_pin(now_ms).await,
            PinRequest::Take { at_ms, for_ms } => engine
                .pin(
                    at_ms,
                    now_ms.saturating_add(for_ms),
                    node.layout().as_deref().cloned(),
                )
                .await
                .map(Some),
            PinRequest::Release => engine.unpin(now_ms).await,
        };
        (disk.id(), pin.map_err(|error| error.to_string()))
    });
    PinReply {
        disks: join_all(disks).await,
    }
}
