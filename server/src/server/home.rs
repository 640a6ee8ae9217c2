//! The folder that a server runs from: the first of `--data`, or a further disk's copy of its files while the first is missing,
//! unreadable, read-only or hung.

use super::folders::{ANCHOR, FOLDER, NESTED, check_order};
use super::{promotion, spare};
use crate::failure::Failure;
use crate::folder::probe;
use crate::folder::{self, remembered_path};
use crate::node::NodeArgs;
use crate::settings::{absolute, data_folder};
use crate::start_advice::missing_majority;
use ringfort_control::acceptor::ControlAcceptor;
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::mirror::{LayoutCopy, Mirror, MirrorFolder, Vote, is_majority};
use ringfort_engine::disk::os::NEW_DISK;
use ringfort_ring::id::NodeId;
use std::path::{Path, PathBuf};

const MADE: &str = "server.json";

/// Where a start finds the server's own files.
pub(super) struct ServerHome {
    first: PathBuf,
    /// The folders of `--data` that answer, with the home in place of the first.
    folders: Vec<PathBuf>,
    /// The copies on further disks, by folder.
    copies: Vec<(PathBuf, LayoutCopy)>,
    /// The newest of all copies, once the home has caught up with it.
    base: Option<LayoutCopy>,
}

impl ServerHome {
    /// Chooses it. If `is_check`, writes nothing. Blocks.
    pub(super) fn find(named: &[PathBuf], is_check: bool) -> Result<Self, Failure> {
        let first = named[0].clone();
        let mut folders = named.to_vec();
        if probe::one(&first, promotion::is_candidate) == Some(true) {
            promotion::check(named)?;
            match is_check {
                true => folders[0] = first.join(FOLDER),
                false => promotion::promote(named)?,
            }
        }
        let further = if named.len() > 1 {
            named[1..].to_vec()
        } else {
            remembered(&first)
        };
        let mut copies = Vec::new();
        let found = probe::each(&further, |disk| {
            (
                promotion::has_begun(disk),
                LayoutCopy::read(&disk.join(FOLDER)),
            )
        });
        let mut hung = Vec::new();
        for (disk, found) in further.iter().zip(found) {
            match found {
                // The disk would look broken, and the operator might give it up.
                Some((true, _)) => {
                    return Err(Failure::usage(format!(
                        "{} has replaced its server's first folder: name it first with --data, and leave out the old one",
                        disk.display()
                    )));
                }
                Some((_, Ok(Some(copy)))) => copies.push((disk.join(FOLDER), copy)),
                // The mirror repairs or reports such a copy.
                Some((_, Ok(None) | Err(_))) => {}
                None => hung.push(disk),
            }
        }
        let substitutes = copies.iter().rev().filter(|(folder, copy)| {
            copy.is_mirrored() && copy.layout.replicas > 1 && folder.join(MADE).exists()
        });
        let is_usable = if is_check { is_present } else { is_writable };
        if let Some((substitute, _)) = substitutes.max_by_key(|(_, copy)| copy.rank())
            && probe::one(&first, is_usable) != Some(true)
        {
            tracing::error!(
                first = %first.display(),
                copy = %substitute.display(),
                "the first --data folder is missing, unusable or hung; running from a copy of the server's own files"
            );
            folders[0].clone_from(substitute);
        }
        data_folder(folders.first())?;
        // A first start waits for every folder: their number decides that of the replicas.
        if !copies.is_empty() || remembered_path(&folders[0]).exists() {
            folders.retain(|folder| !hung.contains(&folder));
        }
        check_order(&folders)?;
        Ok(Self {
            first,
            folders,
            copies,
            base: None,
        })
    }

    /// The folder with the server's own files.
    pub(super) fn path(&self) -> &Path {
        &self.folders[0]
    }

