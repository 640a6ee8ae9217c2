//! All that clients and operators can read of a whole site. It asks S3, IAM and the admin API, and never the pair's own comparison.

use super::super::ends::End;
use super::super::view::{Question, View, document, outcome};
use super::call::{ACCOUNTS, Call, SHARED, client, get_json, owner_of};
use super::iam;
use crate::clients::cluster::AccessKey;
use crate::clients::document::Element;
use crate::whole::stores::contents::BucketClient;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct SiteView {
    pub(super) buckets: BTreeMap<String, View>,
    /// Questions about accounts, identities and keys. One about something that is absent has no entry.
    pub(super) identities: BTreeMap<String, String>,
}

impl SiteView {
    /// `keys`: all that clients have ever had.
    pub(super) async fn read(end: &End, keys: &[AccessKey]) -> Result<Self, String> {
        let mut site = Self::default();
        for name in bucket_names(end).await? {
            let bucket = client(end, owner_of(&name), &name);
            let mut view = View::of_bucket(bucket, &BTreeSet::new()).await?;
            let info = get_json(end, &format!("/buckets/{name}")).await?;
            for field in ["owner", "quota", "rate_limit", "compression"] {
                view.add(Question::Setting(field), &info[field].to_string());
            }
            let feed = get_json(end, &format!("/buckets/{name}/feed")).await?;
            view.add(Question::Setting("feed"), &feed["is_enabled"].to_string());
            site.buckets.insert(name, view);
        }
        for reads in iam::reads() {
            for (number, call) in reads.into_iter().enumerate() {
                let answer = call.send(end).await?;
                if answer.status() != 404 {
                    site.identities.insert(call.body, document(&answer));
                } else if number == 0 {
                    break;
                }
            }
        }
        for key in items(&get_json(end, "/keys").await?, "keys") {
            // Each site records the uses that it has served.
            let mut key = serde_json::json!(key);
            key["last_used_ms"].take();
            key["unused_since_ms"].take();
            site.identities
                .insert(format!("key {}", key["access_key"]), key.to_string());
        }
        for user in items(&get_json(end, "/identities/root").await?, "users") {
            site.identities.insert(
                format!("user {}", user["name"]),
                user["is_disabled"].to_string(),
            );
        }
        for account in items(&get_json(end, "/accounts").await?, "accounts") {
            for field in ["quota", "rate_limit"] {
                let limits = account[field].as_object().into_iter().flatten();
                for (unit, limit) in limits.filter(|it| !it.1.is_null()) {
                    site.identities.insert(
                        format!("{field} of {} in {unit}", account["name"]),
                        limit.to_string(),
                    );
                }
            }
        }
        for (number, key) in keys.iter().enumerate() {
            let mut bucket = BucketClient::new(&end.clients.with_key(key.clone()), SHARED);
            let answer = bucket.read("", &[("max-keys", "1")]).await?;
            if answer.code() != "InvalidAccessKeyId" {
                site.identities
                    .insert(format!("access {number} with {}", key.id), outcome(&answer));
            }
        }
        Ok(site)
    }

    pub(super) fn has_account_quota(&self) -> bool {
        self.identities.keys().any(|it| it.starts_with("quota of "))
    }
}

/// As both accounts list them.
pub(super) async fn bucket_names(end: &End) -> Result<BTreeSet<String>, String> {
    let mut names = BTreeSet::new();
    for account in ACCOUNTS {
        let line = format!("GET /s3?x-account={account}");
        let listed = Element::parse(&Call::admin(&line).demand(end).await?.body)?;
        let buckets = listed.all("Buckets").flat_map(|it| it.all("Bucket"));
        names.extend(buckets.map(|it| it.text_of("Name").to_owned()));
    }
    Ok(names)
}

/// The buckets whose quotas refuse one more byte. The upload has a wrong checksum, so it stores nothing.
pub(super) async fn full_buckets(end: &End) -> Result<BTreeSet<String>, String> {
    let mut full = BTreeSet::new();
    for name in bucket_names(end).await? {
        let upload = Call::s3(owner_of(&name), &format!("PUT /{name}/room"))
            .header("x-amz-checksum-crc32", "AAAAAA==")
            .body("x");
        if upload.send(end).await?.code() == "QuotaExceeded" {
            full.insert(name);
        }
    }
    Ok(full)
}

pub(super) fn items<'a>(answer: &'a Value, field: &str) -> &'a [Value] {
    answer[field]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default()
}
