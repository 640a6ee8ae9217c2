//! The shared job of imports. Every gateway watches them, and the one that has an import's lease works on it.
//!
//! Unlike other jobs it never releases the lease between steps: that would cut transfers and listings short, and the operator sets
//! its pace.

use crate::consent::Consent;
use crate::error::WorkError;
use crate::job::{Job, Phase};
use crate::pass::Pass;
use crate::progress::{self, Progress};
use crate::record::{self, ImportRecord};
use crate::volume::VolumeSource;
use crate::{ImportError, SourceClient, buckets, source};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use metrics::counter;
use parking_lot::Mutex;
use ringfort_access::people::People;
use ringfort_catalog::{CachedPoll, Catalog, CatalogError, Register};
use ringfort_jobs::{
    Backoff, Heartbeat, Interrupted, ItemName, Lease, LeaseHolder, LeaseTerms, Renew, Schedule,
    SharedJob, Step, report, schedule,
};
use ringfort_objects::Objects;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// How often gateways look for an operator's next request while an import is unfinished.
const POLL_EVERY: Duration = Duration::from_secs(1);
pub(crate) const SAVE_EVERY: Duration = Duration::from_secs(1);
pub(crate) const LEASE: LeaseTerms = LeaseTerms {
    length: Duration::from_secs(10),
    renew_every: SAVE_EVERY,
};
/// Secrets that no record names after this time belong to a request that has failed.
const ORPHAN_AGE_MS: u64 = 3_600_000;
const PAGES_AT_ONCE: usize = 16;

/// An import's register, and the record that this process last wrote to it.
struct Claim {
    register: Register<ImportRecord>,
    record: ImportRecord,
}

/// Works on all imports. Never returns.
#[boxed]
pub async fn run_imports(
    catalog: Catalog,
    objects: Objects,
    client: SourceClient,
    people: Arc<People>,
) {
    let job = ImportJob {
        updates: catalog.watch_imports().into(),
        catalog: catalog.clone(),
        objects,
        client,
        people,
        listing: CachedPoll::default(),
        unfinished: Mutex::default(),
    };
    schedule(job, catalog.coordinator().environment()).await;
}

struct ImportJob {
    catalog: Catalog,
    objects: Objects,
    client: SourceClient,
    people: Arc<People>,
    updates: tokio::sync::Mutex<watch::Receiver<()>>,
    listing: CachedPoll<Vec<String>>,
    /// The imports of the last listing, each with the report that was current when it was last pruned.
    unfinished: Mutex<BTreeMap<String, Option<u64>>>,
}

impl SharedJob for ImportJob {
    type Item = String;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(Duration::from_secs(5)),
            at_once: usize::MAX,
            lease: LEASE,
            recheck_after: POLL_EVERY,
            backoff: Backoff::seconds(1, 4),
        }
    }

    fn describe(&self, name: &String) -> String {
        ItemName::Import(name).to_string()
    }

    async fn changed(&self) {
        let is_polling = !self.unfinished.lock().is_empty();
        let mut updates = self.updates.lock().await;
        tokio::select! {
            biased;
            _ = updates.changed() => {}
            () = sleep(POLL_EVERY), if is_polling => {}
        }
    }

    async fn list(&self) -> Result<Vec<String>, Interrupted> {
        let query = self.catalog.unfinished_imports();
        let names = self.listing.get(&self.catalog, query).await?;
        let mut unfinished = self.unfinished.lock();
        let pruned = |name: &String| (name.clone(), unfinished.get(name).copied().flatten());
        *unfinished = names.iter().map(pruned).collect();
        Ok(names)
    }

    async fn run(&self, name: &String, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let worker = Worker {
            name: name.clone(),
            catalog: self.catalog.clone(),
            objects: self.objects.clone(),
            client: self.client.clone(),
            people: Arc::clone(&self.people),
            volume: None,
            holder: holder.id(),
        };
        let worked = async {
            worker.run_pass(holder).await?;
            Ok(self.prune_once(&worker).await?)
        };
        let outcome = worked.await;
        if matches!(outcome, Err(Interrupted::Failed(_))) {
            counter!(crate::metrics::FAILED).increment(1);
        }
        outcome.map(|()| Step::Done)
    }
}

impl ImportJob {
    /// Prunes after each pass, and when the import is over.
    async fn prune_once(&self, worker: &Worker) -> Result<(), CatalogError> {
        let cancelled = Job {
            phase: Phase::Cancelled,
            ..Job::default()
        };
        let record = record::read(&self.catalog, &worker.name).await?.record;
        let job = record.map_or(cancelled, |it| it.job);
        let report = Some(job.pass.report);
        let is_pruned = self.unfinished.lock().get(&worker.name) == Some(&report);
        if job.is_over() || (!job.has_work() && !is_pruned) {
            worker.prune(&job).await?;
            self.unfinished.lock().insert(worker.name.clone(), report);
        }
        Ok(())
    }
}

/// One process's part in one import.
#[derive(Clone)]
pub(crate) struct Worker {
    pub(crate) name: String,
    pub(crate) catalog: Catalog,
    pub(crate) objects: Objects,
    pub(crate) client: SourceClient,
    pub(crate) people: Arc<People>,
    /// The source, if this process was given its folders.
    pub(crate) volume: Option<Arc<VolumeSource>>,
    pub(crate) holder: [u8; 16],
}

