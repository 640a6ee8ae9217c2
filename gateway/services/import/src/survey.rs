//! Compares a bucket's listings before a pass changes anything in it.
//!
//! A source on the wrong volume, or one that was restored from a backup, truthfully denies having what it lacks. Only the whole
//! picture tells that from the work of its clients.

use crate::attributes;
use crate::error::WorkError;
use crate::job::Goal;
use crate::losses::{LossSuspicion, LossTally, is_much, losses};
use crate::origin::Continuity;
use crate::pass::Pass;
use crate::progress::item;
use crate::walk::{BucketWalk, KeyPairs};
use futures_util::FutureExt as _;
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_catalog::Bucket;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How many versions a walk may lose: as many as the survey has seen. The source may change in between.
#[derive(Default)]
pub(crate) struct LossBudget {
    pub(crate) continuity: Continuity,
    total: u64,
    left: AtomicU64,
    refused: AtomicU64,
    /// Why the walk may lose nothing, if the losses wait for consent.
    pub(crate) refusal: Option<String>,
}

impl LossBudget {
    pub(crate) fn take(&self, count: u64) -> bool {
        let take = |left: u64| left.checked_sub(count);
        let taken = self
            .left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if taken.is_err() {
            self.refused.fetch_add(count, Ordering::Relaxed);
        }
        taken.is_ok()
    }

    /// Allows no more losses, because a deletion hold has begun since the survey.
    pub(crate) fn withdraw(&self) {
        self.left.store(0, Ordering::Relaxed);
    }

    /// Says what the walk has left for a later pass.
    pub(crate) fn item(&self, goal: Goal) -> Option<ImportItem> {
        if let Some(why) = &self.refusal {
            return Some(item(ImportSeverity::Failed, why.as_str()));
        }
        let refused = self.refused.load(Ordering::Relaxed);
        let severity = if goal != Goal::Sync || self.total > 0 && is_much(refused, self.total) {
            ImportSeverity::Failed
        } else {
            ImportSeverity::Note
        };
        let message = format!(
            "the source has lost {refused} versions during the pass: they stay here until the next one"
        );
        (refused > 0).then(|| item(severity, message))
    }
}

impl Pass {
    /// Losses that lack the operator's consent get no budget. Fails if they also show that the source cannot be trusted.
    pub(crate) async fn survey(
        self: &Arc<Self>,
        bucket: &Arc<Bucket>,
        continuity: Continuity,
        has_lock: bool,
    ) -> Result<LossBudget, WorkError> {
        // The deployment's id proves that a volume is the same, and no client has seen the copy.
        if self.job.is_from_volume() {
            return Ok(LossBudget {
                left: AtomicU64::new(u64::MAX),
                ..LossBudget::default()
            });
        }
        let tally = LossTally::new(bucket.name.as_str());
        // A bucket cannot lose its object lock, but another one may have taken its place.
        let may_have_locks = bucket.versioning != Versioning::Unversioned
            && (has_lock || continuity != Continuity::Same);
        let local = Some(Arc::clone(bucket));
        let walk = BucketWalk::new(
            self,
            &bucket.name,
            local,
            Default::default(),
            LossBudget::default(),
        );
        let count = |pairs| {
            self.count_losses(bucket, pairs, (continuity, may_have_locks), tally)
                .boxed()
        };
        let tally = walk.with_listings(None, count).await?;
        let copies = continuity == Continuity::Same && tally.allows_copying();
        let codes = &self.consent.deletions;
        let has_consent = codes.iter().any(|it| tally.is_covered_by(*it));
        let mut refusal = tally.refusal(copies).filter(|_| !has_consent);
        if tally.lost > 0
            && let Some(hold) = self.worker.catalog.coordinator().deletion_hold().await
        {
            let lost = tally.lost;
            refusal = Some(format!(
                "the source lacks {lost} of the versions here, but {hold}. Then repeat the command"
            ));
        }
        let (left, refusal) = match refusal {
            Some(why) if copies => (0, Some(why)),
            Some(why) => return Err(WorkError::Rejected(why)),
            None => (tally.lost, None),
        };
        Ok(LossBudget {
            continuity,
            total: tally.total,
            left: AtomicU64::new(left),
            refused: AtomicU64::new(0),
            refusal,
        })
    }

    async fn count_losses(
        &self,
        bucket: &Bucket,
        mut pairs: KeyPairs,
        (continuity, may_have_locks): (Continuity, bool),
        mut tally: LossTally,
    ) -> Result<LossTally, WorkError> {
        while (pairs.has_more_here().await? || tally.needs_whole_listing())
            && let Some(pair) = pairs.next().await?
        {
            tally.add_key(&pair.source, &pair.local);
            for (version, mut doubt) in losses(&pair.source, &pair.local, continuity) {
                if may_have_locks
                    && doubt.is_none()
                    && let Some(key) = ObjectKey::parse(&pair.key)
                {
                    let history = self.worker.objects.history(bucket, &key);
                    let head = history.head(version.position).await?;
                    let until_ms = head.map_or(0, |it| attributes::locked_until_ms(&it.extensions));
                    doubt = (until_ms > self.worker.now_ms()).then_some(LossSuspicion::Locked);
                }
                tally.add_loss(&pair.key, version, doubt);
            }
        }
        Ok(tally)
    }
}
