//! Tests how disks behave after a forced recovery (`unsafe-recover`). Surviving replicas must resolve their differences, empty
//! members must start voting, and disks that the recovery gave up must stop voting.

use super::*;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::recover::{Loss, begins_empty, recover};
use ringfort_types::id::RowKey;
use ringfort_wire::message::SyncStatusRequest;

const FIRST: u64 = 1_000_000_000;

impl Cluster {
    /// Runs a forced recovery that gives up the `lost` nodes, and applies its layout on the others.
    async fn give_up(&self, lost: &[u16]) -> Arc<Layout> {
        let base = self.layouts.borrow().clone().unwrap();
        let loss = Loss {
            nodes: lost.iter().map(|index| node_id(*index)).collect(),
            ..Loss::default()
        };
        let recovered = recover(&base, Era(base.era.0 + 1), &loss, None).unwrap();
        let layout = Arc::new(recovered.layout);
        for index in (0..4).filter(|index| !lost.contains(index)) {
            self.disk(index).adopt_layout(&layout).await.unwrap();
        }
        for index in lost {
            self.transport.remove(node_id(*index));
        }
        self.layouts.send_replace(Some(Arc::clone(&layout)));
        layout
    }

    /// Returns the layout that follows `recovered`, in which every partition moves from `old` to `new`.
    fn grow(recovered: &Layout, old: &[(u16, u64)], new: &[(u16, u64)]) -> Layout {
        let mut layout = recovered.clone();
        layout.version += 1;
        for row in &mut layout.rows {
            row.epoch = Epoch(layout.version);
            row.members = moving_from(old, new);
        }
        layout
    }

    /// Starts moving the partitions to disk 3. Before that disk has joined, runs a forced recovery that gives up all the old
    /// members. Returns a further layout that adds more members.
    async fn leave_a_newcomer(&self) -> Layout {
        self.take_in(2, joint()).await;
        let recovered = self.give_up(&[0, 1, 2]).await;
        assert_eq!(recovered.rows[0].deciders(), members(&[(3, 2)]));
        Self::grow(&recovered, &[(3, 2)], &[(3, 2), (0, FIRST + 1)])
    }

    async fn begin(&self, index: u16, layout: &Layout) -> usize {
        let copying = BTreeSet::new();
        let joiner = self.joiner();
        let begun = joiner.begin_recovered(self.disk(index), layout, &copying);
        begun.await.unwrap().voting
    }
}

/// A forced recovery may leave a partition with two members, for example out of five. Every quorum then includes both, so a write
/// that only one of them holds must be kept, and copied to new members.
#[tokio::test(flavor = "multi_thread")]
async fn what_only_one_of_two_survivors_holds_is_kept_and_copied() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    // One survivor misses some writes, which the other survivor has.
    cluster.transport.remove(node_id(2));
    fill(&cluster, 20..40).await;
    cluster.wake(2);
    // Leave only the two survivors as members, as a forced recovery would.
    let pair = stable_on(&[(1, 1), (2, 1)]);
    cluster.take_in(FIRST, pair).await;
    cluster.transport.remove(node_id(0));
    check(&cluster, 0..40).await;
    // Add a third member, which copies from the two.
    let growing = moving_from(&[(1, 1), (2, 1)], &[(1, 1), (2, 1), (3, FIRST + 1)]);
    let layout = cluster.take_in(FIRST + 1, growing).await;
    for index in [1, 2, 3] {
        cluster.joiner().join(cluster.disk(index), &layout).await;
        assert!(cluster.is_synced(index, &layout), "{index}");
    }
    let whole = stable_on(&[(1, 1), (2, 1), (3, FIRST + 1)]);
    cluster.take_in(FIRST + 2, whole).await;
    cluster.transport.remove(node_id(1));
    check(&cluster, 0..40).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_goes_on_with_all_that_it_has() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    let layout = cluster.give_up(&[0, 1]).await;
    assert_eq!((layout.era, layout.version), (Era(1), FIRST));
    assert_eq!(cluster.begin(2, &layout).await, 0);
    check(&cluster, 0..20).await;
    fill(&cluster, 20..30).await;
    check(&cluster, 0..30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_gets_a_partition_with_nobody_left_begins_empty_whatever_it_once_had() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    // Make disk 3 a member for a while, so that it has rows left from that time.
    let layout = cluster.take_in(2, joint()).await;
    cluster.joiner().join(cluster.disk(3), &layout).await;
    cluster
        .take_in(3, stable_on(&[(0, 1), (1, 1), (2, 1)]))
        .await;
    let layout = cluster.give_up(&[0, 1, 2]).await;
    for row in &layout.rows {
        let Members::Stable(members) = &row.members else {
            panic!("{row:?}")
        };
        assert_eq!(members.len(), 1);
        assert!(begins_empty(members[0].joined));
    }
    // The disk does not vote until it has joined, and its rows from the earlier membership must not reappear.
    let key = row("k001");
    let early = cluster.coordinator.read::<KeyState>(BUCKET, &key, true);
    assert!(early.await.is_err());
    let all = usize::try_from(PARTITIONS).unwrap();
    assert_eq!(cluster.begin(3, &layout).await, all);
    assert_eq!(cluster.begin(3, &layout).await, 0);
    for number in 0..20 {
        assert_eq!(cluster.get(&name(number)).await, None, "{number}");
    }
    fill(&cluster, 20..30).await;
    check(&cluster, 20..30).await;
}

