//! Findings about an address that two clusters claim, as each of them sees it.

use super::problem;
use ringfort_admin_api::figures::quoted;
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
            let (word, listen) = (quoted(name), quoted(address));
            findings.push(problem(
                FindingCode::AddressOfAnotherCluster,
                name,
                format!("Another cluster answers at {address}, the address of node {name}: clients of that machine see other data."),
                format!(
                    "If a second store was created there by mistake, copy what clients wrote to it, and stop it. Then start {name} \
                     with its old folder. If that is lost, run `ringfort layout apply --out {word}`, get a token with \
                     `ringfort cluster token --role node`, and start `ringfort node --data EMPTY_FOLDER --name {word} --listen \
                     {listen} --join TOKEN` there."
                ),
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
        "If this machine should replace that node, copy what clients wrote here, and stop this process. Run `ringfort layout apply \
         --out NODE` in the other cluster, and start `ringfort node --join TOKEN` here with an empty folder. Otherwise, remove the \
         node from the other cluster.",
    )
}
