//! What one seed has checked and excused. A seed runs on one thread, so any checker can reach its tally.

use super::exemption::Exemption;
use super::fault::Fault;
use super::promise::Promise;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The checks and exemptions of one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The promises that were checked at least once.
    pub checked: BTreeSet<Promise>,
    /// The exemptions that were used.
    pub excused: BTreeSet<Exemption>,
    /// The exemptions that were needed, but turned off.
    pub refused: BTreeSet<Exemption>,
    /// The faults that could have missed, but had an effect.
    pub hits: BTreeSet<Fault>,
    /// The printed steps that were obeyed, by kind.
    pub steps: BTreeMap<String, u64>,
}

thread_local! {
    static TALLY: RefCell<Tally> = RefCell::default();
    static TURNED_OFF: RefCell<BTreeSet<Exemption>> = RefCell::default();
}

/// Starts the tally of a seed that runs without these exemptions.
pub(super) fn begin(without: &BTreeSet<Exemption>) {
    TALLY.set(Tally::default());
    TURNED_OFF.set(without.clone());
}

pub(super) fn take() -> Tally {
    TALLY.take()
}

pub(super) fn note_check(promise: Promise) {
    TALLY.with_borrow_mut(|tally| tally.checked.insert(promise));
}

pub(super) fn note_hit(fault: Fault) {
    TALLY.with_borrow_mut(|tally| tally.hits.insert(fault));
}

pub(super) fn note_step(kind: &str) {
    TALLY.with_borrow_mut(|tally| *tally.steps.entry(kind.to_owned()).or_default() += 1);
}

pub(super) fn has_hit(fault: Fault) -> bool {
    TALLY.with_borrow(|tally| tally.hits.contains(&fault))
}

/// Returns whether the exemption is on.
pub(super) fn note_use(exemption: Exemption) -> bool {
    let is_on = !TURNED_OFF.with_borrow(|off| off.contains(&exemption));
    TALLY.with_borrow_mut(|tally| match is_on {
        true => tally.excused.insert(exemption),
        false => tally.refused.insert(exemption),
    });
    is_on
}
