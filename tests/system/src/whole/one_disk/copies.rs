//! The owner backs the store up to the same place, again and again. In between, objects and keys are deleted, compaction drops
//! every trace of them, and the master key is rotated. The last copy must bring back exactly what the store had then.

use super::owner::{Contents, Owner, PLAIN, Version};
use super::{Breach, Keeps as _, records_of};
use crate::clients::inventory::Bodies;
use crate::whole::cluster::Cluster;
use crate::whole::fault::Fault;
use crate::whole::hold;
use crate::whole::node::disk_name;
use crate::whole::obedient::Obedient;
use crate::whole::promise::Promise::{CheckIsTheRestore, CopyRestoresExactly, RestoreAsksFirst};
use crate::whole::restore::aged::predict;
use crate::whole::restore::{Backup, Outcome, await_service, insist};
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinRequest, PostBackupPin};
use ringfort_control::keyring;
use ringfort_control::layout_store::LayoutStore;
use ringfort_engine::Engine;
use ringfort_engine::restore::{CopyKind, DiskCopy, PinChoice, Refusal, Selection};
use ringfort_engine::salvage::Entry;
use ringfort_kms::{KeyName, OfflineKeys, SecretKey};
use ringfort_storage_node::restore::PreparedDisk;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Enough to fill a few segments in each round.
const OBJECTS: usize = 45;
/// A pass of compaction keeps the records of deletions while older segments are left.
const PASSES_MAX: usize = 4;
/// How many rounds of garbage collection the tombstones get, once they are old enough.
const COLLECTIONS_MAX: usize = 30;

/// Keys that `backup check` is given.
#[derive(Default)]
struct Kit {
    keys: Vec<[u8; 32]>,
    /// Versions that need a key which the kit lacks.
    locked: BTreeSet<Version>,
}

impl Kit {
    /// The keys in the server's folder.
    fn save(cluster: &Cluster) -> Outcome<Self> {
        let folder = cluster.machines[0].lock().folder();
        let entries = keyring::read_entries(&folder.join(keyring::FILE_NAME))?;
        Ok(Self {
            keys: Vec::from_iter(entries.iter().flatten().map(|it| it.material)),
            locked: BTreeSet::new(),
        })
    }
}

#[boxed(?Send)]
pub(super) async fn check(
    owner: &mut Owner<'_>,
    kind: Fault,
    is_started: bool,
) -> Result<(), Breach> {
    let cluster = owner.cluster;
    let is_pinned =
        kind == Fault::PinnedCopy || kind == Fault::SnapshotCopy && owner.random.chance(500);
    let backed_up = back_up_twice(owner, kind, is_pinned).await;
    let (backup, mut due, stale_kit) = backed_up.keeps(CopyRestoresExactly)?;
    owner.work(3).await.keeps(CopyRestoresExactly)?;
    backup.roll_back(cluster).keeps(CopyRestoresExactly)?;

    let mut written = Bodies::new();
    if is_started && kind == Fault::PinnedCopy {
        // Its files are from different moments, so it need not start or serve.
        if owner.start().await.is_ok() {
            written = write_some(owner).await;
        }
        owner.stop_somehow().await;
    } else if is_started {
        owner.start().await.keeps(CopyRestoresExactly)?;
        owner.expect(&due).await.keeps(CopyRestoresExactly)?;
        written = write_some(owner).await;
        owner.stop_somehow().await;
    }

    let asked = question(cluster).keeps(CopyRestoresExactly)?;
    let undoes_writes = is_pinned && !written.is_empty();
    match (asked, undoes_writes) {
        (None, true) => Err("the restore undoes the writes to the copy unasked"),
        (Some(_), false) => Err("the restore asks, although it undoes no write to the copy"),
        _ => Ok(()),
    }
    .keeps(RestoreAsksFirst)?;

    // Whoever is asked returns to the pin, or keeps the writes. Only a snapshot is exact without its pin.
    let pin = match asked {
        Some(_) if kind == Fault::SnapshotCopy && owner.random.chance(500) => PinChoice::None,
        Some(at_ms) => PinChoice::At(at_ms),
        None => PinChoice::Held,
    };
    if !matches!(pin, PinChoice::At(_)) {
        due.bodies.extend(written);
    }
    owner.note(&format!("restores with {pin:?}"));
    let predicted = check_prediction(owner, pin, &due, stale_kit);
    restore(owner, &backup, pin)
        .await
        .keeps(CopyRestoresExactly)?;
    owner.expect(&due).await.keeps(CopyRestoresExactly)?;
    predicted.keeps(CheckIsTheRestore)?;

    owner.obey().await.keeps(CopyRestoresExactly)?;
    hold::release(cluster).await.keeps(CopyRestoresExactly)?;
    owner.forget_recent();
    Ok(())
}

