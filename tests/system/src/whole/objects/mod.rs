//! Clients that use all features of a seed on the same objects, and the model that judges them.
//!
//! Each key has one writer, which keeps the model simple. The other workloads check races between clients.
//!
//! - `buckets`: their settings; `writer`: what changes them; `reader`: what looks at them;
//! - `key`: what one key may hold; `model`: all keys.

mod buckets;
mod key;
mod model;
mod reader;
mod writer;

pub(super) use buckets::{configure, create};
pub use buckets::{equip, put_lifecycle_rules};
pub use model::{Bucket, MAIN, Model, PLAIN, Version};

use super::cluster::Cluster;
use super::fault::Fault;
use super::feature::Feature;
use super::feed::Sink;
use super::feed::check::{self, Sent};
use super::part::{Part, Run, Step};
use super::run::Report;
use super::settings::Settings;
use super::{pieces, rewrites};
use crate::random::mix;
use crate::recorded::line::Outcome;
use crate::whole::promise::Promise;
use futures_util::future::{OptionFuture, join_all};
use key::Listed;
use model::{BRIEF, COLD, WRITERS};
use parking_lot::Mutex;
use reader::Reader;
use ringfort_gateway::config::GatewayConfig;
use ringfort_ring::id::Era;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use writer::Writer;

/// The storage class of the tier.
pub const TIER: &str = "GLACIER_IR";
/// The least size of every part but the last, in seeds with features.
pub const PART_BYTES_MIN: usize = 500;
/// How long rules and consumers may take at rest, in seconds: longer than any backoff, and than clocks were wrong by.
const WITHIN_S: u64 = 150;

/// The workload.
pub(super) struct Objects {
    /// A consumer for each bucket, if the seed has feeds.
    sinks: BTreeMap<&'static str, Arc<Sink>>,
    done: Mutex<Done>,
}

/// What the clients have done.
#[derive(Default)]
struct Done {
    sent: BTreeMap<&'static str, Vec<Sent>>,
    operations: u64,
    rewritten: u64,
}

impl Objects {
    pub(super) fn new(cluster: &Cluster, settings: &Settings) -> Self {
        let mut sinks = BTreeMap::new();
        if settings.has(Feature::Feed) {
            for (number, bucket) in (12..).zip([MAIN, PLAIN]) {
                let sink = Sink::flaky(bucket, mix(cluster.world.seed ^ number));
                for gateway in &cluster.gateways.0 {
                    gateway.lock().register(sink.clone());
                }
                sinks.insert(bucket, sink);
            }
        }
        Self {
            sinks,
            done: Mutex::default(),
        }
    }

    async fn check_at_rest(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        let (model, done) = (run.model, std::mem::take(&mut *self.done.lock()));
        done.count(report);
        let mut reader = Reader::new(model, run.clients);
        if run.settings.has(Feature::Lifecycle) {
            // A version that is dated ahead expires only when its date has come.
            let is_far = |it: &Fault| matches!(it, Fault::ClocksFar | Fault::ClockSpike);
            if !report.faults.keys().any(is_far) {
                reader.audit_all().await?;
                report.check(Promise::RulesWork, await_rules(run, &mut reader).await);
            }
            for bucket in model.buckets() {
                configure(run, bucket.name, "lifecycle", None).await?;
            }
        }
        let read = reader.audit_all().await;
        for place in model.places() {
            model.note(
                Feature::Lifecycle,
                model.with(&place, |key| key.has_expired),
            );
            model.with(&place, key::Key::settle);
        }
        report.check(Promise::ReadsBack, read.and(reader.read_all().await));
        model.report_broken(report);
        for (bucket, sent) in &done.sent {
            if let Some(sink) = self.sinks.get(bucket) {
                let stored = reader.insist(async |it| it.list(bucket, "").await).await?;
                check_events(run, sink, sent, stored, report).await;
            }
        }
        let is_full = |it: &Fault| matches!(it, Fault::FullDisk | Fault::AllDisksFull);
        model.note(Feature::FullDisks, report.faults.keys().any(is_full));
        model.note(Feature::Codes, !pieces::stored(run.cluster).is_empty());
        model.note(Feature::Rewrites, done.rewritten > 0);
        report.features.extend(model.worked());
        Ok(())
    }
}

