//! A start applies a file, but brings back no secret that was replaced, disabled or deleted.

use super::*;
use ringfort_catalog::Catalog;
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
