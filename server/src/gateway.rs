//! `ringfort gateway`: an S3 gateway as a separate process. It keeps no data but its certificate and the layout;
//! there may be any number of them.

use crate::drain::{DrainOptions, Signals, drain};
use crate::failure::Failure;
use crate::folder::admin_endpoint;
use crate::folder::admin_token;
use crate::folder::{self, remembered_path};
use crate::listen::admin_api;
use crate::listen::s3::{S3Listeners, gateway_ready};
use crate::listen::tls::Tls;
use crate::listen::{self, AdminListener};
use crate::member;
use crate::member::removed;
use crate::metrics::{self, Metrics};
use crate::settings::gateway::{GatewayFlags, with_gateway_settings, with_nothing_else};
use crate::settings::{self, DurationArg, data_folder, listen_at, read_listen_at};
use clap::Args;
use ringfort_control::file::Secrecy;
use ringfort_control::follow::follow_layout_job;
use ringfort_control::layout_store::LayoutStore;
use ringfort_coordinator::Coordinator;
use ringfort_gateway::Gateway;
use ringfort_jobs::JobRunner;
use ringfort_wire::client::ClientOptions;
use ringfort_wire::environment::Environment;
use ringfort_wire::join::Applicant;
use ringfort_wire::message::Role;
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::Transport;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::sync::watch;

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
        /// Exchange chunks with nodes without TLS; only for private networks, and no longer needed from feature level 3
        #[arg(long, env = "RINGFORT_UNENCRYPTED_CHUNKS")]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        #[serde(skip_serializing_if = "Option::is_none")]
        unencrypted_chunks: Option<bool>,
        /// The gateway's name [default: gateway- and 8 digits of its id]
        #[arg(long, env = "RINGFORT_NAME")]
        name: Option<String>,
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

fn layers(flags: GatewayArgs) -> Result<(GatewayArgs, PathBuf), Failure> {
    let said = match &flags.config {
        Some(path) => settings::layered(&[&flags, &settings::read_file(path)?])?,
        None => flags,
    };
    let data = data_folder(said.data.as_ref())?;
    // Before anything of the folder is read: the settings of another role would look like damage.
    member::load(&data, Role::Gateway)?;
    let args = match folder::read_json::<GatewayArgs>(&remembered_path(&data))? {
        Some(kept) => settings::layered(&[&said, &kept])?,
        None => said,
    };
    Ok((args, data))
}

