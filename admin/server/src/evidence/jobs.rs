//! Lists the background jobs of all processes. It needs no quorum, and names each process whose jobs are unknown.

use super::nodes::name_of;
use crate::AdminState;
use crate::error::ApiError;
use ringfort_admin_api::figures::span;
use ringfort_admin_api::jobs::{JobError, JobInfo, JobList, JobProgress, ProcessJobs};
use ringfort_coordinator::JOB_REPORT_EVERY;
use ringfort_ring::id::NodeId;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    Caller, GatewayJobs, JobState, JobStatus, ListJobsReply, ListJobsRequest, ReleasesRequest, Role,
};
use std::collections::BTreeSet;

/// A gateway that has missed this many reports counts as unreachable.
const MISSED_REPORTS_MAX: u64 = 3;

/// Asks all processes for their jobs.
pub(crate) async fn gather(state: &AdminState) -> Result<JobList, ApiError> {
    let coordinator = state.catalog.coordinator();
    let layout = coordinator.layout().ok_or_else(ApiError::not_formed)?;
    let (replies, releases) = tokio::join!(
        coordinator.ask_all_nodes(&ListJobsRequest {}),
        coordinator.ask_all_nodes(&ReleasesRequest {})
    );
    let reported = replies
        .iter()
        .flat_map(|(_, reply)| reply)
        .flat_map(|it| it.gateways.clone());
    let reports = coordinator
        .gateway_jobs()
        .into_iter()
        .chain(reported)
        .collect();
    let callers = releases
        .into_iter()
        .flat_map(|(_, reply)| reply)
        .flat_map(|it| it.callers);
    let mut processes = nodes(replies, |id| name_of(&layout, id));
    processes.sort_by(|one, other| one.name.cmp(&other.name));
    processes.extend(gateways(reports, callers.collect()));
    Ok(JobList { processes })
}

fn nodes(
    replies: Vec<(NodeId, Result<ListJobsReply, CallError>)>,
    name_of: impl Fn(NodeId) -> String,
) -> Vec<ProcessJobs> {
    let (mut processes, mut listed) = (Vec::new(), BTreeSet::new());
    for (id, reply) in replies {
        if listed.contains(&id) {
            continue;
        }
        let jobs = match reply {
            Ok(reply) => {
                // Each node of a process lists the jobs of them all.
                let nodes: BTreeSet<_> = reply.jobs.iter().filter_map(|job| job.node).collect();
                listed.extend(nodes.iter().copied());
                let node_of = |job: &JobStatus| job.node.filter(|_| nodes.len() > 1).map(&name_of);
                Ok(reply
                    .jobs
                    .into_iter()
                    .map(|job| describe(node_of(&job), job))
                    .collect())
            }
            Err(error) => Err(("unreachable", format!("it does not answer ({error})"))),
        };
        processes.push(process(name_of(id), "node", jobs));
    }
    processes
}

/// The gateways that have reported, each by its newest report, and those that are connected to a node but do not report.
fn gateways(mut reports: Vec<GatewayJobs>, callers: Vec<Caller>) -> Vec<ProcessJobs> {
    let (mut processes, mut listed) = (Vec::new(), BTreeSet::new());
    reports.sort_by_key(|it| it.age_s);
    reports.retain(|it| listed.insert(it.id));
    for GatewayJobs { age_s, report, .. } in reports {
        let jobs = if age_s > MISSED_REPORTS_MAX * JOB_REPORT_EVERY.as_secs() {
            Err((
                "unreachable",
                format!("it last reported {} ago", span(age_s)),
            ))
        } else {
            Ok(report
                .jobs
                .into_iter()
                .map(|job| describe(None, job))
                .collect())
        };
        processes.push(process(report.name, "gateway", jobs));
    }
    for caller in callers {
        if caller.role == Role::Gateway && caller.left_s_ago.is_none() && listed.insert(caller.id) {
            let why = "it has sent no report: it has just started";
            processes.push(process(
                format!("gateway at {}", caller.address),
                "gateway",
                Err(("unsupported", why.to_owned())),
            ));
        }
    }
    processes.sort_by(|one, other| one.name.cmp(&other.name));
    processes
}

/// The error is the process's state, and why its jobs are unknown.
fn process(name: String, role: &str, jobs: Result<Vec<JobInfo>, (&str, String)>) -> ProcessJobs {
    let (state, detail, mut jobs) = match jobs {
        Ok(jobs) => ("up", None, jobs),
        Err((state, detail)) => (state, Some(detail), Vec::new()),
    };
    jobs.sort_by(|one, other| (&one.name, &one.subject).cmp(&(&other.name, &other.subject)));
    ProcessJobs {
        name,
        role: role.to_owned(),
        state: state.to_owned(),
        detail,
        jobs,
    }
}

fn describe(node: Option<String>, job: JobStatus) -> JobInfo {
    let state = match job.state {
        JobState::Idle => "idle",
        JobState::Running => "running",
        JobState::Failing => "failing",
        JobState::Restarting => "restarting",
        JobState::Done => "done",
    };
    JobInfo {
        name: job.name,
        subject: node
            .into_iter()
            .chain(job.subject)
            .reduce(|node, subject| format!("{node}, {subject}")),
        state: state.to_owned(),
        progress: job.progress.map(|it| JobProgress {
            done: it.done,
            total: it.total,
            unit: it.unit,
        }),
        passes: job.passes,
        last_pass_s_ago: job.last_pass_s_ago,
        restarts: job.restarts,
        last_error: job
            .last_error
            .map(|(message, s_ago)| JobError { message, s_ago }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_wire::message::ReportJobsRequest;
    use ringfort_wire::release::Release;

    fn states(processes: &[ProcessJobs]) -> Vec<String> {
        processes
            .iter()
            .map(|it| format!("{} {}", it.name, it.state))
            .collect()
    }

    #[test]
    fn each_process_is_listed_once_even_if_it_is_down() {
        let ids = [1, 2, 3].map(NodeId::from_u128);
        let job = |id| JobStatus {
            node: Some(id),
            ..JobStatus::default()
        };
        let shared = ListJobsReply {
            jobs: vec![job(ids[0]), job(ids[1])],
            gateways: Vec::new(),
        };
        let replies = [Ok(shared.clone()), Ok(shared), Err(CallError::TimedOut)];
        let listed = nodes(ids.into_iter().zip(replies).collect(), |id| {
            format!("n{}", id.0[15])
        });
        assert_eq!(states(&listed), ["n1 up", "n3 unreachable"]);
        assert_eq!(listed[0].jobs[1].subject.as_deref(), Some("n2"));
    }

    #[test]
    fn a_gateway_is_judged_by_its_newest_report() {
        let report = |id, age_s| GatewayJobs {
            id: NodeId::from_u128(id),
            age_s,
            report: ReportJobsRequest {
                name: format!("g{id}"),
                jobs: Vec::new(),
            },
        };
        let caller = |id| Caller {
            id: NodeId::from_u128(id),
            role: Role::Gateway,
            address: "host".to_owned(),
            release: Release::default(),
            met_ms_ago: 0,
            left_s_ago: None,
        };
        let listed = gateways(
            vec![report(1, 90), report(2, 60), report(1, 4)],
            [1, 3, 3].map(caller).into(),
        );
        assert_eq!(
            states(&listed),
            ["g1 up", "g2 unreachable", "gateway at host unsupported"]
        );
    }
}
