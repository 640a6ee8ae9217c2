//! Which items of a shared job run, and when. Pure.

use crate::{Interrupted, Step};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Listed, and not yet started.
    New,
    /// Ready for another run, or waiting for its time.
    Queued,
    Running,
    /// Listed again since its run began, which may have missed the new work.
    Outdated,
}

/// The items that have work. Each runs in one task at a time, and they take the free slots in turn.
#[derive(Debug)]
pub(crate) struct WorkQueue<K> {
    items: BTreeMap<K, State>,
    ready: VecDeque<K>,
    delayed: BTreeSet<(Instant, K)>,
    new: usize,
    running: usize,
    running_max: usize,
}

impl<K: Clone + Ord> WorkQueue<K> {
    pub(crate) const fn new(running_max: usize) -> Self {
        Self {
            items: BTreeMap::new(),
            ready: VecDeque::new(),
            delayed: BTreeSet::new(),
            new: 0,
            running: 0,
            running_max,
        }
    }

    /// Adds a listed item. One that is pausing keeps its pause.
    pub(crate) fn add(&mut self, item: K) {
        match self.items.get_mut(&item) {
            Some(state @ State::Running) => *state = State::Outdated,
            Some(_) => {}
            None => {
                self.items.insert(item.clone(), State::New);
                self.ready.push_back(item);
                self.new += 1;
            }
        }
    }

    /// Whether all listed items have started. Until then, another listing would only fill memory.
    pub(crate) const fn wants_listing(&self) -> bool {
        self.new == 0
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.running > 0
    }

    /// When the first pause ends.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.delayed.first().map(|(due, _)| *due)
    }

    /// The next item to run, if a slot is free.
    pub(crate) fn start(&mut self, now: Instant) -> Option<K> {
        while self.next_due().is_some_and(|due| due <= now) {
            self.ready.extend(self.delayed.pop_first().map(|it| it.1));
        }
        if self.running == self.running_max {
            return None;
        }
        let item = self.ready.pop_front()?;
        let before = self.items.insert(item.clone(), State::Running);
        self.new -= usize::from(before == Some(State::New));
        self.running += 1;
        Some(item)
    }

    /// Ends a run, and returns whether the item stays. `pause` applies if the run was interrupted.
    pub(crate) fn finish(
        &mut self,
        item: &K,
        outcome: &Result<Step, Interrupted>,
        pause: Duration,
        now: Instant,
    ) -> bool {
        self.running -= 1;
        let is_outdated = self.items.remove(item) == Some(State::Outdated);
        let pause = match outcome {
            Ok(Step::Done) if !is_outdated => return false,
            Ok(_) => Duration::ZERO,
            Err(Interrupted::Superseded) if is_outdated => Duration::ZERO,
            Err(_) => pause,
        };
        self.items.insert(item.clone(), State::Queued);
        self.delayed.insert((now + pause, item.clone()));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_secs(5);

    #[test]
    fn items_take_the_slots_in_turn_and_listing_waits_only_for_new_ones() {
        let (mut queue, now) = (WorkQueue::new(1), Instant::now());
        "ab".chars().for_each(|item| queue.add(item));
        let mut runs = Vec::new();
        for _ in 0..4 {
            let item = queue.start(now).unwrap();
            assert_eq!(queue.start(now), None);
            runs.push((item, queue.wants_listing()));
            assert!(queue.finish(&item, &Ok(Step::More), PAUSE, now));
        }
        assert_eq!(runs, [('a', false), ('b', true), ('a', true), ('b', true)]);
    }

    #[test]
    fn an_item_that_is_listed_while_it_runs_runs_again() {
        let (mut queue, now) = (WorkQueue::new(9), Instant::now());
        queue.add('a');
        assert_eq!(queue.start(now), Some('a'));
        queue.add('a');
        assert_eq!(queue.start(now), None);
        assert!(queue.finish(&'a', &Ok(Step::Done), PAUSE, now));
        assert_eq!(queue.start(now), Some('a'));
        assert!(!queue.finish(&'a', &Ok(Step::Done), PAUSE, now));
        assert_eq!((queue.start(now), queue.next_due()), (None, None));
    }

    #[test]
    fn a_failed_item_frees_its_slot_and_keeps_its_pause() {
        let (mut queue, now) = (WorkQueue::new(1), Instant::now());
        "ab".chars().for_each(|item| queue.add(item));
        assert_eq!(queue.start(now), Some('a'));
        queue.add('a');
        queue.finish(&'a', &Err(Interrupted::Failed(String::new())), PAUSE, now);
        queue.add('a');
        assert_eq!(queue.start(now), Some('b'));
        queue.finish(&'b', &Ok(Step::Done), PAUSE, now);
        assert_eq!(queue.start(now + PAUSE / 2), None);
        assert_eq!(queue.start(now + PAUSE), Some('a'));
    }
}
