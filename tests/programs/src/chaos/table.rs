//! What came out: a line for each nemesis or pair.

use super::round::Outcome;
use serde::Serialize;
use std::time::Duration;

/// A line: all rounds of one nemesis or pair.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Row {
    /// What struck.
    pub nemesis: String,
    /// Rounds, each with a history.
    pub histories: usize,
    /// Operations.
    pub operations: usize,
    /// Operations a second.
    pub operations_per_s: usize,
    /// Of these, the ones that were neither refused nor left open.
    pub answered: usize,
    /// Writes that were acknowledged.
    pub acknowledged: usize,
    /// Broken promises.
    pub violations: usize,
    /// Keys that took too many steps to judge.
    pub undecided: usize,
    /// Writes that may have happened or not, of a thousand operations.
    pub unknown_permille: f64,
    /// Operations that were answered while the faults lasted, percent.
    pub available_percent: f64,
    /// The longest time without an answer meanwhile, in seconds.
    pub gap_s: f64,
    /// The longest time until every replica was there again, in seconds.
    pub whole_after_s: f64,
    /// Why it was not tested.
    pub skipped: Option<String>,
    #[serde(skip)]
    sums: Sums,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    unknown: usize,
    asked: usize,
    answered: usize,
    took: Duration,
}

impl Row {
    /// Of nothing yet.
    #[must_use]
    pub fn new(nemesis: String) -> Self {
        Self {
            nemesis,
            ..Self::default()
        }
    }

    /// One more round.
    pub fn add(&mut self, outcome: &Outcome) {
        let report = &outcome.report;
        self.violations += report.violations.len() + usize::from(outcome.broken.is_some());
        self.undecided += report.undecided.len();
        self.histories += 1;
        self.operations += report.operations;
        self.answered += report.operations - report.unknown - report.refused;
        self.acknowledged += report.acknowledged;
        if let Some(why) = &outcome.skipped {
            self.skipped = Some(why.clone());
            return;
        }
        self.sums.unknown += report.unknown - report.unknown_reads;
        self.sums.asked += outcome.available.asked;
        self.sums.answered += outcome.available.answered;
        self.sums.took += outcome.took;
        self.unknown_permille = share(self.sums.unknown, self.operations) * 1_000.0;
        self.available_percent = share(self.sums.answered, self.sums.asked) * 100.0;
        self.gap_s = self
            .gap_s
            .max(Duration::from_nanos(outcome.available.gap).as_secs_f64());
        self.whole_after_s = self.whole_after_s.max(outcome.whole_after.as_secs_f64());
        let millis = usize::try_from(self.sums.took.as_millis()).unwrap_or(usize::MAX);
        self.operations_per_s = self.operations.saturating_mul(1_000) / millis.max(1);
    }

    /// Whether it broke a promise, or left a key that could not be judged.
    #[must_use]
    pub const fn is_broken(&self) -> bool {
        self.violations + self.undecided > 0
    }

    /// The line.
    #[must_use]
    pub fn line(&self) -> String {
        if let Some(why) = &self.skipped
            && !self.is_broken()
        {
            return format!("{:<34} skipped: {why}", self.nemesis);
        }
        format!(
            "{:<34} {:>4} {:>9} {:>6} {:>9} {:>6} {:>6} {:>7.2} {:>7.2} {:>6.1} {:>6.1}",
            self.nemesis,
            self.histories,
            self.operations,
            self.operations_per_s,
            self.acknowledged,
            self.violations,
            self.undecided,
            self.unknown_permille,
            self.available_percent,
            self.gap_s,
            self.whole_after_s,
        )
    }
}

/// What stands above the lines.
#[must_use]
pub fn head() -> String {
    format!(
        "{:<34} {:>4} {:>9} {:>6} {:>9} {:>6} {:>6} {:>7} {:>7} {:>6} {:>6}",
        "nemesis",
        "runs",
        "ops",
        "ops/s",
        "acked",
        "broken",
        "undec.",
        "open ‰",
        "avail %",
        "gap s",
        "whole s"
    )
}

fn share(part: usize, whole: usize) -> f64 {
    let number = |count| u32::try_from(count).map_or(f64::INFINITY, f64::from);
    match whole {
        0 => 0.0,
        _ => number(part) / number(whole),
    }
}
