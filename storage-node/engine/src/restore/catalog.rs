//! Cuts the [second copy of the catalog](crate::catalog_copy) back to the log that a restore keeps.
//!
//! The copy may name rows after the pin, or rows that were written after the segments were copied. The restored log grows into
//! their positions, so damage there would bring them back.

use super::Selection;
use crate::catalog_copy::{self, NAME};
use crate::pin::replace_file;
use crate::segment::file::{HEADER_LEN, salt};
use crate::segment::record_format::{LogOrder, RECORD_ALIGN, encode};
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

    let salt = salt(ids.0, ids.1, 0);
    let mut bytes = vec![0; to_usize(HEADER_LEN)];
    for row in catalog_copy::find(disk, ids, &|_, _, it| is_kept(it)).into_values() {
        let entry = &row.record.entry;
        let order = LogOrder {
            sequence: row.record.head.sequence,
            is_copy: true,
            synced: row.record.location.position,
        };
        let record = encode(
            &salt,
            entry,
            &entry.encode_fields(),
            order,
            &row.payload,
            &[],
        );
        bytes.extend(record.ok_or(io::ErrorKind::InvalidInput)?.front);
        bytes.extend(row.payload);
        bytes.resize(bytes.len().next_multiple_of(to_usize(RECORD_ALIGN)), 0);
    }
    replace_file(disk, NAME, &bytes)
}
