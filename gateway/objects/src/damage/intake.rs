//! The job that feeds the damage log, and runs in every process. It checks the versions that this process suspects of being
//! damaged. It also retries writing the log entries that could not be stored earlier.

use super::judge::Verdict;
use super::record::DamageRecord;
use super::{AT_ONCE, DamageLog};
use futures_util::future::{join, join_all};
use ringfort_catalog::CatalogError;
use ringfort_jobs::report;
use ringfort_kms::EnvelopeVerifier;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_wire::task::boxed;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long to wait for the check of a suspected version before writing the suspicion to the damage log.
///
/// If the check finishes within this time, the suspicion is never written. That saves adding a log entry and removing it again.
const STORE_AFTER: Duration = Duration::from_secs(1);
/// The time limit for checking one suspected version, so that other suspicions get their turn. A longer check is left to the
/// cluster-wide job.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after each batch. It limits the load from a flood of suspicions, or from a client that keeps retrying a lost object.
const PAUSE: Duration = Duration::from_millis(200);
const POLL_EVERY: Duration = Duration::from_millis(20);

impl DamageLog {
    /// Checks the versions that this process suspects of damage, and writes the findings to the damage log. Never returns.
    #[boxed]
    pub async fn record_damage(self) {
        join(self.take_in_all(), self.recheck_unsaved()).await;
    }

    /// Waits until all damage that this process suspects has been checked or logged, but no longer than `limit`.
    pub(super) async fn await_intake(&self, limit: Duration) {
        let until = Instant::now() + limit;
        while Instant::now() < until
            && (self.coordinator().suspicions_waiting() > 0
                || self.local().is_taking_in.load(Ordering::Relaxed))
        {
            sleep(POLL_EVERY).await;
        }
    }

    async fn take_in_all(&self) {
        loop {
            report::pass_finished();
            let batch = self.coordinator().next_suspicions(AT_ONCE).await;
            self.local().is_taking_in.store(true, Ordering::Relaxed);
            let keys = &self.keys();
            let checks = batch
                .suspicions
                .into_iter()
                .map(|it| self.take_in(it, keys));
            let mut outcomes = join_all(Vec::from_iter(checks)).await;
            self.local().is_taking_in.store(false, Ordering::Relaxed);
            if batch.has_overflowed {
                outcomes.push(self.request_verification().await);
            }
            for error in outcomes.into_iter().filter_map(Result::err) {
                report::error(format_args!("cannot store the damage log: {error}"));
            }
            sleep(PAUSE).await;
        }
    }

    #[boxed]
    async fn take_in(
        &self,
        suspicion: Suspicion,
        keys: &EnvelopeVerifier,
    ) -> Result<(), CatalogError> {
        let suspected = DamageRecord::suspected(suspicion, self.now_ms());
        let name = suspected.name();
        let mut record = suspected.clone();
        let verdict = {
            let mut check = pin!(self.judge(&mut record, keys, true));
            match timeout(STORE_AFTER, &mut check).await {
                Ok(verdict) => Ok(verdict),
                Err(_) => {
                    let storing = self.put_unless_known(&name, &suspected);
                    let (stored, verdict) = join(storing, timeout(CHECK_TIMEOUT, check)).await;
                    verdict.map_err(|_| stored)
                }
            }
        };

        match verdict {
            Ok(Verdict::Unsure(reason)) => {
                record.reason = reason;
                self.put_unless_known(&name, &record).await
            }
            // The loss is already in the damage log, so `judge` did not read the body. But the scan of a remote store also files
            // a report when it finds a lost body intact again. So read the body now, to see whether the log entry can be removed.
            Ok(known @ Verdict::Known(_)) if record.suspicion.found_by == FoundBy::TierScan => {
                match self.apply(&name, record, known).await? {
                    Some(open) => self.recheck(&open.name(), keys, true).await.map(drop),
                    None => Ok(()),
                }
            }
            Ok(verdict) => self.apply(&name, record, verdict).await.map(drop),
            Err(stored) => stored,
        }
    }

    /// Stores a damage record unless it already exists. A second report of the same damage must not reset the record's date, or
    /// the progress of its check.
    async fn put_unless_known(
        &self,
        name: &str,
        record: &DamageRecord,
    ) -> Result<(), CatalogError> {
        match self.get(name).await {
            Ok(Some(_)) => Ok(()),
            _ => self.put(name, record).await,
        }
    }

    /// Keeps rechecking the damage records that exist only in this process's memory. Each check also tries to store its record.
    async fn recheck_unsaved(&self) {
        let mut after: Option<String> = None;
        loop {
            let names = self.unsaved_names("", after.as_deref(), AT_ONCE);
            let count = self.local().unsaved.lock().len() as u64;
            if let Err(error) = self.recheck_all(&names, count).await {
                report::error(format_args!("cannot store the damage log: {error}"));
            }
            after = names.last().filter(|_| names.len() == AT_ONCE).cloned();
            sleep(after.as_ref().map_or(self.pace.recheck_every, |_| PAUSE)).await;
        }
    }
}
