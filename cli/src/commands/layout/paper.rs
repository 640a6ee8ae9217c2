//! Clusters on paper: `ringfort layout plan --paper nodes=300,disks=4,zones=5,partitions=65536,add=1`.
//!
//! What a cluster of any size would move, how evenly, and what it would ask of its nodes, computed by the same code that
//! a running one uses.

mod load;
mod outlook;

use crate::commands::layout::table::print_plan;
use crate::commands::layout::values::Size;
use crate::commands::output::print_json;
use crate::failure::Failure;
use outlook::Outlook;
use ringfort_admin_api::layout::{LayoutPlan, NODE_BYTES_PER_S};
use ringfort_ring::assign::first_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::plan::preview;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use serde::{Serialize, Serializer};
use std::str::FromStr;

/// A cluster on paper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct PaperCluster {
    /// Nodes before the change.
    nodes: u64,
    /// Disks of each.
    disks: u64,
    /// Zones, which nodes are in by turns.
    zones: u64,
    /// Partitions.
    partitions: u64,
    /// N.
    replicas: u64,
    /// Nodes that are added.
    add: u64,
    /// Nodes that are drained.
    drain: u64,
    /// A disk's bytes.
    disk_bytes: u64,
    /// How full disks are, in percent.
    full: u64,
    /// Index shards of a bucket.
    shards: u64,
    /// Objects in all.
    objects: u64,
    /// Bytes that the index takes for one row or chunk, with its place in the log.
    row_bytes: u64,
    /// The size of each object.
    object_bytes: u64,
    /// Buckets, which share the objects equally.
    buckets: u64,
    /// The code of `STANDARD`.
    #[serde(serialize_with = "code_as_text")]
    code: Option<Code>,
}

impl PaperCluster {
    fn shard_count(&self) -> u16 {
        u16::try_from(self.shards).unwrap_or(u16::MAX)
    }
}

fn code_as_text<S: Serializer>(code: &Option<Code>, serializer: S) -> Result<S::Ok, S::Error> {
    code.map(|code| code.to_string()).serialize(serializer)
}

impl Default for PaperCluster {
    fn default() -> Self {
        Self {
            nodes: 3,
            disks: 1,
            zones: 1,
            partitions: 4_096,
            replicas: 3,
            add: 0,
            drain: 0,
            disk_bytes: 8_000_000_000_000,
            full: 50,
            shards: 16,
            objects: 1_000_000_000,
            row_bytes: 300,
            object_bytes: 32 << 10,
            buckets: 1,
            code: None,
        }
    }
}

impl FromStr for PaperCluster {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut paper = Self::default();
        for pair in text
            .split(',')
            .map(str::trim)
            .filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair
                .split_once('=')
                .ok_or_else(|| format!("`{pair}` is not of the form NAME=NUMBER"))?;
            if name == "code" {
                paper.code = Some(value.parse::<Code>().map_err(|why| why.to_string())?);
                continue;
            }
            let Size(number) = value.parse()?;
            let (field, least, most) = match name {
                "nodes" => (&mut paper.nodes, 1, 10_000),
                "disks" => (&mut paper.disks, 1, 100),
                "zones" => (&mut paper.zones, 1, 1_000),
                "partitions" => (&mut paper.partitions, 1, 65_536),
                "replicas" => (&mut paper.replicas, 1, 5),
                "add" => (&mut paper.add, 0, 1_000),
                "drain" => (&mut paper.drain, 0, 1_000),
                "disk-bytes" => (&mut paper.disk_bytes, 1, 1 << 60),
                "full" => (&mut paper.full, 0, 100),
                "shards" => (&mut paper.shards, 1, 1_024),
                "objects" => (&mut paper.objects, 0, 1 << 50),
                "row-bytes" => (&mut paper.row_bytes, 1, 1 << 20),
                "object-bytes" => (&mut paper.object_bytes, 0, 5 << 40),
                "buckets" => (&mut paper.buckets, 1, 1 << 30),
                _ => {
                    return Err(format!(
                        "unknown parameter `{name}`; choose from nodes, disks, zones, partitions, replicas, add, drain, \
                         disk-bytes, full, code, buckets, shards, objects, object-bytes and row-bytes"
                    ));
                }
            };
            if !(least..=most).contains(&number) {
                return Err(format!("{name} must be {least} to {most}"));
            }
            *field = number;
        }
        Ok(paper)
    }
}

/// A plan on paper, and what the outcome asks of nodes.
#[derive(Serialize)]
struct PaperPlan {
    paper: PaperCluster,
    plan: LayoutPlan,
    #[serde(flatten)]
    outlook: Outlook,
}

/// Plans on paper.
pub(crate) fn plan(paper: &PaperCluster, rate: Option<Size>, is_json: bool) -> Result<(), Failure> {
    let (before, after) = layouts(paper)?;
    let copies: u64 = before
        .rows
        .iter()
        .map(|row| row.wanted().len() as u64)
        .sum();
    let in_use = paper.nodes * paper.disks;
    let all = u128::from(in_use) * u128::from(paper.disk_bytes) * u128::from(paper.full) / 100;
    let replica_bytes = u64::try_from(all / u128::from(copies)).unwrap_or(u64::MAX);
    let preview = preview(&before, &after, |_| replica_bytes);
    let rate = rate.map_or(NODE_BYTES_PER_S, |rate| rate.0);
    let outcome = PaperPlan {
        plan: LayoutPlan::new(&before, &preview, replica_bytes, rate),
        outlook: Outlook::new(&preview.outcome, paper)?,
        paper: paper.clone(),
    };
    if is_json {
        return print_json(&outcome);
    }
    print_plan(&outcome.plan);
    outcome.outlook.print(paper);
    Ok(())
}

