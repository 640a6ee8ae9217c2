//! Replication between two simulated clusters.

#![allow(clippy::unwrap_used, reason = "test code")]

mod checks;
mod failover;
mod faults;
mod lines;
mod merge;
mod mirror;
mod plain;
mod ringfort;
mod rules;
mod site;
mod too_old;

use bytes::Bytes;
use ringfort_admin_api::replication::{
    AddRemote, AddReplication, CompareRequest, DifferenceKind, LinkAction, LinkInfo,
    RemoteDefinition,
};
use ringfort_gateway::Gateway;
use ringfort_import::SourceClient;
use ringfort_objects::System;
use ringfort_replication::Replicator;
use ringfort_s3::condition::WriteCondition;
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::clients::document::Element;
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::many::quick_folder;
use ringfort_tests::whole::settings::Settings;
use ringfort_tests::whole::stores::wire::{Fate, Wire};
use ringfort_tests::whole::trace::Trace;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::Extensions;
use std::sync::Arc;
use std::time::Duration;

const STATUS: &str = "x-amz-replication-status";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>";
const NONCURRENT: &str =
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
const HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";
const NO_HOLD: &str = "<LegalHold><Status>OFF</Status></LegalHold>";
const SSE_C: [(&str, &str); 3] = [
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    (
        "x-amz-server-side-encryption-customer-key",
        "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
    ),
    (
        "x-amz-server-side-encryption-customer-key-md5",
        "cLyPS3KoaSFGi/joRB3OUQ==",
    ),
];

/// A cluster whose remote `other` is the other one. Tests use the bucket `bucket` of both.
struct Site {
    cluster: Arc<Cluster>,
    /// To the other one.
    wire: Arc<Wire>,
}

/// The first site has the bucket, with object lock. `is_plain`: they do not recognize each other as Ringforts.
fn on_sites(is_plain: bool, test: impl AsyncFnOnce(Site, Site) + Send + 'static) {
    on_sites_with(Settings::calm(), is_plain, test);
}

/// The same with any settings for the first site.
fn on_sites_with(
    settings: Settings,
    is_plain: bool,
    test: impl AsyncFnOnce(Site, Site) + Send + 'static,
) {
    run_test(
        settings,
        is_plain,
        box_test(async |(here, there)| test(here, there).await),
    );
}

fn run_test(settings: Settings, is_plain: bool, test: BoxedTest<(Site, Site)>) {
    on_cluster_with(1, settings, move |first| async move {
        let (folder, trace) = (tempfile::tempdir_in(quick_folder()), Trace::new(false));
        let folder = folder.unwrap();
        let second = Cluster::new(2, &Settings::calm(), folder.path(), &trace, None);
        second.form().await.unwrap();
        let site = |cluster: &Arc<Cluster>, other: &Cluster| Site {
            cluster: Arc::clone(cluster),
            wire: Arc::new(Wire::new(other.gateways.clone(), is_plain)),
        };
        let second = Arc::new(second);
        let (here, there) = (site(&first, &second), site(&second, &first));
        for site in [&here, &there] {
            site.restart_gateways().await;
        }
        for site in [&here, &there] {
            site.define_remote("root", false).await;
        }
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        here.send_with("PUT /bucket", &lock, "").await;
        test((here, there)).await;
    });
}

fn rule() -> AddReplication {
    AddReplication {
        target: "other".to_owned(),
        ..AddReplication::default()
    }
}

fn remote_at(url: &str) -> RemoteDefinition {
    RemoteDefinition {
        endpoint: url.to_owned(),
        access_key: "RFSIMULATION".to_owned(),
        secret_key: "a-secret-that-all-may-know".to_owned(),
        ..RemoteDefinition::default()
    }
}

