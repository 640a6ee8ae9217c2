use super::*;
use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

fn ids(numbers: &[u128]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId::from_u128).collect()
}

/// One node for each letter, which is its zone. The first ones are members. Node 4 has no data.
fn layout(zones: &str, members: u128) -> Layout {
    let node = |(number, zone): (u128, char)| NodeSpec {
        id: NodeId::from_u128(number),
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        zone: zone.to_string(),
        disks: vec![DiskSpec {
            id: DiskId::from_u128(number),
            capacity_bytes: if number == 4 { 0 } else { 1_000 },
        }],
    };
    let topology = Topology {
        cluster: ClusterId::from_u128(1),
        replicas: 1,
        nodes: (1..).zip(zones.chars()).map(node).collect(),
        control: (1..=members).map(NodeId::from_u128).collect(),
    };
    first_layout(&topology, 64).unwrap()
}

#[test]
fn a_seat_passes_to_a_node_that_responds_and_the_set_shrinks_only_for_lack_of_nodes() {
    let seats = |zones, silent: &[u128]| {
        let layout = layout(zones, 3);
        choose((&layout, &layout), false, &ids(&[2]), &ids(silent))
    };
    assert_eq!(seats("abcde", &[]), Some(ids(&[1, 3, 5])));
    assert_eq!(seats("abcde", &[5]), Some(ids(&[1, 3, 4])));
    assert_eq!(seats("abcd", &[4]), None);
    assert_eq!(seats("abc", &[1]), Some(ids(&[3])));
}

#[test]
fn the_set_grows_with_the_replicas_onto_nodes_that_respond_and_stay() {
    let seats = |zones, replicas, silent: &[u128], change: fn(&mut Layout)| {
        let mut before = layout(zones, 1);
        before.replicas = replicas;
        let mut after = before.clone();
        change(&mut after);
        choose((&before, &after), true, &[], &ids(silent))
    };
    assert_eq!(seats("aabc", 3, &[], |_| ()), Some(ids(&[1, 3, 4])));
    assert_eq!(seats("aabc", 5, &[], |_| ()), Some(ids(&[1, 3, 4])));
    assert_eq!(seats("aabc", 1, &[], |_| ()), None);
    assert_eq!(seats("aa", 3, &[], |_| ()), None);
    assert_eq!(seats("aaaaa", 3, &[2], |_| ()), Some(ids(&[1, 3, 5])));
    assert_eq!(seats("aaaaa", 3, &[3, 4, 5], |_| ()), None);
    let drain = |it: &mut Layout| it.disks[1].capacity_bytes = 0;
    assert_eq!(seats("aaaa", 3, &[], drain), Some(ids(&[1, 3, 4])));
    let give_up = |it: &mut Layout| it.nodes[2].standing = NodeStanding::Out;
    assert_eq!(seats("aabc", 3, &[], give_up), Some(ids(&[1, 2, 4])));
}

#[test]
fn members_are_replaced_only_if_the_set_then_survives_a_zone() {
    let seats = |zones, silent: &[u128]| {
        let layout = layout(zones, 3);
        choose((&layout, &layout), false, &[], &ids(silent))
    };
    assert_eq!(seats("aabc", &[]), Some(ids(&[1, 3, 4])));
    assert_eq!(seats("aabc", &[1]), Some(ids(&[2, 3, 4])));
    assert_eq!(seats("abcd", &[]), None);
    assert_eq!(seats("aaab", &[]), None);
}
