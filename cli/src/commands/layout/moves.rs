//! Waits until the moves of a change are done. Moves come in waves, and none is in progress between two waves.

use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutPlan};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::layout::LayoutPlan;
use ringfort_admin_api::message::GetStatus;
use ringfort_doctor::moves::{MoveGoal, MoveVerdict};

/// What is left to move.
pub(crate) async fn left(client: &AdminClient) -> Result<LayoutPlan, AdminError> {
    let body = ChangeRequest::default();
    client.call(PostLayoutPlan { body }).await
}

/// Waits until the goal is confirmed, and returns the version of the layout at that time.
pub(super) async fn until_moved(
    client: &AdminClient,
    goal: MoveGoal<'_>,
    is_json: bool,
) -> Result<u64, Failure> {
    let request = || async { Ok((left(client).await?, client.call(GetStatus {}).await?)) };
    let version = wait::until(is_json, None, request, |(plan, status)| {
        match goal.judge(&plan, &status) {
            MoveVerdict::Done => Verdict::Done(status.layout_version),
            MoveVerdict::Moving { summary, left } => {
                Verdict::Waiting(Progress::new(summary).with_left(left))
            }
            MoveVerdict::Blocked {
                why,
                left,
                patience,
            } => Verdict::Blocked {
                outcome: Err(Failure::failed(&why)),
                progress: Progress::new(why).with_left(left),
                patience,
            },
        }
    })
    .await?;
    if !is_json {
        errln!("the moves are done: `ringfort doctor` says whether anything is left to do");
    }
    Ok(version)
}