/// Saves a phase's progress with each renewal.
struct PhaseRecord<'a> {
    worker: &'a Worker,
    claim: &'a mut Claim,
    progress: &'a Mutex<Progress>,
}

impl Renew for PhaseRecord<'_> {
    /// A failed save has dropped report items that the progress counts.
    const CAN_RETRY: bool = false;

    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        let position = |claim: &Claim| {
            let job = &claim.record.job;
            (job.phase, job.cursor.checked)
        };
        let activity = |claim: &Claim| {
            let job = &claim.record.job;
            (job.cursor.bytes_ahead, job.info("", 0).total)
        };
        let before = position(self.claim);
        let activity_before = activity(self.claim);
        self.worker.save(self.claim, self.progress, lease).await?;
        if position(self.claim) != before {
            report::note_progress();
        } else if activity(self.claim) != activity_before {
            Heartbeat::current().beat();
        }
        Ok(())
    }
}

impl Worker {
    /// Runs the phases that are left, if any.
    async fn run_pass(&self, holder: &LeaseHolder) -> Result<(), Interrupted> {
        let mut register = record::read(&self.catalog, &self.name).await?;
        let Some(mut record) = register.record.clone().filter(|it| it.job.has_work()) else {
            return Ok(());
        };
        record.lease = holder.acquire(record.lease)?;
        register.save(record.clone()).await?;
        let mut claim = Claim { register, record };
        while claim.record.job.has_work() {
            self.run_phase(&mut claim, holder).await?;
        }
        let Job { phase, pass, .. } = &claim.record.job;
        tracing::info!(import = %self.name, ?phase, copied = pass.copied.versions, failed = pass.failed, "finished a pass of an import");
        Ok(())
    }

    /// Runs one phase of a job that no gateway looks for. An earlier holder of the lease is dead or gets fenced, so this does not wait.
    #[boxed]
    pub(crate) async fn run_alone(
        &self,
        holder: &LeaseHolder,
        job: &Job,
    ) -> Result<Job, ImportError> {
        const SUPERSEDED: ImportError = ImportError::Conflict("another process has taken over");
        let mut register = record::read(&self.catalog, &self.name).await?;
        let record = register.record.clone().filter(|it| it.job == *job);
        let mut record = record.ok_or(SUPERSEDED)?;
        record.lease = holder.renewal();
        let run = async {
            register.save(record.clone()).await?;
            let mut claim = Claim { register, record };
            let ran = self.run_phase(&mut claim, holder).await;
            ran.map(|()| claim.record.job)
        };
        run.await.map_err(|interrupted| match interrupted {
            Interrupted::Superseded => SUPERSEDED,
            Interrupted::Failed(why) => ImportError::Interrupted(why),
        })
    }

    /// The next phase begins only once this one's end is saved, so a worker that has been superseded never starts it.
    async fn run_phase(&self, claim: &mut Claim, holder: &LeaseHolder) -> Result<(), Interrupted> {
        let mut job = claim.record.job.clone();
        job.cursor.bytes_ahead = 0;
        let consent = Consent::load(&job, &claim.record.extensions);
        let progress = Arc::new(Mutex::new(Progress {
            job: job.clone(),
            items: Vec::new(),
            reported: self.volume.as_ref().map(|it| Arc::clone(&it.reported)),
        }));
        let mut record = PhaseRecord {
            worker: self,
            claim,
            progress: &progress,
        };
        let work = self.work(job, consent, Arc::clone(&progress));
        let outcome = holder
            .hold(&mut record, work)
            .await?
            .map_err(Interrupted::from);
        match &outcome {
            Ok(()) => progress.lock().job.advance(self.now_ms()),
            Err(Interrupted::Failed(why)) => {
                progress.lock().job.error = Some(progress::shorten(why.clone()))
            }
            Err(Interrupted::Superseded) => {}
        }
        record.renew(holder.renewal()).await.and(outcome)
    }

    #[boxed]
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
    async fn save(
        &self,
        claim: &mut Claim,
        progress: &Mutex<Progress>,
        lease: Lease,
    ) -> Result<(), Interrupted> {
        let (mut job, items) = {
            let mut progress = progress.lock();
            (progress.job.clone(), std::mem::take(&mut progress.items))
        };
        let pages = progress::encode_pages(&items);
        let (revision, first) = (job.pass.report, claim.record.job.pass.report_pages);
        job.pass.report_pages = first + pages.len() as u64;
        if !pages.is_empty() {
            self.confirm(&claim.record.job).await?;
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
        let mut record = claim.record.clone();
        record.lease = match job.has_work() {
            true => lease,
            false => Lease::default(),
        };
        record.job = job;
        claim.register.save(record.clone()).await?;
        claim.record = record;
        Ok(())
    }

    /// Checks that this process still has the lease, for the same pass and phase.
    pub(crate) async fn confirm(&self, job: &Job) -> Result<(), WorkError> {
        let record = record::read(&self.catalog, &self.name).await?.record;
        let current = record.map(|it| (it.lease.holder, it.job.pass.report, it.job.phase));
        if current != Some((self.holder, job.pass.report, job.phase)) {
            return Err(WorkError::Superseded);
        }
        Ok(())
    }

    /// Deletes earlier reports and secrets. A later revision may belong to a request that is about to be recorded.
    pub(crate) async fn prune(&self, job: &Job) -> Result<(), CatalogError> {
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

    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
