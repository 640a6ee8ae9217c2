//! Runs a real cluster under every fault that it must survive, and judges what its clients were told.
//!
//! Each node has a network namespace and an ext4 of its own. Needs root, Linux with namespaces, loop devices and nftables,
//! and `iproute2`, `nftables`, `e2fsprogs`, `util-linux`, `procps`, `perl`; for some faults `strace` and `faketime`. What is
//! missing is said line by line. Nothing is left when it ends, however it ends.
//!
//! ```text
//! cargo build --profile checked -p ringfort-cli && cargo build --profile checked -p ringfort-test-programs --bin ringfort-chaos
//! target/checked/ringfort-chaos --ci
//! ```
//!
//! `--only lying-disks` shows that it bites: syncs that only say they were done must cost acknowledged writes.
//!
//! Exit codes: 0 all is well, 1 a promise is broken, 2 too much was skipped, or nothing could be tested.

#![allow(
    clippy::disallowed_methods,
    reason = "real processes, real files, real time: nothing here is simulated"
)]

use clap::Parser;
use ringfort_test_programs::chaos::cluster::{Cluster, Plan};
use ringfort_test_programs::chaos::nemesis::Nemesis;
use ringfort_test_programs::chaos::round::{Outcome, Rounds, Settings, copy_logs, names};
use ringfort_test_programs::chaos::table::{Row, head};
use ringfort_test_programs::chaos::{late, sandbox};
use ringfort_tests::random::Random;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Violations told in full, a round.
const TOLD_MAX: usize = 5;

/// Real processes on a real kernel, and every fault that they must survive.
#[derive(Parser, Debug)]
#[command(name = "ringfort-chaos", version)]
struct Options {
    /// Say what there is, and end
    #[arg(long)]
    list: bool,
    /// Only these: `kill,loss+power-loss`; `calm` is none
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only the incidents that test `ringfort doctor`. Any other fault does so too if it lasts 30 seconds
    #[arg(long)]
    incidents: bool,
    /// All pairs too, in an order drawn by the seed, or so many of them
    #[arg(long, num_args = 0..=1, default_missing_value = "1000000")]
    pairs: Option<usize>,
    /// Only pairs that contain one of these faults: `small-files,clock-far`
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    with: Vec<String>,
    /// How long each fault lasts, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// What is drawn; the run prints it [default: from the time]
    #[arg(long)]
    seed: Option<u64>,
    /// Again and again, until so many operations were answered
    #[arg(long, default_value_t = 0)]
    operations: usize,
    /// So many power losses of the whole cluster in a row, in one history
    #[arg(long, default_value_t = 0)]
    power_cuts: u32,
    /// Every fault for a short time, and some pairs
    #[arg(long)]
    ci: bool,
    /// How many lines may be skipped for want of a tool or of the kernel
    #[arg(long, default_value_t = 0)]
    skips_max: usize,
    /// A JSON document in place of the table
    #[arg(long)]
    json: bool,
    /// The binary [default: beside this program]
    #[arg(long, env = "RINGFORT_BIN")]
    ringfort: Option<PathBuf>,
    /// Where histories and logs go when a promise is broken
    #[arg(long, env = "RINGFORT_REPORTS", default_value = "chaos-reports")]
    reports: PathBuf,
    /// Keep all histories there
    #[arg(long)]
    keep: bool,
    /// Storage nodes: 3 or more
    #[arg(long, default_value_t = 5)]
    nodes: u8,
    /// Replicas of everything: 3 or 5
    #[arg(long, default_value_t = 3)]
    replicas: u8,
    /// Clients, each with one request at a time
    #[arg(long, default_value_t = 24)]
    clients: u32,
    /// How long each client pauses between two operations, for a lighter load
    #[arg(long, default_value_t = 0)]
    pause_ms: u64,
    /// Keys of a history
    #[arg(long, default_value_t = 48)]
    keys: u32,
    /// Relay connections to here, and do nothing else
    #[arg(long, hide = true)]
    relay: Option<SocketAddr>,
    #[arg(long, hide = true)]
    relay_to: Option<SocketAddr>,
    #[arg(long, hide = true, default_value_t = 0)]
    relay_ms: u64,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if options.list {
        for nemesis in Nemesis::ALL
            .into_iter()
            .chain(Nemesis::INCIDENTS)
            .chain([Nemesis::LyingDisks])
        {
            println!("{:<19} {}", nemesis.name(), nemesis.what());
        }
        return ExitCode::SUCCESS;
    }
    let done = match (options.relay, options.relay_to) {
        (Some(listen), Some(to)) => relay(listen, to, Duration::from_millis(options.relay_ms)),
        _ if sandbox::is_entered() => run(&options),
        _ => sandbox::enter(),
    };
    done.unwrap_or_else(|why| {
        eprintln!("{why}");
        ExitCode::from(2)
    })
}

