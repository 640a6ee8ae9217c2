//! The encoding of a layout. The fields are written in order, in postcard's format, with these exceptions:
//!
//! - The number of replicas and the feature level share one byte.
//! - Storage classes are written from feature level 2 on.
//! - Pools are written only if there are any. The list of revoked ids is written only if it is not empty, or pools follow it.
//! - The time of a deletion hold is written only during the hold. It comes last, after all three lists, even if they are empty.
//!
//! The shared byte locks out Ringfort's first release, which knows no feature levels. That release reads the whole byte as the
//! number of replicas, and requires 1, 3 or 5. So it refuses every layout above level 0.

use super::{DiskEntry, Layout, NodeEntry, Row};
use crate::id::{ClusterId, Epoch, Era};
use crate::level::Level;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The lowest feature level whose layouts always have a list of storage classes.
const CLASSES_FROM: Level = Level(2);
/// The bit position of the feature level, in the byte that it shares with the number of replicas.
const LEVEL_SHIFT: u32 = 3;
const REPLICAS_MASK: u8 = (1 << LEVEL_SHIFT) - 1;

const IS_BALANCING_PAUSED: u8 = 1;
const HAS_REVOKED: u8 = 2;
const HAS_POOLS: u8 = 4;
const HAS_HOLD: u8 = 8;

#[derive(Deserialize)]
struct Fields {
    cluster: ClusterId,
    era: Era,
    version: u64,
    replicas_and_level: u8,
    control_epoch: Epoch,
    control: Vec<u16>,
    control_before: Vec<u16>,
    flags: u8,
    nodes: Vec<NodeEntry>,
    disks: Vec<DiskEntry>,
    rows: Vec<Row>,
}

/// Packs the number of replicas and the feature level into one byte.
///
/// The replica count has three bits, so a larger count is stored as 7. That protects the level's bits, and the count stays
/// invalid.
fn replicas_and_level(layout: &Layout) -> u8 {
    layout.replicas.min(REPLICAS_MASK) | (layout.level.0 << LEVEL_SHIFT)
}

impl From<Fields> for Layout {
    fn from(read: Fields) -> Self {
        Self {
            cluster: read.cluster,
            era: read.era,
            version: read.version,
            replicas: read.replicas_and_level & REPLICAS_MASK,
            level: Level(read.replicas_and_level >> LEVEL_SHIFT),
            control_epoch: read.control_epoch,
            control: read.control,
            control_before: read.control_before,
            is_balancing_paused: read.flags & IS_BALANCING_PAUSED != 0,
            nodes: read.nodes,
            disks: read.disks,
            rows: read.rows,
            classes: Vec::new(),
            pools: Vec::new(),
            revoked: BTreeSet::new(),
            deletions_held_since_ms: None,
        }
    }
}

impl Serialize for Layout {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_revoked = !self.revoked.is_empty();
        let has_pools = !self.pools.is_empty();
        let flags = u8::from(self.is_balancing_paused) * IS_BALANCING_PAUSED
            + u8::from(has_revoked) * HAS_REVOKED
            + u8::from(has_pools) * HAS_POOLS
            + u8::from(self.deletions_held_since_ms.is_some()) * HAS_HOLD;
        let fields = (
            self.cluster,
            self.era,
            self.version,
            replicas_and_level(self),
            self.control_epoch,
            &self.control,
            &self.control_before,
            flags,
            &self.nodes,
            &self.disks,
            &self.rows,
        );

        if let Some(since_ms) = self.deletions_held_since_ms {
            (
                fields,
                &self.classes,
                &self.revoked,
                (&self.pools, since_ms),
            )
                .serialize(serializer)
        } else if has_pools {
            (fields, &self.classes, &self.revoked, &self.pools).serialize(serializer)
        } else if has_revoked {
            (fields, &self.classes, &self.revoked).serialize(serializer)
        } else if self.level >= CLASSES_FROM {
            (fields, &self.classes).serialize(serializer)
        } else {
            fields.serialize(serializer)
        }
    }
}

struct LayoutVisitor;

impl<'de> Visitor<'de> for LayoutVisitor {
    type Value = Layout;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a layout")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Layout, A::Error> {
        let missing = |at| A::Error::invalid_length(at, &self);
        let fields: Fields = parts.next_element()?.ok_or_else(|| missing(0))?;
        if fields.flags & !(IS_BALANCING_PAUSED | HAS_REVOKED | HAS_POOLS | HAS_HOLD) != 0 {
            return Err(A::Error::custom("unknown flags"));
        }
        let has_revoked = fields.flags & HAS_REVOKED != 0;
        let has_pools = fields.flags & HAS_POOLS != 0;
        let has_hold = fields.flags & HAS_HOLD != 0;

        let mut layout = Layout::from(fields);
        if has_revoked || has_pools || has_hold || layout.level >= CLASSES_FROM {
            layout.classes = parts.next_element()?.ok_or_else(|| missing(1))?;
        }
        if has_revoked || has_pools || has_hold {
            layout.revoked = parts.next_element()?.ok_or_else(|| missing(2))?;
            if layout.revoked.is_empty() == has_revoked {
                return Err(missing(2));
            }
        }
        if has_hold {
            let last = parts.next_element::<(Vec<_>, u64)>()?;
            let last = last.filter(|(pools, _)| pools.is_empty() != has_pools);
            let (pools, since_ms) = last.ok_or_else(|| missing(3))?;
            layout.pools = pools;
            layout.deletions_held_since_ms = Some(since_ms);
        } else if has_pools {
            let pools = parts
                .next_element::<Vec<_>>()?
                .filter(|pools| !pools.is_empty());
            layout.pools = pools.ok_or_else(|| missing(3))?;
        }
        Ok(layout)
    }
}

impl<'de> Deserialize<'de> for Layout {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(4, LayoutVisitor)
    }
}
