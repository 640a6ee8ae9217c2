//! Refuses to create a store while the settings point to another one: by `--store-id`, or by a MinIO volume in another folder.

use super::manifest::ServerManifest;
use crate::failure::Failure;
use crate::folder::probe;
use crate::input::ranges;
use crate::missing::{self, MountTable, resolve};
use crate::settings::minio_variables::MinioVariables;
use ringfort_control::file;
use ringfort_ring::id::ClusterId;
use std::path::{Path, PathBuf};

/// The variables that name MinIO's folders. The last one is of Bitnami's image.
const VOLUME_VARIABLES: [&str; 4] = [
    "MINIO_VOLUMES",
    "MINIO_ENDPOINTS",
    "MINIO_ARGS",
    "MINIO_DATA_DIR",
];
/// It stays after a takeover and its clean-up, so it also marks a store that has replaced MinIO.
const SYSTEM_FOLDER: &str = ".minio.sys";

/// Refuses a `folder` that does not hold the store of `--store-id`. `made` is the store that it holds.
pub(super) fn check_id(
    wanted: &str,
    folder: &Path,
    made: Option<&ServerManifest>,
) -> Result<(), Failure> {
    let id = ClusterId::parse(wanted).ok_or_else(|| {
        Failure::usage(format!(
            "--store-id {wanted}: give the id that `ringfort status --verbose` shows as `cluster`"
        ))
    })?;
    let found = match made.map(|it| ClusterId::parse(&it.cluster)) {
        None => "no store".to_owned(),
        Some(Some(other)) if other != id => format!("the store {other}"),
        // The start reports a damaged file.
        Some(_) => return Ok(()),
    };
    // Not a usage error: the volume may be mounted in a moment.
    Err(Failure::failed(format!(
        "{} holds {found}, but --store-id expects the store {id}: mount its volume, and start again. To use the folder as it is, \
         leave out --store-id (RINGFORT_STORE_ID)",
        folder.display()
    )))
}

/// Refuses a new store in the `named` folders if a variable names a MinIO volume in another folder. Blocks.
pub(super) fn check_variables(
    named: &[PathBuf],
    mut variables: MinioVariables,
) -> Result<(), Failure> {
    let named = Vec::from_iter(named.iter().map(|it| resolve(it)));
    for variable in VOLUME_VARIABLES {
        let listed = variables.take_list(variable);
        let folders = listed.iter().flat_map(|it| ranges::expand(local_path(it)));
        for folder in folders.filter(|it| !it.is_file() && !named.contains(&resolve(it))) {
            // A folder that this user cannot read may hold a volume.
            if !matches!(folder.join(SYSTEM_FOLDER).try_exists(), Ok(false)) {
                return Err(refusal(
                    &folder,
                    &format!("which {variable} names"),
                    &format!("unset {variable}"),
                ));
            }
            missing::check_mounted(&folder)?;
        }
    }
    Ok(())
}

/// In a container, refuses a new, empty store in the `named` folders if a mount, or a folder at its top, is a MinIO volume. Blocks.
pub(super) fn check_mounts(named: &[PathBuf]) -> Result<(), Failure> {
    if named.iter().any(|it| it.join(SYSTEM_FOLDER).exists()) {
        return Ok(());
    }
    let is_system = |point: &&Path| {
        ["/proc", "/sys", "/dev"]
            .iter()
            .any(|it| point.starts_with(it))
    };
    let mounts = MountTable::read();
    let points = Vec::from_iter(
        mounts
            .points()
            .filter(|it| !is_system(it))
            .map(Path::to_owned),
    );
    let volumes = probe::each(&points, |point| {
        // Some mounts are files, or belong to another user.
        let names = file::names_in(point).ok().flatten().unwrap_or_default();
        let below = names.iter().map(|it| point.join(it));
        let mut folders = std::iter::once(point.to_owned()).chain(below);
        folders.find(|it| it.join(SYSTEM_FOLDER).is_dir())
    });
    match volumes.into_iter().flatten().flatten().next() {
        Some(volume) => Err(refusal(
            &volume,
            "which is mounted in this container",
            "start once without that mount",
        )),
        None => Ok(()),
    }
}

/// A distributed MinIO names its folders by URLs.
fn local_path(listed: &str) -> &Path {
    let after_scheme = listed.split_once("://").map(|(_, rest)| rest);
    let path = after_scheme.and_then(|it| it.get(it.find('/')?..));
    Path::new(path.unwrap_or(listed))
}

fn refusal(volume: &Path, origin: &str, override_step: &str) -> Failure {
    Failure::usage(format!(
        "not creating a new store, because MinIO's data is in {}, {origin}. To take it over, name MinIO's folders in place of the \
         present ones: `ringfort server FOLDER`. For an empty store, {override_step}",
        volume.display()
    ))
}
