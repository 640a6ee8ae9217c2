//! Some checks need several draws to agree, and a short run could miss them. So consecutive seeds take turns in making sure of one.

use super::fault::Fault;
use super::feature::{Feature, Features};
use super::settings::Settings;

/// What a seed has whatever it draws.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Focus {
    /// Nothing.
    Free,
    /// These features.
    Uses(&'static [Feature]),
    /// A second site that follows the first, and is promoted.
    PairedSites,
    /// The store of this feature loses data, and takes writes of its own.
    FaultyStore(Feature),
    /// A test of the health report with this fault.
    Staged(Fault),
    /// A closing with a restore.
    Restore,
}

impl Focus {
    /// One longer than the cycle of themes, so that each focus meets each theme.
    const CYCLE: [Self; 13] = [
        Self::PairedSites,
        Self::Staged(Fault::LostChunk),
        Self::Uses(&[Feature::Snapshots]),
        Self::Restore,
        Self::FaultyStore(Feature::Tiers),
        Self::Staged(Fault::Unserved),
        Self::PairedSites,
        Self::Uses(&[Feature::Lifecycle, Feature::Locks]),
        Self::Staged(Fault::LostChunk),
        Self::FaultyStore(Feature::Replication),
        Self::Staged(Fault::Drain),
        Self::Uses(&[Feature::Import, Feature::Copies]),
        Self::Free,
    ];

    pub(super) fn of(seed: u64) -> Self {
        Self::CYCLE[usize::try_from(seed % Self::CYCLE.len() as u64).unwrap_or(0)]
    }

    pub(super) fn fit_features(self, features: &mut Features) {
        // Paired sites have an ending of their own, which leaves out these checks.
        if matches!(self, Self::FaultyStore(_) | Self::Staged(_) | Self::Restore) {
            features.remove(&Feature::TwoSites);
        }
        match self {
            Self::Uses(needed) => features.extend(needed),
            Self::PairedSites => features.extend([Feature::TwoSites]),
            Self::FaultyStore(feature) => features.extend([feature]),
            Self::Free | Self::Staged(_) | Self::Restore => {}
        }
    }

    pub(super) fn fit_faults(self, settings: &mut Settings) {
        match self {
            Self::PairedSites if settings.has(Feature::TwoSites) => {
                settings
                    .faults
                    .extend([Fault::StoreDown, Fault::StoreWrites]);
            }
            Self::FaultyStore(feature) if settings.has(feature) => {
                settings
                    .faults
                    .extend([Fault::StoreLoses, Fault::StoreWrites]);
            }
            Self::Staged(fault) => settings.faults.push(fault),
            // A restore may refuse the copy of a damaged disk.
            Self::Restore => settings.faults.retain(|it| !it.destroys()),
            Self::Free | Self::Uses(_) | Self::PairedSites | Self::FaultyStore(_) => {}
        }
    }

    pub(super) fn is_staged(self) -> bool {
        matches!(self, Self::Staged(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::length::Ending;
    use crate::whole::settings::Bias;

    #[test]
    fn any_thirteen_consecutive_clusters_have_what_the_rare_checks_need() {
        use Feature::{Copies, Import, Lifecycle, Locks, Replication, Snapshots, Tiers, TwoSites};
        let mut seeds = Vec::from_iter((0..750).map(|it| Settings::of(it, &Bias::default())));
        seeds.retain(|it| it.nodes > 1);
        for run in seeds.windows(13) {
            for feature in [
                Copies,
                Import,
                Lifecycle,
                Locks,
                Replication,
                Snapshots,
                Tiers,
                TwoSites,
            ] {
                assert!(run.iter().any(|it| it.has(feature)), "{feature:?}");
            }
            let without = |ending| {
                run.iter()
                    .filter(move |it| !it.has(TwoSites) && it.ending != ending)
            };
            for fault in [Fault::LostChunk, Fault::Unserved, Fault::Drain] {
                assert!(
                    without(Ending::Closing).any(|it| it.faults.contains(&fault)),
                    "{fault:?}"
                );
            }
            let is_intact = |it: &Settings| !it.faults.iter().any(|fault| fault.destroys());
            assert!(without(Ending::Health).any(|it| it.restore.is_some() && is_intact(it)));
        }
    }
}
