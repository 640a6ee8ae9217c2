//! `ringfort node`: a storage node as a separate process.
//!
//! It answers members over mTLS. On its admin listener it also answers for the whole cluster, as a gateway does, and
//! the bootstrap node's brings the first access key to the catalog. With `--s3-listen` it is a gateway, too, which reaches
//! its own disks by function calls and prefers them for reads.

mod disks;
mod readiness;
mod settings;
mod unused;

pub(crate) use disks::choose as choose_disks;
pub use disks::remembered_disks;
pub use settings::{NodeArgs, NodeSettings};
pub(crate) use settings::{advertised, check_peers};
pub use unused::check_unused;

use crate::drain::Signals;
use crate::failure::Failure;
use crate::folder::first_secret::FirstSecret;
use crate::folder::{self, admin_token, first_key};
use crate::listen::{self, ReservedListener};
use crate::machine::MACHINE;
use crate::member::{self, Connections, Credentials, Membership, removed};
use crate::missing::{self, MissingFolders};
use crate::settings::gateway::GatewayFlags;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::storage::{StorageSettings, open_node};
use crate::startup::nodes::{self, ClusterNetwork};
use crate::startup::{self, Parts, Plan, Process, ProcessKind};
use ringfort_control::authority::Authority;
use ringfort_control::file::FolderLock;
use ringfort_control::layout_store::LayoutStore;
use ringfort_ring::id::NodeId;
use ringfort_storage_node::node::{Node, NodeConfig};
use ringfort_wire::authority::{Authority as CertificateAuthority, fingerprint};
use ringfort_wire::environment::Environment;
use ringfort_wire::join::Applicant;
use ringfort_wire::message::Role;
use ringfort_wire::task::{boxed, spawn_boxed};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs until a signal.
#[boxed(?Send)]
pub async fn run(flags: NodeArgs) -> Result<ExitCode, Failure> {
    startup::run::<NodeProcess>(flags.check, flags).await
}

struct NodeProcess {
    args: NodeArgs,
    storage: StorageSettings,
    /// The name and the disks are final once the folder is open.
    settings: NodeSettings,
    missing: MissingFolders,
}

struct NodeFolder {
    credentials: Credentials,
    layouts: Arc<LayoutStore>,
    config: NodeConfig,
    listener: ReservedListener,
}

impl ProcessKind for NodeProcess {
    type Flags = NodeArgs;
    type Folder = NodeFolder;
    const FIRST_WAIT: &'static str = "reading its disks";

    fn plan(flags: NodeArgs) -> Result<(Self, Plan), Failure> {
        let (args, data) = settings::layers(flags)?;
        let named = [std::slice::from_ref(&data), &args.disk].concat();
        let missing = MissingFolders::find(&named, &data)?;
        let storage = StorageSettings::from(&args);
        storage.check()?;
        let settings = NodeSettings::new(&args, &data, NodeId::default())?;
        let s3 = args.s3_listen.map(|address| ("--s3-listen", address));
        let flags = settings::gateway_flags(&args)?;
        let mut plan = Plan::new(
            data,
            s3,
            settings.admin_listen,
            (&flags, &GatewayFlags::default()),
            storage.drain(),
        )?;
        let mut variables = MinioVariables::of_process();
        plan.add_providers(&mut variables, false)?;
        variables.warn_of_unused();
        let node = Self {
            args,
            storage,
            settings,
            missing,
        };
        Ok((node, plan))
    }

    fn check(&mut self, plan: &Plan) -> Result<(), Failure> {
        self.missing.check_enough(&plan.data, None)?;
        self.credentials(&plan.data)?.check()
    }

    async fn open_folder(&mut self, plan: &mut Plan) -> Result<(FolderLock, NodeFolder), Failure> {
        let data = &plan.data;
        let environment = &plan.environment;
        self.finish_init(data, environment)?;
        let credentials = self.credentials(data)?;
        if credentials.is_empty()
            && let Some(failure) = unused::lost_folder(&self.settings)
        {
            return Err(failure);
        }
        let cluster = credentials.cluster()?;
        let lock = folder::open(data)?;
        let id = member::own_id(data, environment)?;
        self.settings = NodeSettings::new(&self.args, data, id)?;
        let layouts = Arc::new(LayoutStore::open(data, cluster).map_err(Failure::start)?);
        // Before any disk is opened: an empty folder would become a new disk.
        let known = layouts.current();
        let mut awaited = disks::settle(&mut self.settings, &self.args, known.as_deref(), id)?;
        let settings = &self.settings;
        self.missing.await_among(&settings.disks, &mut awaited);
        let name = settings.name.clone();
        let disks = settings.disks.clone();
        plan.fit_open_files(disks.len());
        let mut config = self.storage.node(id, name, cluster, disks)?;
        config.awaited = awaited;
        plan.report_secret_files();
        let listener = ReservedListener::new(listen::bind("--listen", settings.listen).await?);
        let folder = NodeFolder {
            credentials,
            layouts,
            config,
            listener,
        };
        Ok((lock, folder))
    }

