//! A bucket's snapshots, and their schedule.

use crate::error::CatalogError;
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most snapshots of a bucket. They are part of its record.
pub const SNAPSHOTS_MAX: usize = 256;

/// The longest name of a snapshot.
pub const SNAPSHOT_NAME_BYTES_MAX: usize = 40;

/// One consistent state of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Unique in its bucket, but free again once it is deleted.
    pub name: String,
    /// The snapshot shows what was written under generations before this one. No two snapshots of a bucket ever share a
    /// generation.
    pub generation: Generation,
    /// When it was taken, in milliseconds since 1970. For display only.
    pub created_ms: u64,
    /// Whether the bucket's schedule took it.
    pub is_scheduled: bool,
    /// Whether every write that was under way is decided, so that it can no longer change. A cached bucket may lag behind in this.
    pub is_final: bool,
}

/// The generations that a recovery may have made a bucket's record forget, with their snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryHold {
    /// The last generation that the record knew.
    pub after: Generation,
    /// The first one since the recovery.
    pub before: Generation,
}

/// The snapshots of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshots {
    /// Oldest first.
    pub list: Vec<Snapshot>,
    /// Set by a recovery in every versioned bucket, until an operator releases it. It affects only versions that were replaced while
    /// the bucket had snapshots.
    pub hold: Option<RecoveryHold>,
    /// Stored apart. A cached bucket may lag behind in this.
    #[serde(skip)]
    pub notes: SnapshotNotes,
}

/// What a bucket records about its snapshots besides their list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotNotes {
    /// Whether a version may have been hidden, which lifecycle passes then look for.
    pub has_hidden: bool,
    /// The site's schedule, as the bucket's job has last read it. It applies while the bucket follows the paired site.
    pub site_schedule: Option<SnapshotSchedule>,
    /// The snapshots which that schedule has taken. Only operators delete them.
    pub of_site: BTreeSet<Generation>,
    /// The snapshots that were taken while the bucket received replicas. Each has the time before which all of the source's
    /// changes had arrived, if that time is known.
    pub of_copy: BTreeMap<Generation, Option<u64>>,
    /// When a restore or clone has last said that it reads a snapshot, by the digest of its name.
    pub pins: BTreeMap<(Generation, [u8; 32]), u64>,
}

/// Why a snapshot was not taken or deleted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The name is not allowed.
    #[error(
        "a snapshot's name has 1 to {SNAPSHOT_NAME_BYTES_MAX} lowercase letters and digits, with single hyphens between them"
    )]
    InvalidName,
    /// The name is taken.
    #[error("the bucket already has a snapshot with this name")]
    Exists,
    /// There is no such snapshot.
    #[error("no such snapshot")]
    NoSuchSnapshot,
    /// The bucket has as many as it may.
    #[error("a bucket may have at most {SNAPSHOTS_MAX} snapshots; delete one first")]
    TooMany,
    /// Versioning is off or suspended.
    #[error("snapshots need versioning; enable it for the bucket first")]
    NotVersioned,
    /// The bucket could not be changed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl Snapshots {
    /// The snapshot with this name.
    pub fn named(&self, name: &str) -> Option<&Snapshot> {
        self.list.iter().find(|it| it.name == name)
    }

    /// The snapshot with this generation.
    pub fn at(&self, generation: Generation) -> Option<&Snapshot> {
        self.list.iter().find(|it| it.generation == generation)
    }

    /// Their generations, in ascending order.
    pub fn generations(&self) -> impl DoubleEndedIterator<Item = Generation> {
        self.list.iter().map(|it| it.generation)
    }

    /// Whether none of them can change any more.
    pub fn are_final(&self) -> bool {
        self.list.iter().all(|it| it.is_final)
    }

    /// Whether lifecycle rules must leave a version alone: a snapshot holds it, or one that a recovery has lost may.
    pub fn prevent_expiry(&self, stamp: Stamp) -> bool {
        let may_be_held = |hold: RecoveryHold| {
            hold.after < stamp.last_generation() && stamp.precedes(hold.before)
        };
        stamp.holder(self.generations()).is_some() || self.hold.is_some_and(may_be_held)
    }

    pub(crate) fn remove(&mut self, generation: Generation) {
        self.list.retain(|it| it.generation != generation);
        self.notes.of_site.remove(&generation);
        self.notes.of_copy.remove(&generation);
        self.notes.pins.retain(|pin, _| pin.0 != generation);
    }

    pub(crate) fn add(&mut self, snapshot: Snapshot) -> Result<(), SnapshotError> {
        if self.named(&snapshot.name).is_some() {
            return Err(SnapshotError::Exists);
        }
        if self.list.len() >= SNAPSHOTS_MAX {
            return Err(SnapshotError::TooMany);
        }
        self.list.push(snapshot);
        Ok(())
    }
}

/// Checks a snapshot's name. It becomes part of a bucket's name, where `--` precedes it.
///
/// # Errors
/// [`SnapshotError::InvalidName`].
pub fn check_snapshot_name(name: &str) -> Result<(), SnapshotError> {
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .bytes()
                .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9'))
    };
    match name.len() <= SNAPSHOT_NAME_BYTES_MAX && name.split('-').all(is_word) {
        true => Ok(()),
        false => Err(SnapshotError::InvalidName),
    }
}

/// How often snapshots are taken, and how many of them stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSchedule {
    /// The time between two snapshots.
    pub every_seconds: u64,
    /// How many of the schedule's own snapshots stay.
    pub keep: u16,
}
