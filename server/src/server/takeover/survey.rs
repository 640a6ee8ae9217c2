//! One walk over a volume's metadata, for its size, its erasure code and its fingerprint. It can go on in another process.
//!
//! The fingerprint is stored, so what it hashes must not change. It leaves out what MinIO rewrites by itself, and which drives hold
//! a version.

use super::record::{Meanings, VolumeFingerprint};
use ringfort_admin_api::import::ImportAmount;
use ringfort_catalog::Compression;
use ringfort_coordinator::CODED_MIN_BYTES;
use ringfort_minio_volume::{History, SYSTEM_BUCKET, Version, Volume, hash_meaning};
use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use twox_hash::XxHash64;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Survey {
    /// When the walk began.
    pub(super) started_ms: u64,
    /// The last bucket and key that it has counted. `None` until it has read the settings.
    pub(super) cursor: Option<(String, String)>,
    pub(super) is_complete: bool,
    /// Without the versions that cannot be copied, if the survey is for a copy.
    pub(super) total: ImportAmount,
    /// The compression of the buckets that the versions are copied into.
    pub(super) compression: Compression,
    /// How much less than `total` they will take, if they shrink as much as in MinIO.
    pub(super) saved_bytes: u64,
    /// The stored bytes of the objects that are too small for an erasure code.
    pub(super) small_bytes: u64,
    /// How many versions have each number of data and parity shards.
    pub(super) codes: BTreeMap<(usize, usize), u64>,
    pub(super) fingerprint: VolumeFingerprint,
    pub(super) meanings: Meanings,
    /// The date of the oldest version.
    pub(super) oldest_ns: Option<i64>,
    /// Set if the key is missing or wrong for some object.
    pub(super) key_error: Option<String>,
}

impl Survey {
    /// Walks from the cursor to the end, and calls `after_key` between keys. Whatever cannot be read counts only by its name: the
    /// import reports it. `is_for_copy`: whether to unseal each version, which tells whether it can be copied. Blocks.
    pub(super) fn complete(
        &mut self,
        volume: &Volume,
        is_for_copy: bool,
        mut after_key: impl FnMut(&Self),
    ) -> io::Result<()> {
        if self.is_complete {
            return Ok(());
        }
        if self.cursor.is_none() {
            self.add_settings(volume)?;
        }
        let (resumed, after) = self.cursor.get_or_insert_default().clone();
        for bucket in volume.buckets()?.into_iter().filter(|it| *it >= resumed) {
            for history in volume.resume(&bucket, (bucket == resumed).then_some(after.as_str())) {
                self.add_key(&bucket, &history);
                for version in history.versions.iter().flatten() {
                    let error = is_for_copy.then(|| volume.unseal(version).err());
                    self.count(version, error.flatten());
                }
                self.cursor = Some((bucket.clone(), history.key));
                after_key(self);
            }
        }
        self.is_complete = true;
        Ok(())
    }

    fn add_key(&mut self, bucket: &str, history: &History) {
        let name = (bucket, &history.key);
        let mut add = |bytes: Vec<u8>| {
            let of_bucket = self.meanings.entry(format!("{bucket}/")).or_default();
            for hash in [&mut self.fingerprint.objects, of_bucket] {
                *hash = XxHash64::oneshot(*hash, &bytes);
            }
        };
        // Stray files are not MinIO's writes. A key that has become damaged counts by its missing versions.
        if matches!(&history.versions, Err(why) if why.kind() != ErrorKind::InvalidData) {
            add(encode(&name));
        }
        for it in history.versions.iter().flatten() {
            add(encode(&(name, &it.id, it.modified_ns, &it.metadata)));
        }
    }

    fn add_settings(&mut self, volume: &Volume) -> io::Result<()> {
        let files = ["config/config.json", "config/iam/", "buckets/"];
        let files = files
            .into_iter()
            .flat_map(|it| volume.walk(SYSTEM_BUCKET, it, None));
        for history in files.filter(|it| is_setting(&it.key)) {
            let content = match volume.document(&history.key) {
                Ok(None) => continue,
                Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(error),
                content => content.ok(),
            };
            let readable = content.as_ref().and_then(Option::as_deref);
            let meaning = readable.map_or(0, hash_meaning);
            let path = format!("{SYSTEM_BUCKET}/{}", history.key);
            self.meanings.insert(path, meaning);
            let bytes = encode(&(&history.key, content));
            self.fingerprint.settings = XxHash64::oneshot(self.fingerprint.settings, &bytes);
        }
        Ok(())
    }

    /// `error`: why the version cannot be unsealed.
    fn count(&mut self, version: &Version, error: Option<io::Error>) {
        self.fingerprint.newest_ns = self.fingerprint.newest_ns.max(version.modified_ns);
        self.oldest_ns = Some(version.modified_ns.min(self.oldest_ns.unwrap_or(i64::MAX)));
        match error {
            // Its body is in a tier, for example, so it needs no room.
            Some(why) if why.kind() == ErrorKind::Unsupported => return,
            Some(why) if why.kind() == ErrorKind::InvalidInput => {
                self.key_error.get_or_insert(why.to_string());
            }
            _ => {}
        }
        let bytes = version.size;
        self.total += ImportAmount { versions: 1, bytes };
        // The store keeps a body as it is unless it shrinks by an eighth.
        let packed = version.stored_size();
        let shrinks =
            self.compression.covers(version.encryption().is_some()) && packed <= bytes - bytes / 8;
        let stored = if shrinks { packed } else { bytes };
        self.saved_bytes += bytes - stored;
        if stored < CODED_MIN_BYTES as u64 {
            self.small_bytes += stored;
        }
        if !version.is_marker {
            *self
                .codes
                .entry((version.data_shards, version.parity_shards))
                .or_default() += 1;
        }
    }
}

/// MinIO keeps its caches beside the buckets' settings, and stores a session whenever somebody opens its console.
fn is_setting(path: &str) -> bool {
    match path.strip_prefix("config/") {
        Some(rest) => !rest.starts_with("iam/sts/") && rest != "iam/format.json",
        None => path.ends_with("/.metadata.bin"),
    }
}
