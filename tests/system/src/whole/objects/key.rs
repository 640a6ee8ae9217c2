//! What one key may hold, given what its only writer was told, and which rewinds an operator has asked for. Pure.
//!
//! A request without a definite answer may take effect at any later time, also after the writer's next requests.

use super::entry::{Broken, Entry, FOREVER_MS, Listed, Presence, Seen};
use super::expiry::Expiry;
use crate::recorded::line::Outcome;
use crate::whole::exemption::Exemption;
use crate::whole::promise::Promise;

/// The bucket's default retention of a day lasts at least this long, which is longer than any run.
pub(super) const DEFAULT_RETENTION_MS: u64 = 23 * 3_600_000;

/// What may happen to a key without its writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) is_versioned: bool,
    /// Whether a lifecycle rule expires its current and its older versions, each after a day.
    pub(super) expires: bool,
    /// How far the cluster's time may be from the writer's. `None`: by any amount.
    pub(super) slack_ms: Option<u64>,
}

/// Whether the bucket has a default retention.
#[derive(Clone, Copy, Debug)]
pub(super) enum DefaultRetention {
    Off,
    InDoubt,
    SinceMs(u64),
}

/// A request for a rewind, which may add one version to the key.
#[derive(Clone, Debug)]
pub(super) struct Rewind {
    pub(super) sent_ms: u64,
    /// The id and the write of the version that it copies. `None`: it adds a delete marker.
    pub(super) source: Option<(String, usize)>,
}

/// One key.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) rules: Rules,
    /// Oldest first. Refused writes stay as entries that are gone, so that a write's number is its place.
    pub(super) entries: Vec<Entry>,
    pub(super) default_retention: DefaultRetention,
    pub(super) rewinds: Vec<Rewind>,
    /// How many markers have appeared that only a rewind or a deletion in doubt explains.
    claimed_markers: usize,
    /// A forced deletion in doubt can hit any later object, and so can any deletion without versions.
    has_deletion_in_doubt: bool,
    /// Whether a version was seen to expire.
    pub(super) has_expired: bool,
}

