//! Every route of the table with every kind of caller. A new route must refuse them all, unless it is listed here.

use super::*;
use crate::routes::DOCUMENT;
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_catalog::{FeedState, Progress, Sharing};
use ringfort_s3::names::BucketName;
use std::collections::BTreeSet;

const PUBLIC: &str = "GET sign-in, POST session, DELETE session, POST oidc";
const SIGNED_IN: &str = "GET session, GET openapi.json, GET operations, POST policy/validate, POST buckets/mine/policy/explain-self, \
    GET s3, GET s3/mine, HEAD s3/mine, PUT s3/mine, POST s3/mine, DELETE s3/mine, POST iam, POST share, GET buckets/mine/permissions, GET session/places, POST buckets/mine/search";
/// `an_administrator_stays_in_its_account` covers what these handlers do.
const ANY_ADMINISTRATOR: &str = "GET accounts, GET buckets, GET metrics, GET keys, POST keys, PUT keys/mine, POST keys/mine/secret, DELETE keys/mine";
const BY_S3_PERMISSION: &str = "GET buckets/mine, GET buckets/mine/lifecycle, POST buckets/mine/lifecycle/preview, \
    GET buckets/mine/snapshots, GET buckets/mine/snapshots/mine, GET buckets/mine/snapshot-space, GET buckets/mine/usage, GET buckets/mine/diff, GET buckets/mine/past";
const OWN_ADMINISTRATOR: &str = "GET identities/mine, POST identities/mine, GET roles/mine, POST roles/mine, GET roles/mine/mine, \
    DELETE roles/mine/mine, POST buckets/mine/policy/explain, GET buckets/mine/feed, GET buckets/mine/events, \
    POST buckets/mine/snapshots, DELETE buckets/mine/snapshots/mine, PUT buckets/mine/snapshot-schedule, DELETE buckets/mine/snapshot-schedule, \
    PUT buckets/mine/snapshot-expiry, DELETE buckets/mine/snapshot-hold, PUT buckets/mine/compression";
const READ_ONLY_OPERATOR: &str = "GET status, GET doctor, GET overview, GET traffic, GET layout, POST layout/plan, GET scrub, GET repair, \
    GET targets, GET tiers, GET tiers/mine, GET remotes, GET replication, GET replication/mine, POST replication/mine/check, \
    GET failover, GET site, GET recovery, GET accounts, GET buckets, GET metrics, GET keys, GET identities/mine, GET roles/mine, GET roles/mine/mine, GET buckets/mine, \
    GET buckets/mine/feed, GET buckets/mine/lifecycle, POST buckets/mine/policy/explain, GET kms/keys, GET jobs, GET rewrites, GET clones, GET imports, GET imports/mine, \
    GET buckets/mine/snapshots, GET buckets/mine/snapshots/mine, GET setup, POST setup, GET people/mine";

/// Every route and its right. Each parameter is `mine`.
fn routes() -> Vec<(String, Option<&'static str>)> {
    let mut routes = Vec::new();
    for (path, methods) in DOCUMENT["paths"].as_object().unwrap() {
        let segments = path.split('/').skip(3).map(|segment| {
            if segment.starts_with('{') {
                "mine"
            } else {
                segment
            }
        });
        let path = segments.collect::<Vec<_>>().join("/");
        for (method, operation) in methods.as_object().unwrap() {
            routes.push((
                format!("{} {path}", method.to_uppercase()),
                operation["x-right"].as_str(),
            ));
        }
    }
    routes
}

/// A cluster in which the account `mine` has the bucket `mine`.
async fn cluster() -> Process {
    let process = Process::new(&OneNode::default());
    process
        .catalog
        .create_bucket(
            &BucketName::parse("mine").unwrap(),
            "mine",
            &Default::default(),
            None,
            &Sharing::new(Default::default(), "mine"),
        )
        .await
        .unwrap();
    process
}

