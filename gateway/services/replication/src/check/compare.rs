//! Compares a page of a bucket's keys with the destination's listing. Reads no bodies, and changes nothing there.

use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::plain::copy::{is_copy, stored};
use crate::protocol::message::VersionEntry;
use crate::ringfort::null::rename_null;
use crate::state::check_record::CheckRecord;
use crate::state::record::LinkName;
use crate::{ReplicationError, Replicator};
use ringfort_admin_api::replication::{ComparePage, CompareRequest, Difference, DifferenceKind};
use ringfort_catalog::skip::skip_damaged;
use ringfort_import::diff::{HistoryDiff, VersionSummary};
use ringfort_objects::history::KeyHistory;
use ringfort_remote::ListedVersion;
use ringfort_ring::ballot::Ballot;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, HashSet};

/// How many keys that may differ are remembered, or looked at together.
pub(crate) const SUSPECTS_MAX: usize = 32;

/// Consecutive keys, and the last of the page unless it is the last page.
type Page = (Vec<KeyHistory>, Option<String>);

/// The same range of keys in both stores. This side was listed first.
pub(crate) struct PairedPage {
    /// The key before the range.
    pub(crate) after: Option<String>,
    /// The keys here, each with its versions there.
    pub(crate) keys: Vec<(KeyHistory, Vec<ListedVersion>)>,
    pub(crate) only_there: BTreeMap<String, Vec<ListedVersion>>,
    /// The last key of the range, unless it is the last range.
    pub(crate) next: Option<String>,
}

impl PairedPage {
    pub(crate) fn range(&self) -> (Option<&str>, Option<&str>) {
        (self.after.as_deref(), self.next.as_deref())
    }

    pub(crate) fn has_copies(&self) -> bool {
        self.keys.iter().any(|it| !it.1.is_empty())
    }
}

impl Replicator {
    /// Compares the next keys of a bucket with its copy, and records the faults.
    #[boxed]
    pub async fn compare(
        &self,
        bucket: &str,
        request: &CompareRequest,
    ) -> Result<ComparePage, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        let destinations = Self::select(&bucket, Some(&request.target))?;
        let [destination] = &destinations[..] else {
            let why = "the bucket has several destinations there: name one as REMOTE/BUCKET";
            return Err(ReplicationError::invalid(why));
        };
        let link = self.open_link(&bucket, destination).await?;
        let paired = link.pair(request.after.as_deref()).await?;
        let (mut page, behind) = link.compare(&paired).await?;
        let name = LinkName::new(&bucket, destination);
        // A link that is paused or copies has differences of course.
        let Some(surveyed) = self.survey(&name).await?.filter(|it| it.is_copied) else {
            return Ok(page);
        };
        if request.accept && link.is_plain() {
            page.accepted = link.accept_writes(&behind).await?;
        }
        if !page.accepted.is_empty() {
            self.update(&name, |record| record.wants_retry = true)
                .await?;
        }
        let mut faults = self.confirm_faults(&link, &paired, true).await?;
        // At a store that chooses its own ids, the listings alone tell only of current versions.
        for key in faults.lost_keys() {
            if page.differences.iter().all(|it| it.key != key) {
                let (key, kind) = (key.to_owned(), DifferenceKind::Missing);
                page.differences.push(Difference { key, kind });
            }
        }
        if request.accept {
            page.accepted.extend(faults.accept(&link).await?);
            page.accepted.sort();
            page.accepted.dedup();
        }
        // Like a check, it must not vouch for a destination that drops versions.
        let is_versioned = link.check_versioning(surveyed.check.was_versioned).is_ok();
        let note = |record: &mut CheckRecord| {
            match is_versioned {
                true => record.note_page(paired.range(), faults.findings(), surveyed.clock_ms),
                false => record.note_faults(faults.findings().faults, surveyed.clock_ms),
            }
            if request.accept && paired.next.is_none() {
                record.gap_ms = None;
            }
        };
        self.update_check(&name, surveyed.incarnation, note).await?;
        Ok(page)
    }
}

