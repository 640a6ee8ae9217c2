//! The steps that all kinds of process share.

use super::Plan;
use crate::failure::Failure;
use crate::folder::{admin_endpoint, admin_token};
use crate::listen::s3::{S3Listeners, S3Server, gateway_ready};
use crate::listen::tls::Tls;
use crate::listen::{self, AdminListener, Endpoint, ReadinessCheck};
use crate::metrics::{self, Metrics};
use axum::{Extension, Router};
use metrics_exporter_prometheus::PrometheusHandle;
use ringfort_admin_server::{AdminAccess, HealthSampler, JoinTokens, Recover};
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::Coordinator;
use ringfort_gateway::Gateway;
use ringfort_jobs::JobRunner;
use ringfort_storage_node::node::Node;
use ringfort_tls::{Acceptor, Served};
use ringfort_wire::foreign::ForeignCalls;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A process whose ports are bound.
pub(crate) struct Process {
    pub(crate) plan: Plan,
    pub(crate) endpoint: Endpoint,
    pub(crate) admin: AdminListener,
    /// Until S3 is served.
    pub(crate) s3: Option<S3Listeners>,
    /// Turns true once all requests have ended. Jobs and the admin port stop then.
    pub(crate) stops: watch::Receiver<bool>,
    stop: watch::Sender<bool>,
    /// Closes the port for other processes.
    pub(super) stop_peers: watch::Sender<bool>,
    acceptor: Option<Acceptor>,
    pub(super) certificates: Option<Arc<Served>>,
    recorder: PrometheusHandle,
    /// The jobs that start before there is a coordinator.
    early_jobs: JobRunner,
}

/// What answers on the ports of a process.
pub(crate) struct Parts {
    /// Also without S3: the admin API needs it.
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) ready: ReadinessCheck,
    access: AdminAccess,
    pub(super) layouts: Arc<LayoutStore>,
    /// What keeps this process's nodes from raising an older store.
    pub(super) raise_obstacle: watch::Sender<String>,
    pub(crate) nodes: Vec<Arc<Node>>,
    pub(crate) join_tokens: Option<JoinTokens>,
    pub(crate) recovery: Option<Arc<dyn Recover>>,
    /// The task that answers other processes.
    pub(super) serving_peers: Option<JoinHandle<()>>,
    pub(super) foreign: Arc<ForeignCalls>,
}

impl Parts {
    /// A gateway without storage nodes.
    pub(crate) fn new(
        plan: &Plan,
        layouts: &Arc<LayoutStore>,
        coordinator: Arc<Coordinator>,
        access: AdminAccess,
    ) -> Self {
        let gateway = Gateway::new(coordinator, plan.gateway.clone());
        Self {
            ready: gateway_ready(&gateway),
            gateway,
            access,
            layouts: Arc::clone(layouts),
            raise_obstacle: watch::Sender::default(),
            nodes: Vec::new(),
            join_tokens: None,
            recovery: None,
            serving_peers: None,
            foreign: Arc::default(),
        }
    }
}

impl Process {
    /// Reads the certificates, binds the ports, and starts to count. The admin port says that the process `waits`.
    pub(super) async fn listen(mut plan: Plan, waits: &str) -> Result<Self, Failure> {
        // mimalloc, which is built without huge pages, has turned them off for the whole process.
        if let Err(error) = ringfort_os::allow_huge_pages() {
            tracing::debug!(%error, "cannot use huge pages");
        }
        let tls = open_tls(&plan)?;
        let acceptor = tls.as_ref().map(Tls::acceptor);
        let certificates = tls.as_ref().map(|it| Arc::clone(&it.served));
        let s3 = match bind_s3(&mut plan).await? {
            Some(s3) if plan.has_takeover => Some(s3.announce_takeover(acceptor.clone()).await?),
            s3 => s3,
        };
        let admin = listen::bind("--admin-listen", plan.admin_listen).await?;
        admin_endpoint::record(&plan.data, &admin, tls.as_ref());
        let admin_address = admin.local_addr().map_err(Failure::failed)?;
        plan.gateway.console_address = Some(admin_address);
        plan.gateway.certificates.clone_from(&certificates);
        let endpoint = Endpoint::new(
            s3.as_ref().map(S3Listeners::address),
            admin_address,
            tls.as_ref(),
        );
        let (stop, stops) = watch::channel(false);
        let admin = AdminListener::open(admin, acceptor.clone(), waits, stops.clone());
        let recorder = metrics::install()?;
        let early_jobs = JobRunner::default();
        crate::output::start_reporting(&early_jobs, &stops);
        if let Some(tls) = tls {
            tls.start_reloading(&early_jobs, plan.environment.clone(), &stops);
        }
        Ok(Self {
            plan,
            endpoint,
            admin,
            s3,
            stops,
            stop,
            stop_peers: watch::Sender::new(false),
            acceptor,
            certificates,
            recorder,
            early_jobs,
        })
    }

