//! A new quota counts what was written just before it.

use super::client::{Client, as_root, request};
use ringfort_admin_api::quota::{PutAccountQuota, PutBucketQuota, QuotaInfo};
use ringfort_catalog::Role;
use std::time::Duration;
use tokio::time::sleep;

fn quota(objects: Option<u64>) -> QuotaInfo {
    QuotaInfo {
        objects,
        bytes: None,
    }
}

impl Client {
    async fn limit_bucket(&self, name: &str, objects: Option<u64>) {
        let (name, body) = (name.to_owned(), quota(objects));
        self.admin()
            .call(PutBucketQuota { name, body })
            .await
            .unwrap();
    }

    async fn limit_account(&self, name: &str, objects: Option<u64>) {
        let (name, body) = (name.to_owned(), quota(objects));
        self.admin()
            .call(PutAccountQuota { name, body })
            .await
            .unwrap();
    }
}

#[test]
fn a_quota_that_returns_counts_the_writes_in_between() {
    as_root(async |root| {
        root.must(request("PUT /dumps")).await;
        root.limit_bucket("dumps", Some(2)).await;
        root.must(request("PUT /dumps/one").body("x")).await;
        root.limit_bucket("dumps", None).await;
        root.must(request("PUT /dumps/two").body("x")).await;
        root.limit_bucket("dumps", Some(2)).await;
        let refused = root.send(request("PUT /dumps/three").body("x")).await;
        assert_eq!(refused.code(), "QuotaExceeded");
    });
}

#[test]
fn an_accounts_first_quota_counts_its_newest_bucket() {
    as_root(async |root| {
        let tenant = root.with_key("tenant", Role::Admin).await;
        root.limit_account("tenant", Some(9)).await;
        tenant.must(request("PUT /rented")).await;
        root.must(request("PUT /older")).await;
        root.must(request("PUT /older/one").body("x")).await;
        sleep(Duration::from_secs(1)).await;
        // This write makes the gateway cache the list of buckets.
        tenant.must(request("PUT /rented/key").body("x")).await;
        root.must(request("PUT /newest")).await;
        root.must(request("PUT /newest/two").body("x")).await;
        root.limit_account("root", Some(2)).await;
        // The gateway's knowledge of the quota expires, but not yet its list.
        sleep(Duration::from_millis(4_100)).await;
        let refused = root.send(request("PUT /older/three").body("x")).await;
        assert_eq!(refused.code(), "QuotaExceeded");
    });
}
