//! All machines come back from copies, or from their data disks alone, and an operator follows the guide.

pub(super) mod aged;
mod rot;

use super::cluster::Cluster;
use super::node::{copy_folder, disk_name};
use super::rest::await_rest;
use super::settings::DISK_BYTES;
use crate::clients::body;
use crate::clients::client::{Client, Request, create_bucket};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::inventory::{Bodies, Inventory};
use crate::random::{Random, mix};
use bytes::Bytes;
use futures_util::future::try_join;
use http::Method;
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinRequest, PostBackupPin};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::recover::{Recoverer, RecoveryOptions};
use ringfort_control::{disk_layout, keyring, restored};
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::restore::{CopyKind, DiskCopy, PinChoice};
use ringfort_ring::change::LayoutChange;
use ringfort_storage_node::restore::PreparedDisk;
use std::error::Error;
use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;

/// The outcome of an operator's step.
pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const KEYS: usize = 12;

/// A copy of one machine.
pub struct Backup {
    machine: usize,
    platters: Vec<SimulatedDisk>,
    folder: TempDir,
    kind: CopyKind,
}

impl Backup {
    /// A snapshot of the virtual machine.
    pub fn snapshot(cluster: &Cluster, machine: usize) -> Outcome<Self> {
        let (it, folder) = (
            cluster.machines[machine].lock(),
            tempfile::tempdir_in(&cluster.world.folder)?,
        );
        copy_folder(&it.folder(), folder.path())?;
        Ok(Self {
            machine,
            platters: it.copy_platters(),
            folder,
            kind: CopyKind::Atomic,
        })
    }

    /// Lists the files of each pinned disk, and reads one after another while it runs.
    pub async fn of_files(cluster: &Cluster, machine: usize) -> Outcome<Self> {
        let disks = Vec::from_iter(cluster.machines[machine].lock().disks().cloned());
        let mut platters = Vec::new();
        for disk in disks {
            let copy = SimulatedDisk::new(1);
            copy_files(&disk.platter, &copy).await?;
            platters.push(copy);
        }
        Ok(Self {
            platters,
            kind: CopyKind::Pinned,
            ..Self::snapshot(cluster, machine)?
        })
    }

    /// A place for copies of a machine with one disk.
    pub(super) fn empty(cluster: &Cluster, machine: usize) -> Outcome<Self> {
        Ok(Self {
            machine,
            platters: vec![SimulatedDisk::new(1)],
            folder: tempfile::tempdir_in(&cluster.world.folder)?,
            kind: CopyKind::Auto(PinChoice::Held),
        })
    }

    /// Copies the machine's files over the earlier copy, as `rsync` does. Only with `deletes`, files that are gone leave the copy too.
    pub(super) async fn update(&mut self, cluster: &Cluster, deletes: bool) -> Outcome {
        if deletes {
            *self = Self::empty(cluster, self.machine)?;
        }
        let machine = &cluster.machines[self.machine];
        let disk = machine.lock().disk.platter.clone();
        copy_files(&disk, &self.platters[0]).await?;
        Ok(copy_folder(&machine.lock().folder(), self.folder.path())?)
    }

    /// Stops the machine, and puts the copy back without preparing it.
    pub fn roll_back(&self, cluster: &Cluster) -> Outcome {
        let platters = self.platters.iter().map(SimulatedDisk::copy_of_synced);
        let mut machine = cluster.machines[self.machine].lock();
        Ok(machine.put_back(platters.collect(), self.folder.path())?)
    }

