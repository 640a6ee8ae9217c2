//! One storage node: a process on a machine that keeps its disks, its folder and its clock when the process dies.
//!
//! What runs is what `ringfort node` starts, but for its listeners and the admin API. The first layout is handed to all; who
//! joins later is admitted as in production.

mod disks;

pub use disks::disk_name;

use super::clock::SimulatedClock;
use super::disk::{MachineDisk, drive, hold_up};
use super::gateway::Gateways;
use super::limits::Limits;
use super::network::{Life, Network, short};
use super::relocation::Joining;
use super::settings;
use super::trace::Trace;
use crate::random::{Random, mix};
use disks::empty_disk;
use parking_lot::Mutex;
use ringfort_admin_api::step::Step;
use ringfort_admin_server::Recover;
use ringfort_catalog::Catalog;
use ringfort_control::admission::{Admission, ClaimToken, IsClaimed};
use ringfort_control::file::{Secrecy, create_folder, write_durably};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::recover::Recoverer;
use ringfort_engine::EngineOptions;
use ringfort_engine::disk::os::NEW_DISK;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_objects::Objects;
use ringfort_objects::damage::{DamageLog, VerificationPace};
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_server::member::recovery::NodeRecovery;
use ringfort_server::settings::storage::not_opened;
use ringfort_storage_node::assembly::{Admitting, Assembly, OpenNode, Options, Others, Started};
use ringfort_storage_node::node::{Node, NodeConfig};
use ringfort_wire::authority::Authority;
use ringfort_wire::transport::{Service, Transport};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// What all processes of a run share.
#[derive(Clone)]
pub struct World {
    /// Whose they are.
    pub cluster: ClusterId,
    /// Between them.
    pub network: Network,
    /// What happens.
    pub trace: Trace,
    /// Where their folders are.
    pub folder: PathBuf,
    /// The cluster's certificate authority, which the first node begins with.
    pub authority: Arc<Authority>,
    /// Where other processes are asked for the layout first.
    pub seeds: Vec<String>,
    /// The options of every disk's engine.
    pub engine: EngineOptions,
    /// The sizes of pages and batches.
    pub limits: Limits,
    /// The run's seed.
    pub seed: u64,
}

/// A process that runs.
pub struct Process {
    /// Ends with it.
    pub life: Life,
    /// Where it keeps the layout.
    pub layouts: Arc<LayoutStore>,
    tasks: Vec<AbortHandle>,
    stop: watch::Sender<bool>,
}

impl Process {
    /// A process without tasks yet.
    #[must_use]
    pub fn new(layouts: Arc<LayoutStore>) -> Self {
        Self {
            life: Life::default(),
            layouts,
            tasks: Vec::new(),
            stop: watch::Sender::new(false),
        }
    }

    /// Turns true when the process dies.
    #[must_use]
    pub fn stops(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Starts a task that dies with the process.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(tokio::spawn(task).abort_handle());
    }

    /// Ends the process in the middle of whatever it does.
    pub fn kill(&self) {
        self.life.end();
        for task in &self.tasks {
            task.abort();
        }
        // For those that it began and that nobody can find.
        self.stop.send_replace(true);
    }
}

/// A machine with a storage node on it.
pub struct Machine {
    /// The node.
    pub id: NodeId,
    /// Its first disk.
    pub disk: MachineDisk,
    more_disks: Vec<MachineDisk>,
    /// Its clock.
    pub clock: SimulatedClock,
    /// Whether a fault has ever set its clock wrong by more than half a second.
    pub has_clock_jumped: bool,
    /// The process, while there is one.
    pub running: Option<Running>,
    /// Where it listens.
    pub address: String,
    /// Whether it starts with `--index-dir`.
    pub has_index_dir: bool,
    /// Its `--peer` flags.
    pub peers: Vec<String>,
    /// Its `--moved-from` flag.
    pub moved_from: Option<String>,
    /// Why its last process has exited by itself.
    pub refusal: Arc<OnceLock<String>>,
    /// Whether it is gone for good, with its disks.
    pub(super) is_dead: bool,
    /// The zone with which it joins.
    pub(super) zone: String,
    /// The steps that its last start has printed.
    pub(super) start_advice: Vec<Step>,
    /// The gateways that run in the node's process, and so start and die with it.
    pub(super) gateways: Option<Arc<Gateways>>,
    joining: Option<Joining>,
    world: World,
    starts: u64,
    /// Its disks as they were once, for a lie.
    before: Option<Vec<SimulatedDisk>>,
    /// Whether a small file has damage that no start has seen yet.
    is_damaged: bool,
}

