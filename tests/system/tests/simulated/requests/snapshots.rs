//! What clients and operators see of snapshots: the alias, its rights, comparisons, space and schedules.

use super::client::{Client, as_root, element, elements, request, statement};
use super::examples::{example, operations};
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::quota::{PutBucketQuota, QuotaInfo};
use ringfort_admin_api::snapshot::*;
use ringfort_catalog::Role;
use ringfort_s3::operation::Operation;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

const BUCKET: &str = "a--bucket";

impl Client {
    async fn create_versioned(&self, bucket: &str) {
        let create = request(&format!("PUT /{bucket}"));
        self.must(create.header("x-amz-bucket-object-lock-enabled", "true"))
            .await;
    }

    /// Each word is `key=body`, or a key to delete. Returns the last version's id.
    async fn write(&self, bucket: &str, changes: &str) -> String {
        let mut id = String::new();
        for change in changes.split(' ') {
            let sent = match change.split_once('=') {
                Some((key, body)) => request(&format!("PUT /{bucket}/{key}")).body(body),
                None => request(&format!("DELETE /{bucket}/{change}")),
            };
            self.must(sent)
                .await
                .header("x-amz-version-id")
                .unwrap()
                .clone_into(&mut id);
        }
        id
    }

    /// Returns the alias.
    pub(super) async fn take(&self, bucket: &str, snapshot: &str) -> String {
        let body = CreateSnapshot {
            name: Some(snapshot.to_owned()),
        };
        let name = bucket.to_owned();
        self.admin()
            .call(PostSnapshot { name, body })
            .await
            .unwrap()
            .alias
    }

    pub(super) async fn drop_snapshot(&self, bucket: &str, snapshot: &str) {
        let (name, snapshot) = (bucket.to_owned(), snapshot.to_owned());
        self.admin()
            .call(DeleteSnapshot { name, snapshot })
            .await
            .unwrap();
    }

    /// The body, or the error code.
    pub(super) async fn read(&self, path: &str) -> String {
        let answer = self.send(request(&format!("GET /{path}"))).await;
        match answer.status().is_success() {
            true => String::from_utf8(answer.body.to_vec()).unwrap(),
            false => answer.code(),
        }
    }

    async fn snapshots(&self) -> Vec<SnapshotInfo> {
        let name = BUCKET.to_owned();
        self.admin()
            .call(GetSnapshots { name })
            .await
            .unwrap()
            .snapshots
    }
}

#[test]
fn an_alias_answers_reads_from_its_snapshot_and_refuses_every_write() {
    as_root(async |root| {
        root.create_versioned(BUCKET).await;
        let then = root.write(BUCKET, "old/a=a z=z key=x").await;
        let alias = root.take(BUCKET, "one").await;
        assert_eq!(alias, "a--bucket--one-s3alias");
        let later = root.write(BUCKET, "old/a new/b=b key=later").await;
        let begun = root
            .must(example(Operation::CreateMultipartUpload, BUCKET, ""))
            .await;
        let upload = element(&begun, "UploadId");
        for operation in operations() {
            let answer = root.send(example(operation, &alias, &upload)).await;
            let wanted: &[u16] = match operation {
                Operation::CreateBucket
                | Operation::TagResource
                | Operation::UntagResource
                | Operation::ListTagsForResource => &[400],
                Operation::ListenBucketNotification => &[403],
                Operation::ListParts | Operation::GetPart => &[404],
                _ if operation.is_write() => &[403],
                // The bucket lacks most settings, and the object has no lock.
                _ => &[200, 404],
            };
            assert!(
                wanted.contains(&answer.status().as_u16()),
                "{operation:?}: {answer:?}"
            );
            assert_ne!(answer.code(), "NoSuchBucket", "{operation:?}");
        }
        for query in ["", "&list-type=2", "&versions"] {
            let listed = root
                .must(request(&format!("GET /{alias}?delimiter=/{query}")))
                .await;
            assert_eq!(element(&listed, "Name"), alias);
            assert_eq!(elements(&listed, "Key"), ["key", "z"]);
            assert_eq!(elements(&listed, "Prefix").concat(), "old/");
        }
        let rest = format!("GET /{alias}?versions&key-marker=key&version-id-marker={then}");
        assert_eq!(
            elements(&root.must(request(&rest)).await, "Key"),
            ["old/a", "z"]
        );
        assert!(
            !root
                .read(&format!("{alias}?uploads"))
                .await
                .contains(&upload)
        );
        for (path, wanted) in [
            ("key", "x"),
            ("new/b", "NoSuchKey"),
            (&format!("key?versionId={then}"), "x"),
            (&format!("key?versionId={later}"), "NoSuchVersion"),
        ] {
            assert_eq!(root.read(&format!("{alias}/{path}")).await, wanted);
        }
        let copy = request(&format!("PUT /{BUCKET}/key"));
        root.must(copy.header("x-amz-copy-source", &format!("{alias}/key")))
            .await;
        assert_eq!(root.read(&format!("{BUCKET}/key")).await, "x");
    });
}

