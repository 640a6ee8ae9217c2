use super::policies::statement;
use super::{bucket, iam_files, pack, skipped, with_request};
use crate::{
    IamDestination, IamExport, IamReport, apply_identities, correct_boundaries, plan_identities,
};
use ringfort_access::authorization::identity::{IdentityDecision, ask, may_administer};
use ringfort_access::authorization::minio_users::is_from_minio;
use ringfort_access::people::PeopleConfig;
use ringfort_catalog::identity_rules::INITIATOR_ACTIONS;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{Catalog, IdentityKind, NewIdentity};
use ringfort_policy::{Context, Request};
use serde_json::{Value, json};
use std::sync::LazyLock;

static NO_PROVIDERS: LazyLock<PeopleConfig> = LazyLock::new(PeopleConfig::default);

fn source() -> Value {
    let user = |status| json!({"secretKey": "a sécret 123", "status": status});
    let policy = |written| json!({"Version": "2012-10-17", "Statement": [statement(written)]});
    let service = |parent| json!({"parent": parent, "secretKey": "secret123", "status": "on", "expiration": "1970-01-01T00:00:00Z"});
    let all = json!({"policy": "all,deleted"});
    let mut tables = json!({
        "policies": {"all": policy("Allow s3:* *"), "keep": policy("Deny s3:DeleteObject *"), "put": policy("Allow s3:PutObject *")},
        "users": {"ann@example.com": user("enabled"), "Bob": user("enabled"), "bob": user("enabled"), "off": user("disabled")},
        "groups": {"the staff": {"status": "enabled", "members": ["ann@example.com"]}, "old": {"status": "disabled", "members": ["Bob"]}},
        "user_mappings": {"ann@example.com": all, "Bob": all, "bob": {"policy": "put"}, "off": all},
        "group_mappings": {"the staff": {"policy": "keep"}},
        "svcaccts": {
            "reader": service("ann@example.com"), "of-off": service("off"), "of-root": service("admin"),
            "expired": service("admin"), "empty": service("admin"), "orphan": service("former-admin"),
        },
    });
    tables["svcaccts"]["reader"]["sessionPolicy"] = policy("Allow s3:GetObject *");
    tables["svcaccts"]["empty"]["sessionPolicy"] =
        json!({"Version": "2012-10-17", "Statement": null});
    tables["svcaccts"]["expired"]["expiration"] = json!("2020-01-01T00:00:00+02:00");
    tables
}

pub(super) fn destination<'a>(origin: &'a str, buckets: &'a [String]) -> IamDestination<'a> {
    IamDestination {
        account: "root",
        origin,
        source_key: "admin",
        release: Some("2025-01-20T14:49:07Z"),
        is_silo: false,
        buckets,
        earlier_buckets: &[],
        source_buckets: &[],
        people: &NO_PROVIDERS,
    }
}

pub(super) fn export(tables: &Value) -> IamExport {
    IamExport::read(&pack(&iam_files("iam-assets/", tables))).unwrap()
}

async fn import(catalog: &Catalog, origin: &str, tables: &Value) -> IamReport {
    let (export, buckets) = (export(tables), ["new".to_owned()]);
    let destination = destination(origin, &buckets);
    let planned = plan_identities(catalog, &export, &destination)
        .await
        .unwrap();
    assert_eq!(
        apply_identities(catalog, &export, &destination)
            .await
            .unwrap(),
        planned
    );
    planned
}

async fn decide(catalog: &Catalog, id: &str, request: &str) -> Option<IdentityDecision> {
    let key = catalog.access_key(id).await.unwrap()?;
    Some(with_request(request, |request| ask(&key, request)))
}

pub(super) async fn allowed(catalog: &Catalog, request: &str) -> Vec<String> {
    let mut ids = Vec::new();
    for key in catalog.list_keys().await.unwrap() {
        if let Some(IdentityDecision::Allowed(_)) = decide(catalog, &key.id, request).await {
            ids.push(key.id);
        }
    }
    ids
}

