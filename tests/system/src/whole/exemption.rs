//! Every case in which a check is skipped or a failure is let pass. A checker has no other way to excuse the product.

use super::promise::Promise;
use super::tally;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why an exemption exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ground {
    /// The product is wrong. The fix removes the exemption.
    KnownFault,
    /// The promise does not cover the case.
    Design,
}

macro_rules! exemptions {
    ($($name:ident: $($promise:ident)|+, $ground:ident, $reason:literal;)*) => {
        /// A case in which the product is not held to a promise.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Exemption {
            $(#[doc = $reason] $name,)*
        }

        impl Exemption {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            const ROWS: &[(&[Promise], Ground, &'static str)] =
                &[$((&[$(Promise::$promise),+], Ground::$ground, $reason),)*];
        }
    };
}

exemptions! {
    // The cluster
    DamagedCopyNotRestored: Restores, Design, "with `--atomic` or `--to-pin`, a restore may refuse the copy of a disk that has lost synced bytes";
    NoRoomToStart: DisksReopen, Design, "a node without a reserve file, on a full file system, may ask for room before it starts";
    SingleReplica: SurvivesClocks, Design, "with fewer than three replicas, writes need every node";
    FirstWriteAfterJump: SurvivesClocks | AdviceHeals, Design, "after clocks were ahead, a gateway's first write to a partition may get SlowDown";
    SkewedRequests: ValidAnswers, Design, "a gateway whose clock is far off refuses signatures";
    FutureGarbage: Heals, Design, "replicas differ in garbage that is dated far ahead, so their chunks are not compared";
    FailedPartRots: Heals, Design, "the only copy of a failed part cannot be mended, and stays until its upload ends";
    RevocationUnfinished: StartsWeakenNothing, Design, "a revocation that has not reported success takes up to a minute to reach every gateway";

    // One disk
    FullBeforeUpgrade: FullDiskHeals, Design, "a disk that another program has filled before it had a reserve file cannot record a delete";

    // Incidents
    CatalogWithoutQuorum: OutageStaysPartial, Design, "every request needs the catalog, and the stopped nodes are its majority";
    KeyWithoutQuorum: OutageStaysPartial, Design, "the stopped nodes are the majority of the key's partition";

    // Health and administration
    NoReportAmidFaults: ReportConsistent, Design, "a gateway that is down or cut off gives no report";
    LossAtAnotherStore: NoFalseAlarm, Design, "a loss that is reported while a tier loses bodies may be real";
    NowhereToMove: DrainEmpties, Design, "a move waits or is refused if no other node can take the data";
    ChangedDuringSearch: SearchMatches, Design, "a replica or an expiry has changed the bucket during the search";

    // Objects
    FutureVersions: RulesWork, Design, "a version that is dated far ahead expires only after that date";
    ExpiryAwaitsLink: RulesWork, Design, "rules spare unsent versions, and after a recovery or a lost destination, the link waits for an operator";
    ExpiryByWrongClocks: NoEarlyExpiry, Design, "ages follow the cluster's clocks, which were wrong by more than the bound";
    RetentionByWrongClocks: LocksHold, Design, "retentions follow the cluster's clocks, which were wrong by more than the bound";

    // Change feeds
    FeedGapAfterRecovery: FeedComplete, Design, "a recovery starts a new log, and has told the consumer of the gap";

    // Snapshots
    RewoundObjectExpires: RewindMatches, Design, "a lifecycle rule expires an object between its restore and the comparison";

    // Other stores
    LateWriteAtPlainStore: ReplicaComplete, Design, "a store that is no Ringfort has applied a request for this key after its sender gave up";
    LostHistoryNotRefilled: ReplicaComplete, Design, "only a Ringfort takes a lost version below a newer one";
    ExpiryStaysLocal: ReplicaComplete, Design, "what lifecycle rules remove stays at the destination";
    RecoveryLosesDeletions: ReplicaComplete, Design, "a recovery can lose the events of deletions";
    RecoveryStrandsBodies: TierMatches, Design, "a body from before a recovery stays, because it may be a lost version's last copy";
    TierScanSamples: StoreLossReported, Design, "a scan reads only 16 bodies whole, so a larger tier loses a byte instead of a bit";

    // Two sites
    RetentionKept: CopyEqual, Design, "without `site mirror`, a follower keeps a retention until it ends by the follower's clocks";
    RewriteStaysLocal: CopyEqual, Design, "each site encrypts by its own rewrites and its own default, and a switch asks for equal encryption";
    ComplianceStays: SwitchWorks, Design, "no step undoes a COMPLIANCE retention that a deposed site never sent";
    ExpiredCopyRevived: FollowerMirrors, Design, "a rollback or an unsent erasure has revived an object whose key the leader no longer has, and no comparison may erase it";
    OlderCopyKept: SwitchInvisible, Design, "an erased version stays at one site until it is sent back, and no switch makes it current, if the pair lacks `--version-deletes` or an accident has lost its erasure";
    UnsentKept: SwitchInvisible, Design, "a deposed site shows the unsent changes that it has reported and kept";
    RulesRunApart: SwitchInvisible, Design, "a rule or a tier that applies to this version has got further at one site, but no follower has removed what its leader has";
    RoundRepeated: SwitchWorks, Design, "a command may fail amid faults, if it works at rest";
    DatesAfterJump: SiteOrder, Design, "after a clock has jumped, dates do not order two sites' writes";
    PromotionAfterJump: SwitchComplete, Design, "a promotion's time follows the old leader's clocks, and those of a majority have jumped";
    WriteDatedAhead: ForeignStays, Design, "a write that a wrong clock has dated ahead passes for the later one";
}

impl Exemption {
    /// The exemption of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|one| format!("{one:?}") == name)
    }

    /// Counts a use, and returns whether the exemption is on.
    ///
    /// Ask last, once its case is known to apply. For a known fault, ask only after the check has failed: the count then says
    /// how often seeds find the fault.
    #[must_use]
    pub fn excuses(self) -> bool {
        tally::note_use(self)
    }

    /// The promises that it weakens, the main one first.
    #[must_use]
    pub fn promises(self) -> &'static [Promise] {
        Self::ROWS[self as usize].0
    }

    /// Whether the product or the promise falls short.
    #[must_use]
    pub fn ground(self) -> Ground {
        Self::ROWS[self as usize].1
    }

    /// Its case, in a sentence.
    #[must_use]
    pub fn reason(self) -> &'static str {
        Self::ROWS[self as usize].2
    }
}

impl fmt::Display for Exemption {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.promises().iter().map(|it| format!("{it:?}")));
        let (promises, ground, reason) = (names.join(" and "), self.ground(), self.reason());
        write!(formatter, "{self:?} ({ground:?}, of {promises}): {reason}")
    }
}
