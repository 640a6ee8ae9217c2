//! Deletes the bodies that no version needs, once current readers have had time to finish. Whatever a crash loses here, the scan
//! finds again.

use super::Tiers;
use super::ledger::{EntryVerdict, LedgerEntry};
use super::leftovers::may_land_late;
use crate::metrics;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::SuspectBody;
use ringfort_jobs::report;
use ringfort_objects::tier_store::Piece;
use ringfort_types::manifest::BodyOwner;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For each tier.
const GARBAGE_MAX: usize = 50_000;
const AT_ONCE: usize = 16;
const POLL_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A body that was judged to be garbage.
pub(super) struct GarbageBody {
    entry: LedgerEntry,
    size: u64,
    due: Instant,
}

impl Tiers {
    /// Judges the bodies that this process has replaced, removed or failed to move. Never returns.
    pub(super) async fn judge_suspects(&self) {
        let suspects = stream::unfold(Arc::clone(self.coordinator()), |coordinator| async move {
            let next = coordinator.next_suspect().await;
            next.map(|suspect| (suspect, coordinator))
        });
        let judged = suspects.for_each_concurrent(AT_ONCE, |suspect| async move {
            if let Err(error) = self.judge_suspect(&suspect).await {
                tracing::debug!(?error, "cannot check a tiered body; the scan will");
            }
        });
        judged.await;
    }

    async fn judge_suspect(&self, suspect: &SuspectBody) -> Result<(), OperationError> {
        let mut register = self.entry(&suspect.tier, suspect.id, suspect.size).await?;
        let Some(mut entry) = register.value().cloned() else {
            return Ok(());
        };
        if entry.seen_in < Some(suspect.era) {
            entry.seen_in = Some(suspect.era);
            register.set(entry.clone()).await?;
        }
        let verdict = match self.judge(&entry).await {
            // A bucket is often removed right after its last object.
            Err(OperationError::BucketChanged) => self.judge(&entry).await?,
            verdict => verdict?,
        };
        if matches!(verdict, EntryVerdict::Garbage) {
            self.discard(&suspect.tier, entry, suspect.size);
        }
        Ok(())
    }

    /// Schedules the deletion of garbage, unless too much is waiting.
    pub(super) fn discard(&self, tier: &str, entry: LedgerEntry, size: u64) {
        let due = Instant::now() + self.coordinator().delete_grace();
        let mut garbage = self.shared.garbage.lock();
        let waiting = garbage.entry(tier.to_owned()).or_default();
        if waiting.len() < GARBAGE_MAX {
            waiting.push_back(GarbageBody { entry, size, due });
        }
    }

    /// Schedules the deletion of a body that no version has had, so no reader needs time.
    pub(super) fn discard_unread(&self, tier: &str, entry: LedgerEntry, size: u64) {
        let mut garbage = self.shared.garbage.lock();
        let due = Instant::now();
        let waiting = garbage.entry(tier.to_owned()).or_default();
        if waiting.len() < GARBAGE_MAX {
            waiting.push_front(GarbageBody { entry, size, due });
        }
    }

    pub(super) fn has_room_for_garbage(&self, tier: &str) -> bool {
        let garbage = self.shared.garbage.lock();
        garbage
            .get(tier)
            .is_none_or(|it| it.len() < GARBAGE_MAX / 2)
    }

    /// Deletes a tier's garbage when it is due. Never returns.
    pub(super) async fn delete_garbage(&self, tier: &str) {
        loop {
            let due = self.take_due(tier);
            if due.is_empty() {
                sleep(POLL_EVERY).await;
                continue;
            }
            while self.coordinator().deletion_hold().await.is_some() {
                sleep(RETRY_AFTER).await;
            }
            let due = self.postpone_held(tier, due).await;
            if due.is_empty() {
                continue;
            }
            let deletions: Vec<_> = due.iter().map(|it| self.delete(tier, it).boxed()).collect();
            let results = futures_util::future::join_all(deletions).await;
            let has_all_failed = results.iter().all(Result::is_err);
            for (garbage, result) in due.into_iter().zip(results) {
                if let Err(error) = result {
                    report::error(error.describe());
                    let mut all = self.shared.garbage.lock();
                    all.entry(tier.to_owned()).or_default().push_back(garbage);
                }
            }
            if has_all_failed {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Puts those back that are being downloaded, and returns the others.
    async fn postpone_held(&self, tier: &str, due: Vec<GarbageBody>) -> Vec<GarbageBody> {
        let name = |it: &GarbageBody| BodyOwner::Upload(it.entry.name.id);
        let names = due.iter().map(name).collect();
        let held = self.coordinator().held_bodies(names).await;
        let (held, free): (Vec<_>, _) = due.into_iter().partition(|it| held.contains(&name(it)));
        for body in held {
            self.discard(tier, body.entry, body.size);
        }
        free
    }

    fn take_due(&self, tier: &str) -> Vec<GarbageBody> {
        let mut garbage = self.shared.garbage.lock();
        let now = Instant::now();
        let Some(waiting) = garbage.get_mut(tier) else {
            return Vec::new();
        };
        let count = waiting
            .iter()
            .take(AT_ONCE)
            .take_while(|it| it.due <= now)
            .count();
        waiting.drain(..count).collect()
    }

    async fn delete(&self, tier: &str, garbage: &GarbageBody) -> Result<(), OperationError> {
        let GarbageBody { entry, size, .. } = garbage;
        let register = self.entry(tier, entry.name.id, *size).await?;
        let (cluster, era) = self.incarnation()?;
        // A recovery may have brought its version back.
        if register.value() != Some(entry) || entry.seen_in != Some(era) {
            return Ok(());
        }
        // The cluster that wrote an adopted body may still be running.
        if entry.name.cluster == cluster {
            let client = self.stores().readable(tier).await?;
            for number in 0..entry.segments {
                let key = client.key_of(entry.name, Piece::Segment(number));
                client.delete(&key).await?;
            }
            if entry.has_list {
                client
                    .delete(&client.key_of(entry.name, Piece::List))
                    .await?;
            }
            if may_land_late(entry.entered_ms, self.now_ms()) {
                self.remember_deletion(tier, entry.name.id).await?;
            }
            metrics::tier_handled(tier, "deleted");
        }
        register.remove().await?;
        Ok(())
    }
}
