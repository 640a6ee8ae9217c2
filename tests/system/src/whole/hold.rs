//! Begins and ends the deletion hold, for tests that are about something else.

use super::cluster::Cluster;
use super::restore::{Backup, Outcome, await_service, insist, options, recoverer, start_from};
use ringfort_admin_api::hold::{PostJobsRelease, ReleasePage, ReleaseRequest};
use ringfort_ring::change::LayoutChange;

/// Restores all machines from snapshots of this moment, which loses nothing.
pub async fn begin(cluster: &Cluster) -> Outcome {
    let backups = (0..cluster.machines.len()).map(|it| Backup::snapshot(cluster, it));
    start_from(cluster, &backups.collect::<Outcome<Vec<_>>>()?, false).await?;
    recoverer(cluster, 0)?.carry_out(&options()).await?;
    await_service(cluster).await
}

/// Releases whatever is due, once a gateway has heard of the newest era.
pub async fn release(cluster: &Cluster) -> Outcome {
    insist(async || ask(cluster, Some(u64::MAX)).await.map(drop)).await
}

/// Ends a hold without a preview, which needs no gateway.
pub(super) async fn end(cluster: &Cluster) -> Result<(), String> {
    if let Some(layout) = cluster
        .layout()
        .filter(|it| it.deletions_held_since_ms.is_some())
    {
        cluster
            .operator
            .change(LayoutChange::ReleaseDeletions(layout.era))
            .await?;
    }
    Ok(())
}

/// Goes through all pages of `jobs release`.
pub async fn ask(cluster: &Cluster, up_to: Option<u64>) -> Outcome<ReleasePage> {
    let era = cluster.layout().map(|it| it.era.0);
    let mut all = ReleasePage::default();
    loop {
        let place = all.next.take();
        let body = ReleaseRequest {
            era,
            up_to,
            place,
            uncounted: Vec::new(),
        };
        let mut page = cluster.admin(0).call(PostJobsRelease { body }).await?;
        page.due.splice(0..0, all.due);
        all = page;
        if all.next.is_none() {
            return Ok(all);
        }
    }
}
