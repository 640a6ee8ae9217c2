//! The steps of a refused switch that are no command. The operator takes the buckets and keys from the refusal's words.

use super::ailments;
use super::ends::End;
use super::refusals::type_in;
use crate::clients::client::Answer;
use crate::clients::document::Element;
use crate::whole::cluster::Cluster;
use crate::whole::stores::commands::repeat;
use http::Method;
use ringfort_admin_api::damage::{DamageQuery, PostDamageList};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::quota::GetAccounts;
use ringfort_admin_api::snapshot::GetSnapshots;
use ringfort_bench::encode::component;
use ringfort_wire::task::boxed;

/// How a refusal names the keys that differ.
pub(super) const NAMES_KEYS: &str = "keys such as ";
const KMS_DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
const LOCK_ENABLED: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

/// One of the reasons that a refusal gives.
struct Reason<'a> {
    bucket: &'a str,
    account: &'a str,
    keys: Vec<String>,
}

/// `sites`: the leader and the follower. A step that nothing here knows is an error.
#[boxed(?Send)]
pub(super) async fn carry_out(
    cluster: &Cluster,
    sites: [&End; 2],
    step: &str,
    why: &str,
) -> Result<(), String> {
    let [leader, follower] = sites;
    if step.contains("delete those keys again") {
        for Reason { bucket, keys, .. } in reasons(why, " versions, for") {
            for key in keys {
                send(leader, Method::DELETE, &object_path(bucket, &key), "").await?;
            }
        }
    } else if step.contains("tags and ACLs again") {
        for Reason { bucket, keys, .. } in reasons(why, "tags or ACLs") {
            for version in version_paths(leader, bucket, Some(&keys)).await? {
                set_again(leader, &format!("{version}&tagging")).await?;
                set_again(leader, &format!("{version}&acl")).await?;
            }
        }
    } else if step.contains("KMS key the bucket's default") {
        for Reason { bucket, .. } in reasons(why, NAMES_KEYS) {
            send(
                leader,
                Method::PUT,
                &format!("s3/{bucket}?encryption"),
                KMS_DEFAULT,
            )
            .await?;
            leader.sync_site(false).await?;
            for end in sites {
                type_in(
                    cluster,
                    end,
                    &format!("ringfort rewrite encrypt {bucket} --reencrypt --wait"),
                )
                .await?;
            }
        }
    } else if step.contains("correct the bucket's default encryption") {
        for Reason { bucket, .. } in reasons(why, "KMS key is unusable") {
            let path = format!("s3/{bucket}?encryption");
            send(leader, Method::PUT, &path, KMS_DEFAULT).await?;
        }
        leader.sync_site(false).await?;
    } else if let Some(bucket) = between(step, "enable object lock for ", ".") {
        let path = format!("s3/{bucket}?object-lock");
        send(leader, Method::PUT, &path, LOCK_ENABLED).await?;
    } else if step.contains("raise the quota") {
        for Reason {
            bucket, account, ..
        } in reasons(why, "quota is exhausted")
        {
            send(
                leader,
                Method::PUT,
                &format!("buckets/{bucket}/quota"),
                "{}",
            )
            .await?;
            send(
                leader,
                Method::PUT,
                &format!("accounts/{account}/quota"),
                "{}",
            )
            .await?;
        }
    } else if step.contains("raise or remove that quota") {
        for Reason { account, .. } in reasons(why, "quota is exhausted") {
            if has_quota(follower, account).await? && !has_quota(leader, account).await? {
                let path = format!("accounts/{account}/quota");
                send(follower, Method::PUT, &path, "{}").await?;
            }
        }
    } else if let Some(account) = between(step, "remove account/", ".") {
        send(
            follower,
            Method::PUT,
            &format!("accounts/{account}/quota"),
            "{}",
        )
        .await?;
        send(
            follower,
            Method::PUT,
            &format!("accounts/{account}/limit"),
            "{}",
        )
        .await?;
    } else if let Some(bucket) = between(step, "what you need from bucket/", ",") {
        delete_bucket(follower, bucket).await?;
    } else if step.contains("`ringfort site sync` reports") {
        type_in(cluster, leader, "ringfort site sync").await?;
    } else if let Some(command) = between(step, "Otherwise run `", "`") {
        // The clients know only the leader's secret of a key.
        type_in(cluster, leader, command).await?;
    } else if step.contains("or wait until they end") {
        // For a version that the leader has erased, the operator waits. If that retention outlasts the run, only a waiver is left.
        for Reason { bucket, keys, .. } in reasons(why, "other locks") {
            for version in version_paths(leader, bucket, Some(&keys)).await? {
                let path = format!("{version}&retention");
                let held = send(follower, Method::GET, &path, "").await?;
                let retention = String::from_utf8_lossy(&held.body);
                if retention.contains("<Mode>COMPLIANCE") {
                    send(leader, Method::PUT, &path, &retention).await?;
                }
            }
        }
    } else if step.contains("mend what `ringfort doctor` and") {
        // Anything else is a fault of the seed, which ends by itself.
        ailments::make_room(cluster, follower).await?;
    } else if step.contains("state its value") {
        ailments::copy_settings(sites, why).await?;
    } else if step.contains("the leader has erased some") {
        give_up_erased(cluster, sites).await?;
    } else if step.contains("shows lost metadata") {
        // Only bodies rot in every replica.
    } else if step.contains("every process that serves S3") {
        // A gateway that a fault has killed reports again soon after its start.
    } else {
        return Err(format!(
            "the operator cannot follow \"{step}\", after: {why}"
        ));
    }
    Ok(())
}

