//! Recorded volumes in memory, where a test can damage them.

use crate::{DirEntry, Drive, KmsKey, Version, Volume};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::io::{Cursor, ErrorKind, Read, Result};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) const KMS_KEY: KmsKey = KmsKey { secret: [0; 32] };

#[derive(Default)]
pub(super) struct MemoryDrive {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// A folder that cannot be listed.
    pub(super) denied: Mutex<Option<&'static str>>,
    /// The number of calls, and of the names that they returned.
    pub(super) cost: AtomicUsize,
}

impl MemoryDrive {
    pub(super) fn files(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.files.lock().unwrap()
    }

    pub(super) fn get(&self, path: &str) -> Vec<u8> {
        self.files()[path].clone()
    }

    pub(super) fn put(&self, path: &str, bytes: &[u8]) {
        self.files().insert(path.to_owned(), bytes.to_vec());
    }

    pub(super) fn flip(&self, path: &str, offset: usize) {
        self.files().get_mut(path).unwrap()[offset] ^= 1;
    }

    pub(super) fn remove(&self, prefix: &str) {
        self.files().retain(|path, _| !path.starts_with(prefix));
    }

    /// Replaces some bytes, as if MinIO had written the file so. In an `xl.meta`, both must have the same length.
    pub(super) fn rewrite(&self, path: &str, old: &[u8], new: &[u8]) {
        let file = self.get(path);
        let at = file.windows(old.len()).position(|it| it == old).unwrap();
        let mut file = [&file[..at], new, &file[at + old.len()..]].concat();
        repair_checksum(&mut file);
        self.put(path, &file);
    }
}

/// MinIO writes the block's length and its checksum in five bytes each.
pub(super) fn repair_checksum(file: &mut [u8]) -> Option<()> {
    let end = 13 + u32::from_be_bytes(*file.get(9..)?.first_chunk()?) as usize;
    let hash = twox_hash::XxHash64::oneshot(0, file.get(13..end)?).to_be_bytes();
    file.get_mut(end + 1..end + 5)?.copy_from_slice(&hash[4..]);
    Some(())
}

impl Drive for MemoryDrive {
    fn list(&self, folder: &str) -> Result<Vec<DirEntry>> {
        if *self.denied.lock().unwrap() == Some(folder) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        let prefix = format!("{folder}/").trim_start_matches('/').to_owned();
        let files = self.files();
        let paths = files.range(prefix.clone()..);
        let mut entries: Vec<_> = paths
            .map_while(|(path, _)| path.strip_prefix(&prefix))
            .map(|rest| DirEntry {
                name: rest.split('/').next().unwrap().to_owned(),
                is_folder: rest.contains('/'),
            })
            .collect();
        entries.dedup_by(|a, b| a.name == b.name);
        self.cost.fetch_add(1 + entries.len(), Ordering::Relaxed);
        Ok(entries)
    }

    fn open(&self, file: &str, offset: u64) -> Result<Box<dyn Read + Send>> {
        self.cost.fetch_add(1, Ordering::Relaxed);
        let mut file = Cursor::new(self.files().get(file).ok_or(ErrorKind::NotFound)?.clone());
        file.set_position(offset);
        Ok(Box::new(file))
    }
}

impl Debug for MemoryDrive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("drive")
    }
}

pub(super) struct Fixture {
    pub(super) drives: Vec<Arc<MemoryDrive>>,
    /// What MinIO answered for each version, in the order of a walk.
    answers: Vec<Value>,
}

/// Decompresses each archive once, because that takes longer than most tests.
#[expect(clippy::disallowed_methods, reason = "a test reads its fixture")]
pub(super) fn archive(name: &str) -> tar::Archive<&'static [u8]> {
    static ARCHIVES: Mutex<BTreeMap<String, &'static [u8]>> = Mutex::new(BTreeMap::new());
    let mut archives = ARCHIVES.lock().unwrap();
    let bytes = archives.entry(name.to_owned()).or_insert_with(|| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/{name}.tar.gz"));
        let file = std::fs::File::open(path);
        let mut decoder = flate2::read::GzDecoder::new(file.unwrap());
        let mut bytes = Vec::new();
        decoder.read_to_end(&mut bytes).unwrap();
        &*bytes.leak()
    });
    tar::Archive::new(*bytes)
}

impl Fixture {
    pub(super) fn load(name: &str) -> Self {
        let mut drives = BTreeMap::<String, Arc<MemoryDrive>>::new();
        let mut answers = Vec::new();
        for entry in archive(name).entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = String::from_utf8(entry.path_bytes().to_vec()).unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            match path.split_once('/') {
                Some((drive, path)) => drives.entry(drive.into()).or_default().put(path, &bytes),
                None => answers = serde_json::from_slice(&bytes).unwrap(),
            }
        }
        let drives = drives.into_values().collect();
        Self { drives, answers }
    }

    pub(super) fn open(&self, drives: impl IntoIterator<Item = usize>) -> Result<Volume> {
        let drive = |index: usize| self.drives[index].clone() as Arc<dyn Drive>;
        Volume::open(drives.into_iter().map(drive).collect(), Some(KMS_KEY))
    }

    pub(super) fn volume(&self) -> Volume {
        self.open(0..self.drives.len()).unwrap()
    }

    /// Reads everything, and compares it with MinIO's answers.
    #[track_caller]
    pub(super) fn check(&self, volume: &Volume) {
        let mut expected = self.answers.iter();
        for bucket in volume.buckets().unwrap() {
            for history in volume.walk(&bucket, "", None) {
                for version in history.versions.unwrap() {
                    let mut found = answer(volume, &version).expect(&history.key);
                    found["bucket"] = json!(bucket);
                    found["key"] = json!(history.key);
                    assert_eq!(Some(&found), expected.next());
                }
            }
        }
        assert_eq!(expected.next(), None);
    }
}

fn answer(volume: &Volume, version: &Version) -> Result<Value> {
    let mut answer = json!({"id": version.id, "is_marker": version.is_marker});
    if !version.is_marker {
        let digest = ring::digest::digest(&ring::digest::SHA256, &body(volume, version)?);
        answer["sha256"] = json!(hex::encode(digest));
        answer["etag"] = json!(volume.unseal(version)?.etag);
        answer["size"] = json!(version.size);
        answer["modified_s"] = json!(version.modified_ns / 1_000_000_000);
    }
    Ok(answer)
}

pub(super) fn current(volume: &Volume, bucket: &str, key: &str) -> Version {
    volume.history(bucket, key).versions.unwrap().remove(0)
}

pub(super) fn body(volume: &Volume, version: &Version) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    volume.read(version, ..)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[track_caller]
pub(super) fn assert_fails<T>(outcome: Result<T>, kind: ErrorKind, words: &str) {
    let Err(error) = outcome else {
        panic!("expected an error with {words:?}");
    };
    assert!(error.to_string().contains(words), "{error}");
    assert_eq!(error.kind(), kind, "{error}");
}
