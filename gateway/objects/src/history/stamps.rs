//! Decides which change wins when several sites change a version's tags or legal hold (docs/internals/design/replication.md).
//!
//! Each change carries a stamp, which is a version vector. Comparing two stamps shows whether one change follows the other,
//! without relying on clocks. If two changes are concurrent, the later tags win, and a legal hold stays on.

use super::locks::RETENTION_STAMP;
use super::{Clocks, Dated, ReplicaLabels, ReplicationState, incarnation, short_digest, site_id};
use crate::ObjectHandle;
use ringfort_s3::operation::Operation;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::{self, Tags};
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::Extensions;
use ringfort_types::merge::SiteId;
use serde::{Deserialize, Serialize};

const TAG_STAMP: Extension<Stamp> = Extension::new(ExtensionTag::TAG_STAMP);
const HOLD_STAMP: Extension<Stamp> = Extension::new(ExtensionTag::HOLD_STAMP);
/// Digests of the tag sets that the object has had since all replication destinations were last up to date.
///
/// If a destination's tags match one of the digests, the destination is merely behind. Its tags do not count as a change by a
/// client there.
const EARLIER_TAGS: Extension<Vec<u64>> = Extension::new(ExtensionTag::EARLIER_TAGS);

#[cfg(test)]
ringfort_pins::pin!("replication-stamps", types: [LabelMerge], extensions: [TAG_STAMP, HOLD_STAMP, EARLIER_TAGS]);

/// The most sites that a version vector (`Stamp`) can list. The same limit applies to the list of sites that a replicated version
/// has passed through.
///
/// A full vector drops the site whose last change is oldest. Changes from the dropped site then look concurrent with other
/// changes.
pub const SITES_MAX: usize = 8;
const EARLIER_MAX: usize = 16;

/// A version vector that records which changes a label (tags, legal hold, retention or ACL) has seen. It is empty until the first change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// For each site, the sequence number of its latest known change. Sorted with the highest number first.
    seen: Vec<(u64, SiteId)>,
    /// The time of the change that set the current value, in milliseconds since 1970.
    at_ms: u64,
    /// The change that set the label's current value. This cannot be derived from `seen`, which also lists changes that lost a
    /// conflict.
    set_by: Option<(u64, SiteId)>,
}

impl Stamp {
    pub(super) fn advance(&mut self, site: SiteId, now_ms: u64) {
        let highest = self.seen.iter().map(|it| it.0).max().unwrap_or(0);
        let change = (highest.saturating_add(1), site);
        self.include(&[change]);
        self.at_ms = now_ms;
        self.set_by = Some(change);
    }

    fn include(&mut self, changes: &[(u64, SiteId)]) {
        self.seen.extend(changes);
        self.seen
            .sort_by(|one, other| (one.1, other.0).cmp(&(other.1, one.0)));
        self.seen.dedup_by_key(|it| it.1);
        self.seen.sort_by(|one, other| other.cmp(one));
        self.seen.truncate(SITES_MAX);
    }

    fn contains(&self, change: (u64, SiteId)) -> bool {
        self.seen
            .iter()
            .any(|it| it.1 == change.1 && it.0 >= change.0)
    }

    pub(super) fn has_seen(&self, other: &Self) -> bool {
        other.seen.iter().all(|it| self.contains(*it))
    }

    /// Whether this version vector includes the change that set the current value of `other`.
    fn has_seen_value(&self, other: &Self) -> bool {
        other.set_by.is_some_and(|it| self.contains(it))
    }

    /// Returns a sort key that orders version vectors in the same way at every site.
    const fn rank(&self) -> (u64, Option<(u64, SiteId)>) {
        (self.at_ms, self.set_by)
    }

    pub(super) fn follows(&self, other: &Self) -> bool {
        self.has_seen(other) && !other.has_seen(self)
    }

    pub(super) fn join(&mut self, sent: &Self, is_taken: bool) {
        self.include(&sent.seen);
        if is_taken {
            self.at_ms = sent.at_ms;
            self.set_by = sent.set_by;
        }
    }
}

/// The version vectors of an object's tags and lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelStamps {
    pub(super) tags: Stamp,
    pub(super) hold: Stamp,
    /// Only the paired site gets this one, which is encoded separately.
    #[serde(skip)]
    pub retention: Stamp,
}

