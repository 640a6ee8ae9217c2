//! Reads a version's attributes from the source's listings and headers. Pure.

use crate::diff::VersionSummary;
use crate::error::WorkError;
use http::HeaderMap;
use ringfort_remote::{ListedDetails, ListedVersion, RemoteError};
use ringfort_ring::register::lock::Lock;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumValue};
use ringfort_s3::encryption::{KMS_KEY_ID, ManagedEncryption, SSE_HEADER, SseAlgorithm};
use ringfort_s3::error::S3Error;
use ringfort_s3::headers::{METADATA_PREFIX, ObjectHeaders};
use ringfort_s3::{object_lock, stored_checksums};
use ringfort_types::extensions::{Extension, Extensions};
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks;
use ringfort_types::manifest::StoredChecksum;

pub(crate) const NULL_ID: &str = "null";
/// Until when the source had locked a version. It binds nobody here: the locks themselves come last.
const SOURCE_LOCK: Extension<u64> = Extension::new(ExtensionTag::optional(60));
const SSE_C: WorkError = WorkError::Unsupported(
    "it is encrypted with a customer's key (SSE-C): copy it with a client that has the key",
);

#[cfg(test)]
ringfort_pins::pin!("import-source-lock", extensions: [SOURCE_LOCK]);

pub(crate) fn version_id(version: &ListedVersion) -> &str {
    version.version_id.as_deref().unwrap_or(NULL_ID)
}

pub(crate) fn summary(version: &ListedVersion) -> VersionSummary<'_> {
    let object = (!version.is_delete_marker).then_some((version.size, version.etag.as_str()));
    VersionSummary::new(version_id(version), version.modified_ms, object)
}

/// A hash of all that a listing says about a key; 0 if it has no versions.
pub(crate) fn fingerprint(key: &str, versions: &[ListedVersion]) -> u64 {
    versions.iter().fold(0, |hash, it| {
        let details = it.details.as_ref().map(|it| (&it.tags, &it.metadata));
        let fields = (
            hash,
            key,
            version_id(it),
            it.modified_ms,
            it.size,
            &it.etag,
            details,
        );
        let bytes = postcard::to_vec(&fields).expect("serialising plain data does not fail");
        twox_hash::XxHash64::oneshot(0, &bytes)
    })
}

pub(crate) fn listed_headers(details: &ListedDetails) -> HeaderMap {
    let headers = details.metadata.iter();
    headers
        .filter_map(|(name, value)| Some((name.parse().ok()?, value.as_bytes().try_into().ok()?)))
        .collect()
}

/// The headers to store. Unlike a PUT's, the metadata may exceed 2 KiB: other stores allow more.
pub(crate) fn stored_headers(headers: &HeaderMap) -> Result<ObjectHeaders, S3Error> {
    let (mut standard, mut metadata) = (headers.clone(), Vec::new());
    for name in headers.keys() {
        if let Some(short) = name.as_str().strip_prefix(METADATA_PREFIX) {
            standard.remove(name);
            let values: Vec<_> = headers
                .get_all(name)
                .iter()
                .map(|it| it.as_bytes())
                .collect();
            let text = values.join(&b',').into_iter().map(char::from).collect();
            metadata.push((short.to_owned(), text));
        }
    }
    metadata.sort();
    Ok(ObjectHeaders {
        metadata,
        ..ObjectHeaders::from_request(&standard)?
    })
}

/// How many parts an ETag speaks of; 0 if it is not that of a multipart upload.
pub(crate) fn part_count(etag: &str) -> u16 {
    let count = etag.split_once('-').and_then(|it| it.1.parse().ok());
    count.filter(|count| *count <= 10_000).unwrap_or(0)
}

/// Stores have no common code for a read that lacks the customer's key.
pub(crate) fn read_error(error: RemoteError) -> WorkError {
    match &error {
        RemoteError::Refused {
            status: 400,
            code,
            message,
        } if code.starts_with("Invalid") && message.to_lowercase().contains("encrypt") => SSE_C,
        RemoteError::Refused { code, .. } if code == "InvalidObjectState" => WorkError::Rejected(
            "it is archived at the source (InvalidObjectState): restore it there, and repeat the pass".to_owned(),
        ),
        _ => error.into(),
    }
}

pub(crate) fn encryption(headers: &HeaderMap) -> Result<Option<ManagedEncryption>, WorkError> {
    if headers.contains_key("x-amz-server-side-encryption-customer-algorithm") {
        return Err(SSE_C);
    }
    Ok(text(headers, SSE_HEADER).map(|name| {
        let mut encryption = ManagedEncryption::default();
        if name.starts_with(SseAlgorithm::Kms.name()) {
            encryption.algorithm = SseAlgorithm::Kms;
            encryption.key_id = text(headers, KMS_KEY_ID).map(str::to_owned);
            encryption.bucket_key =
                text(headers, "x-amz-server-side-encryption-bucket-key-enabled")
                    .map(|it| it == "true");
        }
        encryption
    }))
}

/// `is_composite_unmarked`: the checksum of this object may be composite without saying so, as in Garage.
pub(crate) fn checksum(headers: &HeaderMap, is_composite_unmarked: bool) -> Option<StoredChecksum> {
    ChecksumAlgorithm::ALL.iter().find_map(|&algorithm| {
        let mut pieces = text(headers, algorithm.header_name())?.split('-');
        let value = ChecksumValue::parse(algorithm, pieces.next()?)?;
        let is_composite = match text(headers, "x-amz-checksum-type") {
            Some(kind) => kind == "COMPOSITE",
            None => {
                pieces.next().is_some()
                    || (is_composite_unmarked && algorithm != ChecksumAlgorithm::Crc64Nvme)
            }
        };
        Some(StoredChecksum {
            is_composite,
            ..stored_checksums::to_stored(&value)
        })
    })
}

