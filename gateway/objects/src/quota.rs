//! Enforces the quotas of buckets and of the accounts that own them.
//!
//! The storage nodes count the usage. A gateway that handles writes fetches that count every few seconds, and adds its own recent
//! writes (see `ledger`). Before refusing a write, the gateway fetches the count again, because another gateway may have freed
//! space.
//!
//! A write reserves its space during the commit, because only then is it known which object the write replaces.

mod ledger;

pub(crate) use ledger::UsageDelta;

use crate::{Objects, metrics};
use ledger::Ledger;
use parking_lot::Mutex;
use ringfort_catalog::{Bucket, Catalog, CatalogError, Quota, Sighting};
use ringfort_coordinator::{BucketRef, Proposed, WriteError};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::Usage;
use ringfort_wire::task::spawn_boxed;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a usage figure or an account's quota is cached before it is refreshed.
const CACHE_TTL: Duration = Duration::from_secs(5);
/// How recent a usage figure must be to justify refusing a write. An older figure is refreshed before the write is refused.
const REFUSAL_CACHE_TTL: Duration = Duration::from_secs(1);
/// How long a write waits for a quota or the current usage to be looked up. A lookup that hangs must not block writes.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// How many buckets and accounts are remembered.
const CACHE_ENTRIES_MAX: usize = 10_000;

/// The bucket or account that a quota applies to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum QuotaScope {
    Bucket(BucketId),
    Account(String),
}

/// The known usage of one bucket or account.
#[derive(Debug, Default)]
struct ScopeUsage {
    ledger: Mutex<Ledger>,
    /// Held while the storage nodes are asked for the usage, so that only one such query runs at a time.
    counting: tokio::sync::Mutex<()>,
    /// The buckets that this gateway has written to, with the time of the last write. Used only for account quotas, because the
    /// cached list of buckets may lack a new bucket.
    written_to: Mutex<HashMap<BucketId, (BucketRef, Instant)>>,
}

/// An account's quota as of its last lookup.
#[derive(Clone, Copy, Debug)]
struct CachedQuota {
    quota: Quota,
    at: Instant,
}

/// A cached list of all buckets.
#[derive(Clone)]
struct BucketListing {
    began: Instant,
    ended: Instant,
    buckets: Arc<Vec<Arc<Bucket>>>,
}

/// The quotas that a gateway enforces.
pub(crate) struct Quotas {
    catalog: Catalog,
    held: Mutex<HashMap<QuotaScope, Arc<ScopeUsage>>>,
    accounts: Mutex<HashMap<String, CachedQuota>>,
    listed: tokio::sync::Mutex<Option<BucketListing>>,
}

/// One quota that a write must respect.
#[derive(Clone)]
struct QuotaLimit {
    quota: Quota,
    holder: QuotaScope,
    held: Arc<ScopeUsage>,
    bucket: BucketRef,
    /// Set if the usage is fresh, so that a refusal is final and `doctor` must learn of it.
    reports_to: Option<Arc<Quotas>>,
}

/// The share of quota that one write reserves. Unless it is [kept](QuotaReservation::keep_if), it is released on drop.
#[derive(Default)]
pub(crate) struct QuotaReservation {
    limits: Vec<QuotaLimit>,
    taken: Mutex<UsageDelta>,
}

