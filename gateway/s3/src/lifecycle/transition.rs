//! Computes when lifecycle rules move a version to another storage class
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/lifecycle-transition-general-considerations.html>).
//!
//! Versions only move to colder classes, which are those meant for rarer access. If several transitions are due, the one to the
//! coldest class wins.

use super::{
    Lifecycle, LifecycleDay, NoncurrentPosition, Rule, RuleSubject, ScheduledExpiry,
    TransitionMinimumSize,
};
use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// The storage classes that a transition can move to, from warmest (for frequent access) to coldest (for archives). Any other
/// class counts as warmer than these.
pub const TRANSITION_CLASSES: [&str; 6] = [
    "STANDARD_IA",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
];
const SIZE_MIN_BYTES: u64 = 128 * 1024;

/// A lifecycle action that moves versions to another storage class: S3's `Transition` or `NoncurrentVersionTransition`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// When the transition is due, and whether it applies to current or to noncurrent versions.
    pub time: TransitionTime,
    /// The storage class that the versions move to.
    pub class: String,
}

/// When a transition is due. The variants are serialised by their index, so do not reorder them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransitionTime {
    /// The current version changes its storage class this many days after it was created.
    Days(u32),
    /// Current versions change their storage class once this date is reached. It is in milliseconds since 1970.
    From(u64),
    /// A noncurrent version changes its storage class once the conditions in `days` and `newer` both hold.
    Noncurrent {
        /// The minimum number of days since a newer version replaced this one.
        days: u32,
        /// If set, the number of noncurrent versions of each key that stay in their class, whatever their age. The newest ones
        /// stay.
        newer: Option<u32>,
    },
}

/// The starting point from which lifecycle rules measure a version's age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionAge {
    /// The version is current, and was created at this time, in milliseconds since 1970.
    Current(u64),
    /// The version is noncurrent, so its age counts from when it was replaced.
    Noncurrent(NoncurrentPosition),
}

impl Transition {
    /// Returns whether the transition applies to noncurrent versions.
    pub const fn is_noncurrent(&self) -> bool {
        matches!(self.time, TransitionTime::Noncurrent { .. })
    }

    /// Returns the name of the transition's XML element.
    pub const fn action(&self) -> &'static str {
        if self.is_noncurrent() {
            "NoncurrentVersionTransition"
        } else {
            "Transition"
        }
    }

    /// Returns whether the transition leads to a storage class that is colder (meant for rarer access) than `class`. Versions
    /// only move to colder classes.
    pub fn is_colder_than(&self, class: &str) -> bool {
        coldness(&self.class) > coldness(class)
    }

    fn due_ms(&self, day: LifecycleDay, age: VersionAge) -> Option<u64> {
        match (self.time, age) {
            (TransitionTime::Days(days), VersionAge::Current(made_ms)) => {
                Some(day.midnight_after(made_ms, days))
            }
            (TransitionTime::From(time_ms), VersionAge::Current(_)) => Some(time_ms),
            (TransitionTime::Noncurrent { days, newer }, VersionAge::Noncurrent(behind)) => {
                (behind.newer >= newer.unwrap_or(0))
                    .then(|| day.midnight_after(behind.since_ms, days))
            }
            _ => None,
        }
    }
}

impl Lifecycle {
    /// Returns the schedule of storage class changes for a version that is now in `class`. Each entry has the new class, the due
    /// time and the rule, and the entries are in time order. If several changes are already due at `now_ms`, the version skips
    /// straight to the coldest of those classes.
    pub fn transitions(
        &self,
        day: LifecycleDay,
        version: RuleSubject<'_>,
        class: Option<&str>,
        age: VersionAge,
        now_ms: u64,
    ) -> Vec<(&str, ScheduledExpiry<'_>)> {
        let mut steps = Vec::new();
        for rule in self.enabled().filter(|rule| rule.filter.covers(version)) {
            for transition in rule
                .transitions
                .iter()
                .filter(|it| version.size >= self.size_min(rule, it))
            {
                let due = transition.due_ms(day, age);
                steps.extend(
                    due.map(|at_ms| (transition.class.as_str(), ScheduledExpiry { at_ms, rule })),
                );
            }
        }

        // Order the steps by time, with the coldest class first on a tie. Then keep only those that make the version colder.
        steps.sort_by_key(|(class, due)| (due.at_ms.max(now_ms), Reverse(coldness(class))));
        let mut reached = class.and_then(coldness);
        steps.retain(|(class, _)| {
            let is_colder = coldness(class) > reached;
            reached = reached.max(coldness(class));
            is_colder
        });
        steps
    }

