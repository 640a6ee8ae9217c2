//! One seed: a cluster is formed, used while things go wrong, left alone, and judged.

use super::closing::Closing;
use super::cluster::Cluster;
use super::double_fault;
use super::exemption::Exemption;
use super::fault::Fault;
use super::faults::{Faults, Happened, NOT_STARTED};
use super::feature::{Feature, Features};
use super::incident::Incident;
use super::length::Ending;
use super::objects::Model;
use super::part::{Parts, Run};
use super::promise::Promise;
use super::rest::{await_rest, await_scrubbed};
use super::restore::{self, Source};
use super::settings::{Bias, Settings};
use super::tally::{self, Tally};
use super::theme::Theme;
use super::trace::{Phases, Trace};
use super::workload::Asked;
use crate::clients;
use crate::clients::inventory::{Bodies, Inventory};
use crate::clients::pace::Pace;
use crate::random::mix;
use crate::recorded;
use futures_util::FutureExt as _;
use ringfort_ring::id::Epoch;
use ringfort_ring::recover::first_version;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tokio::time::Instant;

/// States of one key that are looked at before it counts as undecided.
pub(super) const STEPS_MAX: usize = 2_000_000;
/// A seed with more events than these two allow is taken to loop.
const EVENTS_PER_NODE_MAX: u64 = 500_000;
const EVENTS_PER_OPERATION_MAX: u64 = 500;
/// Each of these runs another cluster, whose events are in the same trace. It counts as one more node.
const WITH_OTHER_SITE: [Feature; 3] = [Feature::Replication, Feature::Import, Feature::TwoSites];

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
    /// Both by phase.
    pub phases: Phases,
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
    /// The faults that had an effect.
    pub fn happened(&self) -> impl Iterator<Item = Fault> {
        let begun = self.faults.keys().copied();
        begun.filter(|it| !it.can_miss() || self.tally.hits.contains(it))
    }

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

    /// Counts operations of one kind.
    pub(super) fn count_asked(&mut self, kind: &str, operations: usize) {
        *self.asked.entry(kind.to_owned()).or_default() += count(operations);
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
    let trace = Trace::new(is_shown).hashing_messages(bias.hashes_messages);
    trace.note("settings", &[], || format!("{settings:?}"));
    let cluster = Cluster::new(seed, &settings, folder, &trace, bias.lie);
    let mut report = Report {
        seed,
        ..Report::default()
    };
    let other_sites = WITH_OTHER_SITE.iter().filter(|it| settings.has(**it));
    let events_max = EVENTS_PER_NODE_MAX * (u64::from(settings.nodes) + other_sites.count() as u64)
        + EVENTS_PER_OPERATION_MAX * u64::from(settings.operations);
    let using = match settings.restore.filter(|_| bias.only_backups) {
        Some(source) => only_restore(&cluster, source, &mut report).boxed_local(),
        None => use_it(&cluster, &settings, &mut report).boxed_local(),
    };
    let ended = trace.limit(events_max, using).await;
    report.check(Promise::Ends, ended.clone().map(drop));
    if let Ok(Err(why)) = ended {
        let promise = match why.contains(NOT_STARTED) {
            true => Promise::DisksReopen,
            false => Promise::Heals,
        };
        report.check(promise, Err(why));
    }
    let carried = cluster.world.network.carried();
    report.messages = (carried.sent, carried.lost);
    report.count_asked("reports of dead rows", carried.dead_row_reports);
    report.layouts = cluster
        .layout()
        .map_or(0, |layout| layout.version - first_version(layout.era) + 1);
    report.phases = trace.finish();
    report.trace_hash = trace.hash();
    report.events = trace.events();
    report.lasted_ms = trace.elapsed_ms();
    report
}

