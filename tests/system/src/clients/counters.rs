//! Counters that many clients raise by compare-and-set: read, and write one more over just that value. None is lost, and
//! none counts twice.

use super::client::{Client, Conditional, Request};
use super::cluster::Cluster;
use super::register::{Workload, is_stopped, of_client};
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// What is known of a counter.
#[derive(Clone, Copy, Default)]
struct Known {
    /// Increments that were acknowledged.
    done: u64,
    /// Increments on their way, or that may have happened.
    open: u64,
}

struct Counters {
    cluster: Cluster,
    workload: Workload,
    known: Mutex<Vec<Known>>,
    report: Mutex<Report>,
}

/// Raises `workload.keys` counters until it is stopped, reads each once more, and says what was lost.
///
/// # Errors
/// At the end, a counter could not be read for a minute.
pub async fn run(
    cluster: &Cluster,
    workload: Workload,
    stop: watch::Receiver<bool>,
) -> Result<Report, String> {
    let keys = usize::try_from(workload.keys).unwrap_or(1);
    let counters = Arc::new(Counters {
        cluster: cluster.clone(),
        known: Mutex::new(vec![Known::default(); keys]),
        report: Mutex::default(),
        workload,
    });
    let mut clients = JoinSet::new();
    for number in 0..counters.workload.clients {
        clients.spawn(count(Arc::clone(&counters), number, stop.clone()));
    }
    while let Some(done) = clients.join_next().await {
        of_client(done);
    }
    let mut client = Client::new(cluster, counters.workload.patience);
    for key in 0..keys {
        let mut attempt = 0;
        while counters
            .read(&mut client, attempt % cluster.gateways(), key)
            .await
            .is_none()
        {
            attempt += 1;
            if attempt == 300 {
                return Err(format!("no answer to a read of {}", counters.path(key)));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    let mut report = counters.report.lock().clone();
    report.keys = keys;
    Ok(report)
}

async fn count(counters: Arc<Counters>, number: u32, stop: watch::Receiver<bool>) {
    let mut client = Client::new(&counters.cluster, counters.workload.patience);
    let mut random = Random::new(mix(counters.workload.seed) ^ u64::from(number));
    let mut operations = 0;
    while operations < counters.workload.operations && !is_stopped(&stop) {
        operations += 1;
        let key = random.index(usize::try_from(counters.workload.keys).unwrap_or(1));
        let gateway = random.index(counters.cluster.gateways());
        let outcome = match counters.read(&mut client, gateway, key).await {
            Some((value, etag)) => {
                let body = format!("{} {number}-{operations}", value + 1);
                let gateway = random.index(counters.cluster.gateways());
                counters.raise(&mut client, gateway, key, etag, body).await
            }
            None => Outcome::Unknown,
        };
        let mut pause = client.cluster().paced(counters.workload.pause);
        if !matches!(outcome, Outcome::Ok | Outcome::No) {
            pause = pause.max(Duration::from_millis(50));
        }
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

impl Counters {
    fn path(&self, key: usize) -> String {
        let name = &self.workload.name;
        format!("/{}/{name}-counters/{key}", self.workload.bucket)
    }

    /// The counter's value and tag, if there was an answer; an absent one stands at 0.
    async fn read(
        &self,
        client: &mut Client,
        gateway: usize,
        key: usize,
    ) -> Option<(u64, Option<String>)> {
        let before = self.known.lock()[key];
        let path = self.path(key);
        let exchange = client.ask(gateway, Request::new(Method::GET, &path)).await;
        let after = self.known.lock()[key];
        self.report.lock().operations += 1;
        let answer = exchange.answer.ok()?;
        let (value, etag) = match answer.status() {
            StatusCode::OK => {
                let text = String::from_utf8_lossy(&answer.body).into_owned();
                let value = text.split(' ').next().and_then(|it| it.parse().ok());
                (value.unwrap_or(u64::MAX), Some(answer.etag().to_owned()))
            }
            StatusCode::NOT_FOUND => (0, None),
            _ => return None,
        };
        // What was done before it was asked is in it, and no more than what was ever tried.
        let tried = after.done + after.open;
        if value < before.done || value > tried {
            self.report.lock().violations.push(Violation {
                key: path,
                promise: "no increment is lost, and none counts twice",
                excerpt: vec![format!(
                    "reads {value}: {} were acknowledged before, and {tried} tried by now",
                    before.done
                )],
            });
        }
        Some((value, etag))
    }

    async fn raise(
        &self,
        client: &mut Client,
        gateway: usize,
        key: usize,
        etag: Option<String>,
        body: String,
    ) -> Outcome {
        let path = self.path(key);
        let (header, conditional) = match &etag {
            Some(etag) => (("if-match", etag.as_str()), Conditional::IfMatch),
            None => (("if-none-match", "*"), Conditional::IfNoneMatch),
        };
        let request = Request {
            headers: &[header],
            body: body.into(),
            ..Request::new(Method::PUT, &path)
        };
        self.known.lock()[key].open += 1;
        let (_, outcome) = client.ask(gateway, request).await.outcome(conditional);
        let mut report = self.report.lock();
        let mut known = self.known.lock();
        let known = &mut known[key];
        match outcome {
            Outcome::Ok => {
                known.open -= 1;
                known.done += 1;
                report.acknowledged += 1;
            }
            Outcome::No | Outcome::Refused => known.open -= 1,
            Outcome::Unknown => report.unknown += 1,
        }
        report.refused += usize::from(outcome == Outcome::Refused);
        report.operations += 1;
        outcome
    }
}
