//! Checks the sizes of a new cluster, and a node's name, address, zone and disks.

use super::{AuthorityError, ClusterPlan, refused};
use ringfort_ring::assign::first_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

/// Checks that a cluster can have these numbers of nodes, replicas and partitions.
///
/// # Errors
/// What does not fit and what to choose instead.
pub fn check_sizes(nodes: u16, replicas: u8, partitions: u32) -> Result<(), String> {
    if !matches!(replicas, 1 | 3 | 5) {
        return Err(format!("--replicas must be 1, 3 or 5, not {replicas}"));
    }
    if nodes < u16::from(replicas) {
        return Err(format!(
            "{replicas} replicas need at least {replicas} nodes, but --nodes is {nodes}: raise --nodes or lower --replicas"
        ));
    }
    let most = Layout::MAX_PARTITIONS;
    if partitions == 0 || usize::try_from(partitions).is_ok_and(|partitions| partitions > most) {
        return Err(format!(
            "--partitions must be 1 to {most}, not {partitions}"
        ));
    }
    Ok(())
}

/// Checks that a new cluster can have a code if its nodes have these numbers of disks.
///
/// # Errors
/// Why the code does not fit, and which ones do.
pub fn check_code(
    code: Code,
    replicas: u8,
    disks: impl Iterator<Item = usize>,
) -> Result<(), String> {
    let node = |(number, disks): (u128, usize)| NodeSpec {
        id: NodeId::from_u128(number),
        name: String::new(),
        address: String::new(),
        zone: String::new(),
        disks: (number << 64..)
            .take(disks)
            .map(|id| DiskSpec {
                id: DiskId::from_u128(id),
                capacity_bytes: 1,
            })
            .collect(),
    };
    // Every code fits on this many nodes, if on any.
    let nodes = (0..Code::WIDTH_MAX.into()).zip(disks).map(node).collect();
    let topology = Topology {
        cluster: ClusterId::default(),
        replicas,
        nodes,
        control: vec![NodeId::from_u128(0)],
    };
    let layout = first_layout(&topology, 1).and_then(|layout| layout.with_first_code(code));
    layout.map(drop).map_err(|why| why.to_string())
}

pub(super) fn check_plan(plan: &ClusterPlan) -> Result<(), AuthorityError> {
    check_sizes(plan.nodes, plan.replicas, plan.partitions).or_else(refused)?;
    check_node(&plan.bootstrap.name, &plan.bootstrap.address)
}

/// The maximum length of a name, an address or a zone.
const TEXT_MAX_BYTES: usize = 255;

fn check_node(name: &str, address: &str) -> Result<(), AuthorityError> {
    if name.is_empty() || name.len() > TEXT_MAX_BYTES || name.chars().any(char::is_control) {
        return refused("the name of a member must have 1 to 255 bytes: give --name");
    }
    let port = address
        .rsplit_once(':')
        .map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(1..))) || address.len() > TEXT_MAX_BYTES {
        return refused(format!(
            "other nodes cannot reach the address `{address}`: give --advertise HOST:PORT"
        ));
    }
    Ok(())
}

/// Checks what a joining node says about itself.
///
/// # Errors
/// What is wrong, and what to pass instead.
pub(crate) fn check_joiner(
    name: &str,
    address: &str,
    zone: &str,
    disks: &[(DiskId, u64)],
) -> Result<(), String> {
    check_node(name, address).map_err(|why| why.to_string())?;
    if zone.len() > TEXT_MAX_BYTES {
        return Err("the zone's name is longer than 255 bytes".to_owned());
    }
    if disks.is_empty() || disks.iter().any(|(_, capacity)| *capacity == 0) {
        return Err("a node needs at least one disk with free space: give --disk".to_owned());
    }
    Ok(())
}
