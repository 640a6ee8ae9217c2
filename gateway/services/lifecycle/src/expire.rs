//! Removes what lifecycle rules expire: objects, older versions, delete markers, uploads.
//!
//! Promises: every removal is one proposal that checks what it finds in the same round. Anything written, tagged or replaced
//! since it was inspected stays, unless the rules say otherwise. The clocks of a majority of the replicas must agree that
//! it is due, so a gateway whose clock is ahead removes nothing early.

mod versions;

pub(crate) use versions::is_locked;

use crate::record::Removed;
use ringfort_catalog::Bucket;
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Proposed, Seen};
use ringfort_objects::multipart::ended_between;
use ringfort_objects::{Actor, KeyMutation, ObjectHandle, Objects};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::lifecycle::{Lifecycle, LifecycleDay, RuleSubject, ScheduledExpiry};
use ringfort_types::event::{Cause, EventSource};
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead, OpenUpload};
use std::collections::{BTreeMap, BTreeSet};

/// The positions of some versions of each key.
pub(crate) type Removable = BTreeMap<ObjectKey, BTreeSet<Ballot>>;

/// A bucket and the rules that apply to it.
#[derive(Clone, Copy)]
pub(crate) struct Expiry<'a> {
    pub(crate) objects: &'a Objects,
    pub(crate) bucket: &'a Bucket,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) day: LifecycleDay,
    /// In a pair, the versions that may go. Any other may be current at the other site.
    pub(crate) removable: Option<&'a Removable>,
}

struct Rules;

impl Actor for Rules {
    fn event_source(&self) -> EventSource {
        Cause::Lifecycle.into()
    }
}

/// Whether it is due, by the clocks of the key's replicas.
fn is_due(expiry: Option<ScheduledExpiry<'_>>, seen: &Seen<'_, KeyState>) -> bool {
    expiry.is_some_and(|expiry| seen.has_reached(expiry.at_ms))
}

/// Whether a removal is worth a proposal: it is due, and the version is not locked.
fn is_removable(expiry: Option<ScheduledExpiry<'_>>, lock: &Lock, now_ms: u64) -> bool {
    expiry.is_some_and(|expiry| expiry.at_ms <= now_ms) && lock.removal(now_ms).is_ok()
}

impl Expiry<'_> {
    pub(super) fn object<'a>(&'a self, key: &'a ObjectKey) -> ObjectHandle<'a> {
        self.objects.object(&Rules, self.bucket, key)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.objects.coordinator().environment().now_ms()
    }

    /// Notes what a rule has done. `selected`: the version or upload, as a query names it.
    pub(super) fn audit(&self, action: &str, rule: Option<&str>, key: &ObjectKey, selected: &str) {
        let event = AuditEvent {
            by: &format!("lifecycle rule {}", rule.unwrap_or_default()),
            account: &self.bucket.owner,
            action,
            what: &format!("{}/{}{selected}", self.bucket.name, key.as_str()),
            ..AuditEvent::default()
        };
        event.write();
        if matches!(action, "ExpireObject" | "ExpireVersion") {
            self.objects.catalog().audit_log().remember_deletion(&event);
        }
    }

    /// Removes the newest version of a key, if it is an object that has expired.
    pub(crate) async fn expire_object(&self, key: &ObjectKey) -> Result<Removed, OperationError> {
        // The primary sends its own delete markers. One from here could hide a newer object that is still on its way.
        if !self.bucket.accepts_writes() {
            return Ok(Removed::default());
        }
        let has_expired = |head: &ObjectHead, seen: &Seen<'_, KeyState>| {
            // A placeholder's size is made up, and its delete marker would hide the good copy at another site.
            !head.is_placeholder() && is_due(self.object_expiry(key, head), seen)
        };
        let outcome = self
            .object(key)
            .commit_unconditional(None, KeyMutation::DeleteIf(&has_expired))
            .await?;
        let Proposed::Written {
            replaced: Some(KeyState {
                head: Some(head), ..
            }),
            ..
        } = outcome
        else {
            return Ok(Removed::default());
        };
        let rule = self
            .object_expiry(key, &head)
            .map(|expiry| expiry.rule.id.as_str());
        self.audit("ExpireObject", rule, key, "");
        Ok(Removed {
            objects: 1,
            bytes: head.size,
            ..Removed::default()
        })
    }

    /// When an object that is the newest version expires.
    fn object_expiry(&self, key: &ObjectKey, head: &ObjectHead) -> Option<ScheduledExpiry<'_>> {
        let tags = labels::tags(&head.extensions);
        let object = RuleSubject {
            key: key.as_str(),
            size: head.size,
            tags: Some(&tags),
        };
        self.lifecycle
            .object_expires(self.day, object, head.modified_ms)
    }

    /// Aborts the expired uploads of a key.
    pub(crate) async fn abort_uploads(&self, key: &ObjectKey) -> Result<Removed, OperationError> {
        let expiration = |upload: &OpenUpload| {
            self.lifecycle
                .upload_expires(self.day, key.as_str(), upload.initiated_ms)
        };
        let has_expired =
            |upload: &OpenUpload, seen: &Seen<'_, KeyState>| is_due(expiration(upload), seen);
        let outcome = self
            .object(key)
            .commit_unconditional(None, KeyMutation::AbortUploadsIf(&has_expired))
            .await?;
        let mut removed = Removed::default();
        if let Proposed::Written {
            state,
            replaced: Some(before),
            ..
        } = outcome
        {
            for upload in ended_between(&before, &state) {
                let rule = expiration(upload).map(|expiry| expiry.rule.id.as_str());
                self.audit(
                    "ExpireUpload",
                    rule,
                    key,
                    &format!("?uploadId={}", upload.id),
                );
                removed.uploads += 1;
            }
        }
        Ok(removed)
    }
}

#[cfg(test)]
mod tests {
    mod upload;

    use super::*;
    use ringfort_s3::lifecycle::{Filter, NoncurrentExpiration, Rule};

    #[test]
    fn nothing_is_proposed_before_the_time_or_over_a_lock() {
        let rule = Rule {
            id: "a".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: Some(NoncurrentExpiration {
                days: 1,
                newer: None,
            }),
            abort_days: None,
            transitions: Vec::new(),
        };
        let expiry = Some(ScheduledExpiry {
            at_ms: 10,
            rule: &rule,
        });
        let mut lock = Lock::default();
        let free = Lock::default();
        lock.legal_hold = Some(true);
        assert!(is_removable(expiry, &free, 10));
        assert!(!is_removable(expiry, &free, 9));
        assert!(!is_removable(None, &free, 10));
        assert!(!is_removable(expiry, &lock, 10));
    }
}
