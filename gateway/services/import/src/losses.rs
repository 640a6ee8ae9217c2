//! Decides which versions here a pass would lose, and whether that needs the operator's consent. Pure.

use crate::attributes::{self, NULL_ID};
use crate::consent::ConsentCode;
use crate::key::summary;
use crate::origin::Continuity;
use crate::sync::{generation_of, original_id};
use ringfort_objects::history::HistoryEntry;
use ringfort_remote::{ListedVersion, is_implied_marker};
use std::collections::HashMap;

/// If so many lost versions are newer than all that the source lists, it has probably been restored from a backup.
const NEWEST_LOST_MIN: usize = 3;

/// Why a loss is not what clients of the source ordinarily cause. The later ones are stronger evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LossSuspicion {
    Locked,
    RolledBack,
    Recreated,
}

/// The versions of a key whose contents would be gone here, unless a client has simply overwritten them.
pub(crate) fn losses<'a>(
    source: &[ListedVersion],
    local: &'a [HistoryEntry],
    continuity: Continuity,
) -> Vec<(&'a HistoryEntry, Option<LossSuspicion>)> {
    let listed: HashMap<_, _> = source
        .iter()
        .map(|it| (attributes::version_id(it), it))
        .collect();
    let judge = |here: &'a HistoryEntry| {
        let id = here.id.as_str();
        let doubt = match listed.get(id).or_else(|| listed.get(original_id(id))) {
            Some(there) if attributes::summary(there).has_contents_of(&summary(here)) => {
                return None;
            }
            None if generation_of(here, source).is_some() => return None,
            None if is_outdated_marker(here, source) => return None,
            _ if continuity.is_recreated_since(here.modified_ms) => Some(LossSuspicion::Recreated),
            Some(there) if there.modified_ms < here.modified_ms => Some(LossSuspicion::RolledBack),
            Some(there) if id == NULL_ID && !there.is_delete_marker => return None,
            Some(_) | None => None,
        };
        Some((here, doubt))
    };
    local.iter().filter_map(judge).collect()
}

/// Whether it is an implied delete marker that has vanished only because its key was written again.
pub(crate) fn is_outdated_marker(here: &HistoryEntry, source: &[ListedVersion]) -> bool {
    here.object.is_none()
        && is_implied_marker(here.id.as_str())
        && source.iter().any(|it| it.modified_ms >= here.modified_ms)
}

/// The losses of a bucket.
#[derive(Debug, Default)]
pub(crate) struct LossTally {
    /// How many versions it has here.
    pub(crate) total: u64,
    pub(crate) lost: u64,
    /// How many versions the source has listed.
    listed: u64,
    doubt: Option<LossSuspicion>,
    /// Stands for the bucket, and for each loss that has a doubt.
    code: ConsentCode,
    /// The first key that loses a version.
    example: String,
    /// The latest dates among the lost versions, in ascending order.
    newest_lost_ms: [u64; NEWEST_LOST_MIN],
    newest_listed_ms: u64,
}

impl LossTally {
    pub(crate) fn new(bucket: &str) -> Self {
        Self {
            code: ConsentCode::default().with(&bucket),
            ..Self::default()
        }
    }

    /// Counts a key's versions in both stores.
    pub(crate) fn add_key(&mut self, source: &[ListedVersion], local: &[HistoryEntry]) {
        self.total += local.len() as u64;
        self.listed += source.len() as u64;
        let dates = source.iter().map(|it| it.modified_ms);
        self.newest_listed_ms = dates.fold(self.newest_listed_ms, u64::max);
    }

    /// Whether the source, as far as it has been listed, ends before several versions here.
    const fn ends_earlier(&self) -> bool {
        self.newest_lost_ms[0] > self.newest_listed_ms
    }

    const fn has_lost_half(&self) -> bool {
        self.lost > 0 && self.lost * 2 >= self.total
    }

    /// Whether the source's keys after the last one here matter.
    pub(crate) const fn needs_whole_listing(&self) -> bool {
        self.ends_earlier() || self.has_lost_half()
    }

    pub(crate) fn add_loss(
        &mut self,
        key: &str,
        version: &HistoryEntry,
        doubt: Option<LossSuspicion>,
    ) {
        if self.lost == 0 {
            // The item must keep room for its code.
            self.example = key.chars().take(60).collect();
        }
        self.lost += 1;
        self.newest_lost_ms[0] = self.newest_lost_ms[0].max(version.modified_ms);
        self.newest_lost_ms.sort_unstable();
        self.doubt = self.doubt.max(doubt);
        if doubt.is_some() {
            let etag = version.object.as_ref().map(|it| &it.etag);
            let identity = (key, version.id.as_str(), version.modified_ms, etag);
            self.code = self.code.with(&identity);
        }
    }

