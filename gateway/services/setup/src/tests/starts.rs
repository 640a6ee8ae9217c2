//! A start applies a file, but undoes no revocation.

use super::*;
use ringfort_catalog::{Catalog, ROOT_ACCOUNT, iam_arn};
use ringfort_ring::level::Level;

const AUTHOR: Author<'static> = Author {
    name: "start",
    user: "",
    address: None,
};

fn file(secret: &str, more: &str) -> String {
    format!("users: {{shop: {{keys: {{app: {{secret: secret-{secret}{more}}}}}}}}}")
}

fn starting(catalog: &Catalog) -> Store {
    store_of(catalog.for_start())
}

async fn plan_start(store: &Store, text: &str) -> (crate::Plan, usize) {
    let mut plan = store
        .plan(&parse(text).setup, PlanOptions::default())
        .await
        .unwrap();
    let refused = store
        .withhold_revoked(&mut plan, "setup.yaml")
        .await
        .unwrap();
    (plan, refused.len())
}

/// Returns the secret that works afterwards, and how many the start has refused.
async fn start(catalog: &Catalog, text: &str) -> (String, usize) {
    let store = starting(catalog);
    let (plan, refused) = plan_start(&store, text).await;
    assert_eq!(store.apply(&plan, &AUTHOR).await, []);
    (working(catalog).await, refused)
}

async fn working(catalog: &Catalog) -> String {
    let key = catalog.access_key("app").await.unwrap();
    key.map_or_else(String::new, |it| it.secret.replace("secret-", ""))
}

