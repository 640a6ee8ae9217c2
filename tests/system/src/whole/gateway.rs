//! One gateway: a process that keeps nothing but a layout, and the ends of its clients' connections.

use super::admin;
use super::clock::SimulatedClock;
use super::node::{Process, World, copy_folder, folder_of};
use crate::clients::reach::{Connecting, Reach, Stream};
use crate::random::mix;
use axum::Router;
use parking_lot::Mutex;
use ringfort_admin_server::TrafficReporter;
use ringfort_catalog::Bucket;
use ringfort_control::file::create_folder;
use ringfort_control::follow::{FollowPace, follow_layout};
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::Coordinator;
use ringfort_feed::Consumer;
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_gateway::probe::{self, PortCheck};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_s3::names::BucketName;
use ringfort_server::input::setup_file::LoadedSetup;
use ringfort_wire::transport::Transport;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

/// Bytes on their way between a client and a gateway, each direction.
const PIPE_BYTES: usize = 64 << 10;

/// A machine with a gateway on it.
pub struct GatewayMachine {
    /// Its clock.
    pub clock: SimulatedClock,
    /// The settings with which it starts.
    pub config: GatewayConfig,
    /// Its `--setup`.
    pub setup: Option<Arc<LoadedSetup>>,
    /// Its `--peer` flags.
    pub peers: Vec<String>,
    /// Its `--zone`.
    pub zone: Option<String>,
    /// The process, while there is one.
    pub running: Option<(Process, Arc<Gateway>)>,
    /// Built on first use, because most processes never need it.
    admin: Option<Router>,
    consumers: Vec<Arc<dyn Consumer>>,
    id: NodeId,
    world: World,
    starts: u64,
}

