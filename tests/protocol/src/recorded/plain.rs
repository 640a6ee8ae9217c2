//! Broken promises that two or three operations show, so that a person can follow them. Each is a proof by itself; what
//! these rules do not find, the search of [`super::order`] does.

use super::operation::{ABSENT, Act, Condition, OPEN, Operation, Value};
use std::collections::HashMap;

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broken {
    /// Which.
    pub promise: &'static str,
    /// The operations that show it.
    pub shown_by: Vec<usize>,
}

/// Looks for what can be seen without a search.
#[must_use]
pub fn check(operations: &[Operation]) -> Vec<Broken> {
    let writes = Writes::of(operations);
    let mut broken = Vec::new();
    for (at, op) in operations.iter().enumerate() {
        let found = match op.act {
            Act::Read(ABSENT) => writes.lost(at, op),
            Act::Read(value) | Act::Wrote(_, Condition::Match(value)) => {
                writes.misread(at, op, value)
            }
            _ => None,
        };
        broken.extend(found);
    }
    broken.extend(two_winners(operations));
    broken
}

/// An acknowledged write that put an end to what was there before.
struct Overwrite {
    at: usize,
    called: u64,
    returned: u64,
    to: Value,
}

struct Writes<'a> {
    operations: &'a [Operation],
    /// Who wrote a value, and by when it was written: it was acknowledged, or read.
    written: HashMap<Value, (usize, u64)>,
    /// What was not written although it was tried.
    refused: HashMap<Value, usize>,
    /// Acknowledged puts and removals, in the order of their calls.
    overwrites: Vec<Overwrite>,
    /// Removals that may have happened: called, returned.
    removals: Vec<(u64, u64)>,
}

impl<'a> Writes<'a> {
    fn of(operations: &'a [Operation]) -> Self {
        let mut writes = Self {
            operations,
            written: HashMap::new(),
            refused: HashMap::new(),
            overwrites: Vec::new(),
            removals: Vec::new(),
        };
        for (at, op) in operations.iter().enumerate() {
            match op.act {
                Act::Wrote(to, _) => {
                    writes.written.insert(to, (at, op.returned));
                    writes.overwrites.push(Overwrite {
                        at,
                        called: op.called,
                        returned: op.returned,
                        to,
                    });
                }
                Act::MayWrite(to, _) => {
                    writes.written.insert(to, (at, OPEN));
                }
                Act::Refused(to) => {
                    writes.refused.insert(to, at);
                }
                Act::Read(_) | Act::Failed(_) => {}
            }
            if let Act::Wrote(ABSENT, _) | Act::MayWrite(ABSENT, _) = op.act {
                writes.removals.push((op.called, op.returned));
            }
        }
        for op in operations {
            if let Act::Read(value) | Act::Wrote(_, Condition::Match(value)) = op.act
                && let Some((_, by)) = writes.written.get_mut(&value)
            {
                *by = (*by).min(op.returned);
            }
        }
        writes
    }

    /// Whether a value that was read, or that a condition found, could have been there.
    fn misread(&self, at: usize, op: &Operation, value: Value) -> Option<Broken> {
        let broken = |promise, shown_by| Some(Broken { promise, shown_by });
        let Some((writer, by)) = self.written.get(&value) else {
            return match self.refused.get(&value) {
                Some(refused) => broken("a definite no never took effect", vec![*refused, at]),
                None => broken("what is read was written", vec![at]),
            };
        };
        if self.operations[*writer].called > op.returned {
            return broken("what is read was written", vec![at, *writer]);
        }
        // Called after the value was there, and done before it was read.
        let begin = self.overwrites.partition_point(|it| it.called <= *by);
        let over = self.overwrites[begin..]
            .iter()
            .take_while(|it| it.called < op.called)
            .find(|it| it.returned < op.called && it.at != at && it.to != value)?;
        match over.to {
            ABSENT => broken("what was deleted stays deleted", vec![*writer, over.at, at]),
            _ => broken("no stale read", vec![*writer, over.at, at]),
        }
    }

    /// Whether a read of nothing leaves out a value that must have been there.
    fn lost(&self, at: usize, op: &Operation) -> Option<Broken> {
        let end = self.overwrites.partition_point(|it| it.called < op.called);
        // The newest that was done; one of the last few, for no client has more than one on its way.
        let put = self.overwrites[..end]
            .iter()
            .rev()
            .find(|it| it.returned < op.called)
            .filter(|it| it.to != ABSENT)?;
        let may_be_removed =
            |(called, returned): &(u64, u64)| *called <= op.returned && *returned >= put.called;
        if self.removals.iter().any(may_be_removed) {
            return None;
        }
        Some(Broken {
            promise: "no acknowledged write is lost",
            shown_by: vec![put.at, at],
        })
    }
}

/// Writes that were done on one and the same value, which was written once.
fn two_winners(operations: &[Operation]) -> Vec<Broken> {
    let mut winners: HashMap<Value, usize> = HashMap::new();
    let mut broken = Vec::new();
    for (at, op) in operations.iter().enumerate() {
        if let Act::Wrote(_, Condition::Match(value)) = op.act
            && let Some(first) = winners.insert(value, at)
        {
            broken.push(Broken {
                promise: "one winner of a condition",
                shown_by: vec![first, at],
            });
        }
    }
    broken
}
