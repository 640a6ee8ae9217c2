//! Many changes of the catalog at once, and the cost of a tenant's questions.

#![allow(clippy::unwrap_used, reason = "test code")]

use futures_util::future::join_all;
use ringfort_catalog::{IdentityKind, KeyTerms, NewIdentity, NewKey, Role, testing};
use ringfort_tests::whole::calm::on_cluster;
use std::time::Duration;
use tokio::time::sleep;

#[test]
fn parallel_provisioning_fails_no_call_and_leaves_no_stray_key() {
    on_cluster(1, async |cluster| {
        let gateways = [0, 1].map(|it| cluster.gateways.running(it).unwrap());
        let provision = async |number: usize| {
            let (catalog, name) = (gateways[number % 2].catalog(), format!("u{number}"));
            let new = NewIdentity {
                name: name.clone(),
                ..NewIdentity::default()
            };
            let kind = IdentityKind::User;
            catalog.create_identity("root", kind, new).await.unwrap();
            let new = NewKey::drawn(Role::ByPolicy);
            let key = catalog.create_user_key("root", &name, new, KeyTerms::default());
            key.await.unwrap();
            let policy = catalog.link_to_policy("root", "AdministratorAccess", true);
            let policy = policy.await.unwrap();
            catalog
                .attach(("root", kind, &name), &policy)
                .await
                .unwrap();
        };
        join_all((0..64).map(|it| Box::pin(provision(it)))).await;
        assert_eq!(
            gateways[0].catalog().list_keys().await.unwrap().len(),
            1 + 64
        );
    });
}

#[test]
fn a_tenant_sees_its_new_buckets_at_once_and_reads_no_others() {
    on_cluster(1, async |cluster| {
        let [writer, reader] = [0, 1].map(|it| cluster.gateways.running(it).unwrap());
        let create = async |name: &str, owner: &str| {
            let (new, catalog) = (testing::bucket(name, owner), writer.catalog());
            let created = catalog.create_sharded_bucket(&new.name, owner, None, &new.sharing);
            created.await.unwrap();
        };
        let count = async || reader.catalog().buckets_of("tenant").await.unwrap().len();
        let network = &cluster.world.network;
        for number in 0..60 {
            create(&format!("other-{number}"), "tenant-2").await;
        }
        sleep(Duration::from_secs(6)).await;
        assert_eq!(count().await, 0);
        let before = network.carried().sent;
        assert_eq!(count().await, 0);
        assert!(network.carried().sent - before < 60);

        for number in 1..=8 {
            if number == 5 {
                network.lose_answers("Digests");
            }
            create(&format!("own-{number}"), "tenant").await;
            assert_eq!(count().await, number);
        }
    });
}
