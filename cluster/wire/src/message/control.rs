//! Control messages: pings, status, fetching and changing the layout, and joining.

use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control::{Promise, Refusal};
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::id::{BootId, ClusterId, DiskId, Epoch, Era, NodeId};
use ringfort_ring::layout::Layout;
use serde::{Deserialize, Serialize};
use strum::{Display, EnumString};

/// Are you there?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingRequest {}

/// The answer to a Ping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingReply {
    /// The node's wall clock, milliseconds since 1970.
    pub clock_ms: u64,
    /// The version of the layout that it holds; 0 if it has none yet.
    pub layout_version: u64,
    /// For how long, in milliseconds, its disks still refuse new ballots after a restart; 0: none.
    pub horizon_wait_ms: u64,
    /// Its disks that serve.
    pub serving: Vec<DiskId>,
}

impl PingReply {
    /// Whether a restarted disk will refuse writes for a little longer. A horizon beyond a clock's reach was recorded by a clock
    /// that ran ahead: writes go past it, and nobody waits for it (see [`ringfort_ring::ballots`]).
    pub const fn is_behind_horizon(&self) -> bool {
        self.horizon_wait_ms > 0 && self.horizon_wait_ms <= Clock::REACH_MS
    }
}

/// Show the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLayoutRequest {
    /// The version that the caller has; 0: none.
    pub have_version: u64,
}

/// The answer to a GetLayout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLayoutReply {
    /// The layout, if it is newer than the caller's.
    pub layout: Option<Layout>,
}

/// How are you?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatusRequest {}

/// The answer to a NodeStatus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatusReply {
    /// The node.
    pub node: NodeId,
    /// Its release.
    pub release: String,
    /// Seconds since its start.
    pub uptime_s: u64,
    /// The version of its layout.
    pub layout_version: u64,
    /// Its disks.
    pub disks: Vec<DiskStatus>,
}

/// A fact about a disk that the health report acts on. It travels as a line of [`DiskStatus::recovery`], since that type cannot gain a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskNote {
    /// It may have spun down.
    Resting,
    /// It is a live copy that `cluster restore` has not prepared.
    CopyNotRestored,
    /// A restore has listed keys that were perhaps deleted, since the disk started.
    PerhapsDeleted,
    /// It refuses deletes until compaction has freed space.
    DeletesWait,
    /// It refuses deletes until somebody frees space on its file system.
    NoRoomToDelete,
}

impl DiskNote {
    /// Its line. Other releases compare these words, so they never change.
    pub const fn line(self) -> &'static str {
        match self {
            Self::Resting => "it is unused, and left alone so that it can spin down",
            Self::CopyNotRestored => "its files were copied without a clean stop, and not restored",
            Self::PerhapsDeleted => "the restore found keys that were perhaps deleted",
            Self::DeletesWait => "deletes wait for compaction",
            Self::NoRoomToDelete => "it has no room even for deletes",
        }
    }

    /// Whether a disk's lines have it.
    pub fn is_in(self, lines: &[String]) -> bool {
        lines.iter().any(|line| line == self.line())
    }
}

/// A disk's status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    /// The disk.
    pub id: DiskId,
    /// Why it does not take writes; `None`: it does.
    pub writes_closed: Option<String>,
    /// Rows in its index.
    pub rows: u64,
    /// Chunks in its index.
    pub chunks: u64,
    /// Bytes of live records.
    pub live_bytes: u64,
    /// Bytes of records that nothing needs any more.
    pub garbage_bytes: u64,
    /// Bytes free in its file system.
    pub free_bytes: u64,
    /// Bytes of its file system.
    pub total_bytes: u64,
    /// Chunks that a manifest names and that it does not have yet.
    pub missing_chunks: u64,
    /// What recovery found at the last start, in words; empty: nothing.
    pub recovery: Vec<String>,
}

/// The role of a joining process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Display, EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Role {
    /// A storage node.
    Node,
    /// A gateway.
    Gateway,
}

/// Become a member. Sent over a connection that shows no certificate yet.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
// Omits the secret, to keep it out of logs.
#[debug("JoinRequest {{ role: {role:?}, id: {id:?}, name: {name:?}, address: {address:?}, .. }}")]
pub struct JoinRequest {
    /// The token's secret; it can be used once.
    pub secret: [u8; 32],
    /// The role to join as.
    pub role: Role,
    /// The node's (or gateway's) id.
    pub id: NodeId,
    /// Its human-readable name.
    pub name: String,
    /// For a node: where its internode listener is reached.
    pub address: String,
    /// For a node: its failure domain.
    pub zone: String,
    /// For a node: its disks and their capacities in bytes.
    pub disks: Vec<(DiskId, u64)>,
    /// A PKCS #10 certificate signing request, DER.
    pub csr: Vec<u8>,
}

