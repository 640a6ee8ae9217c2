//! The features that a seed can draw, and what each of them needs and excludes.

use super::focus::Focus;
use super::settings::Settings;
use super::theme::Theme;
use crate::random::{Random, mix};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Sets the draws about features apart from the others of a seed.
const FEATURES: u64 = 0x6665_6174;
/// Fresh seeds are times in microseconds, and a cluster draws from two thirds of its seed. Numbers below this one never draw a takeover
/// or people, so fixed seeds keep their features.
const FIRST_TAKEOVER_AND_PEOPLE_SEED: u64 = 1_798_970_400_000_000 / 3 * 2;
/// The same for compression.
const FIRST_COMPRESSION_SEED: u64 = 1_799_452_800_000_000 / 3 * 2;

/// A feature that the objects of a seed use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    /// The main bucket keeps versions.
    Versions,
    /// Versions get retentions and legal holds.
    Locks,
    /// Bodies are erasure coded.
    Codes,
    /// Bodies are encrypted.
    Encryption,
    /// Objects are uploaded in parts.
    Multipart,
    /// Bodies go to a tier.
    Tiers,
    /// A consumer follows the buckets' change feeds.
    Feed,
    /// Versions are replicated to a second cluster.
    Replication,
    /// A bucket is imported from another store.
    Import,
    /// Rules expire objects, and move them if there is a tier.
    Lifecycle,
    /// Versions are encrypted, rewrapped and relocated in place.
    Rewrites,
    /// Disks run out of room: one, or all together.
    FullDisks,
    /// Clients write at a second site too, and an operator switches between the two.
    TwoSites,
    /// An operator takes and deletes snapshots, clones one, and rewinds a bucket to one.
    Snapshots,
    /// Clients copy and move objects, whole and in parts.
    Copies,
    /// The main bucket has a quota, which is sometimes reached.
    Quotas,
    /// MinIO's volume is imported.
    Takeover,
    /// People from a directory and an OpenID provider sign in, use their own keys, and leave.
    People,
    /// Buckets compress bodies, and an operator changes that and converts versions in both directions.
    Compression,
}

/// Some features.
pub type Features = BTreeSet<Feature>;

impl Feature {
    /// All of them. A feature comes after those that it needs.
    pub const ALL: &[Self] = &[
        Self::Versions,
        Self::Locks,
        Self::Codes,
        Self::Encryption,
        Self::Multipart,
        Self::Tiers,
        Self::Feed,
        Self::Replication,
        Self::Import,
        Self::Lifecycle,
        Self::Rewrites,
        Self::FullDisks,
        Self::TwoSites,
        Self::Snapshots,
        Self::Copies,
        Self::Quotas,
        Self::Takeover,
        Self::People,
        Self::Compression,
    ];

    /// The feature of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|one| format!("{one:?}") == name)
    }

    /// The feature without which this one cannot be used.
    #[must_use]
    pub fn needs(self) -> Option<Self> {
        matches!(self, Self::Locks | Self::Replication | Self::Snapshots).then_some(Self::Versions)
    }

    /// Why a seed with these settings cannot have the feature. This is the only table of exclusions.
    #[must_use]
    pub fn exclusion(self, settings: &Settings) -> Option<&'static str> {
        use Feature::{Codes, Import, People, Replication, Takeover, Tiers, TwoSites};
        match self {
            Codes if settings.theme == Theme::OneDisk => Some("a code needs several disks"),
            Tiers | Replication | Import | TwoSites | Takeover | People
                if settings.theme == Theme::OneDisk =>
            {
                Some("another store would change the contents that a restore is compared with")
            }
            Codes if settings.theme == Theme::Recovery => {
                Some("too few nodes remain for a code; the theme Codes recovers wider clusters")
            }
            TwoSites if matches!(settings.theme, Theme::Recovery | Theme::Codes) => {
                Some("a recovery loses writes that the history holds for acknowledged")
            }
            _ => None,
        }
    }
}

/// The features of a seed, before exclusions. Seeds differ in how many they have: few hide nothing, and many meet each other.
pub(super) fn draw(seed: u64) -> Features {
    let mut random = Random::new(mix(seed ^ FEATURES));
    let permille = random.pick(&[120, 200, 300, 400, 800]);
    let all = Feature::ALL.iter().copied();
    let mut drawn: Features = all.filter(|_| random.chance(permille)).collect();
    if seed < FIRST_TAKEOVER_AND_PEOPLE_SEED {
        drawn.retain(|it| !matches!(it, Feature::Takeover | Feature::People));
    }
    if seed < FIRST_COMPRESSION_SEED {
        drawn.remove(&Feature::Compression);
    }
    Focus::of(seed).fit_features(&mut drawn);
    let needed: Vec<_> = drawn.iter().filter_map(|it| it.needs()).collect();
    drawn.extend(needed);
    drawn
}

/// Those of the wanted features that the settings allow, and that have what they need.
pub(super) fn allowed(wanted: &Features, settings: &Settings) -> Features {
    let mut allowed = Features::new();
    for feature in wanted {
        let has_needs = feature.needs().is_none_or(|it| allowed.contains(&it));
        if has_needs && feature.exclusion(settings).is_none() {
            allowed.insert(*feature);
        }
    }
    allowed
}
