//! What is wrong with a cluster and what to do, in sentences. Pure: from what `status` gathered to findings.
//!
//! A finding has a subject, a consequence, and the command or action that helps. *Problems* need an
//! operator; *notes* resolve on their own. Left out: whatever no process can know, such as what a node's log says.

mod cluster;
mod codes;
mod disks;
mod feeds;
mod foreign;
mod jobs;
mod kms;
mod nodes;
mod replication;
mod tiers;

pub use foreign::foreign_caller;
pub use jobs::diagnose_jobs;
pub use kms::{
    diagnose_keys, gateway_lacks_key, key_files_differ, keys_unchecked, no_master_key,
    secret_on_disk, vault_token_fails,
};

use crate::health::Finding;
use crate::message::ClusterStatus;

/// Everything that is wrong; what is urgent first, then in the order of the status.
#[must_use]
pub fn diagnose(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    foreign::look(status, &mut findings);
    cluster::look(status, &mut findings);
    codes::look(status, &mut findings);
    nodes::look(status, &mut findings);
    disks::look(status, &mut findings);
    feeds::look(status, &mut findings);
    replication::look(status, &mut findings);
    tiers::look(status, &mut findings);
    findings.sort_by_key(|finding| (!finding.is_problem, rank(&finding.code)));
    findings
}

/// The findings of the first check that the second check confirms.
#[must_use]
pub fn confirmed(first: &[Finding], second: Vec<Finding>) -> Vec<Finding> {
    let is_in_first = |finding: &Finding| {
        first
            .iter()
            .any(|other| (&other.code, &other.about) == (&finding.code, &finding.about))
    };
    let mut left = second;
    left.retain(|finding| !finding.may_pass || is_in_first(finding));
    left
}

/// What stops clients comes first, what may lose data next.
fn rank(code: &str) -> u8 {
    match code {
        "partitions-without-quorum" => 0,
        "disk-full" => 1,
        "partitions-short" => 2,
        "control-without-majority" => 3,
        _ => 4,
    }
}

fn problem(code: &str, about: &str, what: String, remedy: impl Into<String>) -> Finding {
    Finding {
        code: code.to_owned(),
        about: about.to_owned(),
        is_problem: true,
        may_pass: false,
        what,
        remedy: remedy.into(),
    }
}

fn note(code: &str, about: &str, what: String, remedy: impl Into<String>) -> Finding {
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
}

#[cfg(test)]
mod tests;
