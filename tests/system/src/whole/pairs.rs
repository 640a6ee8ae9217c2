//! Counts the seeds in which two features, or a feature and a fault, have met.

use super::fault::Fault;
use super::feature::Feature;
use super::run::Report;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Partner {
    Feature(Feature),
    Fault(Fault),
}

impl Partner {
    fn all() -> impl Iterator<Item = Self> {
        let features = Feature::ALL.iter().copied().map(Self::Feature);
        features.chain(Fault::ALL.iter().copied().map(Self::Fault))
    }

    fn name(self) -> String {
        match self {
            Self::Feature(feature) => format!("{feature:?}"),
            Self::Fault(fault) => format!("{fault:?}"),
        }
    }
}

/// The counts. Only features that did work and faults that happened count, not those that were merely drawn.
#[derive(Default)]
pub struct PairCoverage(BTreeMap<(Partner, Feature), u64>);

impl PairCoverage {
    /// Counts a seed.
    pub fn add(&mut self, report: &Report) {
        let features = report.features.iter().copied().map(Partner::Feature);
        for partner in features.chain(report.happened().map(Partner::Fault)) {
            for feature in &report.features {
                *self.0.entry((partner, *feature)).or_default() += 1;
            }
        }
    }

    fn seeds_with(&self, partner: Partner, feature: Feature) -> u64 {
        self.0.get(&(partner, feature)).copied().unwrap_or(0)
    }

    /// The pairs that no seed had, such as `Tiers+Rot`. A pair of features appears once.
    #[must_use]
    pub fn never_met(&self) -> Vec<String> {
        let pairs = Feature::ALL.iter().flat_map(|feature| {
            let later = Partner::all().filter(|it| *it > Partner::Feature(*feature));
            later.map(|partner| (*feature, partner))
        });
        let missed = pairs.filter(|(feature, partner)| self.seeds_with(*partner, *feature) == 0);
        let names = missed.map(|(feature, partner)| format!("{feature:?}+{}", partner.name()));
        names.collect()
    }
}

/// A table with a column for each feature, and a row for each feature and fault.
impl fmt::Display for PairCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:20}", "")?;
        for feature in Feature::ALL {
            write!(f, " {:>7.7}", Partner::Feature(*feature).name())?;
        }
        for partner in Partner::all() {
            write!(f, "\n{:20}", partner.name())?;
            for feature in Feature::ALL {
                write!(f, " {:>7}", self.seeds_with(partner, *feature))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_has_met_only_within_one_seed() {
        let mut coverage = PairCoverage::default();
        coverage.add(&Report {
            features: [Feature::Versions, Feature::Tiers].into(),
            faults: [(Fault::Cut, 1)].into(),
            ..Report::default()
        });
        coverage.add(&Report {
            features: [Feature::Codes].into(),
            ..Report::default()
        });
        let never = coverage.never_met();
        let has_met = |pair: &str| !never.iter().any(|it| it == pair);
        assert!(has_met("Versions+Tiers") && has_met("Tiers+Cut"));
        assert!(!has_met("Codes+Tiers") && !has_met("Codes+Cut"));
    }
}
