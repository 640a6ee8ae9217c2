//! `ringfort gateway`: an S3 gateway as a separate process. It keeps no data but its certificate and the layout;
//! there may be any number of them.

use crate::drain::{DrainOptions, Signals};
use crate::failure::Failure;
use crate::folder::first_secret::FirstSecret;
use crate::folder::{self, admin_token, remembered_path};
use crate::listen::{check_distinct, or_loopback};
use crate::machine::MACHINE;
use crate::member::{self, Connections, Credentials, Membership, removed};
use crate::missing::{self, MissingFolders};
use crate::settings::gateway::{GatewayFlags, with_gateway_settings, with_nothing_else};
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{self, DurationArg, data_folder, listen_at, read_listen_at};
use crate::startup::{self, Parts, Plan, Process, ProcessKind};
use clap::Args;
use ringfort_control::file::{FolderLock, Secrecy};
use ringfort_control::follow::follow_layout_job;
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_wire::join::Applicant;
use ringfort_wire::message::Role;
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Transport;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

with_gateway_settings! { with_nothing_else! {
    /// How a gateway is run. Every flag is also a variable, and a key of the settings file; where it listens is
    /// remembered in the folder.
    #[derive(Args, Clone, Debug, Default, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
    struct GatewayArgs {
        /// A TOML file with these settings; flags and variables take precedence
        #[arg(long, env = "RINGFORT_CONFIG")]
        #[serde(skip)]
        pub(crate) config: Option<PathBuf>,
        /// Validate the settings and exit
        #[arg(long)]
        #[serde(skip)]
        pub check: bool,
        /// Where S3 is served [default: 127.0.0.1:9000]
        #[arg(long, env = "RINGFORT_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub(crate) listen: Option<SocketAddr>,
        /// Where the admin API, /metrics and /health are served [default: 127.0.0.1:9001]
        #[arg(long, env = "RINGFORT_ADMIN_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub(crate) admin_listen: Option<SocketAddr>,
        /// The data folder; it contains the certificate and the layout
        #[arg(long, env = "RINGFORT_DATA")]
        data: Option<PathBuf>,
        /// The gateway's name [default: gateway- and 8 digits of its id]
        #[arg(long, env = "RINGFORT_NAME")]
        name: Option<String>,
        /// The gateway's zone: reads prefer the nodes in it
        #[arg(long, env = "RINGFORT_ZONE")]
        #[serde(skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
        /// An address to try for nodes that have moved, HOST:PORT (repeatable); needed only if most of them have
        #[arg(long, env = "RINGFORT_PEER", value_delimiter = ',')]
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[serde(deserialize_with = "crate::settings::read_names")]
        peer: Vec<String>,
        /// The join token; needed only to join a cluster
        #[arg(long, env = "RINGFORT_JOIN", hide_env_values = true)]
        join: Option<String>,
        /// A file that contains the join token
        #[arg(long, env = "RINGFORT_JOIN_FILE")]
        join_file: Option<PathBuf>,
        /// How long new requests are accepted after SIGTERM, while /health/ready is 503 [default: 0s]
        #[arg(long, env = "RINGFORT_DRAIN_DELAY")]
        drain_delay: Option<DurationArg>,
        /// How long requests in progress may take after that [default: 30s]
        #[arg(long, env = "RINGFORT_DRAIN_TIMEOUT")]
        drain_timeout: Option<DurationArg>,
    }
}}

/// Returns the settings, the defaults that the gateway has joined with, and its folder.
fn layers(flags: GatewayArgs) -> Result<(GatewayArgs, GatewayFlags, PathBuf), Failure> {
    let said = match &flags.config {
        Some(path) => settings::layered(&[&flags, &settings::read_file(path)?])?,
        None => flags,
    };
    let data = data_folder(said.data.as_ref())?;
    // Before anything of the folder is read: the settings of another role would look like damage.
    member::load(&data, Role::Gateway)?;
    let mut kept: GatewayArgs = folder::read_json(&remembered_path(&data))?.unwrap_or_default();
    // The remembered region and base domain are only defaults, so values that a later start has recorded take precedence.
    let defaults = GatewayFlags {
        region: kept.region.take(),
        base_domain: std::mem::take(&mut kept.base_domain),
        ..GatewayFlags::default()
    };
    Ok((settings::layered(&[&said, &kept])?, defaults, data))
}

/// Runs until a signal.
#[boxed(?Send)]
pub async fn run(flags: GatewayArgs) -> Result<ExitCode, Failure> {
    startup::run::<GatewayProcess>(flags.check, flags).await
}

struct GatewayProcess {
    args: GatewayArgs,
    listen: SocketAddr,
    credentials: Credentials,
}

impl ProcessKind for GatewayProcess {
    type Flags = GatewayArgs;
    type Folder = (ClusterId, NodeId);
    const FIRST_WAIT: &'static str = "it has just started";

