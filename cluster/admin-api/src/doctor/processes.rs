//! Findings from what a process reports about itself: its certificates, clock, folders, crashes and jobs.

use super::serving::SET_THE_CLOCK;
use super::{note, problem};
use crate::claim::ClaimKind;
use crate::figures::{moment, span};
use crate::finding::FindingCode::*;
use crate::health::Finding;
use crate::message::ClusterStatus;
use ringfort_wire::message::{DiskFault, ProcessState};

/// A gateway has missed three reports by then.
pub(super) const SILENT_AFTER_S: u64 = 16;
/// So many crashes are a problem, until the process has stayed up for so long.
const CRASHES_MIN: usize = 3;
const STABLE_AFTER_S: u64 = 60;
/// The failures of these jobs have findings of their own.
const JUDGED_ELSEWHERE: &str = "write-log send-audit-log check-keys watch-keys renew-vault-token sweep scrub fetch-chunks \
                                rebuild-fragments move-partitions fetch-layout";

/// The processes whose reports are current.
pub(super) fn running(status: &ClusterStatus) -> impl Iterator<Item = &ProcessState> {
    status
        .processes
        .iter()
        .filter(|it| it.age_s <= SILENT_AFTER_S)
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for it in running(status) {
        let found = [
            clock(it),
            certificate(it),
            folder(status, it),
            crashes(it),
            jobs(it),
        ];
        findings.extend(found.into_iter().flatten());
    }
    for ProcessState {
        id,
        name,
        age_s,
        report,
    } in &status.processes
    {
        // A gateway that keeps no folder comes back under its name, with a new id.
        if report.s3.is_some() && !running(status).any(|it| it.name == *name) {
            let what = format!(
                "Gateway {name} has been silent for {}: it has crashed, hangs or is cut off.",
                span(*age_s)
            );
            let remedy = format!(
                "Start it, or check its network. If it is gone for good, run `ringfort cluster revoke-certificate {id}`, or wait ten minutes."
            );
            findings.push(problem(GatewaySilent, name, what, remedy).passing());
        }
    }
    if let Some(address) = running(status)
        .flat_map(|it| &it.report.removed_callers)
        .min()
    {
        let what =
            format!("A node that was removed runs again, at {address}: it never becomes ready.");
        let remedy = "Stop it. To use it again, empty its folders (in Kubernetes, delete its claim), and join with a new token.";
        findings.push(problem(RemovedNodeRunning, "", what, remedy).passing());
    }
}

fn clock(ProcessState { name, report, .. }: &ProcessState) -> Option<Finding> {
    let what = format!(
        "The clock of {name} is not set: it shows a date before this release, so signed requests get 403 there."
    );
    report
        .is_clock_unset
        .then(|| problem(ClockWrong, name, what, SET_THE_CLOCK))
}

fn certificate(ProcessState { name, report, .. }: &ProcessState) -> Option<Finding> {
    let (is_valid, end_s) = report.certificate?;
    let end = moment(end_s.saturating_mul(1_000));
    let remedy = format!(
        "Renew the files of --tls-cert: {name} reloads them. With --tls-self-signed, restart it."
    );
    if is_valid {
        let what = format!("A TLS certificate of {name} expires at {end}.");
        return Some(note(CertificateExpiring, name, what, remedy));
    }
    let what = format!(
        "A TLS certificate of {name} has expired, or is not valid yet: its end is {end}. Clients reject it."
    );
    let claim = report
        .s3
        .as_ref()
        .map_or(ClaimKind::Cluster, |_| ClaimKind::Serving);
    Some(problem(CertificateInvalid, name, what, remedy).of(claim))
}

fn folder(
    status: &ClusterStatus,
    ProcessState { name, report, .. }: &ProcessState,
) -> Option<Finding> {
    let what = format!(
        "Process {name} cannot create files: {}.",
        report.folder_error.as_ref()?
    );
    let remedy = "Make room there (see `df` and `df -i`), or mount it for writing. Restart no node until then.";
    let finding = problem(FolderUnwritable, name, what, remedy)
        .risking("Writes may fail, and nodes that restart may not serve.");
    // The folder may be on one of its disks.
    let mut disks = status.disks().filter(|(node, _)| node.name == *name);
    let cause = disks.find_map(|(_, disk)| match disk.fault {
        Some(DiskFault::Failed | DiskFault::Unresponsive) => Some((DiskClosed, &disk.id)),
        _ => disk
            .health
            .as_ref()?
            .is_full
            .then_some((DiskFull, &disk.id)),
    });
    Some(match cause {
        Some((code, disk)) => finding.caused_by(code, disk),
        None => finding,
    })
}

fn crashes(ProcessState { name, report, .. }: &ProcessState) -> Option<Finding> {
    let (count, up_s) = (report.crashes_s_ago.len(), *report.crashes_s_ago.last()?);
    let what = format!(
        "Process {name} has crashed or was killed {count} times in the last hour. It has been up for {}.",
        span(up_s)
    );
    let remedy =
        "Read its log and the kernel's, and check its memory limit and its liveness probe.";
    (count >= CRASHES_MIN).then(|| Finding {
        is_problem: up_s < STABLE_AFTER_S,
        ..problem(ProcessCrashing, name, what, remedy)
    })
}

fn jobs(ProcessState { name, report, .. }: &ProcessState) -> Option<Finding> {
    let is_judged = |job: &str| JUDGED_ELSEWHERE.split(' ').any(|it| it == job);
    let mut failing = report.failing_jobs.iter();
    let (job, _, error) =
        failing.find(|(job, has_panicked, _)| *has_panicked || !is_judged(job))?;
    let what = format!(
        "The job `{job}` keeps failing on {name}: {}.",
        error.trim_end_matches('.')
    );
    let remedy = "Remove that cause; the job then goes on by itself. `ringfort jobs --errors` shows all that fail.";
    Some(problem(JobFailing, name, what, remedy).passing())
}
