use super::*;
use crate::capacity::CapacityState;
use ringfort_ring::capacity;
use ringfort_ring::id::{ClusterId, Epoch, NodeId};
use ringfort_ring::layout::{DiskEntry, Members, NodeEntry, Row};

/// A store with one partition, which has a replica on each disk.
///
/// A disk is `NODE:MACHINE:DEVICE+DEVICE`, or only `NODE` if it has no report. Each node has its own zone.
fn store(disks: &str) -> (Layout, BTreeMap<DiskId, DiskHardware>) {
    let disks = Vec::from_iter(disks.split(' ').map(|it| Vec::from_iter(it.split(':'))));
    let mut layout = Layout::new(ClusterId::from_u128(1), disks.len().try_into().unwrap());
    let (mut reports, mut members) = (BTreeMap::new(), Vec::new());
    for (at, words) in (0_u16..).zip(&disks) {
        let (id, node) = (DiskId::from_u128(at.into()), words[0].parse().unwrap());
        if layout.nodes.len() == usize::from(node) {
            let (name, zone) = (format!("n{node}"), format!("z{node}"));
            let entry = NodeEntry::new(NodeId::from_u128(at.into()), name, String::new(), zone);
            layout.nodes.push(entry);
        }
        layout.disks.push(DiskEntry::new(id, node, 1));
        let joined = Epoch(1);
        members.push(Member { disk: at, joined });
        if let [_, machine, devices] = words[..] {
            let machine = machine.to_owned();
            let devices = devices.split_terminator('+').map(str::to_owned).collect();
            reports.insert(id, DiskHardware { machine, devices });
        }
    }
    layout.rows = vec![Row {
        epoch: Epoch(1),
        members: Members::Stable(members),
    }];
    (layout, reports)
}

fn margin(layout: &Layout, reports: &BTreeMap<DiskId, DiskHardware>) -> [usize; 3] {
    let mut sections = capacity::of(layout);
    SharedHardware::new(layout, reports).lower(&mut sections);
    let found = sections[0].tolerance;
    assert_eq!(found, sections[0].write_tolerance);
    [found.disks, found.nodes, found.zones]
}

#[test]
fn the_margin_counts_devices_and_machines() {
    for (disks, wanted) in [
        ("0:a:sda 0:a:sdb 0:a:sdc", [1, 0, 0]),
        ("0:a:sda 0:a:sda 0:a:sda", [0, 0, 0]),
        ("0:a:sda 0:a:sdb 0:a:sda", [0, 0, 0]),
        // Drives of different machines have the same names.
        ("0:a:sda 1:b:sda 2:c:sda", [1, 1, 1]),
        ("0:a:sda 1:a:sdb 2:a:sdc", [1, 0, 0]),
        ("0:a:sda 1:a:sdb 2:c:sda", [1, 0, 0]),
        ("0:a://nas 1:b://nas 2:c://nas", [0, 1, 1]),
        // Volumes that span drives.
        ("0:a:sda+sdb 0:a:sdc+sdd 0:a:sde", [1, 0, 0]),
        ("0:a:sda+sdb 0:a:sdb+sdc 0:a:sde", [0, 0, 0]),
        // What is unknown may be shared.
        ("0:a: 0:a:sdb 0:a:sdc", [0, 0, 0]),
        ("0:a: 1:b: 2:c:", [1, 1, 1]),
        ("0:: 1:: 2::", [0, 0, 0]),
        // Nodes of an older release count as before.
        ("0 1 2", [1, 1, 1]),
        ("0:a:sda 1 2", [1, 1, 1]),
        ("0:a:sda 1:a:sda 2", [0, 0, 0]),
        // Five replicas.
        ("0:a:sda 1:b:sda 2:c:sda 3:d:sda 4:e:sda", [2, 2, 2]),
        ("0:a:sda 1:a:sdb 2:b:sda 3:b:sdb 4:c:sda", [2, 1, 1]),
        ("0:a:sda 1:a:sda 2:b:sda 3:b:sda 4:c:sda", [1, 1, 1]),
        ("0:a:sda 1:a:sdb 2:a:sdc 3:b:sda 4:c:sda", [2, 0, 0]),
    ] {
        let (layout, reports) = store(disks);
        assert_eq!(margin(&layout, &reports), wanted, "{disks}");
    }
}

#[test]
fn a_move_counts_its_old_and_its_new_members() {
    let (mut layout, reports) = store("0:a:sda 0:a:sdb 0:a:sdc 0:a:sdc 0:a:sdd");
    layout.replicas = 3;
    let joined = Epoch(1);
    let members = |disks: [u16; 3]| disks.map(|disk| Member { disk, joined }).to_vec();
    for (old, new, wanted) in [
        ([0, 1, 2], [0, 1, 3], 1),
        ([0, 1, 2], [0, 2, 3], 0),
        ([0, 2, 3], [0, 2, 4], 0),
    ] {
        let (old, new) = (members(old), members(new));
        layout.rows[0].members = Members::Joint { old, new };
        assert_eq!(margin(&layout, &reports)[0], wanted);
    }
}

#[test]
fn the_sentence_names_what_is_shared() {
    for (disks, wanted) in [
        ("0:a:sda 0:a:sdb 0:a:sdc", ""),
        ("0:a:sda 1:b:sda 2", ""),
        (
            "0:a:sda 0:a:sdb 0:a:sda",
            "2 disks of n0 share the device sda.",
        ),
        ("0:a:sda 1:a:sdb 2:b:sda", "Nodes n0, n1 share a machine."),
        (
            "0:a:sda 1:a:sda 2:b:sda 3:b:sda 4:c:sda",
            "2 disks of n0, n1 share the device sda. Nodes n0, n1 share a machine. More hardware is shared.",
        ),
        (
            "0:a: 0:a: 0:a:",
            "3 disks of n0 may share a device: the system does not say.",
        ),
    ] {
        let (layout, reports) = store(disks);
        let state = CapacityState::on_hardware(&layout, &reports);
        assert_eq!(state.shared_hardware.unwrap_or_default(), wanted);
    }
}
