//! Sorts the folders of a backup by node. It goes by the ids in the folders, because their saved paths lead to the live store.

use crate::failure::Failure;
use crate::folder;
use ringfort_engine::disk::Disk;
use ringfort_engine::salvage::LogReader;
use ringfort_ring::control::place;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::level::Level;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The copies of some or all nodes of one cluster.
pub struct Backup {
    pub copies: Vec<NodeCopy>,
    /// The nodes that have disks in service, but no copy.
    pub missing_nodes: Vec<String>,
    pub level: Level,
}

/// The folders that one run of `cluster restore` would get.
pub struct NodeCopy {
    pub node: String,
    /// The data folder. If the backup has none, the first disk stands in for an empty one.
    pub data: PathBuf,
    pub disks: Vec<PathBuf>,
}

/// The node ids in `identity.json` or `server.json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeIds {
    id: Option<String>,
    nodes: Vec<String>,
}

impl Backup {
    /// Assigns each disk to its node, and finds that node's data folder among `folders`. Blocks, and writes nothing.
    pub fn sort(
        disks: BTreeMap<PathBuf, Arc<dyn Disk>>,
        folders: &[PathBuf],
        layouts: &[Layout],
    ) -> Result<Self, Failure> {
        let layout = layouts.iter().max_by_key(|it| place(it)).ok_or_else(|| {
            Failure::usage("these folders hold no layout: add the copy of a --data folder")
        })?;
        // A server keeps spare copies of its own files inside its disks.
        let is_spare = |folder: &Path| folder.parent().is_some_and(|it| disks.contains_key(it));
        let homes = homes_by_node(folders.iter().filter(|it| !is_spare(it)))?;

        let mut seen = BTreeSet::new();
        let mut copies: Vec<NodeCopy> = Vec::new();
        for (folder, disk) in disks {
            let shown = folder.display().to_string();
            let log = LogReader::open(disk).map_err(|error| super::failed_at(&folder, &error))?;
            let ids = log.map(|it| it.ids());
            if ids.is_some_and(|(id, cluster)| cluster != layout.cluster || !seen.insert(id)) {
                return Err(Failure::usage(format!(
                    "{shown} is from another cluster, or is a second copy of a disk: check one backup at a time"
                )));
            }
            let node = ids.and_then(|(id, _)| layout.node_of(id));
            let home = match node {
                Some(node) => homes.get(&node.id.to_string()),
                None => homes.values().find(|it| folder.starts_with(it)),
            };
            let node = node.map_or(shown, |it| it.name.clone());
            let data = home.unwrap_or(&folder).clone();
            match copies
                .iter_mut()
                .find(|it| it.data == data || it.node == node)
            {
                Some(copy) => copy.disks.push(folder),
                None => copies.push(NodeCopy {
                    node,
                    data,
                    disks: vec![folder],
                }),
            }
        }

        let used = layout
            .disks
            .iter()
            .filter(|it| it.standing != DiskStanding::Out);
        let name_of = |disk| layout.node_of(disk).map(|it| it.name.clone());
        let needed = BTreeSet::from_iter(used.filter_map(|it| name_of(it.id)));
        let given = BTreeSet::from_iter(seen.into_iter().filter_map(name_of));
        Ok(Self {
            copies,
            missing_nodes: Vec::from_iter(&needed - &given),
            level: layout.level,
        })
    }
}

fn homes_by_node<'a>(
    folders: impl Iterator<Item = &'a PathBuf>,
) -> Result<BTreeMap<String, PathBuf>, Failure> {
    let mut homes = BTreeMap::new();
    for home in folders {
        for name in ["identity.json", "server.json"] {
            let ids: NodeIds = folder::read_json(&home.join(name))?.unwrap_or_default();
            homes.extend(
                ids.nodes
                    .into_iter()
                    .chain(ids.id)
                    .map(|id| (id, home.clone())),
            );
        }
    }
    Ok(homes)
}
