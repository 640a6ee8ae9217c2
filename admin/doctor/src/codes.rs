//! Findings about erasure codes.

use super::{note, problem};
use crate::moves::unused_disk;
use ringfort_admin_api::capacity::{BodyStorage, CONVERT_COMMAND};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_ring::code::Code;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for storage in &status.capacity.bodies {
        let (class, Some(code)) = (&storage.class, &storage.code) else {
            continue;
        };
        let convert = format!("`{CONVERT_COMMAND} --wait`");
        if storage.lacks_disks {
            let what = format!(
                "The code {code} of {class} needs {} disks on enough nodes and zones, and these are not there.",
                storage.members
            );
            let remedy = match unused_disk(status) {
                Some(disk) => format!(
                    "Use the empty disk: `ringfort layout apply --use {}`.",
                    disk.short_id()
                ),
                None if storage.is_current => format!(
                    "Bring back or replace what is out. Or change the code with {}, and convert the objects with {convert}.",
                    set_code(storage, &narrower(status, code))
                ),
                None => format!(
                    "Bring back or replace what is out, or convert the remaining objects with {convert}."
                ),
            };
            let finding = problem(FindingCode::CodeDoesNotFit, class, what, remedy);
            findings.push(finding.risking("Lost fragments have nowhere to be rebuilt."));
        } else if !storage.is_current {
            findings.push(note(
                FindingCode::CodeRetired,
                class,
                format!("Earlier objects of {class} may still have the code {code}, which needs {} disks.", storage.members),
                format!("Convert them with {convert}. The code disappears once its last chunk is collected."),
            ));
        } else if storage.is_outgrown {
            findings.push(note(
                FindingCode::CodeOutgrown,
                class,
                format!("The code {code} of {class} has too few partitions to fill this many disks evenly."),
                format!("Run {} to get more, then move the objects with {convert}.", set_code(storage, code)),
            ));
        }
    }
}

/// The command that gives a class a code, and keeps its zones.
fn set_code(storage: &BodyStorage, code: &str) -> String {
    let zones = storage.zones.iter().map(|zone| format!(",zone={zone}"));
    let rule = format!("{}:code={code}{}", storage.class, zones.collect::<String>());
    format!("`ringfort layout apply --class {}`", quoted(&rule))
}

/// A code with the same parity that fits the disks that are left, or `none`. With several nodes, it needs only one disk of each.
fn narrower(status: &ClusterStatus, code: &str) -> String {
    let left = status
        .nodes
        .iter()
        .filter(|node| node.watch.standing != "out")
        .map(|node| {
            let disks = node.disks.iter();
            disks
                .filter(|disk| disk.standing == "in" && disk.weight_bytes > 0)
                .count()
        });
    let left: Vec<usize> = left.filter(|disks| *disks > 0).collect();
    let width = match left[..] {
        [disks] => disks,
        _ => left.len(),
    };
    let fitting = code.parse::<Code>().ok().and_then(|code| {
        let k = width.checked_sub(code.m())?.min(code.k() - 1);
        (k >= 2).then(|| format!("{k}+{}", code.m()))
    });
    fitting.unwrap_or_else(|| "none".to_owned())
}
