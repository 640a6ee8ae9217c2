//! The rules by which requests are judged: each key is in a bucket of its own, and each change of a bucket is a generation
//! (docs/internals/design/buckets.md). Seen from outside: which are over, and whether anything is still carried out by one
//! of those.

use crate::checkers::Violation;
use ringfort_ring::id::Generation;
use std::collections::BTreeMap;

/// The promise that is guarded here: a removed bucket takes no write, however old what a gateway remembers of it.
const PROMISE: &str = "nothing is carried out by rules that are over";

#[derive(Default)]
pub(super) struct Rules {
    /// The newest generation that somebody has begun to raise, by key.
    newest: BTreeMap<usize, Generation>,
    /// When each was there: on a majority of its partition.
    raised: Vec<(usize, u64, Generation)>,
    pub(super) violations: Vec<Violation>,
}

impl Rules {
    /// The newest generation that anybody knows of.
    pub(super) fn newest(&self, key: usize) -> Generation {
        self.newest.get(&key).copied().unwrap_or_default()
    }

    /// The next generation.
    pub(super) fn begin(&mut self, key: usize) -> Generation {
        let newest = self.newest.entry(key).or_default();
        *newest = Generation(newest.0 + 1);
        *newest
    }

    /// A majority holds it.
    pub(super) fn on_raised(&mut self, key: usize, now_us: u64, generation: Generation) {
        self.raised.push((key, now_us, generation));
    }

    /// How many changes have come to their end.
    pub(super) fn raised(&self) -> u64 {
        u64::try_from(self.raised.len()).unwrap_or(u64::MAX)
    }

    /// A majority has done what a round of that generation has asked for, which began at `asked_us`.
    pub(super) fn on_carried_out(&mut self, key: usize, asked_us: u64, generation: Generation) {
        let mut raised = self.raised.iter();
        let over =
            raised.find(|(of, at, newer)| *of == key && *at < asked_us && *newer > generation);
        if let Some((_, at, newer)) = over {
            let what = format!(
                "key {key}: a round of {generation:?} that began at {asked_us} us was carried out, and {newer:?} was there \
                 at {at} us"
            );
            self.violations.push(Violation {
                promise: PROMISE,
                what,
            });
        }
    }
}
