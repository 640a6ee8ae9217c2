//! Every kind has its number for ever, reads back what it wrote, and survives whatever bytes come.
#![allow(clippy::unwrap_used, reason = "test code")]

mod requests;
mod responses;
mod sizes;

use super::*;
use crate::error::NodeErrorCode;
use crate::release::Release;
use bytes::Bytes;
use proptest::prelude::*;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::*;
use ringfort_ring::layout::{DiskEntry, Layout, Member, Members, NodeEntry, Row};
use ringfort_ring::level::Level;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Reason, Refusal};
use ringfort_ring::register::collect::Holding;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, OperationId, RowKey, UploadId};
use ringfort_types::manifest::{BodyOwner, ChecksumKind, ChunkOwner, ChunkRef};

/// What messages are filled with.
#[derive(Clone, Debug)]
struct Filling {
    id: [u8; 16],
    number: u64,
    small: u16,
    flag: bool,
    text: String,
    bytes: Vec<u8>,
}

fn filling() -> impl Strategy<Value = Filling> {
    let bytes = proptest::collection::vec(any::<u8>(), 0..100);
    (any::<([u8; 16], u64, u16, bool)>(), "\\PC{1,40}", bytes).prop_map(
        |((id, number, small, flag), text, bytes)| Filling {
            id,
            number,
            small,
            flag,
            text,
            bytes,
        },
    )
}

impl Filling {
    fn u32(&self) -> u32 {
        u32::from(self.small) << 7
    }
    fn ballot(&self) -> Ballot {
        Ballot {
            time: Timestamp(self.number),
            incarnation: Incarnation(self.id),
        }
    }
    fn to(&self) -> Replica {
        Replica {
            disk: DiskId(self.id),
            joined: Epoch(self.number),
        }
    }
    fn claim(&self) -> Claim {
        Claim {
            epoch: Epoch(self.number),
            generation: Generation(self.number),
            ballot: self.ballot(),
            born: self.flag.then_some(Timestamp(self.number)),
        }
    }
    fn refusal(&self) -> Refusal {
        let reasons = [
            Reason::Promised,
            Reason::Horizon,
            Reason::Floor,
            Reason::Bound,
            Reason::Epoch,
            Reason::Generation,
            Reason::ClockAhead,
        ];
        Refusal {
            reason: reasons[usize::from(self.small) % reasons.len()],
            past: self.ballot(),
            floor: self.ballot(),
            bound: Timestamp(self.number),
            epoch: Epoch(self.number),
            generation: Generation(self.number),
            clock_ms: self.number,
        }
    }
    fn key(&self) -> ObjectKey {
        ObjectKey::parse(self.text.clone()).unwrap()
    }
    fn bucket(&self) -> BucketId {
        BucketId(self.id)
    }
    fn row(&self) -> RowKey {
        if self.flag {
            RowKey::object(self.bucket(), self.key())
        } else {
            RowKey::part(self.bucket(), self.key(), UploadId(self.id), self.small)
        }
    }
    fn jobs(&self) -> Vec<JobStatus> {
        vec![JobStatus {
            name: self.text.clone(),
            last_error: self.flag.then(|| (self.text.clone(), self.number)),
            ..JobStatus::default()
        }]
    }
    fn change_mark(&self) -> ChangeMark {
        ChangeMark {
            start: self.id,
            count: self.number,
        }
    }
    fn usage(&self) -> Usage {
        Usage {
            objects: self.number,
            bytes: self.number,
        }
    }
    fn partition(&self) -> PartitionId {
        PartitionId(self.u32())
    }
    fn epoch(&self) -> Epoch {
        Epoch(self.number)
    }
    fn generation(&self) -> Generation {
        Generation(self.number)
    }
    fn state(&self) -> Bytes {
        self.bytes.clone().into()
    }
    fn shard(&self) -> ShardClaim {
        ShardClaim {
            shard: Shard(self.small),
            partition: self.partition(),
            to: self.to(),
            epoch: self.epoch(),
        }
    }
    fn list(&self) -> ListRequest {
        ListRequest {
            bucket: self.bucket(),
            generation: self.generation(),
            shard_count: self.small,
            shards: vec![self.shard()],
            prefix: self.text.clone(),
            after: self.after(),
            delimiter: self.flag.then(|| self.text.clone()),
            limit: self.u32(),
            examine_limit: self.u32(),
            what: if self.flag {
                ListWhat::Objects
            } else {
                ListWhat::Uploads
            },
        }
    }
    fn leaf_set(&self) -> LeafSet {
        LeafSet {
            to: self.to(),
            partition: self.partition(),
            epoch: self.epoch(),
            leaves: self.u32(),
        }
    }
    fn owner(&self) -> BodyOwner {
        if self.flag {
            BodyOwner::Upload(UploadId(self.id))
        } else {
            BodyOwner::Operation(OperationId {
                id: self.id,
                born: Timestamp(self.number),
            })
        }
    }
    fn digest(&self) -> [u8; 32] {
        std::array::from_fn(|at| self.id[at % 16])
    }
    fn layout(&self) -> Layout {
        let members = vec![Member {
            disk: self.small,
            joined: self.epoch(),
        }];
        let members = if self.flag {
            Members::Stable(members)
        } else {
            Members::Joint {
                old: members.clone(),
                new: members,
            }
        };
        Layout {
            cluster: ClusterId(self.id),
            era: Era(self.u32()),
            version: self.number,
            replicas: 3,
            level: Level::FIRST,
            control_epoch: self.epoch(),
            control: vec![self.small],
            control_before: Vec::new(),
            classes: Vec::new(),
            pools: Vec::new(),
            revoked: [].into(),
            deletions_held_since_ms: None,
            is_balancing_paused: false,
            nodes: vec![NodeEntry::new(
                NodeId(self.id),
                self.text.clone(),
                self.text.clone(),
                self.text.clone(),
            )],
            disks: vec![DiskEntry::new(DiskId(self.id), self.small, self.number)],
            rows: vec![Row {
                epoch: self.epoch(),
                members,
            }],
        }
    }
    fn control_refusal(&self) -> control::Refusal {
        control::Refusal {
            past: self.ballot(),
            newer: self.flag.then(|| Box::new(self.layout())),
            is_ahead: self.flag,
        }
    }

