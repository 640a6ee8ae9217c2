//! A small store that has every kind of record and file.

use crate::advice::regain_quorum;
use crate::verify::Store;
use bytes::Bytes;
use http::Method;
use ringfort_admin_api::backup_pin::{PinRequest, PostBackupPin};
use ringfort_control::disk_layout;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{Entry, LogItem, LogReader, LogRecord};
use ringfort_engine::{Engine, Mutation};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_tests::clients::copier::Copier;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::many::quick_folder;
use ringfort_tests::whole::node::copy_folder;
use ringfort_tests::whole::rest::await_rest;
use ringfort_types::id::{BucketId, RowKey};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;

/// The paths of the objects, each with the lengths of its values from the oldest on. A length of 0 deletes the object.
pub(super) const OBJECTS: [(&str, &[usize]); 8] = [
    ("/plain/o-inline", &[90, 100]),
    ("/plain/o-dropped", &[5_000, 0]),
    ("/versioned/o-versions", &[110, 5_100, 120]),
    ("/versioned/o-marked", &[130, 0]),
    ("/plain/o-parts", &[5_200]),
    ("/plain/o-chunked", &[140, 9_500]),
    ("/plain/o-linked", &[9_500]),
    ("/plain/o-deleted", &[150, 0]),
];

pub(super) fn content(len: usize) -> Bytes {
    Bytes::from_iter(len.to_le_bytes().into_iter().cycle().take(len))
}

/// Says what a row is about: an object, or a record of the catalog that objects need.
pub(super) fn subject(row: &RowKey) -> String {
    let key = String::from_utf8_lossy(row.key.as_bytes());
    let mut paths = OBJECTS.iter().map(|it| it.0);
    if let Some(path) = paths.find(|it| key.contains(it.rsplit('/').next().unwrap())) {
        return path.to_owned();
    }
    let subject = match row.bucket == BucketId::SYSTEM {
        true if key.ends_with("/plain") => "/plain",
        true if key.ends_with("/versioned") => "/versioned",
        true if key.ends_with("RFSIMULATION") => "/",
        true => key.split('/').next().unwrap(),
        false => "a job",
    };
    subject.to_owned()
}

/// One stopped machine.
pub(super) struct Image {
    /// Its disk, whose index covers the whole log.
    pub(super) disk: SimulatedDisk,
    pub(super) folder: TempDir,
    /// The index from before the objects were written, as a crash may leave it.
    pub(super) early_index: Vec<u8>,
    /// The first segment that this index does not cover.
    pub(super) unindexed: u64,
    pub(super) records: Vec<LogRecord>,
}

fn records_of(disk: &SimulatedDisk) -> Vec<LogRecord> {
    let log = LogReader::open(Arc::new(disk.clone())).unwrap().unwrap();
    let mut records = Vec::new();
    for segment in log.segments() {
        let scanned = log.scan(segment, &mut |item| {
            if let LogItem::Record(record) = item {
                records.push(record);
            }
            true
        });
        scanned.unwrap();
    }
    records
}

fn engine(cluster: &Cluster, machine: usize) -> Engine {
    let machine = cluster.machines[machine].lock();
    machine.running.as_ref().unwrap().node.engines().remove(0)
}

/// Takes every disk through a hole and a recovery, which leave records and files of their own.
async fn recover_once(cluster: &Cluster) {
    sleep(Duration::from_secs(3)).await;
    for machine in &cluster.machines {
        let mut machine = machine.lock();
        machine.crash(true);
        let disk = &machine.disk.platter;
        let mut records = records_of(disk).into_iter();
        let fact = records.find(|it| matches!(*it.entry, Entry::Fact { .. }));
        let at = fact.unwrap().location.position;
        // With one replica, a start would correct a single bit.
        for bit in 0..2 {
            assert!(disk.flip_bit(&LogReader::file_name(at.segment), at.offset, bit));
        }
        disk.remove("index.redb").unwrap();
        disk_layout::write_mark(&machine.folder().join("disk"), &Default::default()).unwrap();
    }
    cluster.start_nodes().unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(regain_quorum(cluster).await.unwrap().is_some());
    sleep(Duration::from_secs(40)).await;
    await_rest(cluster, false).await.unwrap();
}

async fn write_objects(cluster: &Cluster) {
    Store::new(cluster).await;
    let client = Copier {
        clients: cluster.clients(2),
        gateway: 0,
    };
    for (path, lengths) in OBJECTS {
        if path.ends_with("deleted") {
            // Let garbage collection remove the earlier tombstones and chunks.
            sleep(Duration::from_secs(90)).await;
        }
        for &len in lengths {
            if path.ends_with("linked") {
                client.copy("/plain/o-chunked", path, &[]).await.unwrap();
            } else if path.ends_with("parts") {
                let upload = client.begin(path, &[]).await.unwrap();
                let etag = client.put_part(&upload, 1, content(len)).await.unwrap();
                client.complete(&upload, &[etag]).await.unwrap();
            } else {
                let method = if len > 0 { Method::PUT } else { Method::DELETE };
                client.send(method, path, &[], content(len)).await.unwrap();
            }
        }
    }
    sleep(Duration::from_secs(1)).await;
}

/// Fills a new cluster, and returns an image of each machine.
pub(super) async fn build(cluster: &Cluster) -> Vec<Image> {
    cluster.form().await.unwrap();
    recover_once(cluster).await;

    // The pin stops compaction, so that older values stay in the log and the early index stays valid.
    let admin = cluster.admin(0);
    let body = PinRequest { for_s: 3_600 };
    admin.call(PostBackupPin { body }).await.unwrap();
    let mut early = Vec::new();
    for (number, machine) in cluster.machines.iter().enumerate() {
        let engine = engine(cluster, number);
        engine.checkpoint().await.unwrap();
        let disk = machine.lock().disk.platter.copy_of_synced();
        early.push((disk.bytes("index.redb").unwrap(), engine.newest_segment()));
        // A store with one disk never moves a partition, and only orphaned chunks raise a bound.
        let synced = Mutation::Synced {
            partition: PartitionId(0),
            epoch: Epoch(1),
        };
        engine.submit(synced).await.unwrap();
        let bound = Mutation::Bound {
            partition: PartitionId(0),
            bound: Timestamp(1),
        };
        engine.submit(bound).await.unwrap();
    }
    write_objects(cluster).await;

    for number in 0..early.len() {
        let engine = engine(cluster, number);
        // Pinning anew closes the segment with the objects.
        engine.unpin(0).await.unwrap();
        engine.pin(0, u64::MAX, None).await.unwrap();
    }
    let mut images = Vec::new();
    for (number, (early_index, unindexed)) in early.into_iter().enumerate() {
        let engine = engine(cluster, number);
        engine.unpin(0).await.unwrap();
        engine.checkpoint().await.unwrap();
        engine.quiet();
        let mut machine = cluster.machines[number].lock();
        let disk = machine.disk.platter.copy_of_synced();
        machine.crash(true);
        let folder = tempfile::tempdir_in(quick_folder()).unwrap();
        copy_folder(&machine.folder(), folder.path()).unwrap();
        images.push(Image {
            records: records_of(&disk),
            disk,
            folder,
            early_index,
            unindexed,
        });
    }
    images
}
