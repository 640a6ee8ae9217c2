//! Multipart uploads.

use super::condition::{Tag, WriteCondition};
use super::digest::{self, Algorithm, Kind, Promise};
use super::expected::Expected;
use super::labels::Labels;
use super::listing::{self, Entry, PAGE_MAX};
use super::object::Object;
use super::operation::{At, Content, Described, Operation, Shown, ShownParts};
use super::store::Store;
use crate::clients::document::Element;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// What every part but the last has at least.
pub const PART_BYTES_MIN: usize = 5 << 20;

/// An upload, open or not.
#[derive(Clone, Debug)]
pub struct Upload {
    /// Where its object will be.
    pub at: At,
    /// The id that the server gave it; empty until it has.
    pub id: String,
    described: Described,
    labels: Labels,
    /// The checksum that it was begun with.
    kind: Option<Kind>,
    parts: BTreeMap<usize, Bytes>,
    state: State,
}

#[derive(Clone, Debug)]
enum State {
    Open,
    Gone,
    /// With this list, which has this answer from now on.
    Completed(Vec<(usize, String)>, Expected),
}

impl Upload {
    /// Whether it can be listed, completed and aborted.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open)
    }

    /// Its bucket has gone.
    pub fn forget(&mut self) {
        self.state = State::Gone;
    }

    /// A part's tag, as a client names it.
    #[must_use]
    pub fn tag(&self, number: usize, tag: Tag) -> String {
        let there = self.parts.get(&number).map(|part| digest::etag(part));
        tag.text(there.as_deref())
    }

    /// A part's checksum, by the name of its element.
    #[must_use]
    pub fn checksum(&self, number: usize) -> Option<(String, String)> {
        let part = self.parts.get(&number)?;
        let algorithm = self.algorithm();
        Some((algorithm.element(), algorithm.of(part)))
    }

    /// How many bytes these parts have.
    #[must_use]
    pub fn size(&self, numbers: impl Iterator<Item = usize>) -> usize {
        let parts = numbers.filter_map(|number| self.parts.get(&number));
        parts.map(Bytes::len).sum()
    }

    fn algorithm(&self) -> Algorithm {
        self.kind.unwrap_or(Kind::DEFAULT).algorithm
    }

    /// What documents say of a part's checksum: nothing, where none was asked for.
    fn tell_checksum(&self, part: &[u8], element: &mut Element) {
        if let Some(Kind { algorithm, .. }) = self.kind {
            element.leaf(&algorithm.element(), algorithm.of(part));
        }
    }

    /// What documents say of its checksum.
    fn tell_kind(&self, element: &mut Element) {
        if let Some(kind) = self.kind {
            element.leaf("ChecksumAlgorithm", kind.algorithm.name());
            element.leaf("ChecksumType", kind.name());
        }
    }
}

fn no_such_upload() -> Expected {
    Expected::error(404, "NoSuchUpload")
}

impl Store {
    pub(super) fn answer_of_upload(
        &mut self,
        operation: &Operation,
    ) -> Result<Vec<Expected>, Expected> {
        let answer = match operation {
            Operation::CreateUpload {
                at,
                upload,
                described,
                labels,
                kind,
            } => Ok(self.create_upload(*at, *upload, (described, labels), *kind)),
            Operation::UploadPart {
                upload,
                number,
                body,
                promise,
            } => self.upload_part(*upload, *number, *body, *promise),
            Operation::CopyPart {
                upload,
                number,
                from,
                range,
            } => self.copy_part(*upload, *number, *from, *range),
            Operation::Complete {
                upload,
                parts,
                names_checksums,
                size,
                condition,
            } => self.complete(*upload, (parts, *names_checksums), *size, *condition),
            Operation::Abort { upload } => {
                self.open(*upload)?.state = State::Gone;
                Ok(Expected::empty(204))
            }
            Operation::ListParts {
                upload,
                parts,
                is_encoded,
            } => {
                self.open(*upload)?;
                return Ok(self.part_pages(&self.uploads[upload], *parts, *is_encoded));
            }
            Operation::ListUploads { bucket, shown } => {
                return Ok(self.upload_pages(*bucket, shown));
            }
            other => unreachable!("{other:?} is answered elsewhere"),
        };
        answer.map(|answer| vec![answer])
    }

    /// The place that requests for an upload name, also for one that was never begun.
    #[must_use]
    pub fn place_of(&self, upload: usize) -> At {
        let known = self.uploads.get(&upload);
        known.map_or(At { bucket: 0, key: 0 }, |it| it.at)
    }

    fn open(&mut self, upload: usize) -> Result<&mut Upload, Expected> {
        let found = self.uploads.get_mut(&upload);
        found.filter(|it| it.is_open()).ok_or_else(no_such_upload)
    }

