//! The damage log, from a suspicion to the health report and back.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::verify::{CHUNKED, INLINE, Store};
use http::Method;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::damage::{
    DamageCause, DamageQuery, PostDamageAccept, PostDamageCheck, PostDamageList,
};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_s3::names::BucketName;
use ringfort_tests::clients::client::Request;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::restore::{Backup, options, recoverer, start_from};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::{ObjectKey, RowKey};
use std::time::Duration;
use tokio::time::sleep;

/// Three rounds of rechecks, and a lease.
const RECHECKS: Duration = Duration::from_secs(60);

/// Restarts the gateways, which then verify all versions this often.
fn restart_gateways(cluster: &Cluster, period: Duration) {
    for gateway in &cluster.gateways.0 {
        let mut gateway = gateway.lock();
        gateway.crash();
        gateway.config.verification.period = period;
        gateway.start();
    }
}

/// The keys and causes of the open records, in order.
async fn open(cluster: &Cluster) -> Vec<(String, DamageCause)> {
    let body = DamageQuery::default();
    let page = cluster.admin(1).call(PostDamageList { body }).await;
    let versions = page.unwrap().versions.into_iter();
    let mut open: Vec<_> = versions.map(|it| (it.key, it.cause)).collect();
    open.sort();
    open
}

fn lost(keys: &[&str]) -> Vec<(String, DamageCause)> {
    let keys = keys.iter().map(|key| (*key).to_owned());
    keys.map(|key| (key, DamageCause::BodyLost)).collect()
}

async fn readable(cluster: &Cluster) -> ClaimState {
    let report = cluster.admin(1).call(GetDiagnosis {}).await.unwrap();
    let mut claims = report.claims.iter();
    let claim = claims.find(|it| it.kind == ClaimKind::Readable).unwrap();
    let has_problem = report.findings.iter().any(|it| it.code == "versions-lost");
    assert_eq!(has_problem, claim.state == ClaimState::Broken, "{report:?}");
    claim.state
}

async fn suspect(store: &Store, key: &str) {
    let name = BucketName::parse("plain").unwrap();
    let bucket = store.gateway.catalog().bucket_fresh(&name).await.unwrap();
    let row = RowKey::object(bucket.unwrap().reference.id, ObjectKey::parse(key).unwrap());
    let coordinator = store.gateway.coordinator();
    coordinator.suspect_damage(Suspicion::of_row(&row, FoundBy::Scrub));
}

#[test]
fn what_a_get_meets_outlasts_restarts_and_ends_with_its_version() {
    on_cluster(1, async |cluster| {
        restart_gateways(&cluster, Duration::ZERO);
        let mut store = Store::new(&cluster).await;
        store.put("/plain/a", CHUNKED).await;
        let older = store.put("/versioned/b", CHUNKED).await;
        store.lose_chunk("plain", "a").await;
        store.lose_chunk("versioned", "b").await;
        store.put("/versioned/b", CHUNKED).await;
        assert_eq!(open(&cluster).await, []);

        let query = [("versionId", &*older)];
        for (path, query) in [("/plain/a", &[][..]), ("/versioned/b", &query[..])] {
            let mut request = Request::new(Method::GET, path);
            request.query = query;
            // The body breaks off at its last chunk.
            drop(store.client.ask(0, request).await);
        }
        sleep(Duration::from_secs(3)).await;
        assert_eq!(open(&cluster).await, lost(&["a", "b"]));
        restart_gateways(&cluster, Duration::ZERO);
        sleep(RECHECKS).await;
        assert_eq!(readable(&cluster).await, ClaimState::Broken);

        store.put("/plain/a", INLINE).await;
        sleep(RECHECKS).await;
        assert_eq!(open(&cluster).await, lost(&["b"]));
        let mut request = Request::new(Method::DELETE, "/versioned/b");
        request.query = &query;
        store.client.insist(request).await.unwrap();
        let body = DamageQuery::default();
        let checked = cluster.admin(0).call(PostDamageCheck { body }).await;
        assert_eq!(checked.unwrap().versions, []);
        assert_ne!(readable(&cluster).await, ClaimState::Broken);
    });
}

