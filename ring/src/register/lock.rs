//! Object lock: which versions may be removed, and how a retention may change (docs/internals/design/versions.md).
//!
//! A write checks the lock against the key's current value, like any other precondition.
//!
//! Whether a retention has expired also depends on the time, and the writer's clock may be wrong. So a write that relies on an
//! expiry carries the expiry time. Each replica refuses the write until its own clock reaches that time
//! ([`super::acceptor::await_time`]).

use crate::id::Generation;
use serde::{Deserialize, Serialize};

/// How strict a retention is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mode {
    /// Users with the right permission may end the retention early.
    Governance,
    /// Nobody may end the retention early.
    Compliance,
}

/// How long a version must be kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// How strict the retention is.
    pub mode: Mode,
    /// The retention's end, in milliseconds since 1970.
    pub until_ms: u64,
}

/// What keeps a version from being removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lock {
    /// Protects the version until a fixed time.
    pub retention: Option<Retention>,
    /// Protects the version until lifted; `None` if it was never set.
    pub legal_hold: Option<bool>,
}

/// Why a change is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Held {
    /// The version is under a legal hold.
    Hold,
    /// The version's retention has not expired.
    Retention(Mode),
    /// A snapshot of the bucket needs the version. The field identifies that snapshot.
    Snapshot(Generation),
}

impl Lock {
    /// The lock as it applies to a requester who may bypass governance.
    #[must_use]
    pub fn without_governance(self) -> Self {
        Self {
            retention: self.retention.filter(|it| it.mode != Mode::Governance),
            ..self
        }
    }

    /// Checks that the object version may be removed. Returns the time at which its retention expired, or 0 if it has none. Each
    /// replica must confirm by its own clock that this time has passed.
    ///
    /// # Errors
    /// The legal hold or retention that protects the version.
    pub fn removal(&self, now_ms: u64) -> Result<u64, Held> {
        if self.legal_hold == Some(true) {
            return Err(Held::Hold);
        }
        self.retention.map_or(Ok(0), |held| held.end(now_ms))
    }

    /// Checks that `next` may replace the object version's retention. `may_bypass` is set if the requester may end governance
    /// early.
    ///
    /// Usually returns 0. If the change is allowed only because the retention has expired, returns the expiry time instead.
    /// Replicas must confirm that this time has passed, as for [`Lock::removal`].
    ///
    /// # Errors
    /// The current retention, if it forbids the change.
    pub fn change(
        &self,
        next: Option<Retention>,
        now_ms: u64,
        may_bypass: bool,
    ) -> Result<u64, Held> {
        let Some(held) = self.retention else {
            return Ok(0);
        };
        let is_kept =
            next.is_some_and(|next| next.mode == held.mode && next.until_ms >= held.until_ms);
        if is_kept || (may_bypass && held.mode == Mode::Governance) {
            return Ok(0);
        }
        held.end(now_ms)
    }
}

impl Retention {
    fn end(&self, now_ms: u64) -> Result<u64, Held> {
        match now_ms >= self.until_ms {
            true => Ok(self.until_ms),
            false => Err(Held::Retention(self.mode)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: u64 = 1_000;

    fn until(mode: Mode, until_ms: u64) -> Option<Retention> {
        Some(Retention { mode, until_ms })
    }

    fn locked(mode: Mode) -> Lock {
        Lock {
            retention: until(mode, END),
            legal_hold: None,
        }
    }

    #[test]
    fn a_version_goes_when_its_retention_has_ended_and_no_hold_is_on() {
        assert_eq!(Lock::default().removal(0), Ok(0));
        for mode in [Mode::Governance, Mode::Compliance] {
            let mut lock = locked(mode);
            assert_eq!(lock.removal(END - 1), Err(Held::Retention(mode)));
            // `removal` now succeeds. It returns the retention's expiry time, for each replica to check against its own clock.
            assert_eq!(lock.removal(END), Ok(END));
            lock.legal_hold = Some(true);
            assert_eq!(lock.removal(u64::MAX), Err(Held::Hold));
            lock.legal_hold = Some(false);
            assert_eq!(lock.removal(END), Ok(END));
        }
    }

    #[test]
    fn a_retention_may_grow_and_only_governance_may_be_cut_short() {
        use Mode::{Compliance, Governance};
        for (held, next, with_right, without) in [
            (Governance, until(Governance, END + 1), true, true),
            (Governance, until(Governance, END), true, true),
            (Governance, until(Governance, END - 1), true, false),
            (Governance, until(Compliance, END + 1), true, false),
            (Governance, None, true, false),
            (Compliance, until(Compliance, END + 1), true, true),
            (Compliance, until(Compliance, END - 1), false, false),
            (Compliance, until(Governance, END + 1), false, false),
            (Compliance, None, false, false),
        ] {
            let lock = locked(held);
            assert_eq!(lock.change(next, END - 1, true).is_ok(), with_right);
            assert_eq!(lock.change(next, END - 1, false).is_ok(), without);
            // Once the retention has expired, every change is allowed. If the change was forbidden until then, `change` returns
            // the expiry time, for replicas to check against their own clocks.
            let waits = if without { 0 } else { END };
            assert_eq!(lock.change(next, END, false), Ok(waits));
        }
        assert_eq!(Lock::default().change(None, 0, false), Ok(0));
    }
}
