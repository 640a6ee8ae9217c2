//! One process on one disk, as most first users run it. Every third seed draws it.
//!
//! Its clients work amid the faults that take no synced byte away, as in any seed. Then the store is backed up and restored, its disk
//! fills, and one sector fails. No other replica helps, so each of these has an exact answer.

mod copies;
mod full;
mod owner;
mod sector;

use super::closing::Closing;
use super::fault::Fault;
use super::part::Run;
use super::promise::Promise;
use super::restore::Outcome;
use super::run::Report;
use super::settings::Bias;
use super::theme::Theme;
use crate::random::{Random, mix};
use owner::Owner;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{LogItem, LogReader, LogRecord};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// Sets these draws apart from the others of a seed.
const ONE_DISK: u64 = 0x6f6e_6564_6973;

/// What may go wrong while clients work.
const AMID_WORK: [Fault; 11] = [
    Fault::PowerLoss,
    Fault::TornWrite,
    Fault::Killed,
    Fault::SlowDisk,
    Fault::FullDisk,
    Fault::FullAndSlow,
    Fault::HungDisk,
    Fault::FailedCheckpoint,
    Fault::TornRebuild,
    Fault::FlippedBit,
    Fault::ClockBeyond,
];

/// Whether a seed runs one process on one disk.
pub(super) fn is_drawn(seed: u64, bias: &Bias) -> bool {
    bias.theme == Some(Theme::OneDisk)
        || bias.faults.iter().any(|it| it.is_of_one_disk())
        || takes_turns(bias) && seed % 3 == 2
}

/// The number from which any other seed draws its settings. These numbers have no gaps, so no theme or focus loses its turn.
pub(super) fn number_among_clusters(seed: u64, bias: &Bias) -> u64 {
    match takes_turns(bias) {
        true => seed - seed / 3,
        false => seed,
    }
}

fn takes_turns(bias: &Bias) -> bool {
    !bias.is_narrowed() && !bias.only_backups && bias.disks.is_none()
}

/// Draws a few faults for the time in which clients work, and one of each kind for afterwards.
pub(super) fn draw_faults(random: &mut Random) -> Vec<Fault> {
    let mut faults = Vec::from_iter((0..4).map(|_| random.pick(&AMID_WORK)));
    faults.push(random.pick(&Fault::COPIES));
    faults.extend(random.chance(500).then_some(Fault::StartedCopy));
    faults.push(random.pick(&Fault::FILLS));
    faults.push(random.pick(&[Fault::CatalogSector, Fault::CatalogSector, Fault::AnySector]));
    faults
}

/// Lets the seed's faults strike a store at rest. The sector comes last, because it may cost objects.
#[boxed(?Send)]
pub(super) async fn check(run: Run<'_>, report: &mut Report) -> Result<(), String> {
    let Run {
        cluster, settings, ..
    } = run;
    cluster.world.network.limit_pages(None);
    Closing::new(cluster, run.clients).quiet_gateways();
    let mut owner = Owner::new(cluster, run.clients).await?;

    let drawn = |kinds: &[Fault]| {
        kinds
            .iter()
            .copied()
            .find(|it| settings.faults.contains(it))
    };
    for fault in [&Fault::COPIES[..], &Fault::FILLS, &Fault::SECTORS].map(drawn) {
        let Some(fault) = fault.filter(|_| report.violations.is_empty()) else {
            continue;
        };
        // Each has its own draws, so that a seed can be shrunk.
        owner.random = Random::new(mix(cluster.world.seed ^ ONE_DISK ^ mix(fault as u64)));
        report.faults.insert(fault, 1);
        let outcome = if Fault::COPIES.contains(&fault) {
            cluster.world.trace.begin("copies");
            let is_started = settings.faults.contains(&Fault::StartedCopy);
            report
                .faults
                .extend(is_started.then_some((Fault::StartedCopy, 1)));
            copies::check(&mut owner, fault, is_started).await
        } else if Fault::FILLS.contains(&fault) {
            cluster.world.trace.begin("full disk");
            full::check(&mut owner, fault).await
        } else {
            cluster.world.trace.begin("sector");
            sector::check(&mut owner, fault, report).await
        };
        if let Err(Breach(promise, why)) = outcome {
            report.check(promise, Err(format!("{fault:?}: {why}")));
        }
    }
    report.operations += owner.operations;
    Ok(())
}

/// The records that a power cut would leave in a log.
pub(super) fn records_of(platter: &SimulatedDisk) -> Outcome<Vec<LogRecord>> {
    let log = LogReader::open(Arc::new(platter.copy_of_synced()))?.ok_or("a disk has no log")?;
    let mut records = Vec::new();
    for segment in log.segments() {
        log.scan(segment, &mut |item| {
            if let LogItem::Record(record) = item {
                records.push(record);
            }
            true
        })?;
    }
    Ok(records)
}

/// A broken promise, and what shows it.
struct Breach(Promise, String);

/// Turns the outcome of a step into a verdict.
trait Keeps<T> {
    /// Counts a check of the promise, which a failure breaks.
    fn keeps(self, promise: Promise) -> Result<T, Breach>;
}

impl<T, E: ToString> Keeps<T> for Result<T, E> {
    fn keeps(self, promise: Promise) -> Result<T, Breach> {
        promise.checked();
        self.map_err(|why| Breach(promise, why.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole::settings::Settings;
    use std::collections::BTreeSet;

    #[test]
    fn any_eighteen_consecutive_seeds_have_one_disk_six_times_and_every_other_theme() {
        let seeds = Vec::from_iter((0..100).map(|it| Settings::of(it, &Bias::default())));
        for run in seeds.windows(18) {
            let lone = run.iter().filter(|it| (it.nodes, it.disks) == (1, 1));
            assert_eq!(lone.count(), 6);
            let themes = BTreeSet::from_iter(run.iter().map(|it| it.theme));
            assert_eq!(themes.len(), 13);
        }
    }
}
