//! Clients change a few keys of a bucket with a feed, and a consumer that often fails takes its events. `check` judges them.

pub(super) mod check;
mod sink;

pub use sink::Sink;

use super::cluster::Cluster;
use super::part::{Part, Run, Step};
use super::run::Report;
use super::settings::Settings;
use crate::clients::client::{Client, Conditional, Request, create_bucket};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::document::Element;
use crate::model::digest::{etag, md5_base64};
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::whole::promise::Promise;
use check::{Sent, Watermark};
use futures_util::future::join_all;
use http::Method;
use ringfort_catalog::FeedState;
use ringfort_gateway::Gateway;
use ringfort_s3::names::BucketName;
use ringfort_types::event::EventKind;
use ringfort_wire::environment::WallClock as _;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const BUCKET: &str = "feed";
const WRITERS: u64 = 3;
const KEYS: u64 = 4;
const PATIENCE: Duration = Duration::from_secs(30);
/// Longer than the longest backoff, a lease and an outbox scan.
const DELIVERED_WITHIN_S: u64 = 60;

/// The clients and the consumer of the theme `Feed`.
#[derive(Default)]
pub(super) struct FeedClients(Cell<Option<FeedRun>>);

impl Part for FeedClients {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            let feed = Box::pin(FeedRun::prepare(run.cluster, run.clients, run.settings)).await?;
            self.0.set(Some(feed));
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let mut feed = self.0.take().ok_or("the feed is not prepared")?;
            Box::pin(feed.run(run.cluster, run.clients, stop)).await;
            self.0.set(Some(feed));
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let feed = self.0.take().ok_or("the feed is not prepared")?;
            Box::pin(feed.finish(run.cluster, run.clients, report)).await
        })
    }
}

/// The workload of one run.
struct FeedRun {
    sink: Arc<Sink>,
    is_versioned: bool,
    /// The longest pauses of the writers, in milliseconds.
    pauses_ms: [u64; 3],
    sent: Vec<Sent>,
    watermarks: Vec<Watermark>,
}

impl FeedRun {
    /// Creates the bucket. The other workloads' buckets get feeds too, which their checkers must not notice.
    async fn prepare(
        cluster: &Cluster,
        clients: &Clients,
        settings: &Settings,
    ) -> Result<Self, String> {
        let seed = mix(cluster.world.seed ^ 11);
        let (sink, is_versioned) = (Sink::flaky("sink", seed), !seed.is_multiple_of(3));
        for machine in &cluster.gateways.0 {
            machine.lock().register(sink.clone());
        }
        create_bucket(clients, BUCKET).await?;
        if is_versioned {
            let enable = Request {
                query: &[("versioning", "")],
                body: "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
                    .into(),
                ..Request::new(Method::PUT, "/feed")
            };
            Client::new(clients, PATIENCE).insist(enable).await?;
        }
        let gateway = gateway(cluster, 0).ok_or("no gateway runs")?;
        for bucket in gateway
            .catalog()
            .list_buckets()
            .await
            .map_err(|it| it.to_string())?
        {
            let turn_on = |feed: &mut FeedState| match bucket.name.as_str() {
                BUCKET => feed.requested = vec!["sink/all".to_owned()],
                _ => feed.is_enabled = true,
            };
            gateway
                .catalog()
                .change_feed(&bucket, turn_on)
                .await
                .map_err(|it| it.to_string())?;
        }
        Ok(Self {
            sink,
            is_versioned,
            pauses_ms: if settings.features.is_empty() {
                [5, 50, 300]
            } else {
                [5, 300, 1_000]
            },
            sent: Vec::new(),
            watermarks: Vec::new(),
        })
    }

    /// Runs until it is stopped.
    async fn run(&mut self, cluster: &Cluster, clients: &Clients, stop: watch::Receiver<bool>) {
        let writers =
            join_all((0..WRITERS).map(|number| self.write(cluster, clients, number, &stop)));
        let sampling = async {
            let (mut watermarks, mut turn) = (Vec::new(), 0);
            while !*stop.borrow() {
                turn += 1;
                watermarks.extend(self.watermark(cluster, turn).await);
                sleep(Duration::from_millis(300)).await;
            }
            watermarks
        };
        let (sent, watermarks) = tokio::join!(writers, sampling);
        (self.sent, self.watermarks) = (sent.into_iter().flatten().collect(), watermarks);
    }

    /// Waits for the consumer, and judges what it got. The cluster must be at rest.
    async fn finish(
        mut self,
        cluster: &Cluster,
        clients: &Clients,
        report: &mut Report,
    ) -> Result<(), String> {
        // The listing settles the writes whose outcome was unknown.
        let stored = stored_versions(clients).await?;
        let (now_ms, mut outcome) = (
            cluster.client_clock.now_ms(),
            Err("its watermark stays behind".to_owned()),
        );
        for _ in 0..DELIVERED_WITHIN_S {
            sleep(Duration::from_secs(1)).await;
            self.watermarks.extend(self.watermark(cluster, 0).await);
            if self
                .watermarks
                .last()
                .is_some_and(|it| it.before_ms > now_ms)
            {
                outcome = Ok(());
                break;
            }
        }
        report.check(Promise::FeedComplete, outcome);
        let events = self.sink.events();
        report.asked.insert("event".to_owned(), events.len() as u64);
        check::judge(&self.sent, &events, &self.watermarks, &stored, report);
        Ok(())
    }