    /// The folder from which to read the store's own files before it is opened. If the first folder is new, or was away at the last
    /// start, that is the newest copy. Blocks.
    pub(super) fn source(&self) -> &Path {
        let own = LayoutCopy::read(self.path()).ok().flatten();
        let is_ahead = |copy: &LayoutCopy| match &own {
            Some(own) => own.layout.cluster == copy.layout.cluster && own.rank() < copy.rank(),
            None => !self.path().join(MADE).exists(),
        };
        let ahead = self.copies.iter().filter(|(_, copy)| is_ahead(copy));
        let newest = ahead.max_by_key(|(_, copy)| copy.rank());
        newest.map_or(self.path(), |(folder, _)| folder)
    }

    /// Whether no start has got as far as a layout, so that the store's shape can still change. Blocks.
    pub(super) fn is_unused(&self) -> bool {
        self.copies.is_empty()
            && !remembered_path(self.path()).exists()
            && matches!(LayoutCopy::read(self.path()), Ok(None))
    }

    /// That folder, followed by the further ones that answer.
    pub(super) fn folders(&self) -> &[PathBuf] {
        &self.folders
    }

    /// Returns how many disks answer. A later start may name only the first folder, which remembers the others.
    pub(super) fn disk_count(&self) -> usize {
        self.folders.len().max(1 + self.copies.len())
    }

    /// Takes over what has happened while this folder was away. The process must have locked it. Blocks.
    pub(super) fn catch_up(&mut self) -> Result<(), FileError> {
        let home = &self.folders[0];
        // Opening the layout reports a damaged one.
        let own = LayoutCopy::read(home).ok().flatten();
        let copies = self.copies.iter().filter(|(_, copy)| {
            own.as_ref()
                .is_none_or(|own| own.layout.cluster == copy.layout.cluster)
        });
        self.base = LayoutCopy::newest(copies.clone().map(|(_, copy)| copy).chain(&own));
        let Some(base) = &self.base else {
            return Ok(());
        };
        if own
            .as_ref()
            .map_or(base.is_mirrored(), |own| own.layout != base.layout)
        {
            base.install(home)?;
        }
        let is_first = *home == self.first;
        let is_replaced = own.as_ref().is_some_and(|own| !own.is_mirrored());
        if is_first && (is_replaced || base.vote() == Vote::InFirstFolder) {
            return Ok(());
        }
        if let Some((newest, _)) = copies
            .max_by_key(|(_, copy)| copy.rank())
            .filter(|_| is_first)
        {
            spare::bring_back(newest, home)?;
        }
        if base.layout.nodes.len() == 1 {
            ControlAcceptor::reset(home)
        } else if is_first && base.vote() == Vote::Suspended {
            Ok(())
        } else {
            ControlAcceptor::mark_lost(home)
        }
    }

    /// Refuses a start if a missing disk may hold a newer layout than all that are present. Going on would fork the layout, and that
    /// disk would return as an old copy and lose its data. New and replaced folders know no layout, so they do not count. Blocks.
    pub(super) fn check_majority(&self, awaited: &[PathBuf]) -> Result<(), Failure> {
        let has_first = self.path() == self.first;
        let base = self.base.as_ref().filter(|base| base.is_mirrored());
        let Some(base) = base.filter(|_| !has_first || !awaited.is_empty()) else {
            return Ok(());
        };
        let first = has_first
            .then(|| LayoutCopy::read(&self.first).ok().flatten())
            .flatten();
        let in_first = spare::count_mirrored(&base.layout, &first);
        let present = in_first
            + spare::count_mirrored(&base.layout, self.copies.iter().map(|(_, copy)| copy));
        let total = remembered(self.path()).len() + 1;
        if is_majority(present, total, in_first > 0) {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "the layout is on only {present} of the server's {total} disks, and a missing one may have newer data"
        )).with_steps(missing_majority(awaited)))
    }

    /// Keeps the layout on a majority of the first folder and the `further` disks from now on. Blocks.
    pub(super) fn mirror(
        &self,
        layouts: &LayoutStore,
        node: NodeId,
        further: &[PathBuf],
    ) -> Result<(), Failure> {
        let Some(layout) = layouts.current().filter(|_| !further.is_empty()) else {
            return Ok(());
        };
        let first = absolute(&self.first)?;
        let home = absolute(self.path())?;
        let mut mirror_folders = vec![MirrorFolder {
            marker: first.join(MADE),
            folder: first,
        }];
        mirror_folders.extend(further.iter().map(|disk| MirrorFolder {
            folder: disk.join(FOLDER),
            marker: disk.join(ANCHOR),
        }));
        let mut base = self
            .base
            .clone()
            .unwrap_or_else(|| LayoutCopy::first((*layout).clone()));
        base.layout = (*layout).clone();
        let mirror = Mirror::begin(mirror_folders, &home, node, base).map_err(|error| {
            Failure::failed(format!(
                "{error}. Mount the missing disks, make them writable, and start again"
            ))
        })?;
        layouts.mirror_with(mirror);
        Ok(())
    }
}