    async fn assemble(
        &mut self,
        folder: NodeFolder,
        process: &Process,
        signals: &mut Signals,
    ) -> Result<Option<Parts>, Failure> {
        let settings = &self.settings;
        let layouts = &folder.layouts;
        let data = process.plan.data.clone();
        let open = open_node(data, folder.config, &process.plan, layouts).await?;
        disks::remember(settings)?;
        let id = open.node().id();
        let applicant = Applicant {
            role: Role::Node,
            id,
            name: settings.name.clone(),
            address: settings.advertise.clone(),
            zone: settings.zone.clone(),
            disks: open.node().disks(),
        };
        let remember = || settings.remember();
        let credentials = &folder.credentials;
        let joining = credentials.join(&applicant, signals, &process.admin, remember);
        let Some(membership) = joining.await? else {
            return Ok(None);
        };
        missing::record(&[std::slice::from_ref(&settings.data), &settings.disks].concat());
        let token_hash = admin_token::settle(&process.plan.data, membership.admin_token_hash()?)?;
        let network = self.network(process, folder.listener, &membership, layouts, open.node())?;
        if let Some(bootstrap) = &network.bootstrap {
            // The token may have been exchanged since the authority's own file was written.
            bootstrap.hand_out_admin_token(token_hash);
        }
        let node = Arc::clone(open.node());
        let open = vec![open];
        let network = Some(network);
        let starting = nodes::start(process, open, &self.storage, layouts, network, token_hash);
        let mut parts = starting.await?;
        settings.remember_address()?;

        let watched = Arc::clone(layouts);
        let stops = process.stops.clone();
        let jobs = parts.gateway.coordinator().jobs();
        spawn_boxed(jobs.supervise("watch-membership", move || {
            removed::tell(Arc::clone(&watched), id, stops.clone())
        }));
        let owes_key = propose_first_key(&process.plan.data, &parts);
        let secret = FirstSecret::of_member(&process.plan.data, process.s3.is_some());
        secret.start(&parts.gateway, &process.stops).await;
        let node_ready = readiness::node_ready(&node, &parts.gateway, &owes_key);
        parts.ready = match &process.s3 {
            None => node_ready,
            Some(s3) => {
                tracing::info!(listen = %s3.address(), "serving S3");
                readiness::both(node_ready, parts.ready)
            }
        };
        Ok(Some(parts))
    }

    async fn announce(&self, process: &Process, _: &Parts) {
        let settings = &self.settings;
        let console = process.endpoint.console();
        tracing::info!(name = %settings.name, listen = %settings.listen, admin = %settings.admin_listen, %console, "the storage node is running");
        if self.args.s3_listen.is_none() {
            tracing::info!("this node serves no S3: for that, give --s3-listen at every start");
        }
    }
}

impl NodeProcess {
    fn credentials(&self, data: &Path) -> Result<Credentials, Failure> {
        let token = self.args.join.as_deref();
        let file = self.args.join_file.as_deref();
        Credentials::read(data, Role::Node, token, file)
    }

    /// A crash in the middle of `cluster init` may have left the first node without its certificate.
    fn finish_init(&self, data: &Path, environment: &Environment) -> Result<(), Failure> {
        if member::load(data, Role::Node)?.is_some()
            || !Authority::exists(data).map_err(Failure::start)?
        {
            return Ok(());
        }
        let id = member::own_id(data, environment)?;
        let token_hash =
            ringfort_admin_server::hash_token(&folder::admin_token(data, environment)?);
        member::become_member(data, id, &self.settings.advertise, token_hash)
    }

    fn network(
        &self,
        process: &Process,
        listener: ReservedListener,
        membership: &Membership,
        layouts: &Arc<LayoutStore>,
        node: &Node,
    ) -> Result<ClusterNetwork, Failure> {
        let data = &process.plan.data;
        let environment = &process.plan.environment;
        let bootstrap = Authority::open(data, Arc::clone(layouts), environment.clone());
        let bootstrap = bootstrap.map_err(Failure::start)?.map(Arc::new);
        if let Some(bootstrap) = &bootstrap {
            bootstrap
                .admit_self(&node.disks())
                .map_err(Failure::start)?;
            let (joined, expected) = bootstrap.progress();
            tracing::info!(joined, expected, "this node can admit members");
        }
        let connections = Connections::new(data, layouts, environment, MACHINE.client())?;
        let authority = CertificateAuthority::load(data).map_err(Failure::start)?;
        Ok(ClusterNetwork {
            listener,
            address: self.settings.advertise.clone(),
            moved_from: self.args.moved_from.clone(),
            peers: self.args.peer.clone(),
            seeds: membership.seeds.clone(),
            authority_sha256: fingerprint(connections.identity.authority()),
            connections,
            bootstrap,
            authority: authority.map(Arc::new),
        })
    }
}

/// Brings the key of `cluster init` to the catalog, in the background. The flag says whether that is still to do: a health check
/// must not wait for a disk.
fn propose_first_key(data: &Path, parts: &Parts) -> Arc<AtomicBool> {
    let owes_key = Arc::new(AtomicBool::new(first_key::is_owed(data) != Ok(false)));
    let data = data.to_owned();
    let catalog = parts.gateway.catalog().clone();
    let is_owed = Arc::clone(&owes_key);
    spawn_boxed(async move {
        match first_key::propose_kept(&data, &catalog).await {
            Ok(()) => is_owed.store(false, Ordering::Relaxed),
            Err(failure) => tracing::error!(%failure, "cannot create the first access key"),
        }
    });
    owes_key
}
