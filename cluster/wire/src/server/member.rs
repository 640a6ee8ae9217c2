//! A member's connection: many requests at once, answered in any order.

use super::limits::{RequestPermit, acquire, semaphore};
use super::serial_executor::SerialExecutor;
use super::{Shared, Stream, error_frame, expect, finish, stopped, unavailable};
use crate::error::{NodeError, NodeErrorCode};
use crate::frame::{Frame, FrameType, Header, Label, OF_REGISTERS};
use crate::hello::Accepted;
use crate::identity::Name;
use crate::link::{FrameReader, LinkError, Outgoing, write_frames};
use crate::message::Delivery;
use crate::message::{Request, Response, may_ask_in_any_era};
use crate::metrics;
use crate::release::Release;
use crate::socket::Bypass;
use crate::transport::{BoxFuture, Lane};
use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use ringfort_types::id::Payload;
use std::collections::hash_map::{Entry, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout, timeout_at};

/// How often a connection looks for requests that are past their deadline and have not noticed it.
const OVERDUE_CHECK_EVERY: Duration = Duration::from_millis(250);

type Queue = mpsc::Sender<Outgoing<Option<RequestPermit>>>;
/// A request's name, and the service's work on it.
type StartedRequest = (
    &'static str,
    BoxFuture<Result<(Response, Payload), NodeError>>,
);

struct Connection {
    shared: Arc<Shared>,
    name: Name,
    lane: Lane,
    release: Release,
    has_bypass: bool,
    traffic: metrics::Traffic,
    permits: Arc<Semaphore>,
    queue: Queue,
    executor: Arc<SerialExecutor>,
    /// Requests by id, with their deadlines.
    under_way: Mutex<HashMap<u64, (Task, Instant)>>,
    is_draining: AtomicBool,
}

/// The task that answers a request.
enum Task {
    Serial(async_task::Task<()>),
    Spawned(AbortHandle),
}

impl Task {
    fn abort(self) {
        match self {
            Self::Serial(task) => drop(task),
            Self::Spawned(task) => task.abort(),
        }
    }

    /// Lets it run to its end.
    fn detach(self) {
        if let Self::Serial(task) = self {
            task.detach();
        }
    }
}

/// Serves until the peer leaves, the connection breaks, or the server has been drained. The peer's unfinished requests are then
/// dropped, because nobody awaits them.
pub(super) async fn serve(
    shared: &Arc<Shared>,
    name: Name,
    accepted: Accepted,
    mut reader: FrameReader<ReadHalf<Stream>>,
    mut write: WriteHalf<Stream>,
    bypass: Option<Box<dyn Bypass>>,
) -> Result<(), LinkError> {
    let Accepted { lane, release, .. } = accepted;
    let on_connection_max = shared.options.lane(lane).on_connection_max;
    let (queue, queued) = mpsc::channel(on_connection_max + 1);
    let connection = Arc::new(Connection {
        shared: Arc::clone(shared),
        name,
        lane,
        release,
        has_bypass: bypass.is_some(),
        traffic: metrics::Traffic::of(lane),
        permits: semaphore(on_connection_max),
        queue,
        executor: SerialExecutor::new(),
        under_way: Mutex::default(),
        is_draining: AtomicBool::new(false),
    });
    let (liveness, progress) = (shared.options.liveness, reader.progress());
    // One task for both halves: they share the TLS state, and would wait for each other's lock otherwise.
    let end = tokio::select! {
        end = connection.read_requests(&mut reader) => end,
        end = write_frames(&mut write, bypass, queued, liveness, &shared.era, &progress) => end,
        () = connection.drain() => Ok(()),
    };
    match end {
        Ok(()) | Err(LinkError::Closed) => finish(&mut write, liveness.stall_max).await,
        Err(error) => Err(error),
    }
}

