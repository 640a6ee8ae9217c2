//! Findings about processes that cannot write their log, or have lost lines of it.

use super::{note, problem};
use crate::advice::{manual, restart};
use ringfort_admin_api::figures::span;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::jobs::JobInfo;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_jobs::report::STALLED_UNIT;

/// The job that stands for a process's log. It is stalled while the log fails; otherwise its progress counts the dropped lines.
pub const LOG_JOB: &str = "write-log";
/// The same for each target of its audit log.
pub const AUDIT_JOB: &str = "send-audit-log";
/// For how long a gap in a log is mentioned.
const GAP_AGE_MAX_S: u64 = 24 * 60 * 60;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for process in status.jobs.iter().flat_map(|list| &list.processes) {
        let job = process.jobs.iter().find(|job| job.name == LOG_JOB);
        findings.extend(job.and_then(|job| judge(&process.name, job)));
        let targets = process.jobs.iter().filter(|job| job.name == AUDIT_JOB);
        findings.extend(targets.filter_map(|job| judge_target(&process.name, job)));
    }
}

fn judge_target(name: &str, job: &JobInfo) -> Option<Finding> {
    let (progress, error) = (job.progress.as_ref()?, job.last_error.as_ref()?);
    let (target, cause) = (job.subject.as_ref()?, &error.message);
    let (code, age) = (FindingCode::AuditTargetFailing, span(error.s_ago));
    let what = format!("The audit log of {name} last failed to reach {target} {age} ago: {cause}.");
    let mut finding = note(code, name, what, code.definition().remedy);
    finding.is_problem = progress.unit == STALLED_UNIT || error.s_ago < 60;
    (progress.done > 0 && error.s_ago < GAP_AGE_MAX_S).then_some(finding)
}

fn judge(name: &str, job: &JobInfo) -> Option<Finding> {
    let (progress, error) = (job.progress.as_ref()?, job.last_error.as_ref()?);
    let cause = &error.message;
    if progress.unit == STALLED_UNIT {
        let what = format!("The log of {name} cannot be written: {cause}.");
        let remedy = [
            manual(format!(
                "Free space where the standard error of {name} goes, or repair the program that reads it."
            )),
            restart(name, format!("If that program has ended, restart {name}.")).fallback(),
        ];
        let finding = problem(FindingCode::LogFailing, name, what, remedy);
        return Some(finding.risking("Requests are served, but may leave no audit record."));
    }
    (progress.done > 0 && error.s_ago < GAP_AGE_MAX_S).then(|| {
        let age = span(error.s_ago);
        let what = format!("The log of {name} works again, but failed until {age} ago: {cause}.");
        let remedy = "If this recurs, give the log more room or a faster reader, or log less with --log-level.";
        note(FindingCode::LogLinesDropped, name, what, remedy)
    })
}
