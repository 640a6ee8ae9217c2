//! `ringfort jobs release`: shows what the held jobs would delete, and lets them go on.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::printable;
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::hold::{PostJobsRelease, ReleasePage, ReleaseRequest};
use ringfort_doctor::hold::release_steps;

/// What the operator agrees to.
#[derive(Args)]
pub(super) struct ReleaseArgs {
    /// Only show what is due
    #[arg(long)]
    dry_run: bool,
    /// Refuse if more than this many deletions are due
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    up_to: u64,
    /// Refuse if another restore or recovery has ended this era
    #[arg(long)]
    era: Option<u32>,
    /// Do not count in this bucket, if it cannot be read; its deletions are released too (repeatable)
    #[arg(long, value_name = "BUCKET")]
    uncounted: Vec<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(super) async fn run(args: ReleaseArgs) -> Result<(), Failure> {
    let mut all = ReleasePage::default();
    loop {
        let body = ReleaseRequest {
            era: args.era,
            up_to: (!args.dry_run).then_some(args.up_to),
            place: all.next.take(),
            uncounted: args.uncounted.clone(),
        };
        let page = args.admin.call(PostJobsRelease { body }).await?;
        all = ReleasePage {
            due: all.due,
            ..page
        };
        for due in page.due {
            all.add(due);
        }
        if all.next.is_none() {
            break;
        }
    }

    args.admin.print(&all, print)?;
    if all.is_held && !args.dry_run {
        return Err(Failure::failed(format!(
            "deletions are still held, because more is due ({}) than --up-to allows ({})",
            all.total(),
            args.up_to
        )));
    }
    Ok(())
}

fn print(all: &ReleasePage) {
    for due in &all.due {
        outln!("Due: {}", printable(&due.to_string()));
    }
    if all.is_held {
        if all.due.is_empty() && all.uncounted.is_empty() {
            outln!("Deletions are held. No version or snapshot is due.");
        }
        for step in release_steps(all) {
            outln!("{}", step.text);
        }
    } else if all.is_held_by_pin {
        outln!("A backup's pin still holds deletions: see `ringfort doctor`.");
    } else {
        outln!("Deletions are released: background jobs run as usual.");
    }
}
