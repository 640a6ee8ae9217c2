//! The calls in progress on one connection: which to send next, which are overdue, and which to cancel at the node. No I/O.
//!
//! Calls are sent in order, and at most `in_flight_max` are at the node at once. A call that ends before it is sent leaves nothing
//! behind, so a node that reads nothing cannot fill the caller's memory.

use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// `M` is a request to send, and `W` is whoever waits for its answer.
pub(super) struct Calls<M, W> {
    in_flight_max: usize,
    in_flight: usize,
    last_id: u64,
    /// Calls up to this id have been sent or have ended.
    sent_up_to: u64,
    open: BTreeMap<u64, Call<M, W>>,
    deadlines: BTreeSet<(Instant, u64)>,
    /// Calls that the node still works on, although nobody waits for them.
    cancelled: Vec<u64>,
}

struct Call<M, W> {
    deadline: Instant,
    /// Absent once it is sent.
    request: Option<M>,
    waiter: W,
}

/// What to send.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<M> {
    Request {
        id: u64,
        deadline: Instant,
        request: M,
    },
    Cancel(u64),
}

impl<M, W> Calls<M, W> {
    pub(super) fn new(in_flight_max: usize) -> Self {
        Self {
            in_flight_max,
            in_flight: 0,
            last_id: 0,
            sent_up_to: 0,
            open: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            cancelled: Vec::new(),
        }
    }

    /// Adds a call, and returns its id, which is never 0.
    pub(super) fn add(&mut self, request: M, deadline: Instant, waiter: W) -> u64 {
        self.last_id += 1;
        let call = Call {
            deadline,
            request: Some(request),
            waiter,
        };
        self.open.insert(self.last_id, call);
        self.deadlines.insert((deadline, self.last_id));
        self.last_id
    }

    /// Whether a quarter of the calls that may be in flight are in progress.
    pub(super) fn is_busy(&self) -> bool {
        4 * self.open.len() >= self.in_flight_max
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether [`Self::next`] has something.
    pub(super) fn has_next(&self) -> bool {
        let has_room = self.in_flight < self.in_flight_max;
        !self.cancelled.is_empty() || (has_room && self.open.len() > self.in_flight)
    }

    /// Cancellations come first, because they make room at the node.
    pub(super) fn next(&mut self) -> Option<Next<M>> {
        if let Some(id) = self.cancelled.pop() {
            return Some(Next::Cancel(id));
        }
        if !self.has_next() {
            return None;
        }
        let (&id, call) = self.open.range_mut(self.sent_up_to + 1..).next()?;
        let request = call.request.take()?;
        self.sent_up_to = id;
        self.in_flight += 1;
        Some(Next::Request {
            id,
            deadline: call.deadline,
            request,
        })
    }

    /// Ends a call that the node is done with. `None` if the call has already ended, or was never sent.
    pub(super) fn finish(&mut self, id: u64) -> Option<W> {
        (id <= self.sent_up_to).then(|| self.remove(id))?
    }

    /// Ends a call before its answer. `None` if it has already ended.
    pub(super) fn cancel(&mut self, id: u64) -> Option<W> {
        let waiter = self.remove(id)?;
        if id <= self.sent_up_to {
            self.cancelled.push(id);
        }
        Some(waiter)
    }

    /// The earliest deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Cancels the calls whose deadline has come.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<W> {
        let overdue = self.deadlines.range(..=(now, u64::MAX));
        let overdue: Vec<u64> = overdue.map(|(_, id)| *id).collect();
        let cancel = |id| self.cancel(id);
        overdue.into_iter().filter_map(cancel).collect()
    }

    /// Ends all calls, because the connection has ended.
    pub(super) fn drain(&mut self) -> Vec<W> {
        let all = std::mem::replace(self, Self::new(self.in_flight_max));
        all.open.into_values().map(|call| call.waiter).collect()
    }

    fn remove(&mut self, id: u64) -> Option<W> {
        let call = self.open.remove(&id)?;
        self.deadlines.remove(&(call.deadline, id));
        self.in_flight -= usize::from(call.request.is_none());
        Some(call.waiter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Calls 1 to 4, of which two may be in flight. Later calls have earlier deadlines.
    fn four(now: Instant) -> Calls<u64, u64> {
        let mut calls = Calls::new(2);
        for n in 1..=4 {
            assert_eq!(calls.add(n, now + Duration::from_secs(10 - n), n), n);
        }
        calls
    }

    /// Everything that can be sent now. Cancellations are negative.
    fn sent(calls: &mut Calls<u64, u64>) -> Vec<i128> {
        let one = || {
            let has_next = calls.has_next();
            let next = calls.next();
            assert_eq!(has_next, next.is_some());
            next.map(|next| match next {
                Next::Request { request, .. } => i128::from(request),
                Next::Cancel(id) => -i128::from(id),
            })
        };
        std::iter::from_fn(one).collect()
    }

    #[test]
    fn each_answer_makes_room_for_one_call() {
        let mut calls = four(Instant::now());
        assert_eq!(sent(&mut calls), [1, 2]);
        assert_eq!(calls.finish(2), Some(2));
        assert_eq!(calls.finish(2), None);
        assert_eq!(calls.finish(4), None, "it was not sent");
        assert_eq!(sent(&mut calls), [3]);
    }

    #[test]
    fn the_node_hears_of_a_cancellation_only_if_it_has_the_call() {
        let mut calls = four(Instant::now());
        assert_eq!(sent(&mut calls), [1, 2]);
        assert_eq!(calls.cancel(3), Some(3));
        assert!(sent(&mut calls).is_empty());
        assert_eq!(calls.cancel(1), Some(1));
        assert_eq!(sent(&mut calls), [-1, 4]);
        assert_eq!(calls.finish(1), None);
        assert_eq!(calls.drain(), [2, 4]);
        assert!(calls.is_empty());
    }

    #[test]
    fn calls_expire_by_their_own_deadlines_whether_sent_or_not() {
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        let mut calls = four(now);
        assert_eq!(sent(&mut calls), [1, 2]);
        assert!(calls.expire(at(5)).is_empty());
        assert_eq!(calls.deadline(), Some(at(6)));
        assert_eq!(calls.expire(at(8)), [4, 3, 2]);
        assert_eq!(sent(&mut calls), [-2]);
        assert_eq!(calls.finish(1), Some(1));
        assert_eq!(calls.deadline(), None);
    }
}
