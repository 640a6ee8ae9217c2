//! Chooses a new store's redundancy and compares it with MinIO's, and checks that its disks have room for the volume.

use super::Takeover;
use super::survey::Survey;
use crate::failure::Failure;
use crate::server::manifest::{wanted_code, wanted_replicas};
use crate::server::redundancy::{ErasureSet, Survival};
use crate::server::store::share_a_device;
use crate::server::{ServerArgs, around};
use crate::settings::absolute;
use crate::settings::storage::StorageSettings;
use ringfort_admin_api::figures::bytes;
use ringfort_gateway::Gateway;
use ringfort_ring::code::Code;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

pub(super) const ADVICE: &str = "MinIO's files are unchanged. Make room, or mount a new volume in this one's place, and name \
    MinIO's with --takeover-from";
/// A version's records in the log and the index.
const ROW_BYTES: u64 = 1024;

impl Takeover {
    /// Gives the new store MinIO's redundancy, unless the operator has chosen another. Asks if it survives less. Blocks.
    pub(super) fn plan_redundancy(&mut self) -> Result<(), Failure> {
        let (set, disks) = (self.erasure_set()?, self.folders.len());
        set.imitate(disks, &mut self.args);
        let planned = Survival::planned(disks, &self.args)?;
        self.confirm_redundancy(set, planned, "To take the volume over anyway")
    }

    /// Asks again before MinIO's files go, if the store as it is now survives less than they do. Blocks.
    pub(super) fn confirm_clean_up(&self, gateway: &Gateway) -> Result<(), Failure> {
        let layout = gateway.coordinator().layout();
        let survival = layout.as_deref().map(Survival::of).unwrap_or_default();
        self.confirm_redundancy(
            self.erasure_set()?,
            survival,
            "To delete MinIO's files anyway",
        )
    }

    fn confirm_redundancy(
        &self,
        set: ErasureSet,
        mut survival: Survival,
        step: &str,
    ) -> Result<(), Failure> {
        let folders = Vec::from_iter(self.folders.iter().map(|it| around(it)));
        let mut cause = "";
        if share_a_device(&folders) == Some(true) && share_a_device(&self.drives) == Some(false) {
            (survival, cause) = (Survival::default(), ", because its folders share a device");
        }
        let Some(shortfall) = set.shortfall(survival) else {
            return Ok(());
        };
        let question = format!("{shortfall}{cause}. {step}");
        self.require_consent(&question, &question)
    }

    /// MinIO's set, with the parity of its new objects, or of most versions if that is higher.
    fn erasure_set(&self) -> Result<ErasureSet, Failure> {
        let mut set = ErasureSet::new(self.open()?.width, self.args.minio_parity);
        let usual = self
            .survey
            .codes
            .iter()
            .max_by_key(|(_, versions)| **versions);
        set.parity = set.parity.max(usual.map_or(0, |((_, parity), _)| *parity));
        Ok(set)
    }
}

/// Refuses `folders` that lack room for the volume. Blocks.
pub(super) fn check(
    survey: &Survey,
    folders: &[PathBuf],
    args: &ServerArgs,
) -> Result<(), Failure> {
    let replicas = wanted_replicas(folders.len(), args)?;
    let share = stored_bytes(survey, replicas, wanted_code(args)?) / folders.len() as u64;
    let engine = StorageSettings::from(args).engine(folders.len());

    // Several folders may share a file system.
    let mut devices = BTreeMap::new();
    for folder in folders {
        let folder = absolute(folder)?;
        let existing = folder.ancestors().find(|it| it.exists()).unwrap_or(&folder);
        let device = existing.metadata().map_err(Failure::start)?.dev();
        let space = rustix::fs::statvfs(existing).map_err(Failure::failed)?;
        let reserve = engine
            .clone()
            .fitted_to(space.f_blocks * space.f_frsize)
            .reserve_bytes;
        let (needed, ..) =
            devices
                .entry(device)
                .or_insert((reserve, space.f_bavail * space.f_frsize, folder));
        *needed = needed.saturating_add(share);
    }
    for (needed, free, folder) in devices.into_values() {
        let room = format!(
            "{} needs {} of room, and has {}",
            folder.display(),
            bytes(needed),
            bytes(free)
        );
        if needed > free {
            return Err(Failure::failed(format!("{room}. {ADVICE}")));
        }
        tracing::info!("{room}");
    }
    Ok(())
}

/// Estimates what the volume takes on all disks together.
fn stored_bytes(survey: &Survey, replicas: u8, code: Option<Code>) -> u64 {
    let replicas = u64::from(replicas);
    let (k, m) = code.map_or((1, replicas.saturating_sub(1)), |it| {
        (it.k() as u64, it.m() as u64)
    });
    let large =
        ((survey.total.bytes - survey.saved_bytes - survey.small_bytes) / k).saturating_mul(k + m);
    let small = survey.small_bytes * replicas.max(m + 1);
    large.saturating_add(small + survey.total.versions * ROW_BYTES * replicas)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_admin_api::import::ImportAmount;

    fn survey(bytes: u64) -> Survey {
        Survey {
            total: ImportAmount { versions: 2, bytes },
            small_bytes: 100,
            ..Survey::default()
        }
    }

    #[test]
    fn small_objects_and_rows_are_replicated() {
        let survey = survey(1_000_100);
        assert_eq!(stored_bytes(&survey, 1, None), 1_002_148);
        assert_eq!(stored_bytes(&survey, 3, None), 3_006_444);
        assert_eq!(stored_bytes(&survey, 3, Code::new(2, 2).ok()), 2_006_444);
    }

    #[test]
    fn what_compression_saves_needs_no_room() {
        let survey = Survey {
            saved_bytes: 900_000,
            ..survey(1_000_100)
        };
        assert_eq!(stored_bytes(&survey, 3, None), 306_444);
    }

    #[test]
    fn too_much_is_refused() {
        let top = tempfile::tempdir().unwrap();
        let folders = ["a", "b", "c"].map(|it| top.path().join(it));
        let refusal = check(&survey(u64::MAX), &folders, &ServerArgs::default()).unwrap_err();
        assert!(refusal.message.contains("--takeover-from"), "{refusal}");
    }
}
