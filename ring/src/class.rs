//! Storage classes that an operator has defined (docs/internals/design/placement.md).
//!
//! A defined class has partitions of its own, numbered after the cluster's standard ones. They hold only chunks, and move and
//! heal like any other partition, but with the class's number of replicas and within its zones. A chunk's id encodes its class,
//! so the id is enough to find the chunk's partition.

use crate::assign;
use crate::code::Code;
use crate::id::{DiskId, Epoch, PartitionId};
use crate::layout::{Layout, LayoutError};
use crate::piece::PieceId;
use crate::placement;
use crate::pool::{self, ChunkHome, PoolId};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// S3's name for the default class.
pub const STANDARD: &str = "STANDARD";

/// The maximum number of partitions of a storage class. A class gets the cluster's number of standard partitions, capped at this
/// limit.
const PARTITIONS_MAX: u32 = 4_096;
const ZONES_MAX: usize = 64;

/// The names of S3's storage classes other than `STANDARD`. Chunk ids store an index into this list in four bits, so only append
/// to it, up to 16 entries.
const NAMES: [&str; 12] = [
    "DEEP_ARCHIVE",
    "EXPRESS_ONEZONE",
    "FSX_ONTAP",
    "FSX_OPENZFS",
    "GLACIER",
    "GLACIER_IR",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "OUTPOSTS",
    "REDUCED_REDUNDANCY",
    "SNOW",
    "STANDARD_IA",
];

/// The pattern in the last 48 bits of a chunk id that marks the chunk as belonging to a storage class. The lowest four bits are
/// filled in with the class's index in [`NAMES`].
const MARK: u128 = 0x9c3e_51a7_d4b0;
const MARK_BITS: u128 = (1 << 48) - 1;

/// One of S3's storage classes other than `STANDARD`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "u8")]
#[display("{}", self.as_str())]
pub struct ClassName(u8);

impl ClassName {
    /// Every class.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|number| Self::try_from(number).ok())
    }

    /// The class that S3 calls `name`.
    pub fn parse(name: &str) -> Option<Self> {
        Self::all().find(|class| class.as_str() == name)
    }

    /// S3's name.
    pub fn as_str(self) -> &'static str {
        NAMES[usize::from(self.0)]
    }

    /// Returns the storage class that is encoded in a chunk id, if any.
    pub fn of_chunk(id: [u8; 16]) -> Option<Self> {
        let number = (u128::from_be_bytes(id) & MARK_BITS) ^ MARK;
        Self::try_from(u8::try_from(number).ok()?).ok()
    }
}

impl TryFrom<u8> for ClassName {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        let is_known = usize::from(number) < NAMES.len();
        is_known
            .then_some(Self(number))
            .ok_or("unknown storage class")
    }
}

/// Builds a chunk id from random bytes, and encodes `class` in it. With `None`, makes sure that the id does not encode a class or
/// pool by chance.
pub fn chunk_id(random: [u8; 16], class: Option<ClassName>) -> [u8; 16] {
    let bits = u128::from_be_bytes(random);
    let bits = match class {
        Some(class) => bits & !MARK_BITS | MARK | u128::from(class.0),
        None if ClassName::of_chunk(random).is_some() => bits ^ MARK_BITS,
        None if PieceId::parse(random).is_some() => bits ^ MARK_BITS,
        None => bits,
    };
    bits.to_be_bytes()
}

/// How many replicas a storage class has, and in which zones. The default is the same as `STANDARD`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClassRule {
    /// The number of replicas: 1, 3 or 5. `None` uses the cluster's number.
    pub replicas: Option<u8>,
    /// The zones that may hold the class's chunks, sorted. An empty list allows all zones.
    pub zones: Vec<String>,
}

impl ClassRule {
    /// Whether the rule means the same as `STANDARD`.
    pub const fn is_standard(&self) -> bool {
        self.replicas.is_none() && self.zones.is_empty()
    }

    fn check(&self) -> Result<(), LayoutError> {
        if !matches!(self.replicas, None | Some(1 | 3 | 5)) {
            return Err("the number of replicas must be 1, 3 or 5".into());
        }
        check_zone_count(&self.zones)
    }
}

fn check_zone_count(zones: &[String]) -> Result<(), LayoutError> {
    if zones.len() > ZONES_MAX {
        return Err(format!("a storage class can name at most {ZONES_MAX} zones").into());
    }
    Ok(())
}

/// A storage class that an operator has defined. It is never removed from the layout, because the ids of stored chunks refer to
/// it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StorageClass {
    /// Which class.
    pub name: ClassName,
    /// The class's current number of replicas and zones.
    pub rule: ClassRule,
    /// How many partitions the class has. They follow those of the class or pool that was created before it.
    pub partitions: u32,
    /// The layout version that created the class's partitions. Disks that joined in that version had nothing to copy, and started
    /// empty.
    pub since: Epoch,
}

