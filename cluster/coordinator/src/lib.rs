//! Coordinates quorums: turns "write this object" into requests to replicas, and their replies into an answer.
//!
//! A coordinator keeps no state that the cluster depends on, so any number may run against the same nodes: in gateways, and in
//! the repair jobs of storage nodes.

mod body;
mod body_reader;
mod body_writer;
mod cached_read;
mod catalog_digest;
mod chunk_builder;
mod chunk_index;
mod chunks;
mod clocks;
mod coded;
mod compressed_read;
mod congestion;
mod copy;
mod deletion_hold;
mod destination;
mod downloads;
#[cfg(test)]
mod fake;
mod fanout;
mod fetch;
mod finality;
mod garbage;
mod health;
mod hedge;
mod hints;
mod indexed;
mod jobs;
mod key_queue;
mod latency;
mod link;
mod list;
mod lost;
mod md5_pool;
mod memory;
pub mod metrics;
mod outboxes;
mod owners;
mod parts;
mod payload_probe;
mod process;
mod propose;
mod raise;
mod read;
mod read_repair;
mod readiness;
mod retry_budget;
mod rewrite;
mod rounds;
mod sealed_transfer;
mod spread;
mod suspicions;
#[cfg(test)]
mod tests;
mod tiered;
mod trace;
mod types;
mod usage;
mod versions;
mod view;
mod window;

pub use body::{Body, PlacedBody};
pub use body_reader::BodyStream;
pub use body_writer::BodyWriter;
pub use catalog_digest::CatalogDigest;
pub use chunk_index::ChunkIndex;
pub use clocks::ClockBounds;
pub use copy::{CopyDestination, CopyError, MoveReason};
pub use deletion_hold::DeletionHold;
pub use destination::CODED_MIN_BYTES;
pub use jobs::JOB_REPORT_EVERY;
pub use latency::CallTimer;
pub use list::found_or_done;
pub use lost::Loss;
pub use md5_pool::PooledMd5;
pub use memory::Reservation;
pub use outboxes::FeedSurvey;
pub use owners::Owned;
pub use readiness::Readiness;
pub use rewrite::{BodySwap, ClassChange, Relocation, SwapOutcome, inline_as_chunk};
pub use sealed_transfer::IncomingChunk;
pub use sealed_transfer::{chunk_prefix, export_chunks};
pub use spread::DiskShares;
pub use suspicions::SuspicionBatch;
pub use tiered::SuspectBody;
pub use trace::Tracer;
pub use types::*;
pub use versions::{
    Edited, IfHeld, Missing, REMOVALS_MAX, VersionChange, VersionEdit, behind_rows, inserted_rows,
    is_untidy,
};
pub use window::WindowPermit;

