//! When something expires, and by which rule. The earliest rule wins; on a tie, the first.

use super::{Expiration, Filter, Lifecycle, Rule};
use ringfort_types::labels::Tags;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The day that rules count in. A 24-hour day begins at midnight UTC; only tests shorten it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifecycleDay {
    ms: u64,
}

impl LifecycleDay {
    /// Days of this length.
    #[must_use]
    pub fn lasting(length: Duration) -> Self {
        let ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Self { ms: ms.max(1) }
    }

    /// The number of the day that contains a time.
    #[must_use]
    pub const fn of(self, time_ms: u64) -> u64 {
        time_ms / self.ms
    }

    /// The first midnight after `time_ms` plus `days` days.
    #[must_use]
    pub fn midnight_after(self, time_ms: u64, days: u32) -> u64 {
        let midnights = self.of(time_ms).saturating_add(u64::from(days) + 1);
        midnights.saturating_mul(self.ms)
    }
}

/// What a rule can apply to.
#[derive(Clone, Copy, Debug)]
pub struct RuleSubject<'a> {
    /// Its key.
    pub key: &'a str,
    /// Its size in bytes; 0 for a delete marker.
    pub size: u64,
    /// Its tags; `None` if unknown, in which case every tag filter is assumed to match.
    pub tags: Option<&'a Tags>,
}

impl<'a> RuleSubject<'a> {
    /// A delete marker.
    #[must_use]
    pub fn marker(key: &'a str) -> Self {
        static NO_TAGS: Tags = Tags::new();
        Self {
            key,
            size: 0,
            tags: Some(&NO_TAGS),
        }
    }
}

/// An older version's position relative to the newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentPosition {
    /// When its successor was created, which made this version noncurrent.
    pub since_ms: u64,
    /// How many noncurrent versions are newer than this one.
    pub newer: u32,
}

impl NoncurrentPosition {
    /// The position after the newest version, which was created at that time.
    #[must_use]
    pub const fn newest(made_ms: u64) -> Self {
        Self {
            since_ms: made_ms,
            newer: 0,
        }
    }

    /// The position after an older version at this position.
    #[must_use]
    pub fn next(self, made_ms: u64, stays: bool) -> Self {
        Self {
            since_ms: made_ms,
            newer: self.newer.saturating_add(u32::from(stays)),
        }
    }
}

/// When something expires, and by which rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledExpiry<'a> {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// The rule.
    pub rule: &'a Rule,
}

impl Filter {
    pub(super) fn covers(&self, subject: RuleSubject<'_>) -> bool {
        let has = |tag| subject.tags.is_none_or(|tags| tags.contains(tag));
        self.covers_key(subject.key)
            && self.size_above.is_none_or(|size| subject.size > size)
            && self.size_below.is_none_or(|size| subject.size < size)
            && self.tags.iter().all(has)
    }

    fn covers_key(&self, key: &str) -> bool {
        let prefix = self.prefix.as_deref();
        prefix.is_none_or(|prefix| key.starts_with(prefix))
    }
}

impl Lifecycle {
    /// When an object that is the newest version of its key expires.
    #[must_use]
    pub fn object_expires(
        &self,
        day: LifecycleDay,
        object: RuleSubject<'_>,
        made_ms: u64,
    ) -> Option<ScheduledExpiry<'_>> {
        self.earliest(|rule| match rule.expiration? {
            _ if !rule.filter.covers(object) => None,
            Expiration::Days(days) => Some(day.midnight_after(made_ms, days)),
            Expiration::From(time_ms) => Some(time_ms),
            Expiration::LoneMarker(_) => None,
        })
    }

    /// When a delete marker that is its key's only version is removed.
    #[must_use]
    pub fn lone_marker_expires(
        &self,
        day: LifecycleDay,
        key: &str,
        made_ms: u64,
    ) -> Option<ScheduledExpiry<'_>> {
        self.earliest(|rule| match rule.expiration? {
            _ if !rule.filter.covers(RuleSubject::marker(key)) => None,
            Expiration::Days(days) => Some(day.midnight_after(made_ms, days)),
            Expiration::From(time_ms) => Some(time_ms),
            Expiration::LoneMarker(is_removed) => is_removed.then_some(made_ms),
        })
    }

    /// When a noncurrent version (an object or a delete marker) is removed.
    #[must_use]
    pub fn older_expires(
        &self,
        day: LifecycleDay,
        version: RuleSubject<'_>,
        behind: NoncurrentPosition,
    ) -> Option<ScheduledExpiry<'_>> {
        self.earliest(|rule| {
            let expiration = rule.older?;
            let has_newer = expiration.newer.is_none_or(|newer| behind.newer >= newer);
            (has_newer && rule.filter.covers(version))
                .then(|| day.midnight_after(behind.since_ms, expiration.days))
        })
    }

    /// The earliest that a key's newest noncurrent version can expire, whatever its size and tags.
    #[must_use]
    pub fn any_older_expires(
        &self,
        day: LifecycleDay,
        key: &str,
        since_ms: u64,
    ) -> Option<ScheduledExpiry<'_>> {
        self.earliest(|rule| {
            let expiration = rule.older.filter(|it| it.newer.unwrap_or(0) == 0)?;
            (rule.filter.covers_key(key)).then(|| day.midnight_after(since_ms, expiration.days))
        })
    }

    /// When an upload is aborted.
    #[must_use]
    pub fn upload_expires(
        &self,
        day: LifecycleDay,
        key: &str,
        initiated_ms: u64,
    ) -> Option<ScheduledExpiry<'_>> {
        self.earliest(|rule| {
            let days = rule.abort_days?;
            (rule.filter.covers_key(key)).then(|| day.midnight_after(initiated_ms, days))
        })
    }

    /// Whether a rule for this key asks for tags.
    #[must_use]
    pub fn asks_for_tags(&self, key: &str) -> bool {
        let mut rules = self.enabled();
        rules.any(|rule| !rule.filter.tags.is_empty() && rule.filter.covers_key(key))
    }

    /// The sorted key prefixes of the rules with this effect. None is a prefix of another.
    #[must_use]
    pub fn prefixes(&self, has_effect: impl Fn(&Rule) -> bool) -> Vec<&str> {
        let rules = self.enabled().filter(|rule| has_effect(rule));
        let mut prefixes: Vec<&str> = rules
            .map(|rule| rule.filter.prefix.as_deref().unwrap_or(""))
            .collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|next, before| next.starts_with(*before));
        prefixes
    }

    pub(super) fn enabled(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.is_enabled)
    }

    fn earliest(&self, at_ms: impl Fn(&Rule) -> Option<u64>) -> Option<ScheduledExpiry<'_>> {
        self.enabled()
            .filter_map(|rule| at_ms(rule).map(|at_ms| ScheduledExpiry { at_ms, rule }))
            .min_by_key(|fate| fate.at_ms)
    }
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
