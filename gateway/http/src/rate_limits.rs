//! Enforces the rate limits of accounts, access keys and buckets, on each gateway separately.
//!
//! A request over the limit is refused before it does anything. Bytes are never refused: uploads and downloads are slowed down
//! instead. But the gateway handles only a fixed number of requests at once, and slowed transfers could crowd out all others. So
//! a limit on bytes also caps the number of concurrent transfers.
//!
//! While no limit is in use on this gateway, a request only checks a flag.

use crate::metrics;
use parking_lot::Mutex;
use ringfort_catalog::{AccessKey, Bucket, RateLimit};
use ringfort_ring::rate::{Meter, Rate, Turn};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_types::id::BucketId;
use ringfort_wire::timeline::{Obstacle, Wait};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The size of a burst, expressed as time. After a pause, a client may use one second's worth of its rate limit at once.
const BURST: Duration = Duration::from_secs(1);
/// Limits the concurrent transfers of an account, access key or bucket that has a bandwidth limit. They may make up at most
/// 1/`SHARE` of the requests that the gateway handles at once.
const SHARE: usize = 4;
/// How often a waiting transfer checks whether the limit has changed.
const RECHECK_EVERY: Duration = Duration::from_secs(1);
/// How many limiters are kept before the idle ones are dropped.
const LIMITERS_MAX: usize = 10_000;

/// The account, access key or bucket that a rate limit applies to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum LimitScope {
    Account(String),
    Key(String),
    Bucket(BucketId),
}

impl LimitScope {
    /// Returns the scope of an access key. If the key shares another key's limit, this is the other key's scope.
    fn of_key(key: &AccessKey) -> Self {
        Self::Key(key.limit_holder().to_owned())
    }

    /// Returns the kind of scope, as a metric label and as words for error messages.
    fn kind(&self) -> (&'static str, &'static str) {
        match self {
            Self::Account(_) => ("account", "account"),
            Self::Key(_) => ("key", "access key"),
            Self::Bucket(_) => ("bucket", "bucket"),
        }
    }
}

/// The limit and the recent usage of one account, key or bucket.
#[derive(Debug)]
struct RateLimiter {
    limit: RateLimit,
    requests: Meter,
    bytes: Meter,
    /// Transfers in progress.
    transfers: usize,
}

impl RateLimiter {
    fn new(limit: RateLimit) -> Self {
        Self {
            limit,
            requests: Meter::default(),
            bytes: Meter::default(),
            transfers: 0,
        }
    }

    /// Admits one more request or transfer. Returns `false` if that would exceed the limit.
    fn enter(&mut self, now: Duration, is_transfer: bool, transfers_max: usize) -> bool {
        if let Some(bytes) = self.limit.bytes.filter(|_| is_transfer) {
            // Limit the number of transfers so that each gets at least the minimum rate, and none stalls for long.
            let fed = usize::try_from(bytes / RateLimit::BYTES_MIN).unwrap_or(usize::MAX);
            if self.transfers >= fed.min(transfers_max).max(1) {
                return false;
            }
        }
        let requests = self.limit.requests.map(|limit| Rate::new(limit, BURST));
        if requests.is_some_and(|rate| !self.requests.try_take_one(rate, now)) {
            return false;
        }
        self.transfers += usize::from(is_transfer);
        true
    }

    /// Queues `bytes` for transfer, and returns their place in the queue. Returns `None` if there is no byte limit.
    fn take(&mut self, now: Duration, bytes: u64) -> Option<Turn> {
        let rate = Rate::new(self.limit.bytes?, BURST);
        Some(self.bytes.take(rate, now, bytes))
    }

    /// Returns how much longer the bytes queued as `turn` must wait under the current limit.
    fn wait(&mut self, now: Duration, turn: Turn) -> Duration {
        let rate = self.limit.bytes.map(|limit| Rate::new(limit, BURST));
        rate.map_or(Duration::ZERO, |rate| self.bytes.wait(turn, rate, now))
    }
}

/// The rate limiters of one gateway.
pub(crate) struct RateLimits {
    flows: Mutex<HashMap<LimitScope, Arc<Mutex<RateLimiter>>>>,
    /// Whether `flows` has any entries. It lets requests skip the lock while no limits are in use.
    is_used: AtomicBool,
    transfers_max: usize,
    began: Instant,
}

impl RateLimits {
    /// Creates the limiters for a gateway that handles `requests_max` requests at once.
    pub(crate) fn new(requests_max: usize) -> Self {
        Self {
            flows: Mutex::default(),
            is_used: AtomicBool::new(false),
            transfers_max: requests_max / SHARE,
            began: Instant::now(),
        }
    }

    /// Counts a request against the rate limits of its access key and account. Temporary credentials count against the key that
    /// they were issued for.
    ///
    /// # Errors
    /// `SlowDown`.
    pub(crate) fn enter_key(
        &self,
        pace: &mut Throttle,
        key: &AccessKey,
        operation: Operation,
    ) -> Result<(), S3Error> {
        self.enter_signed(pace, key, moves_object(operation))
    }

