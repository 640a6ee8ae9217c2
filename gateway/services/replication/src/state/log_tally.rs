//! The bytes of the events that a link has yet to send, and the pace of its cursor. Pure.

use ringfort_ring::id::Era;
use ringfort_types::id::BucketId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// The cursor's pace is that of the last half minute, and counts once it was watched for a while.
const PACE_OVER: Duration = Duration::from_secs(30);
const PACE_AFTER: Duration = Duration::from_secs(2);

/// The new objects in a batch.
#[derive(Default)]
pub(crate) struct BatchBytes {
    pub(crate) small: u64,
    /// With the hash of each key. The stored cursor lags, so these may have tickets already.
    pub(crate) large: Vec<(String, u64)>,
}

/// What a process knows about the events after a link's cursor.
#[derive(Default)]
pub(crate) struct LogTally {
    log: Option<(BucketId, Era)>,
    pub(crate) batches: BTreeMap<u64, BatchBytes>,
    /// Where the cursor was, since the link has been behind.
    cursors: VecDeque<(Instant, u64)>,
}

impl LogTally {
    /// Forgets what the cursor has passed, and returns the first batch that is not counted.
    pub(crate) fn advance(&mut self, log: (BucketId, Era), cursor: u64, now: Instant) -> u64 {
        if self.log != Some(log) {
            *self = Self {
                log: Some(log),
                ..Self::default()
            };
        }
        self.batches = self.batches.split_off(&cursor);
        self.cursors.retain(|it| now - it.0 <= PACE_OVER);
        self.cursors.push_back((now, cursor));
        let counted = self
            .batches
            .keys()
            .zip(cursor..)
            .take_while(|it| *it.0 == it.1);
        cursor + counted.count() as u64
    }

    /// How long so many batches take at the cursor's pace.
    pub(crate) fn estimate_ms(&self, batches: u64) -> Option<u64> {
        let (first, last) = (self.cursors.front()?, self.cursors.back()?);
        let watched = Some(last.0 - first.0).filter(|it| *it >= PACE_AFTER)?;
        let passed = last.1.checked_sub(first.1)?;
        let estimate_ms = (watched.as_millis() * u128::from(batches)).checked_div(passed.into())?;
        estimate_ms.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cursor_that_was_seen_to_move_gives_an_estimate() {
        let (mut tally, began) = (LogTally::default(), Instant::now());
        let mut estimate_ms = |seconds, cursor| {
            let now = began + Duration::from_secs(seconds);
            tally.advance((BucketId([1; 16]), Era(0)), cursor, now);
            tally.estimate_ms(100)
        };
        assert_eq!(estimate_ms(0, 0), None);
        assert_eq!(estimate_ms(5, 0), None);
        assert_eq!(estimate_ms(10, 50), Some(20_000));
        assert_eq!(estimate_ms(39, 50), None);
    }
}
