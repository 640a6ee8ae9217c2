//! Three clients compete for the older versions of a key, each through another gateway. One tags a version, one switches its legal
//! hold, and one removes it or adds a newer one.
//!
//! Each attribute has a single writer. So it must read as the last acknowledged value, or as one whose outcome is unknown.

use super::locks::BUCKET;
use super::requests::{Requests, version_id};
use crate::clients::client::{Conditional, Exchange, Request};
use crate::clients::cluster::Cluster;
use crate::clients::document::Element;
use crate::clients::register::{Sizes, Workload, is_stopped};
use crate::random::Random;
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};
use http::{Method, StatusCode};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The values that an attribute may have.
#[derive(Debug, Default)]
struct Possible<T> {
    acknowledged: T,
    unknown: Vec<T>,
}

impl<T: PartialEq> Possible<T> {
    fn write(&mut self, value: T, outcome: Outcome) {
        match outcome {
            Outcome::Ok => self.acknowledged = value,
            Outcome::Unknown => self.unknown.push(value),
            Outcome::No | Outcome::Refused => {}
        }
    }

    fn allows(&self, value: &T) -> bool {
        self.acknowledged == *value || self.unknown.contains(value)
    }
}

#[derive(Debug, Default)]
struct Version {
    id: String,
    tag: Possible<String>,
    is_held: Possible<bool>,
    is_removed: Possible<bool>,
}

/// The clients of one key, and what they were told.
pub struct Contest {
    path: String,
    clients: [Requests; 3],
    random: Random,
    /// The oldest first.
    versions: Vec<Version>,
    report: Report,
    /// Writes that got a server error or no answer.
    failures: usize,
}

impl Contest {
    /// A contest for a new key in the bucket with locks, which [`prepare`](super::prepare) creates.
    #[must_use]
    pub fn new(cluster: &Cluster, workload: &Workload) -> Self {
        let workload = Workload {
            // Too large to expire.
            sizes: Sizes(vec![(1, 300), (1, 2_500)]),
            ..workload.clone()
        };
        let mut random = Random::new(workload.seed);
        let client = |gateway| Requests::new(cluster, &workload, random.bits()).through(gateway);
        Self {
            path: format!("/{BUCKET}/contest/{:x}", workload.seed),
            clients: [0, 1, 2].map(client),
            random,
            versions: Vec::new(),
            report: Report::default(),
            failures: 0,
        }
    }

    /// Competes until it is stopped.
    pub async fn run(mut self, stop: watch::Receiver<bool>) -> Self {
        while !is_stopped(&stop) {
            Box::pin(self.step()).await;
        }
        self
    }

    /// Reads every version once more, and returns all that was found.
    pub async fn finish(mut self) -> Report {
        for index in 0..self.versions.len() {
            self.check(index).await;
        }
        self.report
    }

    async fn step(&mut self) {
        let mut older: Vec<_> = (0..self.versions.len().saturating_sub(1)).collect();
        older.retain(|index| !self.versions[*index].is_removed.acknowledged);
        if older.is_empty() {
            let put = put(&mut self.clients[2], &self.path).await;
            self.note_put(&put);
        } else {
            let index = self.random.pick(&older);
            self.race(index).await;
            self.check(index).await;
        }
        self.clients.rotate_left(1);
        self.clients[0].pause(1).await;
    }

    async fn race(&mut self, index: usize) {
        let (path, version) = (self.path.as_str(), &self.versions[index]);
        let (tag, is_held) = (self.report.operations, !version.is_held.acknowledged);
        let status = if is_held { "ON" } else { "OFF" };
        let hold = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        let tags = format!(
            "<Tagging><TagSet><Tag><Key>n</Key><Value>{tag}</Value></Tag></TagSet></Tagging>"
        );
        let set = async |client: &mut Requests, setting: &str, document: String| {
            sleep(Duration::from_millis(client.random.below(10))).await;
            let request = Request {
                query: &[(setting, ""), ("versionId", &version.id)],
                body: document.into(),
                ..Request::new(Method::PUT, path)
            };
            client.send(request).await
        };
        let [tagger, holder, third] = &mut self.clients;
        let interfere = async {
            sleep(Duration::from_millis(third.random.below(30))).await;
            match third.random.below(8) {
                0 => (Some(third.remove(path, &version.id).await), None),
                1 | 2 => (None, Some(put(third, path).await)),
                _ => (None, None),
            }
        };
        let (tagged, held, (removed, added)) = tokio::join!(
            set(tagger, "tagging", tags),
            set(holder, "legal-hold", hold),
            interfere
        );
        let (tagged, held) = (self.count(&tagged), self.count(&held));
        let removed = removed.map_or(Outcome::Refused, |it| self.count(&it));
        let version = &mut self.versions[index];
        version.tag.write(tag.to_string(), tagged);
        version.is_held.write(is_held, held);
        version.is_removed.write(true, removed);
        if let Some(added) = added {
            self.note_put(&added);
        }
    }

    fn note_put(&mut self, exchange: &Exchange) {
        if self.count(exchange) == Outcome::Ok {
            self.versions.push(Version {
                id: version_id(exchange),
                ..Version::default()
            });
        }
    }

