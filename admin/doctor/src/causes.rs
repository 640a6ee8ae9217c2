//! Groups findings by cause, so that one fault is one problem.
//!
//! A finding is a consequence only if it names its cause, or if its row of the table says that it ends with that cause. Damage has
//! no such rule: it outlasts every other fault, so nothing may hide it.

use ringfort_admin_api::finding::{CauseRule, FindingCode, OUTAGES};
use ringfort_admin_api::health::{Cause, Finding};
use ringfort_admin_api::message::NodeState;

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
    // A consequence may put more at risk than its cause would alone.
    let risk = |at: usize| {
        let members = order.iter().filter(|it| **it == at || roots[**it] == at);
        let all = members.map(|it| &findings[*it]);
        let risky =
            all.filter(|it| !it.risk.is_empty() && it.is_problem == findings[at].is_problem);
        risky.min_by_key(|it| it.claim).map(|it| it.risk.clone())
    };
    let placed = order.iter().map(|&at| Finding {
        caused_by: (roots[at] != at).then(|| Cause {
            code: findings[roots[at]].code.clone(),
            about: findings[roots[at]].about.clone(),
        }),
        summary: findings[at].first_clause().to_owned(),
        risk: risk(at).unwrap_or_default(),
        ..findings[at].clone()
    });
    placed.collect()
}

/// The position of the problem that the finding at `at` follows from.
fn direct_cause(findings: &[Finding], at: usize) -> Option<usize> {
    let finding = &findings[at];
    let find = |is_cause: &dyn Fn(&Finding) -> bool, about: &str| {
        findings.iter().enumerate().position(|(other, it)| {
            other != at && it.is_problem && is_cause(it) && (about.is_empty() || it.about == about)
        })
    };
    let one_of = |codes: &[FindingCode], about: &str| {
        find(
            &|it: &Finding| codes.iter().any(|code| it.code == *code),
            about,
        )
    };
    let named_by = |finding: &Finding| {
        let cause = finding.caused_by.as_ref()?;
        find(&|it: &Finding| it.code == cause.code, &cause.about)
    };
    named_by(finding).or_else(|| {
        let rules = FindingCode::from_name(&finding.code)?.definition().causes;
        rules.iter().find_map(|rule| match rule {
            CauseRule::Any(codes) => one_of(codes, ""),
            CauseRule::SameSubject(codes) => one_of(codes, &finding.about),
            CauseRule::Outage => OUTAGES.iter().find_map(|codes| one_of(codes, "")),
            CauseRule::Named(_) | CauseRule::Failure | CauseRule::Feature => None,
        })
    })
}

/// The code of the finding about a node that does not answer.
pub(super) fn absence_code(node: &NodeState) -> FindingCode {
    match node.watch.standing.as_str() {
        "out" => FindingCode::NodeOut,
        "maintenance" => FindingCode::NodeInMaintenance,
        _ => FindingCode::NodeSilent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_wire::cause::FailureCause;

    fn of(code: &str, about: &str) -> Finding {
        Finding {
            code: code.to_owned(),
            about: about.to_owned(),
            is_problem: true,
            ..Finding::default()
        }
    }

    fn note(code: &str) -> Finding {
        Finding {
            is_problem: false,
            ..of(code, "")
        }
    }

    fn follows(code: &str, cause: &str, about: &str) -> Finding {
        let cause = Cause {
            code: cause.to_owned(),
            about: about.to_owned(),
        };
        Finding {
            caused_by: Some(cause),
            ..of(code, "")
        }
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
        let failing = |why: &str| of("tier-failing", "").failing_with(FailureCause::of(why));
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
                note("kms-unchecked"),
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
        let only_a_note = note("b");
        check(&[follows("a", "b", ""), only_a_note], &["a", "b"]);
        check(&[follows("a", "b", "x"), of("b", "y")], &["a", "b"]);
        check(&[follows("a", "a", "")], &["a"]);
        check(&[follows("a", "b", ""), follows("b", "a", "")], &["a", "b"]);
    }
}
