//! The rules of a restore, each on copies that are made to need it.

#![allow(clippy::unwrap_used, reason = "test code")]

mod salvage;

use crate::extract::fill;
use bytes::Bytes;
use http::Method;
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinRequest, PostBackupPin};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_catalog::{Catalog, NewKey, Role};
use ringfort_control::disk_layout;
use ringfort_control::file::{self, Secrecy};
use ringfort_control::recover::RecoveryOptions;
use ringfort_engine::salvage::{Entry, LogItem, LogReader};
use ringfort_engine::{Engine, Mutation};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Generation, NodeId, PartitionId};
use ringfort_ring::piece::{Piece, PieceId, chunk_of};
use ringfort_tests::clients::copier::Copier;
use ringfort_tests::clients::inventory::{Bodies, Inventory};
use ringfort_tests::whole::calm::{on_cluster, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::rest::await_rest;
use ringfort_tests::whole::restore::{
    self, Backup, Source, await_service, options, recoverer, start_from,
};
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

fn of(nodes: u8, code: &str) -> Settings {
    Settings {
        nodes,
        gateways: 1,
        code: code.parse().ok(),
        ..Settings::calm()
    }
}

async fn served(cluster: &Cluster) -> Bodies {
    crate::extract::served(&Copier {
        clients: cluster.clients(3),
        gateway: 0,
    })
    .await
}

fn snapshots(cluster: &Cluster, machines: impl IntoIterator<Item = usize>) -> Vec<Backup> {
    machines
        .into_iter()
        .map(|it| Backup::snapshot(cluster, it).unwrap())
        .collect()
}

fn engine(cluster: &Cluster, machine: usize) -> Engine {
    cluster.machines[machine]
        .lock()
        .running
        .as_ref()
        .unwrap()
        .node
        .engines()
        .remove(0)
}

fn catalog(cluster: &Cluster) -> Catalog {
    cluster.gateways.running(0).unwrap().catalog().clone()
}

async fn recover(cluster: &Cluster, wanted: RecoveryOptions) -> Result<(), String> {
    recoverer(cluster, 0)
        .unwrap()
        .carry_out(&wanted)
        .await
        .map(drop)
}

/// Returns before any sweep or handover could help.
async fn restore_from(cluster: &Cluster, backups: &[Backup]) {
    start_from(cluster, backups, false).await.unwrap();
    recover(cluster, options()).await.unwrap();
    await_service(cluster).await.unwrap();
}

/// What a restore prints and records, even if nobody asks for its plan.
async fn account_of(cluster: &Cluster, backups: &[Backup]) -> String {
    start_from(cluster, backups, false).await.unwrap();
    let recoverer = recoverer(cluster, 0).unwrap();
    recoverer.carry_out(&options()).await.unwrap().account.what
}

async fn send(client: &Copier, method: Method, path: &str, body: &'static str) {
    client.send(method, path, &[], body.into()).await.unwrap();
}

async fn weigh(cluster: &Cluster, machines: &[usize], bytes: u64) {
    for machine in machines {
        let disk = engine(cluster, *machine).disk_id();
        cluster
            .operator
            .change(LayoutChange::SetWeight { disk, bytes })
            .await
            .unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    await_rest(cluster, false).await.unwrap();
}

async fn until(is_so: impl Fn() -> bool) {
    for _ in 0..200 {
        if is_so() {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
    panic!("it never came about");
}

/// Waits until the first three disks have no tombstone in these buckets: the catalog's, and `plain`.
async fn drop_tombstones(cluster: &Cluster) {
    let plain = catalog(cluster)
        .require_bucket("plain")
        .await
        .unwrap()
        .reference
        .id;
    let is_clean = |machine, bucket| {
        let rows = engine(cluster, machine).scan_objects(bucket, Bound::Unbounded, 1_000);
        rows.unwrap()
            .iter()
            .all(|(_, row)| !KeyState::decode(&row.state).unwrap().is_tombstone())
    };
    sleep(Duration::from_secs(1)).await;
    // A key remembers its uploads for days.
    cluster.set_clocks(8 * 86_400_000);
    until(|| (0..3).all(|it| is_clean(it, plain) && is_clean(it, BucketId::SYSTEM))).await;
}

#[test]
fn every_kind_of_backup_comes_back() {
    for (seed, source) in (1..).zip(Source::ALL) {
        on_cluster_with(seed, of(4, "2+1"), async move |cluster| {
            let clients = fill(&cluster).await.clients;
            let mut inventory = Inventory::new(&clients, vec!["plain".into(), "versioned".into()]);
            let before = inventory.read_all().await.unwrap();
            Box::pin(restore::check(
                &cluster,
                &clients,
                source,
                &mut inventory,
                &before,
            ))
            .await
            .unwrap();
        });
    }
}

#[test]
fn two_old_copies_do_not_outvote_the_newest() {
    on_cluster(1, async |cluster| {
        let client = fill(&cluster).await;
        let mut backups = snapshots(&cluster, [0, 1]);
        send(&client, Method::PUT, "/plain/0/100", "newer").await;
        send(&client, Method::PUT, "/versioned/k", "newer").await;
        send(&client, Method::DELETE, "/plain/0/9500", "").await;
        client
            .copy("/plain/link", "/plain/late", &[])
            .await
            .unwrap();
        let newest = served(&cluster).await;
        backups.extend(snapshots(&cluster, [2]));
        restore_from(&cluster, &backups).await;
        cluster.machines[2].lock().crash(true);
        assert_eq!(served(&cluster).await, newest);
    });
}

#[test]
fn a_move_between_the_copies_hides_nothing() {
    for code in ["", "2+1"] {
        on_cluster_with(2, of(6, code), async |cluster| {
            weigh(&cluster, &[3, 4, 5], 0).await;
            fill(&cluster).await;
            let (before, mut backups) = (served(&cluster).await, snapshots(&cluster, 1..6));
            weigh(&cluster, &[3, 4, 5], 1 << 30).await;
            weigh(&cluster, &[0, 1, 2], 0).await;
            backups.extend(snapshots(&cluster, [0]));
            start_from(&cluster, &backups, false).await.unwrap();
            // The former members must outwait a slow merge.
            cluster.world.network.lose_answers("ScanRows");
            recover(&cluster, options()).await.unwrap();
            sleep(Duration::from_secs(8)).await;
            cluster.world.network.mend();
            await_service(&cluster).await.unwrap();
            assert_eq!(served(&cluster).await, before);
            // Garbage collection removes the fragments that no member needs.
            ringfort_tests::whole::hold::release(&cluster)
                .await
                .unwrap();
            let former = engine(&cluster, 1);
            until(|| former.stats().rows + former.stats().chunks == 0).await;
        });
    }
}

/// Returns a copy of each fragment on a machine, under a chunk's id that no object knows.
fn orphans(cluster: &Cluster, machine: usize) -> BTreeMap<[u8; 16], Mutation> {
    let platter = cluster.machines[machine].lock().copy_platters().remove(0);
    let log = LogReader::open(Arc::new(platter)).unwrap().unwrap();
    let mut orphans = BTreeMap::new();
    let mut copy = |item: LogItem| {
        if let LogItem::Record(record) = item
            && let Ok((entry, data)) = log.read(&record.location)
            && let Entry::Chunk {
                mut id,
                partition,
                epoch,
                digest,
                owner,
            } = entry
            && PieceId::parse(id.0).is_some_and(|it| matches!(it.piece(), Piece::Fragment(_)))
        {
            id.0[8] ^= 1;
            let write = Mutation::Chunk {
                id,
                partition,
                epoch,
                owner,
                digest,
                data,
            };
            orphans.insert(chunk_of(id.0), write);
        }
        true
    };
    for segment in log.segments() {
        log.scan(segment, &mut copy).unwrap();
    }
    orphans
}

#[test]
fn a_drain_during_the_hold_does_not_wait_for_an_orphan_to_be_rebuilt() {
    on_cluster_with(2, of(4, "2+1"), async |cluster| {
        fill(&cluster).await;
        restore_from(&cluster, &snapshots(&cluster, 0..4)).await;
        sleep(Duration::from_secs(10)).await;

        // The third fragment's disk has collected its garbage. The other two have not.
        let mut others = orphans(&cluster, 1);
        let shared = orphans(&cluster, 0)
            .into_iter()
            .find_map(|(chunk, own)| Some([own, others.remove(&chunk)?]));
        for (machine, write) in shared.unwrap().into_iter().enumerate() {
            engine(&cluster, machine).submit(write).await.unwrap();
        }
        let former = engine(&cluster, 0);
        let disk = former.disk_id();
        let drain = LayoutChange::SetWeight { disk, bytes: 0 };
        cluster.operator.change(drain).await.unwrap();
        until(|| former.stats().rows + former.stats().chunks == 0).await;
    });
}

#[test]
fn a_disk_that_leaves_during_the_hold_destroys_no_orphaned_fragment() {
    on_cluster_with(2, of(4, "2+1"), async |cluster| {
        fill(&cluster).await;
        restore_from(&cluster, &snapshots(&cluster, 0..4)).await;
        sleep(Duration::from_secs(10)).await;

        let (_, write) = orphans(&cluster, 0).pop_last().unwrap();
        let Mutation::Chunk { id, partition, .. } = write else {
            panic!("an orphan is a chunk");
        };
        let former = engine(&cluster, 0);
        let disk = former.disk_id();
        let drain = LayoutChange::SetWeight { disk, bytes: 0 };
        cluster.operator.change(drain).await.unwrap();

        // The move would copy the orphan, so store it between the move's end and the handover.
        let is_holder = || {
            let layout = cluster.layout().unwrap();
            let mut holders = layout.row(partition).unwrap().holders();
            holders.any(|it| layout.disks[usize::from(it.disk)].id == disk)
        };
        let moved = tokio::time::timeout(Duration::from_secs(200), async {
            while is_holder() {
                sleep(Duration::from_millis(10)).await;
            }
        });
        moved.await.unwrap();
        former.submit(write).await.unwrap();
        until(|| former.stats().rows == 0).await;
        sleep(Duration::from_secs(30)).await;
        let mut is_kept = false;
        for machine in 1..4 {
            is_kept |= engine(&cluster, machine)
                .chunk_facts(id)
                .await
                .unwrap()
                .is_some();
        }
        assert!(is_kept);
    });
}

/// It has no chunks, whose handover would keep the rows too.
#[test]
fn a_former_member_keeps_its_rows_until_the_merge_has_ended() {
    on_cluster_with(14, of(4, ""), async |cluster| {
        weigh(&cluster, &[3], 0).await;
        let mut backups = snapshots(&cluster, [0, 3]);
        weigh(&cluster, &[3], 1 << 30).await;
        weigh(&cluster, &[0], 0).await;
        backups.extend(snapshots(&cluster, [1, 2]));
        start_from(&cluster, &backups, false).await.unwrap();
        let rows = || engine(&cluster, 0).stats().rows;
        let before = rows();
        assert!(before > 0);
        cluster.world.network.lose_answers("Digests");
        recover(&cluster, options()).await.unwrap();
        sleep(Duration::from_secs(30)).await;
        assert_eq!(rows(), before);
        cluster.world.network.mend();
        until(|| rows() == 0).await;
    });
}

/// Damages every chunk on a machine, and loses the value of the row `key`.
async fn damage(cluster: &Cluster, machine: usize, key: Option<&RowKey>) {
    let platter = cluster.machines[machine].lock().disk.platter.clone();
    let log = LogReader::open(Arc::new(platter.copy_of_synced()))
        .unwrap()
        .unwrap();
    for segment in log.segments() {
        let mut flip = |item: LogItem| {
            if let LogItem::Record(record) = item
                && matches!(*record.entry, Entry::Chunk { .. })
            {
                // This is a header's length before the record's end.
                let at = record.location;
                let byte = at.position.offset + u64::from(at.meta_len + at.payload_len);
                assert!(platter.flip_bit(&LogReader::file_name(segment), byte, 0));
            }
            true
        };
        log.scan(segment, &mut flip).unwrap();
    }

    let Some(key) = key else { return };
    let engine = engine(cluster, machine);
    let held = engine.row(key).unwrap().unwrap();
    let lost = Mutation::Row {
        partition: held.partition,
        epoch: held.epoch,
        key: key.clone(),
        ballot: held.ballot,
        state: Bytes::new(),
        body: Bytes::new(),
    };
    engine.submit(lost).await.unwrap();
}

#[test]
fn a_former_member_supplies_what_no_member_can_read() {
    // Machine 3 replaces machine 0 during the backup. It is copied before it has any data, or afterwards.
    for (early, late, is_full, loses_row) in [
        (vec![0, 3], vec![1, 2], false, true),
        (vec![0], vec![1, 2, 3], false, true),
        (vec![0], vec![1, 2, 3], true, true),
        (vec![0], vec![1, 2, 3], true, false),
    ] {
        on_cluster_with(14, of(4, ""), async move |cluster| {
            weigh(&cluster, &[3], 0).await;
            let client = fill(&cluster).await;
            send(&client, Method::PUT, "/plain/frail", "body").await;
            let plain = catalog(&cluster).require_bucket("plain").await.unwrap();
            let key = RowKey::object(plain.reference.id, ObjectKey::parse("frail").unwrap());
            let (before, mut backups) = (served(&cluster).await, snapshots(&cluster, early));
            weigh(&cluster, &[3], 1 << 30).await;
            weigh(&cluster, &[0], 0).await;
            backups.extend(snapshots(&cluster, late.clone()));
            start_from(&cluster, &backups, false).await.unwrap();
            for machine in late {
                damage(&cluster, machine, loses_row.then_some(&key)).await;
                if is_full {
                    cluster.machines[machine].lock().leave_free(100_000);
                    until(|| !engine(&cluster, machine).has_room_for_copies()).await;
                }
            }

            recover(&cluster, options()).await.unwrap();
            if is_full {
                // This is longer than a former member's grace period.
                sleep(Duration::from_secs(40)).await;
                cluster.machines.iter().for_each(|it| it.lock().make_room());
            }
            await_service(&cluster).await.unwrap();
            let former = engine(&cluster, 0);
            until(|| former.stats().rows + former.stats().chunks == 0).await;
            assert_eq!(served(&cluster).await, before);
        });
    }
}

#[test]
fn a_disk_that_had_left_brings_nothing_back() {
    on_cluster_with(3, of(4, ""), async |cluster| {
        let client = fill(&cluster).await;
        let mut backups = snapshots(&cluster, [3]);
        weigh(&cluster, &[3], 0).await;
        Inventory::new(&client.clients, vec!["plain".into()])
            .delete_objects()
            .await
            .unwrap();
        drop_tombstones(&cluster).await;
        let left = served(&cluster).await;
        backups.extend(snapshots(&cluster, 0..3));
        restore_from(&cluster, &backups).await;
        assert_eq!(served(&cluster).await, left);
    });
}

#[test]
fn what_was_perhaps_deleted_is_listed_and_keys_wait_for_the_operator() {
    on_cluster(4, async |cluster| {
        let client = fill(&cluster).await;
        let key = NewKey {
            id: None,
            secret: None,
            name: "old".into(),
            role: Role::Admin,
            buckets: None,
            owner: None,
        };
        let key = catalog(&cluster).create_key(key).await.unwrap();
        let (before, mut backups) = (served(&cluster).await, snapshots(&cluster, [0]));
        send(&client, Method::DELETE, "/plain/0/9500", "").await;
        catalog(&cluster).delete_key(&key.id).await.unwrap();
        drop_tombstones(&cluster).await;
        backups.extend(snapshots(&cluster, [1, 2]));
        restore_from(&cluster, &backups).await;
        assert_eq!(served(&cluster).await, before);

        let (name, catalog) = (format!("key/{}", key.id), catalog(&cluster));
        let look = recoverer(&cluster, 1)
            .unwrap()
            .look(&options())
            .await
            .unwrap();
        let listed = look.copies.values().flat_map(|it| &it.mark.perhaps_deleted);
        assert_eq!(
            BTreeSet::from_iter(listed.map(|it| it.key.as_str())),
            BTreeSet::from(["0/9500", name.as_str()])
        );
        assert_eq!(catalog.unconfirmed().await.unwrap(), [name.as_str()]);
        assert!(catalog.access_key(&key.id).await.unwrap().is_none());
        assert!(catalog.confirm("key/other").await.is_err());
        for _ in 0..2 {
            catalog.confirm(&name).await.unwrap();
        }
        assert_eq!(
            catalog.access_key(&key.id).await.unwrap().unwrap().secret,
            key.secret
        );
        assert!(catalog.unconfirmed().await.unwrap().is_empty());
    });
}

#[test]
fn members_take_the_highest_limits_and_revocations_in_an_era_of_their_own() {
    on_cluster(5, async |cluster| {
        await_rest(&cluster, false).await.unwrap();
        let mut backups = snapshots(&cluster, [0, 1]);
        let (newest, partition, bucket) = (engine(&cluster, 2), PartitionId(0), BucketId([7; 16]));
        let bound = Timestamp::from_ms(newest.horizon_recorded().ms().saturating_sub(5_000));
        let generation = Generation(9);
        let horizon = bound.plus_ms(60_000);
        let ballot = Ballot::last_at(horizon.plus_ms(1));
        newest.record_horizon(horizon).await.unwrap();
        newest
            .submit(Mutation::Floor { partition, ballot })
            .await
            .unwrap();
        newest
            .submit(Mutation::Bound { partition, bound })
            .await
            .unwrap();
        newest
            .submit(Mutation::Generation { bucket, generation })
            .await
            .unwrap();
        // As if this copy were of a fork that the newest layout does not know.
        let (disk, revoked) = (
            cluster.machines[2].lock().folder().join("disk"),
            NodeId::from_u128(77),
        );
        let mut layout = disk_layout::read(&disk).unwrap().unwrap();
        layout.revoked.insert(revoked);
        disk_layout::write(&disk, &layout).unwrap();
        backups.extend(snapshots(&cluster, [2]));

        restore_from(&cluster, &backups).await;
        await_rest(&cluster, false).await.unwrap();
        let (oldest, first) = (engine(&cluster, 0), cluster.layout().unwrap());
        let facts = oldest.partition(partition);
        assert!(facts.floor >= ballot && facts.bound >= bound, "{facts:?}");
        assert!(oldest.partition(PartitionId(1)).floor.time >= horizon);
        assert_eq!(oldest.generation(bucket), generation);
        assert!(first.revoked.contains(&revoked));

        cluster.set_clocks(120_000);
        restore_from(&cluster, &backups).await;
        assert!(cluster.layout().unwrap().era > first.era);
    });
}

#[test]
fn a_restore_needs_every_disk() {
    on_cluster(6, async |cluster| {
        let refusal = async |wanted, words: &str| {
            let why = recover(&cluster, wanted).await.unwrap_err();
            assert!(why.contains(words), "{why}");
        };
        fill(&cluster).await;
        let before = served(&cluster).await;
        refusal(options(), "no restore is waiting").await;
        start_from(&cluster, &snapshots(&cluster, [0, 1]), false)
            .await
            .unwrap();
        refusal(RecoveryOptions::default(), "add --restored").await;
        refusal(options(), "is not prepared").await;
        cluster.machines[2].lock().crash(true);
        refusal(options(), "does not answer").await;
        let nodes = BTreeSet::from([cluster.machines[2].lock().id]);
        let wanted = RecoveryOptions { nodes, ..options() };
        recover(&cluster, wanted.clone()).await.unwrap();
        let first = cluster.layout().unwrap();
        recover(&cluster, wanted).await.unwrap();
        assert_eq!(cluster.layout().unwrap().era, first.era);
        await_service(&cluster).await.unwrap();
        assert_eq!(served(&cluster).await, before);
    });
}

#[test]
fn the_first_restored_node_waits_for_the_others() {
    on_cluster(7, async |cluster| {
        fill(&cluster).await;
        start_from(&cluster, &snapshots(&cluster, 0..3), false)
            .await
            .unwrap();
        cluster.machines[1].lock().crash(true);
        cluster.machines[2].lock().crash(true);
        let why = recover(&cluster, options()).await.unwrap_err();
        assert!(why.contains("does not answer"), "{why}");
    });
}

#[test]
fn the_merge_waits_for_a_silent_disk_until_it_is_given_up() {
    on_cluster(7, async |cluster| {
        fill(&cluster).await;
        let before = served(&cluster).await;
        start_from(&cluster, &snapshots(&cluster, 0..3), false)
            .await
            .unwrap();
        recover(&cluster, options()).await.unwrap();
        cluster.machines[2].lock().crash(true);
        sleep(Duration::from_secs(25)).await;
        assert!(catalog(&cluster).list_keys().await.is_err());
        let nodes = BTreeSet::from([cluster.machines[2].lock().id]);
        recover(
            &cluster,
            RecoveryOptions {
                nodes,
                ..RecoveryOptions::default()
            },
        )
        .await
        .unwrap();
        await_service(&cluster).await.unwrap();
        assert_eq!(served(&cluster).await, before);
    });
}

#[test]
fn a_disk_that_cannot_store_the_layout_joins_nothing() {
    on_cluster_with(8, of(4, ""), async |cluster| {
        weigh(&cluster, &[3], 0).await;
        let (engine, folder) = (engine(&cluster, 3), cluster.machines[3].lock().folder());
        let joined = || Vec::from_iter((0..8).map(|it| engine.partition(PartitionId(it)).joined));
        let (before, disk, bytes) = (joined(), engine.disk_id(), 1 << 30);
        std::fs::remove_dir_all(folder.join("disk/member")).unwrap();
        cluster
            .operator
            .change(LayoutChange::SetWeight { disk, bytes })
            .await
            .unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(joined(), before);
        std::fs::create_dir(folder.join("disk/member")).unwrap();
        await_rest(&cluster, false).await.unwrap();
        assert_ne!(joined(), before);
    });
}

#[test]
fn a_live_copy_is_a_problem_until_it_is_restored() {
    on_cluster(9, async |cluster| {
        let is_reported = async || {
            await_rest(&cluster, false).await.unwrap();
            let report = cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
            let mut problems = report.findings.iter().filter(|it| it.is_problem);
            problems.any(|it| it.code == "copy-not-restored")
        };
        assert!(!is_reported().await);
        // A simulated anchor has no birth time, so any note is another disk's.
        let note = cluster.machines[0]
            .lock()
            .folder()
            .join("disk/member/running");
        file::write_durably(&note, b"1", Secrecy::Plain).unwrap();
        for _ in 0..2 {
            cluster.machines[0].lock().crash(true);
            cluster.start_nodes().unwrap();
            assert!(is_reported().await);
        }
        restore_from(&cluster, &snapshots(&cluster, 0..3)).await;
        assert!(!is_reported().await);
    });
}

#[test]
fn copies_from_different_pins_are_reported() {
    on_cluster(10, async |cluster| {
        await_rest(&cluster, false).await.unwrap();
        let (admin, mut backups) = (cluster.admin(0), Vec::new());
        for machines in [0..3, 0..1] {
            let body = PinRequest { for_s: 3_600 };
            admin.call(PostBackupPin { body }).await.unwrap();
            for machine in machines {
                backups.push(Backup::of_files(&cluster, machine).await.unwrap());
            }
            admin.call(DeleteBackupPin {}).await.unwrap();
        }
        let account = account_of(&cluster, &backups[..3]).await;
        assert!(!account.contains("LOST"), "{account}");
        cluster.set_clocks(120_000);
        let account = account_of(&cluster, &backups[1..]).await;
        assert!(account.contains("not all from one pin"), "{account}");
    });
}

#[test]
fn copies_that_straddle_a_move_are_reported() {
    on_cluster_with(11, of(5, ""), async |cluster| {
        weigh(&cluster, &[3, 4], 0).await;
        let mut backups = snapshots(&cluster, [0, 3, 4]);
        weigh(&cluster, &[3, 4], 1 << 30).await;
        weigh(&cluster, &[0, 1], 0).await;
        // One member from before the move, and one from after it.
        backups.extend(snapshots(&cluster, [1, 2]));
        let account = account_of(&cluster, &backups).await;
        assert!(account.contains("8 partitions lack copies"), "{account}");
    });
}

#[test]
fn a_data_disk_holds_no_secret_and_no_vote() {
    on_cluster(12, async |cluster| {
        await_rest(&cluster, false).await.unwrap();
        restore_from(&cluster, &snapshots(&cluster, 0..3)).await;
        let disk = cluster.machines[0].lock().folder().join("disk");
        let harmless = ["boot", "scrub", "member", "layout", "restored", "running"];
        for folder in [disk.join("member"), disk] {
            for name in file::names_in(&folder).unwrap().unwrap() {
                let name = name.to_str().unwrap().trim_end_matches(".new");
                assert!(harmless.contains(&name), "{name}");
            }
        }
    });
}

#[test]
fn the_newest_layout_wins() {
    on_cluster(13, async |cluster| {
        await_rest(&cluster, false).await.unwrap();
        let mut backups = snapshots(&cluster, [0, 1]);
        weigh(&cluster, &[2], 1 << 29).await;
        backups.extend(snapshots(&cluster, [2]));
        // Nobody else tells the old copies of it.
        cluster.gateways.0.iter().for_each(|it| it.lock().crash());
        cluster.world.network.lose_answers("GetLayout");
        backups.iter().for_each(|it| it.put_back(&cluster).unwrap());
        cluster.start_nodes().unwrap();
        let recoverer = recoverer(&cluster, 0).unwrap();
        let planned = recoverer.look(&options()).await.unwrap().recovery.layout;
        let (_, disk) = planned.disk(engine(&cluster, 2).disk_id()).unwrap();
        assert_eq!(disk.capacity_bytes, 1 << 29);
    });
}
