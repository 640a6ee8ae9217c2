//! Compares the encoding of every kind of record with golden bytes.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::super::*;
use ringfort_pins::Pins;

const PARTITION: PartitionId = PartitionId(0x11);
const EPOCH: Epoch = Epoch(0x22);
const BUCKET: BucketId = BucketId([0x33; 16]);
const UPLOAD: UploadId = UploadId([0x44; 16]);
const CHUNK: ChunkId = ChunkId([0x55; 16]);

fn entries() -> Vec<(&'static str, Entry)> {
    let ballot = Ballot::from_bytes(*b"12345678an incarnation..");
    let key = ObjectKey::parse_row("key").unwrap();
    let row_key = |part| RowKey {
        bucket: BUCKET,
        key: key.clone(),
        part,
    };
    let row = |part| Entry::Row {
        partition: PARTITION,
        epoch: EPOCH,
        ballot,
        state_len: 5,
        key: row_key(part),
    };
    let owner_of = |owner| ChunkOwner {
        bucket: BUCKET,
        partition: PartitionId(0x77),
        key: key.clone(),
        owner,
    };
    let chunk = |owner| Entry::Chunk {
        id: CHUNK,
        partition: PARTITION,
        epoch: EPOCH,
        digest: [0x66; 32],
        owner: owner_of(owner),
    };
    let operation = OperationId {
        id: [0x88; 16],
        born: Timestamp(0x99),
    };
    let fact = |key| Entry::Fact {
        key,
        value: number(0xaa),
    };

    vec![
        ("Row of an object", row(None)),
        (
            "Row of a part",
            row(Some(PartKey {
                upload: UPLOAD,
                number: 2,
            })),
        ),
        (
            "DropRow",
            Entry::DropRow {
                key: row_key(None),
                ballot,
            },
        ),
        (
            "Chunk of an operation",
            chunk(BodyOwner::Operation(operation)),
        ),
        ("Chunk of an upload", chunk(BodyOwner::Upload(UPLOAD))),
        ("DeleteChunk", Entry::DeleteChunk { id: CHUNK }),
        (
            "Floor",
            Entry::Fact {
                key: FactKey::Floor(PARTITION),
                value: ballot,
            },
        ),
        ("Bound", fact(FactKey::Bound(PARTITION))),
        ("Epoch", fact(FactKey::Epoch(PARTITION))),
        ("Generation", fact(FactKey::Generation(BUCKET))),
        ("Joined", fact(FactKey::Joined(PARTITION))),
        ("Lost", fact(FactKey::Lost(PARTITION))),
        ("Synced", fact(FactKey::Synced(PARTITION))),
        ("EndMarker", Entry::EndMarker),
        (
            "Link",
            Entry::Link {
                id: CHUNK,
                partition: PARTITION,
                epoch: EPOCH,
                digest: [0x66; 32],
                owner: owner_of(BodyOwner::Upload(UPLOAD)),
                target: Location {
                    position: Position {
                        segment: 0xbb,
                        offset: 0xcc,
                    },
                    meta_len: 0xdd,
                    payload_len: 0xee,
                },
            },
        ),
    ]
}

#[test]
fn the_bytes_are_pinned() {
    let mut pins = Pins::default();
    let synced = Position {
        segment: 3,
        offset: 4,
    };
    for (name, entry) in entries() {
        let fields = entry.encode_fields();
        assert_eq!(Entry::decode(entry.kind(), &fields).as_ref(), Some(&entry));
        let record = encode(
            &[1; 16],
            &entry,
            &fields,
            LogOrder {
                sequence: 2,
                is_copy: true,
                synced,
            },
            &ringfort_wire::crc::FrameSums::of(&[b"state", b"body"]),
        );
        pins.add_bytes(
            &format!("record {}", entry.kind()),
            name,
            &record.unwrap().front,
        );
    }
    pins.check("segment-records");
}

#[test]
fn every_kind_that_is_read_has_a_pin() {
    let entries = entries();
    for kind in 0..=u8::MAX {
        let mut fields = entries.iter().map(|(_, entry)| entry.encode_fields());
        let is_read = fields.any(|fields| Entry::decode(kind, &fields).is_some());
        let is_pinned = entries.iter().any(|(_, entry)| entry.kind() == kind);
        assert_eq!(is_read, is_pinned, "kind {kind}");
    }
}
