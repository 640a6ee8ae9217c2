//! Does what a refused switch says, and nothing else. The next try must then get further.

use super::ends::End;
use super::{BUCKET, UNDONE};
use crate::whole::stores::commands::repeat;
use http::Method;
use ringfort_admin_api::replication::LinkAction;
use ringfort_admin_api::rewrite::{
    GetRewrites, PostRewrite, RewriteKind, RewriteState, StartRewrite,
};
use ringfort_admin_api::site::SITE_REMOTE;
use std::collections::BTreeSet;

const KMS_DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
/// How a refusal names the keys that differ.
pub(super) const NAMES_KEYS: &str = "keys such as";

/// Returns the keys that a client has to write again, because their kept copies are held.
pub(super) async fn follow_remedy(
    (leader, follower): (&End, &End),
    why: &str,
) -> Result<BTreeSet<String>, String> {
    let advice = why.split_once(NAMES_KEYS).unwrap_or_default().1;
    let command = advice.split('`').nth(1).unwrap_or_default();
    match command.split(' ').skip(1).collect::<Vec<_>>()[..] {
        ["replication", "unsent", bucket, "--erased"] => {
            let mut copies = follower.select_unsent(bucket, true, true).await?;
            copies.retain(|it| it.error.is_some() && advice.contains(&it.key));
            return Ok(copies.into_iter().map(|it| it.key).collect());
        }
        // A promotion has brought the bad version back.
        ["replication", "repair", BUCKET] if advice.contains(UNDONE) => {
            let mut bucket = leader.bucket();
            let versions = bucket.listing().await?.remove(UNDONE).unwrap_or_default();
            for bad in versions.iter().skip(1) {
                bucket.delete_version(UNDONE, &bad.id).await?;
            }
        }
        ["replication", "repair", bucket] => {
            leader
                .admins
                .change_link_to(bucket, SITE_REMOTE, LinkAction::Repair)
                .await?;
        }
        ["rewrite", "encrypt", bucket, "--wait"] => {
            rewrite(follower, bucket, RewriteKind::Encrypt).await?
        }
        ["rewrite", "encrypt", bucket, "--reencrypt", "--wait"] => {
            for end in [leader, follower] {
                let mut client = if bucket == BUCKET {
                    end.bucket()
                } else {
                    end.main()
                };
                client
                    .send(Method::PUT, "", &[("encryption", "")], &[], KMS_DEFAULT)
                    .await?;
            }
            rewrite(leader, bucket, RewriteKind::Reencrypt).await?;
            rewrite(follower, bucket, RewriteKind::Reencrypt).await?;
        }
        _ => {}
    }
    Ok(BTreeSet::new())
}

/// `ringfort rewrite --wait`.
pub(super) async fn rewrite(end: &End, bucket: &str, action: RewriteKind) -> Result<(), String> {
    let request = || PostRewrite {
        body: StartRewrite {
            action,
            bucket: Some(bucket.to_owned()),
        },
    };
    end.admins.insist(request).await?;
    repeat(async || {
        let mut open = end.admins.call(GetRewrites {}).await?.rewrites;
        open.retain(|it| {
            it.bucket == bucket && matches!(it.state, RewriteState::Waiting | RewriteState::Running)
        });
        open.pop()
            .map_or(Ok(()), |it| Err(format!("a rewrite does not end: {it:?}")))
    })
    .await
}
