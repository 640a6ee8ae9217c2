//! `ringfort server`: a storage node and a gateway in one process; or several nodes, to try out a cluster.
//!
//! The folder holds `server.json` (what the cluster is made of, written before anything else), and what [`crate::folder`]
//! lists; with several nodes, a folder for each. The gateway reaches the nodes by function calls.

mod bucket_folders;
mod compression;
mod expected;
mod first_bucket;
mod folders;
mod home;
mod inheritance;
mod keys;
mod manifest;
mod minio;
mod minio_key;
mod network;
pub(crate) mod nodes;
mod promotion;
mod redundancy;
pub(crate) mod restored;
mod scratch;
mod settings;
mod spare;
mod store;
mod takeover;
mod welcome;

pub(crate) use folders::around;
pub use folders::{NESTED, store_folders};
pub use home::{all_homes, for_commands as folder_for_commands};
pub use manifest::disks_of;
pub use minio_key::minio_keys;
pub use settings::ServerArgs;
pub use takeover::Task;

use crate::drain::Signals;
use crate::failure::Failure;
use crate::folder::first_secret::FirstSecret;
use crate::folder::{self, RootKey, admin_token, first_key, leading_slash};
use crate::input::ranges;
use crate::listen::s3::gateway_ready;
use crate::listen::{ReadinessCheck, check_distinct, or_loopback};
use crate::member::recovery::has_lost_replicas;
use crate::member::removed;
use crate::missing::{self, MissingFolders};
use crate::run_as;
use crate::secrets::{self, GivenKeys};
use crate::settings::gateway::GatewayFlags;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::storage::StorageSettings;
use crate::settings::{folder as settings_folder, layered, named_files, read_file, whole_folders};
use crate::startup::{self, Parts, Plan, Process, ProcessKind};
use axum::Router;
use first_bucket::FirstBucket;
use home::ServerHome;
use inheritance::Inheritance;
use manifest::ServerManifest;
use ringfort_catalog::Compression;
use ringfort_control::file::FolderLock;
use ringfort_control::layout_store::LayoutStore;
use ringfort_gateway::Gateway;
use ringfort_wire::environment::Environment;
use ringfort_wire::task::{boxed, spawn_boxed};
use scratch::Scratch;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::Store;
use takeover::Takeover;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use welcome::{StartupSummary, print_welcome};

/// The data folder if none is given.
pub const DEFAULT_DATA: &str = "ringfort-data";
const DEFAULT_BUCKETS: &str = "MINIO_DEFAULT_BUCKETS";
/// How long the welcome is held back for the region, and for the master key.
const READ_WITHIN: Duration = Duration::from_secs(1);
/// How long the welcome waits for every partition to have a quorum.
const SERVES_WITHIN: Duration = Duration::from_secs(5);

/// Runs until a signal.
#[boxed(?Send)]
pub async fn run(flags: ServerArgs) -> Result<ExitCode, Failure> {
    startup::run::<ServerProcess>(flags.check, flags).await
}

struct ServerProcess {
    args: ServerArgs,
    storage: StorageSettings,
    /// Those that no setting has used yet.
    variables: MinioVariables,
    /// Whether the command line is MinIO's.
    is_minio: bool,
    /// Those of `--data`.
    named: Vec<PathBuf>,
    /// The store's: the named ones, or a subfolder of each.
    folders: Vec<PathBuf>,
    missing: MissingFolders,
    takeover: Takeover,
    /// Holds the store of a dry run.
    scratch: Option<Scratch>,
    home: ServerHome,
    buckets: Vec<FirstBucket>,
    /// The first access key, unless the operator has taken its file away.
    key: Option<RootKey>,
    /// The first key as the environment gives it.
    given: Option<GivenKeys>,
    /// Whether the catalog has yet to learn that the store drops leading slashes.
    owes_slash_rule: bool,
    /// Whether MinIO's settings have stated the default compression, which is then meant for existing buckets too.
    has_minio_compression: bool,
    /// `None` with several nodes.
    store: Option<Store>,
    /// Turns true when the catalog has the first key, so that further disks copy the file that says so.
    is_prepared: watch::Sender<bool>,
    is_serving: Arc<AtomicBool>,
}

