//! Feature levels, and the table of the capabilities that each level enables.
//!
//! During an upgrade, a cluster runs two releases at once. Its feature level says what all of its processes understand, and
//! therefore what any of them may store or send. The level is part of the layout, so gateways and nodes see the same one, and it
//! never decreases.
//!
//! Code names a capability instead of a number: `layout.level >= level::BACKUP_PINS`. Once a level has shipped in a release,
//! nothing may be added to it, so new capabilities need the next level.
//!
//! A new field in a stored value needs no constant here. Declare it, with the level that it needs, in `ringfort_types::form`.

use alloc::string::{String, ToString as _};
use core::fmt;
use serde::{Deserialize, Serialize};

/// A feature level.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Level(pub u8);

impl Level {
    /// The level of the first stored formats.
    pub const FIRST: Self = Self(0);
    /// The lowest level at which this release serves. It raises an older store to this level before it opens any disk.
    pub const OLDEST: Self = Self(6);
    /// The highest level that this release supports.
    pub const NEWEST: Self = Self(7);
}

// Level 1, since release 0.2.0.

/// In a listing, a replica can be sent a page of keys to compare with its own. That saves each replica from sending all its keys.
pub const COMPARED_LISTINGS: Level = Level(1);
/// Objects can have SHA-512, MD5 and XXHash checksums.
pub const NEWER_CHECKSUMS: Level = Level(1);
/// Frames sent over TLS omit some payload checksums. This depends on the levels that the peer's release supports, not on the
/// cluster's level.
pub const SHORT_FRAME_CHECKSUMS: Level = Level(1);

// Level 2, since release 0.2.0.

/// A layout can define storage classes.
pub const STORAGE_CLASSES: Level = Level(2);

// Level 3, since release 0.3.0.

/// A layout can list the ids of nodes and gateways whose certificates are revoked.
pub const CERTIFICATE_REVOCATION: Level = Level(3);
/// An access key id can contain `@` and `+`, as an e-mail address does. An older gateway may not find such a key.
pub const EMAIL_KEY_IDS: Level = Level(3);
/// A layout can have pools: groups of partitions that store object data with an erasure code.
pub const ERASURE_CODES: Level = Level(3);
/// Every gateway reads the extended policy syntax, and the policies in the second part of a session token.
pub const EXTENDED_POLICIES: Level = Level(3);
/// One listing request can cover several disks of a node.
///
/// An older node cannot page such a listing correctly. If two disks hold the same key, a page may end between their entries, and
/// the second entry is then omitted.
pub const MULTI_DISK_LISTINGS: Level = Level(3);
/// Gateways seal (encrypt) new bodies before they send them to the nodes.
pub const SEALED_BODIES: Level = Level(3);
/// The cluster can store the configuration that is declared in a set-up file.
pub const SETUP_FILES: Level = Level(3);
/// The catalog records which console sessions have signed out, so that every gateway refuses them.
pub const SIGN_OUTS: Level = Level(3);
/// Every gateway reports its traffic, so the console's graphs cover the whole cluster.
pub const TRAFFIC_REPORTS: Level = Level(3);

// Level 4, since release 0.4.0.

/// Nodes report what they have left to repair (`BacklogRequest`).
pub const BACKLOG_REPORTS: Level = Level(4);
/// A copied object can share the stored bytes of its source's chunks, instead of storing them again (`LinkChunkRequest`).
pub const CHUNK_LINKS: Level = Level(4);
/// Nodes keep an object's chunks until a running download ends, even if the object is deleted meanwhile (`HoldBodiesRequest`,
/// `HeldBodiesRequest`).
pub const DOWNLOAD_HOLDS: Level = Level(4);
/// The cluster stores the log of damaged object versions. Below this level, each process keeps its own log in memory.
pub const DURABLE_DAMAGE_LOG: Level = Level(4);
/// An event target can name a message format, or skip the test event. Older releases refuse such a definition.
pub const EVENT_DIALECTS: Level = Level(4);
/// Nodes report how many bytes each partition takes on their disks (`PartitionSizesRequest`).
pub const PARTITION_SIZES: Level = Level(4);
/// A bucket can have a name that AWS reserves.
pub const RESERVED_BUCKET_NAMES: Level = Level(4);
/// The cluster records when it renames object data in a tier (an external store). It can then remind the operator to make a new
/// backup.
pub const TIER_RENAME_RECORDS: Level = Level(4);

// Level 5, since release 0.5.0.