/// Accepts the follower's losses of versions that the leader no longer has, and discards those.
async fn give_up_erased(cluster: &Cluster, [leader, follower]: [&End; 2]) -> Result<(), String> {
    let list = || PostDamageList {
        body: DamageQuery::default(),
    };
    for lost in follower.admins.insist(list).await?.versions {
        let (bucket, key, id) = (&lost.bucket, &lost.key, &lost.version_id);
        let path = format!("{}&versionId={id}", object_path(bucket, key));
        if send(leader, Method::HEAD, &path, "").await?.status() != 404 {
            continue;
        }
        let key = quoted(key);
        for words in [
            format!("damage accept --bucket {bucket} --key {key} --version-id {id}"),
            format!("replication unsent {bucket} --erased --locks --discard"),
            format!("replication unsent {bucket} --erased --fetch FOLDER --discard"),
        ] {
            type_in(cluster, follower, &format!("ringfort {words}")).await?;
        }
    }
    Ok(())
}

/// The reasons that contain these words.
fn reasons<'a>(why: &'a str, words: &str) -> Vec<Reason<'a>> {
    let parse = |reason: &'a str| {
        let keys = between(reason, NAMES_KEYS, " (account").unwrap_or("[]");
        Some(Reason {
            bucket: reason.split_once(':')?.0,
            account: between(reason, "(account ", ")")?,
            keys: serde_json::from_str(keys).ok()?,
        })
    };
    why.split("; ")
        .filter(|it| it.contains(words))
        .filter_map(parse)
        .collect()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

async fn has_quota(end: &End, account: &str) -> Result<bool, String> {
    let accounts = end.admins.insist(|| GetAccounts {}).await?.accounts;
    let found = accounts.iter().find(|it| it.name == account);
    Ok(found.is_some_and(|it| it.quota.objects.or(it.quota.bytes).is_some()))
}

async fn set_again(end: &End, path: &str) -> Result<(), String> {
    let read = send(end, Method::GET, path, "").await?;
    if read.status().is_success() {
        send(end, Method::PUT, path, &String::from_utf8_lossy(&read.body)).await?;
    }
    Ok(())
}

async fn delete_bucket(end: &End, bucket: &str) -> Result<(), String> {
    let request = || GetSnapshots {
        name: bucket.to_owned(),
    };
    let snapshots = end.admins.insist(request).await?.snapshots;
    let mut paths = Vec::from_iter(
        snapshots
            .iter()
            .map(|it| format!("buckets/{bucket}/snapshots/{}", it.name)),
    );
    paths.push(format!("s3/{bucket}?policy"));
    paths.extend(version_paths(end, bucket, None).await?);
    paths.push(format!("buckets/{bucket}"));
    for path in paths {
        send(end, Method::DELETE, &path, "").await?;
    }
    Ok(())
}

/// Of these keys, or of all.
async fn version_paths(
    end: &End,
    bucket: &str,
    keys: Option<&[String]>,
) -> Result<Vec<String>, String> {
    let listed = send(end, Method::GET, &format!("s3/{bucket}?versions"), "").await?;
    let mut versions = Element::parse(&listed.body)?.children;
    versions.retain(|it| {
        it.child("Key")
            .is_some_and(|key| keys.is_none_or(|all| all.contains(&key.text)))
    });
    let path = |it: &Element| {
        format!(
            "{}&versionId={}",
            object_path(bucket, it.text_of("Key")),
            it.text_of("VersionId")
        )
    };
    Ok(versions.iter().map(path).collect())
}

fn object_path(bucket: &str, key: &str) -> String {
    format!("s3/{bucket}?x-key={}", component(key))
}

/// The next try at the switch shows whether it has helped.
async fn send(end: &End, method: Method, path: &str, body: &str) -> Result<Answer, String> {
    repeat(async || end.admins.send(&method, path, body).await).await
}
