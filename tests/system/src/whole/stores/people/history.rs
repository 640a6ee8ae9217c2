//! What has been true of one person, and which answers of a gateway that justifies. Pure, and shares no code with the product.
//!
//! A gateway may act on an old truth, but only for a stated time. So each answer needs a *spell* that justifies it, and that has not
//! ended before the *horizon*: the time about which the gateway has to know.

use super::desk::Access;
use crate::whole::promise::Promise;

/// How long a gateway may take to store an answer about a spell that no check has covered.
const IN_FLIGHT_MS: u64 = 30_000;

/// What a provider would say about a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) is_employed: bool,
    pub(super) is_staff: bool,
    pub(super) is_restricted: bool,
}

/// A standing, and the last time at which the provider has vouched for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spell {
    pub(super) standing: Standing,
    pub(super) until_ms: u64,
}

/// A complete check, or an accepted token.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmation {
    /// When the check began, or the token was issued.
    pub(super) as_of_ms: u64,
    /// From when every gateway of the leader has to act on it.
    pub(super) binds_ms: u64,
    /// Whether it could see all the person's groups. A wrong filter for users hides the person, and so their groups.
    pub(super) has_all_groups: bool,
}

/// A request, and what it got.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) sent_ms: u64,
    pub(super) is_secret: bool,
    pub(super) access: Access,
    /// How long a provider's word counts, with all errors of clocks.
    pub(super) period_ms: u64,
    /// How much later than the leader's gateways this one has to act on a confirmation. `None`: a promotion may have undone it.
    pub(super) lag_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// Whether each spell is a token, rather than a state of the directory.
    is_by_token: bool,
    pub(super) spells: Vec<Spell>,
    pub(super) confirmations: Vec<Confirmation>,
    /// Since when the person has had both a user and their present standing.
    steady_since_ms: Option<u64>,
}

impl Standing {
    /// What a gateway answers that knows this standing.
    pub(super) const fn access(self, is_secret: bool) -> Access {
        match self.is_employed {
            false => Access::Stopped,
            true if !self.is_staff || is_secret && self.is_restricted => Access::Denied,
            true => Access::Allowed,
        }
    }
}

impl History {
    /// The history of somebody from the OpenID provider.
    pub(super) fn of_tokens() -> Self {
        Self {
            is_by_token: true,
            ..Self::default()
        }
    }

    /// The directory has changed the person's entry.
    pub(super) fn change(&mut self, standing: Standing, now_ms: u64) {
        let last_check = self.confirmations.iter().map(|it| it.as_of_ms).max();
        let is_stored = last_check.is_some_and(|it| self.is_steady_before(it));
        if let Some(last) = self.spells.last_mut() {
            last.until_ms = now_ms + if is_stored { 0 } else { IN_FLIGHT_MS };
        }
        let until_ms = u64::MAX;
        self.spells.push(Spell { standing, until_ms });
        self.steady_since_ms = self.steady_since_ms.map(|_| now_ms);
    }

    /// A sign-in has succeeded, so the person has a user.
    pub(super) fn note_user(&mut self, now_ms: u64) {
        self.steady_since_ms.get_or_insert(now_ms);
    }

    /// Adds a complete check of the directory. It reads no groups of somebody who has left.
    pub(super) fn note_check(&mut self, mut check: Confirmation) {
        let is_employed = self.spells.last().is_some_and(|it| it.standing.is_employed);
        check.has_all_groups &= is_employed && self.is_steady_before(check.as_of_ms);
        self.confirmations.push(check);
    }

    fn is_steady_before(&self, time_ms: u64) -> bool {
        self.steady_since_ms.is_some_and(|it| it < time_ms)
    }

    /// The promises that a probe could have broken, each with whether it holds.
    pub(super) fn judge(&self, probe: Probe) -> Vec<(Promise, bool)> {
        let is_due = |it: &&Confirmation| {
            (probe.lag_ms).is_some_and(|lag_ms| it.binds_ms + lag_ms <= probe.sent_ms)
        };
        let due = || self.confirmations.iter().filter(is_due);
        let period_began_ms = probe.sent_ms.saturating_sub(probe.period_ms);
        let horizon_ms = due().map(|it| it.as_of_ms).fold(period_began_ms, u64::max);
        let with_groups = due().filter(|it| it.has_all_groups);
        let denials_horizon_ms = match self.is_by_token {
            true => horizon_ms,
            false => with_groups.map(|it| it.as_of_ms).max().unwrap_or(0),
        };
        let was = |horizon_ms: u64, holds: fn(Standing) -> bool| {
            let mut recent = self.spells.iter().filter(|it| it.until_ms >= horizon_ms);
            recent.any(|it| holds(it.standing))
        };

        let mut verdicts = Vec::new();
        if !was(horizon_ms, |it| it.is_employed) {
            verdicts.push((Promise::LeaversStop, probe.access == Access::Stopped));
        } else if !was(horizon_ms, |it| it.is_staff) {
            verdicts.push((Promise::LeaversStop, probe.access != Access::Allowed));
        }
        if probe.is_secret && !was(denials_horizon_ms, |it| !it.is_restricted) {
            verdicts.push((Promise::DenialsHold, probe.access != Access::Allowed));
        }
        verdicts
    }
}
