//! Buckets that are made and removed while others write into them: an acknowledged write keeps its bucket, a removed
//! bucket has nothing in it, and one that is made anew is empty.
//!
//! Two clients share a bucket, and both make and remove it; each changes only keys of its own, and so knows what must be
//! there. A key whose state nobody can tell is left alone from then on, but for its removal.

use super::body;
use super::client::{Answer, Client, Conditional, Exchange, Request};
use super::cluster::Cluster;
use super::register::{Workload, is_stopped, of_client};
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Paths of objects that are certainly there, and since when.
type Present = Arc<Mutex<BTreeMap<String, u64>>>;

/// Makes, fills, empties and removes buckets until it is stopped.
pub async fn run(cluster: &Cluster, workload: Workload, stop: watch::Receiver<bool>) -> Report {
    let present = Present::default();
    let mut clients = JoinSet::new();
    for number in 0..workload.clients {
        let one = Owner {
            client: Client::new(cluster, workload.patience).with_passing_buckets(),
            random: Random::new(mix(workload.seed) ^ u64::from(number)),
            bucket: format!("/{}-{}-{}", workload.bucket, workload.name, number / 2),
            number,
            keys: 0,
            object: None,
            unclear: Vec::new(),
            present: Arc::clone(&present),
            report: Report::default(),
        };
        clients.spawn(one.run(workload.clone(), stop.clone()));
    }
    let mut report = Report::default();
    while let Some(done) = clients.join_next().await {
        report.add(of_client(done));
    }
    report
}

struct Owner {
    client: Client,
    random: Random,
    bucket: String,
    number: u32,
    keys: usize,
    /// Path and tag of its one object, if it is there.
    object: Option<(String, String)>,
    /// Paths of objects that may be there.
    unclear: Vec<String>,
    present: Present,
    report: Report,
}

impl Owner {
    async fn run(mut self, workload: Workload, stop: watch::Receiver<bool>) -> Report {
        let mut operations = 0;
        while operations < workload.operations && !is_stopped(&stop) {
            operations += 1;
            match self.random.weighted(&[2, 3, 4, 4, 3]) {
                0 => self.make_bucket().await,
                1 => self.remove_bucket().await,
                2 => self.put().await,
                3 => self.remove().await,
                _ => self.get().await,
            }
            if !workload.pause.is_zero() {
                tokio::time::sleep(workload.pause).await;
            }
        }
        self.report.keys = self.keys;
        self.report
    }

    async fn ask(&mut self, request: Request<'_>) -> (Exchange, Outcome) {
        let gateway = self.random.index(self.client.cluster().gateways());
        let exchange = self.client.ask(gateway, request).await;
        let (_, outcome) = exchange.outcome(Conditional::No);
        self.report.operations += 1;
        match outcome {
            Outcome::Ok => self.report.acknowledged += 1,
            Outcome::Unknown => self.report.unknown += 1,
            Outcome::No | Outcome::Refused => self.report.refused += 1,
        }
        (exchange, outcome)
    }

    fn note(&mut self, key: &str, promise: &'static str, told: String) {
        self.report.violations.push(Violation {
            key: key.to_owned(),
            promise,
            excerpt: vec![told],
        });
    }

    async fn make_bucket(&mut self) {
        let path = self.bucket.clone();
        self.ask(Request::new(Method::PUT, &path)).await;
    }

    async fn remove_bucket(&mut self) {
        let path = self.bucket.clone();
        let (exchange, outcome) = self.ask(Request::new(Method::DELETE, &path)).await;
        if outcome == Outcome::Ok {
            for object in self.kept_since(&format!("{path}/"), exchange.called) {
                self.note(
                    &object,
                    "an acknowledged write keeps its bucket",
                    format!("{path} was removed"),
                );
            }
        } else if let Some(path) = self.unclear.pop() {
            // What nobody knows of keeps the bucket for ever.
            let (_, outcome) = self.ask(Request::new(Method::DELETE, &path)).await;
            if !matches!(outcome, Outcome::Ok) {
                self.unclear.push(path);
            }
        }
    }

    /// Objects that were there before this moment, and that nobody has begun to remove.
    fn kept_since(&self, below: &str, moment: u64) -> Vec<String> {
        let present = self.present.lock();
        let below = present
            .range(below.to_owned()..)
            .take_while(|it| it.0.starts_with(below));
        let kept = below.filter(|it| *it.1 < moment);
        kept.map(|it| it.0.clone()).collect()
    }

    async fn put(&mut self) {
        if self.object.is_some() {
            return;
        }
        self.keys += 1;
        let path = format!("{}/{}-{}", self.bucket, self.number, self.keys);
        let id = body::id(&format!("b{}-{}", self.number, self.keys), 0);
        let body = body::of(&id).unwrap_or_default();
        let etag = body::etag(&body);
        let request = Request {
            body,
            ..Request::new(Method::PUT, &path)
        };
        let (exchange, outcome) = self.ask(request).await;
        match outcome {
            Outcome::Ok => {
                self.present.lock().insert(path.clone(), exchange.returned);
                self.object = Some((path, etag));
            }
            Outcome::Unknown => self.unclear.push(path),
            Outcome::No | Outcome::Refused => {
                // A definite no, and a new bucket has nothing of before.
                let (exchange, _) = self.ask(Request::new(Method::GET, &path)).await;
                if exchange
                    .answer
                    .is_ok_and(|it| it.status() == StatusCode::OK)
                {
                    self.note(
                        &path,
                        "a definite no never took effect",
                        "it is there".to_owned(),
                    );
                }
            }
        }
    }

    async fn remove(&mut self) {
        let Some((path, _)) = self.object.take() else {
            return;
        };
        self.present.lock().remove(&path);
        let (exchange, outcome) = self.ask(Request::new(Method::DELETE, &path)).await;
        match (&exchange.answer, outcome) {
            (_, Outcome::Ok) => {}
            (Ok(answer), Outcome::Refused) if answer.code() == "NoSuchBucket" => {
                self.lost(&path, answer)
            }
            _ => self.unclear.push(path),
        }
    }

    async fn get(&mut self) {
        let Some((path, etag)) = self.object.clone() else {
            return;
        };
        let (exchange, _) = self.ask(Request::new(Method::GET, &path)).await;
        match exchange.answer {
            Ok(answer) if answer.status() == StatusCode::OK && answer.etag() == etag => {}
            // The cluster's list of surprises judges whether a clock was that wrong.
            Ok(answer) if answer.code() == "RequestTimeTooSkewed" => {}
            Ok(answer) if !answer.status().is_server_error() => self.lost(&path, &answer),
            _ => {}
        }
    }

    fn lost(&mut self, path: &str, answer: &Answer) {
        self.object = None;
        self.present.lock().remove(path);
        let told = format!("{} {}", answer.status(), answer.code());
        self.note(path, "an acknowledged write keeps its bucket", told);
    }
}
