//! Carries out an operator's change of the layout through the control register, at whichever node is asked.
//!
//! Raising the feature level is refused while a process does not, or might not, support that level. A process that arrives in
//! the meantime is rejected later, by any process that knows the level.

use crate::conductor::ConductorView;
use crate::plane::{ControlError, ControlPlane};
use crate::readmit::DiskChecks;
use crate::service::LayoutChanger;
use futures_util::future::join_all;
use ringfort_ring::assign::Obstacles;
use ringfort_ring::change::{
    LayoutChange, UNCHANGED, UNSUPPORTED, apply, apply_around, brings_disks_in, level_of,
};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_wire::message::ReleasesRequest;
use ringfort_wire::release::obstacles;
use std::sync::Arc;

/// Applies changes through a control plane. Each is judged on the layout that it follows; a refusal is a sentence.
/// `view` belongs to this node's conductor, which knows the rebuilds that an abort must keep.
pub fn apply_changes(plane: ControlPlane, view: Arc<ConductorView>) -> LayoutChanger {
    Arc::new(move |bytes| {
        let plane = plane.clone();
        let obstacles = Obstacles::of_overdue(view.overdue());
        Box::pin(async move {
            let change: LayoutChange = postcard::from_bytes(&bytes)
                .map_err(|_| UNSUPPORTED.to_owned())
                .map_err(ControlError::Refused)?;
            if let Some(level) = level_of(&change) {
                check_level(&plane, level).await?;
            }
            let checks = check_disks(&plane, &change).await?;

            let mut was_proposed = false;
            let changed = plane.update(|layout| {
                let next = successor(layout, &change, &obstacles, was_proposed)?;
                if let Some(next) = &next {
                    checks.admit(layout, next)?;
                }
                was_proposed = true;
                Ok::<_, String>(next)
            });
            let layout = changed.await?;
            tracing::info!(version = layout.version, ?change, "changed the layout");
            Ok(layout.version)
        })
    })
}

/// Has the disks checked that a change brings back in. A change that would be refused anyway starts no check.
async fn check_disks(
    plane: &ControlPlane,
    change: &LayoutChange,
) -> Result<DiskChecks, ControlError> {
    if !brings_disks_in(change) {
        return Ok(DiskChecks::default());
    }
    let layout = plane.read().await?;
    let next = apply(&layout, change).map_err(|why| ControlError::Refused(why.to_string()))?;
    Ok(DiskChecks::ask(plane, &layout, &next).await)
}

/// Asks every node what it supports, and who calls it.
async fn check_level(plane: &ControlPlane, level: Level) -> Result<(), ControlError> {
    let layout = plane.read().await?;
    // The change itself reports what is wrong with an unreachable level.
    if level <= layout.level || level > Level::NEWEST {
        return Ok(());
    }
    let asked = layout.nodes.iter().map(|node| async {
        let reply = plane.call(node.id, ReleasesRequest {}).await;
        (node.id, reply)
    });
    let obstacles = obstacles(level, &layout, &join_all(asked).await);
    if obstacles.is_empty() {
        return Ok(());
    }
    Err(ControlError::Refused(format!(
        "the feature level stays {}, because not every process supports {level}: {}",
        layout.level,
        obstacles.join("; ")
    )))
}

/// The next layout; `None` if this one already contains the change. The outcome of an earlier proposal may be unknown: if the
/// change is in the layout, it was made.
fn successor(
    layout: &Layout,
    change: &LayoutChange,
    obstacles: &Obstacles,
    was_proposed: bool,
) -> Result<Option<Layout>, String> {
    if layout.needs_raise() {
        return Err(format!(
            "the store is being raised to feature level {}: upgrade all nodes, and try again",
            Level::OLDEST
        ));
    }
    match apply_around(layout, change, obstacles) {
        Ok(next) => Ok(Some(next)),
        Err(why) if was_proposed && why.0 == UNCHANGED => Ok(None),
        Err(why) if was_proposed => Err(format!("{why}; the change may already have been made")),
        Err(why) => Err(why.to_string()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;

    /// Its answer was lost, and another version came on top.
    #[test]
    fn a_change_that_was_made_unseen_is_not_said_to_have_changed_nothing() {
        let change = LayoutChange::Pause;
        let none = Obstacles::default();
        let before = layout(7, 5, "a:1");
        let mut after = successor(&before, &change, &none, false).unwrap().unwrap();
        after.version += 1;
        assert_eq!(successor(&after, &change, &none, true), Ok(None));
        let why = successor(&after, &change, &none, false).unwrap_err();
        assert_eq!(why, UNCHANGED);
    }
}
