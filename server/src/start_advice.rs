//! The steps of errors at the start.
//!
//! A process that has not started knows only its own folders and its last layout. So these steps lead to a running process, and leave
//! every change of the layout and every recovery to `doctor`, which sees the whole cluster.

use crate::failure::Failure;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_doctor::advice::{inspect, manual, reconnect, restart, run};
use ringfort_engine::disk::os::NEW_DISK;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_storage_node::folders::FoldersError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Explains folders that do not hold the expected disks. `flag` is the one that names them.
pub fn wrong_folders(error: &FoldersError, layout: Option<&Layout>, flag: &str) -> Failure {
    let keeps_one = layout.is_some_and(|it| it.replicas == 1);
    let is_needed = |disk: DiskId| {
        keeps_one
            || layout.is_some_and(|it| !it.can_lose(disk) || it.single_copies_on(disk).is_some())
    };
    let steps = match error {
        FoldersError::LeftOut(_) => {
            let name = manual(format!("Name all of its folders with {flag}."));
            return Failure::usage(error).with_steps(vec![name]);
        }
        FoldersError::Gone { folder, disk, .. } | FoldersError::Strange { folder, disk, .. } => {
            missing_disk(folder, is_needed(*disk), flag)
        }
        FoldersError::Needed { folder, .. } if !keeps_one => {
            let text = "Put it back, and start again. Replace it when `ringfort status` says `replicated YES`.";
            put_back_or_replace(folder, true, text.to_owned())
        }
        FoldersError::Needed { folder, disk } | FoldersError::SingleCopies { folder, disk, .. } => {
            let text = format!(
                "Put it back, and start again with the new disk as a further {flag}. Empty the old one before you remove it: `ringfort layout plan --use NEW_DISK --drain {disk}` previews that change."
            );
            put_back_or_replace(folder, true, text)
        }
    };
    // Not a usage error: a file system may be mounted in a moment.
    Failure::failed(error).with_steps(steps)
}

/// For a disk that is not in its folder. It `is_needed` if too few others hold its data.
pub fn missing_disk(folder: &Path, is_needed: bool, flag: &str) -> Vec<Step> {
    let text = format!(
        "Mount it, and start again. If the disk is in another folder now, name that with {flag}."
    );
    put_back_or_replace(folder, is_needed, text)
}

/// For a server that lacks most of its disks. `folders` are those without a disk.
pub fn missing_majority(folders: &[PathBuf]) -> Vec<Step> {
    let mut steps = Vec::from_iter(
        folders
            .iter()
            .map(|it| put_back(it, format!("Mount the disk of {}.", it.display()))),
    );
    steps.push(restart(
        "",
        "Start again, even if only some of them are back.",
    ));
    let mut replacements = folders.iter().map(|it| new_disk(it, true));
    steps.extend(
        replacements
            .next()
            .map(|it| it.only_if("all of them are lost for good")),
    );
    steps.extend(replacements.chain(go_on()));
    steps
}

/// For a disk that the system does not let the process use. No other disk of the process works.
pub fn unusable_disk(folder: &Path, has_other_replicas: bool) -> Vec<Step> {
    let text = "Remove that cause, and start again. It may be a loose cable, a read-only mount, or a lack of space.";
    let mut steps = vec![put_back(folder, text.to_owned())];
    if !has_other_replicas {
        let text = format!(
            "Save what it can still read: `ringfort extract --disk {} --to FOLDER`, with a --disk for each other disk.",
            word(folder)
        );
        steps.push(Step::new(StepAction::Extract, text).only_if("the disk is failing"));
    }
    steps.extend(replace(
        folder,
        !has_other_replicas,
        "the disk is broken for good",
    ));
    steps
}

/// For a disk that lacks a file without which it cannot open. No other disk of the process works.
pub fn damaged_disk(data: &Path, folder: &Path, has_other_replicas: bool) -> Vec<Step> {
    let mut steps = vec![manual(
        "Put the file back if you can (not an older copy), and start again.",
    )];
    if has_other_replicas {
        steps.extend(replace(
            folder,
            false,
            "that is impossible, and the other nodes serve",
        ));
    }
    let stop = Step::new(
        StepAction::Stop {
            node: String::new(),
        },
        "Stop every node.",
    );
    let restore = format!(
        "Run `ringfort cluster restore --pin none --data {}`, and the like on every other node; for a backup, leave out --pin. Then do what it prints. That keeps all that the disks can still read.",
        word(data)
    );
    steps.push(stop.only_if("no other replica has the data, or the store comes from a backup"));
    steps.push(Step::new(StepAction::Restore, restore).giving_up_data());
    steps
}

