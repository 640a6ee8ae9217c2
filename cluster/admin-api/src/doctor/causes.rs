//! Groups findings by cause, so that one fault is one problem.
//!
//! A finding is a consequence only if it names its cause, or if a rule here says that it ends with that cause. Damage has no
//! rule: it outlasts every other fault, so nothing may hide it.

use crate::health::{Cause, Finding};
use ringfort_wire::error;

/// The codes that say that a node does not take part.
const NODE_AWAY: &[&str] = &[
    "node-silent",
    "node-out",
    "node-missed",
    "node-in-maintenance",
];
/// The codes that say that a disk does not take part.
const DISK_DEAD: &[&str] = &["disk-closed", "disk-out", "class-lost"];
const DISK_FULL: &[&str] = &["disk-full"];
const NO_QUORUM: &[&str] = &["partitions-without-quorum"];

/// Gives each consequence its root cause, and puts it behind that. `findings` come worst first, and a cause takes the place of
/// its worst consequence.
pub(super) fn group(findings: &[Finding]) -> Vec<Finding> {
    let causes: Vec<_> = (0..findings.len())
        .map(|at| direct_cause(findings, at))
        .collect();
    // Findings that name each other have no root, and each stays a problem of its own.
    let root_of = |start: usize| {
        let chain = std::iter::successors(Some(start), |at| causes[*at]);
        let mut chain = chain.take(findings.len());
        chain.find(|at| causes[*at].is_none()).unwrap_or(start)
    };
    let roots: Vec<_> = (0..findings.len()).map(root_of).collect();
    let mut order: Vec<_> = (0..findings.len()).collect();
    order.sort_by_cached_key(|at| {
        let root = roots[*at];
        (roots.iter().position(|it| *it == root), root != *at)
    });
    let placed = order.into_iter().map(|at| Finding {
        caused_by: (roots[at] != at).then(|| Cause {
            code: findings[roots[at]].code.clone(),
            about: findings[roots[at]].about.clone(),
        }),
        summary: findings[at].first_clause().to_owned(),
        ..findings[at].clone()
    });
    placed.collect()
}

/// The position of the problem that the finding at `at` follows from.
fn direct_cause(findings: &[Finding], at: usize) -> Option<usize> {
    let finding = &findings[at];
    let find = |codes: &[&str], about: &str| {
        findings.iter().enumerate().position(|(other, it)| {
            other != at
                && it.is_problem
                && codes.contains(&it.code.as_str())
                && (about.is_empty() || it.about == about)
        })
    };
    let any = |kinds: &[&[&str]]| kinds.iter().find_map(|codes| find(codes, ""));
    let named = finding.caused_by.as_ref();
    let named = named.and_then(|cause| find(&[cause.code.as_str()], &cause.about));
    named.or_else(|| match finding.code.as_str() {
        "node-silent" | "node-out" => find(&["address-of-another-cluster"], &finding.about),
        "disk-slow" | "scrub-overdue" => find(DISK_DEAD, &finding.about),
        "chunks-missing" => find(DISK_FULL, &finding.about),
        "writes-refused" => any(&[DISK_FULL]),
        "code-does-not-fit" => any(&[&["node-out", "disk-out"]]),
        "control-without-majority" => any(&[&["recovery-pending", "control-lost"]]),
        "replication-unknown" => any(&[&["control-without-majority"]]),
        "not-ready" | "kms-key-not-copied" => any(&[NODE_AWAY]),
        "partitions-short" | "views-differ" | "replicas-differ" | "garbage-waits"
        | "moves-stalled" | "repair-stalled" | "sweep-overdue" | "snapshot-not-final" => {
            any(&[NO_QUORUM, NODE_AWAY, DISK_DEAD, DISK_FULL])
        }
        "job-stalled"
        | "tier-failing"
        | "replication-failing"
        | "replication-stalled"
        | "feed-failing"
        | "import-failing" => {
            let says = |words| finding.what.contains(words);
            let no_quorum = any(&[NO_QUORUM]).filter(|_| says(error::NO_QUORUM));
            no_quorum.or(any(&[DISK_FULL]).filter(|_| says(error::DISKS_FULL)))
        }
        "verification-overdue"
        | "replication-check-overdue"
        | "replication-behind"
        | "feed-behind"
        | "snapshot-schedule-late"
        | "tier-behind" => any(&[NO_QUORUM]),
        code if code.ends_with("-unchecked") => any(&[NO_QUORUM]),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::{note, problem};

    fn of(code: &str, about: &str) -> Finding {
        problem(code, about, String::new(), "")
    }

    /// `wanted` has `code` for a cause, and `code<cause` for a consequence.
    fn check(findings: &[Finding], wanted: &[&str]) {
        let grouped = group(findings);
        let word = |it: &Finding| match &it.caused_by {
            None => it.code.clone(),
            Some(cause) => format!("{}<{}", it.code, cause.code),
        };
        assert_eq!(Vec::from_iter(grouped.iter().map(word)), wanted);
        assert_eq!(group(&grouped), grouped);
    }

    #[test]
    fn a_cause_takes_the_place_of_its_worst_consequence() {
        check(
            &[
                of("partitions-short", ""),
                of("clocks-astray", ""),
                of("node-silent", "n3"),
                of("address-of-another-cluster", "n3"),
            ],
            &[
                "address-of-another-cluster",
                "partitions-short<address-of-another-cluster",
                "node-silent<address-of-another-cluster",
                "clocks-astray",
            ],
        );
    }

    #[test]
    fn damage_and_the_faults_of_other_stores_are_never_consequences() {
        let failing = |what: &str| problem("tier-failing", "", what.to_owned(), "");
        check(
            &[
                of("partitions-without-quorum", ""),
                of("versions-lost", ""),
                failing("the remote store is unavailable"),
                of("rot-unmended", "d1"),
                of("disk-slow", "d2"),
                of("disk-closed", "d1"),
                of("disk-full", "d3"),
                failing("the disks are full"),
                note("kms-unchecked", "", String::new(), ""),
            ],
            &[
                "partitions-without-quorum",
                "kms-unchecked<partitions-without-quorum",
                "versions-lost",
                "tier-failing",
                "rot-unmended",
                "disk-slow",
                "disk-closed",
                "disk-full",
                "tier-failing<disk-full",
            ],
        );
    }

    #[test]
    fn a_cause_that_is_absent_a_note_or_circular_hides_nothing() {
        let only_a_note = note("b", "", String::new(), "");
        check(&[of("a", "").caused_by("b", ""), only_a_note], &["a", "b"]);
        check(
            &[of("a", "").caused_by("b", "x"), of("b", "y")],
            &["a", "b"],
        );
        check(&[of("a", "").caused_by("a", "")], &["a"]);
        check(
            &[
                of("a", "").caused_by("b", ""),
                of("b", "").caused_by("a", ""),
            ],
            &["a", "b"],
        );
    }
}
