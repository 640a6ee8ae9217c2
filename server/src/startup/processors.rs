//! Tells whether this process is short of CPU time. Its calls are then slow, although the network and the disks may be fine.

use std::time::Duration;

/// A shortage is reported for as long as the latencies that it has caused.
const REPORTED_FOR: Duration = Duration::from_secs(60);
/// The shortest time between two readings that is judged.
const PERIOD_MIN: Duration = Duration::from_secs(3);

/// How long the threads of a process have run, and how long they have waited for a processor.
#[derive(Clone, Copy, Default)]
pub(super) struct CpuTimes {
    running: Duration,
    waiting: Duration,
}

impl CpuTimes {
    /// Asks the kernel. Returns `None` on a system that does not count these times.
    #[allow(clippy::disallowed_methods, reason = "only real processes ask")]
    pub(super) fn read() -> Option<Self> {
        let threads = std::fs::read_dir("/proc/self/task").ok()?;
        // A thread may end while we read.
        let times = threads.filter_map(|thread| {
            Self::parse(&std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?)
        });
        times.reduce(|sum, it| Self {
            running: sum.running + it.running,
            waiting: sum.waiting + it.waiting,
        })
    }

    fn parse(schedstat: &str) -> Option<Self> {
        let mut fields = schedstat.split_whitespace();
        let mut next = || Some(Duration::from_nanos(fields.next()?.parse().ok()?));
        Some(Self {
            running: next()?,
            waiting: next()?,
        })
    }
}

/// Detects a shortage of CPU time from successive readings.
#[derive(Default)]
pub(super) struct CpuPressure {
    last: Option<(Duration, CpuTimes)>,
    short_until: Duration,
}

impl CpuPressure {
    /// Takes a reading that was made at `now`, and returns whether the process has recently been short of CPU time.
    pub(super) fn observe(&mut self, now: Duration, times: CpuTimes, cores: u32) -> bool {
        if let Some((then, before)) = self.last.replace((now, times)) {
            let elapsed = now.saturating_sub(then);
            let running = times.running.saturating_sub(before.running);
            let waiting = times.waiting.saturating_sub(before.waiting);
            let fills_its_cores = running + waiting > elapsed * cores * 4 / 5;
            let waits_for_others = waiting > running.max(elapsed / 2);
            // A brief burst, such as the work of a start, is no shortage.
            if elapsed >= PERIOD_MIN && (fills_its_cores || waits_for_others) {
                self.short_until = now + REPORTED_FOR;
            }
        }
        now < self.short_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_short_if_it_fills_its_cores_or_waits_for_others() {
        for (running_s, waiting_s, is_short) in
            [(1, 2, false), (20, 6, false), (35, 0, true), (1, 6, true)]
        {
            let times =
                CpuTimes::parse(&format!("{running_s}000000000 {waiting_s}000000000 7\n")).unwrap();
            let mut pressure = CpuPressure::default();
            assert!(!pressure.observe(Duration::ZERO, CpuTimes::default(), 4));
            assert_eq!(
                pressure.observe(Duration::from_secs(10), times, 4),
                is_short
            );
            assert_eq!(
                pressure.observe(Duration::from_secs(69), times, 4),
                is_short
            );
            assert!(!pressure.observe(Duration::from_secs(70), times, 4));
        }
    }
}
