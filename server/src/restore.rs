//! `ringfort cluster restore`: prepares the folders of a stopped node or server that come from a backup, or whose system disk is
//! lost. It checks all disks before it changes any.

pub mod backup;
pub mod kit;
mod own_files;
mod refusals;

use crate::failure::{Failure, INCOMPLETE};
use crate::folder::{self, remembered_path};
use crate::node::NodeArgs;
use crate::server::{self, restored};
use crate::settings::absolute;
use kit::Kit;
use ringfort_control::disk_layout;
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_control::keyring;
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::mirror::LayoutCopy;
use ringfort_control::restored::{gaps, risks};
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::restore::{CopyKind, DiskCopy, Selection};
use ringfort_ring::control::place;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeEntry};
use ringfort_storage_node::restore::{PreparedDisk, preview_undone};
use serde::Serialize;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Opens the disk in a folder.
pub type OpenDisk<'a> = &'a dyn Fn(&Path) -> io::Result<Arc<dyn Disk>>;

/// What to restore, and how.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The data folder.
    pub data: PathBuf,
    /// The disks' folders. If this is empty, the saved settings in `data` name them.
    pub disks: Vec<PathBuf>,
    pub kind: CopyKind,
    /// The file of a recovery kit.
    pub kit: Option<PathBuf>,
}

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
    /// The time of the pin that the disks return to, or `None` if they keep everything.
    pub returns_to_ms: Option<u64>,
    /// What else the operator should know. This does not affect the exit code.
    pub warnings: Vec<String>,
    /// The folders that hold a disk.
    #[serde(skip)]
    pub disks: Vec<PathBuf>,
}

impl RestoreReport {
    pub fn exit_code(&self) -> u8 {
        if self.is_whole { 0 } else { INCOMPLETE }
    }
}

/// Restores a data folder and its disks. This function blocks, and is safe to repeat.
pub fn restore(request: &RestoreRequest) -> Result<RestoreReport, Failure> {
    let folders = Folders::find(request)?;
    // No process runs in a folder without a store's files. It may be a mistyped path, so a refusal must leave it as it is.
    let is_in_store = ringfort_os::owner::marker_in(&folders.data).is_some();
    let lock = is_in_store.then(|| folder::open(&folders.data));
    let lock = lock.transpose()?;
    let plan = Plan::check(request, folders, &|it| Ok(Arc::new(OsDisk::open(it)?)))?;

    let data = &plan.folders.data;
    file::create_folder(data).map_err(|error| folder::with_remedy(data, error))?;
    ringfort_os::owner::adopt_folder(data, &plan.folders.disks[0])
        .map_err(|error| failed_at(data, &error))?;
    let _lock = lock.map_or_else(|| folder::open(data), Ok)?;
    plan.carry_out()
}

/// Returns what [`restore`] would report, or how it would refuse. Writes nothing, and blocks.
pub fn preview(request: &RestoreRequest, open: OpenDisk<'_>) -> Result<RestoreReport, Failure> {
    Ok(Plan::check(request, Folders::find(request)?, open)?.report)
}

/// The folders of one process.
struct Folders {
    data: PathBuf,
    /// The folders of its disks, whether or not they have been put back.
    expected: Vec<PathBuf>,
    /// Those that hold a disk. There is at least one.
    disks: Vec<PathBuf>,
    /// The disks of a server that runs several nodes.
    demo_disks: Vec<PathBuf>,
    /// The folders with the process's own files: their copies on a server's disks, and `data`.
    homes: Vec<PathBuf>,
}

impl Folders {
    fn find(request: &RestoreRequest) -> Result<Self, Failure> {
        let data = absolute(&request.data)?;
        let demo_disks = server::disks_of(&data)?;
        let expected: Vec<PathBuf> = match &request.disks[..] {
            [] if demo_disks.is_empty() => remembered(&data)?,
            [] => demo_disks.clone(),
            named => Result::from_iter(named.iter().map(|it| absolute(it)))?,
        };
        let mut disks = expected.clone();
        disks.retain(|it| may_hold_disk(it));
        if disks.is_empty() {
            let why = "put the copy back first, or name the node's data disks with --disk";
            let first = expected[0].display();
            return Err(Failure::usage(format!("{first} holds no disk: {why}")));
        }
        let mut homes = restored::copies(&disks);
        homes.push(data.clone());
        Ok(Self {
            data,
            expected,
            disks,
            demo_disks,
            homes,
        })
    }
}

/// A restore that has checked everything, and changed nothing yet.
struct Plan {
    folders: Folders,
    layout: Layout,
    node: NodeEntry,
    is_server: bool,
    kit: Option<Kit>,
    disks: Vec<PreparedDisk>,
    report: RestoreReport,
}