async fn use_it(cluster: &Cluster, settings: &Settings, report: &mut Report) -> Result<(), String> {
    if settings.theme == Theme::Advice {
        cluster.world.trace.begin("setup");
        cluster.form().await?;
        return double_fault::check_drawn(cluster, report).await;
    }
    if settings.theme == Theme::Pair {
        return super::stores::differential::check(cluster, report).await;
    }
    // A rewrite can encrypt the source of an upload between two of its part copies.
    let encrypts = settings.has_rewriters() || settings.has(Feature::Rewrites);
    let refusal = encrypts.then_some("this upload has unencrypted parts");
    let clients = cluster.clients(cluster.world.seed);
    let (clients, model) = (clients.expecting_message(refusal), Model::new(settings));
    let run = Run {
        cluster,
        clients: &clients,
        settings,
        model: &model,
    };
    let (parts, trace) = (Parts::of(run), &cluster.world.trace);
    trace.begin("setup");
    cluster.form().await?;
    parts.prepare(run).await?;
    trace.begin("work");
    work(run, &parts, report).await?;
    trace.begin("rest");
    let at_rest = come_to_rest(run, report).await;
    trace.begin("checks");
    let mut checked = at_rest.and(parts.judge(run, report).await);
    if checked.is_ok() {
        checked = parts.check(run, report).await;
    }
    check_answers(&clients, report);
    checked?;
    // After a lie or a broken promise, the disks can be in any state.
    if cluster.lie.is_some() || !report.violations.is_empty() {
        return Ok(());
    }
    if settings.theme == Theme::OneDisk {
        return super::one_disk::check(run, report).await;
    }
    trace.begin("disruptions");
    let closes = match settings.ending {
        Ending::Health => false,
        Ending::Closing => !parts.has_lone_disruption(),
        Ending::Both => true,
    };
    if !closes {
        // The workloads and their checks have met the short pages, which make every job's listing many calls.
        cluster.world.network.limit_pages(None);
    }
    parts.disrupt(run, report).await?;
    if settings.faults.contains(&Fault::DoubleFault) && report.violations.is_empty() {
        return double_fault::check_drawn(cluster, report).await;
    }
    if !closes || !report.violations.is_empty() {
        return Ok(());
    }
    Box::pin(close(cluster, &clients, settings, report)).await?;
    parts.check_emptied(run, report).await
}

/// Forms the seed's cluster, and restores it with no data but that of the restore's own check.
async fn only_restore(
    cluster: &Cluster,
    source: Source,
    report: &mut Report,
) -> Result<(), String> {
    let clients = cluster.clients(cluster.world.seed);
    cluster.world.trace.begin("setup");
    cluster.form().await?;
    cluster.world.trace.begin("restore");
    let mut inventory = Inventory::new(&clients, Vec::new());
    let restored = Box::pin(restore::check(
        cluster,
        &clients,
        source,
        &mut inventory,
        &Bodies::new(),
    ))
    .await;
    report.check(Promise::Restores, restored.map_err(|it| it.to_string()));
    Ok(())
}

/// Lets all parts work while things go wrong.
async fn work(run: Run<'_>, parts: &Parts, report: &mut Report) -> Result<(), String> {
    let (cluster, settings) = (run.cluster, run.settings);
    let network = &cluster.world.network;
    network.set_accept_jitter(settings.accept_jitter_ms);
    run.clients
        .set_pace(Some(Pace::new(settings.operations, settings.lasts)));
    let faults = Faults::new(cluster, settings, mix(cluster.world.seed ^ 2));
    let (stop, stops) = watch::channel(false);
    let going_wrong = async {
        let until = Instant::now() + settings.lasts;
        let happened = faults
            .run(until, || run.clients.has_operations_left())
            .await;
        run.clients.set_pace(None);
        stop.send_replace(true);
        happened
    };
    let (happened, worked) = tokio::join!(going_wrong, parts.work(run, &stops));
    network.set_accept_jitter(0);
    report.faults = happened?;
    // A cluster that breaks a promise may never come to rest.
    run.model.report_broken(report);
    worked?;
    let segments = cluster.machines.iter().map(|it| it.lock().segments());
    report.segments = count(segments.max().unwrap_or(0));
    parts.after_faults(run, report).await
}

/// Waits until the cluster has healed: from the faults, and then from its theme's incident.
async fn come_to_rest(run: Run<'_>, report: &mut Report) -> Result<(), String> {
    let has_operator = report.faults.keys().any(|fault| fault.needs_operator());
    await_rest(run.cluster, has_operator).await?;
    if report.faults.keys().any(|fault| fault.needs_scrub()) {
        await_scrubbed(run.cluster).await?;
    }
    if report.faults.contains_key(&Fault::FlippedBit) {
        report.check_none(Promise::DisksReopen, needlessly_given_up(run.cluster));
    }
    run.cluster.world.trace.begin("incident");
    Box::pin(Incident::new(run.cluster, run.clients, run.settings).run(report)).await
}

/// The disks that have given up their identities, although they have lost nothing.
fn needlessly_given_up(cluster: &Cluster) -> Vec<String> {
    let layout = cluster.layout();
    let harmed = cluster.harmed.lock();
    let disks = layout.iter().flat_map(|layout| &layout.disks);
    let given_up = disks.filter(|disk| disk.given_up > Epoch(0) && !harmed.contains(&disk.id));
    given_up.map(|disk| format!("disk {}", disk.id)).collect()
}

fn check_answers(clients: &clients::cluster::Cluster, report: &mut Report) {
    let was_skewed = report.faults.contains_key(&Fault::ClocksFar);
    let surprises = match was_skewed && Exemption::SkewedRequests.excuses() {
        true => clients.take_surprises_of_wrong_clocks(),
        false => clients.take_surprises(),
    };
    report.check_none(Promise::ValidAnswers, surprises);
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
    closing.run(settings, report).await
}
