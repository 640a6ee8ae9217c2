//! An operation as the request that asks for it.

use super::condition::{ReadCondition, Tag, Validator, WriteCondition};
use super::digest::{self, Promise};
use super::labels::{self, Labels};
use super::operation::{
    At, Described, Directive, Listing, Operation, Read, Shown, ShownParts, Version,
};
use super::store::Store;
use crate::clients::document::Element;
use bytes::Bytes;
use http::Method;
use std::fmt::Write as _;
use std::time::SystemTime;

/// A request, in plain text.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The method.
    pub method: Method,
    /// `/`, `/bucket` or `/bucket/key`.
    pub path: String,
    /// Parameters.
    pub query: Vec<(String, String)>,
    /// Headers.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
}

impl Asked {
    /// As a person reads it.
    #[must_use]
    pub fn told(&self) -> String {
        let query: Vec<String> = self.query.iter().map(|(n, v)| format!("{n}={v}")).collect();
        format!(
            "{} {:?} {query:?} {:?} with {} bytes",
            self.method,
            self.path,
            self.headers,
            self.body.len()
        )
    }

    /// A request for a path, and nothing else.
    #[must_use]
    pub fn new(method: Method, path: String) -> Self {
        Self {
            method,
            path,
            query: Vec::new(),
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }

    fn param(mut self, name: &str, value: impl ToString) -> Self {
        self.query.push((name.to_owned(), value.to_string()));
        self
    }

    /// With one more header.
    #[must_use]
    pub fn header(mut self, name: &str, value: impl ToString) -> Self {
        self.headers.push((name.to_owned(), value.to_string()));
        self
    }

    fn version(self, version: Version) -> Self {
        match version.id() {
            Some(id) => self.param("versionId", id),
            None => self,
        }
    }

    fn parts(mut self, shown: ShownParts) -> Self {
        for (name, value) in [
            ("max-parts", shown.max),
            ("part-number-marker", shown.after),
        ] {
            if let Some(value) = value {
                self = self.param(name, value);
            }
        }
        self
    }

    fn headers(mut self, more: Vec<(String, String)>) -> Self {
        self.headers.extend(more);
        self
    }

    fn described(mut self, described: &Described) -> Self {
        let more = described.iter();
        self.headers
            .extend(more.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        self
    }

    fn promise(self, promise: Promise, body: &[u8]) -> Self {
        let said = |is_right: bool| if is_right { body } else { b"something else" };
        match promise {
            Promise::None => self,
            Promise::Md5(is_right) => {
                self.header("content-md5", digest::md5_base64(said(is_right)))
            }
            Promise::Checksum(algorithm, is_right) => {
                self.header(&algorithm.header(), algorithm.of(said(is_right)))
            }
        }
    }

    fn document(self, document: String) -> Self {
        let body = Bytes::from(document);
        Self {
            body: body.clone(),
            ..self.header("content-md5", digest::md5_base64(&body))
        }
    }

    fn shown(mut self, shown: &Shown, max: &str, after: &str) -> Self {
        for (name, value) in [
            ("prefix", shown.prefix),
            ("delimiter", shown.delimiter),
            (after, shown.after),
            ("encoding-type", shown.is_encoded.then_some("url")),
        ] {
            if let Some(value) = value {
                self = self.param(name, value);
            }
        }
        match shown.max {
            Some(number) => self.param(max, number),
            None => self,
        }
    }
}

/// An id that is formed like a server's, and is none.
const NO_UPLOAD: &str = "00000000000000000000000000000000";

/// The object whose time an operation's conditions name.
#[must_use]
pub fn dated(operation: &Operation) -> Option<At> {
    match operation {
        Operation::Twice(once) => dated(once),
        Operation::Get { at, read } => {
            let is_dated =
                read.condition.has_date() || matches!(read.if_range, Some(Validator::Date(_)));
            is_dated.then_some(*at)
        }
        Operation::Copy { from, source, .. } if source.has_date() => Some(*from),
        _ => None,
    }
}

impl Store {
    fn path(&self, at: At) -> String {
        format!("/{}/{}", self.bucket_name(at.bucket), at.key())
    }

    fn etag(&self, at: At) -> Option<&str> {
        self.object(at).map(|it| it.etag.as_str())
    }

    fn write(&self, at: At, condition: WriteCondition) -> Vec<(String, String)> {
        condition.headers(self.etag(at))
    }

    fn read(
        &self,
        at: At,
        condition: &ReadCondition,
        before: &str,
        modified: SystemTime,
    ) -> Vec<(String, String)> {
        condition.headers(before, self.etag(at), modified)
    }

    fn copy_source(&self, from: At) -> String {
        ringfort_bench::encode::path(&self.path(from))
    }

    fn upload(&self, method: Method, upload: usize) -> Asked {
        let known = self.uploads.get(&upload).map(|it| it.id.as_str());
        let id = known.filter(|it| !it.is_empty()).unwrap_or(NO_UPLOAD);
        Asked::new(method, self.path(self.place_of(upload))).param("uploadId", id)
    }

    /// The request for an operation, before it is applied. `modified`: of the object that [`dated`] names.
    #[must_use]
    pub fn request(&self, operation: &Operation, modified: SystemTime) -> Asked {
        let bucket =
            |method, number: &usize| Asked::new(method, format!("/{}", self.bucket_name(*number)));
        let object = |method, at: &At| Asked::new(method, self.path(*at));
        match operation {
            Operation::Twice(once) => self.request(once, modified),
            Operation::CreateBucket { bucket: number } => bucket(Method::PUT, number),
            Operation::HeadBucket { bucket: number } => bucket(Method::HEAD, number),
            Operation::DeleteBucket { bucket: number } => bucket(Method::DELETE, number),
            Operation::ListBuckets { max } => {
                let asked = Asked::new(Method::GET, "/".to_owned()).param("prefix", &self.name);
                match max {
                    Some(max) => asked.param("max-buckets", max),
                    None => asked,
                }
            }
            Operation::Put {
                at,
                body,
                described,
                labels,
                promise,
                condition,
            } => {
                let body = body.bytes();
                let asked = object(Method::PUT, at).described(described);
                let asked = asked.headers(labels.headers());
                Asked {
                    body: body.clone(),
                    ..asked
                        .headers(self.write(*at, *condition))
                        .promise(*promise, &body)
                }
            }
            Operation::GetTags { at, version } => object(Method::GET, at)
                .param("tagging", "")
                .version(*version),
            Operation::SetTags { at, version, tags } => {
                let asked = |method| object(method, at).param("tagging", "").version(*version);
                match tags {
                    Some(tags) => asked(Method::PUT).document(written(&labels::tagging(tags))),
                    None => asked(Method::DELETE),
                }
            }
            Operation::GetBucketTags { bucket: number } => {
                bucket(Method::GET, number).param("tagging", "")
            }
            Operation::SetBucketTags {
                bucket: number,
                tags,
            } => {
                let asked = |method| bucket(method, number).param("tagging", "");
                match tags {
                    Some(tags) => asked(Method::PUT).document(written(&labels::tagging(tags))),
                    None => asked(Method::DELETE),
                }
            }
            Operation::Get { at, read } => self.get_request(*at, read, modified),
            Operation::Attributes { at, version, parts } => {
                let wanted = "ETag,Checksum,ObjectParts,StorageClass,ObjectSize";
                let asked = object(Method::GET, at).param("attributes", "");
                let mut asked = asked
                    .version(*version)
                    .header("x-amz-object-attributes", wanted);
                for (name, value) in [
                    ("x-amz-max-parts", parts.max),
                    ("x-amz-part-number-marker", parts.after),
                ] {
                    if let Some(value) = value {
                        asked = asked.header(name, value);
                    }
                }
                asked
            }
            Operation::Delete {
                at,
                version,
                condition,
            } => object(Method::DELETE, at)
                .version(*version)
                .headers(self.write(*at, *condition)),
            Operation::DeleteMany {
                bucket: number,
                keys,
                version,
                is_quiet,
            } => {
                let asked = bucket(Method::POST, number).param("delete", "");
                asked.document(self.delete_document(*number, keys, *version, *is_quiet))
            }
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
                let mut asked = object(Method::PUT, to)
                    .header("x-amz-copy-source", self.copy_source(*from))
                    .headers(self.read(*from, source, "x-amz-copy-source-", modified))
                    .headers(self.write(*to, *condition));
                if let Some(algorithm) = algorithm {
                    asked = asked.header("x-amz-checksum-algorithm", algorithm.name());
                }
                if let Some(tags) = tags {
                    asked = asked.header("x-amz-tagging-directive", "REPLACE");
                    let tags = tags.clone();
                    asked = asked.headers(Labels { class: None, tags }.headers());
                }
                if let Some(class) = class {
                    asked = asked.header("x-amz-storage-class", class);
                }
                match directive {
                    Directive::Implied => asked,
                    Directive::Copy(described) => asked
                        .header("x-amz-metadata-directive", "COPY")
                        .described(described),
                    Directive::Replace(described) => asked
                        .header("x-amz-metadata-directive", "REPLACE")
                        .described(described),
                }
            }
            Operation::List {
                bucket: number,
                listing,
                shown,
            } => {
                let asked = bucket(Method::GET, number);
                match listing {
                    Listing::Objects => asked.shown(shown, "max-keys", "marker"),
                    Listing::ObjectsV2 { shows_owner } => asked
                        .param("list-type", 2)
                        .param("fetch-owner", shows_owner)
                        .shown(shown, "max-keys", "start-after"),
                    Listing::Versions => {
                        asked
                            .param("versions", "")
                            .shown(shown, "max-keys", "key-marker")
                    }
                }
            }
            Operation::CreateUpload {
                at,
                described,
                labels,
                kind,
                ..
            } => {
                let asked = object(Method::POST, at).param("uploads", "");
                let asked = asked.described(described).headers(labels.headers());
                let Some(kind) = kind else {
                    return asked;
                };
                let asked = asked.header("x-amz-checksum-algorithm", kind.algorithm.name());
                match kind.is_implied() {
                    true => asked,
                    false => asked.header("x-amz-checksum-type", kind.name()),
                }
            }
            Operation::UploadPart {
                upload,
                number,
                body,
                promise,
            } => {
                let body = body.bytes();
                let asked = self.upload(Method::PUT, *upload);
                Asked {
                    body: body.clone(),
                    ..asked.param("partNumber", number).promise(*promise, &body)
                }
            }
            Operation::CopyPart {
                upload,
                number,
                from,
                range,
            } => {
                let asked = self
                    .upload(Method::PUT, *upload)
                    .param("partNumber", number);
                let asked = asked.header("x-amz-copy-source", self.copy_source(*from));
                match range {
                    None => asked,
                    Some((first, last)) => {
                        asked.header("x-amz-copy-source-range", format!("bytes={first}-{last}"))
                    }
                }
            }
            Operation::Complete {
                upload,
                parts,
                names_checksums,
                size,
                condition,
            } => {
                let at = self.place_of(*upload);
                let mut asked = self.upload(Method::POST, *upload);
                if let Some(is_right) = size {
                    let numbers = parts.iter().map(|it| it.0);
                    let known = self.uploads.get(upload);
                    let size = known.map_or(0, |it| it.size(numbers)) + usize::from(!is_right);
                    asked = asked.header("x-amz-mp-object-size", size);
                }
                let document = self.complete_document(*upload, parts, *names_checksums);
                asked.headers(self.write(at, *condition)).document(document)
            }
            Operation::Abort { upload } => self.upload(Method::DELETE, *upload),
            Operation::ListParts {
                upload,
                parts,
                is_encoded,
            } => {
                let asked = self.upload(Method::GET, *upload).parts(*parts);
                match is_encoded {
                    true => asked.param("encoding-type", "url"),
                    false => asked,
                }
            }
            Operation::ListUploads {
                bucket: number,
                shown,
            } => {
                let asked = bucket(Method::GET, number).param("uploads", "");
                asked.shown(shown, "max-uploads", "key-marker")
            }
        }
    }

    fn get_request(&self, at: At, read: &Read, modified: SystemTime) -> Asked {
        let method = if read.is_head {
            Method::HEAD
        } else {
            Method::GET
        };
        let mut asked = Asked::new(method, self.path(at))
            .version(read.version)
            .headers(self.read(at, &read.condition, "", modified));
        if let Some(range) = read.range {
            asked = asked.header("range", range.text());
        }
        if let Some(validator) = read.if_range {
            asked = asked.header("if-range", validator.text(self.etag(at), modified));
        }
        if let Some(part) = read.part {
            asked = asked.param("partNumber", part);
        }
        for (name, value) in &read.overrides {
            asked = asked.param(&format!("response-{name}"), value);
        }
        match read.shows_checksum {
            true => asked.header("x-amz-checksum-mode", "ENABLED"),
            false => asked,
        }
    }

    fn delete_document(
        &self,
        bucket: usize,
        keys: &[(usize, Option<Tag>)],
        version: Version,
        is_quiet: bool,
    ) -> String {
        let mut document = format!("<Delete><Quiet>{is_quiet}</Quiet>");
        for (key, tag) in keys {
            let at = At { bucket, key: *key };
            let key = escaped(at.key());
            // Writing to a string cannot fail.
            let _ = write!(document, "<Object><Key>{key}</Key>");
            if let Some(tag) = tag {
                let tag = escaped(&tag.text(self.etag(at)));
                let _ = write!(document, "<ETag>{tag}</ETag>");
            }
            if let Some(id) = version.id() {
                let _ = write!(document, "<VersionId>{id}</VersionId>");
            }
            document.push_str("</Object>");
        }
        document + "</Delete>"
    }

    fn complete_document(
        &self,
        upload: usize,
        parts: &[(usize, Tag)],
        names_checksums: bool,
    ) -> String {
        let known = self.uploads.get(&upload);
        let mut document = "<CompleteMultipartUpload>".to_owned();
        for (number, tag) in parts {
            let tag = known.map_or_else(|| tag.text(None), |it| it.tag(*number, *tag));
            let tag = escaped(&tag);
            let _ = write!(
                document,
                "<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag>"
            );
            let checksum = known.filter(|_| names_checksums);
            if let Some((name, value)) = checksum.and_then(|it| it.checksum(*number)) {
                let _ = write!(document, "<{name}>{value}</{name}>");
            }
            document.push_str("</Part>");
        }
        document + "</CompleteMultipartUpload>"
    }
}

/// A document as a client writes it.
fn written(element: &Element) -> String {
    let children: String = element.children.iter().map(written).collect();
    let (name, text) = (&element.name, escaped(&element.text));
    format!("<{name}>{text}{children}</{name}>")
}

/// A text in a document, control characters too, as SDKs write them.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '&' | '<' | '>' | '"' | '\0'..=' ' => drop(write!(escaped, "&#{};", u32::from(c))),
            c => escaped.push(c),
        }
    }
    escaped
}
