//! A bucket, and its smaller settings.

use super::compression::Compression;
use super::feed::FeedState;
use super::limits::{Quota, RateLimit};
use super::snapshots::{SnapshotSchedule, Snapshots};
use ringfort_coordinator::BucketRef;
use ringfort_policy::Policy;
use ringfort_ring::id::Generation;
use ringfort_s3::lifecycle::Lifecycle;
use ringfort_s3::names::BucketName;
use ringfort_s3::notification::Notifications;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::public_access_block::PublicAccessBlock;
use ringfort_s3::replication::ReplicationDestination;
use ringfort_s3::settings::BucketSettings;
use ringfort_s3::versioning::Versioning;
use ringfort_types::access_list::AccessList;
use ringfort_types::id::BucketId;
use ringfort_types::locks::BucketLock;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A bucket that is Live, as it was when it was looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name.
    pub name: BucketName,
    /// How requests for its rows refer to it.
    pub reference: BucketRef,
    /// The account that created it.
    pub owner: String,
    /// The region that it was created in.
    pub region: String,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// Whether its objects have versions.
    pub versioning: Versioning,
    /// Its lifecycle rules, if any.
    pub lifecycle: Option<Arc<Lifecycle>>,
    /// Which of its events go to which target.
    pub notifications: Notifications,
    /// Its CORS rules, its website, and the other settings of that table.
    pub settings: BucketSettings,
    /// Its object lock, if it has one.
    pub lock: Option<BucketLock>,
    /// How much it may hold.
    pub quota: Quota,
    /// Its limits per second.
    pub rate_limit: RateLimit,
    /// Which of its new objects are compressed; `None`: it was never set, so none are.
    pub compression: Option<Compression>,
    /// Its policy, if it has one.
    pub policy: Option<Arc<BucketPolicy>>,
    /// What that policy was translated from, if that is known.
    pub policy_source: Option<Arc<PolicySource>>,
    /// Whether it keeps versions that MinIO would not have kept: see [`Catalog::keep_versions`](crate::Catalog::keep_versions).
    pub has_unasked_versions: bool,
    /// Who else may use it.
    pub sharing: Sharing,
    /// What the pairing of its site has noted.
    pub pairing: BucketPairing,
    /// Whether another Ringfort has replicated into it.
    pub has_replicas: bool,
    /// Its part in a pair of sites, if an operator has given it one.
    pub role: Option<BucketRole>,
    /// When it got that role, if it has handed over in a planned switch.
    pub handed_over_ms: Option<u64>,
    /// Set if it was the copy of a bucket at the paired site, and has moved aside.
    pub kept: Option<KeptCopy>,
    /// Set if an import has created it.
    pub import: Option<BucketImport>,
    /// Its change feed.
    pub feed: FeedState,
    /// When its snapshots are taken, if they have a schedule.
    pub snapshot_schedule: Option<SnapshotSchedule>,
    /// Its snapshots.
    pub snapshots: Arc<Snapshots>,
    /// Set if this value stands for one of them: see [`Bucket::at_snapshot`].
    pub as_of: Option<Generation>,
    /// If set, a change of settings through this value is refused unless the stored bucket still has this generation.
    pub required_generation: Option<Generation>,
}

impl Bucket {
    /// Whether it asks to compress a new object. The caller must rule out SSE-C, which is never compressed.
    pub fn compresses(&self, is_encrypted: bool) -> bool {
        self.compression.is_some_and(|it| it.covers(is_encrypted))
    }

    /// What its public access block forbids: nothing if it has none.
    pub fn access_block(&self) -> PublicAccessBlock {
        self.settings
            .access_block
            .as_deref()
            .copied()
            .unwrap_or_default()
    }
}

/// The policy of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketPolicy {
    /// The document as it was submitted.
    pub text: String,
    /// The parsed document.
    pub rules: Policy,
}

/// A bucket's policy as MinIO's clients read and edit it. Its layout is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicySource {
    /// The document in MinIO's dialect.
    pub text: String,
    /// Whether the bucket had versions when it got the policy. If not, the policy shows nobody an older version.
    pub covers_versions: bool,
    /// Whether it is read as the fork Silo reads it.
    pub is_silo: bool,
}

/// How a bucket is shared with other accounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sharing {
    /// Its ownership controls; `None`: they were removed, and whoever writes an object owns it.
    pub ownership: Option<ObjectOwnership>,
    /// Its access control list. It applies only if [`Sharing::has_lists`].
    pub list: AccessList,
}

impl Sharing {
    /// The sharing of a new bucket that specifies no list.
    pub fn new(ownership: ObjectOwnership, owner: &str) -> Self {
        Self {
            ownership: Some(ownership),
            list: AccessList::private(owner),
        }
    }

    /// Whether access control lists are enabled for the bucket and its objects.
    pub fn has_lists(&self) -> bool {
        self.ownership != Some(ObjectOwnership::BucketOwnerEnforced)
    }
}

/// The state of a bucket that an import has created. Its versions may have the ids of another store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketImport {
    /// Only the import changes it.
    Closed {
        /// Which import.
        import: String,
        /// How often earlier importers were shut out.
        fence: u64,
    },
    /// Only clients and lifecycle rules change it.
    Opened,
}

/// One reign of a primary. The higher term wins, and the holder decides between two promotions with the same number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    /// How many switches came before it.
    pub number: u64,
    /// The bucket that is the primary.
    pub holder: BucketId,
}

impl Term {
    /// The term that follows this one.
    #[must_use]
    pub const fn next(self, holder: BucketId) -> Self {
        Self {
            number: self.number.saturating_add(1),
            holder,
        }
    }
}

/// What a bucket accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleState {
    /// Clients' writes, and no replicas.
    Primary,
    /// Neither. It sends its last changes.
    HandingOver,
    /// Replicas, and no clients' writes.
    Secondary,
    /// The same, but it may hold versions that the primary never got.
    Deposed,
    /// The bucket refuses clients' writes. Clients now write to another store, which keeps no role.
    Retired,
}

/// A bucket's part in a pair of sites. Without one, a bucket accepts both writes and replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRole {
    /// What it accepts.
    pub state: RoleState,
    /// The highest term that it knows.
    pub term: Term,
    /// The other site's bucket.
    pub peer: Option<ReplicationDestination>,
    /// When it entered this state, in milliseconds since 1970.
    pub since_ms: u64,
}

/// What pairing has noted about a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketPairing {
    /// Its id at the site that created it. Both sites' copies share it, and a later bucket of the same name has another.
    pub origin: BucketId,
    /// Drawn when a pairing made this bucket a copy, if it existed before.
    pub incarnation: Option<u64>,
    /// Whether its object lock is the leader's, and not this site's own.
    pub has_leader_lock: bool,
    /// The same for its default encryption and its block of SSE-C.
    pub has_leader_encryption: bool,
    /// Whether the leader lists dates with milliseconds, if this copy would otherwise differ.
    pub lists_milliseconds: Option<bool>,
}

/// A copy that no longer follows the paired site, and that the operators keep under another name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptCopy {
    /// The name that it moves to.
    pub name: String,
    /// The name under which it followed.
    pub former_name: String,
    /// The account that owned it.
    pub former_owner: String,
    /// When it moved, in milliseconds since 1970.
    pub since_ms: u64,
}
