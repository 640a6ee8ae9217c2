//! A lost transit key can come back without destroying the key that has replaced it.

use super::*;

fn lose(cluster: &Cluster, transit_key: &str) -> Vec<SecretKey> {
    cluster.state.lock().transit.remove(transit_key).unwrap()
}

/// Like Vault without `force`.
fn restore(cluster: &Cluster, transit_key: &str, backup: Vec<SecretKey>) {
    let transit = &mut cluster.state.lock().transit;
    let taken = transit.insert(transit_key.to_owned(), backup);
    assert!(taken.is_none(), "{transit_key} was created again");
}

fn transit_key(envelope: &Envelope) -> &str {
    envelope.key().unwrap().transit_key().unwrap().as_str()
}

#[tokio::test(start_paused = true)]
async fn a_forced_rotation_leaves_the_name_of_the_lost_key_free() {
    for key in ["master", "app", &"a".repeat(64)] {
        let cluster = Cluster::new();
        let kms = cluster.gateway_with_vault();
        if key != "master" {
            kms.create(&name(key), None).await.unwrap();
        }
        let (mut envelopes, mut backups) = (Vec::new(), Vec::new());
        for _ in 0..2 {
            let envelope = wrap(&kms, key).await.unwrap();
            backups.push(lose(&cluster, transit_key(&envelope)));
            envelopes.push(envelope);
            assert!(is_missing(&kms.rotate(&name(key), None, false).await));
            kms.rotate(&name(key), None, true).await.unwrap();
        }
        let forced = wrap(&kms, key).await.unwrap();
        for (envelope, backup) in envelopes.iter().zip(backups) {
            restore(&cluster, transit_key(envelope), backup);
        }
        let next = kms.rotate(&name(key), None, false).await.unwrap();
        assert_eq!(next.transit_key(), forced.key().unwrap().transit_key());
        assert_eq!(next.vault_version(), Some(2));
        for envelope in envelopes.iter().chain([&forced]) {
            open(&cluster.gateway_with_vault(), envelope).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_cluster_does_not_create_a_lost_name_again() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let first = cluster.gateway_with_vault();
    first.create(&app, None).await.unwrap();
    let backups = ["ringfort", "app"].map(|it| (it, lose(&cluster, it)));
    cluster.state.lock().records.clear();
    let second = cluster.gateway_with_vault();
    second.create(&app, None).await.unwrap();
    for (transit_key, backup) in backups {
        restore(&cluster, transit_key, backup);
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_a_record_knows_is_not_created_in_an_empty_vault() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let kms = cluster.gateway_with_vault();
    kms.create(&app, None).await.unwrap();
    let on_nodes = Some(Source::BuiltIn);
    kms.rotate(&app, on_nodes, false).await.unwrap();
    cluster.state.lock().transit.clear();
    kms.rotate(&app, Some(Source::Vault), false).await.unwrap();
    kms.create(&name("ringfort"), None).await.unwrap();
    for transit_key in ["ringfort", "app"] {
        restore(&cluster, transit_key, Vec::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_that_cannot_create_a_successor_gets_advice_that_works() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let kms = cluster.gateway_with_vault();
    kms.create(&app, None).await.unwrap();
    let old = wrap(&kms, "app").await.unwrap();
    let backup = lose(&cluster, "app");
    cluster.state.lock().denied = vec!["keys/"];
    let advice = kms.rotate(&app, None, true).await.unwrap_err().to_string();
    assert!(advice.contains("/keys/+, or create app "), "{advice}");

    cluster.state.lock().add_transit_version("app");
    kms.rotate(&app, None, true).await.unwrap();
    restore(&cluster, advice.rsplit(' ').next().unwrap(), backup);
    open(&cluster.gateway_with_vault(), &old).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cluster_loaded_from_a_backup_creates_a_key_that_was_rotated_by_force() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let first = cluster.gateway_with_vault();
    first.create(&app, None).await.unwrap();
    lose(&cluster, "app");
    first.rotate(&app, None, true).await.unwrap();
    let old = wrap(&first, "app").await.unwrap();
    cluster.state.lock().records.clear();

    let restored = cluster.gateway_with_vault();
    let advice = wrap(&restored, "app").await.unwrap_err().to_string();
    assert!(advice.contains("kms create app"), "{advice}");
    restored.create(&app, None).await.unwrap();
    let new = wrap(&restored, "app").await.unwrap();
    for envelope in [&old, &new] {
        open(&restored, envelope).await.unwrap();
    }
}

/// An operator or an older release may have created the name again.
#[tokio::test(start_paused = true)]
async fn a_key_whose_name_is_taken_is_restored_beside_its_namesake() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let kms = cluster.gateway_with_vault();
    kms.create(&app, None).await.unwrap();
    let old = wrap(&kms, "app").await.unwrap();
    let backup = lose(&cluster, "app");
    cluster.state.lock().add_transit_version("app");
    cluster.state.lock().denied = vec!["keys/"];
    kms.rotate(&app, None, true).await.unwrap();
    let new = wrap(&kms, "app").await.unwrap();
    assert_eq!(transit_key(&new), "app");

    let kms = cluster.gateway_with_vault();
    let advice = open(&kms, &old).await.unwrap_err().to_string();
    restore(&cluster, advice.rsplit(' ').next().unwrap(), backup);
    for envelope in [&old, &new] {
        open(&kms, envelope).await.unwrap();
    }
}
