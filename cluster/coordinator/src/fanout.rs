//! Sends one request to many replicas and yields the answers as they arrive.
//!
//! Each call runs to completion. A majority is enough to answer the client, but the other replicas must still get the write.
//!
//! A Read or a Prepare needs only a majority. So a busy coordinator sends it to a majority first, and keeps the other replicas as
//! *spares*. It asks the spares only if the first answers are late or decide nothing.

use super::Coordinator;
use super::view::Place;
use bytes::Bytes;
use ringfort_ring::id::NodeId;
use ringfort_ring::invariant;
use ringfort_ring::quorum::Replica;
use ringfort_wire::error::CallError;
use ringfort_wire::message::Call;
use ringfort_wire::transport::Lane;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

/// A replica's answer, with its payload.
pub(super) type Answer<R> = (Replica, Result<(R, Bytes), CallError>);

/// The pending answers to a request.
pub(super) struct Answers<R> {
    /// Receives the replicas' responses. Each is boxed, because the channel allocates room for 32 items at once.
    receiver: mpsc::UnboundedReceiver<Box<Answer<R>>>,
    /// Handles that cancel the calls which carry chunks. Other calls cannot be cancelled.
    transfers: Vec<AbortHandle>,
    /// The number of calls whose answers the caller has not taken yet.
    awaited: usize,
    spares: Option<SpareReplicas>,
}

/// The replicas that a request has left out so far, because it went to a majority first.
struct SpareReplicas {
    /// When to stop waiting for the first calls, and ask the spare replicas.
    due: Instant,
    /// The replicas that were asked first and have answered.
    heard: Vec<Replica>,
    /// Closes when all the replicas that were asked first have answered.
    first_calls: oneshot::Receiver<()>,
    ask: Box<AskSpares>,
}

/// State shared by the calls of a request that goes to only a majority of the replicas at first. The first call to succeed
/// records its latency.
struct FirstCalls {
    _pending: oneshot::Sender<()>,
    coordinator: Coordinator,
    began: Instant,
    is_timed: AtomicBool,
}

/// Sends the request to the replicas that were left out at first. The argument lists the replicas that have already responded.
/// Returns the number of calls started.
type AskSpares = dyn FnOnce(&[Replica]) -> usize + Send + Sync;

impl<R> Answers<R> {
    fn new(receiver: mpsc::UnboundedReceiver<Box<Answer<R>>>, awaited: usize) -> Self {
        Self {
            receiver,
            transfers: Vec::new(),
            awaited,
            spares: None,
        }
    }

    /// Gives the replicas that were asked first at least until `due` to answer, before the spare replicas are asked.
    pub(super) fn postpone_spares(&mut self, due: Instant) {
        if let Some(spares) = &mut self.spares {
            spares.due = spares.due.max(due);
        }
    }

    /// Waits until the replicas that were asked first have all answered, or are late. This lets the caller wake once, instead of
    /// once per answer.
    ///
    /// Returns immediately if all replicas were asked from the start. Must not be called twice.
    pub(super) async fn wait_for_first_calls(&mut self) {
        if let Some(spares) = &mut self.spares {
            // The result does not matter here: `next` finds out whether the replicas answered or were late.
            let _ = timeout_at(spares.due, &mut spares.first_calls).await;
        }
    }

    /// Waits for the next answer. Returns `None` when all replicas have answered. Cancel-safe.
    ///
    /// Asks the spare replicas once those that were asked first have all answered, or are late.
    pub(super) async fn next(&mut self) -> Option<Answer<R>> {
        if let Some(spares) = &self.spares
            && self.awaited > 0
            && let Ok(answer) = timeout_at(spares.due, self.receiver.recv()).await
        {
            return answer.map(|answer| self.taken(*answer));
        }
        if let Some(spares) = self.spares.take() {
            self.awaited += (spares.ask)(&spares.heard);
        }
        self.receiver.recv().await.map(|answer| self.taken(*answer))
    }

