//! Starts the storage nodes of a process, for `ringfort node` and `ringfort server`.

use super::{Parts, Process};
use crate::failure::Failure;
use crate::folder::admin_token;
use crate::listen::ReservedListener;
use crate::machine::MACHINE;
use crate::member::join_tokens::{claim_token, is_claimed, join_tokens};
use crate::member::recovery::{NodeRecovery, raise_after_restores, report_stranded};
use crate::member::{self, Connections};
use crate::settings::storage::StorageSettings;
use ringfort_catalog::Catalog;
use ringfort_control::authority::Authority;
use ringfort_control::layout_store::LayoutStore;
use ringfort_storage_node::assembly::{Admitting, Assembly, OpenNode, Options, Others};
use ringfort_wire::authority::Authority as CertificateAuthority;
use ringfort_wire::server::{ServerOptions, serve};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::{Service, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// How long a start waits until the layout has the node's address.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(1);

/// What a node needs to be one of several processes.
pub(crate) struct ClusterNetwork {
    pub(crate) listener: ReservedListener,
    /// Where the others reach the listener.
    pub(crate) address: String,
    /// The address that an operator says it has left.
    pub(crate) moved_from: Option<String>,
    /// Addresses to try for silent nodes.
    pub(crate) peers: Vec<String>,
    /// Whom to ask for the first layout.
    pub(crate) seeds: Vec<String>,
    pub(crate) connections: Connections,
    /// Admits members until there is a layout; only on the node of `cluster init`.
    pub(crate) bootstrap: Option<Arc<Authority>>,
    /// The certificate authority, if the folder holds it.
    pub(crate) authority: Option<Arc<CertificateAuthority>>,
    pub(crate) authority_sha256: [u8; 32],
}

/// Starts the nodes with their jobs, and a gateway that reaches them by function calls. With a `network` there is only one node.
pub(crate) async fn start(
    process: &Process,
    open: Vec<OpenNode>,
    settings: &StorageSettings,
    layouts: &Arc<LayoutStore>,
    network: Option<ClusterNetwork>,
    admin_token_hash: [u8; 32],
) -> Result<Parts, Failure> {
    let plan = &process.plan;
    let stops = &process.stops;
    let is_watched = plan.s3_listen.is_some();
    let options = Options {
        folder: plan.data.clone(),
        layouts: Arc::clone(layouts),
        environment: process.plan.environment.clone(),
        others: network.as_ref().map(|it| it.others(is_watched)),
        coordinator: plan.coordinator.clone(),
        conductor: settings.conductor()?,
    };
    let assembly = Assembly::new(&open, options).map_err(Failure::start)?;
    let identity = network.as_ref().map(|it| &it.connections.identity);
    let access = admin_token::access(admin_token_hash, identity);
    let mut parts = Parts::new(plan, layouts, Arc::clone(assembly.coordinator()), access);
    parts.raise_obstacle = assembly.raise_obstacle().clone();
    let catalog = parts.gateway.catalog().clone();

    spawn_boxed(raise_after_restores(catalog.clone(), Arc::clone(layouts)));
    let mut jobs = Vec::new();
    let mut service = None;
    for open in open {
        let admitting = network.as_ref();
        let admitting = admitting.map(|it| it.admitting(&catalog, admin_token_hash));
        let started = assembly.start(open, admitting, stops);
        let started = started.map_err(Failure::start)?;
        let bootstrap = network.as_ref().and_then(|it| it.bootstrap.clone());
        parts.join_tokens = started.admission.map(|it| join_tokens(bootstrap, it));
        parts.recovery = Some(Arc::new(NodeRecovery {
            recoverer: Arc::new(assembly.recoverer()),
            catalog: catalog.clone(),
            store: started.recovery,
        }));
        parts.nodes.push(started.node);
        jobs.extend(started.jobs);
        service = Some(started.service);
    }
    if let Some(network) = &network {
        // Left in place, the flag would confirm a later clone.
        if network.moved_from.as_ref() == Some(&network.address) {
            return Err(Failure::usage(
                "--moved-from is this node's present address: give its old one, or leave out the flag",
            ));
        }
        let checked = assembly.check_alone(parts.nodes[0].id()).await;
        checked.map_err(Failure::usage)?;
        let runner = assembly.coordinator().jobs();
        network
            .connections
            .follow_addresses(runner, layouts, &network.peers);
    }
    let coordinator = Arc::clone(assembly.coordinator());
    spawn_boxed(report_stranded(
        coordinator,
        parts.nodes.clone(),
        Arc::clone(layouts),
    ));
    for job in jobs.into_iter().chain(assembly.jobs(stops)) {
        spawn_boxed(job);
    }
    if let Some((network, service)) = network.zip(service) {
        parts.serving_peers = Some(network.serve(service, process, &parts).await?);
        let deadline = Instant::now() + ANNOUNCED_WITHIN;
        // A node alone moves at once. Others may not be available yet: then it continues in the background.
        let mut shown = layouts.subscribe();
        while parts.nodes[0].arrival_advice().is_some()
            && timeout_at(deadline, shown.changed()).await.is_ok()
        {}
    }
    Ok(parts)
}

impl ClusterNetwork {
    fn others(&self, is_watched: bool) -> Others {
        let transport = &self.connections.transport;
        let met = Arc::clone(transport);
        Others {
            transport: Arc::clone(transport) as Arc<dyn Transport>,
            introduce: Arc::new(move |node, address| met.set_address(node, address)),
            ask_layout: member::ask_layout(Arc::clone(transport)),
            seeds: self.seeds.clone(),
            own_address: self.address.clone(),
            moved_from: self.moved_from.clone(),
            is_watched,
        }
    }

    fn admitting(&self, catalog: &Catalog, admin_token_hash: [u8; 32]) -> Admitting {
        Admitting {
            authority: self.bootstrap.clone(),
            held: self.authority.clone(),
            authority_sha256: self.authority_sha256,
            admin_token_hash,
            claim: claim_token(catalog),
            is_claimed: is_claimed(catalog),
        }
    }

    /// Serves other processes until this one stops.
    async fn serve(
        self,
        service: Arc<dyn Service>,
        process: &Process,
        parts: &Parts,
    ) -> Result<JoinHandle<()>, Failure> {
        let listener = self.listener.open().await?;
        let Connections { identity, era, .. } = self.connections;
        let options = ServerOptions {
            drain_max: process.plan.drain.timeout,
            ..MACHINE.server(parts.nodes[0].disk_statuses().len())
        };
        let foreign = Arc::clone(&parts.foreign);
        let stops = process.stop_peers.subscribe();
        Ok(spawn_boxed(async move {
            let serving = serve(listener, &identity, service, era, foreign, options, stops);
            if let Err(error) = serving.await {
                tracing::error!(%error, "serving other processes failed");
            }
        }))
    }
}
