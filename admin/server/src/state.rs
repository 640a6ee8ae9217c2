//! What a process hands to the admin API.

use crate::error::ApiError;
use crate::{AdminAccess, Planner};
use parking_lot::Mutex;
use ringfort_access::IdentityService;
use ringfort_admin_api::message::TokenRole;
use ringfort_admin_api::recovery::{RecoveryDone, RecoveryHistory, RecoveryPlan, RecoveryRequest};
use ringfort_catalog::{AccessKey, Catalog};
use ringfort_coordinator::Coordinator;
use ringfort_feed::Feeds;
use ringfort_notify::Notifier;
use ringfort_objects::Objects;
use ringfort_objects::damage::DamageLog;
use ringfort_replication::Replicator;
use ringfort_ring::change::LayoutChange;
use ringfort_s3::origin::{Network, Peer};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_site::Sites;
use ringfort_tiers::Tiers;
use ringfort_wire::message::TrafficHistory;
use ringfort_wire::transport::BoxFuture;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::DuplexStream;

/// What the admin API needs from its process. Cheap to clone.
#[derive(Clone)]
pub struct AdminState {
    /// Buckets, keys and users.
    pub catalog: Catalog,
    /// The catalog's coordinator.
    pub coordinator: Arc<Coordinator>,
    /// The versions that cannot be read.
    pub damage: DamageLog,
    /// The change feeds.
    pub feeds: Feeds,
    /// Resolves credentials.
    pub identities: Arc<IdentityService>,
    /// The targets of event notifications.
    pub notifier: Notifier,
    /// The copies of buckets in other stores.
    pub replicator: Replicator,
    /// The pairing with another site.
    pub sites: Sites,
    /// The storage classes in other stores.
    pub tiers: Tiers,
    /// Verifies the admin token.
    pub access: AdminAccess,
    /// The process's gateway.
    pub s3: S3Backend,
    /// The process's own traffic.
    pub traffic: TrafficReporter,
    /// Plans the steps back to health.
    pub planner: Planner,
    /// Proxies that may report a client's address and scheme.
    pub trusted_proxies: Arc<[Network]>,
    /// The console's secret at OpenID Connect providers, in each spelling to try; `None` for a public client.
    pub oidc_client_secret: Option<Arc<[String]>>,
    /// Files with unsealed secrets. `doctor` names those that exist.
    pub secret_files: Arc<[PathBuf]>,
    /// When this server created its store, in milliseconds since 1970, if that is known.
    pub store_created_ms: Option<u64>,
    /// What counts as a day for lifecycle rules.
    pub lifecycle_day: Duration,
    /// Who owns the objects of a new bucket.
    pub default_object_ownership: ObjectOwnership,
    /// Set only on storage nodes.
    pub join_tokens: Option<JoinTokens>,
    /// Set if the process can reach whoever decides the layout.
    pub change_layout: Option<ChangeLayout>,
    /// Set only on storage nodes.
    pub recover: Option<Arc<dyn Recover>>,
}

impl AdminState {
    pub(crate) fn objects(&self) -> Objects {
        let objects = Objects::new(self.catalog.clone()).with_feeds(self.feeds.clone());
        objects
            .with_tier_stores(self.tiers.stores().clone())
            .with_lifecycle_day(self.lifecycle_day)
    }

    pub(crate) fn layout_changer(&self) -> Result<ChangeLayout, ApiError> {
        let why = "this process cannot change the layout: ask the admin API of a storage node";
        self.change_layout
            .clone()
            .ok_or_else(|| ApiError::refused(why))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.coordinator.environment().now_ms()
    }
}

/// Opens an in-memory connection to the process's gateway, which takes it for one from this peer, and verifies its signatures
/// with this key.
pub type ConnectS3 = Arc<dyn Fn(Peer, Arc<AccessKey>) -> DuplexStream + Send + Sync>;

/// The process's gateway.
#[derive(Clone)]
pub struct S3Backend {
    /// How the admin API reaches it.
    pub connect: ConnectS3,
    /// Its port, if it has a listener.
    pub port: Option<u16>,
    /// Where clients reach S3, if the operator said so.
    pub public_url: Option<Arc<str>>,
}

/// Submits a change to whoever decides the layout. Returns the version that contains it, or why it failed.
pub type ChangeLayout = Arc<dyn Fn(LayoutChange) -> BoxFuture<Result<u64, String>> + Send + Sync>;

/// Creates a token, optionally with a lifetime and a node to replace, or returns why it cannot. Blocks on the disk.
pub type IssueToken = Arc<
    dyn Fn(TokenRole, Option<Duration>, Option<String>) -> Result<String, String> + Send + Sync,
>;

/// Revokes a token, or returns why it cannot.
pub type RevokeJoinToken = Arc<dyn Fn(String) -> BoxFuture<Result<(), String>> + Send + Sync>;

/// How a process manages join tokens.
#[derive(Clone)]
pub struct JoinTokens {
    /// Creates one.
    pub issue: IssueToken,
    /// Revokes one.
    pub revoke: RevokeJoinToken,
}

/// Gives up lost data, on a surviving node.
pub trait Recover: Send + Sync {
    /// What the recovery would do, or why that cannot be determined.
    fn plan(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>>;
    /// Performs a recovery that has been confirmed, or returns why it cannot.
    fn carry_out(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>>;
    /// The record of what earlier recoveries gave up.
    fn history(&self) -> RecoveryHistory;
    /// The cluster's id, which an operator must give to confirm a recovery.
    fn cluster_id(&self) -> String;
}

/// Keeps a process's traffic, and reports it to the nodes.
#[derive(Clone, Default)]
pub struct TrafficReporter(pub(crate) Arc<Mutex<TrafficHistory>>);
