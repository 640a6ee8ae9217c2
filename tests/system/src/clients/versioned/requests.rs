//! One client's requests about versions, sent to random gateways or always to the same.

use crate::clients::body;
use crate::clients::client::{Client, Exchange, Request};
use crate::clients::cluster::Cluster;
use crate::clients::document::Element;
use crate::clients::register::{Sizes, Workload};
use crate::random::Random;
use bytes::Bytes;
use http::{Method, StatusCode};
use std::time::Duration;

/// The id of the null version.
pub(super) const NULL: &str = "null";
/// A read after the faults is tried this often, for a minute.
pub(super) const TRIES: usize = 120;
pub(super) const BETWEEN_TRIES: Duration = Duration::from_millis(500);

/// A version as an answer shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) id: String,
    /// `None` for a delete marker. For a GET it is computed from the body that arrived.
    pub(super) etag: Option<String>,
}

pub(super) struct Requests {
    client: Client,
    pub(super) random: Random,
    sizes: Sizes,
    pause: Duration,
    gateway: Option<usize>,
}

impl Requests {
    pub(super) fn new(cluster: &Cluster, workload: &Workload, seed: u64) -> Self {
        let expected = &["NoSuchVersion", "MethodNotAllowed", "AccessDenied"];
        Self {
            client: Client::new(cluster, workload.patience).expecting(expected),
            random: Random::new(seed),
            sizes: workload.sizes.clone(),
            pause: workload.pause,
            gateway: None,
        }
    }

    /// The same client, tied to one gateway. The numbers wrap around.
    pub(super) fn through(mut self, gateway: usize) -> Self {
        self.gateway = Some(gateway % self.client.cluster().gateways());
        self
    }

    pub(super) fn stamp(&self) -> u64 {
        self.client.cluster().stamp()
    }

    /// Waits for the workload's pause times `factor`, on average.
    pub(super) async fn pause(&mut self, factor: u32) {
        let halves = self.random.pick(&[0, 1, 2, 5]);
        let pause = self.client.cluster().paced(self.pause);
        tokio::time::sleep(pause * factor * halves / 2).await;
    }

    /// A body of one of the workload's sizes. Different names give different bodies.
    pub(super) fn body(&mut self, name: &str) -> Bytes {
        let size = self.sizes.draw(&mut self.random);
        body::of(&body::id(name, size)).unwrap_or_default()
    }

    pub(super) async fn send(&mut self, request: Request<'_>) -> Exchange {
        let any = self.random.index(self.client.cluster().gateways());
        self.client.ask(self.gateway.unwrap_or(any), request).await
    }

    pub(super) async fn configure(
        &mut self,
        bucket: &str,
        setting: &str,
        body: Bytes,
    ) -> Result<(), String> {
        let path = format!("/{bucket}");
        let request = Request {
            query: &[(setting, "")],
            body,
            ..Request::new(Method::PUT, &path)
        };
        self.client.insist(request).await.map(drop)
    }

    pub(super) async fn remove(&mut self, path: &str, id: &str) -> Exchange {
        let request = Request {
            query: &[("versionId", id)],
            ..Request::new(Method::DELETE, path)
        };
        self.send(request).await
    }

    /// Reads a version, or the current object. An error says nothing about it.
    pub(super) async fn get(
        &mut self,
        path: &str,
        id: Option<&str>,
    ) -> Result<Option<Shown>, String> {
        let query = id.map(|id| ("versionId", id));
        let request = Request {
            query: query.as_slice(),
            ..Request::new(Method::GET, path)
        };
        let exchange = self.send(request).await;
        let id = version_id(&exchange);
        let answer = exchange.answer.map_err(|why| why.to_string())?;
        let etag = match answer.status() {
            StatusCode::OK => Some(body::etag(&answer.body)),
            StatusCode::METHOD_NOT_ALLOWED => None,
            StatusCode::NOT_FOUND => return Ok(None),
            status => return Err(format!("{status} {}", answer.code())),
        };
        Ok(Some(Shown { id, etag }))
    }

    /// Lists the versions of a key, often in several pages.
    pub(super) async fn list(&mut self, bucket: &str, key: &str) -> Result<Vec<Shown>, String> {
        let (path, size) = (format!("/{bucket}"), self.random.pick(&["1", "2", "1000"]));
        let (mut listed, mut marker) = (Vec::new(), String::new());
        loop {
            let mut query = vec![("versions", ""), ("prefix", key), ("max-keys", size)];
            if !marker.is_empty() {
                query.extend([("key-marker", key), ("version-id-marker", &marker)]);
            }
            let request = Request {
                query: &query,
                ..Request::new(Method::GET, &path)
            };
            let answer = self
                .send(request)
                .await
                .answer
                .map_err(|why| why.to_string())?;
            if answer.status() != StatusCode::OK {
                return Err(format!("{} {}", answer.status(), answer.code()));
            }
            let page = Element::parse(&answer.body)?;
            listed.extend(page.children.iter().filter_map(|entry| {
                Some(Shown {
                    id: entry.child("VersionId")?.text.clone(),
                    etag: entry.child("ETag").map(|it| it.text.clone()),
                })
            }));
            // A marker that does not advance has listed a version twice, which the check reports.
            match page.child("NextVersionIdMarker") {
                Some(next) if next.text != marker => marker.clone_from(&next.text),
                _ => return Ok(listed),
            }
            self.pause(1).await;
        }
    }
}

/// The version that an answer names. S3 omits the header when a PUT writes the null version.
pub(super) fn version_id(exchange: &Exchange) -> String {
    let answer = exchange.answer.as_ref().ok();
    let id = answer.and_then(|answer| answer.header("x-amz-version-id"));
    id.unwrap_or(NULL).to_owned()
}

/// The body of PutBucketVersioning.
pub(super) fn versioning(status: &str) -> Bytes {
    format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>").into()
}