impl Connection {
    async fn read_requests(
        self: &Arc<Self>,
        reader: &mut FrameReader<ReadHalf<Stream>>,
    ) -> Result<(), LinkError> {
        let _requests = AbortOnDrop(self);
        let mut checked_at = Instant::now();
        loop {
            let header = reader.header().await?;
            if checked_at.elapsed() >= OVERDUE_CHECK_EVERY {
                checked_at = Instant::now();
                self.abort_overdue(checked_at);
            }
            match header.frame_type {
                FrameType::Request => {
                    let limits = &self.shared.limits;
                    let permit = limits.request(self.lane, &self.permits, &header).await;
                    let (body, payload) = reader.data(&header).await?;
                    self.traffic.received(body.len() + payload.len());
                    self.start(header, body, payload, permit)?;
                }
                FrameType::Cancel => {
                    expect(&header, FrameType::Cancel, 0)?;
                    // `None` if it was already answered. The service's contract makes it safe to drop a handler.
                    if let Some((task, _)) = self.under_way.lock().remove(&header.id) {
                        task.abort();
                    }
                }
                FrameType::Heartbeat | FrameType::GoAway => {
                    expect(&header, header.frame_type, 0)?;
                }
                other => return Err(LinkError::Protocol(format!("an unexpected {other:?}"))),
            }
        }
    }

    /// A request that blocks its thread on a hung disk cannot notice its own deadline, and the caller relies on hearing of it.
    fn abort_overdue(&self, now: Instant) {
        let mut under_way = self.under_way.lock();
        let overdue = under_way
            .iter()
            .filter(|(_, (_, deadline))| *deadline + OVERDUE_CHECK_EVERY <= now);
        let overdue: Vec<u64> = overdue.map(|(id, _)| *id).collect();
        for id in overdue {
            // If the queue is full, the next check tries again.
            let send = |frame| self.queue.try_send(Outgoing { frame, hold: None }).is_ok();
            if send(self.timeout_frame(id))
                && let Some((task, _)) = under_way.remove(&id)
            {
                task.abort();
            }
        }
    }

    /// Tells the caller that its request has timed out.
    fn timeout_frame(&self, id: u64) -> Frame {
        let cancel = Label::plain(FrameType::Cancel, self.shared.era.get());
        Frame::bare(Label { id, ..cancel })
    }

    /// Starts a task that answers the request.
    fn start(
        self: &Arc<Self>,
        header: Header,
        body: Bytes,
        payload: Payload,
        permit: RequestPermit,
    ) -> Result<(), LinkError> {
        // Hold the lock until the task is registered, so that it cannot remove its entry before that.
        let mut under_way = self.under_way.lock();
        let Entry::Vacant(entry) = under_way.entry(header.id) else {
            let what = format!("request {} is already in progress", header.id);
            return Err(LinkError::Protocol(what));
        };
        let label = Label {
            kind: header.kind,
            id: header.id,
            ..Label::plain(FrameType::Response, self.shared.era.get())
        };
        let limit = Duration::from_millis(header.deadline_ms.into());
        let deadline = Instant::now() + limit.min(self.shared.options.deadline_max);
        let admitted = self.judge(&header);
        let connection = Arc::clone(self);
        let answer = async move {
            let frame = match admitted.and_then(|()| connection.begin(header.kind, &body, payload))
            {
                Ok(begun) => connection.run(label, deadline, begun).await,
                Err(error) => error_frame(label, &error),
            };
            if let Some((task, _)) = connection.under_way.lock().remove(&header.id) {
                task.detach();
            }
            let hold = Some(permit);
            // If the queue is gone, so is the peer.
            let _ = connection.queue.send(Outgoing { frame, hold }).await;
        };
        let task = match OF_REGISTERS.contains(&header.kind) {
            true => Task::Serial(self.executor.spawn(answer)),
            false => Task::Spawned(tokio::spawn(answer).abort_handle()),
        };
        entry.insert((task, deadline));
        Ok(())
    }

