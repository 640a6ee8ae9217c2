//! Waits until all moves of the layout are done. Moves come in waves, and none is in progress between two waves.

use crate::commands::output::{bytes, span};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutPlan};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::layout::{LayoutPlan, no_room};
use std::time::Duration;

/// For how long moves may have no room. Disks free the space of partitions that have left in that time.
const NO_ROOM_PATIENCE: Duration = Duration::from_secs(90);

/// What is left to move.
pub(crate) async fn left(client: &AdminClient) -> Result<LayoutPlan, AdminError> {
    let nothing_new = ChangeRequest {
        changes: Vec::new(),
        node_bytes_per_s: None,
    };
    client.call(PostLayoutPlan { body: nothing_new }).await
}

/// Waits until nothing is left to move.
pub(super) async fn until_moved(client: &AdminClient, is_json: bool) -> Result<(), Failure> {
    wait::until(is_json, None, || left(client), |plan| assess(&plan)).await
}

fn assess(plan: &LayoutPlan) -> Verdict<()> {
    match (plan.replicas, plan.replicas_without_room) {
        (0, 0) => Verdict::Done(()),
        (0, waiting) => Verdict::Blocked {
            progress: Progress::new(no_room(waiting)).with_left(0),
            patience: NO_ROOM_PATIENCE,
            outcome: Err(Failure::failed(no_room(waiting))),
        },
        (replicas, _) => Verdict::Waiting(Progress::new(in_words(plan)).with_left(replicas)),
    }
}

/// What is left, for people.
pub(crate) fn in_words(plan: &LayoutPlan) -> String {
    format!(
        "{} partitions still have to move: {} replicas, {}, about {}",
        plan.partitions,
        plan.replicas,
        bytes(plan.bytes),
        span(plan.seconds)
    )
}
