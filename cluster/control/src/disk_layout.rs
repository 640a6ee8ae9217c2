//! The folder `member` of a data disk: its copy of the layout, and the mark of `cluster restore`. Neither holds a secret. Every
//! function blocks, and fails on an I/O error or a damaged file.

use crate::file::{self, FileError, Kind, Secrecy};
use crate::{checksummed, layout_store};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::{Layout, Member};
use ringfort_ring::restore::PastRow;
use ringfort_wire::message::RestoreMark;
use std::path::Path;

pub const FOLDER: &str = "member";
const MARK: &str = "member/restored";
/// A mark without its preparation, which is then the manual one.
const BARE_FORMAT_VERSION: u8 = 1;
/// A mark that is followed by its preparation. Releases below feature level 6 refuse it. They must, because a marked disk opens
/// before its store is raised.
const FORMAT_VERSION: u8 = 2;

/// The layout that a disk last applied. Writes nothing.
pub fn read(disk: &Path) -> Result<Option<Layout>, FileError> {
    layout_store::look_at_layout(&disk.join(FOLDER))
}

/// Replaces it. Creates no folder, so a bare mount point stays empty.
pub fn write(disk: &Path, layout: &Layout) -> Result<(), FileError> {
    layout_store::write(&disk.join(FOLDER), layout)
}

/// Returns the mark for a restored disk that had applied `layout`. `newest` is the newest layout in its node's backup.
pub fn new_mark(id: DiskId, layout: &Layout, newest: &Layout) -> RestoreMark {
    let id_of = |member: &Member| Some(layout.disks.get(usize::from(member.disk))?.id);
    let rows = (0..).zip(&layout.rows).filter_map(|(number, row)| {
        let member = row.deciders().iter().find(|it| id_of(it) == Some(id))?;
        let past = PastRow {
            epoch: row.epoch,
            joined: member.joined,
            holders: row.holders().filter_map(id_of).collect(),
        };
        Some((PartitionId(number), past))
    });
    RestoreMark {
        is_pending: true,
        revoked: &layout.revoked | &newest.revoked,
        rows: rows.collect(),
        ..RestoreMark::default()
    }
}

/// Whether a disk is marked, and has not served since.
pub fn is_pending(disk: &Path) -> Result<bool, FileError> {
    Ok(read_mark(disk)?.is_pending)
}

/// A disk's mark; an empty one if it was never restored.
pub fn read_mark(disk: &Path) -> Result<RestoreMark, FileError> {
    let path = disk.join(MARK);
    let decode = |bytes: &[u8]| match file::unframe(Kind::Restored, bytes)? {
        (BARE_FORMAT_VERSION, body) => postcard::from_bytes(body).map_err(|_| "it is malformed"),
        (FORMAT_VERSION, body) => {
            let (mark, preparation) = postcard::from_bytes(body).map_err(|_| "it is malformed")?;
            Ok(RestoreMark {
                preparation,
                ..mark
            })
        }
        _ => Err("this release does not support its format version"),
    };
    let damaged = |why: &str| file::damaged(&path, why);
    Ok(checksummed::look(&path, |it| decode(it).map_err(damaged))?.unwrap_or_default())
}

pub fn write_mark(disk: &Path, mark: &RestoreMark) -> Result<(), FileError> {
    let body = postcard::to_vec(&(mark, mark.preparation)).expect("a mark is plain data");
    let framed = file::frame(Kind::Restored, FORMAT_VERSION, &body);
    checksummed::write(&disk.join(MARK), &framed, Secrecy::Plain)
}
