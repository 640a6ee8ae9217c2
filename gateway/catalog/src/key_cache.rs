//! The cache of access keys (docs/internals/design/buckets.md).
//!
//! Entries are valid while the epoch register, which every change of a key updates, is unchanged, and for at most a second
//! after its last successful check began. Elapsed time is the greater of the steady clock's and the wall clock's: a suspended
//! machine must not wake up with old rights. Missing keys are not cached.
//!
//! A writer can die between its change and the epoch. So the cache also starts over every minute.

use crate::model::key::AccessKey;
use ringfort_ring::ballot::Ballot;
use ringfort_wire::locks::{RwLock, RwLockReadGuard};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// How long a successful check of the epoch stays valid.
pub(super) const HOLDS_FOR: Duration = Duration::from_secs(1);

/// How old a cached key can get, whatever the epoch says.
const KEYS_CACHED_FOR: Duration = Duration::from_secs(60);

/// A cache that nobody has asked for this long is idle, and may expire.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// How exactly the time of the last use is kept. Renewing it makes all other requests wait.
const ASKED_STEP: Duration = Duration::from_millis(100);

/// The cache is cleared when it reaches this many keys.
const KEYS_MAX: usize = 50_000;

/// A point in time on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockReading {
    pub(super) steady: Instant,
    pub(super) wall_ms: u64,
}

impl ClockReading {
    pub(super) fn elapsed_since(self, earlier: Self) -> Duration {
        let steady = self.steady.saturating_duration_since(earlier.steady);
        let wall = Duration::from_millis(self.wall_ms.saturating_sub(earlier.wall_ms));
        steady.max(wall)
    }
}

/// Which state of the cache a key was read under.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheGeneration(u64);

#[derive(Default)]
pub(super) struct KeyCache {
    inner: RwLock<Inner>,
    /// Notified when an idle cache is asked.
    pub(super) wanted: Notify,
}

#[derive(Default)]
struct Inner {
    keys: HashMap<String, Arc<AccessKey>>,
    /// Ids of keys that existed, kept even after the cache is cleared. They prove nothing, but are not throttled as strangers.
    met: HashSet<String>,
    /// When the last successful check began, and the epoch that it saw.
    looked: Option<(ClockReading, Option<Ballot>)>,
    /// When the last check began that made the cache start over.
    emptied: Option<ClockReading>,
    turn: u64,
    cleared: watch::Sender<()>,
    asked: Option<Instant>,
    /// Whether it has been left to expire since the last check.
    is_idle: bool,
}

impl KeyCache {
    /// The key, if it is cached and the last successful check is still valid.
    pub(super) fn get(&self, id: &str, now: ClockReading) -> Option<Arc<AccessKey>> {
        let inner = self.ask(now);
        let (looked, _) = inner.looked?;
        if now.elapsed_since(looked) >= HOLDS_FOR {
            return None;
        }
        inner.keys.get(id).cloned()
    }

    /// Whether other data that changes with the epoch, read after `turn` was taken, is still valid.
    pub(super) fn holds(&self, turn: CacheGeneration, now: ClockReading) -> bool {
        let inner = self.ask(now);
        let is_looked_after = |(looked, _)| now.elapsed_since(looked) < HOLDS_FOR;
        CacheGeneration(inner.turn) == turn && inner.looked.is_some_and(is_looked_after)
    }