#[tokio::test(start_paused = true)]
async fn keys_keep_their_secrets_and_gain_no_right() {
    let catalog = OneNode::default().catalog();
    bucket(&catalog, "old").await;
    bucket(&catalog, "new").await;
    let report = import(&catalog, "one", &source()).await;
    assert_eq!(skipped(&report.omissions), ["service account orphan"]);
    assert_eq!(
        [
            report.users,
            report.groups,
            report.service_accounts,
            report.policies
        ],
        [4, 2, 5, 3]
    );
    assert_eq!(
        catalog.access_key("bob").await.unwrap().unwrap().secret,
        "a sécret 123"
    );
    assert_eq!(
        allowed(&catalog, "GetObject new/k").await,
        ["ann@example.com", "of-root", "reader"]
    );
    assert_eq!(
        allowed(&catalog, "PutObject new/k").await,
        ["ann@example.com", "bob", "of-root"]
    );
    assert_eq!(
        allowed(&catalog, "DeleteObjectVersion new/k").await,
        ["of-root"]
    );
    assert!(allowed(&catalog, "GetObject old/k").await.is_empty());
    let bob = catalog.access_key("bob").await.unwrap().unwrap();
    assert!(is_from_minio(&bob));
    assert_eq!(
        bob.principal.as_ref().unwrap().withheld_from_initiator,
        INITIATOR_ACTIONS
    );
}

