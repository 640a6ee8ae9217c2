//! The search itself: states of affairs, and what can come next.

use super::prepare::{OTHER, Prepared, Step, What};
use super::{Stuck, Verdict};
use crate::recorded::operation::{ABSENT, Condition, OPEN, Operation, Value};
use std::collections::{HashMap, HashSet};

/// A state of affairs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Affairs {
    holds: Value,
    /// Steps under way that have taken effect, sorted.
    done: Vec<usize>,
    /// Steps under way that may be left to have taken effect just before some other, sorted.
    absorbed: Vec<usize>,
    /// Spare writes that were made use of, sorted.
    used: Vec<usize>,
}

impl Affairs {
    fn has(&self, step: usize) -> bool {
        self.done.binary_search(&step).is_ok()
    }

    fn has_absorbed(&self, step: usize) -> bool {
        self.absorbed.binary_search(&step).is_ok()
    }
}

fn put_in(list: &mut Vec<usize>, step: usize) {
    if let Err(at) = list.binary_search(&step) {
        list.insert(at, step);
    }
}

fn take_out(list: &mut Vec<usize>, step: usize) {
    if let Ok(at) = list.binary_search(&step) {
        list.remove(at);
    }
}

/// How many operations before the stuck one are told.
const TOLD_BEFORE: usize = 12;

