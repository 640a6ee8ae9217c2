//! A sample of every kind of answer.

use super::*;

impl Filling {
    #[allow(clippy::too_many_lines, reason = "one entry a kind and outcome")]
    pub(super) fn responses(&self) -> Vec<Response> {
        let refusal = self.refusal();
        vec![
            Response::Prepare(PrepareReply::Promised {
                accepted: self.ballot(),
                state: self.flag.then(|| self.state()),
                floor: self.ballot(),
                is_full: self.flag,
            }),
            Response::Prepare(PrepareReply::Refused(refusal)),
            Response::Accept(AcceptReply::Accepted),
            Response::Accept(AcceptReply::Refused(refusal)),
            Response::Read(ReadReply::Row {
                accepted: self.ballot(),
                state: self.flag.then(|| self.state()),
            }),
            Response::Read(ReadReply::Refused(refusal)),
            Response::ReadParts(ReadPartsReply::Parts {
                rows: vec![(self.small, self.ballot(), self.state())],
                is_complete: self.flag,
            }),
            Response::ReadParts(ReadPartsReply::Refused(refusal)),
            Response::List(ListReply::Page {
                entries: self.entries(),
                examined_to: self.flag.then(|| self.after()),
            }),
            Response::List(ListReply::Refused {
                shard: Shard(self.small),
                refusal,
            }),
            Response::Raise(RaiseReply {
                refusals: vec![None, Some(refusal)],
            }),
            Response::StoreChunk(StoreChunkReply::Stored),
            Response::StoreChunk(StoreChunkReply::Refused(refusal)),
            Response::FetchChunk(FetchChunkReply::Found),
            Response::FetchChunk(FetchChunkReply::Missing),
            Response::FetchChunk(FetchChunkReply::Refused(refusal)),
            Response::DeleteChunks(DeleteChunksReply {
                accepted: self.u32(),
            }),
            Response::NoteChunks(NoteChunksReply { noted: self.u32() }),
            Response::StoreSealedChunk(StoreChunkReply::Stored),
            Response::FetchSealedChunk(FetchChunkReply::Found.into()),
            Response::VerifyChunk(VerifyChunkReply { is_damaged: true }),
            Response::FindPieces(FindPiecesReply::Held(Vec::new())),
            Response::FindPieces(FindPiecesReply::Refused(refusal)),
            Response::LinkChunk(LinkChunkReply::Linked),
            Response::LinkChunk(LinkChunkReply::Refused(refusal)),
            Response::LinkChunk(LinkChunkReply::Declined(LinkObstacle::Compacting)),
            Response::HoldBodies(HoldBodiesReply {}),
            Response::HeldBodies(HeldBodiesReply {
                held: vec![self.owner()],
            }),
            Response::Ping(PingReply {
                clock_ms: self.number,
                layout_version: self.number,
                horizon_wait_ms: self.number,
                serving: vec![DiskId(self.id)],
            }),
            Response::GetLayout(GetLayoutReply {
                layout: self.flag.then(|| self.layout()),
            }),
            Response::NodeStatus(NodeStatusReply {
                node: NodeId(self.id),
                release: self.text.clone(),
                uptime_s: self.number,
                layout_version: self.number,
                disks: vec![DiskStatus {
                    id: DiskId(self.id),
                    writes_closed: self.flag.then(|| self.text.clone()),
                    rows: self.number,
                    chunks: self.number,
                    live_bytes: self.number,
                    garbage_bytes: self.number,
                    free_bytes: self.number,
                    total_bytes: self.number,
                    missing_chunks: self.number,
                    recovery: vec![self.text.clone()],
                }],
            }),
            Response::Join(JoinReply::Joined {
                cluster: ClusterId(self.id),
                authority: self.bytes.clone(),
                certificate: self.bytes.clone(),
                seeds: vec![self.text.clone()],
                admin_token_hash: self.digest(),
            }),
            Response::Join(JoinReply::Refused(self.text.clone())),
            Response::ControlPrepare(ControlPrepareReply::Promised(control::Promise {
                accepted: self.ballot(),
                newer: self.flag.then(|| self.layout()),
            })),
            Response::ControlPrepare(ControlPrepareReply::Refused(self.control_refusal())),
            Response::ControlAccept(ControlAcceptReply::Accepted),
            Response::ControlAccept(ControlAcceptReply::Refused(self.control_refusal())),
            Response::OfferLayout(OfferLayoutReply {
                version: self.number,
            }),
            Response::ChangeLayout(ChangeLayoutReply::Changed {
                version: self.number,
            }),
            Response::ChangeLayout(ChangeLayoutReply::Refused(self.text.clone())),
            Response::ClaimDisks(ClaimDisksReply {
                place: (Era(self.u32()), self.number),
                answers: vec![
                    ClaimAnswer::Taken,
                    ClaimAnswer::OldCopy {
                        version: self.number,
                        horizon: Timestamp(self.number),
                        may_begin_anew: self.flag,
                    },
                    ClaimAnswer::Unknown,
                ],
            }),
            Response::SeenHorizons(SeenHorizonsReply {
                horizons: vec![Timestamp(self.number)],
            }),
            Response::Digests(DigestsReply {
                digests: vec![
                    None,
                    Some(PartitionDigest {
                        rows: vec![self.number],
                        chunks: Vec::new(),
                    }),
                ],
            }),
            Response::ScanRows(ScanRowsReply {
                rows: vec![(self.row(), self.partition(), self.ballot())],
                examined: self.flag.then(|| self.row()),
                refused: vec![self.u32()],
            }),
            Response::ScanChunks(ScanChunksReply {
                chunks: vec![(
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
                examined: self.flag.then_some(ChunkId(self.id)),
                refused: vec![self.u32()],
            }),
            Response::Locate(LocateReply {
                positions: vec![self.number],
            }),
            Response::SyncStatus(SyncStatusReply {
                layout_version: self.number,
                synced: vec![(DiskId(self.id), self.partition(), self.epoch())],
                learning: vec![(DiskId(self.id), self.partition(), self.epoch())],
                lost: vec![(DiskId(self.id), self.partition(), self.epoch())],
                silent: vec![(NodeId(self.id), self.number)],
                used: vec![(DiskId(self.id), self.number)],
                closed: vec![(DiskId(self.id), self.text.clone())],
                horizons: vec![(DiskId(self.id), Timestamp(self.number))],
                copied: self.number,
                copied_bytes: self.number,
            }),
            Response::FetchRows(FetchRowsReply {
                rows: vec![
                    None,
                    Some(FetchedRow {
                        accepted: self.ballot(),
                        state: self.bytes.clone().into(),
                        body_len: self.u32(),
                    }),
                ],
            }),
            Response::SyncFacts(SyncFactsReply {
                facts: vec![None, Some((self.ballot(), Timestamp(self.number)))],
                horizon: Timestamp(self.number),
                generations: vec![(self.bucket(), Generation(self.number))],
                has_more: self.flag,
            }),
            Response::StartScrub(StartScrubReply {
                passes: vec![(DiskId(self.id), self.number)],
            }),
            Response::ScrubStatus(ScrubStatusReply {
                disks: vec![DiskScrub {
                    disk: DiskId(self.id),
                    current: self.flag.then(|| self.scrub_pass()),
                    last: Some(self.scrub_pass()),
                    total: self.scrub_pass().counts,
                    next_ms: self.number,
                }],
            }),
            Response::CheckDisk(CheckDiskReply::Passed(ringfort_ring::id::BootId(self.id))),
            Response::SurveyTombstones(SurveyTombstonesReply::Held(vec![
                Holding::Same,
                Holding::Newer,
                Holding::Older,
            ])),
            Response::SurveyTombstones(SurveyTombstonesReply::Refused(refusal)),
            Response::RaiseFloor(RaiseFloorReply::Raised),
            Response::RaiseFloor(RaiseFloorReply::Refused(refusal)),
            Response::DropRows(DropRowsReply::Dropped(self.u32())),
            Response::DropRows(DropRowsReply::Refused(refusal)),
            Response::PrepareBound(PrepareReply::Promised {
                accepted: self.ballot(),
                state: self.flag.then(|| self.state()),
                floor: self.ballot(),
                is_full: self.flag,
            }),
            Response::PrepareBound(PrepareReply::Refused(refusal)),
            Response::GarbageStatus(GarbageStatusReply {
                passes: self.number,
                tombstones: self.number,
                partitions_waiting: self.number,
                rows_dropped: self.number,
                rows_emptied: self.number,
                orphans: self.number,
                chunks_deleted: self.number,
                chunk_bytes_deleted: self.number,
                failed: self.number,
            }),
            Response::NodeHealth(NodeHealthReply {
                clock_ms: self.number,
                max_clock_skew_ms: self.number,
                disks: vec![DiskHealth {
                    disk: DiskId(self.id),
                    syncs: self.u32(),
                    sync_median_us: self.number,
                    sync_max_us: self.number,
                    free_bytes: self.number,
                    reserve_bytes: self.number,
                    is_full: self.flag,
                }],
                compared: self.flag.then(|| self.compared()),
            }),
            Response::ClusterHealth(ClusterHealthReply {
                seen: self.flag.then(|| self.cluster_health()),
            }),
            Response::StartRepair(StartRepairReply {
                number: self.number,
            }),
            Response::RepairStatus(RepairStatusReply {
                current: self.flag.then_some(self.number),
                replicas_done: self.number,
                replicas_total: self.number,
                last: self.number,
                found: self.compared(),
                rows: self.number,
                missing_chunks: self.number,
            }),
            Response::SurveyRecovery(SurveyRecoveryReply {
                node: NodeId(self.id),
                layout: self.flag.then(|| self.layout()),
                taken: self.flag.then(|| self.layout()),
                serving: vec![DiskId(self.id)],
            }),
            Response::TakeRecovery(TakeRecoveryReply::Taken),
            Response::TakeRecovery(TakeRecoveryReply::Refused(self.text.clone())),
            Response::NoteRecovery(NoteRecoveryReply {}),
            Response::SurveyCopy(SurveyCopyReply::default()),
            Response::SurveyPreparation(Preparation::Auto),
            Response::FetchAuthority(FetchAuthorityReply::Held {
                key: self.text.clone(),
                certificate: self.bytes.clone(),
                admin_token_hash: self.digest(),
            }),
            Response::FetchAuthority(FetchAuthorityReply::Refused(self.text.clone())),
            Response::HasAuthority(true),
            Response::FetchKeys(FetchKeysReply {
                entries: vec![KeyringEntry {
                    name: self.text.clone(),
                    generation: 1,
                    material: [7; 32],
                }],
                is_durable: self.flag,
                shares_device: !self.flag,
            }),
            Response::StoreKeys(StoreKeysReply {}),
            Response::ControlStanding(ControlStandingReply {
                is_lost: self.flag,
                accepted: self.flag.then(|| Era(self.u32())),
                awaited: vec![vec![NodeId(self.id)]],
                taken: self
                    .flag
                    .then(|| (Era(self.u32()), (Era(self.u32()), self.number))),
            }),
            Response::Usage(UsageReply {
                disks: vec![DiskUsage {
                    disk: DiskId(self.id),
                    held: vec![(self.bucket(), self.partition(), self.usage())],
                }],
            }),
            Response::PartitionSizes(PartitionSizesReply {
                disks: vec![(DiskId(self.id), vec![(self.partition(), self.number)])],
            }),
            Response::Pin(PinReply {
                disks: vec![(DiskId(self.id), Ok(None))],
            }),
            Response::Backlog(BacklogReply {
                disks: vec![DiskBacklog {
                    disk: DiskId(self.id),
                    owed_in: vec![self.partition()],
                    ..DiskBacklog::default()
                }],
                moves_idle_s: Some(self.number),
                ..BacklogReply::default()
            }),
            Response::Releases(ReleasesReply {
                own: self.release(),
                callers: vec![Caller {
                    id: NodeId(self.id),
                    role: Role::Gateway,
                    address: self.text.clone(),
                    release: self.release(),
                    met_ms_ago: self.number,
                    left_s_ago: self.flag.then_some(self.number),
                }],
            }),
            Response::CompareList(CompareListReply::Compared {
                differing: vec![Shard(self.small)],
                entries: self.entries(),
                examined_to: self.flag.then(|| self.after()),
            }),
            Response::CompareList(CompareListReply::Refused {
                shard: Shard(self.small),
                refusal,
            }),
            Response::ChangeCounts(ChangeCountsReply {
                boot: BootId(self.id),
                stripes: vec![self.number],
            }),
            Response::Withdraw(WithdrawReply {}),
            Response::NoteDeadRows(NoteDeadRowsReply {}),
            Response::ListJobs(ListJobsReply {
                jobs: self.jobs(),
                gateways: Vec::new(),
            }),
            Response::ReportJobs(ReportJobsReply {}),
            Response::ListProcesses(ListProcessesReply::default()),
            Response::ReportProcess(ReportJobsReply {}),
            Response::ListHardware(ListHardwareReply::default()),
            Response::ReportTraffic(ReportTrafficReply {}),
            Response::ReadTraffic(TrafficHistory(
                [(self.number, TrafficCounts::default())].into(),
            )),
            Response::ReportTrace(vec![TraceQuery::default()]),
            Response::ReadTrace(TracePage::default()),
            Response::AskAudit(vec![AuditAnswer::default()]),
            Response::AnswerAudit(vec![AuditQuestion::default()]),
            Response::SurveyFeeds(SurveyFeedsReply {
                disks: vec![DiskFeeds {
                    disk: DiskId(self.id),
                    clock_ms: self.number,
                    votes: self.bytes.clone(),
                    pending: vec![PendingEvents {
                        bucket: self.bucket(),
                        partition: self.flag.then(|| self.partition()),
                        oldest_ms: self.number,
                    }],
                    mark: self.change_mark(),
                    changed_logs: self.flag.then(|| vec![self.bucket()]),
                }],
            }),
            Response::ListOutboxes(ListOutboxesReply {
                keys: vec![self.key()],
                examined_to: self.flag.then(|| self.key()),
            }),
        ]
    }

    fn release(&self) -> Release {
        let level = Level(self.id[0]);
        Release {
            version: self.text.clone(),
            levels: (level, level),
        }
    }

    fn compared(&self) -> Compared {
        Compared {
            started_ms: self.number,
            ended_ms: self.number,
            replicas: self.number,
            differing: self.number,
            rows_mended: self.number,
            chunks_noted: self.number,
            failed: self.number,
        }
    }

    fn cluster_health(&self) -> ClusterHealth {
        let conditions = [
            NodeCondition::Up,
            NodeCondition::Suspect,
            NodeCondition::Down,
            NodeCondition::Returning,
        ];
        ClusterHealth {
            at_ms: self.number,
            began_ms: self.number,
            layout_version: self.number,
            nodes: vec![NodeWatch {
                node: NodeId(self.id),
                condition: conditions[usize::from(self.small) % conditions.len()],
                since_ms: self.number,
                due_ms: self.flag.then_some(self.number),
                flaps: self.u32(),
                held: self.flag.then(|| self.text.clone()),
            }],
            slow: vec![(DiskId(self.id), self.number)],
            replication: Replication {
                partitions_short: self.u32(),
                without_quorum: self.u32(),
                replicas_short: self.number,
                bytes_short: self.number,
                since_ms: self.flag.then_some(self.number),
                is_since_start: self.flag,
                bytes_per_s: self.number,
                left_s: self.flag.then_some(self.number),
                uncompared: vec![NodeId(self.id)],
                differing: vec![NodeId(self.id)],
                compared_ms: self.flag.then_some(self.number),
            },
        }
    }
}
