//! What checks have found at a link's destination. Pure. Times are in milliseconds since 1970, by the nodes' clocks.
//!
//! Each check compares one page, and the next one goes on from there. Any page can add faults, but only a *round* over all keys,
//! without a hole, takes them away.

use crate::state::record::LinkIncarnation;
use ringfort_admin_api::replication::{CopyEvidence, CopyFaults};
use serde::{Deserialize, Serialize};

/// A check that has failed is repeated after this share of the period.
const RETRY_SHARE: u64 = 10;
/// How far two readings of the nodes' clocks may disagree.
const SKEW_MS: u64 = 2_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CheckRecord {
    pub(crate) link_incarnation: Option<LinkIncarnation>,
    /// That of the gateway which checked last; 0 before the first.
    period_ms: u64,
    /// When the next check begins; 0: at once.
    due_ms: u64,
    checked_ms: Option<u64>,
    /// Since when checks have failed, and why the last one did.
    failure: Option<(u64, String)>,
    /// Tells a destination that has lost its versioning from a store that has none.
    pub(crate) was_versioned: bool,
    /// The last key that the round has seen, and what it has found.
    round: Option<(String, Findings)>,
    /// Whether the round hurries, because a copy waits for it, or may have mended the faults.
    is_urgent: bool,
    /// The key before a page of which the destination had something; empty for the first page.
    pub(crate) anchor: Option<String>,
    faults: CopyFaults,
    faults_since_ms: Option<u64>,
    extra_keys: u64,
    /// Whether these faults have started a copy. One that did not mend them is not repeated.
    has_copied_again: bool,
    /// When events expired that may have been the only trace of a deletion.
    pub(crate) gap_ms: Option<u64>,
    /// When a copy was asked for, and whether it is a refill. It says nothing about a later one.
    pub(crate) asked_copy: Option<(u64, bool)>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-check", types: [CheckRecord]);

/// What a page or a round has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Findings {
    pub(crate) faults: CopyFaults,
    pub(crate) extra_keys: u64,
    /// Whether a copy would mend any of the faults.
    pub(crate) is_mendable: bool,
    /// Whether a difference was left undecided, because its events may be on their way.
    pub(crate) is_partial: bool,
}

impl CheckRecord {
    /// Starts afresh if it is the record of another incarnation.
    pub(crate) fn enter(&mut self, link_incarnation: LinkIncarnation) {
        if self.link_incarnation != Some(link_incarnation) {
            *self = Self {
                link_incarnation: Some(link_incarnation),
                ..Self::default()
            };
        }
    }

    /// A time that is more than a period ahead comes from a wrong clock.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        self.due_ms <= now_ms || self.due_ms > now_ms + self.period_ms + SKEW_MS
    }

    /// Returns whether the caller is the one to make the check that is due.
    pub(crate) fn claim(&mut self, period_ms: u64, now_ms: u64) -> bool {
        let is_due = self.is_due(now_ms);
        if is_due {
            (self.period_ms, self.due_ms) = (period_ms, now_ms + period_ms);
        }
        is_due
    }

    pub(crate) const fn is_replaced(&self) -> bool {
        self.faults.is_replaced
    }

    /// The key after which the next check compares.
    pub(crate) fn cursor(&self) -> Option<&str> {
        self.round.as_ref().map(|it| it.0.as_str())
    }

    pub(crate) fn note_failure(&mut self, why: &str, now_ms: u64) {
        let since_ms = self.failure.as_ref().map_or(now_ms, |it| it.0.min(now_ms));
        self.failure = Some((since_ms, why.to_owned()));
        self.due_ms = self.due_ms.min(now_ms + self.period_ms / RETRY_SHARE);
    }

    /// Notes the keys after `after`, up to `last` or to the end.
    pub(crate) fn note_page(
        &mut self,
        (after, last): (Option<&str>, Option<&str>),
        page: Findings,
        now_ms: u64,
    ) {
        (self.checked_ms, self.failure) = (Some(now_ms), None);
        let Some(round) = self.round_with((after, last), page) else {
            return self.note_faults(page.faults, now_ms);
        };
        self.round = last.map(|last| (last.to_owned(), round));
        if last.is_none() {
            (self.is_urgent, self.extra_keys) = (false, round.extra_keys);
            self.has_copied_again &= round.is_mendable;
            self.faults.is_replaced = false;
            if !round.is_partial {
                self.faults = CopyFaults::default();
            }
        } else if self.is_urgent {
            self.due_ms = now_ms;
        }
        self.raise(round.faults, now_ms);
    }

    /// Notes faults outside the round's order. That round may have passed them, so it no longer counts as clean.
    pub(crate) fn note_faults(&mut self, faults: CopyFaults, now_ms: u64) {
        if let Some((_, round)) = &mut self.round {
            round.faults = round.faults.merge(faults, u64::max);
        }
        self.raise(faults, now_ms);
    }

    /// What a round over all keys has found, if this page ends one whose first pages are still recent. Ask before noting the page.
    pub(crate) fn recent_round(
        &self,
        (after, last): (Option<&str>, Option<&str>),
        page: Findings,
    ) -> Option<Findings> {
        let is_recent = after.is_none() || self.is_urgent;
        self.round_with((after, last), page)
            .filter(|_| is_recent && last.is_none())
    }

    /// Returns whether to start a copy. That covers every key, so only a whole round can tell that it buries no client's work.
    pub(crate) fn claim_copy(&mut self, round: Findings) -> bool {
        let wants_copy = self.wants_copy(round);
        self.has_copied_again |= wants_copy;
        wants_copy
    }

    /// Begins such a round at once if a page calls for a copy.
    pub(crate) fn prepare_copy(&mut self, page: Findings, now_ms: u64) {
        if !self.is_urgent && self.wants_copy(page) {
            (self.round, self.is_urgent, self.due_ms) = (None, true, now_ms);
        }
    }

    /// A pass may have mended the faults, so a new round begins.
    pub(crate) fn note_pass_ended(&mut self, now_ms: u64) {
        (self.due_ms, self.is_urgent) = (now_ms, !self.faults.is_empty());
        if self.is_urgent {
            self.round = None;
        }
    }

    /// An operator has set the destination up again, perhaps in a store without versions.
    pub(crate) fn note_prepared(&mut self) {
        (self.was_versioned, self.failure, self.checked_ms) = (false, None, None);
    }

    pub(crate) fn evidence(&self, now_ms: u64) -> CopyEvidence {
        let checked_ms = self.checked_ms.filter(|it| *it <= now_ms + SKEW_MS);
        let failing_ms = self.failure.as_ref().map(|it| it.0);
        let late_ms = failing_ms.or(Some(self.due_ms).filter(|it| *it > 0));
        CopyEvidence {
            period_ms: self.period_ms,
            checked_ms,
            age_ms: checked_ms.map(|it| now_ms.saturating_sub(it)),
            unchecked_ms: late_ms.map_or(0, |it| now_ms.saturating_sub(it)),
            error: self.failure.as_ref().map(|it| it.1.clone()),
            faults: self.faults,
            faults_since_ms: self.faults_since_ms,
            is_comparing: self.is_urgent && self.failure.is_none(),
            extra_keys: self.extra_keys,
            gap_ms: self.gap_ms,
            ..CopyEvidence::default()
        }
    }

    /// The round's findings together with this page's, unless that would leave a hole.
    fn round_with(
        &self,
        (after, last): (Option<&str>, Option<&str>),
        page: Findings,
    ) -> Option<Findings> {
        let before = match (after, &self.round) {
            (None, _) => Findings::default(),
            (Some(after), Some((seen, before)))
                if after <= seen.as_str() && last.is_none_or(|it| it > seen.as_str()) =>
            {
                *before
            }
            _ => return None,
        };
        Some(Findings {
            faults: before.faults.merge(page.faults, u64::saturating_add),
            extra_keys: before.extra_keys.saturating_add(page.extra_keys),
            is_mendable: before.is_mendable || page.is_mendable,
            is_partial: before.is_partial || page.is_partial,
        })
    }

    fn wants_copy(&self, found: Findings) -> bool {
        let has_writers =
            found.is_partial || self.faults.different_keys > 0 || self.faults.overwritten_keys > 0;
        found.is_mendable && !has_writers && !self.has_copied_again
    }

    fn raise(&mut self, faults: CopyFaults, now_ms: u64) {
        self.faults = self.faults.merge(faults, u64::max);
        let since_ms = self.faults_since_ms.unwrap_or(now_ms);
        self.faults_since_ms = (!self.faults.is_empty()).then_some(since_ms);
    }
}

