//! The birth bound: a cut-off time. Replicas refuse operations that began before it. This ensures that an abandoned write can
//! never take effect, so that its chunks can be deleted (docs/internals/design/garbage.md).
//!
//! To set a bound, the garbage collector rewrites the key's current value unchanged, and sends the bound in the Prepare. Each
//! acceptor stores the bound durably before it promises. From then on, it refuses every Prepare for a new value whose operation
//! began before the bound.
//!
//! Once the rewrite is chosen, such an old operation is either part of the rewritten value, or can never be chosen. To see why,
//! consider any Accept of the old operation:
//!
//! - if the promises reported it as the current value, the rewrite kept it, so the value refers to the operation;
//! - if they did not, and its ballot is below the rewrite's, the acceptors that promised the rewrite refuse it;
//! - if its ballot is above the rewrite's, it needs promises from a majority, which includes an acceptor that promised the
//!   rewrite. That acceptor must have promised the lower ballot first. So it already had the bound, and refused the old
//!   operation.
//!
//! Two simpler designs would fail. Reading the key instead of rewriting it would not stop delayed Accepts. Checking the bound
//! only on Accepts would let the old operation reach a minority that lacks the bound. Rewrites are exempt from the bound, so the
//! next one would then make that value chosen.

use crate::hlc::Timestamp;

/// Whether a replica may start to refuse all operations that began before `bound`. The bound must be at least `age_ms` in the
/// past by the replica's own clock. Otherwise a sender with a fast clock could block operations that are still running.
pub const fn may_adopt(bound: Timestamp, now_ms: u64, age_ms: u64) -> bool {
    bound.0 <= Timestamp::from_ms(now_ms.saturating_sub(age_ms)).0
}

/// Returns a cut-off time to send to replicas. They will refuse operations that began before the cut-off.
///
/// The cut-off must be at least `age_ms` old, even on a replica whose clock lags by `skew_ms`. So both are subtracted.
pub const fn to_ask_for(now_ms: u64, age_ms: u64, skew_ms: u64) -> Timestamp {
    Timestamp::from_ms(now_ms.saturating_sub(age_ms).saturating_sub(skew_ms))
}

/// Whether an operation that began at `born` has not taken effect and never can.
///
/// The caller must first rewrite the key's value successfully, with `bound` in the Prepare. After that, a majority of replicas
/// refuses operations that began before `bound`. `is_named` says whether the rewritten value refers to the operation.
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
