//! The whole router over a cluster of one node in memory.

mod accounts;
mod console;
mod endpoints;
mod keys;
mod limits;
mod lost_key;
mod people;
mod rights;
mod sessions;
mod setup;
mod snapshots;
mod status;
mod tiers;

use crate::{AdminAccess, AdminState, S3Backend, TrafficReporter, hash_token, router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use ringfort_access::IdentityService;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{AccessKey, Catalog, IdentityKind, KeyTerms, NewIdentity, NewKey, Role};
use ringfort_s3::origin::Peer;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

const TOKEN: &str = "the-admin-token";

struct Process {
    catalog: Catalog,
    router: Router,
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    body: Value,
}

impl Process {
    fn new(node: &OneNode) -> Self {
        Self::with(node.catalog(), TOKEN)
    }

    fn with(catalog: Catalog, token: &str) -> Self {
        Self::with_identities(IdentityService::new(catalog), token)
    }

    fn with_identities(identities: Arc<IdentityService>, token: &str) -> Self {
        let catalog = identities.catalog().clone();
        let replicator = ringfort_replication::Replicator::new(catalog.clone(), Default::default());
        let router = router(AdminState {
            catalog: catalog.clone(),
            coordinator: Arc::clone(catalog.coordinator()),
            damage: ringfort_objects::damage::DamageLog::new(
                ringfort_objects::Objects::new(catalog.clone()),
                Default::default(),
            ),
            feeds: ringfort_feed::Feeds::new(catalog.clone()),
            identities,
            notifier: ringfort_notify::Notifier::new(catalog.clone(), Default::default()),
            sites: ringfort_site::Sites::new(
                catalog.clone(),
                replicator.clone(),
                ringfort_replication::CHECK_EVERY,
            ),
            replicator,
            tiers: ringfort_tiers::Tiers::new(ringfort_objects::Objects::new(catalog.clone())),
            access: AdminAccess {
                token_hash: hash_token(token),
                authority: None,
            },
            s3: S3Backend {
                connect: Arc::new(|_, _| tokio::io::duplex(1).0),
                port: None,
                public_url: None,
            },
            traffic: TrafficReporter::default(),
            planner: crate::Planner::default(),
            trusted_proxies: Arc::default(),
            oidc_client_secret: None,
            secret_files: Arc::default(),
            store_created_ms: None,
            lifecycle_day: Duration::from_hours(24),
            default_object_ownership: Default::default(),
            join_tokens: None,
            change_layout: None,
            recover: None,
        });
        Self { catalog, router }
    }

    /// `route` is a method and a path below `/admin/v1/`.
    async fn send(&self, route: &str, headers: &[(&str, &str)], body: &Value) -> Reply {
        let (method, path) = route.split_once(' ').unwrap();
        let mut request = Request::builder()
            .method(method)
            .uri(format!("/admin/v1/{path}"))
            .header("content-type", "application/json")
            .extension(Peer {
                address: "192.0.2.1:1".parse().ok(),
                tls_version: None,
            });
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(Body::from(body.to_string())).unwrap();
        let (head, body) = self
            .router
            .clone()
            .oneshot(request)
            .await
            .unwrap()
            .into_parts();
        let body =
            serde_json::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap_or_default();
        Reply {
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        }
    }

    async fn send_as(&self, key: &AccessKey, route: &str, body: &Value) -> Reply {
        let bearer = format!("Bearer {}:{}", key.id, key.secret);
        self.send(route, &[("authorization", &bearer)], body).await
    }

    async fn administrator(&self, account: &str) -> AccessKey {
        let new = NewKey {
            owner: Some(account.to_owned()),
            ..NewKey::drawn(Role::Admin)
        };
        self.catalog.create_key(new).await.unwrap()
    }

    /// The key of a new user whose policy allows what the statement names.
    async fn user(&self, account: &str, mut statement: Value) -> AccessKey {
        let catalog = &self.catalog;
        let name = hex::encode(catalog.coordinator().environment().random_id());
        let new = NewIdentity {
            name: name.clone(),
            ..NewIdentity::default()
        };
        catalog
            .create_identity(account, IdentityKind::User, new)
            .await
            .unwrap();
        statement["Effect"] = json!("Allow");
        statement["Resource"] = json!("*");
        let policy = json!({ "Statement": statement }).to_string();
        catalog
            .put_inline((account, IdentityKind::User, &name), "own", &policy)
            .await
            .unwrap();
        catalog
            .create_user_key(
                account,
                &name,
                NewKey::drawn(Role::ByPolicy),
                KeyTerms::default(),
            )
            .await
            .unwrap()
    }
}