impl ProcessKind for ServerProcess {
    type Flags = ServerArgs;
    /// With the hash of the admin token.
    type Folder = (ServerManifest, [u8; 32]);
    const FIRST_WAIT: &'static str = "reading its disks";

    fn plan(flags: ServerArgs) -> Result<(Self, Plan), Failure> {
        let is_check = flags.check;
        let task = flags.task;
        let minio = flags.minio.clone();
        let mut args = match &flags.config {
            Some(path) => layered(&[&flags, &read_file(path)?])?,
            None => flags,
        };
        (args.check, args.task) = (is_check, task);
        let mut variables = MinioVariables::of_process();
        let minio_mode = minio.apply(&mut args, &mut variables)?;
        let is_minio = minio_mode.is_some();
        let storage = StorageSettings::from(&args);
        storage.check()?;
        let named = data_folders(&args)?;
        let listen = or_loopback(args.listen, 9000);
        let admin_listen = or_loopback(args.admin_listen, 9001);
        let drain = storage.drain();

        let missing = find_missing(&named, &args, &variables, is_minio)?;
        let mut takeover = Takeover::plan(&named, &args, &variables, is_minio)?;
        let for_new_store = Inheritance::new(takeover.stored_settings()?);
        // The store records its region, so only the takeover states the stored one.
        minio::set_region(&mut args, &mut for_new_store.stored());
        let given = GatewayFlags::from(&args);
        let scratch = (task == Task::DryRun).then(|| Scratch::create(&Environment::os()));
        let scratch = scratch.transpose()?;
        let mut folders = takeover.folders.clone();
        if let Some(scratch) = &scratch {
            // The scratch store must not use the real store's shape, addresses or index folder.
            args = ServerArgs::default();
            args.task = task;
            folders = vec![scratch.0.clone()];
        }

        settle_user(
            &args,
            &folders,
            &takeover.drives,
            &variables,
            minio_mode.as_ref(),
        )?;
        let home = ServerHome::find(&folders, is_check)?;
        let made = manifest::find(home.folders());
        if let Some(wanted) = &args.store_id {
            expected::check_id(wanted, &named[0], made.as_ref())?;
        }
        // An upgrade must not open a store that MinIO's command line has not created.
        args.has_minio_defaults = is_minio && made.as_ref().is_none_or(|it| it.has_minio_defaults);
        let is_new = takeover.is_incomplete() || home.is_unused() && scratch.is_none();
        let inherited = match is_new {
            _ if !is_minio => None,
            true => Some(for_new_store.clone()),
            false => made.as_ref().and_then(|it| it.inheritance.clone()),
        };
        let stored = inherited
            .as_ref()
            .map(Inheritance::stored)
            .unwrap_or_default();
        let mut defaults = minio::defaults(is_minio, args.has_minio_defaults, stored);
        defaults.allow_anonymous_kms = takeover.replaces_minio.then_some(true);
        let s3 = Some(("--listen", listen));
        let mut plan = Plan::new(
            home.source().to_owned(),
            s3,
            admin_listen,
            (&given, &defaults),
            drain,
        )?;
        home.path().clone_into(&mut plan.data);
        if is_minio {
            plan.add_webhooks(&mut variables);
        }
        let mut has_minio_compression = false;
        if given.default_compression.is_none() && (is_minio || takeover.is_incomplete()) {
            let stored = inherited.as_ref().unwrap_or(&for_new_store).stored();
            if let Some(setting) = compression::take_default(&mut variables, stored, is_new) {
                plan.gateway.protections.set_default_compression(setting);
                has_minio_compression = setting != Compression::Off;
            }
        }
        takeover.compression = plan.gateway.protections.default_compression();
        plan.has_takeover = takeover.is_active();
        plan.gateway.ignore_disabled_acls = is_minio;
        plan.gateway.translates_policies = is_minio;
        for folder in folders.iter().filter(|_| made.is_none()) {
            folder::warn_of_other_files(folder);
            if !is_check {
                folder::check_permitted(folder)?;
            }
        }
        // A takeover that was refused before its disks opened has used no key yet.
        let made = made.filter(|_| !takeover.is_new(home.path()));
        if is_minio || made.is_some() {
            args.minio_key =
                minio_key::apply(&mut plan.gateway.kms, made.as_ref(), &mut variables)?;
        }
        let is_made_with = made.as_ref().map_or(is_minio, |it| it.has_minio_identity);
        args.has_minio_identity = plan.add_providers(&mut variables, is_made_with)?;
        if is_minio && (is_new || task == Task::CleanUp) {
            let inherited = inherited.clone().unwrap_or_default();
            takeover.args.minio_parity = inherited.parity(&mut variables)?;
        }
        if let Some(mut inherited) = inherited {
            plan.gateway.stale_uploads = Some(inherited.stale_uploads(&mut variables)?);
            let mut losses = inherited.losses(&variables, is_new);
            // A takeover chooses its code once it has read the volume.
            if is_new && !takeover.replaces_minio {
                let parity = takeover.args.minio_parity;
                losses.extend(inheritance::shape_empty_store(&folders, parity, &mut args)?);
            }
            takeover.confirm(losses)?;
            args.inheritance = is_new.then_some(inherited);
        }
        if let Some(mode) = minio_mode.filter(|_| args.has_minio_defaults) {
            mode.listen_on_both_families(&mut plan);
        }
        if task != Task::Serve {
            plan.make_one_off();
        }
        if is_minio || variables.has(DEFAULT_BUCKETS) && !first_key::is_made(&plan.data)? {
            args.bucket.extend(variables.take_list(DEFAULT_BUCKETS));
        }
        let buckets = args.bucket.iter().map(|it| FirstBucket::parse(it));
        let buckets = buckets.collect::<Result<_, _>>()?;
        crate::node::check_peers(&args.peer, args.moved_from.as_ref())?;
        check_distinct(&[
            ("--listen", Some(listen)),
            ("--admin-listen", Some(admin_listen)),
            ("--node-listen", args.node_listen),
            ("--website-listen", args.website_listen),
        ])?;
        let server = Self {
            storage: StorageSettings::from(&args),
            args,
            variables,
            is_minio,
            named,
            missing,
            takeover,
            scratch,
            folders,
            home,
            buckets,
            key: None,
            given: None,
            owes_slash_rule: false,
            has_minio_compression,
            store: None,
            is_prepared: watch::Sender::new(false),
            is_serving: Arc::default(),
        };
        Ok((server, plan))
    }

