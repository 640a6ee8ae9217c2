//! One connection to a node, shared by many calls at once: answers come in any order and are told apart by id.
//!
//! The connection's task sends the requests, watches their deadlines and hands out the answers, so a call needs neither a task nor
//! a timer of its own.

use super::calls::{Calls, Next};
use crate::error::{CallError, NodeError, NodeErrorCode};
use crate::frame::{Frame, FrameError, FrameType, Header, Label};
use crate::hello::{CurrentEra, Hello, PROTOCOLS, REPORTS_TIMEOUTS, Welcome};
use crate::identity::Name;
use crate::link::{
    FrameReader, LinkError, Liveness, Outbox, Outgoing, Progress, write_frames, write_one,
};
use crate::message::{self, Request, Response};
use crate::metrics;
use crate::release::Release;
use crate::socket::{Bypass, Encrypted};
use crate::transport::{Lane, Outcome};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_types::id::Payload;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Options for one connection.
#[derive(Clone)]
pub(crate) struct ConnectionOptions {
    pub(crate) lane: Lane,
    pub(crate) in_flight_max: usize,
    pub(crate) liveness: Liveness,
    pub(crate) era: Arc<CurrentEra>,
}

/// A handle on a connection. The connection closes when the last handle is gone and all calls have ended.
#[derive(Clone)]
pub(crate) struct Connection(Arc<Handle>);

struct Handle(Arc<Shared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.change(|state| state.is_abandoned = true);
    }
}

struct Shared {
    lane: Lane,
    era: Arc<CurrentEra>,
    /// The node's release.
    release: Release,
    traffic: metrics::Traffic,
    progress: Arc<Progress>,
    state: Mutex<State>,
    /// Notified when there is something to send, or nothing is left to do.
    writer: Notify,
    /// Notified when a call has to end before the time that the task sleeps until.
    timer: Notify,
    /// True once the node has asked for no new calls, or the connection has ended.
    leaving: watch::Sender<bool>,
}

struct State {
    calls: Calls<EncodedRequest, Waiter>,
    /// When the task next looks for overdue calls.
    checks_at: Option<Instant>,
    is_abandoned: bool,
    ended: Option<CallError>,
}

impl State {
    fn is_done(&self) -> bool {
        self.is_abandoned && self.calls.is_empty()
    }
}

/// A request that waits for its turn.
struct EncodedRequest {
    kind: u16,
    body: Vec<u8>,
    payload: Payload,
}

/// Whoever gets the answer. It may hold a handle, so it must be neither called nor dropped while the state is locked.
struct Waiter {
    kind: u16,
    done: Box<dyn FnOnce(Result<Answer, CallError>) + Send>,
}

/// An answer of the right kind, not yet decoded.
pub(crate) struct Answer {
    kind: u16,
    body: Bytes,
    payload: Payload,
}

impl Answer {
    pub(crate) fn decode(self) -> Outcome {
        Ok((Response::decode(self.kind, &self.body)?, self.payload))
    }
}

impl Connection {
    /// Says hello on a fresh stream, awaits the welcome, and starts the connection's task.
    /// Cancelling drops the stream: nothing else was done.
    pub(crate) async fn open(
        mut stream: impl Encrypted,
        name: Option<&Name>,
        sender: &Name,
        options: ConnectionOptions,
    ) -> Result<Self, CallError> {
        let liveness = options.liveness;
        let (protocol_min, protocol_max) = PROTOCOLS;
        let mut hello = Hello {
            protocol_min,
            protocol_max,
            cluster: Some(sender.cluster),
            sender: sender.id,
            role: sender.role,
            lane: options.lane.number(),
            extensions: Release::own().to_extensions(),
        };
        hello.extensions.push(REPORTS_TIMEOUTS);
        say_hello(&mut stream, &hello, &options.era, liveness.stall_max).await?;
        let mut greeting = FrameReader::unbuffered(&mut stream, liveness.silence_max);
        let welcome = read_welcome(&mut greeting).await?;
        expect_cluster(&welcome, sender.cluster)?;
        if name.is_some_and(|name| name.id != welcome.node) {
            return Err(broken("the node's welcome does not match its certificate"));
        }
        let release = Release::of(&welcome.extensions)?;
        let (bypass_in, bypass_out) = (stream.bypass(), stream.bypass());
        let (read, write) = tokio::io::split(stream);
        let mut reader = FrameReader::new(read, liveness.silence_max);
        reader.set_bypass(bypass_in);
        let shared = Arc::new(Shared {
            lane: options.lane,
            era: options.era,
            release,
            traffic: metrics::Traffic::of(options.lane),
            progress: reader.progress(),
            state: Mutex::new(State {
                calls: Calls::new(options.in_flight_max),
                checks_at: None,
                is_abandoned: false,
                ended: None,
            }),
            writer: Notify::new(),
            timer: Notify::new(),
            leaving: watch::Sender::new(false),
        });
        tokio::spawn(run(
            TaskGuard(Arc::clone(&shared)),
            reader,
            write,
            bypass_out,
            liveness,
        ));
        Ok(Self(Arc::new(Handle(shared))))
    }