    fn count(&mut self, exchange: &Exchange) -> Outcome {
        let (answer, outcome) = (&exchange.answer, exchange.outcome(Conditional::No).1);
        let is_served = (answer.as_ref()).is_ok_and(|it| !it.status().is_server_error());
        self.failures += usize::from(!is_served);
        self.report.operations += 1;
        self.report.acknowledged += usize::from(outcome == Outcome::Ok);
        self.report.unknown += usize::from(outcome == Outcome::Unknown);
        outcome
    }

    /// Compares a version with what its writers were told. A failed read says nothing.
    async fn check(&mut self, index: usize) {
        let (version, [one, other, _]) = (&self.versions[index], &mut self.clients);
        let query = [("versionId", version.id.as_str()), ("tagging", "")];
        let read = |method, query| Request {
            query,
            ..Request::new(method, &self.path)
        };
        let (head, tags) = tokio::join!(
            one.send(read(Method::HEAD, &query[..1])),
            other.send(read(Method::GET, &query[..]))
        );
        self.report.operations += 2;
        let (Ok(head), Ok(tags)) = (head.answer, tags.answer) else {
            return;
        };
        let found = match (head.status(), tags.status()) {
            (StatusCode::NOT_FOUND, _) | (_, StatusCode::NOT_FOUND) => None,
            (StatusCode::OK, StatusCode::OK) => {
                let is_held = head.header("x-amz-object-lock-legal-hold") == Some("ON");
                Some((first_tag(&tags.body).unwrap_or_default(), is_held))
            }
            _ => return,
        };
        if let Some(promise) = version.broken_promise(found.as_ref()) {
            self.report.violations.push(Violation {
                key: self.path.clone(),
                promise,
                excerpt: vec![format!("{version:?} reads as {found:?}")],
            });
        }
    }
}

impl Version {
    /// `found`: its tag and whether it is held.
    fn broken_promise(&self, found: Option<&(String, bool)>) -> Option<&'static str> {
        match found {
            None if !self.is_removed.allows(&true) => {
                Some("a version stays until it is deleted or expires")
            }
            None if !self.is_held.allows(&false) => Some("a locked version stays"),
            Some(_) if self.is_removed.acknowledged => Some("a removed version stays removed"),
            Some((tag, is_held)) if !self.tag.allows(tag) || !self.is_held.allows(is_held) => {
                Some("an older version keeps its tags and holds")
            }
            _ => None,
        }
    }
}

/// Adds versions in chunks to one key until it is stopped, so that garbage collection has to search many pages for their owners.
pub async fn build_history(cluster: &Cluster, workload: &Workload, stop: watch::Receiver<bool>) {
    let workload = Workload {
        sizes: Sizes(vec![(1, 1_200)]),
        ..workload.clone()
    };
    let mut client = Requests::new(cluster, &workload, workload.seed);
    while !is_stopped(&stop) {
        put(&mut client, &format!("/{BUCKET}/history")).await;
        client.pause(1).await;
    }
}

/// Runs a contest while its key is overwritten without a pause, until the first of those versions has expired.
///
/// # Errors
/// It does not expire, or a write fails although there is a single gateway, where writes take turns.
pub async fn on_busy_key(cluster: &Cluster, workload: &Workload) -> Result<Report, String> {
    /// Many days of lifecycle rules.
    const WITHIN: Duration = Duration::from_secs(30);
    super::prepare(cluster).await?;
    let mut contest = Contest::new(cluster, workload);
    let expiring = Workload {
        sizes: Sizes(vec![(1, 100)]),
        ..workload.clone()
    };
    let writer = |seed| Requests::new(cluster, &expiring, workload.seed ^ seed).through(0);
    let (path, mut reader) = (contest.path.clone(), writer(0));
    let first = put(&mut reader, &path).await;
    if contest.count(&first) != Outcome::Ok {
        return Err(format!("{path} cannot be written"));
    }
    let (stop, stops) = watch::channel(false);
    let overwrite = async |mut client: Requests| {
        while !is_stopped(&stops) {
            put(&mut client, &path).await;
        }
    };
    let await_expiry = async {
        let (_stop_at_end, deadline) = (stop, Instant::now() + WITHIN);
        while reader.get(&path, Some(&version_id(&first))).await != Ok(None) {
            if Instant::now() > deadline {
                return Err(format!("the oldest version of {path} does not expire"));
            }
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    };
    let (expired, contest, (), ()) = tokio::join!(
        await_expiry,
        contest.run(stops.clone()),
        overwrite(writer(1)),
        overwrite(writer(2))
    );
    expired?;
    if contest.failures > 0 && cluster.gateways() == 1 {
        return Err(format!("{} writes to {path} failed", contest.failures));
    }
    Ok(contest.finish().await)
}

async fn put(client: &mut Requests, path: &str) -> Exchange {
    let name = client.stamp().to_string();
    let request = Request {
        body: client.body(&name),
        ..Request::new(Method::PUT, path)
    };
    client.send(request).await
}

fn first_tag(document: &[u8]) -> Option<String> {
    let tagging = Element::parse(document).ok()?;
    let tag = tagging.child("TagSet")?.child("Tag")?;
    Some(tag.text_of("Value").to_owned())
}
