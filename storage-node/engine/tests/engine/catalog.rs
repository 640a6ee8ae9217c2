//! What a disk without another replica mends by itself: the catalog's rows, flipped bits, and sectors that a power cut destroys.

use crate::holes::in_layout;
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{Entry, LogItem, LogReader};
use ringfort_engine::segment::location::Location;
use ringfort_engine::{Engine, EngineOptions, Mutation};
use ringfort_types::id::{BucketId, ObjectKey, RowKey};

const BODY_LEN: usize = 300;

fn alone() -> EngineOptions {
    let mut options = in_layout(1);
    options.layout.is_alone = true;
    options
}

fn record(name: &str) -> RowKey {
    RowKey::object(BucketId::SYSTEM, ObjectKey::parse(name).unwrap())
}

/// Returns where the log first has the row with this ballot.
fn place(disk: &SimulatedDisk, time: u64) -> Location {
    let log = LogReader::open(shared(disk)).unwrap().unwrap();
    let mut found = None;
    for segment in log.segments() {
        let scanned = log.scan(segment, &mut |item| {
            if let LogItem::Record(it) = item
                && matches!(*it.entry, Entry::Row { ballot: own, .. } if own == ballot(time))
            {
                found.get_or_insert(it.location);
            }
            true
        });
        scanned.unwrap();
    }
    found.unwrap()
}

/// A part of a record.
#[derive(Clone, Copy, Debug)]
enum Part {
    Header,
    Payload,
}

/// Flips two bits in one byte of a record, which no checksum can correct.
fn damage(disk: &SimulatedDisk, at: Location, part: Part) {
    let name = LogReader::file_name(at.position.segment);
    let offset = match part {
        Part::Header => 9,
        Part::Payload => 64 + u64::from(at.meta_len) + 150,
    };
    for bit in 0..2 {
        assert!(disk.flip_bit(&name, at.position.offset + offset, bit));
    }
}

fn assert_holds(engine: &Engine, key: &RowKey, time: u64) {
    let row = read_row(engine, key).unwrap();
    assert_eq!((row.ballot, &row.state), (ballot(time), &pattern(time, 40)));
    assert_eq!(now(engine.body(&row)).unwrap(), pattern(time + 1, BODY_LEN));
}

#[test]
fn a_damaged_record_comes_back_however_fresh_it_is() {
    let key = record("key/a");
    // The last write is only in the log, is known to be synced, or is in the index too.
    for stage in 0..3 {
        for part in [Part::Header, Part::Payload] {
            let disk = SimulatedDisk::new(1);
            let engine = create(&disk, alone());
            for time in [10, 20] {
                write(&engine, row(&key, time, BODY_LEN)).unwrap();
            }
            if stage > 0 {
                engine.quiet();
            }
            if stage > 1 {
                now(engine.checkpoint()).unwrap();
            }
            let disk = disk.copy_of_synced();
            let at = place(&disk, 20);
            damage(&disk, at, part);
            let log = LogReader::open(shared(&disk)).unwrap().unwrap();
            assert!(log.read(&at).unwrap().1.ends_with(&pattern(21, BODY_LEN)));
            drop(log);

            let (engine, _) = open(&disk, alone());
            assert_holds(&engine, &key, 20);
            // The log has an intact record again.
            while engine.step() {}
            disk.remove("catalog").unwrap();
            assert_holds(&engine, &key, 20);
        }
    }
}

#[test]
fn an_existing_disk_gains_the_copy_which_stays_small_and_goes_with_more_replicas() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    let (old, busy) = (record("bucket/old"), record("lifecycle/busy"));
    write(&engine, row(&old, 10, BODY_LEN)).unwrap();
    assert_eq!(disk.bytes("catalog"), None);

    engine.set_alone(true);
    now(engine.keep_catalog_copy()).unwrap();
    damage(&disk, place(&disk, 10), Part::Payload);
    for time in 100..1_100 {
        write(&engine, row(&busy, time, BODY_LEN)).unwrap();
        now(engine.keep_catalog_copy()).unwrap();
        assert!(disk.open("catalog").unwrap().len().unwrap() < 300 << 10);
    }
    assert_holds(&engine, &old, 10);

    // Writing the copy anew has also replaced the damaged record.
    engine.set_alone(false);
    now(engine.keep_catalog_copy()).unwrap();
    assert_eq!(disk.bytes("catalog"), None);
    assert_holds(&engine, &old, 10);
}

/// A release that ignores the copy revokes a key, and perhaps drops its tombstone and frees their segments. Then the log is damaged.
#[test]
fn a_stale_copy_revives_nothing() {
    let (key, other) = (record("key/revoked"), object("other"));
    for stage in 0..3 {
        for part in [Part::Header, Part::Payload] {
            let disk = SimulatedDisk::new(1);
            let engine = create(&disk, alone());
            write(&engine, row(&key, 10, BODY_LEN)).unwrap();
            drop(engine);

            let (engine, _) = open(&disk, options());
            write(&engine, row(&key, 20, BODY_LEN)).unwrap();
            if stage > 0 {
                let (key, ballot) = (key.clone(), ballot(20));
                write(&engine, Mutation::DropRow { key, ballot }).unwrap();
            }
            if stage > 1 {
                // The first pass copies the removal, which would outweigh the stale copy.
                for _ in 0..2 {
                    let all = Vec::from_iter(0..=engine.newest_segment());
                    now(engine.leave_segments(&all)).unwrap();
                    while now(engine.compact_once(1 << 20)).unwrap().has_more {}
                }
                assert_eq!(find(&disk, &pattern(11, BODY_LEN)), []);
            }
            write(&engine, row(&other, 30, BODY_LEN)).unwrap();
            engine.quiet();
            drop(engine);

            damage(&disk, place(&disk, if stage > 1 { 30 } else { 10 }), part);
            disk.remove("index.redb").unwrap();
            let (engine, _) = open(&disk, alone());
            let found = read_row(&engine, &key).map(|it| it.ballot);
            assert_eq!(found, (stage == 0).then(|| ballot(20)), "{stage}, {part:?}");
        }
    }
}

