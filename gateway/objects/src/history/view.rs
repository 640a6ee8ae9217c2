//! Defines when two sites have the same version (docs/internals/design/site.md). No IO.
//!
//! [`ReplicaObject::of`] says what is copied. The sender sends that, the receiver stores it, and a [`MirrorView`] sums it up for a
//! comparison. Each of them names every field, so a new one does not compile until all three handle it. The table of
//! [`ExtensionTag`]s declares the extensions.

use super::{ReplicaBody, ReplicaLabels, ReplicaObject, Stamp, short_digest};
use crate::object_encryption;
use ringfort_kms::KeyName;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::{ExtensionTag, Mirroring};
use ringfort_types::labels;
use ringfort_types::manifest::{KeyState, ObjectHead, PartSummary};
use serde::{Deserialize, Serialize};

/// What must be equal in an object and its copy at the paired site. This is a wire format between clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorView {
    etag: String,
    /// The digest of each of [`PROPERTIES`], and the changes that it has seen.
    properties: [(u64, Stamp); 5],
    /// Each site has its own key material, so only the name of the key counts.
    pub encryption: Option<ManagedEncryption>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-view", types: [MirrorView]);

/// Why clients could tell the follower from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// The follower shows a version that was erased at the leader.
    KeptCopy,
    /// It lacks the current version.
    Missing,
    /// A version has another retention or legal hold there.
    Lock,
    /// A version has other headers, metadata or tags there, another ACL, or an extension that this release does not know.
    Metadata,
    /// Only one site has encrypted a version.
    Unencrypted,
    /// The sites have encrypted a version with different keys.
    KmsKey,
    /// The follower has a change of its own, and its operator has decided about it. This alone stops no switch.
    Own,
}

/// What a difference means in the content, the tags, the copied extensions, the legal hold and the retention.
const PROPERTIES: [Mismatch; 5] = {
    use Mismatch::{Lock, Metadata};
    [Metadata, Metadata, Metadata, Lock, Lock]
};

impl ReplicaObject {
    /// What is copied of an object.
    pub(super) fn of(head: &ObjectHead, parts: Vec<PartSummary>, body: ReplicaBody) -> Self {
        let ObjectHead {
            size,
            etag,
            headers,
            metadata,
            checksums,
            extensions,
            // The version's place in its history carries the date, and listings compare it.
            modified_ms: _,
            // The caller describes the body.
            part_count: _,
            body: _,
            // Each site orders its versions and owns its chunks.
            version: _,
            owner: _,
        } = head;
        Self {
            size: *size,
            etag: etag.clone(),
            headers: headers.clone(),
            metadata: metadata.clone(),
            checksums: checksums.clone(),
            parts,
            storage_class: labels::storage_class(extensions).map(str::to_owned),
            labels: ReplicaLabels::of(extensions),
            body,
        }
    }
}

impl MirrorView {
    /// The view of the version that a state holds, unless that is a delete marker.
    pub fn of_state(state: &KeyState, now_ms: u64) -> Option<Self> {
        let KeyState {
            head,
            // They describe the key's history, which listings compare.
            extensions: _,
            // A client begins its uploads again after a switch.
            uploads: _,
            ended: _,
            operations: _,
        } = state;
        head.as_deref().map(|head| Self::of(head, now_ms))
    }

    /// The view of an object. A retention that has ended by `now_ms` counts as none, so both sites must use the same time.
    pub fn of(head: &ObjectHead, now_ms: u64) -> Self {
        let unread = ReplicaBody::Sealed { envelope: vec![] };
        let ReplicaObject {
            size,
            etag,
            headers,
            metadata,
            labels,
            // The receiver has verified these against the bytes, and may have sealed them with its own key.
            checksums: _,
            parts: _,
            body: _,
            // Each site's lifecycle rules change it at their own pace.
            storage_class: _,
        } = ReplicaObject::of(head, Vec::new(), unread);
        let ReplicaLabels {
            tags,
            retention,
            legal_hold,
            stamps: _,
        } = labels;

        let mut copied = head.extensions.to_vec();
        copied.retain(|it| ExtensionTag::mirroring(it.0).is_none_or(|it| it == Mirroring::Copied));
        copied.sort();
        let content = encode(&(size, head.part_count, headers, metadata));
        let running = retention.filter(|it| it.until_ms > now_ms);
        // Without a readable stamp, no difference passes for the follower's own change.
        let stamp = |tag| {
            head.extensions
                .get(Extension::<Stamp>::new(tag))
                .ok()
                .flatten()
        };
        let properties = [
            (content, None),
            (encode(&tags), stamp(ExtensionTag::TAG_STAMP)),
            (encode(&copied), stamp(ExtensionTag::ACL_STAMP)),
            (
                encode(&(legal_hold == Some(true))),
                stamp(ExtensionTag::HOLD_STAMP),
            ),
            (encode(&running), stamp(ExtensionTag::RETENTION_STAMP)),
        ];
        Self {
            etag,
            properties: properties.map(|it| (short_digest(&it.0), it.1.unwrap_or_default())),
            encryption: object_encryption(head),
        }
    }

