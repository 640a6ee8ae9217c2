//! Each tier's daily scan, which finds whatever was missed. One gateway at a time walks the buckets, the ledger and the store.

use super::abandoned::BusyReason;
use super::ledger::{EntryVerdict, LedgerEntry, NamedVersion, bodies_prefix, parse_name};
use super::leftovers::{DeletionRecord, deletions_prefix};
use super::queue::{POLL_EVERY, Queue, Task};
use super::{TaskKind, Tiers};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{
    Bucket, CatalogError, DefinitionError, DefinitionKind as _, LedgerRecord, LedgerRegister,
};
use ringfort_coordinator::{ReadError, WriteError};
use ringfort_jobs::{
    Backoff, Checkpoint, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step,
    SteppedJob, report, run_steps,
};
use ringfort_objects::tier_store::TierClient;
use ringfort_objects::{ATTEMPTS_MAX, System};
use ringfort_rewrite::scan::{ListedObject, Position, list_objects};
use ringfort_ring::id::{ClusterId, Era};
use ringfort_s3::names::BucketName;
use ringfort_types::id::UploadId;
use ringfort_types::tier::RemoteName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const PAGE: usize = 500;
const AT_ONCE: usize = 16;
/// While a tier is recalled, the next scan begins after this time, unless the queue is still long.
const DRAINING_EVERY_MS: u64 = 10_000;

/// At `sweep/TIER`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ScanRecord {
    lease: Lease,
    pub(super) running: Option<Progress>,
    /// The last scan that was completed, and when.
    pub(super) finished: Option<(Progress, u64)>,
}

#[cfg(test)]
ringfort_pins::pin!("tier-sweep", types: [ScanRecord]);

impl LedgerRecord for ScanRecord {}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    era: Era,
    phase: Phase,
    pub(super) bodies: u64,
    pub(super) bytes: u64,
    pub(super) stranded: u64,
    pub(super) failed: u64,
    pub(super) last_error: Option<String>,
}

/// Each names the last thing that is done. The order of the variants is on disk.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    #[default]
    Start,
    Bucket(String, Option<Position>),
    Ledger(Option<String>),
    Store(String),
    Deletions(Option<String>),
}

impl Tiers {
    /// Makes a scan begin within seconds. One that is running starts over.
    pub async fn request_scan(&self, name: &str) -> Result<(), DefinitionError> {
        self.definitions().require(name).await?;
        for _ in 0..ATTEMPTS_MAX {
            let mut register = self.scan_record(name).await?;
            let record = ScanRecord {
                lease: Lease::default(),
                running: Some(Progress::default()),
                ..register.value().cloned().unwrap_or_default()
            };
            if register.set(record).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy.into())
    }

    /// A recovery can lose entries whose versions survive. The next scan writes them again.
    pub(super) async fn is_ledger_complete(&self, tier: &str) -> Result<bool, CatalogError> {
        let register = self.scan_record(tier).await?;
        let finished = register.value().and_then(|it| it.finished.as_ref());
        let scanned = finished.map(|(progress, _)| progress.era);
        Ok(scanned.unwrap_or_default() == self.era().map_err(CatalogError::Read)?)
    }

    /// Removes the registers of a tier that is gone.
    pub(super) async fn forget_work(&self, tier: &str) -> Result<(), CatalogError> {
        self.scan_record(tier).await?.remove().await?;
        self.forget::<Task>(Queue::Moves.prefix(tier)).await?;
        self.forget::<Task>(Queue::Restores.prefix(tier)).await?;
        self.forget::<DeletionRecord>(deletions_prefix(tier)).await
    }

    /// Removes one page. Any others do no harm, even to a new tier of this name.
    async fn forget<T: LedgerRecord>(&self, prefix: String) -> Result<(), CatalogError> {
        for name in self.catalog.ledger_names(&prefix, None, PAGE).await?.0 {
            let register = self.catalog.ledger_register::<T>(name).await?;
            register.remove().await?;
        }
        Ok(())
    }

    pub(super) async fn scan_record(
        &self,
        tier: &str,
    ) -> Result<LedgerRegister<ScanRecord>, CatalogError> {
        self.catalog.ledger_register(format!("sweep/{tier}")).await
    }
}

