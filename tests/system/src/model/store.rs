//! The model: buckets with objects and uploads, and what S3 answers to one operation after the other.

use super::condition::{ReadCondition, Tag, Verdict, WriteCondition};
use super::digest::{self, Algorithm, Kind, Promise};
use super::expected::{Body, Expected, Refusal};
use super::labels::{Labels, Tags};
use super::listing;
use super::object::{Object, attributes};
use super::operation::{At, BUCKETS, Content, Described, Operation, Read, Version};
use super::range::Extent;
use super::upload::Upload;
use crate::clients::document::Element;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::{BTreeMap, BTreeSet};

/// A bucket, by the texts of its keys.
pub type Bucket = BTreeMap<String, Object>;

/// All there is.
#[derive(Clone, Debug)]
pub struct Store {
    /// What the names of all its buckets begin with.
    pub name: String,
    /// Those that are there.
    pub buckets: BTreeMap<usize, Bucket>,
    /// The tags of those that have any.
    pub bucket_tags: BTreeMap<usize, Tags>,
    /// All uploads that were ever begun.
    pub uploads: BTreeMap<usize, Upload>,
    /// Buckets that were removed.
    gone: BTreeSet<usize>,
}

/// A bucket as policies name it.
fn arn(bucket: &str) -> String {
    format!("arn:aws:s3:::{bucket}")
}

