//! Reads and changes the layout: the driver of `ring`'s proposer over the transport.
//!
//! Promises: what [`ControlPlane::update`] and [`ControlPlane::read`] answer is chosen, durable in this process's
//! [`LayoutStore`], and at least as new as anything that was chosen before the call. Every member of the cluster may run
//! one; any number of them may change the layout at the same time, and each change is judged on the layout that it
//! follows. Left out: what to change.

use crate::acceptor::ControlAcceptor;
use crate::layout_store::{LayoutError, LayoutStore};
use crate::push::Push;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use ringfort_jobs::report;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control::{Proposer, Step, place};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Incarnation, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    Call, ControlAcceptReply, ControlAcceptRequest, ControlPrepareReply, ControlPrepareRequest,
};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::{BoxFuture, Transport, ask_node};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout_at};

pub use crate::push::Introduce;

/// How a control plane behaves.
#[derive(Clone, Copy, Debug)]
pub struct ControlOptions {
    /// The timeout for a call to one member.
    pub call_timeout: Duration,
    /// The timeout for a change or a read.
    pub deadline: Duration,
    /// The mean backoff after a failed attempt; it doubles with each failure.
    pub backoff_min: Duration,
    /// The maximum backoff.
    pub backoff_max: Duration,
    /// The delay before a layout is offered again to a node that did not accept it.
    pub offer_again_after: Duration,
    /// How often this process checks its acceptors for unsettled proposals.
    pub settle_every: Duration,
}

impl Default for ControlOptions {
    fn default() -> Self {
        Self {
            call_timeout: Duration::from_secs(3),
            deadline: Duration::from_secs(10),
            backoff_min: Duration::from_millis(40),
            backoff_max: Duration::from_secs(1),
            offer_again_after: Duration::from_secs(1),
            settle_every: Duration::from_secs(2),
        }
    }
}

/// Why the layout was not read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// There is none yet.
    #[error("there is no layout yet: not all expected nodes have joined")]
    NoLayout,
    /// Nothing was changed.
    #[error("the layout cannot be changed now: {0}; nothing was changed")]
    NoQuorum(String),
    /// The change may still take place, once.
    #[error("it is not known whether the layout was changed: {0}")]
    OutcomeUnknown(String),
    /// The change does not apply to the current layout; nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The change would break a rule of layouts; nothing was changed.
    #[error("the layout cannot be changed that way: {0}")]
    Invalid(ringfort_ring::layout::LayoutError),
    /// A chosen layout cannot be stored here.
    #[error(transparent)]
    Keep(#[from] LayoutError),
}

/// Reads and changes the layout. Cheap to clone.
#[derive(Clone)]
pub struct ControlPlane {
    inner: Arc<Inner>,
}

struct Inner {
    layouts: Arc<LayoutStore>,
    acceptors: Vec<Arc<ControlAcceptor>>,
    transport: Arc<dyn Transport>,
    introduce: Introduce,
    environment: Environment,
    incarnation: Incarnation,
    options: ControlOptions,
    /// Allows one attempt at a time per process: two would only refuse each other. Holds the time of the last ballot, or of a
    /// later one that was seen. Layout ballots have their own clock, so one made while some clock ran far ahead is outbid by
    /// the next higher number and does not drag the process's other ballots along.
    turn: Mutex<Timestamp>,
    push: Push,
}

/// How an attempt ended.
enum AttemptOutcome {
    /// The newest chosen layout, with the change in it.
    At(Arc<Layout>),
    /// A newer layout than base is chosen and stored.
    Moved,
    Failed(String),
}

/// A member's answer in the current round.
#[allow(clippy::large_enum_variant, reason = "a round has only a few")]
enum Reply {
    Prepared(Result<ControlPrepareReply, CallError>),
    Accepted(Result<ControlAcceptReply, CallError>),
}

type Calls = FuturesUnordered<BoxFuture<(NodeId, Reply)>>;