    /// The most serious way in which the follower's `copy` differs from this view of the leader's.
    pub fn mismatch(&self, copy: &Self) -> Option<Mismatch> {
        let key = |it: &ManagedEncryption| KeyName::from_key_id(it.key_id.as_deref()?).ok();
        let encryption = match (&self.encryption, &copy.encryption) {
            (Some(ours), Some(its)) => (key(ours) != key(its)).then_some(Mismatch::KmsKey),
            (ours, its) => (ours != its).then_some(Mismatch::Unencrypted),
        };
        let all = self.properties.iter().zip(&copy.properties).zip(PROPERTIES);
        let differing = all.filter(|((ours, its), _)| ours.0 != its.0);
        let causes = differing.map(|((ours, its), cause)| match ours.1.has_seen(&its.1) {
            true => cause,
            false => Mismatch::Own,
        });
        // Another null version, or a placeholder, is no copy. The listings show that.
        let is_copy = self.etag == copy.etag;
        causes.chain(encryption).min().filter(|_| is_copy)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::register::lock::{Lock, Mode, Retention};
    use ringfort_types::id::ObjectKey;
    use ringfort_types::locks::set_lock;
    use ringfort_types::merge::SiteId;

    fn check(expected: Option<Mismatch>, change: impl Fn(&mut ObjectHead)) {
        let key = ObjectKey::parse("key").unwrap();
        let original = KeyState::placeholder(&key, Ballot::ZERO).head.unwrap();
        let mut copy = original.clone();
        change(&mut copy);
        let [original, copy] = [original, copy].map(|it| MirrorView::of(&it, 10));
        assert_eq!(original.mismatch(&copy), expected);
    }

    fn tag(head: &mut ObjectHead) {
        labels::set_tags(&mut head.extensions, &vec![("a".into(), "1".into())]);
    }

    #[test]
    fn copied_and_unknown_fields_differ_and_local_ones_do_not() {
        let differs = Some(Mismatch::Metadata);
        check(differs, tag);
        check(differs, |it| it.headers.push(("a".into(), "1".into())));
        check(differs, |it| it.metadata.push(("a".into(), "1".into())));
        for (tag, expected) in [
            (ExtensionTag::ACCESS_LIST.tag(), differs),
            (255, differs),
            (ExtensionTag::REPLICATION_STATE.tag(), None),
            (ExtensionTag::TIER_RESTORE.tag(), None),
        ] {
            check(expected, |it| it.extensions = vec![(tag, vec![1])].into());
        }
    }

    #[test]
    fn a_lock_differs_while_it_binds() {
        let differs = Some(Mismatch::Lock);
        for (until_ms, is_held, expected) in
            [(11, false, differs), (10, true, differs), (10, false, None)]
        {
            let mode = Mode::Governance;
            let lock = Lock {
                retention: Some(Retention { mode, until_ms }),
                legal_hold: Some(is_held),
            };
            check(expected, |it| set_lock(&mut it.extensions, &lock));
        }
    }

    #[test]
    fn the_followers_own_change_excuses_no_other_difference() {
        let own = |head: &mut ObjectHead| {
            let mut stamp = Stamp::default();
            stamp.advance(SiteId(1), 1);
            head.extensions
                .set(Extension::new(ExtensionTag::TAG_STAMP), Some(&stamp));
            tag(head);
        };
        check(Some(Mismatch::Own), own);
        check(Some(Mismatch::Metadata), |it| {
            own(it);
            it.extensions
                .set_bytes(ExtensionTag::ACCESS_LIST, Some(vec![1]));
        });
    }
}
