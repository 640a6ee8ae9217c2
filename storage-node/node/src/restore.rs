//! Prepares the copy of one disk for the merge: repairs its files, and marks it as restored. Everything here blocks.

use ringfort_control::{disk_layout, file};
use ringfort_engine::restore::DiskCopy;
use ringfort_ring::layout::Layout;
use ringfort_wire::message::{Preparation, RestoreMark};
use std::path::{Path, PathBuf};

/// A checked copy, and the mark that it will get.
#[derive(Debug)]
pub struct PreparedDisk {
    pub folder: PathBuf,
    pub copy: DiskCopy,
    pub mark: RestoreMark,
}

impl PreparedDisk {
    /// Works out the mark, without writing. `newest` is the newest layout in the node's backup. It also stands in for a layout
    /// that the disk has lost.
    #[must_use]
    pub fn plan(folder: &Path, copy: DiskCopy, newest: &Layout) -> Self {
        let own = disk_layout::read(folder).unwrap_or_default();
        let layout = copy.selection().pinned_layout().or(own.as_ref());
        let mut mark = disk_layout::new_mark(copy.ids().0, layout.unwrap_or(newest), newest);
        mark.pinned_at_ms = copy.selection().returns_to_ms();
        mark.preparation = copy.preparation();

        // A prepared disk forgets its pin and its holes when it starts. But until the merge, it still holds the same state.
        let earlier = disk_layout::read_mark(folder).unwrap_or_default();
        let is_auto = mark.preparation != Preparation::Manual;
        if is_auto && earlier.is_pending && copy.pinned_at_ms().is_none() {
            mark.pinned_at_ms = earlier.pinned_at_ms;
            if earlier.preparation == Preparation::AutoWithHoles {
                mark.preparation = earlier.preparation;
            }
        }
        let folder = folder.to_owned();
        Self { folder, copy, mark }
    }

    /// Repairs and marks the disk. Safe to repeat.
    ///
    /// # Errors
    /// What the system has refused.
    pub fn apply(self, newest: &Layout) -> Result<(), String> {
        let Self { folder, copy, mark } = self;
        file::create_folder(&folder.join(disk_layout::FOLDER)).map_err(|it| it.to_string())?;
        if let Some(pinned) = copy.selection().pinned_layout() {
            disk_layout::write(&folder, pinned).map_err(|it| it.to_string())?;
        }
        copy.restore(newest).map_err(|it| it.to_string())?;
        disk_layout::write_mark(&folder, &mark).map_err(|it| it.to_string())
    }
}
