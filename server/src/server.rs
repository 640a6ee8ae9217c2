//! `ringfort server`: a storage node and a gateway in one process; or several nodes, to try out a cluster.
//!
//! The folder holds `server.json` (what the cluster is made of, written before anything else), and what [`crate::folder`]
//! lists; with several nodes, a folder for each. The gateway reaches the nodes by function calls.

mod first_bucket;
mod folders;
mod home;
mod keys;
mod manifest;
mod minio;
mod network;
mod nodes;
mod settings;
mod spare;
mod store;
mod welcome;

use crate::drain::{Signals, drain};
use crate::failure::Failure;
use crate::folder::admin_endpoint;
use crate::folder::admin_token;
use crate::folder::first_key;
use crate::folder::{self, RootKey};
use crate::input::ranges;
use crate::listen::admin_api;
use crate::listen::s3::{S3Listeners, gateway_ready};
use crate::listen::tls::Tls;
use crate::listen::{self, AdminListener, ReadinessCheck};
use crate::member::join_tokens;
use crate::member::recovery::NodeRecovery;
use crate::member::removed;
use crate::metrics::{self, Metrics};
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::storage::StorageSettings;
use crate::settings::{are_right, folder as settings_folder, layered, read_file, whole_folders};
use first_bucket::FirstBucket;
use home::Home;
pub use home::{all_homes, for_commands as folder_for_commands};
use keys::first_access_key;
pub use manifest::disks_of;
use network::ClusterNetwork;
use ringfort_admin_server::Recover;
use ringfort_control::layout_store::LayoutStore;
use ringfort_gateway::Gateway;
use ringfort_jobs::JobRunner;
use ringfort_storage_node::assembly::{Assembly, Options};
use ringfort_storage_node::node::Node;
use ringfort_wire::environment::Environment;
use ringfort_wire::foreign::ForeignCalls;
use ringfort_wire::task::spawn_boxed;
pub use settings::ServerArgs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::Store;
use tokio::sync::watch;
use tokio::time::timeout;
use welcome::{Endpoint, StartupSummary, print_welcome};

/// The data folder if none is given.
pub const DEFAULT_DATA: &str = "ringfort-data";
const DEFAULT_BUCKETS: &str = "MINIO_DEFAULT_BUCKETS";
/// How long a start waits until the layout has the node's address.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(1);
/// How long the welcome is held back until the master key is loaded.
const MASTER_KEY_WITHIN: Duration = Duration::from_secs(1);