impl GatewayMachine {
    /// A machine whose gateway does not run yet.
    #[must_use]
    pub fn new(world: &World, id: NodeId, clock: SimulatedClock) -> Self {
        Self {
            clock,
            config: GatewayConfig::default(),
            setup: None,
            peers: Vec::new(),
            zone: None,
            running: None,
            admin: None,
            consumers: Vec::new(),
            id,
            world: world.clone(),
            starts: 0,
        }
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Adds a consumer of change feeds to this process, and to later ones.
    pub fn register(&mut self, consumer: Arc<dyn Consumer>) {
        if let Some((_, gateway)) = &self.running {
            gateway.objects().feeds().register(Arc::clone(&consumer));
        }
        self.consumers.push(consumer);
    }

    /// Starts the gateway.
    pub fn start(&mut self) {
        let folder = folder_of(&self.world, self.id, self.starts);
        create_folder(&folder).expect("the folder of the simulation can be written");
        let own_seed = mix(self.world.seed ^ mix(u64::from(self.id.0[15]) << 32 | self.starts));
        let environment = self.clock.environment(own_seed);
        let layouts = LayoutStore::open(&folder, self.world.cluster);
        let layouts = Arc::new(layouts.expect("a gateway's layout reads back"));
        let mut process = Process::new(Arc::clone(&layouts));
        let line = self.world.network.line(self.id, process.life.clone());
        process.spawn(line.follow_addresses(&layouts, &self.peers));
        let ask = line.ask_layout();
        let mut options = self.world.limits.coordinator.clone();
        options.zone.clone_from(&self.zone);
        let coordinator = Arc::new(Coordinator::new(
            line as Arc<dyn Transport>,
            layouts.subscribe_served(),
            environment,
            options,
        ));
        let stops = process.stops();
        process.spawn(follow_layout(
            layouts,
            self.world.seeds.clone(),
            None,
            FollowPace::default(),
            coordinator.layout_wanted(),
            move |address, version| {
                let asked = ask(address, version);
                async move { asked.await.map(|(_, layout)| layout) }
            },
            stops.clone(),
        ));
        if let Some(traffic) = self.world.limits.traffic {
            let reports = traffic.reports(self.world.seed);
            process.spawn(TrafficReporter::default().run(Arc::clone(&coordinator), reports));
        }
        let gateway = Gateway::new(coordinator, self.config.clone());
        for consumer in &self.consumers {
            gateway.objects().feeds().register(Arc::clone(consumer));
        }
        gateway.start_background(&stops);
        if let Some(file) = self.setup.clone() {
            let (gateway, stops) = (Arc::clone(&gateway), stops.clone());
            process.spawn(async move {
                let applied = ringfort_server::apply_setup_at_start(&file, &gateway, &stops).await;
                applied.expect("the set-up file has no mistake");
            });
        }
        let name = super::network::short(self.id);
        process.spawn(Coordinator::clone(gateway.coordinator()).report_jobs(self.id, name));
        gateway.start_probe(own_port(&gateway, &stops), &stops);
        self.running = Some((process, gateway));
    }

    /// Starts it in the process of a node. It knows only that node's layout, also after the node has come back from a backup.
    pub(super) fn start_in_node(&mut self, layout: Option<Arc<Layout>>) -> Result<(), String> {
        self.crash();
        self.starts += 1;
        self.start();
        if let Some(((process, _), layout)) = self.running.as_ref().zip(layout) {
            let adopted = process.layouts.adopt(Layout::clone(&layout));
            adopted.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// The process dies, and its connections with it.
    pub fn crash(&mut self) {
        let Some((process, _)) = self.running.take() else {
            return;
        };
        process.kill();
        self.admin = None;
        let from = folder_of(&self.world, self.id, self.starts);
        self.starts += 1;
        let to = folder_of(&self.world, self.id, self.starts);
        copy_folder(&from, &to).expect("the folder of the simulation can be written");
    }

    /// The admin API of the process that runs now, and what tells of its death.
    pub(super) fn admin(&mut self) -> Option<(Router, watch::Receiver<bool>)> {
        let (process, gateway) = self.running.as_ref()?;
        let router = self
            .admin
            .get_or_insert_with(|| admin::router(gateway, None));
        Some((router.clone(), process.stops()))
    }

    fn connect(&mut self) -> io::Result<Box<dyn Stream>> {
        let Some((process, gateway)) = &mut self.running else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let (here, there) = tokio::io::duplex(PIPE_BYTES);
        let serving = Arc::clone(gateway).serve_connection(there, process.stops());
        process.spawn(serving);
        Ok(Box::new(here))
    }
}

fn own_port(gateway: &Arc<Gateway>, stops: &watch::Receiver<bool>) -> PortCheck {
    let (gateway, stops) = (Arc::clone(gateway), stops.clone());
    Arc::new(move || {
        let (here, there) = tokio::io::duplex(PIPE_BYTES);
        tokio::spawn(Arc::clone(&gateway).serve_connection(there, stops.clone()));
        Box::pin(probe::ask(here))
    })
}

/// The gateways of a run, as clients reach them.
pub struct Gateways(pub Vec<Mutex<GatewayMachine>>);

impl Gateways {
    /// A gateway, if it runs.
    #[must_use]
    pub fn running(&self, gateway: usize) -> Option<Arc<Gateway>> {
        Some(Arc::clone(&self.0[gateway].lock().running.as_ref()?.1))
    }

    /// The record of a bucket that must exist.
    pub(super) async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, String> {
        let gateway = self.running(0).ok_or("no gateway runs")?;
        let parsed = BucketName::parse(name).map_err(|error| error.to_string())?;
        let found = gateway.catalog().bucket_fresh(&parsed).await;
        let found = found.map_err(|error| error.to_string())?;
        found.ok_or_else(|| format!("the bucket {name} is missing"))
    }

    /// Probes a gateway as a load balancer does.
    pub(super) async fn check_ready(&self, gateway: usize) -> Result<(), String> {
        const PROBE: &[u8] = b"GET /health/ready HTTP/1.1\r\nHost: g\r\nConnection: close\r\n\r\n";
        let mut answer = String::new();
        let probe = async {
            let mut stream = self.connect(gateway).await?;
            stream.write_all(PROBE).await?;
            stream.read_to_string(&mut answer).await
        };
        probe.await.map_err(|error| error.to_string())?;
        if !answer.starts_with("HTTP/1.1 200") {
            return Err(format!("g{gateway} is not ready: {answer:?}"));
        }
        Ok(())
    }
}

impl Reach for Gateways {
    fn gateways(&self) -> usize {
        self.0.len()
    }

    fn host(&self, gateway: usize) -> String {
        format!("g{gateway}:9000")
    }

    fn connect(&self, gateway: usize) -> Connecting {
        let connected = self.0[gateway].lock().connect();
        Box::pin(async move { connected })
    }
}
