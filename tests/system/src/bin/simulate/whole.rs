//! `simulate --whole`: runs many seeds of the real code, on all cores.
//!
//! `--theme NAME` gives every seed the same theme.
//! `--fault NAME`, which can be repeated, replaces the faults that a seed draws. `--pause-ms N` makes clients pause at least that
//! long between requests: with 200, a seed has the same faults, fewer operations, and takes less time.

use parking_lot::Mutex;
use ringfort_tests::whole::fault::Fault;
use ringfort_tests::whole::faults::Happened;
use ringfort_tests::whole::many::{CHILD, child, kept, run_seed};
use ringfort_tests::whole::mutation::Mutation;
use ringfort_tests::whole::run::{LIVENESS, Report};
use ringfort_tests::whole::settings::Bias;
use ringfort_tests::whole::theme::Theme;
use ringfort_tests::whole::workload::Asked;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// Of so many seeds one is run twice: its trace must be the same.
const TWICE_EVERY: usize = 8;
/// A long run repeats only about this number of seeds.
const TWICE_MAX: usize = 100;
/// A long run reports its progress after this many seeds.
const PROGRESS_EVERY: u64 = 500;
/// A disk with at least this number of segments has many.
const MANY_SEGMENTS: u64 = 200;

struct Arguments {
    seeds: u64,
    first: u64,
    bias: Bias,
}

/// Totals over all seeds.
#[derive(Default)]
struct Sums {
    seeds: u64,
    broken: u64,
    twice: u64,
    events: u64,
    operations: u64,
    acknowledged: u64,
    unknown: u64,
    messages: u64,
    lost: u64,
    layouts: u64,
    lasted_ms: u64,
    /// In how many seeds a disk had [`MANY_SEGMENTS`].
    with_many_segments: u64,
    /// In how many seeds each fault happened.
    faults: Happened,
    asked: Asked,
    themes: BTreeMap<Theme, u64>,
}

pub(crate) fn main(words: &[String]) -> ExitCode {
    match parse(words) {
        Ok(Wish::Child(seed, bias, is_shown)) => match child(seed, bias, is_shown) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        },
        Ok(Wish::Many(arguments)) => run_many(&arguments),
        Ok(Wish::Mutations(arguments)) => run_mutations(&arguments),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

enum Wish {
    /// One seed, in this process, with or without its trace.
    Child(u64, Bias, bool),
    Many(Arguments),
    Mutations(Arguments),
}

fn parse(words: &[String]) -> Result<Wish, String> {
    let mut many = Arguments {
        seeds: 200,
        first: 0,
        bias: Bias::default(),
    };
    let (mut bias, mut runs_mutations) = (Bias::default(), false);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} needs a value"));
        let number = |text: &String| match text.as_str() {
            "now" => Ok(super::now_us()),
            text => text.parse().map_err(|_| format!("{text} is no number")),
        };
        match word.as_str() {
            "--whole" => {}
            "--seeds" => many.seeds = number(value()?)?,
            "--first" => many.first = number(value()?)?,
            "--pause-ms" => bias.least_pause_ms = number(value()?)?,
            "--mutations" => runs_mutations = true,
            "--mutation" => {
                let name = value()?;
                let found = Mutation::parse(name);
                bias.lie = Some(found.ok_or(format!("no mutation is called {name}"))?);
            }
            "--theme" => {
                let name = value()?;
                let found = Theme::parse(name);
                bias.theme = Some(found.ok_or(format!("no theme is called {name}"))?);
            }
            "--fault" => {
                let name = value()?;
                let found = Fault::parse(name);
                let found = found.ok_or(format!("no fault is called {name}"))?;
                bias.faults.push(found);
            }
            "--trace" => return Ok(Wish::Child(number(value()?)?, bias, true)),
            CHILD => return Ok(Wish::Child(number(value()?)?, bias, false)),
            other => return Err(format!("unknown argument {other}")),
        }
    }
    many.bias = bias;
    Ok(match runs_mutations {
        true => Wish::Mutations(many),
        false => Wish::Many(many),
    })
}

