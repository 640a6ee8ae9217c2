//! Dispatches each request to the disk that handles it, in one exhaustive match.

mod backup_pin;
mod downloads;
mod feeds;
mod forms;
mod health;
mod jobs;
mod sizes;
mod usage;

pub(crate) use jobs::GatewayReports;

use crate::budget::{percent_of, share_of};
use crate::node::Node;
use crate::replica::{DiskReplica, compare_list, list};
use futures_util::FutureExt as _;
use ringfort_coordinator::CallTimer;
use ringfort_engine::CachePolicy;
use ringfort_engine::budget::{Account, next_turn};
use ringfort_ring::id::DiskId;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::placement::read_rank;
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    AcceptRequest, DeleteChunksReply, DeleteChunksRequest, DigestsReply, GarbageStatusReply,
    GetLayoutReply, LeafSet, LinkChunkReply, LinkChunkRequest, LinkObstacle, NodeStatusReply,
    NoteChunksReply, PingReply, PrepareRequest, RaiseReply, RaiseRequest, ReadRequest,
    ReportTrafficReply, Request, Response, ScrubStatusReply, StoreChunkReply, StoreChunkRequest,
    StoreSealedChunkRequest, SurveyRecoveryReply, SyncStatusReply, VerifyChunkReply, WithdrawReply,
    WithdrawRequest,
};
use ringfort_wire::transport::{BoxFuture, Peer, Service};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The reply to a background request is delayed if that work has exceeded its share of disk time. The delay ends at the latest
/// this long after the request arrived, which is well within any deadline.
const HELD_BACK_MAX: Duration = Duration::from_secs(2);

type Answer = Result<(Response, Payload), NodeError>;