impl Part for Objects {
    fn configure(&self, config: &mut GatewayConfig) {
        config.part_bytes_min = PART_BYTES_MIN as u64;
    }

    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            for bucket in run.model.buckets() {
                create(run, *bucket).await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let writers = join_all((0..WRITERS).map(|number| Writer::new(run, number).run(&stop)));
            let rewriter = run
                .settings
                .has(Feature::Rewrites)
                .then(|| rewrites::run_in(run.cluster, MAIN, &stop));
            let (written, rewritten) = tokio::join!(writers, OptionFuture::from(rewriter));
            let mut done = self.done.lock();
            done.rewritten = rewritten.unwrap_or(0);
            for (sent, operations) in written {
                done.operations += operations;
                for (bucket, sent) in sent {
                    done.sent.entry(bucket).or_default().push(sent);
                }
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(self.check_at_rest(run, report))
    }
}

impl Done {
    fn count(&self, report: &mut Report) {
        report.operations += self.operations;
        *report.asked.entry("with features".to_owned()).or_default() += self.operations;
        *report.asked.entry("rewrite".to_owned()).or_default() += self.rewritten;
        for sent in self.sent.values().flatten() {
            report.acknowledged += u64::from(sent.outcome == Outcome::Ok);
            report.unknown += u64::from(sent.outcome == Outcome::Unknown);
        }
    }
}

/// Waits until every version that no lock protects has expired, and every cold one has the tier's class.
async fn await_rules(run: Run<'_>, reader: &mut Reader<'_>) -> Result<(), String> {
    let (places, mut waited_s) = (run.model.places(), 0);
    // Rules leave a version alone until it is replicated. After a recovery or the loss of its destination, a link waits for an
    // operator, who comes later in the run.
    let is_recovered = run.cluster.layout().is_some_and(|it| it.era > Era(0));
    let may_await_replication = run.settings.has(Feature::Replication)
        && (is_recovered || run.settings.faults.contains(&Fault::StoreLoses));
    for bucket in run.model.buckets() {
        let is_due = |row: &Listed| {
            let place = (bucket.name, row.key.clone());
            let is_excused = may_await_replication && bucket.name == MAIN;
            if row.etag.is_none() || !places.contains(&place) || is_excused {
                return false;
            }
            if row.key.starts_with(COLD) {
                return run.settings.has(Feature::Tiers) && row.class != TIER;
            }
            let is_locked = run.model.with(&place, |key| {
                let entry = key.known().find(|it| it.id.as_ref() == Some(&row.id));
                entry.is_some_and(|it| it.may_be_locked(key::FOREVER_MS - 1))
            });
            row.key.starts_with(BRIEF) && !is_locked
        };
        loop {
            let listed = reader
                .insist(async |it| it.list(bucket.name, "").await)
                .await?;
            let Some(due) = listed.into_iter().find(&is_due) else {
                break;
            };
            if waited_s == WITHIN_S {
                return Err(format!("no rule applies to {due:?} in {}", bucket.name));
            }
            waited_s += 1;
            sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

/// Waits until the consumer's events account for the requests, and for what is stored.
async fn check_events(
    run: Run<'_>,
    sink: &Sink,
    sent: &[Sent],
    stored: Vec<Listed>,
    report: &mut Report,
) {
    let places = run.model.places();
    let is_own = |key: &str| places.iter().any(|(_, own)| own == key);
    let stored = stored.into_iter().filter(|it| is_own(&it.key));
    let stored = stored
        .map(|it| [it.key, it.id, it.etag.unwrap_or_default()])
        .collect();
    let mut judged = Report::default();
    for _ in 0..WITHIN_S {
        let mut events = sink.events();
        events.retain(|it| is_own(it.key.as_str()));
        run.model.note(Feature::Feed, !events.is_empty());
        judged.violations.clear();
        check::judge(sent, &events, &[], &stored, &mut judged);
        // A recovery starts a new log, and tells the consumer that events may be missing.
        let is_recovered = run.cluster.layout().is_some_and(|it| it.era > Era(0));
        if judged.violations.is_empty() || is_recovered && !sink.gaps().is_empty() {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
    report.violations.append(&mut judged.violations);
}
