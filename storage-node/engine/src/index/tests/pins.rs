//! Guards the on-disk formats that feature level 5 added to the index and to the inventory file, by comparing their encodings
//! with golden bytes.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::super::aligned::AlignedFile;
use super::super::facts::{CheckpointFacts, Stamp, TableCounts};
use super::super::redb_file::RedbFile;
use super::super::{sums, tables};
use crate::disk::Disk;
use crate::disk::os::OsDisk;
use crate::inventory::Inventory;
use crate::segment::location::Position;
use crate::testing::BUCKET;
use crate::usage::UsageDelta;
use redb::StorageBackend;
use ringfort_pins::Pins;
use ringfort_ring::id::{DiskId, PartitionId};
use std::sync::Arc;

#[test]
fn the_bytes_are_pinned() {
    let (mut pins, stamp) = (
        Pins::default(),
        Stamp {
            run: [1; 16],
            number: 2,
        },
    );
    let inventory = Inventory {
        notes: None,
        oldest: stamp,
        run: [3; 16],
        is_index_moved: true,
        segments: vec![4, 5],
    };
    pins.add_bytes("inventory", "moved", &inventory.encode());

    let checkpoint = CheckpointFacts {
        disk_id: DiskId([3; 16]),
        position: Position {
            segment: 4,
            offset: 5,
        },
        next_sequence: 6,
        counts: TableCounts {
            objects: 7,
            parts: 8,
            chunks: 9,
        },
        is_rebuilding: false,
        stamp,
    };
    pins.add_bytes(
        "checkpoint",
        "stamped",
        &checkpoint.encode(tables::CHECKPOINT),
    );

    for (name, bucket) in [("usage", Some(BUCKET)), ("size", None)] {
        let (key, value) = sums::encode(
            (bucket, PartitionId(1)),
            UsageDelta {
                saved_bytes: 0,
                objects: 2,
                bytes: 3,
            },
        );
        pins.add_bytes("sum", name, &[key, value].concat());
    }
    pins.check("index");
}

#[test]
fn aligned_blocks_have_their_places_on_both_sides_of_a_groups_end() {
    const PAGE: u64 = 4_096;
    let folder = tempfile::tempdir().unwrap();
    let raw = OsDisk::open(folder.path())
        .unwrap()
        .create("index", 0)
        .unwrap();
    AlignedFile::format(&*raw).unwrap();
    let open = || RedbFile::open(&raw, &Arc::default()).unwrap();
    let file = open();

    for blocks in [0, 1, 65_537, 65_535, 65_536, 65_537] {
        file.set_len(blocks * PAGE).unwrap();
        assert_eq!(open().len().unwrap(), blocks * PAGE);
    }

    file.write(65_535 * PAGE, &[7; 8_192]).unwrap();
    file.sync_data().unwrap();
    for (block, sum_at, page) in [
        (65_535_u64, 65 * PAGE - 4, 65_600),
        (65_536, 65_601 * PAGE, 65_665),
    ] {
        let (mut sum, mut stored, mut read) = ([0; 4], [0; 4_096], [0; 4_096]);
        raw.read_exact_at(sum_at, &mut sum).unwrap();
        raw.read_exact_at(page * PAGE, &mut stored).unwrap();
        open().read(block * PAGE, &mut read).unwrap();
        assert_eq!([stored, read], [[7; 4_096]; 2]);
        assert_eq!(
            sum,
            crc32c::crc32c(&[&block.to_le_bytes()[..], &stored].concat()).to_le_bytes()
        );
    }
}