    /// Counts an IAM or STS request against the rate limits of its access key and account.
    ///
    /// # Errors
    /// `SlowDown`.
    pub(crate) fn enter_query(&self, key: &AccessKey) -> Result<(), S3Error> {
        self.enter_signed(&mut Throttle::default(), key, false)
    }

    /// Checks the key's limit, and then its account's. In this order, requests over the key's limit do not use up the account's.
    fn enter_signed(
        &self,
        pace: &mut Throttle,
        key: &AccessKey,
        is_transfer: bool,
    ) -> Result<(), S3Error> {
        self.enter(pace, key.rate_limit, is_transfer, || {
            LimitScope::of_key(key)
        })?;
        // If the key carries no account limit, `enter` would conclude that the limit was lifted, and forget the account's recent
        // usage. That can be wrong: requests made with the admin token use a stand-in key that never carries the limit.
        if key.account_limit.is_none() {
            return Ok(());
        }
        self.enter(pace, key.account_limit, is_transfer, || {
            LimitScope::Account(key.owner.clone())
        })
    }

    /// Counts a request against the bucket's rate limit.
    ///
    /// # Errors
    /// `SlowDown`.
    pub(crate) fn enter_bucket(
        &self,
        pace: &mut Throttle,
        bucket: &Bucket,
        operation: Operation,
    ) -> Result<(), S3Error> {
        let is_transfer = moves_object(operation);
        self.enter(pace, bucket.rate_limit, is_transfer, || {
            LimitScope::Bucket(bucket.reference.id)
        })
    }

    fn enter(
        &self,
        pace: &mut Throttle,
        limit: RateLimit,
        is_transfer: bool,
        holder: impl FnOnce() -> LimitScope,
    ) -> Result<(), S3Error> {
        if limit.is_none() && !self.is_used.load(Ordering::Relaxed) {
            return Ok(());
        }

        let holder = holder();
        let Some(flow) = self.flow(&holder, limit) else {
            return Ok(());
        };

        let (kind, name) = holder.kind();
        let now = self.began.elapsed();
        if !flow.lock().enter(now, is_transfer, self.transfers_max) {
            metrics::rate_limited(kind, "refused");
            Obstacle::RateLimit.record();
            return Err(S3Error::with_message(
                ErrorCode::SlowDown,
                format!("Please reduce your request rate: the {name} has reached its limit."),
            ));
        }

        pace.0.push(Arc::new(AdmittedRequest {
            flow,
            kind,
            is_transfer,
            is_slowed: AtomicBool::new(false),
            began: self.began,
        }));
        Ok(())
    }

    /// Returns the limiter of `holder`, updated to `limit`. If there is no limit any more, removes the limiter and returns
    /// `None`.
    fn flow(&self, holder: &LimitScope, limit: RateLimit) -> Option<Arc<Mutex<RateLimiter>>> {
        let mut flows = self.flows.lock();
        if limit.is_none() {
            // Lift the limit for transfers that are still running, too.
            if let Some(flow) = flows.remove(holder) {
                flow.lock().limit = limit;
            }
            self.is_used.store(!flows.is_empty(), Ordering::Relaxed);
            return None;
        }
        if flows.len() >= LIMITERS_MAX && !flows.contains_key(holder) {
            // Keep only the limiters that running requests use.
            flows.retain(|_, flow| Arc::strong_count(flow) > 1);
        }
        self.is_used.store(true, Ordering::Relaxed);
        let new = || Arc::new(Mutex::new(RateLimiter::new(limit)));
        let flow = Arc::clone(flows.entry(holder.clone()).or_insert_with(new));
        flow.lock().limit = limit;
        Some(flow)
    }
}

/// Whether a request may transfer an object's body. Only these potentially long requests count towards a limiter's cap on
/// concurrent transfers.
fn moves_object(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject | Operation::UploadPart | Operation::GetObject | Operation::GetPart
    )
}

/// A request that one rate limiter has let through.
struct AdmittedRequest {
    flow: Arc<Mutex<RateLimiter>>,
    kind: &'static str,
    is_transfer: bool,
    is_slowed: AtomicBool,
    began: Instant,
}

impl AdmittedRequest {
    async fn take(&self, bytes: u64) {
        let Some(turn) = self.flow.lock().take(self.began.elapsed(), bytes) else {
            return;
        };
        loop {
            let wait = self.flow.lock().wait(self.began.elapsed(), turn);
            if wait.is_zero() {
                return;
            }
            if !self.is_slowed.swap(true, Ordering::Relaxed) {
                metrics::rate_limited(self.kind, "slowed");
            }
            let pause = tokio::time::sleep(wait.min(RECHECK_EVERY));
            Wait::RateLimit.on(pause).await;
        }
    }
}

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        self.flow.lock().transfers -= usize::from(self.is_transfer);
    }
}

/// The byte limits that apply to a request's upload and download: those of its access key, account and bucket.
#[derive(Clone, Default)]
pub(crate) struct Throttle(Vec<Arc<AdmittedRequest>>);

impl Throttle {
    /// Counts bytes received or about to be sent, and waits until they are within the limits.
    pub(crate) async fn take(&self, bytes: usize) {
        for entry in &self.0 {
            entry.take(u64::try_from(bytes).unwrap_or(u64::MAX)).await;
        }
    }

    /// Whether no limit applies to the request.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