/// Runs until a signal.
pub async fn run(flags: ServerArgs) -> Result<ExitCode, Failure> {
    let is_check = flags.check;
    let minio = flags.minio.clone();
    let mut args = match &flags.config {
        Some(path) => layered(&[&flags, &read_file(path)?])?,
        None => flags,
    };
    let mut variables = MinioVariables::of_process();
    let is_minio = minio.apply(&mut args, &mut variables)?;
    let storage = StorageSettings::from(&args);
    storage.check()?;
    let drain_options = storage.drain();
    let gateway_flags = GatewayFlags::from(&args);
    let config = gateway_flags.config(drain_options)?;
    let mut admin = admin_api::AdminApi::new(&gateway_flags)?;
    let coordinator_options = gateway_flags.coordinator_options()?;
    let tls = gateway_flags.tls()?;
    let mut folders = whole_folders(&args.data);
    if folders.is_empty() {
        folders.push(PathBuf::from(DEFAULT_DATA));
    }
    for folder in &folders {
        ranges::check(settings_folder(folder)?).map_err(Failure::usage)?;
    }
    let mut home = Home::find(&folders, is_check)?;
    let data = home.path().to_owned();
    if is_minio || variables.has(DEFAULT_BUCKETS) && !first_key::is_made(&data)? {
        args.bucket.extend(variables.take_list(DEFAULT_BUCKETS));
    }
    let buckets: Vec<_> = args
        .bucket
        .iter()
        .map(|it| FirstBucket::parse(it))
        .collect::<Result<_, _>>()?;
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
        if manifest::check(home.folders(), &args)? && data == folders[0] {
            store::check(&folders, &args)?;
        }
        keys::check(
            &data,
            keys::given(&data, &mut variables, is_minio)?.as_ref(),
        )?;
        variables.warn_of_unused();
        admin_token::check(&data)?;
        return Ok(are_right());
    }
    let signals = Signals::install()?;
    let environment = Environment::os();
    let lock = folder::open(&data)?;

    spare::restore(home.folders())?;
    home.catch_up().map_err(Failure::start)?;
    network::check_unclaimed(&data, args.node_listen).await?;
    let made = manifest::load_or_create(home.folders(), &args, &environment)?;
    // With an external master key, secrets from the environment stay off the disks.
    let is_external = config.kms.is_external();
    let given = keys::given(&data, &mut variables, is_minio)?;
    variables.warn_of_unused();
    let key = first_access_key(&data, given, is_external, &environment)?;
    let admin_token = match admin_token::chosen_for_new_folder(&data)? {
        Some(given) if is_external => given,
        _ => admin_token::read_or_create(&data, &environment)?,
    };
    admin.set_folder(&data);
    if is_external {
        kms::warn_of_secrets_in(&data, args.kms_key_file.as_deref());
    }
    let names = gateway_flags.tls_names(&[listen, admin_listen]);
    let tls = tls.open(&data, &names, &environment)?;
    let acceptor = tls.as_ref().map(Tls::acceptor);
    let s3 = S3Listeners::bind(
        "--listen",
        listen,
        args.website_listen,
        &args.website_domain,
    )
    .await?;
    let admin_listener = listen::bind("--admin-listen", admin_listen).await?;
    admin_endpoint::record(&data, &admin_listener, tls.as_ref());
    if is_minio {
        minio::record_folders(&folders);
    }
    admin.advertise(&s3);
    let endpoint = Endpoint::new(
        s3.address(),
        admin_listener.local_addr().unwrap_or(admin_listen),
        tls.as_ref(),
    );
    let (stop_all, all_stops) = watch::channel(false);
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
    let cluster = made.cluster_id(&data)?;
    let layouts = Arc::new(LayoutStore::open(&data, cluster).map_err(Failure::start)?);
    let ids = manifest::node_ids(&data, &made)?;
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
            Some(ClusterNetwork::open(&data, ids, at, &layouts, &environment).await?)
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
        others: network.as_ref().map(ClusterNetwork::others),
        coordinator: coordinator_options,
        conductor: storage.conductor()?,
    };
    let assembly = Assembly::new(&open, options).map_err(Failure::start)?;
    let gateway = Gateway::new(Arc::clone(assembly.coordinator()), config);
    let token_hash = ringfort_admin_server::hash_token(&admin_token);
    let access = admin_token::access(token_hash, network.as_ref().map(ClusterNetwork::identity));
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
        let (data, disk, is_prepared) = (data.clone(), disk.clone(), is_prepared.clone());
        let runner = early_jobs.for_subject(disk.display().to_string());
        let keeping = runner.supervise("copy-server-files", move || {
            spare::keep(
                data.clone(),
                disk.clone(),
                shown.clone(),
                is_prepared.clone(),
                stops.clone(),
            )
        });
        spawn_boxed(keeping);
    }
    for job in jobs.into_iter().chain(assembly.jobs(&all_stops)) {
        spawn_boxed(job);
    }

    let (stop_serving, serving_stops) = watch::channel(false);
    let mut others_served = None;
    gateway.start_background(&all_stops);
    let metrics = Metrics::new(recorder, nodes.clone());
    metrics.start_upkeep(gateway.coordinator().jobs(), &all_stops);
    gateway.coordinator().jobs().adopt(&early_jobs);
    // Recoveries and join tokens are only for a store.
    let interface = interfaces.pop().filter(|_| made.is_store);
    let (mut join_tokens, mut recovery) = (None, None);
    if let Some((service, admission, store)) = interface {
        join_tokens = Some(admission.map_or_else(network::no_tokens, |admission| {
            join_tokens::join_tokens(None, admission)
        }));
        let catalog = gateway.catalog().clone();
        let at_node = NodeRecovery {
            recoverer,
            catalog,
            store,
        };
        recovery = Some(Arc::new(at_node) as Arc<dyn Recover>);
        if let Some(network) = network {
            let (drain_max, stops) = (drain_options.timeout, serving_stops.clone());
            let serving = network.serve(
                gateway.coordinator().jobs(),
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
        admin
            .start(&gateway, access, join_tokens, recovery)
            .layer(axum::Extension(foreign)),
        metrics,
        removed::unless_revoked(&layouts, ids[0], server_ready(&gateway, &is_serving)),
    );
    admin_listener.show(routes);

    // Create the first key before serving, so that the printed key works once the endpoint is ready.
    let mut signals = signals;
    tokio::select! {
        done = first_key::propose(&data, key.as_ref(), gateway.catalog()) => done?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            return Ok(ExitCode::SUCCESS);
        }
    }
    prepared.send_replace(true);
    if !buckets.is_empty() {
        tokio::select! {
            () = first_bucket::create(&gateway, buckets, &all_stops) => {}
            name = signals.next() => {
                tracing::info!(signal = name, "stopped while starting");
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    let s3 = s3.serve(&gateway, acceptor).await?;
    is_serving.store(true, Ordering::Relaxed);
    print_welcome(&StartupSummary {
        endpoint: &endpoint,
        data: &data,
        config: gateway.config(),
        key: if_still_there(&gateway, key.as_ref()).await,
        has_key_file: folder::root_key_path(&data).exists(),
        full_below: full_below(&nodes),
        why_unready: master_key_wait(&gateway).await,
        replicas: layouts
            .current()
            .map(|layout| welcome::replicas(&layout, store.as_ref())),
    });

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    gateway.begin_drain();
    let finish = async {
        stop_serving.send_replace(true);
        s3.shutdown().await;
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

/// The same, once the first key is made and S3 is served.
fn server_ready(gateway: &Arc<Gateway>, is_serving: &Arc<AtomicBool>) -> ReadinessCheck {
    let (ready, is_serving) = (gateway_ready(gateway), Arc::clone(is_serving));
    let kms = gateway.catalog().kms().clone();
    Arc::new(move || match is_serving.load(Ordering::Relaxed) {
        true => ready(),
        false => {
            let reason = kms
                .why_unready()
                .unwrap_or_else(|| "creating the first access key".to_owned());
            Box::pin(std::future::ready((false, reason)))
        }
    })
}

/// Why the gateway still waits for the master key, after a moment to load it.
async fn master_key_wait(gateway: &Gateway) -> Option<String> {
    let kms = gateway.catalog().kms().clone();
    let loading = spawn_boxed(async move { kms.prepare().await });
    match timeout(MASTER_KEY_WITHIN, loading).await {
        Ok(Ok(Ok(_))) => None,
        _ => gateway.catalog().kms().why_unready(),
    }
}

/// The free bytes that a disk needs for uploads, if so many disks are full that uploads fail.
fn full_below(nodes: &[Arc<Node>]) -> Option<u64> {
    let engines: Vec<_> = nodes.iter().flat_map(|node| node.engines()).collect();
    let full = engines.iter().filter(|engine| engine.is_full()).count();
    let reserve = engines.first().map(|engine| engine.reserve_bytes());
    reserve.filter(|_| full * 2 >= engines.len())
}

/// The first access key, unless the catalog says that it was deleted.
async fn if_still_there<'a>(gateway: &Gateway, key: Option<&'a RootKey>) -> Option<&'a RootKey> {
    let found = gateway.catalog().access_key(&key?.access_key).await;
    key.filter(|_| !matches!(found, Ok(None)))
}
