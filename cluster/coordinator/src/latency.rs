//! Times the calls to each disk: for the request's timeline, for metrics, and for the health report.

use crate::{Coordinator, metrics};
use parking_lot::Mutex;
use ringfort_ring::id::DiskId;
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::{DiskLatency, Request};
use ringfort_wire::timeline::{Timeline, micros};
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Read,
    Write,
    ChunkRead,
    ChunkWrite,
    Other,
}

const KIND_NAMES: [&str; 5] = ["read", "write", "chunk_read", "chunk_write", "other"];
/// The most incoming calls of one kind per second whose duration a node measures itself. With one limit for all kinds, reads
/// would crowd out the few slow writes that explain what a caller has seen.
const SAMPLES_MAX: u64 = 100;
/// Totals cover the last one or two periods. So a node's totals cover the time of its callers' totals, even of those that a gateway
/// reported five seconds ago. Otherwise the health report would blame the network for a disk's slow spell that only a caller remembers.
const CALLER_PERIOD_SECONDS: u32 = 12;
const NODE_PERIOD_SECONDS: u32 = 30;
/// A caller reports slow calls only once they have ended in this many different seconds. The called node may not have sampled a
/// shorter burst, or not have published it yet, and the health report would then blame the network.
const SLOW_SECONDS_MIN: u32 = 3;
/// A process that has published nothing for this long has stood still, as a paused machine does.
const STANDSTILL: Duration = Duration::from_secs(5);

/// Identifies one series of latency measurements, as `(disk id, kind of call, is_at_node)`. `is_at_node` is `true` if the disk's
/// node timed the calls, and `false` if the caller did.
type Series = (u128, Kind, bool);

/// The totals of one series over one period.
#[derive(Default)]
struct Sum {
    latency: DiskLatency,
    /// In how many seconds a slow call has ended.
    slow_seconds: u32,
}

impl Sum {
    fn is_brief_burst(&self) -> bool {
        !self.latency.is_at_node && self.latency.is_slow(1) && self.slow_seconds < SLOW_SECONDS_MIN
    }
}

#[derive(Default)]
pub(crate) struct Latencies {
    /// Four counters per series for the current second: calls, slow calls, total microseconds, and errors.
    counts: RwLock<BTreeMap<Series, [AtomicU64; 4]>>,
    /// How many incoming calls of each kind were timed in the current second.
    samples: [AtomicU64; KIND_NAMES.len()],
    recent: Mutex<Recent>,
}

/// The totals that the health report compares.
#[derive(Default)]
struct Recent {
    /// Two overlapping totals of each series. The first is reported. After each period, the second replaces it, and restarts
    /// from zero.
    sums: BTreeMap<Series, [Sum; 2]>,
    published: Option<Instant>,
    /// When the process last went on after a standstill.
    resumed: Option<Instant>,
}

impl Recent {
    /// Whether the totals are older than those of the nodes that this process has called.
    fn is_stale(&self, now: Instant) -> bool {
        self.published.is_some_and(|it| now - it > STANDSTILL)
    }

    fn begin_round(&mut self, round: u32, now: Instant) {
        if self.is_stale(now) {
            self.sums.retain(|&(_, _, is_at_node), _| is_at_node);
            self.resumed = Some(now);
        }
        self.resumed.take_if(|it| now - *it >= STANDSTILL);
        self.published = Some(now);
        self.sums.retain(|&(_, _, is_at_node), sums| {
            let period = match is_at_node {
                true => NODE_PERIOD_SECONDS,
                false => CALLER_PERIOD_SECONDS,
            };
            if round.is_multiple_of(period) {
                sums[0] = take(&mut sums[1]);
            }
            sums[0].latency.calls > 0
        });
    }

    /// Counts one second's calls, unless this process has made them, and may have stood still meanwhile.
    fn add(&mut self, series: Series, [calls, slow_calls, total_us]: [u64; 3]) {
        let (disk, kind, is_at_node) = series;
        if self.resumed.is_some() && !is_at_node {
            return;
        }
        for sum in self.sums.entry(series).or_default() {
            sum.slow_seconds += u32::from(slow_calls > 0);
            let sum = &mut sum.latency;
            sum.disk = DiskId::from_u128(disk);
            KIND_NAMES[kind as usize].clone_into(&mut sum.kind);
            sum.is_at_node = is_at_node;
            sum.calls += calls;
            sum.slow_calls += slow_calls;
            sum.total_us += total_us;
        }
    }

