//! What the console needs to know about its user: the first key's rights, recent changes, limits and permissions.

use super::*;
use ringfort_catalog::{IdentityRecord, RateLimit};

fn first_key(secret: &str) -> NewKey {
    NewKey {
        id: Some("first".to_owned()),
        secret: Some(secret.to_owned()),
        ..NewKey::drawn(Role::Admin)
    }
}

impl Process {
    async fn first_key_sees_cluster(&self) -> bool {
        let key = self.catalog.access_key("first").await.unwrap().unwrap();
        self.send_as(&key, "GET layout", &Value::Null).await.status != 403
    }

    pub(super) async fn with_first_key() -> (Self, AccessKey) {
        let process = Self::new(&OneNode::default());
        let catalog = &process.catalog;
        catalog
            .create_first_key(first_key("first-secret"), true)
            .await
            .unwrap();
        let key = catalog.access_key("first").await.unwrap().unwrap();
        (process, Arc::unwrap_or_clone(key))
    }
}

#[tokio::test(start_paused = true)]
async fn an_existing_key_gains_no_right_by_being_proposed_again() {
    let process = Process::new(&OneNode::default());
    let (catalog, key) = (&process.catalog, first_key("first-secret"));
    catalog.create_key(key.clone()).await.unwrap();
    catalog.create_first_key(key, true).await.unwrap();
    assert!(!process.first_key_sees_cluster().await);
}

