//! Five nodes with a control set of three, a registry and a transit engine, in memory.

use crate::*;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_http_client::{HttpClient, HttpError, Limits, ResponseFuture};
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::{Layout, NodeEntry};
use ringfort_ring::level::Level;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{FetchKeysReply, KeyringEntry, Request, Response, StoreKeysReply};
use ringfort_wire::transport::{Lane, Transport};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub(super) const LEASE: Duration = Duration::from_secs(60);
const LATENCY: Duration = Duration::from_millis(1);

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) layout: Layout,
    pub(super) state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) keyrings: [BTreeSet<KeyringEntry>; 5],
    pub(super) down: Vec<usize>,
    pub(super) records: BTreeMap<KeyName, NamedKey>,
    pub(super) records_are_unreadable: bool,
    pub(super) file: String,
    /// The versions of each transit key.
    pub(super) transit: BTreeMap<String, Vec<SecretKey>>,
    pub(super) vault_hangs: bool,
    pub(super) vault_calls: usize,
    pub(super) token_expires: Option<Instant>,
    /// No renewal extends the token beyond this.
    pub(super) token_ends: Option<Instant>,
    /// The token's policy denies the paths that contain one of these.
    pub(super) denied: Vec<&'static str>,
}

impl Cluster {
    pub(super) fn new() -> Self {
        let node = |at| {
            NodeEntry::new(
                NodeId::from_u128(at),
                format!("n{at}"),
                String::new(),
                String::new(),
            )
        };
        Self {
            layout: Layout {
                level: Level::NEWEST,
                nodes: (0..5).map(node).collect(),
                control: vec![0, 1, 2],
                ..Layout::new(ClusterId::from_u128(7), 3)
            },
            state: Arc::default(),
        }
    }

    pub(super) fn gateway(&self) -> Kms {
        self.start(KmsConfig::default())
    }

    pub(super) fn gateway_with_file(&self) -> Kms {
        let state = Arc::clone(&self.state);
        self.start(KmsConfig {
            key_file: Some(SecretText::new(move || Ok(state.lock().file.clone()))),
            ..KmsConfig::default()
        })
    }

    pub(super) fn gateway_with_vault(&self) -> Kms {
        self.start(KmsConfig {
            vault: Some(VaultConfig {
                address: "http://vault.invalid".to_owned(),
                mount: "transit".to_owned(),
                namespace: None,
                master_key: super::name("ringfort"),
                token: SecretText::new(|| Ok("token".to_owned())),
                http: Arc::new(self.clone()),
            }),
            ..KmsConfig::default()
        })
    }

    fn start(&self, config: KmsConfig) -> Kms {
        let (_, layout) = watch::channel(Some(Arc::new(self.layout.clone())));
        let (nodes, options) = (Arc::new(self.clone()), CoordinatorOptions::default());
        let coordinator = Coordinator::new(nodes, layout, Environment::os(), options);
        Kms::new(Arc::new(coordinator), Arc::new(self.clone()), config)
    }
}

impl Transport for Cluster {
    fn send(
        &self,
        node: NodeId,
        _: Lane,
        request: Request,
        payload: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<(Response, Bytes), CallError>> {
        let at = self
            .layout
            .nodes
            .iter()
            .position(|it| it.id == node)
            .unwrap();
        let state = Arc::clone(&self.state);
        Box::pin(async move {
            sleep(LATENCY).await;
            let mut state = state.lock();
            if state.down.contains(&at) {
                return Err(CallError::Unreachable("down".to_owned()));
            }
            if let Request::StoreKeys(request) = request {
                state.keyrings[at].extend(request.entries);
                return Ok((Response::StoreKeys(StoreKeysReply {}), payload));
            }
            let reply = FetchKeysReply {
                entries: state.keyrings[at].iter().cloned().collect(),
                is_durable: true,
                shares_device: false,
            };
            Ok((Response::FetchKeys(reply), payload))
        })
    }
}

impl Registry for Cluster {
    fn read<'a>(&'a self, name: &'a KeyName) -> BoxFuture<'a, Result<Option<NamedKey>, KmsError>> {
        Box::pin(async {
            if self.state.lock().records_are_unreadable {
                return Err(KmsError::Cluster("no quorum".to_owned()));
            }
            Ok(self.state.lock().records.get(name).cloned())
        })
    }

