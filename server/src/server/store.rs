//! The one node of a store. The first folder of `--data` is its own, each further one is a disk. Its `settings.json` has the
//! format of `ringfort node`.

use super::manifest::{ServerManifest, node_ids};
use super::settings::ServerArgs;
use crate::failure::Failure;
use crate::folder::probe;
use crate::folder::{self, remembered_path};
use crate::missing::MissingFolders;
use crate::node::{NodeArgs, advertised, choose_disks};
use crate::settings::absolute;
use crate::start_advice::wrong_folders;
use ringfort_control::file::{self, Secrecy};
use ringfort_control::layout_store::look_at_layout;
use ringfort_engine::disk::os::NOT_OF_A_DISK;
use ringfort_os::hardware::Hardware;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{DiskEntry, Layout};
use ringfort_storage_node::folders::{FoldersError, counted_on};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The node, and what its folder remembers from this start on.
#[derive(Debug)]
pub(super) struct Store {
    node: NodeId,
    kept: NodeArgs,
    awaited: Vec<PathBuf>,
}

impl Store {
    /// From the folders of `--data`, and what its `home` remembers of earlier starts.
    pub(super) fn open(
        home: &Path,
        folders: &[PathBuf],
        args: &ServerArgs,
        layout: Option<&Layout>,
        node: NodeId,
    ) -> Result<Self, Failure> {
        let (data, named) = named(folders)?;
        let kept = folder::read_json::<NodeArgs>(&remembered_path(home))?;
        let reached_at = reached_at(args, kept.as_ref())?;
        let (disk, awaited) = match kept {
            None => (named, Vec::new()),
            Some(kept) => {
                // The first folder alone names the store, not its disks.
                let named: &[PathBuf] = if folders.len() > 1 { &named } else { &[] };
                choose_disks(&data, named, &kept, (layout, node))
                    .map_err(|error| wrong_folders(&error, layout, "--data"))?
            }
        };
        let kept = NodeArgs {
            data: Some(data),
            listen: reached_at.as_ref().map(|(listen, _)| *listen),
            advertise: reached_at.map(|(_, advertised)| advertised),
            disk,
            ..NodeArgs::default()
        };
        Ok(Self {
            node,
            kept,
            awaited,
        })
    }

    /// The folders of its disks.
    pub(super) fn disks(&self) -> &[PathBuf] {
        &self.kept.disk
    }

    /// Those of them whose disk was away at the start.
    pub(super) fn awaited(&self) -> &[PathBuf] {
        &self.awaited
    }

    /// Also waits for the disks whose file system is missing, even if the layout no longer needs them.
    pub(super) fn await_missing(&mut self, missing: &MissingFolders) {
        missing.await_among(&self.kept.disk, &mut self.awaited);
    }

    /// Whether two of its disks are on one device, and fail together. `None` if the system does not say.
    pub(super) fn shares_a_device(&self) -> Option<bool> {
        let mut present = self.kept.disk.clone();
        present.retain(|disk| !self.awaited.contains(disk));
        share_a_device(&present)
    }

    /// How many of its disks get no data.
    pub(super) fn unused(&self, layout: &Layout) -> usize {
        let own = layout.node(self.node).map(|(index, _)| index);
        let is_used = |disk: &&DiskEntry| {
            Some(usize::from(disk.node)) == own && layout.weight_bytes(disk) > 0
        };
        let used = layout.disks.iter().filter(is_used).count();
        self.kept.disk.len().saturating_sub(used)
    }

    /// Where the store listens for other processes, and the address that they use. `None` if no node can join the store.
    pub(super) fn reached_at(&self) -> Option<(SocketAddr, &str)> {
        self.kept.listen.zip(self.kept.advertise.as_deref())
    }

    /// Keeps it for later starts, once the disks are open.
    pub(super) fn remember(&self, data: &Path) -> Result<(), Failure> {
        let path = remembered_path(data);
        if folder::read_json::<NodeArgs>(&path)?.as_ref() == Some(&self.kept) {
            return Ok(());
        }
        folder::write_json(&path, &self.kept, Secrecy::Plain)
    }
}

/// Whether two of these folders are on one device. `None` if the system does not say. Blocks.
pub(super) fn share_a_device(folders: &[PathBuf]) -> Option<bool> {
    let found = probe::each(folders, |folder| Hardware::of(folder).devices);
    let found = Vec::from_iter(found.into_iter().map(Option::unwrap_or_default));
    let mut seen = BTreeSet::new();
    let is_shared = found.iter().flatten().any(|device| !seen.insert(device));
    (is_shared || !found.iter().any(BTreeSet::is_empty)).then_some(is_shared)
}

