//! Rows whose value no replica can read, as clients and operators meet them.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::verify::{CHUNKED, INLINE, Store, verify};
use bytes::Bytes;
use http::Method;
use ringfort_admin_api::backup::{
    PageRequest, PostBackupObjects, PostBackupRegisters, SavedRegister,
};
use ringfort_admin_api::damage::{CATALOG, DamageQuery, PostDamageAccept, PostDamageList};
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_coordinator::{AfterVersion, BucketRef, Owned, VersionQuery};
use ringfort_engine::Mutation;
use ringfort_ring::ballot::Ballot;
use ringfort_tests::clients::client::Request;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::restore::{Backup, options, recoverer, start_from};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::After;
use std::time::Duration;
use tokio::time::sleep;

/// Long enough for a write to reach every replica, and for a suspicion to be checked.
const SETTLES: Duration = Duration::from_secs(5);

/// Gives the first `machines` machines a newer value of `row`, which is lost.
async fn lose(cluster: &Cluster, machines: usize, row: &RowKey) {
    sleep(SETTLES).await;
    let mut commits = Vec::new();
    for machine in &cluster.machines[..machines] {
        let engines = machine.lock().running.as_ref().unwrap().node.engines();
        let held = engines[0].row(row).unwrap().unwrap();
        commits.push(engines[0].submit(Mutation::Row {
            partition: held.partition,
            epoch: held.epoch,
            key: row.clone(),
            ballot: Ballot::last_at(held.ballot.time),
            state: Bytes::new(),
            body: Bytes::new(),
        }));
    }
    for commit in commits {
        commit.await.unwrap();
    }
}

fn row(bucket: BucketRef, key: &str) -> RowKey {
    RowKey::object(bucket.id, ObjectKey::parse(key).unwrap())
}

async fn bucket(store: &Store, name: &str) -> BucketRef {
    store
        .gateway
        .catalog()
        .require_bucket(name)
        .await
        .unwrap()
        .reference
}

async fn status(store: &mut Store, method: Method, path: &str) -> u16 {
    let exchange = store.client.ask(0, Request::new(method, path)).await;
    exchange.answer.unwrap().status().as_u16()
}

async fn accept(cluster: &Cluster, body: DamageQuery) -> usize {
    sleep(SETTLES).await;
    let accepted = cluster.admin(0).call(PostDamageAccept { body }).await;
    accepted.unwrap().versions.len()
}

#[test]
fn only_a_bucket_with_versioning_needs_consent() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        for name in ["plain", "versioned"] {
            store.put(&format!("/{name}/a"), INLINE).await;
            lose(&cluster, 3, &row(bucket(&store, name).await, "a")).await;
        }
        assert_eq!(status(&mut store, Method::DELETE, "/plain").await, 409);
        assert_eq!(status(&mut store, Method::PUT, "/plain/a").await, 200);
        for method in [Method::GET, Method::PUT, Method::DELETE] {
            assert_eq!(status(&mut store, method, "/versioned/a").await, 500);
        }
        accept(&cluster, DamageQuery::default()).await;
        assert_eq!(status(&mut store, Method::HEAD, "/versioned/a").await, 500);
        assert_eq!(status(&mut store, Method::PUT, "/versioned/a").await, 200);
    });
}

/// One replica has missed a write, one has lost its value, and the third has stopped voting. The key stayed unavailable, and the
/// third disk's refill waited for it.
#[test]
fn a_disk_that_no_longer_votes_supplies_its_copy_or_confirms_the_loss() {
    for (has_copy, expected) in [(true, 200), (false, 500)] {
        on_cluster(1, async move |cluster| {
            let mut store = Store::new(&cluster).await;
            store.put("/plain/a", INLINE).await;
            let key = row(bucket(&store, "plain").await, "a");
            lose(&cluster, 1, &key).await;

            let engines = cluster.machines[2]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .node
                .engines();
            let engine = &engines[0];
            let held = engine.row(&key).unwrap().unwrap();
            let partition = held.partition;
            let copy = Mutation::Row {
                partition,
                epoch: held.epoch,
                key,
                ballot: Ballot::last_at(held.ballot.time),
                body: engine.body(&held).await.unwrap(),
                state: held.state,
            };
            if has_copy {
                engine.submit(copy).await.unwrap();
            }
            let joined = engine.partition(partition).joined;
            engine
                .submit(Mutation::Lost { partition, joined })
                .await
                .unwrap();

            assert_eq!(status(&mut store, Method::GET, "/plain/a").await, expected);
            let is_refilled = async || !engine.partition(partition).is_lost();
            crate::tiers::until("the refill", is_refilled).await;
            assert_eq!(status(&mut store, Method::GET, "/plain/a").await, expected);
        });
    }
}

#[test]
fn a_lost_older_version_keeps_its_chunks() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        let bucket = bucket(&store, "versioned").await;
        let key = row(bucket, "a");
        let coordinator = store.gateway.coordinator().clone();
        store.put("/versioned/a", CHUNKED).await;
        let first = coordinator.read::<KeyState>(bucket, &key, false).await;
        let older = first.unwrap().state.unwrap().head.unwrap();
        store.put("/versioned/a", INLINE).await;
        lose(
            &cluster,
            3,
            &RowKey::object(bucket.id, key.key.row_of(older.version)),
        )
        .await;

        let newest = coordinator
            .read::<KeyState>(bucket, &key, false)
            .await
            .unwrap();
        let owners = [older.owner].into();
        let named = coordinator
            .named_by(bucket, &key.key, newest.state.as_ref(), &owners)
            .await;
        assert_eq!(named.unwrap()[&older.owner], Owned::OpenUpload);
    });
}

