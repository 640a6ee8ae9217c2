//! `ringfort extract`: objects as plain files, from disks that no cluster serves.

pub(super) mod folders;
pub(super) mod keys;

use crate::commands::cluster_restore::parse_pin;
use crate::commands::output::{bytes, moment, print_json, printable, success_if};
use crate::commands::wait::Progress;
use crate::commands::wait::display::ProgressDisplay;
use crate::failure::Failure;
use crate::settings::whole_folders;
use ringfort_engine::restore::{CopyKind, PinChoice, Refusal, Selection};
use ringfort_extract::report::{self, Line, Status, Summary};
use ringfort_extract::{Event, ExtractError, ExtractOptions, Source, extract};
use std::path::PathBuf;
use std::process::ExitCode;

/// The report has the rest.
const GAPS_SHOWN: usize = 20;

#[derive(clap::Args)]
pub(crate) struct ExtractArgs {
    /// A disk's folder, or the --data folder around it (repeatable). Give all that you have, from all nodes
    #[arg(long, required = true, value_name = "FOLDER", value_delimiter = ',')]
    disk: Vec<PathBuf>,
    /// A new or empty folder for the files and the report. Give it again, with the same disks, to continue
    #[arg(long, value_name = "FOLDER")]
    to: PathBuf,
    /// The disks were copied under `ringfort backup pin`: read them as they were at that moment
    #[arg(long)]
    to_pin: bool,
    /// With --to-pin: the pin's time. Only a pin that has ended or is overdue needs it
    #[arg(long, value_name = "TIME", requires = "to_pin", value_parser = parse_pin)]
    pin: Option<PinChoice>,
    /// Only this bucket (repeatable)
    #[arg(long)]
    bucket: Vec<String>,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// Also the older versions
    #[arg(long)]
    versions: bool,
    /// List the objects and write the report, but neither check nor copy their bodies
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    keys: keys::KeyArgs,
    /// A file with customers' keys for SSE-C, one per line, in base64 or hexadecimal (repeatable)
    #[arg(long, value_name = "FILE")]
    sse_c_key_file: Vec<PathBuf>,
    /// Print only the summary, as JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(args: ExtractArgs) -> Result<ExitCode, Failure> {
    let found = folders::search(&whole_folders(&args.disk), &args.to)?;
    let keys = args
        .keys
        .load(&found.folders, Vec::new(), &args.sse_c_key_file)?;
    let pin = args.to_pin.then(|| args.pin.unwrap_or_default());
    check_pins(&found.disks, pin)?;
    let options = ExtractOptions {
        pin,
        to: args.to,
        buckets: args.bucket,
        prefix: args.prefix.unwrap_or_default(),
        has_versions: args.versions,
        is_listing: args.list,
        layouts: found.layouts,
        skips_syncs: false,
    };
    let mut screen = Screen {
        display: Some(ProgressDisplay::new(args.json)?),
        is_json: args.json,
        is_listing: args.list,
        objects: 0,
        copied_bytes: 0,
        gaps: Vec::new(),
    };
    let ended = extract(&found.disks, &options, keys, &mut |event| {
        screen.show(event)
    })
    .await;
    screen.display = None;
    let summary = ended.map_err(to_failure)?;
    if args.json {
        print_json(&summary)?;
    } else {
        for line in screen.gaps.iter().chain(&conclusion(&summary, &options)) {
            outln!("{}", printable(line));
        }
    }
    Ok(success_if(summary.is_complete))
}

pub(super) fn to_failure(error: ExtractError) -> Failure {
    match error {
        ExtractError::Invalid(why) => Failure::usage(why),
        ExtractError::Failed(why) => Failure::failed(why),
    }
}

/// Refuses `--to-pin` for a disk without a pin, and suggests that flag for a pinned backup that was not restored yet.
fn check_pins(disks: &[Source], pin: Option<PinChoice>) -> Result<(), Failure> {
    let Some(choice) = pin else {
        if disks.iter().all(|it| {
            matches!(pin_of(it, PinChoice::Held), Ok(Some(_)))
                && pin_of(it, PinChoice::None).is_ok()
        }) {
            errln!(
                "warning: these disks are pinned. If they are a backup, add --to-pin, with a new --to"
            );
        }
        return Ok(());
    };
    for disk in disks {
        if pin_of(disk, choice)?.is_none() && choice != PinChoice::None {
            let why = "has no pin: leave out this disk, or --to-pin";
            return Err(Failure::usage(format!("{} {why}", disk.name)));
        }
    }
    Ok(())
}

