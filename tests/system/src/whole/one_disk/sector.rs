//! One sector of the only disk fails. That may cost the objects with a record in it, and nothing else.

use super::owner::Owner;
use super::{Breach, Keeps as _, records_of};
use crate::whole::cluster::{Bay, Cluster};
use crate::whole::damage::{FOLIO_BYTES, SECTOR_BYTES};
use crate::whole::fault::Fault;
use crate::whole::obedient::Obedient;
use crate::whole::promise::Promise::SectorCostsItsObjects;
use crate::whole::restore::Outcome;
use crate::whole::run::Report;
use crate::whole::settings::PARTITIONS;
use ringfort_admin_api::finding::FindingCode;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{Entry, LogReader, LogRecord};
use ringfort_engine::segment::location::Location;
use ringfort_ring::placement::partition_of_key;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::sleep;

/// The fixed part of a record's header.
const HEAD_BYTES: u64 = 64;
/// The records of the catalog without which clients lose objects or their access.
const VITAL: [&str; 3] = ["bucket/", "key/", "kms/"];
/// Longer than the period of scrubs.
const FOUND_WITHIN: Duration = Duration::from_secs(20);

/// Some bytes of a file.
#[derive(Debug)]
struct Spot {
    file: String,
    bytes: Range<u64>,
}

impl Spot {
    fn of(record: Location) -> Self {
        let start = record.position.offset;
        let len = HEAD_BYTES + u64::from(record.meta_len) + u64::from(record.payload_len);
        Self {
            file: LogReader::file_name(record.position.segment),
            bytes: start..start + len,
        }
    }

    fn touches(&self, record: Location) -> bool {
        let Self { file, bytes } = Self::of(record);
        file == self.file && bytes.start < self.bytes.end && self.bytes.start < bytes.end
    }
}

#[boxed(?Send)]
pub(super) async fn check(
    owner: &mut Owner<'_>,
    fault: Fault,
    report: &mut Report,
) -> Result<(), Breach> {
    let outcome = strike_and_compare(owner, fault, report).await;
    outcome.keeps(SectorCostsItsObjects)
}

async fn strike_and_compare(owner: &mut Owner<'_>, fault: Fault, report: &mut Report) -> Outcome {
    let cluster = owner.cluster;
    owner.work(6).await?;
    let before = owner.contents().await?;
    let mut buckets = BTreeMap::new();
    for name in &before.buckets {
        buckets.insert(cluster.gateways.bucket(name).await?.reference.id, name);
    }
    // An idle disk records how far it is synced. Damage beyond that would pass for a torn write.
    sleep(Duration::from_secs(1)).await;
    // Stands in for the checkpoint that a real disk writes by itself after some idle seconds.
    let is_indexed = owner.random.chance(600);
    for engine in cluster.engines().filter(|_| is_indexed) {
        engine.checkpoint().await?;
    }
    let bay = bay_of_catalog(cluster).ok_or("no disk has the catalog")?;
    if owner.random.chance(700) {
        owner.stop_somehow().await;
    }

    // Nothing waits from here on, or compaction could move the records.
    let platter = cluster.disk_in(bay).platter;
    let records = records_of(&platter)?;
    let spot = spoil(owner, &platter, &records, fault)?;
    let at_stake = BTreeSet::from_iter(records.iter().filter_map(|record| {
        let is_shared = matches!(*record.entry, Entry::Link { target, .. } if spot.touches(target));
        let (bucket, key) = match &*record.entry {
            _ if !is_shared && !spot.touches(record.location) => return None,
            Entry::Row { key, .. } | Entry::DropRow { key, .. } => (key.bucket, &key.key),
            Entry::Chunk { owner, .. } | Entry::Link { owner, .. } => (owner.bucket, &owner.key),
            _ => return None,
        };
        Some(format!("/{}/{}", buckets.get(&bucket)?, key.split().0))
    }));
    owner.note(&format!("may lose {at_stake:?}"));
    let due = before.clone().without(&at_stake);

    cluster.start_nodes()?;
    sleep(FOUND_WITHIN).await;
    let mut operator = Obedient::new(cluster);
    if is_indexed {
        // The other objects need no command, and neither does anything but the lost versions.
        let found = owner.contents_without(&at_stake).await;
        let compared = found.and_then(|it| due.expect(&it));
        compared.map_err(|why| format!("{why}, before any command, after {spot:?}"))?;
        operator.solve(&[FindingCode::VersionsLost]).await?;
    }
    let steps_for_versions = operator.done.len();
    operator.heal().await?;
    report.count_asked("command after a bad sector", operator.done.len());
    if is_indexed && let Some(step) = operator.done.get(steps_for_versions) {
        return Err(format!("{spot:?} costs more than its versions: {}", step.text).into());
    }
    let found = owner.contents_without(&at_stake).await;
    let compared = found.and_then(|it| due.expect(&it));
    compared.map_err(|why| format!("{why}, after {spot:?}"))?;

    // An object in the sector may be lost, but never wrong.
    for (version, body) in &before.bodies {
        if operator.previews.is_empty()
            && at_stake.contains(&version.0)
            && owner.get(version).await.is_ok_and(|it| it != *body)
        {
            return Err(format!("{version:?} has rolled back unasked, after {spot:?}").into());
        }
    }
    // What has stood in for a record must outlast the process.
    owner.work(2).await?;
    let due = owner.contents_without(&at_stake).await?;
    owner.stop_somehow().await;
    owner.start().await?;
    Ok(due.expect(&owner.contents_without(&at_stake).await?)?)
}

