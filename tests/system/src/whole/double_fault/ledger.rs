//! What a client has written, and so what it must read. No two writes have the same body.

use crate::clients::body;
use crate::clients::client::{Client, Request, create_bucket};
use crate::random::Random;
use crate::whole::cluster::Cluster;
use crate::whole::wrong_clocks::demand_past_bound;
use bytes::Bytes;
use http::Method;
use ringfort_coordinator::BucketRef;
use ringfort_ring::placement::partition_of_key;
use ringfort_types::id::BucketId;
use std::time::Duration;

const PLAIN: &str = "advice";
const VERSIONED: &str = "advice-versions";
const KEYS: usize = 10;
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

/// A body, or `None` for a deletion.
pub(super) type Value = Option<Bytes>;

/// An object in the plain bucket, or a version in the other.
pub(super) struct Item {
    pub(super) path: String,
    version_id: Option<String>,
    /// The partition of its row.
    pub(super) partition: u32,
    /// The last value that was acknowledged.
    pub(super) live: Value,
    /// The values of requests that failed, and may still take effect.
    pub(super) in_doubt: Vec<Value>,
    pub(super) earlier: Vec<Value>,
}

pub(super) struct Ledger {
    pub(super) items: Vec<Item>,
    pub(super) operations: u64,
    /// Gives up soon, because simulated time is what a seed pays for.
    hasty: Client,
    patient: Client,
    plain: BucketRef,
    versioned: BucketRef,
    partitions: u32,
}

impl Ledger {
    /// Creates and fills its buckets.
    pub(super) async fn fill(cluster: &Cluster, random: &mut Random) -> Result<Self, String> {
        let clients = cluster.clients(random.bits());
        create_bucket(&clients, PLAIN).await?;
        create_bucket(&clients, VERSIONED).await?;
        let mut patient = Client::new(&clients, Duration::from_secs(30));
        let path = format!("/{VERSIONED}");
        let enable = Request {
            query: &[("versioning", "")],
            body: VERSIONING.into(),
            ..Request::new(Method::PUT, &path)
        };
        patient.insist(enable).await?;

        let mut ledger = Self {
            items: Vec::new(),
            operations: 0,
            hasty: Client::new(&clients, Duration::from_secs(3)),
            patient,
            plain: cluster.gateways.bucket(PLAIN).await?.reference,
            versioned: cluster.gateways.bucket(VERSIONED).await?.reference,
            partitions: cluster
                .layout()
                .ok_or("there is no layout")?
                .standard_partitions(),
        };
        for key in 0..KEYS {
            ledger.items.push(ledger.item(PLAIN, key));
            let body = ledger.new_body(random);
            ledger.set(key, Some(body)).await;
        }
        for _ in 0..KEYS / 2 {
            ledger.add_version(random).await;
        }
        match ledger.items.iter().any(|it| it.live.is_some()) {
            true => Ok(ledger),
            false => Err("the store takes no writes before the faults".to_owned()),
        }
    }

    pub(super) fn has_bucket(&self, bucket: BucketId) -> bool {
        bucket == self.plain.id || bucket == self.versioned.id
    }

    /// Overwrites, adds and deletes a few items. It stops at the first failure.
    pub(super) async fn change_some(&mut self, random: &mut Random) {
        for _ in 0..6 {
            let is_acknowledged = match random.below(4) {
                0 => self.add_version(random).await,
                1 => self.set(random.index(self.items.len()), None).await,
                _ => {
                    let body = self.new_body(random);
                    self.set(random.index(KEYS), Some(body)).await
                }
            };
            if !is_acknowledged {
                return;
            }
        }
    }

    /// Reads each item once.
    pub(super) async fn read_all(&mut self) -> Vec<Result<Value, String>> {
        let mut values = Vec::new();
        for item in &self.items {
            self.operations += 1;
            let query = item.query();
            let get = Request {
                query: &query,
                ..Request::new(Method::GET, &item.path)
            };
            values.push(match self.patient.demand(0, get).await {
                Ok(answer) => Ok(Some(answer.body)),
                Err(why) if why.contains("NoSuchKey") || why.contains("NoSuchVersion") => Ok(None),
                Err(why) => Err(why),
            });
        }
        values
    }

    /// Fails unless new keys can be written at the first attempt.
    pub(super) async fn check_writable(
        &mut self,
        cluster: &Cluster,
        random: &mut Random,
    ) -> Result<(), String> {
        for key in 0..KEYS {
            self.operations += 1;
            let path = format!("/{PLAIN}/new-{key}");
            let put = Request {
                body: self.new_body(random),
                ..Request::new(Method::PUT, &path)
            };
            demand_past_bound(cluster, (&mut self.patient, 0), put).await?;
        }
        Ok(())
    }

    /// Returns whether the change was acknowledged.
    async fn set(&mut self, index: usize, value: Value) -> bool {
        self.operations += 1;
        let item = &mut self.items[index];
        let method = if value.is_some() {
            Method::PUT
        } else {
            Method::DELETE
        };
        let query = item.query();
        let request = Request {
            query: &query,
            body: value.clone().unwrap_or_default(),
            ..Request::new(method, &item.path)
        };
        let is_acknowledged = self.hasty.demand(0, request).await.is_ok();
        match is_acknowledged {
            true => item.earlier.push(std::mem::replace(&mut item.live, value)),
            false => item.in_doubt.push(value),
        }
        is_acknowledged
    }

    async fn add_version(&mut self, random: &mut Random) -> bool {
        self.operations += 1;
        let mut item = self.item(VERSIONED, random.index(3));
        let body = self.new_body(random);
        let put = Request {
            body: body.clone(),
            ..Request::new(Method::PUT, &item.path)
        };
        let Ok(answer) = self.hasty.demand(0, put).await else {
            return false;
        };
        item.version_id = answer.header("x-amz-version-id").map(str::to_owned);
        item.earlier.push(item.live.replace(body));
        self.items.push(item);
        true
    }

    fn item(&self, name: &str, key: usize) -> Item {
        let bucket = if name == PLAIN {
            self.plain
        } else {
            self.versioned
        };
        let key = key.to_string();
        Item {
            path: format!("/{name}/{key}"),
            version_id: None,
            partition: partition_of_key(
                bucket.id.0,
                key.as_bytes(),
                bucket.shard_count,
                self.partitions,
            )
            .0,
            live: None,
            in_doubt: Vec::new(),
            earlier: Vec::new(),
        }
    }

    fn new_body(&self, random: &mut Random) -> Bytes {
        let name = format!("advice{}x{}", self.operations, random.bits());
        body::of(&body::id(&name, random.pick(&[200, 4_000, 9_000]))).unwrap_or_default()
    }
}

impl Item {
    fn query(&self) -> Vec<(&str, &str)> {
        Vec::from_iter(self.version_id.as_deref().map(|id| ("versionId", id)))
    }
}
