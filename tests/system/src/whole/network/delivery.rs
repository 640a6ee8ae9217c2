//! Carries one request and its answer through the network's faults.

use super::process::{GATEWAYS_FROM, Life, peer, short};
use super::{End, Network};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use ringfort_wire::error::{CallError, NodeError};
use ringfort_wire::message::{
    BRIEF_LISTING, CompareListReply, LinkChunkReply, ListReply, Request, Response, SPARSE_LISTING,
};
use ringfort_wire::transport::{Lane, Service};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const STRAGGLER_DELAY: Duration = Duration::from_millis(500);

/// Whom a call is for.
#[derive(Clone)]
pub(super) enum Route {
    /// Whichever node runs on that machine: people and tests need no address book.
    Machine,
    /// The node with that certificate, at this address if one is known.
    Node(Option<String>),
}

/// What becomes of one request, drawn when it is sent.
#[derive(Clone, Copy, Debug)]
struct Fate {
    there: Duration,
    back: Duration,
    is_request_lost: bool,
    is_answer_lost: bool,
    /// When the caller notices that the connection is gone.
    notice: Duration,
    /// Whether the node hears that the caller has gone away.
    is_cancel_heard: bool,
    number: u64,
}

impl Network {
    fn draw(&self, request: &Request) -> Fate {
        let mut state = self.state.lock();
        let (weather, jitter_ms) = (state.weather, state.accept_jitter_ms);
        let mut extra = state.delays.get(request.name()).copied();
        if let Request::Accept(accept) = request
            && accept.claim.born.is_some()
            && let Some(ahead) = state.straggling.get_mut(accept.key.key.as_str())
        {
            extra = (*ahead != Some(0)).then_some(STRAGGLER_DELAY);
            *ahead = ahead.and_then(|it| it.checked_sub(1));
        }
        let random = &mut state.random;
        let mut delay = || {
            let is_late = random.chance(weather.late_permille);
            let most_ms = if is_late { weather.late_max_ms } else { 2 };
            Duration::from_millis(random.between(0, most_ms))
        };
        let (mut there, back) = (delay(), delay());
        there += extra.unwrap_or_default();
        if jitter_ms > 0 && matches!(request, Request::Accept(_)) && random.chance(500) {
            there += Duration::from_millis(random.between(0, jitter_ms));
        }
        let fate = Fate {
            there,
            back,
            is_request_lost: random.chance(weather.lost_permille),
            is_answer_lost: random.chance(weather.lost_permille),
            notice: Duration::from_millis(random.between(2_000, 2_500)),
            is_cancel_heard: random.chance(800),
            number: state.carried.sent,
        };
        state.carried.sent += 1;
        fate
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().cuts.contains(&(from, to))
    }

    pub(super) fn end(&self, node: NodeId, route: &Route) -> Option<(Arc<dyn Service>, Life)> {
        let state = self.state.lock();
        let is_meant = |end: &&End| match route {
            Route::Machine => end.node.0[15] == node.0[15],
            Route::Node(at) => end.node == node && at.as_ref().is_none_or(|at| *at == end.address),
        };
        let end = state
            .ends
            .iter()
            .filter(is_meant)
            .find(|end| !end.life.is_over())?;
        Some((Arc::clone(&end.service), end.life.clone()))
    }

    /// The caller hears nothing, until heartbeats have noticed.
    async fn silence<T>(&self, fate: Fate) -> Result<T, CallError> {
        self.state.lock().carried.lost += 1;
        sleep(fate.notice).await;
        Err(CallError::Unreachable("the connection broke".to_owned()))
    }