/// The advice for a full disk may have added another, and may have moved the data there.
fn bay_of_catalog(cluster: &Cluster) -> Option<Bay> {
    let partition = partition_of_key(BucketId::SYSTEM.0, b"", 1, PARTITIONS);
    let holder = cluster.layout()?.rule(partition)?.members().pop()?;
    let mut bays = cluster.bays().into_iter();
    bays.find(|it| cluster.id_in(*it) == Some(holder.disk))
}

/// Makes a sector unreadable, or flips one of its bits. Returns the sector.
fn spoil(
    owner: &mut Owner<'_>,
    platter: &SimulatedDisk,
    records: &[LogRecord],
    fault: Fault,
) -> Outcome<Spot> {
    let random = &mut owner.random;
    let target = if fault == Fault::CatalogSector {
        let prefix = random.pick(&VITAL);
        let newest = BTreeMap::from_iter(records.iter().filter_map(|it| match &*it.entry {
            Entry::Row { key, ballot, .. } if key.bucket == BucketId::SYSTEM => {
                Some(((key.key.as_str(), *ballot), it.location))
            }
            _ => None,
        }));
        let mut newest = BTreeMap::from_iter(newest.into_iter().map(|((key, _), at)| (key, at)));
        newest.retain(|key, _| key.starts_with(prefix));
        let chosen = newest.values().nth(random.index(newest.len().max(1)));
        Spot::of(*chosen.ok_or(format!("the catalog has no record below {prefix}"))?)
    } else if random.chance(500) {
        Spot::of(records[random.index(records.len())].location)
    } else {
        let len_of = |name: &str| platter.bytes(name).map_or(0, |it| it.len() as u64);
        let mut names = platter.list()?;
        names.retain(|it| len_of(it) > 0);
        let file = names.swap_remove(random.index(names.len()));
        let bytes = 0..len_of(&file);
        Spot { file, bytes }
    };

    let Spot { file, bytes } = target;
    let at = random.between(bytes.start, bytes.end - 1);
    let start = at / SECTOR_BYTES * SECTOR_BYTES;
    let bytes = start..start + SECTOR_BYTES;
    let is_unreadable = random.chance(600);
    if is_unreadable {
        platter.set_folio_bytes(random.pick(&FOLIO_BYTES));
        platter.spoil(&file, bytes.clone());
    } else {
        platter.flip_bit(&file, at, random.bits().to_le_bytes()[0]);
    }
    owner.note(&format!(
        "loses {file} at {at}; unreadable: {is_unreadable}"
    ));
    Ok(Spot { file, bytes })
}
