//! Starts a new segment and closes the old one.

use super::{END_MARKER_ROOM, Writer};
use crate::disk::{is_full, is_transient, sync_failed};
use crate::recovery::io_failure;
use crate::segment::file::{HEADER_LEN, SegmentFile, salt, segment_name};
use crate::segment::location::Position;
use crate::segment::record_format::{Entry, LogOrder, encode, record_len};
use crate::segment::zeros::Preallocation;
use crate::store::SegmentState;
use crate::types::{EngineError, EngineOptions};
use ringfort_ring::invariant;
use ringfort_wire::crc::FrameSums;
use std::io::{self, IoSlice};
use std::sync::Arc;

impl Writer {
    /// Starts a new segment with room for `needed` bytes, and closes the old one.
    pub(super) fn roll(&mut self, needed: u64) -> Result<(), EngineError> {
        let store = &self.store;
        let free = store.ask_free_bytes();
        let least = HEADER_LEN + needed + END_MARKER_ROOM;
        let most = store.options.segment_bytes_max(free);
        let (previous, stored) = {
            let state = store.state.read();
            let segments = &state.segments;
            invariant!(
                segments
                    .values()
                    .all(|it| it.file.first_sequence <= self.next_sequence),
                "sequence number {} is below the first one of an older segment",
                self.next_sequence
            );
            let previous = segments.last_key_value().map_or(0, |(number, _)| *number);
            (previous, segments.values().map(|it| it.end).sum())
        };
        let wanted = most.min(EngineOptions::segment_bytes_beside(stored));
        // The newest segment may be missing. Do not reuse its number, because its file may return.
        let previous = previous.max(store.synced.lock().segment);
        let number = previous + 1;
        let wanted = with_jitter(wanted, salt(store.disk_id, store.cluster, number)[0]).max(least);

        let first_sequence = self
            .lowest_recovered
            .unwrap_or(u64::MAX)
            .min(self.next_sequence);
        let make = |len| {
            SegmentFile::create(
                &*store.disk,
                store.disk_id,
                store.cluster,
                number,
                first_sequence,
                previous,
                len,
            )
        };
        let made = make(wanted).or_else(|error| {
            if error.kind() == io::ErrorKind::AlreadyExists {
                // An earlier, failed attempt left this file behind, so it is safe to remove. It cannot be a segment in use,
                // because its number is not in `segments`.
                store.disk.remove(&segment_name(number))?;
                return make(least);
            }
            if is_full(&error) && wanted > least {
                return make(least);
            }
            if is_transient(&error) {
                // Perhaps too many open files. Close the other segments' files, which can be reopened.
                store.files.close_all();
                return make(wanted);
            }
            Err(error)
        });
        let made = made.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => {
                let why = format!("cannot create a segment: {error}");
                store.gate.close_until_restart(&why)
            }
            // The first attempt to create the segment failed, and left its file behind. The next call removes that file. So fail
            // this one write, and keep the disk open for later writes.
            io::ErrorKind::AlreadyExists => io_failure("create a segment")(error),
            _ => store.refuse("create a segment", &error),
        })?;
        let room_end = made.file.len();
        let room_end = room_end.map_err(|error| store.refuse("measure a segment", &error))?;

        if let Some(old) = self.segment.clone() {
            self.close_segment(&old).inspect_err(|_| {
                // The old segment could not be closed with an end marker, so the new one must not be used. Remove its file, which
                // holds no records yet.
                drop(self.store.disk.remove(&segment_name(number)));
            })?;
        }

        let made = Arc::new(made);
        let begin = made.begin();
        let segment = SegmentState::empty(Arc::clone(&made));
        self.store.state.write().segments.insert(number, segment);
        if self.lowest_recovered.is_none() {
            *self.store.synced.lock() = begin;
            let applying = self.store.apply_gate.lock();
            self.store.set_applied(begin);
            drop(applying);
        }

        self.segment = Some(made);
        self.offset = begin.offset;
        self.room_end = room_end;
        self.zeros = Preallocation::default();
        Ok(())
    }

    fn close_segment(&self, segment: &SegmentFile) -> Result<(), EngineError> {
        let synced = *self.store.synced.lock();
        let end = write_end_marker(segment, self.offset, self.next_sequence, synced);
        let end = end.map_err(|error| self.store.refuse("close a segment", &error))?;
        let mut state = self.store.state.write();
        state.segments.change(segment.number, |state| {
            state.is_closed = true;
            state.end = end;
            state.file = Arc::new(segment.to_read(&self.store.files));
        });
        Ok(())
    }
}

/// Shortens a large segment by a random amount of up to a quarter.
///
/// A disk commits nothing while it switches segments. Replicas get the same writes, so with equal segment sizes they would all
/// switch at the same moment, and writes would stall.
fn with_jitter(len_bytes: u64, random: u8) -> u64 {
    const LARGE_BYTES: u64 = 16 << 20;
    match len_bytes {
        ..LARGE_BYTES => len_bytes,
        _ => len_bytes - len_bytes / 1_024 * u64::from(random),
    }
}

/// Writes an end marker at `offset`, truncates the file after it and syncs. Returns where the segment ends.
pub(crate) fn write_end_marker(
    segment: &SegmentFile,
    offset: u64,
    sequence: u64,
    synced: Position,
) -> io::Result<u64> {
    let encoded = encode(
        &segment.salt,
        &Entry::EndMarker,
        &[],
        LogOrder {
            sequence,
            is_copy: false,
            synced,
        },
        &FrameSums::default(),
    )
    .ok_or_else(|| io::Error::other("an end marker does not fit the format"))?;
    segment
        .file
        .write_all_at(offset, &[IoSlice::new(&encoded.front)])?;
    let end = offset + record_len(encoded.meta_len, encoded.payload_len);
    segment.file.set_len(end)?;
    segment.file.sync().map_err(sync_failed)?;
    Ok(end)
}
