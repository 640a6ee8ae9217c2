//! Recovering from permanent loss (`unsafe-recover`), and passing on the certificate authority.
//!
//! A recovery is *taken* by a node when it has durably promised to take part in no other of that era.

use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::restore::PastRow;
use ringfort_types::id::RowKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Report what this node knows before a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyRecoveryRequest {
    /// Era and version of the layout that the caller has; a newer one is returned.
    pub known: (Era, u64),
}

/// The answer to a SurveyRecovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyRecoveryReply {
    /// Who answers.
    pub node: NodeId,
    /// The newest chosen layout known here, if it is newer than the caller's.
    pub layout: Option<Layout>,
    /// A recovery that was taken here and is not in effect here yet.
    pub taken: Option<Layout>,
    /// The node's disks that are not lost, whether or not they are serving yet.
    pub serving: Vec<DiskId>,
}

/// Take a recovery, in place of a control set that no longer has a majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeRecoveryRequest {
    /// The first layout of the new era.
    pub layout: Layout,
    /// Era and version of the layout that it was made from.
    pub base: (Era, u64),
    /// Whether a recovery of an older era, taken and never in effect, may be given up for it.
    pub abandons: bool,
}

/// The answer to a TakeRecovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TakeRecoveryReply {
    /// Durably taken.
    Taken,
    /// Refused, with the reason.
    Refused(String),
}

/// Store and log what was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRecoveryRequest {
    /// The report.
    pub account: RecoveryAccount,
}

/// The report of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryAccount {
    /// The era that it began.
    pub era: u32,
    /// The version of its first layout.
    pub version: u64,
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// What was given up and the consequences, in a sentence or more.
    pub what: String,
}

/// The answer to a NoteRecovery: the report is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRecoveryReply {}

/// What did this disk hold when it was copied?
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyCopyRequest {
    pub disk: DiskId,
    /// The partitions, in order.
    pub partitions: Vec<PartitionId>,
}

/// The answer to a SurveyCopy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyCopyReply {
    /// Its mark, with the rows that were asked for.
    pub mark: RestoreMark,
    /// Its horizon at this start: about the time of its last write.
    pub horizon: Timestamp,
    /// When it last joined each partition.
    pub joined: Vec<Epoch>,
    /// Whether it has partitions left to merge.
    pub is_merging: bool,
}

/// What a disk remembers of its last restore. It is also stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreMark {
    /// Whether it has applied no layout since.
    pub is_pending: bool,
    pub revoked: BTreeSet<NodeId>,
    /// Where it was a full member.
    pub rows: BTreeMap<PartitionId, PastRow>,
    /// The keys that its merge found perhaps deleted.
    pub perhaps_deleted: BTreeSet<RowKey>,
    /// The pin that it has returned to.
    pub pinned_at_ms: Option<u64>,
    /// How it was prepared. A SurveyCopy leaves this out, and a SurveyPreparation asks for it.
    #[serde(skip)]
    pub preparation: Preparation,
}

/// How did `cluster restore` prepare this disk?
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyPreparationRequest {
    pub disk: DiskId,
}

/// How `cluster restore` has prepared a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preparation {
    /// With `--atomic` or `--to-pin`, or not at all.
    #[default]
    Manual,
    /// In the default mode. Any damaged record still names its row or chunk.
    Auto,
    /// In the default mode, and the copy has lost records that nothing names.
    AutoWithHoles,
}

impl RestoreMark {
    /// From this many keys on, only the log names further ones.
    pub const LISTED_MAX: usize = 2_000;
}

/// Hand over the certificate authority and what it needs to admit members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchAuthorityRequest {}

/// Does this node have the certificate authority?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HasAuthorityRequest {}

/// The answer to a FetchAuthority.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
// Omits the key, to keep it out of logs.
pub enum FetchAuthorityReply {
    /// The node holds it.
    #[debug("Held")]
    Held {
        /// The authority's key, PKCS #8, PEM.
        key: String,
        /// Its certificate, DER.
        certificate: Vec<u8>,
        /// SHA-256 of the admin token.
        admin_token_hash: [u8; 32],
    },
    /// This node does not hold it, or the caller may not have it. The text says which.
    Refused(String),
}
