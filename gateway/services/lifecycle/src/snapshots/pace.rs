//! Decides when a schedule takes a snapshot, and when it deletes its surplus. Pure.
//!
//! Gateways measure the period on a shared stopwatch, which they advance by their monotonic clocks. It misses the time in which none
//! of them runs, so a gateway that has just started may also take one snapshot by the date. Only the stopwatch allows deletions.

use ringfort_catalog::{ScheduleProgress, Snapshot, SnapshotSchedule};
use std::time::Duration;
use tokio::time::Instant;

/// How often a gateway looks for work.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(POLL_MS);
const POLL_MS: u64 = 5_000;
/// Work is due this much early. Otherwise every period would last one poll longer.
const SLACK_MS: u64 = POLL_MS / 2;
/// The longest that a gateway overlooks a changed schedule, and the shortest time between two saves of the stopwatch.
const REST_MS_MAX: u64 = 60_000;

/// One gateway's view of one schedule.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watch {
    seen: ScheduleProgress,
    /// When this gateway first saw that reading of the stopwatch.
    since: Instant,
    /// Whether it has seen a snapshot being taken. The stopwatch has then run since that one.
    has_seen_snapshot: bool,
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// Nothing, for this long.
    Rest(Duration),
    /// Store this progress.
    Save(ScheduleProgress),
    /// Take a snapshot.
    Take {
        progress: ScheduleProgress,
        /// Whether to delete the surplus afterwards.
        prunes: bool,
    },
}

impl Watch {
    pub(super) const fn new(seen: ScheduleProgress, now: Instant) -> Self {
        Self {
            seen,
            since: now,
            has_seen_snapshot: false,
        }
    }

    pub(super) fn observe(&mut self, stored: ScheduleProgress, now: Instant) {
        if stored != self.seen {
            self.has_seen_snapshot |= stored.newest != self.seen.newest;
            (self.seen, self.since) = (stored, now);
        }
    }

    /// `newest` is the newest scheduled snapshot that the bucket has, and `date_ms` is this gateway's wall clock.
    pub(super) fn plan(
        &self,
        schedule: SnapshotSchedule,
        newest: Option<&Snapshot>,
        (now, date_ms): (Instant, u64),
    ) -> Plan {
        let every_ms = schedule.every_seconds.saturating_mul(1000);
        let unsaved_ms = u64::try_from(now.duration_since(self.since).as_millis()).unwrap_or(0);
        let running_ms = self.seen.running_ms.saturating_add(unsaved_ms);
        let progress = ScheduleProgress {
            running_ms,
            ..self.seen
        };
        let due_in_ms = match newest {
            // Its gateway has died before it saved the progress.
            Some(newest) if Some(newest.generation) > progress.newest => {
                return Plan::Save(after_taking(progress, newest));
            }
            Some(newest) if Some(newest.generation) == progress.newest => {
                let mut age_ms = running_ms.saturating_sub(progress.taken_at_ms);
                if !self.has_seen_snapshot {
                    age_ms = age_ms.max(date_ms.saturating_sub(newest.created_ms));
                }
                every_ms.saturating_sub(age_ms.saturating_add(SLACK_MS))
            }
            // There is none yet, or somebody has deleted the newest.
            _ => 0,
        };
        if due_in_ms == 0 {
            // A restart loses the unsaved tenth of a period.
            let counted_ms = running_ms.saturating_sub(progress.pruned_at_ms);
            let prunes = counted_ms.saturating_add(SLACK_MS) >= every_ms - every_ms / 10;
            Plan::Take { progress, prunes }
        } else if unsaved_ms >= (every_ms / 10).max(REST_MS_MAX) {
            Plan::Save(progress)
        } else {
            Plan::Rest(Duration::from_millis(due_in_ms.min(REST_MS_MAX)))
        }
    }
}

pub(super) const fn after_taking(progress: ScheduleProgress, taken: &Snapshot) -> ScheduleProgress {
    ScheduleProgress {
        newest: Some(taken.generation),
        taken_at_ms: progress.running_ms,
        ..progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::Generation;

    const HOUR_MS: u64 = 3_600_000;
    const HOURLY: SnapshotSchedule = SnapshotSchedule {
        every_seconds: 3600,
        keep: 2,
    };

    const fn scheduled(generation: u64, created_ms: u64) -> Snapshot {
        Snapshot {
            name: String::new(),
            generation: Generation(generation),
            created_ms,
            is_scheduled: true,
            is_final: true,
        }
    }

    /// Runs gateways whose clocks are ahead by so many hours, and restarts them at the given minutes after a pause of `down` minutes.
    /// Returns the minutes of the snapshots, with a star where the surplus was deleted.
    fn run(ahead: &[u64], restarts: &[u64], down: u64, minutes: u64) -> String {
        let (start, mut stored) = (Instant::now(), ScheduleProgress::default());
        let (mut watches, mut taken) = (vec![None; ahead.len()], Vec::new());
        let mut newest: Option<Snapshot> = None;
        for minute in 0..minutes {
            if restarts
                .iter()
                .any(|at| (at - down..=*at).contains(&minute))
            {
                watches.fill(None);
                continue;
            }
            let now = start + Duration::from_mins(minute);
            for (watch, hours) in watches.iter_mut().zip(ahead) {
                let watch = watch.get_or_insert(Watch::new(stored, now));
                watch.observe(stored, now);
                let date_ms = minute * 60_000 + hours * HOUR_MS;
                match watch.plan(HOURLY, newest.as_ref(), (now, date_ms)) {
                    Plan::Rest(_) => {}
                    Plan::Save(progress) => stored = progress,
                    Plan::Take { progress, prunes } => {
                        taken.push(format!("{minute}{}", if prunes { "*" } else { "" }));
                        let snapshot = newest.insert(scheduled(taken.len() as u64, date_ms));
                        stored = after_taking(progress, snapshot);
                        if prunes {
                            stored.pruned_at_ms = stored.running_ms;
                        }
                    }
                }
                watch.observe(stored, now);
            }
        }
        taken.join(" ")
    }

    #[test]
    fn a_wrong_clock_adds_one_snapshot_for_each_start_and_deletes_none() {
        assert_eq!(run(&[0, 0], &[], 0, 150), "0 60* 120*");
        assert_eq!(run(&[0, 24], &[], 0, 150), "0 0 60* 120*");
        assert_eq!(run(&[24, 0], &[], 0, 150), "0 60* 120*");

        // A gateway whose clock is ahead sees another take a snapshot.
        let (now, taken) = (Instant::now(), scheduled(1, 0));
        let mut watch = Watch::new(ScheduleProgress::default(), now);
        watch.observe(after_taking(ScheduleProgress::default(), &taken), now);
        let plan = watch.plan(HOURLY, Some(&taken), (now, 24 * HOUR_MS));
        assert!(matches!(plan, Plan::Rest(_)), "{plan:?}");
    }

    #[test]
    fn a_snapshot_that_was_missed_is_taken_at_the_start() {
        assert_eq!(run(&[0], &[200], 180, 270), "0 201 261*");
    }

    #[test]
    fn restarts_delay_deletions_but_do_not_prevent_them() {
        let restarts = Vec::from_iter((1..10).map(|it| it * 20));
        assert_eq!(run(&[0], &restarts, 0, 190), "0 61* 121* 181*");
        assert_eq!(run(&[0], &restarts, 7, 190), "0 61 121 181*");
    }
}
