//! Draws the conclusions from findings and claims: their order, the state and the headline.

use super::{causes, problem};
use crate::advice::inspect;
use ringfort_admin_api::claim::{Claim, ClaimKind, ClaimState};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Diagnosis, Finding, HealthState};
use std::time::Duration;

/// The pause between two checks, to rule out brief problems: a missed answer, a layout on its way.
pub const SECOND_LOOK: Duration = Duration::from_secs(3);

/// Completes a report from its findings and claims. Afterwards it has a problem exactly if a claim needs action.
pub fn conclude(mut report: Diagnosis) -> Diagnosis {
    break_claims(&report.findings, &mut report.claims);
    if !report.has_problems() {
        let unmet = report.claims.iter().filter(|claim| claim.needs_action());
        report.findings.extend(unmet.map(unexplained));
    }
    report.claims.sort_by_key(|claim| claim.kind);
    report.findings.sort_by_key(|it| (!it.is_problem, it.claim));
    report.findings = causes::group(&report.findings);
    let is_critical =
        |claim: &Claim| claim.state == ClaimState::Broken && claim.kind <= ClaimKind::Tier;
    report.state = if report.claims.iter().any(is_critical) {
        HealthState::Critical
    } else if report.has_problems() {
        HealthState::Degraded
    } else {
        HealthState::Healthy
    };
    report.headline = headline(&report);
    report
}

/// The second report, without the findings that may pass and that the first one did not have.
pub fn confirmed(first: &Diagnosis, mut second: Diagnosis) -> Diagnosis {
    let is_in_first = |finding: &Finding| {
        // While the layout changes, some process is always a version behind. It is stuck only if it still lacks the same one.
        let is_same = |other: &Finding| {
            (&other.code, &other.about) == (&finding.code, &finding.about)
                && (finding.code != FindingCode::LayoutBehind || other.what == finding.what)
        };
        // A cause that was seen twice confirms its consequences.
        let is_cause = |other: &Finding| {
            let cause = finding.caused_by.as_ref();
            cause.is_some_and(|it| (&it.code, &it.about) == (&other.code, &other.about))
        };
        first.findings.iter().any(|it| is_same(it) || is_cause(it))
    };
    second.findings.retain(|it| !it.may_pass || is_in_first(it));
    let has_problems = second.has_problems();
    let kinds = second.findings.iter().filter(|it| it.is_problem);
    let kinds: Vec<_> = kinds.filter_map(|it| it.claim).collect();
    let was_unmet = |claim: &Claim| {
        let is_same = |it: &Claim| (it.kind, &it.subject) == (claim.kind, &claim.subject);
        let mut claims = first.claims.iter();
        claims.any(|it| is_same(it) && it.needs_action())
    };
    for claim in second.claims.iter_mut().filter(|it| it.needs_action()) {
        if !(kinds.contains(&claim.kind) || (has_problems && was_unmet(claim))) {
            (claim.state, claim.is_overdue) = (ClaimState::Unknown, false);
        }
    }
    conclude(second)
}

/// No claim stays confirmed while a problem speaks against its kind.
fn break_claims(findings: &[Finding], claims: &mut Vec<Claim>) {
    for finding in findings.iter().filter(|it| it.is_problem) {
        let Some(kind) = finding.claim else { continue };
        if claims.iter().any(|it| it.kind == kind && it.needs_action()) {
            continue;
        }
        let evidence = format!("{}.", finding.first_clause());
        let is_meant =
            |it: &Claim| it.kind == kind && (it.subject.is_empty() || it.subject == finding.about);
        match claims.iter_mut().find(|it| is_meant(it)) {
            Some(claim) => *claim = Claim::broken(kind, &claim.subject, evidence, None),
            None => claims.push(Claim::broken(kind, "", evidence, None)),
        }
    }
}

/// The problem for a claim that needs action although no finding says why.
fn unexplained(claim: &Claim) -> Finding {
    let remedy =
        inspect("Run `ringfort status --verbose` and `ringfort jobs --errors` to find the cause.");
    let finding = problem(
        FindingCode::ClaimUnmet,
        &claim.subject,
        claim.evidence.clone(),
        remedy,
    );
    finding.of(claim.kind).passing()
}

fn headline(report: &Diagnosis) -> String {
    let mut problems = report.causes().filter(|it| it.is_problem);
    let Some(worst) = problems.next().map(Finding::first_clause) else {
        return "No problems.".to_owned();
    };
    match problems.count() {
        0 => format!("{worst}."),
        1 => format!("{worst}. There is 1 more problem."),
        more => format!("{worst}. There are {more} more problems."),
    }
}
