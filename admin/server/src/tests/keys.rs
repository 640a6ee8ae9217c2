//! Keys with a list of buckets, with an expiry, and in use.

use super::*;

/// A process with an operator, and the administrator of `acme`. The bucket `theirs` is acme's, and `ours` is root's.
async fn two_accounts() -> (Process, AccessKey, AccessKey) {
    let (process, operator) = Process::with_first_key().await;
    let admin = process.administrator("acme").await;
    for (name, owner) in [("theirs", "acme"), ("ours", "root")] {
        let bucket = json!({"name": name, "owner": owner});
        let made = process.send_as(&operator, "POST buckets", &bucket).await;
        assert!(made.status < 300, "{}", made.body);
    }
    (process, operator, admin)
}

#[tokio::test(start_paused = true)]
async fn an_administrator_manages_only_keys_that_stay_in_its_account() {
    let (process, operator, admin) = two_accounts().await;
    let create = async |by, bucket| {
        let key = json!({"role": "read-write", "owner": "acme", "buckets": [bucket]});
        process.send_as(by, "POST keys", &key).await
    };
    assert_eq!(create(&admin, "ours").await.status, 400);

    for (by, bucket, status) in [
        (&admin, "theirs", 200),
        (&operator, "theirs", 200),
        (&operator, "ours", 403),
    ] {
        let made = create(by, bucket).await.body;
        let id = made["access_key"].as_str().unwrap();
        for (route, body) in [
            (format!("PUT keys/{id}"), json!({"is_active": false})),
            (format!("POST keys/{id}/secret"), json!({})),
            (format!("DELETE keys/{id}"), Value::Null),
        ] {
            let reply = process.send_as(&admin, &route, &body).await;
            assert_eq!(reply.status, status, "{route} for {bucket}");
        }
    }
}

/// Without `--owner`, the key worked, but was in `root`, where the bucket's team could not see it.
#[tokio::test(start_paused = true)]
async fn a_key_for_a_tenants_bucket_must_name_its_account() {
    let (process, operator, _) = two_accounts().await;
    for (bucket, owner, status) in [
        ("ours", None, 201),
        ("theirs", None, 400),
        ("theirs", Some("acme"), 201),
        ("theirs", Some("root"), 201),
    ] {
        let key = json!({"role": "read-write", "owner": owner, "buckets": [bucket]});
        let reply = process.send_as(&operator, "POST keys", &key).await;
        assert_eq!(reply.status, status, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_key_cannot_be_enabled() {
    let (process, operator) = Process::with_first_key().await;
    let terms = KeyTerms {
        expires_ms: Some(1),
        ..KeyTerms::default()
    };
    let made = process
        .catalog
        .create_key_with(NewKey::drawn(Role::ReadOnly), terms);
    let route = format!("PUT keys/{}", made.await.unwrap().id);
    for (is_active, status) in [(false, 200), (true, 409)] {
        let body = json!({"is_active": is_active});
        assert_eq!(
            process.send_as(&operator, &route, &body).await.status,
            status
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_key_is_named_so_and_counts_as_used_only_with_its_secret() {
    let (process, _) = Process::with_first_key().await;
    let terms = KeyTerms {
        expires_ms: Some(1),
        ..KeyTerms::default()
    };
    let catalog = &process.catalog;
    let made = catalog.create_key_with(NewKey::drawn(Role::Admin), terms);
    let key = AccessKey::clone(&made.await.unwrap());
    let guessed = AccessKey {
        secret: "wrong".to_owned(),
        ..key.clone()
    };
    for (key, is_noted) in [(guessed, false), (key, true)] {
        let reply = process.send_as(&key, "GET keys", &Value::Null).await;
        assert_eq!(reply.status, 401);
        assert!(reply.body.to_string().contains("has expired"));
        let sighting = ringfort_catalog::Sighting::ExpiredKey(&key.id);
        let seen = catalog.sightings().await.unwrap().last(sighting);
        assert_eq!(seen.is_some(), is_noted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_keys_use_is_unknown_until_uses_are_recorded() {
    let (process, operator, admin) = two_accounts().await;
    let known = async |key: &AccessKey| {
        let list = process.send_as(&operator, "GET keys", &Value::Null).await;
        let mut keys = list.body["keys"].as_array().unwrap().iter();
        let info = keys.find(|it| it["access_key"] == key.id).unwrap();
        (
            info["last_used_ms"].is_u64(),
            info["unused_since_ms"].is_u64(),
        )
    };
    assert_eq!(known(&operator).await, (true, false));
    assert_eq!(known(&admin).await, (false, false));
    process.catalog.save_sightings().await.unwrap();
    assert_eq!(known(&admin).await, (false, true));
    process.send_as(&admin, "GET keys", &Value::Null).await;
    assert_eq!(known(&admin).await, (true, false));
}
