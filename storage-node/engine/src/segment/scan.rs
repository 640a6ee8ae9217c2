//! Scans a segment record by record, trusting nothing. Reports valid records, bad ranges and the end.

use super::file::{HEADER_LEN, SegmentFile};
use super::location::{Location, Position};
use super::record_format::{
    COMMIT_ALIGN, Entry, FRAME_LEN, HEAD_LEN, MAGIC, RECORD_ALIGN, RecordHeader, frame_sum,
    head_crc, is_known_version, named_crc,
};
use super::window::{ReadMode, Window, to_usize};
use bytes::Bytes;
use ringfort_wire::seal::matches_digest;
use std::io;

const WINDOW_LEN: usize = 1 << 20;
/// A smaller window for scans that skip payloads, where most read-ahead is wasted.
const HEADS_WINDOW_LEN: usize = 64 << 10;
/// The most that a scrub reads ahead.
const EXPECTED_BYTES_MAX: u64 = 8 << 20;

/// A record that was found.
#[derive(Clone, Debug)]
pub struct Record {
    pub(crate) location: Location,
    pub head: RecordHeader,
    pub entry: Entry,
    /// Whether the payload matches its checksums. A scan that does not verify payloads notices only an unreadable state.
    pub(crate) is_payload_good: bool,
    /// A row's state (empty if the payload is bad).
    pub state: Bytes,
    /// Whether a chunk's bytes differ from its digest. Always `false` if the scan does not hash chunks.
    pub has_wrong_digest: bool,
}

/// One item that a scan finds.
#[derive(Debug)]
pub enum ScanItem {
    Record(Box<Record>),
    /// Bytes that are neither a record nor unwritten. They extend to the next record or the end of the data.
    Bad {
        from: u64,
        to: u64,
    },
    /// The end of what was written.
    End {
        at: u64,
        is_closed: bool,
    },
}

/// A scan over one segment.
#[derive(Debug)]
pub struct Scanner<'a> {
    segment: &'a SegmentFile,
    file_len: u64,
    offset: u64,
    verifies: bool,
    hashes_chunks: bool,
    window: Window,
    /// The offset at which the caller expects to stop, if it has said so. The first read goes that far, and later ones are short.
    expected_end: Option<u64>,
    pending: Option<ScanItem>,
    is_done: bool,
}

fn newer(kind: u8, version: u8) -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        format!("record kind {kind}, version {version}, was written by a newer release"),
    )
}

impl<'a> Scanner<'a> {
    /// Scans from `offset` (0 for the first record). If `verifies` is set, also reads and verifies payloads.
    pub fn new(segment: &'a SegmentFile, offset: u64, verifies: bool) -> io::Result<Self> {
        Ok(Self {
            segment,
            file_len: segment.file.len()?,
            offset: offset.max(HEADER_LEN),
            verifies,
            hashes_chunks: false,
            window: Window::default(),
            expected_end: None,
            pending: None,
            is_done: false,
        })
    }

    /// Scans from `offset` to `end`, so that concurrent appends are not seen. Verifies payloads and hashes chunks, past the
    /// page cache. The caller expects to stop after about `expected_bytes`.
    pub fn up_to(
        segment: &'a SegmentFile,
        offset: u64,
        end: u64,
        expected_bytes: u64,
    ) -> io::Result<Self> {
        let mut scanner = Self::new(segment, offset, true)?;
        scanner.file_len = scanner.file_len.min(end);
        scanner.hashes_chunks = true;
        scanner.window.mode = ReadMode::Uncached;
        scanner.expected_end = Some(offset + expected_bytes.min(EXPECTED_BYTES_MAX));
        Ok(scanner)
    }

    /// Scans a whole segment without its payloads, however much of it is unreadable.
    pub(crate) fn to_salvage(segment: &'a SegmentFile) -> io::Result<Self> {
        let mut scanner = Self::new(segment, 0, false)?;
        scanner.window.mode = ReadMode::Salvaging;
        Ok(scanner)
    }

    /// The current offset. Everything before it has been scanned.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The next item, or `None` after the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<ScanItem>> {
        if let Some(found) = self.pending.take() {
            self.is_done = matches!(found, ScanItem::End { .. });
            return Ok(Some(found));
        }
        if self.is_done {
            return Ok(None);
        }
        if let Some(record) = self.record_at(self.offset)? {
            return Ok(Some(self.step_over(record)));
        }

        let end_of_last = self.offset;
        // Zeros up to the next commit boundary are padding, not part of the bad range.
        let gap_end = end_of_last
            .next_multiple_of(COMMIT_ALIGN)
            .min(self.file_len.max(end_of_last));
        let from = match self.last_written(end_of_last, gap_end)? {
            None => gap_end,
            Some(_) => end_of_last,
        };

