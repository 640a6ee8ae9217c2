//! Versions as they travel between two Ringforts, and what an object records about its replication
//! (docs/internals/design/replication.md). Pure.

use super::LabelStamps;
use ringfort_ring::register::lock::{Lock, Mode, Retention};
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::{self, Tags};
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{Extensions, PartSummary, StoredChecksum};
use serde::{Deserialize, Serialize};

const STATE: Extension<ReplicationState> = Extension::new(ExtensionTag::REPLICATION_STATE);

#[cfg(test)]
ringfort_pins::pin!("replication-state", extensions: [STATE]);

/// An object without its bytes. Its layout is sent between clusters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicaObject {
    /// Its length in bytes.
    pub size: u64,
    /// Its ETag, without quotes.
    pub etag: String,
    /// Its standard headers.
    pub headers: Vec<(String, String)>,
    /// Its user metadata.
    pub metadata: Vec<(String, String)>,
    /// Its checksums, which are sealed if the body is.
    pub checksums: Vec<StoredChecksum>,
    /// Empty if it was put in one piece.
    pub parts: Vec<PartSummary>,
    /// `None` is `STANDARD`.
    pub storage_class: Option<String>,
    /// Its tags and lock.
    pub labels: ReplicaLabels,
    /// How its bytes travel.
    pub body: ReplicaBody,
}

/// How a replica's bytes travel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ReplicaBody {
    /// As plaintext, which the receiver encrypts with its own keys.
    Plain {
        /// `None`: as the receiving bucket's default says.
        encryption: Option<ManagedEncryption>,
        /// Whether the ETag may say nothing about the bytes.
        is_etag_opaque: bool,
    },
    /// As stored, because only the customer has the key.
    Sealed {
        /// The data key, wrapped by the customer's.
        envelope: Vec<u8>,
    },
}

/// What can change about a version, and is replicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLabels {
    /// Its tags.
    pub tags: Tags,
    /// Its retention.
    pub retention: Option<Retention>,
    /// Its legal hold.
    pub legal_hold: Option<bool>,
    /// Sent apart from the rest, and only to a Ringfort that merges labels.
    #[serde(skip)]
    pub stamps: LabelStamps,
}

impl ReplicaLabels {
    /// Those of an object.
    #[must_use]
    pub fn of(extensions: &Extensions) -> Self {
        let Lock {
            retention,
            legal_hold,
        } = lock(extensions);
        Self {
            tags: labels::tags(extensions),
            retention,
            legal_hold,
            stamps: LabelStamps::of(extensions),
        }
    }

    /// Differs if they or their stamps do. It is stored. Its lowest bit says whether the legal hold is on.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut bytes = encode(self);
        if self.stamps != LabelStamps::default() {
            bytes.extend(encode(&self.stamps));
        }
        (short_digest(&bytes) << 1) | u64::from(self.legal_hold == Some(true))
    }

    /// Stands for the digest `known` while these labels may or may not have replaced those. It equals no digest.
    #[must_use]
    pub fn digest_in_doubt(&self, known: u64) -> u64 {
        (known | self.digest()) & 1
    }

    /// Whether a destination whose labels had this digest may have got a legal hold from here.
    #[must_use]
    pub const fn has_hold(digest: u64) -> bool {
        digest & 1 == 1
    }

    /// These labels, for a copy that has the lock `held`. Only a hold that replication has set is released.
    #[must_use]
    pub fn keeping_hold(&self, held: Lock, may_release: bool) -> Self {
        let is_kept = held.legal_hold == Some(true) && !may_release;
        Self {
            legal_hold: self.legal_hold.filter(|is_on| *is_on || !is_kept),
            ..self.clone()
        }
    }

    /// The lock of a copy that had `held`: the later date, and the stricter mode of the retentions that still run. Replication never
    /// weakens a retention, not even one in governance mode.
    #[must_use]
    pub fn lock_after(&self, held: Lock, now_ms: u64) -> Lock {
        let both = [self.retention, held.retention].into_iter().flatten();
        let is_strict = |it: &Retention| it.mode == Mode::Compliance;
        let mut retention = both.clone().max_by_key(|it| (it.until_ms, is_strict(it)));
        if let Some(later) = &mut retention
            && both.filter(is_strict).any(|it| it.until_ms > now_ms)
        {
            later.mode = Mode::Compliance;
        }
        Lock {
            retention,
            legal_hold: self.legal_hold.or(held.legal_hold),
        }
    }

    /// Gives an object these labels, in such a way that they are not sent on.
    pub(super) fn apply(&self, extensions: &mut Extensions, now_ms: u64) {
        let before = Self::of(extensions).digest();
        labels::set_tags(extensions, &self.tags);
        set_lock(extensions, &self.lock_after(lock(extensions), now_ms));
        let (after, mut state) = (Self::of(extensions), ReplicationState::of(extensions));
        let delivered = state.deliveries.iter_mut().map(|it| &mut it.labels);
        for digest in delivered.chain([&mut state.received]).flatten() {
            // A lock that was set here, and that the sender lacks, must still be sent.
            if *digest == before || encode(&after) == encode(self) {
                *digest = after.digest();
            }
        }
        state.store(extensions);
    }
}

