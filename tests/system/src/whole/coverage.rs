//! Counts the seeds of a run that have checked each promise, needed each exemption, and met each fault.

use super::exemption::Exemption;
use super::fault::Fault;
use super::promise::Promise;
use super::run::Report;
use super::theme::Theme;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The themes that no seed draws by itself, with the promises that other seeds check rarely or never.
pub const OWN_PROMISES: [(Theme, &[Promise]); 2] = [
    (
        Theme::Pair,
        &[
            Promise::CopyEqual,
            Promise::NoInventedLock,
            Promise::SettingsStay,
            Promise::FollowerFit,
            Promise::DiscardUndoes,
        ],
    ),
    (Theme::Restarts, &[Promise::StartsWeakenNothing]),
];

/// The counts. A seed that is excused in one case may still check the promise in others.
#[derive(Default)]
pub struct PromiseCoverage {
    checked: BTreeMap<Promise, u64>,
    excused: BTreeMap<Promise, u64>,
    needed: BTreeMap<Exemption, Uses>,
}

struct Uses {
    seeds: u64,
    /// The first one's place in the run, and its seed.
    first: (usize, u64),
}

impl PromiseCoverage {
    /// Counts the seed at this place of the run. Seeds may end in any order.
    pub fn add(&mut self, place: usize, report: &Report) {
        let tally = &report.tally;
        for promise in &tally.checked {
            *self.checked.entry(*promise).or_default() += 1;
        }
        let excused: BTreeSet<_> = tally.excused.iter().flat_map(|it| it.promises()).collect();
        for &promise in excused {
            *self.excused.entry(promise).or_default() += 1;
        }
        let first = (place, report.seed);
        for exemption in tally.excused.union(&tally.refused) {
            let uses = self
                .needed
                .entry(*exemption)
                .or_insert(Uses { seeds: 0, first });
            uses.seeds += 1;
            uses.first = uses.first.min(first);
        }
    }

    /// The promises that no seed has checked, among those that a run with this `--theme` answers for.
    #[must_use]
    pub fn never_checked(&self, theme: Option<Theme>) -> Vec<Promise> {
        let own = OWN_PROMISES.iter().find(|it| Some(it.0) == theme);
        let all = Promise::ALL.iter().copied();
        let due =
            all.filter(|promise| OWN_PROMISES.iter().find(|it| it.1.contains(promise)) == own);
        due.filter(|it| !self.checked.contains_key(it)).collect()
    }
}

/// A table of the promises, and one of the exemptions.
impl fmt::Display for PromiseCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "checked excused  promise")?;
        for promise in Promise::ALL {
            let [checked, excused] =
                [&self.checked, &self.excused].map(|it| it.get(promise).copied().unwrap_or(0));
            writeln!(f, "{checked:>7} {excused:>7}  {promise}")?;
        }
        write!(f, " needed   first {:>16}  exemption", "its seed")?;
        for exemption in Exemption::ALL {
            match self.needed.get(exemption) {
                Some(Uses { seeds, first }) => {
                    write!(f, "\n{seeds:>7} {:>7} {:>16}", first.0, first.1)?
                }
                None => write!(f, "\n{:>7} {:24}", 0, "")?,
            }
            write!(f, "  {exemption}")?;
        }
        Ok(())
    }
}

/// The number of seeds in which each fault had an effect.
#[derive(Default)]
pub struct FaultCoverage {
    seeds: u64,
    with_damage: u64,
    with_fault: BTreeMap<Fault, u64>,
}

impl FaultCoverage {
    /// Counts a seed.
    pub fn add(&mut self, report: &Report) {
        self.seeds += 1;
        self.with_damage += u64::from(report.happened().any(Fault::damages));
        for fault in report.happened() {
            *self.with_fault.entry(fault).or_default() += 1;
        }
    }
}

impl fmt::Display for FaultCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seeds,
            with_damage,
            with_fault,
        } = self;
        let percent = 100 * with_damage / seeds.max(&1);
        let never = Vec::from_iter(Fault::ALL.iter().filter(|it| !with_fault.contains_key(it)));
        writeln!(f, "number of seeds with each fault: {with_fault:?}")?;
        writeln!(
            f,
            "{with_damage} of {seeds} seeds damaged a disk ({percent} %)"
        )?;
        write!(f, "{} faults never happened: {never:?}", never.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::tally;

    #[test]
    fn a_fault_without_an_effect_never_happened() {
        let mut coverage = FaultCoverage::default();
        let mut report = Report {
            faults: [(Fault::Cut, 3), (Fault::Rot, 1), (Fault::TornWrite, 1)].into(),
            ..Report::default()
        };
        coverage.add(&report);
        report.tally.hits.insert(Fault::Rot);
        coverage.add(&report);

        let summary = coverage.to_string();
        let (counts, never) = summary.split_once("never happened").expect("a list");
        assert!(counts.contains("{Cut: 2, Rot: 1}") && counts.contains("1 of 2 seeds"));
        assert!(never.contains("TornWrite") && never.contains("Storm") && !never.contains("Rot"));
    }

    #[test]
    fn each_promise_is_due_in_exactly_one_kind_of_run() {
        let coverage = PromiseCoverage::default();
        let plain = coverage.never_checked(None);
        let pair = coverage.never_checked(Some(Theme::Pair));
        assert_eq!(pair, OWN_PROMISES[0].1);
        let restarts = coverage.never_checked(Some(Theme::Restarts));
        for promise in Promise::ALL {
            let runs = [&plain, &pair, &restarts].into_iter();
            assert_eq!(
                runs.filter(|it| it.contains(promise)).count(),
                1,
                "{promise}"
            );
        }
    }

    #[test]
    fn an_excuse_is_no_check_and_one_that_is_off_excuses_nothing() {
        let (exemption, mut coverage) = (Exemption::SkewedRequests, PromiseCoverage::default());
        for (place, without) in [(5, BTreeSet::new()), (2, BTreeSet::from([exemption]))] {
            tally::begin(&without);
            Promise::Heals.checked();
            assert_eq!(exemption.excuses(), without.is_empty());
            let report = Report {
                tally: tally::take(),
                ..Report::default()
            };
            coverage.add(place, &report);
        }
        assert_eq!(coverage.checked, BTreeMap::from([(Promise::Heals, 2)]));
        assert_eq!(
            coverage.excused,
            BTreeMap::from([(exemption.promises()[0], 1)])
        );
        let uses = &coverage.needed[&exemption];
        assert_eq!((uses.seeds, uses.first.0), (2, 2));
        let never = coverage.never_checked(None);
        assert!(never.contains(&exemption.promises()[0]) && !never.contains(&Promise::Heals));
    }
}
