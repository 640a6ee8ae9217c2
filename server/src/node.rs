//! `ringfort node`: a storage node as a separate process.
//!
//! It answers members over mTLS. On its admin listener it also answers for the whole cluster, as a gateway does, and
//! the bootstrap node's brings the first access key to the catalog. With `--s3-listen` it is a gateway, too, which reaches
//! its own disks by function calls and prefers them for reads.

mod disks;
mod readiness;
mod settings;

pub(crate) use disks::choose as choose_disks;
pub use disks::remembered_disks;
pub(crate) use settings::advertised;
pub use settings::{NodeArgs, NodeSettings};

use crate::drain::{Signals, drain};
use crate::failure::Failure;
use crate::folder;
use crate::folder::admin_endpoint;
use crate::folder::admin_token;
use crate::folder::first_key;
use crate::listen::admin_api;
use crate::listen::s3::{S3Listeners, gateway_ready};
use crate::listen::tls::Tls;
use crate::listen::{self, AdminListener, ReservedListener};
use crate::member::join_tokens::{claim_token, is_claimed, join_tokens};
use crate::member::recovery::NodeRecovery;
use crate::member::removed;
use crate::member::{self, Membership};
use crate::metrics::{self, Metrics};
use crate::settings::are_right;
use crate::settings::kms;
use crate::settings::storage::{StorageSettings, open_node};
use readiness::node_ready;
use ringfort_control::authority::Authority;
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_jobs::JobRunner;
use ringfort_storage_node::assembly::{Admitting, Assembly, OpenNode, Options, Others, Started};
use ringfort_storage_node::node::Node;
use ringfort_tls::Acceptor;
use ringfort_wire::authority::{self, Authority as CertificateAuthority};
use ringfort_wire::client::ClientOptions;
use ringfort_wire::environment::Environment;
use ringfort_wire::foreign::ForeignCalls;
use ringfort_wire::join::Applicant;
use ringfort_wire::message::Role;
use ringfort_wire::server::{ServerOptions, serve};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::Transport;
use settings::{check, gateway_flags, layers};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// Runs until a signal.
pub async fn run(flags: NodeArgs) -> Result<ExitCode, Failure> {
    let is_check = flags.check;
    let (args, data) = layers(flags)?;
    check(&args, &data)?;
    let storage = StorageSettings::from(&args);
    let gateway_flags = gateway_flags(&args)?;
    let config = gateway_flags.config(storage.drain())?;
    let mut admin = admin_api::AdminApi::new(&gateway_flags)?;
    admin.set_folder(&data);
    let coordinator_options = gateway_flags.coordinator_options()?;
    let tls = gateway_flags.tls()?;
    if is_check {
        let membership = member::load(&data, Role::Node)?;
        let (text, file) = (args.join.as_deref(), args.join_file.as_deref());
        let token = member::token(text, file, membership.is_some())?;
        member::check(&data, membership.as_ref(), token.as_ref())?;
        return Ok(are_right());
    }
    let mut signals = Signals::install()?;
    let environment = Environment::os();
    // A crash in the middle of `cluster init` may have left the first node without its certificate.
    if member::load(&data, Role::Node)?.is_none()
        && Authority::exists(&data).map_err(Failure::start)?
    {
        let id = member::own_id(&data, &environment)?;
        let settings = NodeSettings::new(&args, &data, id)?;
        let token = folder::admin_token(&data, &environment)?;
        member::become_member(
            &data,
            id,
            &settings.advertise,
            ringfort_admin_server::hash_token(&token),
        )?;
    }
    let membership = member::load(&data, Role::Node)?;
    let token = member::token(
        args.join.as_deref(),
        args.join_file.as_deref(),
        membership.is_some(),
    )?;
    let cluster = member::cluster(&data, membership.as_ref(), token.as_ref())?;
    let lock = folder::open(&data)?;
    let id = member::own_id(&data, &environment)?;
    let mut settings = NodeSettings::new(&args, &data, id)?;
    let layouts = Arc::new(LayoutStore::open(&data, cluster).map_err(Failure::start)?);
    // Before anything is opened: an empty folder would become a new disk.
    let awaited = disks::settle(&mut settings, &args, layouts.current().as_deref(), id)?;
    let addresses: Vec<_> = args
        .s3_listen
        .into_iter()
        .chain([settings.admin_listen])
        .collect();
    if config.kms.is_external() {
        kms::warn_of_secrets_in(&data, gateway_flags.kms_key_file.as_deref());
    }
    let tls = tls.open(&data, &gateway_flags.tls_names(&addresses), &environment)?;
    let acceptor = tls.as_ref().map(Tls::acceptor);
    let s3 = match args.s3_listen {
        Some(at) => Some(
            S3Listeners::bind("--s3-listen", at, args.website_listen, &args.website_domain).await?,
        ),
        None => None,
    };
    let listener = ReservedListener::new(listen::bind("--listen", settings.listen).await?);
    let (stop_all, all_stops) = watch::channel(false);
    let admin_listener = listen::bind("--admin-listen", settings.admin_listen).await?;
    admin_endpoint::record(&data, &admin_listener, tls.as_ref());
    let console = listen::console_url(&admin_listener, tls.as_ref())?;
    let admin_listener = AdminListener::open(
        admin_listener,
        acceptor.clone(),
        "reading its disks",
        all_stops.clone(),
    );
    let recorder = metrics::install()?;
    let early_jobs = JobRunner::default();
    if let Some(tls) = tls {
        tls.start_reloading(&early_jobs, environment.clone(), &all_stops);
    }

    let (name, folders) = (settings.name.clone(), settings.disks.clone());
    let mut node_config = storage.node(id, name, cluster, folders)?;
    node_config.awaited = awaited;
    let open = open_node(data.clone(), node_config, environment.clone(), &layouts).await?;
    disks::remember(&settings)?;
    let membership = match (membership, token) {
        (Some(membership), _) => membership,
        (None, Some(token)) => {
            let applicant = Applicant {
                role: Role::Node,
                id,
                name: settings.name.clone(),
                address: settings.advertise.clone(),
                zone: settings.zone.clone(),
                disks: open.node().disks(),
            };
            let joining = member::join_cluster(
                &data,
                &token,
                &applicant,
                &mut signals,
                &admin_listener,
                || settings.remember(),
            );
            match joining.await? {
                Some(membership) => membership,
                None => return Ok(ExitCode::SUCCESS),
            }
        }
        (None, None) => return Err(Failure::usage("no join token")),
    };
    let authority = open_authority(&data, &layouts, open.node(), &environment)?;
    if let Some(authority) = &authority {
        // It may have been exchanged since the authority's own file was written.
        authority.hand_out_admin_token(membership.admin_token_hash()?);
    }
    let code = Box::pin(serve_until_signal(OpenedProcess {
        early_jobs,
        admin,
        console,
        storage,
        config,
        s3,
        coordinator_options,
        acceptor,
        settings,
        membership,
        environment,
        layouts,
        open,
        authority,
        listener,
        admin_listener,
        stop_all,
        all_stops,
        recorder,
        signals,
    }))
    .await;
    drop(lock);
    code
}

