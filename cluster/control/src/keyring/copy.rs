//! The file `keyring` in one folder: a checksummed file with the cluster's id and the entries, as postcard.

use super::Entries;
use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::mirror::MirrorFolder;
use ringfort_ring::id::ClusterId;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::message::KeyringEntry;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The name of a keyring's file.
pub const FILE_NAME: &str = "keyring";
const FORMAT_VERSION: u8 = 1;

type Content = (ClusterId, Vec<KeyringEntry>);

#[cfg(test)]
ringfort_pins::pin!("file-keyring", types: [Content]);

pub(super) struct KeyringFile {
    /// Locked during a merge, so a hung disk takes only one thread.
    mirror_folder: Arc<Mutex<MirrorFolder>>,
    cluster: ClusterId,
}

impl KeyringFile {
    pub(super) fn new(mirror_folder: MirrorFolder, cluster: ClusterId) -> Self {
        Self {
            mirror_folder: Arc::new(Mutex::new(mirror_folder)),
            cluster,
        }
    }

    /// Leaves the union of the file and `entries` in both. Once it has started, it completes even if the caller leaves.
    pub(super) async fn merge(&self, entries: Entries) -> Result<(), String> {
        let (mirror_folder, cluster) = (
            Arc::clone(&self.mirror_folder).lock_owned().await,
            self.cluster,
        );
        let merging = spawn_blocking(move || merge(&mirror_folder, cluster, &entries));
        merging.await.map_err(|error| error.to_string())?
    }
}

fn merge(
    mirror_folder: &MirrorFolder,
    cluster: ClusterId,
    entries: &Entries,
) -> Result<(), String> {
    let path = mirror_folder.folder.join(FILE_NAME);
    if !mirror_folder.marker.exists() {
        return Err(format!("the disk of {} is missing", path.display()));
    }
    let mut intact = Vec::new();
    // Both copies are read before anything is written, so a read-only or full disk still yields its keys.
    let second = file::beside(&path, checksummed::SECOND);
    let found = [&path, &second].map(|copy| (copy, read(copy)));
    for (_, content) in &found {
        if let Ok(Some((owner, held))) = content {
            if *owner != cluster {
                return Err(format!("{} belongs to another store", path.display()));
            }
            entries.lock().extend(held.iter().cloned());
            intact.push(held.len());
        }
    }
    if intact.is_empty() {
        for (copy, content) in found {
            if let Err(damage) = content {
                set_aside(copy, &damage).map_err(|error| error.to_string())?;
            }
        }
    }
    let all: Vec<KeyringEntry> = entries.lock().iter().cloned().collect();
    if all.is_empty() || intact == [all.len(); 2] {
        return Ok(());
    }
    let body = postcard::to_vec(&(cluster, all))
        .expect("serialising plain data to a vector does not fail");
    let bytes = file::frame(Kind::Keyring, FORMAT_VERSION, &body);
    file::create_folder(&mirror_folder.folder)
        .and_then(|()| checksummed::write(&path, &bytes, Secrecy::Secret))
        .map_err(|error| error.to_string())
}

/// Adds the keys that it lacks to the keyring in a stopped node's folder. Blocks.
///
/// # Errors
/// If the keyring belongs to another store, or cannot be written.
pub fn add_entries(
    folder: &Path,
    cluster: ClusterId,
    mut new: Vec<KeyringEntry>,
) -> Result<(), String> {
    let own = MirrorFolder {
        folder: folder.to_owned(),
        marker: folder.to_owned(),
    };
    let entries = Entries::default();
    merge(&own, cluster, &entries)?;
    new.retain(|it| {
        entries
            .lock()
            .iter()
            .all(|held| held.material != it.material)
    });
    entries.lock().extend(new);
    merge(&own, cluster, &entries)
}

/// The keys in a keyring's file, or else in its second copy. `None` if there is neither. Repairs nothing. Blocks.
///
/// # Errors
/// If no copy is intact.
pub fn read_entries(path: &Path) -> Result<Option<Vec<KeyringEntry>>, FileError> {
    match (read(path), read(&file::beside(path, checksummed::SECOND))) {
        (Ok(Some((_, entries))), _) | (_, Ok(Some((_, entries)))) => Ok(Some(entries)),
        (Err(error), _) | (_, Err(error)) => Err(error),
        (Ok(None), Ok(None)) => Ok(None),
    }
}

fn read(path: &Path) -> Result<Option<Content>, FileError> {
    let Some(bytes) = file::read(path)? else {
        return Ok(None);
    };
    let damaged = |why: &str| file::damaged(path, why);
    let (version, body) = file::unframe(Kind::Keyring, &bytes).map_err(damaged)?;
    if version != FORMAT_VERSION {
        return Err(damaged("its format version is unknown"));
    }
    let content = postcard::from_bytes(body).map(Some);
    content.map_err(|error| damaged(&error.to_string()))
}

/// Keeps the bytes of a damaged file: they may hold the last copy of a key.
fn set_aside(path: &Path, damage: &FileError) -> Result<(), FileError> {
    let bytes = file::read(path)?.unwrap_or_default();
    let kept = file::beside(path, &format!("damaged-{:08x}", crc32c::crc32c(&bytes)));
    tracing::error!(%damage, kept = %kept.display(), "the keyring is damaged; it is filled again from other disks and nodes");
    file::write_durably(&kept, &bytes, Secrecy::Secret)
}
