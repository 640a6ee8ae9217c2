//! The sizes of pages, batches and queues. With tiny ones, a few objects reach the code that otherwise takes thousands.

use super::settings;
use super::traffic::Traffic;
use crate::random::Random;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_storage_node::repair::{GarbagePace, SweepPace};

/// The limits of all processes in a run.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Of gateways and nodes alike.
    pub coordinator: CoordinatorOptions,
    /// Of garbage collection.
    pub garbage: GarbagePace,
    /// Of sweeps.
    pub sweep: SweepPace,
    /// A node ends its page of a listing after this many rows. `None`: when the request says so.
    pub rows_per_page: Option<u32>,
    /// The clients that gateways report, so that background work slows down, pauses and runs in small pieces.
    pub traffic: Option<Traffic>,
    /// `--spin-down-after`.
    pub rests_after: Option<std::time::Duration>,
}

impl Limits {
    /// Pages and batches as large as in production.
    #[must_use]
    pub fn usual() -> Self {
        Self {
            coordinator: settings::coordinator(),
            garbage: settings::garbage(),
            sweep: settings::sweep(),
            rows_per_page: None,
            traffic: None,
            rests_after: None,
        }
    }

    /// Keeps the number of pages the same for `scale` times the data.
    pub(super) fn grow(&mut self, scale: u8) {
        self.rows_per_page = self.rows_per_page.map(|it| it * u32::from(scale));
        let scale = usize::from(scale);
        let page = &mut self.coordinator.scan_page;
        *page = (*page * scale).min(CoordinatorOptions::default().scan_page);
        self.garbage.chunks_at_once *= scale;
        self.garbage.tombstones_at_once *= scale;
    }

    pub(super) fn draw_traffic(&mut self, random: &mut Random) {
        if random.chance(300) {
            self.traffic = Some(random.pick(&[Traffic::BUSY, Traffic::Changing]));
            self.coordinator.is_pace_fixed = random.chance(200);
        }
    }

    pub(super) fn tiny(random: &mut Random) -> Self {
        let usual = Self::usual();
        Self {
            coordinator: CoordinatorOptions {
                chunks_in_flight: random.pick(&[1, 2, 3]),
                repairs_max: random.pick(&[1, 2]),
                scan_page: random.pick(&[1, 2, 3]),
                busy_from: random.pick(&[1, 2, 4]),
                dead_rows_min: 1,
                ..usual.coordinator
            },
            garbage: GarbagePace {
                chunks_at_once: random.pick(&[30, 100]),
                tombstones_at_once: random.pick(&[1, 2, 7]),
                ..usual.garbage
            },
            sweep: SweepPace {
                rows_at_once: random.pick(&[1, 2]),
                ..usual.sweep
            },
            rows_per_page: random.pick(&[Some(3), Some(10), None]),
            ..usual
        }
    }
}
