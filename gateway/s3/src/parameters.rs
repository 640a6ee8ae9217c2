//! Parses, once per request, the headers and parameters that permissions and policies depend on. Authorization, the operation and
//! the audit log all read the result.
//!
//! A field is set only if the operation uses it, so a stray header or parameter cannot influence a decision. A single-valued
//! header is refused if it is sent twice with different values.

use super::access_list::{CANNED, RequestedAcl, takes_list};
use super::condition::WriteCondition;
use super::control::tag_keys;
use super::copy_source::CopySource;
use super::encryption::EncryptionRequest;
use super::error::S3Error;
use super::headers::{MetadataDirective, REDIRECT, redirect_location};
use super::object_lock::{self, BUCKET_LOCK, BYPASS, is_on};
use super::operation::Operation;
use super::ownership::{OBJECT_OWNERSHIP, ObjectOwnership};
use super::paging::ListSelection;
use super::route::RoutedRequest;
use super::storage_class::{self, STANDARD, STORAGE_CLASS};
use super::tags::{self, TAGGING, TaggedResource};
use super::xml::object_lock::{read_legal_hold, read_retention};
use super::xml::read_create_bucket::read_create_bucket;
use super::xml::tagging::{read_resource_tags, read_tagging};
use http::HeaderMap;
use ringfort_ring::register::lock::Lock;
use ringfort_types::labels::Tags;

/// Headers that must not be repeated with different values, because their parsers read only the first.
const SINGLE_VALUED: [&str; 11] = [
    BUCKET_LOCK,
    BYPASS,
    CANNED,
    OBJECT_OWNERSHIP,
    REDIRECT,
    STORAGE_CLASS,
    TAGGING,
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-tagging-directive",
];

/// What a request asks for, besides its operation, bucket, key and version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters {
    /// The ACL in the headers.
    pub acl: Option<RequestedAcl>,
    /// The storage class that the request names, which may be `STANDARD`.
    pub storage_class: Option<&'static str>,
    /// The tags that the request gives an object.
    pub tags: Tags,
    /// The retention and the legal hold that the request gives an object.
    pub lock: Lock,
    /// The new object's website redirect.
    pub redirect: Option<String>,
    /// The requested encryption, and any SSE-C keys.
    pub encryption: EncryptionRequest,
    /// The `If-Match` or `If-None-Match` condition of a write.
    pub condition: WriteCondition,
    /// Whether the request asks to bypass retention in governance mode.
    pub bypasses_governance: bool,
    /// The source object of a CopyObject or UploadPartCopy request.
    pub copy_source: Option<CopySource>,
    /// CopyObject's `x-amz-metadata-directive`, which says whether to copy or to replace the source's metadata.
    pub metadata_directive: Option<MetadataDirective>,
    /// Whether CopyObject gives the new object the tags of the source object.
    pub copies_tags: bool,
    /// The prefix, delimiter and page size of a listing.
    pub listing: ListSelection,
    /// The object ownership of a new bucket.
    pub ownership: Option<ObjectOwnership>,
    /// Whether a new bucket has object lock.
    pub locks_bucket: bool,
    /// The region of a new bucket.
    pub location: Option<String>,
    /// The tags that CreateBucket or TagResource gives a bucket.
    pub bucket_tags: Tags,
    /// The keys of the tags that UntagResource removes.
    pub removed_tags: Vec<String>,
}

