//! The requests that one process may make of another, and the answers.
//!
//! A message is a kind (a number that is never reused), a postcard body and a payload of plain bytes (an inline
//! body, a chunk), which is never copied into the body. Every kind has one line in `requests!`.

mod audit;
mod backlog;
mod backup_pin;
mod chunk;
mod chunk_link;
mod compare_list;
mod control;
mod download;
mod feed;
mod garbage;
mod health;
mod jobs;
mod keyring;
mod list;
mod process;
mod recovery;
mod register;
mod release;
mod repair;
mod rights;
mod scrub;
mod space;
mod summary;
mod sync;
mod trace;
mod traffic;
mod usage;
mod versions;

pub use audit::*;
pub use backlog::*;
pub use backup_pin::*;
pub use chunk::*;
pub use chunk_link::*;
pub use compare_list::*;
pub use control::*;
pub use download::*;
pub use feed::*;
pub use garbage::*;
pub use health::*;
pub use jobs::*;
pub use keyring::*;
pub use list::*;
pub use process::*;
pub use recovery::*;
pub use register::*;
pub use release::*;
pub use repair::*;
pub use scrub::*;
pub use space::*;
pub use summary::{ObjectSummary, UploadSummary};
pub use sync::*;
pub use trace::*;
pub use traffic::*;
pub use usage::*;
pub use versions::{AmendedSummary, VersionsSummary};

use crate::error::{NodeError, NodeErrorCode};
use ringfort_ring::id::DiskId;
use serde::{Deserialize, Serialize};

macro_rules! requests {
    ($($(#[$doc:meta])* $kind:literal $name:ident($request:ty) -> $reply:ty;)*) => {
        /// A request, without its payload.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Request {
            $($(#[$doc])* $name($request),)*
        }

        /// An answer, without its payload.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "a response is moved once and never stored")]
        pub enum Response {
            $($(#[$doc])* $name($reply),)*
        }

        impl Request {
            /// The kind's number.
            pub fn kind(&self) -> u16 {
                match self {
                    $(Self::$name(_) => $kind,)*
                }
            }

            /// The kind's name, for logs and metrics. These count sealed and other chunks together.
            pub fn name(&self) -> &'static str {
                match self {
                    _ if matches!(self, Self::StoreSealedChunk(_)) => "StoreChunk",
                    _ if matches!(self, Self::FetchSealedChunk(_)) => "FetchChunk",
                    $(Self::$name(_) => stringify!($name),)*
                }
            }

            /// The postcard body.
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$name(body) => encode(body),)*
                }
            }

            /// Reads a body of a kind.
            ///
            /// # Errors
            /// `UnknownRequest` if this release does not know the kind, `Malformed` if the body cannot be decoded.
            pub fn decode(kind: u16, body: &[u8]) -> Result<Self, NodeError> {
                match kind {
                    $($kind => decode(body).map(Self::$name),)*
                    _ => Err(NodeError::new(NodeErrorCode::UnknownRequest, format!("request kind {kind}"))),
                }
            }
        }

        impl Response {
            /// The number of the request's kind.
            pub fn kind(&self) -> u16 {
                match self {
                    $(Self::$name(_) => $kind,)*
                }
            }

            /// The postcard body.
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$name(body) => encode(body),)*
                }
            }

            /// Reads a body of a kind.
            ///
            /// # Errors
            /// As [`Request::decode`].
            pub fn decode(kind: u16, body: &[u8]) -> Result<Self, NodeError> {
                match kind {
                    $($kind => decode(body).map(Self::$name),)*
                    _ => Err(NodeError::new(NodeErrorCode::UnknownRequest, format!("answer kind {kind}"))),
                }
            }
        }

        #[test]
        fn the_bytes_are_pinned() {
            let mut pins = ringfort_pins::Pins::default();
            $(
                pins.add_type::<$request>(concat!("request ", $kind));
                pins.add_type::<$reply>(concat!("answer ", $kind));
            )*
            pins.check("wire-messages");
        }

        $(
            impl Call for $request {
                type Reply = $reply;
                fn into_request(self) -> Request {
                    Request::$name(self)
                }
                fn reply(response: Response) -> Option<$reply> {
                    match response {
                        Response::$name(reply) => Some(reply),
                        _ => None,
                    }
                }
            }
        )*
    };
}

