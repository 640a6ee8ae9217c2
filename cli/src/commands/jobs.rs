//! `ringfort jobs`: the background jobs of all processes, with their progress and last errors.

mod release;

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, print_table, printable, span};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::jobs::{GetJobs, JobInfo, JobProgress};

/// Which jobs to show.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    command: Option<JobsCommand>,
    /// Only jobs that have had an error
    #[arg(long)]
    errors: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Subcommand)]
enum JobsCommand {
    /// After a restore or a recovery, show what background jobs would delete, and let them go on
    Release(Box<release::ReleaseArgs>),
}

/// Runs the command.
pub(crate) async fn run(args: JobsArgs) -> Result<(), Failure> {
    if let Some(JobsCommand::Release(args)) = args.command {
        return release::run(*args).await;
    }
    let mut list = args.admin.call(GetJobs {}).await?;
    for process in &mut list.processes {
        process
            .jobs
            .retain(|job| !args.errors || job.last_error.is_some());
    }
    args.admin.print(&list, |list| {
        let rows = list
            .processes
            .iter()
            .flat_map(|it| it.jobs.iter().map(|job| row(&it.name, job)));
        print_table(
            &[
                "PROCESS",
                "JOB",
                "ON",
                "STATE",
                "PROGRESS",
                "LAST PASS",
                "LAST ERROR",
            ],
            rows.collect(),
        );
        for process in &list.processes {
            if let Some(detail) = &process.detail {
                let line = format!("the jobs of {} are unknown: {detail}", process.name);
                outln!("{}", printable(&line));
            }
        }
    })
}

fn row(process: &str, job: &JobInfo) -> Vec<String> {
    let is_failing = matches!(job.state.as_str(), "failing" | "restarting");
    let mark = if is_failing { "" } else { "(earlier pass) " };
    let cells = [
        Some(process.to_owned()),
        Some(job.name.clone()),
        job.subject.clone(),
        Some(job.state.clone()),
        job.progress.as_ref().map(progress),
        job.last_pass_s_ago.map(|ago| format!("{} ago", span(ago))),
        job.last_error
            .as_ref()
            .map(|it| format!("{mark}{} ago: {}", span(it.s_ago), it.message)),
    ];
    cells
        .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
        .into()
}

fn progress(progress: &JobProgress) -> String {
    let (figure, unit): (fn(u64) -> String, _) = match progress.unit.strip_prefix("bytes") {
        Some(rest) => (bytes, rest.trim_start()),
        None => (|count| count.to_string(), progress.unit.as_str()),
    };
    match progress.total {
        Some(total) => format!("{} of {} {unit}", figure(progress.done), figure(total)),
        None => format!("{} {unit}", figure(progress.done)),
    }
}