impl Service for Node {
    fn handle(&self, peer: Peer, request: Request, payload: Payload) -> BoxFuture<Answer> {
        if peer == Peer::Stranger {
            let refused = NodeError::new(NodeErrorCode::Unauthorised, "only members may ask this");
            return Box::pin(std::future::ready(Err(refused)));
        }

        let node = self.clone();
        let timer = self.time_served(&request);
        let share = share_of(&request).and_then(|share| Some((share, self.coordinator()?)));
        // The future of `answer` is as large as its largest branch. So the most frequent requests get small futures of their
        // own.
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
            // Delay the reply until the disk time that it used is paid off. After a timeout, the rest delays the next request.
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
    // Only clients' reads keep a disk from spinning down. Idle jobs and health reports read system rows all the time, but from
    // memory.
    if request.wants_body && !request.key.bucket.may_use_reserve() {
        disk.engine().note_use();
    }
    let (reply, body) = disk.read(request).await?;
    Ok((Response::Read(reply), body))
}

async fn answer(node: &Node, peer: &Peer, request: Request, payload: Payload) -> Answer {
    let plain = |response| Ok((response, Payload::new()));
    match request {
        Request::Prepare(_) | Request::Accept(_) | Request::Read(_) | Request::Withdraw(_) => {
            unreachable!("`handle` answers these itself")
        }
        Request::ReadParts(request) => {
            let disk = node.disk(request.to.disk)?;
            plain(Response::ReadParts(disk.read_parts(request).await?))
        }
        Request::List(request) => {
            let disks: Vec<DiskReplica> = node.disks_open().into_iter().cloned().collect();
            plain(Response::List(list::list(&disks, request).await?))
        }
        Request::CompareList(request) => {
            let disks: Vec<DiskReplica> = node.disks_open().into_iter().cloned().collect();
            let compared = compare_list::compare_list(&disks, request).await?;
            plain(Response::CompareList(compared))
        }
        Request::Raise(request) => plain(Response::Raise(raise(node, request).await?)),
        Request::StoreChunk(request) => {
            let reply = store_chunk(node, peer, request, payload).await?;
            plain(Response::StoreChunk(reply))
        }
        Request::StoreSealedChunk(StoreSealedChunkRequest(request)) => {
            let reply = store_chunk(node, peer, request, payload).await?;
            plain(Response::StoreSealedChunk(reply))
        }
        Request::LinkChunk(request) => plain(Response::LinkChunk(link_chunk(node, request).await?)),
        Request::FetchSealedChunk(request) => {
            let disk = node.disk(request.range.to.disk)?;
            let (reply, data) = disk.fetch_sealed_chunk(request).await?;
            Ok((Response::FetchSealedChunk(reply), data))
        }
        Request::VerifyChunk(request) => {
            let is_damaged = node.disk(request.to.disk)?.verify_chunk(request.id).await?;
            plain(Response::VerifyChunk(VerifyChunkReply { is_damaged }))
        }
        Request::FetchChunk(request) => {
            let disk = node.disk(request.to.disk)?;
            let (reply, data) = disk.fetch_chunk(request).await?;
            Ok((Response::FetchChunk(reply), data))
        }
        Request::FindPieces(request) => {
            let disk = node.disk(request.to.disk)?;
            plain(Response::FindPieces(disk.find_pieces(request).await?))
        }
        Request::DeleteChunks(request) => {
            plain(Response::DeleteChunks(delete_chunks(node, &request)))
        }
        Request::HoldBodies(request) => {
            plain(Response::HoldBodies(downloads::hold(node, &request)))
        }
        Request::HeldBodies(request) => plain(Response::HeldBodies(downloads::held(node, request))),
        Request::NoteChunks(request) => {
            let mut noted = 0;
            for (replica, chunk, owner) in request.chunks {
                if let Ok(disk) = node.disk(replica.disk) {
                    noted += u32::from(disk.note_chunk(chunk, owner));
                }
            }
            plain(Response::NoteChunks(NoteChunksReply { noted }))
        }
        Request::ChangeCounts(request) => {
            let counts = node.disk(request.disk)?.change_counts();
            plain(Response::ChangeCounts(counts))
        }
        Request::Digests(request) => {
            let Some((first, ..)) = request.replicas.first() else {
                return plain(Response::Digests(DigestsReply {
                    digests: Vec::new(),
                }));
            };
            plain(Response::Digests(node.disk(first.disk)?.digests(&request)?))
        }
        Request::ScanRows(request) => {
            let disk = disk_of(node, &request.wanted)?;
            plain(Response::ScanRows(disk.scan_rows(request).await?))
        }
        Request::ScanChunks(request) => {
            let disk = disk_of(node, &request.wanted)?;
            plain(Response::ScanChunks(disk.scan_chunks(request).await?))
        }
        Request::SyncFacts(request) => {
            let disk = disk_named(node, request.replicas.first().map(|(to, ..)| to.disk))?;
            plain(Response::SyncFacts(disk.sync_facts(&request)?))
        }
        Request::FetchRows(request) => {
            let disk = disk_named(node, request.rows.first().map(|(to, ..)| to.disk))?;
            let (reply, bodies) = disk.fetch_rows(request).await?;
            Ok((Response::FetchRows(reply), bodies))
        }
        Request::Locate(request) => {
            let disk = node.disk(request.disk)?;
            plain(Response::Locate(disk.locate(request).await?))
        }
        Request::SyncStatus(_) => plain(Response::SyncStatus(sync_status(node))),
        Request::StartScrub(request) => plain(Response::StartScrub(node.start_scrub(&request))),
        Request::ScrubStatus(_) => plain(Response::ScrubStatus(ScrubStatusReply {
            disks: node.scrub_status(),
        })),
        Request::SurveyTombstones(request) => {
            let disk = node.disk(request.to.disk)?;
            plain(Response::SurveyTombstones(
                disk.survey_tombstones(request).await?,
            ))
        }
        Request::RaiseFloor(request) => {
            let disk = node.disk(request.to.disk)?;
            let age_ms = node.garbage_pace().tombstone_age_ms();
            plain(Response::RaiseFloor(
                disk.raise_floor(request, age_ms).await?,
            ))
        }
        Request::DropRows(request) => {
            let disk = node.disk(request.to.disk)?;
            plain(Response::DropRows(disk.drop_rows(request).await?))
        }
        Request::PrepareBound(request) => {
            let disk = node.disk(request.prepare.to.disk)?;
            let age_ms = node.garbage_pace().orphan_age_ms();
            plain(Response::PrepareBound(
                disk.prepare_bound(request, age_ms).await?,
            ))
        }
        Request::GarbageStatus(_) => plain(Response::GarbageStatus(garbage_status(node))),
        Request::ListJobs(_) => plain(Response::ListJobs(jobs::list(node))),
        Request::ReportJobs(report) => plain(Response::ReportJobs(jobs::record(
            node, peer, report, None,
        )?)),
        Request::ListProcesses(_) => plain(Response::ListProcesses(jobs::list_processes(node))),
        Request::ReportProcess(it) => {
            let reply = jobs::record(node, peer, it.jobs, Some(it.report))?;
            plain(Response::ReportProcess(reply))
        }
        Request::NodeHealth(_) => plain(Response::NodeHealth(health::node_health(node))),
        Request::ClusterHealth(_) => plain(Response::ClusterHealth(health::cluster_health(node))),
        Request::ReportTraffic(report) => {
            node.note_traffic(&report);
            plain(Response::ReportTraffic(ReportTrafficReply {}))
        }
        Request::ReadTraffic(_) => plain(Response::ReadTraffic(node.traffic().lock().clone())),
        Request::ReportTrace(report) => plain(Response::ReportTrace(
            node.traces().lock().report(report, Instant::now()),
        )),
        Request::ReadTrace(query) => plain(Response::ReadTrace(
            node.traces().lock().read(&query, Instant::now()),
        )),
        Request::SurveyFeeds(request) => {
            plain(Response::SurveyFeeds(feeds::survey(node, &request).await))
        }
        Request::ListOutboxes(request) => {
            let disk = node.disk(request.disk)?;
            plain(Response::ListOutboxes(disk.list_outboxes(request).await?))
        }
        Request::StartRepair(_) => plain(Response::StartRepair(health::start_repair(node))),
        Request::RepairStatus(_) => plain(Response::RepairStatus(health::repair_status(node))),
        Request::Usage(request) => plain(Response::Usage(usage::usage(node, &request)?)),
        Request::PartitionSizes(_) => plain(Response::PartitionSizes(sizes::partition_sizes(node))),
        Request::Pin(request) => plain(Response::Pin(backup_pin::answer(node, request).await)),
        Request::Backlog(_) => plain(Response::Backlog(node.backlog())),
        Request::Ping(_) => plain(Response::Ping(ping(node))),
        Request::GetLayout(request) => plain(Response::GetLayout(GetLayoutReply {
            layout: node
                .layout()
                .filter(|layout| layout.version > request.have_version)
                .map(|layout| (*layout).clone()),
        })),
        Request::NodeStatus(_) => plain(Response::NodeStatus(status(node))),
        Request::SurveyRecovery(_) => plain(Response::SurveyRecovery(usable_disks(node))),
        Request::SurveyCopy(it) => plain(Response::SurveyCopy(
            node.disk(it.disk)?.survey_copy(&it.partitions),
        )),
        Request::Join(_) => Err(NodeError::new(
            NodeErrorCode::Unauthorised,
            "this node does not admit members",
        )),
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
        | Request::FetchKeys(_)
        | Request::StoreKeys(_)
        | Request::Releases(_) => Err(NodeError::new(
            NodeErrorCode::Unavailable,
            "this request is for the control service, not the storage node",
        )),
    }
}

async fn store_chunk(
    node: &Node,
    writer: &Peer,
    request: StoreChunkRequest,
    data: Payload,
) -> Result<StoreChunkReply, NodeError> {
    let disk = node.disk(request.to.disk)?;
    let caching = if is_read_here(node, writer, &request) {
        CachePolicy::Keep
    } else {
        CachePolicy::Bypass
    };
    disk.store_chunk(request, data, caching).await
}

async fn link_chunk(node: &Node, request: LinkChunkRequest) -> Result<LinkChunkReply, NodeError> {
    if !forms::admits_links(node.layout().as_deref()) {
        return Ok(LinkChunkReply::Declined(LinkObstacle::Level));
    }
    node.disk(request.to.disk)?.link_chunk(request).await
}

/// Whether the gateway that writes this chunk would also read it from this replica, so that caching it here is useful. A
/// gateway in this process prefers this node's disks.
fn is_read_here(node: &Node, writer: &Peer, request: &StoreChunkRequest) -> bool {
    if let Some(id) = PieceId::parse(request.chunk.id.0)
        && let Piece::Fragment(index) = id.piece()
    {
        let code = node
            .layout()
            .and_then(|layout| layout.code_of(request.partition));
        return code.is_some_and(|code| usize::from(index) < code.k());
    }
    let is_in_process = *writer == Peer::Node(node.id());
    let rule = node
        .layout()
        .and_then(|layout| layout.rule(request.partition));
    let members = rule.into_iter().flat_map(|rule| rule.members());
    let nearest = members.filter(|member| !is_in_process || node.disk(member.disk).is_ok());
    nearest.min_by_key(|member| read_rank(request.chunk.id.0, member.disk)) == Some(request.to)
}

fn disk_named(node: &Node, disk: Option<DiskId>) -> Result<&DiskReplica, NodeError> {
    let disk =
        disk.ok_or_else(|| NodeError::new(NodeErrorCode::Malformed, "the request is empty"))?;
    node.disk(disk)
}

/// Returns the disk that a scan addresses. Fails unless all entries of `wanted` name the same disk.
fn disk_of<'a>(node: &'a Node, wanted: &[LeafSet]) -> Result<&'a DiskReplica, NodeError> {
    let disk = wanted.first().map(|set| set.to.disk);
    disk.filter(|disk| wanted.iter().all(|set| set.to.disk == *disk))
        .ok_or_else(|| {
            NodeError::new(
                NodeErrorCode::Malformed,
                "a scan must name replicas of exactly one disk",
            )
        })
        .and_then(|disk| node.disk(disk))
}

