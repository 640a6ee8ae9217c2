//! `ringfort bucket clone` and `ringfort bucket clones`. A command that waits exits with 1 unless the clone is complete.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, moment, print_columns, printable};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::{ArgGroup, Args, Subcommand};
use ringfort_admin_api::clone::{
    CancelClone, CloneInfo, CloneState, GetClone, GetClones, PostClone, PostCloneCancel, StartClone,
};
use ringfort_admin_api::step::in_words;
use std::time::Duration;

/// For how long a command waits for a clone that cannot go on.
const PATIENCE: Duration = Duration::from_secs(300);

/// What to clone.
#[derive(Args)]
pub(crate) struct CloneArgs {
    /// The bucket that has the snapshot
    source: String,
    /// The new bucket, which belongs to the same account
    name: String,
    /// The snapshot's name
    #[arg(long, value_name = "NAME")]
    snapshot: String,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// Start the clone, and do not wait for it
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What to do with clones.
#[derive(Subcommand)]
pub(crate) enum ClonesCommand {
    /// List the clones that are not finished
    List(AdminArgs),
    /// Show a clone's progress, and the objects that it could not copy
    Show(ShowArgs),
    /// Give up an unfinished clone, and keep or delete its bucket
    Cancel(CancelArgs),
}

/// Which clone.
#[derive(Args)]
pub(crate) struct ShowArgs {
    /// The new bucket's name
    name: String,
    /// Wait until it has ended; exit with 1 unless it is complete
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which clone, and what becomes of its bucket.
#[derive(Args)]
#[command(group(ArgGroup::new("fate").required(true)))]
pub(crate) struct CancelArgs {
    /// The new bucket's name
    name: String,
    /// Open the bucket to writes, with the objects that it has
    #[arg(long, group = "fate")]
    keep: bool,
    /// Delete the bucket with its contents
    #[arg(long, group = "fate")]
    delete: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `bucket clone`.
pub(crate) async fn start(args: CloneArgs) -> Result<(), Failure> {
    let body = StartClone {
        source: args.source,
        snapshot: args.snapshot,
        bucket: args.name,
        prefix: args.prefix.unwrap_or_default(),
    };
    let started = args.admin.call(PostClone { body }).await?;
    report(&args.admin, started, !args.detach).await
}

/// Runs `bucket clones`.
pub(crate) async fn run(command: ClonesCommand) -> Result<(), Failure> {
    match command {
        ClonesCommand::List(admin) => list(&admin).await,
        ClonesCommand::Show(ShowArgs { name, wait, admin }) => {
            let clone = admin.call(GetClone { name }).await?;
            report(&admin, clone, wait).await
        }
        ClonesCommand::Cancel(args) => cancel(args).await,
    }
}

async fn list(admin: &AdminArgs) -> Result<(), Failure> {
    let list = admin.call(GetClones {}).await?;
    admin.print(&list, |list| {
        if list.clones.is_empty() {
            outln!("No clone is unfinished.");
            return;
        }
        let columns: &[Column<CloneInfo>] = &[
            ("BUCKET", |it| it.bucket.clone()),
            ("SOURCE", |it| it.source.clone()),
            ("SNAPSHOT", |it| it.snapshot.clone()),
            ("STATE", |it| it.state.to_string()),
            ("COPIED", |it| it.progress()),
            ("ERROR", |it| it.error.clone().unwrap_or_default()),
        ];
        print_columns(columns, &list.clones);
    })
}

async fn cancel(args: CancelArgs) -> Result<(), Failure> {
    let body = CancelClone {
        keeps_bucket: !args.delete,
    };
    let name = args.name;
    let clone = args.admin.call(PostCloneCancel { name, body }).await?;
    args.admin.print(&clone, |clone| {
        let name = &clone.bucket;
        if args.keep {
            outln!("Cancelled the clone. The bucket {name} is writable now, and may lack objects.");
        } else {
            outln!("Cancelled the clone, and deleted the bucket {name}.");
        }
    })
}

async fn report(admin: &AdminArgs, mut clone: CloneInfo, waits: bool) -> Result<(), Failure> {
    if waits {
        let (client, name) = (admin.client()?, clone.bucket.clone());
        let request = || client.call(GetClone { name: name.clone() });
        clone = wait::until(admin.json, Some(clone), request, assess).await?;
    }
    admin.print(&clone, print)?;
    match clone.state {
        CloneState::Running if waits => Err(Failure::failed(
            "the clone cannot go on for now; it continues by itself once the cause is removed",
        )),
        CloneState::Incomplete if waits => Err(Failure::failed(format!(
            "the clone is incomplete, and its bucket stays read-only. {}",
            printable(&in_words(&clone.steps()))
        ))),
        CloneState::Cancelled if waits => Err(Failure::failed("the clone was cancelled")),
        _ => Ok(()),
    }
}

fn assess(clone: CloneInfo) -> Verdict<CloneInfo> {
    if clone.state != CloneState::Running {
        return Verdict::Done(clone);
    }
    let mut progress = Progress::new(clone.progress()).with_errors(clone.error.clone());
    progress.left = clone
        .objects_total
        .map(|it| it.saturating_sub(clone.objects));
    if clone.error.is_none() {
        return Verdict::Waiting(progress);
    }
    Verdict::Blocked {
        progress,
        patience: PATIENCE,
        outcome: Ok(clone),
    }
}

fn print(clone: &CloneInfo) {
    outln!("bucket    {}", clone.bucket);
    outln!("source    {}", clone.source);
    outln!("snapshot  {}", clone.snapshot);
    if !clone.prefix.is_empty() {
        outln!("prefix    {}", printable(&clone.prefix));
    }
    outln!("started   {}", moment(clone.started_ms));
    outln!("state     {}", clone.state);
    outln!("copied    {}", clone.progress());
    if let Some(error) = &clone.error {
        outln!("error     {}", printable(error));
    }
    for failure in &clone.failures {
        let (key, reason) = (printable(&failure.key), printable(&failure.reason));
        outln!("cannot copy {key}: {reason}");
    }
    if clone.failed > clone.failures.len() as u64 {
        outln!(
            "The gateways' logs name all {} objects that it could not copy.",
            clone.failed
        );
    }
}