#[test]
fn the_schedule_finds_what_nobody_reads_and_respects_an_accepted_loss() {
    on_cluster(2, async |cluster| {
        restart_gateways(&cluster, RECHECKS / 2);
        let mut store = Store::new(&cluster).await;
        for key in ["a", "b", "c"] {
            store.put(&format!("/plain/{key}"), CHUNKED).await;
        }
        sleep(RECHECKS).await;
        assert_eq!(readable(&cluster).await, ClaimState::Confirmed);
        store.lose_chunk("plain", "a").await;
        sleep(RECHECKS).await;
        let mut body = DamageQuery {
            is_dry_run: true,
            ..DamageQuery::default()
        };
        let dry_run = PostDamageAccept { body: body.clone() };
        body.preview = cluster.admin(0).call(dry_run).await.unwrap().preview;
        body.is_dry_run = false;
        store.lose_chunk("plain", "c").await;
        sleep(RECHECKS).await;
        let refused = cluster.admin(0).call(PostDamageAccept { body }).await;
        assert!(refused.unwrap_err().to_string().contains("outdated"));
        assert_eq!(open(&cluster).await, lost(&["a", "c"]));

        let one = DamageQuery {
            bucket: Some("plain".to_owned()),
            key: Some("c".to_owned()),
            version_id: Some("null".to_owned()),
            ..DamageQuery::default()
        };
        for (body, count) in [(one.clone(), 1), (one, 0), (DamageQuery::default(), 1)] {
            let accepted = cluster.admin(0).call(PostDamageAccept { body }).await;
            assert_eq!(accepted.unwrap().versions.len(), count);
        }
        sleep(2 * RECHECKS).await;
        assert_eq!(open(&cluster).await, []);
        assert_eq!(readable(&cluster).await, ClaimState::Confirmed);

        // The acceptance covers a version, not its key.
        store.put("/plain/a", CHUNKED).await;
        store.lose_chunk("plain", "a").await;
        sleep(RECHECKS).await;
        assert_eq!(open(&cluster).await, lost(&["a"]));
        let body = DamageQuery {
            is_accepted: true,
            ..DamageQuery::default()
        };
        let accepted = cluster.admin(0).call(PostDamageList { body }).await;
        assert_eq!(accepted.unwrap().versions.len(), 1);
    });
}

#[test]
fn a_suspicion_is_no_loss_while_a_holder_is_away() {
    on_cluster(3, async |cluster| {
        restart_gateways(&cluster, Duration::ZERO);
        let mut store = Store::new(&cluster).await;
        for (key, len) in [("a", CHUNKED), ("b", CHUNKED), ("c", INLINE)] {
            store.put(&format!("/plain/{key}"), len).await;
        }
        sleep(Duration::from_secs(5)).await;
        cluster.machines[2].lock().crash(false);
        store.lose_chunk("plain", "a").await;
        for key in ["a", "b", "c", "absent"] {
            suspect(&store, key).await;
        }
        sleep(Duration::from_secs(10)).await;
        let suspected = [("a".to_owned(), DamageCause::Suspected)];
        assert_eq!(open(&cluster).await, suspected);
        assert_eq!(readable(&cluster).await, ClaimState::Unknown);

        // The gateways forget to delete the last copy, so that the node brings it back.
        restart_gateways(&cluster, Duration::ZERO);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(open(&cluster).await, suspected);
        cluster.machines[2].lock().start().unwrap();
        sleep(RECHECKS).await;
        assert_eq!(open(&cluster).await, []);
    });
}

#[test]
fn a_restore_lists_the_bodies_that_no_copy_has() {
    on_cluster(8, async |cluster| {
        // The first pass may find no objects. The second confirms them, and the test ends before the third.
        let period = 4 * RECHECKS;
        restart_gateways(&cluster, period);
        let mut store = Store::new(&cluster).await;
        for path in ["/plain/a", "/plain/b"] {
            store.put(path, CHUNKED).await;
        }
        sleep(period + RECHECKS / 2).await;
        assert_eq!(readable(&cluster).await, ClaimState::Confirmed);
        store.lose_chunk("plain", "a").await;
        assert_eq!(open(&cluster).await, []);

        let backups = [0, 1, 2].map(|it| Backup::snapshot(&cluster, it).unwrap());
        start_from(&cluster, &backups, false).await.unwrap();
        let recoverer = recoverer(&cluster, 0).unwrap();
        recoverer.carry_out(&options()).await.unwrap();
        sleep(RECHECKS / 2).await;
        assert_eq!(open(&cluster).await, lost(&["a"]));
        assert_eq!(readable(&cluster).await, ClaimState::Broken);

        // Only a pass of the new era confirms the rest.
        let body = DamageQuery::default();
        cluster
            .admin(0)
            .call(PostDamageAccept { body })
            .await
            .unwrap();
        sleep(RECHECKS / 4).await;
        assert_eq!(readable(&cluster).await, ClaimState::Confirmed);
    });
}