async fn raise(node: &Node, request: RaiseRequest) -> Result<RaiseReply, NodeError> {
    let mut refusals = Vec::with_capacity(request.shards.len());
    for claim in &request.shards {
        let disk = node.disk(claim.to.disk)?;
        refusals.push(disk.raise(&request, claim).await?);
    }
    Ok(RaiseReply { refusals })
}

fn delete_chunks(node: &Node, request: &DeleteChunksRequest) -> DeleteChunksReply {
    let grace = Duration::from_millis(u64::from(request.grace_ms));
    let mut accepted = 0;
    for (replica, _, chunk) in &request.chunks {
        if let Ok(disk) = node.disk(replica.disk) {
            disk.deletions().add(*chunk, grace);
            accepted += 1;
        }
    }
    DeleteChunksReply { accepted }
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
        layout_version: 0,
        synced: Vec::new(),
        learning: Vec::new(),
        lost: Vec::new(),
        silent: node.silences(),
        used: Vec::new(),
        closed: Vec::new(),
        horizons: Vec::new(),
        copied: 0,
        copied_bytes: 0,
    };

    if let Some(layout) = node.layout() {
        reply.layout_version = layout.version;
        for disk in node.disks_open() {
            let why = disk.is_over();
            let is_closed = why.is_some();
            // The cluster permanently removes a disk that is reported as closed. So omit a disk that may still recover, after a
            // restart or with the help of other disks.
            let is_curable = is_closed && (!disk.is_lost() || node.is_arriving(&layout));
            if !is_curable {
                reply.used.push((disk.id(), disk.status().live_bytes));
                reply.closed.extend(why.map(|why| (disk.id(), why)));
            }

            // An unconfirmed disk may be an old copy, so its progress and horizon cannot be trusted.
            if disk.is_taken() {
                disk.sync_status(&layout, &mut reply);
                if is_closed {
                    // A move must not complete on the strength of data that was copied to a failed disk.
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
    let usable = disks.iter().filter(|disk| disk.is_over().is_none());
    SurveyRecoveryReply {
        node: node.id(),
        layout: None,
        taken: None,
        serving: usable.map(|disk| disk.id()).collect(),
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

/// Returns the node as a handler for requests.
#[must_use]
pub fn as_service(node: &Node) -> Arc<dyn Service> {
    Arc::new(node.clone())
}
