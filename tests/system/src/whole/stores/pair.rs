//! Two sites with writers at both, while the line fails, clocks differ, the second site is rebuilt, and an operator switches.
//!
//! - `ends`: the sites and their set-up; `clients`: who writes and reads; `history`: the order of what they saw;
//! - `switches`, `stragglers`: failovers; `refusals`, `manual_steps`: their remedies; `revocations`: identities, if the whole site follows;
//! - `ailments`: what makes a follower unfit to lead;
//! - `view`: what clients read; `mirror`: the main bucket before and after a switch; [`differential`]: the same for every route.

mod ailments;
mod clients;
pub mod differential;
mod ends;
mod history;
mod manual_steps;
mod mirror;
mod refusals;
mod revocations;
mod stragglers;
mod switches;
mod view;

use super::contents::check_equal;
use super::outside::Trouble;
use super::people::Follower;
use super::site::Site;
use super::tier_store::TierStore;
use super::wire::Wire;
use crate::random::{Random, mix};
use crate::whole::cluster::Cluster;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::focus::Focus;
use crate::whole::health::keep_rules_of;
use crate::whole::objects::{MAIN, equip};
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::settings::Settings;
use crate::whole::theme::Theme;
use ends::{End, HOSTS};
use history::History;
use mirror::{Mirror, TIER_HOST, Webhook};
use revocations::Revocation;
use ringfort_gateway::config::GatewayConfig;
use ringfort_import::SourceClient;
use ringfort_notify::WebhookClient;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use switches::Switch;
use tokio::sync::watch;
use tokio::time::sleep;

const BUCKET: &str = "2-sites";
/// Both sites overwrite and delete these.
const KEYS: [&str; 2] = ["a", "b"];
/// Both sites change its tags and its hold.
const LABELLED: &str = "labelled";
/// The first site deletes its newer version for good, once the second has it.
const UNDONE: &str = "undone";
/// Sets the draws about the pair apart from the others of a seed.
const DRAWS: u64 = 0x7061_6972;
/// The sizes that a small site draws from.
const NODES: [u8; 4] = [1, 1, 1, 3];
const HOUR_MS: i64 = 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// Links run in both directions, and no bucket has a role.
    BothWays,
    /// The second site's bucket stands by.
    Standby,
    /// The second site follows the first, identities included. The main bucket joins at rest.
    Site,
    /// The same, but the main bucket follows from the start, and only the pair's own bucket is switched amid the faults.
    Drill,
}

impl Mode {
    fn pairs_sites(self) -> bool {
        matches!(self, Self::Site | Self::Drill)
    }
}

pub(super) struct Pair {
    seed: u64,
    mode: Mode,
    has_steady_clocks: bool,
    check_every: Duration,
    second: Arc<Site>,
    webhook: Arc<Webhook>,
    /// Whether the main bucket follows.
    has_main: Cell<bool>,
    /// `site create --version-deletes`.
    sends_deletions: Cell<bool>,
    was_promoted: Cell<bool>,
    unfinished: Cell<Option<Switch>>,
    /// The seed and the error of a round that has failed amid the faults.
    failed_round: Cell<Option<(u64, String)>>,
    /// Clients stay away from a site that is being set up.
    is_linked: Cell<bool>,
    /// A side whose writer has fallen silent.
    silent: Cell<Option<usize>>,
    history: RefCell<History>,
    /// For each side, since when it is known to be read-only.
    refuses_since: [Cell<Option<u64>>; 2],
    /// The versions that a deposed site has called unsent.
    reported: RefCell<BTreeSet<String>>,
    revocations: RefCell<Vec<Revocation>>,
    /// The faults that the operator's rounds have brought about.
    faults: RefCell<Vec<Fault>>,
    broken: RefCell<BTreeMap<Promise, String>>,
}

