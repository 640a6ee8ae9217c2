//! One large object, written before the faults begin. Each of its chunks fills a tiny segment, so every disk has hundreds.

use super::settings::{REPLICAS, Settings, coordinator};
use crate::clients::client::{Client, Request, create_bucket};
use crate::clients::cluster::Cluster;
use bytes::Bytes;
use http::Method;
use std::time::Duration;

const BUCKET: &str = "ballast";
const PATH: &str = "/ballast/object";
const CHUNKS_PER_DISK: usize = 200;
const PATIENCE: Duration = Duration::from_secs(60);

/// The object's bytes.
pub(super) struct Ballast(Bytes);

impl Ballast {
    /// Stores the object, if the seed has one.
    pub(super) async fn put(
        cluster: &Cluster,
        settings: &Settings,
    ) -> Result<Option<Self>, String> {
        if !settings.has_ballast {
            return Ok(None);
        }
        let chunks = CHUNKS_PER_DISK * usize::from(settings.nodes) / usize::from(REPLICAS);
        let len = chunks * coordinator().chunk_bytes;
        let body: Bytes = (0..=250).cycle().take(len).collect();
        create_bucket(cluster, BUCKET).await?;
        let request = Request {
            body: body.clone(),
            ..Request::new(Method::PUT, PATH)
        };
        Client::new(cluster, PATIENCE).insist(request).await?;
        Ok(Some(Self(body)))
    }

    /// Reads the object back.
    pub(super) async fn check(&self, cluster: &Cluster) -> Result<(), String> {
        let mut client = Client::new(cluster, PATIENCE);
        let answer = client.insist(Request::new(Method::GET, PATH)).await?;
        match answer.body == self.0 {
            true => Ok(()),
            false => Err(format!("{PATH} has other bytes than were written")),
        }
    }
}
