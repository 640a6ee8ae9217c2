//! `ringfort node`: a storage node as a separate process.
//!
//! It answers members over mTLS. On its admin listener it also answers for the whole cluster, as a gateway does, and
//! the bootstrap node's brings the first access key to the catalog.

mod disks;
mod settings;

pub(crate) use disks::{choose as choose_disks, remembered_disks};
pub(crate) use settings::{
    NodeArgs, NodeSettings, absolute, advertised, data_folder, remembered_path,
};

use crate::admin_endpoint;
use crate::admin_token;
use crate::cluster;
use crate::drain::{Signals, drain};
use crate::failure::Failure;
use crate::first_key;
use crate::folder;
use crate::listen::{self, AdminListener, Ready, Reserved};
use crate::member::{self, Membership};
use crate::metrics::{self, Metrics};
use crate::rebuild;
use crate::recover::AtNode;
use crate::removed;
use crate::settings::are_right;
use crate::storage::{StorageSettings, open_node};
use crate::tls::{self, Tls};
use clap::{Args, Subcommand};
use ringfort_admin::message::TokenRole;
use ringfort_admin_server::JoinTokens;
use ringfort_catalog::Catalog;
use ringfort_control::admission::{Admission, ClaimToken, IsClaimed};
use ringfort_control::authority::{Authority, TOKEN_VALID_FOR};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::token::JoinToken;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_gateway::config::GatewayConfig;
use ringfort_storage_node::assembly::{Admitting, Assembly, OpenNode, Options, Others, Started};
use ringfort_storage_node::node::Node;
use ringfort_types::id::Payload;
use ringfort_wire::authority::{self, Authority as CertificateAuthority};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::client::ClientOptions;
use ringfort_wire::environment::Environment;
use ringfort_wire::foreign::ForeignCalls;
use ringfort_wire::join::Applicant;
use ringfort_wire::message::{PingRequest, Request, Response, Role};
use ringfort_wire::server::{ServerOptions, serve};
use ringfort_wire::transport::{BoxFuture, Peer, Service as _, Transport};
use settings::{check, layers, tls_settings};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// A storage node, or something done to its folder while it does not run.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct NodeCommand {
    #[command(subcommand)]
    offline: Option<Offline>,
    #[command(flatten)]
    args: NodeArgs,
}

/// What is done to the folder of a node that does not run.
#[derive(Subcommand)]
enum Offline {
    /// Rebuild the index of every disk from the stored data, while the node is stopped
    RebuildIndex(rebuild::RebuildArgs),
}

/// Runs the command.
pub(crate) async fn run_command(command: NodeCommand) -> Result<ExitCode, Failure> {
    match command.offline {
        None => run(command.args).await,
        Some(Offline::RebuildIndex(args)) => rebuild::run(args).await,
    }
}

