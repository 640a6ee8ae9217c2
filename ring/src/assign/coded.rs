//! Decides how widely the fragments of an erasure-coded chunk are spread over nodes and zones.
//!
//! A chunk must survive a certain number of failures, which limits its fragments per node and per zone. Fragments are spread more
//! widely than that only if it costs little capacity. Otherwise a small new node would get a fragment of every chunk, and fill up
//! long before the others.

use super::{Candidate, Caps, groups, weighted};
use crate::code::Code;
use crate::layout::Layout;
use crate::section::Coding;
use crate::tolerance::{Tolerance, domain_sizes};

/// Fragments are spread further apart only while the pool keeps this percentage of its greatest possible capacity.
const CAPACITY_KEPT_PERCENT: u64 = 90;
/// Disk weights are scaled so that the largest has this value. It is low enough for sums not to overflow, and high enough for
/// small weights to keep their precision in integer division.
const WEIGHT_MAX: u64 = 1 << 36;

/// Returns how many fragments of one chunk fit on the disks of `tables`, if the chunk must survive the failures in `required`.
pub(crate) fn fragment_room(tables: &Layout, code: Code, required: Tolerance) -> usize {
    if code.m() < required.disks {
        return 0;
    }
    Caps::limit(code, required).room(&weighted(tables))
}

/// Returns how many fragments of one erasure-coded chunk a node and a zone may hold. These limits can leave part of a large disk
/// unusable, so this also reduces each candidate's weight to its usable part.
pub(super) fn constrain(section: &Layout, coding: Coding, candidates: &mut [Candidate]) -> Caps {
    let width = coding.code.width();
    let mut caps = Caps::limit(coding.code, coding.required);
    if caps.room(candidates) < width {
        caps = caps.loosened_to_rows(section);
    }
    if caps.room(candidates) < width {
        return caps;
    }

    // Tighten the limits as far as that costs little capacity.
    let greatest = candidates.iter().map(|disk| disk.weight).max().unwrap_or(1);
    scale(candidates, WEIGHT_MAX, greatest);
    let least = (caps.slot_size_max(candidates, width) * CAPACITY_KEPT_PERCENT).div_ceil(100);
    let is_enough = |caps: &Caps| caps.holds(candidates, width, least);
    caps = (1..caps.node)
        .map(|node| Caps { node, ..caps })
        .find(is_enough)
        .unwrap_or(caps);
    caps = (1..caps.zone)
        .map(|zone| Caps { zone, ..caps })
        .find(is_enough)
        .unwrap_or(caps);

    let slot_size = caps.slot_size_max(candidates, width);
    for node in candidates.chunk_by_mut(|a, b| a.node == b.node) {
        for disk in node.iter_mut() {
            disk.weight = disk.weight.min(slot_size);
        }
        let total: u64 = node.iter().map(|disk| disk.weight).sum();
        scale(node, total.min(slot_size * caps.node as u64), total);
    }
    caps
}

fn scale(candidates: &mut [Candidate], numerator: u64, denominator: u64) {
    for disk in candidates {
        let scaled = u128::from(disk.weight) * u128::from(numerator) / u128::from(denominator);
        disk.weight = u64::try_from(scaled).unwrap_or(WEIGHT_MAX).max(1);
    }
}

impl Caps {
    /// Returns the highest limits per node and per zone under which a complete chunk survives the failures in `required`.
    fn limit(code: Code, required: Tolerance) -> Self {
        let cap = |failures| code.m().checked_div(failures).unwrap_or(code.width());
        Self {
            zone: cap(required.zones),
            node: cap(required.nodes),
        }
    }

    /// Raises these limits on fragments per node and per zone, just enough to allow the current placement of `section`.
    ///
    /// This keeps repairs possible when there are too few nodes or zones for the original limits.
    fn loosened_to_rows(self, section: &Layout) -> Self {
        section.rows.iter().fold(self, |caps, row| {
            let domains = || row.wanted().iter().map(|member| section.domains_of(member));
            let nodes = domain_sizes(domains().map(|(node, _)| node));
            let zones = domain_sizes(domains().map(|(_, zone)| zone));
            Self {
                node: nodes.into_iter().fold(caps.node, usize::max),
                zone: zones.into_iter().fold(caps.zone, usize::max),
            }
        })
    }

    /// Measures how much data `candidates` can store under these limits.
    ///
    /// Each chunk has `width` fragments, so the stored data consists of `width` equal parts, called slots. Slot n is fragment n
    /// of every chunk. Returns the largest slot size that fits, in units of disk weight.
    fn slot_size_max(self, candidates: &[Candidate], width: usize) -> u64 {
        let total: u64 = candidates.iter().map(|disk| disk.weight).sum();
        let mut low = 1;
        let mut high = total;
        while low < high {
            let middle = high - (high - low) / 2;
            if self.holds(candidates, width, middle) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        low
    }

    /// Whether `candidates` have room for `width` slots of `slot_size` each, under these limits.
    ///
    /// A slot is one fragment of every chunk, and `slot_size` is the total size of those fragments. A disk may hold only one
    /// fragment of each chunk. So even a large disk can store no more than `slot_size`.
    fn holds(self, candidates: &[Candidate], width: usize, slot_size: u64) -> bool {
        let slots = |count: usize| slot_size * count as u64;
        let on_node = |node: &[Candidate]| {
            slots(self.node).min(node.iter().map(|disk| disk.weight.min(slot_size)).sum())
        };
        let in_zone =
            |zone| slots(self.zone).min(groups(zone, |disk| disk.node).map(on_node).sum());
        groups(candidates, |disk| disk.zone)
            .map(in_zone)
            .sum::<u64>()
            >= slots(width)
    }
}