    fn create_upload(
        &mut self,
        at: At,
        upload: usize,
        (described, labels): (&Described, &Labels),
        kind: Option<Kind>,
    ) -> Expected {
        let opened = Upload {
            at,
            id: String::new(),
            described: described.clone(),
            labels: labels.clone(),
            kind,
            parts: BTreeMap::new(),
            state: State::Open,
        };
        self.uploads.insert(upload, opened);
        let mut root = Element::new("InitiateMultipartUploadResult");
        root.leaf("Bucket", self.bucket_name(at.bucket));
        root.leaf("Key", listing::text(at.key(), false));
        let answer = Expected::document(root);
        match kind {
            None => answer,
            Some(kind) => answer
                .with("x-amz-checksum-algorithm", kind.algorithm.name())
                .with("x-amz-checksum-type", kind.name()),
        }
    }

    fn upload_part(
        &mut self,
        upload: usize,
        number: usize,
        body: Content,
        promise: Promise,
    ) -> Result<Expected, Expected> {
        let open = self.open(upload)?;
        let algorithm = open.algorithm();
        let needs_one = open.kind.is_some_and(|kind| kind.is_composite);
        if promise.algorithm().map_or(needs_one, |it| it != algorithm) {
            return Err(Expected::error(400, "InvalidRequest"));
        }
        if let Some((status, code)) = promise.refusal() {
            return Err(Expected::error(status, code));
        }
        let body = body.bytes();
        let answer = Expected::empty(200)
            .with("etag", format!("\"{}\"", digest::etag(&body)))
            .with(&algorithm.header(), algorithm.of(&body));
        open.parts.insert(number, body);
        Ok(answer)
    }

    fn copy_part(
        &mut self,
        upload: usize,
        number: usize,
        from: At,
        range: Option<(usize, usize)>,
    ) -> Result<Expected, Expected> {
        self.open(upload)?;
        let source = self.found(from)?.body.clone();
        let body = match range {
            None => source,
            Some((_, last)) if last >= source.len() => {
                return Err(Expected::error(416, "InvalidRange"));
            }
            Some((first, last)) => source.slice(first..=last),
        };
        let open = self.open(upload)?;
        let mut root = Element::new("CopyPartResult");
        root.leaf("LastModified", "(time)");
        root.leaf("ETag", format!("\"{}\"", digest::etag(&body)));
        open.tell_checksum(&body, &mut root);
        open.parts.insert(number, body);
        Ok(Expected::document(root))
    }

    fn complete(
        &mut self,
        upload: usize,
        (asked, names_checksums): (&[(usize, Tag)], bool),
        size: Option<bool>,
        condition: WriteCondition,
    ) -> Result<Expected, Expected> {
        let at = self.place_of(upload);
        let known = self.uploads.get(&upload).ok_or_else(no_such_upload)?;
        let list: Vec<(usize, String)> = asked
            .iter()
            .map(|(number, tag)| (*number, known.tag(*number, *tag).replace('"', "")))
            .collect();
        match &known.state {
            State::Open => {}
            State::Completed(before, answer) if *before == list => return Ok(answer.clone()),
            State::Completed(..) | State::Gone => return Err(no_such_upload()),
        }
        let needs_checksums = known.kind.is_some_and(|kind| kind.is_composite);
        let mut parts: Vec<&[u8]> = Vec::new();
        for (number, tag) in asked {
            let part = known.parts.get(number);
            let named = part.filter(|_| matches!(tag, Tag::Current | Tag::Bare));
            parts.push(named.ok_or_else(|| Expected::error(400, "InvalidPart"))?);
            if needs_checksums && !names_checksums {
                return Err(Expected::error(400, "InvalidRequest"));
            }
        }
        let all_but_last = &parts[..parts.len() - 1];
        if all_but_last.iter().any(|part| part.len() < PART_BYTES_MIN) {
            return Err(Expected::error(400, "EntityTooSmall"));
        }
        if size == Some(false) {
            return Err(Expected::error(400, "InvalidRequest"));
        }
        self.require(at, condition)?;
        let object = Object {
            body: parts.concat().into(),
            etag: digest::etag_of_parts(&parts),
            described: known.described.clone(),
            labels: known.labels.clone(),
            kind: known.kind.unwrap_or(Kind::DEFAULT),
            parts: parts.iter().map(|part| part.len()).collect(),
        };
        let mut root = Element::new("CompleteMultipartUploadResult");
        root.leaf("Location", "(location)");
        root.leaf("Bucket", self.bucket_name(at.bucket));
        root.leaf("Key", listing::text(at.key(), false));
        root.leaf("ETag", format!("\"{}\"", object.etag));
        root.leaf(&object.kind.algorithm.element(), object.checksum());
        root.leaf("ChecksumType", object.kind.name());
        let answer = Expected::document(root);
        self.store(at, object)?;
        self.open(upload)?.state = State::Completed(list, answer.clone());
        Ok(answer)
    }

