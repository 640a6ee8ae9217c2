//! `ringfort cluster restore`.

use crate::commands::output::{moment, print_json, printable};
use crate::failure::{Failure, INCOMPLETE};
use crate::settings::{data_folder, whole_folders};
use ringfort_engine::restore::CopyKind;
use ringfort_server::restore::{RestoreReport, restore};
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(clap::Args)]
pub(crate) struct RestoreArgs {
    /// The data folder of the stopped node, or the folders of the stopped server
    #[arg(long, env = "RINGFORT_DATA", value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// A disk's folder (repeatable) [default: those that --data remembers]
    #[arg(long, env = "RINGFORT_DISK", value_delimiter = ',')]
    disk: Vec<PathBuf>,
    /// The copy was made under `ringfort backup pin`: check it, and set aside what was written after the pin
    #[arg(long)]
    to_pin: bool,
    /// The disks are the originals, a snapshot, or a copy made while the process was stopped
    #[arg(long, conflicts_with = "to_pin")]
    atomic: bool,
    /// Let a lone server raise its feature level to 5, which a restore needs
    #[arg(long)]
    raise_level: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &RestoreArgs) -> Result<ExitCode, Failure> {
    let mut disks = whole_folders(&args.data);
    let data = data_folder(disks.first())?;
    match disks.len() {
        1 => disks.clear(),
        _ => disks[0].push("disk1"),
    }
    disks.extend(whole_folders(&args.disk));
    let kind = match (args.to_pin, args.atomic) {
        (true, _) => CopyKind::Pinned,
        (_, true) => CopyKind::Atomic,
        _ => CopyKind::Live,
    };
    let report = restore(&data, &disks, kind, args.raise_level)?;
    match args.json {
        true => print_json(&report)?,
        false => print(&report, kind),
    }
    Ok(ExitCode::from(if report.is_whole { 0 } else { INCOMPLETE }))
}

fn print(report: &RestoreReport, kind: CopyKind) {
    for hole in &report.holes {
        anstream::println!("{}", printable(hole));
    }
    match (kind, report.pinned_at_ms.map(moment)) {
        (CopyKind::Pinned, Some(at)) => {
            anstream::println!(
                "Checked the disks, and returned them to the pin of {at}. Later writes are UNDONE, and kept in their files unpinned-*: delete those once you have checked the store."
            )
        }
        (CopyKind::Atomic, _) => anstream::println!(
            "Marked the disks as restored. With --atomic, their records are not checked."
        ),
        (_, Some(at)) => anstream::println!(
            "This copy may be INCOMPLETE. Unless that was refused, repeat this command with --to-pin for its pin of {at}."
        ),
        (_, None) => anstream::println!(
            "Saved what this copy has. It had no pin, so it may be INCOMPLETE: objects of any age may be missing without a trace, \
             and deleted ones may be back."
        ),
    }
    if report.is_rebuilt {
        anstream::println!(
            "Rebuilt the data folder: start with your usual flags. Last, run `ringfort kms import FILE`: access keys need the built-in master key."
        );
    }
    match report.is_alone {
        true => anstream::println!("Now start the server, and run `ringfort doctor`."),
        false => anstream::println!(
            "Do this on every node. Then start all, and run `ringfort unsafe-recover --restored` on one."
        ),
    }
}
