//! `ringfort cluster restore`: prepares the folders of a stopped node or server that come from a backup, or whose system disk is
//! lost. It checks all disks before it changes any.

mod own_files;

use crate::failure::Failure;
use crate::folder::{self, remembered_path};
use crate::node::{NodeArgs, remembered_disks};
use crate::server::{self, restored};
use crate::settings::absolute;
use ringfort_control::disk_layout;
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::mirror::LayoutCopy;
use ringfort_control::restored::warnings;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::restore::{CopyKind, DiskCopy};
use ringfort_ring::control::place;
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeEntry};
use ringfort_ring::level;
use ringfort_storage_node::folders::{Held, look_into};
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What a restore has found.
#[derive(Debug, Serialize)]
pub struct RestoreReport {
    /// Whether these folders are known to be complete. For an atomic copy, this trusts the operator's claim that it is atomic.
    pub is_whole: bool,
    /// The time of the backup pin, if the copy was made under one.
    pub pinned_at_ms: Option<u64>,
    /// A message for each disk, segment or byte range that is missing or damaged.
    pub holes: Vec<String>,
    /// Whether the process's own files, such as its identity, were missing and have been recreated.
    pub is_rebuilt: bool,
    /// Whether the folders belong to a lone server. Its next start finishes the restore, without `unsafe-recover`.
    pub is_alone: bool,
}

/// Restores the data folder `data` and the disks in `named`. If `named` is empty, restores the disks that the folder's saved
/// settings list. This function blocks, and is safe to repeat.
pub fn restore(
    data: &Path,
    named: &[PathBuf],
    kind: CopyKind,
    may_raise_level: bool,
) -> Result<RestoreReport, Failure> {
    let data = &absolute(data)?;
    let demo_disks = server::disks_of(data)?;
    let folders: Vec<PathBuf> = match named {
        [] if demo_disks.is_empty() => remembered(data)?,
        [] => demo_disks.clone(),
        named => Result::from_iter(named.iter().map(|it| absolute(it)))?,
    };
    let mut disks = folders.clone();
    disks.retain(|it| matches!(look_into(it), Held::Disk(_) | Held::Unknown));
    if disks.is_empty() {
        let why = "put the copy back first, or name the node's data disks with --disk";
        let first = folders[0].display();
        return Err(Failure::usage(format!("{first} holds no disk: {why}")));
    }

    // Check everything before the first change.
    let _lock = folder::open(data)?;
    let mut homes = restored::copies(&disks);
    homes.push(data.clone());
    let layout = newest_layout(&homes, &disks)?;
    let copies = check_all(&disks, kind)?;
    let node = own_files::owner(data, &layout, disks.iter().zip(&copies))?;
    let is_server = restored::is_server(&homes, node);
    let is_alone = is_server && (layout.nodes.len() == 1 || !demo_disks.is_empty());
    if is_alone && layout.level < level::CLUSTER_RESTORE && !may_raise_level {
        return Err(Failure::usage(format!(
            "a restore raises this store from feature level {} to {}, which older releases cannot run: add --raise-level",
            layout.level,
            level::CLUSTER_RESTORE
        )));
    }
    if may_raise_level && !is_alone {
        return Err(Failure::usage(
            "--raise-level is for a lone server: for a cluster, give it to `ringfort unsafe-recover --restored`",
        ));
    }

    // Restore the process's own files.
    let is_rebuilt = match is_server {
        true => restored::rebuild(data, &homes, &layout, node)?,
        false => own_files::rebuild(data, &layout, node)?,
    };
    if demo_disks.is_empty() {
        let mut kept: NodeArgs = folder::read_json(&remembered_path(data))?.unwrap_or_default();
        kept.data = Some(data.clone());
        kept.disk = folders;
        folder::write_json(&remembered_path(data), &kept, Secrecy::Plain)?;
    }
    for home in &homes {
        LayoutCopy::restore(home, &layout).map_err(Failure::start)?;
    }
    let demo_nodes = demo_disks.iter().filter_map(|it| it.parent());
    for folder in demo_nodes.filter(|it| it.is_dir()).chain([data.as_path()]) {
        ringfort_control::restored::mark(folder).map_err(Failure::start)?;
    }

    let mut holes = missing_disks(&layout, &copies, |it| is_alone || it == node);
    let pinned_at_ms = copies[0].pinned_at_ms();
    let pin = pinned_at_ms.filter(|_| kind == CopyKind::Pinned);
    let mut marks = Vec::new();
    for (folder, copy) in disks.iter().zip(copies) {
        let (id, _) = copy.ids();
        let shown = folder.display();
        if let Some(then) = copy.pinned_layout() {
            file::create_folder(&folder.join(disk_layout::FOLDER)).map_err(Failure::start)?;
            disk_layout::write(folder, then).map_err(Failure::start)?;
        }
        let failed = |why| Failure::failed(format!("{shown}: {why}. Repeat this command"));
        let found = copy.restore(&layout).map_err(failed)?;
        holes.extend(found.iter().map(|hole| format!("{shown}/{hole}")));
        marks.push(disk_layout::mark_restored(folder, id, &layout, pin).map_err(Failure::start)?);
    }

    // In a cluster, `unsafe-recover` prints these warnings. A lone server does not need that command, so report them here.
    if is_alone && pin.is_none() {
        holes.extend(warnings(&layout, &Vec::from_iter(&marks)));
    }
    let is_whole = kind != CopyKind::Live && holes.is_empty();
    Ok(RestoreReport {
        is_whole,
        pinned_at_ms,
        holes,
        is_rebuilt,
        is_alone,
    })
}

