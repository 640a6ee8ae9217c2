//! Multipart uploads: one list of parts makes the object, or another does, or an Abort ends it; never two of them.

use super::Violation;
use super::line::{Kind, Line, Outcome};
use std::collections::{BTreeMap, HashSet};

/// Looks for uploads that ended twice, or that nothing could end.
pub(super) fn check(lines: &[Line]) -> Vec<Violation> {
    let mut uploads: BTreeMap<&str, Vec<&Line>> = BTreeMap::new();
    for line in lines {
        if let Some(upload) = &line.ends {
            uploads.entry(upload).or_default().push(line);
        }
    }
    if uploads.is_empty() {
        return Vec::new();
    }
    let seen = seen(lines);
    let happened = |line: &&&Line| {
        let is_seen = |value: &String| seen.contains(value.as_str());
        line.outcome == Outcome::Ok || line.value.as_ref().is_some_and(is_seen)
    };
    let mut violations = Vec::new();
    for ends in uploads.values() {
        let count = ends.iter().filter(happened).count();
        let promise = match count {
            0 if ends.iter().all(|it| it.outcome == Outcome::No) => "an open upload can be ended",
            0 | 1 => continue,
            _ => "an upload ends once",
        };
        violations.push(Violation {
            key: ends[0].key.clone().unwrap_or_default(),
            promise,
            excerpt: ends.iter().map(|line| line.describe()).collect(),
        });
    }
    violations
}

/// Every value that was read, or that a write replaced on condition.
fn seen(lines: &[Line]) -> HashSet<&str> {
    let mut seen = HashSet::new();
    for line in lines.iter().filter(|it| it.outcome == Outcome::Ok) {
        if line.kind == Kind::Get {
            seen.extend(line.value.as_deref());
        }
        seen.extend(line.if_match.as_deref());
        let listed = line.listed.iter().flat_map(BTreeMap::values);
        seen.extend(listed.map(String::as_str));
    }
    seen
}
