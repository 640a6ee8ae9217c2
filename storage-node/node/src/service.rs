//! Dispatches each request to the disk that handles it, in one exhaustive match.

mod backup_pin;
mod chunks;
mod downloads;
mod feeds;
mod forms;
mod health;
mod jobs;
mod repairs;
mod sizes;
mod stalls;
mod usage;

use crate::budget::{percent_of, share_of};
use crate::node::Node;
use crate::replica::{DiskReplica, compare_list, list};
use chunks::{
    delete_chunks, fetch_chunk, fetch_sealed_chunk, link_chunk, store_chunk, verify_chunk,
};
use futures_util::FutureExt as _;
use repairs::{
    digests, fetch_rows, note_chunks, prepare_bound, raise_floor, scan_chunks, scan_rows,
    survey_copy, sync_facts,
};
use ringfort_coordinator::CallTimer;
use ringfort_engine::budget::{Account, next_turn};
use ringfort_ring::id::DiskId;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    AcceptRequest, CompareListReply, CompareListRequest, GarbageStatusReply, GetLayoutReply,
    NodeStatusReply, PingReply, PrepareRequest, RaiseReply, RaiseRequest, ReadRequest,
    ReportTrafficReply, ReportTrafficRequest, Request, Response, ScrubStatusReply,
    SurveyRecoveryReply, SyncStatusReply, WithdrawReply, WithdrawRequest,
};
use ringfort_wire::transport::{BoxFuture, Peer, Service};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest time for which the reply to a background request is held back, counted from the request's arrival. Replies are
/// held back while background work exceeds its share of disk time. This limit is well within any caller's timeout.
const HELD_BACK_MAX: Duration = Duration::from_secs(2);

type Answer = Result<(Response, Payload), NodeError>;

impl Service for Node {
    fn handle(&self, peer: Peer, request: Request, payload: Payload) -> BoxFuture<Answer> {
        if peer == Peer::Stranger {
            let refused = NodeError::new(NodeErrorCode::Unauthorised, "only members may ask this");
            return Box::pin(std::future::ready(Err(refused)));
        }
        if let Err(refused) = stalls::admit(self, &peer, &request) {
            return Box::pin(std::future::ready(Err(refused)));
        }

        let node = self.clone();
        let timer = self.time_served(&request);
        let share = share_of(&request).and_then(|share| Some((share, self.coordinator()?)));
        // Give the most frequent requests small futures of their own. The future of `answer` is large, because it must fit every
        // kind of request.
        let work: BoxFuture<Answer> = match request {
            Request::Prepare(request) => Box::pin(prepare(node, request)),
            Request::Accept(request) => Box::pin(accept(node, request, payload)),
            Request::Read(request) => Box::pin(read(node, request)),
            Request::Withdraw(request) => Box::pin(async move { withdraw(&node, &request) }),
            request => Box::pin(async move { answer(&node, &peer, request, payload).await }),
        };

        let work: BoxFuture<Answer> = match timer {
            None => work,
            timer => Box::pin(work.inspect(|outcome| CallTimer::end(timer, outcome))),
        };

        let Some((share, by)) = share else {
            return work;
        };
        let latest = Instant::now() + HELD_BACK_MAX;
        Box::pin(Account::scope(share, percent_of(share, by), async move {
            let answer = work.await;
            // Throttle background work: delay the reply while that work is over its share of disk time. If the wait times out,
            // the work is still over its share, so the next reply is delayed too.
            let _ = timeout_at(latest, next_turn()).await;
            answer
        }))
    }
}

async fn prepare(node: Node, request: PrepareRequest) -> Answer {
    let reply = node.disk(request.to.disk)?.prepare(request).await?;
    Ok((Response::Prepare(reply), Payload::new()))
}

async fn accept(node: Node, request: AcceptRequest, body: Payload) -> Answer {
    forms::admit(node.layout().as_deref(), &request.state)?;
    let reply = node.disk(request.to.disk)?.accept(request, body).await?;
    Ok((Response::Accept(reply), Payload::new()))
}

fn withdraw(node: &Node, request: &WithdrawRequest) -> Answer {
    let disk = node.disk(request.to.disk)?;
    disk.withdraw(&request.key, request.ballot);
    Ok((Response::Withdraw(WithdrawReply {}), Payload::new()))
}

