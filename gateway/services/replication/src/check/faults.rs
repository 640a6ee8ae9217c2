//! Finds the versions of a page that the destination should have and lacks. Reads no bodies, and changes nothing.
//!
//! One look proves nothing, because both sides change while they are listed: `check` looks twice.

use crate::ReplicationError;
use crate::check::compare::{PairedPage, summary, to_entry};
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::plain::copy::{is_copy, stored};
use crate::protocol::message::{Message, VersionEntry};
use crate::ringfort::null::rename_null;
use ringfort_admin_api::replication::DifferenceKind;
use ringfort_catalog::skip::skip_damaged;
use ringfort_objects::history::{HistoryEntry, KeyHistory, ReplicationState};
use ringfort_remote::ListedVersion;
use ringfort_ring::ballot::Ballot;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;
use std::collections::HashSet;

/// For how many keys of a page another Ringfort is asked who wrote the current version. Each costs a request.
const ORIGINS_MAX: usize = 32;
/// A younger version at the destination may have been written here since the listing.
const EXTRA_AGE_MS: u64 = 60_000;

/// Worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// Something else is current there, which may be a client's work.
    Different,
    /// The version records that it has arrived. So unlike the other kinds, no event on its way explains this one.
    Lost,
    Unsent,
    /// It is a replica here.
    Unforwarded,
    /// A client of another Ringfort has written an object on top of it.
    Overwritten,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    pub(crate) position: Ballot,
    /// Whether a copy would send it. Nothing is sent below a version that the destination has.
    pub(crate) is_mendable: bool,
    /// Its id at a store that chooses its own. It changes if the version is sent again.
    copy: Option<String>,
}

impl Fault {
    const fn new(kind: FaultKind, version: &HistoryEntry, is_mendable: bool) -> Self {
        Self {
            kind,
            position: version.position,
            is_mendable,
            copy: None,
        }
    }
}

/// The keys of a page that have faults, and how many others show something there that is not here.
#[derive(Default)]
pub(crate) struct PageFaults<'p> {
    pub(crate) keys: Vec<(&'p KeyHistory, Vec<Fault>)>,
    pub(crate) extra_keys: u64,
    origins_asked: usize,
}

impl Link {
    #[boxed]
    pub(crate) async fn faults<'p>(
        &self,
        page: &'p PairedPage,
    ) -> Result<PageFaults<'p>, ReplicationError> {
        let mut found = PageFaults::default();
        for (history, listed) in &page.keys {
            let work = KeyWork::new(history.key.clone(), SyncReason::Check);
            let task = KeyTask::new(self, &work);
            let faults = skip_damaged(task.faults(history, listed, &mut found).await)?;
            // If a key is damaged at this site, the check cannot confirm that it has arrived. Count its newest version as unsent.
            let unconfirmed = |newest| Fault::new(FaultKind::Unsent, newest, false);
            let faults =
                faults.unwrap_or_else(|| Vec::from_iter(history.versions.last().map(unconfirmed)));
            if !faults.is_empty() {
                found.keys.push((history, faults));
            }
        }
        let current = page.only_there.values().filter_map(|it| it.last());
        let shown = current.filter(|it| !it.is_delete_marker && self.is_old(it));
        found.extra_keys += shown.count() as u64;
        Ok(found)
    }

    fn is_old(&self, listed: &ListedVersion) -> bool {
        self.now_ms().saturating_sub(listed.modified_ms) > EXTRA_AGE_MS
    }
}