    /// Hands a request to the service. A decoded request is large, so it is kept out of the task, which is copied as it starts.
    fn begin(&self, kind: u16, body: &[u8], payload: Payload) -> Result<StartedRequest, NodeError> {
        let mut request = Request::decode(kind, body)?;
        if let Request::FetchSealedChunk(fetch) = &mut request
            && self.has_bypass
        {
            fetch.delivery = Delivery::File;
        }
        let name = request.name();
        let handle = || {
            self.shared
                .service
                .handle(self.name.peer(), request, payload)
        };
        // A panic here is reported like one in the future.
        let handled = catch_unwind(AssertUnwindSafe(|| self.lane.enter(handle)))
            .unwrap_or_else(|panic| Box::pin(async { resume_unwind(panic) }));
        Ok((name, handled))
    }

    /// The answer's frame, or a Cancel if the deadline has passed.
    async fn run(&self, label: Label, deadline: Instant, (name, handled): StartedRequest) -> Frame {
        let shared = &self.shared;
        let asked = (label.kind, name);
        let started = Instant::now();
        let outcome = timeout_at(deadline, AssertUnwindSafe(handled).catch_unwind()).await;
        let took = started.elapsed();
        let (frame, outcome) = match outcome {
            Err(_) => (self.timeout_frame(label.id), "expired"),
            Ok(Err(_)) => {
                let error = unavailable("the service failed; the outcome is unknown");
                (error_frame(label, &error), "panicked")
            }
            Ok(Ok(Err(error))) => (error_frame(label, &error), "refused"),
            Ok(Ok(Ok((response, payload)))) => (self.response(label, &response, payload), "ok"),
        };
        shared.served.note(asked, self.lane, took, outcome);
        frame
    }

    fn response(&self, label: Label, response: &Response, payload: Payload) -> Frame {
        let frame = if let Response::FetchSealedChunk(reply) = response
            && let Some(file) = &reply.file
        {
            Frame::of_file(label, &response.encode(), file.clone())
        } else {
            Frame::new(label, &response.encode(), payload)
        };
        match frame {
            Ok(frame) => {
                self.traffic.sent(frame.wire_len());
                frame
            }
            Err(error) => {
                let error = NodeError::malformed(error.to_string());
                error_frame(label, &error)
            }
        }
    }

    fn judge(&self, header: &Header) -> Result<(), NodeError> {
        if self.is_draining.load(Ordering::Acquire) {
            return Err(unavailable("the node is stopping"));
        }
        let era = self.shared.era.get();
        if header.era < era && !may_ask_in_any_era(header.kind) {
            let what = format!("era {} is over: this is era {}", header.era.0, era.0);
            return Err(NodeError::new(NodeErrorCode::WrongCluster, what));
        }
        // The level may have been raised since the hello.
        self.release.admit("this process", self.shared.era.level())
    }

    /// On shutdown, asks the peer to leave and waits until all requests in progress have been answered.
    async fn drain(&self) {
        let mut stop = self.shared.shutdown.clone();
        stopped(&mut stop).await;
        self.is_draining.store(true, Ordering::Release);
        let go_away = Outgoing {
            frame: Frame::bare(Label::plain(FrameType::GoAway, self.shared.era.get())),
            hold: None,
        };
        let drained = async {
            // The queue's other end lives as long as this future.
            let _ = self.queue.send(go_away).await;
            let limit = self.shared.options.lane(self.lane).on_connection_max;
            // Permits come back when answers have been written.
            let all = u32::try_from(limit.max(1)).unwrap_or(u32::MAX);
            drop(acquire(&self.permits, all).await);
        };
        if timeout(self.shared.options.drain_max, drained)
            .await
            .is_err()
        {
            tracing::warn!(peer = %self.name, "dropped requests that took longer than the drain timeout");
        }
    }
}

/// Aborts all of a connection's requests when its reader stops.
struct AbortOnDrop<'a>(&'a Connection);

impl Drop for AbortOnDrop<'_> {
    fn drop(&mut self) {
        let under_way = std::mem::take(&mut *self.0.under_way.lock());
        under_way.into_values().for_each(|(task, _)| task.abort());
    }
}
