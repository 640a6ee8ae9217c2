//! Handles the holds that keep an object's chunks from being deleted during a download. Every disk gets each hold, because the
//! chunks may be on any of them.

use crate::node::Node;
use ringfort_wire::message::{
    HeldBodiesReply, HeldBodiesRequest, HoldBodiesReply, HoldBodiesRequest,
};
use std::time::Duration;

pub(super) fn hold(node: &Node, request: &HoldBodiesRequest) -> HoldBodiesReply {
    let length = Duration::from_millis(u64::from(request.hold_ms));
    for disk in node.disks_open() {
        disk.deletions().hold(&request.bodies, length);
    }
    HoldBodiesReply {}
}

pub(super) fn held(node: &Node, request: HeldBodiesRequest) -> HeldBodiesReply {
    let disks = node.disks_open();
    let mut held = request.bodies;
    held.retain(|body| {
        let mut all = disks.iter();
        all.any(|disk| disk.deletions().held_until(*body).is_some())
    });
    HeldBodiesReply { held }
}