    fn check(&mut self, plan: &Plan) -> Result<(), Failure> {
        let data = &plan.data;
        self.missing.check_enough(data, Some(&self.folders[0]))?;
        if manifest::check(self.home.folders(), &self.args)? && *data == self.folders[0] {
            store::check(&self.folders, &self.args)?;
        }
        let given = keys::given(data, &mut self.variables, self.is_minio)?;
        keys::check(data, given.as_ref())?;
        self.variables.warn_of_unused();
        admin_token::check(data)
    }

    async fn open_folder(
        &mut self,
        plan: &mut Plan,
    ) -> Result<(FolderLock, Self::Folder), Failure> {
        let data = &plan.data;
        let environment = &plan.environment;
        let lock = self.takeover.open_folder(data)?;
        spare::recover_files(self.home.folders())?;
        self.home.catch_up().map_err(Failure::start)?;
        network::check_unclaimed(data, self.args.node_listen).await?;
        let made = manifest::load_or_create(self.home.folders(), &self.args, environment)?;
        plan.admin.store_created_ms = made.created_ms;
        self.owes_slash_rule = made.drops_leading_slash && !first_key::is_made(data)?;
        // With an external master key, secrets from the environment stay off the disks.
        let is_external = plan.gateway.kms.is_external();
        let given = keys::given(data, &mut self.variables, self.is_minio)?;
        self.variables.warn_of_unused();
        self.given = given.clone();
        self.key = keys::first_access_key(data, given, is_external, environment)?;
        let token_hash = admin_token::of_server(data, is_external, environment)?;
        plan.report_secret_files();
        plan.fit_open_files(self.home.disk_count().max(made.nodes.len()));
        Ok((lock, (made, token_hash)))
    }

