//! Handles requests to create, show or remove a backup pin, or to free space for one, on all of the node's disks at once. A pin
//! keeps a disk's log segments unchanged while a backup copies them.

use crate::node::{Node, make_room};
use futures_util::future::join_all;
use ringfort_engine::EngineError;
use ringfort_wire::message::{PinReply, PinRequest};
use std::time::Duration;
use tokio::time::timeout;

const COMPACT_FOR: Duration = Duration::from_secs(4);

pub(super) async fn answer(node: &Node, request: PinRequest) -> PinReply {
    let now_ms = node.environment().now_ms();
    let disks = node.disks_open().into_iter().map(|disk| async move {
        let engine = disk.engine();
        let work = async {
            match request {
                PinRequest::Show => engine.check_pin(now_ms).await,
                PinRequest::ShowBooted => Ok(engine.booted_pin()),
                PinRequest::Take { at_ms, for_ms } => engine
                    .pin(
                        at_ms,
                        now_ms.saturating_add(for_ms),
                        node.layout().as_deref().cloned(),
                    )
                    .await
                    .map(Some),
                PinRequest::MakeRoom => match timeout(COMPACT_FOR, make_room(disk)).await {
                    Ok(done) => done.map(|()| None),
                    Err(_) => Err(EngineError::Full),
                },
                PinRequest::Release => engine.unpin(now_ms).await,
            }
        };
        // A hung disk must not hold back the other disks' answers.
        let pin = engine.while_available(work).await;
        (
            disk.id(),
            pin.and_then(|it| it.map_err(|error| error.to_string())),
        )
    });
    PinReply {
        disks: join_all(disks).await,
    }
}
