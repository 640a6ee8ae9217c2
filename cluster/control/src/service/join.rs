//! Answers a Join at the node that created the cluster.

use super::{ControlDoor, off_thread, unavailable};
use crate::authority::Authority;
use crate::entries;
use crate::file_threads::FileThreads;
use crate::plane::ControlError;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{JoinReply, JoinRequest, Role};
use std::sync::Arc;
use std::time::Duration;

/// A joiner does not wait any longer, so the answer must come sooner.
const JOIN_MAX: Duration = Duration::from_secs(7);

/// Answers a Join. A node that comes to a formed cluster is in the layout before it hears that it has joined.
pub(super) async fn admit(
    authority: Option<Arc<Authority>>,
    control: Option<ControlDoor>,
    threads: &FileThreads,
    join: JoinRequest,
) -> Result<JoinReply, NodeError> {
    let Some(authority) = authority else {
        return Ok(JoinReply::Refused(
            "this node does not admit members: join at the node that `ringfort cluster init` was run for".to_owned(),
        ));
    };
    if let (Role::Node, Some(control)) = (join.role, &control)
        && control.layouts.current().is_some()
    {
        // This fetches the newest layout, which decides which ids are taken.
        let read = tokio::time::timeout(JOIN_MAX, control.plane.read()).await;
        if !matches!(read, Ok(Ok(_))) {
            return Err(unavailable("cannot read the layout now; try again"));
        }
    }
    let (id, name) = (join.id, join.name.clone());
    // It runs to completion even if the caller leaves; the joiner may retry.
    let asked = Arc::clone(&authority);
    let answer = off_thread(threads, move || asked.join(&join)).await?;
    let reply = answer.map_err(|error| {
        tracing::error!(%error, "a join failed");
        NodeError::new(NodeErrorCode::Io, error.to_string())
    })?;
    let is_joined = matches!(reply, JoinReply::Joined { .. });
    let owed = off_thread(threads, move || authority.owed_to_layout(id)).await?;
    let Some(new) = owed.filter(|_| is_joined) else {
        return Ok(reply);
    };
    let Some(control) = control else {
        return Err(unavailable("this node cannot change the layout"));
    };
    let taking_in = control
        .plane
        .update(|layout| entries::take_in(layout, &new));
    // If cancelled, it may still happen: then the next try finds the node in the layout.
    let Ok(taken_in) = tokio::time::timeout(JOIN_MAX, taking_in).await else {
        return Err(unavailable("cannot change the layout now; try again"));
    };
    match taken_in {
        Ok(layout) => {
            tracing::info!(%name, %id, version = layout.version, "a node is in the layout now; it holds nothing yet");
            Ok(reply)
        }
        Err(ControlError::Refused(why)) => Ok(JoinReply::Refused(why)),
        Err(error) => {
            tracing::warn!(%name, %id, %error, "cannot add a joining node to the layout yet");
            Err(unavailable(format!("{error}; try again")))
        }
    }
}
