//! Damages the pinned part of a backup. Everything keeps enough intact copies, except for the objects that are meant to be lost.

use super::Outcome;
use crate::random::Random;
use crate::whole::cluster::Cluster;
use crate::whole::scattered::harm::{Harm, Log, Stakes};
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::restore::{CopyKind, PinChoice, Selection};
use ringfort_engine::salvage::{Entry, LogItem, LogReader};
use ringfort_engine::segment::location::Position;
use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key whose rows and chunks keep only as many copies as they need.
pub(super) const FRAIL: &str = "frail";
/// The key whose newest row may lose every copy.
pub(super) const LOST_ROW: &str = "lost-row";
/// The key whose chunks may lose every copy.
pub(super) const LOST_BODY: &str = "lost-body";

/// Damages the disks of the stopped machines, and returns the keys that are lost.
pub(super) fn strike(
    cluster: &Cluster,
    pin: PinChoice,
    random: &mut Random,
) -> Outcome<Vec<&'static str>> {
    use Harm::{Body, Header, Sector};
    let note = |what: String| cluster.world.trace.note("damaged", &[], || what.clone());
    let mut lost = vec![LOST_ROW, LOST_BODY];
    lost.retain(|_| random.chance(300));
    let is_frail = random.chance(600);
    let hits_headers = random.chance(600);
    note(format!(
        "loses {lost:?}; frail: {is_frail}; headers: {hits_headers}"
    ));

    let mut stakes = Stakes::default();
    let mut logs = Vec::new();
    for bay in cluster.bays() {
        let platter = cluster.disk_in(bay).platter;
        let selection = Selection::read(Arc::new(platter.clone()), CopyKind::Auto(pin))?;
        let layout = selection.pinned_layout().ok_or("a copy has lost its pin")?;
        let (disk, _) = selection.ids();
        cluster.harmed.lock().insert(disk);
        if random.chance(300) {
            let name = random.pick(&["pin", "pin.copy"]);
            platter.flip_bit(name, random.below(100), 0);
            note(format!("{name} in {bay:?}"));
        }

        let mut headers = indexed_rows(&platter)?;
        headers.retain(|_| hits_headers);
        let log = Log::read(bay, platter, layout)?.only_in(&selection.kept);
        let newest = log.newest_ballot(LOST_ROW);
        log.harm_each(&mut stakes, &headers, |entry| {
            let (key, partition, is_vital) = match entry {
                Entry::Row {
                    key,
                    partition,
                    ballot,
                    ..
                } => (
                    key.key.as_str(),
                    *partition,
                    key.key.as_str() == LOST_ROW && Some(*ballot) == newest,
                ),
                Entry::Chunk {
                    owner, partition, ..
                } => (owner.key.as_str(), *partition, true),
                _ => return false,
            };
            is_vital && lost.contains(&key)
                || is_frail && key == FRAIL && is_spare(layout, partition, disk)
        });
        logs.push(log);
    }

    let harms = random.pick::<&[Harm]>(&[&[Body], &[Body, Header], &[Body, Header, Sector]]);
    for log in &logs {
        for _ in 0..random.below(4) {
            let harm = random.pick(harms);
            if let Some(done) = (0..20).find_map(|_| log.try_harm(harm, &mut stakes, random)) {
                note(done);
            }
        }
    }
    Ok(lost)
}

/// The rows that the copied index would still name without their headers.
fn indexed_rows(platter: &SimulatedDisk) -> Outcome<BTreeSet<Position>> {
    let reader = LogReader::open(Arc::new(platter.clone()))?.ok_or("a disk has no log")?;
    let mut positions = BTreeSet::new();
    // The index may be torn, or on another device.
    drop(reader.indexed_rows(&mut |item| {
        if let LogItem::Record(row) = item {
            positions.insert(row.location.position);
        }
        true
    }));
    Ok(positions)
}

/// Whether a disk is among the first members of a partition, which can all lose a record without losing its contents.
fn is_spare(layout: &Layout, partition: PartitionId, disk: DiskId) -> bool {
    let members = layout
        .rule(partition)
        .map(|it| it.members())
        .unwrap_or_default();
    let spare = layout
        .code_of(partition)
        .map_or(members.len().saturating_sub(1), Code::m);
    members.iter().take(spare).any(|it| it.disk == disk)
}