    async fn assemble(
        &mut self,
        (mut made, token_hash): Self::Folder,
        process: &Process,
        signals: &mut Signals,
    ) -> Result<Option<Parts>, Failure> {
        let data = &process.plan.data;
        if self.is_minio && self.args.task == Task::Serve {
            minio::record_folders(&self.named);
        }
        if self.takeover.is_active() {
            process.admin.waits("reading MinIO's volume");
            tokio::select! {
                examined = self.takeover.examine(data, &process.admin) => examined?,
                _ = signals.next() => return Ok(None),
            }
            if self.takeover.is_new(data) && self.scratch.is_none() {
                self.args.code.clone_from(&self.takeover.args.code);
                self.args.replicas = self.takeover.args.replicas;
                made =
                    manifest::load_or_create(&self.folders, &self.args, &process.plan.environment)?;
            }
        }
        let made = &made;
        let cluster = made.cluster_id(data)?;
        let layouts = Arc::new(LayoutStore::open(data, cluster).map_err(Failure::start)?);
        let ids = manifest::node_ids(data, made)?;
        if made.is_store {
            let known = layouts.current();
            let mut store = Store::open(data, &self.folders, &self.args, known.as_deref(), ids[0])?;
            store.await_missing(&self.missing);
            self.home.check_majority(store.awaited())?;
            self.store = Some(store);
        }
        let store = self.store.as_ref();
        let network = match store.and_then(Store::reached_at) {
            Some(at) => {
                Some(network::open(process, &self.args, (ids[0], cluster), at, &layouts).await?)
            }
            None => None,
        };
        let opening = nodes::open(
            process,
            made,
            (&ids, cluster),
            store,
            &self.storage,
            &layouts,
        );
        let open = opening.await?;
        if let Some(store) = store {
            store.remember(data)?;
        }
        if self.scratch.is_none() {
            let further = store.map_or(&[][..], |it| &it.disks()[1..]);
            missing::record(&[&self.folders[..1], further].concat());
        }
        let address = network.as_ref().map(|it| it.address.as_str());
        nodes::form_layout(&layouts, made, cluster, address, &open)?;
        if let Some(store) = store {
            self.home.mirror(&layouts, ids[0], &store.disks()[1..])?;
        }
        if network.is_some() {
            spawn_boxed(removed::tell(
                Arc::clone(&layouts),
                ids[0],
                process.stops.clone(),
            ));
        }
        let starting =
            startup::nodes::start(process, open, &self.storage, &layouts, network, token_hash);
        let mut parts = starting.await?;
        let is_alone = layouts
            .current()
            .is_some_and(|it| it.nodes.len() == ids.len());
        if let Some(recover) = parts.recovery.clone().filter(|_| is_alone) {
            let disks = store.map_or_else(|| disks_of(data), |it| Ok(it.disks().to_vec()))?;
            spawn_boxed(restored::finish(recover, disks));
        }
        // Only a store can be joined.
        if let Some(store) = store {
            parts.join_tokens.get_or_insert_with(network::no_tokens);
            self.keep_copies(&store.disks()[1..], process, &parts, &layouts);
        }
        let ready = server_ready(&parts.gateway, &self.is_serving);
        parts.ready = removed::unless_revoked(&layouts, ids[0], ready);
        Ok(Some(parts))
    }