impl Link {
    /// The next keys here that a rule covers.
    pub(crate) async fn page(&self, after: Option<&str>) -> Result<Page, ReplicationError> {
        let page = self.objects.histories(&self.bucket, self.prefix(), after);
        let mut page = page.await?;
        let last = page.keys.last().filter(|_| page.is_truncated);
        let next = last.map(|it| it.key.as_str().to_owned());
        page.keys
            .retain(|it| self.rules_of(it.key.as_str()).next().is_some());
        Ok((page.keys, next))
    }

    #[boxed]
    pub(crate) async fn pair(&self, after: Option<&str>) -> Result<PairedPage, ReplicationError> {
        let (here, next_here) = self.page(after).await?;
        let store = self.store();
        let mut listing = store.list_histories(&self.destination.bucket, self.prefix(), after);
        let mut there = listing.next_page().await?.unwrap_or_default();
        // A short page may be the last, or one that a store has cut short.
        let more = listing.next_page().await?;
        let next_there = more.as_ref().and_then(|it| Some(it.last()?.key.clone()));
        there.extend(more.unwrap_or_default());
        let next = next_here.into_iter().chain(next_there).min();
        let is_in_page = |key: &str| next.as_deref().is_none_or(|last| key <= last);
        there.retain(|it| is_in_page(&it.key) && self.rules_of(&it.key).next().is_some());
        let mut there: BTreeMap<_, _> = there.into_iter().map(|it| (it.key, it.versions)).collect();
        let here = here
            .into_iter()
            .take_while(|it| is_in_page(it.key.as_str()));
        let keys = here.map(|history| {
            let listed = there.remove(history.key.as_str()).unwrap_or_default();
            (history, listed)
        });
        let keys = keys.collect();
        Ok(PairedPage {
            after: after.map(str::to_owned),
            keys,
            only_there: there,
            next,
        })
    }

    /// Also returns the keys of which the destination lacks something.
    #[boxed]
    pub(crate) async fn compare(
        &self,
        paired: &PairedPage,
    ) -> Result<(ComparePage, Vec<KeyHistory>), ReplicationError> {
        let (mut page, mut behind) = (ComparePage::default(), Vec::new());
        for (history, listed) in &paired.keys {
            let key = history.key.as_str().to_owned();
            let work = KeyWork::new(history.key.clone(), SyncReason::Check);
            let task = KeyTask::new(self, &work);
            // A key that cannot be read here counts as behind. Sending it fails too, which puts it into the retry queue.
            let kind = skip_damaged(task.difference(history, listed).await)?;
            let kind = kind.unwrap_or(Some(DifferenceKind::Current));
            // A key that the rules leave out has neither a copy nor a difference.
            page.keys += u64::from(kind.is_some() || !listed.is_empty());
            page.differences
                .extend(kind.map(|kind| Difference { key, kind }));
            if kind.is_some_and(DifferenceKind::is_fault) {
                behind.push(history.clone());
            }
        }
        let kind = DifferenceKind::Extra;
        page.keys += paired.only_there.len() as u64;
        let extra = paired
            .only_there
            .keys()
            .cloned()
            .map(|key| Difference { key, kind });
        page.differences.extend(extra);
        page.next.clone_from(&paired.next);
        Ok((page, behind))
    }
}