/// A backup can pin a disk, so that the disk's files are safe to copy while the node runs (`PinRequest`).
pub const BACKUP_PINS: Level = Level(5);
/// A cluster can be restored from backups of its disks. A restore raises the cluster to at least this level.
pub const CLUSTER_RESTORE: Level = Level(5);
/// A trace shows the requests of all gateways, which exchange them through the control nodes.
pub const CLUSTER_TRACES: Level = Level(5);
/// An exported set-up can have the field `operator`. An older release would refuse to start with that file.
pub const EXPORTED_OPERATORS: Level = Level(5);
/// The secret in `root-key.json` can differ from the secret in the environment. An older release starts only if they match.
pub const INDEPENDENT_ROOT_KEY_FILE: Level = Level(5);
/// A disk's index file can use the block-aligned format, or live in the folder given by `--index-dir`.
///
/// An older release would rebuild such an index without updating the disk's inventory. The inventory is a file that lists the log
/// segments that the disk needs.
pub const INDEX_UPGRADE: Level = Level(5);
/// Nodes report where records are in a disk's log (`LocateRequest`).
pub const RECORD_LOCATIONS: Level = Level(5);
/// Object data can be moved to an external bucket (a tier) that has versioning enabled. From this level on, every gateway can
/// delete all versions of the data in such a bucket.
pub const TIER_VERSION_DELETES: Level = Level(5);
/// A policy can have a name that AWS IAM would refuse, such as one with `:` or spaces.
pub const WIDE_POLICY_NAMES: Level = Level(5);

// Level 6, since release 0.6.0.

/// After a restore or a recovery, the layout holds the deletions of background jobs until an operator releases them
/// (`Change::ReleaseDeletions`).
pub const DELETION_HOLD: Level = Level(6);
/// Every gateway raises `epoch/key-names` after it creates a key without a user, so gateways may cache the names of such keys.
pub const KEY_NAMES_EPOCH: Level = Level(6);
/// A disk that is out can come back in (`Change::DiskIn`, `CheckDiskRequest`).
pub const DISK_RETURNS: Level = Level(6);
/// Gateways tell replicas which deleted rows listings may omit (`NoteDeadRowsRequest`), and may survey tombstones.
pub const DEAD_RUNS: Level = Level(6);
/// A recovery can merge the copies of damaged disks. An older node would misread the join epochs that ask for this, and vote
/// without merging.
pub const SALVAGE: Level = Level(6);
/// A disk lists the holes in its log for which it has ended its identities, in the file `holes`.
pub const HOLE_LISTS: Level = Level(6);
/// `cluster restore --auto` marks disks in a newer format, and their merge raises the cluster to this level.
pub const AUTO_RESTORE: Level = Level(6);
/// A disk keeps a second copy of its backup pin. An older release would end the pin, but leave that copy in force.
pub const PIN_COPIES: Level = Level(6);
/// A row that no replica can read can be written again without its state, or without its inline body.
pub const LOST_ROWS: Level = Level(6);

// Level 7 has not shipped yet: add the capabilities of release 0.7.0 here.

/// Every process remembers a secret before it replaces or revokes it. So a start can tell that any other secret is a new one.
pub const KNOWN_SECRETS: Level = Level(7);

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Refuses a feature until the cluster has reached the level that it needs. `current` is `None` while no layout is known.
///
/// # Errors
/// Fails if `current` is unknown or below `needed`. The message begins with "`feature` needs", so name the feature in the
/// singular: "a quota".
pub fn require(
    feature: impl fmt::Display,
    needed: Level,
    current: Option<Level>,
) -> Result<(), LevelTooLow> {
    if current.is_some_and(|current| current >= needed) {
        return Ok(());
    }
    Err(LevelTooLow {
        feature: feature.to_string(),
        needed,
        current,
    })
}

/// The error of [`require`]: a feature needs a higher level than the cluster has. Each API maps this to its own error code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LevelTooLow {
    feature: String,
    needed: Level,
    current: Option<Level>,
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed = self.needed;
        write!(f, "{} needs feature level {needed}, but ", self.feature)?;
        match self.current {
            Some(current) => write!(
                f,
                "the cluster is at level {current}: raise it with `ringfort layout apply --level {needed}`"
            ),
            None => f.write_str("the cluster has not formed yet"),
        }
    }
}

impl core::error::Error for LevelTooLow {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_feature_both_levels_and_the_remedy() {
        let check = |current| require("a quota", Level(2), current).map_err(|it| it.to_string());
        assert_eq!(check(Some(Level(2))), Ok(()));
        assert_eq!(check(Some(Level(3))), Ok(()));
        assert_eq!(
            check(Some(Level(1))).unwrap_err(),
            "a quota needs feature level 2, but the cluster is at level 1: raise it with `ringfort layout apply --level 2`"
        );
        assert_eq!(
            check(None).unwrap_err(),
            "a quota needs feature level 2, but the cluster has not formed yet"
        );
    }
}
