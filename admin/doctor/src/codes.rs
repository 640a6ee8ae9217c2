//! Findings about erasure codes.

use super::{note, problem};
use crate::advice::{change, planned, run};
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
            let mut remedy = planned(status);
            let instead = match storage.is_current {
                true => narrower(status, storage, code)
                    .map(|it| change(format!("Change the code with {it}."))),
                false => Some(run(format!(
                    "Convert the remaining objects with {convert}."
                ))),
            };
            let instead = instead.filter(|_| status.partitions.without_quorum == 0);
            remedy.extend(instead.map(|it| it.only_if("you cannot get the hardware")));
            let finding = problem(FindingCode::CodeDoesNotFit, class, what, remedy);
            findings.push(finding.risking("Lost fragments have nowhere to be rebuilt."));
        } else if !storage.is_current {
            let mut steps = vec![run(format!(
                "Convert them with {convert}. The code disappears once its last chunk is collected."
            ))];
            let again = (status.era > 0).then(|| set_code(storage, code));
            steps.extend(again.map(|it| {
                change(format!("Run {it} instead."))
                    .only_if("a recovery retired the code, and you want it back")
            }));
            findings.push(note(
                FindingCode::CodeRetired,
                class,
                format!("Earlier objects of {class} may still have the code {code}, which needs {} disks.", storage.members),
                steps,
            ));
        } else if storage.is_outgrown {
            let command = set_code(storage, code);
            findings.push(note(
                FindingCode::CodeOutgrown,
                class,
                format!("The code {code} of {class} has too few partitions to fill this many disks evenly."),
                [change(format!("Run {command} to get more.")), run(format!("Move the objects with {convert}."))],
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

/// The command that sets the widest code with the same parity that fits. This asks only the change's guard, because placing a new
/// pool is slow.
fn narrower(status: &ClusterStatus, storage: &BodyStorage, code: &str) -> Option<String> {
    let code: Code = code.parse().ok()?;
    let layout = status.layout.as_deref()?;
    let mut pool = layout
        .live_pools()
        .find(|it| it.code == code && it.zones == storage.zones)?
        .clone();
    (2..code.k()).rev().find_map(|k| {
        pool.code = format!("{k}+{}", code.m()).parse().ok()?;
        layout
            .has_room_for(&pool)
            .then(|| set_code(storage, &pool.code.to_string()))
    })
}
