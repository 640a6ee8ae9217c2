//! Another cluster, as small and as idle as it can be: one gateway, one partition, and usually one node.

use crate::clients::cluster::Cluster as Clients;
use crate::clients::reach::{Connecting, Reach};
use crate::random::mix;
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use crate::whole::limits::Limits;
use crate::whole::node::{MachineImage, World};
use crate::whole::objects::PART_BYTES_MIN;
use crate::whole::settings::Settings;
use parking_lot::Mutex;
use ringfort_gateway::config::GatewayConfig;
use ringfort_storage_node::repair::{GarbagePace, SweepPace};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// An address behind which a cluster runs, or none.
pub(super) struct Site {
    name: &'static str,
    /// Of the first cluster.
    world: World,
    /// Of its gateway.
    config: GatewayConfig,
    /// How far its clocks are ahead.
    error_ms: i64,
    nodes: u8,
    builds: AtomicU64,
    cluster: Mutex<Option<Cluster>>,
}

impl Site {
    pub(super) fn new(name: &'static str, first: &Cluster) -> Self {
        Self {
            name,
            world: first.world.clone(),
            config: GatewayConfig::default(),
            error_ms: 0,
            nodes: 1,
            builds: AtomicU64::new(0),
            cluster: Mutex::new(None),
        }
    }

    /// The same, of a site whose gateway has these settings, and whose clocks are ahead by `error_ms`.
    pub(super) fn configured(self, config: GatewayConfig, error_ms: i64) -> Self {
        Self {
            config,
            error_ms,
            ..self
        }
    }

    /// The same, of a site with so many nodes.
    pub(super) fn with_nodes(self, nodes: u8) -> Self {
        Self { nodes, ..self }
    }

    pub(super) const fn error_ms(&self) -> i64 {
        self.error_ms
    }

    /// How many clusters have been formed here.
    pub(super) fn builds(&self) -> u64 {
        self.builds.load(Ordering::Relaxed)
    }

    pub(super) fn settings() -> Settings {
        Settings {
            nodes: 1,
            gateways: 1,
            partitions: 1,
            limits: Limits {
                garbage: GarbagePace::default(),
                sweep: SweepPace::default(),
                ..Limits::usual()
            },
            ..Settings::calm()
        }
    }

    /// Forms a new and empty cluster, in the place of any earlier one.
    pub(super) async fn build(&self) -> Result<(), String> {
        self.shut_down();
        let settings = Settings {
            nodes: self.nodes,
            ..Self::settings()
        };
        let builds = self.builds.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}-{builds}", self.name);
        let seed = (name.bytes()).fold(self.world.seed, |seed, it| mix(seed ^ u64::from(it)));
        let folder = self.world.folder.join(name);
        let cluster = Cluster::new(seed, &settings, &folder, &self.world.trace.hidden(), None);
        // Its clocks begin where those of the first cluster began.
        cluster
            .set_clocks(i64::try_from(self.world.trace.elapsed_ms()).unwrap_or(0) + self.error_ms);
        cluster.gateways.0[0].lock().config = GatewayConfig {
            part_bytes_min: PART_BYTES_MIN as u64,
            ..self.config.clone()
        };
        cluster.form().await?;
        *self.cluster.lock() = Some(cluster);
        Ok(())
    }

    pub(super) fn image(&self) -> Result<Vec<MachineImage>, String> {
        self.of_cluster(|cluster| {
            cluster
                .machines
                .iter()
                .map(|it| it.lock().image())
                .collect()
        })?
    }

    /// Restarts all its machines as they were when the images were taken.
    pub(super) async fn restore(&self, images: Vec<MachineImage>) -> Result<(), String> {
        self.of_cluster(|it| it.gateways.0[0].lock().crash())?;
        // Unlike TCP, the simulated network would hand the dead gateway's last requests to the restored node.
        sleep(Duration::from_millis(100)).await;
        self.of_cluster(|cluster| {
            cluster.gateways.0[0].lock().start();
            let mut machines = cluster.machines.iter().zip(images);
            machines.try_for_each(|(machine, image)| machine.lock().restore(image))
        })?
    }

    pub(super) fn shut_down(&self) {
        if let Some(cluster) = self.cluster.lock().take() {
            cluster.gateways.0[0].lock().crash();
            cluster
                .machines
                .iter()
                .for_each(|it| it.lock().crash(false));
        }
    }

    /// Its own clients, which no fault concerns.
    pub(super) fn clients(&self) -> Result<Clients, String> {
        self.of_cluster(|it| it.clients(0))
    }

    pub(super) fn admins(&self) -> Result<Admins, String> {
        self.of_cluster(Admins::of)
    }

    pub(super) fn of_cluster<T>(&self, get: impl FnOnce(&Cluster) -> T) -> Result<T, String> {
        let found = self.cluster.lock().as_ref().map(get);
        found.ok_or_else(|| format!("{} does not run", self.name))
    }
}

impl Reach for Site {
    fn gateways(&self) -> usize {
        1
    }

    fn host(&self, _: usize) -> String {
        self.name.to_owned()
    }

    fn connect(&self, gateway: usize) -> Connecting {
        match &*self.cluster.lock() {
            Some(cluster) => cluster.gateways.connect(gateway),
            None => Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }),
        }
    }
}
