//! Prepares the copy of one disk for the merge: repairs its files, and marks it as restored. Everything here blocks.

use crate::replica::live_copy::{has_stopped, is_crashed_original, is_live_copy};
use ringfort_control::{disk_layout, file};
use ringfort_engine::restore::{DiskCopy, Refusal, Selection};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_wire::message::{Preparation, RestoreMark};
use std::path::{Path, PathBuf};

/// A checked copy, and the mark that it will get.
#[derive(Debug)]
pub struct PreparedDisk {
    pub folder: PathBuf,
    pub copy: DiskCopy,
    pub mark: RestoreMark,
    /// Whether the copy is known to have all that the disk had at its pin, at its stop, or at one moment of its run.
    pub is_whole: bool,
}

impl PreparedDisk {
    /// Works out the mark, without writing. `newest` is the newest layout in the node's backup. It also stands in for a layout
    /// that the disk has lost.
    pub fn plan(folder: &Path, mut copy: DiskCopy, newest: &Layout) -> Self {
        // A file copy that has run without a restore no longer knows what it lacked.
        let mut has_run_as_copy = false;
        copy.review_stop(|noted| {
            has_run_as_copy = noted == Some(true) && is_live_copy(folder);
            noted.unwrap_or_else(|| has_stopped(folder))
        });
        // Running disks are not copied at the same moment, so a row on one may lack its body on another.
        let is_whole = match copy.selection().returns_to_ms() {
            None if has_run_as_copy => false,
            _ => copy.is_whole() || (has_one_disk(newest) && copy.is_gapless()),
        };

        let own = disk_layout::read(folder).unwrap_or_default();
        let layout = copy.selection().pinned_layout().or(own.as_ref());
        let mut mark = disk_layout::new_mark(copy.ids().0, layout.unwrap_or(newest), newest);
        mark.pinned_at_ms = copy.selection().returns_to_ms();
        mark.preparation = copy.preparation();

        // A prepared disk forgets its pin and its holes when it starts. But until the merge, it still holds the same state.
        let earlier = disk_layout::read_mark(folder).unwrap_or_default();
        let is_auto = mark.preparation != Preparation::Manual;
        if is_auto && earlier.is_pending && copy.pinned_at_ms().is_none() {
            // A disk that names another pin is a newer copy, which has overwritten all but the mark of a trial.
            if copy.selection().has_forgotten_pin {
                mark.pinned_at_ms = earlier.pinned_at_ms;
            }
            if earlier.preparation == Preparation::AutoWithHoles {
                mark.preparation = earlier.preparation;
            }
        }
        let folder = folder.to_owned();
        Self {
            folder,
            copy,
            mark,
            is_whole,
        }
    }

    /// Repairs and marks the disk. Safe to repeat.
    ///
    /// # Errors
    /// What the system has refused.
    pub fn apply(self, newest: &Layout) -> Result<(), String> {
        let Self {
            folder, copy, mark, ..
        } = self;
        file::create_folder(&folder.join(disk_layout::FOLDER)).map_err(|it| it.to_string())?;
        if let Some(pinned) = copy.selection().pinned_layout() {
            disk_layout::write(&folder, pinned).map_err(|it| it.to_string())?;
        }
        copy.restore(newest).map_err(|it| it.to_string())?;
        disk_layout::write_mark(&folder, &mark).map_err(|it| it.to_string())
    }
}

/// Describes the clients' writes that the disk in `folder` undoes by returning to its pin, if there are any.
///
/// A backup is made while the store runs, and its later writes may be torn, so it returns to its pin unasked. Any other files may be
/// the only ones with those writes. A cluster's crashed disks pass for a backup, because nothing tells them from snapshots.
///
/// # Errors
/// `NeedsChoice` if the operator must decide; `Io`.
pub fn preview_undone(
    folder: &Path,
    selection: &Selection,
    newest: &Layout,
) -> Result<Option<String>, Refusal> {
    selection.check_starts(newest)?;
    let doubt = if selection
        .noted_stop()
        .unwrap_or_else(|| has_stopped(folder))
    {
        Some("it was stopped while it was pinned")
    } else if selection.has_started_since_pin(newest) {
        Some("it has started since its pin")
    } else if has_one_disk(newest) && is_crashed_original(folder) {
        Some("it is the store's only disk, or a snapshot of it")
    } else {
        None
    };
    selection.preview_undone(doubt)
}

fn has_one_disk(layout: &Layout) -> bool {
    let disks = layout.disks.iter();
    disks.filter(|it| it.standing != DiskStanding::Out).count() == 1
}
