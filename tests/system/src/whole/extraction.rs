//! Runs `ringfort extract` on copies of the disks, and compares its files with what the cluster serves.

use super::cluster::Cluster;
use super::health::KEY_FILE_KEYS;
use super::network::short;
use crate::clients::inventory::Bodies;
use ringfort_control::{file, keyring};
use ringfort_engine::Engine;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_extract::report::{Damage, Line, Object, Status, Summary};
use ringfort_extract::{Event, ExtractOptions, Source, extract};
use ringfort_kms::{OfflineKeys, SecretKey};
use ringfort_ring::layout::DiskStanding;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// What a run of `extract --versions` has left.
pub struct Extraction {
    /// The end of its report.
    pub summary: Summary,
    /// Each version that has a body, with the bytes of its file.
    pub objects: Vec<(Object, Option<Vec<u8>>)>,
    damage: Vec<Damage>,
}

/// What a power cut would leave of the disks in service.
#[must_use]
pub fn copy_disks(cluster: &Cluster) -> Vec<SimulatedDisk> {
    let layout = cluster.layout();
    let is_in = |copy: &SimulatedDisk| {
        let entry = Engine::id_in(copy).and_then(|id| layout.as_ref()?.disk(id));
        entry.is_some_and(|(_, disk)| disk.standing != DiskStanding::Out)
    };
    let copies = cluster
        .machines
        .iter()
        .flat_map(|it| it.lock().copy_platters());
    copies.filter(is_in).collect()
}

/// The keys of the gateways' key file, and of every keyring that a node has left intact.
#[must_use]
pub fn all_keys(cluster: &Cluster) -> OfflineKeys {
    let mut keys = KEY_FILE_KEYS.to_vec();
    for machine in &cluster.machines {
        let folder = cluster.world.folder.join(short(machine.lock().id));
        for start in file::names_in(&folder).ok().flatten().unwrap_or_default() {
            let entries = keyring::read_entries(&folder.join(start).join(keyring::FILE_NAME));
            keys.extend(entries.iter().flatten().flatten().map(|it| it.material));
        }
    }
    OfflineKeys::new(
        keys.into_iter().map(SecretKey::new).collect(),
        Vec::new(),
        None,
    )
}

fn disk_name(number: usize) -> String {
    format!("disk {number}")
}

/// Extracts everything from these disks.
///
/// # Errors
/// If the run ends early.
#[boxed(?Send)]
pub async fn run(
    cluster: &Cluster,
    disks: &[SimulatedDisk],
    keys: OfflineKeys,
) -> Result<Extraction, String> {
    let folder = tempfile::tempdir_in(&cluster.world.folder).map_err(|error| error.to_string())?;
    let options = ExtractOptions {
        to: folder.path().to_owned(),
        has_versions: true,
        skips_syncs: true,
        ..ExtractOptions::default()
    };
    let source = |(number, disk): (usize, &SimulatedDisk)| Source {
        name: disk_name(number),
        disk: Arc::new(disk.clone()),
    };
    let sources: Vec<_> = disks.iter().enumerate().map(source).collect();
    let (mut objects, mut damage) = (Vec::new(), Vec::new());
    let mut observe = |event: Event<'_>| match event {
        Event::Reported(Line::Object(object)) if object.status != Status::DeleteMarker => {
            let body = object
                .path
                .as_ref()
                .and_then(|it| file::read(&options.to.join(it)).ok()?);
            objects.push((Object::clone(object), body));
        }
        Event::Reported(line) => {
            if let Line::Damage(place) = line {
                damage.push(place.clone());
            }
            let trace = &cluster.world.trace;
            trace.note("extract", &[], || format!("{line:?}"));
        }
        Event::Scanning(_) | Event::Copying(_) => {}
    };
    let summary = extract(&sources, &options, keys, &mut observe)
        .await
        .map_err(|error| error.to_string())?;
    Ok(Extraction {
        summary,
        objects,
        damage,
    })
}

impl Extraction {
    /// How it differs from what the cluster serves. A body in a tier need only be named.
    #[must_use]
    pub fn differences(&self, served: &Bodies) -> Vec<String> {
        let (mut left, mut found) = (served.clone(), Vec::new());
        for (object, body) in &self.objects {
            let name = (
                format!("/{}/{}", object.bucket, object.key),
                object.version_id.clone().unwrap_or_default(),
            );
            let has_class = object
                .head
                .as_ref()
                .is_some_and(|it| it.storage_class != "STANDARD");
            match (left.remove(&name), object.status) {
                (Some(expected), Status::Written) if body.as_deref() == Some(&expected[..]) => {}
                (Some(_), Status::Tiered) if has_class => {}
                (Some(_), status) => {
                    found.push(format!("{name:?} differs: {status:?}, {:?}", object.reason))
                }
                (None, status) => found.push(format!("{name:?} is {status:?}, but not served")),
            }
        }
        found.extend(left.keys().map(|name| format!("{name:?} is left out")));
        found
    }
}

/// The breaches on a cluster that nobody writes to. Only disks that were harmed may show damage.
pub(super) async fn check(cluster: &Cluster, served: &Bodies) -> Vec<String> {
    let disks = copy_disks(cluster);
    let extraction = match run(cluster, &disks, all_keys(cluster)).await {
        Ok(extraction) => extraction,
        Err(why) => return vec![why],
    };
    let (mut breaches, summary) = (extraction.differences(served), extraction.summary);
    let was_harmed = |place: &Damage| {
        let number = (0..disks.len()).find(|it| disk_name(*it) == place.disk);
        let id = number.and_then(|it| Engine::id_in(&disks[it]));
        id.is_some_and(|it| cluster.harmed.lock().contains(&it))
    };
    let mut damage = extraction.damage;
    damage.retain(|it| !was_harmed(it));
    if summary.missing_partitions > 0 || !damage.is_empty() {
        breaches.push(format!("it reports gaps: {summary:?} {damage:?}"));
    }
    breaches
}