/// The folder in which a command finds the admin token: the first of `--data`, or else a further disk's copy.
pub fn for_commands(named: &[PathBuf]) -> Option<PathBuf> {
    let own_or_copy = |folder: &Path| {
        let stores = [folder.to_owned(), folder.join(NESTED)].into_iter();
        let places = stores.flat_map(|it| [it.clone(), it.join(FOLDER)]);
        let mut places = places.filter(|it| !folder::is_on_failed_disk(it));
        places.find(|it| remembered_path(it).is_file() || folder::admin_token_path(it).is_file())
    };
    let find = |folders: &[PathBuf]| {
        folders
            .iter()
            .find_map(|it| probe::one(it, own_or_copy).flatten())
    };
    find(named)
        .or_else(|| find(&probe::one(named.first()?, super::minio::recorded_folders)?))
        .or_else(|| named.first().cloned())
}

/// All folders from which the server of these `--data` folders may run, the first one first. Those that are away are returned
/// separately. `None` if the folders are not a server's.
pub fn all_homes(named: &[PathBuf]) -> Option<(Vec<PathBuf>, Vec<PathBuf>)> {
    let manifest = |home: &Path| {
        probe::one(home, |it| {
            folder::copies::read(&it.join(MADE)).ok().flatten()
        })
        .flatten()
    };
    let found = absolute(&for_commands(named)?).ok()?;
    let own = manifest(&found)?;
    let kept = folder::read_json::<NodeArgs>(&remembered_path(&found));
    let kept = kept.ok().flatten().unwrap_or_default();
    let copies = kept.disk.iter().skip(1).map(|disk| disk.join(FOLDER));
    let mut homes: Vec<_> = kept.data.into_iter().chain(copies).collect();
    let real = |home: &Path| probe::one(home, |it| it.canonicalize().ok()).flatten();
    // A store that was moved or copied remembers folders that are not its own.
    if !homes.iter().any(|home| real(home) == real(&found)) {
        homes = named.chunks(1).filter_map(for_commands).collect();
    }
    Some(
        homes
            .into_iter()
            .partition(|home| manifest(home).as_ref() == Some(&own)),
    )
}

/// The further disks of earlier starts. Opening the store reports damaged settings.
fn remembered(first: &Path) -> Vec<PathBuf> {
    let kept = folder::read_json::<NodeArgs>(&remembered_path(first));
    let kept = kept.ok().flatten().unwrap_or_default();
    let now = |disk: &PathBuf| {
        let inside = kept
            .data
            .as_deref()
            .and_then(|then| disk.strip_prefix(then).ok());
        inside.map_or_else(|| disk.clone(), |inside| first.join(inside))
    };
    kept.disk.iter().skip(1).map(now).collect()
}

/// Whether the first folder can be read, and is more than a mount point.
fn is_present(first: &Path) -> bool {
    let has_disk = |disk: &Path| disk.join(ANCHOR).exists() || disk.join(NEW_DISK).exists();
    let made = folder::copies::read(&first.join(MADE));
    made.is_ok_and(|made| made.is_some() || has_disk(&first.join("disk1")) || has_disk(first))
}

fn is_writable(first: &Path) -> bool {
    let path = first.join("probe");
    is_present(first)
        && file::write_durably(&path, b"\n", Secrecy::Plain)
            .and_then(|()| file::remove(&path))
            .is_ok()
}