/// 64 bits of a hash.
#[must_use]
pub fn short_digest(bytes: &[u8]) -> u64 {
    let mut digest = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(bytes).finalize_xof().fill(&mut digest);
    u64::from_le_bytes(digest)
}

/// What an object records about its replication. Changing it is no event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationState {
    /// Set for a replica: the digest of the labels that it last received.
    pub received: Option<u64>,
    /// How often other stores have sent labels for it.
    pub revision: u64,
    /// One for each destination that has been tried.
    pub deliveries: Vec<ReplicaDelivery>,
}

/// What one destination has of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDelivery {
    /// Identifies the destination.
    pub destination: u64,
    /// The digest of the labels that it has; `None` until it has the object.
    pub labels: Option<u64>,
    /// The copy's version id, unless the destination has no versions. For a Ringfort that merges: the incarnation that got the copy.
    pub version_id: Option<String>,
    /// The copy's ETag, unless the destination is a Ringfort.
    pub etag: String,
    /// Whether the last try has failed.
    pub has_failed: bool,
    /// Whether it is not sent, because a newer version had arrived before a rule selected it.
    pub is_skipped: bool,
}

impl ReplicationState {
    /// That of an object.
    #[must_use]
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get(STATE).ok().flatten().unwrap_or_default()
    }

    /// Records it. If it is empty, nothing is stored.
    pub fn store(&self, extensions: &mut Extensions) {
        extensions.set(STATE, Some(self).filter(|it| **it != Self::default()));
    }

    /// Whether a destination has got the object.
    #[must_use]
    pub fn has_reached(&self, destination: u64) -> bool {
        self.delivery(destination)
            .is_some_and(|it| it.labels.is_some())
    }

    /// What is known about one destination.
    #[must_use]
    pub fn delivery(&self, destination: u64) -> Option<&ReplicaDelivery> {
        self.deliveries
            .iter()
            .find(|it| it.destination == destination)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_in_doubt_equal_neither_the_old_nor_the_new() {
        let old = ReplicaLabels::of(&Extensions::new());
        let new = ReplicaLabels {
            legal_hold: Some(true),
            ..old.clone()
        };
        let doubtful = new.digest_in_doubt(old.digest());
        assert!(![old.digest(), new.digest()].contains(&doubtful));
        assert!(ReplicaLabels::has_hold(doubtful));
    }

    #[test]
    fn a_replicated_retention_only_grows_stronger() {
        let retention = |mode, until_ms| Some(Retention { mode, until_ms });
        let (soft, hard) = (Mode::Governance, Mode::Compliance);
        for (held, sent, merged) in [
            (None, retention(soft, 1), retention(soft, 1)),
            (retention(soft, 5), retention(hard, 5), retention(hard, 5)),
            (retention(hard, 5), retention(hard, 6), retention(hard, 6)),
            (retention(soft, 5), retention(soft, 4), retention(soft, 5)),
            (retention(soft, 5), None, retention(soft, 5)),
            (retention(hard, 5), retention(soft, 9), retention(hard, 9)),
            (retention(soft, 9), retention(hard, 5), retention(hard, 9)),
            (retention(hard, 2), retention(soft, 9), retention(soft, 9)),
        ] {
            let labels = ReplicaLabels {
                retention: sent,
                ..ReplicaLabels::of(&Extensions::new())
            };
            let held = Lock {
                retention: held,
                legal_hold: Some(true),
            };
            let after = labels.lock_after(held, 3);
            assert_eq!(after.retention, merged);
            assert_eq!(after.legal_hold, Some(true));
        }
    }
}
