//! Each tier's daily scan, which finds whatever was missed. One gateway at a time walks the buckets, the ledger and the store.

mod pages;

use super::Tiers;
use super::compare::{Comparison, LossState};
use super::leftovers::{DeletionRecord, deletions_prefix};
use super::queue::{POLL_EVERY, Queue, Task};
use parking_lot::Mutex;
use ringfort_admin_api::damage::CLOCK_TOLERANCE_MS;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_catalog::{
    CatalogError, DefinitionError, DefinitionKind as _, LedgerRegister, Stored, StoredValue,
};
use ringfort_jobs::{
    Backoff, Interrupted, ItemName, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step,
    report,
};
use ringfort_objects::walk::Position;
use ringfort_objects::{ATTEMPTS_MAX, BucketPass};
use ringfort_ring::id::Era;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

const PAGE: usize = 500;
const AT_ONCE: usize = 16;
/// While a tier is recalled, the next scan begins after this time, unless the queue is still long.
const DRAINING_EVERY_MS: u64 = 10_000;
/// A scan that has left something open is repeated after this time, which doubles until the daily scan comes first.
const RETRY_AFTER_MS: u64 = 20_000;
/// A gateway replaces evidence from the future only this often, or gateways whose clocks differ would take turns for ever.
const DISTRUST_EVERY: Duration = Duration::from_hours(24);
/// A record may lack it, or hold that of an earlier scan.
const EVIDENCE: Extension<ScanEvidence> = Extension::new(ExtensionTag::optional(1));

/// At `sweep/TIER`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ScanRecord {
    lease: Lease,
    pub(super) running: Option<Progress>,
    /// The last scan that was completed, and when.
    pub(super) finished: Option<(Progress, u64)>,
}

#[cfg(test)]
ringfort_pins::pin!("tier-sweep", types: [ScanRecord], extensions: [EVIDENCE]);

/// The comparisons of a record's scans. Each names its scan, and is void once the record has another.
#[derive(Clone, Default, Serialize, Deserialize)]
struct ScanEvidence {
    running: Option<(Progress, Comparison)>,
    /// With the time at which the scan ended.
    finished: Option<(u64, Comparison)>,
    /// How many scans in a row have failed or found losses.
    setbacks: u32,
}

/// A scan in progress.
#[derive(Clone)]
pub(super) struct ScanCursor {
    progress: Progress,
    comparison: Comparison,
    /// How many bodies the scan before it has counted.
    population: u64,
}

/// What the last finished scan has found, unless it finished without comparing.
pub(super) fn last_comparison(register: &LedgerRegister<ScanRecord>) -> Option<Comparison> {
    let (_, finished_ms) = register.value()?.finished.as_ref()?;
    let (at_ms, comparison) = register.extension(EVIDENCE)?.finished?;
    (at_ms == *finished_ms).then_some(comparison)
}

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
            let evidence = ScanEvidence {
                finished: register.extension(EVIDENCE).and_then(|it| it.finished),
                ..ScanEvidence::default()
            };
            let mut stored = register.with_value(record);
            stored.extensions.set(EVIDENCE, Some(&evidence));
            if register.replace(stored).await? {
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
    async fn forget<T: StoredValue>(&self, prefix: String) -> Result<(), CatalogError> {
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
    tiers: Tiers,
    tier: &'static str,
    /// When this gateway last began a scan because the last one was dated in the future.
    distrusted: Mutex<Option<Instant>>,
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
        ItemName::Tier(self.tier).to_string()
    }

    async fn list(&self) -> Result<Vec<()>, Interrupted> {
        Ok(vec![()])
    }

    async fn run(&self, (): &(), holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let register = self.tiers.scan_record(self.tier).await?;
        let mut record = register.value().cloned().unwrap_or_default();
        if !self.is_due(&register).await? {
            return Ok(Step::Done);
        }
        let progress = record.running.get_or_insert_default().clone();
        let saved = register.extension(EVIDENCE).and_then(|it| it.running);
        let saved = saved.filter(|(of, _)| *of == progress);
        let mut cursor = ScanCursor {
            progress,
            comparison: saved.map(|it| it.1).unwrap_or_default(),
            population: record.finished.as_ref().map_or(0, |it| it.0.bodies),
        };
        let (objects, record) = (&self.tiers.objects, register.with_value(record));
        objects
            .run_pass(self, holder, register, record, &mut cursor)
            .await
    }
}

impl TierScan {
    pub(super) const fn new(tiers: Tiers, tier: &'static str) -> Self {
        Self {
            tiers,
            tier,
            distrusted: Mutex::new(None),
        }
    }

