//! What snapshots show and hold, below the alias: stamps, finality and the hold after a recovery.

#![allow(clippy::unwrap_used, reason = "test code")]

mod hidden;
mod rewinds;

pub(crate) use hidden::erase;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use http::{Method, StatusCode};
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_catalog::{Bucket, CatalogError, Quota, Snapshot, SnapshotError};
use ringfort_coordinator::{Change, InlineBody, ListQuery, WriteError};
use ringfort_gateway::Gateway;
use ringfort_objects::System;
use ringfort_objects::history::{ForeignVersion, Insertion, Merge};
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_tests::clients::client::{Answer, Client, Request, create_bucket};
use ringfort_tests::clients::document::Element;
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{After, ListWhat};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// A bucket that clients write through the second gateway, and whose snapshots the first one takes and reads.
struct Store {
    cluster: Arc<Cluster>,
    gateway: Arc<Gateway>,
}

/// The bucket is versioned, and `old` has a null version from before that.
fn on_store(test: impl AsyncFnOnce(&Store) + Send + 'static) {
    on_store_with(Settings::calm(), test);
}

fn on_store_with(settings: Settings, test: impl AsyncFnOnce(&Store) + Send + 'static) {
    on_cluster_with(1, settings, async move |cluster| {
        crate::lifecycle::set_day(&cluster, Duration::from_secs(1));
        create_bucket(&cluster.clients(1), "bucket").await.unwrap();
        let gateway = cluster.gateways.running(0).unwrap();
        let store = Store { cluster, gateway };
        store.put("old", "null").await;
        store.set_versioning(Versioning::Enabled).await.unwrap();
        Box::pin(test(&store)).await;
    });
}

fn key(name: &str) -> ObjectKey {
    ObjectKey::parse(name).unwrap()
}

impl Store {
    async fn bucket(&self) -> Arc<Bucket> {
        self.gateway
            .catalog()
            .require_bucket("bucket")
            .await
            .unwrap()
    }

    async fn set_versioning(&self, versioning: Versioning) -> Result<(), CatalogError> {
        let bucket = self.bucket().await;
        self.gateway
            .catalog()
            .set_versioning(&bucket, versioning)
            .await
    }

    async fn send(&self, method: Method, key: &str, query: &[(&str, &str)], body: &str) -> Answer {
        let (path, md5) = (format!("/bucket/{key}"), md5_base64(body.as_bytes()));
        let request = Request {
            query,
            headers: &[("content-md5", &md5)],
            body: Bytes::copy_from_slice(body.as_bytes()),
            ..Request::new(method, &path)
        };
        let mut client = Client::new(&self.cluster.clients(1), Duration::from_secs(60));
        client.ask(1, request).await.answer.unwrap()
    }

    /// Writes a version, or with an empty body a delete marker. Returns its id.
    async fn put(&self, key: &str, body: &str) -> String {
        let method = if body.is_empty() {
            Method::DELETE
        } else {
            Method::PUT
        };
        let answer = self.send(method, key, &[], body).await;
        assert!(answer.status().is_success(), "{:?}", answer.body);
        answer
            .header("x-amz-version-id")
            .unwrap_or("null")
            .to_owned()
    }

    /// The error is the message of a 403.
    async fn remove(&self, key: &str, id: &str) -> Result<(), String> {
        let answer = self
            .send(Method::DELETE, key, &[("versionId", id)], "")
            .await;
        if answer.status() == StatusCode::NO_CONTENT {
            return Ok(());
        }
        assert_eq!(answer.status(), StatusCode::FORBIDDEN);
        Err(Element::parse(&answer.body)
            .unwrap()
            .text_of("Message")
            .to_owned())
    }

    async fn count_versions(&self) -> usize {
        let answer = self.send(Method::GET, "", &[("versions", "")], "").await;
        Element::parse(&answer.body).unwrap().all("Version").count()
    }

    async fn take(&self, name: &str) -> Snapshot {
        let (catalog, bucket) = (self.gateway.catalog(), self.bucket().await);
        catalog
            .create_snapshot(&bucket, name, false, None)
            .await
            .unwrap()
    }

