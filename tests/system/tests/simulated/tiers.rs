//! Storage classes that live in another store: each rule on its own, and all of them amid faults.

#![allow(clippy::unwrap_used, reason = "test code")]

mod deleting;
mod disasters;
mod faults;
mod holds;
mod losses;
mod reading;
mod restores;

use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AllowedAccounts, Bucket, DefinitionError, DefinitionKind};
use ringfort_feed::Start;
use ringfort_gateway::Gateway;
use ringfort_import::SourceClient;
use ringfort_objects::System;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_s3::event::event_name;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use ringfort_tests::whole::stores::tier_store::{Behaviour, TierStore};
use ringfort_tiers::{RestoreOutcome, TierStatus, Tiers};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use std::sync::Arc;
use std::time::Duration;

const TIER: &str = "GLACIER";
const IN_TIER: (&str, &str) = ("x-amz-storage-class", TIER);
pub(crate) const CHUNKED: usize = 10_000;
/// Two segments, and a list that is too long for the manifest.
pub(crate) const LARGE: usize = 400_000;
const SHORT_DAY_S: u64 = 10;
/// No scan begins unless a test asks for it.
pub(crate) const LONG_DAY_S: u64 = 86_400;

/// A cluster with a tier, and the bucket `bucket`, which has object lock.
pub(crate) struct Store {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) remote: Arc<TierStore>,
}

/// A version as clients name it.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    key: String,
    id: String,
    len: usize,
}

pub(crate) fn on_store(day_s: u64, test: impl AsyncFnOnce(Store) + Send + 'static) {
    on_store_with(1, Settings::calm(), day_s, test);
}

fn on_store_with(
    seed: u64,
    settings: Settings,
    day_s: u64,
    test: impl AsyncFnOnce(Store) + Send + 'static,
) {
    run_test(seed, settings, day_s, box_test(test));
}

fn run_test(seed: u64, settings: Settings, day_s: u64, test: BoxedTest<Store>) {
    on_cluster_with(seed, settings, move |cluster| async move {
        let store = Store::open(cluster, TierStore::new(seed), day_s).await;
        test(store).await;
    });
}

fn definition() -> TierDefinition {
    TierDefinition {
        endpoint: "http://cold.test".to_owned(),
        access_key: "key".to_owned(),
        secret_key: "secret".to_owned(),
        bucket: "cold".to_owned(),
        prefix: "site/".to_owned(),
        purges_versions: true,
        ..TierDefinition::default()
    }
}

/// Bodies of different lengths differ everywhere.
pub(crate) fn body(len: usize) -> Bytes {
    (0..=250).cycle().skip(len % 251).take(len).collect()
}

fn transition(days: u32, class: &str) -> String {
    format!(
        "<Transition><Days>{days}</Days><StorageClass>{class}</StorageClass></Transition>\
         <NoncurrentVersionTransition><NoncurrentDays>{}</NoncurrentDays><StorageClass>{class}</StorageClass></NoncurrentVersionTransition>",
        days.max(1)
    )
}

pub(crate) async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

pub(crate) async fn until(what: &str, mut is_reached: impl AsyncFnMut() -> bool) {
    for _ in 0..300 {
        if is_reached().await {
            return;
        }
        pass_seconds(1).await;
    }
    panic!("this never came about: {what}");
}

impl Version {
    fn line(&self, method: &str) -> String {
        format!("{method} /bucket/{}?versionId={}", self.key, self.id)
    }
}

impl Store {
    async fn open(cluster: Arc<Cluster>, remote: Arc<TierStore>, day_s: u64) -> Self {
        for gateway in &cluster.gateways.0 {
            let config = &mut gateway.lock().config;
            config.source_client = SourceClient(Some(remote.clone()));
            config.lifecycle_day = Duration::from_secs(day_s);
            config.allow_sse_c_over_http = true;
        }
        let store = Self { cluster, remote };
        store.restart_gateways().await;
        store.define(TIER, definition()).await.unwrap();
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        store.send("PUT /bucket", &lock, "").await;
        // The gateways' jobs find the tier.
        pass_seconds(5).await;
        store
    }

