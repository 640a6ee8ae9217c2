//! What the buckets must hold: their keys, and the promises that answers have broken.

use super::entry::{Broken, Entry, Presence};
use super::key::{DefaultRetention, Key, Rewind, Rules};
use super::reader::Reader;
use crate::clients::cluster::Cluster as Clients;
use crate::whole::fault::Fault;
use crate::whole::feature::{Feature, Features};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::settings::{MAX_CLOCK_SKEW_MS, Settings};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Each has its own keys: one under each prefix in each bucket.
pub(super) const WRITERS: usize = 3;
/// No lifecycle rule applies to these keys.
pub const KEEP: &str = "keep/";
/// These move to the tier.
pub const COLD: &str = "cold/";
/// These move to the tier, and expire after a day.
pub const BRIEF: &str = "brief/";
/// Older versions of these move to the tier and expire, and so do lone delete markers. The model has no such keys.
pub const THINNED: &str = "thin/";

/// The bucket that has all features of a seed.
pub const MAIN: &str = "main";
/// A bucket without versions, in seeds whose main bucket has them.
pub const PLAIN: &str = "plain";

/// A bucket of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name.
    pub name: &'static str,
    /// Whether it keeps versions.
    pub is_versioned: bool,
    /// Whether it has Object Lock.
    pub has_locks: bool,
}

/// A version with a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Its bucket.
    pub bucket: &'static str,
    /// Its key.
    pub key: String,
    /// Its id; `null` in a bucket without versions.
    pub id: String,
    /// Its bytes.
    pub body: Bytes,
    /// Whether it must exist. At rest, after the model's check, all do.
    pub is_certain: bool,
    /// Whether it is encrypted, as far as its writer asked for that. A rewrite may have encrypted others.
    pub is_encrypted: bool,
    /// Whether a retention or a legal hold may protect it.
    pub is_locked: bool,
}

