//! Brings a key up to date in another Ringfort: it decides which versions and labels that store is owed.
//!
//! `placement` finds each version's place. A request names the destination's newest version or its last insertion, and labels carry
//! stamps. So a request that is repeated or delayed changes nothing.

use crate::link::key::{KeyTask, has_only_replica_ids};
use crate::link::reason::SyncReason;
use crate::protocol::message::{Message, VERSIONS_MAX, VersionEntry, VersionPosition};
use crate::protocol::survey::KeySurvey;
use crate::ringfort::null::rename_null;
use crate::ringfort::placement::{self, Contest, Ranks};
use crate::{ReplicationError, metrics};
use ::metrics::counter;
use ringfort_objects::history::{
    Clocks, HistoryEntry, Insertion, LOCK_KEPT, LabelMerge, LeaderLabels, Merge, ReplicaAcl,
    ReplicaDelivery, ReplicaLabels, ReplicationState, SITES_MAX,
};
use ringfort_remote::RemoteError::Refused;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::merge::{Origin, SiteId};
use ringfort_wire::task::boxed;
use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

/// A key's first version is sent without asking up to this size. It is sent twice if the destination has the key after all.
const UNASKED_BYTES_MAX: u64 = 64 << 10;

/// A version here, as far as it matters to the destination.
struct Held {
    /// Empty if the version is gone.
    state: KeyState,
    origin: Option<Origin>,
    /// Whether it is a replica without an origin, so that nothing tells where it came from.
    is_untraced: bool,
}

impl Held {
    fn came_through(&self, site: Option<SiteId>) -> bool {
        let mut sites = self.origin.iter().flat_map(|it| &it.sites);
        sites.any(|it| Some(*it) == site)
    }

    fn replication(&self) -> ReplicationState {
        let head = self.state.head.as_ref();
        head.map(|it| ReplicationState::of(&it.extensions))
            .unwrap_or_default()
    }
}

/// Both histories of a key, while versions are sent.
struct Exchange {
    source: Vec<VersionEntry>,
    there: KeySurvey,
    clocks: Clocks,
    /// The ids that the destination had at first.
    present: HashSet<String>,
    /// The index of the last version here that had been sent there.
    last_sent: Option<usize>,
    /// Whether a replica without an origin probably came from there: that store wrote a version of this history, and has lost none.
    is_likely_origin: bool,
}

impl Exchange {
    fn new(versions: &[HistoryEntry], (there, clocks): (KeySurvey, Clocks)) -> Self {
        let mut source: Vec<_> = versions.iter().map(VersionEntry::from).collect();
        rename_null(&mut source, &there.versions);
        let ids = |is_replica: bool| -> HashSet<String> {
            let entries = there
                .versions
                .iter()
                .filter(|it| it.is_replica == is_replica);
            entries.map(|it| it.id.clone()).collect()
        };
        let (replicas, mut present) = (ids(true), ids(false));
        let has_written = source
            .iter()
            .any(|it| it.is_replica && present.contains(&it.id));
        let last_sent = source.iter().rposition(|it| replicas.contains(&it.id));
        present.extend(replicas);
        Self {
            is_likely_origin: has_written && !there.was_recovered,
            source,
            there,
            clocks,
            present,
            last_sent,
        }
    }
}

