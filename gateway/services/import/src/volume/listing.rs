//! Lists a volume's keys as MinIO would, but with the hidden ones. What cannot arrive is left out, and becomes an item of the report.

use super::contents::{VolumeSource, to_ms};
use crate::attributes::listed_headers;
use crate::error::WorkError;
use crate::progress::item;
use crate::walk::KeyPair;
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_minio_volume::{Encryption, History, Version, Volume};
use ringfort_remote::{ListedDetails, ListedVersion};
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumValue};
use ringfort_s3::encryption::{KMS_KEY_ID, SSE_HEADER};
use ringfort_wire::blocking::spawn_blocking;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use tokio::sync::mpsc::Sender;

const PAGE_KEYS: usize = 256;

/// What a volume has for a key, beyond its listing. Empty for other sources.
#[derive(Default)]
pub(crate) struct StoredKey {
    /// The listed versions by id. With these, a long history is read once, and not once for each body.
    pub(super) versions: BTreeMap<String, Version>,
    pub(crate) items: Vec<ImportItem>,
}

impl VolumeSource {
    /// Sends the keys after `after`, for as long as they are taken.
    pub(crate) async fn list(
        &self,
        bucket: &str,
        after: Option<&str>,
        keys: Sender<Result<KeyPair, WorkError>>,
    ) -> Option<()> {
        let volume = self.volume.clone();
        let walk = volume.resume(bucket, after);
        let mut pairs = walk.map(move |history| describe_key(&volume, history));
        loop {
            let read = move || (Vec::from_iter(pairs.by_ref().take(PAGE_KEYS)), pairs);
            let page;
            (page, pairs) = match spawn_blocking(read).await {
                Ok((page, _)) if page.is_empty() => return None,
                Ok(read) => read,
                Err(error) => return keys.send(Err(error.into())).await.ok(),
            };
            for pair in page {
                keys.send(Ok(pair)).await.ok()?;
            }
        }
    }

    /// Fails if the key's files cannot be read. The listing then lacks versions that MinIO has not deleted.
    pub(crate) async fn check_readable(&self, bucket: &str, key: &str) -> Result<(), WorkError> {
        let volume = self.volume.clone();
        let (bucket, key) = (bucket.to_owned(), key.to_owned());
        let read = spawn_blocking(move || describe_key(&volume, volume.history(&bucket, &key)));
        let items = read.await?.stored.items;
        if items.iter().any(|it| it.severity == ImportSeverity::Failed) {
            let why = "its files cannot be read, so the copy from an earlier attempt stays";
            return Err(WorkError::Rejected(why.to_owned()));
        }
        Ok(())
    }
}

fn describe_key(volume: &Volume, history: History) -> KeyPair {
    let mut pair = KeyPair {
        key: history.key,
        ..KeyPair::default()
    };
    let StoredKey { versions, items } = &mut pair.stored;
    if history.leftovers > 0 {
        let message = "too few drives hold some of its versions. MinIO does not serve those, and they are left out";
        items.push(item(ImportSeverity::Note, message));
    }
    items.extend(history.versions.as_ref().err().map(item_of_io_error));

    for version in history.versions.into_iter().flatten().rev() {
        let id = version.id.clone();
        let first = items.len();
        match describe_version(volume, &version, items) {
            Ok(listed) => {
                pair.source.push(listed);
                versions.insert(id.clone(), version);
            }
            Err(error) => items.push(item_of_io_error(&error)),
        }
        for item in &mut items[first..] {
            item.version_id = Some(id.clone());
        }
    }
    pair
}

fn item_of_io_error(error: &io::Error) -> ImportItem {
    match error.kind() {
        ErrorKind::Unsupported => item(ImportSeverity::Skipped, error.to_string()),
        _ => item(ImportSeverity::Failed, error.to_string()),
    }
}