#[test]
fn a_stale_copy_never_stands_in_for_a_newer_record() {
    let (disk, key) = (SimulatedDisk::new(1), record("key/disabled"));
    write(&create(&disk, alone()), row(&key, 10, BODY_LEN)).unwrap();
    let (engine, _) = open(&disk, options());
    let mut newer = row(&key, 20, BODY_LEN);
    if let Mutation::Row { state, .. } = &mut newer {
        *state = pattern(10, 40);
    }
    write(&engine, newer).unwrap();
    damage(&disk, place(&disk, 20), Part::Payload);
    engine.set_alone(true);
    for _ in 0..2 {
        now(engine.body(&read_row(&engine, &key).unwrap())).unwrap_err();
        now(engine.keep_catalog_copy()).unwrap();
        while engine.step() {}
    }
}

/// The copy misses a revocation. Damage then hides both that record and the one that it has replaced.
#[test]
fn a_copy_that_has_missed_a_record_revives_nothing() {
    let (disk, key) = (SimulatedDisk::new(1), record("key/revoked"));
    let engine = create(&disk, alone());
    write(&engine, row(&key, 10, BODY_LEN)).unwrap();
    disk.refuse_next_write("catalog", std::io::ErrorKind::Other);
    write(&engine, row(&key, 20, BODY_LEN)).unwrap();
    engine.quiet();
    assert_eq!(disk.bytes("catalog"), None);

    let crashed = disk.copy_of_synced();
    for at in [10, 20].map(|time| place(&crashed, time)) {
        damage(&crashed, at, Part::Header);
    }
    assert!(read_row(&open(&crashed, alone()).0, &key).is_none());

    now(engine.keep_catalog_copy()).unwrap();
    damage(&disk, place(&disk, 20), Part::Payload);
    assert_holds(&engine, &key, 20);
}

/// The last commit is a revocation, and damage makes it look torn. Cutting it off would need no room, but mending it does.
#[test]
fn a_start_without_room_does_not_cut_off_a_record_of_the_catalog() {
    let (disk, key) = (SimulatedDisk::new(1), record("key/revoked"));
    let engine = create(&disk, alone());
    for time in [10, 20] {
        write(&engine, row(&key, time, BODY_LEN)).unwrap();
    }
    let disk = disk.copy_of_synced();
    damage(&disk, place(&disk, 20), Part::Header);

    disk.set_capacity(Some(0));
    let refused = Engine::open(shared(&disk), alone()).map(drop).unwrap_err();
    assert!(refused.to_string().contains("is full"), "{refused}");
    disk.set_capacity(None);
    assert_holds(&open(&disk, alone()).0, &key, 20);
}

#[test]
fn any_flipped_bit_in_a_header_is_corrected_and_two_are_a_hole() {
    let (disk, key) = (SimulatedDisk::new(1), object("a"));
    let engine = create(&disk, alone());
    write(&engine, row(&key, 10, BODY_LEN)).unwrap();
    engine.quiet();
    let at = place(&disk, 10);
    let name = LogReader::file_name(at.position.segment);

    // Most of the header is padding, of which a sample will do.
    let len = 64 + u64::from(at.meta_len);
    for offset in (0..len).filter(|it| *it < 200 || it % 97 == 0 || it + 16 > len) {
        let disk = disk.copy_of_synced();
        let bit = u8::try_from(offset % 8).unwrap();
        assert!(disk.flip_bit(&name, at.position.offset + offset, bit));
        let (engine, report) = open(&disk, alone());
        assert_eq!(report.holes, [], "byte {offset}");
        assert_holds(&engine, &key, 10);
    }
    let disk = disk.copy_of_synced();
    damage(&disk, at, Part::Header);
    assert_eq!(open(&disk, alone()).1.holes.len(), 1);
}

#[test]
fn a_flipped_bit_in_the_last_commit_does_not_pass_for_a_torn_write() {
    let (disk, key) = (SimulatedDisk::new(1), object("a"));
    let engine = create(&disk, alone());
    for time in [10, 20] {
        write(&engine, row(&key, time, BODY_LEN)).unwrap();
    }
    let at = place(&disk, 20);
    let name = LogReader::file_name(at.position.segment);
    let payload_at = at.position.offset + 64 + u64::from(at.meta_len);

    for offset in 0..u64::from(at.payload_len) {
        let disk = disk.copy_of_synced();
        let bit = u8::try_from(offset % 8).unwrap();
        assert!(disk.flip_bit(&name, payload_at + offset, bit));
        assert_holds(&open(&disk, alone()).0, &key, 20);
    }
}

/// A write that a power cut interrupts may destroy all 4 KiB of each sector that it touches.
#[test]
fn a_destroyed_sector_takes_no_earlier_commit_with_it() {
    for count in 1..12 {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk, alone());
        let keys = Vec::from_iter((0..=count).map(|it| (object(&format!("key-{it}")), 10 + it)));
        for (key, time) in &keys {
            write(&engine, row(key, *time, BODY_LEN)).unwrap();
        }
        let disk = disk.copy_of_synced();
        let at = place(&disk, 10 + count).position;
        let sector = at.offset / 4096 * 4096;
        disk.spoil(&LogReader::file_name(at.segment), sector..sector + 4096);

        let (engine, report) = open(&disk, alone());
        assert_eq!(report.holes, []);
        for (key, time) in &keys[..keys.len() - 1] {
            assert_holds(&engine, key, *time);
        }
    }
}
