//! The background job that maintains a disk's index. It recounts outdated usage totals, converts or moves the index file, and
//! rebuilds the index's secondary lists if they are outdated. Those lists save background jobs from scanning the whole index.
//! With one replica, it also keeps the second copy of the catalog complete.

use crate::replica::DiskReplica;
use ringfort_engine::EngineError;
use ringfort_jobs::report;
use std::time::Duration;

/// The pause between two steps of rebuilding the index's secondary lists, so that checkpoints can run.
const PAUSE: Duration = Duration::from_millis(100);
const CHECK_EVERY: Duration = Duration::from_secs(60);

pub(super) async fn keep_index(disk: &DiskReplica, has_index_dir: bool) {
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
        note("copy the catalog", disk.engine().keep_catalog_copy().await);
        note("count usage", disk.engine().count_sums().await);
        note(upgrade, disk.engine().upgrade_index(None).await);
        note("rebuild the index's lists", build_lists(disk).await);

        report::pass_finished();
        tokio::time::sleep(CHECK_EVERY).await;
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