impl LabelStamps {
    pub(super) fn of(extensions: &Extensions) -> Self {
        let read = |key| extensions.get(key).ok().flatten().unwrap_or_default();
        Self {
            tags: read(TAG_STAMP),
            hold: read(HOLD_STAMP),
            retention: read(RETENTION_STAMP),
        }
    }

    pub(super) fn store(&self, extensions: &mut Extensions) {
        for (key, stamp) in [
            (TAG_STAMP, &self.tags),
            (HOLD_STAMP, &self.hold),
            (RETENTION_STAMP, &self.retention),
        ] {
            let mut bounded = stamp.clone();
            bounded.include(&[]);
            extensions.set(key, Some(&bounded).filter(|it| !it.seen.is_empty()));
        }
    }
}

/// A version's tags and lock, as another site sends them for merging. This is a wire format between clusters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LabelMerge {
    /// The sender's tags and lock.
    pub labels: ReplicaLabels,
    /// The version vectors of the labels.
    pub stamps: LabelStamps,
    /// How far the receiver's clock is ahead of the sender's.
    pub skew_ms: i64,
    /// Whether the sender may earlier have replicated a legal hold to the receiver's object.
    ///
    /// This matters if the receiver has a hold but no version vector for it, and so cannot tell who set the hold. The sender may
    /// lift such a hold only if this flag is set.
    pub may_release: bool,
    /// Whether the receiver originally got this version from the sender. If so, the receiver need not replicate these labels
    /// back.
    pub is_from_source: bool,
}

impl LabelMerge {
    /// The tags and lock in an object's extensions.
    pub fn of(extensions: &Extensions) -> Self {
        Self {
            labels: ReplicaLabels::of(extensions),
            stamps: LabelStamps::of(extensions),
            skew_ms: 0,
            may_release: false,
            is_from_source: false,
        }
    }

    /// Merges the received tags and lock into an object's extensions, and returns whether anything changed.
    pub(super) fn apply(&self, extensions: &mut Extensions, now_ms: u64, is_two_way: bool) -> bool {
        let before = ReplicaLabels::of(extensions);
        let mut stamps = before.stamps.clone();
        let mut locked = self.labels.lock_after(lock(extensions), now_ms);
        let takes_tags = self.takes_tags(&before, now_ms, is_two_way);
        let takes_hold = self.takes_hold(&before);

        if takes_tags {
            labels::set_tags(extensions, &self.labels.tags);
        }
        if !takes_hold {
            locked.legal_hold = before.legal_hold;
        }
        set_lock(extensions, &locked);
        stamps.tags.join(&self.stamps.tags, takes_tags);
        stamps.hold.join(&self.stamps.hold, takes_hold);
        stamps.store(extensions);

        let after = ReplicaLabels::of(extensions);
        if after == before {
            return false;
        }

        let mut state = ReplicationState::of(extensions);
        // `state.received` is a digest of the tags and lock that the sender is known to have. While the object matches that
        // digest, nothing is replicated back.
        //
        // If the merged result contains a local change, leave the digest alone, so that the sender gets that change.
        let had_nothing_to_send = state.received == Some(before.digest());
        let is_as_sent = encode(&after.stamps) == encode(&self.stamps)
            && (had_nothing_to_send || encode(&after) == encode(&self.labels));
        if self.is_from_source && is_as_sent && state.received.is_some() {
            state.received = Some(after.digest());
            state.store(extensions);
        }
        true
    }

    fn takes_tags(&self, held: &ReplicaLabels, now_ms: u64, is_two_way: bool) -> bool {
        let ours = &held.stamps.tags;
        let theirs = &self.stamps.tags;
        let names = [encode(&held.tags), encode(&self.labels.tags)];
        let dated = |stamp: &Stamp, index: usize| Dated {
            at_ms: stamp.at_ms,
            name: &names[index],
            is_own: true,
        };
        let clocks = Clocks {
            skew_ms: self.skew_ms,
            receiver_ms: now_ms,
        };

        let seen = match (ours.has_seen(theirs), theirs.has_seen(ours)) {
            // Each site knows of a change that the other has not seen. But such a change is irrelevant if it has lost an earlier
            // conflict. So ask only whether each site has seen the change that set the other's current tags.
            (false, false) => (ours.has_seen_value(theirs), theirs.has_seen_value(ours)),
            seen => seen,
        };
        match seen {
            (false, true) => true,
            (true, false) => false,
            (false, false) => !clocks.keeps(dated(ours, 0), dated(theirs, 1), is_two_way),
            // Each site has seen the other's change, so the version vectors do not pick a winner.
            //
            // Tags may be stored without a version vector. In that case, take the sender's tags. Otherwise
            // the sites may have resolved the same conflict differently, so use a tie-breaker that both compute alike.
            (true, true) => {
                ours.seen.is_empty() || (theirs.rank(), &names[1]) > (ours.rank(), &names[0])
            }
        }
    }

