//! The background job. Every gateway watches the imports, and the one that has an import's lease works on it.
//!
//! Unlike other leased jobs it takes no turns: that would cut transfers and listings short, and the operator sets its pace.

use crate::consent::Consent;
use crate::error::WorkError;
use crate::job::{Job, Phase};
use crate::pass::Pass;
use crate::progress::{self, Progress};
use crate::{SourceClient, buckets, source};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use metrics::counter;
use parking_lot::Mutex;
use ringfort_catalog::{Catalog, CatalogError, ImportRecord, JobClaim, StoredImport as _};
use ringfort_jobs::{Claimant, Interrupted, Lease, report};
use ringfort_objects::Objects;
use ringfort_wire::link::Pulse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

const DISCOVER_EVERY: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_secs(1);
pub(crate) const SAVE_EVERY: Duration = Duration::from_secs(1);
const LEASE_MS: u64 = 10_000;
/// A lease that was renewed this recently is in use, whatever its date says.
const RENEWED_WITHIN: Duration = Duration::from_secs(8);
/// Secrets that no record names after this time belong to a request that has failed.
const ORPHAN_AGE_MS: u64 = 3_600_000;
const PAGES_AT_ONCE: usize = 16;

type Claim = JobClaim<ImportRecord<Job>>;

/// Works on all imports, as the process `holder`. Never returns. The future is boxed, so that it is compiled in this crate.
pub fn run_imports(
    catalog: Catalog,
    objects: Objects,
    client: SourceClient,
    holder: [u8; 16],
) -> BoxFuture<'static, ()> {
    watch_imports(catalog, objects, client, holder).boxed()
}

async fn watch_imports(catalog: Catalog, objects: Objects, client: SourceClient, holder: [u8; 16]) {
    let pulse = Pulse::new(catalog.coordinator().environment().now_ms());
    let (catalog, pulse) = (&catalog, &pulse);
    let discover = move |mut updates: watch::Receiver<()>| async move {
        tokio::select! {
            biased;
            _ = updates.changed() => {}
            _ = pulse.wait(DISCOVER_EVERY) => {}
        }
        let names = catalog.unfinished_imports().await;
        Some((names.map_err(report::error).unwrap_or_default(), updates))
    };
    let mut discovered = stream::unfold(catalog.watch_imports(), discover).boxed();
    let (mut names, mut workers) = (
        BTreeSet::new(),
        FuturesUnordered::<BoxFuture<'_, String>>::new(),
    );
    loop {
        tokio::select! {
            biased;
            Some(name) = workers.next() => names.retain(|it: &String| *it != name),
            Some(found) = discovered.next() => {
                for name in found.into_iter().filter(|name| names.insert(name.clone())) {
                    let (catalog, objects, client) = (catalog.clone(), objects.clone(), client.clone());
                    workers.push(Worker { name, catalog, objects, client, holder }.run().boxed());
                }
                if names.is_empty() {
                    report::pass_finished();
                }
            }
        }
    }
}

/// One process's part in one import.
#[derive(Clone)]
pub(crate) struct Worker {
    pub(crate) name: String,
    pub(crate) catalog: Catalog,
    pub(crate) objects: Objects,
    pub(crate) client: SourceClient,
    holder: [u8; 16],
}

impl Worker {
    /// Returns the import's name once it is over.
    async fn run(self) -> String {
        let mut updates = self.catalog.watch_imports();
        let (mut pruned, mut seen) = (None, (Lease::default(), Instant::now()));
        loop {
            match self.poll(&mut pruned, &mut seen).await {
                Ok(true) if !updates.has_changed().unwrap_or(false) => return self.name,
                Ok(_) | Err(Interrupted::Superseded) => {}
                Err(Interrupted::Failed(why)) => {
                    tracing::warn!(import = %self.name, %why, "an import was interrupted; trying again");
                    report::error(format!("import {}: {why}", self.name));
                    counter!(crate::metrics::FAILED).increment(1);
                    report::pass_finished();
                }
            }
            tokio::select! {
                biased;
                _ = updates.changed() => {}
                () = sleep(POLL_EVERY) => {}
            }
        }
    }

    /// Does the work that there is, and returns whether the import is over. `pruned` is the report that was current at the last pruning.
    async fn poll(
        &self,
        pruned: &mut Option<u64>,
        seen: &mut (Lease, Instant),
    ) -> Result<bool, Interrupted> {
        if self.is_held_by_another(seen).await? {
            return Ok(false);
        }
        if let Some(mut claim) = self
            .catalog
            .take_import::<Job>(&self.name, self.claimant())
            .await?
        {
            report::subject(format!("import {}", self.name));
            while claim.record().job.has_work() {
                self.run_phase(&mut claim).await?;
            }
            let Job { phase, pass, .. } = &claim.record().job;
            tracing::info!(import = %self.name, ?phase, copied = pass.copied.versions, failed = pass.failed, "finished a pass of an import");
            report::pass_finished();
        }
        let record = self.catalog.import::<Job>(&self.name).await?;
        let job = record.map_or(
            Job {
                phase: Phase::Cancelled,
                ..Job::default()
            },
            |it| it.job,
        );
        if job.is_over() || (!job.has_work() && *pruned != Some(job.pass.report)) {
            self.prune(&job).await?;
            *pruned = Some(job.pass.report);
        }
        Ok(job.is_over())
    }