/// Returns the last copy, what the store had then, and a kit from before the rotation.
async fn back_up_twice(
    owner: &mut Owner<'_>,
    kind: Fault,
    is_pinned: bool,
) -> Outcome<(Backup, Contents, Kit)> {
    let cluster = owner.cluster;
    let deletes =
        kind == Fault::StoppedCopy || kind == Fault::PinnedCopy && owner.random.chance(500);
    let mut backup = Backup::empty(cluster, 0)?;
    let mut due = Contents::default();
    let mut stale_kit = Kit::default();
    for is_last in [false, true] {
        if is_last {
            stale_kit = Kit::save(cluster)?;
            let gateway = cluster.gateways.running(0).ok_or("no server runs")?;
            let kms = gateway.catalog().kms();
            kms.rotate(&KeyName::master(), None, false).await?;
        }
        let earlier = owner.encrypted.clone();
        owner.work(OBJECTS).await?;
        if is_last {
            stale_kit.locked = &owner.encrypted - &earlier;
            let garbage = &cluster.world.limits.garbage;
            sleep(garbage.tombstone_age + garbage.every * 3).await;
            compact(cluster).await?;
            if kind == Fault::MirrorCopy || owner.random.chance(500) {
                forget_deletions(owner).await?;
            }
            owner.note("has compacted");
            due = owner.contents().await?;
        }
        let admin = cluster.admin(0);
        if is_pinned {
            let body = PinRequest { for_s: 3_600 };
            no_problem(admin.call(PostBackupPin { body }).await?.problems)?;
        }
        match kind {
            Fault::SnapshotCopy => backup = Backup::snapshot(cluster, 0)?,
            Fault::PinnedCopy => {
                let (copied, worked) =
                    tokio::join!(backup.update(cluster, deletes), owner.work(10));
                copied.and(worked)?;
            }
            _ => {
                owner.stop().await;
                backup.update(cluster, deletes).await?;
                owner.start().await?;
            }
        }
        if is_pinned {
            no_problem(admin.call(DeleteBackupPin {}).await?.problems)?;
        }
    }
    Ok((backup, due, stale_kit))
}

fn no_problem(problems: Vec<String>) -> Outcome {
    problems
        .into_iter()
        .next()
        .map_or(Ok(()), |it| Err(it.into()))
}

/// Lets compaction free all that it can.
async fn compact(cluster: &Cluster) -> Outcome {
    let engine = engine_of(cluster)?;
    // Hundreds of tiny segments may have to move. Compaction shares its own checkpoints between them.
    let mut was_idle = true;
    loop {
        engine.want_room();
        if was_idle {
            engine.checkpoint().await?;
        }
        let has_more = engine.compact_once(u64::MAX).await?.has_more;
        if was_idle && !has_more {
            return Ok(());
        }
        was_idle = !has_more;
        sleep(Duration::from_millis(10)).await;
    }
}

/// Has compaction move every segment, as it does in time on a busy disk, until the log no longer names the deleted objects. Only
/// then can an old segment in a copy bring them back.
async fn forget_deletions(owner: &Owner<'_>) -> Outcome {
    let cluster = owner.cluster;
    let platter = cluster.machines[0].lock().disk.platter.clone();
    // The deleted objects that the log names, each with whether its tombstone has been dropped.
    let named = || -> Outcome<BTreeMap<String, bool>> {
        let mut named = BTreeMap::new();
        for record in records_of(&platter)? {
            if let Entry::Row { key, .. } | Entry::DropRow { key, .. } = &*record.entry {
                let path = format!("/{PLAIN}/{}", key.key.as_str());
                *named.entry(path).or_default() |= matches!(*record.entry, Entry::DropRow { .. });
            }
        }
        named.retain(|path, _| owner.deleted.contains(path));
        Ok(named)
    };
    let mut passes = 0;
    for _ in 0..COLLECTIONS_MAX {
        match named()? {
            left if left.is_empty() => return Ok(()),
            left if left.values().any(|is_dropped| !is_dropped) => {
                sleep(cluster.world.limits.garbage.every).await;
            }
            _ if passes == PASSES_MAX => break,
            _ => {
                let engine = engine_of(cluster)?;
                let all = Vec::from_iter(0..=engine.newest_segment());
                engine.leave_segments(&all).await?;
                compact(cluster).await?;
                passes += 1;
            }
        }
    }
    Err(format!("deleted objects never leave the log: {:?}", named()?).into())
}