    /// Only the data disks, and what the guide says to keep: the authority and the keys.
    pub fn without_system_disk(self, cluster: &Cluster) -> Outcome<Self> {
        let (from, folder) = (
            self.folder.path(),
            tempfile::tempdir_in(&cluster.world.folder)?,
        );
        for name in (0..self.platters.len()).map(disk_name) {
            copy_folder(&from.join(&name), &folder.path().join(&name))?;
        }
        cluster.world.authority.save(folder.path())?;
        if from.join(keyring::FILE_NAME).exists() {
            std::fs::copy(
                from.join(keyring::FILE_NAME),
                folder.path().join(keyring::FILE_NAME),
            )?;
        }
        let layout = disk_layout::read(&from.join("disk"))?.ok_or("a disk has no layout")?;
        LayoutStore::open(folder.path(), cluster.world.cluster)?.adopt(layout)?;
        Ok(Self { folder, ..self })
    }

    /// Stops the machine, puts the copy back, and does what `cluster restore` does.
    pub fn put_back(&self, cluster: &Cluster) -> Outcome {
        self.copy_back(cluster)?;
        self.prepare(cluster, self.kind)
    }

    fn copy_back(&self, cluster: &Cluster) -> Outcome {
        let mut machine = cluster.machines[self.machine].lock();
        let platters = self.platters.iter().map(SimulatedDisk::copy_of_synced);
        Ok(machine.put_back(platters.collect(), self.folder.path())?)
    }

    pub(super) fn prepare(&self, cluster: &Cluster, kind: CopyKind) -> Outcome {
        let mut machine = cluster.machines[self.machine].lock();
        let folder = machine.folder();
        let layout = LayoutStore::open(&folder, cluster.world.cluster)?.current();
        let layout = layout.ok_or("a copy has no layout")?;
        for (slot, disk) in machine.disks().enumerate() {
            let disk_folder = folder.join(disk_name(slot));
            let copy = DiskCopy::check(Arc::new(disk.platter.clone()), kind)?;
            PreparedDisk::plan(&disk_folder, copy, &layout).apply(&layout)?;
        }
        machine.moved_from = None;
        Ok(restored::mark(&folder)?)
    }
}

async fn copy_files(from: &SimulatedDisk, to: &SimulatedDisk) -> Outcome {
    let names = from.list()?;
    for name in &names {
        sleep(Duration::from_secs(1) / u32::try_from(names.len())?).await;
        if let Some(bytes) = from.bytes(name) {
            if to.open(name).is_ok() {
                to.remove(name)?;
            }
            let file = to.create(name, 0)?;
            file.write_all_at(0, &[IoSlice::new(&bytes)])?;
            file.sync()?;
        }
    }
    Ok(to.sync_directory()?)
}

/// `unsafe-recover --restored`.
#[must_use]
pub fn options() -> RecoveryOptions {
    RecoveryOptions {
        is_restore: true,
        ..RecoveryOptions::default()
    }
}

/// Who carries out that command on a machine.
pub fn recoverer(cluster: &Cluster, machine: usize) -> Outcome<Arc<Recoverer>> {
    let machine = cluster.machines[machine].lock();
    Ok(Arc::clone(
        &machine
            .running
            .as_ref()
            .ok_or("a node does not run")?
            .recoverer,
    ))
}

/// Puts all copies back, and restarts their machines and the gateways, perhaps on new addresses.
pub async fn start_from(cluster: &Cluster, backups: &[Backup], moves: bool) -> Outcome {
    backups.iter().try_for_each(|it| it.put_back(cluster))?;
    if moves {
        cluster.renumber();
    }
    for backup in backups {
        cluster.machines[backup.machine].lock().start()?;
    }
    for gateway in &cluster.gateways.0 {
        let mut gateway = gateway.lock();
        gateway.crash();
        gateway.start();
    }
    sleep(Duration::from_secs(1)).await;
    Ok(())
}

/// Waits until the catalog serves, and raises the generations as a node's process does.
pub async fn await_service(cluster: &Cluster) -> Outcome {
    let gateway = cluster.gateways.running(0).ok_or("no gateway runs")?;
    insist(async || Ok(gateway.catalog().raise_generations(true).await.map(drop)?)).await
}

