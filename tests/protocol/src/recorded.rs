//! Histories that clients of real processes wrote down, and what must hold of them.
//!
//! - [`line`](mod@line): the JSON lines;
//! - [`operation`]: the operations of one key, as a register sees them;
//! - [`ends`]: uploads, each of which ends once;
//! - [`plain`]: broken promises that two or three operations show, each by its name;
//! - [`order`]: whether some order explains a key's operations, for any number of them.
//!
//! A listing is a read of each key below its prefix. What the clients of one history wrote must be unique: each write
//! has an id of its own.

pub mod ends;
pub mod line;
pub mod operation;
pub mod order;
pub mod plain;

use line::{Kind, Line, Outcome};
use operation::{Operation, gather};
use serde::Serialize;

/// What holding a history against its promises came to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// Lines read.
    pub operations: usize,
    /// Reads of one key each that listings came to.
    pub listed: usize,
    /// Keys.
    pub keys: usize,
    /// Writes that were acknowledged.
    pub acknowledged: usize,
    /// Operations whose outcome nobody knows.
    pub unknown: usize,
    /// Reads of these, which say nothing.
    pub unknown_reads: usize,
    /// Operations that were refused, and so did nothing.
    pub refused: usize,
    /// Broken promises.
    pub violations: Vec<Violation>,
    /// Keys that took more steps to judge than were allowed: neither right nor wrong.
    pub undecided: Vec<String>,
}

impl Report {
    /// What another one says as well, of other operations.
    pub fn add(&mut self, other: Self) {
        self.operations += other.operations;
        self.listed += other.listed;
        self.keys += other.keys;
        self.acknowledged += other.acknowledged;
        self.unknown += other.unknown;
        self.unknown_reads += other.unknown_reads;
        self.refused += other.refused;
        self.violations.extend(other.violations);
        self.undecided.extend(other.undecided);
    }
}

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Violation {
    /// The key.
    pub key: String,
    /// Which promise.
    pub promise: &'static str,
    /// The operations that show it, and no more than it takes.
    pub excerpt: Vec<String>,
}

/// Holds a history against every promise. `steps_max`: states of one key looked at before it counts as undecided.
#[must_use]
pub fn check(lines: &[Line], steps_max: usize) -> Report {
    let is_write = |line: &&Line| matches!(line.kind, Kind::Put | Kind::Delete);
    let count = |outcome: Outcome| lines.iter().filter(move |line| line.outcome == outcome);
    let mut report = Report {
        operations: lines.len(),
        acknowledged: count(Outcome::Ok).filter(is_write).count(),
        unknown: count(Outcome::Unknown).count(),
        unknown_reads: count(Outcome::Unknown).filter(|it| !is_write(it)).count(),
        refused: count(Outcome::Refused).count(),
        ..Report::default()
    };
    for line in lines {
        if let Some(what) = &line.torn {
            report.violations.push(Violation {
                key: line.key.clone().unwrap_or_default(),
                promise: "no torn body",
                excerpt: vec![format!("{}: {what}", line.describe())],
            });
        }
    }
    report.violations.extend(ends::check(lines));
    let keys = gather(lines);
    report.keys = keys.len();
    for (key, operations) in keys {
        report.listed += operations.iter().filter(|it| it.is_listed).count();
        judge(&key, &operations, lines, steps_max, &mut report);
    }
    report
}

fn judge(key: &str, operations: &[Operation], lines: &[Line], steps: usize, report: &mut Report) {
    let mut note = |promise, excerpt: Vec<String>| {
        report.violations.push(Violation {
            key: key.to_owned(),
            promise,
            excerpt,
        });
    };
    let tell = |at: &usize| operations[*at].describe(lines);
    let broken = plain::check(operations);
    for it in &broken {
        note(it.promise, it.shown_by.iter().map(tell).collect());
    }
    // What two operations show needs no search, which would find the first of them again.
    if !broken.is_empty() {
        return;
    }
    match order::check(operations, steps) {
        order::Verdict::Explained => {}
        order::Verdict::Undecided => report.undecided.push(key.to_owned()),
        order::Verdict::Unexplained(stuck) => {
            let mut excerpt: Vec<String> = stuck.around.iter().map(tell).collect();
            excerpt.push(format!("no order has room for: {}", tell(&stuck.at)));
            note("linearizable keys", excerpt);
        }
    }
}

#[cfg(test)]
mod tests;