    async fn delete(&self, snapshot: &Snapshot) {
        let (catalog, bucket) = (self.gateway.catalog(), self.bucket().await);
        catalog
            .delete_snapshot(&bucket, snapshot.generation)
            .await
            .unwrap();
    }

    async fn read(&self, view: &Bucket, name: &str) -> Result<String, OperationError> {
        let key = key(name);
        let object = self.gateway.objects().object(&System, view, &key);
        let found = object.find(None, true).await?;
        let body = object.read(&found, 0..found.head.size).await.unwrap();
        let pieces: Vec<Bytes> = body.try_collect().await.unwrap();
        Ok(String::from_utf8(pieces.concat()).unwrap())
    }

    /// The folders of a snapshot, and its other keys with their bodies, listed one at a time.
    async fn shown(&self, snapshot: &Snapshot) -> String {
        let (view, mut shown) = (self.bucket().await.at_snapshot(snapshot), Vec::new());
        let mut query = ListQuery {
            prefix: String::new(),
            after: After::Start,
            delimiter: Some("/".to_owned()),
            limit: 1,
            what: ListWhat::Objects,
        };
        loop {
            let page = self.gateway.objects().list(&view, &query).await.unwrap();
            for name in page.entries.iter().map(|it| it.name().to_owned()) {
                query.after = if name.ends_with('/') {
                    shown.push(name.clone());
                    After::Prefix(name)
                } else {
                    shown.push(format!("{name}={}", self.read(&view, &name).await.unwrap()));
                    After::Key(name)
                };
            }
            if !page.is_truncated {
                return shown.join(" ");
            }
        }
    }

    /// Lets the first gateway reach every node but one, or all.
    fn shun(&self, node: Option<usize>) {
        let network = &self.cluster.world.network;
        network.mend();
        if let Some(node) = node {
            let gateway = self.cluster.gateways.0[0].lock().id();
            network.cut(gateway, self.cluster.machines[node].lock().id);
        }
    }
}

#[test]
fn nothing_takes_a_version_from_a_snapshot() {
    on_store(async |store| {
        let (gone, marker) = (store.put("gone", "1").await, store.put("gone", "").await);
        let kept = store.put("k", "1").await;
        // The writers' gateway learns of each snapshot only when the nodes refuse its write.
        let first = store.take("first").await;
        let brief = store.put("k", "2").await;
        store.put("old", "").await;
        let held = Err("Access Denied because the snapshot first holds this version.".to_owned());
        for (key, id) in [("k", kept.as_str()), ("old", "null"), ("gone", &marker)] {
            assert_eq!(store.remove(key, id).await, held, "{key}");
        }
        assert_eq!(store.shown(&first).await, "k=1 old=null");

        // A version that becomes current again belongs to later snapshots too.
        store.remove("gone", &gone).await.unwrap();
        store.remove("k", &brief).await.unwrap();
        assert_eq!(store.shown(&first).await, "k=1 old=null");
        let second = store.take("second").await;
        let third = store.put("k", "3").await;
        let (stale, catalog) = (store.bucket().await, store.gateway.catalog());
        store.delete(&first).await;
        let read = store.read(&stale.at_snapshot(&first), "old").await;
        assert!(
            matches!(read, Err(OperationError::BucketChanged)),
            "{read:?}"
        );
        assert!(
            store
                .remove("k", &kept)
                .await
                .unwrap_err()
                .contains("second")
        );
        store.remove("old", "null").await.unwrap();
        let again = store.take("first").await;
        assert_eq!(store.shown(&second).await, "k=1");
        assert_eq!(store.shown(&again).await, "k=3");

        // Neither does a write that knows nothing of versions.
        let bucket = store.bucket().await;
        let coordinator = store.gateway.coordinator();
        let (row, operation) = (
            RowKey::object(bucket.reference.id, key("k")),
            coordinator.operation(None),
        );
        let wipe = coordinator.propose(bucket.reference, &row, &operation, |_| Change::<
            KeyState,
            (),
        >::Write {
            state: KeyState::default(),
            body: InlineBody::None,
            answer: Vec::new(),
        });
        assert_eq!(wipe.await.unwrap_err(), WriteError::Locked);

        let is_refused = |result| matches!(result, Err(CatalogError::InvalidState(_)));
        assert!(is_refused(
            store.set_versioning(Versioning::Suspended).await
        ));
        assert!(is_refused(catalog.delete_bucket(&bucket).await));
        let twice = catalog.create_snapshot(&bucket, "first", false, None).await;
        assert_eq!(twice, Err(SnapshotError::Exists));
        store.delete(&second).await;
        store.delete(&again).await;
        store.remove("k", &third).await.unwrap();
        store.set_versioning(Versioning::Suspended).await.unwrap();
        let suspended = catalog.create_snapshot(&bucket, "late", false, None).await;
        assert_eq!(suspended, Err(SnapshotError::NotVersioned));
    });
}