pub(crate) const REPLACED: CopyFaults = CopyFaults {
    is_replaced: true,
    missing_keys: 0,
    unforwarded_keys: 0,
    different_keys: 0,
    overwritten_keys: 0,
};

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(missing_keys: u64) -> Findings {
        Findings {
            faults: CopyFaults {
                missing_keys,
                ..CopyFaults::default()
            },
            is_mendable: missing_keys > 0,
            ..Findings::default()
        }
    }

    #[test]
    fn only_a_clean_round_without_holes_clears_faults() {
        let mut record = CheckRecord::default();
        for (range, found, left) in [
            ((None, Some("f")), 2, 2),
            ((Some("f"), None), 1, 3),
            ((Some("f"), None), 0, 3),
            ((None, Some("f")), 0, 3),
            ((Some("m"), None), 0, 3),
            ((Some("f"), Some("m")), 0, 3),
            ((None, Some("f")), 0, 3),
            ((Some("t"), None), 1, 3),
            ((Some("f"), None), 0, 1),
            ((None, None), 0, 0),
        ] {
            record.note_page(range, missing(found), 5);
            assert_eq!(record.faults.missing_keys, left, "{range:?}");
            assert_eq!(record.faults_since_ms.is_some(), left > 0);
        }
    }

    #[test]
    fn a_copy_that_did_not_help_is_not_repeated() {
        let mut record = CheckRecord::default();
        for (found, expected) in [(1, true), (1, false), (0, false), (1, true)] {
            record.note_page((None, None), missing(found), 5);
            assert_eq!(record.claim_copy(missing(found)), expected);
        }
    }

    #[test]
    fn a_copy_waits_for_a_whole_round_without_writes_of_clients() {
        let (first, second) = ((None, Some("f")), (Some("f"), None));
        for (different_keys, expected) in [(0, true), (1, false)] {
            let (mut record, mut last_page) = (CheckRecord::default(), missing(0));
            last_page.faults.different_keys = different_keys;
            for _ in 0..2 {
                assert_eq!(record.recent_round(first, missing(1)), None);
                record.note_page(first, missing(1), 5);
                record.prepare_copy(missing(1), 5);
            }
            let round = record.recent_round(second, last_page).unwrap();
            record.note_page(second, last_page, 5);
            assert_eq!(record.claim_copy(round), expected);
        }
    }

    #[test]
    fn a_check_that_is_dated_in_the_future_is_no_evidence() {
        let mut record = CheckRecord::default();
        assert!(record.claim(60_000, 900_000));
        record.note_page((None, None), missing(0), 900_000);
        assert!(!record.is_due(901_000));
        assert!(record.is_due(100_000));
        assert_eq!(record.evidence(100_000).checked_ms, None);
    }
}