    async fn watermark(&self, cluster: &Cluster, turn: usize) -> Option<Watermark> {
        let gateway = gateway(cluster, turn % cluster.gateways.0.len())?;
        let read = async {
            let bucket = gateway
                .catalog()
                .bucket_fresh(&BucketName::parse(BUCKET).ok()?)
                .await
                .ok()??;
            gateway
                .objects()
                .feeds()
                .status(&bucket)
                .await
                .ok()?
                .subscriptions
                .pop()
        };
        let status = timeout(Duration::from_secs(3), Box::pin(read))
            .await
            .ok()??;
        Some(Watermark {
            before_ms: status.delivered_before_ms,
            delivered: self.sink.events().len(),
        })
    }

    async fn write(
        &self,
        cluster: &Cluster,
        clients: &Clients,
        number: u64,
        stop: &watch::Receiver<bool>,
    ) -> Vec<Sent> {
        let mut random = Random::new(mix(mix(cluster.world.seed) ^ (number + 20)));
        let mut client = Client::new(clients, PATIENCE).expecting(&["MethodNotAllowed"]);
        let mut sent = Vec::<Sent>::new();
        while !*stop.borrow() {
            let pause_ms = random.pick(&self.pauses_ms);
            sleep(Duration::from_millis(random.between(0, pause_ms))).await;
            let (key, unique) = (
                format!("k{}", random.below(KEYS)),
                format!("{number}-{}", sent.len()),
            );
            let own_version = sent
                .iter()
                .rev()
                .find(|it| it.key == key)
                .and_then(|it| it.created.clone());
            let (kind, method, query, body) = match (random.below(10), own_version.as_deref()) {
                (0..=1, Some(id)) => (
                    EventKind::Delete,
                    Method::DELETE,
                    Some(("versionId", id)),
                    String::new(),
                ),
                (2..=3, _) if self.is_versioned => (
                    EventKind::DeleteMarkerCreated,
                    Method::DELETE,
                    None,
                    String::new(),
                ),
                (2..=3, _) => (EventKind::Delete, Method::DELETE, None, String::new()),
                (4, _) => {
                    let tags = format!(
                        "<Tagging><TagSet><Tag><Key>a</Key><Value>{unique}</Value></Tag></TagSet></Tagging>"
                    );
                    (
                        EventKind::TaggingPut,
                        Method::PUT,
                        Some(("tagging", "")),
                        tags,
                    )
                }
                _ => (
                    EventKind::Put,
                    Method::PUT,
                    None,
                    format!("{unique} ").repeat(random.pick(&[1, 1, 400])),
                ),
            };
            let md5 = md5_base64(body.as_bytes());
            let mut headers = vec![("content-md5", md5.as_str())];
            headers.extend(
                (kind == EventKind::Put && random.chance(200)).then_some(("if-none-match", "*")),
            );
            let request = Request {
                method,
                path: &format!("/{BUCKET}/{key}"),
                query: query.as_slice(),
                headers: &headers,
                body: body.clone().into(),
            };
            let exchange = client.ask(random.index(clients.gateways()), request).await;
            let (returned, outcome) = exchange.outcome(Conditional::IfNoneMatch);
            let header = |name| Some(exchange.answer.as_ref().ok()?.header(name)?.to_owned());
            let is_new_version = outcome == Outcome::Ok
                && matches!(kind, EventKind::Put | EventKind::DeleteMarkerCreated);
            sent.push(Sent {
                key,
                kind,
                etag: (kind == EventKind::Put).then(|| etag(body.as_bytes()).replace('"', "")),
                // An unversioned object may be gone already.
                is_change: kind != EventKind::Delete || self.is_versioned,
                is_bulk: false,
                called: exchange.called,
                returned,
                returned_ms: cluster.client_clock.now_ms(),
                outcome,
                request_id: header("x-amz-request-id"),
                created: header("x-amz-version-id").filter(|_| is_new_version),
            });
        }
        sent
    }
}

fn gateway(cluster: &Cluster, number: usize) -> Option<Arc<Gateway>> {
    Some(Arc::clone(
        &cluster.gateways.0[number].lock().running.as_ref()?.1,
    ))
}

/// The key, id and ETag of every version.
async fn stored_versions(clients: &Clients) -> Result<BTreeSet<[String; 3]>, String> {
    let (mut client, mut stored) = (Client::new(clients, PATIENCE), BTreeSet::new());
    let mut markers = [String::new(), String::new()];
    loop {
        let query = [
            ("versions", ""),
            ("key-marker", markers[0].as_str()),
            ("version-id-marker", markers[1].as_str()),
        ];
        let count = if markers[0].is_empty() {
            1
        } else {
            query.len()
        };
        let list = Request {
            query: &query[..count],
            ..Request::new(Method::GET, "/feed")
        };
        let page = Element::parse(&client.insist(list).await?.body)?;
        let entries = page.all("Version").chain(page.all("DeleteMarker"));
        stored.extend(
            entries.map(|it| {
                ["Key", "VersionId", "ETag"].map(|name| it.text_of(name).replace('"', ""))
            }),
        );
        if page.text_of("IsTruncated") != "true" {
            return Ok(stored);
        }
        markers =
            ["NextKeyMarker", "NextVersionIdMarker"].map(|name| page.text_of(name).to_owned());
    }
}