async fn check_admitted(process: &Process, who: &str, key: Option<&AccessKey>, expected: &[&str]) {
    let bearer = key
        .map(|key| format!("Bearer {}:{}", key.id, key.secret))
        .unwrap_or_default();
    let headers = [
        ("authorization", bearer.as_str()),
        ("x-ringfort-request", "1"),
    ];
    let refusal = if key.is_some() { 403 } else { 401 };
    let expected: BTreeSet<&str> = expected.iter().flat_map(|list| list.split(", ")).collect();
    for (route, _) in routes() {
        // Its handler checks the right, and is reached only with a valid query.
        let asked = route.replace("/past", "/past?at_ms=1");
        let status = process.send(&asked, &headers, &Value::Null).await.status;
        if expected.contains(route.as_str()) {
            assert!(
                ![401, 403, 405].contains(&status),
                "{who}: {route} answers {status}"
            );
        } else {
            assert_eq!(status, refusal, "{who}: {route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_route_answers_without_its_right() {
    let process = cluster().await;
    let user = async |account: &str, actions: &[&str]| {
        process.user(account, json!({ "Action": actions })).await
    };
    let restricted = async |role, buckets, expires_ms| {
        let new = NewKey {
            owner: Some("other".to_owned()),
            buckets,
            ..NewKey::drawn(role)
        };
        process
            .catalog
            .create_key_with(
                new,
                KeyTerms {
                    expires_ms,
                    ..KeyTerms::default()
                },
            )
            .await
            .unwrap()
    };
    check_admitted(&process, "anonymous", None, &[PUBLIC]).await;
    // Usage shows open uploads too.
    let lister = user("mine", &["s3:ListBucketVersions"]).await;
    let usage = process.send_as(&lister, "GET buckets/mine/usage", &serde_json::Value::Null);
    assert_eq!(usage.await.status, 403);
    for (who, key, more) in [
        ("plain user", user("mine", &["s3:GetObject"]).await, vec![]),
        (
            "user with every action",
            user("mine", &["*", "admin:*"]).await,
            vec![BY_S3_PERMISSION],
        ),
        (
            "root's user with every action",
            user("root", &["*", "admin:*"]).await,
            vec![],
        ),
        (
            "read-write key",
            restricted(Role::ReadWrite, None, None).await,
            vec![],
        ),
        (
            "admin key for one bucket",
            restricted(Role::Admin, Some(vec!["one".to_owned()]), None).await,
            vec![],
        ),
        (
            "expiring admin key",
            restricted(Role::Admin, None, Some(u64::MAX)).await,
            vec![],
        ),
        (
            "another account's administrator",
            process.administrator("root").await,
            vec![ANY_ADMINISTRATOR],
        ),
        (
            "own administrator",
            process.administrator("mine").await,
            vec![ANY_ADMINISTRATOR, BY_S3_PERMISSION, OWN_ADMINISTRATOR],
        ),
        (
            "read-only operator",
            user(OPERATORS_ACCOUNT, &["admin:Read*"]).await,
            vec![READ_ONLY_OPERATOR],
        ),
    ] {
        check_admitted(
            &process,
            who,
            Some(&key),
            &[vec![PUBLIC, SIGNED_IN], more].concat(),
        )
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_right_opens_exactly_the_routes_that_name_it() {
    let (process, routes) = (cluster().await, routes());
    for action in Right::ALL.iter().map(|right| right.action()) {
        let key = process
            .user(OPERATORS_ACCOUNT, json!({ "Action": action }))
            .await;
        let opened = routes
            .iter()
            .filter(|(_, right)| right.is_none_or(|right| right == action))
            // It needs two rights, so neither opens it alone.
            .filter(|(route, _)| route != "PUT site/mirror");
        let mut opened: Vec<&str> = opened.map(|(route, _)| route.as_str()).collect();
        // Whoever may change something may see it.
        match action {
            "admin:SetLimits" => opened.push("GET accounts, GET buckets, GET buckets/mine"),
            "admin:ManageKms" => opened.push("GET kms/keys, GET rewrites"),
            _ => {}
        }
        check_admitted(&process, action, Some(&key), &opened).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_administrator_stays_in_its_account() {
    let process = cluster().await;
    let (admin, victim) = (
        process.administrator("other").await,
        process.administrator("mine").await,
    );
    for route in ["GET accounts", "GET buckets", "GET keys"] {
        let reply = process.send_as(&admin, route, &Value::Null).await;
        assert!(
            reply.status == 200 && !reply.body.to_string().contains("mine"),
            "{route}"
        );
    }
    for (route, body) in [
        ("POST keys", json!({ "role": "admin", "owner": "mine" })),
        (
            "POST keys",
            json!({ "role": "admin", "owner": OPERATORS_ACCOUNT }),
        ),
        (
            "POST keys",
            json!({ "role": "admin", "access_key": "chosen", "secret_key": "chosen-secret" }),
        ),
        (
            &format!("PUT keys/{}", victim.id),
            json!({ "is_active": false }),
        ),
        (&format!("DELETE keys/{}", victim.id), Value::Null),
        ("GET s3?x-account=mine", Value::Null),
    ] {
        assert_eq!(
            process.send_as(&admin, route, &body).await.status,
            403,
            "{route} {body}"
        );
    }
    let created = process
        .send_as(&admin, "POST keys", &json!({ "role": "admin" }))
        .await;
    assert_eq!(created.body["owner"], "other");
    let lock_out = format!("DELETE keys/{}", admin.id);
    assert_eq!(
        process
            .send_as(&admin, &lock_out, &Value::Null)
            .await
            .status,
        400
    );
    let about_stranger = json!({ "action": "s3:ListBucket", "access_key": admin.id });
    assert_eq!(
        process
            .send_as(&victim, "POST buckets/mine/policy/explain", &about_stranger)
            .await
            .status,
        403
    );
}

#[tokio::test(start_paused = true)]
async fn only_operators_see_why_a_delivery_fails() {
    let (process, name) = (cluster().await, BucketName::parse("mine").unwrap());
    let catalog = &process.catalog;
    let bucket = catalog.bucket_fresh(&name).await.unwrap().unwrap();
    let subscribe = |feed: &mut FeedState| feed.requested.push("notify/hook".to_owned());
    catalog.change_feed(&bucket, subscribe).await.unwrap();
    let bucket = catalog.bucket_fresh(&name).await.unwrap().unwrap();
    let subscription = &bucket.feed.subscriptions[0];
    let progress = Progress {
        since: subscription.since,
        next: subscription.start,
        accepted_era: subscription.start.era,
        delivered_before_ms: 0,
        lease: Default::default(),
        last_error: Some("no topic payroll".to_owned()),
        failures: 1,
        gaps: 0,
        last_gap_ms: None,
        extensions: Default::default(),
    };
    let log = catalog.feed_log(bucket.reference.id.feed_log());
    let mut stored = log.progress(&subscription.name).await.unwrap();
    assert!(stored.replace(progress).await.unwrap());

    let owner = process.administrator("mine").await;
    let (owner, operator) = (format!("{}:{}", owner.id, owner.secret), TOKEN.to_owned());
    for (token, is_told) in [(owner, false), (operator, true)] {
        let bearer = format!("Bearer {token}");
        let headers = [("authorization", bearer.as_str())];
        let reply = process
            .send("GET buckets/mine/feed", &headers, &Value::Null)
            .await;
        let error = reply.body["subscriptions"][0]["last_error"]
            .as_str()
            .unwrap();
        assert_eq!(error.contains("payroll"), is_told);
    }
}

#[tokio::test(start_paused = true)]
async fn managing_accounts_does_not_make_operators() {
    let process = cluster().await;
    let manager = process
        .user(
            OPERATORS_ACCOUNT,
            json!({ "Action": "admin:ManageAccounts" }),
        )
        .await;
    let chief = process
        .user(OPERATORS_ACCOUNT, json!({ "Action": "admin:*" }))
        .await;
    for (route, body) in [
        (
            "POST keys",
            json!({ "role": "by-policy", "owner": OPERATORS_ACCOUNT, "user": chief.name }),
        ),
        (
            "POST identities/ringfort%3Aoperators",
            json!({ "change": "create-user", "name": "new" }),
        ),
        (
            &format!("PUT keys/{}", chief.id),
            json!({ "is_active": true }),
        ),
    ] {
        assert_eq!(
            process.send_as(&manager, route, &body).await.status,
            403,
            "{route}"
        );
        assert!(
            process.send_as(&chief, route, &body).await.status < 300,
            "{route}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn conditions_apply_to_operators() {
    let process = cluster().await;
    for (network, status) in [("192.0.2.0/24", 200), ("198.51.100.0/24", 403)] {
        let statement = json!({ "Action": "admin:*", "Condition": { "IpAddress": { "aws:SourceIp": network } } });
        let key = process.user(OPERATORS_ACCOUNT, statement).await;
        assert_eq!(
            process.send_as(&key, "GET keys", &Value::Null).await.status,
            status
        );
        let bearer = format!("Bearer {}:{}", key.id, key.secret);
        let forwarded = [("authorization", &*bearer), ("x-real-ip", "203.0.113.9")];
        let reply = process.send("GET keys", &forwarded, &Value::Null).await;
        assert_eq!(reply.status, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn an_administrator_passes_its_rate_limit_on() {
    let process = Process::new(&OneNode::default());
    let (admin, catalog) = (process.administrator("mine").await, &process.catalog);
    let user = process.user("mine", json!({"Action": "s3:*"})).await;
    let limit = ringfort_catalog::RateLimit {
        requests: Some(100),
        bytes: None,
    };
    catalog.set_key_rate_limit(&admin.id, limit).await.unwrap();
    let shared = Some(ringfort_catalog::SharedLimit {
        holder: admin.id.clone(),
        limit,
    });
    let own = json!({"name": "", "role": "admin"});
    let of_user = json!({"name": "", "role": "by-policy", "user": user.name});
    for request in [own, of_user] {
        let reply = process.send_as(&admin, "POST keys", &request).await;
        assert_eq!(reply.status, 201, "{}", reply.body);
        let made = catalog.stored_key(reply.body["access_key"].as_str().unwrap());
        assert_eq!(made.await.unwrap().unwrap().shared_limit(), shared);
    }
    for is_active in [false, true] {
        let (route, status) = (
            format!("PUT keys/{}", user.id),
            json!({"is_active": is_active}),
        );
        assert_eq!(process.send_as(&admin, &route, &status).await.status, 200);
        let key = catalog.stored_key(&user.id).await.unwrap().unwrap();
        assert_eq!(key.shared_limit(), shared.clone().filter(|_| is_active));
    }
    let trust = json!({"Statement": {"Effect": "Allow", "Principal": {"Federated": "idp.example"}, "Action": "sts:*"}});
    let role = json!({"account": "mine", "name": "web", "trust": trust.to_string(), "session_max_s": 3600});
    let reply = process.send_as(&admin, "POST roles/mine", &role).await;
    assert_eq!(reply.status, 201, "{}", reply.body);
    let role = catalog.identity("mine", IdentityKind::Role, "web").await;
    assert_eq!(role.unwrap().shared_limit().unwrap(), shared);
}
