//! The real admin API of a simulated gateway, and the real client, with no socket between them.

use super::cluster::Cluster;
use super::gateway::Gateways;
use crate::clients::client::Answer;
use axum::Router;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use http::{Method, Request, Response};
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::endpoint::Endpoint;
use ringfort_admin_server::{
    AdminAccess, AdminState, Planner, Recover, S3Backend, TrafficReporter, by_the_control_set,
    hash_token,
};
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_s3::origin::Peer;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

const TOKEN: &str = "an-admin-token-that-all-may-know";

/// The routes of a gateway. Only a node can `recover`.
pub(super) fn router(gateway: &Arc<Gateway>, recover: Option<Arc<dyn Recover>>) -> Router {
    let (coordinator, backend) = (gateway.coordinator(), Arc::clone(gateway));
    ringfort_admin_server::router(AdminState {
        catalog: gateway.catalog().clone(),
        coordinator: Arc::clone(coordinator),
        damage: gateway.damage().clone(),
        feeds: gateway.objects().feeds().clone(),
        identities: Arc::clone(gateway.identities()),
        notifier: gateway.notifier().clone(),
        replicator: gateway.replicator().clone(),
        sites: gateway.sites().clone(),
        tiers: gateway.tiers().clone(),
        access: AdminAccess {
            token_hash: hash_token(TOKEN),
            authority: None,
        },
        s3: S3Backend {
            connect: Arc::new(move |peer, key| Arc::clone(&backend).connect_as(peer, key)),
            port: None,
            public_url: None,
        },
        traffic: TrafficReporter::default(),
        planner: Planner::default(),
        trusted_proxies: Arc::default(),
        oidc_client_secret: None,
        secret_files: Arc::default(),
        store_created_ms: None,
        lifecycle_day: gateway.config().lifecycle_day,
        default_object_ownership: gateway.config().default_object_ownership,
        join_tokens: None,
        change_layout: Some(by_the_control_set(Arc::clone(coordinator))),
        recover,
    })
}

/// The admin APIs of all gateways of a cluster.
pub(super) struct Admins {
    clients: Vec<AdminClient>,
    gateways: Arc<Gateways>,
    calls: Cell<usize>,
}

impl Admins {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let gateways = 0..cluster.gateways.0.len();
        Self {
            clients: gateways.map(|it| cluster.admin(it)).collect(),
            gateways: Arc::clone(&cluster.gateways),
            calls: Cell::new(0),
        }
    }

    /// The client of each gateway in turn.
    pub(super) fn next_client(&self) -> &AdminClient {
        let calls = self.calls.replace(self.calls.get() + 1);
        &self.clients[calls % self.clients.len()]
    }

    /// The settings of the first gateway.
    pub(super) fn config(&self) -> GatewayConfig {
        self.gateways.0[0].lock().config.clone()
    }

    /// Kills each gateway, and starts it again with changed settings.
    pub(super) fn restart_gateways_with(&self, change: impl Fn(&mut GatewayConfig)) {
        for gateway in &self.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            change(&mut gateway.config);
            gateway.start();
        }
    }

    /// Sends JSON or IAM's form to any path below `/admin/v1/`, at the first gateway. A refusal is an answer.
    pub(super) async fn send(
        &self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<Answer, String> {
        let content_type = match path {
            "iam" => "application/x-www-form-urlencoded",
            _ => "application/json",
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("http://g0:9001/admin/v1/{path}"))
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("content-type", content_type)
            .header("content-length", body.len())
            .body(Bytes::from(body.to_owned()))
            .map_err(|why| why.to_string())?;
        let routes = InProcess {
            gateways: Arc::clone(&self.gateways),
            gateway: 0,
            router: None,
        };
        let limits = Limits {
            timeout: Duration::MAX,
            body_bytes_max: usize::MAX,
        };
        let response = routes.send(request, limits).await;
        let (head, body) = response.map_err(|why| why.to_string())?.into_parts();
        match head.status.is_server_error() {
            true => Err(format!("{method} {path}: {} {body:?}", head.status)),
            false => Ok(Answer { head, body }),
        }
    }

    /// Asks the next gateway, once.
    pub(super) async fn call<E>(&self, endpoint: E) -> Result<E::Response, String>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        let answer = self.next_client().call(endpoint).await;
        answer.map_err(|error| format!("{:?} {}: {error}", E::METHOD, E::PATH))
    }
}

pub(super) fn client(gateways: Arc<Gateways>, gateway: usize) -> AdminClient {
    InProcess {
        gateways,
        gateway,
        router: None,
    }
    .into_client()
}

/// A client for a node's recoveries. Simulated nodes have no admin API, so the first gateway lends its routes.
pub(super) fn client_of_node(
    cluster: &Cluster,
    node: Arc<dyn Recover>,
) -> Result<AdminClient, String> {
    let gateway = cluster.gateways.running(0).ok_or("no gateway runs")?;
    let routes = InProcess {
        gateways: Arc::clone(&cluster.gateways),
        gateway: 0,
        router: Some(router(&gateway, Some(node))),
    };
    Ok(routes.into_client())
}

/// Hands requests to whichever process runs on a gateway's machine.
struct InProcess {
    gateways: Arc<Gateways>,
    gateway: usize,
    /// Replaces the gateway's own routes.
    router: Option<Router>,
}

impl InProcess {
    fn into_client(self) -> AdminClient {
        let client = AdminClient::new(&format!("http://g{}:9001", self.gateway), TOKEN);
        client.expect("a valid endpoint").through(Arc::new(self))
    }
}

impl HttpClient for InProcess {
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        let admin = self.gateways.0[self.gateway].lock().admin();
        let is_down = || HttpError::Unreachable("the gateway is down".to_owned());
        Box::pin(async move {
            let (router, mut dies) = admin.ok_or_else(is_down)?;
            let router = self.router.clone().unwrap_or(router);
            let mut request = request.map(Body::from);
            request.extensions_mut().insert(Peer::default());
            let answering = async {
                let Ok(response) = router.oneshot(request).await;
                let (head, body) = response.into_parts();
                let body = to_bytes(body, limits.body_bytes_max).await;
                let body = body.map_err(|error| HttpError::Unreachable(error.to_string()))?;
                Ok(Response::from_parts(head, body))
            };
            tokio::select! {
                biased;
                _ = dies.changed() => Err(is_down()),
                answer = answering => answer,
            }
        })
    }
}