impl Plan {
    fn check(
        request: &RestoreRequest,
        folders: Folders,
        open: OpenDisk<'_>,
    ) -> Result<Self, Failure> {
        // Reading the records may take hours, so every other refusal comes first.
        let layout = newest_layout(&folders.homes, &folders.disks)?;
        let (selections, mut warnings) = select_all(request, &folders.disks, &layout, open)?;
        let node = own_files::owner(
            &folders.data,
            &layout,
            folders.disks.iter().zip(&selections),
        )?
        .clone();
        let is_server = restored::is_server(&folders.homes, &node);
        let is_alone = is_server && (layout.nodes.len() == 1 || !folders.demo_disks.is_empty());
        // The restore rewrites the saved settings, so they must be readable.
        folder::read_json::<NodeArgs>(&remembered_path(&folders.data))?;
        let kit = request.kit.as_deref().map(Kit::read).transpose()?;
        if let Some(kit) = &kit {
            kit.check_cluster(layout.cluster)?;
        }
        if !is_server {
            own_files::check_secrets(&folders.data, &layout, &node, kit.as_ref())?;
        }
        let missing = missing_disks(&layout, &selections, |it| is_alone || *it == node);
        refusals::check_missing(request, &folders.expected, &missing)?;
        let mut holes = describe_absent_disks(&layout, &selections[0], &missing);
        let copies = verify_all(request, &folders.disks, selections)?;

        if matches!(request.kind, CopyKind::Auto(_)) {
            holes.extend(unreadable_keyrings(&folders.data)?);
        }
        let mut disks = Vec::new();
        for (folder, copy) in folders.disks.iter().zip(copies) {
            holes.extend(
                copy.holes()
                    .iter()
                    .map(|hole| format!("{}/{hole}", folder.display())),
            );
            disks.push(PreparedDisk::plan(folder, copy, &layout));
        }
        let marks = Vec::from_iter(disks.iter().map(|it| &it.mark));
        let returns_to_ms = marks[0].pinned_at_ms;
        // In a cluster, `unsafe-recover` reports these gaps. A lone server does not need that command.
        if is_alone && returns_to_ms.is_none() {
            holes.extend(gaps(&layout, &marks));
        }

        warnings.extend(risks(&marks));
        let unlisted = disks.iter().filter(|it| it.copy.selection().lacks_list());
        warnings.extend(unlisted.map(|it| format!(
            "{} has no readable inventory, so every segment file counts. Files of earlier copies may bring deleted objects and keys back",
            it.folder.display()
        )));

        let report = RestoreReport {
            is_whole: holes.is_empty() && disks.iter().all(|it| it.is_whole),
            pinned_at_ms: disks[0].copy.pinned_at_ms(),
            holes,
            is_rebuilt: false,
            is_alone,
            returns_to_ms,
            warnings,
            disks: folders.disks.clone(),
        };
        Ok(Self {
            folders,
            layout,
            node,
            is_server,
            kit,
            disks,
            report,
        })
    }

    fn carry_out(mut self) -> Result<RestoreReport, Failure> {
        let Folders {
            data,
            homes,
            demo_disks,
            ..
        } = &self.folders;
        let layout = &self.layout;
        self.report.is_rebuilt = match self.is_server {
            true => restored::rebuild(data, homes, layout, &self.node)?,
            false => own_files::rebuild(data, &self.node, self.kit.as_ref())?,
        };
        if let Some(kit) = &self.kit {
            if self.is_server && self.report.is_rebuilt {
                kit.install_secrets(data)?;
            }
            for folder in kit::keyring_folders(data)? {
                kit.install_keys(&folder, layout.cluster)?;
            }
        }
        if demo_disks.is_empty() {
            let mut kept: NodeArgs = folder::read_json(&remembered_path(data))?.unwrap_or_default();
            kept.data = Some(data.clone());
            kept.disk.clone_from(&self.folders.expected);
            folder::write_json(&remembered_path(data), &kept, Secrecy::Plain)?;
        }
        for home in homes {
            LayoutCopy::restore(home, layout).map_err(Failure::start)?;
        }
        let demo_nodes = demo_disks.iter().filter_map(|it| it.parent());
        for folder in demo_nodes.filter(|it| it.is_dir()).chain([data.as_path()]) {
            ringfort_control::restored::mark(folder).map_err(Failure::start)?;
        }

        for disk in self.disks {
            let shown = disk.folder.display().to_string();
            disk.apply(layout)
                .map_err(|why| Failure::failed(format!("{shown}: {why}. Repeat this command")))?;
        }
        Ok(self.report)
    }
}

/// Whether a folder has a disk's files, or cannot be listed. Opening the disk to find out would create its lock file.
fn may_hold_disk(folder: &Path) -> bool {
    let is_of_disk =
        |name: &OsString| name == "anchor" || name.to_string_lossy().starts_with("segment-");
    match file::names_in(folder) {
        Ok(names) => names.iter().flatten().any(is_of_disk),
        Err(_) => true,
    }
}

