//! Findings about erasure codes.

use super::{note, problem};
use crate::capacity::CONVERT_COMMAND;
use crate::health::Finding;
use crate::message::ClusterStatus;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for storage in &status.capacity.bodies {
        let (class, Some(code)) = (&storage.class, &storage.code) else {
            continue;
        };
        if storage.lacks_disks {
            findings.push(problem(
                "code-does-not-fit",
                class,
                format!(
                    "The code {code} of {class} needs {} disks on enough nodes and zones, and these are not there: lost \
                     fragments may have nowhere to be rebuilt.",
                    storage.members
                ),
                format!(
                    "Bring back or replace what is out, or choose a narrower code (`ringfort layout apply --class \
                     {class}:code=K+M`) and convert the objects with `{CONVERT_COMMAND}`."
                ),
            ));
        } else if !storage.is_current {
            findings.push(note(
                "code-retired",
                class,
                format!("Earlier objects of {class} may still have the code {code}, which needs {} disks.", storage.members),
                format!("Convert them with `{CONVERT_COMMAND}`. The code disappears once its last chunk is collected."),
            ));
        } else if storage.is_outgrown {
            let zones: String = storage
                .zones
                .iter()
                .map(|zone| format!(",zone={zone}"))
                .collect();
            findings.push(note(
                "code-outgrown",
                class,
                format!("The code {code} of {class} has too few partitions to fill this many disks evenly."),
                format!(
                    "Run `ringfort layout apply --class {class}:code={code}{zones}` to get more, then move the objects with \
                     `{CONVERT_COMMAND}`."
                ),
            ));
        }
    }
}