/// The layout before, and with the change.
fn layouts(paper: &PaperCluster) -> Result<(Layout, Layout), Failure> {
    let node = |number: u64| NodeSpec {
        id: NodeId::from_u128(u128::from(number) + 1),
        name: format!("n{}", number + 1),
        address: "127.0.0.1:1".to_owned(),
        zone: format!("z{}", number % paper.zones + 1),
        disks: (0..paper.disks)
            .map(|disk| DiskSpec {
                // Spread over all digits, so that the first eight tell them apart.
                id: DiskId::from_u128(u128::from(number * 100 + disk + 1) << 96),
                capacity_bytes: if number < paper.nodes {
                    paper.disk_bytes
                } else {
                    0
                },
            })
            .collect(),
    };
    let nodes: Vec<NodeSpec> = (0..paper.nodes + paper.add).map(node).collect();
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: u8::try_from(paper.replicas).unwrap_or(u8::MAX),
        control: Topology::suggest_control(&nodes, 5),
        nodes,
    };
    let partitions = u32::try_from(paper.partitions).unwrap_or(u32::MAX);
    let mut before = first_layout(&topology, partitions).map_err(Failure::usage)?;
    for disk in &mut before.disks {
        disk.size_bytes = paper.disk_bytes;
    }
    let mut after = before.clone();
    after.version += 1;
    for disk in &mut after.disks {
        let is_drained = u64::from(disk.node) < paper.drain;
        disk.capacity_bytes = if is_drained { 0 } else { paper.disk_bytes };
    }
    let left = after.disks.iter().filter(|disk| disk.capacity_bytes > 0);
    if left.count() < usize::from(after.replicas) {
        return Err(Failure::usage("fewer disks than replicas would be left"));
    }
    if let Some(code) = paper.code {
        before = before.with_first_code(code).map_err(Failure::usage)?;
        // The code must also fit the disks that are left, but its partitions start where they were.
        after = Layout {
            rows: before.rows.clone(),
            pools: before.pools.clone(),
            ..after.with_first_code(code).map_err(Failure::usage)?
        };
    }
    Ok((before, after))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_on_paper_is_read() {
        let paper: PaperCluster =
            "nodes=300,disks=4, zones=5,partitions=65536,add=1,disk-bytes=8TB"
                .parse()
                .unwrap();
        let expected = PaperCluster {
            nodes: 300,
            disks: 4,
            zones: 5,
            partitions: 65_536,
            add: 1,
            ..PaperCluster::default()
        };
        assert_eq!(paper, expected);
        for bad in [
            "nodes",
            "nodes=0",
            "noodles=1",
            "replicas=7",
            "code=4",
            "partitions=65537",
        ] {
            assert!(bad.parse::<PaperCluster>().is_err(), "{bad}");
        }
        assert!(layouts(&"nodes=6,code=4+2,drain=1".parse().unwrap()).is_err());
        assert!(layouts(&"nodes=2".parse().unwrap()).is_err());
        assert!(layouts(&"nodes=3,drain=1".parse().unwrap()).is_err());
    }

    #[test]
    fn a_small_cluster_grows_on_paper() {
        let paper: PaperCluster = "nodes=5,zones=5,partitions=500,add=5".parse().unwrap();
        let (before, after) = layouts(&paper).unwrap();
        let preview = preview(&before, &after, |_| 1);
        assert_eq!((preview.replicas, preview.replicas_least), (750, 750));
        assert_eq!((preview.after.zones, preview.after.off_weight), (3, 0));
        let Outlook { list, metadata, .. } = Outlook::new(&preview.outcome, &paper).unwrap();
        assert!(list.nodes_most == 10 && list.partitions == 16);
        assert_eq!(metadata.replicas, 150);
        assert!(metadata.index_bytes >= 1_000_000_000 * 5 / 16 * 300);
    }

    fn outlook(text: &str) -> Outlook {
        let paper: PaperCluster = text.parse().unwrap();
        Outlook::new(&layouts(&paper).unwrap().1, &paper).unwrap()
    }

    #[test]
    fn one_huge_bucket_first_meets_the_index_of_its_shards() {
        let large = "nodes=300,disks=8,partitions=16384,objects=10000000000";
        let usual = outlook(large);
        let first = &usual.limits[0];
        assert_eq!(first.name, "index entries on one disk");
        assert!(first.percent > 625 && first.remedy.contains("--shards"));
        assert!(usual.spread.sharing_pairs < 100);
        assert!(outlook(&format!("{large},shards=256,buckets=4")).limits[0].percent < 100);
    }

    #[test]
    fn bodies_take_the_space_of_their_code() {
        for (more, percent) in [
            ("object-bytes=1MB", 300),
            ("object-bytes=1MB,code=4+2", 150),
            ("object-bytes=50kB,objects=1920000,code=4+1", 203),
        ] {
            let spread = outlook(&format!("nodes=12,disks=8,objects=96000,{more}")).spread;
            let rounded = (spread.disk_bytes_mean + 5_000_000) / 10_000_000;
            assert_eq!(rounded, percent, "{more}");
            assert_eq!(spread.inline_max_bytes, 4_096);
            assert!(spread.disk_bytes_most < spread.disk_bytes_mean * 11 / 10);
        }
    }
}