/// For a node that has its disks, but has lost its own folder.
pub fn lost_node_folder(data: &Path, disks: &[PathBuf]) -> Vec<Step> {
    let disks = String::from_iter(disks.iter().map(|it| format!(" --disk {}", word(it))));
    let restore = format!(
        "Run `ringfort cluster restore --atomic --data {}{disks}`, and the like on every node, with all of them stopped. Before you \
         stop any, find a recovery kit, or authority.key, authority.crt and admin-token: the cluster's first node has them in its \
         --data folder. `ringfort doctor` on a running node lists all steps.",
        word(data)
    );
    let extract =
        format!("`ringfort extract{disks} --to FOLDER` reads the objects without a cluster.");
    vec![
        run(
            "If this machine was reinstalled and the cluster still serves requests, start with --join and a token from `ringfort cluster token --role node --replace NAME`.",
        ),
        Step::new(StepAction::Restore, restore)
            .only_if("the join fails because the control set or the catalog (the partition that records join tokens) has no quorum without this node"),
        Step::new(StepAction::Extract, extract).only_if("that fails"),
    ]
}

/// For a server that has its first disk, but not its own files.
pub fn lost_server_files(data: &Path) -> Vec<Step> {
    let restore = format!(
        "Run `ringfort cluster restore --atomic --data {}`.",
        word(data)
    );
    vec![
        manual("Name the store's other folders with --data, too."),
        Step::new(StepAction::Restore, restore).only_if("the files are lost"),
    ]
}

/// For an empty folder at an address where a cluster expects one of its nodes.
pub fn expected_node(data: &Path) -> Vec<Step> {
    vec![
        put_back(
            data,
            "Mount the folder's file system, and start again.".to_owned(),
        ),
        inspect("Run `ringfort doctor` on a surviving node: it says how to replace this one.")
            .only_if("that node is lost"),
        manual("For a separate store, choose another --node-listen.").fallback(),
    ]
}

/// For a folder on the wrong file system. The override removes the evidence for that: lines of `/etc/fstab` by their `mount_points`,
/// and the files of `records`. So it cannot stay in force for the next accident.
pub(crate) fn missing_store(
    folder: &Path,
    mount_points: &BTreeSet<&PathBuf>,
    records: &BTreeSet<&PathBuf>,
) -> Vec<Step> {
    let words =
        |paths: &BTreeSet<&PathBuf>| Vec::from_iter(paths.iter().map(|it| word(it))).join(" ");
    let mut text = String::new();
    if !mount_points.is_empty() {
        text += &format!("Remove {} from /etc/fstab. ", words(mount_points));
    }
    if !records.is_empty() {
        text += &format!("Run `rm {}`. ", words(records));
    }
    vec![
        put_back(folder, "Mount its file system, and start again.".to_owned()),
        manual(text + "The next start then uses the folder as it is.")
            .only_if("you have replaced or given up that disk"),
    ]
}

fn put_back_or_replace(folder: &Path, is_needed: bool, text: String) -> Vec<Step> {
    [
        vec![put_back(folder, text)],
        replace(folder, is_needed, "it is lost for good"),
    ]
    .concat()
}

fn put_back(folder: &Path, text: String) -> Step {
    reconnect("", Some(&folder.to_string_lossy()), text)
}

fn replace(folder: &Path, is_needed: bool, condition: &str) -> Vec<Step> {
    let mut steps = vec![new_disk(folder, is_needed).only_if(condition)];
    steps.extend(go_on());
    steps
}

fn new_disk(folder: &Path, is_needed: bool) -> Step {
    let action = StepAction::AddHardware {
        count: 1,
        node: Some(String::new()),
        zone: None,
        replaces: Some(folder.display().to_string()),
    };
    let (create, effect) = match is_needed {
        true => ("echo lost >", "It may hold the only copy of some data"),
        false => ("touch", "The new one is filled from the other disks"),
    };
    let text = format!(
        "Put an empty disk in its place, and run `mkdir -p {} && {create} {}`. Keep the old disk. {effect}.",
        word(folder),
        word(&folder.join(NEW_DISK))
    );
    Step {
        gives_up_data: is_needed,
        ..Step::new(action, text)
    }
}

fn go_on() -> [Step; 2] {
    [
        restart("", "Start again."),
        inspect("`ringfort doctor` then says what is left to do."),
    ]
}

fn word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