/// Maps chunks to partitions, without the rest of the layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkPlacement {
    standard: u32,
    /// The first partition and the number of partitions of each defined class, by its position in [`NAMES`].
    classes: [Option<(u32, u32)>; NAMES.len()],
    /// The first partition, the number of partitions and the code of each pool.
    pools: Vec<(u32, u32, Code)>,
}

impl ChunkPlacement {
    /// Returns the partition that stores a chunk.
    ///
    /// Older software releases made fully random chunk ids, which may look by chance as if they encoded a storage class. So an id
    /// whose class is not defined maps to a standard partition, where those releases stored the chunk.
    pub fn partition_of(&self, chunk: [u8; 16]) -> PartitionId {
        if let Some((first, count, _)) = self.pool_of(chunk) {
            let chunk = crate::piece::chunk_of(chunk);
            return PartitionId(first + placement::partition_of_chunk(chunk, count).0);
        }
        let class = ClassName::of_chunk(chunk).and_then(|name| self.classes[usize::from(name.0)]);
        let (first, count) = class.unwrap_or((0, self.standard));
        PartitionId(first + placement::partition_of_chunk(chunk, count).0)
    }

    /// Returns a chunk's erasure code, or `None` if the chunk is replicated.
    pub fn code_of(&self, chunk: [u8; 16]) -> Option<Code> {
        self.pool_of(chunk).map(|(_, _, code)| code)
    }

    fn pool_of(&self, chunk: [u8; 16]) -> Option<(u32, u32, Code)> {
        self.pools
            .get(usize::from(PoolId::of_chunk(chunk)?.0))
            .copied()
    }
}

impl Layout {
    /// Returns the number of standard partitions, which is fixed when the cluster is created. They hold all keys, and the chunks
    /// that belong to no defined class or pool.
    pub fn standard_partitions(&self) -> u32 {
        let classes = self.classes.iter().map(|class| class.partitions);
        let pools = self.pools.iter().map(|pool| pool.partitions);
        classes
            .chain(pools)
            .fold(self.partition_count(), u32::saturating_sub)
    }

    /// Each defined class with its first partition.
    pub(crate) fn class_starts(&self) -> impl Iterator<Item = (u32, &StorageClass)> {
        let classes = self.classes.iter();
        classes.scan(self.standard_partitions(), |next, class| {
            let first =
                self.pools.iter().fold(
                    *next,
                    |at, pool| if pool.first == at { pool.end() } else { at },
                );
            *next = first.saturating_add(class.partitions);
            Some((first, class))
        })
    }

    /// The class with this name, if it was ever defined.
    pub fn class(&self, name: ClassName) -> Option<&StorageClass> {
        self.classes.iter().find(|class| class.name == name)
    }

    /// Returns the class that a partition belongs to, or `None` if it is a standard partition or belongs to a pool.
    pub fn class_of(&self, partition: PartitionId) -> Option<&StorageClass> {
        let mut classes = self.class_starts();
        classes.find_map(|(first, class)| {
            (partition.0.checked_sub(first)? < class.partitions).then_some(class)
        })
    }

    /// Whether a chunk id refers to a storage class or erasure-coded pool that this layout does not have. Only a newer layout can
    /// have defined that class or pool.
    pub fn lacks_class_of(&self, chunk: [u8; 16]) -> bool {
        ClassName::of_chunk(chunk).is_some_and(|name| self.class(name).is_none())
            || PoolId::of_chunk(chunk).is_some_and(|id| self.pool(id).is_none())
    }

    /// How many members a partition is meant to have.
    pub fn replicas_wanted(&self, partition: PartitionId) -> u8 {
        if let Some(code) = self.code_of(partition) {
            return code.indexes().end;
        }
        let class = self.class_of(partition);
        class
            .and_then(|class| class.rule.replicas)
            .unwrap_or(self.replicas)
    }

    /// Whether a partition belongs to a storage class with one replica, in a cluster that otherwise keeps several.
    pub(crate) fn is_single_copy(&self, partition: PartitionId) -> bool {
        self.replicas > 1 && self.replicas_wanted(partition) == 1
    }

    /// Returns a single-replica storage class that has a partition on `disk`, if there is one. Always returns `None` if the whole
    /// cluster has only one replica.
    pub fn single_copies_on(&self, disk: DiskId) -> Option<ClassName> {
        let (at, _) = self.disk(disk)?;
        let (partition, _) = (0..)
            .map(PartitionId)
            .zip(&self.rows)
            .find(|(partition, row)| {
                matches!(row.deciders(), [only] if usize::from(only.disk) == at)
                    && self.is_single_copy(*partition)
            })?;
        Some(self.class_of(partition)?.name)
    }