    /// Whether any rule has a transition.
    pub fn has_transitions(&self) -> bool {
        self.rules.iter().any(|rule| !rule.transitions.is_empty())
    }

    /// Serialises the storage class transitions of all rules, or returns `None` if there are none.
    ///
    /// Transitions are stored in their own entry of the bucket's metadata, apart from the rest of the rules.
    pub fn encode_transitions(&self) -> Option<Vec<u8>> {
        let lists: Vec<_> = self.rules.iter().map(|rule| &rule.transitions).collect();
        self.has_transitions().then(|| encode(&lists))
    }

    /// Returns the minimum size of an object that `transition` moves. The default minimum does not apply if the rule has its own
    /// size filter.
    fn size_min(&self, rule: &Rule, transition: &Transition) -> u64 {
        let is_exempt = self.smallest == TransitionMinimumSize::VariesByStorageClass
            && transition.is_colder_than("GLACIER_IR");
        if is_exempt || rule.filter.size_above.or(rule.filter.size_below).is_some() {
            0
        } else {
            SIZE_MIN_BYTES
        }
    }
}

fn coldness(class: &str) -> Option<usize> {
    TRANSITION_CLASSES.iter().position(|it| *it == class)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::Filter;
    use std::time::Duration;

    fn rules() -> Lifecycle {
        let transitions = [
            (TransitionTime::Days(0), "STANDARD_IA"),
            (TransitionTime::Days(9), "GLACIER"),
            (
                TransitionTime::Noncurrent {
                    days: 2,
                    newer: Some(1),
                },
                "DEEP_ARCHIVE",
            ),
        ];

        let rule = Rule {
            id: "a".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: None,
            abort_days: None,
            transitions: transitions
                .map(|(time, class)| Transition {
                    time,
                    class: class.to_owned(),
                })
                .into(),
        };
        Lifecycle {
            rules: vec![rule],
            ..Lifecycle::default()
        }
    }

    /// Describes a version's transitions as text. A day lasts one millisecond here.
    fn steps(
        rules: &Lifecycle,
        size: u64,
        class: Option<&str>,
        age: VersionAge,
        now_ms: u64,
    ) -> String {
        let (day, version) = (
            LifecycleDay::lasting(Duration::from_millis(1)),
            RuleSubject {
                key: "k",
                size,
                tags: None,
            },
        );
        let steps = rules.transitions(day, version, class, age, now_ms);
        Vec::from_iter(
            steps
                .iter()
                .map(|(class, due)| format!("{class} {}", due.at_ms)),
        )
        .join(", ")
    }

    #[test]
    fn a_version_only_gets_colder_and_skips_what_is_overdue() {
        let steps = |class, now_ms| {
            steps(
                &rules(),
                SIZE_MIN_BYTES,
                class,
                VersionAge::Current(0),
                now_ms,
            )
        };
        assert_eq!(steps(None, 9), "STANDARD_IA 1, GLACIER 10");
        assert_eq!(steps(None, 10), "GLACIER 10");
        assert_eq!(steps(Some("ONEZONE_IA"), 0), "GLACIER 10");
        assert_eq!(steps(Some("GLACIER"), 10), "");
    }

    #[test]
    fn an_older_version_waits_for_enough_newer_ones() {
        let age = |newer| VersionAge::Noncurrent(NoncurrentPosition { since_ms: 5, newer });
        assert_eq!(steps(&rules(), SIZE_MIN_BYTES, None, age(0), 0), "");
        assert_eq!(
            steps(&rules(), SIZE_MIN_BYTES, None, age(1), 0),
            "DEEP_ARCHIVE 8"
        );
    }

    #[test]
    fn a_small_version_moves_only_on_request() {
        let steps =
            |rules: &Lifecycle| steps(rules, SIZE_MIN_BYTES - 1, None, VersionAge::Current(0), 0);
        let mut rules = rules();
        assert_eq!(steps(&rules), "");
        rules.smallest = TransitionMinimumSize::VariesByStorageClass;
        assert_eq!(steps(&rules), "GLACIER 10");
        rules.rules[0].filter.size_above = Some(0);
        assert_eq!(steps(&rules), "STANDARD_IA 1, GLACIER 10");
    }
}
