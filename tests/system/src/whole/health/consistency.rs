//! What holds of every report, whatever is wrong with the cluster.

use super::checker::summary;
use crate::whole::settings::MAX_CLOCK_SKEW_MS;
use ringfort_admin_api::claim::{Claim, ClaimState};
use ringfort_admin_api::health::{Diagnosis, Finding, HealthState};
use std::collections::BTreeSet;

/// How far the clock that has dated some evidence may be ahead of the reporter's.
const AHEAD_MAX_MS: u64 = 2 * MAX_CLOCK_SKEW_MS;

/// Says how a report contradicts itself.
pub(super) fn check(report: &Diagnosis) -> Result<(), String> {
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
    let mut of_claims = report.claims.iter();
    let of_claims = of_claims.find_map(|claim| of_claim(claim, report.at_ms));
    of_claims.or_else(|| problems.iter().find_map(|it| of_problem(it, &problems)))
}

fn of_claim(claim: &Claim, now_ms: u64) -> Option<String> {
    let is_dated = claim.at_ms.is_some_and(|it| it <= now_ms + AHEAD_MAX_MS);
    let is_unfounded = claim.state == ClaimState::Confirmed && !is_dated;
    (is_unfounded || claim.evidence.is_empty())
        .then(|| format!("at {now_ms}, {claim:?} has no evidence"))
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
