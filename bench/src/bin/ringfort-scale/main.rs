//! `ringfort-scale`: shows whether requests get slower as a bucket or a key grows.
//!
//! It starts `ringfort server` on a loopback address, fills one bucket with small objects, and times requests at 1 %, 50 % and
//! 100 % of the final size. Any failed request or wrong answer ends the run. The same command continues an interrupted run.

#![allow(
    clippy::disallowed_methods,
    reason = "a benchmark measures real time and keeps its progress in a file"
)]

mod client;
mod expire;
mod fill;
mod progress;
mod server;

use clap::{Parser, ValueEnum};
use progress::Progress;
use server::Server;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;
use tokio::signal::unix::{SignalKind, signal};

/// Times requests while a bucket or a key grows.
#[derive(Parser)]
#[command(name = "ringfort-scale", version)]
struct Options {
    /// What to fill the bucket with
    case: Case,
    /// How many keys; for `one-key`, how many versions
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    count: u32,
    /// Folder for the server's data, its log and the progress of the run; delete it afterwards
    #[arg(long)]
    folder: PathBuf,
    /// The binary to measure
    #[arg(long, env = "RINGFORT_BIN", default_value = "target/release/ringfort")]
    ringfort: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Case {
    /// Objects of 100 bytes without versioning
    Plain,
    /// Versions of a single key
    OneKey,
    /// Keys with three versions each
    ThreeVersions,
    /// Like `plain`; then a lifecycle rule deletes every other object while the server is killed twice
    Lifecycle,
}

impl Case {
    fn has_versions(self) -> bool {
        matches!(self, Self::OneKey | Self::ThreeVersions)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run_until_terminated(&Options::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Ctrl-C reaches the server too, but SIGTERM would leave it running.
async fn run_until_terminated(options: &Options) -> Result<(), String> {
    let mut terminated = signal(SignalKind::terminate())
        .map_err(|error| format!("cannot handle SIGTERM: {error}"))?;
    tokio::select! {
        biased;
        _ = terminated.recv() => Err("terminated; the same command continues the run".to_owned()),
        ended = Box::pin(run(options)) => ended,
    }
}

async fn run(options: &Options) -> Result<(), String> {
    let Options { case, count, .. } = *options;
    let folder = options.folder.join(format!("{case:?}-{count}"));
    let mut progress = Progress::open(&folder).map_err(|why| format!("{why}; check --folder"))?;
    for line in &progress.lines {
        println!("{line}");
    }
    let server = Server::start(&options.ringfort, &folder).await?;
    fill::run(&server, case, count, &mut progress).await?;
    match case {
        Case::Lifecycle => expire::run(server, count, &mut progress).await,
        _ => time_restart(server, case, count).await,
    }
}

/// Kills the server, and times its start until it has served the last object.
async fn time_restart(server: Server, case: Case, count: u32) -> Result<(), String> {
    let began = Instant::now();
    let server = server.restart().await?;
    let last = case.path(count - 1);
    server.client()?.get(&last, &[], fill::BODY).await?;
    let (seconds, memory) = (began.elapsed().as_secs_f64(), server.memory()?);
    println!("start after a kill: {seconds:.1} s, {memory}");
    Ok(())
}