    fn scrub_pass(&self) -> ScrubPass {
        let counts = ScrubCounts {
            records: self.number,
            bytes: self.number,
            rotten_rows: u64::from(self.small),
            rotten_chunks: self.number,
            rotten_facts: self.number,
            bad_places: self.number,
            mended: self.number,
        };
        ScrubPass {
            number: self.number,
            is_ordered: self.flag,
            is_mending: self.flag,
            started_ms: self.number,
            ended_ms: self.number,
            bytes_expected: self.number,
            counts,
            trouble: self.flag.then(|| self.text.clone()),
        }
    }
    fn role(&self) -> Role {
        if self.flag { Role::Node } else { Role::Gateway }
    }
    fn after(&self) -> After {
        let text = self.text.clone();
        match self.small % 4 {
            0 => After::Start,
            1 => After::Key(text),
            2 => After::At(text),
            _ => After::Prefix(text),
        }
    }
    fn entries(&self) -> Vec<ListEntry> {
        let checksum = (ChecksumKind::Crc64Nvme, self.flag);
        vec![
            ListEntry::Row {
                key: self.key(),
                accepted: self.ballot(),
                object: Some(ObjectSummary {
                    modified_ms: self.number,
                    size: self.number,
                    etag: self.text.clone(),
                    checksums: vec![checksum],
                    storage_class: self.flag.then(|| self.text.clone()),
                }),
                uploads: vec![UploadSummary {
                    id: UploadId(self.id),
                    initiated_ms: self.number,
                    initiator: self.text.clone(),
                    checksum: Some(checksum),
                    storage_class: self.flag.then(|| self.text.clone()),
                }],
            },
            ListEntry::Prefix {
                prefix: self.text.clone(),
                witness: self.key(),
                accepted: self.ballot(),
            },
            ListEntry::Version {
                key: self.key(),
                accepted: self.ballot(),
                versions: Box::new(VersionsSummary {
                    versions: Versions {
                        newest: Some(Version {
                            id: self.ballot(),
                            is_null: self.flag,
                            made_ms: self.number,
                        }),
                        null: Some(self.ballot()),
                        removed: None,
                    },
                    ..VersionsSummary::default()
                }),
                object: None,
                owner: None,
            },
        ]
    }
}

