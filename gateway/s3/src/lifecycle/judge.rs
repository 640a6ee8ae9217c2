//! Computes when a version or an upload expires, and under which rule. The rule with the earliest time wins. On a tie, the first
//! in the document wins.

use super::{Expiration, Filter, Lifecycle, Rule};
use ringfort_types::labels::Tags;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The length of a day for lifecycle rules. Days last 24 hours and begin at midnight UTC, except in tests, which shorten them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifecycleDay {
    ms: u64,
}

impl LifecycleDay {
    /// Defines a day, for the purposes of lifecycle rules, as `length`. The minimum is one millisecond.
    pub fn lasting(length: Duration) -> Self {
        let ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Self { ms: ms.max(1) }
    }

    /// Returns the number of whole days between 1970 and `time_ms`.
    pub const fn of(self, time_ms: u64) -> u64 {
        time_ms / self.ms
    }

    /// Adds `days` days to `time_ms`, and returns the next midnight after that.
    pub fn midnight_after(self, time_ms: u64, days: u32) -> u64 {
        let midnights = self.of(time_ms).saturating_add(u64::from(days) + 1);
        midnights.saturating_mul(self.ms)
    }
}

/// The properties of an object or a delete marker that a rule's filter tests.
#[derive(Clone, Copy, Debug)]
pub struct RuleSubject<'a> {
    /// The version's key.
    pub key: &'a str,
    /// The size in bytes, which is 0 for a delete marker.
    pub size: u64,
    /// The version's tags. `None` means that they are unknown, and then every tag filter is assumed to match.
    pub tags: Option<&'a Tags>,
}

impl<'a> RuleSubject<'a> {
    /// Describes a delete marker at `key` for a rule's filter. A marker has size 0 and no tags.
    pub fn marker(key: &'a str) -> Self {
        static NO_TAGS: Tags = Tags::new();
        Self {
            key,
            size: 0,
            tags: Some(&NO_TAGS),
        }
    }
}

/// What lifecycle rules need to know about a noncurrent version: when it was replaced, and how many noncurrent versions are
/// newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentPosition {
    /// The time at which this version became noncurrent, which is when the next newer version was created.
    pub since_ms: u64,
    /// How many noncurrent versions are newer than this one.
    pub newer: u32,
}

impl NoncurrentPosition {
    /// Returns the position of a key's newest noncurrent version. `made_ms` is when the current version was created.
    pub const fn newest(made_ms: u64) -> Self {
        Self {
            since_ms: made_ms,
            newer: 0,
        }
    }

    /// Steps from this version to the next older version of the same key.
    ///
    /// `made_ms` is this version's creation time, which is when the older one became noncurrent. `stays` is `false` if this
    /// version is being removed. It then does not add to the older version's `newer` count.
    #[must_use]
    pub fn next(self, made_ms: u64, stays: bool) -> Self {
        Self {
            since_ms: made_ms,
            newer: self.newer.saturating_add(u32::from(stays)),
        }
    }
}

/// The time at which a lifecycle rule acts on a version or an upload, together with that rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledExpiry<'a> {
    /// When the rule's action is due, in milliseconds since 1970.
    pub at_ms: u64,
    /// The lifecycle rule that causes the action.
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
    /// Returns when a current object expires, given that it was created at `made_ms`. Returns `None` if no rule expires it.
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

    /// Returns when the rules remove a delete marker that is the only version of its key.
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

    /// Returns when the rules remove a noncurrent version, which may be an object or a delete marker.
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

    /// Returns the earliest time at which a key's newest noncurrent version could expire, assuming that all size and tag filters
    /// match.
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

    /// Returns when the rules abort an incomplete multipart upload.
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

    /// Returns whether any enabled rule for this key filters by tags.
    pub fn asks_for_tags(&self, key: &str) -> bool {
        let mut rules = self.enabled();
        rules.any(|rule| !rule.filter.tags.is_empty() && rule.filter.covers_key(key))
    }

    /// Returns the sorted key prefixes of the enabled rules that satisfy `has_effect`. Redundant prefixes are left out:
    /// `logs/old/` is dropped if `logs/` is in the list.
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
            .min_by_key(|expiry| expiry.at_ms)
    }
}

#[cfg(test)]
mod tests;
