//! What `cluster restore` does to a node's own folder.

use crate::acceptor::ControlAcceptor;
use crate::file::{self, FileError};
use crate::{checksummed, horizons};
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