fn plain() -> Filling {
    Filling {
        id: [1; 16],
        number: 2,
        small: 3,
        flag: true,
        text: "t".to_owned(),
        bytes: vec![4],
    }
}

/// A number here is never changed and never given to another kind; new kinds are added.
const KINDS: [(u16, &str); 78] = [
    (1, "Prepare"),
    (2, "Accept"),
    (3, "Read"),
    (4, "ReadParts"),
    (5, "List"),
    (6, "Raise"),
    (10, "StoreChunk"),
    (11, "FetchChunk"),
    (12, "DeleteChunks"),
    (13, "NoteChunks"),
    (14, "StoreChunk"),
    (15, "FetchChunk"),
    (16, "VerifyChunk"),
    (17, "FindPieces"),
    (140, "LinkChunk"),
    (150, "HoldBodies"),
    (151, "HeldBodies"),
    (20, "Ping"),
    (21, "GetLayout"),
    (22, "NodeStatus"),
    (23, "Join"),
    (24, "ControlPrepare"),
    (25, "ControlAccept"),
    (26, "OfferLayout"),
    (27, "ChangeLayout"),
    (28, "ClaimDisks"),
    (29, "SeenHorizons"),
    (30, "Digests"),
    (31, "ScanRows"),
    (32, "ScanChunks"),
    (37, "Locate"),
    (33, "SyncStatus"),
    (35, "FetchRows"),
    (36, "SyncFacts"),
    (40, "StartScrub"),
    (41, "ScrubStatus"),
    (43, "CheckDisk"),
    (45, "SurveyTombstones"),
    (46, "RaiseFloor"),
    (47, "DropRows"),
    (48, "PrepareBound"),
    (49, "GarbageStatus"),
    (50, "NodeHealth"),
    (51, "ClusterHealth"),
    (52, "StartRepair"),
    (53, "RepairStatus"),
    (54, "SurveyRecovery"),
    (55, "TakeRecovery"),
    (56, "NoteRecovery"),
    (160, "SurveyCopy"),
    (161, "SurveyPreparation"),
    (57, "FetchAuthority"),
    (162, "HasAuthority"),
    (90, "FetchKeys"),
    (91, "StoreKeys"),
    (58, "ControlStanding"),
    (59, "Usage"),
    (18, "PartitionSizes"),
    (42, "Pin"),
    (19, "Backlog"),
    (60, "Releases"),
    (61, "CompareList"),
    (62, "ChangeCounts"),
    (63, "Withdraw"),
    (64, "NoteDeadRows"),
    (70, "ListJobs"),
    (71, "ReportJobs"),
    (72, "ListProcesses"),
    (73, "ReportProcess"),
    (74, "ListHardware"),
    (120, "ReportTraffic"),
    (121, "ReadTraffic"),
    (170, "ReportTrace"),
    (171, "ReadTrace"),
    (172, "AskAudit"),
    (173, "AnswerAudit"),
    (130, "SurveyFeeds"),
    (131, "ListOutboxes"),
];

#[test]
fn kinds_keep_their_numbers_for_ever() {
    let requests = plain().requests();
    let kinds: Vec<_> = requests.iter().map(|r| (r.kind(), r.name())).collect();
    assert_eq!(kinds, KINDS);
    let mut answered: Vec<_> = plain().responses().iter().map(Response::kind).collect();
    answered.dedup();
    assert_eq!(answered, KINDS.map(|(kind, _)| kind));
    for kind in 0..=u16::MAX {
        let is_known = KINDS.iter().any(|(known, _)| *known == kind);
        let is_unknown = |error: NodeError| error.code == NodeErrorCode::UnknownRequest;
        assert_ne!(Request::decode(kind, &[]).is_err_and(is_unknown), is_known);
        assert_ne!(Response::decode(kind, &[]).is_err_and(is_unknown), is_known);
    }
}

