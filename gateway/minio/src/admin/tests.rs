//! Who may call what. `compat-tests/faults/test_mc.py` compares the calls' effects with a real MinIO's.

mod directory;

use super::routes::ROUTES;
use super::{AdminRequest, MinioAdmin, Route, cipher};
use crate::tests::directory::{FakeDirectory, people};
use http::HeaderMap;
use ringfort_access::authorization::identity::{IdentityDecision, ask};
use ringfort_access::authorization::minio_users::BucketFilter;
use ringfort_catalog::identity_rules::SELF_SERVICE_TAG;
use ringfort_catalog::testing::{OneNode, bucket, key, with_policies};
use ringfort_catalog::{
    AccessKey, Catalog, IdentityKind, KeyTerms, NewIdentity, NewKey, Quota, Role, Sharing,
};
use ringfort_policy::{Context, Request};
use ringfort_s3::names::BucketName;
use ringfort_s3::origin::Origin;
use serde_json::{Value, json};
use std::sync::Arc;

const ANN: (&str, IdentityKind, &str) = ("root", IdentityKind::User, "ann");

struct Store {
    catalog: Catalog,
    admin: Arc<MinioAdmin>,
    root: AccessKey,
    directory: Arc<FakeDirectory>,
}

impl Store {
    /// With the user `ann`, who has a main key and the service account `app`.
    async fn new() -> Self {
        let catalog = OneNode::default().catalog();
        let ann = NewIdentity {
            name: "ann".to_owned(),
            ..NewIdentity::default()
        };
        let created = catalog.create_identity("root", IdentityKind::User, ann);
        created.await.unwrap();
        for id in ["ann", "app"] {
            let new = NewKey {
                id: Some(id.to_owned()),
                ..NewKey::drawn(Role::ByPolicy)
            };
            let created = catalog.create_user_key("root", "ann", new, KeyTerms::default());
            created.await.unwrap();
        }
        let directory = Arc::new(FakeDirectory::default());
        Self {
            admin: MinioAdmin::new(catalog.clone(), people(&catalog, &directory)),
            root: key("root", Role::Admin, None),
            catalog,
            directory,
        }
    }

    /// The status of a call, written as `PATH?QUERY`.
    async fn call(&self, key: &AccessKey, call: &str, body: Vec<u8>) -> u16 {
        let (path, query) = call.split_once('?').unwrap_or((call, ""));
        let route: &Route = ROUTES.iter().find(|it| it.path == path).unwrap();
        let request = AdminRequest {
            key: Arc::new(key.clone()),
            query: query.to_owned(),
            body: body.into(),
            headers: HeaderMap::new(),
            origin: Origin::default(),
            request_id: String::new(),
        };
        let replied = self.admin.run(route, request).await;
        replied.unwrap_or_else(|error| error.reply("")).status
    }

    async fn change(&self, call: &str) {
        assert_eq!(self.call(&self.root, call, Vec::new()).await, 200, "{call}");
    }

    async fn give_ann(&self, policies: &str) {
        let call = format!("set-user-or-group-policy?userOrGroup=ann&policyName={policies}");
        self.change(&call).await;
    }

    async fn put_policy(&self, name: &str, statement: Value) -> u16 {
        let policy = json!({"Version": "2012-10-17", "Statement": statement});
        let call = format!("add-canned-policy?name={name}");
        self.call(&self.root, &call, policy.to_string().into_bytes())
            .await
    }

    async fn decision(&self, id: &str, action: &str) -> IdentityDecision {
        let key = self.catalog.access_key(id).await.unwrap().unwrap();
        let request = Request {
            caller: None,
            action,
            resource: "arn:aws:s3:::docs/file",
            context: &Context::default(),
        };
        ask(&key, &request)
    }

    async fn withholds(&self, id: &str) -> bool {
        let key = self.catalog.access_key(id).await.unwrap().unwrap();
        let user = key.principal.as_ref().unwrap();
        !user.withheld_from_initiator.is_empty()
    }

    async fn allows(&self, id: &str, action: &str) -> bool {
        matches!(
            self.decision(id, action).await,
            IdentityDecision::Allowed(_)
        )
    }
}