fn describe_version(
    volume: &Volume,
    version: &Version,
    items: &mut Vec<ImportItem>,
) -> io::Result<ListedVersion> {
    let listed = ListedVersion {
        version_id: Some(version.id.clone()),
        is_delete_marker: version.is_marker,
        modified_ms: to_ms(version.modified_ns),
        ..ListedVersion::default()
    };
    if version.is_marker {
        return Ok(listed);
    }

    let unsealed = volume.unseal(version)?;
    let mut metadata = version.metadata.clone();
    metadata.retain(|name, _| !name.starts_with(SSE_HEADER) && !name.starts_with("x-amz-checksum"));
    if version.encryption() == Some(Encryption::Kms) {
        let id = version.internal.get("server-side-encryption-s3-kms-key-id");
        metadata.extend(id.map(|id| (KMS_KEY_ID.to_owned(), String::from_utf8_lossy(id).into())));
        metadata.insert(SSE_HEADER.to_owned(), "aws:kms".to_owned());
    } else if version.encryption().is_some() {
        metadata.insert(SSE_HEADER.to_owned(), "AES256".to_owned());
    }
    if let Some((name, value)) = checksum_header(&unsealed.checksum, version.parts.len()) {
        metadata.insert(name.to_owned(), value);
    } else if !unsealed.checksum.is_empty() {
        let message = "it arrives without its checksum, which has an unknown form";
        items.push(item(ImportSeverity::Note, message));
    }

    // A policy or a lifecycle rule may depend on the tags, so the version must not arrive without them.
    let tags = ListedDetails::parse_tags(&metadata.remove("x-amz-tagging").unwrap_or_default());
    let tags = tags.ok_or_else(|| io::Error::other("its tags are malformed"))?;
    let details = ListedDetails { tags, metadata };
    if listed_headers(&details).len() < details.metadata.len() {
        let message = "it arrives without the metadata that is not valid in an HTTP header";
        items.push(item(ImportSeverity::Skipped, message));
    }
    Ok(ListedVersion {
        etag: unsealed.etag,
        size: version.size,
        storage_class: details.metadata.get("x-amz-storage-class").cloned(),
        details: Some(details),
        ..listed
    })
}

/// A stored checksum begins with flags in a varint, and the digest. The digests of the parts follow, but the copy computes its own.
fn checksum_header(stored: &[u8], parts: usize) -> Option<(&'static str, String)> {
    const TRAILING: u32 = 0x1;
    const MULTIPART: u32 = 0x40;
    const HAS_PART_DIGESTS: u32 = 0x80;
    const FULL_OBJECT: u32 = 0x200;

    let (flags, rest) = postcard::take_from_bytes::<u32>(stored).ok()?;
    let algorithm = match flags & !(TRAILING | MULTIPART | HAS_PART_DIGESTS | FULL_OBJECT) {
        0x2 => ChecksumAlgorithm::Sha256,
        0x4 => ChecksumAlgorithm::Sha1,
        0x8 => ChecksumAlgorithm::Crc32,
        0x10 => ChecksumAlgorithm::Crc32c,
        0x100 => ChecksumAlgorithm::Crc64Nvme,
        _ => return None,
    };
    let digest = rest.get(..algorithm.digest_bytes())?;
    let mut text = ChecksumValue::from_bytes(algorithm, digest)?.to_base64();
    if flags & (MULTIPART | FULL_OBJECT) == MULTIPART && algorithm != ChecksumAlgorithm::Crc64Nvme {
        text = format!("{text}-{parts}");
    }
    Some((algorithm.header_name(), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// MinIO 2025-01 stored these bytes, and answered with these headers.
    #[test]
    fn a_checksum_is_read_as_minio_serves_it() {
        let header = |stored: &str| checksum_header(&hex::decode(stored).unwrap(), 2);
        for (stored, algorithm, value) in [
            ("088cdc1683", "crc32", "jNwWgw=="),
            ("10a93c5f93", "crc32c", "qTxfkw=="),
            ("80022dbd67026454e4b1", "crc64nvme", "Lb1nAmRU5LE="),
            ("c8017583e61102affcc16f71beeff9", "crc32", "dYPmEQ==-2"),
            ("c805ac1c6ff102affcc16f71beeff9", "crc32", "rBxv8Q=="),
            ("c003abbdc2629ec40d8802", "crc64nvme", "q73CYp7EDYg="),
        ] {
            let name = format!("x-amz-checksum-{algorithm}");
            assert_eq!(header(stored), Some((name.as_str(), value.to_owned())));
        }
        for unknown in ["", "08", "088cdc16", "88088cdc1683", "ffffffffffff"] {
            assert_eq!(header(unknown), None);
        }
    }
}