/// Returns the time of the pin that a restore of this disk would return to.
pub(super) fn pin_of(source: &Source, choice: PinChoice) -> Result<Option<u64>, Failure> {
    let name = &source.name;
    let why = match Selection::read(source.disk.clone(), CopyKind::Auto(choice)) {
        Ok(selection) => return Ok(selection.returns_to_ms()),
        Err(Refusal::Io(error)) => return Err(Failure::failed(format!("{name}: {error}"))),
        Err(why) => why,
    };
    let advice = match &why {
        Refusal::NeedsChoice { at_ms, .. } | Refusal::OtherPin { at_ms } => {
            format!("Give --pin {} for that pin, or --pin none", moment(*at_ms))
        }
        Refusal::SetAside => "Take a fresh copy".to_owned(),
        _ => "Give --pin none".to_owned(),
    };
    Err(Failure::usage(format!(
        "{name}: {why}. {advice} to read all its writes"
    )))
}

struct Screen {
    /// `None` once other output has taken its place.
    display: Option<ProgressDisplay>,
    is_json: bool,
    is_listing: bool,
    objects: u64,
    copied_bytes: u64,
    gaps: Vec<String>,
}

impl Screen {
    fn show(&mut self, event: Event<'_>) {
        match event {
            Event::Scanning(_) => {}
            Event::Copying(total) => self.copied_bytes = total,
            Event::Reported(line) => self.note(line),
        }
        if let Some(display) = &mut self.display {
            let summary = match event {
                Event::Scanning(left) => format!("reading the logs: {left} segments left"),
                _ => format!(
                    "{} objects done, {} copied",
                    self.objects,
                    bytes(self.copied_bytes)
                ),
            };
            display.show(&Progress::new(summary), true);
        }
    }

    fn note(&mut self, line: &Line) {
        let gap = match line {
            Line::Damage(it) => Some(format!("damaged: {}/{}: {}", it.disk, it.file, it.reason)),
            Line::Object(it) => {
                self.objects += 1;
                let (status, name) = (<&str>::from(it.status), format!("{}/{}", it.bucket, it.key));
                if self.is_listing && !self.is_json {
                    self.display = None;
                    let size = it.head.as_ref().map_or(0, |head| head.size);
                    let id = printable(it.version_id.as_deref().unwrap_or("-"));
                    outln!("{status:13} {size:>13}  {id:32}  {}", printable(&name));
                }
                let reason = it
                    .reason
                    .as_ref()
                    .filter(|_| it.status != Status::DeleteMarker);
                reason.map(|why| format!("{status}: {name}: {why}"))
            }
            Line::Partitions { .. }
            | Line::Minority { .. }
            | Line::LostRecord { .. }
            | Line::LockedRecord { .. }
            | Line::Bucket { .. }
            | Line::Summary(_) => None,
        };
        if self.gaps.len() < GAPS_SHOWN {
            self.gaps.extend(gap);
        }
    }
}

fn conclusion(summary: &Summary, options: &ExtractOptions) -> Vec<String> {
    let verb = if options.is_listing {
        "Listed"
    } else {
        "Extracted"
    };
    let report = options.to.join(report::FILE_NAME);
    let noun = if summary.objects == 1 {
        "object"
    } else {
        "objects"
    };
    let mut lines = vec![format!(
        "{verb} {} {noun}, {}. The report is {}.",
        summary.objects,
        bytes(summary.bytes),
        report.display()
    )];
    #[rustfmt::skip]
    let gaps = [
        ("Missing partitions", summary.missing_partitions, "Their objects are not even named: add the other disks, with a new --to"),
        ("Partitions read from a minority", summary.minority_partitions, "These disks may have missed writes and deletions: add the others, with a new --to"),
        ("Damaged places", summary.damaged_places, "A hole may hide objects, overwrites and deletions, unless another disk has them"),
        ("Lost objects", summary.lost, "Add any other disks or copies, even old ones, with a new --to"),
        ("Uncertain objects", summary.uncertain, "They may have been replaced or deleted, and go into the folder `uncertain`"),
        ("Locked objects", summary.locked, "Repeat the command with their keys"),
        ("Objects in tiers", summary.tiered, "`ringfort backup restore --tiered-objects` loads them from a metadata backup"),
        ("Blocked files", summary.blocked, "Move away what has their names, or give another --to"),
        ("Buckets without a name", summary.unnamed_buckets, "They go by their ids"),
    ];
    for (what, count, advice) in gaps.into_iter().filter(|it| it.1 > 0) {
        lines.push(format!("{what}: {count}. {advice}."));
    }
    if summary.replicas_min == 1 && options.layouts.is_empty() {
        lines.push("Some keys were read from a single replica. If the store had more, this one may have missed writes.".to_owned());
    }
    lines
}
