//! The state that all requests of a gateway share.

use crate::archive_slots::{ARCHIVES_MAX, ArchiveSlots};
use crate::config::GatewayConfig;
use crate::exchange::TaskRegistry;
use crate::occupancy::Occupancy;
use crate::outcomes::Outcomes;
use crate::people_hooks::GatewayHooks;
use crate::rate_limits::RateLimits;
use ringfort_access::oidc::Providers;
use ringfort_access::people::People;
use ringfort_access::{IdentityService, MinioSessions};
use ringfort_catalog::{Catalog, failure::refusal};
use ringfort_coordinator::Coordinator;
use ringfort_minio::admin::MinioAdmin;
use ringfort_notify::Notifier;
use ringfort_objects::Objects;
use ringfort_objects::damage::DamageLog;
use ringfort_objects::tier_store::TierStores;
use ringfort_replication::Replicator;
use ringfort_s3::error::S3Error;
use ringfort_s3::sigv4::Verifier;
use ringfort_site::Sites;
use ringfort_tiers::Tiers;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A gateway: speaks S3 to clients, and coordinates quorums of storage nodes.
pub struct Gateway {
    coordinator: Arc<Coordinator>,
    catalog: Catalog,
    objects: Objects,
    damage: DamageLog,
    tiers: Tiers,
    replicator: Replicator,
    sites: Sites,
    notifier: Notifier,
    rate_limits: Arc<RateLimits>,
    identities: Arc<IdentityService>,
    pub(crate) minio_admin: Arc<MinioAdmin>,
    config: GatewayConfig,
    /// For the default region.
    pub(crate) verifier: Verifier,
    /// For the store's recorded region, once that is known.
    recorded_verifier: OnceLock<Verifier>,
    pub(crate) outcomes: Arc<Outcomes>,
    /// Limits the requests in progress.
    pub(crate) occupancy: Arc<Occupancy>,
    /// Limits how many clients may listen for bucket events at once. Each listener also counts towards the limit on concurrent
    /// requests.
    pub(crate) listeners: Arc<Semaphore>,
    /// Limits the batch uploads, each of which holds its archive in memory.
    pub(crate) archives: ArchiveSlots,
    unverified_bodies: Semaphore,
    tasks: Arc<TaskRegistry>,
    /// A random id of this process. Responses carry it in `x-amz-id-2`, beside the request id.
    host_id: String,
    is_draining: AtomicBool,
}

impl Gateway {
    /// Creates a gateway that reaches the cluster through this coordinator.
    pub fn new(coordinator: Arc<Coordinator>, config: GatewayConfig) -> Arc<Self> {
        crate::metrics::describe();
        let id = coordinator.environment().random_id();

        let catalog =
            Catalog::with_kms(Arc::clone(&coordinator), &config.region, config.kms.clone())
                .stating(config.protections.clone());
        let objects = Objects::new(catalog.clone())
            .with_tier_stores(TierStores::new(
                catalog.clone(),
                config.source_client.0.clone(),
            ))
            .with_lifecycle_day(config.lifecycle_day)
            .with_part_bytes_min(config.part_bytes_min);

        let notifier = Notifier::new(catalog.clone(), config.webhook_client.clone());
        objects.feeds().register(Arc::new(notifier.clone()));
        let replicator = Replicator::new(catalog.clone(), config.source_client.clone())
            .checking_every(config.replication_check_every);
        let sites = Sites::new(
            catalog.clone(),
            replicator.clone(),
            config.replication_check_every,
        );

        let hooks = Arc::new(GatewayHooks {
            catalog: catalog.clone(),
            sites: sites.clone(),
        });
        let people = People::new(catalog.clone(), config.people.clone(), hooks);
        let identities = IdentityService::with_providers(
            catalog.clone(),
            Providers::new(&config.oidc_issuers, &config.oidc_audiences)
                .with_kubernetes(config.oidc_kubernetes.clone()),
            people,
            Some(MinioSessions {
                translate: ringfort_minio::session_policy,
                is_for_all: config.translates_policies,
            }),
        );

        Arc::new(Self {
            damage: DamageLog::new(objects.clone(), config.verification),
            tiers: Tiers::new(objects.clone()),
            objects,
            notifier,
            replicator: replicator.with_gate(Arc::new(sites.clone())),
            sites,
            rate_limits: Arc::new(RateLimits::new(config.requests_max)),
            minio_admin: MinioAdmin::new(catalog.clone(), Arc::clone(&identities.people)),
            identities,
            catalog,
            verifier: verifier(&config, &config.region),
            recorded_verifier: OnceLock::new(),
            outcomes: Arc::default(),
            occupancy: Occupancy::new(config.requests_max),
            listeners: Arc::new(Semaphore::new(config.requests_max.div_ceil(8))),
            archives: ArchiveSlots::new(ARCHIVES_MAX),
            unverified_bodies: Semaphore::new(config.requests_max.div_ceil(2)),
            tasks: Arc::default(),
            host_id: hex::encode(id),
            is_draining: AtomicBool::new(false),
            coordinator,
            config,
        })
    }