impl Quotas {
    pub(crate) fn new(catalog: Catalog) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            held: Mutex::default(),
            accounts: Mutex::default(),
            listed: tokio::sync::Mutex::default(),
        })
    }

    /// Returns an empty reservation against the quotas of a bucket and its owner.
    pub(crate) async fn reservation(self: &Arc<Self>, bucket: &Bucket) -> QuotaReservation {
        let mut limits = Vec::new();
        let account = self.of_account(&bucket.owner).await;
        let of_bucket = QuotaScope::Bucket(bucket.reference.id);
        let of_account = QuotaScope::Account(bucket.owner.clone());
        for (quota, holder) in [(bucket.quota, of_bucket), (account, of_account)] {
            if !quota.is_none() {
                let held = self.held(&holder);
                if matches!(holder, QuotaScope::Account(_)) {
                    let written = (bucket.reference, Instant::now());
                    held.written_to.lock().insert(bucket.reference.id, written);
                }
                limits.push(QuotaLimit {
                    quota,
                    holder,
                    held,
                    bucket: bucket.reference,
                    reports_to: None,
                });
            } else if let Some(held) = self.held.lock().get(&holder) {
                // The quota has been removed, so nothing records this write. The next quota needs a new count.
                held.ledger.lock().expire();
            }
        }

        for limit in &limits {
            // Unboxed, this large future would enlarge the future of every write, although most writes have no quota.
            Box::pin(self.refresh(limit)).await;
        }
        QuotaReservation {
            limits,
            taken: Mutex::default(),
        }
    }

    /// Like [`Quotas::reservation`], but first refreshes whatever may be stale. Used before refusing a write.
    pub(crate) async fn fresh_reservation(self: &Arc<Self>, bucket: &Bucket) -> QuotaReservation {
        // If the lookup times out, the cached quota remains in effect.
        drop(timeout(LOOKUP_TIMEOUT, self.look_up(&bucket.owner)).await);
        let mut room = self.reservation(bucket).await;
        for limit in &mut room.limits {
            limit.reports_to = Some(Arc::clone(self));
            let counting = self.count(limit, REFUSAL_CACHE_TTL);
            drop(timeout(LOOKUP_TIMEOUT, counting).await);
        }
        room
    }

    /// Records a change in usage that had no [`QuotaReservation`], as is the case for deletions.
    pub(crate) fn record(&self, bucket: &Bucket, change: UsageDelta) {
        let held = self.held.lock();
        if held.is_empty() {
            return;
        }
        let of_bucket = held.get(&QuotaScope::Bucket(bucket.reference.id));
        let of_account = held.get(&QuotaScope::Account(bucket.owner.clone()));
        for held in of_bucket.into_iter().chain(of_account) {
            held.ledger.lock().record(change);
        }
    }

    fn held(&self, holder: &QuotaScope) -> Arc<ScopeUsage> {
        let mut all = self.held.lock();
        if all.len() >= CACHE_ENTRIES_MAX && !all.contains_key(holder) {
            // Evict only entries without writes in progress, because those writes would lose their reservations.
            all.retain(|_, held| Arc::strong_count(held) > 1);
        }
        Arc::clone(all.entry(holder.clone()).or_default())
    }

    /// An account's quota, as of at most [`CACHE_TTL`] ago. Writes wait for a lookup only after a pause. If it fails,
    /// they are not blocked: the last known quota applies.
    async fn of_account(self: &Arc<Self>, account: &str) -> Quota {
        let known = self.accounts.lock().get(account).copied();
        match known {
            Some(known) if known.at.elapsed() < CACHE_TTL / 2 => known.quota,
            Some(known) if known.at.elapsed() < CACHE_TTL => {
                // Mark the entry as fresh, so that the next writes do not start lookups too.
                self.cache_quota(account, known.quota);
                let quotas = Arc::clone(self);
                let account = account.to_owned();
                spawn_boxed(async move { quotas.look_up(&account).await });
                known.quota
            }
            _ => {
                let looked_up = timeout(LOOKUP_TIMEOUT, self.look_up(account)).await;
                // Another write's lookup may have succeeded meanwhile.
                let cached = || self.accounts.lock().get(account).map(|it| it.quota);
                let quota = looked_up.ok().flatten().or_else(cached).unwrap_or_default();
                // Cache the result even if the lookup failed, so that the next writes do not wait too.
                self.cache_quota(account, quota);
                quota
            }
        }
    }

    async fn look_up(&self, account: &str) -> Option<Quota> {
        match self.catalog.account_quota(account).await {
            Ok(quota) => {
                self.cache_quota(account, quota);
                Some(quota)
            }
            Err(error) => {
                tracing::warn!(account, %error, "cannot look up the quota of an account; trying again");
                None
            }
        }
    }

    fn cache_quota(&self, account: &str, quota: Quota) {
        let mut accounts = self.accounts.lock();
        if accounts.len() >= CACHE_ENTRIES_MAX {
            accounts.clear();
        }
        let at = Instant::now();
        accounts.insert(account.to_owned(), CachedQuota { quota, at });
    }

    /// Returns the total usage of an account's buckets, or `None` if it is not known yet. All accounts share one cached list of
    /// buckets. A list from before `listed_since` is not used.
    async fn account_usage(
        &self,
        account: &str,
        held: &ScopeUsage,
        listed_since: Option<Instant>,
    ) -> Result<Option<Usage>, CatalogError> {
        let mut listed = self.listed.lock().await;
        let BucketListing { began, buckets, .. } = match &*listed {
            Some(known)
                if known.ended.elapsed() < CACHE_TTL && Some(known.began) >= listed_since =>
            {
                known.clone()
            }
            _ => {
                let began = Instant::now();
                let buckets = Arc::new(self.catalog.list_recorded_buckets().await?);
                listed
                    .insert(BucketListing {
                        began,
                        ended: Instant::now(),
                        buckets,
                    })
                    .clone()
            }
        };
        drop(listed);

        let owned = buckets.iter().filter(|bucket| bucket.owner == account);
        let mut references: Vec<BucketRef> = owned.map(|bucket| bucket.reference).collect();
        references.extend(held.written_since(began));
        references.sort_by_key(|bucket| bucket.id);
        references.dedup_by_key(|bucket| bucket.id);
        Ok(usage_of(&self.catalog, &references).await)
    }

    /// Asks the storage nodes for the usage if the last count is stale. Waits for the result only if there is no recent count.
    async fn refresh(self: &Arc<Self>, limit: &QuotaLimit) {
        let (is_known, is_due) = {
            let ledger = limit.held.ledger.lock();
            let now = Instant::now();
            let is_known = ledger.is_counted() && !ledger.is_older_than(2 * CACHE_TTL, now);
            // While the usage is being counted for the first time, later writes wait for the result too.
            let is_first = !ledger.is_counted() && !ledger.is_older_than(LOOKUP_TIMEOUT, now);
            (is_known, is_first || ledger.is_older_than(CACHE_TTL, now))
        };
        if !is_due {
            return;
        }
        let quotas = Arc::clone(self);
        let limit = limit.clone();
        let counting = spawn_boxed(async move { quotas.count(&limit, CACHE_TTL).await });
        if !is_known {
            // After the timeout, the count continues in the background.
            drop(timeout(LOOKUP_TIMEOUT, counting).await);
        }
    }

    /// Asks the storage nodes to count the usage again. Does nothing if another count began less than `good_for` ago, or began
    /// while this call was waiting for the lock.
    async fn count(&self, limit: &QuotaLimit, good_for: Duration) {
        let asked = Instant::now();
        let _turn = limit.held.counting.lock().await;
        let listed_since = {
            let mut ledger = limit.held.ledger.lock();
            let now = Instant::now();
            // If another task began a count while we waited for the lock, its result is fresh enough.
            let good_for = good_for.max(now.saturating_duration_since(asked));
            if !ledger.is_older_than(good_for, now) {
                return;
            }
            // An account without a quota notes no buckets in `written_to`, so its first count needs a new list.
            let listed_since = ledger.is_expired().then_some(asked);
            ledger.begin(now);
            listed_since
        };

        let counted = match &limit.holder {
            QuotaScope::Bucket(_) => {
                let usage = self.catalog.coordinator().usage(&[limit.bucket]).await;
                usage.into_iter().next().flatten()
            }
            QuotaScope::Account(account) => {
                match self.account_usage(account, &limit.held, listed_since).await {
                    Ok(usage) => usage,
                    Err(error) => {
                        tracing::warn!(account, %error, "cannot look up the buckets of an account with a quota; trying again");
                        None
                    }
                }
            }
        };
        limit.held.ledger.lock().end(counted);
    }
}