impl Pair {
    pub(super) fn new(cluster: &Cluster, settings: &Settings) -> Self {
        let seed = mix(cluster.world.seed ^ DRAWS);
        let mut random = Random::new(seed);
        let jumps = [Fault::ClockBeyond, Fault::ClocksFar, Fault::ClockSpike];
        let has_jumps = settings.faults.iter().any(|it| jumps.contains(it));
        let error_ms = random.pick(&[0, 0, HOUR_MS, -HOUR_MS, -72 * HOUR_MS]);
        // Pairing enables versioning, which the main bucket's model must not meet by surprise.
        let drill = if settings.has(Feature::Versions) {
            Mode::Drill
        } else {
            Mode::Site
        };
        let mode = match settings.focus {
            Focus::PairedSites => random.pick(&[Mode::Site, drill]),
            _ => random.pick(&[
                Mode::BothWays,
                Mode::Standby,
                Mode::Site,
                Mode::Site,
                drill,
                drill,
            ]),
        };
        // A deletion that the follower refuses would hold up the `--wait` of the main bucket's other link.
        let has_other_link = mode == Mode::Drill && settings.has(Feature::Replication);
        let sends_deletions = random.chance(600) && !has_other_link;
        let check_every = match random.chance(250) {
            true => super::replication::CHECK_EVERY,
            false => GatewayConfig::default().replication_check_every,
        };
        let webhook = Arc::<Webhook>::default();
        // People's keys last only seconds here, and each site reads their end from its own clock.
        let has_people = settings.has(Feature::People) && mode.pairs_sites();
        let error_ms = if has_people { 0 } else { error_ms };
        let people = has_people.then(|| cluster.gateways.0[0].lock().config.people.clone());
        let second = Site::new("second", cluster).with_nodes(random.pick(&NODES));
        let config = GatewayConfig {
            source_client: SourceClient(Some(cluster.outside.clone())),
            webhook_client: WebhookClient(Some(webhook.clone())),
            replication_check_every: check_every,
            lifecycle_day: cluster.gateways.0[0].lock().config.lifecycle_day,
            people: people.unwrap_or_default(),
            ..GatewayConfig::default()
        };
        Self {
            seed,
            mode,
            has_steady_clocks: !has_jumps && settings.theme != Theme::WrongDate,
            second: Arc::new(second.configured(config, error_ms)),
            webhook,
            has_main: Cell::new(mode == Mode::Drill),
            sends_deletions: Cell::new(sends_deletions),
            check_every,
            was_promoted: Cell::new(false),
            unfinished: Cell::new(None),
            failed_round: Cell::new(None),
            is_linked: Cell::new(false),
            silent: Cell::new(None),
            history: RefCell::default(),
            refuses_since: Default::default(),
            reported: RefCell::default(),
            revocations: RefCell::default(),
            faults: RefCell::default(),
            broken: RefCell::default(),
        }
    }

    /// The second site, if it copies the first one's identities.
    pub(super) fn follower(&self) -> Option<Follower> {
        self.mode.pairs_sites().then(|| Follower {
            site: Arc::clone(&self.second),
            may_lead: self.mode == Mode::Site,
        })
    }

    fn note(run: Run<'_>, what: &str) {
        let trace = &run.cluster.world.trace;
        trace.note("pair", &[what.as_bytes()], || what.to_owned());
    }

    /// Keeps the first breach of each promise.
    fn check(&self, promise: Promise, outcome: Result<(), String>) {
        promise.checked();
        if let Err(why) = outcome {
            self.broken.borrow_mut().entry(promise).or_insert(why);
        }
    }

    /// Draws whether a fault of the seed strikes now.
    fn strikes(&self, run: Run<'_>, fault: Fault, random: &mut Random, permille: u64) -> bool {
        let strikes = random.chance(permille) && run.settings.faults.contains(&fault);
        self.faults.borrow_mut().extend(strikes.then_some(fault));
        strikes
    }

    fn mend_line(run: Run<'_>) {
        for host in HOSTS {
            run.cluster.outside.set_trouble(host, None);
        }
    }

    /// Perhaps breaks the line, in one direction or in both, and returns whether it has.
    fn break_line(&self, run: Run<'_>, random: &mut Random) -> bool {
        let down = random.pick(&[Trouble::RefusesConnections, Trouble::Hangs]);
        let down = self
            .strikes(run, Fault::StoreDown, random, 600)
            .then_some(down);
        let flaky = self
            .strikes(run, Fault::StoreFlaky, random, 600)
            .then_some(Trouble::Flaky(300));
        let hosts = random.pick(&[&HOSTS[..], &HOSTS[..], &HOSTS[..1], &HOSTS[1..]]);
        Self::note(run, &format!("the way to {hosts:?}: {:?}", down.or(flaky)));
        for host in hosts {
            run.cluster.outside.set_trouble(host, down.or(flaky));
        }
        down.or(flaky).is_some()
    }

