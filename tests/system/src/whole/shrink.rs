//! Reduces a failing seed to the features and faults that it needs.

use super::fault::Fault;
use super::feature::Features;
use super::settings::{Bias, Settings};
use std::collections::BTreeSet;

/// Returns a bias with which the seed still fails, and from which no single feature or fault can be taken.
///
/// Taking one away also changes the schedule, so a rare race may keep what it does not need.
#[must_use]
pub fn shrink(seed: u64, bias: &Bias, mut still_fails: impl FnMut(&Bias) -> bool) -> Bias {
    let mut smallest = bias.clone();
    let mut tried = Vec::new();
    loop {
        let mut untried = without_one(seed, &smallest);
        // What was needed before probably still is, so it is tried last.
        untried.sort_by_key(|(removed, _)| tried.contains(removed));
        let smaller = untried.into_iter().find(|(removed, bias)| {
            tried.push(removed.clone());
            still_fails(bias)
        });
        match smaller {
            Some((_, bias)) => smallest = bias,
            None => return smallest,
        }
    }
}

/// The biases that lack one feature or fault, each with its name.
fn without_one(seed: u64, bias: &Bias) -> Vec<(String, Bias)> {
    let settings = Settings::of(seed, bias);
    let faults: BTreeSet<Fault> = settings.faults.into_iter().collect();
    let features = settings.features;
    let with = |features: Features, faults| Bias {
        features: Some(features),
        only_faults: Some(faults),
        ..bias.clone()
    };
    let fewer_faults = faults.iter().map(|fault| {
        let rest = &faults - &BTreeSet::from([*fault]);
        (format!("{fault:?}"), with(features.clone(), rest))
    });
    let fewer_features = features.iter().map(|feature| {
        let rest = &features - &Features::from([*feature]);
        (format!("{feature:?}"), with(rest, faults.clone()))
    });
    fewer_faults.chain(fewer_features).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::feature::Feature;

    #[test]
    fn only_what_the_failure_needs_remains() {
        let all = Bias {
            features: Some(Feature::ALL.iter().copied().collect()),
            faults: vec![Fault::Cut, Fault::Rot, Fault::Storm],
            ..Bias::default()
        };
        let fails = |bias: &Bias| {
            let settings = Settings::of(1, bias);
            settings.has(Feature::Locks) && settings.faults.contains(&Fault::Rot)
        };
        let smallest = Settings::of(1, &shrink(1, &all, fails));
        assert_eq!(smallest.faults, [Fault::Rot]);
        let needed = Features::from([Feature::Versions, Feature::Locks]);
        assert_eq!(smallest.features, needed);
    }
}