fn open_authority(
    data: &Path,
    layouts: &Arc<LayoutStore>,
    node: &Node,
    environment: &Environment,
) -> Result<Option<Arc<Authority>>, Failure> {
    let authority = Authority::open(data, Arc::clone(layouts), environment.clone())
        .map_err(Failure::start)?
        .map(Arc::new);
    if let Some(authority) = &authority {
        authority
            .admit_self(&node.disks())
            .map_err(Failure::start)?;
        let (joined, expected) = authority.progress();
        tracing::info!(joined, expected, "this node can admit members");
    }
    Ok(authority)
}

struct OpenedProcess {
    early_jobs: JobRunner,
    admin: admin_api::AdminApi,
    /// The console's URL.
    console: String,
    storage: StorageSettings,
    config: GatewayConfig,
    s3: Option<S3Listeners>,
    coordinator_options: CoordinatorOptions,
    acceptor: Option<Acceptor>,
    settings: NodeSettings,
    membership: Membership,
    environment: Environment,
    layouts: Arc<LayoutStore>,
    open: OpenNode,
    authority: Option<Arc<Authority>>,
    listener: ReservedListener,
    admin_listener: AdminListener,
    stop_all: watch::Sender<bool>,
    all_stops: watch::Receiver<bool>,
    recorder: metrics_exporter_prometheus::PrometheusHandle,
    signals: Signals,
}

