//! Decides which of two concurrent changes at different sites happened later. No IO.
//!
//! The decision compares the dates of the changes. The sites' clocks may differ, so the sender measures the current difference
//! and corrects for it.

/// The smallest clock skew between two sites that gets corrected. Each site measures the skew with a slightly different result,
/// so the sites could disagree about which change was later. Treating a small skew as zero lets both compare the same dates.
const SKEW_MS_MIN: u64 = 1_000;
/// The furthest that a plausible date can lie in the future. A change with a later date is assumed to come from a clock that was
/// wrong at the time.
const AHEAD_MS_MAX: u64 = 5_000;

/// A change and its date.
#[derive(Clone, Copy, Debug)]
pub struct Dated<'a> {
    /// The time of the change, in milliseconds since 1970.
    pub at_ms: u64,
    /// The tie-breaker for equal dates.
    pub name: &'a [u8],
    /// Whether the site that holds this change also made it. If the change was replicated from elsewhere, `at_ms` comes from
    /// another clock, and the holder's clock skew does not apply to it.
    pub is_own: bool,
}

/// The clocks of a sender and a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clocks {
    /// How far the receiver's clock is ahead of the sender's.
    pub skew_ms: i64,
    /// The receiver's time.
    pub receiver_ms: u64,
}

impl Clocks {
    /// Estimates the clock skew from one round trip. The sender asked at `asked_ms` and got the answer at `answered_ms`, both by
    /// its own clock. The receiver reported the time `receiver_ms`.
    pub fn measure(asked_ms: u64, answered_ms: u64, receiver_ms: u64) -> Self {
        let error_ms = asked_ms.abs_diff(answered_ms) / 2 + SKEW_MS_MIN;
        let skew_ms = receiver_ms.checked_signed_diff(asked_ms.midpoint(answered_ms));
        Self {
            skew_ms: skew_ms
                .filter(|it| it.unsigned_abs() > error_ms)
                .unwrap_or(0),
            receiver_ms,
        }
    }

    /// Whether the receiver's change (`held`) wins over the sender's (`sent`).
    ///
    /// With one-way replication, the receiver keeps its own change whenever there is doubt. With two-way replication, both sites
    /// must reach the same result, so the more likely order decides.
    pub fn keeps(self, held: Dated<'_>, sent: Dated<'_>, is_two_way: bool) -> bool {
        let skew_ms = if sent.is_own { self.skew_ms } else { 0 };
        let corrected_ms = sent.at_ms.saturating_add_signed(skew_ms);
        let is_after = |sent_ms| (held.at_ms, held.name) > (sent_ms, sent.name);
        let is_misdated = |at_ms| at_ms > self.receiver_ms.saturating_add(AHEAD_MS_MAX);
        if held.is_own && !is_two_way {
            return is_after(corrected_ms) || is_after(sent.at_ms) || is_misdated(corrected_ms);
        }
        // A change that is dated in the future was made with a wrong clock, and normally loses.
        //
        // Skip that rule if the clocks differ and the receiver itself wrote `held`. Suppose that the sender's clock is an hour
        // ahead, and a client of the receiver overwrites one of the sender's versions. A version is never dated before its
        // predecessor, so the overwrite gets a future date although the receiver's clock is right.
        let trusts_clock = self.skew_ms == 0 || !held.is_own;
        if trusts_clock && is_misdated(held.at_ms) != is_misdated(corrected_ms) {
            return is_misdated(corrected_ms);
        }
        is_after(corrected_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;
    const NOW: u64 = 1_000 * DAY.unsigned_abs();

    /// Whether the receiver's write wins over the sender's. Each site is given as
    /// `[age of its write, clock error at the write, clock error now]`.
    fn keeps(receiver: [i64; 3], sender: [i64; 3], is_two_way: bool) -> bool {
        let dated = |[age, error, _]: [i64; 3]| Dated {
            at_ms: NOW.saturating_add_signed(error - age),
            name: &[],
            is_own: true,
        };
        let [receiver_ms, sender_ms] =
            [receiver, sender].map(|it| NOW.saturating_add_signed(it[2]));
        let clocks = Clocks::measure(sender_ms - 20, sender_ms + 20, receiver_ms);
        clocks.keeps(dated(receiver), dated(sender), is_two_way)
    }

    #[test]
    fn the_later_write_wins_whichever_clock_is_wrong() {
        let errors = [(0, 0), (DAY, DAY), (-DAY, -DAY), (DAY, 0)];
        for (then, now) in errors {
            let (earlier, later) = ([9_000, then, now], [3_000, 0, 0]);
            assert!(
                keeps(later, earlier, false) && keeps(later, earlier, true),
                "{then} {now}"
            );
            assert!(!keeps(earlier, later, true), "{then} {now}");
        }
        for error in [0, DAY, -DAY] {
            let (earlier, later) = ([9_000, 0, 0], [3_000, error, error]);
            assert!(keeps(later, earlier, false) && keeps(later, earlier, true));
            assert!(!keeps(earlier, later, true));
        }
    }

    #[test]
    fn a_receiver_that_only_receives_keeps_its_write_in_doubt() {
        assert!(keeps([3_000, 0, DAY], [9_000, 0, 0], false));
        assert!(keeps([3_000, 0, 0], [9_000, 0, -DAY], false));
        assert!(!keeps([9_000, 0, 0], [3_000, 0, 0], false));
    }
}