    /// The most replicas that any partition is meant to have.
    pub fn replicas_most(&self) -> u8 {
        let own = self.classes.iter().filter_map(|class| class.rule.replicas);
        own.fold(self.replicas, u8::max)
    }

    /// Returns the layout version that created a partition. Disks that joined in that version start empty, whereas later members
    /// must first copy the partition's data.
    pub fn created(&self, partition: PartitionId) -> Epoch {
        let of_class = || {
            self.class_of(partition)
                .map_or(Epoch(1), |class| class.since)
        };
        self.pool_of(partition)
            .map_or_else(of_class, |pool| pool.since)
    }

    /// Returns the mapping from chunk ids to partitions.
    pub fn chunk_placement(&self) -> ChunkPlacement {
        let mut classes = [None; NAMES.len()];
        for (first, class) in self.class_starts() {
            classes[usize::from(class.name.0)] = Some((first, class.partitions));
        }
        ChunkPlacement {
            standard: self.standard_partitions(),
            classes,
            pools: self
                .pools
                .iter()
                .map(|it| (it.first, it.partitions, it.code))
                .collect(),
        }
    }

    /// Checks the invariants of the classes.
    pub(crate) fn check_classes(&self) -> Result<(), LayoutError> {
        if !self.classes.is_empty() && self.standard_partitions() == 0 {
            return Err("storage classes need at least one standard partition".into());
        }
        for (at, class) in self.classes.iter().enumerate() {
            class.rule.check()?;
            let is_repeated = self.classes[..at].iter().any(|it| it.name == class.name);
            let is_sized = (1..=PARTITIONS_MAX).contains(&class.partitions);
            if is_repeated || !is_sized || !(2..=self.version).contains(&class.since.0) {
                return Err(format!("the storage class {} is malformed", class.name).into());
            }
        }
        Ok(())
    }

    /// Whether this layout has the same standard and storage-class partitions as `before`, so that existing chunks map to the
    /// same partitions. New classes are allowed.
    pub(crate) fn keeps_partitions_of(&self, before: &Self) -> bool {
        let fixed = |class: &StorageClass| (class.name, class.partitions, class.since);
        let kept = self.classes.iter().take(before.classes.len());
        self.standard_partitions() == before.standard_partitions()
            && kept.map(fixed).eq(before.classes.iter().map(fixed))
    }
}

/// Sets a class's rule, as part of building the next version of `layout`. The first definition creates the class's partitions.
/// Later ones only change the rule, and the partitions follow by ordinary moves.
pub(crate) fn define(
    layout: &mut Layout,
    name: ClassName,
    rule: &ClassRule,
) -> Result<(), LayoutError> {
    let rule = ClassRule {
        replicas: rule.replicas,
        zones: known_zones(layout, &rule.zones)?,
    };
    rule.check()?;

    pool::retire(layout, Some(name));
    if let Some(class) = layout.classes.iter_mut().find(|class| class.name == name) {
        class.rule = rule;
    } else if !rule.is_standard() {
        let partitions = layout.standard_partitions().min(PARTITIONS_MAX);
        let since = Epoch(layout.version.saturating_add(1));
        let section = layout.replicated_section(ChunkHome::Class(name), 0, 0, &rule);
        let rows = assign::first_rows(&section, partitions, since);
        layout
            .rows
            .extend(rows.ok_or_else(|| no_room(name, &section.layout))?);
        layout.classes.push(StorageClass {
            name,
            rule,
            partitions,
            since,
        });
    }
    Ok(())
}

/// Returns `zones` sorted and without duplicates. Fails if there are too many, or if one has no node.
pub(crate) fn known_zones(layout: &Layout, zones: &[String]) -> Result<Vec<String>, LayoutError> {
    let mut zones = zones.to_vec();
    zones.sort_unstable();
    zones.dedup();
    check_zone_count(&zones)?;
    // Reject the empty name, which would match the nodes that have no zone.
    let is_known =
        |zone: &&String| !zone.is_empty() && layout.nodes.iter().any(|node| node.zone == **zone);
    if let Some(zone) = zones.iter().find(|zone| !is_known(zone)) {
        return Err(
            format!("no node is in the zone \"{zone:.64}\": see `ringfort layout show`").into(),
        );
    }
    Ok(zones)
}

/// Returns the error for a storage class that has fewer usable disks than replicas.
pub(crate) fn no_room(name: ClassName, section: &Layout) -> LayoutError {
    format!(
        "the storage class {name} needs a disk with a weight for each of its replicas ({}), but could use only {}: \
         add disks, or give the class other zones or fewer replicas",
        section.replicas,
        section.weighted_disks()
    )
    .into()
}

#[cfg(test)]
mod tests;