/// The answer to a Join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinReply {
    /// Welcome.
    Joined {
        /// The cluster.
        cluster: ClusterId,
        /// The cluster's certificate authority, DER.
        authority: Vec<u8>,
        /// The certificate, DER.
        certificate: Vec<u8>,
        /// Where members are reached.
        seeds: Vec<String>,
        /// The hash of the admin token, which a gateway also needs.
        admin_token_hash: [u8; 32],
    },
    /// Refused, with the reason.
    Refused(String),
}

/// Promise a ballot of the control register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPrepareRequest {
    /// The attempt's ballot.
    pub ballot: Ballot,
    /// Era and version of the layout that the caller knows to be chosen.
    pub known: (Era, u64),
}

/// The answer to a ControlPrepare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly all are promises")]
pub enum ControlPrepareReply {
    /// Durably promised.
    Promised(Promise),
    /// Refused, with the ballot to exceed.
    Refused(Refusal),
}

/// Accept a layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlAcceptRequest {
    /// The attempt's ballot.
    pub ballot: Ballot,
    /// The layout.
    pub layout: Layout,
}

/// The answer to a ControlAccept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlAcceptReply {
    /// Durably accepted.
    Accepted,
    /// Refused, with the ballot to exceed.
    Refused(Refusal),
}

/// Adopt a chosen layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferLayoutRequest {
    /// The layout. It is chosen.
    pub layout: Layout,
}

/// The answer to an OfferLayout: the node durably holds this layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferLayoutReply {
    /// Its version; at least the one offered, except for a layout of a newer era.
    pub version: u64,
}

/// Report this node's state in the control register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlStandingRequest {}

/// The answer to a ControlStanding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlStandingReply {
    /// Whether the node has lost what it promised: it decides nothing until it is replaced.
    pub is_lost: bool,
    /// The era of what it accepted last.
    pub accepted: Option<Era>,
    /// If it has accepted something that it does not know to be chosen: the sets of nodes that must each reach a majority before
    /// anything else can be decided.
    pub awaited: Vec<Vec<NodeId>>,
    /// A recovery that it has taken but that is not yet in effect there: its era, then the era and version of the layout that it
    /// was made from. Until it takes effect, the node decides nothing.
    pub taken: Option<(Era, (Era, u64))>,
}

/// Change the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLayoutRequest {
    /// The change, encoded for the service that applies it.
    pub change: Bytes,
}

/// The answer to a ChangeLayout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeLayoutReply {
    /// The layout of this version is chosen and has the change in it.
    Changed {
        /// The version.
        version: u64,
    },
    /// Refused, with the reason.
    Refused(String),
}

/// May these disks vote?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimDisksRequest {
    /// The node that has them.
    pub node: NodeId,
    /// The disks.
    pub claims: Vec<DiskClaim>,
}

/// A disk's claim to be the newest copy of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskClaim {
    /// The disk.
    pub disk: DiskId,
    /// The id of the disk's current start.
    pub boot: BootId,
    /// The starts recorded on the disk: the last one that was taken, and any later ones that were not.
    pub known: Vec<BootId>,
    /// How far it has durably promised.
    pub horizon: Timestamp,
    /// For an old copy that starts over: it has durably ended every identity of the disk that joined up to this epoch.
    pub given_up: Option<Epoch>,
}

/// The answer to a ClaimDisks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimDisksReply {
    /// Era and version of the layout that says so: older ones say nothing about these starts.
    pub place: (Era, u64),
    /// In the order of the claims.
    pub answers: Vec<ClaimAnswer>,
}

/// Whether a disk may vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimAnswer {
    /// It may: a chosen layout names this start.
    Taken,
    /// It may not: another start was taken that this copy of the disk does not know of.
    OldCopy {
        /// The version of the layout that says so: no identity of the disk joined later.
        version: u64,
        /// The highest horizon seen of the disk.
        horizon: Timestamp,
        /// Whether its partitions can be copied from the others. If not, it must do nothing.
        may_begin_anew: bool,
    },
    /// The layout lists no such disk for this node.
    Unknown,
}

/// Report the highest promise horizons seen for these disks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenHorizonsRequest {
    /// The disks.
    pub disks: Vec<DiskId>,
}

/// The answer to a SeenHorizons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenHorizonsReply {
    /// In the order of the disks; zero: not seen.
    pub horizons: Vec<Timestamp>,
}

#[cfg(test)]
mod tests {
    use super::DiskNote::{CopyNotRestored, PerhapsDeleted, Resting};

    #[test]
    fn notes_on_disks_keep_their_words() {
        let notes = [Resting, CopyNotRestored, PerhapsDeleted];
        let sent = [
            "it is unused, and left alone so that it can spin down",
            "its files were copied without a clean stop, and not restored",
            "the restore found keys that were perhaps deleted",
        ];
        for (note, line) in notes.into_iter().zip(sent) {
            let lines = [format!("the index was rebuilt: {}", sent[0]), line.into()];
            assert_eq!(notes.map(|it| it.is_in(&lines)), notes.map(|it| it == note));
        }
    }
}