pub(super) async fn insist(mut step: impl AsyncFnMut() -> Outcome) -> Outcome {
    for _ in 0..40 {
        if step().await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
    step().await
}

/// What the cluster comes back from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A snapshot of each machine, one after another.
    Snapshots,
    /// Copies of the files of running machines, under a pin.
    PinnedFiles,
    /// The data disks, after a power cut.
    DataDisks,
    /// Pinned copies of files, which are damaged and a month old.
    AgedFiles,
    /// The same with pinned snapshots, which somebody has also booted.
    BootedSnapshots,
}

impl Source {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Snapshots,
        Self::PinnedFiles,
        Self::DataDisks,
        Self::AgedFiles,
        Self::BootedSnapshots,
    ];
    pub(super) const AGED: [Self; 2] = [Self::AgedFiles, Self::BootedSnapshots];

    pub(super) fn is_aged(self) -> bool {
        Self::AGED.contains(&self)
    }
}

/// A client that remembers all values that its keys may return to.
struct Writer {
    client: Client,
    random: Random,
    values: [Vec<Option<Bytes>>; KEYS],
}

impl Writer {
    const BUCKET: &str = "restored";

    /// Changes every key once. With `is_missed`, one copy lacks these writes.
    async fn begin(
        cluster: &Cluster,
        clients: &Clients,
        is_missed: bool,
        random: &mut Random,
    ) -> Outcome<Self> {
        let mut writer = Self {
            client: Client::new(clients, Duration::from_secs(30)),
            random: Random::new(random.bits()),
            values: Default::default(),
        };
        create_bucket(clients, Self::BUCKET).await?;
        if is_missed {
            cluster.machines[random.index(cluster.machines.len())]
                .lock()
                .crash(true);
        }
        for key in 0..KEYS {
            writer.change(key).await?;
        }
        cluster.start_nodes()?;
        Ok(writer)
    }

    async fn change(&mut self, key: usize) -> Outcome {
        let id = body::id(
            &self.random.bits().to_string(),
            self.random.pick(&[100, 1_500, 9_000]),
        );
        let value = body::of(&id).filter(|_| self.random.chance(800));
        let method = if value.is_some() {
            Method::PUT
        } else {
            Method::DELETE
        };
        let (path, body) = (
            format!("/restored/{key}"),
            value.clone().unwrap_or_default(),
        );
        self.values[key].push(value);
        self.client
            .insist(Request {
                body,
                ..Request::new(method, &path)
            })
            .await?;
        Ok(())
    }

    /// Changes half of the keys, again and again. It finishes its last request, which could otherwise overtake a later one.
    async fn churn(&mut self, is_done: &AtomicBool) -> Outcome {
        while !is_done.load(Ordering::Relaxed) {
            let key = self.random.index(KEYS / 2);
            self.change(key).await?;
            sleep(Duration::from_millis(150)).await;
        }
        Ok(())
    }

    /// Only a key that changed between the copies may lack its chunks.
    async fn check(&mut self) -> Outcome {
        for (key, values) in self.values.iter().enumerate() {
            let path = format!("/restored/{key}");
            let found = match self
                .client
                .demand(0, Request::new(Method::GET, &path))
                .await
            {
                Ok(answer) => Some(answer.body),
                Err(why) if why.contains("NoSuchKey") => None,
                Err(_) if values.len() > 1 => continue,
                Err(why) => return Err(why.into()),
            };
            if !values.contains(&found) {
                return Err(
                    format!("{path} is back as {:?}", found.map(|it| body::id_of(&it))).into(),
                );
            }
        }
        Ok(())
    }
}