impl Parameters {
    /// Reads the headers and the query.
    ///
    /// # Errors
    /// S3's error for the first invalid value.
    pub fn parse(
        routed: &RoutedRequest,
        headers: &HeaderMap,
        now_ms: u64,
    ) -> Result<Self, S3Error> {
        refuse_contradictions(headers)?;

        let operation = routed.operation;
        let query = &routed.query;
        let mut parsed = Self::default();
        match operation {
            Operation::CreateBucket => {
                parsed.ownership = ObjectOwnership::from_headers(headers)?;
                parsed.locks_bucket = is_on(headers, BUCKET_LOCK)?;
            }
            Operation::CopyObject => {
                parsed.copy_source = CopySource::from_headers(headers)?;
                parsed.metadata_directive = MetadataDirective::named(headers)?;
                parsed.copies_tags = tags::are_copied(headers)?;
            }
            Operation::UploadPartCopy => parsed.copy_source = CopySource::from_headers(headers)?,
            Operation::ListObjects | Operation::ListObjectsV2 | Operation::ListObjectVersions => {
                parsed.listing = ListSelection::of_objects(query)?;
            }
            Operation::ListMultipartUploads => parsed.listing = ListSelection::of_uploads(query),
            Operation::ListenBucketNotification => {
                parsed.listing.prefix = ListSelection::of_uploads(query).prefix;
            }
            Operation::DeleteObject | Operation::DeleteObjects | Operation::PutObjectRetention => {
                parsed.bypasses_governance = is_on(headers, BYPASS)?;
            }
            Operation::UntagResource => parsed.removed_tags = tag_keys(query)?,
            _ => {}
        }

        parsed.encryption = EncryptionRequest::parse(operation, headers)?;
        if takes_list(operation) {
            parsed.acl = RequestedAcl::from_headers(headers)?;
        }
        if operation.describes_object() {
            parsed.read_new_object(headers, now_ms)?;
        }
        if is_conditional_write(operation) {
            parsed.condition = WriteCondition::parse(headers)?;
        }
        Ok(parsed)
    }

    fn read_new_object(&mut self, headers: &HeaderMap, now_ms: u64) -> Result<(), S3Error> {
        if headers.contains_key(STORAGE_CLASS) {
            self.storage_class = Some(storage_class::from_headers(headers)?.unwrap_or(STANDARD));
        }
        if !self.copies_tags {
            self.tags = tags::from_headers(headers)?;
        }
        self.lock = object_lock::from_headers(headers, now_ms)?;
        self.redirect = redirect_location(headers);
        Ok(())
    }

    /// Returns whether the operation has parameters in its XML body. If so, the body must be read before the request is
    /// authorized.
    pub const fn are_in_document(operation: Operation) -> bool {
        matches!(
            operation,
            Operation::CreateBucket
                | Operation::PutObjectTagging
                | Operation::PutObjectRetention
                | Operation::PutObjectLegalHold
                | Operation::TagResource
        )
    }

    /// Adds the parameters that are in the request's XML body.
    ///
    /// # Errors
    /// S3's error for an invalid document.
    pub fn read_document(&mut self, operation: Operation, document: &[u8]) -> Result<(), S3Error> {
        match operation {
            Operation::CreateBucket => {
                let bucket = read_create_bucket(document)?;
                self.location = bucket.location;
                self.bucket_tags = bucket.tags;
            }
            Operation::PutObjectTagging => {
                self.tags = read_tagging(document, TaggedResource::Object)?
            }
            Operation::PutObjectRetention => self.lock.retention = read_retention(document)?,
            Operation::PutObjectLegalHold => {
                self.lock.legal_hold = Some(read_legal_hold(document)?)
            }
            Operation::TagResource => self.bucket_tags = read_resource_tags(document)?,
            _ => {}
        }
        Ok(())
    }
}

pub(crate) const fn is_conditional_write(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject
            | Operation::CopyObject
            | Operation::CompleteMultipartUpload
            | Operation::DeleteObject
            | Operation::PutObjectTagging
            | Operation::DeleteObjectTagging
    )
}

fn refuse_contradictions(headers: &HeaderMap) -> Result<(), S3Error> {
    if headers.len() == headers.keys_len() {
        return Ok(());
    }
    for name in SINGLE_VALUED {
        let mut lines = headers.get_all(name).iter();
        let first = lines.next();
        if let Some(other) = lines.find(|line| Some(*line) != first) {
            return Err(S3Error::invalid_argument(
                "The header was given more than once, with different values.",
                name,
                String::from_utf8_lossy(other.as_bytes()),
            ));
        }
    }
    Ok(())
}
