//! Listings right after writes and removals: what was acknowledged is shown, what was removed is not, in order and each
//! once, whatever others do to the keys between.
//!
//! Every key has one client that changes it, and so knows what must be there. A key whose state nobody can tell, because
//! a write of it had no definite answer, is left alone from then on.
//!
//! Every other client treats its keys as a queue, so that replicas learn to skip runs of deleted keys. Now and then it writes
//! into such a run, and so do the other clients.

use super::body;
use super::client::{Client, Conditional, Request};
use super::cluster::Cluster;
use super::document::Element;
use super::register::{Workload, is_stopped, of_client};
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};
use http::{Method, StatusCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How many keys a queue checks. It forgets older ones once it has deleted them.
const QUEUE_MEMORY: usize = 100;

/// Writes, removes and lists until it is stopped.
pub async fn run(cluster: &Cluster, workload: Workload, stop: watch::Receiver<bool>) -> Report {
    let mut clients = JoinSet::new();
    for number in 0..workload.clients {
        let one = Lister {
            client: Client::new(cluster, workload.patience),
            random: Random::new(mix(workload.seed) ^ u64::from(number)),
            workload: workload.clone(),
            number,
            next: 0,
            known: BTreeMap::new(),
            unsure: BTreeSet::new(),
            report: Report::default(),
        };
        clients.spawn(one.run(stop.clone()));
    }
    let mut report = Report::default();
    while let Some(done) = clients.join_next().await {
        report.add(of_client(done));
    }
    report
}

struct Lister {
    client: Client,
    random: Random,
    workload: Workload,
    number: u32,
    next: u64,
    /// Its keys: the tag of what is there, or nothing.
    known: BTreeMap<String, Option<String>>,
    /// Its folders with keys whose state nobody can tell.
    unsure: BTreeSet<String>,
    report: Report,
}

impl Lister {
    async fn run(mut self, stop: watch::Receiver<bool>) -> Report {
        let mut operations = 0;
        while operations < self.workload.operations && !is_stopped(&stop) {
            operations += 1;
            let outcome = self.change().await;
            if outcome == Outcome::Ok {
                self.list().await;
            }
            let mut pause = self.client.cluster().paced(self.workload.pause);
            if outcome != Outcome::Ok {
                pause = pause.max(Duration::from_millis(50));
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        self.report.keys = self.known.len();
        self.report
    }

    fn prefix(&self) -> String {
        format!("{}-listed/", self.workload.name)
    }

    /// Its next key. A folder has a few; those of all clients lie between each other.
    fn new_key(&mut self) -> String {
        self.next += 1;
        let (prefix, delimiter) = (self.prefix(), self.delimiter());
        format!("{prefix}{:06}{delimiter}{:06}", self.next / 4, self.next)
    }

    /// Ends the names of this client's folders and of no others.
    fn delimiter(&self) -> String {
        format!("/{}/", self.number)
    }

    fn folder_of(&self, key: &str) -> String {
        let delimiter = self.delimiter();
        let folder = key.split_once(&delimiter).map(|(folder, _)| folder);
        format!("{}{delimiter}", folder.unwrap_or_default())
    }

    fn any_key(&mut self) -> String {
        let is_new = self.known.len() < usize::try_from(self.workload.keys).unwrap_or(1);
        if is_new && self.random.chance(500) || self.known.is_empty() {
            return self.new_key();
        }
        let at = self.random.index(self.known.len());
        self.known.keys().nth(at).cloned().unwrap_or_default()
    }

    /// The oldest key of its queue, or a new one at the end.
    fn queue_key(&mut self) -> String {
        if self.known.len() > QUEUE_MEMORY
            && let Some(first) = self.known.first_entry()
            && first.get().is_none()
        {
            first.remove();
        }
        match self.known.iter().find(|(_, etag)| etag.is_some()) {
            Some((oldest, _)) if self.random.chance(750) => oldest.clone(),
            _ => self.new_key(),
        }
    }

    async fn change(&mut self) -> Outcome {
        let key = match self.number % 2 == 1 && self.random.chance(850) {
            true => self.queue_key(),
            false => self.any_key(),
        };
        let is_there = self.known.get(&key).is_some_and(Option::is_some);
        let path = format!("/{}/{key}", self.workload.bucket);
        let mut etag = None;
        let mut request = Request::new(Method::DELETE, &path);
        if !is_there || self.random.chance(300) {
            let id = body::id(&format!("{key}-{}", self.report.operations), 0);
            request.method = Method::PUT;
            request.body = body::of(&id).unwrap_or_default();
            etag = Some(body::etag(&request.body));
        }
        let gateway = self.random.index(self.client.cluster().gateways());
        let exchange = self.client.ask(gateway, request).await;
        let (_, outcome) = exchange.outcome(Conditional::No);
        self.report.operations += 1;
        match outcome {
            Outcome::Ok => {
                self.known.insert(key, etag);
                self.report.acknowledged += 1;
            }
            Outcome::Unknown => {
                self.known.remove(&key);
                self.unsure.insert(self.folder_of(&key));
                self.report.unknown += 1;
            }
            Outcome::No | Outcome::Refused => self.report.refused += 1,
        }
        outcome
    }

    /// The whole listing, page by page, held against what this client knows. In some its folders stand for their keys.
    async fn list(&mut self) {
        let path = format!("/{}", self.workload.bucket);
        let (prefix, page) = (self.prefix(), self.random.pick(&["7", "100", "1000"]));
        let gateway = self.random.index(self.client.cluster().gateways());
        let delimiter = self.random.chance(500).then(|| self.delimiter());
        let (mut listed, mut folders, mut token) = (Vec::new(), Vec::new(), String::new());
        loop {
            let mut query = vec![("list-type", "2"), ("max-keys", page), ("prefix", &prefix)];
            query.extend(delimiter.iter().map(|it| ("delimiter", it.as_str())));
            if !token.is_empty() {
                query.push(("continuation-token", &token));
            }
            let request = Request {
                query: &query,
                ..Request::new(Method::GET, &path)
            };
            let exchange = self.client.ask(gateway, request).await;
            self.report.operations += 1;
            let answer = exchange.answer.ok();
            let answer = answer.filter(|it| it.status() == StatusCode::OK);
            let Some(document) = answer.and_then(|it| Element::parse(&it.body).ok()) else {
                return;
            };
            let text = |entry: &Element, name| entry.text_of(name).to_owned();
            listed.extend(
                document
                    .all("Contents")
                    .map(|it| (text(it, "Key"), text(it, "ETag"))),
            );
            let prefixes = document.all("CommonPrefixes");
            folders.extend(prefixes.map(|it| (text(it, "Prefix"), String::new())));
            document
                .text_of("NextContinuationToken")
                .clone_into(&mut token);
            if token.is_empty() {
                break;
            }
        }
        match delimiter {
            None => self.judge(&listed, &self.known.clone()),
            Some(_) => self.judge(&folders, &self.known_folders()),
        }
    }

    /// The folders with a key that is there, and those where all keys were removed.
    fn known_folders(&self) -> BTreeMap<String, Option<String>> {
        let mut folders = BTreeMap::new();
        for (key, state) in &self.known {
            let is_there = folders.entry(self.folder_of(key)).or_insert(None);
            if state.is_some() {
                *is_there = Some(String::new());
            }
        }
        folders.retain(|folder, is_there| is_there.is_some() || !self.unsure.contains(folder));
        folders
    }

    fn judge(&mut self, listed: &[(String, String)], known: &BTreeMap<String, Option<String>>) {
        let mut note = |key: &str, promise, told: String| {
            self.report.violations.push(Violation {
                key: key.to_owned(),
                promise,
                excerpt: vec![told],
            });
        };
        for two in listed.windows(2).filter(|two| two[0].0 >= two[1].0) {
            note(
                &two[1].0,
                "a listing is in order, each key once",
                format!("behind {}", two[0].0),
            );
        }
        let listed: BTreeMap<&String, &String> =
            listed.iter().map(|(key, etag)| (key, etag)).collect();
        for (key, wanted) in known {
            let promise = match wanted {
                Some(_) => "a listing shows what was acknowledged before it",
                None => "a listing does not show what was removed before it",
            };
            if listed.get(key).copied() != wanted.as_ref() {
                note(
                    key,
                    promise,
                    format!("shows {:?}, not {wanted:?}", listed.get(key)),
                );
            }
            self.report.listed += 1;
        }
    }
}
