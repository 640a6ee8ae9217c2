//! `ringfort import`: starts and follows the gateways' job.

mod show;
mod start;

use crate::commands::admin_args::AdminArgs;
use crate::commands::jobs::needs_upgrade;
use crate::commands::output::printable;
use crate::commands::rewrite::{OUTAGE_MAX, retry_outages};
use crate::failure::{FAILED, Failure, INCOMPLETE};
use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::import::{ImportAction, ImportConsent, ImportInfo, ImportState};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Short, because clients wait for `finish`.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How often the progress is printed where there is no terminal.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// What to do.
#[derive(Subcommand)]
pub(crate) enum ImportCommand {
    /// Copy another S3 store, which stays in use. The new buckets are read-only until `finish`. Repeat it to change options or keys
    Start {
        #[command(flatten)]
        source: Box<start::SourceArgs>,
        #[command(flatten)]
        args: PassArgs,
    },
    /// Copy what has changed since the last pass
    Sync(PassArgs),
    /// Once the source's writers have stopped: make the last pass, compare both stores, apply locks and open the buckets
    Finish {
        /// Open the buckets even if items have failed, or the source still changes. It allows no deletion and no public access
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        args: PassArgs,
    },
    /// Show an import's progress
    Status {
        /// Wait for the end of the pass
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        args: ImportArgs,
    },
    /// List everything that the last pass has not carried over as it is
    Report(ImportArgs),
    /// End an import, and forget the source's key
    Cancel {
        /// Open its buckets as they are: perhaps incomplete, and without locks or settings
        #[arg(long, conflicts_with = "delete_buckets")]
        keep_buckets: bool,
        /// Delete the buckets that it has created, with their objects
        #[arg(long)]
        delete_buckets: bool,
        #[command(flatten)]
        args: ImportArgs,
    },
}

#[derive(Args)]
pub(crate) struct PassArgs {
    /// Do not wait for the pass. Interrupting this command does not stop it either
    #[arg(long)]
    detach: bool,
    /// Make the deletions that the report has refused with this code
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    allow_deletions: Vec<String>,
    /// When the buckets open, apply the public policy or ACL that the report names with this code
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    allow_public: Vec<String>,
    #[command(flatten)]
    import: ImportArgs,
}

#[derive(Args)]
pub(crate) struct ImportArgs {
    /// The import's name, to tell several apart
    #[arg(long, default_value = "default")]
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(command: ImportCommand) -> Result<ExitCode, Failure> {
    use ImportCommand::{Cancel, Finish, Report, Start, Status, Sync};
    let (args, waits) = match &command {
        Start { args, .. } | Sync(args) | Finish { args, .. } => (&args.import, !args.detach),
        Status { args, wait } => (args, *wait),
        Report(args) => (args, false),
        Cancel { args, .. } => (args, true),
    };
    let (client, name) = (args.admin.client()?, &args.name);
    let consent = match &command {
        Start { args, .. } | Sync(args) | Finish { args, .. } => ImportConsent {
            deletions: args.allow_deletions.clone(),
            public: args.allow_public.clone(),
        },
        Status { .. } | Report(_) | Cancel { .. } => ImportConsent::default(),
    };
    let info = match command {
        Start { ref source, .. } => {
            client
                .start_import(name, &source.request()?, &consent)
                .await
        }
        Sync(_) => {
            client
                .change_import(name, ImportAction::Sync, &consent)
                .await
        }
        Finish { force, .. } => {
            client
                .change_import(name, ImportAction::Finish { force }, &consent)
                .await
        }
        Status { .. } | Report(_) => client.import(name).await,
        Cancel {
            keep_buckets,
            delete_buckets,
            ..
        } => {
            let delete_buckets = (keep_buckets || delete_buckets).then_some(delete_buckets);
            client
                .change_import(name, ImportAction::Cancel { delete_buckets }, &consent)
                .await
        }
    };
    let mut info = info.map_err(|error| match error {
        AdminError::Refused {
            status: 400,
            problem,
        } => Failure::usage(problem.message),
        error => needs_upgrade(error),
    })?;
    if waits {
        info = wait(&client, info).await?;
    }
    if args.admin.json {
        show::json(&client, &info).await?;
    } else {
        show::text(&client, &info, matches!(command, Report(_))).await?;
    }
    if matches!(command, Cancel { .. }) && info.state == ImportState::Cancelled {
        return Ok(ExitCode::SUCCESS);
    }
    Ok(ExitCode::from(exit_code(&info)))
}

/// Returns at the end of the pass, or once an error has held it up for a while.
async fn wait(client: &AdminClient, mut info: ImportInfo) -> Result<ImportInfo, Failure> {
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner();
    let (mut moved, mut logged) = (Instant::now(), Instant::now());
    while info.state.is_busy() && moved.elapsed() < OUTAGE_MAX {
        bar.set_message(show::progress(&info));
        if bar.is_hidden() && logged.elapsed() > LOG_EVERY {
            anstream::eprintln!("{}", show::progress(&info));
            logged = Instant::now();
        }
        sleep(POLL_EVERY).await;
        let next = retry_outages(|| client.import(&info.name)).await?;
        if (next.started_ms, next.pass) != (info.started_ms, info.pass) {
            return Err(Failure::failed(
                "somebody has begun another pass: see `ringfort import status`",
            ));
        }
        match &next.error {
            Some(error) if next.state.is_busy() && next.error != info.error => {
                bar.suspend(|| anstream::eprintln!("trying again: {}", printable(error)));
            }
            Some(_) => {}
            None => moved = Instant::now(),
        }
        info = next;
    }
    Ok(info)
}

fn exit_code(info: &ImportInfo) -> u8 {
    let is_too_large = info.is_dry_run && info.fits == Some(false);
    let is_open = info.state == ImportState::Done && !info.is_dry_run;
    if info.error.is_some()
        || is_too_large
        || info.state == ImportState::Cancelled
        || (info.failed > 0 && !is_open)
    {
        FAILED
    } else if info.skipped > 0 || info.failed > 0 {
        INCOMPLETE
    } else {
        0
    }
}
