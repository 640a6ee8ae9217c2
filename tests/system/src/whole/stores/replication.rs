//! Replication to a second cluster: whenever the product calls the copy complete, both clusters are read and compared.
//!
//! Left out: failovers, and steady writes at both sites. Those are the subject of `pair`.

use super::commands::{self, Mishap};
use super::contents::{BucketClient, Contents};
use super::copy::{Circumstances, CopyTerms};
use super::outside::{LATE_MAX_MS, Trouble};
use super::site::Site;
use super::wire::Wire;
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::health::Checker;
use crate::whole::objects::{BRIEF, MAIN, THINNED};
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::replication::{
    AddReplication, GetLinks, LinkAction, LinkInfo, LinkProblem, PostReplicationRule,
};
use ringfort_gateway::config::GatewayConfig;
use ringfort_wire::environment::WallClock as _;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const HOST: &str = "replica.test";
pub(super) const REMOTE: &str = "dr";
/// In the main bucket. Every rule selects it, and no client changes it.
const KEY: &str = "kept";
/// The destination's own clients write only below this.
const FOREIGN: &str = "kept-there/";
/// Sets the draws about replication apart from the others of a seed.
const DRAWS: u64 = 0x7265_706c;
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(4);
/// The stated time: by then, a loss is repaired or no longer confirmed.
const SHOWS_WITHIN: Duration = CHECK_EVERY.saturating_add(Duration::from_secs(15));

/// What a seed decides about its links.
#[derive(Clone, Copy, Debug)]
struct Rule {
    is_exact: bool,
    prefix: &'static str,
    sends_markers: bool,
    sends_deletions: bool,
    /// Whether it is added amid the faults, so that its first copy meets them.
    is_late: bool,
}

impl Rule {
    fn of(cluster: &Cluster) -> Self {
        let mut random = Random::new(mix(cluster.world.seed ^ DRAWS));
        let is_exact = random.chance(600);
        Self {
            is_exact,
            prefix: random.pick(&["", "", "", "ke"]),
            sends_markers: random.chance(850),
            sends_deletions: random.chance(400) && is_exact,
            is_late: random.chance(400),
        }
    }
}

/// How a destination loses what it had.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Another cluster takes its place.
    Cluster,
    /// The same, and somebody creates the buckets there again.
    Contents,
    /// Somebody deletes all versions of a key.
    Key,
}

/// What the destination has lost.
#[derive(Clone, Copy, Debug, Default)]
struct Losses {
    has_lost_key: bool,
    is_replaced: bool,
}

pub(super) struct Replication {
    rule: Rule,
    site: Arc<Site>,
    /// The keys that the destination's own clients have written in the main bucket.
    foreign: RefCell<Vec<String>>,
    /// The losses since the report was last clear. Only they call for a remedy.
    unmended: Cell<Losses>,
    /// All losses of the run.
    lost: Cell<Losses>,
    seed: u64,
}