    fn sums(&self, now: Instant) -> Vec<DiskLatency> {
        let sums = self.sums.values().map(|it| &it[0]);
        let current = sums.filter(|sum| sum.latency.is_at_node || !self.is_stale(now));
        let lasting = current.filter(|sum| !sum.is_brief_burst());
        lasting.map(|it| it.latency.clone()).collect()
    }
}

/// Times one call, and records it when dropped. So a call that is cancelled for being slow counts too.
pub struct CallTimer {
    coordinator: Coordinator,
    timeline: Option<Timeline>,
    series: Series,
    began: Instant,
    has_failed: bool,
}

impl CallTimer {
    pub fn end<T, E>(mut timer: Option<Self>, outcome: &Result<T, E>) {
        if let Some(timer) = &mut timer {
            timer.has_failed = outcome.is_err();
        }
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        let disk = DiskId::from_u128(self.series.0);
        if let Some(timeline) = &self.timeline {
            let mut timings = timeline.0.lock();
            timings.called += took;
            timings.slowest = timings.slowest.max(Some((took, disk)));
            if self.has_failed {
                timings.failed_disks.insert(disk);
            }
        }

        let add = |[calls, slow, time, errors]: &[AtomicU64; 4]| {
            if self.has_failed {
                return errors.fetch_add(1, Relaxed);
            }
            slow.fetch_add(u64::from(took.as_millis() >= 50), Relaxed);
            time.fetch_add(micros(took), Relaxed);
            calls.fetch_add(1, Relaxed)
        };
        let counts = &self.coordinator.inner.latencies.counts;
        if counts.read().get(&self.series).map(add).is_none() {
            add(counts.write().entry(self.series).or_default());
        }
    }
}

/// Returns the disk that a request calls and the kind of call, if such calls are timed.
fn classify(request: &Request) -> Option<(DiskId, Kind)> {
    let (to, kind) = match request {
        Request::Read(it) => (it.to, Kind::Read),
        Request::Accept(it) => (it.to, Kind::Write),
        Request::FetchChunk(it) => (it.to, Kind::ChunkRead),
        Request::FetchSealedChunk(it) => (it.range.to, Kind::ChunkRead),
        Request::StoreChunk(it) => (it.to, Kind::ChunkWrite),
        Request::StoreSealedChunk(it) => (it.0.to, Kind::ChunkWrite),
        Request::Prepare(it) => (it.to, Kind::Other),
        Request::ReadParts(it) => (it.to, Kind::Other),
        Request::LinkChunk(it) => (it.to, Kind::Other),
        Request::List(it) => (it.shards.first()?.to, Kind::Other),
        Request::CompareList(it) => (it.list.shards.first()?.to, Kind::Other),
        _ => return None,
    };
    Some((to.disk, kind))
}

impl Coordinator {
    /// Starts to time a call that this process's node is serving. Returns `None` if this second has enough samples already, or if
    /// calls of this kind are not timed.
    pub fn time_served(&self, request: &Request) -> Option<CallTimer> {
        let (_, kind) = classify(request)?;
        let samples = &self.inner.latencies.samples[kind as usize];
        if samples.load(Relaxed) >= SAMPLES_MAX {
            return None;
        }
        samples.fetch_add(1, Relaxed);
        self.time(request, None)
    }

    pub(crate) fn time(&self, request: &Request, timeline: Option<Timeline>) -> Option<CallTimer> {
        let (disk, kind) = classify(request)?;
        Some(CallTimer {
            coordinator: self.clone(),
            series: (u128::from_be_bytes(disk.0), kind, timeline.is_none()),
            timeline,
            began: Instant::now(),
            has_failed: false,
        })
    }