/// The shared job that scans one tier.
pub(super) struct TierScan {
    pub(super) tiers: Tiers,
    pub(super) tier: &'static str,
}

impl SharedJob for TierScan {
    type Item = ();

    const REPORTS_PASSES: bool = false;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(POLL_EVERY),
            at_once: 1,
            lease: LeaseTerms::lasting(Duration::from_secs(20)),
            recheck_after: POLL_EVERY,
            backoff: Backoff::seconds(2, 10),
        }
    }

    fn describe(&self, (): &()) -> String {
        format!("tier {}", self.tier)
    }

    async fn list(&self) -> Result<Vec<()>, Interrupted> {
        Ok(vec![()])
    }

    async fn run(&self, (): &(), holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let mut register = self.tiers.scan_record(self.tier).await?;
        let mut record = register.value().cloned().unwrap_or_default();
        if !self.is_due(&record).await.map_err(interrupted)? {
            return Ok(Step::Done);
        }
        record.lease = holder.acquire(record.lease)?;
        let mut progress = record.running.get_or_insert_default().clone();
        if !register.set(record).await? {
            return Err(Interrupted::Superseded);
        }
        run_steps(self, holder, register, &mut progress).await
    }
}

impl TierScan {
    async fn is_due(&self, record: &ScanRecord) -> Result<bool, OperationError> {
        let tiers = &self.tiers;
        let day = self.tiers.objects.lifecycle_day();
        let (None, Some((last, finished_ms))) = (&record.running, &record.finished) else {
            return Ok(true);
        };
        let now_ms = tiers.now_ms();
        // Either direction counts, but gateways whose clocks differ by seconds must not take turns at midnight.
        let is_new_day =
            day.of(now_ms) > day.of(*finished_ms) || day.of(now_ms) + 1 < day.of(*finished_ms);
        if is_new_day || last.era != tiers.era()? {
            return Ok(true);
        }
        if last.bodies == 0 || now_ms.abs_diff(*finished_ms) < DRAINING_EVERY_MS {
            return Ok(false);
        }
        let is_draining = tiers
            .stores()
            .readable(self.tier)
            .await?
            .definition
            .is_draining;
        let queue = (self.tier, Queue::Moves);
        Ok(is_draining && !tiers.due_tasks(queue, None, AT_ONCE).await?.1)
    }

    async fn scan_page(&self, progress: &mut Progress) -> Result<Step, OperationError> {
        let client = self.tiers.stores().readable(self.tier).await?;
        let era = self.tiers.era()?;
        if progress.era != era {
            *progress = Progress {
                era,
                ..Progress::default()
            };
        }
        progress.phase = match progress.phase.clone() {
            Phase::Start => self.next_bucket(None).await?,
            Phase::Bucket(name, after) => self.scan_bucket(&client, name, after).await?,
            Phase::Ledger(after) => self.scan_ledger(&client, after, progress).await?,
            Phase::Store(after) => match self.tiers.scan_store(&client, &after).await {
                Ok((stranded, next)) => {
                    progress.stranded += stranded;
                    if next.is_none() {
                        let own = self.tiers.incarnation()?;
                        Self::check_rules(&client, own, progress).await;
                    }
                    next.map_or(Phase::Deletions(None), Phase::Store)
                }
                // A store that is down must not keep the next scan from its other work.
                Err(error) => {
                    progress.note_failure(&error);
                    return Ok(Step::Done);
                }
            },
            Phase::Deletions(after) => {
                let next = self.tiers.forget_deletions(self.tier, after.as_deref());
                match next.await? {
                    Some(next) => Phase::Deletions(Some(next)),
                    None => {
                        self.tiers.stores().forget_removed_buckets().await?;
                        return Ok(Step::Done);
                    }
                }
            }
        };
        Ok(Step::More)
    }

    async fn next_bucket(&self, after: Option<&str>) -> Result<Phase, CatalogError> {
        let name = self
            .tiers
            .catalog
            .bucket_names("", after)
            .try_next()
            .await?;
        Ok(name.map_or(Phase::Ledger(None), |name| {
            Phase::Bucket(name.as_str().to_owned(), None)
        }))
    }

