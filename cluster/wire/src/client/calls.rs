//! The calls in progress on one connection: which to send next, which are overdue, and which to cancel at the node. No I/O.
//!
//! At most `in_flight_max` calls are at the node at once. They are sent in order, except that a disk waits once it has as many places
//! as are still free: slow disks must leave room for the others. A call that ends before it is sent leaves nothing
//! behind, so a node that reads nothing cannot fill the caller's memory.
//!
//! The node reports timeouts, so a call's deadline is an idle timeout: it is postponed while the connection moves data.

use crate::transport::TRANSFER_MAX;
use ringfort_ring::id::DiskId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// Calls beyond this many keep a fixed deadline. Writers wait only for a majority, so nothing else limits the backlog of a slow replica.
const BACKLOG_MAX: usize = 1024;
/// A connection is congested if it moves data while a call has waited this long.
const CONGESTED_AFTER: Duration = Duration::from_millis(100);
/// How long that observation holds: several heartbeats.
const CONGESTED_FOR: Duration = Duration::from_secs(2);
/// For this long after a request has timed out at the node, delays are put down to the node instead of the link.
const NODE_SLOW_FOR: Duration = Duration::from_secs(10);

/// `M` is a request to send, and `W` is whoever waits for its answer.
pub(super) struct Calls<M, W> {
    in_flight_max: usize,
    in_flight: usize,
    last_id: u64,
    queues: Vec<DiskQueue>,
    open: BTreeMap<u64, Call<M, W>>,
    deadlines: BTreeSet<(Instant, u64)>,
    /// Calls that the node still works on, although nobody waits for them.
    cancelled: Vec<u64>,
    /// When the node last reported a timeout.
    timed_out_at: Option<Instant>,
    /// When a call was last answered after more than [`CONGESTED_AFTER`].
    answered_late_at: Option<Instant>,
}

/// The calls for one disk, or for the node as a whole.
#[derive(Default)]
struct DiskQueue {
    disk: Option<DiskId>,
    in_flight: usize,
    unsent: VecDeque<u64>,
}

struct Call<M, W> {
    queue: usize,
    deadline: Instant,
    began: Instant,
    /// `None` if the deadline is fixed.
    idle_timeout: Option<Duration>,
    /// Absent once it is sent.
    request: Option<M>,
    waiter: W,
}