    /// Returns a gateway that serves the same buckets as websites, for a separate listener. A website's host is
    /// `<bucket>.<domain>`, or just the bucket's name.
    pub fn websites(&self, domains: Vec<String>) -> Arc<Self> {
        Arc::new(Self {
            coordinator: Arc::clone(&self.coordinator),
            catalog: self.catalog.clone(),
            objects: self.objects.clone(),
            damage: self.damage.clone(),
            tiers: self.tiers.clone(),
            replicator: self.replicator.clone(),
            sites: self.sites.clone(),
            notifier: self.notifier.clone(),
            rate_limits: Arc::clone(&self.rate_limits),
            identities: Arc::clone(&self.identities),
            minio_admin: Arc::clone(&self.minio_admin),
            config: GatewayConfig {
                base_domains: domains,
                is_website: true,
                cors_origins: Vec::new(),
                ..self.config.clone()
            },
            verifier: Verifier::new(self.config.region.clone()),
            recorded_verifier: OnceLock::new(),
            outcomes: Arc::clone(&self.outcomes),
            occupancy: Arc::clone(&self.occupancy),
            listeners: Arc::clone(&self.listeners),
            archives: ArchiveSlots::new(0),
            unverified_bodies: Semaphore::new(0),
            tasks: Arc::clone(&self.tasks),
            host_id: self.host_id.clone(),
            is_draining: AtomicBool::new(false),
        })
    }

    /// The coordinator that performs quorum reads and writes.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        &self.coordinator
    }

    /// Returns a permit for reading a body whose signature can only be checked afterwards. The permits are limited, so that
    /// unauthenticated clients that send slowly cannot block all other requests.
    pub(crate) fn admit_unverified(&self) -> Result<SemaphorePermit<'_>, S3Error> {
        let busy = |_| refusal(&S3Error::slow_down("this gateway reads too many forms").into());
        self.unverified_bodies.try_acquire().map_err(busy)
    }

    /// Returns the verifier for the region in which this gateway serves.
    pub(crate) async fn verifier_for_region(&self) -> Result<&Verifier, S3Error> {
        let recorded = self.catalog.recorded_region().await;
        Ok(match recorded.map_err(|error| refusal(&error.into()))? {
            Some(region) => self
                .recorded_verifier
                .get_or_init(|| verifier(&self.config, region)),
            None => &self.verifier,
        })
    }

    /// The registry of long-running requests, in which a retry can find its earlier try.
    pub(crate) fn tasks(&self) -> &Arc<TaskRegistry> {
        &self.tasks
    }

    pub(crate) fn host_id(&self) -> &str {
        &self.host_id
    }

    /// Buckets and access keys.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The object layer.
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// The log of versions that cannot be read.
    pub fn damage(&self) -> &DamageLog {
        &self.damage
    }

    /// The tiers: storage classes whose bodies are kept in remote stores.
    pub fn tiers(&self) -> &Tiers {
        &self.tiers
    }

    /// Replication to other stores.
    pub fn replicator(&self) -> &Replicator {
        &self.replicator
    }

    /// The service that pairs this cluster with another site for failover.
    pub fn sites(&self) -> &Sites {
        &self.sites
    }

    /// The targets of event notifications.
    pub fn notifier(&self) -> &Notifier {
        &self.notifier
    }

    /// The limits on requests and bytes per second.
    pub(crate) fn rate_limits(&self) -> &RateLimits {
        &self.rate_limits
    }

    /// Resolves credentials, and backs IAM and STS.
    pub fn identities(&self) -> &Arc<IdentityService> {
        &self.identities
    }

    /// The gateway's settings.
    pub fn config(&self) -> &GatewayConfig {
        &self.config
    }

    /// Whether shutdown has begun: no new traffic should come here.
    pub fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Makes `/health/ready` answer 503 while requests are still served, so a load balancer has time to react.
    pub fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }
}

fn verifier(config: &GatewayConfig, region: &str) -> Verifier {
    let mut verifier = Verifier::new(region);
    if config.allow_any_region {
        verifier = verifier.allowing_any_region();
    }
    if config.allow_signature_v2 {
        verifier = verifier.allowing_version_2(config.base_domains.clone());
    }
    verifier
}
