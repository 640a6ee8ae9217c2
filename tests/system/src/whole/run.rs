//! One seed: a cluster is formed, used while things go wrong, left alone, and judged.

use super::ballast::Ballast;
use super::closing::Closing;
use super::cluster::Cluster;
use super::exemption::Exemption;
use super::fault::Fault;
use super::faults::{Faults, Happened, NOT_STARTED};
use super::feature::Features;
use super::feed::FeedRun;
use super::incident::Incident;
use super::joins::join_in_pairs;
use super::objects::Model;
use super::part::{Parts, Run};
use super::promise::Promise;
use super::rest::{await_rest, await_scrubbed};
use super::rewrites;
use super::settings::{Bias, Settings};
use super::tally::{self, Tally};
use super::theme::Theme;
use super::trace::Trace;
use super::workload::{self, Asked};
use crate::clients;
use crate::clients::register::Register;
use crate::clients::versioned::Versioned;
use crate::random::{Random, mix};
use crate::recorded;
use futures_util::future::OptionFuture;
use ringfort_ring::id::Epoch;
use ringfort_ring::recover::first_version;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// States of one key that are looked at before it counts as undecided.
pub(super) const STEPS_MAX: usize = 2_000_000;

/// How long it may take to read every key once all is well again.
const READ_WITHIN: Duration = Duration::from_secs(100);

/// What became of a seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// A hash of all that happened, in order.
    pub trace_hash: u64,
    /// How many events that were.
    pub events: u64,
    /// How long it took by the run's clock, in milliseconds.
    pub lasted_ms: u64,
    /// Operations of clients.
    pub operations: u64,
    /// How many of each kind.
    pub asked: Asked,
    /// Writes among them that were acknowledged.
    pub acknowledged: u64,
    /// Operations whose outcome nobody knows.
    pub unknown: u64,
    /// Requests between processes, and those of them, or of their answers, that were lost.
    pub messages: (u64, u64),
    /// Versions of the layout, since the last recovery if there was one.
    pub layouts: u64,
    /// The most segments that a disk had when the faults ended.
    pub segments: u64,
    /// What went wrong, by plan.
    pub faults: Happened,
    /// The features that did some work.
    pub features: Features,
    /// Broken promises, each with what shows it.
    pub violations: Vec<(Promise, Vec<String>)>,
    /// What was checked, and what was excused.
    pub tally: Tally,
}

impl Report {
    /// Counts a check, and records its failure as a broken promise.
    pub(super) fn check(&mut self, promise: Promise, outcome: Result<(), String>) {
        self.check_none(promise, Vec::from_iter(outcome.err()));
    }

    /// Counts a check that has found these breaches.
    pub(super) fn check_none(&mut self, promise: Promise, breaches: Vec<String>) {
        promise.checked();
        if !breaches.is_empty() {
            self.violations.push((promise, breaches));
        }
    }

