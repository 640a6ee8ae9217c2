//! Tells a load balancer whether this site takes writes.
//!
//! The leader does, unless every bucket of the pair says otherwise: buckets switch first, and the command may stop after that.

use crate::inventory::is_linked;
use crate::{SiteError, Sites};
use ringfort_catalog::Bucket;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::Instant;

/// Anybody may ask, so requests share an answer for this long.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct WritableCache {
    answer: Option<(Instant, Result<(), &'static str>)>,
    /// A bucket whose role agreed with the site's. While it does, no other is read.
    witness: Option<BucketName>,
}

impl Sites {
    /// Checks that clients should write to this site.
    ///
    /// # Errors
    /// Why not, in words for strangers.
    #[boxed]
    pub async fn check_writable(&self) -> Result<(), &'static str> {
        let mut cache = self.shared.writable.lock().await;
        if let Some((_, answer)) = cache.answer.filter(|it| it.0.elapsed() < ANSWER_AGE_MAX) {
            return answer;
        }
        let answer = match self.takes_writes(&mut cache.witness).await {
            Ok(true) => Ok(()),
            Ok(false) => Err("the other site takes the writes"),
            Err(_) => Err("cannot read which site leads: see `ringfort doctor`"),
        };
        cache.answer = Some((Instant::now(), answer));
        answer
    }

    async fn takes_writes(&self, witness: &mut Option<BucketName>) -> Result<bool, SiteError> {
        // Without a layout, every site looks unpaired.
        self.catalog.level().ok_or(SiteError::Busy)?;
        let Some(pairing) = self.pairing().await? else {
            return Ok(true);
        };
        let has_role = |bucket: &Bucket, leads: bool| match leads {
            true => is_linked(bucket) && !bucket.is_demoted(),
            false => bucket.follows_site(),
        };
        let leads = pairing.is_leading;
        if let Some(name) = witness.as_ref()
            && let Some(bucket) = self.catalog.bucket_fresh(name).await?
            && has_role(&bucket, leads)
        {
            return Ok(leads);
        }
        let buckets = self.catalog.list_buckets().await?;
        let find = |leads| buckets.iter().find(|it| has_role(it, leads));
        *witness = find(leads).map(|it| it.name.clone());
        let is_overruled = witness.is_none() && find(!leads).is_some();
        Ok(leads != is_overruled)
    }
}