    fn takes_hold(&self, held: &ReplicaLabels) -> bool {
        let ours = &held.stamps.hold;
        let theirs = &self.stamps.hold;
        if ours.seen.is_empty() {
            return held.legal_hold != Some(true) || self.may_release;
        }
        // If the changes are concurrent, an active legal hold wins, because `Some(true)` is the greatest value.
        let is_stronger = (self.labels.legal_hold, theirs.rank()) > (held.legal_hold, ours.rank());
        theirs.follows(ours) || (!ours.follows(theirs) && is_stronger)
    }
}

/// Who last set the tags of a replicated object at its destination. This is needed for third-party stores, which keep no version
/// vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagsThere {
    /// Replication set the tags at the destination, as far as we can tell.
    Ours,
    /// A client of the other store changed the tags, and ours are unchanged.
    Theirs,
    /// Both sides have changed the tags.
    Contested,
}

impl TagsThere {
    /// Decides who set `there`, the tags found at the replication destination. Compares them with the local object's current and
    /// earlier tags. `there` must be sorted.
    pub fn of(extensions: &Extensions, there: &Tags) -> Self {
        let earlier = earlier_tags(extensions);
        let here = tags_digest(&labels::tags(extensions));
        let is_known = (1..EARLIER_MAX).contains(&earlier.len());
        match tags_digest(there) {
            there if there == here || !is_known || earlier.contains(&there) => Self::Ours,
            _ if earlier == [here] => Self::Theirs,
            _ => Self::Contested,
        }
    }
}

fn earlier_tags(extensions: &Extensions) -> Vec<u64> {
    extensions
        .get(EARLIER_TAGS)
        .ok()
        .flatten()
        .unwrap_or_default()
}

fn tags_digest(tags: &Tags) -> u64 {
    short_digest(&encode(tags))
}

/// Adds a digest of the object's previous tags to `after`. [`TagsThere`] later uses the digest to recognise tags at a destination
/// as ours.
///
/// Only third-party destinations need this. They are the entries of `deliveries` that have a non-empty `etag`.
pub(super) fn note_earlier_tags(before: &Extensions, after: &mut Extensions) {
    let labels = ReplicaLabels::of(before);
    let mut earlier = earlier_tags(before);
    let deliveries = ReplicationState::of(before).deliveries;
    let mut plain = deliveries
        .iter()
        .filter(|it| !it.etag.is_empty())
        .peekable();
    // A destination may be behind although no earlier tags are recorded, because not every stored change has recorded them. A
    // list begun now would lack the tags that the destination still has, and they would be mistaken for a change by a client
    // there. So record nothing until the destination has caught up.
    let mut sent = plain.clone().filter_map(|it| it.labels);
    if earlier.is_empty() && sent.any(|it| it != labels.digest()) {
        return;
    }
    let is_sent = plain.peek().is_some();
    if is_sent && plain.all(|it| it.labels == Some(labels.digest())) {
        earlier.clear();
    }
    let digest = tags_digest(&labels.tags);
    if earlier.len() < EARLIER_MAX && !earlier.contains(&digest) {
        earlier.push(digest);
    }
    after.set(EARLIER_TAGS, Some(&earlier));
}