impl Replication {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            rule: Rule::of(cluster),
            site: Arc::new(Site::new("replica", cluster)),
            foreign: RefCell::default(),
            unmended: Cell::default(),
            lost: Cell::default(),
            seed: mix(cluster.world.seed ^ DRAWS ^ 1),
        }
    }

    fn there(&self, bucket: &str) -> Result<BucketClient, String> {
        Ok(BucketClient::new(&self.site.clients()?, bucket))
    }

    /// Creates the main bucket's destination, unless it exists.
    async fn open_main(&self, run: Run<'_>) -> Result<BucketClient, String> {
        let mut bucket = self.there(MAIN)?;
        bucket
            .create(true, run.settings.has(Feature::Locks))
            .await?;
        Ok(bucket)
    }

    async fn write_foreign(&self, run: Run<'_>) -> Result<(), String> {
        let key = format!("{FOREIGN}{}", self.foreign.borrow().len());
        let mut bucket = self.open_main(run).await?;
        bucket.put(&key, ("foreign", 100), &[]).await?;
        self.foreign.borrow_mut().push(key);
        Ok(())
    }

    async fn lose(&self, run: Run<'_>, loss: Loss) -> Result<(), String> {
        let trace = &run.cluster.world.trace;
        trace.note("replica", &[], || format!("loses: {loss:?}"));
        let is_of_key = matches!(loss, Loss::Key);
        for losses in [&self.unmended, &self.lost] {
            let Losses {
                has_lost_key,
                is_replaced,
            } = losses.get();
            losses.set(Losses {
                has_lost_key: has_lost_key || is_of_key,
                is_replaced: is_replaced || !is_of_key,
            });
        }
        if is_of_key {
            let mut bucket = self.open_main(run).await?;
            for entry in bucket.listing().await?.remove(KEY).unwrap_or_default() {
                bucket.delete_version(KEY, &entry.id).await?;
            }
            return Ok(());
        }
        self.foreign.borrow_mut().clear();
        self.site.build().await?;
        if matches!(loss, Loss::Contents) {
            self.open_main(run).await?;
        }
        Ok(())
    }

    async fn suffer(&self, run: Run<'_>, stop: &watch::Receiver<bool>) -> Result<(), String> {
        let mut random = Random::new(self.seed);
        while let Some(fault) = run.cluster.outside.next_fault(HOST, stop).await {
            match fault {
                Fault::StoreWrites => self.write_foreign(run).await?,
                Fault::StoreLoses => self.lose(run, draw_loss(&mut random)).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads both sides of a link.
    async fn compare(&self, run: Run<'_>, bucket: &str) -> Result<(), String> {
        let here = here(run, bucket).contents().await?;
        let mut there = self.there(bucket)?.contents().await?;
        there.retain(|key, _| !key.starts_with(FOREIGN));
        let terms = CopyTerms {
            prefix: self.rule.prefix,
            is_exact: self.rule.is_exact,
            sends_markers: self.rule.sends_markers,
            sends_deletions: self.rule.sends_deletions,
        };
        let now = moment(run.cluster.client_clock.now_ms());
        let checked = terms.check([&here, &there], &now, |key| {
            self.circumstances(run, bucket, key)
        });
        checked.map_err(|why| format!("in {bucket}, {why}; {terms:?}"))
    }

    fn circumstances(&self, run: Run<'_>, bucket: &str, key: &str) -> Circumstances {
        let (lost, late_writes) = (self.lost.get(), run.cluster.outside.late_writes(HOST));
        let is_late = late_writes.lock().contains(&format!("/{bucket}/{key}"));
        let expires = run.settings.has(Feature::Lifecycle)
            && [BRIEF, THINNED].iter().any(|it| key.starts_with(it));
        let by_recovery =
            commands::is_recovered(run.cluster).then_some(Exemption::RecoveryLosesDeletions);
        Circumstances {
            has_gap: !self.rule.is_exact && (lost.is_replaced || lost.has_lost_key && key == KEY),
            has_late_write: is_late && !self.rule.is_exact,
            silent_removal: expires
                .then_some(Exemption::ExpiryStaysLocal)
                .or(by_recovery),
        }
    }

    async fn check_foreign(&self) -> Result<(), String> {
        let foreign = self.foreign.borrow().clone();
        let mut there = Contents::new();
        if !foreign.is_empty() {
            there = self.there(MAIN)?.listing().await?;
        }
        let is_intact = |key: &String| {
            let entries = there.get(key).map(Vec::as_slice);
            matches!(entries, Some([entry]) if entry.object.is_some())
        };
        let gone = foreign.iter().find(|key| !is_intact(key));
        gone.map_or(Ok(()), |key| Err(format!("the destination has lost {key}")))
    }

    /// Releases the holds that keep versions at the destination which were released and deleted here at once.
    async fn release_deleted(&self, run: Run<'_>, bucket: &str) -> Result<(), String> {
        if !self.rule.sends_deletions {
            return Ok(());
        }
        let (kept, mut there) = (here(run, bucket).listing().await?, self.there(bucket)?);
        for (key, entries) in there.contents().await? {
            let is_kept = |id: &str| kept.get(&key).into_iter().flatten().any(|it| it.id == id);
            for entry in entries.iter().filter(|it| !is_kept(&it.id)) {
                if entry.object.as_ref().is_some_and(|it| it.has_hold) {
                    there.release_hold(&key, Some(&entry.id)).await?;
                }
            }
        }
        Ok(())
    }

    /// Runs the commands that `doctor` names for a bucket, but each only after a fault that calls for it. Any other problem stays.
    async fn follow_advice(
        &self,
        run: Run<'_>,
        bucket: &str,
        has_resynced: &Cell<bool>,
    ) -> Result<(), String> {
        let (admins, lost) = (Admins::of(run.cluster), self.unmended.get());
        let has_lost = lost.is_replaced || lost.has_lost_key && bucket == MAIN;
        let is_recovered = commands::is_recovered(run.cluster);
        let has_late_writes =
            !self.rule.is_exact && !run.cluster.outside.late_writes(HOST).lock().is_empty();
        let link = links(run).await?.into_iter().find(|it| it.bucket == bucket);
        let link = link.ok_or_else(|| format!("{bucket} has no link"))?;
        for problem in link.problems() {
            let trace = &run.cluster.world.trace;
            trace.note("replica", &[], || {
                format!("{problem:?}: {}", link.sentence())
            });
            let action = match problem {
                LinkProblem::Paused if is_recovered => LinkAction::Resume,
                LinkProblem::NoDestination if lost.is_replaced => LinkAction::Repair,
                // This only shortens the link's own backoff.
                LinkProblem::FailingKeys => {
                    self.release_deleted(run, bucket).await?;
                    LinkAction::Retry
                }
                LinkProblem::Faults if link.is_mending() => continue,
                LinkProblem::Faults if has_lost => {
                    if has_resynced.replace(true)
                        && !self.rule.is_exact
                        && Exemption::LostHistoryNotRefilled.excuses()
                    {
                        admins.accept_faults(&link).await?;
                    }
                    LinkAction::Resync
                }
                // The link would mend it five minutes later.
                LinkProblem::Faults
                    if has_late_writes && Exemption::LateWriteAtPlainStore.excuses() =>
                {
                    LinkAction::Resync
                }
                LinkProblem::Gap if is_recovered => {
                    admins.accept_faults(&link).await?;
                    continue;
                }
                _ => continue,
            };
            admins.change_link(bucket, action).await?;
        }
        Ok(())
    }

    /// Does what the report advises, and demands that it clears and that the copies are complete.
    async fn check_clear(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        let (links, checker) = (links(run).await?, Checker::new(run.cluster));
        for link in &links {
            let has_resynced = Cell::new(false);
            let attempt = async || {
                let waited = Admins::of(run.cluster).status_and_wait(&link.bucket).await;
                if waited.is_err() {
                    self.follow_advice(run, &link.bucket, &has_resynced).await?;
                }
                waited
            };
            let waited = commands::repeat(attempt).await;
            if waited.is_err() {
                report.check(Promise::StoreReportClears, waited);
                return Ok(());
            }
            let compared = self.compare(run, &link.bucket).await;
            report.check(Promise::ReplicaComplete, compared);
            let subject = subject_of(link);
            let confirmed =
                checker.await_confirmed(ClaimKind::RemoteCopy, &subject, commands::PATIENCE);
            report.check(Promise::StoreReportClears, confirmed.await.map(drop));
        }
        self.unmended.take();
        report.check(Promise::ForeignStays, self.check_foreign().await);
        Ok(())
    }

    /// The destination loses versions, or cannot be checked, or both. The product may repair a loss instead of reporting it.
    async fn mislead(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        let (cluster, mut random) = (run.cluster, Random::new(mix(self.seed)));
        let Some(mishap) = Mishap::draw(run.settings, &mut random) else {
            return Ok(());
        };
        let link = links(run).await?.into_iter().find(|it| it.bucket == MAIN);
        let link = link.ok_or("the main bucket has no link")?;
        let trace = &cluster.world.trace;
        trace.note("replica", &[], || format!("{mishap:?}"));
        cluster.outside.set_trouble(HOST, mishap.trouble);
        if mishap.has_loss {
            self.lose(run, draw_loss(&mut random)).await?;
            // An operator repeats the command that has set the link up.
            if mishap.trouble.is_none() && random.chance(400) {
                add_rule(run, MAIN).await?;
            }
        }
        let is_green = if mishap.is_asked {
            Admins::of(cluster).status_and_wait(MAIN).await.is_ok()
        } else {
            stays_confirmed(cluster, &link).await?
        };
        Promise::StoreLossReported.checked();
        if is_green {
            let truth = match mishap.has_loss {
                true => self.compare(run, MAIN).await,
                false => Err("the destination could not be checked".to_owned()),
            };
            let truth = truth.map_err(|why| format!("green after {mishap:?}, but {why}"));
            report.check(Promise::StoreLossReported, truth);
        }
        cluster.outside.set_trouble(HOST, None);
        self.check_clear(run, report).await
    }

    /// Clients move to the destination while an older write is still on its way. That write must never show there.
    async fn take_over(&self, run: Run<'_>) -> Result<Result<(), String>, String> {
        let (outside, mut there) = (&run.cluster.outside, self.there(MAIN)?);
        outside.set_trouble(HOST, Some(Trouble::RefusesConnections));
        let unsent = here(run, MAIN).put(KEY, ("unsent", 100), &[]).await?;
        sleep(CHECK_EVERY * 2).await;
        let live = there.put(KEY, ("live", 100), &[]).await?;
        outside.set_trouble(HOST, None);
        commands::repeat(async || {
            let entries = there.listing().await?.remove(KEY).unwrap_or_default();
            let date = |id: &str| entries.iter().find(|it| it.id == id).map(|it| &it.modified);
            if entries.last().is_none_or(|it| it.id != live) {
                let is_ahead = run.cluster.has_late_garbage.load(Ordering::Relaxed)
                    && date(&unsent) >= date(&live);
                let is_excused = is_ahead && Exemption::WriteDatedAhead.excuses();
                return Ok(is_excused
                    .then_some(())
                    .ok_or(format!("{live} is covered: {entries:?}")));
            }
            // A Ringfort takes the older write below the client's. At another store, its key waits.
            let has_met = match self.rule.is_exact {
                true => date(&unsent).is_some(),
                false => links(run)
                    .await?
                    .iter()
                    .any(|it| it.bucket == MAIN && it.parked_keys > 0),
            };
            has_met
                .then_some(Ok(()))
                .ok_or(format!("the link never sends {unsent}"))
        })
        .await
    }

    /// The second cluster's clocks would not follow the jumps that end a run.
    async fn end(&self, run: Run<'_>) -> Result<(), String> {
        for link in links(run).await? {
            Admins::of(run.cluster)
                .change_link(&link.bucket, LinkAction::Remove)
                .await?;
        }
        run.cluster.outside.close(HOST);
        self.site.shut_down();
        Ok(())
    }
}

impl Part for Replication {
    fn configure(&self, config: &mut GatewayConfig) {
        config.replication_check_every = CHECK_EVERY;
    }

    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            let (rule, trace) = (self.rule, &run.cluster.world.trace);
            trace.note("replica", &[], || format!("{rule:?}"));
            self.site.build().await?;
            let wire = Arc::new(Wire::new(self.site.clone(), !rule.is_exact));
            run.cluster.outside.open(HOST, wire);
            Admins::of(run.cluster)
                .insist(|| commands::remote(REMOTE, HOST))
                .await?;
            for name in ["older", "newer"] {
                here(run, MAIN).put(KEY, (name, 100), &[]).await?;
            }
            if !rule.is_late {
                add_rule(run, MAIN).await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let adding = async {
                if !self.rule.is_late {
                    return Ok(());
                }
                sleep(run.settings.lasts / 3).await;
                add_rule(run, MAIN).await
            };
            let (added, suffered) = tokio::join!(adding, self.suffer(run, &stop));
            added.and(suffered)
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            if report.faults.contains_key(&Fault::StoreFlaky) {
                sleep(Duration::from_millis(LATE_MAX_MS)).await;
            }
            report.features.insert(Feature::Replication);
            self.check_clear(run, report).await
        })
    }

    fn disrupt<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            self.mislead(run, report).await?;
            if report.violations.is_empty() && run.settings.faults.contains(&Fault::StoreWrites) {
                report.check(Promise::ForeignStays, self.take_over(run).await?);
            }
            self.end(run).await
        })
    }
}

