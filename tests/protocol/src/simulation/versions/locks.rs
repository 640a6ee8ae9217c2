//! Versions that are locked for a time, and what clients must not be told before it is over.

use super::Shelves;
use crate::checkers::Violation;
use crate::checkers::versions::{Answer, Operation, Request};
use crate::simulation::run::Simulation;
use crate::simulation::world::World;

/// The promise that is guarded here.
const PROMISE: &str = "locked versions stay";

/// How long locks are at most: many end while clients are at work.
const LOCKS_MS: [u64; 3] = [50, 500, 3_000];

/// A version that is locked, by true time.
pub(super) struct Locked {
    writer: u16,
    until_us: u64,
}

impl Shelves {
    /// Locks every other version that is put, where there are locks.
    pub(super) fn draw_lock(&mut self, world: &mut World, request: Request) {
        let Request::Put {
            writer,
            is_marker: false,
            ..
        } = request
        else {
            return;
        };
        if !self.has_locks || !world.random.chance(500) {
            return;
        }
        let most_ms = world.random.pick(&LOCKS_MS);
        let locked_ms = world.random.between(1, most_ms);
        self.shelf.lock(writer, world.wall_ms(0) + locked_ms);
        self.locked.push(Locked {
            writer,
            until_us: world.now_us + locked_ms * 1_000,
        });
    }

    /// No version that was acknowledged is gone before a majority of clocks has come to the end of its lock.
    pub(super) fn judge_locks(&self, ahead_ms: i64) -> Vec<Violation> {
        let ahead_us = u64::try_from(ahead_ms).unwrap_or(0) * 1_000;
        let mut violations = Vec::new();
        for Locked { writer, until_us } in &self.locked {
            let is_put = |op: &&Operation| {
                op.answer == Answer::Done
                    && matches!(op.request, Request::Put { writer: by, .. } if by == *writer)
            };
            let Some(put) = self.history.iter().find(is_put) else {
                continue;
            };
            let behind = self.history.iter();
            let mut behind = behind.filter(|op| op.key == put.key && op.called >= put.returned);
            // Clocks count in milliseconds.
            let early = behind.find(|op| {
                is_gone_by(op, *writer) && op.returned.saturating_add(ahead_us + 1_000) < *until_us
            });
            if let Some(op) = early {
                violations.push(Violation {
                    promise: PROMISE,
                    what: format!(
                        "version {writer} is locked until {until_us} us, and gone by {op:?}"
                    ),
                });
            }
        }
        violations
    }
}

/// Whether a client was told that the version is gone.
fn is_gone_by(op: &Operation, writer: u16) -> bool {
    match (&op.request, &op.answer) {
        (_, Answer::Done) => op.has_removed(writer),
        (Request::GetVersion(wanted), Answer::Found(None)) => *wanted == writer,
        (Request::List, Answer::Listed(shown)) => !shown.contains(&writer),
        _ => false,
    }
}

impl Simulation {
    /// How far ahead the clocks of some majority have been, each at its worst: a lock may end so much early. Where the number
    /// of replicas changes, one may be enough.
    pub(in crate::simulation) fn majority_ahead_ms(&self) -> i64 {
        let mut ahead_ms: Vec<i64> = self
            .replicas
            .iter()
            .map(|one| one.most_ahead_ms())
            .collect();
        ahead_ms.sort_unstable_by(|a, b| b.cmp(a));
        let last = match self.cluster {
            Some(_) => 0,
            None => self.world.settings.replicas / 2,
        };
        ahead_ms.get(last).copied().unwrap_or(0)
    }
}
