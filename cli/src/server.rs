//! `ringfort server`: a storage node and a gateway in one process; or several nodes, to try out a cluster.
//!
//! The folder holds `server.json` (what the cluster is made of, written before anything else), and what [`crate::folder`]
//! lists; with several nodes, a folder for each. The gateway reaches the nodes by function calls.

mod first_bucket;
mod home;
mod keys;
mod made;
mod network;
mod nodes;
mod settings;
mod spare;
mod store;
mod welcome;

use crate::admin_endpoint;
use crate::admin_token;
use crate::drain::{Signals, drain};
use crate::failure::Failure;
use crate::first_key;
use crate::folder::{self, RootKey};
use crate::lifecycle::lifecycle_day;
use crate::listen::{self, AdminListener, Ready, Reserved};
use crate::metrics::{self, Metrics};
use crate::node;
use crate::oidc;
use crate::recover::AtNode;
use crate::removed;
use crate::settings::{
    Span, are_right, check_base_domains, check_region, folder as settings_folder, layered,
    object_ownership, read_file, trusted_proxies, whole_folders,
};
use crate::storage::StorageSettings;
use crate::tls::{self, Tls, TlsSettings};
use crate::websites;
use axum::Router;
use home::Home;
pub(crate) use home::for_commands as folder_for_commands;
use keys::first_access_key;
pub(crate) use made::disks_of;
use network::Network;
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_s3::names::BucketName;
use ringfort_storage_node::assembly::{Assembly, Options};
use ringfort_storage_node::node::Node;
use ringfort_wire::environment::Environment;
use ringfort_wire::foreign::ForeignCalls;
pub(crate) use settings::ServerArgs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::Store;
use tokio::sync::watch;
use tokio::time::timeout;
use welcome::{Endpoint, Up, print_welcome};

/// How long a start waits until the layout has the node's address.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(1);

