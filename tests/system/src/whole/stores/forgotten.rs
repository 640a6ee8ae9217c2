//! Tells whether a link's alarm is true because the link has forgotten one of its copies.
//!
//! Below level 4, erasing a version erases all that names a copy with another ETag (docs/reference/upgrades.md). The link then
//! pauses the key without any fault, and `doctor` must say so. The key may go on by itself before the run's checks see it.

use super::contents::BucketClient;
use super::replication::{failing_keys, here, links};
use super::site::Site;
use crate::clients::client::Answer;
use crate::whole::exemption::Exemption;
use crate::whole::part::Run;
use http::Method;
use ringfort_admin_api::health::Finding;
use std::collections::BTreeSet;

/// Part of the error of a key that waits because of a version at the destination.
pub(super) const PAUSED: &str = "so it is paused";
/// Numbers the writes of a key.
const WRITE: &str = "x-amz-meta-write";

/// Whether the finding is about a link all of whose failing keys are paused by such copies at `site`.
///
/// # Errors
/// If either side cannot be read.
pub(super) async fn explains(run: Run<'_>, site: &Site, finding: &Finding) -> Result<bool, String> {
    if finding.code != "replication-keys-failing" {
        return Ok(false);
    }
    let links = links(run).await?;
    let link = links.iter().find(|it| {
        let (bucket, destination) = (&it.bucket, it.destination());
        (finding.what).contains(&format!(
            "of {bucket} cannot be replicated to {destination}:"
        ))
    });
    let Some(link) = link else {
        return Ok(false);
    };
    let keys = failing_keys(run, link).await?;
    for failing in &keys {
        let is_paused = failing.error.contains(PAUSED);
        if !is_paused || !has_copy(run, site, &link.bucket, &failing.key).await? {
            return Ok(false);
        }
    }
    Ok(!keys.is_empty() && Exemption::CopyForgottenAtOldLevel.excuses())
}

/// Whether the destination has a copy with another ETag whose version is gone here. Clients may be at work, but once this is
/// true, it stays true.
async fn has_copy(run: Run<'_>, site: &Site, bucket: &str, key: &str) -> Result<bool, String> {
    let (mut here, mut kept) = (here(run, bucket), BTreeSet::new());
    for entry in here.listing().await?.remove(key).unwrap_or_default() {
        let query = [("versionId", entry.id.as_str())];
        let head = here.ask(Method::HEAD, key, &query, &[], "").await?;
        kept.extend(head.header(WRITE).map(str::to_owned));
    }

    let mut there = BucketClient::new(&site.clients()?, bucket);
    let copies = there.listing().await?.remove(key).unwrap_or_default();
    for copy in copies.iter().filter(|it| it.object.is_some()) {
        let read = there.get(key, &[("versionId", copy.id.as_str())]).await?;
        let is_erased = read.header(WRITE).is_some_and(|it| !kept.contains(it));
        if is_erased && has_other_etag(run, (bucket, key), &read) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a copy is encrypted with KMS, or was sent in one request although its version has parts.
pub(super) fn has_other_etag(run: Run<'_>, (bucket, key): (&str, &str), copy: &Answer) -> bool {
    let multipart = run.model.multipart_bodies(bucket, key);
    let is_joined = !copy.etag().contains('-') && multipart.contains(&copy.body);
    is_joined || copy.header("x-amz-server-side-encryption") == Some("aws:kms")
}
