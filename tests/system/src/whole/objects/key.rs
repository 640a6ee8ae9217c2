//! What one key may hold, given what its only writer was told. Pure.
//!
//! A request without a definite answer may take effect at any later time, also after the writer's next requests.

use crate::recorded::line::Outcome;
use crate::whole::promise::Promise;
use bytes::Bytes;

/// The id of the only version of a key without versions.
pub(super) const NULL: &str = "null";
/// A retention that outlasts every run but its closing: 1 January 2099.
pub(super) const FOREVER_MS: u64 = 4_070_908_800_000;

/// A broken promise, and what shows it.
pub(super) type Broken = (Promise, String);

/// What may happen to a key without its writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) is_versioned: bool,
    /// A lifecycle rule may remove versions of this age.
    pub(super) expires_after_ms: Option<u64>,
    /// How far the cluster's time may be from the writer's. `None`: by any amount.
    pub(super) slack_ms: Option<u64>,
}

/// Whether a version exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// Its write has no answer, and nobody has seen it.
    #[default]
    InDoubt,
    /// It does, unless it has expired.
    There,
    /// A deletion has no answer.
    MaybeRemoved,
    Gone,
}

/// A value that requests replace.
#[derive(Clone, Debug, Default)]
pub(super) struct Label<T> {
    acknowledged: T,
    in_doubt: Vec<T>,
}

impl<T: Copy + PartialEq> Label<T> {
    pub(super) fn set(&mut self, value: T, outcome: Outcome) {
        match outcome {
            Outcome::Ok => self.acknowledged = value,
            Outcome::Unknown => self.in_doubt.push(value),
            Outcome::No | Outcome::Refused => {}
        }
    }

    fn may_be(&self, value: T) -> bool {
        self.acknowledged == value || self.in_doubt.contains(&value)
    }
}

/// A version or a delete marker that was sent.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    /// Its number among the key's writes, which its metadata repeat.
    pub(super) write: usize,
    pub(super) id: Option<String>,
    pub(super) etag: Option<String>,
    /// `None`: a delete marker.
    pub(super) body: Option<Body>,
    pub(super) sent_ms: u64,
    pub(super) presence: Presence,
    /// Only acknowledged versions have a known place among the others.
    pub(super) is_acknowledged: bool,
    pub(super) is_encrypted: bool,
    /// How many tags it has.
    pub(super) tags: Label<usize>,
    pub(super) hold: Label<bool>,
    /// Retentions only grow: the longest that was acknowledged, and the longest that was sent.
    pub(super) retained_until_ms: (u64, u64),
}

/// Bytes that print as their length.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Body(pub(super) Bytes);

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Entry {
    pub(super) fn may_be_locked(&self, now_ms: u64) -> bool {
        self.hold.may_be(true) || self.retained_until_ms.1 > now_ms
    }

    fn is_surely_locked(&self, now_ms: u64, rules: Rules) -> bool {
        let latest_ms = rules.slack_ms.map_or(FOREVER_MS - 1, |it| now_ms + it);
        !self.hold.may_be(false) || self.retained_until_ms.0 > latest_ms
    }

    fn breaks(&self, promise: Promise, how: impl std::fmt::Debug) -> Broken {
        (promise, format!("{how:?}, but the model has {self:?}"))
    }
}

/// What a GET has shown.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) write: Option<usize>,
    pub(super) id: String,
    pub(super) etag: String,
    /// Where the bytes begin in the version.
    pub(super) offset: usize,
    pub(super) body: Body,
    pub(super) is_encrypted: bool,
    pub(super) tags: usize,
    pub(super) is_held: bool,
    pub(super) retained_until_ms: u64,
}

/// A row of a listing of versions.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub(super) key: String,
    pub(super) id: String,
    /// `None`: a delete marker.
    pub(super) etag: Option<String>,
    pub(super) class: String,
}

/// One key.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) rules: Rules,
    /// Oldest first. Refused writes stay as entries that are gone, so that a write's number is its place.
    pub(super) entries: Vec<Entry>,
    /// Without versions, a deletion in doubt can hit any later object.
    has_deletion_in_doubt: bool,
    /// Whether a version was seen to expire.
    pub(super) has_expired: bool,
}

impl Key {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            entries: Vec::new(),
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
        entry.is_acknowledged = outcome == Outcome::Ok && entry.id.is_some();
        entry.presence = match outcome {
            _ if entry.is_acknowledged => Presence::There,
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
    }

    /// Records the deletion of a key without versions.
    pub(super) fn deleted(&mut self, outcome: Outcome) {
        self.has_deletion_in_doubt |= outcome == Outcome::Unknown;
        if outcome == Outcome::Ok {
            self.replace_known();
        }
    }