    /// Adds the verdict of a workload that checks `promise`.
    pub(super) fn take_in(&mut self, promise: Promise, judged: recorded::Report) {
        self.operations += count(judged.operations);
        self.acknowledged += count(judged.acknowledged);
        self.unknown += count(judged.unknown);
        if judged.operations > 0 {
            promise.checked();
        }
        for broken in judged.violations {
            let mut excerpt = vec![format!("key {}: {}", broken.key, broken.promise)];
            excerpt.extend(broken.excerpt);
            self.check_none(promise, excerpt);
        }
        for key in judged.undecided {
            self.check(promise, Err(format!("key {key} cannot be judged")));
        }
    }
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// What a panic said, whoever caught it.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Runs a seed. Call it once a process, on a thread that began after
/// [`seed`](ringfort_seeded_randomness::seed): else two runs may differ. `folder` is empty.
#[must_use]
pub fn run(seed: u64, bias: &Bias, folder: &Path, is_shown: bool) -> Report {
    std::panic::set_hook(Box::new(|panic| {
        if let Ok(mut panics) = PANICS.lock() {
            panics.push(panic.to_string());
        }
    }));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without IO asks nothing of the system");
    tally::begin(&bias.without);
    let mut report = runtime.block_on(whole(seed, bias, folder, is_shown));
    let panics = PANICS.lock().map(|panics| panics.clone());
    report.check_none(Promise::Ends, panics.unwrap_or_default());
    report.tally = tally::take();
    report
}

async fn whole(seed: u64, bias: &Bias, folder: &Path, is_shown: bool) -> Report {
    let settings = Settings::of(seed, bias);
    let trace = Trace::new(is_shown);
    trace.note("settings", &[], || format!("{settings:?}"));
    let cluster = Cluster::new(seed, &settings, folder, &trace, bias.lie);
    let mut report = Report {
        seed,
        ..Report::default()
    };
    if let Err(why) = Box::pin(use_it(&cluster, &settings, seed, &mut report)).await {
        let promise = match why.contains(NOT_STARTED) {
            true => Promise::DisksReopen,
            false => Promise::Heals,
        };
        report.check(promise, Err(why));
    }
    let carried = cluster.world.network.carried();
    report.messages = (carried.sent, carried.lost);
    report.layouts = cluster
        .layout()
        .map_or(0, |layout| layout.version - first_version(layout.era) + 1);
    report.trace_hash = trace.hash();
    report.events = trace.events();
    report.lasted_ms = trace.elapsed_ms();
    report
}

/// Writes succeed soon after the last fault, whatever the clocks have shown meanwhile. They also do after a restart of all nodes,
/// and then with one node down.
async fn await_writes(
    cluster: &Cluster,
    register: &Arc<Register>,
    report: &mut Report,
) -> Result<(), String> {
    // Far below what clocks were wrong by, and longer than anything else takes that has to come first.
    const WITHIN: Duration = Duration::from_secs(30);
    let mut served = register.write_all(WITHIN).await;
    let is_damaged = report.faults.keys().any(|fault| fault.destroys());
    let restarts = !(is_damaged && Exemption::DamagedDiskNotRestarted.excuses());
    if served.is_ok() && restarts {
        for machine in &cluster.machines {
            let mut machine = machine.lock();
            machine.crash(true);
            machine.start()?;
        }
        served = register.write_all(WITHIN).await;
    }
    let may_have_one_replica = [Fault::Resized, Fault::Reclassed]
        .iter()
        .any(|fault| report.faults.contains_key(fault));
    if served.is_ok() && restarts && !(may_have_one_replica && Exemption::SingleReplica.excuses()) {
        cluster.machines[0].lock().crash(false);
        served = register.write_all(WITHIN).await;
        cluster.machines[0].lock().start()?;
    }
    report.check(Promise::SurvivesClocks, served);
    Ok(())
}

/// The whole cluster runs with a date far ahead, long enough to write and to collect garbage, and restarts with the right one.
async fn start_ahead(cluster: &Cluster, register: &Arc<Register>) -> Result<(), String> {
    const MINUTE_MS: i64 = 60_000;
    let mut random = Random::new(mix(cluster.world.seed ^ 9));
    cluster.has_late_garbage.store(true, Ordering::Relaxed);
    cluster.restart_with_clocks(random.pick(&[10, 24 * 60, 365 * 24 * 60]) * MINUTE_MS)?;
    register.write_all(Duration::from_secs(30)).await?;
    sleep(Duration::from_millis(random.between(0, 6_000))).await;
    cluster.restart_with_clocks(0)
}

/// Ends a run whose cluster is at rest.
async fn close(
    cluster: &Cluster,
    clients: &clients::cluster::Cluster,
    settings: &Settings,
    report: &mut Report,
) -> Result<(), String> {
    cluster.world.trace.begin("closing");
    let mut closing = Closing::new(cluster, clients);
    if settings.has_short_days() && cluster.has_late_garbage.load(Ordering::Relaxed) {
        let expired = closing.await_new_expiry().await;
        report.check(Promise::SurvivesClocks, expired);
    }
    if !settings.features.is_empty() {
        closing.quiet_gateways();
    }
    closing.run(report).await
}

async fn check_versions(
    clients: &clients::cluster::Cluster,
    mut versions: Versioned,
    report: &mut Report,
) -> Result<(), String> {
    let mut faults = report.faults.keys();
    let was_ahead = faults.any(|it| matches!(it, Fault::ClocksFar | Fault::ClockSpike));
    if !(was_ahead && Exemption::FutureVersions.excuses()) {
        report.check(Promise::RulesWork, versions.await_expiry(clients).await);
    }
    let judged = versions.check(clients).await?;
    report
        .asked
        .insert("versions".to_owned(), count(judged.operations));
    report.take_in(Promise::VersionsStay, judged);
    Ok(())
}

async fn use_it(
    cluster: &Cluster,
    settings: &Settings,
    seed: u64,
    report: &mut Report,
) -> Result<(), String> {
    let parts = Parts::of(cluster, settings);
    cluster.form().await?;
    let (clients, model) = (cluster.clients(seed), Model::new(settings));
    let run = Run {
        cluster,
        clients: &clients,
        settings,
        model: &model,
    };
    let register = workload::register(&clients, settings, seed).await?;
    let ballast = Ballast::put(&clients, settings).await?;
    let mut feed = None;
    if settings.theme == Theme::Feed {
        feed = Some(Box::pin(FeedRun::prepare(cluster, &clients, settings)).await?);
    }
    if settings.theme == Theme::WrongDate {
        start_ahead(cluster, &register).await?;
    }
    parts.prepare(run).await?;
    let network = &cluster.world.network;
    network.set_accept_jitter(settings.accept_jitter_ms);
    let until = Instant::now() + settings.lasts;
    let faults = Faults::new(cluster, settings, mix(seed ^ 2));
    let (stop, stops) = watch::channel(false);
    let going_wrong = async {
        let happened = faults.run(until).await;
        stop.send_replace(true);
        happened
    };
    let beside = workload::beside(&clients, settings, seed, stops.clone());
    let joining = join_in_pairs(cluster, mix(seed ^ 6), stops.clone());
    let versions = Box::pin(workload::versions(&clients, settings, seed, stops.clone()));
    let contests = workload::contests(&clients, settings, seed, stops.clone());
    let has_rewrites =
        settings.theme == Theme::Rewrites || settings.faults.contains(&Fault::Recoded);
    let rewriting = has_rewrites.then(|| rewrites::run(cluster, settings, stops.clone()));
    let feeding = feed
        .as_mut()
        .map(|it| Box::pin(it.run(cluster, &clients, stops.clone())));
    let (happened, (), beside, joins, versions, contests, rewritten, _, worked) = tokio::join!(
        going_wrong,
        register.run(stops.clone()),
        beside,
        joining,
        versions,
        contests,
        OptionFuture::from(rewriting),
        OptionFuture::from(feeding),
        parts.work(run, &stops)
    );
    report
        .asked
        .extend(rewritten.map(|count| ("rewrite".to_owned(), count)));
    network.set_accept_jitter(0);
    report.faults = happened?;
    // A cluster that breaks a promise may never come to rest.
    model.report_broken(report);
    worked?;
    let segments = cluster.machines.iter().map(|it| it.lock().segments());
    report.segments = count(segments.max().unwrap_or(0));
    report.asked.insert("join".to_owned(), joins.decided);
    if joins.decided > 0 || !joins.broken.is_empty() {
        report.check_none(Promise::JoinsOnce, joins.broken);
    }
    for (name, judged) in beside? {
        *report.asked.entry(name.to_owned()).or_default() += count(judged.operations);
        report.take_in(Promise::Linearizable, judged);
    }
    if report.faults.contains_key(&Fault::ClocksFar) {
        await_writes(cluster, &register, report).await?;
    }
    cluster.world.trace.begin("rest");
    let has_operator = report.faults.keys().any(|fault| fault.needs_operator());
    let mut at_rest = await_rest(cluster, has_operator).await;
    if at_rest.is_ok() && report.faults.contains_key(&Fault::Rot) {
        at_rest = await_scrubbed(cluster).await;
    }
    if at_rest.is_ok() {
        cluster.world.trace.begin("incident");
        at_rest = Box::pin(Incident::new(cluster, &clients, settings).run(report)).await;
    }
    let all_read = timeout(READ_WITHIN, register.read_all()).await;
    let all_read = all_read.unwrap_or_else(|_| Err("not every key can be read".to_owned()));
    let lines = register.take_lines();
    for line in &lines {
        let kind = workload::kind_of(line).to_owned();
        *report.asked.entry(kind).or_default() += 1;
        let told = line.describe();
        let trace = &cluster.world.trace;
        trace.note("line", &[told.as_bytes()], || told.clone());
    }
    report.take_in(Promise::Linearizable, recorded::check(&lines, STEPS_MAX));
    if let Some(versions) = versions {
        let checked = check_versions(&clients, versions, report).await;
        at_rest = at_rest.and(checked);
    }
    if let Some(feed) = feed.filter(|_| at_rest.is_ok()) {
        at_rest = Box::pin(feed.finish(cluster, &clients, report)).await;
    }
    for contest in contests {
        let judged = contest.finish().await;
        *report.asked.entry("older versions".to_owned()).or_default() += count(judged.operations);
        report.take_in(Promise::VersionsStay, judged);
    }
    if let Some(ballast) = ballast {
        report.check(Promise::ReadsBack, ballast.check(&clients).await);
    }
    if at_rest.is_ok() {
        cluster.world.trace.begin("checks");
        at_rest = parts.check(run, report).await;
    }
    let layout = cluster.layout();
    let disks = layout.iter().flat_map(|layout| &layout.disks);
    let given_up = disks.filter(|disk| disk.given_up > Epoch(0));
    let given_up: Vec<_> = given_up.map(|disk| format!("disk {}", disk.id)).collect();
    if report.faults.contains_key(&Fault::FlippedBit) {
        report.check_none(Promise::DisksReopen, given_up);
    }
    let was_skewed = report.faults.contains_key(&Fault::ClocksFar);
    let surprises = match was_skewed && Exemption::SkewedRequests.excuses() {
        true => clients.take_surprises_of_wrong_clocks(),
        false => clients.take_surprises(),
    };
    report.check_none(Promise::ValidAnswers, surprises);
    at_rest.and(all_read)?;
    // After a lie or a broken promise, the disks can be in any state.
    if cluster.lie.is_some() || !report.violations.is_empty() {
        return Ok(());
    }
    cluster.world.trace.begin("disruptions");
    parts.disrupt(run, report).await?;
    if !report.violations.is_empty() {
        return Ok(());
    }
    Box::pin(close(cluster, &clients, settings, report)).await?;
    parts.check_emptied(run, report).await
}