fn relay(listen: SocketAddr, to: SocketAddr, late: Duration) -> Result<ExitCode, String> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let ended = runtime.block_on(late::relay(listen, to, late));
    ended
        .map(|()| ExitCode::SUCCESS)
        .map_err(|error| error.to_string())
}

fn run(options: &Options) -> Result<ExitCode, String> {
    let seed = options.seed.unwrap_or_else(|| {
        let since = UNIX_EPOCH.elapsed().unwrap_or_default();
        since.as_secs()
    });
    eprintln!("seed {seed}");
    let entries = entries(options, seed)?;
    let strikes = |nemesis| entries.iter().any(|it| it.0.contains(&nemesis));
    let plan = Plan {
        ringfort: binary(options)?,
        nodes: options.nodes,
        gateways: 2,
        replicas: options.replicas,
        partitions: 256,
        has_tls: strikes(Nemesis::CertificateExpired),
        has_system_disks: strikes(Nemesis::SystemDiskFull),
    };
    let settings = Settings {
        clients: options.clients,
        pause: Duration::from_millis(options.pause_ms),
        keys: options.keys,
        replicas: options.replicas,
        lasts: Duration::from_secs_f64(if options.ci { 2.0 } else { options.seconds }),
        reports: options.reports.clone(),
        keeps_all: options.keep,
    };
    sandbox::furnish()?;
    let runtime = tokio::runtime::Runtime::new().map_err(|error| error.to_string())?;
    let began = Instant::now();
    let rows = Cluster::make(&plan)
        .and_then(|cluster| Rounds::new(cluster, settings, seed, runtime.handle().clone()))
        .and_then(|mut rounds| {
            let mut rows = run_all(options, &mut rounds, &entries)?;
            // The verdict stands already, and a broken cluster would let every further check wait for its deadline.
            if !rows.iter().any(Row::is_broken) {
                let last = look_back(&mut rounds);
                if last.is_broken() {
                    keep_logs(&options.reports);
                }
                rows.push(last);
            }
            Ok(rows)
        });
    let rows = rows.inspect_err(|_| keep_logs(&options.reports))?;
    Ok(tell(options, seed, &rows, began.elapsed()))
}

/// One line of the table: what strikes, and how many times in a row.
type Entry = (Vec<Nemesis>, u32);

fn entries(options: &Options, seed: u64) -> Result<Vec<Entry>, String> {
    let parse = |name: &str| {
        Nemesis::parse(name).ok_or_else(|| format!("no fault is called {name}: see --list"))
    };
    let mut all = Nemesis::ALL.to_vec();
    all.retain(|it| it.fits(options.nodes, options.replicas));
    let mut entries = Vec::new();
    for names in &options.only {
        let nemeses = names.split('+').filter(|name| *name != "calm");
        let mut nemeses = nemeses.map(parse).collect::<Result<Vec<_>, _>>()?;
        nemeses.sort_by_key(|it| !it.strikes_first());
        entries.push((nemeses, 1));
    }
    if options.incidents {
        entries.extend(Nemesis::INCIDENTS.map(|it| (vec![it], 1)));
    }
    if options.power_cuts > 0 {
        entries.push((vec![Nemesis::PowerLossAll], options.power_cuts));
    }
    if entries.is_empty() {
        entries.push((Vec::new(), 1));
        entries.extend(all.iter().map(|nemesis| (vec![*nemesis], 1)));
    }
    let pairs = options.pairs.or(options.ci.then_some(4)).unwrap_or(0);
    let with = options.with.iter().map(String::as_str).map(parse);
    let with = with.collect::<Result<Vec<_>, _>>()?;
    let drawn = drawn_pairs(&all, &with, seed, pairs);
    entries.extend(drawn.into_iter().map(|pair| (pair, 1)));
    Ok(entries)
}

/// Pairs that make sense. Each contains one of `with`, unless that is empty.
fn drawn_pairs(all: &[Nemesis], with: &[Nemesis], seed: u64, count: usize) -> Vec<Vec<Nemesis>> {
    let mut pairs: Vec<Vec<Nemesis>> = Vec::new();
    for (at, one) in all.iter().copied().enumerate() {
        let others = all[at + 1..].iter();
        let others = others.filter(|other| one.goes_with(**other));
        pairs.extend(others.map(|other| vec![one, *other]));
    }
    pairs.retain(|pair| with.is_empty() || pair.iter().any(|it| with.contains(it)));
    let mut random = Random::new(seed);
    let mut drawn = Vec::new();
    while drawn.len() < count && !pairs.is_empty() {
        drawn.push(pairs.swap_remove(random.index(pairs.len())));
    }
    drawn
}

