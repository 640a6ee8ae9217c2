//! The admin API and the web console's files.
//!
//! Guarantees: every route states who may call it ([`routes`]); an error is a code and a sentence; an access key's secret appears
//! only when the key is created and in a backup. Not included: the listener, `/metrics` and `/health`, which the process mounts
//! alongside these routes.

mod admin_token;
mod audit;
mod auth;
mod backup;
mod bucket_history;
mod bucket_lookup;
mod bucket_restore;
mod bucket_traits;
mod buckets;
mod caller;
mod clones;
mod console;
mod damage;
mod error;
mod evidence;
mod failover;
mod feed;
mod handler;
mod health;
mod health_evidence;
mod health_sampler;
mod identities;
mod import;
mod keys;
mod kms;
mod kms_gateways;
mod kms_retire;
mod layers;
mod layout;
mod lifecycle;
mod openapi;
mod permissions;
mod policy;
mod policy_validation;
mod quotas;
mod rate_limits;
mod recovery;
mod repair;
mod replication;
mod rewrite;
mod roles;
mod route_table;
mod routes;
mod s3;
mod scrub;
mod search;
mod session_payload;
mod setup;
mod site;
mod snapshots;
mod targets;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod tiers;
mod tokens;
mod trace;
mod traffic;
mod verify;

pub use admin_token::{AdminAccess, hash_token};
pub use health_sampler::HealthSampler;
pub use layout::{ChangeLayout, by_the_control_set};
pub use recovery::Recover;
pub use s3::share::parse_endpoint;
pub use s3::{ConnectS3, S3Backend};
pub use tokens::{IssueToken, JoinTokens, RevokeJoinToken};
pub use traffic::TrafficReporter;

use axum::Router;
use ringfort_access::IdentityService;
use ringfort_catalog::Catalog;
use ringfort_coordinator::Coordinator;
use ringfort_feed::Feeds;
use ringfort_notify::Notifier;
use ringfort_objects::Objects;
use ringfort_objects::damage::DamageLog;
use ringfort_replication::Replicator;
use ringfort_s3::origin::Network;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_site::Sites;
use ringfort_tiers::Tiers;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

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
    /// Proxies that may report a client's address and scheme.
    pub trusted_proxies: Arc<[Network]>,
    /// The console's secret at OpenID Connect providers, in each spelling to try; `None` for a public client.
    pub oidc_client_secret: Option<Arc<[String]>>,
    /// Files with unsealed secrets. `doctor` names those that exist.
    pub secret_files: Arc<[PathBuf]>,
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
    fn objects(&self) -> Objects {
        let objects = Objects::new(self.catalog.clone()).with_feeds(self.feeds.clone());
        objects
            .with_tier_stores(self.tiers.stores().clone())
            .with_lifecycle_day(self.lifecycle_day)
    }

    fn now_ms(&self) -> u64 {
        self.coordinator.environment().now_ms()
    }
}

/// The admin API and the console. The listener adds a [`ringfort_s3::origin::Peer`] to each request's extensions. A storage node
/// also adds its [`ringfort_wire::foreign::ForeignCalls`], for `doctor`.
pub fn router(state: AdminState) -> Router {
    routes::table().into_router(state).merge(console::router())
}
