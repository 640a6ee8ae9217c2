//! Reads and lists versions, and shows the answers to the model.

use super::entry::{Body, Listed, NULL, Seen};
use super::model::{Model, Place};
use crate::clients::client::{Answer, Client, Request};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::document::Element;
use crate::whole::feature::Feature;
use http::{Method, StatusCode};
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;

/// The header that says which write of its key a version is.
pub(in crate::whole) const WRITE: &str = "x-amz-meta-write";
const PATIENCE: Duration = Duration::from_secs(30);
/// At rest, a read is tried this often.
const TRIES: usize = 60;

/// The errors that the workload causes, beside those that any client may get.
const EXPECTED: &[&str] = &[
    "NoSuchVersion",
    // A lock or a snapshot protects the version.
    "AccessDenied",
    // A brief retention has ended before its request arrived.
    "InvalidArgument",
    "InvalidObjectState",
    "RestoreAlreadyInProgress",
    "QuotaExceeded",
    // The other site leads.
    "InvalidBucketState",
];

/// A client that reports to the model. An error of its methods says nothing about a version.
pub(super) struct Reader<'a> {
    model: &'a Model,
    pub(super) client: Client,
    pub(super) gateway: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(model: &'a Model, clients: &Clients) -> Self {
        let client = Client::new(clients, PATIENCE).expecting(EXPECTED);
        Self {
            model,
            client,
            gateway: 0,
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.client.cluster().now_ms()
    }

    /// Reads a version from `offset` on.
    pub(super) async fn read(
        &mut self,
        place: &Place,
        id: &str,
        offset: usize,
    ) -> Result<(), String> {
        let (path, range) = (
            format!("/{}/{}", place.0, place.1),
            format!("bytes={offset}-"),
        );
        let (query, header) = (
            (id != NULL).then_some(("versionId", id)),
            (offset > 0).then_some(("range", range.as_str())),
        );
        let request = Request {
            query: query.as_slice(),
            headers: header.as_slice(),
            ..Request::new(Method::GET, &path)
        };
        let answer = self.client.ask(self.gateway, request).await.answer;
        let answer = answer.map_err(|why| why.to_string())?;
        let now_ms = self.now_ms();
        match answer.status() {
            StatusCode::NOT_FOUND => self.model.judge(place, |key| key.missed(id, now_ms)),
            status if status.is_success() => {
                let seen = seen(&answer, id, offset);
                self.model.note(Feature::Encryption, seen.is_encrypted);
                self.model
                    .note(Feature::Tiers, answer.header("x-ringfort-tier").is_some());
                self.model.judge(place, |key| key.seen(&seen));
            }
            status => {
                return Err(format!(
                    "GET {path} {id}: {status} {}",
                    String::from_utf8_lossy(&answer.body)
                ));
            }
        }
        Ok(())
    }

    /// Compares which versions a key has with the model, which learns the outcome of writes in doubt.
    pub(super) async fn audit(&mut self, place: &Place) -> Result<(), String> {
        if !self.model.with(place, |key| key.rules.is_versioned) {
            return self.read(place, NULL, 0).await;
        }
        let listed = self.list(place.0, &place.1).await?;
        for row in listed.iter().filter(|it| it.etag.is_some()) {
            if !self.model.with(place, |key| key.has_id(&row.id)) {
                self.read(place, &row.id, 0).await?;
            }
        }
        let now_ms = self.now_ms();
        self.model.judge(place, |key| key.listed(&listed, now_ms));
        Ok(())
    }

    pub(super) async fn list(&mut self, bucket: &str, prefix: &str) -> Result<Vec<Listed>, String> {
        let (path, mut page, mut listed) = (format!("/{bucket}"), Element::default(), Vec::new());
        while page.text_of("IsTruncated") != "false" {
            let mut query = vec![
                ("prefix", prefix),
                ("key-marker", page.text_of("NextKeyMarker")),
                ("version-id-marker", page.text_of("NextVersionIdMarker")),
            ];
            query.retain(|(_, value)| !value.is_empty());
            query.push(("versions", ""));
            let request = Request {
                query: &query,
                ..Request::new(Method::GET, &path)
            };
            let answer = self.client.demand(self.gateway, request).await?;
            page = Element::parse(&answer.body)?;
            listed.extend(page.children.iter().filter_map(|row| {
                Some(Listed {
                    id: row.child("VersionId")?.text.clone(),
                    key: row.text_of("Key").to_owned(),
                    etag: row.child("ETag").map(|it| it.text.replace('"', "")),
                    class: row.text_of("StorageClass").to_owned(),
                    modified_ms: parse_ms(row.text_of("LastModified")).unwrap_or(0),
                })
            }));
        }
        Ok(listed)
    }

    /// Audits every key of a cluster at rest.
    pub(super) async fn audit_all(&mut self) -> Result<(), String> {
        for place in self.model.places() {
            self.insist(async |reader| reader.audit(&place).await)
                .await?;
        }
        Ok(())
    }

    /// Reads every version of a cluster at rest.
    pub(super) async fn read_all(&mut self) -> Result<(), String> {
        for version in self.model.versions() {
            let place = (version.bucket, version.key);
            self.insist(async |reader| reader.read(&place, &version.id, 0).await)
                .await?;
        }
        Ok(())
    }

    /// Tries one gateway after the other, for a minute.
    pub(super) async fn insist<T>(
        &mut self,
        attempt: impl AsyncFn(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        for _ in 1..TRIES {
            self.gateway = (self.gateway + 1) % self.client.cluster().gateways();
            if let Ok(answer) = attempt(self).await {
                return Ok(answer);
            }
            sleep(Duration::from_secs(1)).await;
        }
        attempt(self).await
    }
}

fn seen(answer: &Answer, id: &str, offset: usize) -> Seen {
    let number = |name| answer.header(name)?.parse().ok();
    let until = answer.header("x-amz-object-lock-retain-until-date");
    Seen {
        write: number(WRITE),
        id: id.to_owned(),
        etag: answer.etag().replace('"', ""),
        offset,
        body: Body(answer.body.clone()),
        is_encrypted: answer.header("x-amz-server-side-encryption").is_some(),
        tags: number("x-amz-tagging-count").unwrap_or(0),
        is_held: answer.header("x-amz-object-lock-legal-hold") == Some("ON"),
        retained_until_ms: until.and_then(parse_ms).unwrap_or(0),
    }
}

/// To the second.
fn parse_ms(date: &str) -> Option<u64> {
    let seconds = OffsetDateTime::parse(date, &Rfc3339).ok()?.unix_timestamp();
    u64::try_from(seconds * 1_000).ok()
}
