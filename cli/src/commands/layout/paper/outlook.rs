//! What a cluster on paper asks of its disks and nodes, and how close that is to their limits.

use super::PaperCluster;
use super::load::{DiskLoad, Load, bucket_id, shard_partitions};
use crate::commands::output::{bytes, print_table};
use crate::failure::Failure;
use ringfort_catalog::SHARDS_MAX;
use ringfort_coordinator::DiskShares;
use ringfort_ring::layout::{Layout, Row};
use ringfort_ring::merkle::LEAVES;
use ringfort_storage_node::repair::{GarbagePace, ScrubPace};
use ringfort_wire::frame::LAYOUT_BODY_MAX_BYTES;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Buckets that the fan-out of a LIST is averaged over.
const LISTED_BUCKETS: u64 = 1_000;
/// The rows and chunks that a disk's index is designed for.
const INDEX_ENTRIES_MAX: u64 = 100_000_000;
/// With fewer, one partition more or less changes a disk's load by over a tenth.
const PARTITIONS_PER_DISK_MIN: u64 = 10;
/// Garbage collection should have checked every chunk after this long.
const ORPHAN_SCAN_DAYS: u64 = 30;
/// Every node pings every other twice a second. With this many, each answers 2,000 pings a second.
const NODES_MAX: u64 = 1_000;

/// The figures of a cluster on paper.
#[derive(Serialize)]
pub(super) struct Outlook {
    pub(super) list: ListFanOut,
    pub(super) metadata: Metadata,
    pub(super) spread: Spread,
    /// The closest first.
    pub(super) limits: Vec<Limit>,
}

/// How many nodes one LIST may ask, over many buckets.
#[derive(Serialize)]
pub(super) struct ListFanOut {
    pub(super) partitions: u64,
    nodes_average_hundredths: u64,
    pub(super) nodes_most: u64,
}

/// The most that any node keeps about what it holds.
#[derive(Serialize)]
pub(super) struct Metadata {
    /// The layout, as it is stored and sent.
    layout_bytes: u64,
    /// Replicas of partitions.
    pub(super) replicas: u64,
    /// Sums by which these replicas compare.
    sums_bytes: u64,
    /// The index of rows and chunks.
    pub(super) index_bytes: u64,
}

/// How objects and replica sets cover the disks.
#[derive(Serialize)]
pub(super) struct Spread {
    pub(super) inline_max_bytes: u64,
    pub(super) disk_bytes_mean: u64,
    pub(super) disk_bytes_most: u64,
    replica_sets: u64,
    /// The pairs of disks that share a partition, in hundredths of a percent.
    pub(super) sharing_pairs: u64,
}

/// A limit, and how much of it is used.
#[derive(Serialize)]
pub(super) struct Limit {
    pub(super) name: &'static str,
    used: u64,
    most: u64,
    pub(super) percent: u64,
    pub(super) remedy: &'static str,
}

impl Outlook {
    pub(super) fn new(layout: &Layout, paper: &PaperCluster) -> Result<Self, Failure> {
        let load = Load::new(layout, paper);
        let (metadata, spread) = (
            metadata(layout, paper, &load)?,
            spread(layout, paper, &load),
        );
        Ok(Self {
            list: fan_out(layout, paper),
            limits: limits(layout, paper, &load, &metadata, &spread),
            metadata,
            spread,
        })
    }

    pub(super) fn print(&self, paper: &PaperCluster) {
        let Self {
            list,
            metadata,
            spread,
            limits,
        } = self;
        let decimal = |hundredths: u64| format!("{}.{:02}", hundredths / 100, hundredths % 100);
        outln!(
            "\nLIST        the {} shards of a bucket are in {} partitions, on {} nodes on average and {} at most",
            paper.shards,
            list.partitions,
            decimal(list.nodes_average_hundredths),
            list.nodes_most
        );
        outln!("layout      {} on every node", bytes(metadata.layout_bytes));
        outln!(
            "per node    {} replicas of partitions: {} of checksums, and up to {} of index for {} objects at {} B per entry",
            metadata.replicas,
            bytes(metadata.sums_bytes),
            bytes(metadata.index_bytes),
            paper.objects,
            paper.row_bytes
        );
        outln!(
            "per disk    {} on average and {} at most, for objects of {}; bodies above {} are chunks",
            bytes(spread.disk_bytes_mean),
            bytes(spread.disk_bytes_most),
            bytes(paper.object_bytes),
            bytes(spread.inline_max_bytes)
        );
        outln!(
            "sets        {} distinct replica sets; {} % of all pairs of disks share a partition\n",
            spread.replica_sets,
            decimal(spread.sharing_pairs)
        );
        let rows = limits.iter().map(|it| {
            vec![
                it.name.to_owned(),
                it.used.to_string(),
                it.most.to_string(),
                format!("{} %", it.percent),
            ]
        });
        print_table(&["LIMIT", "NEEDED", "AVAILABLE", "USED"], rows.collect());
        if let Some(Limit {
            name,
            percent,
            remedy,
            ..
        }) = limits.first()
        {
            outln!("\nfirst limit {name}, at {percent} %. For more room, {remedy}");
        }
    }
}