/// A bucket's name and a key.
pub(super) type Place = (&'static str, String);

/// The model.
pub struct Model {
    buckets: Vec<Bucket>,
    keys: Mutex<BTreeMap<Place, Key>>,
    /// The first of each promise: later ones often follow from it.
    broken: Mutex<BTreeMap<Promise, String>>,
    worked: Mutex<Features>,
}

impl Model {
    /// The empty buckets of a seed.
    #[must_use]
    pub fn new(settings: &Settings) -> Self {
        let main = Bucket {
            name: MAIN,
            is_versioned: settings.has(Feature::Versions),
            has_locks: settings.has(Feature::Locks),
        };
        let plain = Bucket {
            name: PLAIN,
            is_versioned: false,
            has_locks: false,
        };
        let buckets = match main.is_versioned {
            _ if settings.features.is_empty() => Vec::new(),
            true => vec![main, plain],
            false => vec![main],
        };
        // Expiry and retention follow most replicas' clocks, which only these faults set off by more than the bound.
        let is_off = |it: &Fault| {
            matches!(
                it,
                Fault::ClockBeyond | Fault::ClocksFar | Fault::ClockSpike
            )
        };
        let skew_ms = MAX_CLOCK_SKEW_MS * u64::from(settings.faults.contains(&Fault::ClockWithin));
        let slack_ms = (!settings.faults.iter().any(is_off)).then_some(skew_ms);
        let mut keys = BTreeMap::new();
        for bucket in &buckets {
            for prefix in [KEEP, COLD, BRIEF] {
                let rules = Rules {
                    is_versioned: bucket.is_versioned,
                    expires: prefix == BRIEF && settings.has(Feature::Lifecycle),
                    slack_ms,
                };
                let places = (0..WRITERS).map(|writer| (bucket.name, format!("{prefix}{writer}")));
                keys.extend(places.map(|place| (place, Key::new(rules))));
            }
        }
        Self {
            buckets,
            keys: Mutex::new(keys),
            broken: Mutex::default(),
            worked: Mutex::default(),
        }
    }

    /// The buckets; none in a seed without features.
    #[must_use]
    pub fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    /// All versions with a body whose id is known.
    #[must_use]
    pub fn versions(&self) -> Vec<Version> {
        let mut versions = Vec::new();
        for ((bucket, name), key) in self.keys.lock().iter() {
            versions.extend(key.known().filter_map(|entry| {
                Some(Version {
                    bucket,
                    key: name.clone(),
                    id: entry.id.clone()?,
                    body: entry.body.clone()?.0,
                    is_certain: entry.presence == Presence::There && !key.rules.expires,
                    is_encrypted: entry.is_encrypted,
                    is_locked: entry.may_be_locked(0),
                })
            }));
        }
        versions
    }

    /// Says that another part has deleted a version.
    pub fn forget(&self, version: &Version) {
        self.change(version, |entry| entry.presence = Presence::Gone);
    }

    fn change(&self, version: &Version, change: impl FnOnce(&mut Entry)) {
        self.with(&(version.bucket, version.key.clone()), |key| {
            let named = key.known().find(|it| it.id.as_ref() == Some(&version.id));
            if let Some(write) = named.map(|it| it.write) {
                change(&mut key.entries[write]);
            }
        });
    }

    /// Announces one request to rewind the main bucket's keys under `prefix`, and returns those keys. `source` gives the id and the
    /// write of the object that a key is to show.
    pub(in crate::whole) fn expect_rewind(
        &self,
        prefix: &str,
        sent_ms: u64,
        source: impl Fn(&str) -> Option<(String, usize)>,
    ) -> Vec<String> {
        let mut names = Vec::new();
        for ((bucket, name), key) in self.keys.lock().iter_mut() {
            if *bucket == MAIN && name.starts_with(prefix) {
                key.rewinds.push(Rewind {
                    sent_ms,
                    source: source(name),
                });
                names.push(name.clone());
            }
        }
        names
    }

    /// Says that the last request has left a key alone.
    pub(in crate::whole) fn cancel_rewind(&self, name: String) {
        self.with(&(MAIN, name), |key| key.rewinds.pop());
    }

    pub(super) fn set_default_retention(&self, retention: DefaultRetention) {
        for place in self.places().iter().filter(|it| it.0 == MAIN) {
            self.with(place, |key| key.default_retention = retention);
        }
    }

    /// Reads every version, and compares it.
    ///
    /// # Errors
    /// The first one that is wrong or unreadable.
    pub async fn read_all(&self, clients: &Clients) -> Result<(), String> {
        Reader::new(self, clients).read_all().await?;
        let broken = self.take_broken().into_iter().next();
        broken.map_or(Ok(()), |(promise, why)| Err(format!("{promise}: {why}")))
    }

    pub(super) fn places(&self) -> Vec<Place> {
        self.keys.lock().keys().cloned().collect()
    }

    pub(super) fn with<T>(&self, place: &Place, act: impl FnOnce(&mut Key) -> T) -> T {
        act(self.keys.lock().get_mut(place).expect("a key of the model"))
    }

    pub(super) fn judge(&self, place: &Place, judge: impl FnOnce(&mut Key) -> Result<(), Broken>) {
        if let Err((promise, why)) = self.with(place, judge) {
            let why = format!("/{}/{}: {why}", place.0, place.1);
            self.broken.lock().entry(promise).or_insert(why);
        }
    }

    /// Moves the promises that were broken so far to the report.
    pub(in crate::whole) fn report_broken(&self, report: &mut Report) {
        for (promise, why) in self.take_broken() {
            report.check(promise, Err(why));
        }
    }

    fn take_broken(&self) -> BTreeMap<Promise, String> {
        std::mem::take(&mut self.broken.lock())
    }

    /// Notes that a feature has done some work, if it has.
    pub(super) fn note(&self, feature: Feature, has_worked: bool) {
        self.worked.lock().extend(has_worked.then_some(feature));
    }

    pub(super) fn worked(&self) -> Features {
        self.worked.lock().clone()
    }
}
