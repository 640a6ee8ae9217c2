//! When each access key was last used, and when a quota or an expiry last refused a request.
//!
//! A request only notes the time in memory. A job merges those times into one register of bounded size, which all processes share.
//! A crash loses the last seconds.

use crate::{AccessKey, Catalog, CatalogError, Quota, Stored, Update};
use ringfort_jobs::report;
use ringfort_ring::level;
use ringfort_types::{extensions::encode, id::BucketId};
use ringfort_wire::link::Pulse;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

pub(crate) const REGISTER: &str = "sighting/all";
/// How many sightings the register keeps. At 11 bytes each, it stays within the usual size of an inline body. It forgets the oldest.
const KEPT_MAX: usize = 11_500;
/// A time is renewed only once it is this old, so that a busy key causes few writes.
const STEP_MS: u64 = 5 * 60 * 1_000;

/// Something that a process has seen. Only a hash of it is stored, which depends on the order of the variants.
#[derive(Clone, Copy, Serialize)]
pub enum Sighting<'a> {
    /// The access key with this id, or one of its sessions, has authenticated a request.
    Key(&'a str),
    /// A client has proved its secret for this key after its expiry.
    ExpiredKey(&'a str),
    /// This [limit](Quota::limits) has refused a write. A higher limit starts with a clean record.
    FullBucket(BucketId, Quota),
    /// The same for an account.
    FullAccount(&'a str, Quota),
}

/// The last time of each sighting, by its hash, in milliseconds since 1970.
type Times = BTreeMap<[u8; 5], u64>;
/// The same by the encoded sighting, so that a request need not hash it.
pub(crate) type Unsaved = BTreeMap<Vec<u8>, u64>;

/// What the processes have seen. The default knows nothing.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Sightings {
    /// It has every sighting after this time; `None` while older releases may serve requests.
    pub since_ms: Option<u64>,
    times: Times,
}

impl Sightings {
    /// When it was last seen, in milliseconds since 1970.
    pub fn last(&self, sighting: Sighting<'_>) -> Option<u64> {
        self.times.get(&hash(&encode(&sighting))).copied()
    }

    /// Returns whether `seen` has news that are worth a write.
    fn merge(&mut self, seen: &Unsaved) -> bool {
        let mut has_news = false;
        for (sighting, &at_ms) in seen {
            let known_ms = self.times.entry(hash(sighting)).or_default();
            has_news |= at_ms >= *known_ms + STEP_MS;
            *known_ms = at_ms.max(*known_ms);
        }
        if let Some(surplus) = self.times.len().checked_sub(KEPT_MAX + 1) {
            let mut times = Vec::from_iter(self.times.values().copied());
            let forgotten_ms = *times.select_nth_unstable(surplus).1;
            self.times.retain(|_, at_ms| *at_ms > forgotten_ms);
            self.since_ms = self.since_ms.map(|it| it.max(forgotten_ms + STEP_MS));
        }
        has_news
    }
}

fn hash(encoded: &[u8]) -> [u8; 5] {
    let hash = blake3::hash(encoded);
    std::array::from_fn(|at| hash.as_bytes()[at])
}

impl Catalog {
    /// Notes that something is seen now. It waits for no disk and no other process.
    pub fn note(&self, sighting: Sighting<'_>) {
        let (encoded, now_ms) = (encode(&sighting), self.coordinator.environment().now_ms());
        let noted_ms = self.unsaved_sightings.read().get(&encoded).copied();
        if noted_ms.is_none_or(|at_ms| now_ms >= at_ms + STEP_MS) {
            self.unsaved_sightings.write().insert(encoded, now_ms);
        }
    }

    /// Notes that a client has authenticated with this key, or with a session that a key has started.
    pub fn note_use(&self, key: &AccessKey) {
        if let Some(id) = key.limited_key() {
            self.note(Sighting::Key(id));
        }
    }

    /// Saves this process's sightings every few seconds, for ever.
    pub async fn keep_saving_sightings(self) {
        let pulse = Pulse::new(self.coordinator.environment().now_ms());
        loop {
            pulse.wait(Duration::from_secs(15)).await;
            self.save_sightings().await.unwrap_or_else(report::error);
            report::pass_finished();
        }
    }

    /// Saves what this process has seen, if anything.
    ///
    /// # Errors
    /// If the register could not be changed. The next call tries again.
    pub async fn save_sightings(&self) -> Result<(), CatalogError> {
        let seen = self.unsaved_sightings.read().clone();
        self.save_times(&seen).await?;
        let mut unsaved = self.unsaved_sightings.write();
        unsaved.retain(|sighting, at_ms| seen.get(sighting) != Some(at_ms));
        Ok(())
    }

    /// Passes the refusals of each lowered limit on to the new one, which would have refused the same writes.
    pub(crate) async fn keep_refusals<'a>(
        &self,
        sighting: impl Fn(Quota) -> Sighting<'a>,
        (old, new): (Quota, Quota),
    ) -> Result<(), CatalogError> {
        for (old, new) in old.limits().into_iter().zip(new.limits()) {
            if !new.is_none()
                && (new.objects, new.bytes) < (old.objects, old.bytes)
                && let Some(at_ms) = self.sightings().await?.last(sighting(old))
            {
                let seen = Unsaved::from([(encode(&sighting(new)), at_ms)]);
                self.save_times(&seen).await?;
            }
        }
        Ok(())
    }

    async fn save_times(&self, seen: &Unsaved) -> Result<(), CatalogError> {
        let merge = |found: Option<Stored<Sightings>>| {
            let mut record = found.unwrap_or_default();
            let begins = record.value.since_ms.is_none() && self.level() >= Some(level::SIGHTINGS);
            if begins {
                record.value.since_ms = Some(self.coordinator.environment().now_ms());
            }
            Ok::<_, CatalogError>(match record.value.merge(seen) || begins {
                true => Update::Set(record, ()),
                false => Update::Keep(()),
            })
        };
        if !seen.is_empty() {
            self.registers.update(REGISTER, merge).await?;
        }
        Ok(())
    }

    /// What all processes have saved, and what this one has seen since.
    ///
    /// # Errors
    /// If the register could not be read.
    pub async fn sightings(&self) -> Result<Sightings, CatalogError> {
        // Take these first: a save that ends during the read would hide them in both places.
        let seen = self.unsaved_sightings.read().clone();
        let found = self.registers.read::<Stored<Sightings>>(REGISTER).await?;
        let mut all = found.record.unwrap_or_default().value;
        all.merge(&seen);
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]

    use super::*;
    use crate::testing::OneNode;
    use ringfort_ring::level::Level;

    ringfort_pins::pin!("catalog-sightings", types: [Sightings]);

    #[tokio::test(start_paused = true)]
    async fn processes_share_their_sightings_and_a_busy_key_is_written_once() {
        let node = OneNode::default();
        let (here, there) = (node.catalog(), node.catalog());
        here.note(Sighting::Key("used"));
        assert_eq!(node.count("Accept"), 0);
        assert!(there.sightings().await.unwrap() == Sightings::default());

        here.save_sightings().await.unwrap();
        let seen = there.sightings().await.unwrap();
        assert!(seen.since_ms.is_some() && seen.last(Sighting::Key("used")).is_some());
        assert_eq!(seen.last(Sighting::ExpiredKey("used")), None);

        let writes = node.count("Accept");
        there.note(Sighting::Key("used"));
        there.save_sightings().await.unwrap();
        assert_eq!(node.count("Accept"), writes);
    }

    #[tokio::test(start_paused = true)]
    async fn no_key_counts_as_unused_while_an_older_release_may_serve_it() {
        let node = OneNode::default();
        let catalog = Catalog::new(node.coordinator_at(Level::OLDEST), "us-east-1");
        catalog.note(Sighting::Key("used"));
        catalog.save_sightings().await.unwrap();
        let seen = node.catalog().sightings().await.unwrap();
        assert!(seen.since_ms.is_none() && seen.last(Sighting::Key("used")).is_some());
    }

    #[test]
    fn a_full_register_claims_nothing_about_what_it_has_forgotten() {
        let entry = |number: u64| {
            (
                encode(&Sighting::Key(&number.to_string())),
                STEP_MS + number,
            )
        };
        let mut all = Sightings {
            since_ms: Some(0),
            times: Times::new(),
        };
        assert!(all.merge(&(0..11_510).map(entry).collect()));
        let kept = (10..11_510).map(entry);
        assert!(
            all.times
                == kept
                    .map(|(it, at_ms)| (hash(&it), at_ms))
                    .collect::<Times>()
        );
        assert_eq!(all.since_ms, Some(9 + 2 * STEP_MS));

        all.times.values_mut().for_each(|it| *it = (1 << 42) - 1);
        assert!(encode(&all).len() < 127 * 1024);
    }

    /// Other hashes would make every key look unused.
    #[test]
    fn the_hashed_bytes_are_pinned() {
        let quota = Quota {
            objects: None,
            bytes: Some(9),
        };
        assert_eq!(encode(&Sighting::Key("a")), b"\x00\x01a");
        assert_eq!(encode(&Sighting::ExpiredKey("a")), b"\x01\x01a");
        assert_eq!(
            encode(&Sighting::FullAccount("a", quota)),
            b"\x03\x01a\x00\x01\x09"
        );
    }
}
