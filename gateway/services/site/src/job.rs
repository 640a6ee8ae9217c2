//! The leader's shared job: it compares the sites when something has changed or was sent, and gives every bucket its link.
//!
//! Every five seconds, if the catalog has changed, a gateway reads one register. A leader's also lists the registers of its items, more
//! rarely if there are thousands.

use crate::inventory::listing_digest;
use crate::record::{Pair, Pairing};
use crate::{SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use ringfort_admin_api::replication::AddReplication;
use ringfort_catalog::CachedPoll;
use ringfort_jobs::{
    Backoff, Interrupted, ItemName, Lease, LeaseHolder, LeaseTerms, Renew, Schedule, SharedJob,
    Step, schedule,
};
use ringfort_kms::Fingerprint;
use ringfort_replication::SITE_REMOTE;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) const LEASE: LeaseTerms = LeaseTerms {
    length: Duration::from_secs(10),
    renew_every: Duration::from_secs(3),
};
/// How often somebody who waits for the lease asks again.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(50);
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// After a comparison that took this long, the job leaves the lease free for as long. Under steady writes the next one is due at
/// once, and an operator's command would never get its turn.
const YIELD_FOR: Duration = Duration::from_secs(3);
/// The pause after a listing, for each register in it.
const PAUSE_PER_REGISTER: Duration = Duration::from_millis(1);
/// How many links one step adds.
const LINKS_MAX: usize = 32;

/// What to do under the lease. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task<'a> {
    Compare,
    Link,
    /// With the items whose rights may return.
    Overwrite(&'a [String]),
}

struct SiteJob {
    sites: Sites,
    pairing: CachedPoll<Option<Pairing>>,
    listing: CachedPoll<Vec<(String, Ballot)>>,
    next_listing: Mutex<Instant>,
}

impl SharedJob for SiteJob {
    type Item = ();

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(LOOK_EVERY),
            at_once: 1,
            lease: LEASE,
            recheck_after: Duration::from_secs(1),
            backoff: Backoff::seconds(2, 5),
        }
    }

    fn describe(&self, (): &()) -> String {
        ItemName::Site.to_string()
    }

    async fn list(&self) -> Result<Vec<()>, Interrupted> {
        let pairing = self.pairing.get(&self.sites.catalog, self.sites.pairing());
        let Some(pairing) = pairing.await?.filter(|it| it.is_leading) else {
            return Ok(Vec::new());
        };
        let may_list = *self.next_listing.lock() <= Instant::now();
        Ok(Vec::from_iter(
            self.is_due(&pairing, may_list).await?.then_some(()),
        ))
    }

    /// The process has one lease for the job and the gate, so the scheduler's holder is not needed.
    async fn run(&self, (): &(), _: &LeaseHolder) -> Result<Step, Interrupted> {
        let Some(pairing) = self.sites.pairing().await?.filter(|it| it.is_leading) else {
            return Ok(Step::Done);
        };
        self.sites.end_following(&pairing).await?;
        if pairing.is_rolled_back {
            // Only a greeting tells the follower. If it fails, the next look repeats it, and `doctor` names the rollback anyway.
            let pair = self.sites.pair().await?;
            drop(self.sites.greet(&pair, &self.sites.peer(&pair)?).await);
            return Ok(Step::Done);
        }
        if !self.is_due(&pairing, true).await? {
            return Ok(Step::Done);
        }
        let began = Instant::now();
        let outcome = self.sites.work(Task::Link).await;
        if outcome.is_ok() && began.elapsed() >= YIELD_FOR {
            sleep(YIELD_FOR).await;
        }
        match self.sites.pairing().await? {
            Some(pairing) if pairing.standing().check_leads().is_ok() => {
                outcome?;
                Ok(match pairing.sending.unlinked.is_empty() {
                    true => Step::Done,
                    false => Step::More,
                })
            }
            // The other site has taken over, or an operator has to act.
            _ => Ok(Step::Done),
        }
    }
}

impl SiteJob {
    async fn is_due(&self, pairing: &Pairing, may_list: bool) -> Result<bool, Interrupted> {
        let (sites, sending) = (&self.sites, &pairing.sending);
        let age_ms = pairing
            .report
            .compared_ms
            .map(|it| it.abs_diff(sites.now_ms()));
        let is_current = !pairing.is_rolled_back
            && sending.error.is_none()
            && sending.unlinked.is_empty()
            && pairing.pending.is_empty()
            && age_ms.is_some_and(|it| it < sites.compare_every_ms());
        let Some(sent) = sending.sent.filter(|_| is_current) else {
            return Ok(true);
        };
        if !may_list {
            return Ok(false);
        }
        let query = sites.catalog.list_mirrored();
        let listed = self.listing.get(&sites.catalog, query).await?;
        let count = u32::try_from(listed.len()).unwrap_or(u32::MAX);
        *self.next_listing.lock() = Instant::now() + PAUSE_PER_REGISTER * count;
        let has_sent = sites.shared.gate.has_sent.load(Ordering::SeqCst);
        Ok(has_sent || listing_digest(&listed) != sent.listing_digest)
    }
}

/// The pairing, as the holder of its lease changes it.
struct HeldPairing<'a> {
    sites: &'a Sites,
    fingerprint: Fingerprint,
    holder: [u8; 16],
}

