//! Tells a load balancer whether this site takes writes.
//!
//! The leader does, unless every bucket of the pair says otherwise: buckets switch first, and the command may stop after that.
//! A site that was rolled back never does: it lacks acknowledged writes and revocations, and copies nothing.

use crate::inventory::is_linked;
use crate::{SiteError, Sites};
use ringfort_catalog::Bucket;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::Instant;

/// Anybody may ask, so requests share an answer for this long.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(250);

type Answer = Result<(), &'static str>;

#[derive(Default)]
pub(crate) struct WritableCache {
    answer: Option<(Instant, Answer)>,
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
        let answer = self.takes_writes(&mut cache.witness).await;
        let answer = answer.unwrap_or(Err("cannot read which site leads: see `ringfort doctor`"));
        cache.answer = Some((Instant::now(), answer));
        answer
    }

    async fn takes_writes(&self, witness: &mut Option<BucketName>) -> Result<Answer, SiteError> {
        let Some(pairing) = self.pairing().await? else {
            return Ok(Ok(()));
        };
        if pairing.is_rolled_back {
            return Ok(Err("this site needs an operator: see `ringfort doctor`"));
        }
        let answer = |leads: bool| leads.then_some(()).ok_or("the other site takes the writes");
        let has_role = |bucket: &Bucket, leads: bool| match leads {
            true => is_linked(bucket) && !bucket.is_demoted(),
            false => bucket.follows_site(),
        };
        let leads = pairing.is_leading;
        if let Some(name) = witness.as_ref()
            && let Some(bucket) = self.catalog.recorded_bucket(name).await?
            && has_role(&bucket, leads)
        {
            return Ok(answer(leads));
        }
        let buckets = self.catalog.list_recorded_buckets().await?;
        let find = |leads| buckets.iter().find(|it| has_role(it, leads));
        *witness = find(leads).map(|it| it.name.clone());
        let is_overruled = witness.is_none() && find(!leads).is_some();
        Ok(answer(leads != is_overruled))
    }
}
