//! `ringfort backup check`: previews the restore of each node's copy, and then verifies the versions across all copies.

mod report;

use crate::commands::cluster_restore::parse_pin;
use crate::commands::extract::folders::{self, Found};
use crate::commands::extract::keys::KeyArgs;
use crate::commands::extract::{pin_of, to_failure};
use crate::commands::output::{bytes, print_json};
use crate::commands::wait::Progress;
use crate::commands::wait::display::ProgressDisplay;
use crate::failure::{Failure, USAGE};
use report::{CheckReport, NodeReport, Versions};
use ringfort_control::keyring;
use ringfort_engine::restore::{CopyKind, PinChoice};
use ringfort_extract::{CheckOptions, Event, check};
use ringfort_kms::OfflineKeys;
use ringfort_ring::level::Level;
use ringfort_server::restore::backup::{Backup, NodeCopy};
use ringfort_server::restore::kit::Kit;
use ringfort_server::restore::{RestoreRequest, preview};
use std::io::{self, ErrorKind};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const REDRAW_EVERY: Duration = Duration::from_millis(20);

#[derive(clap::Args)]
pub(crate) struct CheckArgs {
    /// The copies of the --data and --disk folders, or a folder around them. Give all nodes' copies to verify the objects too
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// The time of the pin to check, or `none` to include later writes [default: a pin that is held]
    #[arg(long, value_name = "TIME|none", value_parser = parse_pin)]
    pin: Option<PinChoice>,
    /// The recovery kit that the restore would get. It is checked too
    #[arg(long, value_name = "FILE")]
    kit: Option<PathBuf>,
    #[command(flatten)]
    keys: KeyArgs,
    /// A folder for a temporary index, outside the copies
    #[arg(long, value_name = "FOLDER", default_value = "/var/tmp")]
    scratch: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &CheckArgs) -> Result<ExitCode, Failure> {
    let kit = args.kit.as_deref().map(Kit::read).transpose()?;
    let found = folders::search_backup(&args.folders, &args.scratch)?;
    let disks = found
        .disks
        .iter()
        .map(|it| (PathBuf::from(&it.name), Arc::clone(&it.disk)));
    let backup = Backup::sort(disks.collect(), &found.folders, &found.layouts)?;
    let of_kit = kit.iter().flat_map(|it| &it.keys.0).map(|it| it.1.clone());
    let keys = (args.keys.clone()).load(&found.folders, of_kit.collect(), &[])?;
    let mut display = ProgressDisplay::new(args.json)?;

    let has_keys = |folder: &PathBuf| {
        matches!(
            keyring::read_entries(&folder.join(keyring::FILE_NAME)),
            Ok(Some(_))
        )
    };
    let mut report = CheckReport {
        missing_nodes: backup.missing_nodes,
        needs_raise_level: backup.level < Level::OLDEST,
        ..CheckReport::default()
    };
    for copy in &backup.copies {
        report
            .nodes
            .push(check_node(args, &found, copy, &mut display));
        if let Some(kit) = &kit {
            report.is_kit_stale |= kit.is_stale(&copy.data)?;
        }
    }
    // One node of several cannot tell which versions exist, and holds only some of their fragments.
    if report.is_of_one_node() {
        let is_given = kit.is_some() || args.keys.is_given();
        report.lacks_keys = !is_given && !found.folders.iter().any(has_keys);
    } else {
        match check_versions(args, &found, keys, &mut display).await {
            Ok(versions) => {
                report.lacks_keys = versions.lacks_keys;
                report.versions = Some(versions);
            }
            Err(failure) if failure.code == USAGE => report.refusal = Some(failure.message),
            Err(failure) => return Err(failure),
        }
    }
    drop(display);

    report.exit_code = report.verdict();
    match args.json {
        true => print_json(&report)?,
        false => report.print(),
    }
    Ok(ExitCode::from(report.exit_code))
}

fn check_node(
    args: &CheckArgs,
    found: &Found,
    copy: &NodeCopy,
    display: &mut ProgressDisplay,
) -> NodeReport {
    let choice = args.pin.unwrap_or_default();
    let request = RestoreRequest {
        data: copy.data.clone(),
        disks: copy.disks.clone(),
        kind: CopyKind::Auto(choice),
        kit: args.kit.clone(),
    };
    let source = |folder: &Path| found.disks.iter().find(|it| Path::new(&it.name) == folder);
    let open = |folder: &Path| {
        let disk = source(folder).map(|it| Arc::clone(&it.disk));
        disk.ok_or(io::Error::from(ErrorKind::NotFound))
    };
    let predict = || {
        let outcome = preview(&request, &open);
        // If the pin is the reason for a refusal, say which `--pin` to give to this command.
        if outcome.is_err() {
            for disk in copy.disks.iter().filter_map(|it| source(it)) {
                pin_of(disk, choice)?;
            }
        }
        outcome
    };

    let outcome = std::thread::scope(|scope| {
        let thread = scope.spawn(predict);
        while !thread.is_finished() {
            let read = bytes(found.read_bytes.load(Ordering::Relaxed));
            let summary = format!("checking the records of {}: {read} read in all", copy.node);
            display.show(&Progress::new(summary), true);
            std::thread::sleep(REDRAW_EVERY);
        }
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    });
    NodeReport::new(copy.node.clone(), outcome)
}

async fn check_versions(
    args: &CheckArgs,
    found: &Found,
    keys: OfflineKeys,
    display: &mut ProgressDisplay,
) -> Result<Versions, Failure> {
    let options = CheckOptions {
        scratch: args.scratch.clone(),
        pin: args.pin.unwrap_or_default(),
        layouts: found.layouts.clone(),
    };
    let mut versions = Versions::default();
    let mut observe = |event: Event<'_>| {
        if let Event::Reported(line) = event {
            versions.note(line);
        }
        let read = bytes(found.read_bytes.load(Ordering::Relaxed));
        let summary = match event {
            Event::Scanning(left) => format!("indexing the copies: {left} segments left"),
            _ => format!("{} versions verified: {read} read in all", versions.intact),
        };
        display.show(&Progress::new(summary), true);
    };
    let checked = check(&found.disks, &options, Some(keys), &mut observe).await;
    versions.lacks_keys = checked.map_err(to_failure)?.locked > 0;
    Ok(versions)
}