    /// Moves the last second's counters into the metrics and the recent totals. Call this once per second, and increment `round`
    /// each time.
    pub(crate) fn publish_latencies(&self, round: u32) {
        let latencies = &self.inner.latencies;
        let layout = self.layout();
        latencies.samples.iter().for_each(|it| it.store(0, Relaxed));
        let counts = take(&mut *latencies.counts.write());

        let mut recent = latencies.recent.lock();
        recent.begin_round(round, Instant::now());
        for (series @ (disk, kind, is_at_node), counts) in counts {
            let disk = DiskId::from_u128(disk);
            let name = KIND_NAMES[kind as usize];
            let [calls, slow_calls, total_us, errors] = counts.map(AtomicU64::into_inner);
            if !is_at_node && let Some(node) = layout.as_ref().and_then(|it| it.node_of(disk)) {
                metrics::disk_calls(&node.name, disk, name, [calls, total_us, errors]);
            }
            // Calls of `Kind::Other` vary too much to compare disks by them.
            if kind != Kind::Other {
                recent.add(series, [calls, slow_calls, total_us]);
            }
        }
    }

    /// Returns the disk latencies that this process has measured lately.
    ///
    /// If there are many disks, returns only the slowest ones and a sample of the rest. A node's measurements of its own disks
    /// are always included.
    pub(crate) fn disk_latencies(&self) -> Vec<DiskLatency> {
        let mut all = self.inner.latencies.recent.lock().sums(Instant::now());
        all.sort_by_key(|it| it.total_us / it.calls.max(1));
        let step = all.len() / 200 + 1;
        let ranked = all.into_iter().rev().enumerate();
        let kept =
            ranked.filter(|(rank, it)| it.is_at_node || *rank < 20 || rank.is_multiple_of(step));
        kept.map(|it| it.1).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `seconds` rounds, of which the first `slow_seconds` each have a slow call. Returns what is reported then.
    fn report_after(is_at_node: bool, first_round: u32, slow_seconds: u32, seconds: u32) -> u64 {
        let (mut recent, start) = (Recent::default(), Instant::now());
        let at = |second: u32| start + Duration::from_secs(second.into());
        for second in 0..seconds {
            recent.begin_round(first_round + second, at(second));
            if second < slow_seconds {
                recent.add((1, Kind::Write, is_at_node), [1, 1, 80_000]);
            }
        }
        let sums = recent.sums(at(seconds));
        sums.iter().map(|it| it.slow_calls).sum()
    }

    #[test]
    fn a_caller_reports_no_brief_burst_of_slow_calls() {
        assert_eq!(report_after(false, 1, 2, 5), 0);
        assert_eq!(report_after(false, 1, 3, 5), 3);
        assert_eq!(report_after(true, 1, 1, 5), 1);
    }

    #[test]
    fn a_node_remembers_every_slow_call_that_a_caller_has_lately_reported() {
        for seconds in 10..80 {
            let by_node = || (0..30).map(|round| report_after(true, round, 10, seconds + 5));
            let by_caller = (0..30).map(|round| report_after(false, round, 10, seconds));
            assert!(by_node().min() >= by_caller.max(), "{seconds}");
            assert!(seconds < 70 || by_node().max() == Some(0), "{seconds}");
        }
    }

    #[test]
    fn a_process_that_has_stood_still_forgets_the_calls_that_it_has_made() {
        let (mut recent, start) = (Recent::default(), Instant::now());
        let at = |second: u64| start + Duration::from_secs(second);
        let calls = |sums: Vec<DiskLatency>| Vec::from_iter(sums.iter().map(|it| it.calls));
        for (round, second, expected) in [
            (1, 0, &[1, 1][..]),
            (2, 3, &[2, 2]),
            (3, 40, &[3]),
            (4, 43, &[4]),
            (5, 46, &[1, 5]),
        ] {
            recent.begin_round(round, at(second));
            for is_at_node in [false, true] {
                recent.add((1, Kind::Write, is_at_node), [1, 0, 1_000]);
            }
            assert_eq!(calls(recent.sums(at(second))), expected);
        }
        assert_eq!(calls(recent.sums(at(60))), [5]);
    }
}