#[test]
fn a_snapshot_is_found_below_later_versions_folders_and_late_replicas() {
    on_store(async |store| {
        for (key, body) in [
            ("a/1", "1"),
            ("emptied/1", "1"),
            ("emptied/1", ""),
            ("k", "1"),
        ] {
            store.put(key, body).await;
        }
        let first = store.take("first").await;
        for number in 0..20 {
            store.put("k", &format!("run{number}")).await;
        }
        for (key, body) in [("a/0", "2"), ("a/1", ""), ("later/1", "2"), ("new", "2")] {
            store.put(key, body).await;
        }
        let second = store.take("second").await;
        store.put("k", "3").await;

        // A marker from another site goes right above the version that the first snapshot shows.
        let (bucket, objects, k) = (store.bucket().await, store.gateway.objects(), key("k"));
        let versions = objects.history(&bucket, &k).versions().await.unwrap();
        let insertion = Some(Insertion {
            below: Some(versions[0].position),
            above: versions[1].position,
            after: None,
        });
        let late = ForeignVersion {
            id: VersionId::parse("late").unwrap(),
            modified_ms: versions[0].modified_ms,
            after: None,
            merge: Some(Box::new(Merge {
                insertion,
                ..Merge::default()
            })),
        };
        let object = objects.object(&System, &bucket, &k);
        object.receive_marker(&late).await.unwrap();

        assert_eq!(store.shown(&first).await, "a/ k=1 old=null");
        assert_eq!(
            store.shown(&second).await,
            "a/ k=run19 later/ new=2 old=null"
        );
        for absent in ["new", "emptied/1", "never"] {
            let read = store.read(&bucket.at_snapshot(&first), absent).await;
            assert_eq!(refusal(&read.unwrap_err()).code, ErrorCode::NoSuchKey);
        }
    });
}

#[test]
fn writes_in_flight_succeed_while_snapshots_are_taken() {
    on_store(async |store| {
        let taking = async {
            for number in 0..u8::MAX {
                store.take(&number.to_string()).await;
                sleep(Duration::from_millis(150)).await;
            }
        };
        let writing = async {
            for number in 0..12 {
                store.put(&format!("k{number}"), "1").await;
                let tags = format!(
                    "<Tagging><TagSet><Tag><Key>n</Key><Value>{number}</Value></Tag></TagSet></Tagging>"
                );
                let tagged = store
                    .send(Method::PUT, "old", &[("tagging", "")], &tags)
                    .await;
                assert_eq!(tagged.status(), StatusCode::OK);
            }
        };
        // Most writes are between their two rounds when a generation begins.
        let network = &store.cluster.world.network;
        network.delay("Accept", Duration::from_millis(100));
        tokio::select! {
            biased;
            () = writing => {}
            () = taking => panic!("the writes do not end"),
        }
        assert_eq!(store.count_versions().await, 13);
    });
}

