//! The background job that maintains a disk's index. It recounts outdated usage totals, converts or moves the index file, and
//! rebuilds the index's secondary lists if they are outdated. Those lists save background jobs from scanning the whole index.

use crate::replica::DiskReplica;
use ringfort_engine::EngineError;
use ringfort_jobs::report;
use ringfort_ring::layout::Layout;
use ringfort_ring::level::{self, require};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause between two steps of rebuilding the index's secondary lists, so that checkpoints can run.
const PAUSE: Duration = Duration::from_millis(100);
const CHECK_EVERY: Duration = Duration::from_secs(60);

pub(super) async fn keep_index(
    disk: &DiskReplica,
    mut layouts: watch::Receiver<Option<Arc<Layout>>>,
    has_index_dir: bool,
) {
    let level_of = |layout: &Option<Arc<Layout>>| layout.as_ref().map(|it| it.level);
    let note = |what: &str, outcome: Result<(), EngineError>| {
        if let Err(error) = outcome {
            tracing::warn!(%error, disk = %disk.id(), "cannot {what}; trying again");
            report::error(format_args!("cannot {what}: {error}"));
        }
    };
    let upgrade = match has_index_dir {
        true => "move the index to --index-dir",
        false => "convert the index",
    };

    loop {
        note("count usage", disk.engine().count_sums().await);
        let level = level_of(&layouts.borrow());
        match require("--index-dir", level::INDEX_UPGRADE, level) {
            Ok(()) => note(upgrade, disk.engine().upgrade_index(None).await),
            Err(too_low) if has_index_dir && level.is_some() => {
                tracing::warn!(disk = %disk.id(), "{too_low}");
                report::error(too_low);
            }
            Err(_) => {}
        }
        note("rebuild the index's lists", build_lists(disk).await);

        report::pass_finished();
        let raised = async { layouts.wait_for(|it| level_of(it) != level).await.is_ok() };
        tokio::select! {
            biased;
            true = raised => {}
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
    }
}

async fn build_lists(disk: &DiskReplica) -> Result<(), EngineError> {
    let mut pieces = 0;
    while disk.engine().list_once().await? {
        pieces += 1;
        report::progress(pieces, None, "pieces built");
        ringfort_engine::budget::next_turn().await;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