    /// Finds the versions of the class that are not in the tier, or not in the ledger.
    async fn scan_bucket(
        &self,
        client: &TierClient,
        name: String,
        after: Option<Position>,
    ) -> Result<Phase, OperationError> {
        let parsed = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
        let bucket = self.tiers.catalog.bucket_fresh(&parsed).await?;
        let era = self.tiers.era()?;
        let takes = |bucket: &Bucket| {
            let is_open = !client.definition.is_draining && !bucket.is_closed();
            is_open && client.accounts.includes(&bucket.owner)
        };
        if let Some(bucket) = bucket.filter(|it| takes(it) || era != Era::default()) {
            let coordinator = self.tiers.coordinator();
            let takes = takes(&bucket);
            let (listed, next) = list_objects(coordinator, bucket.reference, after, PAGE).await?;
            let checks: Vec<_> = listed
                .iter()
                .filter(|it| it.storage_class.as_deref() == Some(self.tier))
                .map(|it| self.check_version(&bucket, it, takes).boxed())
                .collect();
            let checked = stream::iter(checks).buffer_unordered(AT_ONCE);
            checked.try_collect::<()>().await?;
            if next.is_some() {
                return Ok(Phase::Bucket(name, next));
            }
        }
        Ok(self.next_bucket(Some(&name)).await?)
    }

    async fn check_version(
        &self,
        bucket: &Bucket,
        listed: &ListedObject,
        may_move: bool,
    ) -> Result<(), OperationError> {
        let tiers = &self.tiers;
        let object = self.tiers.objects.object(&System, bucket, &listed.key);
        let era = tiers.era()?;
        let read =
            tiers
                .coordinator()
                .read_version(bucket.reference, &listed.key, listed.version.id);
        let Some(head) = read.await?.and_then(|state| state.head) else {
            return Ok(());
        };
        match head.tiered() {
            None if may_move && !tiers.handle(object).is_held_by_restore(&head) => {
                tiers
                    .handle(object)
                    .queue(self.tier, &head, None, TaskKind::Reconcile)
                    .await
            }
            Some(body) if era != Era::default() => {
                let register = tiers.entry(&body.tier, body.name.id, head.size).await?;
                if register.value().is_some() {
                    return Ok(());
                }
                let segments = match tiers.stores().open_body(&body, head.size).await {
                    // A lost list must not stop every scan.
                    Err(ReadError::Corrupt(_)) => 0,
                    opened => opened?.segments(),
                };
                let named = NamedVersion::Stored(head.version);
                let entry = LedgerEntry::new(&object, named, (&body, segments), Some(era));
                Ok(tiers.enter(&body.tier, head.size, entry).await?)
            }
            _ => Ok(()),
        }
    }

    /// Judges a page of entries, and looks for rules in the folders of other clusters and eras that they name.
    async fn scan_ledger(
        &self,
        client: &Arc<TierClient>,
        after: Option<String>,
        progress: &mut Progress,
    ) -> Result<Phase, OperationError> {
        let catalog = &self.tiers.catalog;
        let prefix = bodies_prefix(self.tier);
        let (names, has_more) = catalog
            .ledger_names(&prefix, after.as_deref(), PAGE)
            .await?;
        let entries: Vec<_> = names.iter().filter_map(|name| parse_name(name)).collect();
        let checks: Vec<_> = entries
            .iter()
            .map(|&(id, size)| self.check_entry(client, id, size).boxed())
            .collect();
        let results: Vec<_> = stream::iter(checks)
            .buffered(AT_ONCE)
            .collect::<Vec<_>>()
            .await;
        let mut folders = BTreeSet::new();
        for ((_, size), result) in entries.into_iter().zip(results) {
            progress.bodies += 1;
            progress.bytes = progress.bytes.saturating_add(size);
            match result {
                Ok((name, is_stranded)) => {
                    progress.stranded += u64::from(is_stranded);
                    folders.extend(name.map(|it| (it.cluster, it.era)));
                }
                Err(error) => progress.note_failure(&error),
            }
        }
        // The next phase checks this one.
        folders.remove(&self.tiers.incarnation()?);
        for incarnation in folders {
            Self::check_rules(client, incarnation, progress).await;
        }
        report::progress(progress.bodies, None, "bodies");
        Ok(match names.last().filter(|_| has_more) {
            Some(last) => Phase::Ledger(Some(last.clone())),
            None => Phase::Store(String::new()),
        })
    }

