//! Findings from what a process reports about itself: its certificates, clock, folders, crashes and jobs.

use super::{note, problem};
use crate::advice::{inspect, restart, run, wait};
use ringfort_admin_api::figures::{moment, span};
use ringfort_admin_api::finding::FindingCode::*;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::message::{DiskFault, ProcessReport, ProcessState};

pub(super) const SET_THE_CLOCK: &str = "Set the wrong clock, and synchronise it with time servers.";

/// A gateway has missed three reports by then.
pub(super) const SILENT_AFTER_S: u64 = 16;
/// So many crashes are a problem, until the process has stayed up for so long.
const CRASHES_MIN: usize = 3;
const STABLE_AFTER_S: u64 = 60;
/// The failures of these jobs have findings of their own.
const JUDGED_ELSEWHERE: &str = "write-log send-audit-log check-keys watch-keys renew-vault-token sweep scrub fetch-chunks \
                                rebuild-fragments move-partitions fetch-layout keep-protections report-stale-secret record-use";

/// The processes whose reports are current.
pub(super) fn running(status: &ClusterStatus) -> impl Iterator<Item = &ProcessState> {
    let all = status.processes.iter();
    all.filter(|it| it.age_s <= SILENT_AFTER_S)
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for it in running(status) {
        let looks = [clock, certificate, crashes, jobs];
        findings.extend(folder(status, &it.name, &it.report));
        findings.extend(looks.iter().filter_map(|look| look(&it.name, &it.report)));
    }
    for it in status.processes.iter().filter(|it| it.report.s3.is_some()) {
        let (id, name, age) = (it.id, &it.name, span(it.age_s));
        // A gateway that keeps no folder may come back under its name, with a new id.
        if !running(status).any(|it| it.name == *name) {
            let what = format!("Gateway {name} has been silent for {age}.");
            let remedy = [
                restart(name, "Start it, or check its network."),
                wait(Some(600), "If it is gone for good, wait ten minutes.").fallback(),
                run(format!("If you cannot wait, run `ringfort cluster revoke-certificate {id}`: that gateway can then never return.")).fallback(),
            ];
            findings.push(problem(GatewaySilent, name, what, remedy).passing());
        }
    }
    let removed = running(status).flat_map(|it| &it.report.removed_callers);
    if let Some(address) = removed.min() {
        let what = format!("A removed node runs again, at {address}: it never becomes ready.");
        let remedy = "Stop it. To use it again, empty its folders (in Kubernetes, delete its claim), and join with a new token.";
        findings.push(problem(RemovedNodeRunning, "", what, remedy).passing());
    }
}

fn clock(name: &str, report: &ProcessReport) -> Option<Finding> {
    let what = format!("The clock of {name} is not set: signed requests get 403 there.");
    let finding = problem(ClockWrong, name, what, SET_THE_CLOCK);
    report.is_clock_unset.then_some(finding)
}

fn certificate(name: &str, report: &ProcessReport) -> Option<Finding> {
    let (is_valid, end_s) = report.certificate?;
    let end = moment(end_s.saturating_mul(1_000));
    let remedy = "Renew the files of --tls-cert: the process reloads them. With --tls-self-signed, restart it.";
    if is_valid {
        let what = format!("A TLS certificate of {name} expires at {end}.");
        return Some(note(CertificateExpiring, name, what, remedy));
    }
    let what = format!("A TLS certificate of {name} has expired or not begun: its end is {end}.");
    Some(problem(CertificateInvalid, name, what, remedy).risking("Clients reject it."))
}

fn folder(status: &ClusterStatus, name: &str, report: &ProcessReport) -> Option<Finding> {
    let why = report.folder_error.as_ref()?;
    let what = format!("Process {name} cannot create files: {why}.");
    let remedy = "Make room there (see `df` and `df -i`), or mount it for writing. Until then, restart no node that uses it.";
    // The folder may lie on a disk that has failed, and the plan for that disk needs a restart.
    let has_failed_disk = status.disks().any(|(node, disk)| {
        node.name == name
            && matches!(
                disk.fault,
                Some(DiskFault::Failed | DiskFault::Unresponsive | DiskFault::NotMounted)
            )
    });
    let finding = match has_failed_disk {
        true => problem(FolderUnwritable, name, what, crate::advice::planned(status)),
        false => problem(FolderUnwritable, name, what, remedy),
    };
    Some(finding.risking("Writes may fail, and nodes that restart may not serve."))
}

fn crashes(name: &str, report: &ProcessReport) -> Option<Finding> {
    let (count, up_s) = (report.crashes_s_ago.len(), *report.crashes_s_ago.last()?);
    let what = format!("Process {name} has crashed or was killed {count} times in the last hour.");
    let remedy = "Read its log and the kernel's, and check its memory limit.";
    let finding = if up_s < STABLE_AFTER_S { problem } else { note };
    (count >= CRASHES_MIN).then(|| finding(ProcessCrashing, name, what, remedy))
}

fn jobs(name: &str, report: &ProcessReport) -> Option<Finding> {
    let is_judged = |job: &str| JUDGED_ELSEWHERE.split(' ').any(|it| it == job);
    let mut failing = report.failing_jobs.iter();
    let (job, _, error) = failing.find(|(job, panics, _)| *panics || !is_judged(job))?;
    let what = format!("The job `{job}` keeps failing on {name} ({error}).");
    let remedy = inspect(
        "Remove that cause; the job then goes on by itself. `ringfort jobs --errors` shows all that fail.",
    );
    Some(problem(JobFailing, name, what, remedy).passing())
}
