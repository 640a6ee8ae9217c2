//! The format in which versions are replicated between Ringfort clusters, and the replication state that is stored with each
//! object (docs/internals/design/replication.md). No IO.

use super::locks::covers;
use super::{LabelStamps, Stamp};
use ringfort_ring::register::lock::{Lock, Retention};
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

/// The metadata of a replicated object. This is a wire format between clusters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicaObject {
    /// The size in bytes.
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// The standard headers.
    pub headers: Vec<(String, String)>,
    /// The user metadata.
    pub metadata: Vec<(String, String)>,
    /// The checksums. They are encrypted if the body is [`ReplicaBody::Sealed`].
    pub checksums: Vec<StoredChecksum>,
    /// The parts. Empty if the object was uploaded in one piece.
    pub parts: Vec<PartSummary>,
    /// The storage class, or `None` for `STANDARD`.
    pub storage_class: Option<String>,
    /// The tags and the lock.
    pub labels: ReplicaLabels,
    /// The form in which the body is sent.
    pub body: ReplicaBody,
}

/// The form in which the body of a replicated object is sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ReplicaBody {
    /// As plaintext, which the receiver encrypts with its own keys.
    Plain {
        /// The encryption to apply, or `None` for the receiving bucket's default.
        encryption: Option<ManagedEncryption>,
        /// Whether the ETag may be something other than an MD5. If so, the receiver does not check the body against the ETag.
        is_etag_opaque: bool,
    },
    /// As ciphertext, because the object uses SSE-C and only the customer can decrypt it.
    Sealed {
        /// The data key, wrapped by the customer's key.
        envelope: Vec<u8>,
    },
}

/// The replicated properties of a version that can change after it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLabels {
    /// The object's tags.
    pub tags: Tags,
    /// The object's retention.
    pub retention: Option<Retention>,
    /// The object's legal hold.
    pub legal_hold: Option<bool>,
    /// The version vectors of the tags and the legal hold. They are encoded separately, and sent only to a Ringfort that merges
    /// labels.
    #[serde(skip)]
    pub stamps: LabelStamps,
}

impl ReplicaLabels {
    /// Reads the tags and the lock from an object's extensions.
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

    /// Returns a digest of the tags, the lock and their version vectors. Its lowest bit says whether the legal hold is on.
    /// Digests are stored, so the computation must not change.
    pub fn digest(&self) -> u64 {
        let mut bytes = encode(self);
        if self.stamps != LabelStamps::default() {
            bytes.extend(encode(&self.stamps));
        }
        if self.stamps.retention != Stamp::default() {
            bytes.extend(encode(&self.stamps.retention));
        }
        (short_digest(&bytes) << 1) | u64::from(self.legal_hold == Some(true))
    }

    /// Returns a placeholder digest for a destination whose tags and lock are uncertain. The destination has either the labels in
    /// `self`, or the labels with the digest `known`.
    ///
    /// The placeholder matches no real digest. Only its lowest bit has a meaning: that bit is set if either candidate has a legal
    /// hold.
    pub fn digest_in_doubt(&self, known: u64) -> u64 {
        (known | self.digest()) & 1
    }

    /// Whether replication may have put a legal hold on the object at the destination.
    ///
    /// `digest` summarises the replicated tags and lock. Its lowest bit marks a legal hold.
    pub const fn has_hold(digest: u64) -> bool {
        digest & 1 == 1
    }

    /// Returns a copy of these labels that will not lift a legal hold in `held`, the destination's current lock.
    ///
    /// Set `may_release` if replication itself placed the hold. The labels are then returned unchanged.
    #[must_use]
    pub fn keeping_hold(&self, held: Lock, may_release: bool) -> Self {
        let is_kept = held.legal_hold == Some(true) && !may_release;
        Self {
            legal_hold: self.legal_hold.filter(|is_on| *is_on || !is_kept),
            ..self.clone()
        }
    }

    /// The retention and the legal hold.
    pub const fn lock(&self) -> Lock {
        Lock {
            retention: self.retention,
            legal_hold: self.legal_hold,
        }
    }

    /// Returns the lock that an object with the lock `held` gets from these labels.
    ///
    /// The sent retention replaces the held one only if that weakens nothing. The two are never combined: the date of one with
    /// the mode of the other would be a lock that nobody set.
    pub fn lock_after(&self, held: Lock, now_ms: u64) -> Lock {
        let is_taken = covers(self.retention, held.retention, now_ms);
        Lock {
            retention: self.retention.filter(|_| is_taken).or(held.retention),
            legal_hold: self.legal_hold.or(held.legal_hold),
        }
    }