/// Runs until a signal.
pub(crate) async fn run(flags: NodeArgs) -> Result<ExitCode, Failure> {
    let is_check = flags.check;
    let (args, data) = layers(flags)?;
    check(&args, &data)?;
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
        cluster::become_member(
            &data,
            id,
            &settings,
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
    let names = tls::names(&[], &[settings.admin_listen]);
    let tls = tls_settings(&args)?.open(&data, &names, &environment)?;
    let listener = Reserved::new(listen::bind("--listen", settings.listen).await?);
    let (stop_all, all_stops) = watch::channel(false);
    let admin_listener = listen::bind("--admin-listen", settings.admin_listen).await?;
    admin_endpoint::record(&data, &admin_listener, tls.as_ref());
    let admin_listener = AdminListener::open(
        admin_listener,
        tls.as_ref().map(Tls::acceptor),
        "reading its disks",
        all_stops.clone(),
    );
    let recorder = metrics::install()?;
    if let Some(tls) = tls {
        tokio::spawn(tls.keep_up(environment.clone(), all_stops.clone()));
    }

    let storage = StorageSettings::from(&args);
    let (name, folders) = (settings.name.clone(), settings.disks.clone());
    let mut config = storage.node(id, name, cluster, folders)?;
    config.awaited = awaited;
    let open = open_node(data.clone(), config, environment.clone(), &layouts).await?;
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
    let code = Box::pin(serve_until_told(Running {
        storage,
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

struct Running {
    storage: StorageSettings,
    settings: NodeSettings,
    membership: Membership,
    environment: Environment,
    layouts: Arc<LayoutStore>,
    open: OpenNode,
    authority: Option<Arc<Authority>>,
    listener: Reserved,
    admin_listener: AdminListener,
    stop_all: watch::Sender<bool>,
    all_stops: watch::Receiver<bool>,
    recorder: metrics_exporter_prometheus::PrometheusHandle,
    signals: Signals,
}

async fn serve_until_told(running: Running) -> Result<ExitCode, Failure> {
    let Running {
        storage,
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
        is_watched: false,
    };
    let options = Options {
        folder: data.clone(),
        layouts: Arc::clone(&layouts),
        environment,
        others: Some(others),
        coordinator: CoordinatorOptions::default(),
        conductor: storage.conductor()?,
    };
    let assembly = Assembly::new(std::slice::from_ref(&open), options).map_err(Failure::start)?;
    let coordinator = Arc::clone(assembly.coordinator());
    ringfort_gateway::metrics::describe();
    let defaults = GatewayConfig::default();
    let catalog = Catalog::new(Arc::clone(&coordinator), &defaults.region);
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
    let recoverer = AtNode {
        recoverer: Arc::new(assembly.recoverer()),
        catalog: catalog.clone(),
        store: recovery,
    };

    let (stop_serving, serving_stops) = watch::channel(false);
    tokio::spawn(member::follow_addresses(
        Arc::clone(&remote),
        Arc::clone(&layouts),
    ));
    for job in jobs.into_iter().chain(assembly.jobs(&all_stops)) {
        tokio::spawn(job);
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
    let serving = tokio::spawn(async move {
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
    tokio::spawn(metrics.clone().keep_up());
    let join_tokens = admission.map(|admission| join_tokens(authority, admission));
    let routes = listen::routes(
        ringfort_admin_server::router(
            catalog.clone(),
            defaults.lifecycle_day,
            access.clone(),
            join_tokens,
            Some(ringfort_admin_server::by_the_control_set(Arc::clone(
                &coordinator,
            ))),
        )
        .merge(ringfort_admin_server::recovery_router(
            access,
            Arc::new(recoverer),
        ))
        .layer(for_doctor),
        metrics,
        node_ready(&node, &coordinator, &is_draining, &owes_key),
    );
    admin_listener.show(routes);
    tokio::spawn(removed::tell(Arc::clone(&layouts), node.id(), all_stops));
    {
        let data = data.clone();
        tokio::spawn(async move {
            match first_key::propose(&data, &catalog).await {
                Ok(()) => owes_key.store(false, Ordering::Relaxed),
                Err(failure) => tracing::error!(%failure, "cannot create the first access key"),
            }
        });
    }
    tracing::info!(name = %settings.name, listen = %settings.listen, admin = %settings.admin_listen, "the storage node is \
                                                                                                      running");

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    is_draining.store(true, Ordering::Relaxed);
    let finish = async {
        stop_serving.send_replace(true);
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

/// Before the cluster has formed the bootstrap node draws tokens, afterwards whoever holds the authority.
pub(crate) fn join_tokens(
    authority: Option<Arc<Authority>>,
    admission: Arc<Admission>,
) -> JoinTokens {
    let (drawn_here, holder) = (authority.clone(), Arc::clone(&admission));
    let issue = move |role, valid_for: Option<Duration>| {
        let role = match role {
            TokenRole::Node => Role::Node,
            TokenRole::Gateway => Role::Gateway,
        };
        let valid_for = valid_for.unwrap_or(TOKEN_VALID_FOR);
        let token = match (&authority, admission.layouts.current()) {
            (Some(authority), None) => authority
                .issue_token(role, valid_for)
                .map_err(|error| error.to_string())?,
            _ => admission.issue_token(role, valid_for)?,
        };
        Ok(token.to_string())
    };
    let revoke = move |text: String| -> BoxFuture<Result<(), String>> {
        let (drawn_here, holder) = (drawn_here.clone(), Arc::clone(&holder));
        Box::pin(async move {
            let token = JoinToken::parse(&text).map_err(|error| error.to_string())?;
            match drawn_here.filter(|authority| authority.knows_token(&token.secret)) {
                None => holder.revoke_token(&token).await,
                Some(authority) => spawn_blocking(move || authority.revoke_token(&token.secret))
                    .await
                    .map_err(|error| error.to_string())?
                    .map_err(|error| error.to_string()),
            }
        })
    };
    JoinTokens {
        issue: Arc::new(issue),
        revoke: Arc::new(revoke),
    }
}

/// Has a token's use decided by the system bucket.
pub(crate) fn claim_token(catalog: &Catalog) -> ClaimToken {
    let catalog = catalog.clone();
    Arc::new(move |claim| {
        let catalog = catalog.clone();
        Box::pin(async move {
            let claimed = catalog.claim_join_token(claim.token, claim.id.0, claim.key_digest);
            claimed.await.map_err(|error| error.to_string())
        })
    })
}

/// Has the system bucket say whether a join is repeated.
pub(crate) fn is_claimed(catalog: &Catalog) -> IsClaimed {
    let catalog = catalog.clone();
    Arc::new(move |claim| {
        let catalog = catalog.clone();
        Box::pin(async move {
            let asked = catalog.is_join_token_of(claim.token, claim.id.0, claim.key_digest);
            asked.await.map_err(|error| error.to_string())
        })
    })
}

/// A node is ready when it has the layout and is in it, a disk serves (where it holds partitions), and none waits for its horizon;
/// the bootstrap node also waits until the first access key is in the catalog.
fn node_ready(
    node: &Arc<Node>,
    coordinator: &Arc<Coordinator>,
    is_draining: &Arc<AtomicBool>,
    owes_key: &Arc<AtomicBool>,
) -> Ready {
    let (node, coordinator) = (Arc::clone(node), Arc::clone(coordinator));
    let (is_draining, owes_key) = (Arc::clone(is_draining), Arc::clone(owes_key));
    Arc::new(move || {
        let (node, coordinator) = (Arc::clone(&node), Arc::clone(&coordinator));
        let (is_draining, owes_key) = (Arc::clone(&is_draining), Arc::clone(&owes_key));
        Box::pin(async move {
            if is_draining.load(Ordering::Relaxed) {
                return (false, "shutting down".to_owned());
            }
            let asked = node.handle(
                Peer::Node(node.id()),
                Request::Ping(PingRequest {}),
                Payload::new(),
            );
            let ping = match asked.await {
                Ok((Response::Ping(ping), _)) => ping,
                Ok(_) => return (false, "the node's answer is malformed".to_owned()),
                Err(error) => return (false, error.to_string()),
            };
            if ping.layout_version == 0 {
                return (
                    false,
                    "the cluster has not formed yet: not all nodes have joined".to_owned(),
                );
            }
            let layout = coordinator.layout();
            if layout
                .as_ref()
                .is_some_and(|layout| layout.node(node.id()).is_none())
            {
                return (false, removed::REASON.to_owned());
            }
            let holds_some = layout.is_none_or(|layout| layout.is_holder(node.id()));
            if ping.serving.is_empty() && holds_some {
                return (false, "no disk takes writes".to_owned());
            }
            if ping.is_behind_horizon() {
                return (
                    false,
                    format!("writes are accepted again in {} ms", ping.horizon_wait_ms),
                );
            }
            if owes_key.load(Ordering::Relaxed) {
                return (
                    false,
                    "waiting for a quorum to create the first access key".to_owned(),
                );
            }
            (true, "ready".to_owned())
        })
    })
}