fn run_many(arguments: &Arguments) -> ExitCode {
    let binary = std::env::current_exe().expect("a process knows its program");
    let began = Instant::now();
    // First those that once found something; not where one seed is looked at.
    let is_unbiased = arguments.bias == Bias::default();
    let mut seeds = match arguments.seeds > 1 && is_unbiased {
        true => kept(),
        false => Vec::new(),
    };
    let kept = seeds.len();
    seeds.extend(arguments.first..arguments.first + arguments.seeds);
    let next = AtomicUsize::new(0);
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let all = Mutex::new(Sums::default());
    let work = || {
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            let Some(seed) = seeds.get(place).copied() else {
                return;
            };
            let is_twice = place.is_multiple_of(TWICE_EVERY.max(seeds.len() / TWICE_MAX));
            let (report, is_broken) = judge(&binary, (seed, &arguments.bias), is_twice);
            let mut all = all.lock();
            all.count(&report, is_twice, is_broken);
            *all.themes.entry(arguments.bias.theme_of(seed)).or_default() += 1;
            if all.seeds.is_multiple_of(PROGRESS_EVERY) {
                eprintln!("{} done, {} broken", all.seeds, all.broken);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(work);
        }
    });
    let all = all.into_inner();
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "{} seeds from {}, and {kept} that once found something, {} of them run twice: {} broken; {seconds:.1} s, \
         {:.1} seeds/s",
        arguments.seeds,
        arguments.first,
        all.twice,
        all.broken,
        super::count(all.seeds) / seconds,
    );
    println!(
        "{} operations ({} writes acknowledged, {} of unknown outcome), {} messages ({} lost), {} layouts, {} events, \
         {} s by their clocks",
        all.operations,
        all.acknowledged,
        all.unknown,
        all.messages,
        all.lost,
        all.layouts,
        all.events,
        all.lasted_ms / 1_000,
    );
    println!("operations by kind: {:?}", all.asked);
    println!("number of seeds with each theme: {:?}", all.themes);
    println!("number of seeds with each fault: {:?}", all.faults);
    println!(
        "number of seeds with at least {MANY_SEGMENTS} segments on a disk: {}",
        all.with_many_segments
    );
    match all.broken {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Runs a seed and prints what it breaks. Returns its report, and whether it failed.
fn judge(binary: &Path, (seed, bias): (u64, &Bias), is_twice: bool) -> (Report, bool) {
    let report = run_seed(binary, seed, bias);
    let mut is_broken = !report.violations.is_empty();
    // Idle clients break no promise, so such a run would pass without testing anything.
    if !is_broken && report.operations == 0 {
        println!("seed {seed}: the clients performed no operations");
        is_broken = true;
    }
    if is_twice && run_seed(binary, seed, bias) != report {
        println!("seed {seed}: two runs differ");
        is_broken = true;
    }
    for (promise, excerpt) in &report.violations {
        println!("seed {seed}: {promise}");
        for line in excerpt {
            println!("    {line}");
        }
    }
    (report, is_broken)
}

/// Which lies are seen, and after how many seeds.
fn run_mutations(arguments: &Arguments) -> ExitCode {
    let binary = std::env::current_exe().expect("a process knows its program");
    let caught: Vec<_> = std::thread::scope(|scope| {
        let binary = &binary;
        let look = |lie| scope.spawn(move || first_caught(binary, arguments, lie));
        let looking: Vec<_> = Mutation::ALL.iter().copied().map(look).collect();
        let joined = looking.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .map(|caught| caught.expect("a lie without a panic"))
            .collect()
    });
    println!("{:<30} {:>8}  promise", "mutation", "seeds");
    for (lie, caught) in Mutation::ALL.iter().zip(&caught) {
        match caught {
            Some((after, promise)) => println!("{:<30} {after:>8}  {promise}", lie.name()),
            None => println!("{:<30} {:>8}  NOT CAUGHT", lie.name(), arguments.seeds),
        }
    }
    match caught.iter().all(Option::is_some) {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

/// The first seed that shows a lie, counted from 1, and the promise that it breaks.
fn first_caught(binary: &Path, arguments: &Arguments, lie: Mutation) -> Option<(u64, String)> {
    let bias = Bias {
        lie: Some(lie),
        ..arguments.bias.clone()
    };
    (0..arguments.seeds).find_map(|place| {
        let report = run_seed(binary, arguments.first + place, &bias);
        let mut broken = report.violations.into_iter();
        let found = broken.find(|(promise, _)| !LIVENESS.contains(&promise.as_str()));
        found.map(|(promise, _)| (place + 1, promise))
    })
}

impl Sums {
    fn count(&mut self, report: &Report, is_twice: bool, is_broken: bool) {
        self.seeds += 1;
        self.twice += u64::from(is_twice);
        self.broken += u64::from(is_broken);
        self.events += report.events;
        self.operations += report.operations;
        self.acknowledged += report.acknowledged;
        self.unknown += report.unknown;
        self.messages += report.messages.0;
        self.lost += report.messages.1;
        self.layouts += report.layouts;
        self.lasted_ms += report.lasted_ms;
        self.with_many_segments += u64::from(report.segments >= MANY_SEGMENTS);
        for fault in report.faults.keys() {
            *self.faults.entry(*fault).or_default() += 1;
        }
        for (kind, times) in &report.asked {
            *self.asked.entry(kind.clone()).or_default() += times;
        }
    }
}