impl Store {
    /// Nothing yet.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            buckets: BTreeMap::new(),
            bucket_tags: BTreeMap::new(),
            uploads: BTreeMap::new(),
            gone: BTreeSet::new(),
        }
    }

    /// A bucket's name.
    #[must_use]
    pub fn bucket_name(&self, bucket: usize) -> String {
        format!("{}-{bucket}", self.name)
    }

    /// The object that is at a place.
    #[must_use]
    pub fn object(&self, at: At) -> Option<&Object> {
        self.buckets.get(&at.bucket)?.get(at.key())
    }

    /// Carries an operation out, and says what is answered: one answer, or one for each page.
    pub fn apply(&mut self, operation: &Operation) -> Vec<Expected> {
        if let Operation::Twice(once) = operation {
            let first = self.apply(once);
            return [first.clone(), first].concat();
        }
        let answers = self.judge(operation).and_then(|()| self.answer(operation));
        let answers = answers.unwrap_or_else(|refusal| vec![refusal]);
        match operation.is_head() {
            true => answers.into_iter().map(Expected::without_body).collect(),
            false => answers,
        }
    }

    /// Refuses what names no bucket, and what is wrong by itself.
    fn judge(&self, operation: &Operation) -> Result<(), Expected> {
        let bucket = self.bucket_of(operation);
        if let Some(bucket) = bucket.filter(|it| !self.buckets.contains_key(it)) {
            // A gateway may not have heard yet that the bucket is gone: it does as soon as it asks for what is in there,
            // and until then finds what else is wrong.
            let other = operation.fault();
            let other = other.or_else(|| self.fault_of_source(operation));
            return Err(Expected {
                or: other.filter(|_| self.gone.contains(&bucket)),
                ..no_such_bucket()
            });
        }
        match operation.fault() {
            Some((status, code)) => Err(Expected::error(status, code)),
            None => Ok(()),
        }
    }

    /// The bucket that must be there.
    fn bucket_of(&self, operation: &Operation) -> Option<usize> {
        match operation {
            Operation::Twice(once) => self.bucket_of(once),
            Operation::CreateBucket { .. } | Operation::ListBuckets { .. } => None,
            Operation::HeadBucket { bucket }
            | Operation::DeleteBucket { bucket }
            | Operation::DeleteMany { bucket, .. }
            | Operation::List { bucket, .. }
            | Operation::GetBucketTags { bucket }
            | Operation::SetBucketTags { bucket, .. }
            | Operation::ListUploads { bucket, .. } => Some(*bucket),
            Operation::Put { at, .. }
            | Operation::Get { at, .. }
            | Operation::GetTags { at, .. }
            | Operation::SetTags { at, .. }
            | Operation::Attributes { at, .. }
            | Operation::Delete { at, .. }
            | Operation::CreateUpload { at, .. }
            | Operation::Copy { to: at, .. } => Some(at.bucket),
            Operation::UploadPart { upload, .. }
            | Operation::CopyPart { upload, .. }
            | Operation::Complete { upload, .. }
            | Operation::Abort { upload }
            | Operation::ListParts { upload, .. } => Some(self.place_of(*upload).bucket),
        }
    }

    /// What is wrong with the source of a copy.
    fn fault_of_source(&self, operation: &Operation) -> Option<Refusal> {
        match operation {
            Operation::Twice(once) => self.fault_of_source(once),
            Operation::Copy { from, source, .. } => {
                let refusal = self.source(*from, *source).err()?;
                match refusal.body {
                    Body::Error(code) => Some((refusal.status, code)),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// `Err`: a refusal, and nothing has changed.
    fn answer(&mut self, operation: &Operation) -> Result<Vec<Expected>, Expected> {
        let answer = match operation {
            Operation::CreateBucket { bucket } => {
                self.buckets.entry(*bucket).or_default();
                let name = self.bucket_name(*bucket);
                let made = Expected::empty(200).with("location", format!("/{name}"));
                Ok(made.with("x-amz-bucket-arn", arn(&name)))
            }
            Operation::HeadBucket { bucket } => Ok(Expected::empty(200)
                .with("content-type", "application/xml")
                .with("x-amz-access-point-alias", "false")
                .with("x-amz-bucket-arn", arn(&self.bucket_name(*bucket)))
                .with("x-amz-bucket-region", "us-east-1")),
            Operation::DeleteBucket { bucket } => self.delete_bucket(*bucket),
            Operation::ListBuckets { max } => return Ok(self.bucket_pages(*max)),
            Operation::List {
                bucket,
                listing,
                shown,
            } => {
                let name = self.bucket_name(*bucket);
                let objects = self.bucket(*bucket)?;
                return Ok(listing::pages(&name, objects, *listing, shown));
            }
            Operation::Put {
                at,
                body,
                described,
                labels,
                promise,
                condition,
            } => self.put(*at, *body, (described, labels), *promise, *condition),
            Operation::GetTags { .. }
            | Operation::SetTags { .. }
            | Operation::GetBucketTags { .. }
            | Operation::SetBucketTags { .. } => self.answer_of_tags(operation),
            Operation::Get { at, read } => self.get(*at, read),
            Operation::Attributes { at, version, parts } => {
                Ok(attributes(self.found(*at)?, *parts).with_version(*version))
            }
            Operation::Delete {
                at,
                version,
                condition,
            } => {
                if *version != Version::Unknown {
                    self.require(*at, *condition)?;
                    self.remove(*at);
                }
                Ok(Expected::empty(204).with_version(*version))
            }
            Operation::DeleteMany {
                bucket,
                keys,
                version,
                is_quiet,
            } => Ok(self.delete_many(*bucket, keys, *version, *is_quiet)),
            Operation::Copy {
                from,
                to,
                directive,
                class,
                tags,
                algorithm,
                source,
                condition,
            } => {
                let found = self.source(*from, *source)?;
                let copy = found.copied(directive, *class, tags.as_ref(), *algorithm);
                self.copy(*to, copy, *condition)
            }
            _ => return self.answer_of_upload(operation),
        };
        answer.map(|answer| vec![answer])
    }

    pub(super) fn bucket(&mut self, bucket: usize) -> Result<&mut Bucket, Expected> {
        self.buckets.get_mut(&bucket).ok_or_else(no_such_bucket)
    }

    pub(super) fn found(&self, at: At) -> Result<&Object, Expected> {
        let bucket = self.buckets.get(&at.bucket).ok_or_else(no_such_bucket)?;
        let object = bucket.get(at.key());
        object.ok_or_else(|| Expected::error(404, "NoSuchKey"))
    }

    fn source(&self, from: At, condition: ReadCondition) -> Result<&Object, Expected> {
        let found = self.found(from)?;
        match condition.judge() {
            Verdict::Proceed => Ok(found),
            Verdict::Failed | Verdict::NotModified => {
                Err(Expected::error(412, "PreconditionFailed"))
            }
        }
    }

    /// Whether a write may go on.
    pub(super) fn require(&self, at: At, condition: WriteCondition) -> Result<(), Expected> {
        match condition.refusal(self.object(at).is_some()) {
            Some((status, code)) => Err(Expected::error(status, code)),
            None => Ok(()),
        }
    }

    pub(super) fn store(&mut self, at: At, object: Object) -> Result<(), Expected> {
        self.bucket(at.bucket)?.insert(at.key().to_owned(), object);
        Ok(())
    }

    fn remove(&mut self, at: At) {
        if let Some(bucket) = self.buckets.get_mut(&at.bucket) {
            bucket.remove(at.key());
        }
    }

    fn delete_bucket(&mut self, bucket: usize) -> Result<Expected, Expected> {
        if !self.bucket(bucket)?.is_empty() {
            return Err(Expected::error(409, "BucketNotEmpty"));
        }
        self.buckets.remove(&bucket);
        self.bucket_tags.remove(&bucket);
        self.gone.insert(bucket);
        // Another bucket of the same name knows nothing of them.
        for upload in self.uploads.values_mut() {
            if upload.at.bucket == bucket {
                upload.forget();
            }
        }
        Ok(Expected::empty(204))
    }

    fn bucket_pages(&self, max: Option<usize>) -> Vec<Expected> {
        let there: Vec<usize> = self.buckets.keys().copied().collect();
        // An answer without a bucket is a page too.
        let mut pages: Vec<&[usize]> = there.chunks(max.unwrap_or(BUCKETS)).collect();
        if pages.is_empty() {
            pages.push(&[]);
        }
        let last = pages.len() - 1;
        let pages = pages.iter().enumerate();
        let answers = pages.map(|(at, page)| {
            let mut root = Element::new("ListAllMyBucketsResult");
            root.children.push(listing::account("Owner"));
            let mut buckets = Element::new("Buckets");
            for bucket in *page {
                let mut row = Element::new("Bucket");
                let name = self.bucket_name(*bucket);
                row.leaf("BucketArn", arn(&name));
                row.leaf("Name", name);
                row.leaf("CreationDate", "(time)");
                row.leaf("BucketRegion", "us-east-1");
                buckets.children.push(row);
            }
            root.children.push(buckets);
            root.leaf("Prefix", self.name.as_str());
            if at < last {
                root.leaf("ContinuationToken", "(token)");
            }
            Expected {
                next: (at < last).then(Vec::new),
                ..Expected::document(root)
            }
        });
        answers.collect()
    }

    fn put(
        &mut self,
        at: At,
        body: Content,
        (described, labels): (&Described, &Labels),
        promise: Promise,
        condition: WriteCondition,
    ) -> Result<Expected, Expected> {
        self.require(at, condition)?;
        let algorithm = promise.algorithm().unwrap_or(Algorithm::Crc64);
        let object = Object {
            body: body.bytes(),
            etag: digest::etag(&body.bytes()),
            described: described.clone(),
            labels: labels.clone(),
            kind: Kind::whole(algorithm),
            parts: Vec::new(),
        };
        let answer = Expected::empty(200).with("etag", format!("\"{}\"", object.etag));
        let answer = answer
            .with(&algorithm.header(), object.checksum())
            .with("x-amz-checksum-type", object.kind.name());
        self.store(at, object)?;
        Ok(answer)
    }

    fn get(&self, at: At, read: &Read) -> Result<Expected, Expected> {
        let object = self.found(at)?;
        let etag = format!("\"{}\"", object.etag);
        match read.condition.judge() {
            Verdict::Proceed => {}
            Verdict::Failed => return Err(Expected::error(412, "PreconditionFailed")),
            Verdict::NotModified => {
                let mut answer = Expected::empty(304).with("etag", etag).with_time();
                for (name, value) in object.described.iter().chain(&read.overrides) {
                    if ["cache-control", "expires"].contains(name) {
                        answer = answer.with(name, *value);
                    }
                }
                return Ok(answer);
            }
        }
        let size = object.body.len();
        let range = read
            .range
            .filter(|_| read.if_range.is_none_or(|it| it.is_match()));
        let extent = match (read.part, range) {
            (Some(part), _) => object.part(part),
            (None, Some(range)) => range.of(size),
            (None, None) => Extent::Whole,
        };
        let (status, span) = match extent {
            Extent::Whole => (200, 0..size),
            Extent::Part(span) => (if span.is_empty() { 200 } else { 206 }, span),
            Extent::Outside if read.part.is_some() => {
                return Err(Expected::error(416, "InvalidPartNumber"));
            }
            Extent::Outside => return Err(Expected::error(416, "InvalidRange")),
        };
        let mut answer = Expected::empty(status)
            .with("etag", etag)
            .with_time()
            .with_version(read.version)
            .with("accept-ranges", "bytes")
            .with("content-type", "binary/octet-stream")
            .with("content-length", span.len().to_string());
        answer = object.labels.told(answer);
        for (name, value) in object.described.iter().chain(&read.overrides) {
            answer = if name.starts_with("x-amz-meta-") && !value.is_ascii() {
                answer.with(name, format!("=?UTF-8?B?{}?=", STANDARD.encode(value)))
            } else {
                answer.with(name, *value)
            };
        }
        if status == 206 {
            let range = format!("bytes {}-{}/{size}", span.start, span.end - 1);
            answer = answer.with("content-range", range);
        }
        let is_part = read.part.is_some() && !object.parts.is_empty();
        if is_part {
            answer = answer.with("x-amz-mp-parts-count", object.parts.len().to_string());
        }
        let body = object.body.slice(span);
        // A checksum is that of the bytes that are answered, or none.
        if read.shows_checksum && (is_part || body.len() == size) {
            let algorithm = object.kind.algorithm;
            let checksum = match is_part {
                true => algorithm.of(&body),
                false => object.checksum(),
            };
            answer = answer
                .with(&algorithm.header(), checksum)
                .with("x-amz-checksum-type", object.kind.name());
        }
        answer.body = match body.is_empty() {
            true => Body::None,
            false => Body::Bytes(body),
        };
        Ok(answer)
    }

    fn delete_many(
        &mut self,
        bucket: usize,
        keys: &[(usize, Option<Tag>)],
        version: Version,
        is_quiet: bool,
    ) -> Expected {
        let mut root = Element::new("DeleteResult");
        for (key, tag) in keys {
            let at = At { bucket, key: *key };
            let condition = tag.map_or(WriteCondition::None, WriteCondition::Match);
            let refusal = condition.refusal(self.object(at).is_some());
            let mut row = Element::new(if refusal.is_some() {
                "Error"
            } else {
                "Deleted"
            });
            // Which of the keys is still there is certain, whatever it is called.
            row.leaf(
                "Key",
                match refusal {
                    Some(_) => at.key().to_owned(),
                    None => listing::text(at.key(), false),
                },
            );
            if let Some(id) = version.id() {
                row.leaf("VersionId", id);
            }
            match refusal {
                Some((_, code)) => {
                    row.leaf("Code", code);
                    row.leaf("Message", "(message)");
                }
                None => self.remove(at),
            }
            if refusal.is_some() || !is_quiet {
                root.children.push(row);
            }
        }
        Expected::document(root)
    }

    fn copy(
        &mut self,
        to: At,
        copy: Object,
        condition: WriteCondition,
    ) -> Result<Expected, Expected> {
        self.require(to, condition)?;
        let mut root = Element::new("CopyObjectResult");
        root.leaf("LastModified", "(time)");
        root.leaf("ETag", format!("\"{}\"", copy.etag));
        root.leaf(&copy.kind.algorithm.element(), copy.checksum());
        root.leaf("ChecksumType", copy.kind.name());
        self.store(to, copy)?;
        Ok(Expected::document(root))
    }
}

fn no_such_bucket() -> Expected {
    Expected::error(404, "NoSuchBucket")
}
