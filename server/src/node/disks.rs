//! The folders of a node's disks: those named now, and those that its own folder remembers.

use super::settings::{NodeArgs, NodeSettings};
use crate::failure::Failure;
use crate::folder::probe;
use crate::folder::{self, remembered_path};
use crate::settings::absolute;
use crate::start_advice::wrong_folders;
use ringfort_control::file::Secrecy;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_storage_node::folders::{
    DiskFolders, FoldersError, Held, counted_on, look_into, says_new,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Decides which folders to open, from those named now (`args`) and those remembered. Returns those whose disk is away.
pub(super) fn settle(
    settings: &mut NodeSettings,
    args: &NodeArgs,
    layout: Option<&Layout>,
    node: NodeId,
) -> Result<Vec<PathBuf>, Failure> {
    let Some(kept) = folder::read_json::<NodeArgs>(&remembered_path(&settings.data))? else {
        return Ok(Vec::new());
    };
    let named: &[PathBuf] = match args.disk.is_empty() {
        true => &[],
        false => &settings.disks,
    };
    let chosen = choose(&settings.data, named, &kept, (layout, node));
    let (disks, awaited) = chosen.map_err(|error| wrong_folders(&error, layout, "--disk"))?;
    settings.disks = disks;
    Ok(awaited)
}

/// Chooses the disk folders, from those named now and those that the node's own folder remembers. Returns all folders, and those whose
/// disk is away.
pub(crate) fn choose(
    data: &Path,
    named: &[PathBuf],
    kept: &NodeArgs,
    (layout, node): (Option<&Layout>, NodeId),
) -> Result<(Vec<PathBuf>, Vec<PathBuf>), FoldersError> {
    let default = [data.join("disk1")];
    let remembered = match kept.disk.is_empty() {
        true => &default[..],
        false => &kept.disk,
    };
    // Each folder is inspected once, because a hung one costs seconds.
    let inspect = |folder: &Path| (look_into(folder), says_new(folder));
    let likely = if named.is_empty() { remembered } else { named };
    let seen: BTreeMap<_, _> = likely
        .iter()
        .cloned()
        .zip(probe::each(likely, inspect))
        .collect();
    let seen = RefCell::new(seen);
    let look = |folder: &Path| {
        let mut seen = seen.borrow_mut();
        let found = seen
            .entry(folder.to_owned())
            .or_insert_with(|| probe::one(folder, inspect));
        found.unwrap_or((Held::Unknown, false))
    };
    let folders = DiskFolders {
        data,
        named,
        remembered,
        data_then: kept.data.as_deref(),
        is_replicated: layout.is_some_and(|layout| layout.replicas > 1),
        counted_on: counted_on(layout, node),
        is_known: &|disk| layout.is_some_and(|layout| layout.disk(disk).is_some()),
        look: &|folder| look(folder).0,
        says_new: &|folder| look(folder).1,
    };
    let chosen = folders.choose()?;
    let awaited = folders.awaited(&chosen);
    Ok((chosen, awaited))
}

/// Keeps the folders for later starts, once the node has begun with them.
pub(super) fn remember(settings: &NodeSettings) -> Result<(), Failure> {
    let path = remembered_path(&settings.data);
    let Some(mut kept) = folder::read_json::<NodeArgs>(&path)? else {
        return Ok(());
    };
    let data = Some(settings.data.clone());
    if (&kept.data, &kept.disk) == (&data, &settings.disks) {
        return Ok(());
    }
    (kept.data, kept.disk) = (data, settings.disks.clone());
    folder::write_json(&path, &kept, Secrecy::Plain)
}

/// The folders that a node which does not run would open.
pub fn remembered_disks(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let data = absolute(data)?;
    let kept = folder::read_json(&remembered_path(&data))?.unwrap_or_default();
    choose(&data, &[], &kept, (None, NodeId::default()))
        .map(|(disks, _)| disks)
        .map_err(Failure::usage)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_engine::disk::os::OsDisk;
    use ringfort_engine::{Engine, EngineOptions};
    use ringfort_ring::id::{ClusterId, DiskId};
    use std::sync::Arc;

    #[test]
    fn a_node_that_was_moved_opens_the_disk_that_it_had() {
        let parent = tempfile::tempdir().unwrap();
        let first = parent.path().join("n1");
        let second = parent.path().join("moved");
        let id = NodeId::from_u128(1);
        let args = NodeArgs::default();
        let mut settings = NodeSettings::new(&args, &first, id).unwrap();
        crate::folder::open(&first).unwrap();
        settings.remember().unwrap();
        let disk = OsDisk::open(&first.join("disk1")).unwrap();
        let ids = (DiskId([1; 16]), ClusterId([2; 16]));
        drop(Engine::create(Arc::new(disk), ids.0, ids.1, EngineOptions::default()).unwrap());
        settle(&mut settings, &args, None, id).unwrap();
        assert_eq!(settings.disks, [first.join("disk1")]);
        std::fs::rename(&first, &second).unwrap();
        let mut settings = NodeSettings::new(&args, &second, id).unwrap();
        settle(&mut settings, &args, None, id).unwrap();
        remember(&settings).unwrap();
        assert_eq!(settings.disks, [second.join("disk1")]);
        assert_eq!(remembered_disks(&second).unwrap(), settings.disks);
        // The previous release reads the paths as they are stored.
        let kept: NodeArgs = folder::read_json(&remembered_path(&second))
            .unwrap()
            .unwrap();
        assert_eq!(kept.disk, settings.disks);
    }
}
