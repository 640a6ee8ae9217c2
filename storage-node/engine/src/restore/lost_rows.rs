//! Turns the rows that only the copied index or the catalog's second copy still names into lost rows, so that no older value takes their place.
//!
//! Each gets a *stand-in*: a record with the row's key, ballot and sequence number, whose payload fails its checksum on purpose. The
//! next start treats it like any damaged row, so it has no effect if the log has replaced or removed that row.
//!
//! A restore saves the stand-ins in a file before it drops the index. Every run then copies them to a new segment.

use crate::disk::Disk;
use crate::pin::replace_file;
use crate::salvage::LogRecord;
use crate::segment::file::{HEADER_LEN, SegmentFile, salt};
use crate::segment::location::{Location, Position};
use crate::segment::record_format::{Entry, LogOrder, RECORD_ALIGN, encode};
use crate::segment::scan::{Record, ScanItem, Scanner};
use crate::segment::window::to_usize;
use crate::segment::writer::write_end_marker;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_wire::crc::FrameSums;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};

/// This file has the format of a segment with a blank header. The next start removes it.
pub(crate) const LOST_ROWS_NAME: &str = "restore-lost-rows";

/// The rows in a disk's holes.
#[derive(Debug)]
pub(crate) struct LostRows {
    disk_id: DiskId,
    cluster: ClusterId,
    /// By the position of the destroyed record. A stand-in stores that position in its field `synced`.
    pub(crate) rows: BTreeMap<Position, LogRecord>,
}

impl LostRows {
    /// Reads the rows that an earlier run has saved.
    pub(crate) fn read(disk: &dyn Disk, disk_id: DiskId, cluster: ClusterId) -> io::Result<Self> {
        let mut rows = BTreeMap::new();
        if disk.list()?.iter().any(|it| it == LOST_ROWS_NAME) {
            let file = SegmentFile::open(disk.open(LOST_ROWS_NAME)?, disk_id, cluster, 0)?;
            let mut scanner = Scanner::to_salvage(&file)?;
            while let Some(found) = scanner.next()? {
                if let ScanItem::Record(record) = found {
                    let position = record.head.synced;
                    let row = LogRecord {
                        sequence: record.head.sequence,
                        location: Location {
                            position,
                            ..record.location
                        },
                        entry: Box::new(record.entry),
                        is_from_restore: false,
                        is_copy: false,
                    };
                    rows.insert(position, row);
                }
            }
        }
        Ok(Self {
            disk_id,
            cluster,
            rows,
        })
    }

    /// Whether an earlier run has written `record`.
    pub(super) fn is_stand_in(&self, record: &Record) -> bool {
        let row = self.rows.get(&record.head.synced);
        row.is_some_and(|it| *it.entry == record.entry)
    }

    pub(super) fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut bytes = vec![0; to_usize(HEADER_LEN)];
        bytes.extend(self.stand_ins(&salt(self.disk_id, self.cluster, 0))?);
        replace_file(disk, LOST_ROWS_NAME, &bytes)
    }

    /// Adds a closed segment with the stand-ins after the segment `previous`.
    pub(super) fn write_segment(&self, disk: &dyn Disk, previous: u64) -> io::Result<()> {
        // A first sequence number of 0 makes compaction keep the removals of these rows.
        let segment = SegmentFile::create(
            disk,
            self.disk_id,
            self.cluster,
            previous + 1,
            0,
            previous,
            0,
        )?;
        let bytes = self.stand_ins(&segment.salt)?;
        segment
            .file
            .write_all_at(HEADER_LEN, &[IoSlice::new(&bytes)])?;
        let end = HEADER_LEN + bytes.len() as u64;
        write_end_marker(&segment, end, 0, Position::default()).map(drop)
    }

    fn stand_ins(&self, salt: &[u8; 16]) -> io::Result<Vec<u8>> {
        const CHECKSUMMED: u8 = 0;
        const WRITTEN: u8 = 0xff;
        let mut bytes = Vec::new();
        for (position, row) in &self.rows {
            let mut entry = Entry::clone(&row.entry);
            if let Entry::Row { state_len, .. } = &mut entry {
                *state_len = 1;
            }
            let order = LogOrder {
                sequence: row.sequence,
                is_copy: true,
                synced: *position,
            };
            let record = encode(
                salt,
                &entry,
                &entry.encode_fields(),
                order,
                &FrameSums::of(&[&[CHECKSUMMED]]),
            );
            bytes.extend(record.ok_or(io::ErrorKind::InvalidInput)?.front);
            bytes.push(WRITTEN);
            bytes.resize(bytes.len().next_multiple_of(to_usize(RECORD_ALIGN)), 0);
        }
        Ok(bytes)
    }
}