/// Google's CRC32C of an object whose ETag only looks like an MD5: it was composed, uploaded in parts, or encrypted with a KMS key.
pub(crate) fn checksum_in_place_of_md5(headers: &HeaderMap) -> Option<StoredChecksum> {
    let hash = |name: &str| {
        let values = headers.get_all("x-goog-hash").iter();
        let mut hashes = values
            .filter_map(|it| it.to_str().ok())
            .flat_map(|it| it.split(','));
        hashes.find_map(|it| it.trim().strip_prefix(name))
    };
    if hash("md5=").is_some() && !headers.contains_key("x-goog-encryption-kms-key-name") {
        return None;
    }
    let value = ChecksumValue::parse(ChecksumAlgorithm::Crc32c, hash("crc32c=")?)?;
    Some(stored_checksums::to_stored(&value))
}

/// A retention is kept even if it seems to have ended: this clock may be wrong.
pub(crate) fn lock(mut headers: HeaderMap) -> Result<Lock, WorkError> {
    // MinIO keeps empty values where a retention was lifted.
    for name in [
        object_lock::MODE,
        object_lock::UNTIL,
        object_lock::LEGAL_HOLD,
    ] {
        if headers.get(&name).is_some_and(|it| it.is_empty()) {
            headers.remove(name);
        }
    }
    object_lock::from_headers(&headers, 0)
        .map_err(|error| WorkError::Rejected(format!("cannot read its lock: {}", error.message)))
}

/// Until when these headers lock a version; 0 if they do not. A lock that cannot be read has no end.
pub(crate) fn source_lock_ms(headers: HeaderMap) -> u64 {
    lock(headers).map_or(u64::MAX, end_ms)
}

pub(crate) fn note_source_lock(labels: &mut Extensions, until_ms: u64) {
    labels.set(SOURCE_LOCK, (until_ms > 0).then_some(&until_ms));
}

/// Until when a version here is known to be locked at the source.
pub(crate) fn locked_until_ms(labels: &Extensions) -> u64 {
    let noted = labels.get(SOURCE_LOCK).unwrap_or(Some(u64::MAX));
    noted.unwrap_or_else(|| end_ms(locks::lock(labels)))
}

fn end_ms(lock: Lock) -> u64 {
    if lock.legal_hold == Some(true) {
        return u64::MAX;
    }
    lock.retention.map_or(0, |it| it.until_ms)
}

/// Whether an ACL names a group, or more than the owner.
pub(crate) fn is_shared(acl: &str) -> bool {
    acl.contains("<URI>http") || acl.matches("</Grant>").count() > 1
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok().filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let metadata = pairs
            .iter()
            .map(|(name, value)| (format!("x-amz-{name}"), (*value).to_owned()))
            .collect();
        listed_headers(&ListedDetails {
            tags: Vec::new(),
            metadata,
        })
    }

    #[test]
    fn each_store_marks_composite_checksums_in_its_own_way() {
        let is_composite =
            |pairs, is_unmarked| checksum(&headers(pairs), is_unmarked).unwrap().is_composite;
        assert!(is_composite(&[("checksum-crc32", "0n1OSA==-2")][..], false));
        assert!(is_composite(&[("checksum-crc32", "0n1OSA==")], true));
        assert!(!is_composite(&[("checksum-crc32", "0n1OSA==")], false));
        assert!(!is_composite(
            &[
                ("checksum-crc32", "0n1OSA=="),
                ("checksum-type", "FULL_OBJECT")
            ],
            true
        ));
    }

    #[test]
    fn metadata_is_stored_as_by_a_put_but_may_be_larger() {
        let mut small = headers(&[("meta-b", "é"), ("meta-a", "1"), ("other", "2")]);
        small.append("x-amz-meta-a", "3".parse().unwrap());
        assert_eq!(
            stored_headers(&small).unwrap(),
            ObjectHeaders::from_request(&small).unwrap()
        );
        let long = "x".repeat(3000);
        let large = stored_headers(&headers(&[("meta-long", &long)])).unwrap();
        assert_eq!(large.metadata, [("long".to_owned(), long)]);
    }

    #[test]
    fn the_sources_lock_is_noted_as_its_end() {
        let mut labels = Extensions::new();
        note_source_lock(&mut labels, source_lock_ms(HeaderMap::new()));
        assert!(labels.is_empty());
        note_source_lock(&mut labels, 300);
        assert_eq!(*labels, [(60, vec![0xac, 2])]);
        assert_eq!(locked_until_ms(&labels), 300);
        assert_eq!(
            source_lock_ms(headers(&[("object-lock-legal-hold", "ON")])),
            u64::MAX
        );
    }

    #[test]
    fn a_retention_is_kept_unless_it_was_lifted() {
        let until_ms = |mode, date| {
            let headers = headers(&[
                ("object-lock-mode", mode),
                ("object-lock-retain-until-date", date),
            ]);
            lock(headers)
                .ok()
                .map(|lock| lock.retention.map(|it| it.until_ms))
        };
        assert_eq!(
            until_ms("COMPLIANCE", "1970-01-01T00:00:02.000Z"),
            Some(Some(2000))
        );
        assert_eq!(until_ms("", ""), Some(None));
        assert_eq!(until_ms("COMPLIANCE", "soon"), None);
    }
}
