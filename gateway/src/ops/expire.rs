//! Removes what lifecycle rules expire: objects, older versions, delete markers, uploads.
//!
//! Promises: every removal is one proposal that checks what it finds in the same round. Anything written, tagged or replaced
//! since it was inspected stays, unless the rules say otherwise. Expiry is decided by the ballot's time, which replicas compare
//! with their own clocks, so a gateway whose clock is ahead removes nothing early.

use super::end_upload::clear_parts_of;
use super::versions::{delete_gone_of, put_in_front};
use super::{ATTEMPTS_MAX, uploads};
use crate::audit::{Changed, object_name};
use crate::catalog::{Bucket, Removed};
use crate::coordinator::{
    Change, Coordinator, InlineBody, Proposed, Seen, WriteError, behind_rows, is_untidy,
};
use crate::exchange::Failure;
use crate::s3::lifecycle::{Behind, Day, Fate, Lifecycle, Subject};
use crate::s3::names::VersionId;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_ring::register::versions::Version;
use ringfort_wire::id::{ObjectKey, RowKey};
use ringfort_wire::labels;
use ringfort_wire::locks::lock;
use ringfort_wire::manifest::{EndedUpload, KeyState, ObjectHead, UploadEnd};
use std::collections::HashSet;
use std::sync::Arc;

/// Versions asked for at once.
const VERSIONS_PER_PAGE: usize = 1_000;

/// A bucket and the rules that apply to it.
#[derive(Clone, Copy)]
pub(crate) struct Expiry<'a> {
    pub(crate) coordinator: &'a Arc<Coordinator>,
    pub(crate) bucket: &'a Bucket,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) day: Day,
}

/// The result of removing one older version.
enum Older {
    /// The key's value now.
    Removed(Box<KeyState>),
    Stays,
    /// The key has changed since it was read.
    Changed,
}

/// Whether it is due, by the time of a proposal's ballot. A ballot that replicas asked for carries no clock time, so the removal
/// waits for another day.
fn is_due(fate: Option<Fate<'_>>, ballot: Ballot) -> bool {
    fate.is_some_and(|fate| !ballot.is_asked() && fate.at_ms <= ballot.time.ms())
}

/// Whether a removal is worth a proposal: it is due, and the version is not locked.
fn is_removable(fate: Option<Fate<'_>>, lock: &Lock, now_ms: u64) -> bool {
    fate.is_some_and(|fate| fate.at_ms <= now_ms) && lock.removal(now_ms).is_ok()
}

