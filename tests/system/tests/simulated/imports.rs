//! Imports, carried out by the gateways' job.

#![allow(clippy::unwrap_used, reason = "test code")]

mod consent;
mod faults;
mod passes;
mod volume;

use bytes::Bytes;
use http::Method;
use ringfort_admin_api::import::{
    ImportAction, ImportConsent, ImportInfo, ImportSeverity, ImportState, StartImport,
};
use ringfort_catalog::Catalog;
use ringfort_import::{Imports, SourceClient};
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::clients::document::Element;
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::stores::source::Source;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "default";
const HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";
const SYNC: ImportAction = ImportAction::Sync;
const FINISH: ImportAction = ImportAction::Finish { force: false };

struct Stores {
    cluster: Arc<Cluster>,
    source: Arc<Source>,
}

/// The source bucket has either versions and object lock, or neither.
fn on_stores(has_versions: bool, test: impl AsyncFnOnce(Stores) + Send + 'static) {
    run_test(has_versions, box_test(test));
}

fn run_test(has_versions: bool, test: BoxedTest<Stores>) {
    on_cluster(1, move |cluster| async move {
        let stores = Stores {
            source: Arc::new(Source::new(cluster.clients(1))),
            cluster,
        };
        stores.restart_gateways().await;
        let headers = [(
            "x-amz-bucket-object-lock-enabled",
            if has_versions { "true" } else { "false" },
        )];
        let request = Request {
            headers: &headers,
            ..Request::new(Method::PUT, "/source")
        };
        stores.client().insist(request).await.unwrap();
        test(stores).await;
    });
}

fn request() -> StartImport {
    StartImport {
        source: "http://source.test".to_owned(),
        access_key: "key".to_owned(),
        secret_key: "top-secret".to_owned(),
        ..StartImport::default()
    }
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Stores {
    async fn restart_gateways(&self) {
        for gateway in &self.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.source_client = self.source_client();
            gateway.start();
        }
        pass_seconds(3).await;
    }

    fn source_client(&self) -> SourceClient {
        SourceClient(Some(self.source.clone()))
    }

    fn catalog(&self) -> Catalog {
        self.cluster.gateways.0[0]
            .lock()
            .running
            .as_ref()
            .unwrap()
            .1
            .catalog()
            .clone()
    }

    fn client(&self) -> Client {
        Client::new(&self.cluster.clients(1), Duration::from_secs(60))
    }

    /// `line` is a method and a URI, such as `PUT /source/key?tagging`.
    async fn ask(&self, line: &str, body: &str) -> Answer {
        let (method, uri) = line.split_once(' ').unwrap();
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let query: Vec<_> = query
            .split_terminator('&')
            .map(|it| it.split_once('=').unwrap_or((it, "")))
            .collect();
        let body = Bytes::from(body.to_owned());
        let md5 = md5_base64(&body);
        let request = Request {
            method: method.parse().unwrap(),
            path,
            query: &query,
            headers: &[("content-md5", &md5)],
            body,
        };
        self.client().ask(1, request).await.answer.unwrap()
    }

    /// Returns the version id.
    async fn send(&self, line: &str, body: &str) -> String {
        let answer = self.ask(line, body).await;
        assert!(answer.status().is_success(), "{line}: {answer:?}");
        answer
            .header("x-amz-version-id")
            .unwrap_or_default()
            .to_owned()
    }

    /// Every version in order, as clients see it.
    async fn contents(&self, bucket: &str) -> Vec<String> {
        let listing =
            Element::parse(&self.ask(&format!("GET /{bucket}?versions"), "").await.body).unwrap();
        let mut contents = Vec::new();
        for entry in listing
            .children
            .iter()
            .filter(|it| it.name == "Version" || it.name == "DeleteMarker")
        {
            let fields = ["Key", "VersionId", "LastModified", "ETag", "IsLatest"]
                .map(|name| entry.text_of(name));
            let mut seen = fields.join(" ");
            for part in ["", "&tagging"].iter().filter(|_| entry.name == "Version") {
                let answer = self
                    .ask(
                        &format!("GET /{bucket}/{}?versionId={}{part}", fields[0], fields[1]),
                        "",
                    )
                    .await;
                seen += &md5_base64(&answer.body);
            }
            contents.push(seen);
        }
        contents
    }

    async fn check_equal(&self) {
        assert_eq!(self.contents("bucket").await, self.contents("source").await);
    }

    async fn is_open(&self) -> bool {
        self.ask("PUT /bucket/probe", "")
            .await
            .status()
            .is_success()
    }

    async fn begin(&self, request: StartImport) {
        Imports(&self.catalog())
            .start(
                NAME,
                &request,
                &ImportConsent::default(),
                &self.source_client(),
                None,
            )
            .await
            .unwrap();
    }

    async fn start(&self) -> ImportInfo {
        self.begin(request()).await;
        self.settled().await
    }

    async fn run(&self, action: ImportAction) -> ImportInfo {
        self.run_with(action, &ImportConsent::default()).await
    }

    async fn run_with(&self, action: ImportAction, consent: &ImportConsent) -> ImportInfo {
        Imports(&self.catalog())
            .change(NAME, action, consent)
            .await
            .unwrap();
        self.settled().await
    }

    async fn settled(&self) -> ImportInfo {
        self.until(|it| !it.state.is_busy()).await
    }

    async fn until(&self, is_reached: impl Fn(&ImportInfo) -> bool) -> ImportInfo {
        let mut seconds = 0;
        loop {
            pass_seconds(1).await;
            let info = Imports(&self.catalog()).info(NAME).await.unwrap();
            if is_reached(&info) {
                return info;
            }
            seconds += 1;
            assert!(
                seconds < 300,
                "{info:?}: {:?}",
                Imports(&self.catalog()).report(NAME, 0).await
            );
        }
    }

    /// The keys that the report names with this severity; an empty one for the bucket itself.
    async fn reported(&self, severity: ImportSeverity) -> Vec<String> {
        let (mut keys, mut next) = (Vec::new(), Some(0));
        while let Some(page) = next {
            let report = Imports(&self.catalog()).report(NAME, page).await.unwrap();
            let items = report
                .items
                .into_iter()
                .filter(|it| it.severity == severity);
            keys.extend(items.map(|it| it.key.unwrap_or_default()));
            next = report.next_page;
        }
        keys
    }
}