async fn rotate(catalog: &Catalog, secret: &str) {
    let (key, secret) = (
        catalog.stored_key("app").await.unwrap().unwrap(),
        format!("secret-{secret}"),
    );
    catalog
        .edit_key(&key, Some(&secret), None, &|_| {})
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_secret_takes_effect_and_an_old_one_returns_only_by_a_command() {
    let catalog = OneNode::default().catalog();
    assert_eq!(start(&catalog, &file("one", "")).await, ("one".into(), 0));
    assert_eq!(start(&catalog, &file("two", "")).await, ("two".into(), 0));
    assert_eq!(start(&catalog, &file("one", "")).await, ("two".into(), 1));
    catalog.delete_any_key("app").await.unwrap();
    assert_eq!(start(&catalog, &file("two", "")).await, (String::new(), 1));

    apply(
        &store_of(catalog.clone()),
        &file("one", ""),
        PlanOptions::default(),
    )
    .await;
    assert_eq!(start(&catalog, &file("one", "")).await, ("one".into(), 0));
    // A stale secret does not keep the file from disabling its key.
    assert_eq!(
        start(&catalog, &file("two", ", active: false")).await,
        (String::new(), 1)
    );
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_no_start_has_seen_stays_revoked() {
    let catalog = OneNode::default().catalog();
    for secret in ["one", "two"] {
        apply(
            &store_of(catalog.clone()),
            &file(secret, ""),
            PlanOptions::default(),
        )
        .await;
    }
    rotate(&catalog, "three").await;
    catalog.delete_any_key("app").await.unwrap();
    for secret in ["one", "two", "three"] {
        assert_eq!(start(&catalog, &file(secret, "")).await, (String::new(), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_enables_a_disabled_key_only_with_a_new_secret() {
    let (catalog, active) = (OneNode::default().catalog(), ", active: true");
    start(&catalog, &file("one", active)).await;
    catalog.set_key_active("app", false).await.unwrap();
    assert_eq!(
        start(&catalog, &file("one", active)).await,
        (String::new(), 1)
    );
    assert_eq!(
        start(&catalog, &file("two", active)).await,
        ("two".into(), 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_revocation_between_a_starts_plan_and_its_write_holds() {
    for how in ["rotate", "disable", "delete"] {
        let catalog = OneNode::default().catalog();
        start(&catalog, &file("one", "")).await;
        let store = starting(&catalog);
        let (plan, _) = plan_start(&store, &file("one", ", expires: 2100-01-01T00:00:00Z")).await;
        match how {
            "rotate" => rotate(&catalog, "two").await,
            "disable" => catalog.set_key_active("app", false).await.unwrap(),
            _ => catalog.delete_any_key("app").await.unwrap(),
        }
        store.apply(&plan, &AUTHOR).await;
        assert_ne!(working(&catalog).await, "one", "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_cannot_tell_changes_nothing_until_the_file_does() {
    let upgraded = Catalog::new(OneNode::default().coordinator_at(Level(6)), "us-east-1");
    // The hashes of this one were made with a key that it has lost.
    let node = OneNode::default();
    start(&node.catalog(), &file("one", "")).await;
    node.catalog().delete_any_key("app").await.unwrap();
    node.catalog()
        .registers()
        .remove("secret/session-tokens")
        .await
        .unwrap();

    for catalog in [upgraded, node.catalog()] {
        for _ in 0..2 {
            assert_eq!(start(&catalog, &file("one", "")).await, (String::new(), 1));
        }
        assert_eq!(start(&catalog, &file("two", "")).await, ("two".into(), 0));
    }
}

const GRANTS: &str = "
groups: {staff: {policies: [AmazonS3FullAccess]}}
users: {shop: {groups: [staff], policies: [AmazonS3ReadOnlyAccess]}}
keys: {app: {secret: secret-one, role: admin}}
roles:
  deploy:
    trust: {Statement: {Effect: Allow, Action: 'sts:AssumeRole', Principal: {AWS: 'arn:aws:iam::root:root'}}}
buckets:
  assets:
    policy: download
    lifecycle: [{Status: Enabled, Filter: {Prefix: tmp/}, Expiration: {Days: 7}}]
    tags: {team: web}
";

/// Takes away all that [`GRANTS`] gives, and the bucket's harmless tag.
const REVOCATIONS: &str = "
groups: {staff: {policies: [AmazonS3FullAccess]}}
users: {shop: {}}
keys: {app: {role: read-only}, other: {secret: secret-other, role: admin}}
buckets: {assets: {}}
";

/// Returns the changes that a start makes, and the fields that it withholds.
async fn changes_of_start(catalog: &Catalog, text: &str) -> (Vec<String>, usize) {
    let store = starting(catalog);
    let (plan, refused) = plan_start(&store, text).await;
    assert_eq!(store.apply(&plan, &AUTHOR).await, []);
    (in_words(&plan.report()), refused)
}

#[tokio::test(start_paused = true)]
async fn a_start_gives_back_no_right_and_no_expiry() {
    let grants = GRANTS.replace("arn:aws:iam::root:root", &iam_arn(ROOT_ACCOUNT, "root"));
    for is_by_command in [false, true] {
        let catalog = OneNode::default().catalog();
        let store = store_of(catalog.clone());
        match is_by_command {
            true => drop(apply(&store, &grants, PlanOptions::default()).await),
            false => assert_eq!(changes_of_start(&catalog, &grants).await.1, 0),
        }
        apply(&store, REVOCATIONS, pruning()).await;

        let harmless = vec!["update bucket assets: tags".to_owned()];
        assert_eq!(changes_of_start(&catalog, &grants).await, (harmless, 6));
        // Another field's new value does not bring them along.
        let tagged = grants.replace("team: web", "team: shop");
        assert_eq!(changes_of_start(&catalog, &tagged).await.1, 6);

        let reopened = tagged.replace("policy: download", "policy: public");
        let opens = vec!["update bucket assets: policy".to_owned()];
        assert_eq!(changes_of_start(&catalog, &reopened).await, (opens, 5));
        apply(&store, &grants, PlanOptions::default()).await;
        assert_eq!(changes_of_start(&catalog, &grants).await, (vec![], 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_bucket_returns_closed() {
    let (catalog, text) = (
        OneNode::default().catalog(),
        "buckets: {assets: {policy: download}}",
    );
    changes_of_start(&catalog, text).await;
    let bucket = catalog.require_bucket("assets").await.unwrap();
    catalog.delete_bucket(&bucket).await.unwrap();

    assert_eq!(changes_of_start(&catalog, text).await.1, 1);
    let missing = apply(&store_of(catalog), text, PlanOptions::default()).await;
    assert_eq!(missing, ["update bucket assets: policy"]);
}