        let next = self.find_record(end_of_last + RECORD_ALIGN)?;
        match next {
            Some(record) => {
                let to = record.location.position.offset;
                let found = self.step_over(record);
                if to == from {
                    return Ok(Some(found));
                }
                self.is_done = false;
                self.pending = Some(found);
                Ok(Some(ScanItem::Bad { from, to }))
            }
            None => {
                let end = ScanItem::End {
                    at: end_of_last,
                    is_closed: false,
                };
                let Some(to) = self.last_written(from, self.file_len)? else {
                    self.is_done = true;
                    return Ok(Some(end));
                };
                self.pending = Some(end);
                Ok(Some(ScanItem::Bad { from, to }))
            }
        }
    }

    fn step_over(&mut self, record: Record) -> ScanItem {
        let end = record.location.position.offset + record.location.record_len();
        if matches!(record.entry, Entry::EndMarker) {
            self.is_done = true;
            return ScanItem::End {
                at: end,
                is_closed: true,
            };
        }
        self.offset = end;
        ScanItem::Record(Box::new(record))
    }

    fn find_record(&mut self, from: u64) -> io::Result<Option<Record>> {
        let mut offset = from;
        while offset + HEAD_LEN as u64 <= self.file_len {
            if self.bytes(offset, MAGIC.len())? == MAGIC
                && let Some(record) = self.record_at(offset)?
            {
                return Ok(Some(record));
            }
            offset += RECORD_ALIGN;
        }
        Ok(None)
    }

    /// The offset just past the last non-zero byte in a range.
    fn last_written(&mut self, from: u64, to: u64) -> io::Result<Option<u64>> {
        let mut at = from;
        let mut last = None;
        while at < to {
            let len = to_usize(to - at).min(WINDOW_LEN);
            let bytes = self.bytes(at, len)?;
            if let Some(index) = last_nonzero(bytes) {
                last = Some(at + index as u64 + 1);
            }
            at += len as u64;
        }
        Ok(last)
    }

    fn record_at(&mut self, offset: u64) -> io::Result<Option<Record>> {
        if offset + HEAD_LEN as u64 > self.file_len {
            return Ok(None);
        }
        let mut head_bytes = [0; HEAD_LEN];
        head_bytes.copy_from_slice(self.bytes(offset, HEAD_LEN)?);
        let Some(head) = RecordHeader::decode(&head_bytes) else {
            return Ok(None);
        };
        let meta_len = head.meta_len();
        let payload_at = offset + HEAD_LEN as u64 + u64::from(meta_len);
        let payload_end = payload_at + u64::from(head.payload_len);
        if payload_end > self.file_len {
            return Ok(None);
        }

        let salt = self.segment.salt;
        let meta = self
            .bytes(offset + HEAD_LEN as u64, to_usize(u64::from(meta_len)))?
            .to_vec();
        if head_crc(&salt, &head_bytes, &meta) != named_crc(&head_bytes) {
            return Ok(None);
        }

        let (fields, sums) = meta.split_at(to_usize(u64::from(head.fields_len)));
        let entry = match Entry::decode(head.kind, fields) {
            Some(entry) if is_known_version(head.version) => entry,
            _ => return Err(newer(head.kind, head.version)),
        };
        let mut record = Record {
            location: Location {
                position: Position {
                    segment: self.segment.number,
                    offset,
                },
                meta_len,
                payload_len: head.payload_len,
            },
            head,
            entry,
            is_payload_good: true,
            state: Bytes::new(),
            has_wrong_digest: false,
        };

        if self.hashes_chunks
            && let Entry::Chunk { digest, .. } = &record.entry
            && self
                .window
                .load(&*self.segment.file, payload_at..payload_end)?
        {
            let payload = self.bytes(payload_at, to_usize(u64::from(head.payload_len)))?;
            record.has_wrong_digest = !matches_digest(digest, payload);
        }
        if self.verifies {
            // One bad sector settles the matter, and each further one would cost seconds.
            record.is_payload_good = !self.window.has_unreadable(payload_at..payload_end)
                && self.is_payload_good(payload_at, head.payload_len, sums)?;
        }

        if let Entry::Row { state_len, .. } = &record.entry {
            if *state_len > head.payload_len {
                return Ok(None);
            }
            if record.is_payload_good {
                let len = u64::from(*state_len);
                let state = Bytes::copy_from_slice(self.bytes(payload_at, to_usize(len))?);
                if self.window.has_unreadable(payload_at..payload_at + len) {
                    record.is_payload_good = false;
                } else {
                    record.state = state;
                }
            }
        }
        Ok(Some(record))
    }

    fn is_payload_good(&mut self, at: u64, len: u32, sums: &[u8]) -> io::Result<bool> {
        let mut rest = to_usize(u64::from(len));
        let mut frame_at = at;
        for sum in sums.chunks(4) {
            let frame = rest.min(FRAME_LEN);
            let bytes = self.bytes(frame_at, frame)?;
            if frame_sum(bytes).to_le_bytes() != sum {
                return Ok(false);
            }
            frame_at += frame as u64;
            rest -= frame;
        }
        // A payload may happen to equal the filler for bad sectors.
        Ok(!self.window.has_unreadable(at..frame_at))
    }

    /// Returns `len` bytes at offset `at`, refilling the read-ahead window if necessary. The range must lie inside the file.
    fn bytes(&mut self, at: u64, len: usize) -> io::Result<&[u8]> {
        let ahead_to = match self.expected_end {
            Some(end) => end.max(at) + HEADS_WINDOW_LEN as u64,
            None if self.verifies => at + WINDOW_LEN as u64,
            None => at + HEADS_WINDOW_LEN as u64,
        };
        let wanted = at..at + len as u64;
        self.window
            .bytes(&*self.segment.file, wanted, ahead_to.min(self.file_len))
    }
}

/// Returns the index of the last non-zero byte. Most of a preallocated segment is zeros, so whole blocks are compared first.
fn last_nonzero(bytes: &[u8]) -> Option<usize> {
    static ZEROS: [u8; 4096] = [0; 4096];
    let mut blocks = bytes.chunks(ZEROS.len()).enumerate();
    let (number, block) = blocks.rfind(|(_, block)| **block != ZEROS[..block.len()])?;
    Some(number * ZEROS.len() + block.iter().rposition(|byte| *byte != 0)?)
}