    /// Starts the gateway's background jobs. A process without S3 only records damage and keeps its Vault token alive.
    pub(super) fn start_jobs(&self, parts: &Parts) {
        match self.plan.s3_listen {
            Some(_) => parts.gateway.start_background(&self.stops),
            None => parts.gateway.start_common_jobs(false, &self.stops),
        }
        admin_token::report_if_stale(&parts.access, &parts.gateway, &self.stops);
        parts.gateway.coordinator().jobs().adopt(&self.early_jobs);
        super::surroundings::watch(self, parts);
    }

    /// Returns the routes of the admin port: the API, metrics and health checks.
    pub(super) fn start_admin_api(&self, parts: &Parts) -> Router {
        let state = self.plan.admin.clone().start(
            &parts.gateway,
            parts.access.clone(),
            parts.join_tokens.clone(),
            parts.recovery.clone(),
        );
        let sampler = HealthSampler::new(state.clone(), Arc::clone(&parts.foreign));
        let metrics = Metrics::new(self.recorder.clone(), parts.nodes.clone(), sampler);
        metrics.start_upkeep(parts.gateway.coordinator().jobs(), &self.stops);
        let api = ringfort_admin_server::router(state).layer(Extension(Arc::clone(&parts.foreign)));
        listen::routes(api, metrics, Arc::clone(&parts.ready))
    }

    /// Serves S3 and websites, if the process has those ports.
    pub(super) async fn serve_s3(&mut self, parts: &Parts) -> Result<Option<S3Server>, Failure> {
        let Some(listeners) = self.s3.take() else {
            return Ok(None);
        };
        let server = listeners.serve(&parts.gateway, self.acceptor.clone());
        server.await.map(Some)
    }

    /// Closes the ports and waits for requests in progress. These need the jobs and the disks, which therefore stop last.
    pub(super) async fn stop(&self, parts: &mut Parts, s3: Option<S3Server>) {
        self.stop_peers.send_replace(true);
        if let Some(s3) = s3 {
            // Send a last report, so that the cluster knows this gateway stopped on purpose and does not list it as missing.
            tokio::join!(s3.shutdown(), parts.gateway.coordinator().send_report());
        }
        // A cluster that stops as a whole has no quorum left. The last seconds' uses of keys are not worth a longer wait.
        let saving = parts.gateway.catalog().save_sightings();
        drop(tokio::time::timeout(std::time::Duration::from_secs(1), saving).await);
        self.flush_audit_log().await;
        if let Some(serving) = &mut parts.serving_peers
            && let Err(error) = serving.await
        {
            tracing::error!(%error, "serving other processes failed");
        }
        self.stop.send_replace(true);
        for node in &parts.nodes {
            node.shutdown().await;
        }
    }
}

fn open_tls(plan: &Plan) -> Result<Option<Tls>, Failure> {
    let s3 = plan.s3_listen.map(|(_, address)| address);
    let addresses: Vec<_> = s3.into_iter().chain([plan.admin_listen]).collect();
    let names = plan.flags.tls_names(&addresses);
    plan.tls.open(&plan.data, &names, &plan.environment)
}

async fn bind_s3(plan: &mut Plan) -> Result<Option<S3Listeners>, Failure> {
    let Some((flag, address)) = plan.s3_listen else {
        return Ok(None);
    };
    let flags = &plan.flags;
    let s3 = S3Listeners::bind(flag, address, flags.website_listen, &flags.website_domain).await?;
    plan.admin.advertise(&s3);
    Ok(Some(s3))
}
