//! Removes what lifecycle rules expire: objects, older versions, delete markers, uploads.
//!
//! Promises: every removal is one proposal that checks what it finds in the same round. Anything written, tagged or replaced
//! since it was inspected stays, unless the rules say otherwise. The clocks of a majority of the replicas must agree that
//! it is due, so a gateway whose clock is ahead removes nothing early.

#[cfg(test)]
mod upload_tests;
mod versions;

use super::end_upload::clear_parts_of;
use super::uploads;
use super::versions::{delete_gone_of, put_in_front};
use ringfort_catalog::audit::{AuditEvent, object_name};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Removed};
use ringfort_coordinator::{Change, Coordinator, InlineBody, Proposed, Seen};
use ringfort_ring::register::lock::Lock;
use ringfort_s3::lifecycle::{Lifecycle, LifecycleDay, RuleTarget, ScheduledExpiry};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels;
use ringfort_types::manifest::{EndedUpload, KeyState, ObjectHead, UploadEnd};
use std::collections::HashSet;
use std::sync::Arc;

/// A bucket and the rules that apply to it.
#[derive(Clone, Copy)]
pub(crate) struct Expiry<'a> {
    pub(crate) coordinator: &'a Arc<Coordinator>,
    pub(crate) bucket: &'a Bucket,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) day: LifecycleDay,
}

/// Whether it is due, by the clocks of the key's replicas.
fn is_due(fate: Option<ScheduledExpiry<'_>>, seen: &Seen<'_, KeyState>) -> bool {
    fate.is_some_and(|fate| seen.has_reached(fate.at_ms))
}

/// Whether a removal is worth a proposal: it is due, and the version is not locked.
fn is_removable(fate: Option<ScheduledExpiry<'_>>, lock: &Lock, now_ms: u64) -> bool {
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
        AuditEvent {
            by: &format!("lifecycle rule {}", rule.unwrap_or_default()),
            account: &self.bucket.owner,
            action,
            what: &object_name(self.bucket.name.as_str(), key, selected),
            ..AuditEvent::default()
        }
        .write();
    }

    /// Removes the newest version of a key, if it is an object that has expired.
    pub(crate) async fn expire_object(&self, key: &ObjectKey) -> Result<Removed, OperationError> {
        let (row, now_ms, mut rule) = (self.row(key.clone()), self.now_ms(), None);
        let decide = |seen: Seen<'_, KeyState>| {
            let state = seen.state.filter(|state| {
                let head = state.head.as_deref();
                let fate = head.and_then(|head| self.fate_of(key, head));
                rule = fate.map(|fate| fate.rule.id.as_str());
                is_due(fate, &seen)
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
    fn fate_of(&self, key: &ObjectKey, head: &ObjectHead) -> Option<ScheduledExpiry<'_>> {
        let tags = labels::tags(&head.extensions);
        let object = RuleTarget {
            key: key.as_str(),
            size: head.size,
            tags: Some(&tags),
        };
        self.lifecycle
            .object_expires(self.day, object, head.modified_ms)
    }

    /// Aborts the expired uploads of a key.
    pub(crate) async fn abort_uploads(&self, key: &ObjectKey) -> Result<Removed, OperationError> {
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
                let is_due = is_due(fate, &seen);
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
        let Proposed::Written {
            state, replaced, ..
        } = proposed.await?
        else {
            return Ok(Removed::default());
        };
        // The attempt that was chosen may be an earlier one, when fewer uploads were due. The others still need their parts.
        let before = replaced.unwrap_or_default();
        aborted.retain(|(id, _)| before.has_open(*id) && !state.has_open(*id));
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
        };
        let fate = Some(ScheduledExpiry {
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