impl HeldPairing<'_> {
    async fn change(&self, change: impl Fn(&mut Pairing) + Send + Sync) -> Result<(), SiteError> {
        let changed = self.sites.change(self.fingerprint, |pairing| {
            let is_held = pairing.sending.lease.holder == self.holder;
            is_held.then(|| change(pairing)).ok_or(SiteError::Busy)
        });
        changed.await
    }
}

impl Renew for HeldPairing<'_> {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        Ok(self.change(|it| it.sending.lease = lease).await?)
    }
}

impl Sites {
    /// The background job. Never returns.
    #[boxed]
    pub async fn run(self) {
        // This start may have changed the recorded settings, which no listing shows.
        self.shared.gate.has_sent.store(true, Ordering::SeqCst);
        let job = SiteJob {
            sites: self.clone(),
            pairing: CachedPoll::default(),
            listing: CachedPoll::default(),
            next_listing: Mutex::new(Instant::now()),
        };
        schedule(job, self.environment()).await;
    }

    /// Like [`Self::work`], but waits for a holder that has died, or that ends soon.
    pub(crate) async fn work_in_turn(&self, task: Task<'_>) -> Result<(), SiteError> {
        let end = Instant::now() + LEASE.length * 3;
        loop {
            match self.work(task).await {
                Err(SiteError::Busy) if Instant::now() < end => sleep(POLL_EVERY).await,
                outcome => return outcome,
            }
        }
    }

    /// Takes the lease, makes one comparison, and records how it went. Fails with `Busy` while somebody else does that.
    #[boxed]
    pub(crate) async fn work(&self, task: Task<'_>) -> Result<(), SiteError> {
        let holder = self.shared.holder.try_lock().map_err(|_| SiteError::Busy)?;
        let mut pair = self.pair().await?;
        let fingerprint = pair.pairing.fingerprint;
        let claim = |pairing: &mut Pairing| {
            pairing.standing().check_leads()?;
            pairing.sending.lease = holder.acquire(pairing.sending.lease)?;
            pairing.sending.rounds += 1;
            Ok(pairing.clone())
        };
        pair.pairing = self.change(fingerprint, claim).await?;
        self.shared.gate.has_sent.store(false, Ordering::SeqCst);
        let work = async {
            self.compare(&pair, task).await?;
            match task {
                Task::Link | Task::Overwrite(_) => self.link_some(&pair).await,
                Task::Compare => Ok(()),
            }
        };
        let mut held = HeldPairing {
            sites: self,
            fingerprint,
            holder: holder.id(),
        };
        // If a lost lease cancels the work, the follower ends its offer all the same, and the next comparison starts afresh.
        let outcome = holder.hold(&mut held, work).await?;
        let error = outcome.as_ref().err().map(SiteError::brief);
        let release = |pairing: &mut Pairing| {
            pairing.sending.lease = Lease::default();
            // A link that cannot be added keeps failing, whatever the gate's comparisons find.
            if task != Task::Compare || error.is_some() || pairing.sending.unlinked.is_empty() {
                pairing.sending.error.clone_from(&error);
            }
        };
        let released = held.change(release).await;
        outcome.and(released)
    }

    /// Adds or removes some links. It starts at another bucket each time, so that those that fail hold up no others.
    #[boxed]
    async fn link_some(&self, pair: &Pair) -> Result<(), SiteError> {
        self.define_remote(pair).await?;
        let unlinked = self.pair().await?.pairing.sending.unlinked;
        let round = usize::try_from(pair.pairing.sending.rounds).unwrap_or_default();
        let skipped = round.wrapping_mul(LINKS_MAX) % unlinked.len().max(1);
        let names = unlinked.iter().cycle().skip(skipped);
        let names: Vec<&String> = names.take(LINKS_MAX.min(unlinked.len())).collect();
        let mut changes = Vec::new();
        for name in &names {
            changes.push(self.link(&pair.pairing, name).boxed());
        }
        let outcomes = run_all(changes).await;
        let note = |pairing: &mut Pairing| {
            for (name, _) in names.iter().zip(&outcomes).filter(|(_, it)| it.is_ok()) {
                pairing.sending.unlinked.remove(name.as_str());
            }
            Ok(())
        };
        self.change(pair.pairing.fingerprint, note).await?;
        let mut outcomes = names.iter().zip(outcomes);
        let failed = outcomes.find_map(|(name, outcome)| Some((name, outcome.err()?)));
        failed.map_or(Ok(()), |(name, why)| {
            Err(SiteError::Failed(format!(
                "cannot link the bucket {name}: {why}"
            )))
        })
    }

    async fn link(&self, pairing: &Pairing, bucket: &str) -> Result<(), SiteError> {
        let name = BucketName::parse(bucket).map_err(|it| SiteError::invalid(it.message))?;
        if pairing.excludes(bucket) {
            return self.release(&name).await;
        }
        if self.catalog.bucket_fresh(&name).await?.is_none() {
            return Ok(());
        }
        let rule = AddReplication {
            target: SITE_REMOTE.to_owned(),
            version_deletes: pairing.options.version_deletes,
            ..AddReplication::default()
        };
        Ok(self.replicator.add_rule(bucket, &rule).await?)
    }
}
