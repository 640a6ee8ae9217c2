//! The admin API and the console, as every kind of process serves them.

use crate::failure::Failure;
use crate::folder;
use crate::listen::s3::S3Listeners;
use crate::settings::gateway::GatewayFlags;
use ringfort_admin_server::{
    AdminAccess, AdminState, JoinTokens, Planner, Recover, S3Backend, TrafficReporter,
    by_the_control_set, parse_endpoint,
};
use ringfort_gateway::{Gateway, traffic};
use ringfort_wire::task::spawn_boxed;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Their settings, validated.
#[derive(Clone)]
pub(crate) struct AdminApi {
    public_url: Option<Arc<str>>,
    pub(crate) oidc_client_secret: Option<Arc<[String]>>,
    s3_port: Option<u16>,
    secret_files: Arc<[PathBuf]>,
    pub(crate) store_created_ms: Option<u64>,
}

impl AdminApi {
    pub(crate) fn new(flags: &GatewayFlags) -> Result<Self, Failure> {
        let public_url = flags.public_url.as_deref().map(|url| {
            let (scheme, host) = parse_endpoint(url).ok_or_else(|| {
                Failure::usage(
                    "--public-url must be a URL without a path, such as https://s3.example.com",
                )
            })?;
            Ok::<_, Failure>(format!("{scheme}://{host}").into())
        });
        Ok(Self {
            public_url: public_url.transpose()?,
            oidc_client_secret: None,
            s3_port: None,
            secret_files: Arc::default(),
            store_created_ms: None,
        })
    }

    /// Tells the console where this process serves S3.
    pub(crate) fn advertise(&mut self, s3: &S3Listeners) {
        self.s3_port = Some(s3.address().port());
    }

    /// Tells `doctor` where this process may keep unsealed secrets.
    pub(crate) fn set_folder(&mut self, data: &Path) {
        self.secret_files = folder::secret_files(data).into();
    }

    /// Starts reporting traffic, and returns what the routes need. Only a storage node has `join_tokens` and `recover`.
    pub(crate) fn start(
        self,
        gateway: &Arc<Gateway>,
        access: AdminAccess,
        join_tokens: Option<JoinTokens>,
        recover: Option<Arc<dyn Recover>>,
    ) -> AdminState {
        let coordinator = gateway.coordinator();
        let backend = Arc::clone(gateway);
        let reporter = TrafficReporter::default();
        let job = (reporter.clone(), Arc::clone(coordinator));
        spawn_boxed(coordinator.jobs().supervise("traffic-report", move || {
            job.0.clone().run(Arc::clone(&job.1), traffic::take)
        }));
        AdminState {
            catalog: gateway.catalog().clone(),
            coordinator: Arc::clone(coordinator),
            damage: gateway.damage().clone(),
            feeds: gateway.objects().feeds().clone(),
            identities: Arc::clone(gateway.identities()),
            notifier: gateway.notifier().clone(),
            replicator: gateway.replicator().clone(),
            sites: gateway.sites().clone(),
            tiers: gateway.tiers().clone(),
            access,
            s3: S3Backend {
                connect: Arc::new(move |peer, key| Arc::clone(&backend).connect_as(peer, key)),
                port: self.s3_port,
                public_url: self.public_url,
            },
            traffic: reporter,
            planner: Planner::default(),
            trusted_proxies: gateway.config().trusted_proxies.clone().into(),
            oidc_client_secret: self.oidc_client_secret,
            secret_files: self.secret_files,
            store_created_ms: self.store_created_ms,
            lifecycle_day: gateway.config().lifecycle_day,
            default_object_ownership: gateway.config().default_object_ownership,
            join_tokens,
            change_layout: Some(by_the_control_set(Arc::clone(coordinator))),
            recover,
        }
    }
}
