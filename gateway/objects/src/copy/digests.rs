//! Looks up the MD5 and checksum for a copy request in the source object's metadata, so that the bytes need not be read. No IO.

use crate::SourceObject;
use crate::history::BUFFERED_BYTES_MAX;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumValue};
use ringfort_s3::etag::ETag;
use ringfort_s3::payload::BodyDigests;
use ringfort_s3::stored_checksums::to_value;
use ringfort_types::manifest::{BodyOwner, PartSummary, StoredChecksum};
use std::ops::Range;

/// Returns the digests of `range` from the source's metadata. Returns `None` unless the range was uploaded in one request, and
/// both its MD5 and its checksum in `algorithm` were stored.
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

/// Whether the ETag of a single-part source can be used as its MD5.
///
/// That is unsafe for a version that was imported, replicated or rewritten. Such a version keeps its original ETag, which may
/// have been computed under another kind of encryption and so may not be an MD5.
///
/// Those jobs store bodies through internal uploads, so the owner `BodyOwner::Upload` identifies them. The exception is short
/// bodies from other stores. So no short body is trusted in a bucket that has versions from other stores.
///
/// A cloned bucket does not record whether its source had such versions. That is why it matters that cloning uses internal
/// uploads too.
fn is_etag_reusable(source: &SourceObject) -> bool {
    let head = &source.version.head;
    let is_native = !source.bucket.has_foreign_versions();
    // With SSE-C and SSE-KMS, the copy's ETag is a keyed hash. Its input only has to identify the bytes, and need not be their
    // MD5.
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
