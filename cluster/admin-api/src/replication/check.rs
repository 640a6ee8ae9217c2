//! What checks have found at a link's destination, and the one verdict on it. `doctor` and `replication show` present that verdict.

use super::{LinkInfo, LinkState};
use crate::client::REMOTE_TIMEOUT;
use crate::endpoints;
use crate::feed::FeedPosition;
use ringfort_wire::cause::FailureCause;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Checks a bucket's copies, once its links have sent everything up to a position in its feed. Repeat it until `is_checked`.
    pub PostCopyCheck(bucket): POST "/admin/v1/replication/{bucket}/check",
        body: CheckCopies, response: CheckedCopies, timeout: REMOTE_TIMEOUT;
}

/// How long a link may lag, or a copy stand still. It is AWS's own goal for replication.
pub const LAG_MAX_MS: u64 = 15 * 60 * 1_000;
/// Gateways look for due checks only every few seconds, however short the period is.
const GRACE_MIN_MS: u64 = 60_000;

/// What is wrong with a copy. Each key counts once. Its layout is on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CopyFaults {
    /// The destination is another bucket than the one that got the copy, or its cluster was recovered.
    pub is_replaced: bool,
    /// Keys of which the destination lacks a version.
    pub missing_keys: u64,
    /// Keys of which it lacks a version that is a replica here.
    pub unforwarded_keys: u64,
    /// Keys that are deleted there, or whose current version there may be out of date.
    pub different_keys: u64,
    /// Keys that have arrived, and that a client of another Ringfort has overwritten there.
    pub overwritten_keys: u64,
}

impl CopyFaults {
    /// Whether nothing is wrong.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Combines each count with the other's.
    #[must_use]
    pub fn merge(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            is_replaced: self.is_replaced || other.is_replaced,
            missing_keys: combine(self.missing_keys, other.missing_keys),
            unforwarded_keys: combine(self.unforwarded_keys, other.unforwarded_keys),
            different_keys: combine(self.different_keys, other.different_keys),
            overwritten_keys: combine(self.overwritten_keys, other.overwritten_keys),
        }
    }

    /// The faults in words. A comparison may not have seen every key yet.
    pub fn sentence(self) -> String {
        let counts = [
            (self.missing_keys, "keys that lack versions there"),
            (
                self.unforwarded_keys,
                "keys that came from another store, and were not sent on",
            ),
            (
                self.different_keys,
                "keys with another current version there",
            ),
            (
                self.overwritten_keys,
                "keys that clients have overwritten there",
            ),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts = counts.map(|(count, what)| format!("{what}: at least {count}"));
        let replaced = self
            .is_replaced
            .then(|| "the destination was created again or recovered".to_owned());
        replaced
            .into_iter()
            .chain(counts)
            .collect::<Vec<_>>()
            .join("; ")
    }

    /// Whether everything that was written here is at the destination all the same.
    fn has_all_arrived(self) -> bool {
        Self {
            overwritten_keys: 0,
            ..self
        }
        .is_empty()
    }
}

/// The evidence about a copy. Times are in milliseconds since 1970, by the nodes' clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CopyEvidence {
    /// How often the destination is checked.
    pub period_ms: u64,
    /// When a check last ran to its end.
    pub checked_ms: Option<u64>,
    /// How long ago that was.
    pub age_ms: Option<u64>,
    /// For how long a check has been due, or has failed.
    pub unchecked_ms: u64,
    /// Why the last check failed.
    pub error: Option<String>,
    /// What checks and comparisons have found. Only a comparison of all keys clears it.
    pub faults: CopyFaults,
    /// When the first of it was found.
    pub faults_since_ms: Option<u64>,
    /// Whether that comparison is under way, after a copy.
    pub is_comparing: bool,
    /// Keys whose current version there is not in this bucket, such as one that was deleted here for good.
    pub extra_keys: u64,
    /// When events expired that may have been the only trace of a deletion.
    pub gap_ms: Option<u64>,
    /// Whether a rule asks for the deletion of versions, and the remote no longer allows it.
    pub withholds_deletes: bool,
    /// Whether another bucket sends some of the same keys there.
    pub is_shared: bool,
    /// For how long no gateway has worked on a copy that is under way.
    pub idle_ms: u64,
}