#[test]
fn a_key_is_folded_behind_the_prefix_asked_for() {
    assert_eq!(common_prefix("a/b/c", "", Some("/")), Some("a/"));
    assert_eq!(common_prefix("a/b/c", "a/", Some("/")), Some("a/b/"));
    assert_eq!(common_prefix("a/b", "a/", Some("/")), None);
    assert_eq!(common_prefix("aXYb", "", Some("XY")), Some("aXY"));
    assert_eq!(common_prefix("b/c", "a", Some("/")), None);
    assert_eq!(common_prefix("a/b", "", None), None);
}

#[test]
fn error_codes_keep_their_numbers_for_ever() {
    use NodeErrorCode::*;
    let codes = [
        Corrupt,
        Io,
        Full,
        WritesClosed,
        NotMember,
        UnknownRequest,
        Malformed,
        Unauthorised,
        WrongCluster,
        Unavailable,
        DigestMismatch,
    ];
    for (number, code) in (0_u8..).zip(codes) {
        assert_eq!(encode(&NodeError::new(code, "x")), [number, 1, b'x']);
    }
}

proptest! {
    #[test]
    fn every_kind_reads_back_and_nothing_shorter_does(filling in filling()) {
        for request in filling.requests() {
            let body = request.encode();
            prop_assert_eq!(Request::decode(request.kind(), &body), Ok(request.clone()));
            if let Some((_, shorter)) = body.split_last() {
                let decoded = Request::decode(request.kind(), shorter);
                prop_assert!(decoded.is_err() || body.is_empty(), "{}", request.name());
            }
        }
        for entry in filling.entries() {
            prop_assert!(encode(&entry).len() <= entry.bytes_at_most(), "{entry:?}");
        }
        for response in filling.responses() {
            let body = response.encode();
            prop_assert_eq!(Response::decode(response.kind(), &body), Ok(response.clone()));
            if let Some((_, shorter)) = body.split_last() {
                prop_assert!(Response::decode(response.kind(), shorter).is_err());
            }
        }
    }

    #[test]
    fn no_bytes_make_a_decoder_panic(body in proptest::collection::vec(any::<u8>(), 0..300)) {
        for (kind, _) in KINDS {
            if let Ok(request) = Request::decode(kind, &body) {
                let again = Request::decode(kind, &request.encode());
                prop_assert_eq!(again, Ok(request));
            }
            if let Ok(response) = Response::decode(kind, &body) {
                let again = Response::decode(kind, &response.encode());
                prop_assert_eq!(again, Ok(response));
            }
        }
        let _ = decode::<NodeError>(&body);
        let _ = decode::<crate::hello::Hello>(&body);
        let _ = decode::<crate::hello::Welcome>(&body);
    }
}

/// An input is the kind of a message, followed by its body.
#[test]
fn fuzz_messages() {
    let example = |kind: u16, body: Vec<u8>| [kind.to_le_bytes().to_vec(), body].concat();
    let requests: Vec<_> = plain()
        .requests()
        .iter()
        .map(|it| example(it.kind(), it.encode()))
        .collect();
    ringfort_fuzz::fuzz("requests between processes", &requests, |input| {
        let (kind, body) = input.split_first_chunk().ok_or(None)?;
        let read = Request::decode(u16::from_le_bytes(*kind), body).map_err(Some);
        read.map(|it| assert_eq!(Request::decode(it.kind(), &it.encode()), Ok(it)))
    });
    let responses: Vec<_> = plain()
        .responses()
        .iter()
        .map(|it| example(it.kind(), it.encode()))
        .collect();
    ringfort_fuzz::fuzz("responses between processes", &responses, |input| {
        let (kind, body) = input.split_first_chunk().ok_or(None)?;
        let read = Response::decode(u16::from_le_bytes(*kind), body).map_err(Some);
        read.map(|it| assert_eq!(Response::decode(it.kind(), &it.encode()), Ok(it)))
    });
}