    fn shared(&self) -> &Shared {
        &self.0.0
    }

    /// Whether new calls may use it.
    pub(crate) fn is_open(&self) -> bool {
        !*self.shared().leaving.borrow()
    }

    /// Whether at least a quarter of its call slots are in use.
    pub(crate) fn is_busy(&self) -> bool {
        self.shared().state.lock().calls.is_busy()
    }

    /// Whether calls take long although data moves.
    pub(crate) fn is_congested(&self) -> bool {
        let (moved_at, now) = (self.shared().progress.moved_at(), Instant::now());
        self.shared().state.lock().calls.is_congested(moved_at, now)
    }

    /// Waits until it stops taking new calls.
    pub(crate) fn left(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut leaving = self.shared().leaving.subscribe();
        async move {
            // An error means that the connection is gone.
            let _ = leaving.wait_for(|is_leaving| *is_leaving).await;
        }
    }

    /// Sends a request and awaits its answer. Cancelling tells the node that the caller is gone.
    pub(crate) async fn call(
        self,
        request: Request,
        payload: Payload,
        deadline: Instant,
    ) -> Outcome {
        let (sender, answered) = oneshot::channel();
        // A caller that has gone needs no answer.
        let done = |answer| drop(sender.send(answer));
        let id = self.start(&request, payload, deadline, done);
        let _call = id.map(|id| CancelOnDrop(self.shared(), id));
        answered.await.unwrap_or_else(|_| Err(closed()))?.decode()
    }

    /// Starts a call, and returns its id unless it fails at once. `done` is called exactly once, unless the call is cancelled. It
    /// usually runs in the connection's task, so it must be quick.
    pub(crate) fn start(
        &self,
        request: &Request,
        payload: Payload,
        deadline: Instant,
        done: impl FnOnce(Result<Answer, CallError>) + Send + 'static,
    ) -> Option<u64> {
        let shared = self.shared();
        // A node that cannot read the current stored formats counts as absent. It may only be asked for its release.
        if let Err(why) = shared.release.admit("the node", shared.era.level())
            && !matches!(request, Request::Releases(_))
        {
            done(Err(broken(&why.message)));
            return None;
        }
        let (kind, disk, body) = (request.kind(), request.disk(), request.encode());
        let mut state = shared.state.lock();
        if let Some(error) = state.ended.clone() {
            drop(state);
            done(Err(error));
            return None;
        }
        let done = Box::new(done);
        let request = EncodedRequest {
            kind,
            body,
            payload,
        };
        let id = state.calls.add(
            disk,
            request,
            deadline,
            Waiter { kind, done },
            Instant::now(),
        );
        let is_earliest = state.checks_at.is_none_or(|at| deadline < at);
        drop(state);
        shared.writer.notify_one();
        if is_earliest {
            shared.timer.notify_one();
        }
        Some(id)
    }
}

/// A call that is awaited. If dropped before its answer, it is forgotten here and cancelled on the node.
struct CancelOnDrop<'a>(&'a Shared, u64);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        drop(self.0.change(|state| state.calls.cancel(self.1)));
    }
}