    fn plan(flags: GatewayArgs) -> Result<(Self, Plan), Failure> {
        let (args, defaults, data) = layers(flags)?;
        MissingFolders::find(std::slice::from_ref(&data), &data)?;
        let listen = or_loopback(args.listen, 9000);
        let admin_listen = or_loopback(args.admin_listen, 9001);
        let drain = DrainOptions::new(args.drain_delay, args.drain_timeout);
        let s3 = Some(("--listen", listen));
        let mut plan = Plan::new(
            data,
            s3,
            admin_listen,
            (&GatewayFlags::from(&args), &defaults),
            drain,
        )?;
        let mut variables = MinioVariables::of_process();
        plan.add_providers(&mut variables, false)?;
        variables.warn_of_unused();
        plan.coordinator.zone = args.zone.clone().filter(|zone| !zone.is_empty());
        let token = args.join.as_deref();
        let file = args.join_file.as_deref();
        let credentials = Credentials::read(&plan.data, Role::Gateway, token, file)?;
        crate::node::check_peers(&args.peer, None)?;
        check_distinct(&[
            ("--listen", Some(listen)),
            ("--admin-listen", Some(admin_listen)),
            ("--website-listen", args.website_listen),
        ])?;
        let gateway = Self {
            args,
            listen,
            credentials,
        };
        Ok((gateway, plan))
    }

    fn check(&mut self, _: &Plan) -> Result<(), Failure> {
        self.credentials.check()
    }

    async fn open_folder(
        &mut self,
        plan: &mut Plan,
    ) -> Result<(FolderLock, Self::Folder), Failure> {
        let cluster = self.credentials.cluster()?;
        let lock = folder::open(&plan.data)?;
        plan.fit_open_files(0);
        let id = member::own_id(&plan.data, &plan.environment)?;
        Ok((lock, (cluster, id)))
    }

    async fn assemble(
        &mut self,
        (cluster, id): Self::Folder,
        process: &Process,
        signals: &mut Signals,
    ) -> Result<Option<Parts>, Failure> {
        let applicant = Applicant {
            role: Role::Gateway,
            id,
            name: member::name(self.args.name.as_deref(), Role::Gateway, id),
            address: String::new(),
            zone: String::new(),
            disks: Vec::new(),
        };
        let remember = || self.remember(&process.plan, &applicant.name);
        let joining = self
            .credentials
            .join(&applicant, signals, &process.admin, remember);
        let Some(membership) = joining.await? else {
            return Ok(None);
        };
        missing::record(std::slice::from_ref(&process.plan.data));
        let layouts = LayoutStore::open(&process.plan.data, cluster).map_err(Failure::start)?;
        let layouts = Arc::new(layouts);
        let mut parts = self.connect(process, &membership, &layouts)?;
        parts.ready = removed::unless_revoked(&layouts, id, parts.ready);
        let coordinator = parts.gateway.coordinator();
        let reporter = Coordinator::clone(coordinator);
        coordinator
            .jobs()
            .spawn("report-jobs", &process.stops, move || {
                reporter.clone().report_jobs(id, applicant.name.clone())
            });
        let secret = FirstSecret::of_member(&process.plan.data, true);
        secret.start(&parts.gateway, &process.stops).await;
        Ok(Some(parts))
    }

    async fn announce(&self, process: &Process, _: &Parts) {
        let console = process.endpoint.console();
        tracing::info!(listen = %self.listen, admin = %process.plan.admin_listen, %console, "the gateway is running");
    }
}

impl GatewayProcess {
    /// Saves what later starts reuse.
    fn remember(&self, plan: &Plan, name: &str) -> Result<(), Failure> {
        let kept = GatewayArgs {
            listen: Some(self.listen),
            admin_listen: Some(plan.admin_listen),
            name: Some(name.to_owned()),
            ..GatewayArgs::default()
        };
        folder::write_json(&remembered_path(&plan.data), &kept, Secrecy::Plain)
    }

    /// Connects to the nodes, and follows their layout.
    fn connect(
        &self,
        process: &Process,
        membership: &Membership,
        layouts: &Arc<LayoutStore>,
    ) -> Result<Parts, Failure> {
        let options = MACHINE.client();
        let plan = &process.plan;
        let connections = Connections::new(&plan.data, layouts, &plan.environment, options)?;
        let coordinator = Coordinator::new(
            Arc::clone(&connections.transport) as Arc<dyn Transport>,
            layouts.subscribe_served(),
            process.plan.environment.clone(),
            plan.coordinator.clone(),
        );
        connections.follow_addresses(coordinator.jobs(), layouts, &self.args.peer);
        spawn_boxed(follow_layout_job(
            coordinator.jobs(),
            Arc::clone(layouts),
            membership.seeds.clone(),
            None,
            coordinator.layout_wanted(),
            member::ask_layout(connections.transport),
            process.stops.clone(),
        ));
        let token_hash = admin_token::settle(&plan.data, membership.admin_token_hash()?)?;
        let access = admin_token::access(token_hash, Some(&connections.identity));
        Ok(Parts::new(plan, layouts, Arc::new(coordinator), access))
    }
}