#[test]
fn an_alias_follows_its_name_at_a_gateway_with_a_stale_bucket() {
    as_root(async |root| {
        let (bucket, other) = ("long.".repeat(12) + "one", root.through(1));
        root.create_versioned(&("long.".repeat(12) + "not")).await;
        root.create_versioned(&bucket).await;
        other.write(&bucket, "j=0 k=1").await;
        let alias = root.take(&bucket, "daily").await;
        let key = format!("{alias}/k");
        assert!(alias.len() <= 63);
        assert_eq!(other.read(&key).await, "1");
        let page = format!("GET /{alias}?list-type=2&max-keys=1");
        let token = element(&other.must(request(&page)).await, "NextContinuationToken");
        root.drop_snapshot(&bucket, "daily").await;
        root.write(&bucket, "k=2").await;
        root.take(&bucket, "daily").await;
        root.write(&bucket, "k=3").await;
        assert_eq!(other.read(&key).await, "2");
        let next = request(&page).parameter("continuation-token", &token);
        assert_eq!(other.status(next).await, 400);
        root.drop_snapshot(&bucket, "daily").await;
        assert_eq!(other.read(&key).await, "NoSuchBucket");
    });
}

#[test]
fn an_alias_needs_the_rights_for_older_versions_and_escapes_no_denial() {
    as_root(async |root| {
        root.create_versioned(BUCKET).await;
        let id = root.write(BUCKET, "k=x").await;
        let (alias, user) = (root.take(BUCKET, "one").await, root.user("user").await);
        let statuses = async |who: &Client, alias: &str| {
            let read = who.status(request(&format!("GET /{alias}/k"))).await;
            [read, who.status(request(&format!("GET /{alias}"))).await]
        };
        let allow = |action| statement("Allow", action, None);
        let deny = |action, condition| statement("Deny", action, condition);
        let this_version = json!({"StringEquals": {"s3:versionid": id}});
        for (policy, wanted) in [
            ([allow("s3:GetObject"), allow("s3:ListBucket")], [403, 403]),
            (
                [allow("s3:GetObjectVersion"), allow("s3:ListBucketVersions")],
                [200, 200],
            ),
            ([allow("s3:*"), deny("s3:GetObject", None)], [403, 200]),
            ([allow("s3:*"), deny("s3:ListBucket", None)], [200, 403]),
            (
                [
                    allow("s3:*"),
                    deny("s3:GetObjectVersion", Some(this_version)),
                ],
                [403, 200],
            ),
        ] {
            root.set_policy(&user, &policy).await;
            assert_eq!(statuses(&user, &alias).await, wanted, "{policy:?}");
        }
        let public = json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket"],
            "Resource": [format!("arn:aws:s3:::{BUCKET}"), format!("arn:aws:s3:::{BUCKET}/*")]}});
        root.must(request(&format!("PUT /{BUCKET}?policy")).body(&public.to_string()))
            .await;
        for stranger in [root.anonymous(), root.with_key("other", Role::Admin).await] {
            assert_eq!(statuses(&stranger, BUCKET).await, [200, 200]);
            assert_eq!(statuses(&stranger, &alias).await, [403, 403]);
            assert_eq!(
                statuses(&stranger, "a--bucket--two-s3alias").await,
                [403, 403]
            );
        }
        assert_eq!(statuses(&root, "a--bucket--two-s3alias").await, [404, 404]);
    });
}

#[test]
fn differences_space_and_the_past_follow_the_versions() {
    as_root(async |root| {
        let (admin, name) = (root.admin(), || BUCKET.to_owned());
        root.create_versioned(BUCKET).await;
        root.write(BUCKET, "d/gone=1 d/same=22 twice=4444").await;
        root.take(BUCKET, "one").await;
        sleep(Duration::from_secs(1)).await;
        let at_ms = root.gateway().coordinator().environment().now_ms();
        sleep(Duration::from_secs(1)).await;
        root.write(BUCKET, "twice=88888888 brief=x brief e/new=y")
            .await;
        root.take(BUCKET, "two").await;
        root.write(BUCKET, "twice=z d/gone").await;

        let diff = async |from: Option<&str>, to: Option<&str>, prefix: &str| {
            let query = DiffQuery {
                from: from.map(str::to_owned),
                from_ms: from.is_none().then_some(at_ms),
                to: to.map(str::to_owned),
                prefix: Some(prefix.to_owned()),
                after: None,
            };
            let page = admin
                .call(GetBucketDiff {
                    name: name(),
                    query,
                })
                .await
                .unwrap();
            let changes = page
                .changes
                .iter()
                .map(|it| format!("{:?} {}, ", it.kind, it.key));
            format!("{}{}", changes.collect::<String>(), page.unchanged)
        };
        assert_eq!(
            diff(Some("one"), Some("two"), "").await,
            "Added e/new, Changed twice, 2"
        );
        assert_eq!(diff(Some("two"), None, "d/").await, "Deleted d/gone, 1");
        assert_eq!(
            diff(None, None, "").await,
            "Deleted d/gone, Added e/new, Changed twice, 1"
        );

        let query = PastQuery {
            at_ms,
            ..PastQuery::default()
        };
        let past = admin
            .call(GetBucketPast {
                name: name(),
                query,
            })
            .await
            .unwrap();
        assert_eq!(past.folders, ["d/"]);
        let objects = past.objects.iter().map(|it| (it.version.bytes, it.since));
        assert_eq!(Vec::from_iter(objects), [(4, Some(KeyChangeKind::Changed))]);

        let query = SpaceQuery::default();
        let space = admin
            .call(GetSnapshotSpace {
                name: name(),
                query,
            })
            .await
            .unwrap();
        let figures = space
            .snapshots
            .iter()
            .map(|it| [it.shown.bytes, it.held.bytes, it.exclusive.bytes]);
        assert_eq!(Vec::from_iter(figures), [[7, 5, 4], [12, 9, 8]]);
        assert_eq!((space.held.objects, space.held.bytes), (3, 13));
    });
}

