//! The health report. Pure: from the gathered evidence to claims, and to findings that say what to do.
//!
//! A finding says what happened, what is at risk, and the command or action that helps. *Problems* need an operator; *notes*
//! resolve on their own. Left out: whatever no process can know, such as what a node's log says.

pub mod advice;
pub mod assessment;
mod backup_pin;
mod causes;
mod clones;
mod cluster;
mod codes;
mod control;
mod damage;
mod disks;
mod feeds;
mod foreign;
pub mod hold;
mod imports;
mod jobs;
mod kms;
mod kms_risks;
mod latency;
mod limits;
mod log;
pub mod margin;
pub mod moves;
mod nodes;
mod overload;
mod people;
pub mod planner;
mod processes;
mod protections;
mod redundancy;
pub mod replication;
mod rescue;
mod roles;
mod serving;
pub mod site;
mod snapshots;
pub mod stranded;
mod tiers;
mod vanished;
mod verdict;
mod zones;

pub(crate) use cluster::quorum_obstacle;
pub use log::{AUDIT_JOB, LOG_JOB};
pub(crate) use nodes::COMES_BACK_IN;
pub use serving::with_own_clock;
pub use verdict::{SECOND_LOOK, conclude, confirmed};

use advice::IntoSteps;
use ringfort_admin_api::claim::Claim;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_admin_api::message::ClusterStatus;

/// Who looks for findings.
const LOOKS: &[fn(&ClusterStatus, &mut Vec<Finding>)] = &[
    foreign::look,
    nodes::moving,
    cluster::look,
    serving::look,
    processes::look,
    damage::look,
    vanished::look,
    codes::look,
    nodes::look,
    disks::look,
    redundancy::look,
    feeds::look,
    site::look,
    replication::look,
    roles::look,
    imports::look,
    kms::look,
    kms_risks::look,
    tiers::look,
    snapshots::look,
    clones::look,
    backup_pin::look,
    hold::look,
    people::look,
    protections::look,
    limits::look,
    jobs::look,
    log::look,
    control::restored,
    latency::look,
];

/// Who states claims.
const CLAIMS: &[fn(&ClusterStatus) -> Vec<Claim>] = &[
    damage::claims,
    serving::claims,
    cluster::claims,
    redundancy::claims,
    site::claims,
    replication::claims,
    feeds::claims,
    imports::claims,
    kms::claims,
    tiers::claims,
    snapshots::claims,
    jobs::claims,
    clones::claims,
    people::claims,
];

/// The whole report.
pub fn report(status: &ClusterStatus) -> Diagnosis {
    conclude(Diagnosis {
        release: status.release.clone(),
        replication: status.replication.clone(),
        features: status.features.clone(),
        findings: diagnose(status),
        claims: CLAIMS.iter().flat_map(|claims| claims(status)).collect(),
        can_fail: status.capacity.can_fail,
        shared_hardware: status.capacity.shared_hardware.clone(),
        at_ms: status.at_ms,
        ..Diagnosis::default()
    })
}

/// Everything that is wrong, not grouped yet; what is urgent first, then in the order of the status.
pub fn diagnose(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    for look in LOOKS {
        look(status, &mut findings);
    }
    backup_pin::advise_restore_first(status, &mut findings);
    findings.sort_by_key(|finding| (!finding.is_problem, finding.claim));
    findings
}

fn problem(code: FindingCode, about: &str, what: String, steps: impl IntoSteps) -> Finding {
    Finding {
        code: code.name().to_owned(),
        claim: Some(code.definition().claim),
        about: about.to_owned(),
        is_problem: true,
        what,
        ..Finding::default()
    }
    .with_steps(steps.into_steps())
}

fn note(code: FindingCode, about: &str, what: String, steps: impl IntoSteps) -> Finding {
    Finding {
        is_problem: false,
        ..problem(code, about, what, steps)
    }
}

#[cfg(test)]
mod tests;