fn retention(mode: &str, year: u32) -> String {
    format!(
        "<Retention><Mode>{mode}</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
    )
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// Crashes the gateways once the `request` that `cause` makes the link send has added a version there. Leaves the wire cut.
async fn land_unrecorded(
    (here, there): (&Site, &Site),
    request: &'static str,
    cause: impl AsyncFnOnce(),
) {
    let versions = there.history().await.len();
    here.wire.once(request, Fate::HungAfterEffect);
    cause().await;
    for _ in 0..300 {
        if there.history().await.len() > versions {
            here.wire.cut();
            return here.restart_gateways().await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the link has sent nothing");
}

impl Site {
    async fn restart_gateways(&self) {
        for gateway in &self.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.source_client = SourceClient(Some(self.wire.clone()));
            gateway.config.allow_sse_c_over_http = true;
            gateway.start();
        }
        pass_seconds(3).await;
    }

    /// Sets a lifecycle rule for all keys, with days of five seconds.
    async fn expire(&self, actions: &str) {
        for gateway in &self.cluster.gateways.0 {
            gateway.lock().config.lifecycle_day = Duration::from_secs(5);
        }
        self.restart_gateways().await;
        let rules = format!(
            "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>{actions}</Rule></LifecycleConfiguration>"
        );
        self.send("PUT /bucket?lifecycle", &rules).await;
    }

    fn gateway(&self) -> Arc<Gateway> {
        let machine = self.cluster.gateways.0[0].lock();
        Arc::clone(&machine.running.as_ref().unwrap().1)
    }

    fn replicator(&self) -> Replicator {
        self.gateway().replicator().clone()
    }

    fn now_ms(&self) -> u64 {
        self.cluster.client_clock.environment(0).now_ms()
    }

    async fn define_remote(&self, account: &str, allows_version_deletes: bool) {
        self.define_remote_at("http://other.test", account, allows_version_deletes)
            .await;
    }

    async fn define_remote_at(&self, url: &str, account: &str, allows_version_deletes: bool) {
        let request = AddRemote {
            definition: RemoteDefinition {
                allows_version_deletes,
                ..remote_at(url)
            },
            accounts: Some(Some(vec![account.to_owned()])),
            replace: true,
        };
        let replicator = self.replicator();
        replicator.add_remote("other", request).await.unwrap();
    }

    /// Adds a rule, and waits for the copy.
    async fn replicate(&self, rule: AddReplication) {
        self.replicator().add_rule("bucket", &rule).await.unwrap();
        self.catch_up().await;
    }

    async fn act(&self, action: LinkAction) {
        let replicator = self.replicator();
        let changed = replicator.change_links("bucket", None, action);
        changed.await.unwrap();
    }

    async fn link(&self) -> LinkInfo {
        let links = self.replicator().links_of("bucket").await;
        links.unwrap().remove(0)
    }

    async fn until(&self, is_reached: impl Fn(&LinkInfo) -> bool) -> LinkInfo {
        let mut seconds = 0;
        loop {
            let link = self.link().await;
            if is_reached(&link) {
                return link;
            }
            seconds += 1;
            assert!(seconds < 400, "{link:?}: {:?}", self.retry_queue().await);
            pass_seconds(1).await;
        }
    }

    /// Waits until the status says that everything so far has arrived.
    async fn catch_up(&self) {
        let now_ms = self.now_ms();
        self.until(|it| it.arrived_before_ms > Some(now_ms)).await;
    }

    /// Each key with its error.
    async fn retry_queue(&self) -> Vec<(String, String)> {
        let replicator = self.replicator();
        let page = match replicator.parked_keys("bucket", "other", None).await {
            Err(_) => replicator.parked_keys("bucket", "peer-site", None).await,
            page => page,
        };
        let keys = page.unwrap().keys.into_iter();
        keys.map(|it| (it.key, it.error)).collect()
    }

    async fn differences(&self) -> Vec<(String, DifferenceKind)> {
        let request = CompareRequest {
            target: "other".to_owned(),
            ..CompareRequest::default()
        };
        let page = self.replicator().compare("bucket", &request).await.unwrap();
        let differences = page.differences.into_iter();
        differences.map(|it| (it.key, it.kind)).collect()
    }

    /// `line` is a method and a URI, such as `PUT /bucket/key?tagging`.
    async fn ask(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let (method, uri) = line.split_once(' ').unwrap();
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let query = query.split_terminator('&');
        let query: Vec<_> = query
            .map(|it| it.split_once('=').unwrap_or((it, "")))
            .collect();
        let md5 = md5_base64(body.as_bytes());
        let request = Request {
            method: method.parse().unwrap(),
            path,
            query: &query,
            headers: &[headers, &[("content-md5", md5.as_str())]].concat(),
            body: Bytes::from(body.to_owned()),
        };
        let mut client = Client::new(&self.cluster.clients(1), Duration::from_secs(60));
        client.ask(1, request).await.answer.unwrap()
    }

    async fn send_with(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let answer = self.ask(line, headers, body).await;
        assert!(answer.status().is_success(), "{line}: {answer:?}");
        answer
    }

    /// Returns the version id.
    async fn send(&self, line: &str, body: &str) -> String {
        let answer = self.send_with(line, &[], body).await;
        let id = answer.header("x-amz-version-id");
        id.unwrap_or_default().to_owned()
    }

    /// The body of a key's current version, or the error code.
    async fn read(&self, key: &str) -> String {
        let answer = self.ask(&format!("GET /bucket/{key}"), &[], "").await;
        match answer.status().is_success() {
            true => String::from_utf8_lossy(&answer.body).into_owned(),
            false => answer.code(),
        }
    }

    async fn header(&self, key: &str, name: &str) -> String {
        let line = format!("HEAD /bucket/{key}");
        let answer = self.send_with(&line, customer_key(key), "").await;
        answer.header(name).unwrap_or_default().to_owned()
    }

    async fn upload(&self, key: &str, parts: &[&str]) {
        let (path, secret) = (format!("/bucket/{key}"), customer_key(key));
        let line = format!("POST {path}?uploads");
        let begun = Element::parse(&self.send_with(&line, secret, "").await.body).unwrap();
        let path = format!("{path}?uploadId={}", begun.text_of("UploadId"));
        let mut list = Vec::new();
        for (part, number) in parts.iter().zip(1..) {
            let line = format!("PUT {path}&partNumber={number}");
            let stored = self.send_with(&line, secret, part).await;
            list.push(format!(
                "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
                stored.etag()
            ));
        }
        let list = format!(
            "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
            list.concat()
        );
        self.send_with(&format!("POST {path}"), secret, &list).await;
    }

    /// Every version in order, as clients see it: with these fields of the listing, its body, tags, lock and headers.
    async fn contents(&self, fields: &[&str]) -> Vec<String> {
        let listing = self.send_with("GET /bucket?versions", &[], "").await;
        let (listing, mut contents) = (Element::parse(&listing.body).unwrap(), Vec::new());
        for entry in &listing.children {
            let (key, id) = (entry.text_of("Key"), entry.text_of("VersionId"));
            let fields = fields.iter().map(|name| entry.text_of(name).to_owned());
            let mut seen: Vec<_> = [key.to_owned()].into_iter().chain(fields).collect();
            if entry.name == "Version" {
                let line = format!("GET /bucket/{key}?versionId={id}");
                let object = self.send_with(&line, customer_key(key), "").await;
                let tags = self.send_with(&format!("{line}&tagging"), &[], "").await;
                seen.extend([md5_base64(&object.body), md5_base64(&tags.body)]);
                for (name, value) in &object.head.headers {
                    let words = ["content-", "-meta-", "-lock-", "-encryption"];
                    if words.iter().any(|word| name.as_str().contains(word)) {
                        seen.push(format!("{name}={value:?}"));
                    }
                }
            }
            if !key.is_empty() {
                contents.push(seen.join(" "));
            }
        }
        contents
    }

    async fn history(&self) -> Vec<String> {
        self.contents(&["VersionId", "LastModified", "ETag"]).await
    }

    /// Versions of every kind that any store can take.
    async fn fill(&self, prefix: &str) {
        let path = |key: &str| format!("/bucket/{prefix}{key}");
        let put = |key: &str| format!("PUT {}", path(key));
        for body in ["one", "two", ""] {
            self.send(&put("versions"), body).await;
            self.send(&put("deleted"), body).await;
            self.send(&format!("DELETE {}", path("deleted")), "").await;
        }
        let headers = [
            ("content-type", "text/x"),
            ("x-amz-meta-a", "b"),
            ("x-amz-tagging", "c=d%20e"),
            ("x-amz-object-lock-legal-hold", "ON"),
        ];
        self.send_with(&put("é +%"), &headers, "labels").await;
        let sse = [("x-amz-server-side-encryption", "AES256")];
        let large = "x".repeat(300_000);
        self.send_with(&put("encrypted"), &sse, &large).await;
        self.upload(&format!("{prefix}parts"), &[&large]).await;
    }

    /// Changes what is stored with a key's current version, as no request could.
    async fn edit_stored(&self, key: &str, edit: impl Fn(&mut Extensions) + Send + Sync) {
        let (gateway, key) = (self.gateway(), ObjectKey::parse(key).unwrap());
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let edited = object.relabel(None, &WriteCondition::None, None, |head| {
            edit(&mut head.extensions);
            Ok(true)
        });
        edited.await.unwrap();
    }

    /// Changes the tags and the lock of a version from [`Site::fill`].
    async fn relabel(&self) {
        self.send("PUT /bucket/versions?tagging", TAGS).await;
        self.send("PUT /bucket/versions?legal-hold", HOLD).await;
        let until = retention("GOVERNANCE", 2080);
        self.send("PUT /bucket/versions?retention", &until).await;
        self.send("DELETE /bucket/é +%?tagging", "").await;
    }
}

/// Keys that begin with `sealed` are encrypted with SSE-C.
fn customer_key(key: &str) -> &'static [(&'static str, &'static str)] {
    if key.starts_with("sealed") {
        &SSE_C
    } else {
        &[]
    }
}