    /// The printed key and the buckets must work as soon as S3 answers.
    async fn before_s3(
        &mut self,
        process: &Process,
        parts: &Parts,
        admin_routes: &Router,
    ) -> Result<(), Failure> {
        // The key may wait for a quorum or for the master key, and an operator needs the admin API to find out why.
        // During an incomplete takeover the API stays closed: it would report the store as ready, and let operators change it.
        if !self.takeover.is_incomplete() {
            process.admin.show(admin_routes.clone());
        }
        let gateway = &parts.gateway;
        if self.owes_slash_rule {
            leading_slash::propose(gateway.catalog(), false).await;
        }
        first_key::propose(
            &process.plan.data,
            self.key.as_ref(),
            true,
            gateway.catalog(),
        )
        .await?;
        let secret = FirstSecret {
            folder: process.plan.data.clone(),
            given: self.given.take(),
            may_replace: true,
            was_followed: self.is_minio || secrets::root_keys(&secrets::environment)?.is_some(),
            has_cache: true,
        };
        secret.start(gateway, &process.stops).await;
        // The welcome names the region. Requests read it themselves, so a store that does not answer is no reason to wait.
        if let Ok(Err(error)) = timeout(READ_WITHIN, gateway.catalog().recorded_region()).await {
            tracing::warn!(%error, "cannot read the store's region yet");
        }
        self.is_prepared.send_replace(true);
        Box::pin(self.takeover.run(process, gateway)).await?;
        if self.args.task != Task::Serve {
            return Ok(());
        }
        if self.has_minio_compression {
            let (catalog, mut stops) = (gateway.catalog().clone(), process.stops.clone());
            spawn_boxed(async move {
                tokio::select! {
                    () = compression::spread(&catalog) => {}
                    _ = stops.wait_for(|ends| *ends) => {}
                }
            });
        }
        first_bucket::create(gateway, std::mem::take(&mut self.buckets), &process.stops).await;
        if self.args.has_minio_defaults || self.is_minio && run_as::is_set() {
            let folders = match self.named == self.folders {
                true => self.home.folders(),
                false => &self.named,
            };
            bucket_folders::create(gateway, folders, &process.stops).await;
        }
        Ok(())
    }

    async fn announce(&self, process: &Process, parts: &Parts) {
        self.is_serving.store(true, Ordering::Relaxed);
        let data = &process.plan.data;
        let gateway = &parts.gateway;
        let store = self.store.as_ref();
        print_welcome(&StartupSummary {
            endpoint: &process.endpoint,
            data,
            region: gateway.catalog().region(),
            key: unless_deleted(gateway, self.key.as_ref()).await.as_ref(),
            has_key_file: folder::root_key_path(data).exists(),
            full_below: full_below(parts),
            why_unready: outage_notice(parts)
                .await
                .or(master_key_wait(gateway).await),
            replicas: gateway
                .coordinator()
                .layout()
                .map(|layout| welcome::replicas(&layout, store)),
            failures: welcome::failures(gateway.coordinator()).await,
        });
        if self.is_minio {
            welcome::announce_as_minio(&process.endpoint);
        }
    }
}

impl ServerProcess {
    /// Keeps a copy of the server's own files on each of these disks.
    fn keep_copies(
        &self,
        disks: &[PathBuf],
        process: &Process,
        parts: &Parts,
        layouts: &LayoutStore,
    ) {
        let jobs = parts.gateway.coordinator().jobs();
        for disk in disks {
            let runner = jobs.for_subject(disk.display().to_string());
            let data = process.plan.data.clone();
            let disk = disk.clone();
            let shown = layouts.subscribe();
            let is_prepared = self.is_prepared.subscribe();
            let stops = process.stops.clone();
            spawn_boxed(runner.supervise("copy-server-files", move || {
                spare::keep(
                    data.clone(),
                    disk.clone(),
                    shown.clone(),
                    is_prepared.clone(),
                    stops.clone(),
                )
            }));
        }
    }
}

/// Refuses to create a store while another one is missing, or lies in a folder that the command does not name. Blocks.
fn find_missing(
    named: &[PathBuf],
    args: &ServerArgs,
    variables: &MinioVariables,
    is_minio: bool,
) -> Result<MissingFolders, Failure> {
    if let Some(store) = folders::locate_store(named) {
        let home = folder_for_commands(&store);
        return MissingFolders::find(&store, home.as_ref().unwrap_or(&store[0]));
    }
    let missing = MissingFolders::find(named, &named[0])?;
    if args.takeover_from.is_empty() {
        let mut variables = variables.clone();
        if !is_minio {
            variables.read_env_file()?;
        }
        expected::check_variables(named, variables)?;
        // Whoever names a folder with --data has chosen it for Ringfort.
        if minio::is_in_image() && (is_minio || Vec::from_iter(minio::preset_folder()) == named) {
            expected::check_mounts(named)?;
        }
    }
    Ok(missing)
}

