//! Findings about processes whose settings or secrets differ from the store's. Each process words them itself, as a job's error.

use super::advice::run;
use super::{note, problem};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::jobs::JobInfo;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_jobs::report::{PROTECTIONS_JOB, STALE_SECRET_JOB};
use ringfort_ring::level;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if status.features.level < level::COMPRESSION.0
        && let Some(setting) = status.protections.get("default-compression")
    {
        let (code, needed) = (FindingCode::CompressionWaits, level::COMPRESSION);
        let what = format!(
            "Compression waits for feature level {needed}: the store's default, {setting}, has no effect yet."
        );
        findings.push(note(code, "", what, run(code.definition().remedy)));
    }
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