/// A machine's disks and folder, as a snapshot of a virtual machine has them.
pub struct MachineImage {
    platters: Vec<SimulatedDisk>,
    folder: PathBuf,
}

/// A node that runs.
pub struct Running {
    /// Its process.
    pub process: Process,
    /// The node.
    pub node: Arc<Node>,
    /// All that others may ask of it.
    pub service: Arc<dyn Service>,
    /// What it admits members with.
    pub admission: Option<Arc<Admission>>,
    /// Carries out `unsafe-recover`.
    pub recoverer: Arc<Recoverer>,
    /// The same, as the admin API calls it.
    pub(super) recovery: Arc<dyn Recover>,
}

/// Where a node listens at first.
#[must_use]
pub fn address(node: NodeId) -> String {
    format!("{}:9010", short(node))
}

/// The folder of one life of a process. Each has its own, made from the one before it: what is left of a process that
/// was killed may still write.
#[must_use]
pub fn folder_of(world: &World, id: NodeId, start: u64) -> PathBuf {
    world.folder.join(short(id)).join(start.to_string())
}

/// Copies a folder of small files.
///
/// # Errors
/// The system's.
pub fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    create_folder(to).map_err(std::io::Error::other)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let copy_path = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &copy_path)?;
        } else {
            std::fs::copy(entry.path(), copy_path)?;
        }
    }
    Ok(())
}

/// Has the system bucket decide about the use of tokens.
fn token_uses(catalog: &Catalog) -> (ClaimToken, IsClaimed) {
    let (claims, asks) = (catalog.clone(), catalog.clone());
    let claim: ClaimToken = Arc::new(move |claim| {
        let catalog = claims.clone();
        Box::pin(async move {
            let claimed = catalog.claim_join_token(claim.token, claim.id.0, claim.key_digest);
            claimed.await.map_err(in_words)
        })
    });
    let is_claimed: IsClaimed = Arc::new(move |claim| {
        let catalog = asks.clone();
        Box::pin(async move {
            let asked = catalog.is_join_token_of(claim.token, claim.id.0, claim.key_digest);
            asked.await.map_err(in_words)
        })
    });
    (claim, is_claimed)
}

impl Machine {
    /// A machine with an empty disk. Its node does not run yet.
    #[must_use]
    pub fn new(world: &World, number: u8, clock: SimulatedClock) -> Self {
        Self {
            id: NodeId::from_u128(u128::from(number)),
            disk: empty_disk(mix(world.seed ^ mix(u64::from(number)))),
            more_disks: Vec::new(),
            clock,
            running: None,
            address: address(NodeId::from_u128(u128::from(number))),
            peers: Vec::new(),
            has_clock_jumped: false,
            has_index_dir: false,
            moved_from: None,
            refusal: Arc::default(),
            is_dead: false,
            start_advice: Vec::new(),
            zone: String::new(),
            gateways: None,
            joining: None,
            world: world.clone(),
            starts: 0,
            before: None,
            is_damaged: false,
        }
    }

