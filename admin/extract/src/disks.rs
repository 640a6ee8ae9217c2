//! Reads the records that the scratch index points to, and remembers those that turn out to be damaged.

use crate::error::Result;
use crate::index::Index;
use crate::partitions::Partitions;
use crate::register::{Place, Register, RowRecord};
use crate::report::{Damage, Line};
use crate::scan::Log;
use bytes::Bytes;
use ringfort_engine::EngineError;
use ringfort_engine::salvage::{Entry, LogReader};
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::{BucketId, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::seal::matches_digest;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// A value of a register.
pub(crate) struct Value {
    pub(crate) state: KeyState,
    pub(crate) inline: Bytes,
}

/// All disks, once they are scanned.
pub(crate) struct Disks {
    logs: Vec<Log>,
    pub(crate) index: Index,
    pub(crate) partitions: Partitions,
    damage: RefCell<BTreeSet<Damage>>,
}

impl Disks {
    pub(crate) fn new(logs: Vec<Log>, index: Index) -> Result<Self> {
        let ids = logs.iter().map(|it| it.reader.ids().0).collect();
        let mut partitions = Partitions::new(ids, &index.key_partitions()?);
        index.facts(|disk, partition, fact| partitions.note(disk, partition, fact))?;
        Ok(Self {
            logs,
            index,
            partitions,
            damage: RefCell::default(),
        })
    }

    fn newest_layout<'a>(&self, layouts: &'a [Layout]) -> Option<&'a Layout> {
        let cluster = self.logs.first()?.reader.ids().1;
        let own = layouts.iter().filter(|it| it.cluster == cluster);
        own.max_by_key(|it| it.version)
    }

    /// Hides the stale rows that the merge of a restore would not read.
    pub(crate) fn ignore_former_members(&mut self, layouts: &[Layout], holed: &BTreeSet<DiskId>) {
        let newest = self.newest_layout(layouts);
        if let Some(then) = self.logs.iter().find_map(Log::pinned_layout).or(newest) {
            self.index.ignored = self
                .partitions
                .left_out(then, newest.unwrap_or(then), holed)
                .into();
        }
    }

    /// The disks on which the scan may have missed records.
    pub(crate) fn holed(&self) -> Result<BTreeSet<DiskId>> {
        let names = self.index.damage()?.map(|it| it.map(|damage| damage.disk));
        let names: BTreeSet<String> = names.collect::<Result<_>>()?;
        let logs = self.logs.iter().filter(|it| names.contains(&it.name));
        Ok(logs.map(|it| it.reader.ids().0).collect())
    }

    /// What the scan has found to be missing. The disks in `holed` count towards no majority.
    pub(crate) fn gaps(
        &self,
        layouts: &[Layout],
        holed: &BTreeSet<DiskId>,
    ) -> Result<impl Iterator<Item = Result<Line>>> {
        let mut lines = Vec::new();
        let (missing, of) = (self.partitions.uncovered(), self.partitions.count);
        if missing > 0 {
            lines.push(Line::Partitions { missing, of });
        }
        let newest = self.newest_layout(layouts);
        // The layout's files may show moves that happened after the pin.
        let layout = self.logs.iter().find_map(Log::pinned_layout).or(newest);
        let partitions = layout.map_or(0, |it| self.partitions.in_minority(it, holed));
        if partitions > 0 {
            lines.push(Line::Minority { partitions, of });
        }
        let damage = self.index.damage()?.map(|it| it.map(Line::Damage));
        Ok(lines.into_iter().map(Ok).chain(damage))
    }

    /// What reads have found since the last call.
    pub(crate) fn take_damage(&self) -> BTreeSet<Damage> {
        self.damage.take()
    }

    /// A register's values, newest first. `None` stands for one without a readable copy.
    pub(crate) fn values(&self, register: &Register) -> impl Iterator<Item = Option<Value>> {
        let by_ballot = register
            .records
            .chunk_by(|one, other| one.ballot == other.ballot);
        by_ballot.map(|copies| copies.iter().find_map(|it| self.value(&register.row, it)))
    }

    pub(crate) fn newest(&self, register: &Register) -> Option<Value> {
        self.values(register).next().flatten()
    }

    fn value(&self, row: &RowKey, record: &RowRecord) -> Option<Value> {
        let may_have_copy = row.bucket == BucketId::SYSTEM;
        self.read(record.place, may_have_copy, |entry, payload| match entry {
            Entry::Row {
                key,
                ballot,
                state_len,
                ..
            } if key == *row && ballot == record.ballot => {
                let (state, inline) = payload
                    .split_at_checked(state_len as usize)
                    .ok_or("a row is too short")?;
                Ok(Value {
                    state: KeyState::decode(state)
                        .map_err(|why| format!("a row cannot be decoded: {why}"))?,
                    inline: payload.slice_ref(inline),
                })
            }
            _ => Err("it holds another record than expected".to_owned()),
        })
    }

    /// The digest and the bytes of a chunk or a fragment, if they match each other.
    pub(crate) fn piece(&self, place: Place) -> Option<([u8; 32], Bytes)> {
        self.read(place, false, |entry, bytes| match entry {
            Entry::Chunk { digest, .. } if matches_digest(&digest, &bytes) => Ok((digest, bytes)),
            _ => Err("a chunk does not match its digest".to_owned()),
        })
    }

    fn read<T>(
        &self,
        place: Place,
        may_have_copy: bool,
        decode: impl FnOnce(Entry, Bytes) -> Result<T, String>,
    ) -> Option<T> {
        let (log, at) = (self.logs.get(place.disk)?, place.location.position);
        // A link outlives the segment that compaction has emptied. The scan has reported any other that is missing.
        let has_segment = log.segments.binary_search(&at.segment).is_ok();
        if !has_segment && !may_have_copy {
            return None;
        }
        let decoded = match log.reader.read(&place.location) {
            Ok((entry, payload)) => decode(entry, payload),
            Err(EngineError::Corrupt { .. }) => Err("a record is damaged".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        if has_segment && let Err(reason) = &decoded {
            let damage = log.damage(&LogReader::file_name(at.segment), Some(at.offset), reason);
            self.damage.borrow_mut().insert(damage);
        }
        decoded.ok()
    }
}