/// Copies the cluster while a client writes and partitions move, and restores it amid power cuts. `served` must be back then.
pub async fn check(
    cluster: &Cluster,
    clients: &Clients,
    source: Source,
    inventory: &mut Inventory,
    served: &Bodies,
) -> Outcome {
    if source.is_aged() {
        return Box::pin(aged::check(cluster, clients, source, inventory, served)).await;
    }
    let mut random = Random::new(mix(cluster.world.seed ^ 0x7265_7374));
    let mut writer = Writer::begin(cluster, clients, true, &mut random).await?;
    let count = cluster.machines.len();
    let backups = back_up(cluster, source, &mut writer, &mut random).await?;
    start_from(cluster, &backups, random.chance(500)).await?;
    let wanted = options();
    for _ in 0..random.below(3) {
        let (machine, cut_after) = (
            random.index(count),
            random.pick(&[10, 20, 30, 200, 600, 1_200]),
        );
        let recoverer = recoverer(cluster, machine)?;
        let cut_after = Duration::from_millis(random.between(0, cut_after));
        drop(tokio::join!(
            tokio::time::timeout(cut_after, recoverer.carry_out(&wanted)),
            sleep(cut_after)
        ));
        cluster.machines[machine].lock().crash(true);
        cluster.start_nodes()?;
    }
    let recoverer = recoverer(cluster, random.index(count))?;
    insist(async || Ok(recoverer.carry_out(&wanted).await.map(drop)?)).await?;
    await_service(cluster).await?;
    insist(async || Ok(super::rest::look(cluster, false).await?)).await?;
    writer.check().await?;
    Inventory::new(clients, vec!["restored".to_owned()])
        .delete_objects()
        .await?;
    compare(served, &inventory.read_all().await?)?;
    Ok(await_rest(cluster, true).await?)
}

fn compare(expected: &Bodies, back: &Bodies) -> Outcome {
    let mut names = expected.keys().chain(back.keys());
    match names.find(|name| expected.get(name) != back.get(name)) {
        Some(name) => Err(format!("{name:?} differs after the restore").into()),
        None => Ok(()),
    }
}

async fn back_up(
    cluster: &Cluster,
    source: Source,
    writer: &mut Writer,
    random: &mut Random,
) -> Outcome<Vec<Backup>> {
    let (layout, admin) = (
        cluster.layout().ok_or("there is no layout")?,
        cluster.admin(0),
    );
    let is_pinned = source == Source::PinnedFiles || source.is_aged();
    let no_problems = |problems: Vec<String>| -> Outcome {
        problems
            .first()
            .map_or(Ok(()), |it| Err(it.as_str().into()))
    };
    if is_pinned {
        let pin = || {
            admin.call(PostBackupPin {
                body: PinRequest { for_s: 3_600 },
            })
        };
        insist(async || no_problems(pin().await?.problems)).await?;
    }
    let mut left = Vec::from_iter(0..cluster.machines.len());
    let mut order = Vec::new();
    while !left.is_empty() {
        order.push(left.remove(random.index(left.len())));
    }
    let (disk, bytes) = (
        layout.disks[random.index(layout.disks.len())].id,
        DISK_BYTES / 8,
    );
    let is_done = AtomicBool::new(false);
    let copying = async {
        let mut backups = Vec::new();
        for machine in order {
            backups.push(match is_pinned && source != Source::BootedSnapshots {
                true => Backup::of_files(cluster, machine).await?,
                false => Backup::snapshot(cluster, machine)?,
            });
            if backups.len() == 1 {
                // It is refused if the disk is out, or a code needs it.
                drop(
                    cluster
                        .operator
                        .change(LayoutChange::SetWeight { disk, bytes })
                        .await,
                );
            }
            sleep(Duration::from_millis(random.between(0, 1_500))).await;
        }
        is_done.store(true, Ordering::Relaxed);
        Ok(backups)
    };
    let (backups, ()) = try_join(copying, writer.churn(&is_done)).await?;
    if is_pinned {
        no_problems(admin.call(DeleteBackupPin {}).await?.problems)?;
        writer.values.iter_mut().for_each(|it| it.truncate(1));
    } else if source == Source::DataDisks {
        for key in 0..KEYS / 2 {
            writer.values[key].clear();
            writer.change(key).await?;
        }
        let disks = (0..backups.len())
            .map(|it| Backup::snapshot(cluster, it)?.without_system_disk(cluster));
        return disks.collect();
    }
    Ok(backups)
}
