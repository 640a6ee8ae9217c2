//! `ringfort import`: starts and follows the gateways' job.

mod causes;
mod show;
mod start;

use crate::commands::admin_args::AdminArgs;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::{FAILED, Failure, INCOMPLETE};
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::import::{
    ConsentQuery, GetImport, ImportAction, ImportConsent, ImportInfo, ImportOutcome, ImportState,
    PostImportAction, PutImport,
};
use std::process::ExitCode;
use std::time::Duration;

/// For how long an error may hold up a pass before the command reports it.
const PATIENCE: Duration = Duration::from_secs(60);

/// What to do.
#[derive(Subcommand)]
pub(crate) enum ImportCommand {
    /// Copy another S3 store, which stays in use. The new buckets are read-only until `finish`. Repeat it to change options or keys
    #[command(alias = "create")]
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
    /// List the imports
    List(AdminArgs),
    /// Show an import's progress
    Show {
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
    /// Open the buckets although MinIO may have keys that it does not list. Look for those first
    #[arg(long)]
    allow_hidden_keys: bool,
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
    use ImportCommand::{Cancel, Finish, List, Report, Show, Start, Sync};
    let (args, waits) = match &command {
        Start { args, .. } | Sync(args) | Finish { args, .. } => (&args.import, !args.detach),
        List(admin) => return show::list(admin).await,
        Show { args, wait } => (args, *wait),
        Report(args) => (args, false),
        Cancel { args, .. } => (args, true),
    };
    let (client, name) = (args.admin.client()?, &args.name);
    let consent = match &command {
        Start { args, .. } | Sync(args) | Finish { args, .. } => ImportConsent {
            deletions: args.allow_deletions.clone(),
            public: args.allow_public.clone(),
            allows_hidden_keys: args.allow_hidden_keys,
        },
        List(_) | Show { .. } | Report(_) | Cancel { .. } => ImportConsent::default(),
    };
    let query = ConsentQuery::from(consent);
    let act = |body| {
        client.call(PostImportAction {
            name: name.clone(),
            query: query.clone(),
            body,
        })
    };
    let info = match command {
        Start { ref source, .. } => {
            let start = PutImport {
                name: name.clone(),
                query,
                body: source.request()?,
            };
            client.call(start).await
        }
        Sync(_) => act(ImportAction::Sync).await,
        Finish { force, .. } => act(ImportAction::Finish { force }).await,
        List(_) | Show { .. } | Report(_) => client.call(GetImport { name: name.clone() }).await,
        Cancel {
            keep_buckets,
            delete_buckets,
            ..
        } => {
            let delete_buckets = (keep_buckets || delete_buckets).then_some(delete_buckets);
            act(ImportAction::Cancel { delete_buckets }).await
        }
    };
    let mut info = info.map_err(|error| match error {
        AdminError::Refused {
            status: 400,
            problem,
        } => Failure::usage(problem.message),
        error => error.into(),
    })?;
    if waits {
        let awaited = info.clone();
        let request = || {
            client.call(GetImport {
                name: awaited.name.clone(),
            })
        };
        info = wait::until(args.admin.json, Some(info), request, |info| {
            assess(info, &awaited)
        })
        .await?;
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

/// The wait is over at the end of the pass that `awaited` describes.
fn assess(info: ImportInfo, awaited: &ImportInfo) -> Verdict<ImportInfo> {
    if (info.started_ms, info.pass) != (awaited.started_ms, awaited.pass) {
        return Verdict::Failed(Failure::failed(
            "somebody has begun another pass: see `ringfort import show`",
        ));
    }
    if !info.state.is_busy() {
        return Verdict::Done(info);
    }
    let progress = Progress::new(show::progress(&info));
    match &info.error {
        None => Verdict::Waiting(progress),
        Some(error) => Verdict::Blocked {
            progress: progress.with_errors([format!("trying again: {error}")]),
            patience: PATIENCE,
            outcome: Ok(info),
        },
    }
}

fn exit_code(info: &ImportInfo) -> u8 {
    match info.outcome() {
        ImportOutcome::Complete => 0,
        ImportOutcome::Incomplete => INCOMPLETE,
        ImportOutcome::Failed => FAILED,
    }
}