pub(super) struct Search<'a> {
    prepared: &'a Prepared,
    /// Steps under way, in the order of their calls.
    open: Vec<usize>,
    /// How many that need a value are still to be called, and how many have not been answered.
    uncalled: HashMap<Value, usize>,
    unanswered: HashMap<Value, usize>,
    now: u64,
    steps_left: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(prepared: &'a Prepared, steps_max: usize) -> Self {
        Self {
            prepared,
            open: Vec::new(),
            uncalled: prepared.needed.clone(),
            unanswered: prepared.needed.clone(),
            now: 0,
            steps_left: steps_max,
        }
    }

    pub(super) fn run(mut self, operations: &[Operation]) -> Verdict {
        let steps = &self.prepared.steps;
        // A call comes before an answer at the same moment: they touch, so either may be first.
        let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * steps.len());
        for (at, step) in steps.iter().enumerate().filter(|(_, it)| it.by != OPEN) {
            events.push((step.called, false, at));
            events.push((step.by, true, at));
        }
        events.sort_unstable();
        let mut affairs = vec![Affairs {
            holds: ABSENT,
            done: Vec::new(),
            absorbed: Vec::new(),
            used: Vec::new(),
        }];
        for (now, is_answer, at) in events {
            self.now = now;
            let step = &steps[at];
            if !is_answer {
                self.open.push(at);
                if let Some(value) = step.needs() {
                    self.count(value, false);
                }
                continue;
            }
            let Some(next) = self.answer(&affairs, at) else {
                return Verdict::Undecided;
            };
            if next.is_empty() || step.called > step.by {
                return Verdict::Unexplained(self.stuck(at, operations));
            }
            affairs = next;
            self.open.retain(|it| *it != at);
            if let Some(value) = step.needs() {
                self.count(value, true);
            }
        }
        Verdict::Explained
    }

    fn count(&mut self, value: Value, is_answer: bool) {
        let counts = match is_answer {
            true => &mut self.unanswered,
            false => &mut self.uncalled,
        };
        if let Some(count) = counts.get_mut(&value) {
            *count = count.saturating_sub(1);
        }
    }

    fn stuck(&self, at: usize, operations: &[Operation]) -> Stuck {
        let steps = &self.prepared.steps;
        let mut before: Vec<&Step> = steps.iter().filter(|it| it.by < self.now).collect();
        before.sort_by_key(|it| it.by);
        let before = before.iter().rev().take(TOLD_BEFORE).map(|it| it.of);
        let open = self.open.iter().map(|it| steps[*it].of);
        let mut around: Vec<usize> = before.chain(open).collect();
        around.sort_by_key(|it| operations[*it].called);
        Stuck {
            at: steps[at].of,
            around,
        }
    }

    /// All states of affairs in which a step has taken effect, now that its answer arrives. `None`: too many steps.
    fn answer(&mut self, affairs: &[Affairs], at: usize) -> Option<Vec<Affairs>> {
        let mut next: HashSet<Affairs> = HashSet::new();
        let mut seen: HashSet<Affairs> = HashSet::new();
        let mut open: Vec<Affairs> = Vec::new();
        let mut leave = |mut it: Affairs| {
            take_out(&mut it.done, at);
            take_out(&mut it.absorbed, at);
            next.insert(it);
        };
        for it in affairs {
            if it.has(at) {
                leave(it.clone());
            } else {
                open.push(it.clone());
            }
        }
        while let Some(mut it) = open.pop() {
            self.settle(&mut it);
            if it.has(at) {
                leave(it);
                continue;
            }
            if !seen.insert(it.clone()) {
                continue;
            }
            self.steps_left = self.steps_left.checked_sub(1)?;
            if it.has_absorbed(at) {
                leave(it.clone());
            }
            for step in self.candidates(&it, at) {
                open.push(self.write(&it, step));
            }
        }
        let mut next: Vec<Affairs> = next.into_iter().collect();
        // The same history takes the same steps.
        next.sort_unstable();
        Some(next)
    }

    /// Takes every read and failed condition that is right now, and leaves out removals of nothing.
    fn settle(&self, it: &mut Affairs) {
        for &at in &self.open {
            if it.has(at) {
                continue;
            }
            let step = &self.prepared.steps[at];
            match step.what {
                What::Read(value) if value == it.holds => put_in(&mut it.done, at),
                What::Failed(condition) if !condition.holds(it.holds) => put_in(&mut it.done, at),
                What::Write { to: ABSENT, .. } if step.is_quiet && it.holds == ABSENT => {
                    put_in(&mut it.absorbed, at);
                }
                _ => {}
            }
        }
    }

    /// The writes that may take effect next on the way to the answer of `target`.
    fn candidates(&self, it: &Affairs, target: usize) -> Vec<usize> {
        let steps = &self.prepared.steps;
        let left = self.still_needing(it, it.holds);
        let (wants_nothing, wants_change) = self.wants(it);
        // By itself, or because a write that may be left out matches it.
        let serves = |to: Value| match to {
            ABSENT if it.holds != ABSENT => wants_nothing,
            // A removal of nothing: it takes others with it, which could not stand behind what is to be created.
            ABSENT => wants_nothing && self.has_unabsorbed(it),
            _ => wants_change || (wants_nothing && self.prepared.leads_on.contains(&to)),
        };
        let is_free = |at: usize, condition: Condition| match condition {
            // It is one of those that need the value.
            Condition::Match(_) if steps[at].by != OPEN => left <= 1,
            _ => left == 0,
        };
        let mut found = Vec::new();
        for &at in &self.open {
            let step = &steps[at];
            let What::Write { to, condition } = step.what else {
                continue;
            };
            if it.has(at) || !condition.holds(it.holds) || !is_free(at, condition) {
                continue;
            }
            let leads_on = match step.is_quiet {
                true => serves(to),
                false => self.can_be_left(to) || steps[target].may_end_in(to),
            };
            if at == target || leads_on {
                found.push(at);
            }
        }
        for alike in &self.prepared.spare {
            let unused = alike.iter().find(|at| it.used.binary_search(at).is_err());
            let Some(&at) = unused.filter(|at| steps[**at].called <= self.now) else {
                continue;
            };
            let What::Write { to, condition } = steps[at].what else {
                continue;
            };
            if condition.holds(it.holds) && is_free(at, condition) && serves(to) {
                found.push(at);
            }
        }
        found
    }

    fn has_unabsorbed(&self, it: &Affairs) -> bool {
        let mut open = self.open.iter();
        open.any(|at| self.prepared.steps[*at].is_quiet && !it.has(*at) && !it.has_absorbed(*at))
    }

    /// How many steps need a value and have not taken effect.
    fn still_needing(&self, it: &Affairs, value: Value) -> usize {
        if value == ABSENT || value == OTHER {
            return 0;
        }
        let done = it.done.iter();
        let done = done.filter(|at| self.prepared.steps[**at].needs() == Some(value));
        let unanswered = self.unanswered.get(&value).copied().unwrap_or(0);
        unanswered.saturating_sub(done.count())
    }

    /// Whether all that need a value have been called, so that something else may follow it at this moment.
    fn can_be_left(&self, value: Value) -> bool {
        value == ABSENT || self.uncalled.get(&value).copied().unwrap_or(0) == 0
    }

    /// Whether a step under way needs nothing to be there, and whether one needs something other than now.
    fn wants(&self, it: &Affairs) -> (bool, bool) {
        let (mut nothing, mut change) = (false, false);
        for &at in self.open.iter().filter(|at| !it.has(**at)) {
            match self.prepared.steps[at].what {
                What::Read(ABSENT)
                | What::Write {
                    condition: Condition::Absent,
                    ..
                } => nothing = true,
                What::Failed(condition) if condition.holds(it.holds) => {
                    nothing |= condition != Condition::Absent;
                    change = true;
                }
                _ => {}
            }
        }
        (nothing, change)
    }

    /// The state of affairs after a write.
    fn write(&self, it: &Affairs, at: usize) -> Affairs {
        let steps = &self.prepared.steps;
        let mut after = it.clone();
        let What::Write { to, condition } = steps[at].what else {
            return after;
        };
        if condition == Condition::Always {
            for &other in &self.open {
                if other != at && steps[other].is_quiet && !after.has(other) {
                    put_in(&mut after.absorbed, other);
                }
            }
        }
        after.holds = to;
        if steps[at].by == OPEN {
            put_in(&mut after.used, at);
        } else {
            put_in(&mut after.done, at);
            take_out(&mut after.absorbed, at);
        }
        after
    }
}
