//! One client, which alone changes its keys. Each new version draws from all features of the seed.

mod create;

use super::BucketPlan;
use super::entry::{Entry, FOREVER_MS, NULL};
use super::model::{BRIEF, Bucket, COLD, KEEP, Place};
use super::reader::Reader;
use crate::clients::client::{Answer, Conditional, Request};
use crate::clients::document::Element;
use crate::model::digest::md5_base64;
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::whole::feature::Feature;
use crate::whole::feed::check::Sent;
use crate::whole::part::Run;
use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_types::event::EventKind;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::watch;
use tokio::time::sleep;

/// Sets the writers' draws apart from the others of a seed.
const WRITES: u64 = 0x7772_6974_6573;
const PAUSES_MS: [u64; 4] = [0, 20, 200, 700];

const BATCH: &str = "x-amz-meta-snowball-auto-extract";
const FORCE: &str = "x-minio-force-delete";

type Headers = Vec<(&'static str, String)>;

/// A request about the writer's present key.
struct Change<'a> {
    method: Method,
    query: Vec<(&'a str, &'a str)>,
    headers: Headers,
    body: Bytes,
}

impl<'a> Change<'a> {
    fn new(method: Method, query: &[(&'a str, &'a str)]) -> Self {
        let (query, headers, body) = (query.to_vec(), Vec::new(), Bytes::new());
        Self {
            method,
            query,
            headers,
            body,
        }
    }

    fn has(&self, header: &str) -> bool {
        self.headers.iter().any(|(name, _)| *name == header)
    }

    /// Sends a document about a version, to the subresource `name`.
    fn document(method: Method, name: &'a str, id: &'a str, document: String) -> Self {
        let mut change = Self::new(method, &[(name, "")]);
        change
            .query
            .extend((id != NULL).then_some(("versionId", id)));
        change
            .headers
            .push(("content-md5", md5_base64(document.as_bytes())));
        change.body = document.into();
        change
    }
}