fn engine_of(cluster: &Cluster) -> Outcome<Engine> {
    let engine = cluster.machines[0].lock().engine_at(0);
    Ok(engine.ok_or("the disk is not open")?)
}

/// In most seeds, tries a few new objects, and returns those that were acknowledged.
async fn write_some(owner: &mut Owner<'_>) -> Bodies {
    let mut written = Bodies::new();
    for _ in 0..owner.random.pick(&[0, 1, 4]) {
        let (path, len) = (owner.new_path(PLAIN), owner.random.pick(&[100, 9_000]));
        written.extend(owner.put(&path, len).await);
    }
    written
}

/// The time of the pin, if the bare restore asks whether to return to it.
fn question(cluster: &Cluster) -> Outcome<Option<u64>> {
    let disk = Arc::new(cluster.machines[0].lock().disk.platter.clone());
    match Selection::read(disk, CopyKind::Auto(PinChoice::Held)) {
        Ok(_) => Ok(None),
        Err(Refusal::NeedsChoice { at_ms, .. }) => Ok(Some(at_ms)),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Runs `backup check` with the copy's keys, with those from before the rotation, and without any.
fn check_prediction(owner: &Owner<'_>, pin: PinChoice, due: &Contents, stale_kit: Kit) -> Outcome {
    let cluster = owner.cluster;
    let all = BTreeSet::from_iter(due.bodies.keys().cloned());
    let plain = &all - &owner.encrypted;
    let no_kit = Kit {
        keys: Vec::new(),
        locked: owner.encrypted.clone(),
    };
    // A rewrite may have moved an older version to the new key, so a stale kit need not open it.
    for (name, kit, readable, is_whole) in [
        ("its own keys", Kit::save(cluster)?, &all, true),
        ("a stale kit", stale_kit, &plain, false),
        ("no keys", no_kit, &plain, false),
    ] {
        let keys = kit.keys.into_iter().map(SecretKey::new).collect();
        let prediction = predict(cluster, pin, Some(OfflineKeys::new(keys, Vec::new(), None)))?;
        let (back, lost) = (&prediction.back, &prediction.lost);
        let wrong = &(readable - back) | &(back - &(&all - &kit.locked));
        if !wrong.is_empty() || lost.is_empty() != is_whole {
            let wrong = Vec::from_iter(wrong.iter().take(3));
            let why = format!("with {name}, it is wrong about {wrong:?}, and calls {lost:?} lost");
            return Err(why.into());
        }
    }

    let folder = cluster.machines[0].lock().folder();
    let layout = LayoutStore::open(&folder, cluster.world.cluster)?.current();
    let layout = layout.ok_or("the copy has no layout")?;
    let disk = Arc::new(cluster.machines[0].lock().disk.platter.clone());
    let copy = DiskCopy::check(disk, CopyKind::Auto(pin))?;
    let plan = PreparedDisk::plan(&folder.join(disk_name(0)), copy, &layout);
    match plan.is_whole {
        true => Ok(()),
        false => Err(format!("it doubts a whole copy: {:?}", plan.copy.holes()).into()),
    }
}

/// Runs `cluster restore`, sometimes twice, and starts the server. A real one also does the merge by itself.
async fn restore(owner: &mut Owner<'_>, backup: &Backup, pin: PinChoice) -> Outcome {
    let cluster = owner.cluster;
    for _ in 0..owner.random.pick(&[1, 1, 2]) {
        backup.prepare(cluster, CopyKind::Auto(pin))?;
    }
    cluster.start_nodes()?;
    sleep(Duration::from_secs(1)).await;
    let merge = "ringfort unsafe-recover --restored";
    insist(async || Ok(Obedient::new(cluster).run(merge).await.map(drop)?)).await?;
    await_service(cluster).await
}
