//! Findings about processes whose settings or secrets differ from the store's. Each process words them itself, as a job's error.

use super::problem;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::jobs::JobInfo;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_jobs::report::{PROTECTIONS_JOB, STALE_SECRET_JOB};

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for process in status.jobs.iter().flat_map(|list| &list.processes) {
        findings.extend(
            process
                .jobs
                .iter()
                .filter_map(|job| judge(&process.name, job)),
        );
    }
}

fn judge(process: &str, job: &JobInfo) -> Option<Finding> {
    let (code, place) = match (job.name.as_str(), &job.subject) {
        (PROTECTIONS_JOB, _) => (FindingCode::SettingsConflict, process.to_owned()),
        (STALE_SECRET_JOB, Some(source)) => {
            (FindingCode::StaleSecret, format!("{process}, {source}"))
        }
        _ => return None,
    };
    // The first sentence says what is wrong, and the others what helps.
    let error = job.last_error.as_ref().filter(|_| job.state == "failing")?;
    let (what, remedy) =
        (error.message.split_once(". ")).unwrap_or((&error.message, code.definition().remedy));
    let remedy = format!("{}.", remedy.trim_end_matches('.'));
    Some(problem(
        code,
        &place,
        format!("Process {place}: {what}."),
        remedy,
    ))
}