pub(super) struct Writer<'a> {
    run: Run<'a>,
    number: usize,
    random: Random,
    reader: Reader<'a>,
    /// Where the present operation works.
    bucket: Bucket,
    place: Place,
    /// Every request that may have caused an event, with its bucket.
    sent: Vec<(&'static str, Sent)>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(run: Run<'a>, number: usize) -> Self {
        let bucket = run.model.buckets()[0];
        Self {
            run,
            number,
            random: Random::new(mix(mix(run.cluster.world.seed ^ WRITES) ^ number as u64)),
            reader: Reader::new(run.model, run.clients),
            bucket,
            place: (bucket.name, String::new()),
            sent: Vec::new(),
        }
    }

    /// Works until it is stopped. Returns its changes, and the number of all its operations.
    pub(super) async fn run(
        mut self,
        stop: &watch::Receiver<bool>,
    ) -> (Vec<(&'static str, Sent)>, u64) {
        let mut operations = 0;
        while !*stop.borrow() {
            self.step().await;
            operations += 1;
            let pause_ms = self.random.pick(&PAUSES_MS);
            let pause = Duration::from_millis(self.random.between(1, pause_ms + 1));
            sleep(self.run.clients.paced(pause)).await;
        }
        (self.sent, operations)
    }

    /// Performs one operation.
    pub(super) async fn step(&mut self) {
        let buckets = self.run.model.buckets();
        let is_main = self.random.chance(850);
        self.bucket = buckets[if is_main { 0 } else { buckets.len() - 1 }];
        let prefix = self.random.pick(&[KEEP, COLD, BRIEF]);
        self.place = (self.bucket.name, format!("{prefix}{}", self.number));
        self.reader.gateway = self.random.index(self.run.clients.gateways());
        self.act().await;
    }

    fn has(&self, feature: Feature) -> bool {
        self.run.settings.has(feature)
    }

    fn has_acls(&self) -> bool {
        self.bucket.is_versioned && BucketPlan::of(self.run).has_acls
    }

    async fn act(&mut self) {
        let (known, is_ambiguous) = self.run.model.with(&self.place, |key| {
            let known: Vec<_> = key.known().cloned().collect();
            (known, !key.rules.is_versioned && key.has_writes_in_doubt())
        });
        let Some(entry) = known.get(self.random.index(known.len().max(1))) else {
            return self.create(None).await;
        };
        // One key rests after each object, so that its current version expires while its writer looks on.
        if self.number == 0
            && self.place.1.starts_with(BRIEF)
            && self.has(Feature::Lifecycle)
            && known.last().is_some_and(|it| it.body.is_some())
        {
            self.reader.audit(&self.place).await.ok();
            return;
        }
        let id = entry.id.as_deref().unwrap_or(NULL);
        // Without versions, a write in doubt leaves open which object a request would meet.
        let body = entry.body.as_ref().filter(|_| !is_ambiguous);
        let (locks, tiers) = (
            u64::from(self.bucket.has_locks),
            u64::from(self.has(Feature::Tiers)),
        );
        let versions = u64::from(self.bucket.is_versioned);
        let (acls, copies) = (
            u64::from(self.has_acls()),
            u64::from(self.has(Feature::Copies)),
        );
        let weights = [
            6,
            1 + 3 * copies,
            1,
            2 * versions,
            4,
            2,
            2 * locks,
            locks,
            tiers,
            2 * acls,
            1,
        ];
        // Faults make many reads fail, which is no broken promise.
        match (self.random.weighted(&weights), body) {
            (0, _) => self.create(None).await,
            (1, Some(_)) => self.copy(entry).await,
            (2, _) => self.delete().await,
            (3, _) => self.remove(entry, id).await,
            (4, Some(body)) => {
                let offset = self.random.index(body.0.len()) * self.random.index(2);
                self.reader.read(&self.place, id, offset).await.ok();
            }
            (5, Some(_)) => self.tag(entry, id).await,
            (6, Some(_)) => self.hold(entry, id).await,
            (7, Some(_)) => self.retain(entry, id).await,
            (8, Some(_)) => {
                let days = "<RestoreRequest><Days>1</Days></RestoreRequest>".to_owned();
                let restore = Change::document(Method::POST, "restore", id, days);
                self.label(EventKind::RestorePost, id, restore).await;
            }
            (9, Some(_)) if self.random.chance(500) => self.set_acl(entry, id).await,
            (9, Some(_)) => self.read_acl(entry, id).await,
            _ => {
                self.reader.audit(&self.place).await.ok();
            }
        }
    }

    fn new_entry(&self) -> Entry {
        Entry {
            write: self.run.model.with(&self.place, |key| key.entries.len()),
            sent_ms: self.reader.now_ms(),
            ..Entry::default()
        }
    }

    /// The end of a retention: within the run, or after it.
    fn draw_retention(&mut self) -> (u64, String) {
        let soon_s = self.reader.now_ms() / 1_000 + self.random.between(3, 7);
        let until_s = self.random.pick(&[soon_s, FOREVER_MS / 1_000]);
        let until = i64::try_from(until_s)
            .ok()
            .and_then(|it| OffsetDateTime::from_unix_timestamp(it).ok());
        let date = until.and_then(|it| it.format(&Rfc3339).ok());
        (until_s * 1_000, date.expect("a date of this century"))
    }

    /// Sends the request that makes a version or a marker.
    async fn write(&mut self, kind: EventKind, change: Change<'_>, mut entry: Entry) -> Outcome {
        let is_batch = change.has(BATCH);
        let (outcome, answer) = self.send(Some(kind), change).await;
        entry.decided_ms = (outcome != Outcome::Unknown).then(|| self.reader.now_ms());
        if let Some(answer) = answer.filter(|_| outcome == Outcome::Ok) {
            let id = answer.header("x-amz-version-id");
            entry.id = id
                .or((!self.bucket.is_versioned).then_some(NULL))
                .map(str::to_owned);
            let document = Element::parse(&answer.body).unwrap_or_default();
            let etag = document.child("ETag").map(|it| it.text.as_str());
            // A batch is answered with the ETag of its archive.
            entry.etag = etag
                .or(answer.header("etag"))
                .filter(|_| !is_batch)
                .map(|it| it.replace('"', ""));
            self.run
                .model
                .note(Feature::Versions, self.bucket.is_versioned);
            self.run.model.note(Feature::Locks, entry.may_be_locked(0));
        }
        self.run
            .model
            .with(&self.place, |key| key.written(entry, outcome));
        outcome
    }

    async fn delete(&mut self) {
        let mut delete = Change::new(Method::DELETE, &[]);
        let is_protected =
            self.bucket.has_locks || self.bucket.is_versioned && self.has(Feature::Snapshots);
        if self.random.chance(150) && !is_protected {
            delete.headers.push((FORCE, "true".to_owned()));
        }
        if self.bucket.is_versioned && !delete.has(FORCE) {
            self.write(EventKind::DeleteMarkerCreated, delete, self.new_entry())
                .await;
        } else {
            let (outcome, _) = self.send(Some(EventKind::Delete), delete).await;
            self.run.model.with(&self.place, |key| key.deleted(outcome));
        }
    }

    async fn remove(&mut self, entry: &Entry, id: &str) {
        let delete = Change::new(Method::DELETE, &[("versionId", id)]);
        let (outcome, _) = self.send(Some(EventKind::Delete), delete).await;
        let now_ms = self.reader.now_ms();
        self.run
            .model
            .judge(&self.place, |key| key.removed(entry.write, outcome, now_ms));
    }

    /// Every GET tells how many tags a version has, so their number is what changes.
    async fn tag(&mut self, entry: &Entry, id: &str) {
        let (count, unique) = (1 + self.random.index(10), self.run.clients.stamp());
        let tags: Vec<_> = (0..count)
            .map(|it| format!("<Tag><Key>{it}</Key><Value>{unique}</Value></Tag>"))
            .collect();
        let tags = format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.concat());
        let change = Change::document(Method::PUT, "tagging", id, tags);
        let outcome = self.label(EventKind::TaggingPut, id, change).await;
        self.run.model.with(&self.place, |key| {
            key.entries[entry.write].tags.set(count, outcome)
        });
    }

    async fn hold(&mut self, entry: &Entry, id: &str) {
        let (is_on, status) = self.random.pick(&[(true, "ON"), (false, "OFF")]);
        let hold = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        let change = Change::document(Method::PUT, "legal-hold", id, hold);
        let outcome = self.label(EventKind::LegalHoldPut, id, change).await;
        self.run.model.with(&self.place, |key| {
            key.entries[entry.write].hold.set(is_on, outcome)
        });
    }

    async fn set_acl(&mut self, entry: &Entry, id: &str) {
        let (is_public, acl) = self
            .random
            .pick(&[(true, "public-read"), (false, "private")]);
        let mut change = Change::new(Method::PUT, &[("acl", ""), ("versionId", id)]);
        change.headers.push(("x-amz-acl", acl.to_owned()));
        let outcome = self.label(EventKind::AclPut, id, change).await;
        self.run.model.with(&self.place, |key| {
            key.entries[entry.write].is_public.set(is_public, outcome)
        });
    }

    async fn read_acl(&mut self, entry: &Entry, id: &str) {
        let read = Change::new(Method::GET, &[("acl", ""), ("versionId", id)]);
        if let (Outcome::Ok, Some(answer)) = self.send(None, read).await {
            let is_public = String::from_utf8_lossy(&answer.body).contains("AllUsers");
            self.run
                .model
                .judge(&self.place, |key| key.seen_acl(entry.write, is_public));
        }
    }

    /// It may try to shorten the retention. If that succeeds, the next read shows it.
    async fn retain(&mut self, entry: &Entry, id: &str) {
        let ((until_ms, date), mode) = (self.draw_retention(), mode(entry));
        let retention = format!(
            "<Retention><Mode>{mode}</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>"
        );
        let change = Change::document(Method::PUT, "retention", id, retention);
        let outcome = self.label(EventKind::RetentionPut, id, change).await;
        self.run.model.with(&self.place, |key| {
            key.retained(entry.write, until_ms, outcome)
        });
    }

    /// Sends a request that needs its version to exist.
    async fn label(&mut self, kind: EventKind, id: &str, change: Change<'_>) -> Outcome {
        let (outcome, answer) = self.send(Some(kind), change).await;
        if answer.is_some_and(|it| it.status() == StatusCode::NOT_FOUND) {
            let now_ms = self.reader.now_ms();
            self.run
                .model
                .judge(&self.place, |key| key.missed(id, now_ms));
        }
        outcome
    }

    /// `kind`: the event that the request causes.
    async fn send(
        &mut self,
        kind: Option<EventKind>,
        change: Change<'_>,
    ) -> (Outcome, Option<Answer>) {
        let path = format!("/{}/{}", self.place.0, self.place.1);
        let headers: Vec<_> = change
            .headers
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let request = Request {
            method: change.method.clone(),
            path: &path,
            query: &change.query,
            headers: &headers,
            body: change.body.clone(),
        };
        let exchange = self.reader.client.ask(self.reader.gateway, request).await;
        let (returned, mut outcome) = exchange.outcome(Conditional::No);
        let answer = exchange.answer.ok();
        if let Some(error) = answer.as_ref().filter(|it| !it.status().is_success()) {
            self.run
                .model
                .note(Feature::Quotas, error.code() == "QuotaExceeded");
            // A forced deletion that fails halfway is not undone.
            if change.has(FORCE) && error.status() != StatusCode::FORBIDDEN {
                outcome = Outcome::Unknown;
            }
        }
        let header = |name| Some(answer.as_ref()?.header(name)?.to_owned());
        self.run
            .cluster
            .world
            .trace
            .note("object", &[path.as_bytes()], || {
                let (status, id) = (
                    answer.as_ref().map(|it| (it.status(), it.code())),
                    header("x-amz-version-id"),
                );
                format!(
                    "{} {path} {:?} {headers:?}: {outcome:?} {status:?} {id:?}",
                    change.method, change.query
                )
            });
        if let Some(kind) = kind {
            use EventKind::{AclPut, Delete, LegalHoldPut, RestorePost, RetentionPut};
            let sent = Sent {
                key: self.place.1.clone(),
                kind,
                etag: None,
                // These succeed also if all is as they ask already.
                is_change: !matches!(
                    kind,
                    AclPut | Delete | LegalHoldPut | RetentionPut | RestorePost
                ),
                is_bulk: change.has(FORCE),
                called: exchange.called,
                returned,
                returned_ms: self.reader.now_ms(),
                outcome,
                request_id: header("x-amz-request-id"),
                created: None,
            };
            self.sent.push((self.place.0, sent));
        }
        (outcome, answer)
    }
}

/// A version keeps its mode, so that only the date decides whether a retention is accepted.
fn mode(entry: &Entry) -> &'static str {
    ["GOVERNANCE", "COMPLIANCE"][entry.write % 2]
}
