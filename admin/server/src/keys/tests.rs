//! Which keys can be deleted.

use super::*;
use ringfort_catalog::testing::OneNode;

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
    assert!(account_unless_last(&catalog, &all).await.is_err());
    assert!(account_unless_last(&catalog, &of_one).await.is_ok());
    make(None).await;
    assert!(account_unless_last(&catalog, &all).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_unknown_key_is_not_the_last_one_where_no_key_can_do_everything() {
    let catalog = OneNode::default().catalog();
    let unknown = "RFAAAAAAAAAAAAAAAAAA";
    assert!(account_unless_last(&catalog, unknown).await.is_ok());
    let reader = NewKey::drawn(Role::ReadOnly);
    catalog.create_key(reader).await.unwrap();
    assert!(account_unless_last(&catalog, unknown).await.is_ok());
}