    fn ask(&self, now: ClockReading) -> RwLockReadGuard<'_, Inner> {
        let inner = self.inner.read();
        let is_recent = |at| now.steady < at + ASKED_STEP;
        if !inner.is_idle && inner.asked.is_some_and(is_recent) {
            return inner;
        }
        drop(inner);
        self.inner.write().asked = Some(now.steady);
        let inner = self.inner.read();
        if inner.is_idle {
            self.wanted.notify_one();
        }
        inner
    }

    /// Leaves the cache to expire if nobody uses it, and returns whether that is so.
    pub(super) fn rest_if_unused(&self, now: Instant) -> bool {
        let mut inner = self.inner.write();
        inner.is_idle = inner.asked.is_none_or(|at| now >= at + IDLE_AFTER);
        inner.is_idle
    }

    /// Whether the key is in an idle cache, so that a check of the epoch may make it valid again.
    pub(super) fn is_dormant(&self, id: &str) -> bool {
        let inner = self.inner.read();
        inner.is_idle && inner.keys.contains_key(id)
    }

    /// Changes whenever the cache starts over.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.inner.read().cleared.subscribe()
    }

    /// Records that a successful check, started at `began`, saw the epoch register in this state.
    pub(super) fn looked(&self, began: ClockReading, epoch: Option<Ballot>) {
        let mut inner = self.inner.write();
        let is_old = |emptied| began.elapsed_since(emptied) + HOLDS_FOR > KEYS_CACHED_FOR;
        if inner.looked.is_none_or(|(_, seen)| seen != epoch) || inner.emptied.is_some_and(is_old) {
            inner.start_over();
            inner.emptied = Some(began);
        }
        inner.looked = Some((began, epoch));
        inner.is_idle = false;
    }

    /// Take this before reading a key that will be cached.
    pub(super) fn turn(&self) -> CacheGeneration {
        CacheGeneration(self.inner.read().turn)
    }

    /// Caches a key that was read after `turn` was taken, unless the epoch has been seen to change since: the key may have been
    /// read before that change.
    pub(super) fn keep(&self, turn: CacheGeneration, key: &Arc<AccessKey>) {
        let mut inner = self.inner.write();
        if inner.met.len() >= KEYS_MAX && !inner.met.contains(&key.id) {
            inner.met.clear();
        }
        inner.met.insert(key.id.clone());
        if CacheGeneration(inner.turn) != turn {
            return;
        }
        if inner.keys.len() >= KEYS_MAX {
            inner.keys.clear();
        }
        inner.keys.insert(key.id.clone(), Arc::clone(key));
    }

    /// Whether a key with this id existed when it was last looked up.
    pub(super) fn has_met(&self, id: &str) -> bool {
        self.inner.read().met.contains(id)
    }

    /// Records that the key with this id no longer exists.
    pub(super) fn forget(&self, id: &str) {
        self.inner.write().met.remove(id);
    }

    /// Drops all cached keys, after this gateway has changed a key itself.
    pub(super) fn start_over(&self) {
        self.inner.write().start_over();
    }
}

