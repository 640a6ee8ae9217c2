//! Whether the shared jobs of all processes make progress.

use super::{AUDIT_JOB, LOG_JOB, people, problem, site};
use crate::advice::{inspect, restart};
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::span;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Cause, Finding};
use ringfort_admin_api::jobs::{JobInfo, JobList};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_jobs::ItemName;
use ringfort_jobs::report::STALLED_UNIT;
use ringfort_wire::cause::FailureCause;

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

    /// The subjects of the problems that would explain it: its link, site, subscription, tier, import or directory.
    fn features(&self) -> Vec<(ClaimKind, String)> {
        let link = |bucket: &str, to: &str| {
            let subjects = [format!("{bucket} to {to}"), bucket.to_owned()];
            subjects.map(|it| (ClaimKind::RemoteCopy, it)).to_vec()
        };
        let of_item = ItemName::parse(self.item).and_then(|item| match item {
            ItemName::Link(name) | ItemName::Transfers(name) | ItemName::Check(name) => {
                name.split_once('/').map(|(bucket, to)| link(bucket, to))
            }
            ItemName::Subscription { name, .. } => {
                let bucket = FailureCause::Undelivered.subject_in(self.cause)?;
                // Only a replication link has a target of the form `remote/bucket`. Any other name is a target of events.
                Some(match name.split_once('/').filter(|it| it.1.contains('/')) {
                    Some((_, to)) => link(bucket, to),
                    None => vec![(ClaimKind::Events, format!("{bucket} {name}"))],
                })
            }
            ItemName::Site => Some(vec![(ClaimKind::RemoteCopy, site::ABOUT.to_owned())]),
            ItemName::Tier(name) => Some(vec![(ClaimKind::Tier, name.to_owned())]),
            ItemName::Import(name) => Some(vec![(ClaimKind::Import, name.to_owned())]),
        });
        let tier = FailureCause::Tier.subject_in(self.cause);
        let tier = tier.map(|it| (ClaimKind::Tier, it.to_owned()));
        let directory =
            (self.item == people::DIRECTORY).then(|| (ClaimKind::Cluster, self.item.to_owned()));
        of_item
            .into_iter()
            .flatten()
            .chain(tier)
            .chain(directory)
            .collect()
    }
}

/// One for each item, although several gateways may have tried it.
fn stalls(list: &JobList) -> Vec<Stall<'_>> {
    let mut stalls: Vec<Stall<'_>> = Vec::new();
    for process in &list.processes {
        let jobs = process
            .jobs
            .iter()
            .filter(|job| job.name != LOG_JOB && job.name != AUDIT_JOB);
        stalls.extend(jobs.filter_map(|job| Stall::of(&process.name, job)));
    }
    stalls.sort_by_key(|it| (it.job, it.item));
    stalls.dedup_by_key(|it| (it.job, it.item));
    stalls
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for stall in status.jobs.iter().flat_map(stalls) {
        let (failure, features) = (FailureCause::of(stall.cause), stall.features());
        let remedy = match failure {
            Some(FailureCause::Hang) => restart(
                stall.process,
                format!(
                    "Restart {}: the job resumes where it stopped.",
                    stall.process
                ),
            ),
            _ => inspect(
                "Remove that cause; the job then goes on by itself. `ringfort jobs --errors` shows its attempts on each gateway.",
            ),
        };
        let about = format!("{} {}", stall.job, stall.item);
        let mut finding = problem(FindingCode::JobStalled, &about, stall.sentence(), remedy)
            .risking("Its work stays undone.")
            .failing_with(failure);
        let is_feature = |it: &Finding| {
            features
                .iter()
                .any(|(kind, about)| it.claim == Some(*kind) && it.about == *about)
        };
        if let Some(cause) = findings.iter().find(|it| it.is_problem && is_feature(it)) {
            let (code, about) = (cause.code.clone(), cause.about.clone());
            finding.caused_by = Some(Cause { code, about });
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
    use ringfort_admin_api::jobs::{JobError, JobInfo, JobProgress, ProcessJobs};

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
        let failing = problem(FindingCode::TierFailing, "GLACIER", String::new(), "");
        let mut findings = vec![failing];
        look(&status, &mut findings);
        let [_, rewrite, other_tier, same_tier] = &findings[..] else {
            panic!("{findings:?}");
        };
        assert_eq!(rewrite.about, "rewrite bucket photos");
        assert!(
            rewrite.what.ends_with(": the disks are full."),
            "{rewrite:?}"
        );
        let causes = [rewrite, other_tier, same_tier].map(|it| it.caused_by.clone().unwrap().code);
        assert_eq!(causes, ["disk-full", "disk-full", "tier-failing"]);
        assert!(claims(&status)[0].needs_action());
    }
}