    fn taken(&mut self, answer: Answer<R>) -> Answer<R> {
        self.awaited -= 1;
        if let Some(spares) = &mut self.spares {
            spares.heard.push(answer.0);
        }
        answer
    }

    /// Makes sure that no spare replica is asked from now on. Returns how many answers are still to come.
    pub(super) fn drop_spares(&mut self) -> usize {
        self.spares = None;
        self.awaited
    }

    /// Returns an answer that has already arrived, without waiting.
    pub(super) fn ready(&mut self) -> Option<Answer<R>> {
        self.receiver
            .try_recv()
            .ok()
            .map(|answer| self.taken(*answer))
    }

    /// Cancels the chunk transfers that are still in progress. Their answers reach neither the caller nor its `watch` callback.
    pub(super) fn abort(self) {
        for transfer in self.transfers {
            transfer.abort();
        }
    }
}

#[cfg(test)]
impl<R> Answers<R> {
    /// Yields exactly these answers.
    pub(super) fn of(answers: impl IntoIterator<Item = Answer<R>>) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        for answer in answers {
            let _ = sender.send(Box::new(answer));
        }
        let awaited = receiver.len();
        Self::new(receiver, awaited)
    }
}

/// How many consecutive requests a busy coordinator sends to the same majority of replicas.
///
/// A busy coordinator asks only a majority at first. Keeping the same one for a while lets the requests travel in batches.
const ROUNDS_PER_TURN: usize = 256;

/// How busy a coordinator is.
#[derive(Default)]
pub(super) struct Load {
    /// Each operation in progress holds a clone, so the reference count gives their number.
    operations: Arc<()>,
    rounds: AtomicUsize,
}

impl Load {
    /// Counts an operation as in progress until the returned guard is dropped.
    pub(super) fn enter(&self) -> Arc<()> {
        Arc::clone(&self.operations)
    }

    fn operations(&self) -> usize {
        Arc::strong_count(&self.operations) - 1
    }
}

/// How far a replica is from this process. Nearer replicas sort first, and are preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Distance {
    InProcess,
    SameZone,
    OtherZone,
    SlowOrSilent,
}

impl Coordinator {
    pub(super) fn distance(&self, place: &Place, replica: Replica, node: NodeId) -> Distance {
        if self.inner.health.is_asked_last(replica, node) {
            Distance::SlowOrSilent
        } else if self.inner.transport.is_local(node) {
            Distance::InProcess
        } else if place.view.is_far(node) {
            Distance::OtherZone
        } else {
            Distance::SameZone
        }
    }

    /// Returns a partition's replicas, best first, and how many of them to ask at once: all, or a majority if this coordinator is
    /// busy.
    pub(super) fn choose(&self, place: &Place, needs_all: bool) -> (Vec<(Replica, NodeId)>, usize) {
        let mut recipients = place.recipients();
        let load = &self.inner.load;
        let round = load.rounds.fetch_add(1, Ordering::Relaxed);
        let all = recipients.len();
        let mut count = all;
        if !needs_all && load.operations() >= self.inner.options.busy_from && !place.rule.is_joint()
        {
            count = place.rule.size().min(all);
            // Sort by node, so that rounds in different partitions prefer the same nodes.
            recipients.sort_unstable_by_key(|(_, node)| *node);
            recipients.rotate_left(round / ROUNDS_PER_TURN % all.max(1));
        }

        recipients.sort_by_key(|&(replica, node)| {
            let distance = self.distance(place, replica, node);
            (
                distance == Distance::SlowOrSilent,
                self.inner.health.is_late(replica.disk),
                distance,
            )
        });

        let is_quorum = |asked: &[(Replica, NodeId)]| {
            place
                .rule
                .holds(|member| asked.iter().any(|(replica, _)| *replica == member))
        };
        invariant!(
            count == all || is_quorum(&recipients[..count]),
            "a round that leaves replicas out still asks a majority"
        );
        (recipients, count)
    }