async fn read(node: Node, request: ReadRequest) -> Answer {
    let disk = node.disk(request.to.disk)?;
    // `note_use` keeps the disk from spinning down, so skip it for internal buckets (those that may use the reserve). Background
    // jobs and health reports read those all the time, but from memory.
    if request.wants_body && !request.key.bucket.may_use_reserve() {
        disk.engine().note_use();
    }
    let (reply, body) = disk.read(request).await?;
    Ok((Response::Read(reply), body))
}

/// Passes a request to its handler, and returns the response with its payload. Most responses have no payload. The arms whose
/// responses do have one return early.
async fn answer(node: &Node, peer: &Peer, request: Request, data: Payload) -> Answer {
    let disk = |to: Replica| node.disk(to.disk);
    let response = match request {
        Request::Prepare(_) | Request::Accept(_) | Request::Read(_) | Request::Withdraw(_) => {
            unreachable!("`handle` answers these itself")
        }
        Request::ReadParts(it) => Response::ReadParts(disk(it.to)?.read_parts(it).await?),
        Request::List(it) => Response::List(list::list(&all_disks(node), it).await?),
        Request::CompareList(it) => Response::CompareList(compare_listing(node, it).await?),
        Request::NoteDeadRows(it) => {
            Response::NoteDeadRows(node.disk(it.disk)?.note_dead(it).await?)
        }
        Request::Raise(it) => Response::Raise(raise(node, it).await?),

        // Chunks.
        Request::StoreChunk(it) => {
            Response::StoreChunk(store_chunk(node, peer, it.into(), data).await?)
        }
        Request::StoreSealedChunk(it) => {
            Response::StoreSealedChunk(store_chunk(node, peer, it, data).await?)
        }
        Request::LinkChunk(it) => Response::LinkChunk(link_chunk(node, it).await?),
        Request::FetchChunk(it) => return fetch_chunk(node, it).await,
        Request::FetchSealedChunk(it) => return fetch_sealed_chunk(node, it).await,
        Request::VerifyChunk(it) => Response::VerifyChunk(verify_chunk(node, it).await?),
        Request::FindPieces(it) => Response::FindPieces(disk(it.to)?.find_pieces(it).await?),
        Request::DeleteChunks(it) => Response::DeleteChunks(delete_chunks(node, &it)),
        Request::HoldBodies(it) => Response::HoldBodies(downloads::hold(node, &it)),
        Request::HeldBodies(it) => Response::HeldBodies(downloads::held(node, it)),

        // Repairs, moves and backups.
        Request::NoteChunks(it) => Response::NoteChunks(note_chunks(node, it)),
        Request::ChangeCounts(it) => Response::ChangeCounts(node.disk(it.disk)?.change_counts()),
        Request::Digests(it) => Response::Digests(digests(node, &it)?),
        Request::ScanRows(it) => Response::ScanRows(scan_rows(node, it).await?),
        Request::ScanChunks(it) => Response::ScanChunks(scan_chunks(node, it).await?),
        Request::SyncFacts(it) => Response::SyncFacts(sync_facts(node, &it)?),
        Request::FetchRows(it) => return fetch_rows(node, it).await,
        Request::Locate(it) => Response::Locate(node.disk(it.disk)?.locate(it).await?),
        Request::StartScrub(it) => Response::StartScrub(node.start_scrub(&it)),
        Request::CheckDisk(it) => Response::CheckDisk(node.check_disk(it.disk)),
        Request::StartRepair(_) => Response::StartRepair(health::start_repair(node)),
        Request::SurveyRecovery(_) => Response::SurveyRecovery(usable_disks(node)),
        Request::SurveyCopy(it) => Response::SurveyCopy(survey_copy(node, &it)?),
        Request::SurveyPreparation(it) => {
            Response::SurveyPreparation(node.disk(it.disk)?.preparation())
        }
        Request::Pin(it) => Response::Pin(backup_pin::answer(node, it).await),

        // Garbage collection and change feeds.
        Request::SurveyTombstones(it) => {
            Response::SurveyTombstones(disk(it.to)?.survey_tombstones(it).await?)
        }
        Request::RaiseFloor(it) => Response::RaiseFloor(raise_floor(node, it).await?),
        Request::DropRows(it) => Response::DropRows(disk(it.to)?.drop_rows(it).await?),
        Request::PrepareBound(it) => Response::PrepareBound(prepare_bound(node, it).await?),
        Request::SurveyFeeds(it) => Response::SurveyFeeds(feeds::survey(node, &it).await),
        Request::ListOutboxes(it) => {
            Response::ListOutboxes(node.disk(it.disk)?.list_outboxes(it).await?)
        }

        // Reports and status.
        Request::ReportJobs(it) => Response::ReportJobs(jobs::record(node, peer, it, None)?),
        Request::ReportProcess(it) => {
            Response::ReportProcess(jobs::record(node, peer, it.jobs, Some(it.report))?)
        }
        Request::ReportTraffic(it) => Response::ReportTraffic(report_traffic(node, &it)),
        Request::ReportTrace(it) => {
            Response::ReportTrace(node.traces().lock().report(it, Instant::now()))
        }
        Request::ListJobs(_) => Response::ListJobs(jobs::list(node)),
        Request::ListProcesses(_) => Response::ListProcesses(jobs::list_processes(node)),
        Request::ListHardware(_) => Response::ListHardware(node.list_hardware()),
        Request::ReadTraffic(_) => Response::ReadTraffic(node.traffic().lock().clone()),
        Request::ReadTrace(it) => {
            Response::ReadTrace(node.traces().lock().read(&it, Instant::now()))
        }
        Request::AskAudit(it) => Response::AskAudit(node.audit().lock().ask(it, Instant::now())),
        Request::AnswerAudit(it) => {
            Response::AnswerAudit(node.audit().lock().answer(it, Instant::now()))
        }
        Request::SyncStatus(_) => Response::SyncStatus(sync_status(node)),
        Request::ScrubStatus(_) => Response::ScrubStatus(scrub_status(node)),
        Request::RepairStatus(_) => Response::RepairStatus(health::repair_status(node)),
        Request::GarbageStatus(_) => Response::GarbageStatus(garbage_status(node)),
        Request::NodeStatus(_) => Response::NodeStatus(status(node)),
        Request::NodeHealth(_) => Response::NodeHealth(health::node_health(node)),
        Request::ClusterHealth(_) => Response::ClusterHealth(health::cluster_health(node)),
        Request::Usage(it) => Response::Usage(usage::usage(node, &it)?),
        Request::PartitionSizes(_) => Response::PartitionSizes(sizes::partition_sizes(node)),
        Request::Backlog(_) => Response::Backlog(node.backlog()),
        Request::Ping(_) => Response::Ping(ping(node)),
        Request::GetLayout(it) => Response::GetLayout(newer_layout(node, it.have_version)),

        Request::Join(_) => return Err(admits_no_members()),
        Request::ControlPrepare(_)
        | Request::ControlAccept(_)
        | Request::OfferLayout(_)
        | Request::ChangeLayout(_)
        | Request::ClaimDisks(_)
        | Request::SeenHorizons(_)
        | Request::ControlStanding(_)
        | Request::TakeRecovery(_)
        | Request::NoteRecovery(_)
        | Request::FetchAuthority(_)
        | Request::HasAuthority(_)
        | Request::FetchKeys(_)
        | Request::StoreKeys(_)
        | Request::Releases(_) => return Err(needs_control_service()),
    };
    Ok((response, Payload::new()))
}

