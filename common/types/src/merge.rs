//! What a key records so that another site's versions can be merged into its history (docs/internals/design/replication.md).
//!
//! A late version is *inserted*: it gets an id between those of two others. Its row would count as soon as it is written, so one
//! proposal first reserves the id, which hides the row. A second writes the row, and ends the reservation.

use crate::alias::Alias;
use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, KeyState};
use ringfort_ring::ballot::Ballot;
use serde::{Deserialize, Serialize};

const ORIGIN: Extension<Origin> = Extension::new(ExtensionTag::VERSION_ORIGIN);
const MERGES: Extension<Merges> = Extension::new(ExtensionTag::MERGES);

#[cfg(test)]
ringfort_pins::pin!("register-merges", extensions: [ORIGIN, MERGES]);

/// How many withdrawn replicas a key remembers.
const WITHDRAWN_MAX: usize = 8;

/// Stands for a bucket until it is created again, or its cluster is recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SiteId(pub u64);

/// Where a replica comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The sites that it came through, its writer's first. It is never sent to one of them.
    pub sites: Vec<SiteId>,
    /// Whether it was ordered by dates against a write of another site, which may have decided otherwise.
    pub is_contested: bool,
    /// Whether it is a delete marker by which lifecycle rules have expired a replica. `sites` then begins with that replica's.
    pub is_expiry: bool,
}

/// What replication has done to a key's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Merges {
    /// The id whose row is being written, and does not count yet.
    pub reserved: Option<Ballot>,
    /// The id that was inserted last. Once there is one, predecessor records may skip versions.
    pub inserted: Option<Ballot>,
    /// Digests of the ids of the last replicas that were deleted for good while they were current.
    pub withdrawn: Vec<u64>,
}

impl Merges {
    /// Whether the replica with this id was deleted for good while it was current.
    pub fn has_withdrawn(&self, id: &str) -> bool {
        self.withdrawn.contains(&digest_of(id))
    }

    /// Records that it was.
    pub fn withdraw(&mut self, id: &str) {
        if self.withdrawn.len() >= WITHDRAWN_MAX {
            self.withdrawn.remove(0);
        }
        self.withdrawn.push(digest_of(id));
    }
}

fn digest_of(id: &str) -> u64 {
    let mut digest = [0; 8];
    digest.copy_from_slice(&Alias::row_for(id).incarnation.0[..8]);
    u64::from_be_bytes(digest)
}

/// An id above `below` and under `above`, unless there is no room. It stays close to `below`, because later versions follow it.
pub fn id_between(below: Option<Ballot>, above: Ballot, random: u64) -> Option<Ballot> {
    let number = |id: Ballot| (id.time.0, u128::from_be_bytes(id.incarnation.0));
    let (upper_time, upper) = number(above);
    let (time, lower) = match below {
        Some(below) if below >= above => return None,
        Some(below) => number(below),
        None => (upper_time.checked_sub(1)?, 0),
    };
    let room = match upper_time - time {
        0 => upper - lower,
        1 => (u128::MAX - lower).saturating_add(upper),
        _ => u128::MAX,
    };
    // A random step keeps the id of a removed version from being used again.
    let half = (room / 4).min(1 << 95);
    let step = half + u128::from(random).checked_rem(half)?;
    let (incarnation, has_carry) = lower.overflowing_add(step);
    let mut id = above;
    (id.time.0, id.incarnation.0) = (time + u64::from(has_carry), incarnation.to_be_bytes());
    Some(id)
}

impl KeyState {
    /// Where this state's version comes from. `None` if it was written here, imported, or received without an origin.
    pub fn origin(&self) -> Option<Origin> {
        self.extensions.get(ORIGIN).ok().flatten()
    }

    /// Records the origin. Call it whenever the state gets another version.
    pub fn set_origin(&mut self, origin: Option<&Origin>) {
        self.extensions.set(ORIGIN, origin);
    }

    /// What replication has done to the key.
    pub fn merges(&self) -> Merges {
        // A record that cannot be decoded was already rejected with the whole state.
        self.read_merges().ok().flatten().unwrap_or_default()
    }

    pub(crate) fn read_merges(&self) -> Result<Option<Merges>, DecodeError> {
        self.extensions.get(MERGES)
    }

    /// Records it. If it is empty, nothing is stored.
    pub fn set_merges(&mut self, merges: &Merges) {
        let stored = Some(merges).filter(|it| **it != Merges::default());
        self.extensions.set(MERGES, stored);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::Incarnation;

    fn id(time: u64, byte: u8) -> Ballot {
        Ballot {
            time: Timestamp(time),
            incarnation: Incarnation([byte; 16]),
        }
    }

    #[test]
    fn many_ids_fit_between_any_two() {
        for (mut below, above) in [
            (None, id(5, 0)),
            (Some(id(5, 1)), id(5, 2)),
            (Some(id(5, 0xff)), id(6, 1)),
            (Some(id(5, 0xff)), id(9, 0)),
        ] {
            for random in (0..1_000).chain([u64::MAX]) {
                let between = id_between(below, above, random);
                assert!(below < between && between < Some(above), "{below:?}");
                below = between;
            }
        }
        assert_eq!(id_between(Some(id(5, 0xff)), id(6, 0), 0), None);
        assert_eq!(id_between(Some(id(6, 0)), id(5, 0), 0), None);
    }
}
