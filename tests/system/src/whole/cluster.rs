//! All machines of a run.

use super::admin;
use super::clock::SimulatedClock;
use super::disk::MachineDisk;
use super::gateway::{GatewayMachine, Gateways};
use super::joins::authority;
use super::machines::Machines;
use super::mutation::Mutation;
use super::network::{GATEWAYS_FROM, Network};
use super::node::{Machine, World, address};
use super::operator::Operator;
use super::settings::{self, Settings};
use super::stores::Outside;
use super::theme::Theme;
use super::trace::Trace;
use crate::clients;
use crate::clients::cluster::AccessKey;
use crate::clients::reach::Reach;
use crate::random::mix;
use parking_lot::Mutex;
use ringfort_admin_api::client::AdminClient;
use ringfort_catalog::NewKey;
use ringfort_catalog::Role;
use ringfort_engine::Engine;
use ringfort_ring::assign::first_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The access key of all clients.
pub(super) const ACCESS_KEY: &str = "RFSIMULATION";
/// Its secret.
pub(super) const SECRET_KEY: &str = "a-secret-that-all-may-know";

/// Where a disk sits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bay {
    pub(super) machine: usize,
    pub(super) slot: usize,
}

/// The cluster.
pub struct Cluster {
    /// What its processes share.
    pub world: World,
    /// The storage nodes.
    pub machines: Machines,
    /// The gateways.
    pub gateways: Arc<Gateways>,
    /// Who changes the layout.
    pub operator: Operator,
    /// The other stores.
    pub outside: Arc<Outside>,
    /// The clock of all clients.
    pub client_clock: SimulatedClock,
    /// Whether clocks ran far ahead: what an operation of such a time has left behind is garbage only when that has come.
    pub has_late_garbage: AtomicBool,
    /// A lie that its checkers must see.
    pub lie: Option<Mutation>,
    /// The disks whose logs may have lost synced bytes.
    pub(super) harmed: Mutex<BTreeSet<DiskId>>,
    /// The replicas that it is formed with.
    pub(super) replicas: u8,
    partitions: u32,
    level: Level,
    code: Option<Code>,
    has_zones: bool,
    /// Whether the only node and the only gateway are one process.
    is_one_process: bool,
}

impl Cluster {
    /// Machines on which nothing runs yet.
    #[must_use]
    pub fn new(
        seed: u64,
        settings: &Settings,
        folder: &Path,
        trace: &Trace,
        lie: Option<Mutation>,
    ) -> Self {
        ringfort_ring::invariant::enable();

        let nodes = 1..=settings.nodes;
        let id = |number: u8| NodeId::from_u128(u128::from(number));
        let cluster = ClusterId::from_u128(u128::from(seed) + 1);
        let world = World {
            cluster,
            authority: Arc::new(authority(cluster, mix(seed ^ 5))),
            network: Network::new(mix(seed ^ 1), trace.clone()),
            trace: trace.clone(),
            folder: folder.to_owned(),
            seeds: nodes.clone().map(|number| address(id(number))).collect(),
            engine: settings.engine(),
            limits: settings.limits.clone(),
            seed,
        };
        world.network.limit_pages(settings.limits.rows_per_page);
        let is_one_process = settings.theme == Theme::OneDisk;
        if is_one_process {
            world.network.share_one_process();
        }
        let start = Instant::now();
        let machine = |number| {
            let mut machine = Machine::new(&world, number, SimulatedClock::new(start));
            (1..settings.disks).for_each(|_| machine.add_disk());
            if is_one_process {
                machine
                    .disks()
                    .for_each(super::disk::MachineDisk::add_page_cache);
            }
            machine
        };
        let gateway = |number: u8| {
            let id = id(GATEWAYS_FROM + number);
            let mut machine = GatewayMachine::new(&world, id, SimulatedClock::new(start));
            let first = NodeId::from_u128(1);
            machine.zone =
                (settings.has_zones && number == 0).then(|| super::network::short(first));
            if settings.has_short_days() {
                machine.config.lifecycle_day = settings::LIFECYCLE_DAY;
            }
            Mutex::new(machine)
        };
        Self {
            operator: Operator::new(&world.network, nodes.map(id).collect()),
            machines: Machines::new(settings.nodes, machine),
            gateways: Arc::new(Gateways((0..settings.gateways).map(gateway).collect())),
            outside: Arc::new(Outside::new(seed, SimulatedClock::new(start), trace)),
            client_clock: SimulatedClock::new(start),
            has_late_garbage: AtomicBool::new(false),
            lie,
            harmed: Mutex::default(),
            replicas: match settings.nodes == 1 && settings.disks < settings::REPLICAS {
                true => 1,
                false => settings::REPLICAS,
            },
            partitions: settings.partitions,
            level: settings.level,
            code: settings.code,
            has_zones: settings.has_zones,
            is_one_process,
            world,
        }
    }