impl CopyEvidence {
    /// How late a check may be before that needs an operator.
    pub fn grace_ms(&self) -> u64 {
        self.period_ms.saturating_mul(2).max(GRACE_MIN_MS)
    }
}

/// Why a link needs an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkProblem {
    /// It waits until its destination has been upgraded.
    SiteTooOld,
    /// It waits after a recovery.
    Paused,
    /// Its destination is gone or unversioned.
    NoDestination,
    /// It cannot go on.
    Failing,
    /// Nobody works on its copy.
    Stalled,
    /// It lags.
    Behind,
    /// Keys keep failing.
    FailingKeys,
    /// Its copy has faults.
    Faults,
    /// Deletions may never arrive, because their events have expired.
    Gap,
    /// The remote does not allow the deletions that a rule asks for.
    WithheldDeletes,
    /// Its check is overdue.
    Unchecked,
}

impl LinkInfo {
    /// What needs an operator, worst first. A link that cannot go on is not also behind or unchecked.
    pub fn problems(&self) -> Vec<LinkProblem> {
        let evidence = self.evidence.clone().unwrap_or_default();
        let is_following = self.state == LinkState::Following;
        let is_too_old =
            self.error.as_deref().and_then(FailureCause::of) == Some(FailureCause::SiteTooOld);
        let candidates = [
            (is_too_old, LinkProblem::SiteTooOld),
            (self.state == LinkState::Paused, LinkProblem::Paused),
            (self.needs_repair(), LinkProblem::NoDestination),
            (self.state == LinkState::Failing, LinkProblem::Failing),
            (evidence.idle_ms > LAG_MAX_MS, LinkProblem::Stalled),
            (self.lag_ms > Some(LAG_MAX_MS), LinkProblem::Behind),
            (
                is_following && evidence.unchecked_ms > evidence.grace_ms(),
                LinkProblem::Unchecked,
            ),
        ];
        let cause = candidates.into_iter().find(|it| it.0);
        let is_gone = cause.is_some_and(|it| it.1 == LinkProblem::NoDestination);
        let others = [
            (!evidence.faults.is_empty() && !is_gone, LinkProblem::Faults),
            (self.parked_keys > 0, LinkProblem::FailingKeys),
            (evidence.gap_ms.is_some(), LinkProblem::Gap),
            (evidence.withholds_deletes, LinkProblem::WithheldDeletes),
        ];
        let all = cause.into_iter().chain(others);
        all.filter_map(|(applies, problem)| applies.then_some(problem))
            .collect()
    }

    /// Why the link fails, or else why its last check did. An earlier check says nothing about a copy that has begun since.
    pub fn last_error(&self) -> Option<&str> {
        let evidence = self
            .evidence
            .as_ref()
            .filter(|_| self.state == LinkState::Following);
        self.error
            .as_deref()
            .or(evidence.and_then(|it| it.error.as_deref()))
    }

    /// Whether its destination is gone or unversioned.
    pub(super) fn needs_repair(&self) -> bool {
        matches!(
            self.last_error().and_then(FailureCause::of),
            Some(FailureCause::NoSuchBucket | FailureCause::Unversioned)
        )
    }

    /// Whether a copy, or the comparison after it, may yet end its faults.
    pub fn is_mending(&self) -> bool {
        self.state == LinkState::Copying || self.evidence.as_ref().is_some_and(|it| it.is_comparing)
    }

    /// Whether something keeps changes from being at the destination, which waiting will not mend.
    pub fn is_blocked(&self) -> bool {
        self.problems().into_iter().any(|problem| match problem {
            LinkProblem::Behind => false,
            LinkProblem::Faults => !self.has_all_arrived() && !self.is_mending(),
            _ => true,
        })
    }

    /// Whether it has sent everything before a position that its feed had reached earlier.
    pub fn has_sent(&self, position: FeedPosition) -> bool {
        self.state == LinkState::Following
            && self.parked_keys == 0
            && self.next_unsent.is_none_or(|next| next >= position)
    }

