//! Changes the main bucket's default retention and its quota while clients work.

use super::key::DefaultRetention;
use super::{BucketPlan, MAIN, configure};
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use ringfort_admin_api::message::GetBucket;
use ringfort_admin_api::quota::{PutBucketQuota, QuotaInfo};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Sets the draws about quotas apart from the others of a seed.
const QUOTAS: u64 = 0x71_756f_7461;

/// Sets the seed's default retention when its time has come.
pub(super) async fn retain_by_default(
    run: Run<'_>,
    stop: &watch::Receiver<bool>,
) -> Result<(), String> {
    const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
        <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    if let Some(delay) = BucketPlan::of(run).retains_after
        && works_after(delay, stop).await
    {
        run.model.set_default_retention(DefaultRetention::InDoubt);
        configure(run, MAIN, "object-lock", Some(LOCK)).await?;
        run.model
            .set_default_retention(DefaultRetention::SinceMs(run.clients.now_ms()));
    }
    Ok(())
}

/// Lets the bucket reach its quota now and then, and ends with room to spare.
pub(super) async fn vary_quota(run: Run<'_>, stop: &watch::Receiver<bool>) -> Result<(), String> {
    let mut random = Random::new(mix(run.cluster.world.seed ^ QUOTAS));
    while run.settings.has(Feature::Quotas)
        && works_after(Duration::from_millis(random.between(500, 4_000)), stop).await
    {
        if tighten_quota(run, random.below(4)).await.is_ok() {
            sleep(Duration::from_millis(random.between(100, 1_000))).await;
        }
        loosen_quota(run).await?;
    }
    Ok(())
}

/// Leaves room for so many more versions.
pub(in crate::whole) async fn tighten_quota(run: Run<'_>, room: u64) -> Result<(), String> {
    let (admins, name) = (Admins::of(run.cluster), MAIN.to_owned());
    let usage = admins
        .call(GetBucket { name })
        .await?
        .usage
        .unwrap_or_default();
    admins.call(quota(usage.objects + room)).await.map(drop)
}

/// Each call sets a new value, so that it overwrites a change that is still in doubt.
pub(in crate::whole) async fn loosen_quota(run: Run<'_>) -> Result<(), String> {
    let request = || quota(1_000_000 + run.cluster.world.trace.elapsed_ms());
    Admins::of(run.cluster).insist(request).await.map(drop)
}

fn quota(objects: u64) -> PutBucketQuota {
    PutBucketQuota {
        name: MAIN.to_owned(),
        body: QuotaInfo {
            objects: Some(objects),
            bytes: None,
        },
    }
}

/// Waits, and returns whether the clients still work.
async fn works_after(delay: Duration, stop: &watch::Receiver<bool>) -> bool {
    let mut stop = stop.clone();
    timeout(delay, stop.wait_for(|it| *it)).await.is_err()
}
