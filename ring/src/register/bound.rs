//! The birth bound: a time such that replicas refuse operations that began before it. It keeps an unfinished write from ever
//! taking effect, so that its chunks can be deleted (docs/internals/design/garbage.md).
//!
//! An identity write on the key carries a bound in its Prepare. An acceptor durably adopts the bound before it promises, and from
//! then on refuses every Prepare for a new value whose operation was born before the bound. Once the write is chosen, an
//! operation that was born before the bound and is not named by the written value can never be chosen. Consider any Accept of
//! that operation:
//!
//! - if the write's promises reported it, the write carried it forward, so it is named;
//! - if it is below the write's ballot and they did not report it, the acceptors that promised refuse it;
//! - if it is above the write's ballot, it needs promises from a majority, and one of those acceptors adopts the bound, either
//!   before or after that promise. If before, it refuses. If after, it had already promised above the write's ballot, and could
//!   not have promised the write.
//!
//! A read instead of the write would not stop delayed Accepts. Checking the bound only on Accepts would let through a Prepare
//! whose Accept reaches a minority, and the next identity round, which is exempt, would make that value chosen.

use crate::hlc::Timestamp;

/// Whether an acceptor may adopt a bound. It must be no later than the acceptor's clock minus the configured age; otherwise a
/// fast clock would block live operations.
#[must_use]
pub const fn may_adopt(bound: Timestamp, now_ms: u64, age_ms: u64) -> bool {
    bound.0 <= Timestamp::from_ms(now_ms.saturating_sub(age_ms)).0
}

/// Returns the birth bound to send to the acceptors. It is early enough that those whose clocks lag by `skew_ms` still adopt it.
#[must_use]
pub const fn to_ask_for(now_ms: u64, age_ms: u64, skew_ms: u64) -> Timestamp {
    Timestamp::from_ms(now_ms.saturating_sub(age_ms).saturating_sub(skew_ms))
}

/// Whether an operation that began at `born` can never take effect. The caller must first have rewritten the key's value with
/// `bound` in the Prepare, and seen it chosen. `is_named` says whether that value refers to the operation.
#[must_use]
pub const fn is_dead(born: Timestamp, bound: Timestamp, is_named: bool) -> bool {
    born.0 < bound.0 && !is_named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_stays_behind_the_clock() {
        let bound = to_ask_for(100_000, 60_000, 500);
        assert_eq!(bound, Timestamp::from_ms(39_500));
        assert!(may_adopt(bound, 99_500, 60_000));
        assert!(!may_adopt(bound, 99_499, 60_000));
        // The bound saturates at zero.
        assert_eq!(to_ask_for(10, 60_000, 500), Timestamp::ZERO);
    }

    #[test]
    fn only_what_was_born_before_the_bound_and_is_not_named_is_dead() {
        let bound = Timestamp::from_ms(10);
        assert!(is_dead(Timestamp::from_ms(9), bound, false));
        assert!(!is_dead(Timestamp::from_ms(9), bound, true));
        assert!(!is_dead(bound, bound, false));
    }
}
