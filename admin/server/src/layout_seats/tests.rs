use super::*;
use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

/// The seats after node 2 has left a set of 1, 2 and 3. Node 4 has no data.
fn seats(count: u128, silent: &[u128]) -> Option<Vec<NodeId>> {
    let node = |number| NodeSpec {
        id: NodeId::from_u128(number),
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        zone: format!("z{number}"),
        disks: vec![DiskSpec {
            id: DiskId::from_u128(number),
            capacity_bytes: if number == 4 { 0 } else { 1_000 },
        }],
    };
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: 1,
        nodes: (1..=count).map(node).collect(),
        control: (1..=3).map(NodeId::from_u128).collect(),
    };
    let layout = first_layout(&topology, 64).unwrap();
    let responds = |node| silent.iter().all(|it| NodeId::from_u128(*it) != node);
    choose(&layout, |node| node == NodeId::from_u128(2), responds)
}

#[test]
fn a_seat_passes_to_a_node_that_responds_and_the_set_shrinks_only_for_lack_of_nodes() {
    let ids = |numbers: &[u128]| Some(numbers.iter().copied().map(NodeId::from_u128).collect());
    assert_eq!(seats(5, &[]), ids(&[1, 3, 5]));
    assert_eq!(seats(5, &[5]), ids(&[1, 3, 4]));
    assert_eq!(seats(4, &[4]), None);
    assert_eq!(seats(3, &[1]), ids(&[3]));
}