impl ObjectHandle<'_> {
    /// Records a client's change to an object's tags, lock or ACL, by advancing the matching version vector.
    ///
    /// A request that sets the existing value again also counts as a change. Such a request must still win over an older change
    /// at another site.
    pub(crate) fn stamp_labels(&self, before: &Extensions, after: &mut Extensions) {
        let catalog = &self.objects.catalog;
        let has_copies =
            self.is_replicated() || before.bytes(ExtensionTag::REPLICATION_STATE).is_some();
        if !has_copies {
            return;
        }
        let site = site_id(&incarnation(catalog, self.bucket));
        let mut stamps = LabelStamps::of(before);
        match self.actor.operation() {
            Operation::PutObjectTagging | Operation::DeleteObjectTagging => {
                stamps.tags.advance(site, self.now_ms())
            }
            Operation::PutObjectLegalHold => stamps.hold.advance(site, self.now_ms()),
            Operation::PutObjectRetention => {
                stamps.retention.advance(site, self.now_ms());
            }
            Operation::PutObjectAcl => {
                return super::acl::stamp(after, site, self.now_ms());
            }
            _ => return,
        }
        stamps.store(after);
        note_earlier_tags(before, after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::register::lock::Lock;

    /// Simulates a client at `site` that sets a tag and the legal hold.
    fn change(extensions: &mut Extensions, site: u64, at_ms: u64, is_held: bool) {
        let mut stamps = LabelStamps::of(extensions);
        stamps.tags.advance(SiteId(site), at_ms);
        stamps.hold.advance(SiteId(site), at_ms);
        stamps.store(extensions);
        labels::set_tags(extensions, &vec![("at".to_owned(), at_ms.to_string())]);
        let (retention, legal_hold) = (None, Some(is_held));
        set_lock(
            extensions,
            &Lock {
                retention,
                legal_hold,
            },
        );
    }

    fn send(from: &Extensions, to: &mut Extensions, skew_ms: i64) -> bool {
        let labels = ReplicaLabels::of(from);
        let merge = LabelMerge {
            stamps: labels.stamps.clone(),
            labels,
            skew_ms,
            may_release: true,
            is_from_source: false,
        };
        merge.apply(to, 1 << 40, true)
    }

    fn shown(extensions: &Extensions) -> (String, Option<bool>) {
        let labels = ReplicaLabels::of(extensions);
        (labels.tags[0].1.clone(), labels.legal_hold)
    }

    #[test]
    fn a_change_that_knew_of_the_other_wins_whatever_its_date() {
        let (mut first, mut second) = (Extensions::new(), Extensions::new());
        change(&mut first, 1, 900, true);
        send(&first, &mut second, 0);
        change(&mut second, 2, 100, false);
        assert!(!send(&first, &mut second, 0));
        send(&second, &mut first, 0);
        assert_eq!(shown(&first), ("100".to_owned(), Some(false)));
    }

    /// Both sites must end up with the newest tags, even though their clocks differ.
    ///
    /// The first site's tags win a conflict, and then the first site changes its tags again. The second site's clock is an hour
    /// behind, so the second site sees both changes as dated in the future.
    #[test]
    fn tags_that_won_a_merge_yield_to_their_successor() {
        let (mut first, mut second) = (Extensions::new(), Extensions::new());
        change(&mut second, 2, 1_000, false);
        change(&mut first, 1, 3_602_000, false);
        send(&first, &mut second, -3_600_000);
        let delayed = second.clone();
        change(&mut first, 1, 3_603_000, false);
        send(&first, &mut second, -3_600_000);
        send(&delayed, &mut first, 3_600_000);
        assert_eq!(shown(&first).0, "3603000");
        assert_eq!(shown(&second).0, "3603000");
    }

    /// Two sites change the tags and legal hold concurrently, and must end up with the same values.
    ///
    /// Each clock skew gives the first exchange a different result: the sites keep their own tags, swap their tags, or agree at
    /// once.
    #[test]
    fn concurrent_changes_end_equal_and_keep_the_hold() {
        for skew_ms in [-5_000, 0, 5_000] {
            let (mut first, mut second) = (Extensions::new(), Extensions::new());
            change(&mut first, 1, 10_100, true);
            change(&mut second, 2, 10_900, false);
            for _ in 0..2 {
                let crossing = first.clone();
                send(&second, &mut first, skew_ms);
                send(&crossing, &mut second, skew_ms);
            }
            assert_eq!(ReplicaLabels::of(&first), ReplicaLabels::of(&second));
            assert_eq!(shown(&first), ("10900".to_owned(), Some(true)));
        }
    }
}