/// A request that knows the type of its answer.
pub trait Call: Send + 'static {
    /// The answer.
    type Reply: Send + 'static;
    /// Wraps it in a [`Request`].
    fn into_request(self) -> Request;
    /// The answer, if it is of this kind.
    fn reply(response: Response) -> Option<Self::Reply>;
}

impl Request {
    /// The disk that a frequent kind of request waits for; the first, if there are several.
    pub fn disk(&self) -> Option<DiskId> {
        let to = match self {
            Self::Prepare(it) => it.to,
            Self::Accept(it) => it.to,
            Self::Withdraw(it) => it.to,
            Self::Read(it) => it.to,
            Self::ReadParts(it) => it.to,
            Self::List(it) => it.shards.first()?.to,
            Self::CompareList(it) => it.list.shards.first()?.to,
            Self::StoreChunk(it) => it.to,
            Self::StoreSealedChunk(it) => it.0.to,
            Self::FetchChunk(it) => it.to,
            Self::FetchSealedChunk(it) => it.range.to,
            Self::VerifyChunk(it) => it.to,
            Self::FindPieces(it) => it.to,
            Self::LinkChunk(it) => it.to,
            Self::ScanRows(it) => it.wanted.first()?.to,
            Self::ScanChunks(it) => it.wanted.first()?.to,
            Self::FetchRows(it) => it.rows.first()?.0,
            _ => return None,
        };
        Some(to.disk)
    }
}