impl Shared {
    /// Changes the state, and wakes the writer if that gives it something to do.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        let has_work = state.calls.has_next() || state.is_done();
        drop(state);
        if has_work {
            self.writer.notify_one();
        }
        changed
    }

    /// Ends a call with what `outcome` makes of its kind. Does nothing if the caller has given up.
    fn finish(&self, id: u64, outcome: impl FnOnce(u16) -> Result<Answer, CallError>) {
        if let Some(Waiter { kind, done }) =
            self.change(|state| state.calls.finish(id, Instant::now()))
        {
            done(outcome(kind));
        }
    }

    /// Checks the answer to a request of this kind.
    fn judge(
        &self,
        kind: u16,
        header: &Header,
        body: Bytes,
        payload: Payload,
    ) -> Result<Answer, CallError> {
        self.traffic.received(body.len() + payload.len());
        let own_era = self.era.get();
        if header.era < own_era && !message::may_answer_in_any_era(kind) {
            let what = format!(
                "the answer is from era {}, but this is era {}",
                header.era.0, own_era.0
            );
            return Err(NodeError::new(NodeErrorCode::WrongCluster, what).into());
        }
        if header.frame_type == FrameType::Error {
            return Err(CallError::Refused(message::decode(&body)?));
        }
        if header.kind != kind {
            let what = format!("asked for kind {kind}, answered with kind {}", header.kind);
            return Err(NodeError::malformed(what).into());
        }
        Ok(Answer {
            kind,
            body,
            payload,
        })
    }

    /// The frame to send. `None` if the request does not fit in one, which ends its call.
    fn frame_of(&self, next: Next<EncodedRequest>) -> Option<Frame> {
        let era = self.era.get();
        let (id, limit, request) = match next {
            Next::Request { id, limit, request } => (id, limit, request),
            Next::Cancel(id) => {
                let cancel = Label::plain(FrameType::Cancel, era);
                return Some(Frame::bare(Label { id, ..cancel }));
            }
        };
        let label = Label {
            frame_type: FrameType::Request,
            kind: request.kind,
            id,
            deadline_ms: u32::try_from(limit.as_millis()).unwrap_or(u32::MAX).max(1),
            era,
        };
        Frame::new(label, &request.body, request.payload)
            .inspect(|frame| self.traffic.sent(frame.wire_len()))
            .map_err(|error| self.finish(id, |_| Err(too_long(error))))
            .ok()
    }

    /// Ends calls at their deadlines. It sleeps until the earliest one, even if that call is answered meanwhile, so it wakes
    /// about once per timeout.
    async fn expire_calls(&self) -> ! {
        loop {
            let (overdue, checks_at) = self.change(|state| {
                let overdue = state.calls.expire(self.progress.moved_at(), Instant::now());
                state.checks_at = state.calls.deadline();
                (overdue, state.checks_at)
            });
            for waiter in overdue {
                (waiter.done)(Err(CallError::TimedOut));
            }
            match checks_at {
                Some(at) => drop(timeout_at(at, self.timer.notified()).await),
                None => self.timer.notified().await,
            }
        }
    }

    /// Fails all calls, now and in future. Only the first error counts.
    fn end(&self, error: CallError) {
        let (error, waiters) = self.change(|state| {
            (
                state.ended.get_or_insert(error).clone(),
                state.calls.drain(),
            )
        });
        self.leaving.send_replace(true);
        for waiter in waiters {
            (waiter.done)(Err(error.clone()));
        }
    }
}

impl Outbox for &Shared {
    type Hold = ();

    async fn next(&mut self) -> Option<Outgoing<()>> {
        loop {
            if let Some(outgoing) = self.ready() {
                return Some(outgoing);
            }
            if self.state.lock().is_done() {
                return None;
            }
            self.writer.notified().await;
            // Let other tasks that are about to send join this batch.
            tokio::task::yield_now().await;
        }
    }

    fn ready(&mut self) -> Option<Outgoing<()>> {
        loop {
            let next = self.state.lock().calls.next(Instant::now())?;
            if let Some(frame) = self.frame_of(next) {
                return Some(Outgoing { frame, hold: () });
            }
        }
    }
}

