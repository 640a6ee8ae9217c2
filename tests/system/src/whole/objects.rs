//! Clients that use all features of a seed on the same objects, and the model that judges them.
//!
//! Each key has one writer, which keeps the model simple. The other workloads check races between clients.
//!
//! - `plan`, `buckets`: their settings; `owner`: who changes those meanwhile;
//! - `writer`: what changes the objects; `reader`: what looks at them; `rules`: what lifecycle rules owe at rest;
//! - `entry`: one version; `key`: what one key may hold; `expiry`: from when on; `model`: all keys.

mod buckets;
mod entry;
mod expiry;
mod key;
mod model;
mod owner;
mod plan;
mod reader;
mod rules;
mod writer;

pub use buckets::{equip, put_lifecycle_rules};
pub use model::{BRIEF, Bucket, COLD, KEEP, MAIN, Model, PLAIN, THINNED, Version};
pub(super) use owner::{loosen_quota, tighten_quota};
pub use plan::BucketPlan;
pub(super) use reader::WRITE;
pub(super) use rules::check_lone_markers;

use super::cluster::Cluster;
use super::fault::Fault;
use super::feature::Feature;
use super::feed::Sink;
use super::feed::check::{self, Sent, Stored};
use super::part::{Part, Run, Step};
use super::run::Report;
use super::settings::Settings;
use super::{pieces, rewrites};
use crate::random::mix;
use crate::recorded::line::Outcome;
use crate::whole::exemption::Exemption;
use crate::whole::promise::Promise;
use buckets::{configure, create};
use futures_util::future::{OptionFuture, join_all};
use model::WRITERS;
use parking_lot::Mutex;
use reader::Reader;
use ringfort_gateway::config::GatewayConfig;
use ringfort_ring::id::Era;
use ringfort_types::event::EventKind;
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
        let (model, mut done) = (run.model, std::mem::take(&mut *self.done.lock()));
        done.count(report);
        done.add_rewinds(model);
        let mut reader = Reader::new(model, run.clients);
        if run.settings.has(Feature::Lifecycle) {
            reader.audit_all().await?;
            rules::check(run, report).await;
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
                let stored = stored(run, bucket).await?;
                check_events(run, sink, sent, &stored, report).await;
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
            for bucket in run.model.buckets() {
                equip(run, bucket.name).await?;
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
            let (written, rewritten, retained, limited) = tokio::join!(
                writers,
                OptionFuture::from(rewriter),
                owner::retain_by_default(run, &stop),
                owner::vary_quota(run, &stop)
            );
            let mut done = self.done.lock();
            done.rewritten = rewritten.unwrap_or(0);
            for (sent, operations) in written {
                done.operations += operations;
                for (bucket, sent) in sent {
                    done.sent.entry(bucket).or_default().push(sent);
                }
            }
            retained.and(limited)
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(self.check_at_rest(run, report))
    }
}

impl Done {
    fn add_rewinds(&mut self, model: &Model) {
        for place in model.places() {
            for rewind in model.with(&place, |key| key.rewinds.clone()) {
                let kind = rewind
                    .source
                    .map_or(EventKind::DeleteMarkerCreated, |_| EventKind::Copy);
                self.sent
                    .entry(place.0)
                    .or_default()
                    .push(Sent::possible(place.1.clone(), kind));
            }
        }
    }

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

/// The versions of the model's keys.
async fn stored(run: Run<'_>, bucket: &str) -> Result<Stored, String> {
    let (mut reader, places) = (Reader::new(run.model, run.clients), run.model.places());
    let mut listed = reader.insist(async |it| it.list(bucket, "").await).await?;
    listed.retain(|it| places.iter().any(|(_, own)| *own == it.key));
    let listed = listed.into_iter();
    Ok(listed
        .map(|it| [it.key, it.id, it.etag.unwrap_or_default()])
        .collect())
}

/// Waits until the consumer's events account for the requests, and for what is stored.
async fn check_events(
    run: Run<'_>,
    sink: &Sink,
    sent: &[Sent],
    stored: &Stored,
    report: &mut Report,
) {
    let places = run.model.places();
    let is_own = |key: &str| places.iter().any(|(_, own)| own == key);
    let mut judged = Report::default();
    for _ in 0..WITHIN_S {
        let mut events = sink.events();
        events.retain(|it| is_own(it.key.as_str()));
        run.model.note(Feature::Feed, !events.is_empty());
        judged.violations.clear();
        check::judge(sent, &events, &[], stored, &mut judged);
        let is_recovered = run.cluster.layout().is_some_and(|it| it.era > Era(0));
        if judged.violations.is_empty()
            || is_recovered && !sink.gaps().is_empty() && Exemption::FeedGapAfterRecovery.excuses()
        {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
    report.violations.append(&mut judged.violations);
}
