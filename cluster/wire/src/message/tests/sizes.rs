//! The largest messages fit into a frame.

use super::*;

/// 65,536 partitions of five members, all of them moving, in a cluster of 300 nodes that has changed a million times.
#[test]
fn the_largest_layout_fits_a_frame() {
    let member = |disk| Member {
        disk,
        joined: Epoch(1_000_000),
    };
    let set = |first: u16| (first..first + 5).map(member).collect::<Vec<_>>();
    let mut layout = plain().layout();
    let node = |number: u128| {
        let text = "x".repeat(40);
        NodeEntry::new(NodeId::from_u128(number), text.clone(), text.clone(), text)
    };
    layout.nodes = (0..300).map(node).collect();
    let disk =
        |number: u16| DiskEntry::new(DiskId::from_u128(number.into()), number / 10, u64::MAX);
    layout.disks = (0..3_000).map(disk).collect();
    let row = Row {
        epoch: Epoch(1_000_000),
        members: Members::Joint {
            old: set(2_000),
            new: set(2_500),
        },
    };
    layout.rows = vec![row; Layout::MAX_PARTITIONS];
    let request = Request::ControlAccept(ControlAcceptRequest {
        ballot: plain().ballot(),
        layout,
    });
    let length = request.encode().len();
    let most = usize::try_from(crate::frame::body_max(request.kind())).unwrap();
    // Twice as large would still fit.
    assert!(length * 2 < most, "{length} of {most}");
}

/// As a disk answers that has seen very many buckets come and go.
#[test]
fn a_page_of_generations_fits_a_frame() {
    let generation = (BucketId([0xff; 16]), Generation(u64::MAX));
    let fact = (plain().ballot(), Timestamp(u64::MAX));
    let reply = Response::SyncFacts(SyncFactsReply {
        facts: vec![Some(fact); SyncFactsRequest::MAX],
        horizon: Timestamp(u64::MAX),
        generations: vec![generation; SyncFactsRequest::GENERATIONS_MAX],
        has_more: true,
    });
    let most = usize::try_from(crate::frame::body_max(reply.kind())).unwrap();
    assert!(reply.encode().len() < most);
}

/// As a node answers that holds all five replicas of each partition.
#[test]
fn a_page_of_buckets_usage_fits_a_frame() {
    let most = Usage {
        objects: u64::MAX,
        bytes: u64::MAX,
    };
    let held = (BucketId([0xff; 16]), PartitionId(u32::MAX), most);
    let disk = DiskUsage {
        disk: DiskId([0xff; 16]),
        held: vec![held; UsageRequest::MAX * 16],
    };
    let reply = Response::Usage(UsageReply {
        disks: vec![disk; 5],
    });
    let most = usize::try_from(crate::frame::body_max(reply.kind())).unwrap();
    let length = reply.encode().len();
    assert!(length < most, "{length} of {most}");
}