requests! {
    /// Promise a ballot.
    1 Prepare(PrepareRequest) -> PrepareReply;
    /// Accept a value. Payload: the inline body.
    2 Accept(AcceptRequest) -> AcceptReply;
    /// Read a row. Payload of the answer: the inline body, if wanted.
    3 Read(ReadRequest) -> ReadReply;
    /// Read the rows of an upload's parts.
    4 ReadParts(ReadPartsRequest) -> ReadPartsReply;
    /// List rows of a bucket's shards.
    5 List(ListRequest) -> ListReply;
    /// Hold a bucket's generation, and answer once nothing older is in progress.
    6 Raise(RaiseRequest) -> RaiseReply;
    /// Store a chunk. Payload: its bytes.
    10 StoreChunk(StoreChunkRequest) -> StoreChunkReply;
    /// Fetch a range of a chunk. Payload of the answer: the bytes.
    11 FetchChunk(FetchChunkRequest) -> FetchChunkReply;
    /// Delete chunks.
    12 DeleteChunks(DeleteChunksRequest) -> DeleteChunksReply;
    /// Note chunks that may have been missed.
    13 NoteChunks(NoteChunksRequest) -> NoteChunksReply;
    /// Store a sealed chunk. Its payload bypasses TLS.
    14 StoreSealedChunk(StoreSealedChunkRequest) -> StoreChunkReply;
    /// Fetch a range of a sealed chunk. The answer's payload is unverified, and bypasses TLS.
    15 FetchSealedChunk(FetchSealedChunkRequest) -> FetchSealedChunkReply;
    /// Check a copy of a chunk, and replace it if it is damaged.
    16 VerifyChunk(VerifyChunkRequest) -> VerifyChunkReply;
    /// List the fragments and whole copies of a chunk.
    17 FindPieces(FindPiecesRequest) -> FindPiecesReply;
    /// Store a chunk as a link to an equal one.
    140 LinkChunk(LinkChunkRequest) -> LinkChunkReply;
    /// How large are the partitions on a node's disks?
    18 PartitionSizes(PartitionSizesRequest) -> PartitionSizesReply;
    /// What has a node left to repair?
    19 Backlog(BacklogRequest) -> BacklogReply;
    /// Take, show or end the pins of a node's disks.
    42 Pin(PinRequest) -> PinReply;
    /// The digests of what replicas hold.
    30 Digests(DigestsRequest) -> DigestsReply;
    /// List the rows of differing leaves.
    31 ScanRows(ScanRowsRequest) -> ScanRowsReply;
    /// List the chunks of differing leaves.
    32 ScanChunks(ScanChunksRequest) -> ScanChunksReply;
    /// How far new members have synced.
    33 SyncStatus(SyncStatusRequest) -> SyncStatusReply;
    /// Fetch whole rows. Payload of the answer: their inline bodies.
    35 FetchRows(FetchRowsRequest) -> FetchRowsReply;
    /// What a new member must adopt.
    36 SyncFacts(SyncFactsRequest) -> SyncFactsReply;
    /// Where in a disk's log are these records?
    37 Locate(LocateRequest) -> LocateReply;
    /// Start a scrub, which reads back everything on a node's disks.
    40 StartScrub(StartScrubRequest) -> StartScrubReply;
    /// The progress and findings of a scrub.
    41 ScrubStatus(ScrubStatusRequest) -> ScrubStatusReply;
    /// May this disk come back in?
    43 CheckDisk(CheckDiskRequest) -> CheckDiskReply;
    /// Which tombstones does a replica hold?
    45 SurveyTombstones(SurveyTombstonesRequest) -> SurveyTombstonesReply;
    /// Raise a partition's floor.
    46 RaiseFloor(RaiseFloorRequest) -> RaiseFloorReply;
    /// Drop tombstones.
    47 DropRows(DropRowsRequest) -> DropRowsReply;
    /// Adopt a birth bound, then promise a ballot.
    48 PrepareBound(PrepareBoundRequest) -> PrepareReply;
    /// What a node has collected.
    49 GarbageStatus(GarbageStatusRequest) -> GarbageStatusReply;
    /// A node's disk and clock measurements, and its last comparison.
    50 NodeHealth(NodeHealthRequest) -> NodeHealthReply;
    /// What a node's conductor sees of the cluster.
    51 ClusterHealth(ClusterHealthRequest) -> ClusterHealthReply;
    /// Compare everything with the other replicas now.
    52 StartRepair(StartRepairRequest) -> StartRepairReply;
    /// The progress and findings of that comparison.
    53 RepairStatus(RepairStatusRequest) -> RepairStatusReply;
    /// What is known before a recovery.
    54 SurveyRecovery(SurveyRecoveryRequest) -> SurveyRecoveryReply;
    /// Take a recovery.
    55 TakeRecovery(TakeRecoveryRequest) -> TakeRecoveryReply;
    /// Store the report of a recovery.
    56 NoteRecovery(NoteRecoveryRequest) -> NoteRecoveryReply;
    /// What a restored disk held.
    160 SurveyCopy(SurveyCopyRequest) -> SurveyCopyReply;
    /// How a restored disk was prepared.
    161 SurveyPreparation(SurveyPreparationRequest) -> Preparation;
    /// Hand over the certificate authority.
    57 FetchAuthority(FetchAuthorityRequest) -> FetchAuthorityReply;
    /// Does this node have the certificate authority? Release 0.6.0 refuses this as unknown.
    162 HasAuthority(HasAuthorityRequest) -> bool;
    /// Hand over the built-in encryption keys.
    90 FetchKeys(FetchKeysRequest) -> FetchKeysReply;
    /// Add built-in encryption keys.
    91 StoreKeys(StoreKeysRequest) -> StoreKeysReply;
    /// A node's state in the control register.
    58 ControlStanding(ControlStandingRequest) -> ControlStandingReply;
    /// How much do buckets hold?
    59 Usage(UsageRequest) -> UsageReply;
    /// The releases of a node and of its callers.
    60 Releases(ReleasesRequest) -> ReleasesReply;
    /// Compare a listing with the rows held here.
    61 CompareList(CompareListRequest) -> CompareListReply;
    /// How often a disk's partitions have changed.
    62 ChangeCounts(ChangeCountsRequest) -> ChangeCountsReply;
    /// A round has ended without an Accept.
    63 Withdraw(WithdrawRequest) -> WithdrawReply;
    /// Omit these rows from later listings.
    64 NoteDeadRows(NoteDeadRowsRequest) -> NoteDeadRowsReply;
    /// The background jobs that a node knows of.
    70 ListJobs(ListJobsRequest) -> ListJobsReply;
    /// Remember a gateway's background jobs.
    71 ReportJobs(ReportJobsRequest) -> ReportJobsReply;
    /// The health of the processes that a node knows of.
    72 ListProcesses(ListProcessesRequest) -> ListProcessesReply;
    /// Remember a gateway's background jobs and its health.
    73 ReportProcess(ReportProcessRequest) -> ReportJobsReply;
    /// The machine and the devices of a node's disks. Release 0.6.0 refuses this as unknown.
    74 ListHardware(ListHardwareRequest) -> ListHardwareReply;
    /// Add a gateway's recent traffic to the node's history.
    120 ReportTraffic(ReportTrafficRequest) -> ReportTrafficReply;
    /// That history.
    121 ReadTraffic(ReadTrafficRequest) -> TrafficHistory;
    /// Take traced requests, and say what readers are watching.
    170 ReportTrace(ReportTraceRequest) -> Vec<TraceQuery>;
    /// Read traced requests.
    171 ReadTrace(TraceQuery) -> TracePage;
    /// Post a question about the audit log, and take its answers. Release 0.6.0 refuses this and the next as unknown.
    172 AskAudit(AuditQuestion) -> Vec<AuditAnswer>;
    /// Take a process's answer, and say which questions are open.
    173 AnswerAudit(Option<AuditAnswer>) -> Vec<AuditQuestion>;
    /// Is there work in any change feed?
    130 SurveyFeeds(SurveyFeedsRequest) -> SurveyFeedsReply;
    /// List the keys of a bucket that have unpublished events.
    131 ListOutboxes(ListOutboxesRequest) -> ListOutboxesReply;
    /// Keep the chunks of bodies that are being downloaded.
    150 HoldBodies(HoldBodiesRequest) -> HoldBodiesReply;
    /// Which of these bodies are being downloaded?
    151 HeldBodies(HeldBodiesRequest) -> HeldBodiesReply;
    /// Are you there, and what time is it?
    20 Ping(PingRequest) -> PingReply;
    /// The layout that a process knows.
    21 GetLayout(GetLayoutRequest) -> GetLayoutReply;
    /// A node's status.
    22 NodeStatus(NodeStatusRequest) -> NodeStatusReply;
    /// Become a member of the cluster, by a one-time token.
    23 Join(JoinRequest) -> JoinReply;
    /// Promise a ballot of the control register.
    24 ControlPrepare(ControlPrepareRequest) -> ControlPrepareReply;
    /// Accept a layout in the control register.
    25 ControlAccept(ControlAcceptRequest) -> ControlAcceptReply;
    /// Adopt a chosen layout.
    26 OfferLayout(OfferLayoutRequest) -> OfferLayoutReply;
    /// Change the layout.
    27 ChangeLayout(ChangeLayoutRequest) -> ChangeLayoutReply;
    /// May these disks vote, or are they old copies?
    28 ClaimDisks(ClaimDisksRequest) -> ClaimDisksReply;
    /// The highest promise horizons seen for these disks.
    29 SeenHorizons(SeenHorizonsRequest) -> SeenHorizonsReply;
}

/// Whether a request of this kind may come from a process that does not know the newest era yet. A process that missed a recovery
/// must be able to learn of it.
pub const fn may_ask_in_any_era(kind: u16) -> bool {
    // Ping, GetLayout, NodeStatus.
    matches!(kind, 20..=22)
}

/// Whether an answer of this kind counts if it comes from a process in an older era. Only its reports about itself count, and its
/// replies to what it has to learn: a node that was given up has no vote.
pub const fn may_answer_in_any_era(kind: u16) -> bool {
    // OfferLayout, SurveyRecovery, TakeRecovery, NoteRecovery, ControlStanding.
    may_ask_in_any_era(kind) || matches!(kind, 26 | 54..=56 | 58)
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Room for most messages: growing from nothing takes seven allocations.
    let mut bytes = Vec::with_capacity(512);
    postcard::to_extend(value, &mut bytes)
        .expect("serialising plain data to a vector does not fail");
    bytes
}

pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, NodeError> {
    postcard::from_bytes(bytes).map_err(|error| NodeError::malformed(format!("{error:?}")))
}

#[cfg(test)]
mod tests;