fn admits_no_members() -> NodeError {
    NodeError::new(
        NodeErrorCode::Unauthorised,
        "this node does not admit members",
    )
}

fn needs_control_service() -> NodeError {
    NodeError::new(
        NodeErrorCode::Unavailable,
        "this request is for the control service, not the storage node",
    )
}

fn all_disks(node: &Node) -> Vec<DiskReplica> {
    node.disks_open().into_iter().cloned().collect()
}

async fn compare_listing(
    node: &Node,
    request: CompareListRequest,
) -> Result<CompareListReply, NodeError> {
    compare_list::compare_list(&all_disks(node), request).await
}

fn report_traffic(node: &Node, report: &ReportTrafficRequest) -> ReportTrafficReply {
    node.note_traffic(report);
    ReportTrafficReply {}
}

fn scrub_status(node: &Node) -> ScrubStatusReply {
    ScrubStatusReply {
        disks: node.scrub_status(),
    }
}

fn newer_layout(node: &Node, have_version: u64) -> GetLayoutReply {
    let newer = node.layout().filter(|layout| layout.version > have_version);
    GetLayoutReply {
        layout: newer.map(|layout| (*layout).clone()),
    }
}

async fn raise(node: &Node, request: RaiseRequest) -> Result<RaiseReply, NodeError> {
    let mut refusals = Vec::with_capacity(request.shards.len());
    for claim in &request.shards {
        let disk = node.disk(claim.to.disk)?;
        refusals.push(disk.raise(&request, claim).await?);
    }
    Ok(RaiseReply { refusals })
}