    /// `seen` is the lease as this process saw it last, and since when. Going by dates alone, two gateways whose clocks differ would
    /// take the job from each other every second, and no long transfer would end.
    async fn is_held_by_another(&self, seen: &mut (Lease, Instant)) -> Result<bool, CatalogError> {
        let record = self.catalog.import::<Job>(&self.name).await?;
        let working = record.filter(|it| it.job.has_work());
        let lease = working.map(|it| it.lease).unwrap_or_default();
        if lease != seen.0 {
            *seen = (lease, Instant::now());
        }
        let is_anothers = lease != Lease::default() && lease.holder != self.holder;
        Ok(is_anothers && seen.1.elapsed() < RENEWED_WITHIN)
    }

    /// The next phase begins only once this one's end is saved, so a worker that has been superseded never starts it.
    async fn run_phase(&self, claim: &mut Claim) -> Result<(), Interrupted> {
        let mut job = claim.record().job.clone();
        job.cursor.bytes_ahead = 0;
        let consent = Consent::load(&job, &claim.record().extensions);
        let progress = Arc::new(Mutex::new(Progress {
            job: job.clone(),
            items: Vec::new(),
        }));
        let ended = Notify::new();
        let work = async {
            let outcome = self.work(job, consent, Arc::clone(&progress)).await;
            ended.notify_one();
            Ok(outcome.map_err(Interrupted::from))
        };
        // It ends only between two checkpoints: cancelling one would leave the claim out of date.
        let renew = async {
            while timeout(SAVE_EVERY, ended.notified()).await.is_err() {
                self.save(claim, &progress).await?;
            }
            Ok::<(), Interrupted>(())
        };
        let (outcome, ()) = tokio::try_join!(work, renew)?;
        match &outcome {
            Ok(()) => progress.lock().job.advance(self.now_ms()),
            Err(Interrupted::Failed(why)) => {
                progress.lock().job.error = Some(progress::shorten(why.clone()))
            }
            Err(Interrupted::Superseded) => {}
        }
        self.save(claim, &progress).await.and(outcome)
    }

    async fn work(
        &self,
        job: Job,
        consent: Consent,
        progress: Arc<Mutex<Progress>>,
    ) -> Result<(), WorkError> {
        match job.phase {
            Phase::Opening => buckets::release(self, &job, false).await,
            Phase::Cancelling { delete_buckets } => {
                buckets::release(self, &job, delete_buckets).await
            }
            _ => {
                let pass = Pass::new(self.clone(), job, consent, progress).await;
                Arc::new(pass.map_err(|why| WorkError::Cluster(why.to_string()))?)
                    .run()
                    .await
            }
        }
    }

    /// Writes the new items, and then the record that counts them.
    async fn save(&self, claim: &mut Claim, progress: &Mutex<Progress>) -> Result<(), Interrupted> {
        let (mut job, items) = {
            let mut progress = progress.lock();
            (progress.job.clone(), std::mem::take(&mut progress.items))
        };
        let pages = progress::encode_pages(&items);
        let (revision, first) = (job.pass.report, claim.record().job.pass.report_pages);
        job.pass.report_pages = first + pages.len() as u64;
        if !pages.is_empty() {
            self.confirm(&claim.record().job).await?;
            let report = self.catalog.import_report(&self.name);
            let writes: Vec<_> = pages
                .into_iter()
                .zip(first..)
                .map(|(bytes, page)| report.write(revision, page, bytes).boxed())
                .collect();
            stream::iter(writes)
                .buffer_unordered(PAGES_AT_ONCE)
                .try_collect::<()>()
                .await?;
        }
        let info = job.info(&self.name, self.now_ms());
        report::progress(info.checked.versions, Some(info.total.versions), "versions");
        self.catalog.save_import(claim, job, self.claimant()).await
    }

    /// Checks that this process still has the lease, for the same pass and phase.
    pub(crate) async fn confirm(&self, job: &Job) -> Result<(), WorkError> {
        let record = self.catalog.import::<Job>(&self.name).await?;
        let current = record.map(|it| (it.lease.holder, it.job.pass.report, it.job.phase));
        if current != Some((self.holder, job.pass.report, job.phase)) {
            return Err(WorkError::Superseded);
        }
        Ok(())
    }

    /// Deletes earlier reports and secrets. A later revision may belong to a request that is about to be recorded.
    async fn prune(&self, job: &Job) -> Result<(), CatalogError> {
        self.catalog
            .import_report(&self.name)
            .prune(|revision| revision < job.pass.report)
            .await?;
        let is_obsolete = |revision| {
            if revision == job.secrets.0 {
                job.is_over()
            } else {
                revision < job.secrets.0
                    || source::revision_ms(revision) + ORPHAN_AGE_MS < self.now_ms()
            }
        };
        self.catalog
            .import_secrets(&self.name)
            .prune(is_obsolete)
            .await
    }

    fn claimant(&self) -> Claimant {
        Claimant {
            holder: self.holder,
            now_ms: self.now_ms(),
            lease_ms: LEASE_MS,
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
