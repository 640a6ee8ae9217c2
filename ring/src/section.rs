//! Splits a layout into sections: ranges of partitions that are placed on disks by the same rules. The standard partitions form
//! one section, and so does each storage class and each erasure-coded pool.

use crate::class::ClassRule;
use crate::code::Code;
use crate::id::PartitionId;
use crate::layout::{Layout, Member};
use crate::pool::{ChunkHome, Pool};
use crate::tolerance::Tolerance;
use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// A range of partitions that are placed on disks by the same rules: the standard partitions, or those of one storage class or
/// erasure-coded pool.
#[derive(Clone, Debug)]
pub struct Section<'a> {
    /// Whether these are the standard partitions, a class's or a pool's.
    pub home: ChunkHome,
    /// The number of the section's first partition.
    pub first: u32,
    /// A layout with only the section's partitions. Its `replicas` field is the number of disks per partition, and disks outside
    /// the section's zones have no weight.
    pub layout: Cow<'a, Layout>,
    /// The section's erasure code, or `None` if its partitions are replicated.
    pub coding: Option<Coding>,
}

/// An erasure code, and the failures that chunks stored with it must survive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Coding {
    /// The code.
    pub code: Code,
    /// The failures that a chunk must survive once all its fragments are stored. They equal what replicated data would survive on
    /// the same disks.
    pub required: Tolerance,
}

impl Coding {
    /// Whether a partition may move from the members `old` to the members `new`.
    ///
    /// `new` must tolerate as many failures as `self.required`. If `old` already falls short of that, `new` only has to be as
    /// good as `old`.
    pub(crate) fn allows_move(self, layout: &Layout, old: &[Member], new: &[Member]) -> bool {
        let tolerance = |members| Tolerance::of(layout, members, self.code.k());
        tolerance(new).covers(self.required.min(tolerance(old)))
    }
}

impl Layout {
    /// Returns the groups of partitions that are placed separately: the standard partitions, then each storage class, then each
    /// erasure-coded pool that has not been dropped.
    pub fn sections(&self) -> impl Iterator<Item = Section<'_>> {
        let classes = self.class_starts().map(|(first, class)| {
            let home = ChunkHome::Class(class.name);
            self.replicated_section(home, first, class.partitions, &class.rule)
        });
        let pools = self.live_pools().map(|pool| self.coded_section(pool));
        core::iter::once(self.standard_section())
            .chain(classes)
            .chain(pools)
    }

    pub(crate) fn standard_section(&self) -> Section<'_> {
        let count = self.standard_partitions();
        let layout = if count == self.partition_count() {
            Cow::Borrowed(self)
        } else {
            Cow::Owned(self.restricted(0, count, &[]))
        };
        Section {
            home: ChunkHome::Standard,
            first: 0,
            layout,
            coding: None,
        }
    }

    pub(crate) fn replicated_section<'a>(
        &self,
        home: ChunkHome,
        first: u32,
        count: u32,
        rule: &ClassRule,
    ) -> Section<'a> {
        let mut layout = self.restricted(first, count, &rule.zones);
        layout.replicas = rule.replicas.unwrap_or(self.replicas);
        Section {
            home,
            first,
            layout: Cow::Owned(layout),
            coding: None,
        }
    }

    pub(crate) fn coded_section<'a>(&self, pool: &Pool) -> Section<'a> {
        let mut layout = self.restricted(pool.first, pool.partitions, &pool.zones);
        layout.replicas = pool.code.indexes().end;
        Section {
            home: ChunkHome::Pool(pool.id),
            first: pool.first,
            layout: Cow::Owned(layout),
            coding: Some(self.coding(pool)),
        }
    }

    pub(crate) fn coding(&self, pool: &Pool) -> Coding {
        Coding {
            code: pool.code,
            required: Tolerance::of_replicas(&self.restricted(0, 0, &pool.zones)),
        }
    }

    /// Returns a copy of this layout with only `count` partitions, starting at `first`. Disks outside `zones` get weight 0,
    /// unless `zones` is empty.
    pub(crate) fn restricted(&self, first: u32, count: u32, zones: &[String]) -> Self {
        let allows = |zone: &String| zones.is_empty() || zones.contains(zone);
        let mut disks = self.disks.clone();
        for disk in &mut disks {
            let node = self.nodes.get(usize::from(disk.node));
            if !node.is_some_and(|node| allows(&node.zone)) {
                disk.capacity_bytes = 0;
            }
        }
        let rows = (first..first.saturating_add(count)).filter_map(|at| self.row(PartitionId(at)));
        Self {
            control: self.control.clone(),
            control_before: self.control_before.clone(),
            nodes: self.nodes.clone(),
            disks,
            rows: rows.cloned().collect(),
            classes: Vec::new(),
            pools: Vec::new(),
            revoked: alloc::collections::BTreeSet::new(),
            ..*self
        }
    }
}