impl Inner {
    fn start_over(&mut self) {
        self.keys.clear();
        self.turn += 1;
        self.cleared.send_replace(());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::Role;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::Incarnation;

    fn key() -> Arc<AccessKey> {
        Arc::new(AccessKey {
            id: "AK".to_owned(),
            secret: "s".to_owned(),
            name: String::new(),
            owner: "a".to_owned(),
            role: Role::Admin,
            buckets: None,
            created_ms: 0,
            rate_limit: Default::default(),
            account_limit: Default::default(),
            terms: Default::default(),
            principal: None,
            session: None,
        })
    }

    fn epoch(n: u64) -> Option<Ballot> {
        Some(Ballot {
            time: Timestamp(n),
            incarnation: Incarnation([0; 16]),
        })
    }

    fn moment(start: Instant, steady_ms: u64, wall_ms: u64) -> ClockReading {
        ClockReading {
            steady: start + Duration::from_millis(steady_ms),
            wall_ms,
        }
    }

    fn filled(start: Instant) -> KeyCache {
        let cache = KeyCache::default();
        cache.looked(moment(start, 0, 0), epoch(1));
        cache.keep(cache.turn(), &key());
        cache
    }

    #[test]
    fn an_idle_cache_expires_and_its_next_use_asks_for_a_check() {
        use futures_util::FutureExt as _;
        let start = Instant::now();
        let cache = filled(start);
        let is_wanted = || cache.wanted.notified().now_or_never().is_some();
        assert!(cache.get("AK", moment(start, 0, 0)).is_some());
        assert!(!cache.rest_if_unused(start + IDLE_AFTER / 2));
        assert!(cache.rest_if_unused(start + IDLE_AFTER) && !is_wanted());
        let later = moment(start, 9_000, 9_000);
        assert!(cache.get("AK", later).is_none());
        assert!(is_wanted() && cache.is_dormant("AK"));
        cache.looked(later, epoch(1));
        assert!(cache.get("AK", later).is_some() && !is_wanted());
    }

    #[test]
    fn a_cache_in_steady_use_is_never_idle() {
        let start = Instant::now();
        let cache = filled(start);
        for ms in (0..20_000).step_by(30) {
            let now = moment(start, ms, ms);
            cache.get("AK", now);
            assert!(!cache.rest_if_unused(now.steady + IDLE_AFTER - ASKED_STEP));
        }
    }

    #[test]
    fn a_key_holds_for_a_second_after_the_last_look_began() {
        let start = Instant::now();
        let cache = filled(start);
        assert!(cache.get("AK", moment(start, 999, 999)).is_some());
        assert!(cache.get("AK", moment(start, 1000, 0)).is_none());
        cache.looked(moment(start, 900, 900), epoch(1));
        assert!(cache.get("AK", moment(start, 1500, 1500)).is_some());
    }

    #[test]
    fn a_suspension_that_only_the_wall_clock_counts_ends_it() {
        let start = Instant::now();
        let cache = filled(start);
        assert!(cache.get("AK", moment(start, 10, 60_000)).is_none());
    }

    #[test]
    fn a_changed_epoch_forgets_all_keys() {
        let start = Instant::now();
        let cache = filled(start);
        cache.looked(moment(start, 10, 10), epoch(2));
        assert!(cache.get("AK", moment(start, 20, 20)).is_none());
    }

    /// A revocation that died before it had raised the epoch left the key valid until some other key changed.
    #[test]
    fn nothing_outlasts_a_minute_although_the_epoch_stays() {
        let start = Instant::now();
        let cache = filled(start);
        let turn = cache.turn();
        for looked_ms in (500..=60_000).step_by(500) {
            cache.looked(moment(start, looked_ms, looked_ms), epoch(1));
            let last = moment(start, looked_ms + 999, looked_ms + 999);
            let is_young = looked_ms + 999 < 60_000;
            assert_eq!(cache.get("AK", last).is_some(), is_young, "{looked_ms}");
            assert_eq!(cache.holds(turn, last), is_young, "{looked_ms}");
        }
        cache.keep(cache.turn(), &key());
        let later = moment(start, 61_000, 61_000);
        cache.looked(later, epoch(1));
        assert!(cache.get("AK", later).is_some());
    }

    #[test]
    fn a_key_read_before_the_epoch_was_seen_to_change_is_not_kept() {
        let start = Instant::now();
        let cache = filled(start);
        let turn = cache.turn();
        cache.looked(moment(start, 10, 10), epoch(2));
        cache.keep(turn, &key());
        assert!(cache.get("AK", moment(start, 20, 20)).is_none());
        cache.keep(cache.turn(), &key());
        assert!(cache.get("AK", moment(start, 20, 20)).is_some());
    }

    /// Otherwise strangers could delay everybody after each change of a key.
    #[test]
    fn a_key_that_must_be_read_again_is_no_strangers() {
        let cache = filled(Instant::now());
        cache.start_over();
        assert!(cache.has_met("AK") && !cache.has_met("MADE-UP"));
        cache.forget("AK");
        assert!(!cache.has_met("AK"));
    }

    #[test]
    fn what_else_was_read_holds_as_long_as_a_key() {
        let start = Instant::now();
        let cache = filled(start);
        let turn = cache.turn();
        assert!(cache.holds(turn, moment(start, 999, 999)));
        assert!(!cache.holds(turn, moment(start, 1000, 0)));
        cache.looked(moment(start, 10, 10), epoch(2));
        assert!(!cache.holds(turn, moment(start, 20, 20)));
        assert!(!KeyCache::default().holds(CacheGeneration(0), moment(start, 0, 0)));
    }

    #[test]
    fn nothing_holds_before_the_first_look() {
        let cache = KeyCache::default();
        cache.keep(cache.turn(), &key());
        assert!(cache.get("AK", moment(Instant::now(), 0, 0)).is_none());
    }
}