impl ControlPlane {
    /// A control plane over a transport that reaches this process's own nodes too. `acceptors` are theirs.
    pub fn new(
        layouts: Arc<LayoutStore>,
        acceptors: Vec<Arc<ControlAcceptor>>,
        transport: Arc<dyn Transport>,
        introduce: Introduce,
        environment: Environment,
        options: ControlOptions,
    ) -> Self {
        let incarnation = Incarnation(environment.random_id());
        let push = Push::new(
            Arc::clone(&transport),
            Arc::clone(&introduce),
            options.call_timeout,
            options.offer_again_after,
        );
        Self {
            inner: Arc::new(Inner {
                layouts,
                acceptors,
                transport,
                introduce,
                environment,
                incarnation,
                options,
                turn: Mutex::new(Timestamp::ZERO),
                push,
            }),
        }
    }

    /// The newest chosen layout: at least as new as any that was chosen before the call.
    ///
    /// # Errors
    /// If a majority of the control set cannot be reached in time.
    pub async fn read(&self) -> Result<Arc<Layout>, ControlError> {
        self.update(|_| Ok::<_, Infallible>(None)).await
    }

    /// Changes the layout. `change` gets the newest chosen layout and returns the next version, or `None` if nothing has to
    /// change. It is called again if another change wins, or if this process does not know the outcome of its own: so it must
    /// check whether its change is already there.
    ///
    /// Returns the layout that contains the change, durable here and on a majority; the other nodes are notified in the
    /// background. If cancelled, the change may still happen.
    ///
    /// # Errors
    /// If `change` refuses, or a majority of the control set cannot be reached in time.
    pub async fn update<E: Display>(
        &self,
        mut change: impl FnMut(&Layout) -> Result<Option<Layout>, E> + Send,
    ) -> Result<Arc<Layout>, ControlError> {
        let options = self.inner.options;
        let deadline = Instant::now() + options.deadline;
        let Ok(mut last) = timeout_at(deadline, self.inner.turn.lock()).await else {
            return Err(ControlError::NoQuorum(
                "another change by this process is in progress".to_owned(),
            ));
        };
        // Our own proposal, while its outcome is unknown.
        let mut sent: Option<Arc<Layout>> = None;
        let mut pause = options.backoff_min;
        loop {
            let base = self.inner.layouts.current().ok_or(ControlError::NoLayout)?;
            // At base's version it is either base or dead; several versions later it may have been among them, and `change`
            // checks for itself.
            if sent
                .take_if(|open| place(open) <= place(&base))
                .is_some_and(|open| open == base)
            {
                return Ok(base);
            }
            *last = self.inner.environment.tick().max(last.next());
            let attempt = self.attempt(&mut last, base, &mut change, &mut sent, deadline);
            let why = match attempt.await? {
                AttemptOutcome::At(layout) => return Ok(layout),
                AttemptOutcome::Moved => continue,
                AttemptOutcome::Failed(why) => why,
            };
            tracing::debug!(%why, "an attempt to change the layout failed");
            let jitter = self
                .inner
                .environment
                .random_below(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX).max(1));
            let pause_now = pause / 2 + Duration::from_millis(jitter);
            if Instant::now() + pause_now >= deadline {
                return Err(match sent {
                    None => ControlError::NoQuorum(why),
                    Some(_) => ControlError::OutcomeUnknown(why),
                });
            }
            sleep(pause_now).await;
            pause = (pause * 2).min(options.backoff_max);
        }
    }

    /// Adopts a layout that was chosen without the register, by every node that remains after a recovery, and notifies others
    /// in the background.
    ///
    /// # Errors
    /// If it cannot be stored.
    pub async fn publish(&self, before: &Layout, layout: &Arc<Layout>) -> Result<(), ControlError> {
        self.introduce(layout);
        self.keep(layout).await?;
        self.inner.push.offer(before, layout);
        Ok(())
    }

    async fn attempt<E: Display>(
        &self,
        last: &mut Timestamp,
        base: Arc<Layout>,
        change: &mut (impl FnMut(&Layout) -> Result<Option<Layout>, E> + Send),
        sent: &mut Option<Arc<Layout>>,
        deadline: Instant,
    ) -> Result<AttemptOutcome, ControlError> {
        let ballot = Ballot {
            time: *last,
            incarnation: self.inner.incarnation,
        };
        let mut proposer = Proposer::new(ballot, base);
        let mut calls = Calls::new();
        let mut silent = BTreeMap::new();
        let mut step = proposer.start();
        loop {
            match step {
                Step::Prepare(nodes) => {
                    for layout in [proposer.unsettled(), proposer.proposal()] {
                        layout.into_iter().for_each(|layout| self.introduce(layout));
                    }
                    self.prepare(&proposer, nodes, &calls);
                }
                Step::Decide => {
                    let decided = change(proposer.base());
                    let decided = decided.map_err(|why| ControlError::Refused(why.to_string()))?;
                    let Some(next) = decided else {
                        return Ok(AttemptOutcome::At(Arc::clone(proposer.base())));
                    };
                    step = proposer.propose(next).map_err(ControlError::Invalid)?;
                    continue;
                }
                Step::Accept(layout, nodes) => {
                    let own = proposer.proposal();
                    if own.is_some_and(|own| Arc::ptr_eq(own, &layout)) {
                        *sent = Some(Arc::clone(&layout));
                    }
                    self.introduce(&layout);
                    // Prepares that are still in flight are useless: their answers belong to the previous round.
                    calls = Calls::new();
                    self.accept(ballot, &layout, nodes, &calls);
                }
                Step::Chosen(layout) => {
                    // The slower members take it too, if they can.
                    spawn_boxed(async move { while calls.next().await.is_some() {} });
                    self.keep(&layout).await?;
                    self.inner.push.offer(proposer.base(), &layout);
                    tracing::info!(version = layout.version, "a new layout is chosen");
                    let is_own = sent.as_ref().is_some_and(|own| Arc::ptr_eq(own, &layout));
                    return Ok(if is_own {
                        AttemptOutcome::At(layout)
                    } else {
                        AttemptOutcome::Moved
                    });
                }
                Step::Newer(layout) => {
                    self.keep(&layout).await?;
                    return Ok(AttemptOutcome::Moved);
                }
                Step::Failed { past } => {
                    *last = past.time.max(*last);
                    return Ok(AttemptOutcome::Failed(in_words(&silent)));
                }
                Step::Wait => {}
            }
            step = match timeout_at(deadline, calls.next()).await {
                Ok(Some((node, reply))) => answered(&mut proposer, node, reply, &mut silent),
                Ok(None) | Err(_) => return Ok(AttemptOutcome::Failed(in_words(&silent))),
            };
        }
    }

    fn prepare(&self, proposer: &Proposer, nodes: Vec<NodeId>, calls: &Calls) {
        let request = ControlPrepareRequest {
            ballot: proposer.ballot(),
            known: proposer.known(),
        };
        for node in nodes {
            let asked = self.call(node, request.clone());
            calls.push(Box::pin(
                async move { (node, Reply::Prepared(asked.await)) },
            ));
        }
    }

    fn accept(&self, ballot: Ballot, layout: &Layout, nodes: Vec<NodeId>, calls: &Calls) {
        for node in nodes {
            let request = ControlAcceptRequest {
                ballot,
                layout: layout.clone(),
            };
            let asked = self.call(node, request);
            calls.push(Box::pin(
                async move { (node, Reply::Accepted(asked.await)) },
            ));
        }
    }

    /// Asks one node.
    pub(crate) fn call<C: Call>(
        &self,
        node: NodeId,
        request: C,
    ) -> BoxFuture<Result<C::Reply, CallError>> {
        let transport = Arc::clone(&self.inner.transport);
        let deadline = self.inner.options.call_timeout;
        Box::pin(async move { ask_node(&*transport, node, request, deadline).await })
    }

    /// Says where the nodes are that the layout known here does not name.
    fn introduce(&self, layout: &Layout) {
        let known = self.inner.layouts.current();
        for node in &layout.nodes {
            let is_known = |known: &Arc<Layout>| known.nodes.iter().any(|one| one.id == node.id);
            if !known.as_ref().is_some_and(is_known) {
                (self.inner.introduce)(node.id, &node.address);
            }
        }
    }

    /// Stores a chosen layout.
    async fn keep(&self, layout: &Arc<Layout>) -> Result<(), ControlError> {
        let (layouts, layout) = (Arc::clone(&self.inner.layouts), Layout::clone(layout));
        let kept = self
            .inner
            .layouts
            .threads
            .run(move || layouts.adopt(layout))
            .await;
        match kept {
            Ok(Ok(_) | Err(LayoutError::Older { .. })) => Ok(()),
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot store a chosen layout");
                Err(error.into())
            }
            Err(_) => Err(ControlError::OutcomeUnknown(
                "cannot store the layout".to_owned(),
            )),
        }
    }

    /// Tells other nodes of what was chosen here, and settles what others left unsettled on this process's acceptors,
    /// until `shutdown` turns true. Run it once. Boxed: it is compiled here, once, and not in each program.
    pub fn run(self, shutdown: watch::Receiver<bool>) -> BoxFuture<()> {
        Box::pin(self.tell_and_settle(shutdown))
    }

    async fn tell_and_settle(self, mut shutdown: watch::Receiver<bool>) {
        let jobs = async { tokio::join!(self.inner.push.run(), self.settle_leftovers()) };
        tokio::select! {
            _ = jobs => {}
            _ = shutdown.wait_for(|ends| *ends) => {}
        }
    }

    /// A proposer that stopped half-way leaves a layout that may be chosen and that nobody says is.
    async fn settle_leftovers(&self) {
        let mut was_unsettled = false;
        loop {
            let every = self.inner.options.settle_every;
            let spread = u64::try_from(every.as_millis()).unwrap_or(u64::MAX).max(1);
            let jitter = self.inner.environment.random_below(spread);
            sleep(every + Duration::from_millis(jitter)).await;
            let mut acceptors = self.inner.acceptors.iter();
            let is_unsettled = acceptors.any(|acceptor| acceptor.has_unsettled());
            // The first time it is seen, it is probably still in progress.
            if is_unsettled
                && was_unsettled
                && let Err(error) = self.read().await
            {
                tracing::debug!(%error, "cannot settle a pending layout yet");
                report::error(error);
            }
            was_unsettled = is_unsettled;
            report::pass_finished();
        }
    }
}

/// Feeds an answer to the machine; why there was no yes goes into `silent`.
fn answered(
    proposer: &mut Proposer,
    node: NodeId,
    reply: Reply,
    silent: &mut BTreeMap<NodeId, String>,
) -> Step {
    let refusal = match reply {
        Reply::Prepared(Ok(ControlPrepareReply::Promised(promise))) => {
            return proposer.promised(node, promise);
        }
        Reply::Accepted(Ok(ControlAcceptReply::Accepted)) => return proposer.accepted(node),
        Reply::Prepared(Ok(ControlPrepareReply::Refused(refusal)))
        | Reply::Accepted(Ok(ControlAcceptReply::Refused(refusal))) => refusal,
        Reply::Prepared(Err(error)) | Reply::Accepted(Err(error)) => {
            silent.insert(node, error.to_string());
            return proposer.silent(node);
        }
    };
    silent.insert(node, "promised a competing change".to_owned());
    proposer.refused(node, refusal)
}

fn in_words(silent: &BTreeMap<NodeId, String>) -> String {
    if silent.is_empty() {
        return "the control set did not answer in time".to_owned();
    }
    let each = silent
        .iter()
        .map(|(node, why)| format!("node {node}: {why}"));
    each.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
pub(crate) mod tests;
