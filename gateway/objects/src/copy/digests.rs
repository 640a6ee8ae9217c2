//! Looks up the MD5 and checksum for a copy request in the source object's metadata, so that the bytes need not be read. No IO.

use crate::SourceObject;
use crate::history::BUFFERED_BYTES_MAX;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumValue};
use ringfort_s3::etag::ETag;
use ringfort_s3::payload::BodyDigests;
use ringfort_s3::stored_checksums::to_value;
use ringfort_types::manifest::{BodyOwner, PartSummary, StoredChecksum};
use std::ops::Range;

/// Looks up the digests of `range` in the source's metadata.
///
/// Stored digests exist only for a range that was uploaded in one request: a whole object or a whole part. Returns `None` for any
/// other range, or if the MD5 or the checksum in `algorithm` is missing.
pub(super) fn known_digests(
    source: &SourceObject,
    parts: &[PartSummary],
    range: &Range<u64>,
    algorithm: ChecksumAlgorithm,
) -> Option<BodyDigests> {
    let head = &source.version.head;
    let (md5, checksums, crc64) = if head.part_count == 0 {
        if *range != (0..head.size) || !is_etag_reusable(source) {
            return None;
        }
        let crc64 = find(&head.checksums, ChecksumAlgorithm::Crc64Nvme);
        let crc64 = crc64.and_then(|it| <[u8; 8]>::try_from(it.as_bytes()).ok());
        (
            ETag::from_text(&head.etag).to_md5()?,
            &head.checksums,
            crc64,
        )
    } else {
        let position = position_of(parts, range)?;
        let kept = head.part_digests(position)?;
        (kept.md5, &parts.get(position)?.checksums, Some(kept.crc64))
    };

    let checksum = match algorithm {
        ChecksumAlgorithm::Crc64Nvme => ChecksumValue::from_bytes(algorithm, crc64?),
        _ => find(checksums, algorithm),
    };
    Some(BodyDigests {
        md5,
        size: range.end - range.start,
        checksum: Some(checksum?),
        crc64,
    })
}

/// Whether a copy may take the ETag of a single-part source as the MD5 of the body.
///
/// An imported, replicated or rewritten version keeps its original ETag. That ETag may stem from another kind of encryption, and
/// then is no MD5. Such versions are recognised as follows:
///
/// - Most were stored by an internal upload, so their owner is `BodyOwner::Upload`.
/// - Short bodies from other stores look like ordinary PUTs. So if a bucket has versions from other stores, all its short bodies
///   are distrusted.
///
/// A cloned bucket does not know whether its objects originally came from other stores. Cloning uses internal uploads, so the
/// first rule covers those objects.
fn is_etag_reusable(source: &SourceObject) -> bool {
    let head = &source.version.head;
    let is_native = !source.bucket.has_foreign_versions();
    // With SSE-C and SSE-KMS, the source's ETag need not be a real MD5. It only serves as input to the keyed hash that becomes
    // the copy's ETag.
    source.version.cipher.hides_digests
        || match head.owner {
            BodyOwner::Operation(_) => is_native || head.size > BUFFERED_BYTES_MAX as u64,
            BodyOwner::Upload(_) => false,
        }
}

fn find(checksums: &[StoredChecksum], algorithm: ChecksumAlgorithm) -> Option<ChecksumValue> {
    let whole = checksums.iter().filter(|it| !it.is_composite);
    whole
        .filter_map(to_value)
        .find(|it| it.algorithm() == algorithm)
}

/// Returns the index of the part that covers exactly this range.
fn position_of(parts: &[PartSummary], range: &Range<u64>) -> Option<usize> {
    let mut end = 0;
    parts.iter().position(|part| {
        let start = end;
        end += part.size;
        (start..end) == *range
    })
}
