//! Damages records of logs so that everything keeps an intact copy.

use crate::random::Random;
use crate::whole::cluster::Bay;
use crate::whole::damage::{FOLIO_BYTES, SECTOR_BYTES};
use crate::whole::restore::Outcome;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{Entry, LogItem, LogReader};
use ringfort_engine::segment::location::Position;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::RowKey;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// The fixed part of a record's header.
const HEAD_BYTES: u64 = 64;

/// What happens to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// A bit flips in its payload, so its header still names it.
    Body,
    /// A bit flips in its header.
    Header,
    /// Its first sector cannot be read.
    Sector,
}

/// Something that may be damaged on only one disk.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stake {
    Row(RowKey),
    /// All chunks of a partition, because links share their bytes.
    Chunks(PartitionId),
}

#[derive(Debug)]
struct Record {
    segment: u64,
    bytes: Range<u64>,
    payload_from: u64,
    stake: Option<Stake>,
    /// Whether damage to this record alone could change what is served.
    is_irreplaceable: bool,
    entry: Box<Entry>,
}

/// The records on one disk.
pub(crate) struct Log {
    bay: Bay,
    platter: SimulatedDisk,
    records: Vec<Record>,
}

/// The disk on which each stake is damaged.
#[derive(Default)]
pub(crate) struct Stakes(Vec<(Stake, Bay)>);

impl Log {
    pub(in crate::whole) fn read(
        bay: Bay,
        platter: SimulatedDisk,
        layout: &Layout,
    ) -> Outcome<Self> {
        let reader = LogReader::open(Arc::new(platter.copy_of_synced()))?;
        let reader = reader.ok_or("a disk has no log")?;
        let mut records = Vec::new();
        for segment in reader.segments() {
            reader.scan(segment, &mut |item| {
                if let LogItem::Record(record) = item {
                    let at = record.location;
                    let payload_from = at.position.offset + HEAD_BYTES + u64::from(at.meta_len);
                    // Damage to the last commit would pass for a torn write.
                    let is_recent = Some(at.position) >= reader.synced();
                    records.push(Record {
                        segment,
                        bytes: at.position.offset..payload_from + u64::from(at.payload_len),
                        payload_from,
                        stake: stake_of(&record.entry),
                        is_irreplaceable: is_recent || !has_other_copy(&record.entry, layout),
                        entry: record.entry,
                    });
                }
                true
            })?;
        }
        Ok(Self {
            bay,
            platter,
            records,
        })
    }

    /// Leaves out the records of all other segments.
    pub(crate) fn only_in(mut self, segments: &[u64]) -> Self {
        self.records.retain(|it| segments.contains(&it.segment));
        self
    }

    /// The highest ballot among the rows with this key.
    pub(crate) fn newest_ballot(&self, name: &str) -> Option<Ballot> {
        let ballots = self.records.iter().filter_map(|it| match &*it.entry {
            Entry::Row { key, ballot, .. } if key.key.as_str() == name => Some(*ballot),
            _ => None,
        });
        ballots.max()
    }

    /// Flips a bit in the payload of each chosen record, whatever the other disks hold. A record at one of `headers` gets the
    /// flip in its header instead.
    pub(crate) fn harm_each(
        &self,
        stakes: &mut Stakes,
        headers: &BTreeSet<Position>,
        is_chosen: impl Fn(&Entry) -> bool,
    ) {
        for record in self.records.iter().filter(|it| is_chosen(&it.entry)) {
            let file = LogReader::file_name(record.segment);
            let at = Position {
                segment: record.segment,
                offset: record.bytes.start,
            };
            let offset = headers.get(&at).map_or(record.payload_from, |it| it.offset);
            self.platter.flip_bit(&file, offset, 0);
            stakes
                .0
                .extend(record.stake.clone().map(|it| (it, self.bay)));
        }
    }

    /// Draws a record, and harms it if all that this touches is intact on the other disks. Returns what it has done.
    pub(crate) fn try_harm(
        &self,
        harm: Harm,
        stakes: &mut Stakes,
        random: &mut Random,
    ) -> Option<String> {
        // The newest records are the likeliest to be live, and unknown to the index.
        let among = self.records.len().min(random.pick(&[20, usize::MAX]));
        let record = self.records.iter().nth_back(random.index(among.max(1)))?;
        let sector = record.bytes.start / SECTOR_BYTES * SECTOR_BYTES;
        let bytes = match harm {
            Harm::Body => record.payload_from..record.bytes.end,
            Harm::Header => record.bytes.start..record.payload_from,
            Harm::Sector => sector..sector + SECTOR_BYTES,
        };

        let touched = self.records.iter().filter(|it| {
            it.segment == record.segment && it.bytes.start < bytes.end && bytes.start < it.bytes.end
        });
        let is_needed = |it: &Record| {
            let mut elsewhere = stakes.0.iter().filter(|(_, bay)| *bay != self.bay);
            it.is_irreplaceable || elsewhere.any(|(stake, _)| it.stake.as_ref() == Some(stake))
        };
        if bytes.is_empty() || touched.clone().any(is_needed) {
            return None;
        }
        stakes
            .0
            .extend(touched.filter_map(|it| Some((it.stake.clone()?, self.bay))));

        let file = LogReader::file_name(record.segment);
        if harm == Harm::Sector {
            self.platter.set_folio_bytes(random.pick(&FOLIO_BYTES));
            self.platter.spoil(&file, bytes);
        } else {
            let offset = random.between(bytes.start, bytes.end - 1);
            self.platter
                .flip_bit(&file, offset, random.bits().to_le_bytes()[0])
                .then_some(())?;
        }
        Some(format!("{harm:?} in {:?}: {record:?}", self.bay))
    }
}

fn stake_of(entry: &Entry) -> Option<Stake> {
    match entry {
        Entry::Row { key, .. } | Entry::DropRow { key, .. } => Some(Stake::Row(key.clone())),
        Entry::Chunk { partition, .. } | Entry::Link { partition, .. } => {
            Some(Stake::Chunks(*partition))
        }
        Entry::DeleteChunk { .. } | Entry::Fact { .. } | Entry::EndMarker => None,
    }
}

fn has_other_copy(entry: &Entry, layout: &Layout) -> bool {
    match entry {
        Entry::Row { partition, .. }
        | Entry::Chunk { partition, .. }
        | Entry::Link { partition, .. } => layout
            .rule(*partition)
            .is_none_or(|it| it.members().len() > 1),
        // The other disks keep no row that could outvote one that comes back.
        Entry::DropRow { .. } => false,
        Entry::DeleteChunk { .. } | Entry::Fact { .. } | Entry::EndMarker => true,
    }
}
