//! What the catalog keeps about a link. Pure.

use ringfort_admin_api::feed::FeedPosition;
use ringfort_catalog::{Bucket, LogPosition};
use ringfort_jobs::Lease;
use ringfort_objects::history::short_digest;
use ringfort_ring::id::{Era, Generation};
use ringfort_s3::names::BucketName;
use ringfort_s3::replication::ReplicationDestination;
use ringfort_types::catalog::first_generation;
use ringfort_types::extensions::encode;
use ringfort_types::id::{BucketId, ObjectKey};
use serde::{Deserialize, Serialize};

/// The folder of the links' records.
pub(crate) const LINKS: &str = "link/";
pub(crate) const MINUTE_MS: u64 = 60_000;
/// How often both sides are compared.
pub(crate) const CHECK_EVERY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Names a link: `BUCKET/REMOTE/BUCKET`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{bucket}/{destination}")]
pub(crate) struct LinkName {
    pub(crate) bucket: BucketName,
    pub(crate) destination: ReplicationDestination,
}

impl LinkName {
    pub(crate) fn new(bucket: &Bucket, destination: &ReplicationDestination) -> Self {
        Self {
            bucket: bucket.name.clone(),
            destination: destination.clone(),
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (bucket, destination) = text.split_once('/')?;
        Some(Self {
            bucket: BucketName::parse(bucket).ok()?,
            destination: ReplicationDestination::parse(destination)?,
        })
    }

    pub(crate) fn register(&self) -> String {
        format!("{LINKS}{self}")
    }

    pub(crate) fn check_register(&self) -> String {
        format!("check/{self}")
    }
}

/// Tells a link from an earlier one with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkIncarnation {
    pub(crate) bucket: BucketId,
    pub(crate) since: Generation,
}

