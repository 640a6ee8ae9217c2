//! Which keys can be deleted.

use super::*;
use ringfort_catalog::testing::OneNode;
use ringfort_replication::{CHECK_EVERY, Replicator};

/// At a site that is not paired.
async fn check(catalog: &Catalog, id: &str) -> Result<String, ApiError> {
    let replicator = Replicator::new(catalog.clone(), Default::default());
    let sites = Sites::new(catalog.clone(), replicator, CHECK_EVERY);
    account_unless_last(catalog, &sites, id).await
}

#[tokio::test(start_paused = true)]
async fn the_last_key_that_can_do_everything_stays() {
    let catalog = OneNode::default().catalog();
    let make = async |buckets: Option<&str>| {
        let new = NewKey {
            buckets: buckets.map(|name| vec![name.to_owned()]),
            ..NewKey::drawn(Role::Admin)
        };
        catalog.create_key(new).await.unwrap().id
    };
    let (all, of_one) = (make(None).await, make(Some("bucket")).await);
    assert!(check(&catalog, &all).await.is_err());
    assert!(check(&catalog, &of_one).await.is_ok());
    make(None).await;
    assert!(check(&catalog, &all).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_unknown_key_is_not_the_last_one_where_no_key_can_do_everything() {
    let catalog = OneNode::default().catalog();
    let unknown = "RFAAAAAAAAAAAAAAAAAA";
    assert!(check(&catalog, unknown).await.is_ok());
    let reader = NewKey::drawn(Role::ReadOnly);
    catalog.create_key(reader).await.unwrap();
    assert!(check(&catalog, unknown).await.is_ok());
}
