//! `simulate --whole`: runs many seeds of the real code, on all cores. [`USAGE`] explains the flags.

use parking_lot::Mutex;
use ringfort_ring::level::Level;
use ringfort_tests::whole::coverage::{FaultCoverage, OWN_PROMISES, PromiseCoverage};
use ringfort_tests::whole::exemption::{Exemption, Ground};
use ringfort_tests::whole::fault::Fault;
use ringfort_tests::whole::feature::Feature;
use ringfort_tests::whole::many::{
    CHILD, NONE, child, cpu_time_of_children, flags_of, kept, run_seed,
};
use ringfort_tests::whole::mutation::Mutation;
use ringfort_tests::whole::pairs::PairCoverage;
use ringfort_tests::whole::promise::Promise;
use ringfort_tests::whole::run::Report;
use ringfort_tests::whole::settings::{Bias, Settings};
use ringfort_tests::whole::shrink::shrink;
use ringfort_tests::whole::theme::Theme;
use ringfort_tests::whole::trace::Phases;
use ringfort_tests::whole::workload::Asked;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const USAGE: &str = "\
simulate --whole [FLAGS]
  --minutes M          run fresh seeds for this long
  --seeds N            run this many seeds (default: 200)
  --first SEED         begin at this seed, or at a fresh one with `now` (default: 0, or `now` with --minutes)
  --workers N          run this many at once (default: one for each core)
  --stop-after N       stop once this many have failed
  --shrink N           shrink this many of the failing seeds (default: 3)
  --trace SEED         run one seed, and print what happens; fails if it breaks a promise
  --features A,B       replace the features that seeds draw; `none` is the empty list
  --having A,B         run only the seeds that draw these features, among others
  --only-faults A,B    keep only these of the faults that seeds draw
  --only-backups       skip the workloads and faults, and only restore a damaged backup a month later
  --fault NAME         replace the faults that seeds draw; can be repeated
  --theme NAME         give every seed this theme; with `Advice`, seeds only meet two faults and follow the printed steps;
                       with `Pair`, two small sites only get requests for every route, and switch;
                       with `OneDisk`, every seed runs one process on one disk, as every third does anyway
  --disks N            give each machine this many disks, from 1 to 4
  --level N            start at this feature level
  --no-exemptions      fail on the product's known faults too
  --without A,B        turn these exemptions off
  --operations N       replace the number of operations that seeds draw; with 0, clients never hurry
  --pause-ms N         make clients pause at least this long, which saves CPU time
  --hash-messages      make the hash of a trace cover the contents of messages, as in seeds that run twice
  --mutation NAME      tell one lie that the checks must notice; --mutations tries each
With --fault, --theme or --mutation, seeds have only the features that --features names, and one disk in each machine.
Only --theme OneDisk leaves them their own features.
A run of 5 minutes or more that no flag narrows also fails if it has never checked some promise.
The promises that only --theme Pair or --theme Restarts checks are required of such a run with that flag instead.";

/// The first of every so many seeds runs twice: its trace must be the same. Later in a run, fewer do.
const TWICE_EVERY: usize = 8;
const TWICE_EVERY_LATER: usize = 64;
/// A long run reports its progress after this many seeds.
const PROGRESS_EVERY: u64 = 500;
/// A run of this length must check every promise.
const CHECKS_ALL_WITHIN: Duration = Duration::from_secs(300);
/// A disk with at least this number of segments has many.
const MANY_SEGMENTS: u64 = 200;

struct Arguments {
    seeds: u64,
    first: u64,
    duration: Option<Duration>,
    workers: u64,
    failures_max: u64,
    shrunk_max: u64,
    having: BTreeSet<Feature>,
    bias: Bias,
}

impl Arguments {
    fn selects(&self, seed: u64) -> bool {
        let settings = Settings::of(seed, &self.bias);
        self.having.is_subset(&settings.features)
    }
}