    fn swap<'a>(
        &'a self,
        expected: Option<&'a NamedKey>,
        new: &'a NamedKey,
    ) -> BoxFuture<'a, Result<bool, KmsError>> {
        Box::pin(async move {
            let records = &mut self.state.lock().records;
            let is_expected = records.get(new.name()) == expected;
            if is_expected {
                records.insert(new.name().clone(), new.clone());
            }
            Ok(is_expected)
        })
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<NamedKey>, KmsError>> {
        Box::pin(async { Ok(self.state.lock().records.values().cloned().collect()) })
    }
}

impl HttpClient for Cluster {
    fn send(&self, request: http::Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            self.state.lock().vault_calls += 1;
            if self.state.lock().vault_hangs {
                sleep(limits.timeout).await;
                return Err(HttpError::TimedOut);
            }
            sleep(LATENCY).await;
            let path: Vec<&str> = request.uri().path().split('/').skip(3).collect();
            let body = serde_json::from_slice(request.body()).unwrap_or_default();
            let (status, reply) = match self.state.lock().answer(&path, &body) {
                Ok(reply) => (200, reply),
                Err((status, why)) => (status, json!({ "errors": [why] })),
            };
            Ok(http::Response::builder()
                .status(status)
                .body(reply.to_string().into())
                .unwrap())
        })
    }
}

impl State {
    pub(super) fn add_transit_version(&mut self, name: &str) {
        let versions = self.transit.entry(name.to_owned()).or_default();
        versions.push(SecretKey::random(&Environment::os()));
    }

    fn answer(&mut self, path: &[&str], body: &Value) -> Result<Value, (u16, &'static str)> {
        const NOT_FOUND: (u16, &str) = (400, "encryption key not found");
        let is_denied = self.denied.iter().any(|it| path.join("/").contains(it));
        if is_denied || self.token_expires.is_some_and(|end| end <= Instant::now()) {
            return Err((403, "permission denied"));
        }
        let data = match *path {
            ["token", "lookup-self"] => {
                json!({ "renewable": true, "creation_ttl": LEASE.as_secs() })
            }
            ["token", "renew-self"] => {
                let left = self.token_ends.map(|end| end - Instant::now());
                let lease = left.map_or(LEASE, |left| left.min(LEASE));
                self.token_expires = Some(Instant::now() + lease);
                return Ok(json!({ "auth": { "lease_duration": lease.as_secs() } }));
            }
            ["keys", name] if self.transit.contains_key(name) => Value::Null,
            ["keys", name, "rotate"] if !self.transit.contains_key(name) => return Err(NOT_FOUND),
            ["keys", name] | ["keys", name, "rotate"] => {
                self.add_transit_version(name);
                Value::Null
            }
            ["datakey", "plaintext", name] => {
                let (versions, environment) =
                    (self.transit.get(name).ok_or(NOT_FOUND)?, Environment::os());
                let key = SecretKey::random(&environment);
                let sealed = versions
                    .last()
                    .unwrap()
                    .seal(b"", key.as_bytes(), &environment);
                let ciphertext = format!("vault:v{}:{}", versions.len(), hex::encode(sealed));
                json!({ "plaintext": key.to_base64(), "ciphertext": ciphertext })
            }
            ["decrypt", name] => {
                let (_, sealed) = body["ciphertext"]
                    .as_str()
                    .unwrap()
                    .rsplit_once(':')
                    .unwrap();
                let mut versions = self.transit.get(name).ok_or(NOT_FOUND)?.iter();
                let opened = versions.find_map(|key| key.open(b"", &hex::decode(sealed).unwrap()));
                let opened = opened.ok_or((400, "cipher: message authentication failed"))?;
                json!({ "plaintext": SecretKey::from_slice(&opened).unwrap().to_base64() })
            }
            _ => return Err((404, "no handler for route")),
        };
        Ok(json!({ "data": data }))
    }
}