fn ping(node: &Node) -> PingReply {
    let disks = node.disks_open();
    PingReply {
        clock_ms: node.environment().now_ms(),
        layout_version: node.layout().map_or(0, |layout| layout.version),
        horizon_wait_ms: disks
            .iter()
            .map(|disk| disk.horizon_wait_ms())
            .max()
            .unwrap_or(0),
        serving: disks
            .iter()
            .filter(|disk| disk.is_serving())
            .map(|disk| disk.id())
            .collect::<Vec<DiskId>>(),
    }
}

fn sync_status(node: &Node) -> SyncStatusReply {
    let mut reply = SyncStatusReply {
        silent: node.silences(),
        ..SyncStatusReply::default()
    };

    if let Some(layout) = node.layout() {
        reply.layout_version = layout.version;
        for disk in node.disks_open() {
            let why = disk.why_out_of_service();
            let is_closed = why.is_some();
            // The cluster marks out any disk that is listed in `reply.closed`. So leave out a faulty disk that may
            // still recover, after a restart or with the help of other disks.
            let is_curable = is_closed && (!disk.is_lost() || node.is_arriving(&layout));
            if !is_curable {
                reply.used.push((disk.id(), disk.status().live_bytes));
                reply.closed.extend(why.map(|why| (disk.id(), why)));
            }

            // Until the cluster has confirmed a disk's start, the disk may be a rolled-back snapshot, so its stored state must
            // not be reported.
            if disk.is_confirmed() {
                disk.sync_status(&layout, &mut reply);
                if is_closed {
                    // This disk is out of service, so do not report any partition as copied to it. Otherwise that partition's
                    // move could complete, and leave the partition depending on a copy that is unusable.
                    reply.synced.retain(|(of, ..)| *of != disk.id());
                }
                reply.horizons.push((disk.id(), disk.promised_up_to()));
            }
        }

        let totals = node.join_totals();
        reply.copied = totals.rows + totals.chunks + totals.steps;
        reply.copied_bytes = totals.bytes;
    }
    reply
}

fn status(node: &Node) -> NodeStatusReply {
    NodeStatusReply {
        node: node.id(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_s: node.uptime_s(),
        layout_version: node.layout().map_or(0, |layout| layout.version),
        disks: node.disk_statuses(),
    }
}

/// Tells a forced recovery which of this node's disks are usable. That includes disks that do not serve yet because they are
/// waiting for the cluster to confirm their start.
fn usable_disks(node: &Node) -> SurveyRecoveryReply {
    let disks = node.disks_open();
    let usable = disks
        .iter()
        .filter(|disk| disk.why_out_of_service().is_none());
    SurveyRecoveryReply {
        node: node.id(),
        layout: None,
        taken: None,
        // A recovery would give up a disk that is out and does not serve, so one that only waits for the raise must count.
        serving: usable
            .map(|disk| disk.id())
            .chain(node.disks_deferred())
            .collect(),
    }
}

fn garbage_status(node: &Node) -> GarbageStatusReply {
    let totals = node.garbage_totals();
    GarbageStatusReply {
        passes: totals.passes,
        tombstones: totals.last.tombstones,
        partitions_waiting: totals.last.partitions_waiting,
        rows_dropped: totals.all.rows_dropped,
        rows_emptied: totals.all.parts_emptied + totals.all.rows_buried,
        orphans: totals.all.orphans,
        chunks_deleted: totals.all.chunks_deleted,
        chunk_bytes_deleted: totals.all.chunk_bytes_deleted,
        failed: totals.last.failed,
    }
}