#[tokio::test(start_paused = true)]
async fn the_first_key_is_an_operator_until_somebody_chooses_another_secret() {
    for is_declared in [false, true] {
        let (process, key) = Process::with_first_key().await;
        let catalog = &process.catalog;
        for (secret, is_operator) in [("first-secret", true), ("other-secret", false)] {
            if is_declared {
                let declared = catalog.declare_key(
                    first_key(secret),
                    KeyTerms::default(),
                    RateLimit::default(),
                );
                declared.await.unwrap();
            } else {
                catalog
                    .edit_key(&key, Some(secret), None, &|_| {})
                    .await
                    .unwrap();
            }
            catalog.forget_keys().await.unwrap();
            assert_eq!(process.first_key_sees_cluster().await, is_operator);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_operators_rotation_keeps_the_rights_over_the_cluster() {
    let (process, first) = Process::with_first_key().await;
    let account = ringfort_admin_api::rights::OPERATORS_ACCOUNT;
    let operator = process.user(account, json!({"Action": "admin:*"})).await;
    let manager = process
        .user(account, json!({"Action": "admin:ManageAccounts"}))
        .await;
    let administrator = process
        .catalog
        .create_key(NewKey::drawn(Role::Admin))
        .await
        .unwrap();
    let (drawn, appoint) = (json!({}), json!({"make_operator": true}));
    let (chosen, short) = (
        json!({"secret_key": "chosen-secret"}),
        json!({"secret_key": "short"}),
    );
    for (caller, body, status, is_operator) in [
        (&first, &drawn, 200, true),
        (&first, &drawn, 401, true),
        (&operator, &short, 400, true),
        (&administrator, &chosen, 403, true),
        (&administrator, &drawn, 200, false),
        (&operator, &drawn, 200, false),
        (&manager, &appoint, 403, false),
        (&operator, &appoint, 200, true),
        (&manager, &chosen, 200, false),
    ] {
        let reply = process
            .send_as(caller, "POST keys/first/secret", body)
            .await;
        assert_eq!(reply.status, status, "{}", reply.body);
        assert_eq!(process.first_key_sees_cluster().await, is_operator);
    }
    let route = format!("POST keys/{}/secret", operator.id);
    for caller in [&manager, &administrator] {
        assert_eq!(process.send_as(caller, &route, &drawn).await.status, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_key_is_no_operator_at_another_site() {
    let (leader, _) = Process::with_first_key().await;
    let sent = leader.catalog.identity_record("key/first").await;
    let received = IdentityRecord::parse("key/first", sent.unwrap().unwrap().bytes).unwrap();
    let follower = Process::new(&OneNode::default());
    let write = follower
        .catalog
        .prepare_identity("key/first", Some(&received));
    follower
        .catalog
        .commit_mirrored(write.await.unwrap())
        .await
        .unwrap();
    assert!(!follower.first_key_sees_cluster().await);
}

#[tokio::test(start_paused = true)]
async fn recent_changes_are_bounded_and_hold_no_secret() {
    let (process, key) = Process::with_first_key().await;
    let event = ringfort_catalog::audit::AuditEvent {
        value: &"é".repeat(600),
        ..Default::default()
    };
    for _ in 0..1_000 {
        process.catalog.audit_log().record(&event);
    }
    let made = process
        .send_as(&key, "POST keys", &json!({"role": "admin"}))
        .await;
    let list = process.send_as(&key, "GET audit", &Value::Null).await.body;
    let entries = list["entries"].as_array().unwrap();
    assert_eq!(entries.len(), 1_000);
    assert_eq!(entries[0]["what"], made.body["access_key"]);
    assert!(entries[1]["value"].as_str().unwrap().ends_with('…'));
    assert!(
        !entries[0]
            .to_string()
            .contains(made.body["secret_key"].as_str().unwrap())
    );
}

#[tokio::test(start_paused = true)]
async fn an_accounts_limit_reaches_its_older_keys_and_outlives_its_quota() {
    let (process, operator) = Process::with_first_key().await;
    let user = process.user("acme", json!({"Action": "s3:*"})).await;
    for (route, body, requests) in [
        ("PUT accounts/acme/quota", json!({"objects": 5}), None),
        ("PUT accounts/acme/limit", json!({"requests": 7}), Some(7)),
        ("PUT accounts/acme/quota", json!({}), Some(7)),
        ("PUT accounts/acme/limit", json!({}), None),
    ] {
        let reply = process.send_as(&operator, route, &body).await;
        assert_eq!(reply.status, 200, "{}", reply.body);
        let key = process.catalog.access_key(&user.id).await.unwrap().unwrap();
        assert_eq!(key.account_limit.requests, requests);
    }
    assert!(process.catalog.account_limits().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_user_learns_its_own_places_and_actions() {
    let (process, operator) = Process::with_first_key().await;
    for name in ["homes", "other"] {
        process
            .send_as(&operator, "POST buckets", &json!({"name": name}))
            .await;
    }
    let user = process
        .user("root", json!({"Action": "s3:GetBucketLocation"}))
        .await;
    let policy = json!({"Statement": [
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::homes", "Condition": {"StringLike": {"s3:prefix": "ann/*"}}},
        {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::homes/ann/*.jpg"},
    ]}).to_string();
    let whose = ("root", IdentityKind::User, user.name.as_str());
    process
        .catalog
        .put_inline(whose, "own", &policy)
        .await
        .unwrap();
    let places = process
        .send_as(&user, "GET session/places", &Value::Null)
        .await;
    assert_eq!(places.body["places"], json!(["homes/ann/"]));
    assert_eq!(places.body["may_create_buckets"], false);
    for (bucket, prefix, may_upload) in [
        ("homes", "ann/", true),
        ("homes", "ann/2026/", true),
        ("homes", "bob/", false),
        ("other", "", false),
    ] {
        let route = format!("GET buckets/{bucket}/permissions?prefix={prefix}");
        let actions =
            process.send_as(&user, &route, &Value::Null).await.body["actions"].to_string();
        assert_eq!(actions.contains("\"s3:PutObject\""), may_upload, "{route}");
        assert!(!actions.contains("s3:DeleteObject"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenants_repeated_revocation_fails_until_every_gateway_can_know() {
    let node = OneNode::default();
    let process = Process::new(&node);
    let new = || NewKey {
        owner: Some("tenant".to_owned()),
        ..NewKey::drawn(Role::Admin)
    };
    let administrator = process.catalog.create_key(new()).await.unwrap();
    let leaked = process.catalog.create_key(new()).await.unwrap();
    let (route, body) = (format!("DELETE keys/{}", leaked.id), json!({}));
    for (is_stuck, status) in [(true, 503), (true, 503), (false, 404)] {
        node.hold(is_stuck.then_some("epoch/access-keys"));
        let reply = process.send_as(&administrator, &route, &body).await;
        assert_eq!(reply.status, status, "{}", reply.body);
    }
}
