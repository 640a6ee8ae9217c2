//! Waits until all moves of the layout are done. Moves come in waves, and none is in progress between two waves.

use crate::commands::output::{bytes, span};
use crate::failure::Failure;
use indicatif::{ProgressBar, ProgressStyle};
use ringfort_admin_api::change::ChangeRequest;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::layout::{LayoutPlan, no_room};
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// After this many looks without progress, the operator gets a warning.
const STALLED_AFTER: u32 = 15;
/// After this many looks at moves that have no room, waiting ends. Disks free the space of partitions that have left in that time.
const NO_ROOM_AFTER: u32 = 45;

/// What is left to move.
pub(crate) async fn left(client: &AdminClient) -> Result<LayoutPlan, AdminError> {
    let nothing_new = ChangeRequest {
        changes: Vec::new(),
        node_bytes_per_s: None,
    };
    client.plan_layout(&nothing_new).await
}

/// Waits until nothing is. A process that does not answer for a moment is asked again.
pub(crate) async fn until_moved(client: &AdminClient) -> Result<(), Failure> {
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new(0);
    let style = ProgressStyle::with_template("{bar:30} {percent:>3}%  {msg}");
    bar.set_style(style.map_err(Failure::failed)?);
    let (mut replicas_left, mut stalled) = (0, 0);
    loop {
        match left(client).await {
            Ok(plan) if plan.replicas + plan.replicas_without_room == 0 => {
                bar.finish_and_clear();
                return Ok(());
            }
            Ok(plan) if plan.replicas == 0 && replicas_left == 0 && stalled >= NO_ROOM_AFTER => {
                bar.finish_and_clear();
                return Err(Failure::failed(no_room(plan.replicas_without_room)));
            }
            Ok(plan) => {
                if plan.replicas != replicas_left {
                    (replicas_left, stalled) = (plan.replicas, 0);
                }
                let most = bar.length().unwrap_or(0).max(plan.replicas);
                bar.set_length(most);
                bar.set_position(most - plan.replicas);
                bar.set_message(in_words(&plan));
            }
            Err(AdminError::Unreachable { .. }) => bar.set_message("no answer; trying again"),
            Err(error) => return Err(Failure::failed(error)),
        }
        stalled += 1;
        if stalled == STALLED_AFTER {
            bar.suspend(|| {
                anstream::eprintln!(
                    "warning: no move has finished for {}; still waiting. `ringfort status` shows whether a node is down, \
                     a disk is full or balancing is paused",
                    span((LOOK_EVERY * STALLED_AFTER).as_secs())
                );
            });
        }
        tokio::time::sleep(LOOK_EVERY).await;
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
