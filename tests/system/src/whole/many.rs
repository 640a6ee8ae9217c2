//! Many seeds, each in a process of its own: tokio counts the runtimes of a process and draws from that, so a second run
//! in one process would not be the first again. It also makes a hang or an abort one seed's.

use super::promise::Promise;
use super::run::{Report, run};
use super::settings::Bias;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The argument that makes this binary run one seed: see [`child`].
pub const CHILD: &str = "--whole-seed";

/// An empty list of features or faults, in a flag.
pub const NONE: &str = "none";

/// A run that takes longer than this hangs: it needs seconds. Time spent waiting for a processor does not count.
const HANGS_AFTER: Duration = Duration::from_secs(1_200);

/// Seeds that once found something, in the order of their finding.
#[must_use]
pub fn kept() -> Vec<u64> {
    let kept = include_str!("../../regressions/whole.txt").lines();
    let seeds = kept.filter(|line| !line.starts_with('#')).map(|line| {
        let seed = line.split_whitespace().next();
        let seed = seed.and_then(|seed| seed.parse().ok());
        seed.expect("each line begins with a seed")
    });
    seeds.collect()
}

/// The flags of `simulate --whole` that give this bias.
#[must_use]
pub fn flags_of(bias: &Bias) -> Vec<String> {
    let mut flags = Vec::new();
    flags.extend(bias.lie.map(|lie| ("--mutation", lie.name().to_owned())));
    flags.extend(bias.theme.map(|theme| ("--theme", format!("{theme:?}"))));
    flags.extend(bias.faults.iter().map(|it| ("--fault", format!("{it:?}"))));
    flags.extend(bias.features.iter().map(|it| ("--features", list(it))));
    flags.extend(
        bias.only_faults
            .iter()
            .map(|it| ("--only-faults", list(it))),
    );
    flags.extend(bias.level.map(|it| ("--level", it.to_string())));
    flags.extend(bias.disks.map(|it| ("--disks", it.to_string())));
    if !bias.without.is_empty() {
        flags.push(("--without", list(&bias.without)));
    }
    flags.extend(bias.operations.map(|it| ("--operations", it.to_string())));
    if bias.least_pause_ms > 0 {
        flags.push(("--pause-ms", bias.least_pause_ms.to_string()));
    }
    let words = flags.into_iter().map(|(it, value)| [it.to_owned(), value]);
    let hashing = bias.hashes_messages.then(|| "--hash-messages".to_owned());
    let backups = bias.only_backups.then(|| "--only-backups".to_owned());
    words.flatten().chain(hashing).chain(backups).collect()
}

fn list(names: &BTreeSet<impl Debug>) -> String {
    let names: Vec<String> = names.iter().map(|it| format!("{it:?}")).collect();
    match names.is_empty() {
        true => NONE.to_owned(),
        false => names.join(","),
    }
}

/// Runs a seed in a process of its own, of `binary`, which calls [`child`] when its first argument is [`CHILD`].
#[must_use]
pub fn run_seed(binary: &Path, seed: u64, bias: &Bias) -> Report {
    let mut command = Command::new(binary);
    command.args(flags_of(bias));
    let ran = command.args([CHILD, &seed.to_string()]).output();
    let told = ran.map_err(|error| error.to_string()).and_then(|output| {
        let last = output
            .stdout
            .rsplit(|byte| *byte == b'\n')
            .find(|it| !it.is_empty());
        serde_json::from_slice(last.unwrap_or_default()).map_err(|_| {
            let said = String::from_utf8_lossy(&output.stderr);
            format!("{}: {said}", output.status)
        })
    });
    told.unwrap_or_else(|why| Report {
        seed,
        violations: vec![(Promise::Ends, vec![why])],
        ..Report::default()
    })
}

/// What a process does that is to run one seed: its report is the last line that it prints. Returns whether all promises held.
///
/// # Errors
/// The system's.
pub fn child(seed: u64, bias: Bias, is_shown: bool) -> io::Result<bool> {
    if is_shown {
        // What processes log stands between the events.
        tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_writer(io::stdout)
            .init();
    }
    std::thread::spawn(|| {
        let (step, mut slept) = (HANGS_AFTER / 20, Duration::ZERO);
        while slept < HANGS_AFTER + waited_for_a_processor() {
            std::thread::sleep(step);
            slept += step;
        }
        eprintln!("it hangs");
        std::process::exit(3);
    });
    let folder = fresh_folder()?;
    ringfort_seeded_randomness::seed(seed);
    // Messages name the folders of failed disks, and must be the same in every run.
    std::env::set_current_dir(&folder)?;
    let running = std::thread::Builder::new().stack_size(16 << 20);
    let running = running.spawn(move || run(seed, &bias, Path::new("."), is_shown))?;
    let report = running.join();
    std::fs::remove_dir_all(&folder)?;
    let report = report.map_err(|_| io::Error::other("the run itself panicked"))?;
    println!("{}", serde_json::to_string(&report)?);
    Ok(report.violations.is_empty())
}

/// How long this process's threads were ready but did not run; zero where the system does not tell. At idle priority on a busy
/// machine, that is nearly all the time.
#[allow(clippy::disallowed_methods, reason = "the kernel's counters")]
fn waited_for_a_processor() -> Duration {
    let of = |task: io::Result<std::fs::DirEntry>| {
        let counters = std::fs::read_to_string(task.ok()?.path().join("schedstat")).ok()?;
        counters.split(' ').nth(1)?.parse::<u64>().ok()
    };
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten();
    // The longest, so that threads which wait side by side cannot put off the limit for ever.
    Duration::from_nanos(tasks.filter_map(of).max().unwrap_or(0))
}

/// The CPU time of the seeds that have ended; `None` where the system does not tell.
#[must_use]
#[allow(clippy::disallowed_methods, reason = "the kernel's counters")]
pub fn cpu_time_of_children() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // `cutime` and `cstime`, in hundredths of a second.
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(13).take(2);
    let ticks: Option<u64> = fields.map(|it| it.parse::<u64>().ok()).sum();
    Some(Duration::from_millis(ticks? * 10))
}

/// A place for the files of nodes, which sync often: in memory where the system has such a place.
#[must_use]
pub fn quick_folder() -> PathBuf {
    let memory = Path::new("/dev/shm");
    match memory.is_dir() {
        true => memory.to_owned(),
        false => std::env::temp_dir(),
    }
}

fn fresh_folder() -> io::Result<PathBuf> {
    let folder = quick_folder().join(format!("ringfort-simulation-{}", std::process::id()));
    match std::fs::remove_dir_all(&folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    std::fs::create_dir(&folder)?;
    Ok(folder)
}
