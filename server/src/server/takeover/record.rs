//! `takeover.json`: how far a store's takeover has got. Every disk has a copy, and the furthest one counts.

use super::survey::Survey;
use crate::failure::Failure;
use crate::folder::{self, probe};
use crate::server::folders::{FOLDER, NESTED};
use ringfort_control::file::Secrecy;
use ringfort_minio_volume::SYSTEM_BUCKET;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(in crate::server) const FILE: &str = "takeover.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TakeoverRecord {
    pub(super) stage: Stage,
    /// The folders of `--takeover-from`.
    pub(super) from: Vec<PathBuf>,
    pub(super) fingerprint: VolumeFingerprint,
    /// `None` if release 0.6.0 wrote the record.
    pub(super) meanings: Option<Meanings>,
}

/// Hashes of each bucket's objects, and of what each document of settings or identities means, by their paths within a drive.
pub(super) type Meanings = BTreeMap<String, u64>;

#[cfg(test)]
ringfort_pins::pin_json!(TakeoverRecord);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Stage {
    #[default]
    Copying,
    /// Buckets may be open. A further pass would not change them.
    Opening,
    Complete,
    /// Some of MinIO's files may be gone.
    CleaningUp,
    /// MinIO's buckets are gone, and parts of `.minio.sys` may be too.
    Emptying,
}

/// Hashes of what MinIO's clients and administrators can change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VolumeFingerprint {
    pub(super) objects: u64,
    /// With the identities, byte for byte.
    pub(super) settings: u64,
    /// The date of the newest version.
    pub(super) newest_ns: i64,
}

impl TakeoverRecord {
    /// Fails if there are only damaged copies. Blocks.
    pub(super) fn read(folders: &[PathBuf]) -> Result<Option<Self>, Failure> {
        let homes = homes(folders);
        let read = |home: &Path| folder::read_json::<Self>(&home.join(FILE)).transpose();
        let copies = probe::each(&homes, read).into_iter().flatten().flatten();
        copies
            .max_by_key(|it| it.as_ref().ok().map(|it| it.stage))
            // Wait for a slow disk: without its record, an incomplete store would be served.
            .or_else(|| homes.iter().find_map(|it| read(it)))
            .transpose()
    }

    /// Writes to every disk that is present. The hashes could confirm a guess of a user's secret. Blocks.
    pub(super) fn write(&self, folders: &[PathBuf]) -> Result<(), Failure> {
        let mut present = homes(folders).into_iter().filter(|it| it.is_dir());
        present.try_for_each(|it| folder::write_json(&it.join(FILE), self, Secrecy::Secret))
    }

    /// Whether the volume has changed in a way that the store can no longer follow.
    pub(super) fn is_outdated_by(&self, now: &Survey) -> bool {
        let mut differences = self.differences(now).into_iter();
        let has_other_settings = self.fingerprint.settings != now.fingerprint.settings
            && (self.meanings.is_none() || differences.any(|it| it.starts_with(SYSTEM_BUCKET)));
        match self.stage {
            Stage::Copying | Stage::Emptying => false,
            Stage::CleaningUp => has_other_settings,
            Stage::Opening | Stage::Complete => {
                has_other_settings || self.fingerprint.objects != now.fingerprint.objects
            }
        }
    }

    /// The paths whose meaning has changed, as far as the record tells.
    pub(super) fn differences<'a>(&'a self, now: &'a Survey) -> BTreeSet<&'a str> {
        let Some(then) = &self.meanings else {
            return BTreeSet::new();
        };
        let paths = then.keys().chain(now.meanings.keys());
        let changed = paths.filter(|it| then.get(*it) != now.meanings.get(*it));
        changed.map(String::as_str).collect()
    }
}

/// Where the disks of a nested store keep the server's own files.
fn homes(folders: &[PathBuf]) -> Vec<PathBuf> {
    let nested = folders.iter().filter(|it| it.ends_with(NESTED));
    let copies = nested.clone().map(|it| it.join(FOLDER));
    nested.take(1).cloned().chain(copies).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    fn at(stage: Stage) -> TakeoverRecord {
        TakeoverRecord {
            stage,
            ..TakeoverRecord::default()
        }
    }

    #[test]
    fn completion_outlasts_a_stale_or_damaged_disk() {
        let top = tempfile::tempdir().unwrap();
        let folders = ["a", "b"].map(|it| top.path().join(it).join(NESTED));
        std::fs::create_dir_all(&folders[0]).unwrap();
        std::fs::create_dir_all(folders[1].join(FOLDER)).unwrap();
        let stage = || TakeoverRecord::read(&folders).unwrap().unwrap().stage;
        at(Stage::Complete).write(&folders).unwrap();
        at(Stage::Copying).write(&folders[..1]).unwrap();
        assert_eq!(stage(), Stage::Complete);
        std::fs::write(folders[0].join(FILE), "rot").unwrap();
        assert_eq!(stage(), Stage::Complete);
        assert!(TakeoverRecord::read(&folders[..1]).is_err());
    }

    #[test]
    fn a_change_matters_once_no_pass_can_follow_it() {
        let changes = [(0, 0), (1, 0), (0, 1)].map(|(objects, settings)| {
            let mut now = Survey::default();
            (now.fingerprint.objects, now.fingerprint.settings) = (objects, settings);
            now
        });
        for (stage, expected) in [
            (Stage::Copying, [false, false, false]),
            (Stage::Opening, [false, true, true]),
            (Stage::Complete, [false, true, true]),
            (Stage::CleaningUp, [false, false, true]),
        ] {
            assert_eq!(
                changes.each_ref().map(|it| at(stage).is_outdated_by(it)),
                expected,
                "{stage:?}"
            );
        }
    }

    #[test]
    fn a_rewritten_document_counts_only_if_it_means_something_else() {
        let user = |hash| Meanings::from([(".minio.sys/config/iam/users/app".to_owned(), hash)]);
        let (mut record, mut now) = (at(Stage::Complete), Survey::default());
        (record.meanings, now.fingerprint.settings) = (Some(user(1)), 1);
        for (meanings, is_outdated) in [(user(1), false), (user(2), true), (Meanings::new(), true)]
        {
            now.meanings = meanings;
            assert_eq!(record.is_outdated_by(&now), is_outdated);
        }
    }
}