impl KeyTask<'_> {
    /// `is_whole`: compare all versions, not only the newest.
    #[boxed]
    pub(crate) async fn sync_ringfort(&mut self, is_whole: bool) -> Result<(), ReplicationError> {
        if is_whole || !self.merge_window(false).await? {
            self.merge_window(true).await?;
        }
        self.send_removals().await
    }

    /// Returns `false` if the newest versions are not enough to find a place.
    #[boxed]
    async fn merge_window(&mut self, is_whole: bool) -> Result<bool, ReplicationError> {
        let (link, key) = (self.link, self.key());
        let (versions, limit) = self.window(is_whole).await?;
        if !is_whole && (self.is_echo(&versions).await? || self.send_unasked(&versions).await?) {
            return Ok(true);
        }
        let mut exchange = Exchange::new(&versions, link.survey_key(key, limit).await?);
        let is_partial =
            limit < VERSIONS_MAX && versions.len().max(exchange.there.versions.len()) >= limit;
        let ids: Vec<String> = exchange.source.iter().map(|it| it.id.clone()).collect();
        let ranks: Ranks<'_> = ids.iter().map(String::as_str).zip(0..).collect();
        let mut sent = HashSet::new();
        for (index, version) in versions.iter().enumerate() {
            let is_due = self.is_due(version.position) || self.is_uncovered(&exchange, index);
            if exchange.present.contains(&ids[index]) || !is_due {
                continue;
            }
            let held = self.held(version).await?;
            if !self.is_owed(&exchange, (index, version), &held).await? {
                continue;
            }
            let mut rivals = placement::rivals(&ranks, index, &exchange.there.versions);
            if is_partial && rivals.start < exchange.there.versions.len() {
                return Ok(false);
            }
            if sent.is_empty() {
                let rest = versions[index..].iter().map(|it| it.position).collect();
                link.announce(rest).await?;
            }
            // The follower may have removed the newest version while it was the leader. This older version must not become
            // current there, so send the newest version first.
            let (last, there) = (versions.len() - 1, &exchange.there);
            let is_exposed = link.is_pair() && index < last && rivals.end == there.versions.len();
            let is_known =
                exchange.present.contains(&ids[last]) || there.merges.has_withdrawn(&ids[last]);
            if is_exposed && !is_known && versions[last].has_original_id {
                let (newest, held) = ((last, &versions[last]), self.held(&versions[last]).await?);
                if !self.is_owed(&exchange, newest, &held).await? {
                    self.send_among(&mut exchange, newest, held, rivals).await?;
                    rivals = placement::rivals(&ranks, index, &exchange.there.versions);
                }
            }
            if self
                .send_among(&mut exchange, (index, version), held, rivals)
                .await?
            {
                sent.insert(index);
            }
        }
        if let Some((hidden, after)) =
            placement::disputed(&exchange.source, &exchange.there.versions)
        {
            link.call::<Ballot>(key, Message::Reinstate { hidden, after }, None)
                .await?;
        }
        for (index, version) in versions.iter().enumerate() {
            if self.has_changed(version.position)
                && version.object.is_some()
                && !sent.contains(&index)
            {
                self.merge_labels(version, &ids[index], &exchange).await?;
            }
        }
        Ok(true)
    }

    async fn held(&self, version: &HistoryEntry) -> Result<Held, ReplicationError> {
        let state = self.version_state(version.position).await?;
        let mut origin = state.origin();
        if let Some(origin) = origin.as_mut().filter(|it| self.goes_back(version, it)) {
            origin
                .sites
                .retain(|it| Some(*it) != self.link.site_there());
        }
        // An imported version has another store's id too, but counts as written here.
        let is_replica = match &state.head {
            Some(head) => ReplicationState::of(&head.extensions).received.is_some(),
            None => version.has_original_id && has_only_replica_ids(&self.link.bucket),
        };
        Ok(Held {
            is_untraced: is_replica && origin.is_none(),
            origin,
            state,
        })
    }

    /// Whether this version must take the place of the follower's current one, which a client has erased here. That site's rules
    /// may have removed it while it led.
    fn is_uncovered(&self, exchange: &Exchange, index: usize) -> bool {
        let Exchange { source, there, .. } = exchange;
        self.link.is_pair()
            && index + 1 == source.len()
            && !there.merges.has_withdrawn(&source[index].id)
            && (there.versions.last()).is_some_and(|it| self.work.removed.contains_key(&it.id))
    }

    /// Whether the paired site is owed a marker by which the rules here have expired one of its own objects.
    /// One from this term whose event has passed without sending it stays, or a later look would begin to delete copies.
    fn goes_back(&self, version: &HistoryEntry, origin: &Origin) -> bool {
        let since_ms = self.link.bucket.role.as_ref().map(|it| it.since_ms);
        let is_new = self.work.first_new.is_some_and(|it| it <= version.position);
        let is_expiry = origin.is_expiry && !version.has_original_id;
        self.link.is_pair() && is_expiry && (is_new || Some(version.modified_ms) < since_ms)
    }

    /// The positions of those of these versions that the destination lacks on purpose: they came from there, or they are delete
    /// markers that a client there has taken back.
    #[boxed]
    pub(crate) async fn left_out(
        &self,
        versions: &[HistoryEntry],
        missing: Vec<usize>,
    ) -> Result<BTreeSet<Ballot>, ReplicationError> {
        let (link, mut left_out, mut surveyed) = (self.link, BTreeSet::new(), None);
        for index in missing {
            let version = &versions[index];
            let held = self.held(version).await?;
            let mut is_left_out = held.came_through(link.site_there());
            if !is_left_out && (held.is_untraced || version.object.is_none()) {
                if surveyed.is_none() {
                    let survey = link.survey_key(self.key(), VERSIONS_MAX).await?;
                    surveyed = Some(Exchange::new(versions, survey));
                }
                is_left_out = surveyed.as_ref().is_some_and(|it| {
                    (held.is_untraced && it.is_likely_origin)
                        || (version.object.is_none()
                            && it.there.merges.has_withdrawn(version.id.as_str()))
                });
            }
            left_out.extend(is_left_out.then_some(version.position));
        }
        Ok(left_out)
    }

    /// Whether all that has changed has just come from the destination. A contested version calls for a look at its order there.
    /// After a switch, the copy to the paired site also passes over what that site has got, and so needs no request for most keys.
    async fn is_echo(&self, versions: &[HistoryEntry]) -> Result<bool, ReplicationError> {
        let is_way_back =
            self.link.is_pair() && self.work.reason == SyncReason::Copy && !self.refills();
        if !self.link.bucket.has_replicas || (self.work.changed.is_none() && !is_way_back) {
            return Ok(false);
        }
        for version in versions.iter().filter(|it| self.has_changed(it.position)) {
            let held = self.held(version).await?;
            let is_contested = held.origin.as_ref().is_some_and(|it| it.is_contested);
            let head = held.state.head.as_deref();
            let has_arrived = is_way_back && head.and_then(|it| self.labels_there(it)).is_some();
            if is_contested
                || !(held.came_through(self.link.site_there()) || has_arrived)
                || head.and_then(|it| self.owed_acl(it)).is_some()
                || self.has_unsent_labels(&held)
            {
                return Ok(false);
            }
        }
        let newest = versions.last().filter(|_| self.link.is_pair());
        Ok(newest.is_none_or(|it| self.work.purged < Some(it.position)))
    }

    /// Sends the small first version of a new key without a survey, and returns whether it has. If the destination has versions of
    /// the key, it refuses, and the next attempt surveys them.
    async fn send_unasked(&mut self, versions: &[HistoryEntry]) -> Result<bool, ReplicationError> {
        let [version] = versions else {
            return Ok(false);
        };
        let is_small = version
            .object
            .as_ref()
            .is_some_and(|it| it.size <= UNASKED_BYTES_MAX);
        let is_new = self.work.changed.is_some() && self.work.first_new == Some(version.position);
        if !is_small || !is_new || version.has_original_id || version.id == VersionId::Null {
            return Ok(false);
        }
        let place = VersionPosition {
            id: version.id.as_str().to_owned(),
            modified_ms: version.modified_ms,
            after: None,
            merge: Some(Box::new(Merge {
                origin: self.origin_there(None, false),
                ..Merge::default()
            })),
        };
        let destination = self.link.id();
        let is_delivered = |state: &ReplicationState| state.has_reached(destination);
        let appended = self.send_version(version, place, &is_delivered).await?;
        counter!(metrics::SENT).increment(appended.is_some().into());
        Ok(appended.is_some())
    }

    /// Whether the destination is to get a version that it lacks. What it has had, and a client has deleted, stays deleted.
    async fn is_owed(
        &self,
        exchange: &Exchange,
        (index, version): (usize, &HistoryEntry),
        held: &Held,
    ) -> Result<bool, ReplicationError> {
        let (there, head) = (&exchange.there, held.state.head.as_deref());
        let is_repair =
            self.link.is_pair() && (self.refills() || self.is_uncovered(exchange, index));
        let is_gone = version.object.is_some() && head.is_none();
        if is_gone
            || self.rule(version.position, head).is_none()
            || (held.came_through(Some(there.site)) && !is_repair)
        {
            return Ok(false);
        }
        // A repair sends the current version despite the rules below, because a switch needs that version at the destination.
        if is_repair && index + 1 == exchange.source.len() {
            return Ok(true);
        }
        if held.is_untraced && (self.work.reason != SyncReason::Copy || exchange.is_likely_origin) {
            return Ok(false);
        }
        if there.merges.has_withdrawn(&exchange.source[index].id) && !self.refills() {
            return Ok(false);
        }
        let is_gap = Some(index) < exchange.last_sent;
        // The way back to a site begins with a copy that is no refill, and that site may be new.
        let fails_back = self.work.reason == SyncReason::Copy && self.link.bucket.has_replicas;
        let starts_over = exchange.present.is_empty() && (self.refills() || fails_back);
        let is_wanted = match head.map(|it| (self.is_skipped(it), self.delivery(it))) {
            // A marker does not record its delivery. Only its event shows that it was inserted below what had been sent.
            None => !is_gap || self.refills() || (held.origin.is_some() && self.has_event(version)),
            Some((true, _)) => starts_over,
            Some((false, None)) => true,
            Some((false, Some(delivery))) => match delivery.version_id.as_deref() {
                Some(incarnation) => self.refills() || Some(incarnation) != self.link.incarnation(),
                None => self.refills() || starts_over,
            },
        };
        if !is_wanted {
            return Ok(false);
        }
        Ok(!is_gap || !self.link.expires_older_versions(self.key()).await?)
    }

    /// Whether the work stems from an event of this version. A queued key remembers only its first new version.
    fn has_event(&self, version: &HistoryEntry) -> bool {
        let changed = self.work.changed.as_ref();
        self.work.first_new == Some(version.position)
            || changed.is_some_and(|it| it.contains(&version.position))
    }

    /// Sends a version to its place among its rivals, and returns whether it has.
    async fn send_among(
        &mut self,
        exchange: &mut Exchange,
        (index, version): (usize, &HistoryEntry),
        held: Held,
        rivals: Range<usize>,
    ) -> Result<bool, ReplicationError> {
        let (entry, there) = (&exchange.source[index], &mut exchange.there);
        let others = &there.versions[rivals.clone()];
        let contest = Contest {
            site: self.link.site,
            clocks: exchange.clocks,
            is_two_way: there.is_two_way,
            origins: &self.link.origins(self.key(), others).await?,
        };
        let (below, is_contested) = contest.place(entry, others);
        let (lower, upper) = there.versions.split_at(rivals.start + below);
        let below = lower.last().map(|it| it.position);
        let insertion = upper.first().map(|above| Insertion {
            below,
            above: above.position,
            after: there.merges.inserted,
        });
        let place = VersionPosition {
            id: entry.id.clone(),
            modified_ms: entry.modified_ms,
            // No version has this position, so an insertion can never pass for an append.
            after: if insertion.is_some() {
                Some(Ballot::ZERO)
            } else {
                below
            },
            merge: Some(Box::new(Merge {
                origin: self.origin_there(held.origin, is_contested),
                insertion,
                may_return: self.refills(),
                ..Merge::default()
            })),
        };
        let at = lower.len();
        let Some(position) = self.send_version(version, place, &|_| false).await? else {
            return Ok(false);
        };
        counter!(metrics::SENT).increment(1);
        if insertion.is_some() {
            there.merges.inserted = Some(position);
        }
        let arrived = VersionEntry {
            position,
            is_replica: true,
            ..entry.clone()
        };
        there.versions.insert(at, arrived);
        Ok(true)
    }

    /// The origin that a version gets at the destination. A long way keeps its beginning and its end.
    fn origin_there(&self, here: Option<Origin>, is_contested: bool) -> Origin {
        let mut origin = Origin {
            is_contested,
            ..here.unwrap_or_default()
        };
        origin.sites.truncate(SITES_MAX - 1);
        origin.sites.push(self.link.site);
        origin
    }

    /// The digest of the labels that an object had when it came from the destination, if it did.
    fn labels_from_there(&self, held: &Held) -> Option<u64> {
        let sender = held.origin.as_ref().and_then(|it| it.sites.last().copied());
        let is_from_there = held.is_untraced || sender == self.link.site_there();
        held.replication().received.filter(|_| is_from_there)
    }

    /// The digest of the labels that the destination has got. A paired site that was rolled back may have lost them.
    fn labels_there(&self, head: &ObjectHead) -> Option<u64> {
        let delivery = self.delivery(head)?;
        let is_intact = delivery.version_id.as_deref() == self.link.incarnation();
        delivery
            .labels
            .filter(|_| is_intact || !self.link.is_pair())
    }

    /// An object's ACL, if the destination takes ACLs.
    pub(crate) fn acl_to_send(&self, head: &ObjectHead) -> Option<ReplicaAcl> {
        ReplicaAcl::of(&head.extensions).filter(|_| self.link.is_pair())
    }

    /// The same, if the destination may have the object without it.
    fn owed_acl(&self, head: &ObjectHead) -> Option<ReplicaAcl> {
        let is_owed =
            self.work.reason == SyncReason::Copy || ReplicaAcl::is_unsent(&head.extensions);
        self.acl_to_send(head).filter(|_| is_owed)
    }

    pub(crate) async fn note_acl_sent(
        &self,
        version: &HistoryEntry,
        head: &ObjectHead,
    ) -> Result<(), ReplicationError> {
        if let Some(acl) = self.acl_to_send(head)
            && ReplicaAcl::is_unsent(&head.extensions)
        {
            self.object().merge_acl(&version.id, &acl).await?;
        }
        Ok(())
    }

    fn is_returning(&self, held: &Held) -> bool {
        held.is_untraced || held.came_through(self.link.site_there())
    }

    fn has_unsent_labels(&self, held: &Held) -> bool {
        held.state.head.as_deref().is_some_and(|head| {
            let digest = Some(ReplicaLabels::of(&head.extensions).digest());
            let delivered = self.labels_there(head);
            ![delivered, self.labels_from_there(held)].contains(&digest)
                && (!self.is_returning(held) || self.link.sends_modifications(self.key()))
        })
    }

    async fn merge_labels(
        &mut self,
        version: &HistoryEntry,
        id: &str,
        exchange: &Exchange,
    ) -> Result<(), ReplicationError> {
        let held = self.held(version).await?;
        let head = held.state.head.as_deref();
        // A placeholder has no tags, lock or ACL. Sending that would erase those of the good copy.
        let head = head.filter(|head| !head.is_placeholder());
        if let Some(head) = head
            && let Some(acl) = self.owed_acl(head)
        {
            let message = Message::MergeAcl(id.to_owned(), Box::new(acl));
            self.link.call::<bool>(self.key(), message, None).await?;
            self.note_acl_sent(version, head).await?;
        }
        let Some(head) = head.filter(|_| self.has_unsent_labels(&held)) else {
            return Ok(());
        };
        let delivered = self.labels_there(head);
        let (known, is_returning) = (
            delivered.or(self.labels_from_there(&held)),
            self.is_returning(&held),
        );
        if !exchange.present.contains(id)
            && (self.is_skipped(head) || (known.is_none() && !is_returning))
        {
            return self.skip(head).await;
        }
        self.sending = Some(version.position);
        let merge = LabelMerge {
            skew_ms: exchange.clocks.skew_ms,
            // Without a record, the object may have arrived with a hold, and its answer was lost.
            may_release: known.is_none_or(ReplicaLabels::has_hold),
            is_from_source: !is_returning,
            ..LabelMerge::of(&head.extensions)
        };
        let digest = merge.labels.digest();
        let message = if self.link.is_pair() {
            let labels = LeaderLabels::new(merge, !self.link.bucket.has_replicas);
            Message::MirrorLabels(id.to_owned(), Box::new(labels))
        } else {
            Message::MergeLabels(id.to_owned(), Box::new(merge))
        };
        match self.link.call::<bool>(self.key(), message, None).await {
            Err(ReplicationError::Remote(error)) if matches!(&error, Refused { message, .. } if message.contains(LOCK_KEPT)) =>
            {
                self.note_refusal(id, error);
                return Ok(());
            }
            outcome => outcome.map(drop)?,
        }
        // This may be the object's first record, if the one of its arrival has failed.
        let site = self
            .link
            .incarnation()
            .filter(|_| exchange.present.contains(id));
        let note = |it: &mut ReplicaDelivery| {
            it.labels = Some(digest);
            it.version_id = site.map(str::to_owned).or(it.version_id.take());
        };
        self.record(version.position, note).await?;
        self.sending = None;
        Ok(())
    }
}
