//! Lays out a commit's records and writes them, in order and in few system calls.

use super::PendingRecord;
use crate::segment::file::SegmentFile;
use crate::segment::record_format::HEAD_LEN;
use crate::types::CachePolicy;
use std::io::{self, IoSlice};
use std::ops::Range;

/// Payloads smaller than this are copied into the commit's own buffer, so that the write has fewer and larger parts.
const COPY_BELOW: usize = 2 << 10;

/// Either a range of the commit's own buffer, or borrowed bytes.
enum WriteSlice<'a> {
    Own(Range<usize>),
    Theirs(&'a [u8]),
}

/// Writes the records, followed by `zeros` zero bytes.
pub(super) fn write_commit(
    segment: &SegmentFile,
    commit: &[PendingRecord],
    zeros: usize,
) -> io::Result<()> {
    let mut runs = commit
        .chunk_by(|one, next| one.item.caching == next.item.caching)
        .peekable();
    while let Some(run) = runs.next() {
        write_run(segment, run, if runs.peek().is_none() { zeros } else { 0 })?;
    }
    Ok(())
}

/// Writes adjacent records that have the same caching mode.
fn write_run(segment: &SegmentFile, run: &[PendingRecord], zeros: usize) -> io::Result<()> {
    let Some(first) = run.first() else {
        return Ok(());
    };

    // Enough for the head and state of most rows.
    let mut own: Vec<u8> = Vec::with_capacity(512 * run.len());
    let mut pieces: Vec<WriteSlice<'_>> = Vec::new();
    let mut own_from = 0;
    for prepared in run {
        own.extend_from_slice(&prepared.encoded.front);
        for payload in [&prepared.item.first, &prepared.item.second] {
            if payload.len() < COPY_BELOW {
                own.extend_from_slice(payload);
            } else {
                pieces.push(WriteSlice::Own(own_from..own.len()));
                own_from = own.len();
                pieces.push(WriteSlice::Theirs(payload));
            }
        }
        let written = (HEAD_LEN as u64)
            + u64::from(prepared.location.meta_len)
            + u64::from(prepared.location.payload_len);
        let padding = prepared.location.record_len() - written;
        own.resize(own.len() + usize::try_from(padding).unwrap_or(0), 0);
    }

    let zeros = vec![0; zeros];
    pieces.extend([
        WriteSlice::Own(own_from..own.len()),
        WriteSlice::Theirs(&zeros),
    ]);
    let slices: Vec<IoSlice<'_>> = pieces
        .iter()
        .map(|piece| match piece {
            WriteSlice::Own(range) => IoSlice::new(&own[range.clone()]),
            WriteSlice::Theirs(bytes) => IoSlice::new(bytes),
        })
        .filter(|slice| !slice.is_empty())
        .collect();

    let start = first.location.position.offset;
    match first.item.caching {
        CachePolicy::Keep => segment.file.write_all_at(start, &slices),
        CachePolicy::Bypass => segment.file.write_uncached_at(start, &slices),
    }
}
