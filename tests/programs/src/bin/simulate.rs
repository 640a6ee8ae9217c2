//! Runs many seeds of the register's simulation, or every deliberate mutation of it, on all cores.
//!
//! `simulate --seeds N [--first N] [--mutation NAME] [--history]` prints seeds a second and every violation with its
//! seed; `simulate --mutations [--seeds N] [--first N]` prints which mutations are caught, after how many seeds.
//! `--cluster`: of whole clusters in place of one row. `--versions`: of keys with versions, in one row or a cluster. A first seed of `now` is a fresh one in each run.
//! `simulate --whole` takes the same, of the real code ([`ringfort_tests::whole`]), and `--trace SEED`.

#![allow(
    clippy::disallowed_methods,
    reason = "the speed of the simulation itself is real time; nothing simulated sees it"
)]

#[path = "simulate/whole.rs"]
mod whole;

use ringfort_tests::simulation::{
    Happened, LIVENESS, Mutation, REST, Report, describe, describe_cluster, run, run_cluster,
    run_versions,
};
use ringfort_tests::whole::many::CHILD;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, UNIX_EPOCH};

/// The server's allocator. With the system's, allocating takes a sixth of a run.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

struct Arguments {
    seeds: u64,
    first: u64,
    mutation: Option<Mutation>,
    runs_mutations: bool,
    shows_history: bool,
    is_cluster: bool,
    has_versions: bool,
}

impl Arguments {
    fn run(&self, seed: u64, mutation: Option<Mutation>) -> Report {
        if self.has_versions {
            run_versions(seed, mutation)
        } else if self.is_cluster {
            run_cluster(seed, mutation)
        } else {
            run(seed, mutation)
        }
    }
}

fn parse() -> Result<Arguments, String> {
    let mut parsed = Arguments {
        seeds: 10_000,
        first: 0,
        mutation: None,
        runs_mutations: false,
        shows_history: false,
        is_cluster: false,
        has_versions: false,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} needs a value"));
        let number = |text: String| text.parse().map_err(|_| format!("{text} is no number"));
        match word.as_str() {
            "--seeds" => parsed.seeds = number(value()?)?,
            "--first" => match value()? {
                text if text == "now" => parsed.first = now_us(),
                text => parsed.first = number(text)?,
            },
            "--cluster" => parsed.is_cluster = true,
            "--versions" => parsed.has_versions = true,
            "--mutation" => {
                let name = value()?;
                let found = Mutation::parse(&name);
                parsed.mutation = Some(found.ok_or(format!("no mutation is called {name}"))?);
            }
            "--mutations" => parsed.runs_mutations = true,
            "--history" => parsed.shows_history = true,
            other => return Err(format!("unknown argument {other}")),
        }
    }
    Ok(parsed)
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == "--whole" || word == CHILD) {
        return whole::main(&words);
    }
    match parse() {
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::from(2)
        }
        Ok(arguments) if arguments.runs_mutations => run_mutations(&arguments),
        Ok(arguments) => run_seeds(&arguments),
    }
}

fn now_us() -> u64 {
    let since = UNIX_EPOCH.elapsed().unwrap_or_default();
    since.as_secs() * 1_000_000
}

/// What some seeds came to.
#[derive(Default)]
struct Sums {
    broken: u64,
    events: u64,
    operations: u64,
    happened: Happened,
}

