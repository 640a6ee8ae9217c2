//! Every generation is confirmed at its source, until it is retired.

use super::*;
use std::time::Duration;
use tokio::time::sleep;

fn line(byte: u8) -> String {
    KeyFile(vec![(name("master"), SecretKey::new([byte; 32]))]).to_text()
}

async fn missing(kms: &Kms, freshness: Freshness) -> Vec<u32> {
    let mut generations = kms.check(freshness).await.unwrap().generations;
    generations.retain(|it| matches!(it.error, Some(KmsError::KeyMissing(_))));
    generations
        .iter()
        .map(|it| it.generation.key.generation)
        .collect()
}

async fn retire(kms: &Kms, key: &str, generations: &[&str]) -> Result<(), KmsError> {
    let wanted: Vec<_> = generations.iter().map(|it| (*it).to_owned()).collect();
    let selected = kms.select_to_retire(&name(key), &wanted).await?;
    kms.retire(&name(key), &selected).await
}

/// A gateway has cached generation 1, which has then left the key file.
async fn without_older_line(cluster: &Cluster) -> (Kms, Envelope) {
    cluster.state.lock().file = line(1);
    let kms = cluster.gateway_with_file();
    let old = wrap(&kms, "master").await.unwrap();
    cluster.state.lock().file = line(1) + &line(2);
    kms.rotate(&name("master"), None, false).await.unwrap();
    kms.verify(&old.encode()).await.unwrap();
    assert!(missing(&kms, Freshness::Now).await.is_empty());
    cluster.state.lock().file = line(2);
    open(&kms, &old).await.unwrap();
    (kms, old)
}

#[tokio::test(start_paused = true)]
async fn no_cache_answers_a_verification() {
    let (kms, old) = without_older_line(&Cluster::new()).await;
    assert!(is_missing(&kms.verify(&old.encode()).await));
}

#[tokio::test(start_paused = true)]
async fn an_older_generation_is_missing_until_it_is_retired() {
    let (kms, old) = without_older_line(&Cluster::new()).await;
    assert_eq!(missing(&kms, Freshness::Now).await, [1]);
    for refused in [&[][..], &["2"], &["3"]] {
        let retired = retire(&kms, "master", refused).await;
        assert!(matches!(retired, Err(KmsError::Invalid(_))), "{refused:?}");
    }
    for _ in 0..2 {
        retire(&kms, "master", &["1"]).await.unwrap();
        assert!(missing(&kms, Freshness::Recent).await.is_empty());
    }
    kms.note_needed(old.key().unwrap(), true).await.unwrap();
    assert_eq!(missing(&kms, Freshness::Now).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_retired_key_keeps_its_material_but_encrypts_nothing_new() {
    let kms = Cluster::new().gateway();
    kms.create(&name("app"), None).await.unwrap();
    let old = wrap(&kms, "app").await.unwrap();
    retire(&kms, "app", &[]).await.unwrap();
    assert!(is_missing(&wrap(&kms, "app").await));
    kms.verify(&old.encode()).await.unwrap();
    assert_eq!(kms.export().await.unwrap().0.len(), 2);
    kms.rotate(&name("app"), None, true).await.unwrap();
    wrap(&kms, "app").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_generations_of_restored_versions_are_checked() {
    let (lost, new) = (Cluster::new().gateway(), Cluster::new().gateway());
    lost.create(&name("app"), None).await.unwrap();
    for key in ["master", "app"] {
        let envelope = wrap(&lost, key).await.unwrap();
        new.note_needed(envelope.key().unwrap(), true)
            .await
            .unwrap();
    }
    assert_eq!(missing(&new, Freshness::Now).await, [1, 1]);
    new.import(&lost.export().await.unwrap()).await.unwrap();
    assert!(missing(&new, Freshness::Now).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn vault_is_asked_once_per_cache_time_unless_an_operator_asks() {
    let cluster = Cluster::new();
    let kms = cluster.gateway_with_vault();
    wrap(&kms, "master").await.unwrap();
    kms.rotate(&name("master"), None, false).await.unwrap();
    cluster.state.lock().vault_calls = 0;
    for _ in 0..5 {
        assert!(missing(&kms, Freshness::Recent).await.is_empty());
        sleep(Duration::from_secs(10)).await;
    }
    assert_eq!(cluster.state.lock().vault_calls, 2);
    // As if its min_decryption_version was raised.
    cluster
        .state
        .lock()
        .transit
        .get_mut("ringfort")
        .unwrap()
        .remove(0);
    assert_eq!(missing(&kms, Freshness::Now).await, [1]);
}