fn disks_in_use(layout: &Layout) -> BTreeSet<DiskId> {
    let is_used = |disk: &&DiskEntry| disk.standing != DiskStanding::Out;
    layout
        .disks
        .iter()
        .filter(is_used)
        .map(|it| it.id)
        .collect()
}

/// Returns this process's disks that have no copy.
fn missing_disks(
    now: &Layout,
    copies: &[Selection],
    is_own: impl Fn(&NodeEntry) -> bool,
) -> BTreeSet<DiskId> {
    let mut missing = &disks_in_use(now) - &BTreeSet::from_iter(copies.iter().map(|it| it.ids().0));
    missing.retain(|id| now.node_of(*id).is_some_and(&is_own));
    missing
}

/// Returns a message for each `missing` disk, and for each disk that left the cluster after the pin of `copy`.
fn describe_absent_disks(
    now: &Layout,
    copy: &Selection,
    missing: &BTreeSet<DiskId>,
) -> Vec<String> {
    let left = &disks_in_use(copy.pinned_layout().unwrap_or(now)) - &disks_in_use(now);
    // The merge needs every lost disk in one command.
    let flags = String::from_iter(missing.iter().map(|id| format!(" --give-up {id}")));
    let missing = missing.iter().map(|id| format!(
        "disk {id} is missing: put it back and repeat this command. If no missing disk can come back, start, and run \
         `ringfort unsafe-recover --restored{flags}`"
    ));
    let has_left = |id| format!("disk {id} left the cluster after the pin");
    missing.chain(left.into_iter().map(has_left)).collect()
}

/// Returns a message for each keyring that has no intact copy. Without its keys, access keys and encrypted objects do not work.
fn unreadable_keyrings(data: &Path) -> Result<Vec<String>, Failure> {
    let folders = kit::keyring_folders(data)?.into_iter();
    let errors = folders.filter_map(|it| keyring::read_entries(&it.join(keyring::FILE_NAME)).err());
    let advice = "Another node or a recovery kit can also supply its encryption keys";
    Ok(errors.map(|error| format!("{error}. {advice}")).collect())
}

/// Returns the disks that the saved settings in `data` list. Fails if the folder has moved and a disk lies outside it: that
/// path may still be a disk of the original store, which must not be touched.
fn remembered(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let kept: NodeArgs = folder::read_json(&remembered_path(data))?.unwrap_or_default();
    let moved_along = |disk: &Path| match &kept.data {
        Some(then) => Some(data.join(disk.strip_prefix(then).ok()?)),
        // Earlier releases did not save the data folder's own path.
        None => Some(data.join(disk.file_name()?)).filter(|it| may_hold_disk(it)),
    };
    let mut disks = Vec::from_iter(
        kept.disk
            .iter()
            .map(|it| moved_along(it).unwrap_or_else(|| it.clone())),
    );
    if disks.is_empty() {
        disks.push(data.join("disk1"));
    }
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

/// Opens all disks, and chooses their segments. They must all return to the same pin, or to none. Also returns a warning for each
/// disk that undoes clients' writes.
fn select_all(
    request: &RestoreRequest,
    disks: &[PathBuf],
    layout: &Layout,
    open: OpenDisk<'_>,
) -> Result<(Vec<Selection>, Vec<String>), Failure> {
    let mut selections: Vec<Selection> = Vec::new();
    let mut warnings = Vec::new();
    for folder in disks {
        let disk = open(folder).map_err(|error| failed_at(folder, &error))?;
        let refuse = |why| refusals::of_selection(request, folder, &why);
        let selection = Selection::read(disk, request.kind).map_err(refuse)?;
        if let Some(writes) = preview_undone(folder, &selection, layout).map_err(refuse)? {
            let folder = folder.display();
            warnings.push(format!("{folder}: the pin undoes later changes {writes}"));
        }
        if selections
            .iter()
            .any(|it| it.returns_to_ms() != selection.returns_to_ms())
        {
            return Err(refusals::of_mixed_pins(request, folder));
        }
        selections.push(selection);
    }
    Ok((selections, warnings))
}

/// Verifies the records of all disks in parallel.
fn verify_all(
    request: &RestoreRequest,
    disks: &[PathBuf],
    selections: Vec<Selection>,
) -> Result<Vec<DiskCopy>, Failure> {
    let checked = std::thread::scope(|scope| {
        let threads = selections
            .into_iter()
            .map(|it| scope.spawn(move || DiskCopy::verify(it)));
        Vec::from_iter(Vec::from_iter(threads).into_iter().map(|it| it.join()))
    });
    let copies = disks.iter().zip(checked).map(|(folder, copy)| {
        let copy = copy.unwrap_or_else(|panic| resume_unwind(panic));
        copy.map_err(|error| match error.kind() {
            ErrorKind::InvalidData => refusals::of_damage(request, folder, &error.to_string()),
            _ => failed_at(folder, &error),
        })
    });
    copies.collect()
}

fn failed_at(folder: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("{}: {error}", folder.display()))
}
