//! Chooses a new store's erasure code, and checks that its disks have room for the volume.

use super::survey::Survey;
use crate::failure::Failure;
use crate::server::ServerArgs;
use crate::server::manifest::{default_replicas, wanted_code};
use crate::settings::absolute;
use crate::settings::storage::StorageSettings;
use ringfort_admin_api::figures::bytes;
use ringfort_ring::code::Code;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

pub(super) const ADVICE: &str = "MinIO's files are unchanged. Make room, or mount a new volume in this one's place, and name \
    MinIO's with --takeover-from";
/// A version's records in the log and the index.
const ROW_BYTES: u64 = 1024;

/// Sets MinIO's code in `args`, unless the operator has chosen the redundancy. Blocks.
pub(super) fn plan(
    survey: &Survey,
    folders: &[PathBuf],
    args: &mut ServerArgs,
) -> Result<(), Failure> {
    if args.code.is_none() && args.replicas.is_none() {
        args.code = usual_code(survey, folders.len()).map(|it| it.to_string());
    }
    let replicas = args.replicas.unwrap_or(default_replicas(folders.len()));
    let share = stored_bytes(survey, replicas, wanted_code(args)?) / folders.len() as u64;
    let engine = StorageSettings::from(&*args).engine(folders.len());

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

/// The code of most versions, if Ringfort has it, and it fits on the disks.
fn usual_code(survey: &Survey, disks: usize) -> Option<Code> {
    let (&(k, m), _) = survey.codes.iter().max_by_key(|(_, versions)| **versions)?;
    Code::all().find(|it| (it.k(), it.m()) == (k, m) && it.width() <= disks)
}

/// Estimates what the volume takes on all disks together.
fn stored_bytes(survey: &Survey, replicas: u8, code: Option<Code>) -> u64 {
    let replicas = u64::from(replicas);
    let (k, m) = code.map_or((1, replicas.saturating_sub(1)), |it| {
        (it.k() as u64, it.m() as u64)
    });
    let large = ((survey.total.bytes - survey.small_bytes) / k).saturating_mul(k + m);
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
            codes: [((2, 2), 9), ((3, 1), 1)].into(),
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
    fn several_drives_get_minios_code_and_too_much_is_refused() {
        let top = tempfile::tempdir().unwrap();
        let folders = ["a", "b", "c", "d"].map(|it| top.path().join(it));
        for (disks, code) in [(1, None), (3, None), (4, Some("2+2"))] {
            let mut args = ServerArgs::default();
            let refusal = plan(&survey(u64::MAX), &folders[..disks], &mut args).unwrap_err();
            assert!(refusal.message.contains("--takeover-from"), "{refusal}");
            assert_eq!(args.code.as_deref(), code);
        }
    }
}