    fn replace_known(&mut self) {
        for entry in &mut self.entries {
            if entry.presence != Presence::InDoubt {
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
        match outcome {
            Outcome::Ok if entry.is_surely_locked(now_ms, self.rules) => {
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
        let Some(entry) = known else {
            return Ok(());
        };
        if entry.is_surely_locked(now_ms, self.rules) {
            return Err(entry.breaks(Promise::LocksHold, "it is gone"));
        }
        let write = entry.write;
        if entry.presence == Presence::There && !self.has_deletion_in_doubt {
            let Some(age_ms) = self.rules.expires_after_ms else {
                return Err(entry.breaks(Promise::VersionsStay, "it is gone"));
            };
            // A rule removes a lone marker at any age. An older write in doubt may have replaced the object, and expired.
            let has_any_age =
                entry.body.is_none() || !self.rules.is_versioned && self.has_writes_in_doubt();
            let is_young = |slack_ms| now_ms + slack_ms < entry.sent_ms + age_ms;
            if !has_any_age && self.rules.slack_ms.is_some_and(is_young) {
                return Err(entry.breaks(
                    Promise::NoEarlyExpiry,
                    format_args!("it is gone at {now_ms}"),
                ));
            }
            self.has_expired = true;
        }
        self.entries[write].presence = Presence::Gone;
        Ok(())
    }

    /// Judges what a GET has shown.
    pub(super) fn seen(&mut self, seen: &Seen) -> Result<(), Broken> {
        let Some(entry) = seen.write.and_then(|write| self.entries.get(write)) else {
            return Err((Promise::NoPhantoms, format!("{seen:?}")));
        };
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
        let write = entry.write;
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

    pub(super) fn has_id(&self, id: &str) -> bool {
        self.entries.iter().any(|it| it.id.as_deref() == Some(id))
    }

    /// Judges a listing of all versions of the key. Only a GET can tell whose a body with an unknown id is.
    pub(super) fn listed(&mut self, listed: &[Listed], now_ms: u64) -> Result<(), Broken> {
        let mut newer = usize::MAX;
        for row in listed {
            let named = self
                .entries
                .iter()
                .find(|it| it.id.as_ref() == Some(&row.id));
            let Some(entry) = named else {
                if row.etag.is_none() {
                    self.adopt_marker(row)?;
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
        let ids = self.known().filter_map(|it| it.id.clone());
        let missing: Vec<_> = ids
            .filter(|id| listed.iter().all(|it| it.id != *id))
            .collect();
        missing.iter().try_for_each(|id| self.missed(id, now_ms))
    }

    /// Markers are all alike, so any one in doubt will do. Lifecycle rules make their own.
    fn adopt_marker(&mut self, row: &Listed) -> Result<(), Broken> {
        let is_open = |it: &Entry| it.body.is_none() && it.presence == Presence::InDoubt;
        let write = match self.entries.iter().position(is_open) {
            _ if self.rules.expires_after_ms.is_some() => {
                let write = self.entries.len();
                self.entries.push(Entry {
                    write,
                    ..Entry::default()
                });
                write
            }
            Some(write) => write,
            None => return Err((Promise::NoPhantoms, format!("{row:?}"))),
        };
        let entry = &mut self.entries[write];
        (entry.id, entry.presence) = (Some(row.id.clone()), Presence::There);
        Ok(())
    }

    /// From now on nothing changes the key: no request is on its way, and no rule applies.
    pub(super) fn settle(&mut self) {
        (self.rules.expires_after_ms, self.has_deletion_in_doubt) = (None, false);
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

    fn key(expires_after_ms: Option<u64>) -> Key {
        let mut key = Key::new(Rules {
            is_versioned: true,
            expires_after_ms,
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
            broken(key(None).listed(&[], 9_000)),
            Some(Promise::VersionsStay)
        );
        assert_eq!(
            broken(key(Some(2_000)).missed("v", 1_000)),
            Some(Promise::NoEarlyExpiry)
        );
        assert_eq!(broken(key(Some(2_000)).missed("v", 1_950)), None);
    }

    #[test]
    fn a_deletion_in_doubt_is_final_once_it_shows() {
        let mut key = key(None);
        assert_eq!(broken(key.removed(0, Outcome::Unknown, 0)), None);
        assert_eq!(broken(key.seen(&seen("bytes"))), None);
        assert_eq!(broken(key.seen(&seen("other"))), Some(Promise::ReadsBack));
        assert_eq!(broken(key.missed("v", 0)), None);
        assert_eq!(broken(key.seen(&seen("bytes"))), Some(Promise::NoPhantoms));
    }

    #[test]
    fn a_hold_protects_until_its_release_may_have_arrived() {
        let mut key = key(Some(0));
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