/// Totals over all seeds.
#[derive(Default)]
struct Sums {
    seeds: u64,
    /// The failing seeds, each with its place in the run and the first promise that it broke, if any.
    broken: Vec<(usize, u64, Option<Promise>)>,
    twice: u64,
    events: u64,
    operations: u64,
    /// Those of the second runs.
    operations_repeated: u64,
    /// Of all runs, but those that shrink a seed.
    cpu_time: Option<Duration>,
    phases: Phases,
    acknowledged: u64,
    unknown: u64,
    messages: u64,
    lost: u64,
    layouts: u64,
    lasted_ms: u64,
    /// In how many seeds a disk had [`MANY_SEGMENTS`].
    with_many_segments: u64,
    with_several_disks: u64,
    faults: FaultCoverage,
    asked: Asked,
    steps: BTreeMap<String, u64>,
    themes: BTreeMap<Theme, u64>,
    /// Seeds by their first and last feature level.
    levels: BTreeMap<(u8, u8), u64>,
    promises: PromiseCoverage,
    pairs: PairCoverage,
}

pub(crate) fn main(words: &[String]) -> ExitCode {
    match parse(words) {
        Ok(Wish::Child(seed, bias, is_shown)) => match child(seed, bias, is_shown) {
            // The parent of a child reads its verdict from the report.
            Ok(is_clean) if is_clean || !is_shown => ExitCode::SUCCESS,
            Ok(_) => ExitCode::FAILURE,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        },
        Ok(Wish::Many(arguments)) => run_many(&arguments),
        Ok(Wish::Mutations(arguments)) => run_mutations(&arguments),
        Err(why) => {
            eprintln!("{why}\n\n{USAGE}");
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
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut many = Arguments {
        seeds: 200,
        first: 0,
        duration: None,
        workers: cores as u64,
        failures_max: u64::MAX,
        shrunk_max: 3,
        having: BTreeSet::new(),
        bias: Bias::default(),
    };
    let (mut bias, mut runs_mutations) = (Bias::default(), false);
    let (mut seeds, mut first, mut child) = (None, None, None);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} needs a value"));
        let number = |text: &String| match text.as_str() {
            "now" => Ok(super::now_us()),
            text => text.parse().map_err(|_| format!("{text} is no number")),
        };
        match word.as_str() {
            "--whole" => {}
            "--seeds" => seeds = Some(number(value()?)?),
            "--first" => first = Some(number(value()?)?),
            "--minutes" => many.duration = Some(parse_minutes(value()?)?),
            "--workers" => many.workers = number(value()?)?.clamp(1, 1_024),
            "--stop-after" => many.failures_max = number(value()?)?.max(1),
            "--shrink" => many.shrunk_max = number(value()?)?,
            "--features" => bias.features = Some(parse_list(value()?, Feature::parse)?),
            "--having" => many.having = parse_list(value()?, Feature::parse)?,
            "--only-faults" => bias.only_faults = Some(parse_list(value()?, Fault::parse)?),
            "--operations" => {
                bias.operations = Some(u32::try_from(number(value()?)?).unwrap_or(u32::MAX))
            }
            "--pause-ms" => bias.least_pause_ms = number(value()?)?,
            "--disks" => bias.disks = Some(parse_disks(value()?)?),
            "--level" => bias.level = Some(parse_level(value()?)?),
            "--without" => bias.without.extend(parse_list(value()?, Exemption::parse)?),
            "--no-exemptions" => {
                let all = Exemption::ALL.iter();
                bias.without
                    .extend(all.filter(|it| it.ground() == Ground::KnownFault));
            }
            "--only-backups" => bias.only_backups = true,
            "--hash-messages" => bias.hashes_messages = true,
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
            "--trace" => child = Some((number(value()?)?, true)),
            CHILD => child = Some((number(value()?)?, false)),
            other => return Err(format!("unknown argument {other}")),
        }
    }
    if let Some((seed, is_shown)) = child {
        return Ok(Wish::Child(seed, bias, is_shown));
    }
    if many.duration.is_some() {
        (many.seeds, many.first) = (u64::MAX, super::now_us());
    }
    many.seeds = seeds.unwrap_or(many.seeds);
    many.first = first.unwrap_or(many.first);
    many.bias = bias;
    if !(many.first..u64::MAX)
        .take(10_000)
        .any(|it| many.selects(it))
    {
        return Err("with these flags, no seed draws the features of --having".to_owned());
    }
    Ok(match runs_mutations {
        true => Wish::Mutations(many),
        false => Wish::Many(many),
    })
}

fn parse_minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().ok().filter(|it| *it > 0.0);
    let duration = minutes.and_then(|it| Duration::try_from_secs_f64(it * 60.0).ok());
    duration.ok_or(format!("{text} is no number of minutes"))
}