/// Returns only if the process goes on as the same user. A clean-up stays root, because MinIO's files are usually root's.
fn settle_user(
    args: &ServerArgs,
    folders: &[PathBuf],
    drives: &[PathBuf],
    variables: &MinioVariables,
    minio_mode: Option<&minio::MinioMode>,
) -> Result<(), Failure> {
    match args.task {
        _ if args.check => run_as::act_in(&folders[0]),
        Task::Serve | Task::TakeOver if run_as::is_pending() => {
            // MinIO's image runs as root, so its set-ups may mount files that only root can read.
            let files = match minio_mode {
                Some(mode) => [named_files(args)?, mode.files.clone()].concat(),
                None => Vec::new(),
            };
            run_as::start_in(folders, drives, &files, &found_by_root(args, variables))
        }
        _ => Ok(()),
    }
}

/// What another user may not find, as changes to the environment. A hidden `~/.minio/certs` would turn TLS off without a word.
fn found_by_root(args: &ServerArgs, variables: &MinioVariables) -> Vec<(String, Option<String>)> {
    let mut changes = variables.key_without_files();
    if let ([certificate], [key]) = (&args.tls_cert[..], &args.tls_key[..]) {
        let files = [
            ("RINGFORT_TLS_CERT", certificate),
            ("RINGFORT_TLS_KEY", key),
        ];
        changes
            .extend(files.map(|(name, file)| (name.to_owned(), Some(file.display().to_string()))));
    }
    changes
}

/// The folders of `--data`, with their ranges expanded.
fn data_folders(args: &ServerArgs) -> Result<Vec<PathBuf>, Failure> {
    let mut folders = whole_folders(&args.data);
    if folders.is_empty() {
        folders.push(PathBuf::from(DEFAULT_DATA));
    }
    for folder in &folders {
        ranges::check(settings_folder(folder)?).map_err(Failure::usage)?;
    }
    Ok(folders)
}

/// A server is ready as a gateway is, once the first key is made and S3 is served.
fn server_ready(gateway: &Arc<Gateway>, is_serving: &Arc<AtomicBool>) -> ReadinessCheck {
    let ready = gateway_ready(gateway);
    let is_serving = Arc::clone(is_serving);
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

/// What to say instead of "ready" if partitions are unavailable, after a moment for their disks to begin serving.
async fn outage_notice(parts: &Parts) -> Option<String> {
    let coordinator = parts.gateway.coordinator();
    let layout = coordinator.layout()?;
    let is_damaged = parts.nodes.iter().any(|it| has_lost_replicas(it, &layout));
    let deadline = Instant::now() + SERVES_WITHIN;
    while !is_damaged && !coordinator.readiness().is_ready && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    let readiness = Some(coordinator.readiness()).filter(|it| !it.is_ready)?;
    let why = match is_damaged {
        true => "a disk is damaged",
        false => &readiness.reason,
    };
    Some(format!("{why}: `ringfort doctor` says what to do"))
}

/// Why the gateway still waits for the master key, after a moment to load it.
async fn master_key_wait(gateway: &Gateway) -> Option<String> {
    let kms = gateway.catalog().kms().clone();
    let loading = spawn_boxed(async move { kms.prepare().await });
    match timeout(READ_WITHIN, loading).await {
        Ok(Ok(Ok(_))) => None,
        _ => gateway.catalog().kms().why_unready(),
    }
}

/// The free bytes that a disk needs for uploads, if so many disks are full that uploads fail.
fn full_below(parts: &Parts) -> Option<u64> {
    let layout = parts.gateway.coordinator().layout()?;
    let is_drained = |id| layout.disk(id).is_some_and(|it| it.1.capacity_bytes == 0);
    let mut engines: Vec<_> = parts.nodes.iter().flat_map(|it| it.engines()).collect();
    engines.retain(|engine| !is_drained(engine.disk_id()));
    let full = engines.iter().filter(|engine| engine.is_full()).count();
    let reserve = engines.first().map(|engine| engine.reserve_bytes());
    reserve.filter(|_| full * 2 >= engines.len())
}

/// The first access key, unless the catalog says that it was deleted.
async fn unless_deleted(gateway: &Gateway, key: Option<&RootKey>) -> Option<RootKey> {
    let mut key = key?.clone();
    if let Ok(found) = gateway.catalog().access_key(&key.access_key).await {
        // A secret that has been replaced is not printed.
        key.is_given |= found?.secret != key.secret_key;
    }
    Some(key)
}
