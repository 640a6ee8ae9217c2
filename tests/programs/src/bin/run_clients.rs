//! Clients against a running cluster, whose histories are judged while they run.
//!
//! `run_clients --endpoint 127.0.0.1:9000,127.0.0.1:9100 --access-key … --secret-key … --seconds 60` prints a line of counts
//! a round, as JSON, and every broken promise with the operations that show it; at the end, the same of the workloads that
//! judge themselves. It does no harm to the cluster; who wants faults brings them in meanwhile.
//!
//! Exit codes: 0 all is well, 1 a promise is broken or could not be judged, 2 it could not begin.

use clap::Parser;
use ringfort_tests::clients::client::create_bucket;
use ringfort_tests::clients::cluster::Cluster;
use ringfort_tests::clients::options::ClientOptions;
use ringfort_tests::clients::register::{Sizes, Workload};
use ringfort_tests::clients::rounds::{self, Round};
use ringfort_tests::clients::{buckets, counters, listings};
use ringfort_tests::recorded::{self, Report};
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// States of one key that are looked at before it counts as undecided.
const STEPS_MAX: usize = 5_000_000;

/// Clients whose histories are judged.
#[derive(Clone, Debug, Parser)]
#[command(name = "run_clients")]
struct Options {
    #[command(flatten)]
    clients: ClientOptions,
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// How long a round is.
    #[arg(long, default_value_t = 5)]
    round_seconds: u64,
    #[arg(long, default_value_t = 24)]
    keys: u32,
}

#[tokio::main]
async fn main() -> ExitCode {
    let options = Options::parse();
    let (cluster, seed) = options.clients.begin();
    let bucket = format!("clients-{seed}");
    if let Err(why) = create_bucket(&cluster, &bucket).await {
        eprintln!("{why}");
        return ExitCode::from(2);
    }
    let workload = Workload {
        bucket,
        clients: options.clients.clients,
        keys: options.keys,
        seed,
        sizes: Sizes::default().with_large(2),
        ..Workload::default()
    };
    let (stop, stopped) = watch::channel(false);
    let (sender, mut ended) = mpsc::channel(1);
    let length = Duration::from_secs(options.round_seconds);
    let others = tokio::spawn(others(cluster.clone(), workload.clone(), stopped.clone()));
    tokio::spawn(async move {
        rounds::run(&cluster, &workload, length, stopped, sender).await;
    });
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(options.seconds)).await;
        stop.send_replace(true);
    });
    let mut is_well = true;
    while let Some(round) = ended.recv().await {
        let judged = ringfort_wire::blocking::spawn_blocking(move || judge(&round)).await;
        is_well &= judged.unwrap_or(false);
    }
    is_well &= others.await.unwrap_or(false);
    match is_well {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(1),
    }
}

fn judge(round: &Round) -> bool {
    let lines = match &round.lines {
        Ok(lines) => lines,
        Err(why) => {
            println!("round {}: {why}", round.number);
            return false;
        }
    };
    let report = recorded::check(lines, STEPS_MAX);
    tell(&format!("round {}", round.number), &report)
}

/// The workloads that judge themselves, beside the rounds.
async fn others(cluster: Cluster, workload: Workload, stop: watch::Receiver<bool>) -> bool {
    let few = Workload {
        clients: workload.clients.div_ceil(2),
        ..workload
    };
    let (counted, listed, held) = tokio::join!(
        counters::run(&cluster, few.clone(), stop.clone()),
        listings::run(&cluster, few.clone(), stop.clone()),
        buckets::run(&cluster, few, stop),
    );
    let is_counted = match counted {
        Ok(report) => tell("counters", &report),
        Err(why) => {
            println!("counters: {why}");
            false
        }
    };
    is_counted & tell("listings", &listed) & tell("buckets", &held)
}

fn tell(what: &str, report: &Report) -> bool {
    for it in &report.violations {
        println!("broken: {}, key {}", it.promise, it.key);
        for line in &it.excerpt {
            println!("    {line}");
        }
    }
    let counts = json!({
        "of": what,
        "operations": report.operations,
        "acknowledged_writes": report.acknowledged,
        "unknown": report.unknown,
        "refused": report.refused,
        "violations": report.violations.len(),
        "undecided": report.undecided,
    });
    println!("{counts}");
    report.violations.is_empty() && report.undecided.is_empty()
}