#[test]
fn a_held_version_counts_for_quotas_and_outlasts_a_bypass_of_its_lock() {
    as_root(async |root| {
        root.create_versioned(BUCKET).await;
        let id = root.write(BUCKET, "key=x").await;
        let alias = root.take(BUCKET, "one").await;
        root.must(example(Operation::PutObjectRetention, BUCKET, ""))
            .await;
        assert!(
            root.read(&format!("{alias}/key?retention"))
                .await
                .contains("GOVERNANCE")
        );
        root.write(BUCKET, "key").await;
        let body = QuotaInfo {
            objects: None,
            bytes: Some(1),
        };
        let name = BUCKET.to_owned();
        root.admin()
            .call(PutBucketQuota { name, body })
            .await
            .unwrap();
        let more = request(&format!("PUT /{BUCKET}/more")).body("y");
        assert_eq!(root.send(more).await.code(), "QuotaExceeded");
        let removal = request(&format!("DELETE /{BUCKET}/key?versionId={id}"))
            .header("x-amz-bypass-governance-retention", "true");
        assert!(element(&root.send(removal.clone()).await, "Message").contains("snapshot one"));
        root.drop_snapshot(BUCKET, "one").await;
        assert_eq!(
            root.status(
                removal
                    .clone()
                    .without_header("x-amz-bypass-governance-retention")
            )
            .await,
            403
        );
        root.must(removal).await;
    });
}

#[test]
fn a_schedule_keeps_its_newest_snapshots_and_deletes_no_others() {
    as_root(async |root| {
        let (admin, name) = (root.admin(), || BUCKET.to_owned());
        root.create_versioned(BUCKET).await;
        // The report must notice that a bucket without snapshots has got some.
        admin.call(GetDiagnosis {}).await.unwrap();
        root.take(BUCKET, "auto-by-hand").await;
        let body = SnapshotSchedule {
            every_seconds: 10,
            keep: 2,
        };
        admin
            .call(PutSnapshotSchedule { name: name(), body })
            .await
            .unwrap();
        sleep(Duration::from_secs(38)).await;
        let report = admin.call(GetDiagnosis {}).await.unwrap();
        assert!(
            report
                .claims
                .iter()
                .any(|it| it.kind == ClaimKind::Snapshots && !it.needs_action())
        );
        let ended = admin
            .call(DeleteSnapshotSchedule { name: name() })
            .await
            .unwrap();
        let [by_hand, older, newer] = &ended.snapshots[..] else {
            panic!("{ended:?}");
        };
        assert_eq!(by_hand.name, "auto-by-hand");
        assert!(older.created_ms - by_hand.created_ms > 15_000, "{ended:?}");
        assert!(
            (7_500..15_000).contains(&(newer.created_ms - older.created_ms)),
            "{ended:?}"
        );
        sleep(Duration::from_secs(15)).await;
        assert_eq!(root.snapshots().await.pop().unwrap().name, newer.name);
    });
}

#[test]
fn a_restored_schedule_deletes_no_snapshot_until_the_release() {
    use ringfort_tests::whole::hold;
    as_root(async |root| {
        root.create_versioned(BUCKET).await;
        hold::begin(&root.cluster).await.unwrap();
        let name = BUCKET.to_owned();
        let body = SnapshotSchedule {
            every_seconds: 10,
            keep: 1,
        };
        root.admin()
            .call(PutSnapshotSchedule { name, body })
            .await
            .unwrap();
        sleep(Duration::from_secs(32)).await;
        let kept = root.snapshots().await;
        let preview = hold::ask(&root.cluster, Some(1)).await.unwrap();
        assert!(kept.len() >= 3 && preview.is_held, "{kept:?}");
        assert_eq!(preview.due[0].what, "snapshot");

        hold::release(&root.cluster).await.unwrap();
        sleep(Duration::from_secs(25)).await;
        assert!(root.snapshots().await[0].created_ms > kept[1].created_ms);
    });
}
