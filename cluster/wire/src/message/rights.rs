//! The requests that a gateway may send. Gateways are exposed to clients, so a compromised one must not be able to decide who is
//! in the cluster, or what its layout is.

use super::Request;

impl Request {
    /// Whether a gateway may send this request to a node. Anything not listed as a gateway's work is for nodes only.
    ///
    /// Layout changes are allowed: an operator can request one through any process, and the control set checks it.
    #[must_use]
    pub const fn may_come_from_gateways(&self) -> bool {
        match self {
            Self::Prepare(_)
            | Self::PrepareBound(_)
            | Self::Accept(_)
            | Self::Withdraw(_)
            | Self::Read(_)
            | Self::ReadParts(_)
            | Self::List(_)
            | Self::CompareList(_)
            | Self::SurveyTombstones(_)
            | Self::NoteDeadRows(_)
            | Self::Raise(_)
            | Self::Digests(_)
            | Self::ScanRows(_)
            | Self::StoreChunk(_)
            | Self::FetchChunk(_)
            | Self::StoreSealedChunk(_)
            | Self::FetchSealedChunk(_)
            | Self::VerifyChunk(_)
            | Self::FindPieces(_)
            | Self::Locate(_)
            | Self::LinkChunk(_)
            | Self::DeleteChunks(_)
            | Self::NoteChunks(_)
            | Self::HoldBodies(_)
            | Self::HeldBodies(_)
            | Self::Ping(_)
            | Self::GetLayout(_)
            | Self::ChangeLayout(_)
            | Self::FetchKeys(_)
            | Self::StoreKeys(_)
            | Self::NodeStatus(_)
            | Self::NodeHealth(_)
            | Self::PartitionSizes(_)
            | Self::Backlog(_)
            | Self::Pin(_)
            | Self::ClusterHealth(_)
            | Self::Releases(_)
            | Self::ControlStanding(_)
            | Self::GarbageStatus(_)
            | Self::ListJobs(_)
            | Self::ReportJobs(_)
            | Self::ListProcesses(_)
            | Self::ReportProcess(_)
            | Self::StartScrub(_)
            | Self::ScrubStatus(_)
            | Self::ReportTraffic(_)
            | Self::ReadTraffic(_)
            | Self::ReportTrace(_)
            | Self::ReadTrace(_)
            | Self::SurveyFeeds(_)
            | Self::ListOutboxes(_)
            | Self::StartRepair(_)
            | Self::RepairStatus(_)
            | Self::SyncStatus(_)
            | Self::Usage(_) => true,
            Self::ChangeCounts(_)
            | Self::CheckDisk(_)
            | Self::ScanChunks(_)
            | Self::FetchRows(_)
            | Self::SyncFacts(_)
            | Self::RaiseFloor(_)
            | Self::DropRows(_)
            | Self::Join(_)
            | Self::FetchAuthority(_)
            | Self::ControlPrepare(_)
            | Self::ControlAccept(_)
            | Self::OfferLayout(_)
            | Self::ClaimDisks(_)
            | Self::SeenHorizons(_)
            | Self::SurveyRecovery(_)
            | Self::SurveyCopy(_)
            | Self::SurveyPreparation(_)
            | Self::TakeRecovery(_)
            | Self::NoteRecovery(_) => false,
        }
    }
}
