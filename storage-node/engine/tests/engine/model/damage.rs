//! Damages the log between two starts: flips a bit, wipes or fails a sector, cuts a segment short, or removes it. Half of
//! the time, one slot of the anchor is damaged too.
//!
//! The disk must always open. While it votes, it must show no older row or fact. What the damage has not touched must survive.
//! Once the disk has been refilled, the same damage must not stop it from voting again.

use super::*;
use crate::holes::{have_ended, in_layout, join};
use ringfort_engine::salvage::{Entry, LogItem, LogReader, LogRecord};
use std::io::IoSlice;

/// Returns the records that read back. A link counts only if its bytes read back too.
fn intact_records(disk: &SimulatedDisk) -> Vec<LogRecord> {
    let log = LogReader::open(shared(disk)).unwrap().unwrap();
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
    records.retain(|record| match &*record.entry {
        Entry::Link { target, .. } => log.read(target).is_ok(),
        _ => log.read(&record.location).is_ok(),
    });
    records
}

/// Does some damage near a record, and returns the records that it has destroyed.
fn damage(disk: &SimulatedDisk, random: &mut Random) -> Vec<Entry> {
    let mut before = intact_records(disk);
    let chosen = usize::try_from(random.below(before.len() as u64)).unwrap();
    let at = before[chosen].location.position;
    let name = LogReader::file_name(at.segment);
    let file = disk.open(&name).unwrap();
    let len = file.len().unwrap();
    let sector = at.offset / 512 * 512;
    match random.below(8) {
        0 | 1 => drop(disk.flip_bit(&name, at.offset + random.below(100), 2)),
        2 => drop(disk.flip_bit(&name, random.below(len), 2)),
        3 => drop(disk.flip_bit(&name, len - 1 - random.below(128), 2)),
        4 => (file.write_all_at(sector, &[IoSlice::new(&[0; 512])])).unwrap(),
        5 => disk.spoil(&name, at.offset..at.offset + 1),
        6 => (file.set_len(len.min(at.offset + random.below(3) * 64))).unwrap(),
        _ => disk.remove(&name).unwrap(),
    }
    file.sync().unwrap();
    disk.sync_directory().unwrap();

    let after = intact_records(disk);
    before.retain(|record| after.iter().all(|it| it.location != record.location));
    before.into_iter().map(|it| *it.entry).collect()
}

/// Opens the disk in any way, often after some attempts that a power loss interrupts.
fn reopen(disk: &SimulatedDisk, version: u64, random: &mut Random) -> Engine {
    loop {
        let options = EngineOptions {
            checkpoint_rows: usize::try_from(4 + random.below(60)).unwrap(),
            ..in_layout(version)
        };
        let is_last = random.chance(1, 2);
        if !is_last {
            disk.crash_after(1 + random.below(70));
        }
        let opened = match random.chance(1, 3) {
            true => Engine::rebuild_index(shared(disk), options),
            false => Engine::open(shared(disk), options),
        };
        if is_last {
            return opened.unwrap().0;
        }
        assert!(opened.is_ok() || disk.is_down(), "{opened:?}");
        disk.crash();
    }
}

fn check_votes_rightly(engine: &Engine, version: u64, before: &Held) {
    let votes = |partition| engine.lost_up_to(partition).is_none_or(|it| it.0 < version);
    for (key, row) in before.rows.iter().filter(|_| votes(PartitionId(5))) {
        let ballot = read_row(engine, key).map(|it| it.ballot);
        assert_eq!(ballot, row.map(|it| it.0), "{key:?}");
    }
    if votes(partition_of_facts()) {
        let facts = engine.partition(partition_of_facts());
        assert_eq!((facts.floor, facts.bound), (before.floor, before.bound));
        assert_eq!(engine.generation(BUCKET), before.generation);
    }
}

/// Writes again what the destroyed records were about, and nothing else.
fn refill(engine: &Engine, destroyed: &[Entry], before: &Held) {
    let apply = |change| write(engine, mutation_of(&change)).unwrap();
    for entry in destroyed {
        match entry {
            Entry::Row { key, .. } | Entry::DropRow { key, .. } => {
                if let Some(found) = read_row(engine, key) {
                    apply(Change::Drop(key.clone(), found.ballot));
                }
                if let Some((ballot, len)) = before.rows[key] {
                    apply(Change::Row(key.clone(), ballot, len));
                }
            }
            Entry::Chunk { id, .. } | Entry::Link { id, .. } | Entry::DeleteChunk { id } => {
                let id = id.0[0];
                let stored = before.chunks[&id].map(|(tag, len)| Change::Chunk(id, tag, len));
                apply(stored.unwrap_or(Change::DeleteChunk(id)));
            }
            Entry::Fact { .. } | Entry::EndMarker => {
                apply(Change::Floor(before.floor));
                apply(Change::Bound(before.bound));
                apply(Change::Generation(before.generation));
            }
        }
    }
}

fn run_with_damage(seed: u64) {
    let random = &mut Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let disk = &SimulatedDisk::new(seed);
    let mut engine = create(disk, in_layout(1));
    now(engine.upgrade_index(None)).unwrap();
    join(&engine, 1);
    let mut model = Model::new();
    model.prefers_chunks = random.chance(1, 3);

    for version in 1..4 {
        for step in 0..random.below(30) {
            act(&engine, disk, &mut model, random, version * 30 + step);
        }
        let before = held(&engine, &model);
        settle(&mut model, &before, seed);
        engine.quiet();
        disk.crash();
        drop(engine);

        let destroyed = damage(disk, random);
        if let slot @ 0..2 = (seed + version) % 4 {
            assert!(disk.flip_bit("anchor", slot * 4096 + 30, 1));
        }
        if random.chance(2, 3) {
            check_votes_rightly(&reopen(disk, version, random), version, &before);
        }
        // Without the index, the disk meets all the damage.
        put_index(disk, None);
        engine = reopen(disk, version, random);
        check_votes_rightly(&engine, version, &before);

        refill(&engine, &destroyed, &before);
        join(&engine, version + 1);
        assert_eq!(held(&engine, &model), before);
        disk.crash();
        drop(engine);
        if random.chance(1, 2) {
            put_index(disk, None);
        }
        engine = reopen(disk, version + 1, random);
        assert!(!have_ended(&engine, version + 1));
        assert_eq!(held(&engine, &model), before);
    }
}

#[test]
fn damage_costs_what_it_touched_and_is_never_passed_off_as_current() {
    for_each_seed(25, run_with_damage);
}

/// This seed zeroes a sector that holds the end of one record, and all of the commit's last record.
#[test]
fn a_wiped_record_does_not_pass_for_padding() {
    run_with_damage(1_886_295_310_729_469);
}

/// This seed cuts a segment inside a record, at a length that an end marker would also give it.
#[test]
fn a_cut_record_does_not_pass_for_an_end_marker() {
    run_with_damage(1_886_295_760_569_026);
}

/// This seed removes a segment that holds a removal, and loses the index before compaction has written the removal again.
#[test]
fn a_missing_removal_does_not_bring_its_row_back() {
    run_with_damage(1_886_375_456_539_154);
}

/// This seed removes the newest segment, which the inventory does not list yet.
#[test]
fn a_missing_newest_segment_ends_the_identities_only_once() {
    run_with_damage(1_886_383_116_386_803);
}