impl Objects {
    /// Whether the quotas of a bucket and its owner admit another object, or `None` if the usage is not known yet.
    pub async fn has_room(&self, bucket: &Bucket) -> Option<bool> {
        let room = Box::pin(self.quotas().fresh_reservation(bucket)).await;
        // An operator may have made room through another gateway within the last second.
        for limit in &room.limits {
            Box::pin(self.quotas().count(limit, Duration::ZERO)).await;
        }
        let mut limits = room.limits.iter();
        let is_counted = limits.all(|it| it.held.ledger.lock().is_counted());
        is_counted.then(|| room.fits(UsageDelta::of_object(1)))
    }
}

impl ScopeUsage {
    /// Returns the buckets that have been written to since `listed_at`, and drops all others from `written_to`. A list of buckets
    /// fetched at `listed_at` may lack the returned buckets.
    fn written_since(&self, listed_at: Instant) -> Vec<BucketRef> {
        let mut written_to = self.written_to.lock();
        written_to.retain(|_, (_, at)| *at >= listed_at);
        written_to.values().map(|(bucket, _)| *bucket).collect()
    }
}

/// Returns the total usage of these buckets, or `None` if it is not known yet.
async fn usage_of(catalog: &Catalog, buckets: &[BucketRef]) -> Option<Usage> {
    let mut sum = Usage::default();
    for usage in catalog.coordinator().usage(buckets).await {
        sum += usage?;
    }
    Some(sum)
}

impl QuotaReservation {
    /// Whether a write fits into all its quotas, according to the cached usage.
    pub(crate) fn fits(&self, growth: UsageDelta) -> bool {
        self.limits.iter().all(|limit| limit.fits(growth))
    }

    /// Checks that a write fits into all its quotas, without reserving anything.
    ///
    /// # Errors
    /// `QuotaExceeded`.
    pub(crate) fn check(&self, growth: UsageDelta) -> Result<(), S3Error> {
        let exceeded = self.limits.iter().find(|limit| !limit.fits(growth));
        exceeded.map_or(Ok(()), |limit| Err(limit.refuse(growth)))
    }

