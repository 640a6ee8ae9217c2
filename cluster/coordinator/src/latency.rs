//! Times the calls to each disk: for the request's timeline, for metrics, and for the health report.

use crate::{Coordinator, metrics};
use parking_lot::{Mutex, RwLock};
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{DiskLatency, Request};
use ringfort_wire::timeline::{Timeline, micros};
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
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
/// The most incoming calls per second whose duration a node measures itself.
const SAMPLES_MAX: u64 = 100;
/// A caller reports slow calls only once they have ended in this many different seconds. The called node may not have sampled a
/// shorter burst, or not have published it yet, and the health report would then blame the network.
const SLOW_SECONDS_MIN: u32 = 3;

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
    samples: AtomicU64,
    /// Latency totals over two overlapping periods. `recent[0]` covers the last 30 to 60 seconds. Every 30 seconds, `recent[1]`
    /// is moved to `recent[0]`, and restarts from zero.
    recent: Mutex<[BTreeMap<Series, Sum>; 2]>,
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

impl Coordinator {
    /// Starts to time a call that this process's node is serving. Returns `None` if this second has enough samples already, or if
    /// calls of this kind are not timed.
    pub fn time_served(&self, request: &Request) -> Option<CallTimer> {
        let samples = &self.inner.latencies.samples;
        if samples.load(Relaxed) >= SAMPLES_MAX {
            return None;
        }
        let timer = self.time(request, None)?;
        samples.fetch_add(1, Relaxed);
        Some(timer)
    }

    pub(crate) fn time(&self, request: &Request, timeline: Option<Timeline>) -> Option<CallTimer> {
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
        Some(CallTimer {
            coordinator: self.clone(),
            series: (u128::from_be_bytes(to.disk.0), kind, timeline.is_none()),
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
        latencies.samples.store(0, Relaxed);
        let counts = take(&mut *latencies.counts.write());

        let mut recent = latencies.recent.lock();
        if round.is_multiple_of(30) {
            recent[0] = take(&mut recent[1]);
        }
        for (series @ (disk, kind, is_at_node), counts) in counts {
            let disk = DiskId::from_u128(disk);
            let name = KIND_NAMES[kind as usize];
            let [calls, slow_calls, total_us, errors] = counts.map(AtomicU64::into_inner);
            if !is_at_node && let Some(node) = layout.as_ref().and_then(|it| it.node_of(disk)) {
                metrics::disk_calls(&node.name, disk, name, [calls, total_us, errors]);
            }
            // Calls of `Kind::Other` vary too much to compare disks by them.
            for sums in recent.iter_mut().filter(|_| kind != Kind::Other) {
                let Sum {
                    latency: sum,
                    slow_seconds,
                } = sums.entry(series).or_default();
                *slow_seconds += u32::from(slow_calls > 0);
                sum.disk = disk;
                sum.kind = name.to_owned();
                sum.is_at_node = is_at_node;
                sum.calls += calls;
                sum.slow_calls += slow_calls;
                sum.total_us += total_us;
            }
        }
    }

    /// Returns the disk latencies that this process has measured in the last 30 to 60 seconds.
    ///
    /// If there are many disks, returns only the slowest ones and a sample of the rest. A node's measurements of its own disks
    /// are always included.
    pub(crate) fn disk_latencies(&self) -> Vec<DiskLatency> {
        let mut all = current_sums(&self.inner.latencies.recent.lock());
        all.sort_by_key(|it| it.total_us / it.calls.max(1));
        let step = all.len() / 200 + 1;
        let ranked = all.into_iter().rev().enumerate();
        let kept =
            ranked.filter(|(rank, it)| it.is_at_node || *rank < 20 || rank.is_multiple_of(step));
        kept.map(|it| it.1).collect()
    }
}

/// Picks the latency totals to report for each disk and kind of call. Normally these come from the `longer` period. If our calls
/// to a disk were slow but have become fast again, they come from the `shorter`, more recent period.
///
/// This avoids a false alarm. The called node times the same calls. If they are slow for us but fast for the node, the health
/// report blames the network. After a slow disk has recovered, that would happen whenever the node resets its totals before we
/// do.
fn current_sums([longer, shorter]: &[BTreeMap<Series, Sum>; 2]) -> Vec<DiskLatency> {
    let lasting = longer.iter().filter(|(_, sum)| !sum.is_brief_burst());
    let sums = lasting.map(|(series, Sum { latency: sum, .. })| {
        match shorter.get(series).map(|it| &it.latency) {
            Some(new) if !sum.is_at_node && sum.is_slow(1) && new.calls >= 3 && !new.is_slow(1) => {
                new
            }
            _ => sum,
        }
    });
    sums.cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(
        is_at_node: bool,
        (calls, slow_calls): (u64, u64),
        slow_seconds: u32,
    ) -> BTreeMap<Series, Sum> {
        let latency = DiskLatency {
            is_at_node,
            calls,
            slow_calls,
            ..DiskLatency::default()
        };
        BTreeMap::from([(
            (1, Kind::Write, is_at_node),
            Sum {
                latency,
                slow_seconds,
            },
        )])
    }

    #[test]
    fn a_caller_reports_no_brief_burst_of_slow_calls() {
        for (is_at_node, counts, slow_seconds, is_reported) in [
            (false, (10, 8), 2, false),
            (false, (10, 8), 3, true),
            (false, (10, 1), 1, true),
            (true, (10, 8), 1, true),
        ] {
            let sums = [period(is_at_node, counts, slow_seconds), BTreeMap::new()];
            assert_eq!(current_sums(&sums).len(), usize::from(is_reported));
        }
    }

    #[test]
    fn only_a_caller_forgets_a_slow_spell_that_has_ended() {
        for (is_at_node, lately, reported_calls) in [
            (false, (10, 1), 10),
            (false, (10, 9), 100),
            (false, (2, 0), 100),
            (true, (10, 1), 100),
        ] {
            let sums = [(100, 80), lately].map(|counts| period(is_at_node, counts, 9));
            assert_eq!(current_sums(&sums)[0].calls, reported_calls);
        }
    }
}