/// Runs `replication create` with the seed's options.
pub(super) async fn add_rule(run: Run<'_>, bucket: &str) -> Result<(), String> {
    let rule = Rule::of(run.cluster);
    let request = || PostReplicationRule {
        bucket: bucket.to_owned(),
        body: AddReplication {
            target: REMOTE.to_owned(),
            prefix: rule.prefix.to_owned(),
            skip_delete_markers: !rule.sends_markers,
            version_deletes: rule.sends_deletions,
            ..AddReplication::default()
        },
    };
    Admins::of(run.cluster).insist(request).await.map(drop)
}

/// Whether a link's claim is still confirmed when the evidence has had its time.
async fn stays_confirmed(cluster: &Cluster, link: &LinkInfo) -> Result<bool, String> {
    let (checker, end) = (Checker::new(cluster), Instant::now() + SHOWS_WITHIN);
    while Instant::now() < end {
        sleep(CHECK_EVERY / 2).await;
        let claim = checker
            .claim(ClaimKind::RemoteCopy, &subject_of(link))
            .await?;
        if claim.state != ClaimState::Confirmed {
            return Ok(false);
        }
    }
    Ok(true)
}

fn draw_loss(random: &mut Random) -> Loss {
    random.pick(&[Loss::Cluster, Loss::Contents, Loss::Key])
}

pub(super) async fn links(run: Run<'_>) -> Result<Vec<LinkInfo>, String> {
    let mut links = Admins::of(run.cluster).insist(|| GetLinks {}).await?.links;
    links.retain(|it| it.remote == REMOTE);
    Ok(links)
}

fn subject_of(link: &LinkInfo) -> String {
    format!("{} to {}", link.bucket, link.destination())
}

pub(super) fn here(run: Run<'_>, bucket: &str) -> BucketClient {
    BucketClient::new(&run.cluster.clients(DRAWS), bucket)
}
