//! The health report. Pure: from the gathered evidence to claims, and to findings that say what to do.
//!
//! A finding says what happened, what is at risk, and the command or action that helps. *Problems* need an operator; *notes*
//! resolve on their own. Left out: whatever no process can know, such as what a node's log says.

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
mod imports;
mod jobs;
mod kms;
mod kms_risks;
mod latency;
mod log;
mod nodes;
mod processes;
mod redundancy;
mod replication;
mod roles;
mod serving;
mod site;
mod snapshots;
mod stranded;
mod tiers;
mod verdict;

pub(crate) use cluster::quorum_obstacle;
pub use log::{AUDIT_JOB, LOG_JOB};
pub(crate) use nodes::COMES_BACK_IN;
pub use serving::with_own_clock;
pub use stranded::Stranded;
pub use verdict::{SECOND_LOOK, conclude, confirmed};

use crate::claim::{Claim, ClaimKind};
use crate::finding::FindingCode;
use crate::health::{Cause, Diagnosis, Finding};
use crate::message::ClusterStatus;
use ringfort_wire::cause::FailureCause;

/// Who looks for findings.
const LOOKS: &[fn(&ClusterStatus, &mut Vec<Finding>)] = &[
    foreign::look,
    nodes::moving,
    cluster::look,
    serving::look,
    processes::look,
    damage::look,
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
];

/// The whole report.
#[must_use]
pub fn report(status: &ClusterStatus) -> Diagnosis {
    conclude(Diagnosis {
        release: status.release.clone(),
        replication: status.replication.clone(),
        features: status.features.clone(),
        findings: diagnose(status),
        claims: CLAIMS.iter().flat_map(|claims| claims(status)).collect(),
        can_fail: status.capacity.can_fail,
        at_ms: status.at_ms,
        ..Diagnosis::default()
    })
}

/// Everything that is wrong, not grouped yet; what is urgent first, then in the order of the status.
#[must_use]
pub fn diagnose(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    for look in LOOKS {
        look(status, &mut findings);
    }
    findings.sort_by_key(|finding| (!finding.is_problem, finding.claim));
    findings
}

fn problem(code: FindingCode, about: &str, what: String, remedy: impl Into<String>) -> Finding {
    Finding {
        code: code.name().to_owned(),
        claim: Some(code.definition().claim),
        about: about.to_owned(),
        is_problem: true,
        what,
        remedy: remedy.into(),
        ..Finding::default()
    }
}

fn note(code: FindingCode, about: &str, what: String, remedy: impl Into<String>) -> Finding {
    Finding {
        is_problem: false,
        ..problem(code, about, what, remedy)
    }
}

impl Finding {
    /// Marks a finding that may pass within seconds.
    fn passing(mut self) -> Self {
        self.may_pass = true;
        self
    }

    /// Makes it a consequence of a lost quorum or a full disk, if that is why its job has failed.
    fn failing_with(self, cause: Option<FailureCause>) -> Self {
        match cause {
            Some(FailureCause::NoQuorum) => {
                self.caused_by(FindingCode::PartitionsWithoutQuorum, "")
            }
            Some(FailureCause::DisksFull) => self.caused_by(FindingCode::DiskFull, ""),
            _ => self,
        }
    }

    /// Names the kind of claim that it speaks against.
    #[must_use]
    pub fn of(mut self, claim: ClaimKind) -> Self {
        self.claim = Some(claim);
        self
    }

    /// Says what is at risk.
    #[must_use]
    pub fn risking(mut self, risk: impl Into<String>) -> Self {
        self.risk = risk.into();
        self
    }

    /// Makes it a consequence of the problem with this code, if the report has one. An empty `about` matches any subject.
    #[must_use]
    pub fn caused_by(mut self, code: FindingCode, about: &str) -> Self {
        let (code, about) = (code.name().to_owned(), about.to_owned());
        self.caused_by = Some(Cause { code, about });
        self
    }
}

#[cfg(test)]
mod tests;
