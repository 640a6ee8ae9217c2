//! What `cluster restore` does to a node's own folder, and what the marks of all disks say about a backup.

use crate::acceptor::ControlAcceptor;
use crate::file::{self, FileError};
use crate::{checksummed, horizons};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_wire::message::RestoreMark;
use std::path::Path;

/// Makes the node abstain, because it has forgotten promises. It also forgets the disks' horizons, which may be newer than the
/// copies of those disks. Blocks.
///
/// # Errors
/// I/O errors.
pub fn mark(folder: &Path) -> Result<(), FileError> {
    ControlAcceptor::mark_lost(folder)?;
    let horizons = folder.join(horizons::FILE_NAME);
    file::remove(&horizons)?;
    file::remove(&file::beside(&horizons, checksummed::SECOND)).map(drop)
}

/// Why these copies may lack data that is older than all of them.
#[must_use]
pub fn warnings(layout: &Layout, marks: &[&RestoreMark]) -> Vec<String> {
    let is_short = |id: PartitionId| {
        let members = layout.row(id)?.deciders();
        let pasts = marks.iter().filter_map(|it| it.rows.get(&id));
        // Copies from before and after a move do not add up: they may hold the same fragment, or have missed the same write.
        let sets = Vec::from_iter(pasts.map(|it| it.holders.chunks(members.len().max(1)).next()));
        let alike = sets.iter().map(|a| sets.iter().filter(|b| a == *b).count());
        (alike.max().unwrap_or(0) < layout.sources_min(id, members)).then_some(())
    };
    let short = (0..layout.partition_count()).filter_map(|it| is_short(PartitionId(it)));
    let mut warnings = Vec::new();
    if let count @ 1.. = short.count() {
        warnings.push(format!(
            "{count} partitions lack copies, or moved between them: objects of any age may be LOST"
        ));
    }
    if (marks.iter()).any(|it| it.pinned_at_ms != marks[0].pinned_at_ms) {
        let why =
            "the copies are not all from one pin: what changed between them may be LOST, or back";
        warnings.push(why.to_owned());
    }
    warnings
}