#[tokio::test(start_paused = true)]
async fn users_keep_the_buckets_of_an_earlier_import() {
    let (catalog, earlier) = (OneNode::default().catalog(), ["first".to_owned()]);
    bucket(&catalog, "first").await;
    bucket(&catalog, "old").await;
    let destination = IamDestination {
        earlier_buckets: &earlier,
        ..destination("one", &[])
    };
    apply_identities(&catalog, &export(&source()), &destination)
        .await
        .unwrap();
    assert_eq!(allowed(&catalog, "GetObject first/k").await.len(), 3);
    assert!(allowed(&catalog, "GetObject old/k").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_later_import_admits_only_users_of_the_same_minio_to_its_buckets() {
    let (catalog, later) = (OneNode::default().catalog(), ["later".to_owned()]);
    bucket(&catalog, "later").await;
    bucket(&catalog, "old").await;
    import(&catalog, "one", &source()).await;
    let mut other = source();
    other["users"]["ann@example.com"]["secretKey"] = json!("another secret");
    other["svcaccts"] = json!({});
    let destination = destination("two", &later);
    for (export, applies, admitted) in [
        (None, true, 0),
        (Some(export(&other)), true, 0),
        (Some(export(&source())), false, 0),
        (Some(export(&source())), true, 3),
    ] {
        let omissions = correct_boundaries(&catalog, export.as_ref(), &destination, applies);
        assert_eq!(omissions.await.unwrap().len(), 1);
        assert_eq!(allowed(&catalog, "GetObject later/k").await.len(), admitted);
    }
    assert!(allowed(&catalog, "GetObject old/k").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_report_names_each_bucket_of_the_source_that_stays_denied() {
    let catalog = OneNode::default().catalog();
    for name in ["first", "empty", "own"] {
        bucket(&catalog, name).await;
    }
    import(&catalog, "one", &source()).await;
    let names = ["first", "empty", "absent"].map(str::to_owned);
    let destination = IamDestination {
        earlier_buckets: &names[..1],
        source_buckets: &names,
        ..destination("two", &[])
    };
    let export = export(&source());
    // The second time, `first` has been admitted.
    for count in [2, 1] {
        let omissions = correct_boundaries(&catalog, Some(&export), &destination, true);
        let omissions = omissions.await.unwrap();
        assert_eq!(omissions.len(), count);
        assert!(omissions[0].is_note && omissions[0].reason.contains("the bucket empty."));
    }
    assert!(allowed(&catalog, "GetObject empty/k").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_disabled_group_is_a_loss_unless_minio_is_known_to_deny_its_members() {
    let (catalog, export) = (OneNode::default().catalog(), export(&source()));
    for (release, is_loss) in [
        (None, true),
        (Some("DEVELOPMENT.GOGET"), true),
        (Some("2024-02-26T09:33:48Z"), true),
        (Some("2025-01-20T14-49-07Z"), false),
    ] {
        let destination = IamDestination {
            release,
            ..destination("one", &[])
        };
        let report = plan_identities(&catalog, &export, &destination)
            .await
            .unwrap();
        assert_eq!(skipped(&report.omissions).contains(&"user Bob"), is_loss);
    }
}

#[tokio::test(start_paused = true)]
async fn another_attempt_follows_the_source() {
    let (catalog, mut tables) = (OneNode::default().catalog(), source());
    let report = import(&catalog, "one", &tables).await;
    let users = catalog
        .identities("root", IdentityKind::User)
        .await
        .unwrap();
    assert_eq!(import(&catalog, "one", &tables).await, report);
    assert_eq!(
        catalog
            .identities("root", IdentityKind::User)
            .await
            .unwrap(),
        users
    );

    for (table, name) in [
        ("users", "Bob"),
        ("svcaccts", "of-root"),
        ("policies", "keep"),
    ] {
        tables[table].as_object_mut().unwrap().remove(name);
    }
    tables["users"]["off"] = json!({"secretKey": "another secret", "status": "enabled"});
    tables["policies"]["put"] = tables["policies"]["all"].clone();
    import(&catalog, "one", &tables).await;
    assert_eq!(
        allowed(&catalog, "DeleteObject new/k").await,
        ["ann@example.com", "bob", "of-off", "off"]
    );
    assert_eq!(
        catalog.access_key("off").await.unwrap().unwrap().secret,
        "another secret"
    );
}

#[tokio::test(start_paused = true)]
async fn existing_identities_are_neither_changed_nor_linked_to() {
    let (catalog, mut tables) = (OneNode::default().catalog(), source());
    import(&catalog, "one", &tables).await;
    let user = json!({"secretKey": "another secret", "status": "enabled"});
    tables["users"] = json!({"ann@example.com": user, "eve": user, "reader": user});
    tables["user_mappings"] = json!({"eve": {"policy": "all"}});
    tables["policies"]["all"] = tables["policies"]["put"].clone();
    let report = import(&catalog, "two", &tables).await;
    for item in [
        "user ann@example.com",
        "the key of user reader",
        "service account of-root",
        "group old",
        "policy put",
    ] {
        assert!(skipped(&report.omissions).contains(&item), "{item}");
    }
    assert_eq!(
        allowed(&catalog, "GetObject new/k").await,
        ["ann@example.com", "of-root", "reader"]
    );
    assert!(
        allowed(&catalog, "PutObject new/k")
            .await
            .contains(&"eve".to_owned())
    );
    assert_eq!(
        catalog.access_key("reader").await.unwrap().unwrap().secret,
        "secret123"
    );
}

#[tokio::test(start_paused = true)]
async fn a_user_whose_rights_depend_on_its_name_is_not_renamed() {
    let (catalog, mut tables) = (OneNode::default().catalog(), source());
    tables["policies"]["put"]["Statement"] = statement("Allow s3:* !new/${aws:username}/*");
    assert!(skipped(&import(&catalog, "one", &tables).await.omissions).contains(&"user bob"));
    assert!(catalog.access_key("bob").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn administrators_administer_only_an_account_that_is_all_minios() {
    let mut tables = source();
    let built_in = crate::policy::built_in::source("consoleAdmin").unwrap();
    tables["policies"]["consoleAdmin"] = built_in.parse().unwrap();
    tables["user_mappings"]["bob"] = json!({"policy": "consoleAdmin"});
    for other in ["nothing", "bucket", "user"] {
        let catalog = OneNode::default().catalog();
        if other == "bucket" {
            bucket(&catalog, "old").await;
        } else if other == "user" {
            let new = NewIdentity {
                name: "native".to_owned(),
                ..NewIdentity::default()
            };
            catalog
                .create_identity("root", IdentityKind::User, new)
                .await
                .unwrap();
        }
        let report = import(&catalog, "one", &tables).await;
        let is_lost = skipped(&report.omissions).contains(&"policy consoleAdmin, statement 1");
        assert_eq!(is_lost, other != "nothing");
        for (id, is_administrator) in [("bob", !is_lost), ("of-root", !is_lost), ("reader", false)]
        {
            let key = catalog.access_key(id).await.unwrap().unwrap();
            let context = &Context::default();
            let request = Request {
                caller: None,
                action: "iam:CreateUser",
                resource: "*",
                context,
            };
            assert_eq!(
                may_administer(&key, &request),
                is_administrator,
                "{id} beside {other}"
            );
        }
    }
}