#[test]
fn a_lost_catalog_record_is_discarded_only_by_name() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        lose(&cluster, 3, &row(BucketRef::SYSTEM, "bucket/plain")).await;
        assert_eq!(status(&mut store, Method::GET, "/").await, 200);
        assert_eq!(accept(&cluster, DamageQuery::default()).await, 0);
        store.gateway.coordinator().bucket_ids().await.unwrap_err();

        let named = DamageQuery {
            bucket: Some(CATALOG.to_owned()),
            key: Some("bucket/plain".to_owned()),
            ..DamageQuery::default()
        };
        assert_eq!(accept(&cluster, named).await, 1);
        assert_eq!(status(&mut store, Method::PUT, "/plain").await, 200);
    });
}

/// Loads the saved records with these names, and returns the problems.
async fn load(cluster: &Cluster, saved: &[SavedRegister], names: &[&str]) -> Vec<String> {
    let mut saved = saved.to_vec();
    saved.retain(|it| names.contains(&it.name.as_str()));
    assert_eq!(saved.len(), names.len());
    cluster.admin(0).load_backup(&saved).await.unwrap().problems
}

#[test]
fn a_backup_replaces_a_lost_record_unless_the_bucket_has_changed() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        let catalog = store.gateway.catalog().clone();
        let save = async || {
            let body = PageRequest::default();
            let page = cluster.admin(0).call(PostBackupRegisters { body }).await;
            page.unwrap().registers
        };
        let former = save().await;
        assert_eq!(status(&mut store, Method::DELETE, "/plain").await, 204);
        assert_eq!(status(&mut store, Method::PUT, "/plain").await, 200);
        store.put("/plain/a", INLINE).await;
        let id = bucket(&store, "plain").await.id;
        let current = save().await;

        let names = ["bucket/plain", "key/RFSIMULATION"];
        for name in names {
            lose(&cluster, 3, &row(BucketRef::SYSTEM, name)).await;
        }
        let problems = load(&cluster, &former, &names[..1]).await;
        assert!(problems.concat().contains("has changed"), "{problems:?}");
        store.gateway.coordinator().bucket_ids().await.unwrap_err();

        assert_eq!(load(&cluster, &current, &names).await, [""; 0]);
        assert!(catalog.stored_key("RFSIMULATION").await.unwrap().is_some());
        let mut buckets = catalog.list_recorded_buckets().await.unwrap().into_iter();
        assert!(buckets.any(|it| it.reference.id == id));
        assert_eq!(status(&mut store, Method::GET, "/plain/a").await, 200);
    });
}

#[test]
fn a_merge_puts_no_older_value_in_the_place_of_a_lost_one() {
    on_cluster(8, async |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/plain/a", INLINE).await;
        lose(&cluster, 1, &row(bucket(&store, "plain").await, "a")).await;
        let backups = [0, 1, 2].map(|it| Backup::snapshot(&cluster, it).unwrap());
        start_from(&cluster, &backups, false).await.unwrap();
        let recoverer = recoverer(&cluster, 0).unwrap();
        recoverer.carry_out(&options()).await.unwrap();
        sleep(6 * SETTLES).await;
        assert_eq!(status(&mut store, Method::GET, "/plain/a").await, 500);
    });
}

#[test]
fn a_lost_row_holds_up_no_backup() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        for name in ["plain", "versioned"] {
            store.put(&format!("/{name}/a"), INLINE).await;
            store.put(&format!("/{name}/b"), INLINE).await;
            lose(&cluster, 3, &row(bucket(&store, name).await, "a")).await;
            let (name, body) = (name.to_owned(), PageRequest::default());
            let page = cluster
                .admin(0)
                .call(PostBackupObjects { name, body })
                .await;
            assert_eq!(page.unwrap().objects.len(), 2);
        }
    });
}

#[test]
fn a_lost_version_is_not_called_null() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/versioned/a", INLINE).await;
        let versioned = store
            .gateway
            .catalog()
            .require_bucket("versioned")
            .await
            .unwrap();
        lose(&cluster, 3, &row(versioned.reference, "a")).await;
        assert_eq!(status(&mut store, Method::GET, "/versioned/a").await, 500);
        sleep(SETTLES).await;

        let query = VersionQuery {
            prefix: String::new(),
            after: AfterVersion::Key(After::Start),
            delimiter: None,
            limit: 1,
        };
        let page = store
            .gateway
            .objects()
            .list_versions(&versioned, &query)
            .await;
        assert!(
            !page
                .unwrap()
                .take_versions()
                .next()
                .unwrap()
                .version
                .is_null
        );
        let body = DamageQuery::default();
        let logged = cluster.admin(0).call(PostDamageList { body }).await;
        assert_ne!(logged.unwrap().versions[0].version_id, "null");
        let report = verify(&store.gateway, VerifyRequest::default()).await;
        assert_ne!(report.unwrap().unreadable[0].version_id, "null");

        let body = DamageQuery::default();
        let accepted = cluster.admin(0).call(PostDamageAccept { body }).await;
        let accepted = accepted.unwrap().versions.remove(0);
        assert!(accepted.remedy.contains(&accepted.version_id));
        assert!(accepted.remedy.contains("upload it under another key"));
        let named = [("versionId", accepted.version_id.as_str())];
        let mut request = Request::new(Method::DELETE, "/versioned/a");
        request.query = &named;
        store.client.insist(request).await.unwrap();
        assert_eq!(status(&mut store, Method::GET, "/versioned/a").await, 404);
    });
}
