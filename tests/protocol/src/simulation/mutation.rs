//! Deliberate breakages, each a single point, to prove that the checkers bite.
//!
//! They live in the simulated gateway, node and mover, never in `ring`: what they break is the use that a driver
//! makes of it.

macro_rules! mutations {
    ($($(#[doc = $what:literal])* $variant:ident = $name:literal,)*) => {
        /// A single breakage.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Mutation {
            $($(#[doc = $what])* $variant,)*
        }

        impl Mutation {
            const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

mutations! {
    /// A split read answers the highest value without writing it back.
    NoWriteBack = "no-write-back-on-split-read",
    /// A read takes equal values at different ballots for agreement.
    AgreementByValue = "agreement-by-value",
    /// A condition fails on what a Prepare shows, chosen or not.
    RefuseFromBarePrepare = "412-from-bare-prepare",
    /// A condition fails on a settled value though an own Accept has left.
    RefuseAfterAccept = "412-after-own-accept",
    /// A found own identity is answered without writing the value again.
    DoneWithoutRewrite = "already-done-without-rewrite",
    /// A retry does not look for its own identity.
    RetryAppliedAgain = "retry-applied-again",
    /// An identity that is not found was never there, however much was trimmed.
    AbsenceIsProof = "absence-always-proof",
    /// Over an empty register, what lies below the floor counts as never done.
    SinceIgnoredOverEmpty = "since-ignored-over-empty",
    /// An Accept is acknowledged on arrival.
    AckBeforeFsync = "ack-before-fsync",
    /// A restart forgets the promise horizon.
    PromiseForgotten = "promise-forgotten-on-restart",
    /// A read answers an Accept that is not durable.
    UnsyncedRead = "unsynced-accept-read",
    /// A Prepare is answered as if an Accept on its way to disk were not there.
    UnsyncedHidden = "unsynced-accept-hidden-from-prepare",
    /// A Prepare is answered with an Accept on its way to disk as if it were durable.
    UnsyncedPromised = "unsynced-accept-counted-in-promise",
    /// One member less than a majority is enough.
    QuorumTooSmall = "majority-minus-one",
    /// A doubled reply counts for two replicas.
    CountedTwice = "replica-counted-twice",
    /// A replica answers in any epoch.
    StaleEpoch = "stale-epoch-accepted",
    /// An Accept that another epoch refused is sent again in that epoch, at its old ballot.
    RestampedEpoch = "accept-restamped-in-new-epoch",
    /// An Accept that was refused is sent again at a higher ballot, without a Prepare.
    RestampedBallot = "accept-restamped-at-new-ballot",
    /// A floor does not refuse an Accept.
    FloorLetsAccept = "floor-not-refusing-accept",
    /// A tombstone is dropped when a majority holds it.
    DropOnMajority = "tombstone-dropped-on-majority",
    /// A tombstone is dropped without a floor.
    DropWithoutFloor = "tombstone-dropped-without-floor",
    /// Chunks of a write that a plain read does not show go at once.
    CollectedOnPlainRead = "collected-on-plain-read",
    /// The identity write before chunks go carries no birth bound.
    CollectedWithoutBound = "collected-without-bound",
    /// A birth bound refuses Accepts and lets Prepares through.
    BoundOnAcceptOnly = "bound-on-accept-only",
    /// A birth bound is forgotten on restart.
    BoundForgotten = "bound-forgotten-on-restart",
    /// Chunks go when the identity write is promised, and not yet chosen.
    DeletedBeforeChosen = "deleted-before-chosen",
    /// In `Joint`, the old majority alone decides.
    JointOldAlone = "joint-old-majority-alone",
    /// A new member votes before it has adopted floor and horizon.
    VoteBeforeAdopting = "new-member-votes-before-adopting",
    /// A new member copies the first row that it is shown, chosen or not.
    CopyUnchosen = "copy-of-unchosen-row",
    /// The new layout is committed before the new member has synced.
    StableWithoutSync = "stable-without-sync",
    /// A member that returns in a later epoch keeps its rows and votes at once.
    ReturnsWithRows = "returning-replica-keeps-rows",
    /// Rows are `Stable` with their new members at once, which begin empty.
    JointSkipped = "joint-skipped",
    /// Members that stay count as having copied: a majority of the new set is enough so.
    StayersCounted = "staying-members-counted-as-synced",
    /// What a member has copied in an earlier move of the row counts for the present one.
    SyncedBefore = "synced-in-an-earlier-epoch",
    /// A wiped disk votes on as the member that it was.
    WipedVotes = "wiped-disk-votes-again",
    /// A member drops its rows when it hears that it is to leave.
    LeavesEarly = "leaver-drops-rows-in-joint",
    /// Repair merges: a higher ballot is taken whatever was promised or dropped.
    SweepMerges = "repair-takes-the-higher-ballot",
    /// Tombstones are left out of what replicas compare.
    SweepSkipsTombstones = "tombstones-not-compared",
    /// A layout is committed whatever came since the one that it follows.
    NoCompareAndSet = "layout-without-compare-and-set",
    /// A node that is down is out, whatever else is.
    BrakesIgnored = "brakes-ignored",
    /// A new member takes over neither floor nor horizon, each of which covers for the other.
    FloorNotAdopted = "new-member-without-floor",
    /// A member that stays copies rows, and takes over neither birth bound nor generation.
    StayerAdoptsNothing = "staying-member-adopts-nothing",
    /// A version goes to its row though nobody knows that it was ever chosen.
    RowOfUnchosen = "version-row-of-unchosen",
    /// A version's row is on one replica when the next version takes its place.
    RowOnOneReplica = "version-row-on-one-replica",
    /// Rows are written at ballots of their own, not at that of the proposal that they belong to.
    RowAtFreshBallot = "version-row-at-fresh-ballot",
    /// Rows are written when the next version is chosen, and not before.
    RowAfterwards = "version-row-afterwards",
    /// The register forgets a removed version whose row is still there.
    RemovedForgotten = "removed-version-forgotten-early",
    /// A tombstone that names a removed version is dropped.
    RemovedDropped = "removed-version-dropped-with-its-key",
    /// A listing shows every row that it finds.
    EveryRowListed = "every-version-row-listed",
    /// What was removed last becomes the newest.
    RemovedPromoted = "removed-version-promoted",
    /// Which version comes before the newest is not looked up again when the key has changed.
    PromotedByOldLook = "version-promoted-by-an-old-look",
    /// The version before becomes the newest by a proposal of its own.
    PromotedAfterwards = "version-promoted-by-a-second-proposal",
    /// An older null version stays where another takes its place.
    NullLeftBehind = "null-version-left-behind",
    /// Replicas take a removal as soon as the gateway's clock says that the version's lock has ended.
    LockNotAwaited = "lock-ended-by-the-gateways-clock",
    /// The register forgets an amendment that its row does not have.
    AmendmentForgotten = "amendment-forgotten-early",
    /// A version becomes the newest as its row has it, without its amendment.
    PromotedUnamended = "version-promoted-without-its-amendment",
    /// A row becomes a tombstone though the removal is not known to be chosen.
    DiscardedUnchosen = "row-discarded-before-removal-is-chosen",
}

impl Mutation {
    /// Those that a row is enough to show: all but the last ones.
    #[must_use]
    pub fn of_one_row() -> Vec<Self> {
        let first = Self::ALL
            .iter()
            .take_while(|one| **one != Self::JointSkipped);
        first.copied().collect()
    }

    /// Those that a cluster has to show: what one row cannot, and what is about moves, repair and garbage.
    #[must_use]
    pub fn of_cluster() -> Vec<Self> {
        let shared = [
            Self::JointOldAlone,
            Self::VoteBeforeAdopting,
            Self::CopyUnchosen,
            Self::StableWithoutSync,
            Self::ReturnsWithRows,
            Self::StaleEpoch,
            Self::FloorLetsAccept,
            Self::DropOnMajority,
            Self::DropWithoutFloor,
            Self::CollectedOnPlainRead,
            Self::CollectedWithoutBound,
            Self::AckBeforeFsync,
        ];
        let rest = Self::ALL
            .iter()
            .skip_while(|one| **one != Self::JointSkipped)
            .take_while(|one| **one != Self::RowOfUnchosen);
        shared.iter().chain(rest).copied().collect()
    }

    /// Those that keys with versions have to show.
    #[must_use]
    pub fn of_versions() -> Vec<Self> {
        let all = Self::ALL.iter();
        all.skip_while(|one| **one != Self::RowOfUnchosen)
            .copied()
            .collect()
    }

    /// The mutation of a name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|mutation| mutation.name() == name)
    }
}