/// Runs until a signal.
pub(crate) async fn run(flags: ServerArgs) -> Result<ExitCode, Failure> {
    let is_check = flags.check;
    let args = match &flags.config {
        Some(path) => layered(&[&flags, &read_file(path)?])?,
        None => flags,
    };
    let storage = StorageSettings::from(&args);
    storage.check()?;
    let stall_timeout = download_stall_timeout(args.download_stall_timeout)?;
    let lifecycle_day = lifecycle_day(args.lifecycle_day)?;
    check_region(args.region.as_deref())?;
    check_base_domains(&args.base_domain)?;
    let trusted_proxies = trusted_proxies(&args.trusted_proxy)?;
    let tls = TlsSettings::new(&args.tls_cert, &args.tls_key, args.tls_self_signed)?;
    tls.check()?;
    websites::check(args.website_listen, &args.website_domain)?;
    let default_object_ownership = object_ownership(args.default_object_ownership.as_deref())?;
    let mut folders = whole_folders(&args.data);
    if folders.is_empty() {
        folders.push(PathBuf::from("ringfort-data"));
    }
    for folder in &folders {
        settings_folder(folder)?;
    }
    let mut home = Home::find(&folders, is_check)?;
    let data = home.path().to_owned();
    let bucket = args.bucket.as_deref().map(parse_bucket).transpose()?;
    let oidc_issuers = oidc::issuers(&args.oidc_issuer, &args.oidc_audience)?;
    let listen = args
        .listen
        .unwrap_or(SocketAddr::from(([127, 0, 0, 1], 9000)));
    let admin_listen = args
        .admin_listen
        .unwrap_or(SocketAddr::from(([127, 0, 0, 1], 9001)));
    listen::check_distinct(&[
        ("--listen", Some(listen)),
        ("--admin-listen", Some(admin_listen)),
        ("--node-listen", args.node_listen),
        ("--website-listen", args.website_listen),
    ])?;
    if is_check {
        if made::check(home.folders(), &args)? && data == folders[0] {
            store::check(&folders, &args)?;
        }
        keys::check(&data)?;
        admin_token::check(&data)?;
        return Ok(are_right());
    }
    let signals = Signals::install()?;
    let environment = Environment::os();
    let lock = folder::open(&data)?;

    spare::restore(home.folders())?;
    home.catch_up().map_err(Failure::start)?;
    network::check_unclaimed(&data, args.node_listen).await?;
    let made = made::made(home.folders(), &args, &environment)?;
    let key = first_access_key(&data, &environment)?;
    let admin_token = admin_token::read_or_create(&data, &environment)?;
    let names = tls::names(
        &[&args.base_domain[..], &args.website_domain].concat(),
        &[listen, admin_listen],
    );
    let tls = tls.open(&data, &names, &environment)?;
    let acceptor = tls.as_ref().map(Tls::acceptor);
    let s3_listener = listen::bind("--listen", listen).await?;
    let websites = websites::bind(args.website_listen, &args.website_domain).await?;
    let admin_listener = listen::bind("--admin-listen", admin_listen).await?;
    admin_endpoint::record(&data, &admin_listener, tls.as_ref());
    let endpoint = Endpoint::new(
        s3_listener.local_addr().unwrap_or(listen),
        admin_listener.local_addr().unwrap_or(admin_listen),
        tls.as_ref(),
    );
    let s3_listener = Reserved::new(s3_listener);
    let (stop_all, all_stops) = watch::channel(false);
    let admin_listener = AdminListener::open(
        admin_listener,
        acceptor.clone(),
        "reading its disks",
        all_stops.clone(),
    );

    let recorder = metrics::install()?;
    if let Some(tls) = tls {
        tokio::spawn(tls.keep_up(environment.clone(), all_stops.clone()));
    }
    let cluster = made.cluster_id(&data)?;
    let layouts = Arc::new(LayoutStore::open(&data, cluster).map_err(Failure::start)?);
    let ids = nodes::ids(&data, &made)?;
    let store = match made.is_store {
        true => {
            let known = layouts.current();
            Some(Store::open(
                &data,
                &folders,
                &args,
                known.as_deref(),
                ids[0],
            )?)
        }
        false => None,
    };
    if let Some(store) = &store {
        home.check_majority(store.awaited())?;
    }
    let network = match store.as_ref().and_then(Store::reached_at) {
        Some(at) => {
            let ids = (ids[0], cluster);
            Some(Network::open(&data, ids, at, &layouts, &environment).await?)
        }
        None => None,
    };
    let address = network.as_ref().map(|network| network.address().to_owned());
    let opening = nodes::open(
        &data,
        &made,
        (&ids, cluster),
        store.as_ref(),
        &storage,
        &environment,
        &layouts,
    );
    let open = opening.await?;
    if let Some(store) = &store {
        store.remember(&data)?;
    }
    nodes::form_layout(&layouts, &made, cluster, address.as_deref(), &open)?;
    if let Some(store) = &store {
        home.mirror(&layouts, ids[0], &store.disks()[1..])?;
    }
    let options = Options {
        folder: data.clone(),
        layouts: Arc::clone(&layouts),
        environment,
        others: network.as_ref().map(Network::others),
        coordinator: CoordinatorOptions::default(),
        conductor: storage.conductor()?,
    };
    let assembly = Assembly::new(&open, options).map_err(Failure::start)?;
    let drain_options = storage.drain();
    let config = GatewayConfig {
        shutdown_grace: drain_options.timeout,
        download_stall_timeout: stall_timeout,
        lifecycle_day,
        trusted_proxies,
        default_object_ownership,
        oidc_issuers,
        oidc_audiences: args.oidc_audience.clone(),
        ..GatewayConfig::default()
    };
    let gateway = make_gateway(&args, assembly.coordinator(), config);
    let token_hash = ringfort_admin_server::hash_token(&admin_token);
    let access = admin_token::access(token_hash, network.as_ref().map(Network::identity));
    let foreign = Arc::new(ForeignCalls::default());
    let (mut nodes, mut jobs, mut interfaces) = (Vec::new(), Vec::new(), Vec::new());
    for open in open {
        let admitting = network.as_ref();
        let admitting = admitting.map(|it| it.admitting(gateway.catalog(), token_hash));
        let started = assembly.start(open, admitting, &all_stops);
        let started = started.map_err(Failure::start)?;
        nodes.push(started.node);
        jobs.extend(started.jobs);
        interfaces.push((started.service, started.admission, started.recovery));
    }
    if let Some(address) = &address {
        // A node alone decides that at once. Others may not be available yet: then it continues in the background.
        let mut announcing = assembly.announce_address(ids[0], address, &all_stops);
        if timeout(ANNOUNCED_WITHIN, &mut announcing).await.is_err() {
            jobs.push(announcing);
        }
        let told = removed::tell(Arc::clone(&layouts), ids[0], all_stops.clone());
        jobs.push(Box::pin(told));
    }
    let recoverer = Arc::new(assembly.recoverer());
    let (prepared, is_prepared) = watch::channel(false);
    for disk in store.iter().flat_map(|store| &store.disks()[1..]) {
        let (shown, stops) = (layouts.subscribe(), all_stops.clone());
        let keeping = spare::keep(
            data.clone(),
            disk.clone(),
            shown,
            is_prepared.clone(),
            stops,
        );
        tokio::spawn(keeping);
    }
    for job in jobs.into_iter().chain(assembly.jobs(&all_stops)) {
        tokio::spawn(job);
    }

    let (stop_serving, serving_stops) = watch::channel(false);
    let mut others_served = None;
    gateway.start_background(&all_stops);
    let metrics = Metrics::new(recorder, nodes.clone());
    tokio::spawn(metrics.clone().keep_up());
    // Recoveries and join tokens are only for a store.
    let interface = interfaces.pop().filter(|_| made.is_store);
    let (mut join_tokens, mut recovery) = (None, Router::new());
    if let Some((service, admission, store)) = interface {
        join_tokens = Some(admission.map_or_else(network::no_tokens, |admission| {
            node::join_tokens(None, admission)
        }));
        let catalog = gateway.catalog().clone();
        let at_node = AtNode {
            recoverer,
            catalog,
            store,
        };
        recovery = ringfort_admin_server::recovery_router(access.clone(), Arc::new(at_node));
        if let Some(network) = network {
            let (drain_max, stops) = (drain_options.timeout, serving_stops.clone());
            let serving = network.serve(
                service,
                Arc::clone(&layouts),
                Arc::clone(&foreign),
                drain_max,
                stops,
            );
            others_served = Some(serving.await?);
        }
    }
    let is_serving = Arc::new(AtomicBool::new(false));
    let routes = listen::routes(
        ringfort_admin_server::router(
            gateway.catalog().clone(),
            gateway.config().lifecycle_day,
            access,
            join_tokens,
            Some(ringfort_admin_server::by_the_control_set(Arc::clone(
                gateway.coordinator(),
            ))),
        )
        .merge(recovery)
        .layer(axum::Extension(foreign)),
        metrics,
        server_ready(&gateway, &is_serving),
    );
    admin_listener.show(routes);

    // Create the first key before serving, so that the printed key works once the endpoint is ready.
    let mut signals = signals;
    tokio::select! {
        done = first_key::propose(&data, gateway.catalog()) => done?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            return Ok(ExitCode::SUCCESS);
        }
    }
    prepared.send_replace(true);
    if let Some(bucket) = bucket {
        tokio::select! {
            () = first_bucket::create(&gateway, bucket, &all_stops) => {}
            name = signals.next() => {
                tracing::info!(signal = name, "stopped while starting");
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    let s3_listener = s3_listener.open().await?;
    let serving = websites::serve(
        Arc::clone(&gateway),
        s3_listener,
        websites,
        acceptor,
        serving_stops,
    );
    let serving = tokio::spawn(serving);
    is_serving.store(true, Ordering::Relaxed);
    print_welcome(&Up {
        endpoint: &endpoint,
        data: &data,
        config: gateway.config(),
        key: is_there(&gateway, &key).await.then_some(&key),
        full_below: full_below(&nodes),
        replicas: layouts
            .current()
            .map(|layout| welcome::replicas(&layout, store.as_ref())),
    });

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    gateway.begin_drain();
    let finish = async {
        stop_serving.send_replace(true);
        if let Err(error) = serving.await {
            tracing::error!(%error, "serving S3 failed");
        }
        if let Some(serving) = others_served
            && let Err(error) = serving.await
        {
            tracing::error!(%error, "serving other processes failed");
        }
        stop_all.send_replace(true);
        for node in &nodes {
            node.shutdown().await;
        }
    };
    let code = drain(signals, drain_options, finish).await;
    drop(lock);
    Ok(code)
}

fn parse_bucket(name: &str) -> Result<BucketName, Failure> {
    BucketName::parse(name)
        .map_err(|_| Failure::usage(format!("--bucket {name}: S3 does not allow this name")))
}

fn make_gateway(
    args: &ServerArgs,
    coordinator: &Arc<Coordinator>,
    mut config: GatewayConfig,
) -> Arc<Gateway> {
    config.base_domains.clone_from(&args.base_domain);
    config.allow_signature_v2 = args.allow_signature_v2.unwrap_or_default();
    if let Some(region) = &args.region {
        config.region.clone_from(region);
    }
    Gateway::new(Arc::clone(coordinator), config)
}

/// How long a client may stop reading a response, from settings.
pub(crate) fn download_stall_timeout(given: Option<Span>) -> Result<Duration, Failure> {
    let timeout = given.map_or(GatewayConfig::default().download_stall_timeout, |span| {
        span.0
    });
    if timeout < Duration::from_secs(1) {
        return Err(Failure::usage(
            "--download-stall-timeout must be at least 1s",
        ));
    }
    Ok(timeout)
}

/// A gateway's own view of whether it should get traffic.
pub(crate) fn gateway_ready(gateway: &Arc<Gateway>) -> Ready {
    let gateway = Arc::clone(gateway);
    Arc::new(move || {
        let readiness = gateway.coordinator().readiness();
        let answer = match gateway.is_draining() {
            true => (false, "shutting down".to_owned()),
            false => (readiness.takes_traffic, readiness.reason),
        };
        Box::pin(std::future::ready(answer))
    })
}

/// The same, once the first key is made and S3 is served.
fn server_ready(gateway: &Arc<Gateway>, is_serving: &Arc<AtomicBool>) -> Ready {
    let (ready, is_serving) = (gateway_ready(gateway), Arc::clone(is_serving));
    Arc::new(move || match is_serving.load(Ordering::Relaxed) {
        true => ready(),
        false => {
            let reason = "creating the first access key".to_owned();
            Box::pin(std::future::ready((false, reason)))
        }
    })
}

/// The free bytes that a disk needs for uploads, if so many disks are full that uploads fail.
fn full_below(nodes: &[Arc<Node>]) -> Option<u64> {
    let engines: Vec<_> = nodes.iter().flat_map(|node| node.engines()).collect();
    let full = engines.iter().filter(|engine| engine.is_full()).count();
    let reserve = engines.first().map(|engine| engine.reserve_bytes());
    reserve.filter(|_| full * 2 >= engines.len())
}

/// Whether the first access key still exists. True if the catalog cannot answer now.
async fn is_there(gateway: &Gateway, key: &RootKey) -> bool {
    let found = gateway.catalog().access_key(&key.access_key).await;
    !matches!(found, Ok(None))
}