    /// Fails the scan if a lifecycle rule of the store reaches the folder of a cluster's era.
    async fn check_rules(
        client: &Arc<TierClient>,
        incarnation: (ClusterId, Era),
        progress: &mut Progress,
    ) {
        if client.definition.is_draining {
            return;
        }
        let folder = client.folder(incarnation);
        if let Err(error) = client.check_rules(&folder).await {
            progress.note_failure(&error.into());
        }
    }

    /// Returns the body's name, unless its entry is gone, and whether the body is stranded.
    async fn check_entry(
        &self,
        client: &TierClient,
        id: UploadId,
        size: u64,
    ) -> Result<(Option<RemoteName>, bool), OperationError> {
        let tiers = &self.tiers;
        let is_draining = client.definition.is_draining;
        let era = tiers.era()?;
        let mut register = tiers.entry(self.tier, id, size).await?;
        let Some(entry) = register.value().cloned() else {
            return Ok((None, false));
        };
        let name = Some(entry.name);
        let mut verdict = tiers.judge(&entry).await?;
        let mut obstacle = BusyReason::Passing;
        if matches!(verdict, EntryVerdict::Busy) {
            obstacle = tiers.clear_obstacle(&entry).await?;
            verdict = tiers.judge(&entry).await?;
        }
        match verdict {
            EntryVerdict::Busy if is_draining && obstacle == BusyReason::Retirement => {
                let why = "a body that has come home stays in its tier until all replicas of its key are up and in place: see `ringfort status`";
                return Err(WriteError::NotEnoughReplicas(why.to_owned()).into());
            }
            EntryVerdict::Busy => {}
            EntryVerdict::Garbage if obstacle == BusyReason::DeadUpload => {
                tiers.discard_unread(self.tier, entry, size);
            }
            EntryVerdict::Garbage => tiers.discard(self.tier, entry, size),
            EntryVerdict::Stranded => {
                // Its objects stay, in the folder of an earlier era.
                if is_draining {
                    register.remove().await?;
                }
                return Ok((name, true));
            }
            EntryVerdict::Needed(head) => {
                let seen = LedgerEntry {
                    version: NamedVersion::Stored(head.version),
                    seen_in: Some(era),
                    ..entry.clone()
                };
                if seen != entry {
                    register.set(seen).await?;
                }
                if (is_draining || head.tier_restore().is_some())
                    && let Some(bucket) = tiers.bucket_of(&entry.address).await?
                {
                    let object = tiers.objects.object(&System, &bucket, &entry.address.key);
                    if is_draining {
                        tiers
                            .handle(object)
                            .queue(self.tier, &head, None, TaskKind::Reconcile)
                            .await?;
                    } else {
                        tiers.handle(object).queue_restore(self.tier, &head).await?;
                    }
                }
            }
        }
        Ok((name, false))
    }
}

impl SteppedJob for TierScan {
    type Cursor = Progress;
    type Claim = LedgerRegister<ScanRecord>;

    async fn step(&self, progress: &mut Progress) -> Result<Step, Interrupted> {
        if !self.tiers.has_room_for_garbage(self.tier) {
            let why = "the scan waits until more of the tier's garbage is deleted";
            return Err(Interrupted::Failed(why.to_owned()));
        }
        self.scan_page(progress).await.map_err(interrupted)
    }

    async fn save(
        &self,
        claim: &mut Self::Claim,
        progress: &Progress,
        checkpoint: Checkpoint,
    ) -> Result<(), Interrupted> {
        let mut record = claim.value().cloned().unwrap_or_default();
        record.lease = checkpoint.lease();
        record.running = Some(progress.clone());
        if checkpoint == Checkpoint::Finish {
            record.finished = record.running.take().zip(Some(self.tiers.now_ms()));
        }
        let is_saved = claim.set(record).await?;
        is_saved.then_some(()).ok_or(Interrupted::Superseded)
    }
}

impl Progress {
    fn note_failure(&mut self, error: &OperationError) {
        self.failed += 1;
        report::error(self.last_error.insert(error.describe()));
    }
}

fn interrupted(error: OperationError) -> Interrupted {
    match error {
        OperationError::BucketChanged => Interrupted::Superseded,
        error => Interrupted::Failed(error.describe()),
    }
}
