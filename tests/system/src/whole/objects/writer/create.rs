//! The ways to write an object: at once, in parts, in MinIO's batch upload, or as a copy.

use super::{BATCH, Change, Headers, Writer, mode};
use crate::clients::document::Element;
use crate::recorded::line::Outcome;
use crate::whole::feature::Feature;
use crate::whole::objects::entry::{Body, Entry, NULL};
use crate::whole::objects::{BucketPlan, PART_BYTES_MIN, TIER, WRITE};
use bytes::Bytes;
use http::Method;
use ringfort_types::event::EventKind;
use std::fmt::Write as _;
use std::ops::Range;

/// Inline, in one chunk, and in several.
const SIZES: [usize; 6] = [100, 700, 1_500, 2_500, 5_000, 9_000];

/// A version to copy.
pub(super) struct Source {
    /// The headers that name it.
    headers: Headers,
    body: Bytes,
}

impl Writer<'_> {
    /// Copies a version of the present key. In seeds with copies, it takes any writer's version from any bucket.
    pub(super) async fn copy(&mut self, own: &Entry) {
        let (mut place, mut entry) = (self.place.clone(), Some(own.clone()));
        if self.has(Feature::Copies) {
            let mut places = self.run.model.places();
            place = places.swap_remove(self.random.index(places.len()));
            let random = &mut self.random;
            entry = self.run.model.with(&place, |key| {
                key.known()
                    .nth(random.index(key.known().count().max(1)))
                    .cloned()
            });
        }
        let source = entry.and_then(|entry| {
            let mut path = format!("/{}/{}", place.0, place.1);
            if let Some(id) = entry.id.filter(|it| it != NULL) {
                path = format!("{path}?versionId={id}");
            }
            // A copy that arrives late must not read a later object.
            let headers = vec![
                ("x-amz-copy-source", path),
                ("x-amz-copy-source-if-match", entry.etag?),
            ];
            Some(Source {
                headers,
                body: entry.body?.0,
            })
        });
        self.create(source).await;
    }

    /// Writes a version with new bytes, or with those of `source`.
    pub(super) async fn create(&mut self, source: Option<Source>) {
        let mut entry = self.new_entry();
        let mut change = Change::new(Method::PUT, &[]);
        change.headers = self.draw_features(&mut entry);
        let name = format!("{}-{}", self.place.1, entry.write);
        let size = self.random.pick(&SIZES) + self.random.index(100);
        let body = match &source {
            Some(source) => source.body.clone(),
            None => self.run.body(&name, size),
        };
        entry.body = Some(Body(body.clone()));
        if self.has(Feature::Multipart) && self.random.chance(500) {
            self.upload(entry, change.headers, source.as_ref()).await;
        } else if let Some(source) = source {
            change.headers.extend(source.headers);
            let directives = ["x-amz-metadata-directive", "x-amz-tagging-directive"];
            change
                .headers
                .extend(directives.map(|name| (name, "REPLACE".to_owned())));
            self.write(EventKind::Copy, change, entry).await;
        } else {
            change.body = body;
            if self.random.chance(80) {
                change.headers.push((BATCH, "true".to_owned()));
                change.body = archive(&self.place.1, &change.body).expect("memory can be written");
            }
            self.write(EventKind::Put, change, entry).await;
        }
    }

    fn draw_features(&mut self, entry: &mut Entry) -> Headers {
        let mut headers = vec![(WRITE, entry.write.to_string())];
        entry.is_encrypted = BucketPlan::of(self.run).is_encrypted;
        if self.has(Feature::Encryption) && self.random.chance(500) {
            let kind = self.random.pick(&["AES256", "aws:kms"]);
            headers.push(("x-amz-server-side-encryption", kind.to_owned()));
            entry.is_encrypted = true;
        }
        if self.has(Feature::Tiers) && self.random.chance(300) {
            headers.push(("x-amz-storage-class", TIER.to_owned()));
        }
        if self.bucket.has_locks && self.random.chance(200) {
            headers.push(("x-amz-object-lock-legal-hold", "ON".to_owned()));
            entry.hold.set(true, Outcome::Ok);
        }
        if self.bucket.has_locks && self.random.chance(200) {
            let (until_ms, date) = self.draw_retention();
            headers.push(("x-amz-object-lock-mode", mode(entry).to_owned()));
            headers.push(("x-amz-object-lock-retain-until-date", date));
            entry.retained_until_ms = (until_ms, until_ms);
        }
        if self.has_acls() && self.random.chance(300) {
            headers.push(("x-amz-acl", "public-read".to_owned()));
            entry.is_public.set(true, Outcome::Ok);
        }
        headers
    }

    /// Gives up at the first failure, and leaves the upload to a lifecycle rule or to the closing.
    async fn upload(
        &mut self,
        entry: Entry,
        headers: Headers,
        source: Option<&Source>,
    ) -> Option<()> {
        let body = entry.body.clone()?.0;
        let begin = Change {
            headers,
            ..Change::new(Method::POST, &[("uploads", "")])
        };
        let begun = Element::parse(&self.send(None, begin).await.1?.body).ok()?;
        let upload = ("uploadId", begun.child("UploadId")?.text.as_str());
        let mut parts = String::new();
        for (index, range) in self.draw_parts(body.len()).into_iter().enumerate() {
            let number = (index + 1).to_string();
            let mut part = Change::new(Method::PUT, &[("partNumber", &number), upload]);
            if let Some(source) = source {
                part.headers.clone_from(&source.headers);
                part.headers.push((
                    "x-amz-copy-source-range",
                    format!("bytes={}-{}", range.start, range.end - 1),
                ));
            } else {
                part.body = body.slice(range);
            }
            let answer = self
                .send(None, part)
                .await
                .1
                .filter(|it| it.status().is_success())?;
            let copied = Element::parse(&answer.body).unwrap_or_default();
            let etag = answer.header("etag").unwrap_or(copied.text_of("ETag"));
            write!(
                parts,
                "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            )
            .ok()?;
        }
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>").into();
        let complete = Change {
            body,
            ..Change::new(Method::POST, &[upload])
        };
        let outcome = self
            .write(EventKind::CompleteMultipartUpload, complete, entry)
            .await;
        self.run
            .model
            .note(Feature::Multipart, outcome == Outcome::Ok);
        Some(())
    }

    fn draw_parts(&mut self, len: usize) -> Vec<Range<usize>> {
        let (mut parts, mut start) = (Vec::new(), 0);
        while start < len {
            let end = len.min(start + PART_BYTES_MIN + self.random.index(6_000));
            parts.push(start..end);
            start = end;
        }
        parts
    }
}

/// A tar archive of one file.
fn archive(name: &str, body: &[u8]) -> std::io::Result<Bytes> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_ustar());
    header.set_size(body.len() as u64);
    archive.append_data(&mut header, name, body)?;
    archive.into_inner().map(Bytes::from)
}
