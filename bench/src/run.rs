//! Runs scenarios in phases: prepare, warm up, measure, clean up.
//!
//! Each worker has one request under way at a time (a closed loop), so a slower server is asked less, unless
//! `--rate` sets a schedule. No request crosses from one phase into the next, so the measured phase contains all the cost
//! of its requests and no other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::Options;
use crate::report::Report;
use crate::scenario::{KEYS_PER_DELETE, Kind, Scenario};
use crate::schedule::Schedule;
use crate::usage::Usage;
use crate::worker::{Shared, Worker};

/// How long a worker waits after a failure, so that it does not hammer a dead server.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Prepare,
    /// At this rate, if any.
    Load(Option<u32>),
    CleanUp,
}

/// What workers saw in a phase.
struct Seen {
    latency_us: Histogram<u64>,
    bytes: u64,
    errors: u64,
    first_error: Option<String>,
}

impl Seen {
    fn new() -> Result<Self, String> {
        // Up to ten minutes, three digits.
        let latency_us = Histogram::new_with_bounds(1, 600_000_000, 3);
        Ok(Self {
            latency_us: latency_us.map_err(|e| format!("making a histogram: {e}"))?,
            bytes: 0,
            errors: 0,
            first_error: None,
        })
    }

    fn add(&mut self, other: Self) -> Result<(), String> {
        self.bytes += other.bytes;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
        let added = self.latency_us.add(other.latency_us);
        added.map_err(|e| format!("adding histograms: {e}"))
    }
}

pub(crate) async fn run_all(
    options: &Options,
    scenarios: &[Scenario],
) -> Result<Vec<Report>, String> {
    let mut reports = Vec::new();
    for scenario in scenarios {
        reports.push(run(options, *scenario).await?);
    }
    Ok(reports)
}

async fn run(options: &Options, mut scenario: Scenario) -> Result<Report, String> {
    if matches!(scenario.kind, Kind::List | Kind::Delete) {
        scenario.keys = options.list_keys;
    }
    let shared = Shared::new(&options.bucket, scenario);
    let crew = |count| -> Result<Vec<_>, _> {
        (0..count)
            .map(|index| Worker::new(options, &shared, index))
            .collect()
    };
    let usage = || {
        Usage::now(&options.pids, options.device_stat.as_deref())
            .map_err(|why| format!("{why}\ncheck --pids and --device-stat"))
    };
    // A mistake should show before the preparation, which may be long.
    usage()?;
    let created = Worker::new(options, &shared, 0)?.create_bucket().await;
    created.map_err(|why| format!("{why}\ncheck --endpoint, --bucket, --region and the keys"))?;
    let mut helpers = crew(options.concurrency.max(16))?;
    // An earlier run of deletions has left nothing to delete.
    if !options.prepared || scenario.kind == Kind::Delete {
        drive(
            &mut helpers,
            Phase::Prepare,
            scenario.prepared(),
            Duration::MAX,
        )
        .await?;
    }

    let mut workers = crew(options.concurrency)?;
    let (mut requests, time) = match options.requests {
        Some(requests) => (requests, Duration::MAX),
        None => (u64::MAX, Duration::from_secs(options.seconds)),
    };
    if scenario.kind == Kind::Delete {
        requests = requests.min(scenario.keys / KEYS_PER_DELETE);
    } else {
        let warmup = Duration::from_secs(options.warmup_seconds);
        drive(&mut workers, Phase::Load(options.rate), u64::MAX, warmup).await?;
    }
    let (before, began) = (usage()?, Instant::now());
    let seen = drive(&mut workers, Phase::Load(options.rate), requests, time).await?;
    let report = report(
        options,
        scenario,
        seen,
        began.elapsed(),
        usage()?.since(before),
    );

    if !options.keep {
        let batches = shared.keys_used().div_ceil(KEYS_PER_DELETE);
        drive(&mut helpers, Phase::CleanUp, batches, Duration::MAX).await?;
    }
    Ok(report)
}

/// Has the workers send `requests` requests, or as many as they begin within `time`. Failures are counted under load;
/// in the other phases they end the run.
async fn drive(
    workers: &mut Vec<Worker>,
    phase: Phase,
    requests: u64,
    time: Duration,
) -> Result<Seen, String> {
    let rate = match phase {
        Phase::Load(rate) => rate,
        Phase::Prepare | Phase::CleanUp => None,
    };
    let schedule = Schedule::start(requests, time, rate);
    let mut tasks = Vec::new();
    for mut worker in workers.drain(..) {
        let (schedule, mut seen) = (Arc::clone(&schedule), Seen::new()?);
        tasks.push(tokio::spawn(async move {
            loop {
                let Some((number, due)) = schedule.next().await else {
                    return Ok((worker, seen));
                };
                let outcome = match phase {
                    Phase::Prepare => worker.prepare(number).await,
                    Phase::Load(_) => worker.request().await,
                    Phase::CleanUp => worker.delete_batch(number).await,
                };
                match outcome {
                    Ok(bytes) => {
                        let took_us = u64::try_from(due.elapsed().as_micros()).unwrap_or(u64::MAX);
                        seen.latency_us.saturating_record(took_us.max(1));
                        seen.bytes += bytes as u64;
                    }
                    Err(reason) if matches!(phase, Phase::Load(_)) => {
                        seen.errors += 1;
                        seen.first_error.get_or_insert(reason);
                        tokio::time::sleep(PAUSE).await;
                    }
                    Err(reason) => return Err(reason),
                }
            }
        }));
    }
    let mut all = Seen::new()?;
    for task in tasks {
        let (worker, seen) = task.await.map_err(|e| format!("a worker failed: {e}"))??;
        workers.push(worker);
        all.add(seen)?;
    }
    Ok(all)
}

fn report(
    options: &Options,
    scenario: Scenario,
    seen: Seen,
    took: Duration,
    used: Usage,
) -> Report {
    let (requests, seconds) = (seen.latency_us.len(), took.as_secs_f64());
    let ms = |us: u64| us as f64 / 1000.0;
    let per_request =
        |sum: u64, is_known: bool| (is_known && requests > 0).then(|| sum as f64 / requests as f64);
    let has_pids = !options.pids.is_empty();
    Report {
        scenario: scenario.name,
        concurrency: options.concurrency,
        requests,
        errors: seen.errors,
        first_error: seen.first_error,
        seconds,
        requests_per_second: requests as f64 / seconds,
        mebibytes_per_second: seen.bytes as f64 / seconds / 1_048_576.0,
        p50_ms: ms(seen.latency_us.value_at_quantile(0.5)),
        p99_ms: ms(seen.latency_us.value_at_quantile(0.99)),
        max_ms: ms(seen.latency_us.max()),
        server_cpu_ms_per_request: per_request(used.cpu_ms, has_pids),
        written_bytes_per_request: per_request(used.written_bytes, options.device_stat.is_some()),
        flushes_per_request: per_request(used.flushes, options.device_stat.is_some()),
    }
}