/// Every seed twice: its trace must be the same.
fn run_seeds(arguments: &Arguments) -> ExitCode {
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let workers = if arguments.shows_history { 1 } else { workers };
    let sums: Vec<Sums> = std::thread::scope(|scope| {
        let work = || {
            let mut sums = Sums::default();
            loop {
                let place = next.fetch_add(1, Ordering::Relaxed);
                if place >= arguments.seeds {
                    return sums;
                }
                check_seed(arguments, arguments.first + place, &mut sums);
            }
        };
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .map(|sums| sums.expect("a seed without a panic"))
            .collect()
    });
    let sum = |of: fn(&Sums) -> u64| sums.iter().map(of).sum::<u64>();
    let seconds = began.elapsed().as_secs_f64();
    let broken = sum(|sums| sums.broken);
    println!(
        "{} seeds from {}, each run twice: {broken} broken; {} operations, {} events; {seconds:.1} s, {:.0} seeds/s",
        arguments.seeds,
        arguments.first,
        sum(|sums| sums.operations),
        sum(|sums| sums.events),
        count(arguments.seeds) / seconds,
    );
    if arguments.is_cluster {
        let mut all = Happened::default();
        for some in &sums {
            add(&mut all, some.happened);
        }
        println!("{all:?}");
    }
    if broken == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs a seed, and prints how to replay it if it breaks a promise or an invariant.
fn check_seed(arguments: &Arguments, seed: u64, sums: &mut Sums) {
    let broken_before = sums.broken;
    if catch_unwind(AssertUnwindSafe(|| run_seed(arguments, seed, sums))).is_err() {
        println!("seed {seed}: the simulation panicked");
        sums.broken += 1;
    }
    if sums.broken > broken_before {
        // Later flags replace earlier ones.
        let command = Vec::from_iter(std::env::args()).join(" ");
        println!("Replay it: {command} --first {seed} --seeds 1");
    }
}

fn run_seed(arguments: &Arguments, seed: u64, sums: &mut Sums) {
    let report = arguments.run(seed, arguments.mutation);
    let again = arguments.run(seed, arguments.mutation);
    sums.events += report.events;
    add(&mut sums.happened, report.happened);
    let operations = report.history.len() + report.of_versions;
    sums.operations += u64::try_from(operations).unwrap_or(0);
    if again.trace_hash != report.trace_hash {
        println!("seed {seed}: two runs differ");
        sums.broken += 1;
    }
    if !report.violations.is_empty() {
        sums.broken += 1;
        for violation in &report.violations {
            println!("seed {seed}: {}: {}", violation.promise, violation.what);
        }
    }
    if arguments.shows_history {
        let described = if arguments.is_cluster {
            describe_cluster(seed)
        } else {
            describe(seed)
        };
        println!("{described}");
        for op in &report.history {
            println!("{op:?}");
        }
    }
}

fn add(all: &mut Happened, one: Happened) {
    all.layouts += one.layouts;
    all.moved += one.moved;
    all.returned += one.returned;
    all.redirected += one.redirected;
    all.outs += one.outs;
    all.lost += one.lost;
    all.refused += one.refused;
    all.resized += one.resized;
    all.raised += one.raised;
}

fn count(number: u64) -> f64 {
    u32::try_from(number).map_or(f64::INFINITY, f64::from)
}

fn run_mutations(arguments: &Arguments) -> ExitCode {
    let mutations = if arguments.has_versions {
        Mutation::of_versions()
    } else if arguments.is_cluster {
        Mutation::of_cluster()
    } else {
        Mutation::of_one_row()
    };
    let mut missed = 0;
    println!("{:<40} {:>10}  promise", "mutation", "seeds");
    for mutation in mutations {
        match first_caught(arguments, mutation) {
            Some((seeds, promise)) => println!("{:<40} {seeds:>10}  {promise}", mutation.name()),
            None => {
                missed += 1;
                println!(
                    "{:<40} {:>10}  NOT CAUGHT",
                    mutation.name(),
                    arguments.seeds
                );
            }
        }
    }
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// The first seed that shows a mutation, counted from 1, and the promise that it breaks.
fn first_caught(arguments: &Arguments, mutation: Mutation) -> Option<(u64, &'static str)> {
    let next = AtomicU64::new(0);
    let found = AtomicU64::new(u64::MAX);
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let work = || {
            loop {
                let place = next.fetch_add(1, Ordering::Relaxed);
                if place >= arguments.seeds || place > found.load(Ordering::Relaxed) {
                    return None;
                }
                let report = arguments.run(arguments.first + place, Some(mutation));
                let mut broken = report.violations.into_iter();
                let is_breach = |promise| promise != LIVENESS && promise != REST;
                if let Some(one) = broken.find(|one| is_breach(one.promise)) {
                    found.fetch_min(place, Ordering::Relaxed);
                    return Some((place + 1, one.promise));
                }
            }
        };
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .filter_map(|caught| caught.expect("a seed without a panic"))
            .min()
    })
}