#[tokio::test(start_paused = true)]
async fn no_route_answers_without_its_right() {
    let store = Store::new().await;
    store.give_ann("readwrite").await;
    let ann = store.catalog.access_key("ann").await.unwrap().unwrap();
    let not_iam = r#"{"Effect": "Allow", "NotAction": "iam:*", "Resource": "*"}"#;
    let strangers = [
        AccessKey::clone(&ann),
        key("root", Role::ReadWrite, None),
        key("root", Role::Admin, Some(&["docs"])),
        with_policies("root", &[not_iam], &[]),
    ];
    let mut expiring = store.root.clone();
    expiring.terms.expires_ms = Some(u64::MAX);
    for route in ROUTES {
        let limited = route.is_change().then_some(&expiring);
        for key in strangers.iter().chain(limited) {
            let status = store.call(key, route.path, Vec::new()).await;
            assert_eq!(status, 403, "{}", route.path);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_for_one_user_holds() {
    let store = Store::new().await;
    let all = r#"{"Effect": "Allow", "Action": "iam:*", "Resource": "*"}"#;
    let not_ann = r#"{"Effect": "Deny", "Action": "iam:*", "Resource": "arn:aws:iam::*:user/ann"}"#;
    let delegate = with_policies("root", &[all, not_ann], &[]);
    for call in [
        "add-user?accessKey=ann",
        "remove-user?accessKey=ann",
        "set-user-status?accessKey=ann&status=disabled",
        "set-user-or-group-policy?userOrGroup=ann&policyName=readonly",
        "update-service-account?accessKey=app",
        "delete-service-account?accessKey=app",
    ] {
        assert_eq!(store.call(&delegate, call, Vec::new()).await, 403, "{call}");
    }
}

#[tokio::test(start_paused = true)]
async fn another_accounts_keys_stay_as_they_are() {
    let store = Store::new().await;
    let tenant = key("tenant", Role::Admin, None);
    let body = json!({"secretKey": "stolen-secret", "status": "enabled"}).to_string();
    let body = cipher::encrypt(&tenant.secret, [0; cipher::HEADER_BYTES], body.as_bytes()).unwrap();
    let (catalog, add) = (&store.catalog, "add-user?accessKey=ann");
    let before = catalog.stored_key("ann").await.unwrap().unwrap();
    assert_eq!(store.call(&tenant, add, body.clone()).await, 403);
    let users = catalog.identities("tenant", IdentityKind::User).await;
    assert!(users.unwrap().is_empty());
    // For a user that exists, the call changes the key instead of creating it.
    let namesake = NewIdentity {
        name: "ann".to_owned(),
        ..NewIdentity::default()
    };
    let created = catalog.create_identity("tenant", IdentityKind::User, namesake);
    created.await.unwrap();
    assert_eq!(store.call(&tenant, add, body).await, 403);
    let after = catalog.stored_key("ann").await.unwrap().unwrap();
    assert_eq!(after.secret, before.secret);
    let call = "delete-service-account?accessKey=app";
    assert_eq!(store.call(&tenant, call, Vec::new()).await, 404);
    assert!(store.catalog.access_key("app").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_user_that_holds_roots_service_accounts_is_neither_disabled_nor_removed() {
    let store = Store::new().await;
    let name = "minioadmin".to_owned();
    let root = NewKey {
        id: Some(name.clone()),
        name: "admin".to_owned(),
        ..NewKey::drawn(Role::Admin)
    };
    store.catalog.create_key(root).await.unwrap();
    let holder = NewIdentity {
        name,
        ..NewIdentity::default()
    };
    let created = store
        .catalog
        .create_identity("root", IdentityKind::User, holder);
    created.await.unwrap();
    for call in [
        "set-user-status?accessKey=minioadmin&status=disabled",
        "remove-user?accessKey=minioadmin",
    ] {
        assert_eq!(store.call(&store.root, call, Vec::new()).await, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn a_disabled_users_service_accounts_are_denied() {
    let store = Store::new().await;
    store.give_ann("readonly").await;
    store
        .change("set-user-status?accessKey=ann&status=disabled")
        .await;
    assert!(!store.allows("app", "s3:GetObject").await);
    store
        .change("set-user-status?accessKey=ann&status=enabled")
        .await;
    assert!(store.allows("app", "s3:GetObject").await);
}

#[tokio::test(start_paused = true)]
async fn admin_actions_govern_only_the_account() {
    let store = Store::new().await;
    store.give_ann("consoleAdmin").await;
    assert!(store.allows("ann", "iam:CreateUser").await);
    assert!(!store.allows("ann", "admin:ManageAccounts").await);
    let denial = json!({"Effect": "Deny", "Action": "admin:DeleteUser"});
    assert_eq!(store.put_policy("keep", denial).await, 200);
    store.give_ann("consoleAdmin,keep").await;
    assert!(!store.allows("ann", "iam:DeleteUser").await);
    let star = json!({"Effect": "Allow", "Action": "*", "Resource": "arn:aws:s3:::docs/*"});
    assert_eq!(store.put_policy("star", star).await, 200);
    store.give_ann("star").await;
    assert!(!store.allows("ann", "iam:CreateUser").await);
}

#[tokio::test(start_paused = true)]
async fn the_rights_to_add_and_remove_users_reach_no_service_account() {
    let store = Store::new().await;
    let both = json!({"Effect": "Allow", "Action": ["admin:CreateUser", "admin:DeleteUser"]});
    assert_eq!(store.put_policy("users", both).await, 200);
    store.give_ann("users").await;
    // After a takeover, such a user holds the service accounts of root.
    let holder = NewIdentity {
        name: "admin".to_owned(),
        ..NewIdentity::default()
    };
    let catalog = &store.catalog;
    let created = catalog.create_identity("root", IdentityKind::User, holder);
    created.await.unwrap();
    let (new, terms) = (NewKey::drawn(Role::ByPolicy), KeyTerms::default());
    let held = catalog.create_user_key("root", "admin", new, terms);
    let held = held.await.unwrap().id;

    let ann = catalog.access_key("ann").await.unwrap().unwrap();
    let body = json!({"secretKey": "chosen-secret", "status": "enabled", "targetUser": "admin"});
    let body = cipher::encrypt(
        &ann.secret,
        [0; cipher::HEADER_BYTES],
        body.to_string().as_bytes(),
    );
    for (call, status) in [
        ("add-user?accessKey=bob", 200),
        ("add-user?accessKey=bob", 200),
        ("set-user-status?accessKey=bob&status=disabled", 403),
        ("remove-user?accessKey=bob", 200),
        ("add-user?accessKey=admin", 403),
        ("remove-user?accessKey=admin", 403),
        ("add-service-account", 403),
        (&format!("update-service-account?accessKey={held}"), 403),
        (&format!("delete-service-account?accessKey={held}"), 403),
    ] {
        let got = store.call(&ann, call, body.clone().unwrap()).await;
        assert_eq!(got, status, "{call}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_initiators_rights_follow_a_changed_policy() {
    let store = Store::new().await;
    for (action, is_denied) in [
        ("s3:PutObject", true),
        ("s3:*", false),
        ("s3:PutObject", true),
    ] {
        let statement = json!({"Effect": "Allow", "Action": action, "Resource": "arn:aws:s3:::*"});
        assert_eq!(store.put_policy("upload", statement).await, 200);
        store.give_ann("upload").await;
        assert_eq!(store.withholds("ann").await, is_denied);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_generated_denial_withholds_the_initiators_rights_but_overrides_no_policy() {
    let store = Store::new().await;
    let (catalog, abort) = (&store.catalog, "s3:AbortMultipartUpload");
    let denial = json!({"Statement": {"Sid": "NotImpliedByPutObject", "Effect": "Deny", "Action": abort, "Resource": "*"}});
    let stored = catalog.put_inline(ANN, "minio", &denial.to_string()).await;
    stored.unwrap();
    assert!(store.withholds("ann").await);
    for (policy, may_abort) in [("writeonly", false), ("readwrite", true)] {
        store.give_ann(policy).await;
        assert!(store.allows("ann", "s3:PutObject").await);
        assert_eq!(store.allows("ann", abort).await, may_abort, "{policy}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_initiators_rights_follow_changes_that_bypass_this_api() {
    let store = Store::new().await;
    let (catalog, abort) = (&store.catalog, "s3:AbortMultipartUpload");
    store.give_ann("writeonly").await;
    let all = catalog
        .link_to_policy("root", "AmazonS3FullAccess", true)
        .await
        .unwrap();
    catalog.attach(ANN, &all).await.unwrap();
    assert!(store.allows("ann", abort).await);
    catalog.detach(ANN, &all).await.unwrap();
    assert!(!store.allows("ann", abort).await && store.withholds("ann").await);

    catalog.attach(ANN, &all).await.unwrap();
    for (sid, action) in [("Mine", abort), ("NotImpliedByPutObject", "s3:*")] {
        let denial =
            json!({"Statement": {"Sid": sid, "Effect": "Deny", "Action": action, "Resource": "*"}});
        catalog
            .put_inline(ANN, "minio", &denial.to_string())
            .await
            .unwrap();
        assert!(!store.allows("ann", abort).await, "{sid}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_users_main_key_sets_its_secret_and_nothing_else() {
    let store = Store::new().await;
    let tags = [(SELF_SERVICE_TAG.to_owned(), "true".to_owned())];
    store.catalog.set_tags(ANN, &tags, &[]).await.unwrap();
    let add = async |id: &str, user: &str, policy: &str| {
        let key = store.catalog.access_key(id).await.unwrap().unwrap();
        let body = json!({"secretKey": "chosen-secret", "status": "enabled", "policy": policy})
            .to_string();
        let body = cipher::encrypt(&key.secret, [0; cipher::HEADER_BYTES], body.as_bytes());
        store
            .call(&key, &format!("add-user?accessKey={user}"), body.unwrap())
            .await
    };
    assert_eq!(add("app", "ann", "").await, 403);
    assert_eq!(add("ann", "eve", "").await, 403);
    assert_eq!(add("ann", "ann", "consoleAdmin").await, 403);
    assert_eq!(add("ann", "ann", "").await, 200);
    let ann = store.catalog.access_key("ann").await.unwrap().unwrap();
    assert_eq!(ann.secret, "chosen-secret");
    let denial = json!({"Effect": "Deny", "Action": "admin:CreateUser"});
    assert_eq!(store.put_policy("fixed", denial).await, 200);
    store.give_ann("fixed").await;
    assert_eq!(add("ann", "ann", "").await, 403);
}

#[test]
fn a_user_sees_only_its_accounts_buckets_that_it_may_use() {
    let list = r#"{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::doc*"}"#;
    let user = with_policies("root", &[list], &[]);
    let filter = BucketFilter::new(&user, Context::default());
    assert!(filter.reads(&bucket("docs", "root")) && !filter.writes(&bucket("docs", "root")));
    assert!(!filter.reads(&bucket("other", "root")) && !filter.reads(&bucket("docs", "tenant")));
}

#[tokio::test(start_paused = true)]
async fn an_account_cannot_lift_an_operators_quota() {
    let store = Store::new().await;
    let (catalog, name) = (&store.catalog, BucketName::parse("docs").unwrap());
    let sharing = Sharing::new(Default::default(), "root");
    let created = catalog.create_bucket_with_policy(&name, "root", &sharing, None);
    created.await.unwrap();
    let set = |size: u64| {
        let body = json!({"size": size}).to_string().into_bytes();
        store.call(&store.root, "set-bucket-quota?bucket=docs", body)
    };
    assert_eq!((set(10).await, set(20).await), (200, 200));
    let quota = Quota {
        objects: None,
        bytes: Some(20),
    };
    let bucket = catalog.require_bucket("docs").await.unwrap();
    catalog.set_bucket_quota(&bucket, quota).await.unwrap();
    assert_eq!(
        (set(20).await, set(30).await, set(0).await),
        (200, 403, 403)
    );
}

#[tokio::test(start_paused = true)]
async fn a_repeated_removal_fails_until_every_gateway_can_know() {
    let node = OneNode::default();
    let store = Store {
        admin: MinioAdmin::new(node.catalog(), people(&node.catalog(), &Arc::default())),
        directory: Arc::default(),
        root: key("root", Role::Admin, None),
        catalog: node.catalog(),
    };
    node.hold(Some("epoch/access-keys"));
    for (call, body) in [
        ("remove-user?accessKey=gone", ""),
        ("remove-canned-policy?name=gone", ""),
        ("delete-service-account?accessKey=gone", ""),
        (
            "update-group-members",
            r#"{"group": "gone", "isRemove": true}"#,
        ),
    ] {
        assert!(
            store.call(&store.root, call, body.into()).await >= 500,
            "{call}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn elements_ignore_case_but_no_restriction_is_dropped() {
    let store = Store::new().await;
    let plain = json!({"effect": "Allow", "ACTION": "s3:GetObject", "resource": "*"});
    for (name, value, status) in [
        ("Comment", json!("for the app"), 200),
        ("Effect", json!("Deny"), 400),
        ("EFFECT", json!("Deny"), 400),
        ("Conditions", json!({"Bool": {}}), 400),
    ] {
        let mut statement = plain.clone();
        statement[name] = value;
        let put = store.put_policy("p", json!([statement])).await;
        assert_eq!(put, status, "{name}");
    }
    store.give_ann("p").await;
    assert!(store.allows("ann", "s3:GetObject").await);
}

/// Release 0.6.0 translated `admin:CreateUser` and `admin:DeleteUser` into rights to all keys, also to root's service accounts.
#[tokio::test(start_paused = true)]
async fn an_older_translation_grants_no_right_to_keys() {
    let allow = |actions: Value| {
        json!({"Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]}).to_string()
    };
    let wide = [
        "iam:CreateAccessKey",
        "iam:UpdateAccessKey",
        "iam:DeleteAccessKey",
    ];
    for (source, expected) in [
        (
            Some(json!(["admin:CreateUser", "admin:DeleteUser"])),
            [false, false, false],
        ),
        (
            Some(json!(["admin:Create*", "admin:DeleteUser"])),
            [true, false, false],
        ),
        (None, [true, true, true]),
    ] {
        let store = Store::new().await;
        let new = NewIdentity {
            name: "desk".to_owned(),
            ..NewIdentity::default()
        };
        let (catalog, document) = (&store.catalog, allow(json!(wide)));
        let policy = catalog
            .create_policy("root", new, "", &document)
            .await
            .unwrap();
        let is_translated = source.is_some();
        if let Some(source) = source.map(allow) {
            catalog.set_policy_source(&policy, &source).await.unwrap();
        }
        store.give_ann("desk").await;
        for (action, is_allowed) in wide.into_iter().zip(expected) {
            assert_eq!(store.allows("ann", action).await, is_allowed, "{action}");
        }
        for action in ["iam:MinioSetMainKey", "iam:MinioRemoveWithKeys"] {
            assert_eq!(store.allows("ann", action).await, is_translated, "{action}");
        }
    }
}

/// A stored translation may lack the denial that its source has.
#[tokio::test(start_paused = true)]
async fn a_denial_that_an_older_translation_dropped_holds() {
    let store = Store::new().await;
    let all = json!({"Effect": "Allow", "Action": "s3:*", "Resource": "*"});
    let denial = json!({"Effect": "Deny", "Action": "s3:ForceDeleteBucket", "Resource": "*"});
    let source = json!({"Statement": [all, denial]}).to_string();
    assert_eq!(store.put_policy("p", all).await, 200);
    let catalog = &store.catalog;
    let policy = catalog.managed_policy("root", "p").await.unwrap();
    catalog.set_policy_source(&policy, &source).await.unwrap();
    store.give_ann("p").await;

    let request = Request {
        caller: None,
        action: "s3:ForceDeleteBucket",
        resource: "arn:aws:s3:::docs",
        context: &Context::default(),
    };
    let stored = catalog.access_key("app").await.unwrap().unwrap();
    assert!(matches!(
        ask(&stored, &request),
        IdentityDecision::Allowed(_)
    ));
    let current = super::with_current_translations(catalog, &stored).await;
    let decision = ask(&current.unwrap(), &request);
    assert!(matches!(decision, IdentityDecision::Denied(_)));
}