    /// Starts the node.
    ///
    /// # Errors
    /// In a sentence: its disk cannot be opened, or its files.
    pub fn start(&mut self) -> Result<(), String> {
        let folder = folder_of(&self.world, self.id, self.starts);
        create_folder(&folder).map_err(in_words)?;
        let own_seed = mix(self.world.seed ^ mix(u64::from(self.id.0[15]) << 32 | self.starts));
        let environment = self.clock.environment(own_seed);
        let world = &self.world;
        let layouts = LayoutStore::open(&folder, world.cluster).map_err(in_words)?;
        let layouts = Arc::new(layouts);
        let mut process = Process::new(Arc::clone(&layouts));
        process.life = Life::on(self.disks().map(|it| it.platter.clone()).collect());
        let index_dir = world.folder.join("indexes");
        if self.has_index_dir {
            create_folder(&index_dir).map_err(in_words)?;
            write_durably(&index_dir.join(NEW_DISK), &[], Secrecy::Plain).map_err(in_words)?;
        }
        let config = NodeConfig {
            id: self.id,
            name: short(self.id),
            cluster: world.cluster,
            disks: self.disk_folders(),
            awaited: Vec::new(),
            index_dir: self.has_index_dir.then_some(index_dir),
            max_clock_skew_ms: settings::MAX_CLOCK_SKEW_MS,
            engine: world.engine.clone(),
            sweep: world.limits.sweep,
            join: settings::join(),
            scrub: settings::scrub(),
            garbage: world.limits.garbage,
        };
        let open = OpenNode::open_on(
            self.opener(&process.life),
            &folder,
            config,
            environment.clone(),
            &layouts,
        );
        self.start_advice.clear();
        let open = open.map_err(|error| {
            let failure = not_opened(error, &folder, layouts.current().as_deref(), self.id);
            self.start_advice = failure.steps;
            failure.message
        })?;
        if self.starts == 0 && self.id == NodeId::from_u128(1) {
            world.authority.save(&folder).map_err(in_words)?;
        }
        let syncs = Arc::new(Mutex::new(Random::new(mix(own_seed))));
        for (slot, disk) in self.disks().enumerate() {
            if let Some(engine) = self.engine_of(open.node(), slot) {
                let life = process.life.clone();
                process.spawn(hold_up(engine.clone(), disk.clone()));
                process.spawn(drive(engine, disk.clone(), life, Arc::clone(&syncs)));
            }
        }

        let line = world.network.line(self.id, process.life.clone());
        let addresses = line.follow_addresses(&layouts, &self.peers);
        let others = Others {
            transport: Arc::clone(&line) as Arc<dyn Transport>,
            introduce: Arc::new(|_, _| {}),
            ask_layout: line.ask_layout(),
            seeds: world.seeds.clone(),
            own_address: self.address.clone(),
            moved_from: self.moved_from.clone(),
            is_watched: false,
        };
        let options = Options {
            folder: folder.clone(),
            layouts,
            environment,
            others: Some(others),
            coordinator: world.limits.coordinator.clone(),
            conductor: settings::conductor(),
        };
        let assembly = Assembly::new(std::slice::from_ref(&open), options).map_err(in_words)?;
        let catalog = Catalog::new(Arc::clone(assembly.coordinator()), "us-east-1");
        let damage = DamageLog::new(Objects::new(catalog.clone()), VerificationPace::default());
        process.spawn(damage.record_damage());
        let (claim, is_claimed) = token_uses(&catalog);
        let held = Authority::load(&folder).map_err(in_words)?;
        let admitting = Admitting {
            authority: None,
            held: held.map(Arc::new),
            authority_sha256: world.authority.fingerprint(),
            admin_token_hash: [0; 32],
            claim,
            is_claimed,
        };
        let stops = process.stops();
        let started = assembly.start(open, Some(admitting), &stops);
        let Started {
            node,
            service,
            admission,
            jobs,
            recovery: store,
        } = started.map_err(in_words)?;
        let (network, life) = (world.network.clone(), process.life.clone());
        let (at, id, served) = (self.address.clone(), self.id, Arc::clone(&service));
        let listen = move || network.listen_at(at, id, served, life);
        let joining = self
            .joining
            .as_ref()
            .and_then(|it| it.join(self, world, &node));
        let (recoverer, checked) = (
            Arc::new(assembly.recoverer()),
            assembly.check_alone(self.id),
        );
        let jobs = [addresses]
            .into_iter()
            .chain(jobs)
            .chain(assembly.jobs(&stops));
        self.refusal = Arc::default();
        if joining.is_none() && node.arrival_advice().is_none() {
            listen();
            jobs.for_each(|job| process.spawn(job));
        } else {
            let (refusal, life) = (Arc::clone(&self.refusal), process.life.clone());
            let jobs: Vec<_> = jobs.collect();
            process.spawn(async move {
                if let Err(why) = joining.unwrap_or(checked).await {
                    refusal.get_or_init(|| why);
                    return life.end();
                }
                listen();
                tokio::task::JoinSet::from_iter(jobs).join_all().await;
            });
        }
        for gateway in self.gateways.iter().flat_map(|it| &it.0) {
            gateway.lock().start_in_node(process.layouts.current())?;
        }
        self.running = Some(Running {
            process,
            node,
            service,
            admission,
            recovery: Arc::new(NodeRecovery {
                recoverer: Arc::clone(&recoverer),
                catalog,
                store,
            }),
            recoverer,
        });
        self.is_damaged &= self.check_disks_open().is_err();
        Ok(())
    }

    /// Ends the requests and the jobs, as a signal does. The caller shuts the returned node down, and then ends the process.
    pub(super) fn begin_to_stop(&mut self) -> Option<Arc<Node>> {
        self.end_gateways();
        let running = self.running.as_ref()?;
        running.process.stop.send_replace(true);
        Some(Arc::clone(&running.node))
    }

    fn end_gateways(&self) {
        for gateway in self.gateways.iter().flat_map(|it| &it.0) {
            gateway.lock().crash();
        }
    }

