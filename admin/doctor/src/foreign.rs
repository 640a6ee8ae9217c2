//! Findings about an address that two clusters claim, as each of them sees it.

use super::problem;
use crate::advice::{inspect, manual, restart};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::cause::FailureCause;
use std::net::IpAddr;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.foreign_caller.map(foreign_caller));
    for node in &status.nodes {
        if node.error.as_deref().and_then(FailureCause::of) == Some(FailureCause::AnotherCluster) {
            let (name, address) = (&node.name, &node.address);
            findings.push(problem(
                FindingCode::AddressOfAnotherCluster,
                name,
                format!("Another cluster answers at {address}, the address of node {name}: clients of that machine see other data."),
                [
                    manual("If a second store was created there by mistake, copy what clients wrote to it, and stop it."),
                    restart(name, format!("Then start {name} with its old folder.")),
                    inspect(format!("If that is lost, run `ringfort doctor` once the other store has stopped: it then says how to replace {name}.")).fallback(),
                ],
            ));
        }
    }
}

/// The finding of a process that members of another cluster keep calling.
fn foreign_caller(from: IpAddr) -> Finding {
    problem(
        FindingCode::CalledByAnotherCluster,
        "",
        format!(
            "Another cluster keeps calling from {from}: it expects one of its nodes at this address, and has other data."
        ),
        [
            manual(
                "If this machine should replace that node, copy what clients wrote here, and stop this process.",
            ),
            manual(
                "Run `ringfort doctor` in the other cluster: it says how to replace or remove the node.",
            ),
        ],
    )
}
