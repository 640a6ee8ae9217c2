//! How the disks of ordinary seeds age. Chance alone would leave some faults out of a short run, so consecutive seeds take turns.
//!
//! The lengths of the cycles share no factor with each other, or with those of themes and focuses. So all of them meet.

use super::fault::Fault::{
    self, AllDisksFull, BadSector, ClocksFar, EmptyDisk, FailedCheckpoint, FailedSync, FlippedBit,
    FullAndSlow, FullDisk, HungDisk, Resized, ReturningDisk, Rot, ScatteredDamage, SlowDisk,
    TornRebuild, TornWrite, WrongIndex,
};
use super::focus::Focus;
use super::length::Ending;
use super::settings::Settings;
use crate::random::{Random, mix};

/// Sets the draw of the number of disks apart from the others of a seed.
const DISKS: u64 = 0x64_6973_6b73;

/// Faults that lose no record.
const STRAINS: [&[Fault]; 5] = [
    &[TornWrite, SlowDisk],
    &[FlippedBit, FullDisk],
    &[ReturningDisk, FailedCheckpoint],
    &[TornRebuild, HungDisk],
    &[WrongIndex, FullAndSlow],
];

/// Faults that take records from one disk.
const LOSSES: [&[Fault]; 7] = [
    &[Rot],
    &[FailedSync, EmptyDisk],
    &[BadSector],
    &[],
    &[EmptyDisk, Rot],
    &[BadSector, FailedSync],
    &[],
];

/// Draws the number of disks, and schedules their faults. A theme without faults stays so.
pub(super) fn draw(settings: &mut Settings, seed: u64) {
    let disks: &[u8] = match settings.nodes {
        ..=3 => &[1, 1, 1, 2, 3],
        4 | 5 => &[1, 1, 2],
        _ => &[1],
    };
    settings.disks = Random::new(mix(seed ^ DISKS)).pick(disks);
    if settings.faults.is_empty() {
        return;
    }

    let losses = turn(&LOSSES, seed)
        .iter()
        .filter(|it| allows(settings, **it));
    settings.scheduled = losses.chain(turn(&STRAINS, seed)).copied().collect();
    settings.faults.extend(&settings.scheduled);
}

/// Adds the faults that depend on the seed's features and on its ending.
pub(super) fn complete(settings: &mut Settings) {
    if settings.faults.contains(&AllDisksFull) {
        settings.scheduled.push(AllDisksFull);
    }
    if settings.ending != Ending::Health {
        settings.faults.push(ScatteredDamage);
    }
}

fn turn(cycle: &[&'static [Fault]], seed: u64) -> &'static [Fault] {
    cycle[usize::try_from(seed % cycle.len() as u64).unwrap_or(0)]
}

/// Whether a loss leaves another copy of everything, and the seed's focus intact.
fn allows(settings: &Settings, loss: Fault) -> bool {
    // Garbage from a clock that ran ahead stays for days, and may be on one disk alone.
    let may_hit_last_copy = settings.faults.contains(&Resized)
        || loss.needs_scrub() && settings.faults.contains(&ClocksFar);
    !may_hit_last_copy && settings.focus != Focus::Restore
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::settings::Bias;
    use crate::whole::theme::Theme;

    #[test]
    fn any_fifty_consecutive_clusters_have_each_disk_fault_five_times() {
        let certain = |mut settings: Settings| {
            settings.faults.retain(|it| it.strikes_at_rest());
            [settings.scheduled, settings.faults].concat()
        };
        let all = (0..1_500).map(|it| Settings::of(it, &Bias::default()));
        let seeds = Vec::from_iter(all.filter(|it| it.nodes > 1).map(certain));
        let others = vec![AllDisksFull, Fault::LostChunk, ScatteredDamage];
        let kinds = [STRAINS.concat(), LOSSES.concat(), others].concat();
        for run in seeds.windows(50) {
            for fault in &kinds {
                let count = run.iter().filter(|it| it.contains(fault)).count();
                assert!(count >= 5, "{fault:?} in {count} seeds");
            }
            let damaging = run.iter().filter(|it| it.iter().any(|it| it.damages()));
            assert!(damaging.count() > run.len() / 3);
        }
    }

    /// Mutations name their seeds by such flags.
    #[test]
    fn a_narrowed_seed_gets_no_further_disks_or_faults() {
        let bias = Bias {
            theme: Some(Theme::Mixed),
            ..Bias::default()
        };
        for settings in (0..100).map(|it| Settings::of(it, &bias)) {
            assert!(settings.disks == 1 && settings.scheduled.is_empty());
            assert!(!settings.faults.contains(&ScatteredDamage));
        }
    }
}
