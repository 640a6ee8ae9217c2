//! Cuts the [second copy of the catalog](crate::catalog_copy) back to the log that a restore keeps.
//!
//! The copy may name rows after the pin, or rows that were written after the segments were copied. The restored log grows into
//! their positions, so damage there would bring them back.

use super::Selection;
use crate::catalog_copy::{self, NAME, push_copy};
use crate::pin::replace_file;
use crate::segment::file::HEADER_LEN;
use crate::segment::scan::Record;
use crate::segment::window::to_usize;
use std::io;

/// Rewrites the file without the rows that the kept log does not reach. Writes nothing if it has none.
pub(super) fn drop_later_rows(selection: &Selection) -> io::Result<()> {
    let (disk, ids) = (&*selection.disk, selection.ids());
    let last = selection.kept.last().max(selection.missing.last());
    let is_kept = |record: &Record| {
        let at = record.location.position;
        Some(&at.segment) <= last && selection.covers(at)
    };
    if catalog_copy::find(disk, ids, &|_, _, it| !is_kept(it)).is_empty() {
        return Ok(());
    }

    let mut bytes = vec![0; to_usize(HEADER_LEN)];
    for row in catalog_copy::find(disk, ids, &|_, _, it| is_kept(it)).into_values() {
        let (entry, sequence) = (&row.record.entry, row.record.head.sequence);
        let (at, payload) = (row.record.location.position, [&row.payload[..], &[]]);
        push_copy(&mut bytes, ids, entry, sequence, at, payload)
            .ok_or(io::ErrorKind::InvalidInput)?;
    }
    replace_file(disk, NAME, &bytes)
}