    /// Whether a refusal has shown this code for the same doubtful losses, and for nearly as many in all.
    pub(crate) fn is_covered_by(&self, code: ConsentCode) -> bool {
        let shown = code.count();
        let is_within = if self.lost == self.total {
            self.lost == shown
        } else {
            self.lost <= with_margin(shown)
        };
        is_within && code == self.code.with_count(shown)
    }

    /// Whether a pass may copy from the same bucket while its losses wait for consent.
    pub(crate) fn allows_copying(&self) -> bool {
        match self.doubt {
            Some(LossSuspicion::RolledBack | LossSuspicion::Recreated) => false,
            _ if self.ends_earlier() => false,
            Some(LossSuspicion::Locked) => true,
            // The copies must not make so large a loss look ordinary to the next pass.
            None => !self.has_lost_half() || is_much(self.lost, self.listed + self.lost),
        }
    }

    /// What the operator is told, if the losses need consent. `copies`: the pass goes on without them.
    pub(crate) fn refusal(&self, copies: bool) -> Option<String> {
        let Self {
            total,
            lost,
            example,
            ..
        } = self;
        let why = match self.doubt {
            Some(LossSuspicion::Recreated) => "the source's bucket was created again",
            Some(LossSuspicion::RolledBack) => "the source has older contents than it had",
            Some(LossSuspicion::Locked) => "the source no longer lists versions that it had locked",
            None if is_much(*lost, *total) => "the source no longer lists much of this bucket",
            None if self.ends_earlier() => {
                "the source lacks the newest versions, as if it had been restored from a backup"
            }
            None => return None,
        };
        let outcome = if copies {
            "They stay, and the pass has copied the other changes. `finish --force` opens the bucket with these versions still in it"
        } else {
            "So nothing was changed, and nothing new was copied. `finish --force` opens this outdated copy, and no pass can follow"
        };
        let (code, limit) = (self.code.with_count(*lost), with_margin(*lost));
        Some(format!(
            "{why}. Following it would delete or overwrite {lost} of the {total} versions here, beginning with {example:?}. \
             {outcome}. Check that the source runs on the right volume, and that the key may list everything. \
             To lose these versions here too, or up to {limit} if clients go on deleting, repeat the command with \
             `--allow-deletions {code}`"
        ))
    }
}

/// How many losses the consent to `shown` covers: a tenth more, and two.
const fn with_margin(shown: u64) -> u64 {
    shown + shown / 10 + 2
}

/// More than half; half and at least three; or a tenth and at least ten.
pub(crate) const fn is_much(lost: u64, total: u64) -> bool {
    lost > total / 2 || lost >= 3 && lost * 2 >= total || lost >= 10 && lost * 10 >= total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_and_large_buckets_both_have_a_limit() {
        for (total, first_refused) in [
            (1, 1),
            (2, 2),
            (3, 2),
            (4, 3),
            (10, 5),
            (50, 10),
            (5000, 500),
        ] {
            assert!(is_much(first_refused, total) && !is_much(first_refused - 1, total));
        }
        assert!(!is_much(0, 0));
    }

    fn tally(lost: u64, total: u64) -> LossTally {
        LossTally {
            total,
            lost,
            ..LossTally::new("bucket")
        }
    }

    #[test]
    fn consent_has_a_margin_that_does_not_reach_an_empty_source() {
        let code = tally(10, 41).code.with_count(10);
        for (lost, total, is_covered) in [
            (9, 41, true),
            (13, 41, true),
            (14, 41, false),
            (10, 10, true),
            (11, 11, false),
            (9, 9, false),
        ] {
            assert_eq!(tally(lost, total).is_covered_by(code), is_covered);
        }
        let of_another_bucket = LossTally::new("other").code.with_count(10);
        assert!(!tally(10, 41).is_covered_by(of_another_bucket));
    }

    #[test]
    fn copies_must_not_hide_the_loss_of_half_a_bucket() {
        for (listed, allows) in [(3, true), (4, false)] {
            let tally = LossTally {
                listed,
                ..tally(3, 4)
            };
            assert_eq!(tally.allows_copying(), allows);
        }
    }
}