/// What to send.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<M> {
    Request {
        id: u64,
        /// How long the node may work on it.
        limit: Duration,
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
            queues: Vec::new(),
            open: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            cancelled: Vec::new(),
            timed_out_at: None,
            answered_late_at: None,
        }
    }

    /// Adds a call, and returns its id, which is never 0.
    pub(super) fn add(
        &mut self,
        disk: Option<DiskId>,
        request: M,
        deadline: Instant,
        waiter: W,
        now: Instant,
    ) -> u64 {
        self.last_id += 1;
        let queue = self.queues.iter().take_while(|it| it.disk != disk).count();
        if queue == self.queues.len() {
            self.queues.push(DiskQueue {
                disk,
                ..DiskQueue::default()
            });
        }
        self.queues[queue].unsent.push_back(self.last_id);
        let may_wait = self.open.len() < BACKLOG_MAX;
        let call = Call {
            queue,
            deadline,
            began: now,
            idle_timeout: may_wait.then(|| deadline - now),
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

    /// Whether calls take long although the connection moves data, as it last did at `moved_at`.
    pub(super) fn is_congested(&self, moved_at: Option<Instant>, now: Instant) -> bool {
        let oldest = self.open.values().next();
        let moved_late_at =
            moved_at.filter(|at| oldest.is_some_and(|call| *at >= call.began + CONGESTED_AFTER));
        let seen_at = moved_late_at.max(self.answered_late_at);
        seen_at.is_some_and(|at| now < at + CONGESTED_FOR) && !self.is_node_slow(now)
    }

    fn is_node_slow(&self, now: Instant) -> bool {
        self.timed_out_at.is_some_and(|at| now < at + NODE_SLOW_FOR)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether [`Self::next`] has something.
    pub(super) fn has_next(&self) -> bool {
        !self.cancelled.is_empty() || self.next_request().is_some()
    }

    fn next_request(&self) -> Option<u64> {
        let free = self.in_flight_max - self.in_flight;
        let has_room = |queue: &&DiskQueue| queue.disk.map_or(0, |_| queue.in_flight) < free;
        let ready = self.queues.iter().filter(has_room);
        ready.filter_map(|it| it.unsent.front().copied()).min()
    }

    /// Cancellations come first, because they make room at the node.
    pub(super) fn next(&mut self, now: Instant) -> Option<Next<M>> {
        if let Some(id) = self.cancelled.pop() {
            return Some(Next::Cancel(id));
        }
        let id = self.next_request()?;
        let call = self.open.get_mut(&id)?;
        let request = call.request.take()?;
        self.queues[call.queue].unsent.pop_front();
        self.queues[call.queue].in_flight += 1;
        self.in_flight += 1;
        Some(Next::Request {
            id,
            limit: call.idle_timeout.unwrap_or(call.deadline - now),
            request,
        })
    }

    /// Ends a call that the node is done with. `None` if the call has already ended, or was never sent.
    pub(super) fn finish(&mut self, id: u64, now: Instant) -> Option<W> {
        let call = self.is_sent(id).then(|| self.remove(id))??;
        if now >= call.began + CONGESTED_AFTER {
            self.answered_late_at = Some(now);
        }
        Some(call.waiter)
    }

    /// The node has reported a timeout.
    pub(super) fn note_timeout(&mut self, now: Instant) {
        self.timed_out_at = Some(now);
    }

    /// Ends a call before its answer. `None` if it has already ended.
    pub(super) fn cancel(&mut self, id: u64) -> Option<W> {
        if self.is_sent(id) {
            self.cancelled.push(id);
        }
        Some(self.remove(id)?.waiter)
    }

    fn is_sent(&self, id: u64) -> bool {
        self.open.get(&id).is_some_and(|it| it.request.is_none())
    }

    /// The earliest deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Cancels or postpones the calls whose deadline has come. The connection last moved data at `moved_at`.
    pub(super) fn expire(&mut self, moved_at: Option<Instant>, now: Instant) -> Vec<W> {
        let mut expired = Vec::new();
        while let Some(&(deadline, id)) = self.deadlines.first()
            && deadline <= now
        {
            self.deadlines.pop_first();
            match moved_at.and_then(|at| self.postpone(id, at, now)) {
                Some(later) => self.deadlines.extend([(later, id)]),
                None => expired.extend(self.cancel(id)),
            }
        }
        expired
    }

    /// The call's new deadline, if it gets one.
    fn postpone(&mut self, id: u64, moved_at: Instant, now: Instant) -> Option<Instant> {
        // Behind requests that hang at the node, a call could wait for many timeouts before it is sent.
        if !self.is_sent(id) && self.is_node_slow(now) {
            return None;
        }
        let call = self.open.get_mut(&id)?;
        call.deadline = (moved_at + call.idle_timeout?).min(call.began + TRANSFER_MAX);
        (call.deadline > now).then_some(call.deadline)
    }

    /// Ends all calls, because the connection has ended.
    pub(super) fn drain(&mut self) -> Vec<W> {
        let all = std::mem::replace(self, Self::new(self.in_flight_max));
        all.open.into_values().map(|call| call.waiter).collect()
    }

    fn remove(&mut self, id: u64) -> Option<Call<M, W>> {
        let call = self.open.remove(&id)?;
        self.deadlines.remove(&(call.deadline, id));
        let queue = &mut self.queues[call.queue];
        if call.request.is_none() {
            self.in_flight -= 1;
            queue.in_flight -= 1;
        } else if let Ok(at) = queue.unsent.binary_search(&id) {
            queue.unsent.remove(at);
        }
        Some(call)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls 1 to 4, of which two may be in flight. Later calls have earlier deadlines.
    fn four(now: Instant) -> Calls<u64, u64> {
        let mut calls = Calls::new(2);
        for n in 1..=4 {
            assert_eq!(
                calls.add(None, n, now + Duration::from_secs(10 - n), n, now),
                n
            );
        }
        calls
    }

    /// Everything that can be sent now. Cancellations are negative.
    fn sent(calls: &mut Calls<u64, u64>) -> Vec<i128> {
        let one = || {
            let has_next = calls.has_next();
            let next = calls.next(Instant::now());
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
        assert_eq!(calls.finish(2, Instant::now()), Some(2));
        assert_eq!(calls.finish(2, Instant::now()), None);
        assert_eq!(calls.finish(4, Instant::now()), None, "it was not sent");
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
        assert_eq!(calls.finish(1, Instant::now()), None);
        assert_eq!(calls.drain(), [2, 4]);
        assert!(calls.is_empty());
    }

    #[test]
    fn calls_expire_by_their_own_deadlines_whether_sent_or_not() {
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        let mut calls = four(now);
        assert_eq!(sent(&mut calls), [1, 2]);
        assert!(calls.expire(None, at(5)).is_empty());
        assert_eq!(calls.deadline(), Some(at(6)));
        assert_eq!(calls.expire(None, at(8)), [4, 3, 2]);
        assert_eq!(sent(&mut calls), [-2]);
        assert_eq!(calls.finish(1, Instant::now()), Some(1));
        assert_eq!(calls.deadline(), None);
    }

    #[test]
    fn calls_wait_while_data_moves_but_not_for_ever() {
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        let mut calls = four(now);
        assert!(!calls.is_congested(Some(now), at(1)));
        assert!(calls.expire(Some(at(29)), at(30)).is_empty());
        assert!(calls.is_congested(Some(at(29)), at(30)));
        assert!(!calls.is_congested(Some(at(29)), at(31)));
        assert_eq!(calls.expire(Some(at(29)), at(36)), [4, 3]);
        assert_eq!(calls.expire(Some(at(600)), at(600)), [2, 1]);
    }

    #[test]
    fn calls_do_not_queue_behind_requests_that_hang() {
        let now = Instant::now();
        let (mut calls, later) = (four(now), now + Duration::from_secs(9));
        assert_eq!(sent(&mut calls), [1, 2]);
        calls.note_timeout(later);
        assert_eq!(calls.expire(Some(later), later), [4, 3]);
        assert!(!calls.is_congested(Some(later), later));
    }

    #[test]
    fn deadlines_are_fixed_beyond_the_backlog() {
        let now = Instant::now();
        let deadline = now + Duration::from_secs(5);
        let mut calls = Calls::new(2);
        for _ in 0..BACKLOG_MAX + 3 {
            calls.add(None, (), deadline, (), now);
        }
        assert_eq!(calls.expire(Some(deadline), deadline).len(), 3);
    }

    #[test]
    fn slow_disks_leave_room_for_the_others_and_for_the_node() {
        let (mut calls, now) = (Calls::new(8), Instant::now());
        let disks = [[Some(1); 10], [Some(2); 10]].concat();
        for (n, disk) in (1..).zip(disks.into_iter().chain([Some(3), Some(3), None])) {
            calls.add(disk.map(DiskId::from_u128), n, now, n, now);
        }
        assert_eq!(sent(&mut calls), [1, 2, 3, 4, 11, 12, 21, 23]);
        assert_eq!(calls.finish(5, now), None, "it was passed, not sent");
        assert_eq!(calls.finish(21, now), Some(21));
        assert_eq!(sent(&mut calls), [22]);
        assert_eq!(calls.cancel(5), Some(5));
        for id in [1, 2, 22, 23] {
            assert_eq!(calls.finish(id, now), Some(id));
        }
        assert_eq!(sent(&mut calls), [6, 13]);
    }
}
