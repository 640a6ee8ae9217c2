//! Findings about shared jobs that make no progress.

use super::problem;
use crate::figures::span;
use crate::health::Finding;
use crate::jobs::JobList;
use ringfort_jobs::report::STALLED_UNIT;

/// Jobs whose features explain their own failures, with the start of those findings' codes.
const OWN_FINDINGS: [(&str, &str); 4] = [
    ("feed", "feed-"),
    ("feed", "replication-"),
    ("replication", "replication-"),
    ("tiers", "tier-"),
];

/// Adds a problem for each stalled item, unless `findings` has one for its feature.
pub fn diagnose_jobs(list: &JobList, findings: &mut Vec<Finding>) {
    let jobs = list.processes.iter();
    let jobs = jobs.flat_map(|process| process.jobs.iter().map(|job| (&process.name, job)));
    for (process, job) in jobs {
        let (Some(progress), Some(subject), Some(error)) =
            (&job.progress, &job.subject, &job.last_error)
        else {
            continue;
        };
        let about = format!("{} {subject}", job.name);
        let explains = |finding: &Finding| {
            let is_own =
                |(name, code): &(&str, &str)| *name == job.name && finding.code.starts_with(code);
            finding.about == about || (finding.is_problem && OWN_FINDINGS.iter().any(is_own))
        };
        if progress.unit == STALLED_UNIT && !findings.iter().any(explains) {
            let what = format!(
                "On {process}, the job `{}` has made no progress with {subject} for {}: {}.",
                job.name,
                span(progress.done),
                error.message.trim_end_matches('.')
            );
            let remedy = "Remove the cause; the job then goes on by itself. `ringfort jobs --errors` shows its attempts on each gateway.";
            findings.push(problem("job-stalled", &about, what, remedy));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::{JobError, JobInfo, JobProgress, ProcessJobs};

    fn job(name: &str, unit: &str) -> JobInfo {
        JobInfo {
            name: name.to_owned(),
            subject: Some("bucket photos".to_owned()),
            state: "failing".to_owned(),
            progress: Some(JobProgress {
                done: 360,
                total: None,
                unit: unit.to_owned(),
            }),
            passes: 0,
            last_pass_s_ago: None,
            restarts: 0,
            last_error: Some(JobError {
                message: "the disks are full".to_owned(),
                s_ago: 1,
            }),
        }
    }

    #[test]
    fn a_stalled_item_is_one_problem_unless_its_feature_has_one() {
        let gateway = ProcessJobs {
            name: "g1".to_owned(),
            role: "gateway".to_owned(),
            state: "up".to_owned(),
            detail: None,
            jobs: vec![
                job("lifecycle", "expired"),
                job("rewrite", STALLED_UNIT),
                job("tiers", STALLED_UNIT),
            ],
        };
        let list = JobList {
            processes: vec![gateway.clone(), gateway],
        };
        let mut findings = vec![problem("tier-failing", "GLACIER", String::new(), "")];
        diagnose_jobs(&list, &mut findings);
        let [_, stalled] = &findings[..] else {
            panic!("{findings:?}");
        };
        assert!(stalled.is_problem);
        assert_eq!(stalled.about, "rewrite bucket photos");
        assert!(
            stalled.what.ends_with(": the disks are full."),
            "{stalled:?}"
        );
    }
}