/// When a forced recovery lets a damaged replica vote again, the replica must keep its readable rows
/// (docs/internals/design/moves.md).
///
/// A replica stops voting when it loses data. Normally it is refilled from a majority of the partition's members. The forced
/// recovery is needed if no such majority is left.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_whose_identity_was_over_goes_on_as_it_reads() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    for number in 0..PARTITIONS {
        let lost = Mutation::Lost {
            partition: PartitionId(number),
            joined: Epoch(1),
        };
        cluster.disk(2).submit_for_test(lost).await;
    }
    // The disk is an old copy, so no salvage reads it.
    let mut base = Layout::clone(cluster.layouts.borrow().as_ref().unwrap());
    base.disks[2].given_up = Epoch(1);
    let loss = Loss {
        nodes: [node_id(0), node_id(1)].into(),
        ..Loss::default()
    };
    let layout = Arc::new(recover(&base, Era(1), &loss, None).unwrap().layout);
    cluster.disk(2).adopt_layout(&layout).await.unwrap();
    cluster.transport.remove(node_id(0));
    cluster.transport.remove(node_id(1));
    cluster.layouts.send_replace(Some(Arc::clone(&layout)));
    assert!(cluster.begin(2, &layout).await > 0);
    check(&cluster, 0..20).await;
}

/// If a disk comes back after a forced recovery has written it off, the disk must not vote. It must not delete its data either,
/// because that data may be the last copy.
///
/// In this test the layout still lists the disk as a member. The partition had kept its majority, so the recovery did not change
/// it.
#[tokio::test(flavor = "multi_thread")]
async fn who_was_given_up_ends_in_rows_that_still_name_it_and_keeps_what_it_has() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    let layout = cluster.give_up(&[0]).await;
    // The partition still had a majority, so the recovery did not change it.
    assert_eq!(layout.rows[0].epoch, Epoch(1));
    check(&cluster, 0..20).await;
    let returning = cluster.disk(0);
    returning.adopt_layout(&layout).await.unwrap();
    cluster.wake(0);
    let request = ReadRequest {
        to: Replica {
            disk: returning.id(),
            joined: Epoch(1),
        },
        partition: PartitionId(0),
        epoch: Epoch(1),
        generation: Generation(0),
        key: row("k001"),
        wants_body: false,
    };
    assert!(returning.read(request).await.is_err());
    // The disk has durably recorded that it may not vote. Even applying a layout from before the recovery does not change that.
    let before = cluster.layout(1, stable_on(&[(0, 1), (1, 1), (2, 1)]));
    returning.adopt_layout(&before).await.unwrap();
    let lost = returning.engine().partition(PartitionId(0));
    assert!(lost.is_lost());
    returning.adopt_layout(&layout).await.unwrap();
    let without = {
        let mut layout = Layout::clone(&layout);
        layout.version += 1;
        for row in &mut layout.rows {
            row.epoch = Epoch(layout.version);
            row.members = stable_on(&[(1, 1), (2, 1), (3, 1)]);
        }
        layout
    };
    returning.adopt_layout(&without).await.unwrap();
    assert_eq!(returning.left_behind(&without), []);
}

/// A disk that is refilling a partition must report its previous replica of that partition as lost.
///
/// During the refill, the layout lists the disk twice: as an old member and as a new member. Without the report, the cluster's
/// status would count the old member as a replica, and a forced recovery would count its vote.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_disk_was_before_it_fills_a_partition_anew_is_told_as_lost() {
    let cluster = Cluster::new().await;
    let anew = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (2, 2)]);
    cluster.take_in(2, anew).await;
    let status = async |index: u16| {
        let (transport, request) = (cluster.transport.as_ref(), SyncStatusRequest {});
        let within = Duration::from_secs(60);
        let node = node_id(index);
        let asked = call(
            transport,
            node,
            Lane::Metadata,
            request,
            Payload::new(),
            within,
        );
        asked.await.unwrap().0
    };
    let lost = status(2).await.lost;
    assert_eq!(lost.len(), usize::try_from(PARTITIONS).unwrap());
    assert!(lost.contains(&(cluster.disk(2).id(), PartitionId(0), Epoch(1))));
    assert_eq!(status(1).await.lost, []);
}