    /// All pages of an upload's parts.
    fn part_pages(&self, upload: &Upload, shown: ShownParts, is_encoded: bool) -> Vec<Expected> {
        let max = shown.max.unwrap_or(PAGE_MAX);
        let mut marker = shown.after.unwrap_or(0);
        let mut pages = Vec::new();
        loop {
            let mut behind = upload.parts.range(marker + 1..);
            let page: Vec<_> = behind.by_ref().take(max).collect();
            let last = page.last().map_or(0, |(number, _)| **number);
            let is_truncated = max > 0 && behind.next().is_some();
            let mut root = Element::new("ListPartsResult");
            root.leaf("Bucket", self.bucket_name(upload.at.bucket));
            root.leaf("Key", listing::text(upload.at.key(), is_encoded));
            root.leaf("UploadId", upload.id.as_str());
            root.children.push(listing::account("Initiator"));
            root.children.push(listing::account("Owner"));
            root.leaf("StorageClass", upload.labels.class());
            root.leaf("PartNumberMarker", marker.to_string());
            root.leaf("NextPartNumberMarker", last.to_string());
            root.leaf("MaxParts", max.to_string());
            root.leaf("IsTruncated", is_truncated.to_string());
            if is_encoded {
                root.leaf("EncodingType", "url");
            }
            upload.tell_kind(&mut root);
            for (number, body) in page {
                root.children.push(part_row(*number, body, upload));
            }
            pages.push(Expected {
                next: is_truncated.then(|| vec![("part-number-marker", last.to_string())]),
                ..Expected::document(root)
            });
            if !is_truncated {
                return pages;
            }
            marker = last;
        }
    }

    /// All pages of the open uploads, by key and then by id.
    pub(super) fn upload_pages(&self, bucket: usize, shown: &Shown) -> Vec<Expected> {
        let open = self.uploads.values();
        let mut open: Vec<&Upload> = open
            .filter(|it| it.is_open() && it.at.bucket == bucket)
            .collect();
        open.sort_by(|a, b| a.id.cmp(&b.id));
        let keys: BTreeSet<String> = open.iter().map(|it| it.at.key().to_owned()).collect();
        let marker = shown.after.unwrap_or("");
        let mut rows: Vec<(Entry, Option<&Upload>)> = Vec::new();
        for entry in listing::entries(keys.iter(), shown, marker, true) {
            match &entry {
                Entry::Prefix(_) => rows.push((entry, None)),
                Entry::Key(key) => {
                    let of_key = open.iter().filter(|it| it.at.key() == *key);
                    rows.extend(of_key.map(|it| (entry.clone(), Some(*it))));
                }
            }
        }
        let max = shown.max.unwrap_or(PAGE_MAX).min(PAGE_MAX);
        let mut pages = Vec::new();
        let (mut key_marker, mut id_marker) = (marker.to_owned(), String::new());
        loop {
            let page: Vec<_> = rows.drain(..max.min(rows.len())).collect();
            let last = page.last().filter(|_| !rows.is_empty());
            let mut root = Element::new("ListMultipartUploadsResult");
            root.leaf("Bucket", self.bucket_name(bucket));
            root.leaf("KeyMarker", key_marker.as_str());
            root.leaf("UploadIdMarker", id_marker.as_str());
            for (name, text) in [("Prefix", shown.prefix), ("Delimiter", shown.delimiter)] {
                if let Some(text) = text {
                    root.leaf(name, text);
                }
            }
            root.leaf("MaxUploads", max.to_string());
            root.leaf("IsTruncated", last.is_some().to_string());
            if shown.is_encoded {
                root.leaf("EncodingType", "url");
            }
            for (entry, upload) in &page {
                root.children.push(match upload {
                    None => listing::common_prefix(entry.name()),
                    Some(upload) => upload_row(entry.name(), upload),
                });
            }
            // The last page names its last upload.
            let named = last.or(page.iter().rfind(|(_, upload)| upload.is_some()));
            let named_upload = named.and_then(|(_, upload)| *upload);
            root.leaf("NextKeyMarker", named.map_or("", |(entry, _)| entry.name()));
            root.leaf(
                "NextUploadIdMarker",
                named_upload.map_or("", |upload| upload.id.as_str()),
            );
            let next = last.map(|(entry, upload)| {
                let mut next = vec![("key-marker", entry.name().to_owned())];
                if let Some(upload) = upload {
                    next.push(("upload-id-marker", upload.id.clone()));
                }
                next
            });
            pages.push(Expected {
                next: next.clone(),
                ..Expected::document(root)
            });
            let Some(next) = next else {
                return pages;
            };
            let mut next = next.into_iter().map(|it| it.1);
            key_marker = next.next().unwrap_or_default();
            id_marker = next.next().unwrap_or_default();
        }
    }
}

fn part_row(number: usize, body: &[u8], upload: &Upload) -> Element {
    let mut part = Element::new("Part");
    part.leaf("PartNumber", number.to_string());
    part.leaf("LastModified", "(time)");
    part.leaf("ETag", format!("\"{}\"", digest::etag(body)));
    part.leaf("Size", body.len().to_string());
    upload.tell_checksum(body, &mut part);
    part
}

fn upload_row(key: &str, upload: &Upload) -> Element {
    let mut row = Element::new("Upload");
    row.leaf("Key", key);
    row.leaf("UploadId", upload.id.as_str());
    row.children.push(listing::account("Initiator"));
    row.children.push(listing::account("Owner"));
    row.leaf("StorageClass", upload.labels.class());
    row.leaf("Initiated", "(time)");
    upload.tell_kind(&mut row);
    row
}