use bytes::Bytes;
use congestion::Links;
use health::Health;
use hedge::{Hedge, TailLatency};
use hints::Hints;
use key_queue::KeyQueue;
use parking_lot::Mutex;
use read_repair::RecheckQueue;
use ringfort_jobs::{Clients, JobRunner, RateLimiter};
use ringfort_ring::change::{UNCHANGED, is_for_newer_releases};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::{InvocationDigest, OperationId};
use ringfort_wire::compression::PackOptions;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::{
    Call, ChangeLayoutReply, ChangeLayoutRequest, GarbageStatusReply, GarbageStatusRequest,
    NodeStatusReply, NodeStatusRequest,
};
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::Timeline;
use ringfort_wire::transport::{Lane, Transport, ask_node, typed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use window::Window;

/// The settings of a coordinator. [`Default`] gives the values that a real cluster runs with.
#[derive(Clone, Debug)]
pub struct CoordinatorOptions {
    /// Bodies up to this many bytes are stored inline: in the key's row, instead of in chunks.
    pub inline_max_bytes: usize,
    /// A body is cut into chunks of this many bytes, at most [`ringfort_types::manifest::ChunkRef::PLAIN_MAX_BYTES`].
    pub chunk_bytes: usize,
    /// How bodies are compressed, in buckets that ask for it.
    pub packing: PackOptions,
    /// How many chunks of one body are in flight at once, while memory is plentiful.
    pub chunks_in_flight: usize,
    /// The most memory for all bodies that are being read or written.
    pub body_memory_bytes: usize,
    /// The time limit for an operation. For a write, it starts with the metadata update. Time lost on a slow network link does
    /// not count.
    pub operation_timeout: Duration,
    /// The timeout for a replica to handle one request. It also limits how long a connection may go without progress.
    pub call_timeout: Duration,
    /// How long the chunks of a replaced object are kept for reads in progress.
    ///
    /// A longer download repeatedly asks the nodes to postpone the deletion. Each request postpones it by this duration.
    pub delete_grace: Duration,
    /// How many read repairs run at once; any more are left to the next reader.
    pub repairs_max: usize,
    /// The number of concurrent operations at which the coordinator counts as busy. It then sends Read and Prepare requests to
    /// only a majority of the replicas at first, instead of to all.
    pub busy_from: usize,
    /// The page size, from 1 to 1,000, with which garbage collection and `verify` list versions or buckets.
    pub scan_page: usize,
    /// How many consecutive deleted rows a listing must meet before it tells their replicas to omit them.
    pub dead_rows_min: usize,
    /// The rate, in bytes per second, to which each kind of background work slows down while clients are active.
    pub background_floor_bytes_per_s: u64,
    /// Whether rebuilds and moves stay at their floors while clients are active, instead of taking the capacity that those leave.
    pub is_pace_fixed: bool,
    /// The zone that reads prefer. If `None`, they prefer the zone of the node in this process, if there is one.
    pub zone: Option<String>,
}

impl Default for CoordinatorOptions {
    fn default() -> Self {
        Self {
            inline_max_bytes: 128 * 1024,
            chunk_bytes: 4 * 1024 * 1024,
            packing: PackOptions::default(),
            chunks_in_flight: 4,
            body_memory_bytes: 256 << 20,
            operation_timeout: Duration::from_secs(20),
            call_timeout: Duration::from_secs(5),
            delete_grace: Duration::from_secs(60),
            repairs_max: 32,
            busy_from: 4,
            scan_page: 1_000,
            dead_rows_min: 32,
            background_floor_bytes_per_s: 32 << 20,
            is_pace_fixed: false,
            zone: None,
        }
    }
}

/// Coordinates operations over the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Coordinator {
    inner: Arc<Inner>,
}

struct Inner {
    transport: Arc<dyn Transport>,
    layout: watch::Receiver<Option<Arc<Layout>>>,
    /// Notified when a replica turns out to know a newer layout than ours, so that the new layout is fetched early.
    layout_wanted: Arc<Notify>,
    /// The last view, and a receiver that tells without a lock whether another layout has arrived since.
    view: RwLock<view::CachedView>,
    environment: Environment,
    /// The earliest start time that a new operation may be given.
    ///
    /// Each replica has a cutoff time, and refuses operations that started earlier. Its refusal reports the cutoff. This field
    /// holds the latest cutoff reported so far.
    born_from: RwLock<Timestamp>,
    options: CoordinatorOptions,
    queue: KeyQueue,
    chosen: propose::ChosenValues,
    load: fanout::Load,
    health: Health,
    latencies: latency::Latencies,
    tracer: Tracer,
    links: Links,
    clocks: clocks::ClockSamples,
    hints: Hints,
    jobs: JobRunner,
    clients: Clients,
    rewrite_limiter: RateLimiter,
    /// The id and name under which a gateway reports its jobs.
    gateway: OnceLock<(NodeId, String)>,
    reporters: process::Reporters,
    version_cache: owners::VersionCache,
    index_cache: chunk_index::IndexCache,
    repairs: Arc<Semaphore>,
    rechecks: RecheckQueue,
    /// Limits the bytes of chunks that are stored on a majority but still in flight to a slower replica.
    straggling: Arc<Semaphore>,
    /// Limits how many chunks are being linked at once. Linking copies a chunk by giving its stored bytes a second id.
    linking: Semaphore,
    downloads: Arc<Mutex<downloads::Downloads>>,
    suspects: tiered::Suspects,
    suspicions: suspicions::Suspicions,
    flows: chunks::Flows,
    memory: memory::MemoryBudget,
    md5_pool: md5_pool::Md5Pool,
    /// Limits how many pages of listings are in flight.
    listing: Arc<Window>,
    /// Makes long scans of deleted rows take turns. A hash of the bucket and the prefix selects the lock.
    scan_turns: [tokio::sync::Mutex<()>; 256],
    /// Limits how many entries of batch requests, such as `DeleteObjects`, are in flight.
    batching: Arc<Window>,
    inline_hedge: Hedge,
    list_hedge: Hedge,
    /// How long the first answer to a Read or Prepare takes.
    row_latency: TailLatency,
    /// How long a read of an inline body takes.
    body_latency: TailLatency,
}

