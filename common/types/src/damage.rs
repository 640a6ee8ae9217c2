//! A suspicion that a version cannot be read. The damage log stores it until a check has decided.

use crate::id::{BucketId, ChunkId, ObjectKey, RowKey};
use crate::manifest::{BodyOwner, ChunkOwner};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::DiskId;
use serde::{Deserialize, Serialize};

/// A version that may be lost. A wrong suspicion costs only a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// Its bucket.
    pub bucket: BucketId,
    /// Its key.
    pub key: ObjectKey,
    /// Which version of the key.
    pub version: SuspectedVersion,
    /// Who has met the damage.
    pub found_by: FoundBy,
    /// The chunk that failed. Without it, the check reads the whole body.
    pub chunk: Option<ChunkId>,
    /// Disks that the cluster has given up, and that may still hold what is missing.
    pub disks: Vec<DiskId>,
}

/// How a suspicion names its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SuspectedVersion {
    /// The key's newest one.
    Newest,
    /// By its id.
    Id(Ballot),
    /// By the owner of its body.
    OwnedBy(BodyOwner),
}

/// The work that has met damage.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum FoundBy {
    /// A GET, a copy, or a job that reads bodies.
    Read,
    /// The rebuild of a fragment or a replica.
    Rebuild,
    /// A scrub.
    Scrub,
    /// A sweep.
    Sweep,
    /// `verify --objects`, or the scheduled verification.
    Verify,
    /// A tier's scan.
    #[strum(serialize = "tier scan")]
    TierScan,
    /// The restore of a backup.
    #[strum(serialize = "backup load")]
    BackupLoad,
}

impl FoundBy {
    /// Its name in reports.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

impl Suspicion {
    /// About the version with this id.
    pub fn of_version(bucket: BucketId, key: &ObjectKey, id: Ballot, found_by: FoundBy) -> Self {
        Self::new(bucket, key, SuspectedVersion::Id(id), found_by)
    }

    /// About the version whose body has this owner.
    pub fn of_body(bucket: BucketId, key: &ObjectKey, owner: BodyOwner, found_by: FoundBy) -> Self {
        Self::new(bucket, key, SuspectedVersion::OwnedBy(owner), found_by)
    }

    /// About one chunk. The id of a fragment stands for its chunk.
    pub fn of_chunk(owner: &ChunkOwner, chunk: ChunkId, found_by: FoundBy) -> Self {
        Self {
            chunk: Some(chunk),
            ..Self::of_body(owner.bucket, &owner.key, owner.owner, found_by)
        }
    }

    /// About the version in a key's register, or in the row of an older version.
    pub fn of_row(row: &RowKey, found_by: FoundBy) -> Self {
        let (_, id) = row.key.split();
        let version = id.map_or(SuspectedVersion::Newest, SuspectedVersion::Id);
        Self::new(row.bucket, &row.key, version, found_by)
    }

    /// Names the disks that may still hold what is missing.
    #[must_use]
    pub fn with_disks(mut self, disks: impl IntoIterator<Item = DiskId>) -> Self {
        self.disks.extend(disks);
        self
    }

    fn new(
        bucket: BucketId,
        key: &ObjectKey,
        version: SuspectedVersion,
        found_by: FoundBy,
    ) -> Self {
        Self {
            bucket,
            key: key.without_version(),
            version,
            found_by,
            chunk: None,
            disks: Vec::new(),
        }
    }
}
