//! Whether the shared jobs of all processes make progress.

use super::{LOG_JOB, problem};
use crate::claim::{Claim, ClaimKind};
use crate::figures::span;
use crate::health::Finding;
use crate::jobs::{JobInfo, JobList};
use crate::message::ClusterStatus;
use ringfort_jobs::HANGS;
use ringfort_jobs::report::STALLED_UNIT;

/// An item without progress.
struct Stall<'a> {
    process: &'a str,
    job: &'a str,
    item: &'a str,
    seconds: u64,
    cause: &'a str,
}

impl<'a> Stall<'a> {
    fn of(process: &'a str, job: &'a JobInfo) -> Option<Self> {
        let progress = job.progress.as_ref().filter(|it| it.unit == STALLED_UNIT)?;
        Some(Self {
            process,
            job: &job.name,
            item: job.subject.as_deref()?,
            seconds: progress.done,
            cause: job.last_error.as_ref()?.message.trim_end_matches('.'),
        })
    }

    fn sentence(&self) -> String {
        format!(
            "The job `{}` is stuck: on {}, it has made no progress with {} for {}: {}.",
            self.job,
            self.process,
            self.item,
            span(self.seconds),
            self.cause
        )
    }

    /// Whether a feature's problem is about the same link, subscription, tier or import.
    fn is_explained_by(&self, finding: &Finding) -> bool {
        use ClaimKind::{Events, Import, RemoteCopy, Tier};
        let is_feature = matches!(finding.claim, Some(Events | Import | RemoteCopy | Tier));
        let is_named = !finding.about.is_empty() && self.names(&finding.about);
        finding.is_problem && is_feature && is_named
    }

    /// Items and subjects name their parts in different orders, as in `link photos/dr` and `photos to dr`.
    fn names(&self, subject: &str) -> bool {
        let words = |text: &'a str| text.split([' ', '/', ':']);
        let known: Vec<&str> = words(self.item).chain(words(self.cause)).collect();
        let mut wanted = subject.split([' ', '/', ':']);
        wanted.all(|word| word == "to" || known.contains(&word))
    }
}

/// One for each item, although several gateways may have tried it.
fn stalls(list: &JobList) -> Vec<Stall<'_>> {
    let mut stalls: Vec<Stall<'_>> = Vec::new();
    for process in &list.processes {
        let jobs = process.jobs.iter().filter(|job| job.name != LOG_JOB);
        stalls.extend(jobs.filter_map(|job| Stall::of(&process.name, job)));
    }
    stalls.sort_by_key(|it| (it.job, it.item));
    stalls.dedup_by_key(|it| (it.job, it.item));
    stalls
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for stall in status.jobs.iter().flat_map(stalls) {
        let remedy = match stall.cause {
            HANGS => format!("Restart {}: the job resumes where it stopped.", stall.process),
            _ => "Remove that cause; the job then goes on by itself. `ringfort jobs --errors` shows its attempts on each gateway.".to_owned(),
        };
        let about = format!("{} {}", stall.job, stall.item);
        let mut finding = problem("job-stalled", &about, stall.sentence(), remedy)
            .risking("Its work stays undone.");
        if let Some(cause) = findings.iter().find(|it| stall.is_explained_by(it)) {
            finding = finding.caused_by(&cause.code, &cause.about);
        }
        findings.push(finding);
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let unknown = |why| vec![Claim::unknown(ClaimKind::Jobs, "", why, None, false)];
    let Some(list) = &status.jobs else {
        return unknown("The jobs could not be listed.".to_owned());
    };
    if let Some(stall) = stalls(list).first() {
        let since_ms = status
            .at_ms
            .checked_sub(stall.seconds.saturating_mul(1_000));
        return vec![Claim::broken(
            ClaimKind::Jobs,
            "",
            stall.sentence(),
            since_ms,
        )];
    }
    // Others take over the items of a process that is cut off.
    let processes = list.processes.iter();
    let mut running = processes.filter(|it| it.state != "unreachable");
    if let Some((name, why)) = running.find_map(|it| Some((&it.name, it.detail.as_ref()?))) {
        return unknown(format!("The jobs of {name} are unknown, because {why}."));
    }
    let evidence = "No process that answers has a job without progress.".to_owned();
    vec![Claim::confirmed(
        ClaimKind::Jobs,
        "",
        evidence,
        status.at_ms,
    )]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::{JobError, JobInfo, JobProgress, ProcessJobs};

    fn job(name: &str, item: &str, unit: &str) -> JobInfo {
        JobInfo {
            name: name.to_owned(),
            subject: Some(item.to_owned()),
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
    fn each_stalled_item_is_one_problem_and_only_its_own_feature_explains_it() {
        let gateway = ProcessJobs {
            name: "g1".to_owned(),
            role: "gateway".to_owned(),
            state: "up".to_owned(),
            detail: None,
            jobs: vec![
                job("lifecycle", "bucket photos", "expired"),
                job("rewrite", "bucket photos", STALLED_UNIT),
                job("tiers", "tier DEEP_ARCHIVE", STALLED_UNIT),
                job("tiers", "tier GLACIER", STALLED_UNIT),
            ],
        };
        let status = ClusterStatus {
            jobs: Some(JobList {
                processes: vec![gateway.clone(), gateway],
            }),
            ..ClusterStatus::default()
        };
        let failing = problem("tier-failing", "GLACIER", String::new(), "");
        let mut findings = vec![failing.of(ClaimKind::Tier)];
        look(&status, &mut findings);
        let [_, rewrite, other_tier, same_tier] = &findings[..] else {
            panic!("{findings:?}");
        };
        assert_eq!(rewrite.about, "rewrite bucket photos");
        assert!(
            rewrite.what.ends_with(": the disks are full."),
            "{rewrite:?}"
        );
        assert!(rewrite.caused_by.is_none() && other_tier.caused_by.is_none());
        assert!(same_tier.caused_by.is_some());
        assert!(claims(&status)[0].needs_action());
    }
}