impl Expiry<'_> {
    fn row(&self, key: ObjectKey) -> RowKey {
        RowKey::object(self.bucket.reference.id, key)
    }

    fn now_ms(&self) -> u64 {
        self.coordinator.environment().now_ms()
    }

    /// Notes what a rule has deleted. `selected`: the version or upload, as a query names it.
    fn note(&self, action: &str, rule: Option<&str>, key: &ObjectKey, selected: &str) {
        Changed {
            by: &format!("lifecycle rule {}", rule.unwrap_or_default()),
            account: &self.bucket.owner,
            action,
            what: &object_name(self.bucket.name.as_str(), key, selected),
            ..Changed::default()
        }
        .write();
    }

    /// Removes the newest version of a key, if it is an object that has expired.
    pub(crate) async fn expire_object(&self, key: &ObjectKey) -> Result<Removed, Failure> {
        let (row, now_ms, mut rule) = (self.row(key.clone()), self.now_ms(), None);
        let decide = |seen: Seen<'_, KeyState>| {
            let state = seen.state.filter(|state| {
                let head = state.head.as_deref();
                let fate = head.and_then(|head| self.fate_of(key, head));
                rule = fate.map(|fate| fate.rule.id.as_str());
                is_due(fate, seen.ballot)
            });
            let Some(state) = state else {
                return Change::Refuse(());
            };
            let mut state = state.clone();
            state.head = None;
            uploads::trim_ended(&mut state, now_ms);
            let write = (state, InlineBody::None, Vec::new());
            put_in_front(self.bucket, key, &seen, now_ms, write)
        };
        let operation = self.coordinator.operation(None);
        let proposed = self
            .coordinator
            .propose(self.bucket.reference, &row, &operation, decide);
        let Proposed::Written {
            state, replaced, ..
        } = proposed.await?
        else {
            return Ok(Removed::default());
        };
        self.note("ExpireObject", rule, key, "");
        let bytes = size_of(replaced.as_ref());
        delete_gone_of(self.coordinator, self.bucket, key, &state, replaced);
        Ok(Removed {
            objects: 1,
            bytes,
            ..Removed::default()
        })
    }

    /// When an object that is the newest version expires.
    fn fate_of(&self, key: &ObjectKey, head: &ObjectHead) -> Option<Fate<'_>> {
        let tags = labels::tags(&head.extensions);
        let object = Subject {
            key: key.as_str(),
            size: head.size,
            tags: Some(&tags),
        };
        self.lifecycle
            .object_expires(self.day, object, head.modified_ms)
    }

    /// Removes a key's expired older versions, and a delete marker that is its only version.
    pub(crate) async fn expire_versions(&self, key: &ObjectKey) -> Result<Removed, Failure> {
        let (mut removed, mut cursor) = (Removed::default(), None);
        let mut attempts = 0;
        while attempts < ATTEMPTS_MAX {
            let before = cursor;
            let once = self.expire_versions_once(key, &mut cursor, &mut removed);
            if once.await? {
                return Ok(removed);
            }
            // Progress resets the count, so even a key that is written constantly gets finished.
            attempts = if cursor == before { attempts + 1 } else { 0 };
        }
        Err(WriteError::Conflict.into())
    }

    /// `false`: the key changed meanwhile. Versions down to `cursor` have been checked: those that remain stay, and count for the
    /// versions below them.
    async fn expire_versions_once(
        &self,
        key: &ObjectKey,
        cursor: &mut Option<Ballot>,
        removed: &mut Removed,
    ) -> Result<bool, Failure> {
        let reference = self.bucket.reference;
        let row = self.row(key.clone());
        let read = self.coordinator.read::<KeyState>(reference, &row, false);
        let mut state = read.await?.state.unwrap_or_default();
        let Some(newest) = state.versions().newest else {
            return Ok(true);
        };
        let since_ms = |version| {
            self.coordinator
                .noncurrent_since_ms(reference, key, version)
        };
        let (mut last, mut behind) = (newest.id, Behind::newest(since_ms(newest).await?));
        loop {
            let page = self
                .coordinator
                .older_versions(reference, key, last, VERSIONS_PER_PAGE)
                .await?;
            for (version, object) in &page {
                let size = object.as_ref().map(|(summary, _)| summary.size);
                let (next_since_ms, mut stays) = (since_ms(*version).await?, true);
                if cursor.is_none_or(|cursor| version.id < cursor) {
                    let older = self.remove_older(key, &state, version, size, behind);
                    match older.await? {
                        Older::Changed => return Ok(false),
                        Older::Stays => {}
                        Older::Removed(now) => {
                            state = *now;
                            removed.older_versions += 1;
                            removed.bytes += size.unwrap_or(0);
                            stays = false;
                        }
                    }
                    *cursor = Some(version.id);
                }
                (last, behind) = (version.id, behind.next(next_since_ms, stays));
            }
            if page.len() < VERSIONS_PER_PAGE {
                break;
            }
        }
        if last == newest.id && state.is_marked() {
            let fate = self
                .lifecycle
                .lone_marker_expires(self.day, key.as_str(), newest.made_ms);
            let unlocked = Lock::default();
            match self.remove(key, &state, newest, fate, unlocked).await? {
                Older::Changed => return Ok(false),
                Older::Stays => {}
                Older::Removed(now) => {
                    removed.delete_markers += 1;
                    if is_untidy(&now.versions()) {
                        self.coordinator.tidy_key(reference, &row).await?;
                    }
                }
            }
        }
        Ok(true)
    }

    /// Removes an older version if it has expired.
    async fn remove_older(
        &self,
        key: &ObjectKey,
        key_state: &KeyState,
        version: &Version,
        size: Option<u64>,
        behind: Behind,
    ) -> Result<Older, Failure> {
        let judge = |size, tags| {
            let key = key.as_str();
            let subject = Subject { key, size, tags };
            self.lifecycle.older_expires(self.day, subject, behind)
        };
        let Some(size) = size else {
            let marker = Subject::marker(key.as_str());
            let fate = self.lifecycle.older_expires(self.day, marker, behind);
            let unlocked = Lock::default();
            return self.remove(key, key_state, *version, fate, unlocked).await;
        };
        // Not due, whatever tags it has.
        if judge(size, None).is_none_or(|fate| fate.at_ms > self.now_ms()) {
            return Ok(Older::Stays);
        }
        let row = self.row(key.row_of(version.id));
        let read = self
            .coordinator
            .read::<KeyState>(self.bucket.reference, &row, false);
        let Some(head) = read.await?.state.and_then(|state| state.head) else {
            return Ok(Older::Changed);
        };
        let tags = labels::tags(&head.extensions);
        let fate = judge(size, Some(&tags));
        let lock = lock(&head.extensions);
        let removed = self.remove(key, key_state, *version, fate, lock).await?;
        if matches!(removed, Older::Removed(_)) {
            self.coordinator.delete_replaced(&head);
        }
        Ok(removed)
    }

    /// Removes an unlocked version that no other replaces, but only if the key still has the exact value that it was checked
    /// against. So no version was created, removed, tagged or locked in between.
    async fn remove(
        &self,
        key: &ObjectKey,
        key_state: &KeyState,
        version: Version,
        fate: Option<Fate<'_>>,
        lock: Lock,
    ) -> Result<Older, Failure> {
        let (row, now_ms) = (self.row(key.clone()), self.now_ms());
        if !is_removable(fate, &lock, now_ms) {
            return Ok(Older::Stays);
        }
        let decide = |seen: Seen<'_, KeyState>| {
            if seen.state != Some(key_state) {
                return Change::Refuse(Older::Changed);
            }
            let ended_ms = lock.removal(now_ms).ok();
            let Some(ended_ms) = ended_ms.filter(|_| is_due(fate, seen.ballot)) else {
                return Change::Refuse(Older::Stays);
            };
            let mut state = key_state.clone();
            let change = state.versions().remove(version.id, None);
            state.set_versions(change.next);
            state.wait_until(ended_ms);
            uploads::trim_ended(&mut state, now_ms);
            let write = Change::Write {
                body: uploads::body_kept(&state),
                state,
                answer: Vec::new(),
            };
            behind_rows(&row, &seen, &change, write)
        };
        let operation = self.coordinator.operation(None);
        let proposed = self
            .coordinator
            .propose(self.bucket.reference, &row, &operation, decide);
        match proposed.await {
            Ok(Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. }) => {
                let rule = fate.map(|fate| fate.rule.id.as_str());
                let version = format!("?versionId={}", VersionId::of(version).as_str());
                self.note("ExpireVersion", rule, key, &version);
                Ok(Older::Removed(Box::new(state)))
            }
            Ok(Proposed::Refused(why)) => Ok(why),
            // By the replicas' clocks its lock has not ended yet.
            Err(WriteError::Locked) => Ok(Older::Stays),
            Err(error) => Err(error.into()),
        }
    }

    /// Aborts the expired uploads of a key.
    pub(crate) async fn abort_uploads(&self, key: &ObjectKey) -> Result<Removed, Failure> {
        let (row, now_ms) = (self.row(key.clone()), self.now_ms());
        let mut aborted = Vec::new();
        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = seen.state.cloned().unwrap_or_default();
            aborted.clear();
            state.uploads.retain(|upload| {
                let initiated_ms = upload.initiated_ms;
                let fate = self
                    .lifecycle
                    .upload_expires(self.day, key.as_str(), initiated_ms);
                let is_due = is_due(fate, seen.ballot);
                let rule = fate.map(|fate| fate.rule.id.as_str());
                aborted.extend(is_due.then_some((upload.id, rule)));
                !is_due
            });
            if aborted.is_empty() {
                return Change::Refuse(());
            }
            state
                .ended
                .extend(aborted.iter().map(|(id, _)| EndedUpload {
                    id: *id,
                    ended_ms: now_ms,
                    how: UploadEnd::Aborted,
                }));
            uploads::trim_ended(&mut state, now_ms);
            Change::Write {
                body: uploads::body_kept(&state),
                state,
                answer: Vec::new(),
            }
        };
        let operation = self.coordinator.operation(None);
        let proposed = self
            .coordinator
            .propose(self.bucket.reference, &row, &operation, decide);
        if let Proposed::Refused(()) = proposed.await? {
            return Ok(Removed::default());
        }
        for (id, rule) in &aborted {
            self.note("ExpireUpload", *rule, key, &format!("?uploadId={id}"));
            let reference = self.bucket.reference;
            clear_parts_of(self.coordinator, reference, key, *id, HashSet::new());
        }
        Ok(Removed {
            uploads: u64::try_from(aborted.len()).unwrap_or(u64::MAX),
            ..Removed::default()
        })
    }
}

fn size_of(state: Option<&KeyState>) -> u64 {
    let head = state.and_then(|state| state.head.as_ref());
    head.map_or(0, |head| head.size)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::lifecycle::{Filter, OlderExpiration, Rule};

    #[test]
    fn nothing_is_proposed_before_the_time_or_over_a_lock() {
        let rule = Rule {
            id: "a".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: Some(OlderExpiration {
                days: 1,
                newer: None,
            }),
            abort_days: None,
        };
        let fate = Some(Fate {
            at_ms: 10,
            rule: &rule,
        });
        let (mut lock, free) = (Lock::default(), Lock::default());
        lock.legal_hold = Some(true);
        assert!(is_removable(fate, &free, 10));
        assert!(!is_removable(fate, &free, 9));
        assert!(!is_removable(None, &free, 10));
        assert!(!is_removable(fate, &lock, 10));
    }
}