/// Returns a message for each of this process's disks that has no copy, and for each disk that left the cluster after the pin.
fn missing_disks(
    now: &Layout,
    copies: &[DiskCopy],
    is_own: impl Fn(&NodeEntry) -> bool,
) -> Vec<String> {
    let used = |layout: &Layout| {
        let is_used = |disk: &&DiskEntry| disk.standing != DiskStanding::Out;
        BTreeSet::from_iter(layout.disks.iter().filter(is_used).map(|it| it.id))
    };
    let left = &used(copies[0].pinned_layout().unwrap_or(now)) - &used(now);
    let mut missing = &used(now) - &BTreeSet::from_iter(copies.iter().map(|it| it.ids().0));
    missing.retain(|id| now.node_of(*id).is_some_and(&is_own));

    let missing = missing.iter().map(|id| format!(
        "disk {id} is missing: put it back and repeat this command. If it is lost, start, and run `ringfort unsafe-recover \
         --restored --give-up {id}`"
    ));
    let has_left = |id| format!("disk {id} left the cluster after the pin");
    missing.chain(left.into_iter().map(has_left)).collect()
}

/// Returns the disks that the saved settings in `data` list. Fails if the folder has moved and a disk lies outside it: that
/// path may still be a disk of the original store, which must not be touched.
fn remembered(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let kept: NodeArgs = folder::read_json(&remembered_path(data))?.unwrap_or_default();
    let disks = remembered_disks(data)?;
    match disks.iter().find(|it| !it.starts_with(data)) {
        Some(outside) if kept.data.as_deref() != Some(data) => Err(Failure::usage(format!(
            "{} has moved, so {} may be a disk of its original: name the restored folders, a server's with --data and a node's \
             with --disk",
            data.display(),
            outside.display()
        ))),
        _ => Ok(disks),
    }
}

fn newest_layout(homes: &[PathBuf], disks: &[PathBuf]) -> Result<Layout, Failure> {
    let own = homes.iter().map(|it| look_at_layout(it));
    let copies = own.chain(disks.iter().map(|it| disk_layout::read(it)));
    let warn = |error: &FileError| tracing::warn!(%error, "skipping a copy of the layout");
    let intact = copies.filter_map(|copy| copy.inspect_err(warn).ok()?);
    intact.max_by_key(place).ok_or_else(|| Failure::usage(
        "these folders hold no layout: put the file `layout` of any node or gateway into --data. Without one, `ringfort extract` \
         still reads the objects",
    ))
}

/// Locks and checks all disks in parallel, without changing any.
fn check_all(disks: &[PathBuf], kind: CopyKind) -> Result<Vec<DiskCopy>, Failure> {
    let check = |folder: &Path| DiskCopy::check(Arc::new(OsDisk::open(folder)?), kind);
    let checked = std::thread::scope(|scope| {
        let threads = Vec::from_iter(disks.iter().map(|it| scope.spawn(move || check(it))));
        Vec::from_iter(threads.into_iter().map(|it| it.join()))
    });

    let mut copies: Vec<DiskCopy> = Vec::new();
    for (folder, copy) in disks.iter().zip(checked) {
        let refusal = |why: String| {
            Failure::failed(format!(
                "{}: {why}. Nothing was changed. Take another backup, or leave out --to-pin and --atomic to save what this one has",
                folder.display()
            ))
        };
        let copy = copy.unwrap_or_else(|panic| resume_unwind(panic));
        let copy = copy.map_err(|error| match error.kind() {
            ErrorKind::InvalidData => refusal(error.to_string()),
            _ => Failure::failed(format!("{}: {error}", folder.display())),
        })?;
        let pinned = copy.pinned_at_ms();
        if kind == CopyKind::Pinned && copies.iter().any(|it| it.pinned_at_ms() != pinned) {
            return Err(refusal("the other disks have another pin".to_owned()));
        }
        copies.push(copy);
    }
    Ok(copies)
}