    /// One thing that befalls the pair, and what its operator does about it.
    async fn round(&self, run: Run<'_>, random: &mut Random) -> Result<(), String> {
        let primary = match self.mode {
            Mode::BothWays => random.index(2),
            _ => self.settle(run).await?,
        };
        let ends = self.ends(run)?;
        let (old, new) = (&ends[primary], &ends[1 - primary]);
        let mut key = None;
        if self.mode == Mode::Site {
            key = Some(Self::grant(old, new).await?);
        }
        self.silent.set(None);
        let is_broken = self.break_line(run, random);
        if self.mode == Mode::BothWays && random.chance(500) {
            self.move_clients(run, (old, new), random).await;
        }
        if let Some(key) = key {
            self.revoke(run, old, key).await?;
        }
        sleep(Duration::from_millis(random.between(0, 5_000))).await;
        let outage = Duration::from_millis(random.between(0, 8_000)) * u32::from(is_broken);
        let mending = async {
            sleep(outage).await;
            Self::mend_line(run);
        };
        let is_lost = self.strikes(run, Fault::StoreLoses, random, 250);
        let is_promoted = self.strikes(run, Fault::StoreWrites, random, 700);
        if is_lost {
            if self.mode != Mode::BothWays && primary == 1 {
                self.promote(run, old, new).await?;
            }
            Self::note(run, "the second site is rebuilt");
            Self::mend_line(run);
            self.link(run).await
        } else if self.mode == Mode::BothWays {
            mending.await;
            Ok(())
        } else if is_promoted {
            let before = self.promote(run, old, new).await?;
            mending.await;
            self.settle(run).await?;
            self.check_no_replicas(old, new, &before).await
        } else {
            tokio::join!(self.hand_over(run, old, new), mending).0
        }
    }

    /// Stops at a round that fails. The cluster may need its own operator before it serves again.
    async fn operate(&self, run: Run<'_>) {
        let mut random = Random::new(mix(self.seed ^ 1));
        // Paired sites have further rounds at rest.
        let rounds_max = if self.mode.pairs_sites() { 1 } else { 3 };
        for _ in 0..random.between(1, rounds_max) {
            let seed = random.bits();
            if let Err(why) = self.round(run, &mut Random::new(seed)).await {
                Self::note(run, &format!("the round fails: {why}"));
                return self.failed_round.set(Some((seed, why)));
            }
        }
    }

    /// At rest, the command that has failed must work, and so must its whole round.
    async fn repeat_failed_round(&self, run: Run<'_>) -> Result<(), String> {
        let Some((seed, why)) = self.failed_round.take() else {
            return Ok(());
        };
        if !self.is_linked.get() {
            self.link(run).await?;
        }
        self.finish_switch(run).await?;
        self.round(run, &mut Random::new(seed)).await?;
        Exemption::RoundRepeated.excuses().then_some(()).ok_or(why)
    }

    fn report(&self, operated: Result<(), String>, report: &mut Report) {
        let with_mode = |why: String| format!("{:?}: {why}", self.mode);
        for (promise, why) in self.broken.take() {
            report.check(promise, Err(with_mode(why)));
        }
        report.check(Promise::SwitchWorks, operated.map_err(with_mode));
    }

    /// Brings each site's versions to the other, and leaves the first as the primary.
    async fn converge(&self, run: Run<'_>) -> Result<(), String> {
        Box::pin(self.repeat_failed_round(run)).await?;
        let [first, second] = &self.ends(run)?;
        if self.mode == Mode::BothWays {
            // What the second site sends can make the first one's labels change again.
            for end in [first, second, first] {
                self.await_copy(end).await?;
            }
            return Ok(());
        }
        let is_first_leading = self.settle(run).await? == 0;
        // Only a switch sends what a deposed site has kept.
        let has_unsent = !self.reported.borrow().is_empty();
        if is_first_leading && has_unsent {
            self.hand_over(run, first, second).await?;
        }
        if !is_first_leading || has_unsent {
            self.hand_over(run, second, first).await?;
        }
        self.await_copy(first).await
    }