    /// The process dies; with the power, what its disks have not synced goes too.
    pub fn crash(&mut self, with_power: bool) {
        self.end_gateways();
        if let Some(running) = self.running.take() {
            running.process.kill();
        }
        // A node notices a loss that leaves holes, and stops voting. So a lie reaches clients only if all of it is lost.
        let is_erased = with_power && self.disks().any(MachineDisk::lies);
        if is_erased {
            self.remember();
        }
        for disk in self.disks() {
            match with_power {
                true => disk.cut_power(),
                false => disk.platter.kill(),
            }
        }
        let from = folder_of(&self.world, self.id, self.starts);
        self.starts += 1;
        let to = folder_of(&self.world, self.id, self.starts);
        copy_folder(&from, &to).expect("the folder of the simulation can be written");
        if is_erased {
            self.forget();
        }
    }

    /// The node dies with its system disk. Its next start joins with this token's secret, a new id and the same data disks.
    pub fn reinstall(&mut self, secret: [u8; 32]) {
        self.crash(true);
        let before = self.disk_folders();
        self.starts += 1;
        self.id.0[..8].copy_from_slice(&self.starts.to_le_bytes());
        for (from, to) in before.iter().zip(self.disk_folders()) {
            copy_folder(from, &to).expect("the folder of the simulation can be written");
        }
        self.joining = Some(Joining::new(secret));
    }

    /// The machine dies for good, with its disks.
    pub(super) fn destroy(&mut self) {
        self.crash(true);
        self.disks().for_each(MachineDisk::destroy);
        self.is_dead = true;
    }

    /// A new machine with empty disks takes this one's place. It joins with this token's secret.
    pub(super) fn renew(&mut self, secret: [u8; 32]) {
        for folder in self.disk_folders() {
            create_folder(&folder).expect("the folder of the simulation can be written");
        }
        self.reinstall(secret);
        (0..self.slots()).for_each(|slot| self.exchange_disk_at(slot));
        self.is_dead = false;
    }

    /// A clone of the machine, at another address. It does not run yet.
    #[must_use]
    pub fn duplicate(&self, address: &str) -> Self {
        let mut copy = Self::new(&self.world, self.id.0[15], self.clock.clone());
        (copy.id, copy.starts) = (self.id, self.starts + 1_000);
        address.clone_into(&mut copy.address);
        copy.world.folder.push(address);
        copy.has_index_dir = self.has_index_dir;
        self.more_disks.iter().for_each(|_| copy.add_disk());
        copy.set_platters(self.copy_platters());
        copy.make_room();
        let [from, to] = [self, &copy].map(|it| folder_of(&it.world, it.id, it.starts));
        copy_folder(&from, &to).expect("the folder of the simulation can be written");
        copy
    }

    /// Copies all that would outlast a power cut.
    pub fn image(&self) -> Result<MachineImage, String> {
        let own = folder_of(&self.world, self.id, self.starts);
        let platters = self.copy_platters();
        let folder = own.with_extension("image");
        copy_folder(&own, &folder).map_err(in_words)?;
        Ok(MachineImage { platters, folder })
    }

    /// Stops the node, and starts it from an image.
    pub fn restore(&mut self, image: MachineImage) -> Result<(), String> {
        self.put_back(image.platters, &image.folder)?;
        self.start()
    }

    /// The folder of its current life.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        folder_of(&self.world, self.id, self.starts)
    }

    /// Stops the node, and replaces its disks and its folder.
    pub(super) fn put_back(
        &mut self,
        platters: Vec<SimulatedDisk>,
        folder: &Path,
    ) -> Result<(), String> {
        self.crash(true);
        self.starts += 1;
        self.set_platters(platters);
        self.make_room();
        copy_folder(folder, &self.folder()).map_err(in_words)
    }

    /// Keeps a copy of the disk for [`Machine::forget`].
    pub fn remember(&mut self) {
        self.before = Some(self.copy_platters());
    }

    /// The disk of a dead node is what it was when it was last remembered, and nothing on the machine says so.
    #[allow(
        clippy::disallowed_methods,
        reason = "the folder is the simulation's own"
    )]
    pub fn forget(&mut self) {
        if let Some(before) = self.before.take() {
            self.set_platters(before);
            let seen = folder_of(&self.world, self.id, self.starts).join("horizons");
            // Absent: the node has seen nothing yet.
            drop(std::fs::remove_file(seen));
        }
    }

    /// Whether its process is there and not about to die.
    #[must_use]
    pub fn is_up(&self) -> bool {
        let running = self.running.as_ref();
        running.is_some_and(|running| !running.process.life.is_over())
    }
}

fn in_words(error: impl std::fmt::Display) -> String {
    error.to_string()
}