/// A former member was about to rejoin when other members were lost. Only the surviving member knows what has been deleted since,
/// but it may have missed the newest writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_newcomer_keeps_of_an_earlier_membership_only_what_is_above_a_survivors_floor() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    let layout = cluster.take_in(2, joint()).await;
    cluster.joiner().join(cluster.disk(3), &layout).await;
    let back = stable_on(&[(0, 1), (1, 1), (2, 1)]);
    cluster.take_in(3, back).await;
    let key = row("k001");
    assert!(cluster.disk(3).engine().row(&key).unwrap().is_some());
    let again = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (3, 4)]);
    cluster.take_in(4, again).await;
    let layout = cluster.give_up(&[0, 1]).await;
    let both = members(&[(2, 1), (3, 4)]);
    assert_eq!(layout.rows[0].members, Members::Stable(both));

    // The survivor may have dropped tombstones up to this row's ballot, but none above it.
    let held = |key: &RowKey| cluster.disk(3).engine().row(key).unwrap();
    let stale = held(&key).unwrap();
    let (partition, ballot) = (stale.partition, stale.ballot);
    cluster
        .disk(2)
        .adopt_floor(partition, ballot)
        .await
        .unwrap();
    let keys = Vec::from_iter((2..20).map(|it| row(&format!("k{it:03}"))));
    let is_newer =
        |it: &&RowKey| held(it).is_some_and(|it| it.partition == partition && it.ballot > ballot);
    let newer = keys.iter().find(is_newer).unwrap();

    // In another partition, the survivor's floor is above the newcomer's own.
    let floor_of = |partition| cluster.disk(3).engine().partition(partition).floor;
    let mut partitions = keys.iter().filter_map(held).map(|it| it.partition);
    let other = partitions.find(|it| *it != partition).unwrap();
    let higher = Ballot::last_at(floor_of(other).time.plus_ms(1));
    cluster.disk(2).adopt_floor(other, higher).await.unwrap();

    cluster.transport.remove(node_id(2));
    let outcome = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert!(outcome == BatchOutcome::Stuck && held(&key).is_some());
    cluster.wake(2);

    assert!(cluster.begin(3, &layout).await > 0);
    assert_eq!(floor_of(other), higher);
    assert!(held(&key).is_none());
    assert!(held(newer).is_some());
    check(&cluster, 0..20).await;
}