    pub(super) async fn carry(
        &self,
        (from, to): (NodeId, NodeId),
        (route, lane): (&Route, Lane),
        mut request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> Result<(Response, Payload), CallError> {
        let fate = self.draw(&request);
        let number = fate.number.to_be_bytes();
        let name = request.name();
        let contents = self.trace.contents(|| request.encode());
        self.trace.note(
            "ask",
            &[&number, &from.0, &to.0, &contents, &payload],
            || format!("#{} {}>{} {request:?}", fate.number, short(from), short(to)),
        );
        // A real link knows that its peer is down, so its failure comes before every other replica's answer.
        if self.end(to, route).is_none() && !self.is_cut(from, to) {
            return Err(CallError::Unreachable("not connected".to_owned()));
        }
        let slowness = self.state.lock().slow_nodes.get(&to).copied();
        sleep(fate.there + slowness.unwrap_or_default()).await;
        let limit = self.state.lock().payload_limits.get(&from).copied();
        let is_too_large = limit.is_some_and(|bytes| payload.len() > bytes);
        if fate.is_request_lost || is_too_large || self.is_cut(from, to) {
            return self.silence(fate).await;
        }
        self.shorten_page(&mut request).await;
        if let Some(answer) = self.state.lock().liar.instead(&request) {
            return Ok(answer);
        }
        let asked = match &request {
            Request::Read(_) if self.state.lock().liar.repeats_reads() => {
                (request.encode(), Ballot::ZERO)
            }
            Request::Prepare(asked) => (Vec::new(), asked.claim.ballot),
            _ => (Vec::new(), Ballot::ZERO),
        };
        let Some((service, life)) = self.end(to, route) else {
            return Err(CallError::Unreachable("connection refused".to_owned()));
        };
        // A task of its own, as at the server: it ends when it hears that nobody waits, or at the deadline.
        let handled = async move {
            let handled = lane.enter(|| service.handle(peer(from), request, payload));
            timeout(deadline, handled).await
        };
        let mut handling = Handling {
            task: tokio::spawn(handled),
            ends_with_caller: fate.is_cancel_heard,
        };
        let answer = (&mut handling.task).await;
        let answer = match answer {
            Ok(Ok(answer)) if !life.is_over() => {
                answer.map(|answer| self.state.lock().liar.bend(to, asked, answer))
            }
            _ => return self.silence(fate).await,
        };
        if fate.is_answer_lost || self.state.lock().unanswered.contains(name) {
            return self.silence(fate).await;
        }
        sleep(fate.back).await;
        if self.is_cut(to, from) {
            return self.silence(fate).await;
        }
        self.note_answer(fate, name, &answer);
        Ok(answer?)
    }

    pub(super) async fn transmit(&self, ends: (NodeId, NodeId), lane: Lane, payload: &[u8]) {
        let link = self.state.lock().narrow_link.clone();
        let has_gateway = ends.0.0[15].max(ends.1.0[15]) >= GATEWAYS_FROM;
        if let Some(link) = link
            && has_gateway
            && !payload.is_empty()
        {
            link.transmit(ends, lane, payload).await;
        }
    }

    async fn shorten_page(&self, request: &mut Request) {
        let limit = match request {
            Request::List(asked) => &mut asked.examine_limit,
            Request::CompareList(asked) => &mut asked.list.examine_limit,
            _ => return,
        };
        if let Some(rows) = self.state.lock().rows_per_page {
            *limit = rows | (*limit & (SPARSE_LISTING | BRIEF_LISTING));
        }
        if self.state.lock().is_list_slow {
            *limit = 1;
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn count_answer(&self, response: &Response) {
        let carried = &mut self.state.lock().carried;
        match response {
            Response::LinkChunk(LinkChunkReply::Linked) => carried.linked += 1,
            Response::NoteDeadRows(_) => carried.dead_row_reports += 1,
            Response::List(ListReply::Page { entries, .. })
            | Response::CompareList(CompareListReply::Compared { entries, .. }) => {
                carried.listed += entries.len()
            }
            _ => {}
        }
    }

    fn note_answer(
        &self,
        fate: Fate,
        name: &'static str,
        answer: &Result<(Response, Payload), NodeError>,
    ) {
        let number = fate.number.to_be_bytes();
        match answer {
            Ok((response, payload)) => {
                self.count_answer(response);
                let contents = self.trace.contents(|| response.encode());
                let of: [&[u8]; 3] = [&number, &contents, payload];
                let tell = || format!("#{} {response:?}", fate.number);
                self.trace.note("answer", &of, tell);
            }
            // Not its words: they may name a folder of this machine.
            Err(error) => {
                let of: [&[u8]; 2] = [&number, &[error.code as u8]];
                let tell = || format!("#{} {name}: {error}", fate.number);
                self.trace.note("refusal", &of, tell);
            }
        }
    }
}

/// A request that is being carried out.
struct Handling<T> {
    task: JoinHandle<T>,
    ends_with_caller: bool,
}

impl<T> Drop for Handling<T> {
    fn drop(&mut self) {
        if self.ends_with_caller {
            self.task.abort();
        }
    }
}
