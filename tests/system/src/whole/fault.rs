//! The kinds of fault that a seed can draw.

use super::feature::Feature;
use serde::{Deserialize, Serialize};

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Fault {
            $($(#[$doc])* $name,)*
        }

        impl Fault {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

faults! {
    /// One process does not reach another, which does reach it, or does not.
    Cut,
    /// A node reaches nobody, and nobody it.
    Isolated,
    /// Many messages are late, and some are lost.
    Storm,
    /// A node loses power.
    PowerLoss,
    /// A node loses power in the middle of an operation of its disk.
    TornWrite,
    /// A node's process dies, and its machine goes on.
    Killed,
    /// All nodes lose power at once.
    Blackout,
    /// A gateway dies.
    GatewayKilled,
    /// A disk's syncs take long.
    SlowDisk,
    /// A disk has no room left.
    FullDisk,
    /// A clock is wrong, within the bound.
    ClockWithin,
    /// A clock is wrong by more than that.
    ClockBeyond,
    /// Clocks are wrong by minutes or days, one or most or all of them together, and right again while everything runs.
    ClocksFar,
    /// A node dies, and one bit or one whole copy of a small file is damaged. It may be restarted several times in a row.
    FlippedBit,
    /// Bits flip in what a disk holds.
    Rot,
    /// A disk's syncs fail.
    FailedSync,
    /// A disk is exchanged for an empty one.
    EmptyDisk,
    /// A disk gets another share of the partitions, or gives up all that it has, and takes them back.
    Reweighed,
    /// Partitions get another number of replicas, and theirs back.
    Resized,
    /// The storage class of the clients' objects is defined, or gets other replicas or zones.
    Reclassed,
    /// A disk has no room left, and its syncs take long.
    FullAndSlow,
    /// The next write to a disk's index fails while clients read: in a checkpoint, or while the index is being copied.
    FailedCheckpoint,
    /// A node rebuilds its index, and loses power in the middle of that.
    TornRebuild,
    /// A disk's writes do not return, and sometimes neither do its reads.
    HungDisk,
    /// The gateways' clocks are wrong by up to ten minutes, so briefly that requests outlast it.
    ClockSpike,
    /// New bodies get another erasure code, or replicas.
    Recoded,
    /// All disks have only their reserve left.
    AllDisksFull,
    /// A chunk rots or vanishes on too many disks.
    LostChunk,
    /// An older generation of a key leaves the key file.
    LostKey,
    /// As many nodes stop as the health report allows.
    StoppedNode,
    /// The same after writes have passed a full disk, and while another node is rebuilt.
    ThinMargin,
    /// A node is drained, possibly while another is dead or no disk has room.
    Drain,
    /// The cluster rebalances, or converts its bodies to another code. Nothing is wrong.
    Reshaped,
    /// Clients fail for half a minute, while every node and disk is well.
    Unserved,
    /// Another store does not answer.
    StoreDown,
    /// Another store loses requests and answers.
    StoreFlaky,
    /// Another store denies requests.
    StoreDenies,
    /// Another store loses what it had acknowledged.
    StoreLoses,
    /// Another store takes writes of its own.
    StoreWrites,
    /// A node gets a new address.
    Moved,
    /// All nodes get other addresses at once, most of them each other's.
    AllMoved,
    /// A node loses its system disk, and joins again with its data disk.
    Reinstalled,
    /// A node may get an `--index-dir`. Then its index is lost, goes back in time, or is exchanged for another disk's.
    WrongIndex,
    /// Sectors of a disk's log or index cannot be read, and neither can their folios in the page cache.
    BadSector,
    /// A disk's cable slips, and the disk is marked out. It returns through `layout apply --use`.
    ReturningDisk,
    /// Several disks get a little damage at once. Their nodes then restart, crash or rebuild their indexes.
    ScatteredDamage,
    /// Two nodes, links or disks fail until an operator follows the printed steps.
    DoubleFault,
    /// The company's directory refuses connections, hangs or is slow.
    DirectoryDown,
    /// Its answers are truncated, or the filter for users or groups is wrong.
    DirectoryWrong,
    /// The only disk fills with objects.
    FilledByObjects,
    /// It fills with versions, and then gets delete markers.
    FilledByMarkers,
    /// Another program takes all of its free space.
    FilledByOthers,
    /// One of its sectors fails, with the record of a bucket, an access key or an encryption key in it.
    CatalogSector,
    /// Any one of its sectors fails.
    AnySector,
    /// A server comes back from a copy that was made while it was stopped.
    StoppedCopy,
    /// The same, but earlier copies went to the same place, and their files were never deleted.
    MirrorCopy,
    /// A server comes back from a snapshot of its file system, with or without a pin.
    SnapshotCopy,
    /// A server comes back from files that were copied under a pin, while a client wrote.
    PinnedCopy,
    /// Somebody starts that copy before its restore, and may write to it.
    StartedCopy,
}

/// The features that use another store.
const WITH_STORES: &[Feature] = &[Feature::Tiers, Feature::Replication, Feature::Import];

impl Fault {
    /// Those that only seeds with features draw, each with the features of which it needs one, and its chance in permille.
    pub(super) const OF_FEATURES: &[(Self, &[Feature], u64)] = &[
        (Self::AllDisksFull, &[Feature::FullDisks], 1_000),
        (Self::AllDisksFull, &[Feature::FullDisks], 1_000),
        (Self::StoreDown, WITH_STORES, 300),
        (Self::StoreFlaky, WITH_STORES, 300),
        (Self::StoreDenies, WITH_STORES, 300),
        (Self::StoreLoses, WITH_STORES, 300),
        (Self::StoreWrites, WITH_STORES, 300),
        (Self::StoreDown, &[Feature::TwoSites], 800),
        (Self::StoreFlaky, &[Feature::TwoSites], 400),
        (Self::StoreLoses, &[Feature::TwoSites], 400),
        (Self::StoreWrites, &[Feature::TwoSites], 700),
        (Self::DirectoryDown, &[Feature::People], 650),
        (Self::DirectoryWrong, &[Feature::People], 650),
    ];

    /// Those that strike a cluster at rest, so that the truth is known, each with its weight. A seed draws at most one.
    pub(super) const STAGED: [(Self, u64); 6] = [
        (Self::LostChunk, 4),
        (Self::LostKey, 2),
        (Self::StoppedNode, 1),
        (Self::ThinMargin, 3),
        (Self::Drain, 2),
        (Self::Reshaped, 1),
    ];

    /// Those that strain the engine. Each is drawn by itself.
    pub(super) const OF_THE_ENGINE: [Self; 5] = [
        Self::FullAndSlow,
        Self::FailedCheckpoint,
        Self::TornRebuild,
        Self::HungDisk,
        Self::WrongIndex,
    ];

    /// The ways in which the only disk of a store fills.
    pub(super) const FILLS: [Self; 3] = [
        Self::FilledByObjects,
        Self::FilledByMarkers,
        Self::FilledByOthers,
    ];
    /// The ways in which it loses a sector.
    pub(super) const SECTORS: [Self; 2] = [Self::CatalogSector, Self::AnySector];
    /// The ways in which it is backed up.
    pub(super) const COPIES: [Self; 4] = [
        Self::StoppedCopy,
        Self::MirrorCopy,
        Self::SnapshotCopy,
        Self::PinnedCopy,
    ];

    /// Whether only one process on one disk meets it.
    pub(super) fn is_of_one_disk(self) -> bool {
        let kinds = [&Self::FILLS[..], &Self::SECTORS, &Self::COPIES];
        self == Self::StartedCopy || kinds.iter().any(|it| it.contains(&self))
    }

    /// The fault of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|one| format!("{one:?}") == name)
    }

    /// Whether it is drawn with the others. `Settings` draws the rest separately.
    pub(super) fn is_drawn(self) -> bool {
        !matches!(
            self,
            Self::Resized
                | Self::Reclassed
                | Self::ClocksFar
                | Self::ClockSpike
                | Self::FlippedBit
                | Self::Recoded
                | Self::Moved
                | Self::AllMoved
                | Self::Reinstalled
                | Self::BadSector
                | Self::ReturningDisk
        ) && !Self::OF_THE_ENGINE.contains(&self)
            && !self.strikes_at_rest()
            && !Self::OF_FEATURES.iter().any(|(fault, ..)| *fault == self)
    }

    /// Whether it waits until the clients have finished and the cluster is at rest.
    pub(super) fn strikes_at_rest(self) -> bool {
        self.is_staged()
            || self.is_of_one_disk()
            || matches!(self, Self::ScatteredDamage | Self::DoubleFault)
    }

    /// Whether it strikes the company's directory, which the part of the people does by itself.
    pub(super) fn is_of_directory(self) -> bool {
        matches!(self, Self::DirectoryDown | Self::DirectoryWrong)
    }

    /// Whether it tests the health report of a cluster at rest.
    pub(super) fn is_staged(self) -> bool {
        self == Self::Unserved || Self::STAGED.iter().any(|(fault, _)| *fault == self)
    }

    /// Whether a disk may lose what it had synced.
    pub(super) fn destroys(self) -> bool {
        self.needs_scrub() || matches!(self, Self::FailedSync | Self::EmptyDisk)
    }

    /// Whether its damage can stay hidden until a scrub.
    pub(super) fn needs_scrub(self) -> bool {
        matches!(self, Self::Rot | Self::BadSector)
    }

    /// Whether it changes stored bytes, or makes them unreadable.
    pub(super) fn damages(self) -> bool {
        self.needs_scrub()
            || matches!(
                self,
                Self::FlippedBit
                    | Self::LostChunk
                    | Self::ScatteredDamage
                    | Self::CatalogSector
                    | Self::AnySector
            )
    }

    /// Whether it can begin and yet have no effect, as a torn write does on an idle disk.
    pub(super) fn can_miss(self) -> bool {
        matches!(
            self,
            Self::TornWrite
                | Self::FlippedBit
                | Self::Rot
                | Self::FailedSync
                | Self::FailedCheckpoint
                | Self::TornRebuild
                | Self::BadSector
                | Self::ReturningDisk
                | Self::ScatteredDamage
        )
    }

    /// Whether people may have to do something afterwards.
    #[must_use]
    pub fn needs_operator(self) -> bool {
        self.destroys() || matches!(self, Self::Reweighed | Self::Resized | Self::ReturningDisk)
    }
}
