//! The promise horizon, which lets a replica keep its Paxos promises across a restart without an fsync for each one
//! (docs/internals/design/register.md).
//!
//! A disk durably records "may have promised up to T" in advance and promises nothing above T. After a restart it refuses
//! everything at or below the recorded T.

use crate::hlc::Timestamp;

/// One disk's promise horizon: the latest ballot time that the disk may promise. The horizon is stored on disk ahead of time, so
/// that single promises need not be stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Horizon {
    /// The value of `recorded` at startup. Ballots up to this time are refused, because promises made before the restart are
    /// forgotten.
    restart: Timestamp,
    /// The time limit for promises that is stored on disk now. No ballot with a later time may be promised.
    recorded: Timestamp,
}

impl Horizon {
    /// How far ahead of a requested ballot's time the horizon is set, in milliseconds.
    ///
    /// The horizon is the latest ballot time that may be promised, and is stored on disk. Setting it ahead saves a disk write for
    /// the next ballots.
    pub const AHEAD_MS: u64 = 1_000;

    /// Creates the state at startup. `recorded` is the time limit for promises that was found on disk, or [`Timestamp::ZERO`] on
    /// a new disk.
    pub fn after_start(recorded: Timestamp) -> Self {
        Self {
            restart: recorded,
            recorded,
        }
    }

    /// Returns the time up to which all ballots are refused, because promises made before the restart may reach that far.
    pub fn refused_up_to(&self) -> Timestamp {
        self.restart
    }

    /// Returns the time limit for promises that is stored on disk. No ballot with a later time has been promised.
    pub fn recorded(&self) -> Timestamp {
        self.recorded
    }

    /// Whether a ballot with this time can be promised without first writing a later time limit to disk.
    pub fn covers(&self, time: Timestamp) -> bool {
        time <= self.recorded
    }

    /// Returns the horizon that must be stored on disk before a ballot at time `wanted` can be promised. The horizon is the
    /// latest ballot time that may be promised.
    ///
    /// The result leaves a margin for the next ballots, and is never below the stored horizon. It does not depend on this node's
    /// clock, which may be wrong.
    pub fn next(&self, wanted: Timestamp) -> Timestamp {
        self.recorded.max(wanted.plus_ms(Self::AHEAD_MS))
    }

    /// Whether it is time to store a later horizon, before requests have to wait for that write. The horizon is the latest ballot
    /// time that may be promised.
    ///
    /// Returns true once a ballot's `time` comes within half of [`Horizon::AHEAD_MS`] of the stored horizon.
    pub fn wants_renewal(&self, time: Timestamp) -> bool {
        self.recorded < time.plus_ms(Self::AHEAD_MS / 2)
    }

    /// Notes that `recorded` is on disk.
    pub fn on_recorded(&mut self, recorded: Timestamp) {
        self.recorded = self.recorded.max(recorded);
    }

    /// Returns how many milliseconds a restarted disk must wait until it can promise ballots that come from a clock, or 0 if it
    /// already can.
    ///
    /// Such a ballot must be later than `self.restart`, but at most `max_skew_ms` ahead of the disk's clock. If `self.restart` is
    /// far in the future, no ballot meets both conditions until the clock catches up.
    pub fn wait_ms(&self, now_ms: u64, max_skew_ms: u64) -> u64 {
        self.restart
            .ms()
            .saturating_add(1)
            .saturating_sub(now_ms.saturating_add(max_skew_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    #[test]
    fn a_new_disk_grants_nothing_before_it_has_recorded() {
        let mut horizon = Horizon::after_start(Timestamp::ZERO);
        assert_eq!(horizon.refused_up_to(), Timestamp::ZERO);
        assert!(!horizon.covers(at(1)));
        let wanted = horizon.next(at(10_000));
        assert_eq!(wanted, at(11_000));
        horizon.on_recorded(wanted);
        assert!(horizon.covers(at(11_000)) && !horizon.covers(at(11_000).next()));
        assert_eq!(horizon.refused_up_to(), Timestamp::ZERO);
    }

    #[test]
    fn what_was_recorded_before_a_restart_is_refused_and_not_granted_again() {
        let horizon = Horizon::after_start(at(11_000));
        assert_eq!(horizon.refused_up_to(), at(11_000));
        // The stored limit for promises is still 11,000. So a later ballot cannot be promised either, until a new limit is
        // stored.
        assert!(!horizon.covers(at(11_000).next()));
    }

    #[test]
    fn the_record_is_never_lower_and_covers_what_is_wanted() {
        let horizon = Horizon::after_start(at(11_000));
        // A ballot from a slow clock does not lower the stored limit.
        assert_eq!(horizon.next(at(5_000)), at(11_000));
        assert_eq!(horizon.next(at(13_000)), at(14_000));
        let mut later = horizon;
        later.on_recorded(at(9_000));
        assert!(later.covers(at(11_000)));
    }

    #[test]
    fn half_of_the_lead_is_kept_under_load() {
        let mut horizon = Horizon::after_start(Timestamp::ZERO);
        horizon.on_recorded(horizon.next(at(10_000)));
        assert!(!horizon.wants_renewal(at(10_500)));
        assert!(horizon.wants_renewal(at(10_501)));
    }

    #[test]
    fn a_restarted_disk_says_how_long_it_refuses() {
        let horizon = Horizon::after_start(at(11_000));
        assert_eq!(horizon.wait_ms(10_000, 500), 501);
        assert_eq!(horizon.wait_ms(10_501, 500), 0);
        assert_eq!(horizon.wait_ms(20_000, 500), 0);
        assert_eq!(horizon.wait_ms(u64::MAX, 500), 0);
    }
}