    fn has_all_arrived(&self) -> bool {
        self.evidence
            .as_ref()
            .is_none_or(|it| it.faults.has_all_arrived())
    }
}

/// Asks for a check of a bucket's copies.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CheckCopies {
    /// The `position` of the first answer. `None`: the position after every change that has been acknowledged by now.
    pub position: Option<FeedPosition>,
}

/// A bucket's links, and whether their destinations were checked.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CheckedCopies {
    /// What has to be sent first.
    pub position: FeedPosition,
    /// Whether that was sent, and this request has then checked every destination. The links show the results.
    pub is_checked: bool,
    /// By destination.
    pub links: Vec<LinkInfo>,
}

/// Whether everything up to a position is at the destinations. The texts say what it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It was sent, and a later check has passed.
    Confirmed,
    /// The work goes on.
    Waiting(String),
    /// Something holds it up.
    Blocked(String),
}

impl CheckedCopies {
    /// The verdict of `replication show --wait`.
    pub fn arrival(&self) -> Arrival {
        let Some(first) = self.links.first() else {
            return Arrival::Blocked("the bucket is no longer replicated".to_owned());
        };
        let has_failed = |link: &LinkInfo| self.is_checked && link.last_error().is_some();
        if let Some(link) = self
            .links
            .iter()
            .find(|it| it.is_blocked() || has_failed(it))
        {
            return Arrival::Blocked(link.sentence());
        }
        let is_done = |link: &LinkInfo| link.has_sent(self.position) && link.has_all_arrived();
        match self.links.iter().find(|it| !is_done(it)) {
            Some(link) => Arrival::Waiting(link.sentence()),
            None if self.is_checked => Arrival::Confirmed,
            None => Arrival::Waiting(first.sentence()),
        }
    }
}

#[cfg(test)]
impl LinkInfo {
    /// A link that has sent everything, and was checked a second ago.
    pub(crate) fn confirmed_example() -> Self {
        Self {
            bucket: "photos".to_owned(),
            remote: "dr".to_owned(),
            target_bucket: "photos".to_owned(),
            state: LinkState::Following,
            is_ringfort: Some(true),
            arrived_before_ms: Some(5_000),
            lag_ms: Some(1_000),
            copied_keys: None,
            parked_keys: 0,
            error: None,
            next_unsent: None,
            backlog: None,
            rules: Vec::new(),
            summary: String::new(),
            needs_action: false,
            evidence: Some(CopyEvidence {
                period_ms: 300_000,
                checked_ms: Some(5_000),
                age_ms: Some(1_000),
                ..CopyEvidence::default()
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrival(
        is_checked: bool,
        change: impl Fn(&mut LinkInfo, &mut CopyEvidence),
    ) -> &'static str {
        let mut link = LinkInfo::confirmed_example();
        let mut evidence = link.evidence.take().unwrap();
        change(&mut link, &mut evidence);
        link.evidence = Some(evidence);
        let copies = CheckedCopies {
            position: FeedPosition { era: 0, batch: 7 },
            is_checked,
            links: vec![link],
        };
        match copies.arrival() {
            Arrival::Confirmed => "confirmed",
            Arrival::Waiting(_) => "waiting",
            Arrival::Blocked(_) => "blocked",
        }
    }

    #[test]
    fn only_a_position_and_a_later_check_confirm_the_arrival() {
        assert_eq!(arrival(true, |_, _| ()), "confirmed");
        assert_eq!(arrival(false, |_, _| ()), "waiting");
        for (batch, expected) in [(6, "waiting"), (7, "confirmed")] {
            let found = arrival(true, |link, _| {
                link.arrived_before_ms = Some(u64::MAX);
                link.next_unsent = Some(FeedPosition { era: 0, batch });
            });
            assert_eq!(found, expected);
        }
        assert_eq!(
            arrival(true, |_, it| it.error = Some("403".to_owned())),
            "blocked"
        );
        assert_eq!(arrival(true, |_, it| it.faults.missing_keys = 1), "blocked");
        let comparing = arrival(true, |_, it| {
            (it.faults.missing_keys, it.is_comparing) = (1, true)
        });
        assert_eq!(comparing, "waiting");
    }
}