impl Coordinator {
    /// Creates a coordinator that reaches the nodes through `transport`. `layout` holds `None` until the cluster has formed.
    pub fn new(
        transport: Arc<dyn Transport>,
        layout: watch::Receiver<Option<Arc<Layout>>>,
        environment: Environment,
        options: CoordinatorOptions,
    ) -> Self {
        let links = Links {
            transport: Arc::clone(&transport),
            layout: layout.clone(),
        };
        let index_cache = chunk_index::IndexCache::new(options.body_memory_bytes / 4);
        let memory = memory::MemoryBudget::new(options.body_memory_bytes);
        let clients = Clients::default();
        let floor = options.background_floor_bytes_per_s;
        let straggling_chunks = chunks::STRAGGLING_CHUNKS.max(2 * options.chunks_in_flight);
        let straggling_bytes = straggling_chunks * options.chunk_bytes;

        Self {
            inner: Arc::new(Inner {
                transport,
                view: RwLock::new((None, layout.clone())),
                layout,
                layout_wanted: Arc::new(Notify::new()),
                born_from: RwLock::default(),
                queue: KeyQueue::default(),
                chosen: propose::ChosenValues::default(),
                load: fanout::Load::default(),
                health: Health::default(),
                latencies: latency::Latencies::default(),
                tracer: Tracer::default(),
                clocks: clocks::ClockSamples::default(),
                hints: Hints::default(),
                jobs: JobRunner::default(),
                rewrite_limiter: RateLimiter::default().yielding_to(&clients, floor),
                clients,
                gateway: OnceLock::new(),
                reporters: process::Reporters::default(),
                version_cache: owners::VersionCache::default(),
                index_cache,
                repairs: Arc::new(Semaphore::new(options.repairs_max)),
                rechecks: RecheckQueue::default(),
                downloads: Arc::default(),
                suspects: tiered::Suspects::default(),
                suspicions: suspicions::Suspicions::default(),
                straggling: Arc::new(Semaphore::new(
                    straggling_bytes.min(memory.straggling_bytes_max()),
                )),
                linking: Semaphore::new(link::LINKS_IN_FLIGHT_MAX),
                flows: chunks::Flows::new(&links, options.chunk_bytes),
                md5_pool: md5_pool::Md5Pool::new(memory.read_ahead_bytes()),
                memory,
                listing: Window::new(16, links.probe(Lane::Metadata)),
                scan_turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
                batching: Window::new(200, links.probe(Lane::Metadata)),
                links,
                inline_hedge: Hedge::default(),
                list_hedge: Hedge::default(),
                row_latency: TailLatency::default(),
                body_latency: TailLatency::default(),
                environment,
                options,
            }),
        }
    }

    /// Returns the source of time and randomness.
    pub fn environment(&self) -> &Environment {
        &self.inner.environment
    }

    /// Returns a signal that fires whenever the coordinator sees a sign that a newer layout exists.
    pub fn layout_wanted(&self) -> Arc<Notify> {
        self.inner.layout_wanted.clone()
    }

