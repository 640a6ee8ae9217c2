//! Reads a log forwards. What is missing is an error, never a silent gap.

use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{Batch, CatalogError, FeedLog};
use std::time::Duration;

/// How often a reader that has reached the end looks for batches from other gateways.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(100);
/// One read takes no more batches once it has this many events, or batches.
const EVENTS_MAX: usize = 1_000;
const BATCHES_MAX: usize = 256;

/// Why events may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    /// They were older than the feed's retention.
    #[error(
        "events were deleted before they were read, because they were older than the feed's retention"
    )]
    Expired,
    /// `unsafe-recover` has begun a new era, so changes and their events may be lost.
    #[error("the cluster was recovered, so changes and their events may be lost")]
    Recovered,
    /// No replica can read their batch.
    #[error("events are lost, because no disk has an intact copy of their part of the feed")]
    Damaged,
}

/// What a log holds from some batch on.
pub(crate) enum LogContents {
    /// The next batches; none at the end of the log.
    Batches(Vec<Batch>),
    /// Events are missing, and the log continues at the batch `next`.
    Missing { gap: Gap, next: u64 },
}

pub(crate) async fn read_from(log: &FeedLog, from: u64) -> Result<LogContents, CatalogError> {
    let (mut batches, mut events) = (Vec::new(), 0);
    let mut is_first_damaged = false;
    while events < EVENTS_MAX && batches.len() < BATCHES_MAX {
        let read = skip_damaged(log.read(from + batches.len() as u64).await)?;
        is_first_damaged = read.is_none() && batches.is_empty();
        let Some(batch) = read.flatten() else { break };
        events += batch.events.len();
        batches.push(batch);
    }
    let first = log.first().await?;
    Ok(if from < first {
        LogContents::Missing {
            gap: Gap::Expired,
            next: first,
        }
    } else if is_first_damaged {
        LogContents::Missing {
            gap: Gap::Damaged,
            next: from + 1,
        }
    } else {
        LogContents::Batches(batches)
    })
}