impl KeyTask<'_> {
    async fn faults(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
        page: &mut PageFaults<'_>,
    ) -> Result<Vec<Fault>, ReplicationError> {
        let mut faults = if self.link.is_plain() {
            self.plain_faults(history, listed).await?
        } else {
            self.ringfort_faults(history, listed, page).await?
        };
        if !faults.is_empty() && self.is_expired_there(history, listed).await? {
            faults.clear();
        }
        Ok(faults)
    }

    /// Whether the destination's own lifecycle rules have expired the copy of the newest object here.
    #[boxed]
    pub(crate) async fn is_expired_there(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
    ) -> Result<bool, ReplicationError> {
        let (link, top) = (self.link, listed.last());
        let newest = history.versions.iter().rfind(|it| it.object.is_some());
        let Some(newest) = newest.filter(|_| top.is_none_or(|it| it.is_delete_marker)) else {
            return Ok(false);
        };
        if self
            .head(newest)
            .await?
            .and_then(|it| self.delivery(&it))
            .is_none()
        {
            return Ok(false);
        }
        if link
            .has_expired(self.key(), newest, top.map(|it| it.modified_ms))
            .await?
        {
            return Ok(true);
        }
        if top.is_none() || link.is_plain() {
            return Ok(false);
        }
        // The remote's key need not be allowed to read the rules.
        let (survey, _) = link.survey_key(self.key(), 1).await?;
        let origins = link.origins(self.key(), &survey.versions).await?;
        let is_beneath = listed
            .iter()
            .rfind(|it| !it.is_delete_marker)
            .is_none_or(|it| to_entry(it).id == newest.id.as_str());
        Ok(is_beneath && origins.values().any(|it| it.is_expiry))
    }

    async fn ringfort_faults(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
        page: &mut PageFaults<'_>,
    ) -> Result<Vec<Fault>, ReplicationError> {
        let mut source: Vec<_> = history.versions.iter().map(VersionEntry::from).collect();
        let destination: Vec<_> = listed.iter().map(to_entry).collect();
        rename_null(&mut source, &destination);
        let present: HashSet<_> = destination.iter().map(summary).collect();
        let is_there: Vec<_> = source
            .iter()
            .map(|it| present.contains(&summary(it)))
            .collect();
        let last_common = is_there.iter().rposition(|it| *it);
        let shows_object = listed.last().is_some_and(|it| !it.is_delete_marker);
        let mut faults = Vec::new();
        for (index, version) in history
            .versions
            .iter()
            .enumerate()
            .filter(|it| !is_there[it.0])
        {
            let is_newest = index + 1 == source.len();
            let kind = if version.object.is_some() {
                let head = self.owed_head(version, is_newest).await?;
                head.map(|head| self.kind_of_absence(&head))
            } else {
                let is_owed =
                    is_newest && shows_object && self.rule(version.position, None).is_some();
                is_owed.then_some(match self.is_replica(version).await? {
                    true => FaultKind::Unforwarded,
                    false => FaultKind::Unsent,
                })
            };
            faults.extend(kind.map(|kind| {
                let is_mendable = kind != FaultKind::Unforwarded && Some(index) > last_common;
                Fault::new(kind, version, is_mendable)
            }));
        }
        let index_of = |it: &Fault| {
            history
                .versions
                .binary_search_by_key(&it.position, |it| it.position)
                .ok()
        };
        let unexplained = faults.iter().filter(|it| it.kind != FaultKind::Lost);
        let missing: Vec<usize> = unexplained.filter_map(index_of).collect();
        let left_out = self.left_out(&history.versions, missing).await?;
        faults.retain(|it| !left_out.contains(&it.position));
        if faults.is_empty()
            && let (Some(index), Some(current)) = (last_common, listed.last())
            && Some(summary(&source[index])) != destination.last().map(summary)
        {
            faults.extend(self.cover(&history.versions[index], current, page).await?);
        }
        Ok(faults)
    }

    /// Judges an object that another Ringfort lacks.
    fn kind_of_absence(&self, head: &ObjectHead) -> FaultKind {
        let is_replica = ReplicationState::of(&head.extensions).received.is_some();
        let may_be_kept = is_replica && self.link.is_pair();
        match self.delivery(head) {
            // New labels of a kept copy leave a record too. It names no incarnation, because the object was not there.
            Some(delivery) if delivery.version_id.is_some() || !may_be_kept => FaultKind::Lost,
            _ if is_replica => FaultKind::Unforwarded,
            _ => FaultKind::Unsent,
        }
    }

    /// Judges another Ringfort's current version, which lies on top of ours. It is no fault if it came from here and was deleted
    /// for good, or if this bucket receives that side's writes.
    async fn cover(
        &self,
        ours: &HistoryEntry,
        current: &ListedVersion,
        page: &mut PageFaults<'_>,
    ) -> Result<Option<Fault>, ReplicationError> {
        if !self.link.bucket.has_replicas
            && page.origins_asked < ORIGINS_MAX
            && self.owed_head(ours, true).await?.is_some()
        {
            page.origins_asked += 1;
            let newest: Vec<VersionEntry> =
                self.link.call(self.key(), Message::List(1), None).await?;
            if newest.last().is_some_and(|it| !it.is_replica) {
                let kind = match current.is_delete_marker {
                    true => FaultKind::Different,
                    false => FaultKind::Overwritten,
                };
                return Ok(Some(Fault::new(kind, ours, false)));
            }
        }
        page.extra_keys += u64::from(self.link.is_old(current));
        Ok(None)
    }

    async fn plain_faults(
        &self,
        history: &KeyHistory,
        listed: &[ListedVersion],
    ) -> Result<Vec<Fault>, ReplicationError> {
        let Some(newest) = history.versions.last() else {
            return Ok(Vec::new());
        };
        let mut unmatched: Vec<_> = listed.iter().filter(|it| !it.is_delete_marker).collect();
        let mut faults = Vec::new();
        for version in history.versions.iter().rev() {
            let Some(object) = &version.object else {
                continue;
            };
            let is_same = |it: &&ListedVersion| (it.size, &it.etag) == (object.size, &object.etag);
            if let Some(index) = unmatched.iter().rposition(is_same) {
                unmatched.remove(index);
                continue;
            }
            let is_newest = version.position == newest.position;
            if !is_newest && !self.link.versioning.is_enabled {
                continue;
            }
            let head = self.owed_head(version, is_newest).await?;
            let Some(delivery) = head.and_then(|it| self.delivery(&it)) else {
                continue;
            };
            // An encrypted object has another ETag there.
            let is_recorded = |it: &ListedVersion| is_copy(&delivery, &stored(it));
            if listed.iter().any(is_recorded) {
                unmatched.retain(|it| !is_recorded(it));
            } else if is_newest || delivery.version_id.is_some() {
                let lost = Fault::new(FaultKind::Lost, version, is_newest || listed.is_empty());
                faults.push(Fault {
                    copy: delivery.version_id,
                    ..lost
                });
            }
        }
        let Some(difference) = self.compare_current(history, listed.last()).await? else {
            return Ok(faults);
        };
        let head = self.head(newest).await?;
        let is_lost = faults
            .first()
            .is_some_and(|it| it.position == newest.position);
        let is_foreign = listed.last().is_some_and(|last| {
            last.is_delete_marker || unmatched.last().is_some_and(|it| std::ptr::eq(*it, last))
        });
        let kind = match head.as_deref() {
            _ if difference == DifferenceKind::Extra => None,
            Some(head) if self.is_skipped(head) => None,
            Some(head) if self.delivery(head).is_none() => Some(FaultKind::Unsent),
            _ if is_lost && !is_foreign => None,
            None if self.is_given_up(history).await? => None,
            _ if listed.is_empty() => faults.is_empty().then_some(FaultKind::Unsent),
            _ => Some(FaultKind::Different),
        };
        faults.extend(kind.map(|kind| Fault::new(kind, newest, kind == FaultKind::Unsent)));
        Ok(faults)
    }

    /// An object's head, unless the rules, an operator or the destination's lifecycle rules excuse its absence.
    async fn owed_head(
        &self,
        version: &HistoryEntry,
        is_newest: bool,
    ) -> Result<Option<Box<ObjectHead>>, ReplicationError> {
        let floor_ms = self.link.rules_of(self.key()).map(|it| it.floor_ms()).min();
        if Some(version.position.time.ms().max(version.modified_ms)) < floor_ms {
            return Ok(None);
        }
        let head = self.head(version).await?;
        let head = head
            .filter(|it| !self.is_skipped(it) && self.rule(version.position, Some(it)).is_some());
        if head.is_some() && !is_newest && self.link.expires_older_versions(self.key()).await? {
            return Ok(None);
        }
        Ok(head)
    }
}
