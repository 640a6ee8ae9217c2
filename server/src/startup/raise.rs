//! Holds a start back until an older store has been raised to the lowest feature level of this release.

use super::{Parts, Process};
use crate::failure::Failure;
use crate::settings::storage::not_opened;
use axum::Router;
use ringfort_ring::level::Level;

/// Returns at once unless the process has started with an old layout. Meanwhile the admin port says what the process waits for, and
/// serves only `unsafe-recover`, which also raises the store.
///
/// # Errors
/// If the disks then turn out to be unusable.
pub(super) async fn wait(
    process: &Process,
    parts: &Parts,
    admin_routes: &Router,
) -> Result<(), Failure> {
    if let Some(old) = parts.layouts.current().filter(|it| it.needs_raise()) {
        let waits = format!(
            "the store is at feature level {}, and opens once its nodes have raised it to level {}",
            old.level,
            Level::OLDEST
        );
        tracing::info!("{waits}");
        let mut served = parts.layouts.subscribe_served();
        let mut obstacle = parts.raise_obstacle.subscribe();
        loop {
            let reason = match obstacle.borrow_and_update().as_str() {
                "" => waits.clone(),
                why => format!("{waits}: {why}"),
            };
            process.admin.waits_with_recovery(&reason, admin_routes);
            tokio::select! {
                _ = served.wait_for(Option::is_some) => break,
                Ok(()) = obstacle.changed() => {}
            }
        }
        process.admin.waits("opening the disks");
    }
    for node in &parts.nodes {
        node.await_deferred_disks().await.map_err(|error| {
            let layout = parts.layouts.current();
            not_opened(
                error.into(),
                &process.plan.data,
                layout.as_deref(),
                node.id(),
            )
        })?;
    }
    Ok(())
}
