//! The refusals of `cluster restore`. Their advice always leads to the default mode, after which the merge refuses mixed pins.

use super::{RestoreRequest, failed_at};
use crate::failure::Failure;
use ringfort_admin_api::figures::{moment, quoted};
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_engine::restore::{CopyKind, PinChoice, Refusal};
use ringfort_ring::id::DiskId;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Refuses to go on without a disk, unless the operator has named the folders. The disk may just not be mounted, and a service that
/// starts after the restore would erase the other disks' pins.
pub(super) fn check_missing(
    request: &RestoreRequest,
    expected: &[PathBuf],
    missing: &BTreeSet<DiskId>,
) -> Result<(), Failure> {
    let (CopyKind::Auto(pin), [], Some(disk)) = (request.kind, &request.disks[..], missing.first())
    else {
        return Ok(());
    };
    let flags = match pin {
        PinChoice::Held => String::new(),
        PinChoice::At(at_ms) => format!(" --pin {}", moment(at_ms)),
        PinChoice::None => " --pin none".to_owned(),
    };
    let named = RestoreRequest {
        disks: expected.to_vec(),
        ..request.clone()
    };
    let without = format!(
        "Run `{}`, which goes on without it.",
        command(&named, &flags)
    );
    let steps = vec![
        Step::new(
            StepAction::Manual,
            "Mount that disk or put its copy back, and repeat this command.",
        ),
        Step::new(StepAction::Restore, without).only_if("its copy is lost"),
    ];
    Err(refuse(request, &request.data, &format!("disk {disk} is missing")).with_steps(steps))
}

pub(super) fn of_selection(request: &RestoreRequest, folder: &Path, refusal: &Refusal) -> Failure {
    let why = refusal.to_string();
    let steps = match refusal {
        Refusal::Io(error) => return failed_at(folder, error),
        Refusal::NoAnchor => return of_damage(request, folder, &why),
        Refusal::NoPin | Refusal::DamagedPin => without_the_pin(request),
        Refusal::OtherPin { at_ms } => {
            let text = format!(
                "Put back the right backup: this one was pinned at {}.",
                moment(*at_ms)
            );
            vec![Step::new(StepAction::Manual, text)]
        }
        Refusal::SetAside => {
            let text = "To keep them, put the copy back afresh, or remove the prefix `unpinned-` from its files. Then repeat this command.";
            vec![Step::new(StepAction::Manual, text)]
        }
        Refusal::Leftovers(_) => {
            let text = "Copy the backup into an empty folder, or move the later segment files out of this one. Then repeat this command.";
            let keep = keep_everything(request).only_if("this folder has held no other copy");
            vec![Step::new(StepAction::Manual, text), keep]
        }
        Refusal::NeedsChoice { at_ms, missing, .. } => {
            let at = moment(*at_ms);
            let command = command(request, &format!(" --pin {at}"));
            let mut text = format!("Run `{command}`, which UNDOES all later writes.");
            if *missing > 0 {
                text += &format!(
                    " This disk no longer has {missing} of that pin's segments, so older objects may be LOST too."
                );
            }
            let to_pin = Step::new(StepAction::Restore, text).giving_up_data();
            vec![
                keep_everything(request),
                to_pin.only_if(&format!("you want the backup of {at} instead")),
            ]
        }
    };
    refuse(request, folder, &why).with_steps(steps)
}

pub(super) fn of_mixed_pins(request: &RestoreRequest, folder: &Path) -> Failure {
    refuse(request, folder, "the other disks have another pin").with_steps(without_the_pin(request))
}

pub(super) fn of_damage(request: &RestoreRequest, folder: &Path, why: &str) -> Failure {
    // `--atomic` has asked to keep the writes after a pin.
    let command = command(
        request,
        if request.kind == CopyKind::Atomic {
            " --pin none"
        } else {
            ""
        },
    );
    let text = format!(
        "Run `{command}`, which saves what is intact. Other replicas fill in the rest if they can."
    );
    refuse(request, folder, why).with_steps(vec![Step::new(StepAction::Restore, text)])
}

fn without_the_pin(request: &RestoreRequest) -> Vec<Step> {
    vec![
        Step::new(
            StepAction::Manual,
            "Put back a pinned backup, the same one for every disk.",
        ),
        keep_everything(request).only_if("you have none"),
    ]
}

fn keep_everything(request: &RestoreRequest) -> Step {
    let command = command(request, " --pin none");
    let text = format!(
        "Run `{command}` to keep all that this copy has. In a cluster, every node needs the same --pin."
    );
    Step::new(StepAction::Restore, text)
}

/// In the default mode, only a flag or a folder can be wrong.
fn refuse(request: &RestoreRequest, folder: &Path, why: &str) -> Failure {
    let message = format!("{}: {why}. Nothing was changed", folder.display());
    match request.kind {
        CopyKind::Auto(_) => Failure::usage(message),
        _ => Failure::failed(message),
    }
}

/// Returns the command that restores the same folders in the default mode, with `flags`.
fn command(request: &RestoreRequest, flags: &str) -> String {
    let word = |path: &Path| quoted(&path.to_string_lossy());
    let mut command = format!(
        "ringfort cluster restore{flags} --data {}",
        word(&request.data)
    );
    command.extend(
        request
            .disks
            .iter()
            .map(|it| format!(" --disk {}", word(it))),
    );
    command.extend(request.kit.iter().map(|it| format!(" --kit {}", word(it))));
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_goes_on_without_a_disk_only_if_the_folders_are_named() {
        let expected = [PathBuf::from("/a"), PathBuf::from("/b")];
        let missing = BTreeSet::from([DiskId::from_u128(1)]);
        let auto = CopyKind::Auto(PinChoice::Held);
        for (kind, named, is_allowed) in [
            (auto, 0, false),
            (auto, 2, true),
            (CopyKind::Pinned, 0, true),
        ] {
            let request = RestoreRequest {
                data: PathBuf::from("/data"),
                disks: expected[..named].to_vec(),
                kind,
                kit: None,
            };
            assert_eq!(
                check_missing(&request, &expected, &missing).is_ok(),
                is_allowed
            );
            assert!(check_missing(&request, &expected, &BTreeSet::new()).is_ok());
        }
    }
}