    async fn is_due(&self, register: &LedgerRegister<ScanRecord>) -> Result<bool, OperationError> {
        let tiers = &self.tiers;
        let day = self.tiers.objects.lifecycle_day();
        let idle = register.value().filter(|it| it.running.is_none());
        let finished = idle.and_then(|it| it.finished.as_ref());
        let (Some((last, finished_ms)), Some(comparison)) = (finished, last_comparison(register))
        else {
            return Ok(true);
        };
        let now_ms = tiers.now_ms();
        // Either direction counts, but gateways whose clocks differ by seconds must not take turns at midnight.
        let is_new_day =
            day.of(now_ms) > day.of(*finished_ms) || day.of(now_ms) + 1 < day.of(*finished_ms);
        if is_new_day || last.era != tiers.era()? {
            return Ok(true);
        }
        if *finished_ms > now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            return Ok(self.may_distrust());
        }
        let setbacks = register.extension(EVIDENCE).map_or(0, |it| it.setbacks);
        let pause_ms = RETRY_AFTER_MS << setbacks.saturating_sub(1).min(20);
        let has_paused = now_ms.abs_diff(*finished_ms) >= pause_ms;
        if has_paused && (last.failed > 0 || comparison.entries != last.bodies) {
            return Ok(true);
        }
        if comparison.missing > 0 {
            match tiers.follow_losses(self.tier, &comparison).await? {
                LossState::Settled => return Ok(true),
                LossState::Unlogged if has_paused => return Ok(true),
                LossState::Unlogged | LossState::Logged => {}
            }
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

    fn may_distrust(&self) -> bool {
        let mut distrusted = self.distrusted.lock();
        let may = distrusted.is_none_or(|at| at.elapsed() >= DISTRUST_EVERY);
        if may {
            *distrusted = Some(Instant::now());
        }
        may
    }

    async fn scan_page(&self, cursor: &mut ScanCursor) -> Result<Step, OperationError> {
        let client = self.tiers.stores().readable(self.tier).await?;
        let era = self.tiers.era()?;
        if cursor.progress.era != era {
            cursor.progress = Progress {
                era,
                ..Progress::default()
            };
            cursor.comparison = Comparison::default();
        }
        cursor.progress.phase = match cursor.progress.phase.clone() {
            Phase::Start => self.next_bucket(None).await?,
            Phase::Bucket(name, after) => {
                self.scan_bucket(&client, name, after, &mut cursor.progress)
                    .await?
            }
            Phase::Ledger(after) => self.scan_ledger(&client, after, cursor).await?,
            Phase::Store(after) => match self
                .tiers
                .scan_store(&client, &after, &mut cursor.progress)
                .await
            {
                Ok((stranded, next)) => {
                    cursor.progress.stranded += stranded;
                    if next.is_none() {
                        let own = self.tiers.incarnation()?;
                        Self::check_rules(&client, own, cursor).await;
                    }
                    next.map_or(Phase::Deletions(None), Phase::Store)
                }
                // A store that is down must not keep the next scan from its other work.
                Err(error) => {
                    cursor.progress.note_failure(&error);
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
        let name = self.tiers.catalog.bucket_after(after).await?;
        Ok(name.map_or(Phase::Ledger(None), |name| Phase::Bucket(name, None)))
    }
}

impl BucketPass for TierScan {
    type Cursor = ScanCursor;
    type Record = Stored<ScanRecord>;

    async fn visit(&self, cursor: &mut ScanCursor) -> Result<Step, Interrupted> {
        // During a hold, the scan must still look for losses. A later scan finds the garbage that does not fit now.
        if !self.tiers.has_room_for_garbage(self.tier)
            && self.tiers.coordinator().deletion_hold().await.is_none()
        {
            let why = "the scan waits until more of the tier's garbage is deleted";
            return Err(Interrupted::Failed(why.to_owned()));
        }
        Ok(self.scan_page(cursor).await?)
    }

    fn lease(record: &mut Self::Record) -> &mut Lease {
        &mut record.value.lease
    }

    fn store(&self, stored: &mut Self::Record, cursor: &ScanCursor, is_done: bool) {
        let (record, extensions) = (&mut stored.value, &mut stored.extensions);
        record.running = Some(cursor.progress.clone());
        let mut evidence = extensions.get(EVIDENCE).ok().flatten().unwrap_or_default();
        evidence.running = Some((cursor.progress.clone(), cursor.comparison.clone()));
        if is_done {
            let now_ms = self.tiers.now_ms();
            record.finished = record.running.take().zip(Some(now_ms));
            evidence.finished = evidence.running.take().map(|(_, found)| (now_ms, found));
            evidence.setbacks = match cursor.progress.failed + cursor.comparison.missing {
                0 => 0,
                _ => evidence.setbacks.saturating_add(1),
            };
        }
        extensions.set(EVIDENCE, Some(&evidence));
    }
}

impl Progress {
    /// Counts damage as a failure of this scan, and lets the scan go on.
    fn pass_damage<T>(
        &mut self,
        result: Result<T, OperationError>,
    ) -> Result<Option<T>, OperationError> {
        match result {
            Err(error) if error.damage().is_some() => {
                self.note_failure(&error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    pub(super) fn note_failure(&mut self, error: &OperationError) {
        self.failed += 1;
        report::error(self.last_error.insert(error.describe()));
    }
}