    async fn compare(&self, run: Run<'_>) -> Result<(), String> {
        let ends = self.ends(run)?;
        let [first, second] = &ends;
        let mut random = Random::new(self.seed);
        for (from, to) in [(first, second), (second, first)] {
            self.read_all(run, from, &mut random).await;
            self.check(
                Promise::SitesEqual,
                self.lacking(from, to, |_, _| true).await?,
            );
        }
        let mut here = first.bucket().contents().await?;
        let mut there = second.bucket().contents().await?;
        there.remove(UNDONE);
        let undone = here.remove(UNDONE).unwrap_or_default();
        if undone.len() != 1 {
            self.check(
                Promise::SiteOrder,
                Err(format!(
                    "a version that was deleted for good is back: {undone:?}"
                )),
            );
        }
        // Each site lists concurrent versions in an order of its own, but for the current one.
        for entries in here.values_mut().chain(there.values_mut()) {
            if let Some((_, older)) = entries.split_last_mut() {
                older.sort_by_key(|it| it.id.clone());
            }
        }
        self.check(Promise::SitesEqual, check_equal(&here, &there));
        let mut labelled = here.get(LABELLED).into_iter().flatten();
        let is_held = labelled.any(|it| it.object.as_ref().is_some_and(|it| it.has_hold));
        let history = self.history.borrow();
        let mut ordered = history.check_order(true);
        if ordered.is_err() && !self.has_steady_clocks && Exemption::DatesAfterJump.excuses() {
            ordered = history.check_order(false);
        }
        self.check(Promise::SiteOrder, ordered);
        self.check(
            Promise::SiteOrder,
            history.check_hold(is_held, [first.id, second.id]),
        );
        Ok(())
    }
}

impl Part for Pair {
    fn configure(&self, config: &mut GatewayConfig) {
        config.webhook_client = WebhookClient(Some(self.webhook.clone()));
        config.replication_check_every = self.check_every;
    }

    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            let (outside, error_ms) = (&run.cluster.outside, self.second.error_ms());
            Self::note(
                run,
                &format!("{:?}, with clocks {error_ms} ms apart", self.mode),
            );
            let to_first = Wire::new(run.cluster.gateways.clone(), false);
            outside.open(HOSTS[0], Arc::new(to_first));
            outside.open(HOSTS[1], Arc::new(Wire::new(self.second.clone(), false)));
            if self.mode.pairs_sites() && run.settings.has(Feature::Tiers) {
                outside.open(TIER_HOST, TierStore::new(self.seed));
            }
            outside.set_clock_error(HOSTS[1], error_ms);
            let first = self.end(run, 0)?;
            let mut bucket = first.bucket();
            bucket
                .create(true, run.settings.has(Feature::Locks))
                .await?;
            equip(run, BUCKET).await?;
            bucket.put(LABELLED, (LABELLED, 100), &[]).await?;
            bucket.put(UNDONE, ("good", 100), &[]).await?;
            let bad = bucket.put(UNDONE, ("bad", 100), &[]).await?;
            self.link(run).await?;
            self.await_copy(&first).await?;
            bucket.delete_version(UNDONE, &bad).await
        })
    }

    /// Switches take longer than the other workloads run, so the operator finishes the rounds regardless.
    fn work<'a>(&'a self, run: Run<'a>, _: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let clients = async {
                tokio::join!(
                    self.write_at(run, 0),
                    self.write_at(run, 1),
                    self.read_at(run, 0),
                    self.read_at(run, 1)
                );
            };
            tokio::select! {
                biased;
                () = self.operate(run) => {}
                () = clients => {}
            }
            Self::mend_line(run);
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            report.features.insert(Feature::TwoSites);
            for fault in self.faults.take() {
                *report.faults.entry(fault).or_default() += 1;
            }
            let mut converged = self.converge(run).await;
            if converged.is_ok() {
                self.compare(run).await?;
                if self.mode == Mode::Standby {
                    converged = Box::pin(self.switch_amid_stragglers(run)).await;
                }
            }
            let has_converged = converged.is_ok();
            self.report(converged, report);
            if !(has_converged && self.mode.pairs_sites()) {
                self.unlink(run).await?;
            }
            release_hold(run, &self.end(run, 0)?).await
        })
    }

    fn disrupts_alone(&self) -> bool {
        self.mode.pairs_sites()
    }

    fn disrupt<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            if !self.mode.pairs_sites() {
                return Ok(());
            }
            // The other buckets have had their checks, and their rules would scan them every two seconds.
            keep_rules_of(run, &[MAIN, BUCKET]).await?;
            let operated = Box::pin(Mirror::new(self, run)?.run()).await;
            self.report(operated, report);
            self.unlink(run).await
        })
    }
}

/// A run ends by deleting everything.
async fn release_hold(run: Run<'_>, end: &End) -> Result<(), String> {
    if run.settings.has(Feature::Locks) {
        end.bucket().release_hold(LABELLED, None).await?;
    }
    Ok(())
}