#[test]
fn writes_in_flight_succeed_while_the_quota_changes() {
    on_store(async |store| {
        let set_quota = async |objects| {
            let quota = Quota {
                objects: Some(objects),
                bytes: None,
            };
            let (catalog, bucket) = (store.gateway.catalog(), store.bucket().await);
            catalog.set_bucket_quota(&bucket, quota).await.unwrap();
        };
        let changing = async {
            for objects in 1_000..1_100 {
                set_quota(objects).await;
                sleep(Duration::from_millis(700)).await;
            }
        };
        let writing = async {
            for number in 0..40 {
                store.put(&format!("k{number}"), "1").await;
            }
        };
        let network = &store.cluster.world.network;
        network.delay("Accept", Duration::from_millis(100));
        tokio::select! {
            biased;
            () = writing => {}
            () = changing => panic!("the writes do not end"),
        }
        assert_eq!(store.count_versions().await, 41);

        // The writer's gateway has cached a quota with room.
        set_quota(2_000).await;
        store.put("last", "1").await;
        set_quota(1).await;
        let refused = store.send(Method::PUT, "over", &[], "1").await;
        assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    });
}

/// A write reaches one replica, and its gateway dies. Readers that ask the other two would miss it, and a repair would add it later.
#[test]
fn a_snapshot_is_final_only_once_a_write_on_one_replica_is_decided() {
    on_store(async |store| {
        let (cluster, catalog) = (&store.cluster, store.gateway.catalog());
        let (network, writer) = (&cluster.world.network, cluster.gateways.0[1].lock().id());
        store.put("warm", "").await;
        network.delay("Accept", Duration::from_millis(200));
        let interrupt = async {
            sleep(Duration::from_millis(100)).await;
            for machine in &cluster.machines[1..] {
                network.cut(writer, machine.lock().id);
            }
            sleep(Duration::from_millis(200)).await;
        };
        tokio::select! {
            biased;
            () = interrupt => cluster.gateways.0[1].lock().crash(),
            id = store.put("k", "late") => panic!("a minority has acknowledged {id}"),
        }
        store.shun(None);
        let snapshot = store.take("first").await;
        catalog
            .finalize_snapshots(&*store.bucket().await)
            .await
            .unwrap();
        let bucket = store.bucket().await;
        assert!(bucket.snapshots.are_final());
        let (view, mut reads) = (bucket.at_snapshot(&snapshot), Vec::new());
        for node in 0..3 {
            store.shun(Some(node));
            reads.push(store.read(&view, "k").await.ok());
        }
        assert!(reads.iter().all(|it| *it == reads[0]), "{reads:?}");

        // A member that is away may hold such a write. The gateway's job goes on once it is back.
        store.take("second").await;
        catalog
            .finalize_snapshots(&*store.bucket().await)
            .await
            .unwrap_err();
        assert!(!store.bucket().await.snapshots.are_final());
        store.shun(None);
        sleep(Duration::from_secs(15)).await;
        assert!(store.bucket().await.snapshots.are_final());
    });
}

#[test]
fn rules_expire_nothing_of_a_snapshot_even_if_a_recovery_has_lost_it() {
    const RULES: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><NoncurrentVersionExpiration>\
        <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
    on_store(async |store| {
        let catalog = store.gateway.catalog();
        let versions_later = async || {
            sleep(Duration::from_secs(5)).await;
            store.count_versions().await
        };
        let snapshot = store.take("first").await;
        catalog.raise_generations(false).await.unwrap();
        store.put("old", "1").await;
        store.put("old", "2").await;
        store
            .send(Method::PUT, "", &[("lifecycle", "")], RULES)
            .await;
        assert_eq!(versions_later().await, 2);
        assert_eq!(store.shown(&snapshot).await, "old=null");
        // The record now looks as if the recovery had found it without the snapshot.
        store.delete(&snapshot).await;
        assert_eq!(versions_later().await, 2);
        let released = catalog.release_recovery_hold(&*store.bucket().await).await;
        assert_eq!((released, versions_later().await), (Ok(true), 1));
    });
}
