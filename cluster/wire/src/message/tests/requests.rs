//! A sample of every kind of request.

use super::*;

impl Filling {
    #[allow(clippy::too_many_lines, reason = "one entry a kind")]
    pub(super) fn requests(&self) -> Vec<Request> {
        let store = StoreChunkRequest {
            to: self.to(),
            partition: self.partition(),
            epoch: self.epoch(),
            chunk: ChunkRef {
                id: ChunkId(self.id),
                len: self.u32(),
                digest: self.digest(),
            },
            owner: ChunkOwner {
                bucket: self.bucket(),
                partition: self.partition(),
                key: self.key(),
                owner: self.owner(),
            },
        };
        let fetch = FetchChunkRequest {
            to: self.to(),
            partition: self.partition(),
            epoch: self.epoch(),
            id: ChunkId(self.id),
            from: self.u32(),
            len: self.u32(),
        };
        vec![
            Request::Prepare(PrepareRequest {
                to: self.to(),
                partition: self.partition(),
                key: self.row(),
                claim: self.claim(),
            }),
            Request::Accept(AcceptRequest {
                to: self.to(),
                partition: self.partition(),
                key: self.row(),
                claim: self.claim(),
                state: self.state(),
            }),
            Request::Read(ReadRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                generation: self.generation(),
                key: self.row(),
                wants_body: self.flag,
            }),
            Request::ReadParts(ReadPartsRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                generation: self.generation(),
                after: self.row(),
                limit: self.u32(),
            }),
            Request::List(self.list()),
            Request::Raise(RaiseRequest {
                bucket: self.bucket(),
                generation: self.generation(),
                shards: vec![self.shard(), self.shard()],
            }),
            Request::StoreChunk(store.clone()),
            Request::FetchChunk(fetch.clone()),
            Request::DeleteChunks(DeleteChunksRequest {
                grace_ms: self.u32(),
                chunks: vec![(self.to(), self.partition(), ChunkId(self.id))],
            }),
            Request::NoteChunks(NoteChunksRequest {
                chunks: vec![(
                    self.to(),
                    ChunkRef {
                        id: ChunkId(self.id),
                        len: self.u32(),
                        digest: self.digest(),
                    },
                    ChunkOwner {
                        bucket: self.bucket(),
                        partition: self.partition(),
                        key: self.key(),
                        owner: self.owner(),
                    },
                )],
            }),
            Request::StoreSealedChunk(StoreSealedChunkRequest::from(store.clone())),
            Request::FetchSealedChunk(fetch.into()),
            Request::VerifyChunk(VerifyChunkRequest {
                to: self.to(),
                id: ChunkId(self.id),
            }),
            Request::FindPieces(FindPiecesRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: Epoch(self.number),
                chunk: ChunkId(self.id),
            }),
            Request::LinkChunk(LinkChunkRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                source: store.chunk,
                id: ChunkId(self.id),
                owner: store.owner,
            }),
            Request::HoldBodies(HoldBodiesRequest {
                hold_ms: self.u32(),
                bodies: vec![self.owner()],
            }),
            Request::HeldBodies(HeldBodiesRequest {
                bodies: vec![self.owner()],
            }),
            Request::Ping(PingRequest {}),
            Request::GetLayout(GetLayoutRequest {
                have_version: self.number,
            }),
            Request::NodeStatus(NodeStatusRequest {}),
            Request::Join(JoinRequest {
                secret: self.digest(),
                role: self.role(),
                id: NodeId(self.id),
                name: self.text.clone(),
                address: self.text.clone(),
                zone: self.text.clone(),
                disks: vec![(DiskId(self.id), self.number)],
                csr: self.bytes.clone(),
            }),
            Request::ControlPrepare(ControlPrepareRequest {
                ballot: self.ballot(),
                known: (Era(self.u32()), self.number),
            }),
            Request::ControlAccept(ControlAcceptRequest {
                ballot: self.ballot(),
                layout: self.layout(),
            }),
            Request::OfferLayout(OfferLayoutRequest {
                layout: self.layout(),
            }),
            Request::ChangeLayout(ChangeLayoutRequest {
                change: self.state(),
            }),
            Request::ClaimDisks(ClaimDisksRequest {
                node: NodeId(self.id),
                claims: vec![DiskClaim {
                    disk: DiskId(self.id),
                    boot: BootId(self.id),
                    known: vec![BootId(self.id)],
                    horizon: Timestamp(self.number),
                    given_up: self.flag.then(|| self.epoch()),
                }],
            }),
            Request::SeenHorizons(SeenHorizonsRequest {
                disks: vec![DiskId(self.id)],
            }),
            Request::Digests(DigestsRequest {
                replicas: vec![(self.to(), self.partition(), self.epoch())],
            }),
            Request::ScanRows(ScanRowsRequest {
                wanted: vec![self.leaf_set()],
                after: self.flag.then(|| self.row()),
                limit: self.small,
            }),
            Request::ScanChunks(ScanChunksRequest {
                wanted: vec![self.leaf_set()],
                after: self.flag.then_some(ChunkId(self.id)),
                limit: self.small,
            }),
            Request::Locate(LocateRequest {
                disk: DiskId(self.id),
                records: vec![
                    RecordName::Row(self.row()),
                    RecordName::Chunk(ChunkId(self.id)),
                ],
            }),
            Request::SyncStatus(SyncStatusRequest {}),
            Request::FetchRows(FetchRowsRequest {
                rows: vec![(self.to(), self.partition(), self.epoch(), self.row())],
            }),
            Request::SyncFacts(SyncFactsRequest {
                replicas: vec![(self.to(), self.partition(), self.epoch())],
                after: self.flag.then(|| self.bucket()),
            }),
            Request::StartScrub(StartScrubRequest {
                bytes_per_s: self.number,
                is_mending: self.flag,
            }),
            Request::ScrubStatus(ScrubStatusRequest {}),
            Request::CheckDisk(CheckDiskRequest {
                disk: DiskId(self.id),
            }),
            Request::SurveyTombstones(SurveyTombstonesRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                rows: vec![(self.row(), self.ballot())],
            }),
            Request::RaiseFloor(RaiseFloorRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                floor: self.ballot(),
            }),
            Request::DropRows(DropRowsRequest {
                to: self.to(),
                partition: self.partition(),
                epoch: self.epoch(),
                rows: vec![(self.row(), self.ballot())],
            }),
            Request::PrepareBound(PrepareBoundRequest {
                prepare: PrepareRequest {
                    to: self.to(),
                    partition: self.partition(),
                    key: self.row(),
                    claim: self.claim(),
                },
                bound: self.ballot().time,
            }),
            Request::GarbageStatus(GarbageStatusRequest {}),
            Request::NodeHealth(NodeHealthRequest {}),
            Request::ClusterHealth(ClusterHealthRequest {}),
            Request::StartRepair(StartRepairRequest {}),
            Request::RepairStatus(RepairStatusRequest {}),
            Request::SurveyRecovery(SurveyRecoveryRequest {
                known: (Era(self.u32()), self.number),
            }),
            Request::TakeRecovery(TakeRecoveryRequest {
                layout: self.layout(),
                base: (Era(self.u32()), self.number),
                abandons: self.flag,
            }),
            Request::NoteRecovery(NoteRecoveryRequest {
                account: RecoveryAccount {
                    era: self.u32(),
                    version: self.number,
                    at_ms: self.number,
                    what: self.text.clone(),
                },
            }),
            Request::SurveyCopy(SurveyCopyRequest::default()),
            Request::SurveyPreparation(SurveyPreparationRequest::default()),
            Request::FetchAuthority(FetchAuthorityRequest {}),
            Request::HasAuthority(HasAuthorityRequest {}),
            Request::FetchKeys(FetchKeysRequest {
                unless: self.flag.then_some([7; 32]),
            }),
            Request::StoreKeys(StoreKeysRequest {
                entries: vec![KeyringEntry {
                    name: self.text.clone(),
                    generation: 1,
                    material: [7; 32],
                }],
            }),
            Request::ControlStanding(ControlStandingRequest {}),
            Request::Usage(UsageRequest {
                buckets: vec![self.bucket()],
            }),
            Request::PartitionSizes(PartitionSizesRequest {}),
            Request::Pin(PinRequest::Take {
                at_ms: self.number,
                for_ms: self.number,
            }),
            Request::Backlog(BacklogRequest {}),
            Request::Releases(ReleasesRequest {}),
            Request::CompareList(CompareListRequest {
                list: self.list(),
                up_to: self.flag.then(|| self.bytes.clone()),
                shown: vec![Shown::default().digest()],
            }),
            Request::ChangeCounts(ChangeCountsRequest {
                disk: DiskId(self.id),
            }),
            Request::Withdraw(WithdrawRequest {
                to: self.to(),
                key: self.row(),
                ballot: self.claim().ballot,
            }),
            Request::NoteDeadRows(NoteDeadRowsRequest {
                disk: DiskId(self.id),
                bucket: self.bucket(),
                what: ListWhat::Objects,
                rows: vec![(self.key(), self.ballot())],
            }),
            Request::ListJobs(ListJobsRequest {}),
            Request::ReportJobs(ReportJobsRequest {
                name: self.text.clone(),
                jobs: self.jobs(),
            }),
            Request::ListProcesses(ListProcessesRequest {}),
            Request::ReportProcess(ReportProcessRequest {
                jobs: ReportJobsRequest {
                    name: self.text.clone(),
                    jobs: self.jobs(),
                },
                report: ProcessReport::default(),
            }),
            Request::ListHardware(ListHardwareRequest {}),
            Request::ReportTraffic(ReportTrafficRequest {
                interval: self.number,
                counts: Box::default(),
            }),
            Request::ReadTraffic(ReadTrafficRequest {}),
            Request::ReportTrace(ReportTraceRequest {
                gateway: self.text.clone(),
                kept: vec![(Severity::Slow, TracedRequest::default())],
                pages: vec![Default::default()],
            }),
            Request::ReadTrace(TraceQuery::default()),
            Request::AskAudit(AuditQuestion::default()),
            Request::AnswerAudit(Some(AuditAnswer::default())),
            Request::SurveyFeeds(SurveyFeedsRequest {
                layout_version: self.number,
                marks: vec![(DiskId(self.id), self.change_mark())],
            }),
            Request::ListOutboxes(ListOutboxesRequest {
                disk: DiskId(self.id),
                bucket: self.bucket(),
                after: self.flag.then(|| self.key()),
                before_ms: self.number,
            }),
        ]
    }
}
