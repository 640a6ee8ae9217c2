//! What holds of every report, whatever is wrong with the cluster.

use super::checker::summary;
use crate::whole::promise::Promise;
use ringfort_admin_api::claim::{Claim, ClaimState};
use ringfort_admin_api::damage::CLOCK_TOLERANCE_MS;
use ringfort_admin_api::health::{Diagnosis, Finding, HealthState};
use std::collections::BTreeSet;

/// Says how a report contradicts itself.
pub(super) fn check(report: &Diagnosis) -> Result<(), String> {
    Promise::ReportConsistent.checked();
    contradiction(report).map_or(Ok(()), |it| Err(format!("{it}: {}", summary(report))))
}

fn contradiction(report: &Diagnosis) -> Option<String> {
    let problems: Vec<_> = report.findings.iter().filter(|it| it.is_problem).collect();
    let alarming = report.claims.iter().filter(|it| it.needs_action());
    let of_claims: BTreeSet<_> = alarming.map(|it| Some(it.kind)).collect();
    let of_problems: BTreeSet<_> = problems.iter().map(|it| it.claim).collect();
    if of_claims != of_problems {
        return Some(format!(
            "{of_claims:?} need action, but {of_problems:?} have problems"
        ));
    }
    if (report.state == HealthState::Healthy) != problems.is_empty() {
        return Some(format!("the state is {:?}", report.state));
    }
    let mut claims = report.claims.iter();
    let unfounded = claims.find(|it| it.evidence.is_empty());
    let unfounded = unfounded.map(|it| format!("{it:?} has no evidence"));
    unfounded.or_else(|| problems.iter().find_map(|it| of_problem(it, &problems)))
}

/// Evidence is not from the future. This holds only if the reporter's clock does not jump while it reports.
pub(super) fn check_dates(report: &Diagnosis) -> Result<(), String> {
    let now_ms = report.at_ms;
    let is_undated = |claim: &&Claim| {
        claim.state == ClaimState::Confirmed
            && claim
                .at_ms
                .is_none_or(|it| it > now_ms + CLOCK_TOLERANCE_MS)
    };
    let undated = report.claims.iter().find(is_undated);
    undated.map_or(Ok(()), |it| Err(format!("at {now_ms}, it says {it:?}")))
}

fn of_problem(problem: &Finding, problems: &[&Finding]) -> Option<String> {
    if problem.code == "claim-unmet" {
        return Some("a claim needs action, but no finding says why".to_owned());
    }
    let Some(cause) = &problem.caused_by else {
        let code = &problem.code;
        return (problem.remedy.is_empty()).then(|| format!("{code} has no remedy"));
    };
    let is_cause =
        |it: &&Finding| it.code == cause.code && it.about == cause.about && it.caused_by.is_none();
    (!problems.iter().any(is_cause))
        .then(|| format!("{} follows from {cause:?}, which is no cause", problem.code))
}