    /// Whether a copy with the lock `held` is protected at least as well as this retention demands.
    pub fn is_retained_by(&self, held: Lock, now_ms: u64) -> bool {
        let running = self.retention.filter(|it| it.until_ms > now_ms);
        covers(held.retention, running, now_ms)
    }

    /// Applies these received tags and lock to an object. Also updates the object's replication state, so that the change is not
    /// replicated onwards.
    pub(super) fn apply(&self, extensions: &mut Extensions, now_ms: u64) {
        let before = Self::of(extensions).digest();
        labels::set_tags(extensions, &self.tags);
        set_lock(extensions, &self.lock_after(lock(extensions), now_ms));
        let after = Self::of(extensions);
        let mut state = ReplicationState::of(extensions);
        let delivered = state.deliveries.iter_mut().map(|it| &mut it.labels);
        for digest in delivered.chain([&mut state.received]).flatten() {
            // `digest` describes the tags and lock that another store has. Setting it to `after` marks that store as up to date.
            //
            // Do so only if the store was up to date before, or if the merged labels equal the received ones. Otherwise a local
            // change, such as a longer retention, may still have to be sent.
            if *digest == before || encode(&after) == encode(self) {
                *digest = after.digest();
            }
        }
        state.store(extensions);
    }
}

/// Returns the first 64 bits of the BLAKE3 hash of `bytes`.
pub fn short_digest(bytes: &[u8]) -> u64 {
    let hash = blake3::hash(bytes);
    u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
}

/// The replication state that is stored with an object. Changing it produces no event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationState {
    /// The digest of the tags and lock that were last received. Set only if the object was replicated from another store.
    pub received: Option<u64>,
    /// Unused. It keeps its place in the stored form.
    pub revision: u64,
    /// The state of each destination to which delivery has been tried.
    pub deliveries: Vec<ReplicaDelivery>,
}

/// The progress of replicating an object to one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDelivery {
    /// Identifies the destination.
    pub destination: u64,
    /// A digest of the tags and lock that the destination has, or `None` until the destination has the object.
    pub labels: Option<u64>,
    /// The object's version id at the destination, or `None` if the destination is unversioned.
    ///
    /// The field has another use if the destination is a Ringfort cluster that merges version histories. It then holds the
    /// receiving bucket's id (see [`incarnation`](super::incarnation)).
    pub version_id: Option<String>,
    /// The object's ETag at the destination. Empty if the destination is a Ringfort cluster.
    pub etag: String,
    /// Whether the last try has failed.
    pub has_failed: bool,
    /// Whether this version is deliberately not sent. For example, the destination already has a newer version, and sending this
    /// one would make it current there. Or an operator has accepted that the destination lacks this version.
    pub is_skipped: bool,
}

impl ReplicationState {
    /// Reads the state from an object's extensions.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get(STATE).ok().flatten().unwrap_or_default()
    }

    /// Writes the state into an object's extensions. An empty state is not stored.
    pub fn store(&self, extensions: &mut Extensions) {
        extensions.set(STATE, Some(self).filter(|it| **it != Self::default()));
    }

    /// Whether a destination has got the object.
    pub fn has_reached(&self, destination: u64) -> bool {
        self.delivery(destination)
            .is_some_and(|it| it.labels.is_some())
    }

    /// Returns the progress of replicating the object to `destination`, or `None` if that has not been tried.
    pub fn delivery(&self, destination: u64) -> Option<&ReplicaDelivery> {
        self.deliveries
            .iter()
            .find(|it| it.destination == destination)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::register::lock::Mode;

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
    fn a_replicated_retention_is_taken_whole_or_not_at_all() {
        let retention = |mode, until_ms| Some(Retention { mode, until_ms });
        let (soft, hard) = (Mode::Governance, Mode::Compliance);
        for (held, sent, merged) in [
            (None, retention(soft, 1), retention(soft, 1)),
            (retention(soft, 5), retention(hard, 5), retention(hard, 5)),
            (retention(hard, 5), retention(hard, 6), retention(hard, 6)),
            (retention(soft, 5), retention(soft, 4), retention(soft, 5)),
            (retention(soft, 5), None, retention(soft, 5)),
            (retention(hard, 5), retention(soft, 9), retention(hard, 5)),
            (retention(soft, 9), retention(hard, 5), retention(soft, 9)),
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