/// The store's own folder, and those of its disks, by the folders of `--data`.
pub(super) fn named(folders: &[PathBuf]) -> Result<(PathBuf, Vec<PathBuf>), Failure> {
    let data = absolute(&folders[0])?;
    let mut disks = vec![data.join("disk1")];
    for folder in &folders[1..] {
        disks.push(absolute(folder)?);
    }
    Ok((data, disks))
}

/// Refuses settings that a start would refuse, as far as that is known without opening disks: the store may be running.
pub(super) fn check(folders: &[PathBuf], args: &ServerArgs) -> Result<(), Failure> {
    let (data, named) = named(folders)?;
    let kept = folder::read_json::<NodeArgs>(&remembered_path(&data))?;
    reached_at(args, kept.as_ref())?;
    let Some(kept) = kept.filter(|_| folders.len() > 1) else {
        return Ok(());
    };
    // A disk inside the store's own folder moves with it.
    let now = |disk: PathBuf| {
        let then = kept.data.as_deref();
        let inside = then.and_then(|then| disk.strip_prefix(then).ok());
        inside.map(|inside| data.join(inside)).unwrap_or(disk)
    };
    let disks: Vec<PathBuf> = kept.disk.iter().cloned().map(now).collect();
    // The layout gives only the number of disks. If that many are named again, the others may have been emptied and removed.
    let named_again = disks.iter().filter(|disk| named.contains(disk)).count();
    if counted_disks(&data)?.is_some_and(|counted| counted <= named_again) {
        return Ok(());
    }
    for disk in disks.into_iter().filter(|disk| !named.contains(disk)) {
        // An empty folder may be left out, because its disk may have moved to another folder.
        let names = file::names_in(&disk).map_err(Failure::start)?;
        let is_of_a_disk = |name: &OsString| NOT_OF_A_DISK.iter().all(|other| name != other);
        if names.is_some_and(|names| names.iter().any(is_of_a_disk)) {
            return Err(wrong_folders(&FoldersError::LeftOut(disk), None, "--data"));
        }
    }
    Ok(())
}

/// How many disks of the store's own node the layout counts on; `None`: there is no layout.
fn counted_disks(data: &Path) -> Result<Option<usize>, Failure> {
    let layout = look_at_layout(data).map_err(Failure::start)?;
    let made = folder::read_json::<ServerManifest>(&data.join("server.json"))?;
    let Some((layout, made)) = layout.zip(made) else {
        return Ok(None);
    };
    let own = node_ids(data, &made)?[0];
    Ok(Some(counted_on(Some(&layout), own).len()))
}

