//! How much work a seed does, and how it ends. A simulated second costs as much as dozens of operations, so most seeds pack many
//! operations into few seconds, and wait for only one ending.

use super::feature::{self, Feature};
use super::focus::Focus;
use super::restore::Source;
use super::settings::{Bias, SHORT_ORPHAN_AGE, Settings};
use super::theme::Theme;
use crate::random::{Random, mix};
use std::time::Duration;

/// Sets these draws apart from the others of a seed.
const LENGTHS: u64 = 0x6c65_6e67;
const OPERATIONS: [u32; 3] = [1_000, 2_000, 3_000];
/// Each of these adds about as much work to an operation as the operation itself.
const COSTLY: [Feature; 5] = [
    Feature::Codes,
    Feature::Tiers,
    Feature::Replication,
    Feature::TwoSites,
    Feature::Snapshots,
];
/// More operations take more time, and so meet more faults.
const TIME_PER_OPERATION: Duration = Duration::from_millis(4);
/// The sizes of pages and checkpoints are meant for about this many operations, and grow with more.
const USUAL_OPERATIONS: u32 = 250;

/// What follows the checks of the workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The health report must turn green, and then tell of a staged fault.
    Health,
    /// Everything is deleted, and must leave the disks.
    Closing,
    /// One after the other.
    Both,
}

/// One seed in ten has slow clients, the shortest periods and both endings, so that timers fire between any two operations. So does
/// every seed that looks for something in particular.
pub(super) fn draw_length(settings: &mut Settings, seed: u64, bias: &Bias) {
    let mut random = Random::new(mix(seed ^ LENGTHS));
    let is_slow = random.chance(100) || bias.is_narrowed();
    let (drawn, tests_health) = (random.pick(&OPERATIONS), random.chance(500));
    // The seed's own features count too, so that shrinking it keeps its length.
    let features = &feature::draw(seed) | &settings.features;
    let extra_cost: u32 = COSTLY
        .iter()
        .map(|it| u32::from(features.contains(it)))
        .sum();
    let drawn = drawn / (1 + extra_cost);
    // Tiny segments make each write several times as dear.
    settings.has_tiny_segments &= is_slow || settings.features.is_empty() || random.chance(300);
    let is_short = is_slow || settings.has_tiny_segments;
    settings.operations = bias.operations.unwrap_or(if is_short { 0 } else { drawn });
    settings.lasts = settings.lasts.max(TIME_PER_OPERATION * settings.operations);
    settings.limits.grow(settings.scale());
    if !is_slow && settings.theme != Theme::NarrowLinks {
        settings.limits.garbage.orphan_age = SHORT_ORPHAN_AGE;
    }
    let must_restore = settings.focus == Focus::Restore;
    let restores = must_restore
        || settings.theme == Theme::Recovery
        || !bias.is_narrowed() && random.chance(400);
    settings.restore = restores.then(|| random.pick(&Source::ALL));
    if bias.only_backups {
        settings.restore = Some(random.pick(&Source::AGED));
    }
    settings.ending = if is_slow {
        Ending::Both
    } else if settings.focus.is_staged()
        || tests_health && !must_restore && !settings.features.is_empty()
    {
        Ending::Health
    } else {
        settings.faults.retain(|it| !it.is_staged());
        Ending::Closing
    };
}

impl Settings {
    /// How many times as much data as usual the clients write.
    pub(super) fn scale(&self) -> u8 {
        u8::try_from(self.operations / USUAL_OPERATIONS)
            .unwrap_or(u8::MAX)
            .max(1)
    }
}
