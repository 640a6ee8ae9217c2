//! Assembles the storage nodes of a process: opens their folders, sets up their services and starts their jobs.
//!
//! `ringfort node` has one node, `ringfort server` one or several, and the simulation of whole clusters one per machine. The
//! caller supplies what differs: the network, the clock, how members are admitted, and when the process ends.

use crate::node::{Node, NodeConfig, NodeStartError, OpenDisk, open_os_disk};
use ringfort_control::acceptor::ControlAcceptor;
use ringfort_control::admission::{Admission, ClaimToken, IsClaimed};
use ringfort_control::announce::announce_arrival;
use ringfort_control::arrival::Arrival;
use ringfort_control::authority::Authority;
use ringfort_control::change::apply_changes;
use ringfort_control::claims::Claims;
use ringfort_control::conductor::{Conductor, ConductorSettings};
use ringfort_control::file::{FileError, create_folder};
use ringfort_control::follow::{AskLayout, follow_layout_job};
use ringfort_control::horizons::Horizons;
use ringfort_control::keyring::{Keyring, shares_device};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::plane::{ControlOptions, ControlPlane, Introduce};
use ringfort_control::raise::raise_old_store;
use ringfort_control::recover::Recoverer;
use ringfort_control::recovery::RecoveryStore;
use ringfort_control::service::{ControlDoor, ControlService};
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_jobs::JobRunner;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::authority::Authority as CertificateAuthority;
use ringfort_wire::environment::Environment;
use ringfort_wire::link::Pulse;
use ringfort_wire::local::{LocalTransport, SwitchTransport};
use ringfort_wire::transport::{BoxFuture, Service, Transport};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// Why a node cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The node's own folder, or the folder of a disk, cannot be used.
    #[error(transparent)]
    Folder(#[from] FileError),
    /// The node's disks cannot be opened.
    #[error(transparent)]
    Disks(#[from] NodeStartError),
}

/// A node whose folder and disks are open, but which is not reachable yet.
#[derive(Debug)]
pub struct OpenNode {
    node: Arc<Node>,
    folder: PathBuf,
    acceptor: Arc<ControlAcceptor>,
    /// Whether the node's folder is on the same file system as one of its disks.
    shares_device: bool,
}

impl OpenNode {
    /// Opens a node in its `folder`. `layouts` is shared by the whole process. Blocks, like [`Node::open`].
    ///
    /// Call this before the process gets its first layout. A node that votes on layouts keeps its Paxos promises in a file, which
    /// this call creates. If the call finds a layout but no such file, the node may have voted before, so it is assumed to have
    /// lost its promises.
    ///
    /// # Errors
    /// As [`Node::open`], and if a folder cannot be used.
    pub fn open(
        folder: &Path,
        config: NodeConfig,
        environment: Environment,
        layouts: &Arc<LayoutStore>,
    ) -> Result<Self, OpenError> {
        Self::open_on(Arc::new(open_os_disk), folder, config, environment, layouts)
    }

    /// As [`OpenNode::open`], on disks that the caller supplies.
    ///
    /// # Errors
    /// As [`OpenNode::open`].
    pub fn open_on(
        disks: OpenDisk,
        folder: &Path,
        config: NodeConfig,
        environment: Environment,
        layouts: &Arc<LayoutStore>,
    ) -> Result<Self, OpenError> {
        create_folder(folder)?;
        let acceptor = ControlAcceptor::open(folder, config.id, Arc::clone(layouts))?;
        let present = config
            .disks
            .iter()
            .filter(|it| !config.awaited.contains(it));
        for disk in present.clone() {
            create_folder(disk)?;
        }
        let shares_device = shares_device(folder, present);

        let node = Node::open_on(disks, config, environment, layouts.subscribe())?;
        Ok(Self {
            node,
            folder: folder.to_owned(),
            acceptor: Arc::new(acceptor),
            shares_device,
        })
    }

    /// The node.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }
}

/// The options for assembling the nodes of a process.
pub struct Options {
    /// The process's folder.
    pub folder: PathBuf,
    /// Where the process keeps the layout.
    pub layouts: Arc<LayoutStore>,
    /// Time and randomness.
    pub environment: Environment,
    /// How to reach the cluster's other processes, or `None` if this is the only one. In that case the assembly starts no job to
    /// ping the nodes, because the gateway in this process does that.
    pub others: Option<Others>,
    /// The settings of the coordinator, through which repairs read and write on a majority of the replicas.
    pub coordinator: CoordinatorOptions,
    /// The settings of the conductor, the job that watches the cluster's health and moves partitions between disks.
    pub conductor: ConductorSettings,
}

/// How a process reaches the other processes of its cluster.
pub struct Others {
    /// Carries requests to the other processes.
    pub transport: Arc<dyn Transport>,
    /// Tells the transport the address of a node that is not in a layout yet.
    pub introduce: Introduce,
    /// Asks an address for a newer layout.
    pub ask_layout: AskLayout,
    /// The addresses of other processes that are known at startup.
    pub seeds: Vec<String>,
    /// Where the others reach this process.
    pub own_address: String,
    /// This process's former address, if an operator has declared that it has moved for good.
    pub moved_from: Option<String>,
    /// Whether a gateway in this process already pings the cluster's nodes. If not, the assembly starts a job for that.
    pub is_watched: bool,
}

/// What a node needs to admit new processes to the cluster.
pub struct Admitting {
    /// Admits the nodes that join before the cluster has a layout. Only the node that founds the cluster has it.
    pub authority: Option<Arc<Authority>>,
    /// The cluster's certificate authority, if the node already holds it.
    pub held: Option<Arc<CertificateAuthority>>,
    /// The SHA-256 of the certificate authority's certificate.
    pub authority_sha256: [u8; 32],
    /// The SHA-256 of the admin token.
    pub admin_token_hash: [u8; 32],
    /// Decides whether a join token may be used.
    pub claim: ClaimToken,
    /// Tells whether a request to join repeats an earlier one.
    pub is_claimed: IsClaimed,
}

/// What the nodes of a process share.
pub struct Assembly {
    options: Options,
    local: Arc<LocalTransport>,
    transport: Arc<dyn Transport>,
    plane: ControlPlane,
    horizons: Arc<Horizons>,
    coordinator: Arc<Coordinator>,
    raise_obstacle: watch::Sender<String>,
}

/// A started node, with its request handler and background jobs. The node is ready to serve once the caller runs `jobs`.
pub struct Started {
    /// The node.
    pub node: Arc<Node>,
    /// Handles all requests to the node.
    pub service: Arc<dyn Service>,
    /// Admits new members.
    pub admission: Option<Arc<Admission>>,
    /// The forced recoveries (`unsafe-recover`) that the node has accepted or heard of.
    pub recovery: Arc<RecoveryStore>,
    /// The node's background jobs. Run each in its own task until the process ends.
    pub jobs: Vec<BoxFuture<()>>,
}

impl Assembly {
    /// Starts an assembly; `nodes` must be all the nodes of the process.
    ///
    /// # Errors
    /// If one of the process's files cannot be read.
    pub fn new(nodes: &[OpenNode], options: Options) -> Result<Self, FileError> {
        let horizons = Arc::new(Horizons::open(&options.folder)?);
        let local = LocalTransport::new();
        let (transport, introduce): (Arc<dyn Transport>, Introduce) = match &options.others {
            None => (
                Arc::clone(&local) as Arc<dyn Transport>,
                Arc::new(|_: NodeId, _: &str| {}),
            ),
            Some(others) => (
                SwitchTransport::new(Arc::clone(&local), Arc::clone(&others.transport)),
                Arc::clone(&others.introduce),
            ),
        };

        let acceptors = nodes.iter().map(|node| Arc::clone(&node.acceptor));
        let plane = ControlPlane::new(
            Arc::clone(&options.layouts),
            acceptors.collect(),
            Arc::clone(&transport),
            introduce,
            options.environment.clone(),
            ControlOptions::default(),
        );
        let coordinator = Arc::new(Coordinator::new(
            Arc::clone(&transport),
            options.layouts.subscribe_served(),
            options.environment.clone(),
            options.coordinator.clone(),
        ));

        Ok(Self {
            options,
            local,
            transport,
            plane,
            horizons,
            coordinator,
            raise_obstacle: watch::Sender::default(),
        })
    }

    /// Returns the process's coordinator, which reads and writes on a majority of the replicas. A gateway in this process may use
    /// it too.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        &self.coordinator
    }

    /// Says what keeps an older store from being raised to this release's lowest feature level. Empty if nothing is known to.
    pub fn raise_obstacle(&self) -> &watch::Sender<String> {
        &self.raise_obstacle
    }

    /// Returns the service behind `unsafe-recover`, with which an operator revives a cluster that has lost a majority.
    pub fn recoverer(&self) -> Recoverer {
        Recoverer {
            layouts: Arc::clone(&self.options.layouts),
            plane: self.plane.clone(),
            transport: Arc::clone(&self.transport),
            environment: self.options.environment.clone(),
        }
    }

    /// Starts a node, and makes it reachable within the process.
    ///
    /// Pass `admitting` if this node should admit new members to the cluster. `stops` must turn true when the process ends.
    ///
    /// # Errors
    /// If one of the node's files cannot be read.
    pub fn start(
        &self,
        open: OpenNode,
        admitting: Option<Admitting>,
        stops: &watch::Receiver<bool>,
    ) -> Result<Started, FileError> {
        let recovery = RecoveryStore::open(&open.folder, Arc::clone(&self.options.layouts))?;
        let recovery = Arc::new(recovery);

        let mut jobs = self.jobs_of(&open.node, stops);
        if let Some(arrival) = self.arrival(open.node.id()) {
            open.acceptor.set_arrival(arrival.clone())?;
            open.node.set_arrival(arrival.clone());
            jobs.push(self.announce_arrival(&open.node, arrival, stops));
        }

        let authority = admitting.as_ref().and_then(|by| by.authority.clone());
        let keyring = Arc::new(Keyring::new(
            &open.folder,
            &self.options.layouts,
            open.shares_device,
        ));
        jobs.push(self.copy_keys(open.node.id(), Arc::clone(&keyring), stops));
        let mut service = ControlService::new(open.node.clone(), authority)
            .with_keyring(keyring)
            .with_control(self.door(&open, &recovery));

        let admission = admitting.map(|by| Arc::new(self.admission(&open, by)));
        if let Some(admission) = &admission {
            service = service.with_admission(Arc::clone(admission));
            let admission = Arc::clone(admission);
            let transport = Arc::clone(&self.transport);
            let runner = self.coordinator.jobs().for_node(open.node.id());
            jobs.push(supervised(
                &runner,
                "fetch-authority",
                stops,
                move |stops| Arc::clone(&admission).keep(Arc::clone(&transport), stops),
            ));
        }

        let service: Arc<dyn Service> = Arc::new(service);
        self.local.insert(open.node.id(), Arc::clone(&service));
        Ok(Started {
            node: open.node,
            service,
            admission,
            recovery,
            jobs,
        })
    }

    fn arrival(&self, node: NodeId) -> Option<Arrival> {
        self.options.others.as_ref().map(|others| Arrival {
            node,
            address: others.own_address.clone(),
            moved_from: others.moved_from.clone(),
        })
    }

    /// Fails with a message for the operator if this node would take the place of a node that is still running. Await this
    /// before the node runs any job or serves any request.
    pub fn check_alone(&self, node: NodeId) -> BoxFuture<Result<(), String>> {
        let ask = self
            .options
            .others
            .as_ref()
            .map(|it| Arc::clone(&it.ask_layout));
        let known = (self.arrival(node), self.options.layouts.current(), ask);
        Box::pin(async move {
            match known {
                (Some(arrival), Some(layout), Some(ask)) => {
                    arrival.check_alone(&layout, &ask).await
                }
                _ => Ok(()),
            }
        })
    }

    fn announce_arrival(
        &self,
        node: &Arc<Node>,
        arrival: Arrival,
        stops: &watch::Receiver<bool>,
    ) -> BoxFuture<()> {
        let reported = Arc::downgrade(node);
        self.coordinator.add_reporter(move |report| {
            report.arrival = reported.upgrade().and_then(|it| it.arrival_advice());
        });
        let runner = self.coordinator.jobs().for_node(node.id());
        let plane = self.plane.clone();
        let layouts = Arc::clone(&self.options.layouts);
        let wanted = self.coordinator.layout_wanted();
        let shared = (plane, layouts, wanted, arrival, Arc::clone(node));
        supervised(&runner, "announce-address", stops, move |mut stops| {
            let (plane, layouts, wanted, arrival, node) = shared.clone();
            async move {
                let proof = |layout: &Layout| node.disk_proof(layout);
                tokio::select! {
                    () = announce_arrival(&plane, &layouts, &wanted, &arrival, &proof) => {}
                    _ = stops.wait_for(|ends| *ends) => {}
                }
            }
        })
    }

    /// The jobs that all nodes of the process share. Each runs in its own task until the process ends.
    pub fn jobs(self, stops: &watch::Receiver<bool>) -> Vec<BoxFuture<()>> {
        let runner = self.coordinator.jobs().clone();
        let layouts = Arc::clone(&self.options.layouts);
        let mut jobs = vec![
            raise_old_store(
                self.plane.clone(),
                layouts,
                self.raise_obstacle,
                stops.clone(),
            ),
            supervised(&runner, "publish-layout", stops, move |stops| {
                self.plane.clone().run(stops)
            }),
            supervised(&runner, "store-horizons", stops, move |stops| {
                Arc::clone(&self.horizons).keep_up(stops)
            }),
        ];

        if let Some(others) = self.options.others {
            jobs.push(follow_layout_job(
                &runner,
                self.options.layouts,
                others.seeds,
                Some(others.own_address),
                self.coordinator.layout_wanted(),
                others.ask_layout,
                stops.clone(),
            ));
            if !others.is_watched {
                jobs.push(supervised(&runner, "watch-nodes", stops, move |stops| {
                    let coordinator = Arc::clone(&self.coordinator);
                    async move { coordinator.watch_nodes(stops).await }
                }));
            }
        }
        jobs
    }

    /// Builds the handler for a node's incoming requests about the cluster layout, such as votes on a new layout.
    fn door(&self, open: &OpenNode, recovery: &Arc<RecoveryStore>) -> ControlDoor {
        let layouts = &self.options.layouts;
        ControlDoor {
            acceptor: Arc::clone(&open.acceptor),
            layouts: Arc::clone(layouts),
            plane: self.plane.clone(),
            changer: apply_changes(self.plane.clone(), open.node.conductor_view()),
            claims: Claims::new(
                open.node.id(),
                self.plane.clone(),
                Arc::clone(layouts),
                Arc::clone(&self.transport),
                Arc::clone(&self.horizons),
            ),
            recovery: Arc::clone(recovery),
        }
    }

    fn admission(&self, open: &OpenNode, by: Admitting) -> Admission {
        let address = self.options.others.as_ref().map(|it| &it.own_address);
        Admission {
            folder: open.folder.clone(),
            node: open.node.id(),
            address: address.cloned().unwrap_or_default(),
            authority_sha256: by.authority_sha256,
            admin_token_hash: by.admin_token_hash,
            layouts: Arc::clone(&self.options.layouts),
            plane: self.plane.clone(),
            claim: by.claim,
            is_claimed: by.is_claimed,
            environment: self.options.environment.clone(),
            held: by.held.map_or_else(OnceLock::new, OnceLock::from),
        }
    }

    fn copy_keys(
        &self,
        node: NodeId,
        keyring: Arc<Keyring>,
        stops: &watch::Receiver<bool>,
    ) -> BoxFuture<()> {
        let layouts = Arc::clone(&self.options.layouts);
        let transport = Arc::clone(&self.transport);
        let pulse = Pulse::new(self.options.environment.now_ms());
        let runner = self.coordinator.jobs().for_node(node);
        supervised(&runner, "copy-keys", stops, move |stops| {
            let layouts = Arc::clone(&layouts);
            let transport = Arc::clone(&transport);
            Arc::clone(&keyring).replicate(node, layouts, transport, pulse, stops)
        })
    }

    /// A node's jobs: watching the other nodes, announcing its disks, and maintaining them.
    fn jobs_of(&self, node: &Arc<Node>, stops: &watch::Receiver<bool>) -> Vec<BoxFuture<()>> {
        let conductor = Conductor::new(
            node.id(),
            Arc::clone(&self.options.layouts),
            self.plane.clone(),
            Arc::clone(&self.transport),
            self.options.environment.clone(),
            Arc::clone(&self.horizons),
            self.options.conductor.clone(),
        )
        .with_arrival(self.arrival(node.id()))
        .with_view(node.conductor_view());

        let runner = self.coordinator.jobs().for_node(node.id());
        let plane = self.plane.clone();
        let layouts = Arc::clone(&self.options.layouts);
        let announced = Arc::clone(node);
        let monitored = Arc::clone(node);
        let node = Arc::clone(node);
        let transport = Arc::clone(&self.transport);
        let coordinator = Arc::clone(&self.coordinator);
        let until = stops.clone();
        vec![
            supervised(&runner, "conductor", stops, move |stops| {
                conductor.clone().run(stops)
            }),
            supervised(&runner, "announce-disks", stops, move |stops| {
                Arc::clone(&announced).announce_disks(plane.clone(), Arc::clone(&layouts), stops)
            }),
            supervised(&runner, "monitor-disks", stops, move |stops| {
                Arc::clone(&monitored).monitor_disks(stops)
            }),
            Box::pin(async move { node.run(transport, coordinator, until).await }),
        ]
    }
}

/// Wraps a background job so that `runner` supervises it. The job is given `stops`, and must end by itself when that turns true.
fn supervised<F: Future<Output = ()> + Send + 'static>(
    runner: &JobRunner,
    name: &'static str,
    stops: &watch::Receiver<bool>,
    start: impl Fn(watch::Receiver<bool>) -> F + Send + 'static,
) -> BoxFuture<()> {
    let stops = stops.clone();
    runner.supervise(name, move || start(stops.clone()))
}
