//! How much each disk should hold: in proportion to its capacity, as far as the failure domains allow.

use super::{Candidate, Caps, groups};
use alloc::vec;
use alloc::vec::Vec;

/// A zone, node or disk, as one of the recipients among which partitions are divided.
struct Share {
    /// The recipient's weight, which is above 0.
    weight: u128,
    /// The maximum number of replicas that the recipient can take.
    most: usize,
    /// The number of replicas that the recipient holds now. It breaks ties in rounding, so that rounding alone moves nothing.
    present: usize,
}

/// Returns how many partitions each candidate disk should hold. The numbers add up to `rows * replicas`. `present` says how many
/// each disk holds now, and is empty if the partitions are new.
pub(super) fn apportion(
    candidates: &[Candidate],
    caps: Caps,
    replicas: usize,
    rows: usize,
    present: &[usize],
) -> Vec<usize> {
    let share = |disks: core::ops::Range<usize>, most: usize| Share {
        weight: candidates[disks.clone()]
            .iter()
            .map(|disk| u128::from(disk.weight))
            .sum(),
        most,
        present: present.get(disks).map_or(0, |held| held.iter().sum()),
    };

    // Divide among the zones, then among each zone's nodes, then among each node's disks.
    let zones = ranges(candidates, 0..candidates.len(), |disk| disk.zone);
    let zone_shares: Vec<_> = zones
        .iter()
        .map(|zone| {
            let room = caps.room_in_zone(&candidates[zone.clone()]);
            share(zone.clone(), room * rows)
        })
        .collect();

    let mut shares = Vec::with_capacity(candidates.len());
    for (zone, zone_total) in zones.into_iter().zip(divide(replicas * rows, &zone_shares)) {
        let nodes = ranges(candidates, zone, |disk| disk.node);
        let node_shares: Vec<_> = nodes
            .iter()
            .map(|node| share(node.clone(), node.len().min(caps.node) * rows))
            .collect();
        for (node, node_total) in nodes.into_iter().zip(divide(zone_total, &node_shares)) {
            let disk_shares: Vec<_> = node.map(|disk| share(disk..disk + 1, rows)).collect();
            shares.extend(divide(node_total, &disk_shares));
        }
    }
    shares
}

/// Splits the index range `within` into subranges whose candidates have the same `key`, for example one per node.
fn ranges(
    candidates: &[Candidate],
    within: core::ops::Range<usize>,
    key: impl Fn(&Candidate) -> usize,
) -> Vec<core::ops::Range<usize>> {
    let mut start = within.start;
    groups(&candidates[within], key)
        .map(|group| {
            let range = start..start + group.len();
            start = range.end;
            range
        })
        .collect()
}

/// Divides `total` among the recipients in `shares`, in proportion to their weights. Their maximums must add up to at least
/// `total`.
///
/// If a recipient's part would exceed its maximum, the excess goes to the others. Parts are rounded down, and the leftover units
/// go to the recipients that lost most by rounding. A tie goes to a recipient that already holds the extra unit, and then to the
/// earlier one.
fn divide(total: usize, shares: &[Share]) -> Vec<usize> {
    let mut parts = vec![0; shares.len()];
    let mut is_full = vec![false; shares.len()];
    let mut left = total;

    // Cap each recipient whose proportional part reaches its maximum. That leaves more for the others, which may then reach their
    // maximums too, so repeat.
    loop {
        let weight: u128 = open_shares(shares, &is_full)
            .map(|(_, share)| share.weight)
            .sum();
        let overfull = |share: &Share| {
            share.weight.saturating_mul(widen(left)) >= widen(share.most).saturating_mul(weight)
        };
        let full: Vec<usize> = open_shares(shares, &is_full)
            .filter(|(_, share)| overfull(share))
            .map(|(index, _)| index)
            .collect();
        if full.is_empty() || weight == 0 {
            break;
        }
        for index in full {
            is_full[index] = true;
            parts[index] = shares[index].most.min(left);
            left -= parts[index];
        }
    }

    // Divide the rest in proportion, rounding down.
    let weight: u128 = open_shares(shares, &is_full)
        .map(|(_, share)| share.weight)
        .sum();
    if weight == 0 {
        return parts;
    }
    let mut remainders = Vec::new();
    let to_divide = left;
    for (index, share) in open_shares(shares, &is_full) {
        let exact = share.weight.saturating_mul(widen(to_divide));
        parts[index] = usize::try_from(exact / weight).unwrap_or(usize::MAX);
        left = left.saturating_sub(parts[index]);
        let has_it = share.present > parts[index];
        remainders.push((core::cmp::Reverse((exact % weight, has_it)), index));
    }

    remainders.sort_unstable();
    for (_, index) in remainders.into_iter().take(left) {
        parts[index] += 1;
    }
    parts
}

fn open_shares<'a>(
    shares: &'a [Share],
    is_full: &'a [bool],
) -> impl Iterator<Item = (usize, &'a Share)> + 'a {
    let open = move |(index, _): &(usize, &Share)| !is_full[*index];
    shares.iter().enumerate().filter(open)
}

pub(super) fn widen(number: usize) -> u128 {
    u128::try_from(number).unwrap_or(u128::MAX)
}