/// Belongs to the connection's task, so that no call is left waiting however that ends.
struct TaskGuard(Arc<Shared>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.end(closed());
    }
}

/// Sends the hello.
pub(crate) async fn say_hello<S: AsyncWrite + Unpin>(
    stream: &mut S,
    hello: &Hello,
    era: &CurrentEra,
    stall_max: Duration,
) -> Result<(), CallError> {
    let label = Label::plain(FrameType::Hello, era.get());
    let frame = Frame::new(label, &message::encode(hello), Bytes::new()).map_err(too_long)?;
    write_one(stream, frame, stall_max)
        .await
        .map_err(unreachable)
}

/// Reads the answer to a hello.
pub(crate) async fn read_welcome<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
) -> Result<Welcome, CallError> {
    let header = reader.header().await.map_err(unreachable)?;
    let (body, _) = reader.data(&header).await.map_err(unreachable)?;
    match header.frame_type {
        FrameType::Welcome => Ok(message::decode(&body)?),
        FrameType::Error => Err(CallError::Refused(message::decode(&body)?)),
        other => Err(broken(&format!(
            "received a {other:?} instead of a welcome"
        ))),
    }
}

fn expect_cluster(welcome: &Welcome, cluster: ClusterId) -> Result<(), CallError> {
    if welcome.cluster == cluster {
        return Ok(());
    }
    let what = format!(
        "the node belongs to cluster {}, not {cluster}",
        welcome.cluster
    );
    Err(NodeError::new(NodeErrorCode::WrongCluster, what).into())
}

async fn run<R, W>(
    running: TaskGuard,
    mut reader: FrameReader<R>,
    mut write: W,
    bypass: Option<Box<dyn Bypass>>,
    liveness: Liveness,
) where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let shared = &*running.0;
    let _open = metrics::OpenConnection::new(shared.lane);
    // Both halves live in one task: they share the TLS state, and would wait for each other's lock otherwise. When one half ends,
    // the other is dropped.
    let end = tokio::select! {
        end = read_answers(shared, &mut reader) => end,
        end = write_frames(&mut write, bypass, shared, liveness, &shared.era, &shared.progress) => end,
        never = shared.expire_calls() => never,
    };
    shared.end(end.map_or_else(unreachable, |()| closed()));
    // Shut down cleanly, so that the node does not mistake this for a failure.
    let _ = timeout(liveness.stall_max, write.shutdown()).await;
}

async fn read_answers<R: AsyncRead + Unpin>(
    shared: &Shared,
    reader: &mut FrameReader<R>,
) -> Result<(), LinkError> {
    loop {
        let header = reader.header().await?;
        let (body, payload) = reader.data(&header).await?;
        match header.frame_type {
            FrameType::Response | FrameType::Error if header.id != 0 => {
                shared.finish(header.id, |kind| shared.judge(kind, &header, body, payload));
            }
            FrameType::Cancel => {
                shared.state.lock().calls.note_timeout(Instant::now());
                shared.finish(header.id, |_| Err(CallError::TimedOut));
            }
            FrameType::Heartbeat => {}
            FrameType::GoAway => {
                shared.leaving.send_replace(true);
            }
            other => return Err(LinkError::Protocol(format!("an unexpected {other:?}"))),
        }
    }
}

fn closed() -> CallError {
    broken("the connection was closed")
}

pub(crate) fn broken(why: &str) -> CallError {
    CallError::Unreachable(why.to_owned())
}

#[allow(clippy::needless_pass_by_value, reason = "shaped for `map_err`")]
pub(crate) fn unreachable(error: LinkError) -> CallError {
    CallError::Unreachable(error.to_string())
}

#[allow(clippy::needless_pass_by_value, reason = "shaped for `map_err`")]
pub(crate) fn too_long(error: FrameError) -> CallError {
    NodeError::malformed(error.to_string()).into()
}

/// The node that the handshake authenticated.
pub(crate) fn node_of(name: Option<Name>) -> Result<NodeId, CallError> {
    name.map(|name| name.id)
        .ok_or_else(|| broken("the node presented no certificate"))
}
