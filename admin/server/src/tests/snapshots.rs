//! Tenants manage their own snapshots, and every change leaves a trace.

use super::*;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::{BackupEntry, BucketRole, RoleState, SnapshotSchedule, Term};
use ringfort_replication::site_destination;

/// A cluster in which the account `mine` has the versioned bucket `mine` with a schedule, and that account's administrator.
async fn cluster() -> (Process, AccessKey) {
    let process = Process::new(&OneNode::default());
    let owner = process.administrator("mine").await;
    let (status, _) = apply(&process, &["admin:*"], 3).await;
    assert_eq!(status, 200);
    (process, owner)
}

async fn apply(process: &Process, rights: &[&str], keep: u16) -> (u16, Value) {
    let operator = process
        .user(OPERATORS_ACCOUNT, json!({ "Action": rights }))
        .await;
    let bucket = json!({"snapshot_schedule": {"every_s": 60, "keep": keep}});
    let body = json!({"setup": {"accounts": {"mine": {"buckets": {"mine": bucket}}}}});
    let reply = process.send_as(&operator, "POST setup", &body).await;
    (reply.status, reply.body)
}

#[tokio::test(start_paused = true)]
async fn a_tenant_manages_its_snapshots_and_each_change_is_audited() {
    let (process, owner) = cluster().await;
    for (route, body, status) in [
        ("POST snapshots", json!({"name": "one"}), 201),
        ("POST snapshots", json!({"name": "one"}), 409),
        ("POST snapshots", json!({"name": "a--b"}), 400),
        ("POST snapshots", json!({}), 201),
        ("POST snapshots", json!({}), 201),
        (
            "PUT snapshot-schedule",
            json!({"every_seconds": 60, "keep": 0}),
            400,
        ),
        (
            "PUT snapshot-schedule",
            json!({"every_seconds": 60, "keep": 5}),
            200,
        ),
        ("PUT snapshot-expiry", json!({"days": 0}), 400),
        ("PUT snapshot-expiry", json!({"days": 7}), 200),
        ("PUT snapshot-expiry", json!({"days": 8}), 200),
        ("DELETE snapshot-schedule", Value::Null, 200),
        ("DELETE snapshots/one", Value::Null, 200),
        ("DELETE snapshots/one", Value::Null, 404),
    ] {
        let route = route.replace(' ', " buckets/mine/");
        let reply = process.send_as(&owner, &route, &body).await;
        assert_eq!(reply.status, status, "{route} {body}: {}", reply.body);
    }
    let list = process
        .send_as(&owner, "GET buckets/mine/snapshots", &Value::Null)
        .await
        .body;
    assert_eq!(list["snapshots"].as_array().unwrap().len(), 2);
    assert_eq!(list["expires_older_versions"], true);
    let bearer = format!("Bearer {TOKEN}");
    let audit = process
        .send("GET audit", &[("authorization", &bearer)], &Value::Null)
        .await;
    let audit = audit.body.to_string();
    for action in [
        "CreateSnapshot",
        "DeleteSnapshot",
        "PutSnapshotSchedule",
        "DeleteSnapshotSchedule",
        "PutBucketLifecycleConfiguration",
    ] {
        assert!(
            audit.contains(&format!("\"{action}\"")),
            "{action}: {audit}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_shorter_retention_in_a_set_up_needs_the_right_to_delete_snapshots() {
    let (process, _) = cluster().await;
    for (right, status) in [
        ("admin:ManageAccounts", 403),
        ("admin:ManageSnapshots", 200),
    ] {
        let (found, report) = apply(&process, &["admin:Read*", right], 1).await;
        assert_eq!(found, status, "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_comparison_obeys_a_denial_of_its_prefix() {
    let (process, _) = cluster().await;
    let unless_secret = json!({"StringNotLike": {"s3:prefix": "secret/*"}});
    let user = json!({"Action": "s3:ListBucketVersions", "Condition": unless_secret});
    let user = process.user("mine", user).await;
    for page in ["diff?from_ms=1", "past?at_ms=1"] {
        for (prefix, is_denied) in [("open/", false), ("secret/", true)] {
            let route = format!("GET buckets/mine/{page}&prefix={prefix}");
            let status = process.send_as(&user, &route, &Value::Null).await.status;
            assert_eq!(status == 403, is_denied, "{route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_brings_back_the_schedule_but_no_snapshot() {
    let (process, owner) = cluster().await;
    let taken = process
        .send_as(&owner, "POST buckets/mine/snapshots", &json!({}))
        .await;
    assert_eq!(taken.status, 201);
    let (registers, _) = process
        .catalog
        .save_registers(Some("bucket/"), 1)
        .await
        .unwrap();
    let (name, _, bytes) = &registers[0];
    let Ok(BackupEntry::Bucket(saved)) = BackupEntry::read(name, bytes) else {
        panic!("{name} is no bucket");
    };
    let other = OneNode::default().catalog();
    other.load_saved_bucket(&saved).await.unwrap();
    let bucket = other.require_bucket("mine").await.unwrap();
    assert!(bucket.snapshots.list.is_empty() && bucket.snapshot_schedule.is_some());
    assert_eq!(other.schedule_jobs().await.unwrap(), [saved.name]);
}

#[tokio::test(start_paused = true)]
async fn no_tenant_changes_the_sites_schedule_or_deletes_its_snapshots() {
    let (process, owner) = cluster().await;
    let catalog = &process.catalog;
    let bucket = async || catalog.require_bucket("mine").await.unwrap();
    let status = async |route: &str, body: Value| {
        let route = route.replace(' ', " buckets/mine/");
        process.send_as(&owner, &route, &body).await.status
    };
    let schedule = Some(SnapshotSchedule {
        every_seconds: 60,
        keep: 5,
    });
    let role = BucketRole {
        state: RoleState::Secondary,
        term: Term::default(),
        peer: Some(site_destination(&*bucket().await)),
        since_ms: 0,
    };
    catalog
        .change_bucket_role(&*bucket().await, |_| Some(role.clone()))
        .await
        .unwrap();
    catalog.set_site_schedule(schedule).await.unwrap();
    catalog
        .apply_site_schedule(&bucket().await.name)
        .await
        .unwrap();
    for name in ["one", "two", "manual"] {
        catalog
            .create_snapshot(&*bucket().await, name, name != "manual", None)
            .await
            .unwrap();
    }
    let short = json!({"every_seconds": 10, "keep": 1});
    assert_eq!(status("POST snapshots", json!({})).await, 403);
    assert_eq!(status("PUT snapshot-schedule", short.clone()).await, 400);
    assert_eq!(status("DELETE snapshot-schedule", Value::Null).await, 400);
    assert_eq!(status("DELETE snapshot-hold", Value::Null).await, 403);
    assert_eq!(status("DELETE snapshots/manual", Value::Null).await, 403);

    // Nor once the bucket no longer follows.
    catalog
        .change_bucket_role(&*bucket().await, |_| None)
        .await
        .unwrap();
    assert_eq!(status("DELETE snapshots/one", Value::Null).await, 403);
    assert_eq!(status("DELETE snapshots/manual", Value::Null).await, 200);
    assert_eq!(status("PUT snapshot-schedule", short).await, 200);
    assert_eq!(
        catalog.prune_snapshot(&*bucket().await, false).await,
        Ok(None)
    );
    let bearer = format!("Bearer {TOKEN}");
    let deleted = process
        .send(
            "DELETE buckets/mine/snapshots/one",
            &[("authorization", &bearer)],
            &Value::Null,
        )
        .await;
    assert_eq!(deleted.status, 200);
}
