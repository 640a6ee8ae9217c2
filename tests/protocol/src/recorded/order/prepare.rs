//! What is known of a key's operations before the search.

use crate::recorded::operation::{ABSENT, Act, Condition, OPEN, Operation, Value};
use std::collections::{HashMap, HashSet};

/// Some value that nobody names, whichever.
pub(super) const OTHER: Value = 1;

/// A step of the register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum What {
    Read(Value),
    Failed(Condition),
    Write { to: Value, condition: Condition },
}

/// An operation that has to be in the order, or may be.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) what: What,
    pub(super) called: u64,
    /// By when it took effect: it was answered, or somebody saw it. [`OPEN`]: it may be left out.
    pub(super) by: u64,
    /// Nobody saw it and it has no condition, so that it may stand just before any write without a condition.
    pub(super) is_quiet: bool,
    /// The operation.
    pub(super) of: usize,
}

impl Step {
    /// The value that it needs to be there, and that was written once.
    pub(super) fn needs(&self) -> Option<Value> {
        match self.what {
            What::Read(value)
            | What::Write {
                condition: Condition::Match(value),
                ..
            } => (value != ABSENT).then_some(value),
            What::Write { .. } | What::Failed(_) => None,
        }
    }

    /// Whether it may take effect where a value is there, and leave it there or be the one that may replace it.
    pub(super) fn may_end_in(&self, value: Value) -> bool {
        match self.what {
            What::Failed(condition) => !condition.holds(value),
            _ => self.needs() == Some(value),
        }
    }
}

/// Writes that may be left out and are as good as each other, in the order of their calls.
pub(super) type Alike = Vec<usize>;

#[derive(Debug, Default)]
pub(super) struct Prepared {
    pub(super) steps: Vec<Step>,
    /// How many need each value.
    pub(super) needed: HashMap<Value, usize>,
    /// Writes that may be left out: by what they leave behind and their condition.
    pub(super) spare: Vec<Alike>,
    /// What these match.
    pub(super) leads_on: HashSet<Value>,
}

/// Sorts a key's operations by what they mean for the search.
pub(super) fn prepare(operations: &[Operation]) -> Prepared {
    let mut prepared = Prepared::default();
    let seen = seen_by(operations);
    // A failed match names its value too: it fails on any other. So does one that may have been right.
    let mut named: HashSet<Value> = seen.keys().copied().collect();
    for op in operations {
        if let Act::Failed(Condition::Match(value)) | Act::MayWrite(_, Condition::Match(value)) =
            op.act
        {
            named.insert(value);
        }
    }
    let mut spare: HashMap<(Value, Condition), Alike> = HashMap::new();
    for (of, op) in operations.iter().enumerate() {
        let mut by = op.returned;
        let mut is_quiet = false;
        let what = match op.act {
            Act::Read(value) => What::Read(value),
            Act::Failed(condition) => What::Failed(condition),
            Act::Wrote(to, condition) | Act::MayWrite(to, condition) => {
                let seen_by = match to {
                    ABSENT => None,
                    _ => seen.get(&to),
                };
                by = seen_by.map_or(by, |at| by.min(*at));
                is_quiet = seen_by.is_none() && condition == Condition::Always;
                let is_named = to == ABSENT || named.contains(&to);
                let to = if is_named { to } else { OTHER };
                What::Write { to, condition }
            }
            Act::Refused(_) => continue,
        };
        let at = prepared.steps.len();
        let step = Step {
            what,
            called: op.called,
            by,
            is_quiet,
            of,
        };
        if by == OPEN {
            if let What::Write { to, condition } = what {
                spare.entry((to, condition)).or_default().push(at);
                if let Condition::Match(value) = condition {
                    prepared.leads_on.insert(value);
                }
            }
        } else if let Some(value) = step.needs() {
            *prepared.needed.entry(value).or_default() += 1;
        }
        prepared.steps.push(step);
    }
    prepared.spare = spare.into_values().collect();
    prepared.spare.sort();
    prepared
}

/// By when each value that somebody read, or matched, was there.
fn seen_by(operations: &[Operation]) -> HashMap<Value, u64> {
    let mut seen: HashMap<Value, u64> = HashMap::new();
    // What a write matched counts where the write did happen: it was answered, or its own value was seen.
    let mut matched: HashMap<Value, (Value, u64)> = HashMap::new();
    let mut open = Vec::new();
    for op in operations {
        match op.act {
            Act::Read(value) if value != ABSENT => open.push((value, op.returned)),
            Act::Wrote(to, Condition::Match(value)) => {
                open.push((value, op.returned));
                if to != ABSENT {
                    matched.insert(to, (value, op.returned));
                }
            }
            Act::MayWrite(to, Condition::Match(value)) if to != ABSENT => {
                matched.insert(to, (value, OPEN));
            }
            _ => {}
        }
    }
    while let Some((value, at)) = open.pop() {
        let before = seen.get(&value).copied().unwrap_or(OPEN);
        if at < before {
            seen.insert(value, at);
            if let Some((matches, by)) = matched.get(&value) {
                open.push((*matches, at.min(*by)));
            }
        }
    }
    seen
}