/// A forced recovery assigns a partition to a disk, and the partition starts moving before that disk has begun to vote. The disk
/// must begin voting anyway, because the move needs its vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_member_begins_although_its_row_already_moves() {
    let cluster = Cluster::new().await;
    let growing = Arc::new(cluster.leave_a_newcomer().await);
    cluster.disk(3).adopt_layout(&growing).await.unwrap();
    cluster.layouts.send_replace(Some(Arc::clone(&growing)));
    cluster.joiner().join(cluster.disk(3), &growing).await;
    assert!(cluster.is_synced(3, &growing));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_deciders_whose_identity_lasts_begin_without_adopting() {
    let cluster = Cluster::new().await;
    let growing = cluster.leave_a_newcomer().await;
    let mut old_copy = growing.clone();
    old_copy.disks[3].given_up = Epoch(2);
    let not_a_decider = Cluster::grow(&growing, &[(0, 1)], &[(0, 1), (3, 2)]);
    for layout in [old_copy, not_a_decider] {
        cluster.disk(3).adopt_layout(&layout).await.unwrap();
        assert_eq!(cluster.begin(3, &layout).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_member_begins_although_another_recovery_has_followed() {
    let cluster = Cluster::new().await;
    let mut later = cluster.leave_a_newcomer().await;
    (later.era, later.version) = (Era(2), 2 * FIRST);
    cluster.disk(3).adopt_layout(&later).await.unwrap();
    assert!(cluster.begin(3, &later).await > 0);
}

/// A disk that gets a partition from a forced recovery must keep its rows of that partition.
///
/// Here the partition starts moving before the disk has begun to vote in it. The disk could therefore mistake itself for a new
/// member of the move, and new members delete their rows.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_member_that_has_not_begun_keeps_its_rows() {
    let cluster = Cluster::new().await;
    // Take node 0 down, so that every write has to reach disk 2.
    cluster.transport.remove(node_id(0));
    fill(&cluster, 0..20).await;
    cluster.wake(0);
    // Imitate a forced recovery of a partition whose members have all lost some data. The recovery gives such members the join
    // epoch `FIRST - 1`. That epoch tells a member to keep its readable rows.
    let old = [(0, FIRST - 1), (1, FIRST - 1), (2, FIRST - 1)];
    let new = [old[0], old[1], old[2], (3, FIRST + 1)];
    let recovered = cluster.layout(FIRST, stable_on(&old));
    let mut growing = Cluster::grow(&recovered, &old, &new);
    // Keep disk 2 from beginning to vote.
    growing.disks[2].given_up = Epoch(FIRST - 1);
    let growing = Arc::new(growing);
    cluster.take_in_all(&growing).await;
    // Let disks 0 and 1 vote, so that a majority can answer disk 2. A disk deletes its rows only after a majority has answered.
    // Without that majority, the test would pass even if disk 2 mistook itself for a new member.
    for index in [0, 1] {
        assert!(cluster.begin(index, &growing).await > 0, "{index}");
    }
    let (disk, joiner, copying) = (cluster.disk(2), cluster.joiner(), BTreeSet::new());
    let has_row = || disk.engine().row(&row("k001")).unwrap().is_some();
    assert!(has_row());
    // Run only the first step of `join`. The later steps would copy the row again, and so hide that it was wrongly deleted.
    let activated = joiner.activate_memberships(disk, &growing, &copying);
    assert!(activated.await.unwrap(), "it has tried to join, and failed");
    assert!(has_row());
    let learning = disk.learning(&growing);
    assert!(learning.iter().any(|one| disk.must_adopt(one)));
}

/// Two disks acknowledge writes, and both are damaged later. The intact disk has missed those writes. The merge must not wait for
/// the fourth disk, which is down but no member.
#[tokio::test(flavor = "multi_thread")]
async fn a_salvage_keeps_what_only_damaged_members_hold() {
    let cluster = Cluster::new().await;
    cluster.transport.remove(node_id(2));
    fill(&cluster, 0..20).await;
    cluster.wake(2);
    cluster.transport.remove(node_id(3));

    let layout = Arc::new(damage_two_disks(&cluster).await);
    cluster.take_in_all(&layout).await;
    for index in [2, 1, 0] {
        assert_eq!(cluster.begin(index, &layout).await, 0);
        assert!(cluster.joiner().merge(cluster.disk(index), &layout).await);
    }
    assert!(
        cluster
            .disk(2)
            .engine()
            .row(&row("k001"))
            .unwrap()
            .is_some()
    );
    check(&cluster, 0..20).await;
}

/// Ends the identities of the first two disks, and returns the layout that salvages them.
async fn damage_two_disks(cluster: &Cluster) -> Layout {
    let mut loss = Loss::default();
    let joined = Epoch(1);
    for damaged in [cluster.disk(0), cluster.disk(1)] {
        for partition in (0..PARTITIONS).map(PartitionId) {
            damaged
                .submit_for_test(Mutation::Lost { partition, joined })
                .await;
            let disk = damaged.id();
            loss.unwell.insert((partition, Replica { disk, joined }));
        }
        assert!(!damaged.is_serving());
    }
    let base = Layout::clone(cluster.layouts.borrow().as_ref().unwrap());
    recover(&base, Era(1), &loss, None).unwrap().layout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvage_skips_a_member_that_has_become_an_old_copy() {
    let cluster = Cluster::new().await;
    cluster.transport.remove(node_id(2));
    fill(&cluster, 0..2).await;
    cluster.wake(2);

    let mut layout = damage_two_disks(&cluster).await;
    layout.version += 2;
    for disk in &mut layout.disks[..2] {
        disk.given_up = Epoch(FIRST + 1);
    }
    let layout = Arc::new(layout);
    cluster.take_in_all(&layout).await;
    let intact = cluster.disk(2);
    assert!(cluster.joiner().merge(intact, &layout).await);
    assert!(intact.engine().row(&row("k001")).unwrap().is_none());
}

/// The members are lost while the disk that has left them waits out its grace period. That disk now has the only rows.
#[tokio::test(flavor = "multi_thread")]
async fn a_former_member_keeps_what_a_recovery_has_lost() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    let emptied = cluster.take_in(FIRST, stable_on(&[(3, FIRST)])).await;
    let mut layout = Layout::clone(&emptied);
    layout.level = ringfort_ring::level::Level::NEWEST;
    assert_ne!(cluster.disk(0).left_behind(&layout), []);
    layout.era = Era(1);
    assert_eq!(cluster.disk(0).left_behind(&layout), []);
}