fn binary(options: &Options) -> Result<PathBuf, String> {
    let beside = std::env::current_exe().ok();
    let beside = beside.map(|itself| itself.with_file_name("ringfort"));
    let found = options.ringfort.clone().or(beside).unwrap_or_default();
    found.canonicalize().map_err(|error| {
        let found = found.display();
        format!("{found}: {error}; build it (cargo build -p ringfort-cli) or set RINGFORT_BIN")
    })
}

fn run_all(options: &Options, rounds: &mut Rounds, entries: &[Entry]) -> Result<Vec<Row>, String> {
    let named = |(nemeses, times): &Entry| match times {
        1 => Row::new(names(nemeses)),
        more => Row::new(format!("{} x{more}", names(nemeses))),
    };
    let mut rows: Vec<Row> = entries.iter().map(named).collect();
    eprintln!("{}", head());
    loop {
        for (row, (nemeses, times)) in rows.iter_mut().zip(entries) {
            if row.skipped.is_some() {
                continue;
            }
            let outcome = rounds.run(nemeses, *times)?;
            row.add(&outcome);
            eprintln!("{}", row.line());
            tell_broken(&outcome);
            if outcome.broken.is_some() {
                // What is not whole cannot be tested further.
                return Ok(rows);
            }
        }
        let answered: usize = rows.iter().map(|row| row.answered).sum();
        let is_all_skipped = rows.iter().all(|row| row.skipped.is_some());
        if answered >= options.operations || is_all_skipped {
            return Ok(rows);
        }
        eprintln!("{answered} operations answered so far");
    }
}

/// What every round has left is still as it was, and whole.
fn look_back(rounds: &mut Rounds) -> Row {
    let mut row = Row::new("all that was left".to_owned());
    let (keys, wrong) = rounds.look_back();
    (row.operations, row.answered, row.violations) = (keys, keys, wrong.len());
    eprintln!("{}", row.line());
    for what in wrong.iter().take(TOLD_MAX) {
        eprintln!("broken: {what}");
    }
    row
}

fn tell_broken(outcome: &Outcome) {
    for it in outcome.report.violations.iter().take(TOLD_MAX) {
        eprintln!("broken: {}, key {}", it.promise, it.key);
        for line in &it.excerpt {
            eprintln!("    {line}");
        }
    }
    if let Some(why) = &outcome.broken {
        eprintln!("broken: {why}");
    }
}

fn keep_logs(reports: &Path) {
    let to = reports.join("logs");
    let copied = std::fs::create_dir_all(&to).and_then(|()| copy_logs(&to));
    match copied {
        Ok(()) => eprintln!("logs: {}", to.display()),
        Err(error) => eprintln!("{}: {error}", to.display()),
    }
}

fn tell(options: &Options, seed: u64, rows: &[Row], took: Duration) -> ExitCode {
    let sum = |of: fn(&Row) -> usize| rows.iter().map(of).sum::<usize>();
    let skipped = rows.iter().filter(|row| row.skipped.is_some()).count();
    let (operations, acknowledged) = (sum(|row| row.operations), sum(|row| row.acknowledged));
    let (violations, undecided) = (sum(|row| row.violations), sum(|row| row.undecided));
    if options.json {
        println!(
            "{}",
            serde_json::json!({
                "seed": seed, "seconds": took.as_secs(), "operations": operations, "acknowledged": acknowledged,
                "violations": violations, "undecided": undecided, "skipped": skipped, "rows": rows,
            })
        );
    } else {
        println!("{}", head());
        for row in rows {
            println!("{}", row.line());
        }
        println!(
            "seed {seed}, {} s: {operations} operations, {acknowledged} acknowledged writes, {violations} broken promises, \
             {undecided} undecided keys, {skipped} lines skipped",
            took.as_secs()
        );
    }
    if !options.json {
        let broken = rows.iter().filter(|row| row.is_broken()).count();
        let is_survived =
            |row: &&Row| row.answered > 0 && row.skipped.is_none() && !row.is_broken();
        let survived = rows.iter().filter(is_survived).count();
        println!("{survived} faults survived, {broken} not, {skipped} skipped");
    }
    match (violations + undecided, skipped) {
        (0, skipped) if skipped <= options.skips_max => ExitCode::SUCCESS,
        (0, _) => ExitCode::from(2),
        _ => ExitCode::FAILURE,
    }
}
