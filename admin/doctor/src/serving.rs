//! Whether clients are served, judged by how requests end.

use super::processes::{SET_THE_CLOCK, SILENT_AFTER_S, running};
use super::{conclude, overload, problem};
use crate::advice::{inspect, reconnect, restart, wait};
use ringfort_admin_api::claim::{Claim, ClaimKind::Serving};
use ringfort_admin_api::figures::{moment, span};
use ringfort_admin_api::finding::FindingCode::{
    ClockWrong, ProbeFailing, RequestsFailing, S3NotServed,
};
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_admin_api::message::{ClusterStatus, NodeState};
use ringfort_ring::hlc::CLIENT_SKEW_MAX_MS;
use ringfort_wire::message::S3Report;

fn ports(status: &ClusterStatus) -> impl Iterator<Item = (&str, &S3Report)> {
    running(status).filter_map(|it| Some((it.name.as_str(), it.report.s3.as_ref()?)))
}

/// A process that runs, but has sent no report.
fn unreported(status: &ClusterStatus) -> Option<&str> {
    let processes = status.processes.iter();
    let ids = processes.flat_map(|it| it.report.nodes.iter().chain([&it.id]));
    let ids: Vec<_> = ids.map(ToString::to_string).collect();
    let (mut nodes, mut gateways) = (status.nodes.iter(), status.gateways.iter());
    let node =
        nodes.find(|it| it.is_reachable && it.watch.standing != "out" && !ids.contains(&it.id));
    let gateway = gateways.find(|it| it.is_connected && !ids.contains(&it.id));
    node.map(|it| &*it.name).or(gateway.map(|it| &*it.address))
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for (name, s3) in ports(status).filter(|_| status.cluster_id.is_some()) {
        if let Some(it) = &s3.probes {
            let (age, cause) = (span(it.since_s), &it.cause);
            let what = format!("S3 has not worked at {name} for {age}: {cause}.");
            let remedy = [
                reconnect(name, None, "Read its log, and check its network."),
                restart(name, "If that shows nothing, restart it.").fallback(),
            ];
            findings.push(problem(ProbeFailing, name, what, remedy).passing());
        }
        findings.extend(overload::finding(name, s3));
        let kinds = [("Reads", &s3.reads), ("Writes", &s3.writes)];
        let said = kinds.into_iter().filter_map(|(kind, failures)| {
            let it = failures.as_ref().filter(|it| !overload::is_overload(it))?;
            let (failed, age) = (it.failed, span(it.since_s));
            let all = failed.saturating_add(it.succeeded);
            let cause = it.cause.trim_end_matches('.');
            Some(format!(
                "{kind} fail at {name}: {failed} of {all} in the last {age} ({cause})."
            ))
        });
        let remedy = [
            inspect("Remove that cause; `ringfort trace` shows the requests."),
            wait(Some(90), "This clears within 90 s of the last failure."),
        ];
        let what = said.reduce(|reads, writes| format!("{reads} {writes}"));
        findings.extend(what.map(|what| problem(RequestsFailing, name, what, remedy)));
    }
    // Gateways report to the control set, which forgets them when it restarts. One that has just stopped may be restarting.
    let has_listened = |it: &NodeState| {
        status.control.answering.contains(&it.name) && it.uptime_s > Some(SILENT_AFTER_S)
    };
    let may_serve = running(status).any(|it| it.report.s3.is_some() || it.report.nodes.is_empty());
    if !may_serve && unreported(status).is_none() && status.nodes.iter().any(has_listened) {
        let remedy = "Start a gateway, or restart a node with --s3-listen: a node does not remember that flag.";
        findings.push(problem(S3NotServed, "", "No process serves S3.".into(), remedy).passing());
    }
}

/// A problem of the same kind breaks it when the report is concluded.
pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    let failing = ports(status).find(|(_, s3)| !s3.has_passed);
    let why = match (unreported(status), failing, ports(status).count()) {
        (Some(name), ..) => {
            format!("{name} has sent no report: it has just started.")
        }
        (_, Some((name, _)), _) => format!("{name} has not passed its last probe."),
        (.., 0) => "No process has reported that it serves S3.".to_owned(),
        (.., count) => {
            let evidence = format!(
                "{count} of {count} S3 ports pass their probes, and no requests keep failing. All partitions have a quorum."
            );
            return vec![Claim::confirmed(Serving, "", evidence, status.at_ms)];
        }
    };
    vec![Claim::unknown(Serving, "", why, None, false)]
}

/// Adds what only the caller can see: a store whose clocks agree with each other, and not with the rest of the world.
pub fn with_own_clock(mut report: Diagnosis, now_ms: u64) -> Diagnosis {
    let is_known = report.findings.iter().any(|it| it.code == ClockWrong);
    if is_known || report.at_ms == 0 || report.at_ms.abs_diff(now_ms) <= CLIENT_SKEW_MAX_MS {
        return report;
    }
    let (there, here) = (moment(report.at_ms), moment(now_ms));
    let what = format!("The store's clock shows {there}, but this machine's shows {here}.");
    let finding = problem(ClockWrong, "", what, SET_THE_CLOCK).risking("Requests get 403.");
    report.findings.push(finding);
    conclude(report)
}