    /// Sends a request without a payload to the first `count` recipients. The others are spares, which are asked only if needed.
    pub(super) fn fan_out_first<C: Call>(
        &self,
        recipients: Vec<(Replica, NodeId)>,
        count: usize,
        request: impl Fn(Replica) -> C + Send + Sync + 'static,
    ) -> Answers<C::Reply> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let coordinator = self.clone();
        let inner = Arc::clone(&self.inner);
        let ask = move |recipients: &[(Replica, NodeId)], held: Option<Arc<FirstCalls>>| {
            let request = |replica| (request(replica), Bytes::new());
            // Each call drops its clone of `held` after delivering its answer. The last drop closes `first_calls`.
            let hold = move |_, reply: &Result<(C::Reply, Bytes), CallError>| {
                if let (Some(calls), Ok(_)) = (&held, reply)
                    && !calls.is_timed.swap(true, Ordering::Relaxed)
                {
                    let latency = &calls.coordinator.inner.row_latency;
                    latency.note(calls.began.elapsed());
                }
            };
            coordinator.start_calls(Lane::Metadata, recipients, request, hold, &sender);
            recipients.len()
        };

        let (held, first_calls) = (count < recipients.len()).then(oneshot::channel).unzip();
        let held = held.map(|pending| FirstCalls {
            _pending: pending,
            coordinator: self.clone(),
            began: Instant::now(),
            is_timed: AtomicBool::new(false),
        });
        let mut answers = Answers::new(receiver, ask(&recipients[..count], held.map(Arc::new)));

        answers.spares = first_calls.map(|first_calls| SpareReplicas {
            due: Instant::now() + self.inner.row_latency.patience(),
            heard: Vec::new(),
            first_calls,
            ask: Box::new(move |heard| {
                // Mark a replica as late only if another has answered. If none has, this process may be the slow one.
                let late = recipients[..count]
                    .iter()
                    .filter(|(replica, _)| !heard.is_empty() && !heard.contains(replica));
                late.for_each(|(replica, _)| inner.health.note_late(replica.disk));
                ask(&recipients[count..], None)
            }),
        });
        answers
    }

    /// Sends `request(replica)` to every recipient.
    pub(super) fn fan_out<C: Call>(
        &self,
        lane: Lane,
        recipients: &[(Replica, NodeId)],
        request: impl FnMut(Replica) -> (C, Bytes),
    ) -> Answers<C::Reply> {
        self.fan_out_watched(lane, recipients, request, |_, _| {})
    }

    /// As [`Coordinator::fan_out`]; `watch` sees every answer, even those that arrive after the caller has stopped waiting.
    pub(super) fn fan_out_watched<C: Call>(
        &self,
        lane: Lane,
        recipients: &[(Replica, NodeId)],
        request: impl FnMut(Replica) -> (C, Bytes),
        watch: impl Fn(Replica, &Result<(C::Reply, Bytes), CallError>) + Clone + Send + 'static,
    ) -> Answers<C::Reply> {
        let (sender, receiver) = mpsc::unbounded_channel();
        Answers {
            transfers: self.start_calls(lane, recipients, request, watch, &sender),
            ..Answers::new(receiver, recipients.len())
        }
    }

    /// Starts a call to each recipient. Returns the handles that cancel transfers of chunks.
    fn start_calls<C: Call>(
        &self,
        lane: Lane,
        recipients: &[(Replica, NodeId)],
        mut request: impl FnMut(Replica) -> (C, Bytes),
        watch: impl Fn(Replica, &Result<(C::Reply, Bytes), CallError>) + Clone + Send + 'static,
        answers: &mpsc::UnboundedSender<Box<Answer<C::Reply>>>,
    ) -> Vec<AbortHandle> {
        let mut transfers = Vec::new();
        for &(replica, node) in recipients {
            let answers = answers.clone();
            let watch = watch.clone();
            let done = move |reply| {
                watch(replica, &reply);
                // The receiver may be gone once a majority has answered.
                let _ = answers.send(Box::new((replica, reply)));
            };
            let (message, payload) = request(replica);
            transfers.extend(self.start_call(node, lane, message, payload, done));
        }
        transfers
    }
}
