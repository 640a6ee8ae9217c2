//! A planned switch of a pair changes nothing that clients read of objects, or it is refused.

mod acls;
mod fitness;
mod handover;
mod imported;
mod kept;
mod lifecycle;
mod locks;
mod refusals;
mod rollback;
mod settings;

use super::*;
use ringfort_admin_api::failover::{
    HandoverOutcome, PostHandover, PostPromotion, PostUnsentPage, RoleChange, UnsentChange,
    UnsentRequest,
};
use ringfort_admin_api::site::{AddSite, ExistingItems, InviteSite, SiteOptions};

const WITH_ACLS: &str = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
const MISTYPED_KEY: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>typo</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

pub(super) async fn pair(leader: &Site, follower: &Site) {
    pair_with(leader, follower, false).await;
}

async fn pair_with(leader: &Site, follower: &Site, version_deletes: bool) {
    begin_pair(leader, follower, version_deletes).await;
    settle(leader).await;
}

async fn begin_pair(leader: &Site, follower: &Site, version_deletes: bool) {
    let request = invite(follower, version_deletes).await;
    leader.gateway().sites().add(&request).await.unwrap();
}

/// Returns the request with which a leader accepts the invitation.
pub(super) async fn invite(follower: &Site, version_deletes: bool) -> AddSite {
    let request = InviteSite {
        existing: Some(ExistingItems::Keep),
    };
    let invited = follower.gateway().sites().invite(&request).await.unwrap();
    AddSite {
        requires_schedule: false,
        invitation: Some(invited.invitation),
        options: SiteOptions {
            peer_url: "http://follower.test".to_owned(),
            own_url: "http://leader.test".to_owned(),
            version_deletes,
            ..SiteOptions::default()
        }
        .into(),
    }
}

pub(super) async fn settle(leader: &Site) {
    leader.gateway().sites().sync().await.unwrap();
    leader.catch_up().await;
}

fn all(force: bool) -> RoleChange {
    RoleChange {
        all: true,
        force,
        ..RoleChange::default()
    }
}

/// Returns the warnings. The error is the refusal.
async fn switch(leader: &Site, force: bool) -> Result<Vec<String>, String> {
    switch_with(leader, all(force)).await
}

async fn switch_with(leader: &Site, request: RoleChange) -> Result<Vec<String>, String> {
    let (admin, mut last) = (leader.cluster.admin(0), None);
    for _ in 0..30 {
        let body = request.clone();
        let handover = admin.call(PostHandover { body }).await.unwrap();
        if handover.is_refused || handover.outcome == HandoverOutcome::Done {
            return handover.why.map_or(Ok(handover.warnings), Err);
        }
        last = handover.why;
        pass_seconds(1).await;
    }
    panic!("{last:?}");
}

async fn expect_refusal(leader: &Site, words: &[&str]) {
    let why = switch(leader, false).await.unwrap_err();
    assert!(words.iter().all(|it| why.contains(it)), "{why}");
}

async fn promote(follower: &Site) {
    let request = PostPromotion { body: all(false) };
    follower.cluster.admin(0).call(request).await.unwrap();
}

/// The keys of the unsent changes, or of the kept copies, which it discards.
async fn unsent(follower: &Site, erased: bool) -> Result<Vec<String>, String> {
    let mut changes = list_unsent(follower, erased, None).await?;
    if erased {
        changes = list_unsent(follower, erased, Some(&changes)).await?;
    }
    Ok(changes.into_iter().map(|it| it.key).collect())
}

/// Discards what is `saved`.
async fn list_unsent(
    follower: &Site,
    erased: bool,
    saved: Option<&[UnsentChange]>,
) -> Result<Vec<UnsentChange>, String> {
    let (mut changes, mut after) = (Vec::new(), None);
    loop {
        let (bucket, body) = (
            "bucket".to_owned(),
            UnsentRequest {
                after,
                discard: saved.is_some(),
                erased,
                saved: saved.map(|all| all.iter().map(|it| it.receipt.clone()).collect()),
                ..UnsentRequest::default()
            },
        );
        let page = follower
            .cluster
            .admin(0)
            .call(PostUnsentPage { bucket, body })
            .await;
        let page = page.map_err(|it| it.to_string())?;
        changes.extend(page.changes);
        after = page.next;
        if after.is_none() {
            return Ok(changes);
        }
    }
}

async fn erase(site: &Site, key: &str, id: &str) {
    site.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
        .await;
}

async fn is_public(site: &Site, key: &str) -> bool {
    site.read(&format!("{key}?acl")).await.contains("AllUsers")
}

async fn set_acl(site: &Site, key: &str, acl: &str) {
    site.send_with(&format!("PUT /bucket/{key}?acl"), &[("x-amz-acl", acl)], "")
        .await;
}

async fn set_default_retention(site: &Site, years: u32) {
    let lock = format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>{years}</Years></DefaultRetention></Rule></ObjectLockConfiguration>"
    );
    site.send("PUT /bucket?object-lock", &lock).await;
}
