//! Tests what a restore does with the catalog's records, and with their second copy.

use super::*;
use crate::{Mutation, catalog_copy};
use ringfort_types::id::{BucketId, ObjectKey, RowKey};

fn record(name: &str) -> RowKey {
    RowKey::object(BucketId::SYSTEM, ObjectKey::parse(name).unwrap())
}

/// Writes a record of the catalog, and returns its place.
fn put(engine: &Engine, name: &str, time: u64) -> Position {
    let mut mutation = row(0, time, true);
    if let Mutation::Row { key, .. } = &mut mutation {
        *key = record(name);
    }
    write(engine, [mutation]);
    engine.quiet();
    let written = engine.inner.store.row_of(&record(name)).unwrap();
    written.unwrap().location.position
}

fn alone() -> (SimulatedDisk, Engine) {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    engine.set_alone(true);
    (disk, engine)
}

#[test]
fn a_record_in_a_hole_comes_back_from_its_second_copy() {
    let (disk, engine) = alone();
    put(&engine, "key/a", 1);
    write_rows(&engine, 0..ROWS);
    let at = put(&engine, "key/a", 2);
    now(engine.pin(1, UNTIL_MS, None));
    put(&engine, "key/later", 3);
    let name = segment_name(at.segment);

    for (kind, is_removed) in [(AUTO, false), (AUTO, true), (KEEP_ALL, false)] {
        for operations in 0.. {
            let copy = disk.copy_of_synced();
            match is_removed {
                true => copy.remove(&name).unwrap(),
                false => assert!(copy.flip_bit(&name, at.offset + 8, 0)),
            }
            copy.remove(INDEX_NAME).unwrap();
            copy.sync_directory().unwrap();
            copy.crash_after(operations);
            let is_finished = restore(&copy, kind).is_ok();
            copy.crash();
            restore(&copy, kind).unwrap();

            // The first start puts the record into the log again.
            drop(open(&copy).unwrap());
            copy.remove(catalog_copy::NAME).unwrap();
            let restored = open(&copy).unwrap();
            let found = restored.row(&record("key/a")).unwrap().unwrap();
            assert_eq!(found.ballot.time, Timestamp(2), "{kind:?}, {operations}");
            assert_eq!(now(restored.body(&found)), vec![5; 200]);
            if is_finished {
                break;
            }
        }
    }
}

#[test]
fn the_second_copy_keeps_no_row_that_the_restored_log_lacks() {
    let (disk, engine) = alone();
    put(&engine, "key/a", 1);
    let earlier = disk.copy_of_synced();
    now(engine.pin(1, UNTIL_MS, None));
    put(&engine, "key/a", 2);
    put(&engine, "key/later", 2);
    let later = disk.bytes(catalog_copy::NAME).unwrap();
    replace_file(&earlier, catalog_copy::NAME, &later).unwrap();

    for copy in [disk.copy_of_synced(), earlier] {
        restore(&copy, AUTO).unwrap();
        let ids = (DiskId([1; 16]), ClusterId([2; 16]));
        let rows = catalog_copy::find(&copy, ids, &|_, _, _| true).into_iter();
        assert_eq!(
            Vec::from_iter(rows.map(|(key, row)| (key, row.ballot.time))),
            [(record("key/a"), Timestamp(1))]
        );
    }
}

#[test]
fn every_record_needs_consent_unless_the_store_writes_it_unasked() {
    for (name, needs_consent) in [
        ("kms/master", true),
        ("secret/destination/remote/a", true),
        ("replication/role/photos", true),
        ("sign-out/ann", true),
        ("a-kind-of-a-later-release", true),
        ("epoch/probe", false),
        ("lifecycle/00", false),
    ] {
        let (disk, engine) = super::mirrors::with_inventory();
        now(engine.pin(1, UNTIL_MS, None));
        put(&testing::reopen(engine, &disk), name, 2);
        let asks = matches!(select(&disk, AUTO), Err(Refusal::NeedsChoice { .. }));
        assert_eq!(asks, needs_consent, "{name}");
    }
}