/// Where the store listens for other processes and the address that they use, from settings and earlier starts. A remembered
/// address counts only for the remembered `--node-listen`.
fn reached_at(
    args: &ServerArgs,
    kept: Option<&NodeArgs>,
) -> Result<Option<(SocketAddr, String)>, Failure> {
    let kept_listen = kept.and_then(|kept| kept.listen);
    let Some(listen) = args.node_listen.or(kept_listen) else {
        return match &args.advertise {
            None if !args.peer.is_empty() || args.moved_from.is_some() => Err(Failure::usage(
                "--peer and --moved-from are for a server with --node-listen: leave them out",
            )),
            None => Ok(None),
            Some(_) => Err(Failure::usage(
                "--advertise is the address at which others reach --node-listen: give both",
            )),
        };
    };
    let kept_advertise = kept.and_then(|kept| kept.advertise.as_deref());
    let said = args.advertise.as_deref();
    // An address that the store already runs with is not judged again.
    if let Some(kept) = kept_advertise
        .filter(|kept| kept_listen == Some(listen) && said.is_none_or(|said| said == *kept))
    {
        return Ok(Some((listen, kept.to_owned())));
    }
    advertised(listen, said).map(|advertised| Some((listen, advertised)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_control::layout_store::LayoutStore;
    use ringfort_ring::id::{ClusterId, DiskId};
    use ringfort_ring::layout::DiskStanding;

    #[test]
    fn a_store_opens_the_disks_that_it_had_and_those_that_are_new() {
        let parent = tempfile::tempdir().unwrap();
        let at = |name: &str| parent.path().join(name);
        let node = NodeId::from_u128(1);
        let open = |folders: &[PathBuf]| {
            Store::open(&folders[0], folders, &ServerArgs::default(), None, node)
        };
        crate::folder::open(&at("a")).unwrap();
        let first = open(&[at("a"), at("b")]).unwrap();
        assert_eq!(first.disks(), [at("a").join("disk1"), at("b")]);
        first.remember(&at("a")).unwrap();
        assert_eq!(open(&[at("a")]).unwrap().disks(), first.disks());
        let more = open(&[at("a"), at("b"), at("c")]).unwrap();
        assert_eq!(more.disks(), [at("a").join("disk1"), at("b"), at("c")]);
        assert_eq!(first.reached_at(), None);
        // Folders that are not there yet are on no disk.
        assert_eq!(first.shares_a_device(), None);
        for disk in first.disks() {
            crate::folder::open(disk).unwrap();
        }
        assert_ne!(first.shares_a_device(), Some(false));
        assert_eq!(
            crate::node::remembered_disks(&at("a")).unwrap(),
            first.disks()
        );
    }

    #[test]
    fn settings_are_checked_against_what_the_store_remembers() {
        let parent = tempfile::tempdir().unwrap();
        let at = |name: &str| parent.path().join(name);
        let folders = [at("a"), at("b"), at("c")];
        for folder in [&at("a"), &at("a").join("disk1"), &at("b"), &at("c")] {
            crate::folder::open(folder).unwrap();
        }
        let none = ServerArgs::default();
        let store = Store::open(&folders[0], &folders, &none, None, NodeId::from_u128(1)).unwrap();
        store.remember(&at("a")).unwrap();
        // An empty folder may be left out, because its disk may have moved.
        assert_eq!(check(&folders[..2], &none), Ok(()));
        file::write_durably(&at("c").join("anchor"), b"", Secrecy::Plain).unwrap();
        let refusal = check(&folders[..2], &none).unwrap_err().message;
        assert!(refusal.contains("also has the disk folder"), "{refusal}");
        assert_eq!(check(&folders, &none), Ok(()));
        assert_eq!(check(&folders[..1], &none), Ok(()));
        // The layout counts on two disks, and then on none but those that are named.
        let cluster = ClusterId::from_u128(7);
        let made = serde_json::json!({
            "cluster": cluster.to_string(), "nodes": [NodeId::from_u128(1).to_string()], "replicas": 1, "partitions": 1,
            "is_store": true
        });
        folder::write_json(&at("a").join("server.json"), &made, Secrecy::Plain).unwrap();
        let mut layout = crate::server::spare::tests::layout(cluster);
        for id in [2, 3] {
            layout
                .disks
                .push(DiskEntry::new(DiskId::from_u128(id), 0, 1));
        }
        let layouts = LayoutStore::open(&at("a"), cluster).unwrap();
        layouts.adopt(layout.clone()).unwrap();
        assert!(check(&folders[..2], &none).is_err());
        layout.version += 1;
        layout.disks[2].standing = DiskStanding::Out;
        layouts.adopt(layout).unwrap();
        assert_eq!(check(&folders[..2], &none), Ok(()));
        let unreachable = ServerArgs {
            node_listen: Some("0.0.0.0:1".parse().unwrap()),
            ..none
        };
        assert!(check(&folders, &unreachable).is_err());
    }

    #[test]
    fn the_advice_for_a_lost_disk_fits_the_number_of_replicas() {
        let layout = crate::server::spare::tests::layout(ClusterId::from_u128(7));
        let gone = FoldersError::Gone {
            folder: "/b c".into(),
            is_there: true,
            disk: DiskId::from_u128(1),
        };
        let only = wrong_folders(&gone, Some(&layout), "--data");
        assert!(
            only.message.contains("echo lost > '/b c/new-disk'"),
            "{only}"
        );
        assert!(only.steps[1].gives_up_data && !only.message.contains("is filled"));
    }

    #[test]
    fn the_address_for_others_is_remembered_and_changes_with_the_settings() {
        let args = |listen: Option<&str>, advertise: Option<&str>| ServerArgs {
            node_listen: listen.map(|listen| listen.parse().unwrap()),
            advertise: advertise.map(str::to_owned),
            ..ServerArgs::default()
        };
        let kept = |(listen, advertise): (SocketAddr, String)| NodeArgs {
            listen: Some(listen),
            advertise: Some(advertise),
            ..NodeArgs::default()
        };
        let none = args(None, None);
        assert_eq!(reached_at(&none, None).unwrap(), None);
        assert!(reached_at(&args(None, Some("h:1")), None).is_err());
        assert!(reached_at(&args(Some("0.0.0.0:1"), None), None).is_err());
        let first = reached_at(&args(Some("0.0.0.0:1"), Some("h:1")), None);
        let first = first.unwrap().unwrap();
        let kept = kept(first.clone());
        assert_eq!(reached_at(&none, Some(&kept)).unwrap(), Some(first));
        let moved = reached_at(&args(Some("10.0.0.1:2"), None), Some(&kept)).unwrap();
        assert_eq!(moved.unwrap().1, "10.0.0.1:2");
    }
}