/// Runs until a signal.
pub async fn run(flags: GatewayArgs) -> Result<ExitCode, Failure> {
    let is_check = flags.check;
    let (args, data) = layers(flags)?;
    let drain_options = DrainOptions::new(args.drain_delay, args.drain_timeout);
    let gateway_flags = GatewayFlags::from(&args);
    let config = gateway_flags.config(drain_options)?;
    let mut admin = admin_api::AdminApi::new(&gateway_flags)?;
    let coordinator_options = gateway_flags.coordinator_options()?;
    let tls = gateway_flags.tls()?;
    let membership = member::load(&data, Role::Gateway)?;
    let token = member::token(
        args.join.as_deref(),
        args.join_file.as_deref(),
        membership.is_some(),
    )?;
    let listen_at = args
        .listen
        .unwrap_or(SocketAddr::from(([127, 0, 0, 1], 9000)));
    let admin_at = args
        .admin_listen
        .unwrap_or(SocketAddr::from(([127, 0, 0, 1], 9001)));
    listen::check_distinct(&[
        ("--listen", Some(listen_at)),
        ("--admin-listen", Some(admin_at)),
        ("--website-listen", args.website_listen),
    ])?;
    if is_check {
        member::check(&data, membership.as_ref(), token.as_ref())?;
        return Ok(settings::are_right());
    }
    let mut signals = Signals::install()?;
    let environment = Environment::os();
    let cluster = member::cluster(&data, membership.as_ref(), token.as_ref())?;
    let lock = folder::open(&data)?;
    let id = member::own_id(&data, &environment)?;
    let names = gateway_flags.tls_names(&[listen_at, admin_at]);
    let tls = tls.open(&data, &names, &environment)?;
    let acceptor = tls.as_ref().map(Tls::acceptor);
    let s3 = S3Listeners::bind(
        "--listen",
        listen_at,
        args.website_listen,
        &args.website_domain,
    )
    .await?;
    let (stop_all, all_stops) = watch::channel(false);
    let admin_listener = listen::bind("--admin-listen", admin_at).await?;
    admin_endpoint::record(&data, &admin_listener, tls.as_ref());
    let console = listen::console_url(&admin_listener, tls.as_ref())?;
    admin.advertise(&s3);
    let admin_listener = AdminListener::open(
        admin_listener,
        acceptor.clone(),
        "it has just started",
        all_stops.clone(),
    );
    let recorder = metrics::install()?;
    let early_jobs = JobRunner::default();
    if let Some(tls) = tls {
        tls.start_reloading(&early_jobs, environment.clone(), &all_stops);
    }

    let name = args
        .name
        .clone()
        .unwrap_or_else(|| format!("gateway-{}", &id.to_string()[..8]));
    let membership = match (membership, token) {
        (Some(membership), _) => membership,
        (None, Some(token)) => {
            let applicant = Applicant {
                role: Role::Gateway,
                id,
                name: name.clone(),
                address: String::new(),
                zone: String::new(),
                disks: Vec::new(),
            };
            let remember = || {
                let kept = GatewayArgs {
                    listen: Some(listen_at),
                    admin_listen: Some(admin_at),
                    name: Some(applicant.name.clone()),
                    region: args.region.clone(),
                    base_domain: args.base_domain.clone(),
                    ..GatewayArgs::default()
                };
                folder::write_json(&remembered_path(&data), &kept, Secrecy::Plain)
            };
            let joining = member::join_cluster(
                &data,
                &token,
                &applicant,
                &mut signals,
                &admin_listener,
                remember,
            );
            match joining.await? {
                Some(membership) => membership,
                None => return Ok(ExitCode::SUCCESS),
            }
        }
        (None, None) => return Err(Failure::usage("no join token")),
    };

    let layouts = Arc::new(LayoutStore::open(&data, cluster).map_err(Failure::start)?);
    let identity = member::identity(&data)?;
    let options = ClientOptions {
        has_unencrypted_chunks: args.unencrypted_chunks.unwrap_or(false),
        ..ClientOptions::default()
    };
    if options.has_unencrypted_chunks {
        tracing::warn!(
            "--unencrypted-chunks is no longer needed from feature level 3, where chunks are encrypted only once: remove it. \
             With it, older objects cross the network in the clear, and requests for chunks can be forged"
        );
    }
    let (remote, _) = member::connect(&identity, &layouts, &environment, options)?;
    member::follow_addresses(&early_jobs, Arc::clone(&remote), Arc::clone(&layouts));
    let coordinator = Coordinator::new(
        Arc::clone(&remote) as Arc<dyn Transport>,
        layouts.subscribe(),
        environment,
        coordinator_options,
    );
    spawn_boxed(follow_layout_job(
        coordinator.jobs(),
        Arc::clone(&layouts),
        membership.seeds.clone(),
        None,
        coordinator.layout_wanted(),
        member::ask_layout(remote),
        all_stops.clone(),
    ));
    let gateway = Gateway::new(Arc::new(coordinator), config);
    gateway.start_background(&all_stops);
    let metrics = Metrics::new(recorder, Vec::new());
    metrics.start_upkeep(gateway.coordinator().jobs(), &all_stops);
    gateway.coordinator().jobs().adopt(&early_jobs);
    let reporter = Coordinator::clone(gateway.coordinator());
    gateway
        .coordinator()
        .jobs()
        .spawn("report-jobs", &all_stops, move || {
            reporter.clone().report_jobs(id, name.clone())
        });
    let routes = listen::routes(
        admin.start(
            &gateway,
            admin_token::access(membership.admin_token_hash()?, Some(&identity)),
            None,
            None,
        ),
        metrics,
        removed::unless_revoked(&layouts, id, gateway_ready(&gateway)),
    );
    let s3 = s3.serve(&gateway, acceptor).await?;
    admin_listener.show(routes);
    tracing::info!(listen = %listen_at, admin = %admin_at, %console, "the gateway is running");

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    gateway.begin_drain();
    let finish = async {
        s3.shutdown().await;
        stop_all.send_replace(true);
    };
    let code = drain(signals, drain_options, finish).await;
    drop(lock);
    Ok(code)
}