    pub(crate) async fn restart_gateways(&self) {
        for gateway in &self.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.start();
        }
        pass_seconds(3).await;
    }

    /// One that runs, and the first if it does.
    pub(crate) fn gateway(&self) -> Arc<Gateway> {
        let mut machines = self.cluster.gateways.0.iter();
        let running = machines.find_map(|it| Some(Arc::clone(&it.lock().running.as_ref()?.1)));
        running.unwrap()
    }

    fn tiers(&self) -> Tiers {
        self.gateway().tiers().clone()
    }

    async fn define(&self, name: &str, definition: TierDefinition) -> Result<(), DefinitionError> {
        self.define_for(AllowedAccounts::All, name, definition)
            .await
    }

    /// Skips the probe, so that it works while the store is down.
    async fn define_for(
        &self,
        accounts: AllowedAccounts,
        name: &str,
        definition: TierDefinition,
    ) -> Result<(), DefinitionError> {
        let tiers = self.tiers();
        let new = tiers
            .definitions()
            .prepare(name, definition, Some(accounts), true)
            .await?;
        tiers.commit(new).await
    }

    async fn status(&self) -> TierStatus {
        self.tiers().status(TIER).await.unwrap()
    }

    /// Waits for a whole scan.
    async fn scan(&self) {
        self.tiers().request_scan(TIER).await.unwrap();
        until("a scan", async || !self.status().await.is_scanning).await;
    }

    pub(crate) async fn bucket(&self) -> Arc<Bucket> {
        let (gateway, name) = (self.gateway(), BucketName::parse("bucket").unwrap());
        gateway
            .catalog()
            .bucket_fresh(&name)
            .await
            .unwrap()
            .unwrap()
    }

    /// `line` is a method and a URI, such as `PUT /bucket/key?tagging`. `None` if the connection broke.
    async fn try_ask(
        &self,
        gateway: usize,
        line: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Option<Answer> {
        let (method, uri) = line.split_once(' ').unwrap();
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let query = query.split_terminator('&');
        let query: Vec<_> = query
            .map(|it| it.split_once('=').unwrap_or((it, "")))
            .collect();
        let md5 = md5_base64(&body);
        let request = Request {
            method: method.parse().unwrap(),
            path,
            query: &query,
            headers: &[headers, &[("content-md5", md5.as_str())]].concat(),
            body,
        };
        let mut client = Client::new(&self.cluster.clients(1), Duration::from_secs(60));
        Box::pin(client.ask(gateway, request)).await.answer.ok()
    }

    pub(crate) async fn ask(&self, line: &str, headers: &[(&str, &str)]) -> Answer {
        self.try_ask(1, line, headers, Bytes::new()).await.unwrap()
    }

    pub(crate) async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        let answer = self.try_ask(1, line, headers, body.into()).await.unwrap();
        assert!(answer.status().is_success(), "{line}: {answer:?}");
        answer
    }

    pub(crate) async fn put(&self, key: &str, len: usize, headers: &[(&str, &str)]) -> Version {
        let line = format!("PUT /bucket/{key}");
        let answer = self.send(&line, headers, body(len)).await;
        Version {
            key: key.to_owned(),
            id: answer.header("x-amz-version-id").unwrap().to_owned(),
            len,
        }
    }

    /// Stores an object in the tier's class, and waits until it has moved.
    pub(crate) async fn put_in_tier(&self, key: &str, len: usize) -> Version {
        let version = self.put(key, len, &[IN_TIER]).await;
        self.await_tier(&version, Some(TIER)).await;
        pass_seconds(1).await;
        version
    }

    /// The same, but it stays in the cluster until the store works again.
    pub(crate) async fn put_in_outage(
        &self,
        key: &str,
        len: usize,
        headers: &[(&str, &str)],
    ) -> Version {
        self.remote.behave(Behaviour::RefusesConnections);
        self.put(key, len, &[headers, &[IN_TIER]].concat()).await
    }

    /// Waits until a version of [`Self::put_in_outage`] has moved.
    pub(crate) async fn end_outage(&self, version: &Version) {
        self.remote.behave(Behaviour::Works);
        self.await_tier(version, Some(TIER)).await;
    }

    /// Each rule is a prefix and its actions. They cover objects of every size.
    async fn set_rules(&self, bucket: &str, rules: &[(&str, &str)]) {
        let rules = rules.iter().map(|(prefix, actions)| {
            format!(
                "<Rule><Filter><And><Prefix>{prefix}</Prefix><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></And></Filter>\
                 <Status>Enabled</Status>{actions}</Rule>"
            )
        });
        let rules = rules.collect::<Vec<_>>().concat();
        let document = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
        self.send(&format!("PUT /{bucket}?lifecycle"), &[], document)
            .await;
    }

    async fn head(&self, version: &Version) -> ObjectHead {
        let (gateway, bucket) = (self.gateway(), self.bucket().await);
        let key = ObjectKey::parse(version.key.as_str()).unwrap();
        let id = VersionId::parse(&version.id).unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        *object.find(Some(&id), false).await.unwrap().head
    }

    async fn await_tier(&self, version: &Version, tier: Option<&str>) {
        until(&format!("{version:?} in {tier:?}"), async || {
            self.head(version)
                .await
                .tiered()
                .map(|it| it.tier)
                .as_deref()
                == tier
        })
        .await;
    }

    async fn restore(
        &self,
        version: &Version,
        days: u32,
    ) -> Result<RestoreOutcome, OperationError> {
        let (gateway, name) = (self.gateway(), BucketName::parse("bucket").unwrap());
        let bucket = gateway.catalog().bucket_fresh(&name).await?.unwrap();
        let key = ObjectKey::parse(version.key.as_str()).unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let found = object
            .find(Some(&VersionId::parse(&version.id)?), false)
            .await?;
        Box::pin(
            gateway
                .tiers()
                .handle(object)
                .restore_from_tier(&found, days),
        )
        .await
    }

    async fn check(&self, version: &Version) {
        let read = self.send(&version.line("GET"), &[], "").await;
        assert!(read.body == body(version.len), "{version:?}");
    }

    pub(crate) async fn delete(&self, version: &Version) {
        self.send(&version.line("DELETE"), &[], "").await;
    }

    async fn enable_feed(&self) {
        let (gateway, bucket) = (self.gateway(), self.bucket().await);
        let changed = gateway
            .catalog()
            .change_feed(&bucket, |feed| feed.is_enabled = true);
        Box::pin(changed).await.unwrap();
    }

    async fn event_names(&self) -> Vec<String> {
        let (gateway, name) = (self.gateway(), BucketName::parse("bucket").unwrap());
        let watch = gateway.objects().feeds().watch(&name, Start::Oldest);
        let (mut watch, mut names) = (watch.await.unwrap(), Vec::new());
        while let events @ [_, ..] = &watch.next(Duration::from_secs(1)).await.unwrap()[..] {
            names.extend(
                events
                    .iter()
                    .map(|(it, _)| String::from(event_name(&it.event))),
            );
        }
        names
    }

    async fn await_error(&self, text: &str) {
        until(text, async || {
            let error = self.status().await.last_error;
            error.is_some_and(|it| it.contains(text))
        })
        .await;
    }

    pub(crate) async fn await_empty_tier(&self) {
        until("an empty tier", async || {
            self.remote.keys().is_empty() && self.status().await.bodies == 0
        })
        .await;
    }

    /// How many running nodes hold the first chunk of a body.
    fn copies(&self, head: &ObjectHead) -> usize {
        let first = head.body.named_chunks().next().unwrap().id;
        let machines = self.cluster.machines.iter();
        let engines = machines.filter_map(|it| it.lock().running.as_ref()?.node.engines().pop());
        engines.filter(|it| it.has_chunk(first).unwrap()).count()
    }
}