    /// Returns the current layout, or `None` until the cluster has formed.
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.inner.layout.borrow().clone()
    }

    /// Waits until this process has `version` of the layout, or a later one. Returns `false` on timeout.
    pub async fn await_layout(&self, version: u64, within: Duration) -> bool {
        self.inner.layout_wanted.notify_one();
        let mut layout = self.inner.layout.clone();
        let is_there = |layout: &Option<Arc<Layout>>| {
            layout
                .as_ref()
                .is_some_and(|layout| layout.version >= version)
        };
        let known = tokio::time::timeout(within, layout.wait_for(is_there)).await;
        known.is_ok_and(|known| known.is_ok())
    }

    /// Returns the largest size, in bytes, at which a body is stored inline: in the key's row, instead of in chunks.
    pub fn inline_max(&self) -> usize {
        self.inner.options.inline_max_bytes
    }

    /// Returns how much of a body a full chunk holds.
    pub fn chunk_bytes(&self) -> usize {
        self.inner.options.chunk_bytes
    }

    /// Returns how bodies are compressed, or `None` while the cluster's feature level does not allow it.
    pub fn packing(&self) -> Option<PackOptions> {
        let is_allowed = self.layout()?.level >= ringfort_ring::level::COMPRESSION;
        is_allowed.then_some(self.inner.options.packing)
    }

    /// Returns the memory budget for the small buffers of all requests together: HTTP buffers and inline bodies.
    pub fn request_memory_bytes(&self) -> usize {
        self.inner.memory.requests_bytes()
    }

    /// Returns how many chunks of a body may be in flight now, in addition to the chunk that its client is sending or receiving.
    fn chunks_in_flight(&self) -> usize {
        self.inner
            .memory
            .in_flight_max(self.inner.options.chunks_in_flight)
    }

    /// How many entries a scan lists at once.
    pub fn scan_page(&self) -> usize {
        self.inner.options.scan_page
    }

    /// Starts a new operation, with `operation_timeout` as its time limit.
    pub fn operation(&self, invocation: Option<InvocationDigest>) -> OperationContext {
        OperationContext {
            id: OperationId {
                id: self.inner.environment.random_id(),
                born: self
                    .inner
                    .environment
                    .tick()
                    .max(*self.inner.born_from.read()),
            },
            invocation,
            bypasses_governance: false,
            snapshots: Vec::new(),
            is_recorded: true,
            replaces_lost: false,
            deadline: Instant::now() + self.inner.options.operation_timeout,
        }
    }

    /// Waits until the nodes have capacity for another entry of a batch. Call it before the entry's [operation](Self::operation)
    /// begins.
    pub async fn batch_turn(&self) -> WindowPermit {
        self.inner.batching.enter(1).await
    }

    /// Records that a replica refused an operation because it started before the replica's cutoff time, `bound`. From now on, new
    /// operations get a start time of at least `bound`.
    ///
    /// Using the current time would not always be enough. A clock that ran ahead may have set the cutoff in the future, and a
    /// cutoff never moves back.
    fn note_bound(&self, bound: Timestamp) {
        let mut born_from = self.inner.born_from.write();
        *born_from = bound.max(*born_from);
    }

    /// Asks every node for its status.
    #[boxed]
    pub async fn node_statuses(&self) -> Vec<(NodeId, Result<NodeStatusReply, CallError>)> {
        self.ask_all_nodes(&NodeStatusRequest {}).await
    }

    /// Sends the same request to every node.
    pub async fn ask_all_nodes<C: Call + Clone + Sync>(
        &self,
        request: &C,
    ) -> Vec<(NodeId, Result<C::Reply, CallError>)> {
        let Some(layout) = self.layout() else {
            return Vec::new();
        };
        let asked = layout.nodes.iter().map(|node| async {
            let reply = self.ask_node(node.id, request.clone()).await;
            (node.id, reply)
        });
        futures_util::future::join_all(asked).await
    }

    /// Sends one node a request without a payload, such as a question about its status, and returns the reply.
    ///
    /// # Errors
    /// If the node does not answer, or refuses.
    pub async fn ask_node<C: Call>(&self, node: NodeId, request: C) -> Result<C::Reply, CallError> {
        let reply = self.call(node, Lane::Metadata, request, Bytes::new()).await;
        reply.map(|(reply, _)| reply)
    }

    /// Asks a control node to change the layout. Returns the version that contains the change.
    ///
    /// # Errors
    /// A sentence that says why the change was refused, or that no control node answers.
    #[boxed]
    pub async fn change_layout(&self, change: Bytes) -> Result<u64, String> {
        /// The timeout for a layout change. No change should ever take this long.
        const CHANGE_WITHIN: Duration = Duration::from_secs(15);
        let layout = self.layout().ok_or("the cluster has not formed yet")?;
        let (control, _) = layout.control_ids();

        let mut silent = Vec::new();
        let mut may_be_made = false;
        for node in control {
            let request = ChangeLayoutRequest {
                change: change.clone(),
            };
            match ask_node(&*self.inner.transport, node, request, CHANGE_WITHIN).await {
                Ok(ChangeLayoutReply::Changed { version }) => return Ok(version),
                // During an upgrade, this node may run software that is too old to parse the change. Try the next node.
                Ok(ChangeLayoutReply::Refused(why)) if is_for_newer_releases(&why) => {
                    silent.push(why);
                }
                // This refusal may only mean that the change has been made already. We asked another node earlier, which reported
                // a disk error but may have applied the change first.
                Ok(ChangeLayoutReply::Refused(why)) if may_be_made => {
                    return match why == UNCHANGED {
                        true => Ok(self.layout().map_or(0, |known| known.version)),
                        false => Err(format!("{why}; the change may already have been made")),
                    };
                }
                Ok(ChangeLayoutReply::Refused(why)) => return Err(why),
                // This node never got the request, so it is safe to ask another.
                Err(CallError::Unreachable(why)) => silent.push(why),
                // This node cannot write to its disk, but another can lead the change.
                Err(CallError::Refused(error)) if error.code == NodeErrorCode::Io => {
                    silent.push(error.to_string());
                    may_be_made = true;
                }
                Err(error) => {
                    return Err(format!(
                        "the layout may or may not have changed ({error}): check `ringfort layout show`"
                    ));
                }
            }
        }

        Err(format!(
            "no node of the control set can change the layout: {}",
            silent.join("; ")
        ))
    }

    /// Asks every node for the status of its garbage collection. Leaves out nodes that do not answer.
    pub async fn garbage_statuses(&self) -> Vec<(NodeId, GarbageStatusReply)> {
        let replies = self.ask_all_nodes(&GarbageStatusRequest {}).await;
        replies
            .into_iter()
            .filter_map(|(node, reply)| Some((node, reply.ok()?)))
            .collect()
    }

    async fn call<C: Call>(
        &self,
        node: NodeId,
        lane: Lane,
        request: C,
        payload: Bytes,
    ) -> Result<(C::Reply, Bytes), CallError> {
        let request = request.into_request();
        let deadline = self.inner.options.call_timeout;
        let timer = Timeline::current().and_then(|it| self.time(&request, Some(it)));
        let sent = (self.inner.transport).send(node, lane, request, payload, deadline);
        let reply = typed::<C>(sent.await);
        CallTimer::end(timer, &reply);
        self.note_reply(node, &reply);
        reply
    }

    /// Like [`Self::call`], but runs the call in the background and passes its result to `done`, which must be quick.
    ///
    /// Only a call that carries a chunk can be cancelled, to free its memory. Such a call runs in a task, whose handle is
    /// returned.
    fn start_call<C: Call>(
        &self,
        node: NodeId,
        lane: Lane,
        request: C,
        payload: Bytes,
        done: impl FnOnce(Result<(C::Reply, Bytes), CallError>) + Send + 'static,
    ) -> Option<AbortHandle> {
        let coordinator = self.clone();
        if lane == Lane::Chunks {
            let call = async move { done(coordinator.call(node, lane, request, payload).await) };
            return Some(tokio::spawn(Timeline::inherit(call)).abort_handle());
        }

        let request = request.into_request();
        let deadline = self.inner.options.call_timeout;
        let timer = Timeline::current().and_then(|it| self.time(&request, Some(it)));
        let done = Box::new(move |outcome| {
            let reply = typed::<C>(outcome);
            CallTimer::end(timer, &reply);
            coordinator.note_reply(node, &reply);
            done(reply);
        });
        Arc::clone(&self.inner.transport).start(node, lane, request, payload, deadline, done);
        None
    }

    fn note_reply<T>(&self, node: NodeId, reply: &Result<T, CallError>) {
        self.inner.health.note(node, reply);
        if let Err(CallError::Refused(refusal)) = reply
            && refusal.code == NodeErrorCode::NotMember
        {
            // The node says that its disk is not the replica that our layout names, so there is probably a newer layout.
            self.inner.layout_wanted.notify_one();
        }
    }
}