impl LinkIncarnation {
    /// `None` if no rule of the bucket names the destination.
    pub(crate) fn of(bucket: &Bucket, destination: &ReplicationDestination) -> Option<Self> {
        Some(Self {
            bucket: bucket.reference.id,
            since: bucket.feed.subscription(&destination.subscription())?.since,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkRecord {
    /// `None` until the first run.
    pub(crate) link_incarnation: Option<LinkIncarnation>,
    /// In any other era it is paused.
    pub(crate) era: Option<Era>,
    /// When its rules were last set or a copy was asked for, in milliseconds since 1970.
    pub(crate) configured_ms: u64,
    pub(crate) lease: Lease,
    /// Requests for the next run.
    pub(crate) wants_copy: bool,
    pub(crate) wants_retry: bool,
    /// Only the holder of the lease changes it, except that a transfer may note a doubt, and `--wait` that writes are settled.
    pub(crate) progress: Progress,
}

#[cfg(test)]
ringfort_pins::pin!("replication-link", types: [LinkRecord]);

impl LinkRecord {
    /// Starts afresh if it is the record of another incarnation. A recovery may have lost the record, so the era follows from the
    /// incarnation.
    pub(crate) fn enter(&mut self, link_incarnation: LinkIncarnation, era: Era) {
        if self.link_incarnation != Some(link_incarnation) {
            self.link_incarnation = Some(link_incarnation);
            self.era = (link_incarnation.since >= first_generation(era)).then_some(era);
            self.progress = Progress::default();
        }
    }

    pub(crate) fn ask_for_copy(&mut self, now_ms: u64) {
        (self.wants_copy, self.configured_ms) = (true, now_ms);
    }

    /// For how long nobody has asked for a copy, worked on one, or renewed the lease. Times in the future do not count.
    pub(crate) fn idle_ms(&self, now_ms: u64) -> u64 {
        let times = [
            self.configured_ms,
            self.progress.stepped_ms,
            self.lease.until_ms,
        ];
        let past = times
            .into_iter()
            .filter(|it| (1..now_ms + MINUTE_MS).contains(it));
        past.max().map_or(0, |it| now_ms.saturating_sub(it))
    }

    pub(crate) fn is_paused(&self, era: Era) -> bool {
        self.era != Some(era)
    }

    /// Whether the destination has got everything that existed before these rules.
    pub(crate) fn is_copied(&self, rules: u64) -> bool {
        !self.wants_copy && self.progress.rules == Some(rules) && !self.progress.is_copying()
    }

    /// Whether it needs a run even without events.
    pub(crate) fn has_work(&self, rules: u64, now_ms: u64) -> bool {
        let progress = &self.progress;
        !self.is_copied(rules)
            || self.wants_retry
            || self.lease != Lease::default()
            || progress.pass.is_some()
            || progress.error.is_some()
            || progress.is_retry_due(now_ms)
            || progress.is_settling_due(now_ms)
            || progress.is_comparison_due(now_ms)
    }
}

/// In place of the time at which a comparison is due: the comparison begins as soon as the current pass has ended.
const AT_ONCE: u64 = 0;
/// In place of the time at which a copy began: every write from before it has been decided.
const SETTLED: u64 = 0;

/// How far a link has got, apart from its place in the feed. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The [digest](rules_digest) of the rules for which the last copy began.
    pub(crate) rules: Option<u64>,
    /// The destination's incarnation at that time; `None` unless it is a Ringfort.
    pub(crate) incarnation: Option<String>,
    pub(crate) pass: Option<Pass>,
    /// When a pass or the retry queue last had a step.
    pub(crate) stepped_ms: u64,
    /// When the next comparison begins, or [`AT_ONCE`].
    pub(crate) check_ms: u64,
    /// Until when a write with an unknown outcome may land.
    pub(crate) doubt_ms: u64,
    /// When the copy began, and when to ask next whether all replicas here have been compared since. Once every earlier write is
    /// decided, the first is [`SETTLED`] until a comparison has followed.
    pub(crate) settling: Option<(u64, u64)>,
    pub(crate) failing_keys: u64,
    /// Nothing that was acknowledged before this time is held up by a queued key.
    pub(crate) failing_since_ms: Option<u64>,
    /// When the queued keys are tried next, after how many rounds, and after which of them.
    pub(crate) retry_ms: u64,
    pub(crate) retry_rounds: u32,
    pub(crate) retry_after: Option<String>,
    /// Why the last run failed.
    pub(crate) error: Option<String>,
}

/// A walk over all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// Otherwise it only repairs what a comparison finds.
    pub(crate) is_copy: bool,
    pub(crate) after: Option<String>,
    pub(crate) keys: u64,
}

impl Pass {
    /// Whether it is a copy that has yet to reach this key. Older versions go first, so work on that key must do the copy's too.
    pub(crate) fn will_copy(&self, key: &str) -> bool {
        self.is_copy && self.after.as_deref() < Some(key)
    }
}

impl Progress {
    /// Whether the last copy began for the rules that `bucket` now has for this destination.
    pub(crate) fn has_rules_of(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> bool {
        self.rules == Some(rules_digest(bucket, destination))
    }

    pub(crate) fn is_copying(&self) -> bool {
        self.pass.as_ref().is_some_and(|it| it.is_copy)
    }

    pub(crate) fn is_retry_due(&self, now_ms: u64) -> bool {
        self.failing_keys > 0 && is_due(self.retry_ms, now_ms)
    }

    /// Whether a write that failed before the link began may still be chosen. It would have no event.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.settling.is_some_and(|it| it.0 != SETTLED)
    }

    pub(crate) fn is_settling_due(&self, now_ms: u64) -> bool {
        self.is_unsettled() && self.settling.is_some_and(|it| is_due(it.1, now_ms))
    }

    /// Notes that no earlier write can be chosen any more, and asks for the comparison that finds those that were.
    pub(crate) fn note_settled(&mut self, now_ms: u64) {
        if self.is_unsettled() {
            (self.settling, self.check_ms) = (Some((SETTLED, now_ms)), AT_ONCE);
        }
    }

    /// Whether that comparison has been asked for, and has not ended.
    pub(crate) fn is_completing_copy(&self) -> bool {
        self.settling.is_some() && !self.is_unsettled()
    }

    /// The comparison that completes a copy is due at once, whatever time the record names.
    fn is_comparison_due(&self, now_ms: u64) -> bool {
        is_due(self.check_ms, now_ms) || self.is_completing_copy()
    }

    pub(crate) fn end_pass(&mut self) {
        self.pass = None;
        if self.is_completing_copy() && self.check_ms != AT_ONCE {
            self.settling = None;
        }
    }

    /// Begins a copy if the rules or the destination are not those of the last one, or else a comparison that is due.
    pub(crate) fn begin_pass(&mut self, rules: u64, incarnation: Option<&str>, now_ms: u64) {
        let is_copy = self.rules != Some(rules) || self.incarnation.as_deref() != incarnation;
        if is_copy {
            (self.rules, self.incarnation) = (Some(rules), incarnation.map(str::to_owned));
            self.settling = Some((now_ms, now_ms + MINUTE_MS));
        } else if self.pass.is_some() || !self.is_comparison_due(now_ms) {
            return;
        }
        self.check_ms = now_ms + CHECK_EVERY_MS;
        if self.doubt_ms > now_ms {
            self.check_ms = self.check_ms.min(self.doubt_ms);
        }
        self.pass = Some(Pass {
            is_copy,
            ..Pass::default()
        });
    }

    /// Notes that a write to a store that is no Ringfort may land late. The comparison waits until it has.
    pub(crate) fn doubt(&mut self, now_ms: u64) {
        if self.incarnation.is_none() {
            self.doubt_ms = now_ms + 5 * MINUTE_MS;
            self.check_ms = self.check_ms.min(self.doubt_ms);
        }
    }
}

/// A time that is too far ahead comes from a wrong clock.
const fn is_due(at_ms: u64, now_ms: u64) -> bool {
    at_ms <= now_ms || at_ms > now_ms + 2 * CHECK_EVERY_MS
}

/// Changes if the rules for a destination do.
pub(crate) fn rules_digest(bucket: &Bucket, destination: &ReplicationDestination) -> u64 {
    let all = bucket.settings.replication.iter();
    let rules: Vec<_> = all.flat_map(|it| it.rules_to(destination)).collect();
    short_digest(&encode(&rules))
}

pub(crate) const fn to_position(position: LogPosition) -> FeedPosition {
    FeedPosition {
        era: position.era.0,
        batch: position.batch,
    }
}

pub(crate) fn hash_of(key: &ObjectKey) -> String {
    blake3::hash(key.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    #[test]
    fn a_copy_is_completed_by_one_comparison_that_begins_after_the_settling() {
        for (is_copying, expected) in [(false, 1), (true, 2)] {
            let (mut progress, mut passes) = (Progress::default(), 0);
            progress.begin_pass(1, None, NOW_MS);
            if !is_copying {
                progress.end_pass();
            }
            progress.note_settled(NOW_MS);
            while progress.is_completing_copy() && passes < 10 {
                progress.begin_pass(1, None, NOW_MS);
                // A second request changes nothing.
                progress.note_settled(NOW_MS);
                progress.end_pass();
                passes += 1;
            }
            assert_eq!((passes, progress.settling), (expected, None));
        }
    }
}