async fn serve_until_signal(running: OpenedProcess) -> Result<ExitCode, Failure> {
    let OpenedProcess {
        early_jobs,
        mut admin,
        console,
        storage,
        config,
        s3,
        coordinator_options,
        acceptor,
        settings,
        membership,
        environment,
        layouts,
        open,
        authority,
        listener,
        admin_listener,
        stop_all,
        all_stops,
        recorder,
        mut signals,
    } = running;
    let data = &settings.data;
    let identity = member::identity(data)?;
    let (remote, era) =
        member::connect(&identity, &layouts, &environment, ClientOptions::default())?;
    let met = Arc::clone(&remote);
    let others = Others {
        transport: Arc::clone(&remote) as Arc<dyn Transport>,
        introduce: Arc::new(move |node, address| met.set_address(node, address)),
        ask_layout: member::ask_layout(Arc::clone(&remote)),
        seeds: membership.seeds.clone(),
        own_address: settings.advertise.clone(),
        is_watched: s3.is_some(),
    };
    let options = Options {
        folder: data.clone(),
        layouts: Arc::clone(&layouts),
        environment,
        others: Some(others),
        coordinator: coordinator_options,
        conductor: storage.conductor()?,
    };
    let assembly = Assembly::new(std::slice::from_ref(&open), options).map_err(Failure::start)?;
    let coordinator = Arc::clone(assembly.coordinator());
    let gateway = Gateway::new(Arc::clone(&coordinator), config);
    let catalog = gateway.catalog().clone();
    // Read once: a health check must not wait for a disk.
    let owes_key = Arc::new(AtomicBool::new(first_key::is_owed(data) != Ok(false)));
    let is_draining = Arc::new(AtomicBool::new(false));
    let token_hash = membership.admin_token_hash()?;
    let held = CertificateAuthority::load(data).map_err(Failure::start)?;
    let admitting = Admitting {
        authority: authority.clone(),
        held: held.map(Arc::new),
        authority_sha256: authority::fingerprint(identity.authority()),
        admin_token_hash: token_hash,
        claim: claim_token(&catalog),
        is_claimed: is_claimed(&catalog),
    };
    let started = assembly.start(open, Some(admitting), &all_stops);
    let Started {
        node,
        service,
        admission,
        recovery,
        jobs,
    } = started.map_err(Failure::start)?;
    let recoverer = NodeRecovery {
        recoverer: Arc::new(assembly.recoverer()),
        catalog: catalog.clone(),
        store: recovery,
    };

    let (stop_serving, serving_stops) = watch::channel(false);
    member::follow_addresses(&early_jobs, Arc::clone(&remote), Arc::clone(&layouts));
    for job in jobs.into_iter().chain(assembly.jobs(&all_stops)) {
        spawn_boxed(job);
    }
    let drain_options = storage.drain();
    let options = ServerOptions {
        drain_max: drain_options.timeout,
        ..ServerOptions::default()
    };
    let listener = listener.open().await?;
    let access = admin_token::access(token_hash, Some(&identity));
    let foreign = Arc::new(ForeignCalls::default());
    let for_doctor = axum::Extension(Arc::clone(&foreign));
    let serving = spawn_boxed(async move {
        serve(
            listener,
            &identity,
            service,
            era,
            foreign,
            options,
            serving_stops,
        )
        .await
    });

    let metrics = Metrics::new(recorder, vec![Arc::clone(&node)]);
    metrics.start_upkeep(gateway.coordinator().jobs(), &all_stops);
    gateway.coordinator().jobs().adopt(&early_jobs);
    let join_tokens = admission.map(|admission| join_tokens(authority, admission));
    let mut ready = node_ready(&node, &coordinator, &is_draining, &owes_key);
    let mut s3_server = None;
    if let Some(listeners) = s3 {
        admin.advertise(&listeners);
        gateway.start_background(&all_stops);
        tracing::info!(listen = %listeners.address(), "serving S3");
        s3_server = Some(listeners.serve(&gateway, acceptor).await?);
        ready = readiness::both(ready, gateway_ready(&gateway));
    } else {
        gateway.start_token_renewal(&all_stops);
    }
    let routes = listen::routes(
        admin
            .start(&gateway, access, join_tokens, Some(Arc::new(recoverer)))
            .layer(for_doctor),
        metrics,
        ready,
    );
    admin_listener.show(routes);
    let (watched, id) = (Arc::clone(&layouts), node.id());
    spawn_boxed(coordinator.jobs().supervise("watch-membership", move || {
        removed::tell(Arc::clone(&watched), id, all_stops.clone())
    }));
    {
        let data = data.clone();
        spawn_boxed(async move {
            match first_key::propose_kept(&data, &catalog).await {
                Ok(()) => owes_key.store(false, Ordering::Relaxed),
                Err(failure) => tracing::error!(%failure, "cannot create the first access key"),
            }
        });
    }
    tracing::info!(name = %settings.name, listen = %settings.listen, admin = %settings.admin_listen, %console, "the storage node is running");

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    is_draining.store(true, Ordering::Relaxed);
    gateway.begin_drain();
    let finish = async {
        stop_serving.send_replace(true);
        // The disks stay open until S3 requests have ended.
        if let Some(server) = s3_server {
            server.shutdown().await;
        }
        match serving.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "serving failed"),
            Err(error) => tracing::error!(%error, "serving failed"),
        }
        stop_all.send_replace(true);
        node.shutdown().await;
    };
    Ok(drain(signals, drain_options, finish).await)
}
