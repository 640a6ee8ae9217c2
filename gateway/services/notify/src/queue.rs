//! Decides which messages of a delivery go next. Pure: the driver reports each round's outcome.
//!
//! A message is sent only after the earlier ones of its key have arrived. One that fails is soon sent again, and meanwhile holds up
//! only its own key. The queue gives up on a message that keeps failing, and on a target that takes nothing. The feed then repeats
//! the delivery, with its own pauses.

use ringfort_targets::Share;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often one delivery tries a message.
const ATTEMPTS_MAX: u32 = 6;
/// It doubles with each attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// After this many failures in a row, the target counts as down.
const FAILURES_IN_ROW_MAX: usize = 8;
/// A failure that took this long is not repeated, so that the status soon shows it.
const SLOW: Duration = Duration::from_secs(1);

/// Messages are known by their place in the delivery.
pub(crate) struct SendQueue {
    share: Share,
    messages: Vec<MessageState>,
    ready: BTreeSet<usize>,
    rounds_in_flight: usize,
    failures_in_row: usize,
    /// Whether the first message goes alone, and only once.
    is_probing: bool,
}

#[derive(Default)]
struct MessageState {
    /// The next message with its key.
    follower: Option<usize>,
    failures: u32,
    /// Of the last attempt.
    outcome: Option<Result<(), String>>,
}

/// Messages to send together, after a pause.
pub(crate) struct Round {
    pub(crate) places: Vec<usize>,
    pub(crate) pause: Duration,
}

impl SendQueue {
    /// After a failed delivery, `is_probing` spares a target that is down, and keeps a bad message from spoiling a batch.
    pub(crate) fn new(keys: &[&str], share: Share, is_probing: bool) -> Self {
        let mut messages = Vec::from_iter(keys.iter().map(|_| MessageState::default()));
        let (mut last_of_key, mut ready) = (BTreeMap::new(), BTreeSet::new());
        for (place, key) in keys.iter().enumerate() {
            match last_of_key.insert(key, place) {
                Some(earlier) => messages[earlier].follower = Some(place),
                None => drop(ready.insert(place)),
            }
        }
        Self {
            share,
            messages,
            ready,
            rounds_in_flight: 0,
            failures_in_row: 0,
            is_probing,
        }
    }

    /// `None` while nothing more may be in flight. If nothing is in flight either, the delivery is over.
    pub(crate) fn poll_round(&mut self) -> Option<Round> {
        let (rounds_max, round_max, failures_max) = match self.is_probing {
            true => (1, 1, 1),
            false => (self.share.rounds, self.share.round_max, FAILURES_IN_ROW_MAX),
        };
        if self.rounds_in_flight >= rounds_max || self.failures_in_row >= failures_max {
            return None;
        }
        let places: Vec<usize> = std::iter::from_fn(|| self.ready.pop_first())
            .take(round_max)
            .collect();
        let failures = places.iter().map(|it| self.messages[*it].failures).max()?;
        self.rounds_in_flight += 1;
        let doublings = failures.checked_sub(1);
        Some(Round {
            places,
            pause: doublings.map_or(Duration::ZERO, |it| FIRST_PAUSE * (1 << it)),
        })
    }

    pub(crate) fn handle_outcomes(
        &mut self,
        outcomes: Vec<(usize, Result<(), String>)>,
        took: Duration,
    ) {
        self.rounds_in_flight -= 1;
        if outcomes.iter().any(|(_, outcome)| outcome.is_ok()) {
            (self.failures_in_row, self.is_probing) = (0, false);
        } else {
            self.failures_in_row += outcomes.len();
        }
        for (place, outcome) in outcomes {
            let message = &mut self.messages[place];
            if outcome.is_ok() {
                self.ready.extend(message.follower);
            } else {
                message.failures += 1;
                let is_repeated = message.failures < ATTEMPTS_MAX && took < SLOW;
                self.ready.extend(is_repeated.then_some(place));
            }
            message.outcome = Some(outcome);
        }
    }

    pub(crate) fn has_arrived(&self, place: usize) -> bool {
        self.messages[place].outcome == Some(Ok(()))
    }

    /// The first message whose last attempt has failed, and why. Without one, a delivery that is over is complete.
    pub(crate) fn first_failure(&self) -> Option<(usize, &str)> {
        let mut messages = self.messages.iter().enumerate();
        messages
            .find_map(|(place, it)| Some((place, it.outcome.as_ref()?.as_ref().err()?.as_str())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: Share = Share {
        rounds: 1,
        round_max: 2,
    };

    /// Each letter is a key. Returns the places in the order in which they were sent, and the first that is left with a failure.
    fn check(
        keys: &str,
        is_probing: bool,
        mut accepts: impl FnMut(usize) -> bool,
    ) -> (Vec<usize>, Option<usize>) {
        let keys = Vec::from_iter(keys.split(' '));
        let (mut queue, mut sent) = (SendQueue::new(&keys, SHARE, is_probing), Vec::new());
        while let Some(round) = queue.poll_round() {
            sent.extend(&round.places);
            let outcome = |place| (place, accepts(place).then_some(()).ok_or_else(String::new));
            let outcomes = round.places.into_iter().map(outcome).collect();
            queue.handle_outcomes(outcomes, Duration::ZERO);
        }
        (sent, queue.first_failure().map(|it| it.0))
    }

    #[test]
    fn a_failure_costs_one_more_attempt_and_holds_up_only_its_key() {
        let mut has_failed = false;
        let once = |place| place != 0 || std::mem::replace(&mut has_failed, true);
        assert_eq!(check("a a b c", false, once), (vec![0, 2, 0, 3, 1], None));
    }

    #[test]
    fn other_keys_pass_a_message_that_is_always_refused() {
        let (sent, failure) = check("a b a c", false, |place| place != 0);
        assert_eq!((sent, failure), (vec![0, 1, 0, 3, 0, 0, 0, 0], Some(0)));
    }

    #[test]
    fn a_target_that_is_down_gets_few_requests() {
        let keys = "a b c d e f g h i j k l";
        assert_eq!(check(keys, false, |_| false).0.len(), FAILURES_IN_ROW_MAX);
        assert_eq!(check(keys, true, |_| false), (vec![0], Some(0)));
    }
}