impl Key {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            entries: Vec::new(),
            default_retention: DefaultRetention::Off,
            rewinds: Vec::new(),
            claimed_markers: 0,
            has_deletion_in_doubt: false,
            has_expired: false,
        }
    }

    /// The versions and markers that a request can name.
    pub(super) fn known(&self) -> impl Iterator<Item = &Entry> {
        let is_known =
            |it: &&Entry| matches!(it.presence, Presence::There | Presence::MaybeRemoved);
        self.entries.iter().filter(is_known)
    }

    pub(super) fn has_writes_in_doubt(&self) -> bool {
        self.entries
            .iter()
            .any(|it| it.presence == Presence::InDoubt)
    }

    /// Records the write of a version or a marker.
    pub(super) fn written(&mut self, mut entry: Entry, outcome: Outcome) {
        entry.is_acknowledged = outcome == Outcome::Ok;
        entry.presence = match outcome {
            Outcome::Ok if entry.id.is_some() => Presence::There,
            Outcome::Ok | Outcome::Unknown => Presence::InDoubt,
            Outcome::No | Outcome::Refused => Presence::Gone,
        };
        if !self.rules.is_versioned {
            let late_tags = self.entries.iter().flat_map(|it| &it.tags.in_doubt);
            entry.tags.in_doubt.extend(late_tags);
            entry.tags.in_doubt.sort_unstable();
            entry.tags.in_doubt.dedup();
            if entry.is_acknowledged {
                self.replace_known();
            }
        }
        self.entries.push(entry);
        if outcome == Outcome::Ok {
            self.apply_default_retention(self.entries.len() - 1);
        }
    }

    /// Called once a version is known to exist.
    fn apply_default_retention(&mut self, write: usize) {
        let entry = &mut self.entries[write];
        if entry.body.is_none() || entry.retained_until_ms.1 > 0 {
            return;
        }
        let surely_ms = match self.default_retention {
            DefaultRetention::Off => return,
            DefaultRetention::SinceMs(since_ms)
                if since_ms < entry.sent_ms && self.rules.slack_ms.is_some() =>
            {
                entry.sent_ms + DEFAULT_RETENTION_MS
            }
            DefaultRetention::InDoubt | DefaultRetention::SinceMs(_) => 0,
        };
        entry.retained_until_ms = (surely_ms, FOREVER_MS - 1);
    }

    /// Records a forced deletion, or that of a key without versions.
    pub(super) fn deleted(&mut self, outcome: Outcome) {
        self.has_deletion_in_doubt |= outcome == Outcome::Unknown;
        if outcome == Outcome::Ok {
            self.replace_known();
        }
    }

    fn replace_known(&mut self) {
        for entry in &mut self.entries {
            if entry.presence != Presence::InDoubt || entry.is_acknowledged {
                entry.presence = Presence::Gone;
            }
        }
    }

    /// Records the deletion of a version by its id.
    pub(super) fn removed(
        &mut self,
        write: usize,
        outcome: Outcome,
        now_ms: u64,
    ) -> Result<(), Broken> {
        let entry = &mut self.entries[write];
        if entry.may_be_locked(now_ms) {
            Promise::LocksHold.checked();
        }
        match outcome {
            Outcome::Ok if entry.is_surely_locked(now_ms, self.rules.slack_ms) => {
                return Err(entry.breaks(Promise::LocksHold, "a DELETE succeeded"));
            }
            Outcome::Ok => entry.presence = Presence::Gone,
            Outcome::Unknown => entry.presence = Presence::MaybeRemoved,
            Outcome::No | Outcome::Refused => {}
        }
        Ok(())
    }

    /// Records a request for a retention.
    pub(super) fn retained(&mut self, write: usize, until_ms: u64, outcome: Outcome) {
        let (surely, maybe) = &mut self.entries[write].retained_until_ms;
        if outcome == Outcome::Ok {
            *surely = until_ms.max(*surely);
        }
        if matches!(outcome, Outcome::Ok | Outcome::Unknown) {
            *maybe = until_ms.max(*maybe);
        }
    }

    /// Judges an answer that says that a version does not exist.
    pub(super) fn missed(&mut self, id: &str, now_ms: u64) -> Result<(), Broken> {
        let known = self.known().find(|it| it.id.as_deref() == Some(id));
        match known.map(|it| it.write) {
            Some(write) => self.vanished(write, &[], now_ms),
            None => Ok(()),
        }
    }

    /// `left`: the versions that the key was seen to keep.
    fn vanished(&mut self, write: usize, left: &[Listed], now_ms: u64) -> Result<(), Broken> {
        let entry = &self.entries[write];
        if entry.is_surely_locked(now_ms, self.rules.slack_ms) {
            return Err(entry.breaks(Promise::LocksHold, "it is gone"));
        }
        if entry.presence != Presence::MaybeRemoved && !self.has_deletion_in_doubt {
            if !self.rules.expires {
                return Err(entry.breaks(Promise::VersionsStay, "it is gone"));
            }
            let due_ms = self.expiry().of_version_ms(entry, left);
            if !self.has_reached(due_ms, now_ms) {
                let how = format!("it is gone at {now_ms}, before {due_ms}");
                return Err(entry.breaks(Promise::NoEarlyExpiry, how));
            }
            self.has_expired = true;
        }
        self.entries[write].presence = Presence::Gone;
        Ok(())
    }

    fn expiry(&self) -> Expiry<'_> {
        Expiry {
            entries: &self.entries,
            is_versioned: self.rules.is_versioned,
            rewound_ms: self.rewinds.first().map(|it| it.sent_ms),
            slack_ms: self.rules.slack_ms.unwrap_or(0),
        }
    }

    fn has_reached(&self, due_ms: u64, now_ms: u64) -> bool {
        if self.rules.slack_ms.is_none() {
            return due_ms <= now_ms || Exemption::ExpiryByWrongClocks.excuses();
        }
        Promise::NoEarlyExpiry.checked();
        due_ms <= now_ms
    }

    /// Finds the entry of a version that was read. A rewind's copy repeats the metadata of its source, and gets a new entry.
    fn identify(&mut self, seen: &Seen) -> Option<usize> {
        let written = self.entries.get(seen.write?)?;
        let copies = self
            .entries
            .iter()
            .filter(|it| it.rewound_from == seen.write);
        if let Some(copy) = copies.clone().find(|it| it.id.as_ref() == Some(&seen.id)) {
            return Some(copy.write);
        }
        let rewinds: Vec<_> = self
            .rewinds
            .iter()
            .filter_map(|it| {
                let (id, write) = it.source.as_ref()?;
                (*write == written.write).then_some((id, it.sent_ms))
            })
            .collect();
        // The first rewind to a write can only have had the original as its source.
        let Some(&(_, sent_ms)) = rewinds.first().filter(|(id, _)| **id != seen.id) else {
            return Some(written.write);
        };
        if copies.count() >= rewinds.len() {
            return None;
        }
        let mut copy = written.rewound(self.entries.len(), sent_ms);
        copy.id = Some(seen.id.clone());
        copy.tags.set(seen.tags, Outcome::Ok);
        self.entries.push(copy);
        Some(self.entries.len() - 1)
    }

    /// Judges what a GET has shown.
    pub(super) fn seen(&mut self, seen: &Seen) -> Result<(), Broken> {
        for promise in [
            Promise::VersionsStay,
            Promise::NoPhantoms,
            Promise::ReadsBack,
            Promise::LabelsStay,
        ] {
            promise.checked();
        }
        let Some(write) = self.identify(seen) else {
            return Err((Promise::NoPhantoms, format!("{seen:?}")));
        };
        if self.entries[write].presence == Presence::InDoubt {
            self.apply_default_retention(write);
        }
        let entry = &self.entries[write];
        let differs = |known: &Option<String>, shown| known.as_ref().is_some_and(|it| it != shown);
        let rest = entry.body.as_ref().and_then(|it| it.0.get(seen.offset..));
        if entry.presence == Presence::Gone {
            return Err(entry.breaks(Promise::NoPhantoms, seen));
        }
        if differs(&entry.id, &seen.id)
            || differs(&entry.etag, &seen.etag)
            || rest != Some(&seen.body.0[..])
            || entry.is_encrypted && !seen.is_encrypted
        {
            return Err(entry.breaks(Promise::ReadsBack, seen));
        }
        let (shortest_ms, longest_ms) = entry.retained_until_ms;
        if !entry.tags.may_be(seen.tags)
            || !entry.hold.may_be(seen.is_held)
            || !(shortest_ms..=longest_ms).contains(&seen.retained_until_ms)
        {
            return Err(entry.breaks(Promise::LabelsStay, seen));
        }
        if entry.presence == Presence::InDoubt {
            if !self.rules.is_versioned {
                self.replace_known();
            }
            self.entries[write].presence = Presence::There;
        }
        let entry = &mut self.entries[write];
        (entry.id, entry.etag) = (Some(seen.id.clone()), Some(seen.etag.clone()));
        Ok(())
    }

    /// Judges a version's ACL.
    pub(super) fn seen_acl(&self, write: usize, is_public: bool) -> Result<(), Broken> {
        let entry = &self.entries[write];
        match entry.is_public.may_be(is_public) {
            true => Ok(()),
            false => Err(entry.breaks(Promise::LabelsStay, format_args!("public: {is_public}"))),
        }
    }

    pub(super) fn has_id(&self, id: &str) -> bool {
        self.entries.iter().any(|it| it.id.as_deref() == Some(id))
    }

    /// Judges a listing of all versions of the key. Only a GET can tell whose a body with an unknown id is.
    pub(super) fn listed(&mut self, listed: &[Listed], now_ms: u64) -> Result<(), Broken> {
        let mut newer = usize::MAX;
        if listed.len() > 1 {
            Promise::NewestFirst.checked();
        }
        for (at, row) in listed.iter().enumerate() {
            let named = self
                .entries
                .iter()
                .find(|it| it.id.as_ref() == Some(&row.id));
            let Some(entry) = named else {
                if row.etag.is_none() {
                    self.adopt_marker(row, &listed[at + 1..], now_ms)?;
                }
                continue;
            };
            if entry.presence == Presence::Gone {
                return Err(entry.breaks(Promise::NoPhantoms, row));
            }
            if entry.etag != row.etag {
                return Err(entry.breaks(Promise::ReadsBack, row));
            }
            if entry.is_acknowledged && std::mem::replace(&mut newer, entry.write) <= entry.write {
                return Err(entry.breaks(Promise::NewestFirst, listed));
            }
        }
        let is_owed = |it: &&Entry| match it.presence {
            Presence::There | Presence::MaybeRemoved => true,
            Presence::InDoubt => it.is_acknowledged,
            Presence::Gone => false,
        };
        let missing = self
            .entries
            .iter()
            .filter(is_owed)
            .filter(|it| !it.is_among(listed));
        let missing: Vec<_> = missing.map(|it| it.write).collect();
        missing
            .into_iter()
            .try_for_each(|write| self.vanished(write, listed, now_ms))
    }

    /// A lifecycle rule makes a marker once an object is due. Otherwise, any rewind or deletion in doubt explains one.
    fn adopt_marker(&mut self, row: &Listed, below: &[Listed], now_ms: u64) -> Result<(), Broken> {
        let is_open = |it: &&Entry| it.body.is_none() && it.presence == Presence::InDoubt;
        let requests = self.entries.iter().filter(is_open).count()
            + self.rewinds.iter().filter(|it| it.source.is_none()).count();
        let due_ms = self.expiry().of_new_marker_ms(below);
        // Its date is rounded down to a second.
        let made_by_ms = now_ms.min(row.modified_ms + 999);
        if !self.rules.expires || !self.has_reached(due_ms, made_by_ms) {
            if self.claimed_markers >= requests {
                return Err(match self.rules.expires {
                    true => (
                        Promise::NoEarlyExpiry,
                        format!("{row:?} hides an object before {due_ms}"),
                    ),
                    false => (Promise::NoPhantoms, format!("{row:?}")),
                });
            }
            self.claimed_markers += 1;
        }
        self.entries.push(Entry {
            write: self.entries.len(),
            id: Some(row.id.clone()),
            sent_ms: row
                .modified_ms
                .saturating_sub(self.rules.slack_ms.unwrap_or(0)),
            decided_ms: Some(now_ms),
            presence: Presence::There,
            ..Entry::default()
        });
        Ok(())
    }

    /// From now on nothing changes the key: no request is on its way, and no rule applies.
    pub(super) fn settle(&mut self) {
        (self.rules.expires, self.has_deletion_in_doubt) = (false, false);
        for entry in &mut self.entries {
            if entry.presence == Presence::MaybeRemoved {
                entry.presence = Presence::There;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::objects::entry::Body;

    fn key(expires: bool) -> Key {
        let mut key = Key::new(Rules {
            is_versioned: true,
            expires,
            slack_ms: Some(100),
        });
        let entry = Entry {
            id: Some("v".to_owned()),
            body: Some(Body("bytes".into())),
            ..Entry::default()
        };
        key.written(entry, Outcome::Ok);
        key
    }

    fn seen(body: &'static str) -> Seen {
        Seen {
            write: Some(0),
            id: "v".to_owned(),
            etag: String::new(),
            offset: 0,
            body: Body(body.into()),
            is_encrypted: false,
            tags: 0,
            is_held: false,
            retained_until_ms: 0,
        }
    }

    fn broken(outcome: Result<(), Broken>) -> Option<Promise> {
        outcome.err().map(|(promise, _)| promise)
    }

    #[test]
    fn a_version_may_go_only_by_a_deletion_or_in_its_time() {
        assert_eq!(
            broken(key(false).listed(&[], 9_000)),
            Some(Promise::VersionsStay)
        );
        assert_eq!(
            broken(key(true).missed("v", 5_000)),
            Some(Promise::NoEarlyExpiry)
        );
        assert_eq!(broken(key(true).missed("v", 7_950)), None);
    }

    #[test]
    fn noncurrent_days_count_from_the_replacement() {
        for (now_ms, verdict) in [(4_500, Some(Promise::NoEarlyExpiry)), (5_950, None)] {
            let mut key = key(true);
            let next = Entry {
                write: 1,
                sent_ms: 2_500,
                ..Entry::default()
            };
            key.written(next, Outcome::Unknown);
            assert_eq!(broken(key.missed("v", now_ms)), verdict);
        }
    }

    #[test]
    fn a_rule_makes_no_marker_before_its_time() {
        for (modified_ms, verdict) in [(2_000, Some(Promise::NoEarlyExpiry)), (4_000, None)] {
            let marker = Listed {
                id: "m".to_owned(),
                modified_ms,
                ..Listed::default()
            };
            assert_eq!(broken(key(true).listed(&[marker], 9_000)), verdict);
        }
    }

    #[test]
    fn a_rewind_explains_one_copy() {
        let (mut key, source) = (key(false), Some(("v".to_owned(), 0)));
        key.rewinds.push(Rewind { sent_ms: 0, source });
        for (id, verdict) in [
            ("copy", None),
            ("v", None),
            ("copy", None),
            ("more", Some(Promise::NoPhantoms)),
        ] {
            let seen = Seen {
                id: id.to_owned(),
                ..seen("bytes")
            };
            assert_eq!(broken(key.seen(&seen)), verdict);
        }
    }

    #[test]
    fn a_deletion_in_doubt_is_final_once_it_shows() {
        let mut key = key(false);
        assert_eq!(broken(key.removed(0, Outcome::Unknown, 0)), None);
        assert_eq!(broken(key.seen(&seen("bytes"))), None);
        assert_eq!(broken(key.seen(&seen("other"))), Some(Promise::ReadsBack));
        assert_eq!(broken(key.missed("v", 0)), None);
        assert_eq!(broken(key.seen(&seen("bytes"))), Some(Promise::NoPhantoms));
    }

    #[test]
    fn a_hold_protects_until_its_release_may_have_arrived() {
        let mut key = key(true);
        key.entries[0].hold.set(true, Outcome::Ok);
        assert_eq!(broken(key.seen(&seen("bytes"))), Some(Promise::LabelsStay));
        assert_eq!(
            broken(key.removed(0, Outcome::Ok, 0)),
            Some(Promise::LocksHold)
        );
        assert_eq!(broken(key.missed("v", 9_000)), Some(Promise::LocksHold));
        key.entries[0].hold.set(false, Outcome::Unknown);
        assert_eq!(broken(key.missed("v", 9_000)), None);
    }
}