    /// Starts everything, hands the first layout to all nodes, and waits until there is an access key.
    ///
    /// # Errors
    /// What did not come about within minutes.
    pub async fn form(&self) -> Result<(), String> {
        let mut nodes = Vec::new();
        for machine in &self.machines {
            let mut machine = machine.lock();
            machine.start()?;
            let running = machine.running.as_ref().ok_or("a node does not run")?;
            let disk = |(id, capacity_bytes)| DiskSpec { id, capacity_bytes };
            nodes.push(NodeSpec {
                id: machine.id,
                name: super::network::short(machine.id),
                address: address(machine.id),
                zone: match self.has_zones {
                    true => super::network::short(machine.id),
                    false => String::new(),
                },
                disks: running.node.disks().into_iter().map(disk).collect(),
            });
        }
        let topology = Topology {
            cluster: self.world.cluster,
            replicas: self.replicas,
            control: Topology::suggest_control(&nodes, 3),
            nodes,
        };
        let layout = first_layout(&topology, self.partitions);
        let mut layout = layout.map_err(|error| error.to_string())?;
        layout.level = self.level;
        if let Some(code) = self.code {
            layout = layout
                .with_first_code(code)
                .map_err(|error| error.to_string())?;
        }
        for machine in &self.machines {
            let machine = machine.lock();
            let running = machine.running.as_ref().ok_or("a node does not run")?;
            let adopted = running.process.layouts.adopt(layout.clone());
            adopted.map_err(|error| error.to_string())?;
        }
        if self.is_one_process {
            let mut machine = self.machines[0].lock();
            self.gateways.0[0].lock().clock = machine.clock.clone();
            machine.gateways = Some(Arc::clone(&self.gateways));
        }
        for gateway in &self.gateways.0 {
            gateway.lock().start();
        }
        self.make_key().await?;
        self.begin_to_lie();
        Ok(())
    }

    fn begin_to_lie(&self) {
        match self.lie {
            None | Some(Mutation::DisksThatForget) => {}
            Some(Mutation::SyncsThatLie) => {
                for machine in &self.machines[1..] {
                    machine.lock().disks().for_each(MachineDisk::lie);
                }
            }
            Some(lie) => self.world.network.lie(lie),
        }
    }

    /// Its gateways, as S3 clients reach them; `seed` decides what they draw.
    #[must_use]
    pub fn clients(&self, seed: u64) -> clients::cluster::Cluster {
        let access = AccessKey {
            id: ACCESS_KEY.to_owned(),
            secret: SECRET_KEY.to_owned(),
        };
        let reach: Arc<dyn Reach> = Arc::clone(&self.gateways) as _;
        let environment = self.client_clock.environment(seed);
        clients::cluster::Cluster::new(reach, access, environment)
    }

    /// A client of a gateway's admin API, with the admin token. It outlives the gateway's restarts.
    #[must_use]
    pub fn admin(&self, gateway: usize) -> AdminClient {
        admin::client(Arc::clone(&self.gateways), gateway)
    }

    async fn make_key(&self) -> Result<(), String> {
        let mut last = String::new();
        for _ in 0..600 {
            let gateway = {
                let machine = self.gateways.0[0].lock();
                let running = machine.running.as_ref().ok_or("no gateway runs")?;
                Arc::clone(&running.1)
            };
            let key = NewKey {
                id: Some(ACCESS_KEY.to_owned()),
                secret: Some(SECRET_KEY.to_owned()),
                name: "root".to_owned(),
                role: Role::Admin,
                buckets: None,
                owner: None,
            };
            match gateway.catalog().create_key(key).await {
                Ok(_) => return Ok(()),
                Err(error) => last = error.to_string(),
            }
            sleep(Duration::from_millis(250)).await;
        }
        Err(format!("no access key could be made: {last}"))
    }

    /// Sets every clock, the clients' too, ahead of the true time.
    pub fn set_clocks(&self, error_ms: i64) {
        for machine in &self.machines {
            machine.lock().clock.set_error_ms(error_ms);
        }
        for gateway in &self.gateways.0 {
            gateway.lock().clock.set_error_ms(error_ms);
        }
        self.client_clock.set_error_ms(error_ms);
    }

    /// The bays of all machines.
    pub(super) fn bays(&self) -> Vec<Bay> {
        let of_machine = |machine: usize| {
            let slots = self.machines[machine].lock().slots();
            (0..slots).map(move |slot| Bay { machine, slot })
        };
        (0..self.machines.len()).flat_map(of_machine).collect()
    }

    pub(super) fn disk_in(&self, bay: Bay) -> MachineDisk {
        self.machines[bay.machine].lock().disk_at(bay.slot).clone()
    }

    pub(super) fn engine_in(&self, bay: Bay) -> Option<Engine> {
        self.machines[bay.machine].lock().engine_at(bay.slot)
    }

    /// The engines of all disks that are open.
    pub(super) fn engines(&self) -> impl Iterator<Item = Engine> {
        self.bays().into_iter().filter_map(|it| self.engine_in(it))
    }

    /// The id of a disk, whatever its faults, unless it is still empty.
    pub(super) fn id_in(&self, bay: Bay) -> Option<DiskId> {
        Engine::id_in(&self.disk_in(bay).platter.copy_of_synced())
    }

    /// Sets the free space on every disk.
    pub fn leave_free(&self, bytes: u64) {
        for machine in &self.machines {
            machine.lock().leave_free(bytes);
        }
    }

    /// Starts the nodes that do not run.
    ///
    /// # Errors
    /// Why a node did not start.
    pub fn start_nodes(&self) -> Result<(), String> {
        let mut stopped = self
            .machines
            .iter()
            .filter(|it| it.lock().running.is_none());
        stopped.try_for_each(|machine| machine.lock().start())
    }

    /// Restarts every process with its clock set anew.
    pub(super) fn restart_with_clocks(&self, error_ms: i64) -> Result<(), String> {
        self.set_clocks(error_ms);
        for machine in &self.machines {
            machine.lock().crash(false);
        }
        for gateway in &self.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.start();
        }
        self.start_nodes()
    }

    /// The newest layout that any node knows.
    #[must_use]
    pub fn layout(&self) -> Option<Arc<Layout>> {
        let known = self.machines.iter().filter_map(|machine| {
            let machine = machine.lock();
            machine.running.as_ref()?.process.layouts.current()
        });
        known.max_by_key(|layout| (layout.era, layout.version))
    }
}