fn saturated(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

fn index_bytes(disk: &DiskLoad, paper: &PaperCluster) -> u128 {
    (disk.rows + disk.pieces) * u128::from(paper.row_bytes)
}

fn fan_out(layout: &Layout, paper: &PaperCluster) -> ListFanOut {
    let (mut sum, mut nodes_most, mut partitions_most) = (0, 0, 0);
    for bucket in 0..LISTED_BUCKETS {
        let partitions: BTreeSet<_> = shard_partitions(layout, bucket_id(bucket), paper).collect();
        let members = partitions
            .iter()
            .filter_map(|it| layout.row(*it))
            .flat_map(Row::wanted);
        let nodes: BTreeSet<u16> = members
            .map(|it| layout.disks[usize::from(it.disk)].node)
            .collect();
        sum += nodes.len() as u64;
        nodes_most = nodes.len().max(nodes_most);
        partitions_most = partitions.len().max(partitions_most);
    }
    ListFanOut {
        partitions: partitions_most as u64,
        nodes_average_hundredths: sum * 100 / LISTED_BUCKETS,
        nodes_most: nodes_most as u64,
    }
}

fn metadata(layout: &Layout, paper: &PaperCluster, load: &Load) -> Result<Metadata, Failure> {
    let mut held = vec![0_u64; layout.nodes.len()];
    for member in layout.rows.iter().flat_map(Row::wanted) {
        held[usize::from(layout.disks[usize::from(member.disk)].node)] += 1;
    }
    let mut indexes = vec![0; layout.nodes.len()];
    for (entry, disk) in layout.disks.iter().zip(&load.disks) {
        indexes[usize::from(entry.node)] += index_bytes(disk, paper);
    }
    let replicas = held.into_iter().max().unwrap_or(0);
    Ok(Metadata {
        layout_bytes: postcard::to_vec(layout).map_err(Failure::failed)?.len() as u64,
        replicas,
        // Each leaf has one sum of rows and one of chunks.
        sums_bytes: replicas * (2 * LEAVES * size_of::<u64>()) as u64,
        index_bytes: saturated(indexes.into_iter().max().unwrap_or(0)),
    })
}

fn spread(layout: &Layout, paper: &PaperCluster, load: &Load) -> Spread {
    let set_of = |row: &Row| row.wanted().iter().map(|member| member.disk).collect();
    let sets: BTreeSet<BTreeSet<u16>> = layout.rows.iter().map(set_of).collect();
    let mut pairs = BTreeSet::new();
    for set in &sets {
        for disk in set {
            pairs.extend(set.range(..*disk).map(|other| (*disk, *other)));
        }
    }
    let disks = layout.weighted_disks().max(1) as u64;
    let sizes = load
        .disks
        .iter()
        .map(|it| it.body_bytes + index_bytes(it, paper));
    Spread {
        inline_max_bytes: load.inline_max_bytes,
        disk_bytes_mean: saturated(sizes.clone().sum::<u128>() / u128::from(disks)),
        disk_bytes_most: saturated(sizes.max().unwrap_or(0)),
        replica_sets: sets.len() as u64,
        sharing_pairs: pairs.len() as u64 * 10_000 / (disks * (disks - 1) / 2).max(1),
    }
}

fn limits(
    layout: &Layout,
    paper: &PaperCluster,
    load: &Load,
    metadata: &Metadata,
    spread: &Spread,
) -> Vec<Limit> {
    let limit = |name, used: u64, most: u64, remedy| Limit {
        name,
        used,
        most,
        percent: saturated(u128::from(used) * 100 / u128::from(most.max(1))),
        remedy,
    };
    let disks = layout.weighted_disks() as u64;
    let entries = load.disks.iter().map(|it| it.rows + it.pieces);
    let entries_most = entries.clone().max().unwrap_or(0);
    let is_index_even = entries_most * u128::from(disks) <= 2 * entries.sum::<u128>();
    let index_remedy = if is_index_even {
        "add disks"
    } else if paper.shards * paper.buckets >= paper.partitions {
        "create the cluster with more partitions"
    } else if paper.shards < u64::from(SHARDS_MAX) {
        "create buckets with more shards (ringfort bucket create --shards), or use more buckets"
    } else {
        "use more buckets"
    };
    let partitions_remedy = match paper.code {
        None => "create the cluster with more partitions, or give STANDARD a code",
        Some(_) => "use fewer, larger disks, or apply the code again after growing",
    };
    let (scrub, garbage) = (ScrubPace::default(), GarbagePace::default());
    let scrubbed = scrub.bytes_per_s_max * scrub.every.as_secs();
    let passes = ORPHAN_SCAN_DAYS * 86_400 / garbage.every.as_secs();
    let checked = passes * garbage.chunks_at_once as u64 * disks;
    let balanced = DiskShares::new(layout).members() as u64 / PARTITIONS_PER_DISK_MIN;
    let mut limits = vec![
        limit(
            "index entries on one disk",
            saturated(entries_most),
            INDEX_ENTRIES_MAX,
            index_remedy,
        ),
        limit(
            "bytes on one disk",
            spread.disk_bytes_most,
            paper.disk_bytes,
            "add disks, or use a code with less overhead",
        ),
        limit(
            "bytes of one disk per scrub",
            spread.disk_bytes_most,
            scrubbed,
            "raise --scrub-interval",
        ),
        limit(
            "chunks checked for garbage per month",
            saturated(load.chunks),
            checked,
            "add disks",
        ),
        limit(
            "disks that the partitions fill evenly",
            disks,
            balanced,
            partitions_remedy,
        ),
        limit(
            "bytes of the layout",
            metadata.layout_bytes,
            u64::from(LAYOUT_BODY_MAX_BYTES),
            "use fewer partitions",
        ),
        limit(
            "nodes that ping each other",
            layout.nodes.len() as u64,
            NODES_MAX,
            "use fewer nodes with more disks",
        ),
    ];
    limits.sort_by_key(|limit| Reverse(limit.percent));
    limits
}
