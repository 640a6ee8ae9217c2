//! `ringfort cluster restore`.

use crate::commands::bucket_restore::parse_time;
use crate::commands::output::{moment, print_json, printable};
use crate::failure::Failure;
use crate::settings::{data_folder, whole_folders};
use ringfort_engine::restore::{CopyKind, PinChoice};
use ringfort_server::restore::{RestoreReport, RestoreRequest, restore};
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
    /// Has no effect: this is the default
    #[arg(long = "auto", conflicts_with_all = ["to_pin", "atomic"])]
    _auto: bool,
    /// The time of the pin to return to, or `none` to keep later writes [default: a pin that is held]
    #[arg(long, value_name = "TIME|none", conflicts_with_all = ["to_pin", "atomic"], value_parser = parse_pin)]
    pin: Option<PinChoice>,
    /// Refuse a copy that has no pin, or is damaged
    #[arg(long)]
    to_pin: bool,
    /// The disks are the originals: keep every write, and do not read their records
    #[arg(long, conflicts_with = "to_pin")]
    atomic: bool,
    /// Has no effect: a restore always raises a store from below feature level 6
    #[arg(long = "raise-level")]
    _raise_level: bool,
    /// A recovery kit from `ringfort kms export --kit`, which replaces the secrets of a lost data folder
    #[arg(long, value_name = "FILE")]
    kit: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn parse_pin(text: &str) -> Result<PinChoice, String> {
    match text {
        "none" => Ok(PinChoice::None),
        time => parse_time(time)
            .map(PinChoice::At)
            .map_err(|why| format!("{why}, or `none`")),
    }
}

pub(crate) fn run(args: &RestoreArgs) -> Result<ExitCode, Failure> {
    let mut disks = ringfort_server::server::store_folders(&args.data);
    let data = data_folder(disks.first())?;
    match disks.len() {
        1 => disks.clear(),
        _ => disks[0].push("disk1"),
    }
    disks.extend(whole_folders(&args.disk));
    let kind = match (args.to_pin, args.atomic) {
        (true, _) => CopyKind::Pinned,
        (_, true) => CopyKind::Atomic,
        _ => CopyKind::Auto(args.pin.unwrap_or_default()),
    };
    let report = restore(&RestoreRequest {
        data,
        disks,
        kind,
        kit: args.kit.clone(),
    })?;
    match args.json {
        true => print_json(&report)?,
        false => print(&report, kind, args.kit.is_some()),
    }
    Ok(ExitCode::from(report.exit_code()))
}

fn print(report: &RestoreReport, kind: CopyKind, has_kit: bool) {
    for hole in &report.holes {
        outln!("{}", printable(hole));
    }
    outln!("{}", outcome(report, kind));
    for warning in &report.warnings {
        outln!("Warning: {warning}.");
    }
    if report.is_rebuilt && has_kit {
        outln!("Rebuilt the data folder from the kit: start with your usual flags.");
    } else if report.is_rebuilt {
        outln!(
            "Rebuilt the data folder: start with your usual flags. Only if `ringfort doctor` reports a missing master key at the end, run `ringfort kms import FILE`, where FILE is from an earlier `kms export`."
        );
    }
    match report.is_alone {
        true => outln!(
            "Now start the server, and run `ringfort doctor`.\nDeletions and revocations that came after the copy or its pin are UNDONE: \
             check `ringfort key list` and `ringfort user list`, and repeat them."
        ),
        false => outln!(
            "Do this on every node. Then start all, and run `ringfort unsafe-recover --restored` on one."
        ),
    }
}

fn outcome(report: &RestoreReport, kind: CopyKind) -> String {
    if let Some(at) = report.returns_to_ms.map(moment) {
        let state = match report.is_whole {
            true => "The copy is whole.",
            false => {
                "The copy may be INCOMPLETE. Go on: any other replicas fill in what they can, and `ringfort doctor` then names damaged objects."
            }
        };
        return format!(
            "Checked the disks, and returned them to the pin of {at}. Later writes are UNDONE, and kept in their files unpinned-*: \
             delete those once you have checked the store.\n{state}"
        );
    }
    match (kind, report.is_whole) {
        (CopyKind::Atomic, _) => "Marked the disks as restored. With --atomic, their records are not checked.".to_owned(),
        (_, true) => "Checked the disks, and kept every write. The copy is whole.".to_owned(),
        _ => "Saved what this copy has. It may be INCOMPLETE: if its files were copied while the store ran, objects of \
              any age may be missing without a trace, and deleted ones may be back.".to_owned(),
    }
}