impl KeyTask<'_> {
    async fn difference(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
    ) -> Result<Option<DifferenceKind>, ReplicationError> {
        let mut kind = if !self.link.is_plain() {
            self.compare_histories(history, listed).await?
        } else {
            self.compare_current(history, listed.last()).await?
        };
        if kind.is_some_and(DifferenceKind::is_fault)
            && (self.is_expired_there(history, listed).await? || self.is_given_up(history).await?)
        {
            kind = None;
        }
        Ok(kind)
    }

    async fn compare_histories(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
    ) -> Result<Option<DifferenceKind>, ReplicationError> {
        let mut source: Vec<VersionEntry> =
            history.versions.iter().map(VersionEntry::from).collect();
        let destination: Vec<VersionEntry> = listed.iter().map(to_entry).collect();
        rename_null(&mut source, &destination);
        let destination: Vec<_> = destination.iter().map(summary).collect();
        let (present, mut common) = (destination.iter().collect::<HashSet<_>>(), Vec::new());
        let floor_ms = self.link.rules_of(self.key()).map(|it| it.floor_ms()).min();
        let last_common = source.iter().rposition(|it| present.contains(&summary(it)));
        for (index, (entry, version)) in source.iter().zip(&history.versions).enumerate() {
            if present.contains(&summary(entry)) {
                common.push(summary(entry));
            } else if Some(entry.position.time.ms().max(entry.modified_ms)) >= floor_ms {
                let head = self.head(version).await?;
                let is_owed = match head.as_deref() {
                    Some(head) => !self.is_skipped(head),
                    None => version.object.is_none() && Some(index) > last_common,
                };
                // A follower needs the current object, wherever that came from.
                let is_shown = self.link.is_pair() && head.is_some() && index + 1 == source.len();
                if is_owed
                    && self.rule(version.position, head.as_deref()).is_some()
                    && (is_shown
                        || (self.left_out(&history.versions, vec![index]).await?).is_empty())
                {
                    return Ok(Some(DifferenceKind::Missing));
                }
            }
        }
        let diff = HistoryDiff::new(&common, &destination);
        Ok(
            if !common.is_empty() && common.last() != destination.last() {
                Some(DifferenceKind::Current)
            } else if !diff.deleted.is_empty() {
                Some(DifferenceKind::Extra)
            } else {
                (!diff.displaced.is_empty()).then_some(DifferenceKind::Order)
            },
        )
    }

    pub(crate) async fn compare_current(
        &self,
        history: &KeyHistory,
        listed: Option<&ListedVersion>,
    ) -> Result<Option<DifferenceKind>, ReplicationError> {
        let listed = listed.filter(|it| !it.is_delete_marker);
        let there = listed.map(stored);
        for version in history.versions.iter().rev() {
            let is_same = match (&version.object, listed) {
                (Some(here), Some(it)) => here.size == it.size && here.etag == it.etag,
                (here, listed) => here.is_none() && listed.is_none(),
            };
            let head = if is_same {
                None
            } else {
                self.head(version).await?
            };
            let is_selected = self.rule(version.position, head.as_deref()).is_some();
            let delivery = head.as_deref().and_then(|it| self.delivery(it));
            // An encrypted object has another ETag there.
            let has_copy = Option::zip(delivery.as_ref(), there.as_ref())
                .is_some_and(|(delivery, there)| is_copy(delivery, there));
            if has_copy || (is_same && (is_selected || version.object.is_some())) {
                return Ok(None);
            }
            if is_selected || delivery.is_some() {
                return Ok(Some(match listed {
                    Some(_) => DifferenceKind::Current,
                    None => DifferenceKind::Missing,
                }));
            }
        }
        Ok(listed.map(|_| DifferenceKind::Extra))
    }
}

pub(crate) fn to_entry(listed: &ListedVersion) -> VersionEntry {
    VersionEntry {
        id: listed.version_id.as_deref().unwrap_or("null").to_owned(),
        position: Ballot::ZERO,
        modified_ms: listed.modified_ms,
        object: (!listed.is_delete_marker).then(|| (listed.size, listed.etag.clone())),
        is_replica: false,
    }
}

/// Listings show whole seconds. Two null versions with the same contents count as one, whatever their dates.
pub(crate) fn summary(entry: &VersionEntry) -> VersionSummary<'_> {
    let seconds = if entry.id == "null" {
        0
    } else {
        entry.modified_ms / 1000
    };
    let object = entry
        .object
        .as_ref()
        .map(|(size, etag)| (*size, etag.as_str()));
    VersionSummary::new(&entry.id, seconds * 1000, object)
}