fn parse_disks(text: &str) -> Result<u8, String> {
    let disks = text.parse().ok().filter(|it| (1..=4).contains(it));
    disks.ok_or(format!("{text} is no number of disks from 1 to 4"))
}

fn parse_level(text: &str) -> Result<Level, String> {
    let level = text.parse().ok().map(Level);
    let level = level.filter(|it| (Level::OLDEST..=Level::NEWEST).contains(it));
    level.ok_or(format!(
        "{text} is no level from {} to {}",
        Level::OLDEST,
        Level::NEWEST
    ))
}

fn parse_list<T: Ord>(text: &str, parse: fn(&str) -> Option<T>) -> Result<BTreeSet<T>, String> {
    let names = text.split(',').filter(|name| *name != NONE);
    let parsed = names.map(|name| parse(name).ok_or(format!("nothing is called {name}")));
    parsed.collect()
}

fn run_many(arguments: &Arguments) -> ExitCode {
    let binary = std::env::current_exe().expect("a process knows its program");
    let (began, bias) = (Instant::now(), &arguments.bias);
    // First those that once found something; not where one seed is looked at.
    let kept = match arguments.seeds > 1 && arguments.having.is_empty() && *bias == Bias::default()
    {
        true => kept(),
        false => Vec::new(),
    };
    let selected = (arguments.first..u64::MAX).filter(|seed| arguments.selects(*seed));
    let fresh = selected.take(usize::try_from(arguments.seeds).unwrap_or(usize::MAX));
    eprintln!("seeds from {}", arguments.first);
    let seeds = Mutex::new(kept.iter().copied().chain(fresh).enumerate());
    let all = Mutex::new(Sums::default());
    let next = || {
        let is_over = arguments.duration.is_some_and(|it| began.elapsed() >= it)
            || all.lock().broken.len() as u64 >= arguments.failures_max;
        seeds.lock().next().filter(|_| !is_over)
    };
    let work = || {
        while let Some((place, seed)) = next() {
            let is_twice = place.is_multiple_of(match place < TWICE_EVERY_LATER {
                true => TWICE_EVERY,
                false => TWICE_EVERY_LATER,
            });
            let (report, is_broken) = judge(&binary, (seed, bias), is_twice);
            let mut all = all.lock();
            all.count(&report, is_twice);
            all.promises.add(place + 1, &report);
            let settings = Settings::of(seed, bias);
            *all.themes.entry(settings.theme).or_default() += 1;
            all.with_several_disks += u64::from(settings.disks > 1);
            let levels = (settings.level.0, settings.final_level().0);
            *all.levels.entry(levels).or_default() += 1;
            if is_broken {
                let promise = report.violations.first().map(|(it, _)| *it);
                all.broken.push((place + 1, seed, promise));
            }
            if all.seeds.is_multiple_of(PROGRESS_EVERY) {
                eprintln!("{} done, {} broken", all.seeds, all.broken.len());
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..arguments.workers {
            scope.spawn(work);
        }
    });
    let mut all = all.into_inner();
    let seconds = began.elapsed().as_secs_f64();
    all.cpu_time = cpu_time_of_children();
    all.broken.sort();
    print_failures(&binary, arguments, &all);
    println!(
        "{} seeds from {}, and {} that once found something, {} of them run twice: {} broken; {seconds:.1} s, \
         {:.1} seeds/s",
        all.seeds.saturating_sub(kept.len() as u64),
        arguments.first,
        kept.len(),
        all.twice,
        all.broken.len(),
        super::count(all.seeds) / seconds,
    );
    print_totals(arguments, &all);
    let is_long = arguments.duration >= Some(CHECKS_ALL_WITHIN);
    let must_check_all = is_long
        && arguments.having.is_empty()
        && *bias
            == Bias {
                theme: bias
                    .theme
                    .filter(|it| OWN_PROMISES.iter().any(|own| own.0 == *it)),
                without: bias.without.clone(),
                ..Bias::default()
            };
    let unchecked = all.promises.never_checked(bias.theme);
    println!("{} promises never checked: {unchecked:?}", unchecked.len());
    match all.broken.is_empty() && (unchecked.is_empty() || !must_check_all) {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

fn print_totals(arguments: &Arguments, all: &Sums) {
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
    if let Some(seconds) = all.cpu_time.map(|it| it.as_secs_f64()) {
        let rate = super::count(all.operations + all.operations_repeated) / seconds;
        println!("{seconds:.1} CPU s, {rate:.1} operations per CPU second");
    }
    println!("{:<12} {:>12} {:>10}", "phase", "events", "seconds");
    for (phase, cost) in &all.phases {
        println!("{phase:<12} {:>12} {:>10}", cost.events, cost.ms / 1_000);
    }
    println!("operations by kind: {:?}", all.asked);
    println!("printed steps obeyed, by kind: {:?}", all.steps);
    println!("number of seeds with each theme: {:?}", all.themes);
    println!("{}", all.faults);
    println!(
        "number of seeds with several disks in each machine: {}",
        all.with_several_disks
    );
    println!(
        "number of seeds with at least {MANY_SEGMENTS} segments on a disk: {}",
        all.with_many_segments
    );
    if arguments.duration.is_some() {
        let never = all.pairs.never_met();
        println!("number of seeds with each pair:\n{}", all.pairs);
        println!("{} pairs never met: {}", never.len(), never.join(" "));
    }
    println!(
        "number of seeds with each first and last level: {:?}",
        all.levels
    );
    println!("{}", all.promises);
}

/// Prints how to replay each failing seed. The first few are shrunk, each for another promise.
fn print_failures(binary: &Path, arguments: &Arguments, all: &Sums) {
    let mut shrunk = BTreeSet::new();
    for (place, seed, promise) in &all.broken {
        let mut bias = arguments.bias.clone();
        if let Some(promise) = promise
            && (shrunk.len() as u64) < arguments.shrunk_max
            && shrunk.insert(promise)
        {
            bias = shrink(*seed, &bias, |bias| {
                let broken = run_seed(binary, *seed, bias).violations;
                broken.iter().any(|(it, _)| it == promise)
            });
        }
        let flags = [flags_of(&bias), vec![format!("--trace {seed}")]].concat();
        println!(
            "number {place} of the run failed ({}). Replay it: {} --whole {}",
            promise.map_or("see above", Promise::sentence),
            binary.display(),
            flags.join(" ")
        );
    }
}

/// Runs a seed and prints what it breaks. Returns its report, and whether it failed.
fn judge(binary: &Path, (seed, bias): (u64, &Bias), is_twice: bool) -> (Report, bool) {
    let bias = &Bias {
        hashes_messages: bias.hashes_messages || is_twice,
        ..bias.clone()
    };
    let report = run_seed(binary, seed, bias);
    let mut is_broken = !report.violations.is_empty();
    // Idle clients break no promise, so such a run would pass without testing anything. The check of a backup writes
    // and reads its own objects.
    if !is_broken && report.operations == 0 && !bias.only_backups {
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
    for exemption in report.tally.refused.iter().filter(|_| is_broken) {
        println!("    needs the exemption {exemption}");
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
fn first_caught(binary: &Path, arguments: &Arguments, lie: Mutation) -> Option<(u64, Promise)> {
    let bias = Bias {
        lie: Some(lie),
        ..arguments.bias.clone()
    };
    (0..arguments.seeds).find_map(|place| {
        let report = run_seed(binary, arguments.first + place, &bias);
        let mut broken = report.violations.into_iter();
        let found = broken.find(|(promise, _)| !promise.is_liveness());
        found.map(|(promise, _)| (place + 1, promise))
    })
}

impl Sums {
    fn count(&mut self, report: &Report, is_twice: bool) {
        self.seeds += 1;
        self.twice += u64::from(is_twice);
        self.pairs.add(report);
        self.events += report.events;
        self.operations += report.operations;
        self.operations_repeated += report.operations * u64::from(is_twice);
        for (phase, cost) in &report.phases {
            let sum = self.phases.entry(phase.clone()).or_default();
            sum.events += cost.events;
            sum.ms += cost.ms;
        }
        self.acknowledged += report.acknowledged;
        self.unknown += report.unknown;
        self.messages += report.messages.0;
        self.lost += report.messages.1;
        self.layouts += report.layouts;
        self.lasted_ms += report.lasted_ms;
        self.with_many_segments += u64::from(report.segments >= MANY_SEGMENTS);
        self.faults.add(report);
        for (kind, times) in &report.tally.steps {
            *self.steps.entry(kind.clone()).or_default() += times;
        }
        for (kind, times) in &report.asked {
            *self.asked.entry(kind.clone()).or_default() += times;
        }
    }
}
