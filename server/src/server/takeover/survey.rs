//! One walk over a volume's metadata, for its size, its erasure code and its fingerprint.
//!
//! The fingerprint is stored, so what it hashes must not change. It leaves out what MinIO rewrites by itself, and which drives hold
//! a version.

use super::record::VolumeFingerprint;
use ringfort_admin_api::import::ImportAmount;
use ringfort_coordinator::CODED_MIN_BYTES;
use ringfort_minio_volume::{SYSTEM_BUCKET, Version, Volume};
use ringfort_types::extensions::encode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use twox_hash::XxHash64;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) total: ImportAmount,
    /// The bytes in objects that are too small for an erasure code.
    pub(super) small_bytes: u64,
    /// How many versions have each number of data and parity shards.
    pub(super) codes: BTreeMap<(usize, usize), u64>,
    pub(super) fingerprint: VolumeFingerprint,
    /// The date of the oldest version.
    pub(super) oldest_ns: Option<i64>,
    /// Set if the key is missing or wrong for some object.
    pub(super) key_error: Option<io::Error>,
}

impl Survey {
    /// Whatever cannot be read counts only by its name: the import reports it. `checks_key`: whether to find
    /// [`Self::key_error`], which unseals each version. Blocks.
    pub(super) fn of(volume: &Volume, checks_key: bool) -> io::Result<Self> {
        let mut survey = Self::default();
        survey.add_settings(volume)?;
        for bucket in volume.buckets()? {
            for history in volume.walk(&bucket, "", None) {
                let name = (&bucket, &history.key);
                // Stray files are not MinIO's writes. A key that has become damaged counts by its missing versions.
                if matches!(&history.versions, Err(why) if why.kind() != ErrorKind::InvalidData) {
                    mix(&mut survey.fingerprint.objects, &name);
                }
                for it in history.versions.iter().flatten() {
                    mix(
                        &mut survey.fingerprint.objects,
                        &(name, &it.id, it.modified_ns, &it.metadata),
                    );
                    survey.count(it);
                    if checks_key && survey.key_error.is_none() {
                        let error = volume.unseal(it).err();
                        survey.key_error = error.filter(|it| it.kind() == ErrorKind::InvalidInput);
                    }
                }
            }
        }
        Ok(survey)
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
            mix(&mut self.fingerprint.settings, &(&history.key, content));
            // A volume without objects has a code too.
            for it in history.versions.iter().flatten() {
                self.codes.insert((it.data_shards, it.parity_shards), 0);
            }
        }
        Ok(())
    }

    fn count(&mut self, version: &Version) {
        self.fingerprint.newest_ns = self.fingerprint.newest_ns.max(version.modified_ns);
        self.oldest_ns = Some(version.modified_ns.min(self.oldest_ns.unwrap_or(i64::MAX)));
        let bytes = version.size;
        self.total += ImportAmount { versions: 1, bytes };
        if bytes < CODED_MIN_BYTES as u64 {
            self.small_bytes += bytes;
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

fn mix(hash: &mut u64, value: &impl Serialize) {
    *hash = XxHash64::oneshot(*hash, &encode(value));
}
