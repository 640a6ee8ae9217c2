//! The table of all findings. `doctor` takes their claims and causes from it, and `ringfort reference` prints it.
//!
//! In JSON a code is a string, so that the findings of other releases pass through unchanged.

use crate::claim::ClaimKind;
use CauseRule::{Any, Failure, Feature, Named, Outage, SameSubject};
use FindingCode::*;

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct FindingDefinition {
    /// The code in JSON and in metrics. It never changes.
    pub name: &'static str,
    /// The kind of claim that it speaks against.
    pub claim: ClaimKind,
    /// What it can follow from. The first rule that finds a problem counts.
    pub causes: &'static [CauseRule],
    /// What has happened.
    pub meaning: &'static str,
    /// What to do in general. The finding itself has the exact command.
    pub remedy: &'static str,
}

/// When a finding is the consequence of a problem in the same report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CauseRule {
    /// The problem has one of these codes.
    Any(&'static [FindingCode]),
    /// It is also about the same node or disk.
    SameSubject(&'static [FindingCode]),
    /// The finding's evidence points to it.
    Named(&'static [FindingCode]),
    /// It is a lost quorum, an absent node, or a dead or full disk.
    Outage,
    /// It is a lost quorum or a full disk, and the job has failed for that reason.
    Failure,
    /// It is about the link, site, subscription, tier or import that the job works on.
    Feature,
}

/// The causes of [`CauseRule::Outage`], worst first.
pub const OUTAGES: [&[FindingCode]; 4] = [QUORUM, NODE_AWAY, DISK_DEAD, &[DiskFull]];
const QUORUM: &[FindingCode] = &[PartitionsWithoutQuorum, RestorePending, RestoreMerging];
const NODE_DOWN: &[FindingCode] = &[NodeSilent, NodeOut, NodeInMaintenance];
const NODE_AWAY: &[FindingCode] = &[NodeSilent, NodeOut, NodeInMaintenance, NodeMissed];
const DISK_DEAD: &[FindingCode] = &[DiskClosed, DiskOut, ClassLost];
const FAIL_REQUESTS: &[FindingCode] =
    &[WritesRefused, KmsKeyUnavailable, TierFailing, VersionsLost];
const SITE_STUCK: &[FindingCode] = &[SiteFailing, SiteRolledBack];

impl FindingCode {
    /// `None` for a code that only another release knows.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Its name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }
}

impl PartialEq<FindingCode> for String {
    fn eq(&self, code: &FindingCode) -> bool {
        self.as_str() == code.name()
    }
}

macro_rules! findings {
    ($(#[doc = $meaning:literal] $code:ident = $name:literal, $claim:ident, $causes:expr, $remedy:literal;)+) => {
        /// What kind of thing is wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum FindingCode {
            $(#[doc = $meaning] $code,)+
        }

        const DEFINITIONS: &[FindingDefinition] = &[$(FindingDefinition {
            name: $name, claim: ClaimKind::$claim, causes: &$causes, meaning: $meaning.trim_ascii(), remedy: $remedy,
        }),+];

        impl FindingCode {
            /// Every code.
            pub const ALL: &[Self] = &[$(Self::$code),+];

            /// Its row of the table.
            pub const fn definition(self) -> &'static FindingDefinition {
                &DEFINITIONS[self as usize]
            }
        }
    };
}

findings! {
    /// Not all of the first nodes have joined.
    NotFormed = "not-formed", Serving, [], "Start the missing nodes with their join tokens.";
    /// Some partitions have too few working replicas, so requests for their keys get 503.
    PartitionsWithoutQuorum = "partitions-without-quorum", Serving, [Named(&[ClassLost, DiskClosed])],
        "Start the nodes that are down. If they are lost for good, follow the finding's steps.";
    /// `cluster restore` has prepared copies, which do not serve yet.
    RestorePending = "restore-pending", Serving, [], "Start all nodes, and run `ringfort unsafe-recover --restored`.";
    /// The restored copies are being merged.
    RestoreMerging = "restore-merging", Serving, [], "Keep all nodes running.";
    /// A recovery has merged keys that another copy lacked.
    PerhapsDeleted = "perhaps-deleted", Serving, [], "List them with `ringfort unsafe-recover --restored`.";
    /// Too many disks of some partitions are full, so writes get 503.
    WritesRefused = "writes-refused", Serving, [Any(&[DiskFull])], "Delete objects, or add a disk or a node.";
    /// No process serves S3.
    S3NotServed = "s3-not-served", Serving, [Any(QUORUM), Any(&[GatewaySilent]), Any(NODE_DOWN)],
        "Start a gateway, or restart a node with `--s3-listen`.";
    /// A process keeps failing its own test of S3.
    ProbeFailing = "probe-failing", Serving, [SameSubject(&[CertificateInvalid, NodeCutOff]), Any(QUORUM), Any(&[ClocksAstray])],
        "Read its log, and check its network. If that shows nothing, restart it.";
    /// Clients' requests keep failing with 500 or 503.
    RequestsFailing = "requests-failing", Serving, [SameSubject(&[ProbeFailing]), Any(QUORUM), Any(FAIL_REQUESTS), Any(&[ClocksAstray])],
        "Remove the cause that it quotes. The log of that process names the requests.";
    /// A gateway keeps refusing requests with 503, because it has too many in progress. It is a note below one request in a hundred.
    Overloaded = "overloaded", Serving, [Any(QUORUM)], "Give the caller that it names a rate limit on bytes, or add a gateway.";
    /// A TLS certificate has expired, or is not valid yet.
    CertificateInvalid = "certificate-invalid", Serving, [SameSubject(&[ClockWrong])], "Renew it. The process reloads its files.";
    /// A clock is so far off that signatures are refused.
    ClockWrong = "clock-wrong", Serving, [], "Set it, and synchronise it with time servers.";

    /// Some versions have too few intact replicas or fragments.
    VersionsLost = "versions-lost", Readable, [], "`ringfort damage list` names them. Restore them, or run `ringfort damage accept`.";
    /// A recovery has lost a bucket's record, but not its objects.
    BucketVanished = "bucket-vanished", Readable, [Outage], "Save the objects with `ringfort extract`, then run `ringfort jobs release`.";
    /// A tier has lost the only copies of some versions.
    TieredBodiesLost = "tiered-bodies-lost", Readable, [], "Put them back into the tier's store, or run `ringfort damage accept`.";
    /// Some versions cannot be decrypted.
    VersionsLackKey = "versions-lack-key", Readable, [Named(&[KmsKeyUnavailable])], "Bring the key back, and run `ringfort damage check`.";
    /// Some versions can be read, but would not survive the loss of a disk.
    ParityWrong = "parity-wrong", Readable, [], "`ringfort damage list` names them, and says how to write them again.";
    /// A disk's files were copied while it ran, and the copy has started without a restore.
    CopyNotRestored = "copy-not-restored", Readable, [], "Stop every node, and run `ringfort cluster restore` on each.";
    /// Some versions may be damaged, and their check has not finished.
    DamageSuspected = "damage-suspected", Readable, [Named(&[TierFailing])], "Bring back what the check waits for, and run `ringfort damage check`.";
    /// The damage log cannot be read.
    DamageUnchecked = "damage-unchecked", Readable, [Any(QUORUM)], "Run `ringfort damage list`.";
    /// The verification of all versions has stood still for an hour, or takes longer than its period.
    VerificationOverdue = "verification-overdue", Readable, [Named(&[JobStalled]), Any(QUORUM)],
        "Check that a gateway runs, and read `ringfort jobs --errors`. If it is slow, use `--index-dir` or raise `--verify-interval`.";

    /// A process cannot get a generation of a key.
    KmsKeyUnavailable = "kms-key-unavailable", Keys, [Named(&[KmsKeyUnavailable, VaultToken])],
        "Restore it at its source. If it is gone for good, run `ringfort kms retire`.";
    /// The keys could not be checked.
    KmsUnchecked = "kms-unchecked", Keys, [Any(QUORUM)], "Run `ringfort kms list` against a gateway.";

    /// A scan or a read did not find some bodies in a tier.
    TierBodiesMissing = "tier-bodies-missing", Tier, [Named(&[TieredBodiesLost])], "Put them back, and run `ringfort tier sweep`.";
    /// Requests to a tier fail, or its moves or scans do.
    TierFailing = "tier-failing", Tier, [Failure], "Run `ringfort tier test`, and remove the cause.";
    /// A tier has not been scanned for three days.
    TierBehind = "tier-behind", Tier, [Any(QUORUM)], "Check that a gateway runs, and run `ringfort tier sweep`.";
    /// At least 1,000 versions wait to move to or from a tier.
    TierBusy = "tier-busy", Tier, [], "Wait. `ringfort tier show` shows the progress.";
    /// A tier holds bodies that no version names.
    TierStranded = "tier-stranded", Tier, [],
        "After a recovery, run `ringfort backup restore --tiered-objects`. Otherwise, look for a running copy of this cluster.";
    /// Earlier metadata backups cannot restore some tiered objects.
    TierBackupOutdated = "tier-backup-outdated", Tier, [], "Run `ringfort tier sweep`, then `ringfort backup create` with `--key-file`.";
    /// The lifecycle rules of a tier's bucket cannot be checked.
    TierRulesUnchecked = "tier-rules-unchecked", Tier, [Any(QUORUM)], "Allow the tier's key `s3:GetLifecycleConfiguration`.";
    /// The tiers, or the definition of one, could not be read.
    TiersUnchecked = "tiers-unchecked", Tier, [Any(QUORUM)], "Run `ringfort tier list` against a process that has the master key.";

    /// Some partitions lack a replica or a fragment.
    PartitionsShort = "partitions-short", Redundant, [Outage], "Wait for the rebuild: `ringfort layout apply --wait`.";
    /// Some replicas have missed writes.
    ReplicasDiffer = "replicas-differ", Redundant, [Outage], "Wait for the next sweep, or run `ringfort repair`.";
    /// The answering process cannot use replicas that the control set can.
    ViewsDiffer = "views-differ", Redundant, [Outage], "Check the network of that process.";
    /// No node of the control set reports on the replicas.
    ReplicationUnknown = "replication-unknown", Redundant, [Any(&[ControlWithoutMajority])], "Start or restart one, unless it has just started.";
    /// A disk is fetching chunks that it lacks.
    ChunksMissing = "chunks-missing", Redundant, [SameSubject(&[DiskFull])], "Wait.";
    /// Some replicas or fragments cannot be rebuilt.
    ChunksLost = "chunks-lost", Redundant, [Named(&[VersionsLost])], "Run `ringfort verify --objects`, and keep every old disk.";
    /// A disk lacks chunks, and makes no progress.
    RepairStalled = "repair-stalled", Redundant, [Named(&[DiskFull]), Outage], "Read `ringfort jobs --errors`, and check the node's network.";
    /// Partitions have to move, but none advances.
    MovesStalled = "moves-stalled", Redundant, [Outage], "Remove the obstacle that the finding names, or add a disk.";
    /// A node is late in comparing its replicas with the others.
    SweepOverdue = "sweep-overdue", Redundant, [Outage], "Run `ringfort repair`.";
    /// A disk's scrub is late.
    ScrubOverdue = "scrub-overdue", Redundant, [SameSubject(DISK_DEAD)], "Run `ringfort scrub`, and check the node's log.";
    /// A disk's scrub cannot finish in its period.
    ScrubTooSlow = "scrub-too-slow", Redundant, [SameSubject(DISK_DEAD)], "Use `--index-dir`, or raise `--background-floor-mib` or `--scrub-interval`.";
    /// A scrub has found damage, and has not repaired it.
    RotUnmended = "rot-unmended", Redundant, [Named(&[VersionsLost])],
        "Run `ringfort scrub` while all nodes are up. If no object needs the damaged chunks, they go after `--orphan-age`, once their upload has ended.";
    /// A disk takes no writes.
    DiskClosed = "disk-closed", Redundant, [Named(&[FolderUnwritable, ControlWithoutMajority])],
        "Do what the finding says: the disk may be intact, or hold the last copy of some data.";
    /// A disk was taken out, so its partitions move away. If it works, it serves them until then.
    DiskOut = "disk-out", Redundant, [],
        "Bring it back in with `ringfort layout apply --use`, or replace it. Keep it until `ringfort status` says `replicated YES`.";
    /// A disk was replaced or lost.
    DiskGone = "disk-gone", Redundant, [Named(&[VersionsLost])], "Keep it until no partition needs it, then run `ringfort layout apply --remove`.";
    /// A disk has only its reserve left.
    DiskFull = "disk-full", Redundant, [], "Free space, or add a disk or a node.";
    /// A disk that is out held the only replicas of some objects.
    ClassLost = "class-lost", Redundant, [], "Bring the disk back. Otherwise, accept their loss with `ringfort unsafe-recover`.";
    /// Fewer disks have a weight than there are replicas.
    TooFewDisksUsed = "too-few-disks-used", Redundant, [], "Run `ringfort layout apply --use`.";
    /// An erasure code needs more disks, nodes or zones than are left.
    CodeDoesNotFit = "code-does-not-fit", Redundant, [Any(&[NodeOut, DiskOut, DiskClosed])], "Replace what is out, or choose a narrower code.";
    /// Objects may still have an earlier erasure code.
    CodeRetired = "code-retired", Redundant, [], "Convert them with `ringfort rewrite relocate`.";
    /// An erasure code has too few partitions to fill the disks evenly.
    CodeOutgrown = "code-outgrown", Redundant, [], "Set the code again, and run `ringfort rewrite relocate`.";

    /// A link cannot send, or its destination is gone or unversioned.
    ReplicationFailing = "replication-failing", RemoteCopy, [Named(SITE_STUCK), Failure],
        "Run `ringfort remote test`. For a lost destination, run `ringfort replication repair`.";
    /// No gateway has worked on a full copy for 15 minutes.
    ReplicationStalled = "replication-stalled", RemoteCopy, [], "Start a gateway, or read `ringfort jobs --errors`.";
    /// A link is more than 15 minutes behind.
    ReplicationBehind = "replication-behind", RemoteCopy, [Any(QUORUM)], "Check that a gateway runs, and that the bandwidth is enough.";
    /// A link waits, because this cluster was recovered.
    ReplicationPaused = "replication-paused", RemoteCopy, [],
        "Run `ringfort replication compare`, copy back what you need, and run `ringfort replication resume`.";
    /// A link waits, because the other site is below feature level 6.
    ReplicationSiteTooOld = "replication-site-too-old", RemoteCopy, [Named(SITE_STUCK)], "Upgrade that site, and raise its level.";
    /// Some keys cannot be sent.
    ReplicationKeysFailing = "replication-keys-failing", RemoteCopy, [],
        "Remove the causes that `ringfort replication show` names, and run `ringfort replication repair`.";
    /// A check has found that the copy differs.
    ReplicationIncomplete = "replication-incomplete", RemoteCopy, [], "Run `ringfort replication repair`.";
    /// Some keys read differently at the follower, so a planned switch may be refused.
    ReplicationKeysDiffer = "replication-keys-differ", RemoteCopy, [], "Run `ringfort replication unsent` there, with and without `--erased`.";
    /// Events have expired unsent, so deletions may be missing.
    ReplicationGap = "replication-gap", RemoteCopy, [], "Run `ringfort replication compare`, and then repeat it with `--accept`.";
    /// A rule replicates the deletion of versions, but its remote does not allow that.
    ReplicationDeletesWithheld = "replication-deletes-withheld", RemoteCopy, [], "Give the remote `--allow-version-deletes`, or change the rule.";
    /// The check of a copy is late, or keeps failing.
    ReplicationCheckOverdue = "replication-check-overdue", RemoteCopy, [Named(SITE_STUCK), Any(QUORUM)],
        "Check that a gateway runs, and that the remote's key may list versions.";
    /// The links could not be read.
    ReplicationUnchecked = "replication-unchecked", RemoteCopy, [Any(QUORUM)], "Run `ringfort replication show`.";
    /// A bucket is read-only while it hands over to the other site.
    ReplicationHandingOver = "replication-handing-over", RemoteCopy, [], "Wait.";
    /// Another site has taken over, and may lack changes that were made here.
    ReplicationUnsent = "replication-unsent", RemoteCopy, [], "List them with `ringfort replication unsent`, then keep or discard them.";
    /// A bucket is the leader here, but a site for which there is no remote claims a later term.
    ReplicationTwoPrimaries = "replication-two-primaries", RemoteCopy, [],
        "Choose one, with `ringfort replication standby` or `ringfort replication promote`.";
    /// A follower has not heard from its leader for 15 minutes.
    ReplicationPrimarySilent = "replication-primary-silent", RemoteCopy, [],
        "Check the other site. If it is lost, run `ringfort replication promote`.";
    /// This site has agreed to follow another, which has not called yet.
    SiteInvited = "site-invited", RemoteCopy, [], "Run `ringfort site create` there, or `ringfort site delete` here.";
    /// Identities and settings do not reach the follower.
    SiteFailing = "site-failing", RemoteCopy, [], "Remove the cause, and run `ringfort site sync`.";
    /// This site was recovered or rolled back, and may have lost revocations.
    SiteRolledBack = "site-rolled-back", RemoteCopy, [], "Promote the other site, and pair them again from there.";
    /// The comparison of the sites is late.
    SiteCheckOverdue = "site-check-overdue", RemoteCopy, [], "Run `ringfort site sync` at the leading site.";
    /// The follower has something else under the same name.
    SiteConflict = "site-conflict", RemoteCopy, [], "At the follower, run `ringfort site sync --move-aside BUCKET`, or save it and delete it. Then run `ringfort site sync` at the leader.";
    /// Something was changed only at the follower.
    SiteChanged = "site-changed", RemoteCopy, [], "Repeat the change at the leading site, or run `ringfort site sync --overwrite`.";
    /// Both sites had changed the same item, and the leader's change has won.
    SiteReplaced = "site-replaced", RemoteCopy, [], "Repeat any revocation at the leader. `ringfort site sync --overwrite` ends the finding. For rights, add `--revive replaced/ITEM`.";
    /// The follower could not apply an identity or a setting.
    SiteRefused = "site-refused", RemoteCopy, [], "Define there what `ringfort site show` says is missing.";
    /// Some buckets no longer follow, but still hold objects.
    SiteBucketsClosed = "site-buckets-closed", RemoteCopy, [], "Clone what you need from their snapshots. Then empty and delete them, as the reference on paired sites describes.";
    /// After a switch, only the follower has some buckets.
    SiteBucketsUnsent = "site-buckets-unsent", RemoteCopy, [], "Switch back, delete them there, or exclude them from the pairing.";

    /// Events cannot be delivered to a target.
    FeedFailing = "feed-failing", Events, [Failure], "Repair the receiver, until `ringfort target test` passes.";
    /// Events reach a target late.
    FeedBehind = "feed-behind", Events, [Any(QUORUM)], "Check that a gateway runs, and that the receiver keeps up.";
    /// Events expired unsent, were damaged, or were lost in a recovery.
    FeedGap = "feed-gap", Events, [], "Let the receiver catch up from a listing, and run `ringfort bucket feed accept-gaps`.";

    /// An import waits for its last pass.
    ImportWaiting = "import-waiting", Import, [], "Stop the source's writers, and run `ringfort import finish`.";
    /// An import has stopped, and needs a decision.
    ImportBlocked = "import-blocked", Import, [], "Do what the finding says, or run `ringfort import cancel`.";
    /// Some items could not be imported.
    ImportItemsFailed = "import-items-failed", Import, [], "Remove the causes that `ringfort import show` names, and run `ringfort import sync`.";
    /// An import cannot go on.
    ImportFailing = "import-failing", Import, [Failure], "Remove the cause. It then resumes.";

    /// A snapshot is not final after 10 minutes.
    SnapshotNotFinal = "snapshot-not-final", Snapshots, [Outage], "Bring back the nodes and disks that are away, or take them out.";
    /// A scheduled snapshot is more than 10 minutes late.
    SnapshotScheduleLate = "snapshot-schedule-late", Snapshots, [Any(QUORUM)], "Check that a gateway runs, and read `ringfort jobs --errors`.";
    /// A schedule cannot take its next snapshot: the bucket has 256, or its versioning is suspended.
    SnapshotScheduleBlocked = "snapshot-schedule-blocked", Snapshots, [], "Remove the cause, or run `ringfort snapshot schedule delete`.";
    /// A recovery may have lost snapshots, so their versions are held.
    SnapshotRecoveryHold = "snapshot-recovery-hold", Snapshots, [], "Copy what you need, and run `ringfort snapshot release`.";
    /// A bucket has a schedule, but no rule that expires all older versions.
    SnapshotVersionsPileUp = "snapshot-versions-pile-up", Snapshots, [], "Run `ringfort snapshot expire`, unless you want every version.";

    /// A job keeps failing at one item, or hangs.
    JobStalled = "job-stalled", Jobs, [Feature, Failure], "Remove the cause. If the job hangs, restart its process.";
    /// A job of one process keeps failing, or panics.
    JobFailing = "job-failing", Jobs, [SameSubject(&[FolderUnwritable]), Outage], "Remove the cause that `ringfort jobs --errors` shows.";
    /// A clone is being filled, and is read-only until then.
    CloneRunning = "clone-running", Jobs, [], "Wait.";
    /// A clone cannot go on.
    CloneWaiting = "clone-waiting", Jobs, [], "Remove the cause, or run `ringfort bucket clones cancel`.";
    /// A clone has ended without all of its objects.
    CloneIncomplete = "clone-incomplete", Jobs, [], "`ringfort bucket clones show` says why, and how to keep or delete it.";

    /// A node runs at a new address, or with another node's disks, and the layout does not say so yet.
    NodeMoving = "node-moving", Cluster, [], "If most nodes have moved, give each `--peer` and `--moved-from`. If it is a copy, stop it.";
    /// A node does not answer.
    NodeSilent = "node-silent", Cluster, [Named(QUORUM), SameSubject(&[AddressOfAnotherCluster])],
        "Start it. If it is lost for good, run `ringfort layout apply --out`.";
    /// A node was taken out.
    NodeOut = "node-out", Cluster, [Named(QUORUM), SameSubject(&[AddressOfAnotherCluster])],
        "Start it, and it comes back in. If it is lost for good, or a recovery gave it up, remove or replace it.";
    /// A node is in maintenance, so its data is not rebuilt elsewhere.
    NodeInMaintenance = "node-in-maintenance", Cluster, [Named(QUORUM)], "When you have finished, run `ringfort layout apply --in`.";
    /// A node answers this process, but not other nodes.
    NodeMissed = "node-missed", Cluster, [Any(&[NodeCutOff])], "Check the network between the nodes.";
    /// A node answers, but cannot call most of the others.
    NodeCutOff = "node-cut-off", Cluster, [], "Check its firewall and its name servers.";
    /// A node was started again after its removal.
    RemovedNodeRunning = "removed-node-running", Cluster, [], "Stop it. To use it again, empty its folders and join with a new token.";
    /// A gateway has fallen silent in the last ten minutes, without stopping.
    GatewaySilent = "gateway-silent", Cluster, [Any(QUORUM)], "Start it, or check its network.";
    /// A process has crashed at least three times in the last hour.
    ProcessCrashing = "process-crashing", Cluster, [], "Read its log and the kernel's, and check its memory limit.";
    /// A `--data` folder is full or read-only, or a folder has no free inodes.
    FolderUnwritable = "folder-unwritable", Cluster, [], "Make room on its file system, or mount it for writing.";
    /// A TLS certificate expires within two weeks.
    CertificateExpiring = "certificate-expiring", Cluster, [], "Renew it.";
    /// A quota has refused a write within a day. It is a note if that was over 15 minutes ago, and a tenth is free.
    QuotaExceeded = "quota-exceeded", Cluster, [], "Raise it with `ringfort bucket quota` or `ringfort account quota`, or delete what `ringfort du` shows.";
    /// A bucket or an account uses at least 90 % of a quota.
    QuotaNearlyFull = "quota-nearly-full", Cluster, [], "Raise it with `ringfort bucket quota` or `ringfort account quota`, or delete what `ringfort du` shows.";
    /// A client has used an expired access key within a day. It is a note for a key that was made for a day or less.
    KeyExpired = "key-expired", Cluster, [], "Give the client a new key with `ringfort key create`. Then delete or disable the old one.";
    /// An access key expires within 31 days. It is a problem in the last week of a key that is in use, and was made for more than a day.
    KeyExpiring = "key-expiring", Cluster, [], "Give the client a new key with `ringfort key create`. Then delete or disable the old one.";
    /// Quotas or access keys could not be checked.
    LimitsUnchecked = "limits-unchecked", Cluster, [Any(QUORUM)], "Run `ringfort account list` and `ringfort key list`.";
    /// A node is back, and is being watched.
    NodeReturning = "node-returning", Cluster, [], "Wait.";
    /// A node has gone down at least three times recently.
    NodeFlaps = "node-flaps", Cluster, [], "Check its log, its memory and its network.";
    /// The answering process is not ready, although every partition has a quorum.
    NotReady = "not-ready", Cluster, [Any(NODE_AWAY)], "Check its network and its log.";
    /// Another cluster answers at a node's address.
    AddressOfAnotherCluster = "address-of-another-cluster", Cluster, [], "Save what clients wrote to it, stop it, and start the node.";
    /// Another cluster expects one of its nodes at this address.
    CalledByAnotherCluster = "called-by-another-cluster", Cluster, [], "Join that cluster instead, or remove the node from it.";
    /// The control set cannot decide, so nothing joins, moves or is rebuilt.
    ControlWithoutMajority = "control-without-majority", Cluster, [Named(NODE_DOWN), Any(&[RecoveryPending, ControlLost])], "Start its nodes.";
    /// The control set would not survive another failure.
    ControlWithoutMargin = "control-without-margin", Cluster, [Named(NODE_DOWN)],
        "Start its nodes, or choose others with `ringfort layout apply --control`.";
    /// A node has lost its `control` file.
    ControlLost = "control-lost", Cluster, [], "Replace it in the control set.";
    /// The control set has an even number of nodes.
    ControlEven = "control-even", Cluster, [], "Choose an odd number with `ringfort layout apply --control`.";
    /// One node decides the layout, although three could.
    ControlAlone = "control-alone", Cluster, [], "Choose three with `ringfort layout apply --control`.";
    /// One zone holds the majority of the control set.
    ControlInOneZone = "control-in-one-zone", Cluster, [], "Spread it with `ringfort layout apply --control`.";
    /// A recovery was started, but is not in effect.
    RecoveryPending = "recovery-pending", Cluster, [], "Repeat `ringfort unsafe-recover`, or end it with `--abandon`.";
    /// There are fewer zones than replicas.
    TooFewZones = "too-few-zones", Cluster, [], "Add nodes in other zones, or correct their names.";
    /// Some processes use an older layout.
    LayoutBehind = "layout-behind", Cluster, [], "If it lasts, check their connection to the control set.";
    /// Moves that only balance or empty nodes are paused.
    MovesPaused = "moves-paused", Cluster, [], "Run `ringfort layout resume`.";
    /// Processes run different releases.
    ReleasesMixed = "releases-mixed", Cluster, [], "Finish the upgrade.";
    /// Clocks differ by more than half of what is allowed.
    ClocksAstray = "clocks-astray", Cluster, [Any(&[ClockWrong])], "Synchronise all machines with the same time servers.";
    /// A clock was more than a minute ahead, or is behind now.
    HorizonAhead = "horizon-ahead", Cluster, [], "Check the date on all machines.";
    /// Deleted rows are kept, because a replica was away.
    GarbageWaits = "garbage-waits", Cluster, [Outage], "Bring it back, or remove it from the layout.";
    /// Some disks have no weight, and get no data.
    DisksUnused = "disks-unused", Cluster, [], "Run `ringfort layout apply` with `--use` or `--remove`.";
    /// A disk is much larger than its weight, as after it has replaced a smaller one.
    DiskUnderweight = "disk-underweight", Cluster, [], "Run `ringfort layout apply --use`, unless you chose that weight.";
    /// Less than a tenth of a disk is free, or less than twice its reserve.
    DiskNearlyFull = "disk-nearly-full", Cluster, [], "Free space, or add a disk or a node.";
    /// A disk may have spun down, so nothing checks that it works.
    DiskResting = "disk-resting", Cluster, [SameSubject(DISK_DEAD)], "`ringfort scrub` wakes and checks it.";
    /// A disk's fsyncs are slow.
    DiskSlow = "disk-slow", Cluster, [SameSubject(DISK_DEAD)], "Check the device, and what else uses it.";
    /// A process cannot write its log.
    LogFailing = "log-failing", Cluster, [], "Free space for it, or repair the program that reads it.";
    /// A process has dropped log lines in the last day.
    LogLinesDropped = "log-lines-dropped", Cluster, [], "If it recurs, give the log more room or a faster reader.";
    /// A target of the audit log has failed for ten seconds, or has lost records within a day.
    AuditTargetFailing = "audit-target-failing", Cluster, [], "Repair the target. Look for lost records in the process's own log.";
    /// A process lacks a setting that the store has recorded, or runs with another value.
    SettingsConflict = "settings-conflict", Cluster, [], "Restart it with the settings that `ringfort status` shows, or state the new ones on every process.";
    /// The store's default compression has no effect, because the feature level is too low.
    CompressionWaits = "compression-waits", Cluster, [], "Once you no longer need to go back to the previous release, run `ringfort layout apply --level 7`.";
    /// A start has not applied a value from a variable or a set-up file, because that may undo a revocation.
    StaleSecret = "stale-secret", Cluster, [], "Correct the variable or the file, and restart. Or set the value with the command that the finding names.";
    /// A disk takes five times as long as the others to answer.
    DiskLagging = "disk-lagging", Cluster, [SameSubject(&[DiskSlow])], "Check the device, and what else uses it. `ringfort trace` shows who waits.";
    /// Calls to a node take five times as long as others, and it reports no slow disk.
    LinkLagging = "link-lagging", Cluster, [], "Check the link at both ends. `ringfort trace --by caller` shows who uses the bandwidth.";
    /// Calls take five times as long as others, and a process at one of their ends is short of CPU time.
    ProcessorsBusy = "processors-busy", Cluster, [], "Check with `top` what uses that machine's processors. Reduce the load, or add cores or gateways.";
    /// Objects are encrypted with keys that exist only on the nodes.
    KmsKeyNotExported = "kms-key-not-exported", Cluster, [], "Run `ringfort kms export`, and keep the file elsewhere.";
    /// The disks are pinned for a backup, and free no space.
    BackupPinned = "backup-pinned", Cluster, [], "Once the copy has ended, run `ringfort backup unpin`.";
    /// A node has started with a backup's pin, whose deadline has passed.
    BackupPinOverdue = "backup-pin-overdue", Cluster, [], "If the store is a backup that has booted, restore it. Otherwise run `ringfort backup unpin`.";
    /// A backup's pin has expired, or a full disk has broken it.
    BackupPinEnded = "backup-pin-ended", Cluster, [], "Run `ringfort backup unpin`. Then pin and copy again.";
    /// Background jobs delete nothing after a restore, a recovery, or a start with a backup's pin.
    DeletionsHeld = "deletions-held", Cluster, [], "Run `ringfort jobs release --dry-run`, save what you need, and do what it prints.";
    /// Some nodes lack built-in keys.
    KmsKeyNotCopied = "kms-key-not-copied", Cluster, [Any(NODE_AWAY)], "If it lasts, check that their `--data` folders can be written.";
    /// Keys share a device with the data that they encrypt.
    KmsKeyBesideData = "kms-key-beside-data", Cluster, [], "If that matters, keep them in a file or in Vault.";
    /// The gateways' key files differ.
    KmsFilesDiffer = "kms-files-differ", Cluster, [], "Add to each file the lines that it lacks. Remove none.";
    /// A process has an external source of keys, but the master key is still on the nodes.
    MasterKeyBuiltIn = "master-key-built-in", Cluster, [], "Run `ringfort kms rotate master` with `--source`.";
    /// A file holds a secret that the external master key does not seal.
    SecretOnDisk = "secret-on-disk", Cluster, [], "Save it elsewhere, and remove it with `shred -u`.";
    /// A Vault token is about to expire, or cannot be renewed.
    VaultToken = "vault-token", Cluster, [Named(&[VaultToken])], "Put a periodic token into `--vault-token-file`.";
    /// Nobody can sign in through the OpenID Connect provider, because it does not answer.
    ProviderUnusable = "provider-unusable", Cluster, [], "Check the provider and the network.";
    /// The check of the directory fails, leaves somebody out, or is late. People's keys will pause, or have paused.
    DirectoryUnchecked = "directory-unchecked", Cluster, [Any(QUORUM), Named(&[SiteFailing])],
        "Remove the cause that it quotes, or start a gateway with `--ldap-url`. Keys resume after the next check.";
    /// The directory no longer finds most people, so their keys are suspended. It is a note if that is only one person.
    PeopleMissing = "people-missing", Cluster, [], "Correct the base DN or the filter for users. Delete the users of those who have left.";
    /// The search for groups misses some that people may still be in, so only their denials apply.
    PeopleGroupsUnconfirmed = "people-groups-unconfirmed", Cluster, [], "Correct the base DN or the filter for groups, or the link of a group that has moved.";
    /// The keys of some imported people wait for their provider, or those of OpenID Connect people need a new sign-in or a missing policy.
    PeopleKeysPausing = "people-keys-pausing", Cluster, [], "Ask those people to sign in to the console, or create the policy that it names.";
    /// A claim of any kind needs action, and no other finding says why.
    ClaimUnmet = "claim-unmet", Cluster, [], "Read `ringfort status --verbose` and `ringfort jobs --errors`.";
}
