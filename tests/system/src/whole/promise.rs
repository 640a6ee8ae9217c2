//! What the product promises its users. Every check belongs to one promise, and every promise has a mutation that breaks it.

use super::tally;
use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! promises {
    ($($name:ident: $sentence:literal,)*) => {
        /// Something that users can rely on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Promise {
            $(#[doc = $sentence] $name,)*
        }

        impl Promise {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// What is promised.
            #[must_use]
            pub fn sentence(self) -> &'static str {
                match self {
                    $(Self::$name => $sentence,)*
                }
            }
        }
    };
}

// `tests/mutate.py` reads the names from this table.
promises! {
    // The cluster
    Ends: "nothing panics or hangs",
    Heals: "the cluster heals after the last fault",
    DisksReopen: "a disk serves again after a power cut, a flipped bit or a bad sector",
    Linearizable: "reads, writes and listings take effect in one order",
    ValidAnswers: "clients get only the answers that S3 allows",
    LevelRises: "the feature level can be raised while clients work",
    JoinsOnce: "a join token admits once",
    RightsHold: "a grant or a revocation holds at every gateway when its call returns",
    StartsWeakenNothing: "no start brings back a secret or stops encrypting unasked, and new settings take effect",
    SurvivesClocks: "writes and expiry go on after a wrong clock",
    SpaceReturns: "deleted data frees its space",

    // Incidents
    NarrowLinkServes: "a narrow link fails no request",
    NoStarvation: "a busy key starves nobody",
    HungDiskIsolated: "a hung disk costs only itself",
    DamageStaysSmall: "different damage on several disks loses nothing, and needs at most the printed command",
    OutageStaysPartial: "a partial outage stays partial",
    Recovers: "a recovery restores service, and keeps what is left",
    Restores: "a restore brings back whatever was acknowledged before the copies, and stayed unchanged; `backup check` predicts that, and nothing expires before the release",

    // One disk
    FullDiskServes: "a server starts and serves reads without a free byte",
    FullDiskHeals: "the owner of a full disk can delete, and that or the printed steps lead back to health, with nothing lost",
    DeletesAsPrinted: "what `doctor` says about deletes on a full disk is true",
    SectorCostsItsObjects: "a bad sector costs only the objects in it",
    CopyRestoresExactly: "a stopped copy, a mirror, a snapshot or a pinned copy restores exactly",
    RestoreAsksFirst: "a restore asks if, and only if, it would undo what clients wrote to the copy",
    CheckIsTheRestore: "`backup check` predicts what a restore brings back readable",

    // Advice
    AdviceHeals: "the printed steps lead from two faults back to health",
    AdviceSaves: "after the printed steps, every version that `extract` could save is served",
    LossPreviewed: "every loss or rollback lies within a confirmed preview",
    WaitsEnd: "a printed wait ends within its stated time",

    // Health and administration
    ReportConsistent: "a report agrees with itself",
    NoFalseAlarm: "a healthy store shows no problem and no loss",
    ReportClears: "the report clears after the last fault",
    FailuresReported: "requests that fail for 30 s are in the report",
    MarginHolds: "as many nodes can fail as the report says",
    LossReported: "a lost chunk or key stays in the report",
    DrainEmpties: "a drain succeeds only if the node is empty",
    ExportMatches: "an export plans no change",
    ExtractMatches: "the disks alone give what the cluster serves",
    SearchMatches: "a search finds what is listed",
    TraceMatches: "a trace shows each request of every gateway once, and the cause of each 503",

    // Objects
    VersionsStay: "a version stays until it is deleted or expires",
    ReadsBack: "a version reads back as it was written",
    NoPhantoms: "no version appears that was removed or never written",
    LocksHold: "a locked version stays",
    NoEarlyExpiry: "no version expires early",
    RulesWork: "lifecycle rules do their work",
    LabelsStay: "tags and locks stay as they were set",
    NewestFirst: "versions are listed newest first",
    CopiesSurvive: "a copy equals its source, and survives it",

    // Change feeds
    FeedComplete: "every change has its event, before the watermark passes it",
    FeedFaithful: "events tell what happened to a key, in order",

    // Snapshots
    SnapshotStays: "a snapshot becomes final, and then never changes",
    SnapshotConsistent: "a snapshot is one consistent cut",
    CloneMatches: "a clone has what its snapshot shows",
    RewindMatches: "a bucket returns to its snapshot",

    // Other stores
    StoreLossReported: "what another store lacks or hides is never confirmed",
    StoreReportClears: "the report on another store clears",
    ForeignStays: "what others wrote to a store stays",
    ReplicaComplete: "a copy is complete when `--wait` says so",
    TierMatches: "a tier holds what versions need, and no garbage",
    ImportMatches: "an import equals its source, and outlives it",

    // People
    LeaversStop: "a leaver's keys and sessions stop, and a lost group's rights end, by the stated time",
    DenialsHold: "neither a fault of the provider nor an old token lifts a group's denial",
    KeysOutlastOutage: "keys work without the directory until they pause, and all resume after its faults",
    NamesakeApart: "a namesake inherits nothing",
    QuietCheck: "a check that finds no change writes no user",

    // Two sites
    SiteOrder: "no write is covered by an older one",
    SitesEqual: "two sites end with the same versions and labels",
    SwitchComplete: "a switch keeps what it promises",
    SwitchWorks: "an operator can pair, switch, promote and discard",
    SwitchInvisible: "after a planned switch, clients read what they read before",
    FollowerMirrors: "a follower drops what its leader deletes, and announces nothing",
    CopyEqual: "a follower that has caught up answers as its leader does",
    NoInventedLock: "no site shows a retention that no client has set",
    SettingsStay: "after a planned switch, requests get the same encryption, region and CORS headers",
    FollowerFit: "a lost body is sent again before a copy is confirmed, and no switch leads to a site that lacks a body or room",
    DiscardUndoes: "a discard leaves no tag, ACL or lock of its own, unless it fails for a lock",
    OneWriter: "a secondary takes no writes, and a primary no replicas",
    UnsentReported: "a deposed site reports what it never sent",
    RevocationLasts: "a revocation comes first, and lasts",
}

impl Promise {
    /// The promise of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|one| format!("{one:?}") == name)
    }

    /// Notes that this seed has checked the promise. Call it only where the check could have failed.
    pub fn checked(self) {
        tally::note_check(self);
    }

    /// Whether a lie can break it without being seen for what it is.
    #[must_use]
    pub fn is_liveness(self) -> bool {
        matches!(self, Self::Heals | Self::Ends)
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}: {}", self.sentence())
    }
}