    /// Reserves quota for a write. Anything that this reservation held before is released first.
    ///
    /// # Errors
    /// `QuotaExceeded`.
    pub(crate) fn reserve(&self, growth: UsageDelta) -> Result<(), S3Error> {
        self.release();
        for (at, limit) in self.limits.iter().enumerate() {
            if !limit.held.ledger.lock().take(limit.quota, growth) {
                for taken in &self.limits[..at] {
                    taken.held.ledger.lock().release(growth);
                }
                return Err(limit.refuse(growth));
            }
        }
        *self.taken.lock() = growth;
        Ok(())
    }

    /// Turns the reservation into recorded usage if the write was applied, or may have been.
    pub(crate) fn keep_if<S, R>(&self, done: &Result<Proposed<S, R>, WriteError>) {
        let is_written = matches!(
            done,
            Ok(Proposed::Written { .. } | Proposed::AlreadyDone { .. })
                | Err(WriteError::OutcomeUnknown(_))
        );
        if !is_written {
            return;
        }
        let taken = *self.taken.lock();
        self.release();
        for limit in &self.limits {
            limit.held.ledger.lock().record(taken);
        }
    }

    fn release(&self) {
        let taken = std::mem::take(&mut *self.taken.lock());
        for limit in &self.limits {
            limit.held.ledger.lock().release(taken);
        }
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        self.release();
    }
}

impl QuotaLimit {
    fn fits(&self, growth: UsageDelta) -> bool {
        self.held.ledger.lock().fits(self.quota, growth)
    }

    fn refuse(&self, growth: UsageDelta) -> S3Error {
        let [of_objects, of_bytes] = self.quota.limits();
        let has_room = self.held.ledger.lock().fits(of_objects, growth);
        let limit = if has_room { of_bytes } else { of_objects };
        let (whose, sighting) = match &self.holder {
            QuotaScope::Bucket(id) => ("bucket", Sighting::FullBucket(*id, limit)),
            QuotaScope::Account(name) => ("account", Sighting::FullAccount(name, limit)),
        };
        if let Some(quotas) = &self.reports_to {
            quotas.catalog.note(sighting);
        }
        metrics::quota_exceeded(whose);
        S3Error::with_message(
            ErrorCode::QuotaExceeded,
            format!("The write exceeds the quota of the {whose}. Nothing was written."),
        )
    }
}

/// How much an object of `size` bytes changes its bucket's usage, given what its key holds now.
pub(crate) fn usage_delta(
    versioning: Versioning,
    there: Option<&KeyState>,
    size: u64,
) -> UsageDelta {
    let mut growth = UsageDelta::of_object(size);
    growth += freed_usage(versioning, there);
    growth
}

/// The usage that is freed when a new object or a delete marker replaces what a key holds.
pub(crate) fn freed_usage(versioning: Versioning, there: Option<&KeyState>) -> UsageDelta {
    let goes = |state: &&KeyState| match versioning {
        Versioning::Enabled => false,
        Versioning::Unversioned | Versioning::Suspended => {
            state.versions().newest.is_some_and(|newest| newest.is_null)
        }
    };
    let head = there.filter(goes).and_then(|state| state.head.as_ref());
    head.map_or_else(UsageDelta::default, |head| {
        -UsageDelta::of_object(head.size)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_catalog::Sharing;
    use ringfort_catalog::testing::OneNode;
    use ringfort_s3::names::BucketName;
    use ringfort_s3::ownership::ObjectOwnership;

    #[tokio::test(start_paused = true)]
    async fn the_first_write_after_a_pause_meets_the_new_quota() {
        let catalog = OneNode::default().catalog();
        let quotas = Quotas::new(catalog.clone());
        assert!(quotas.of_account("root").await.is_none());
        let quota = Quota {
            objects: Some(2),
            bytes: None,
        };
        catalog.set_account_quota("root", quota).await.unwrap();
        tokio::time::advance(CACHE_TTL).await;
        assert_eq!(quotas.of_account("root").await, quota);
    }

    #[tokio::test(start_paused = true)]
    async fn a_bucket_counts_for_its_account_before_it_is_listed() {
        let catalog = OneNode::default().catalog();
        let quota = Quota {
            objects: Some(2),
            bytes: None,
        };
        catalog.set_account_quota("root", quota).await.unwrap();
        let quotas = Quotas::new(catalog.clone());
        let sharing = Sharing::new(ObjectOwnership::default(), "root");

        for (name, has_room) in [("first", true), ("second", false)] {
            let name = BucketName::parse(name).unwrap();
            catalog
                .create_bucket(&name, "root", &Default::default(), None, &sharing)
                .await
                .unwrap();
            let bucket = catalog.bucket(&name).await.unwrap().unwrap();
            tokio::time::advance(REFUSAL_CACHE_TTL).await;
            assert_eq!(
                quotas
                    .fresh_reservation(&bucket)
                    .await
                    .fits(UsageDelta::of_object(0)),
                has_room
            );
        }
    }
}
