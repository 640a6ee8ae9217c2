//! Finds the object version that belongs to a given *owner*. An owner is the write or upload that stored some chunks.
//!
//! If no version is found, the owner's chunks get deleted. So we report "not found" only after listing all the key's versions.
//!
//! Timestamps and earlier searches only suggest where to look first. For example, a version's id is normally dated shortly after
//! its operation began. But after a clock correction, it can have an earlier date.

use crate::{BucketRef, Coordinator, FoundVersion, ReadError};
use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::lost::UNKNOWN_OWNER;
use ringfort_types::manifest::{BodyOwner, KeyState};
use ringfort_wire::task::boxed;
use std::collections::{HashMap, HashSet};

/// The longest delay that is normally expected between the start of an operation and the creation of its version.
const SOON_MS: u64 = 60_000;
/// How many owners the cache holds, in about 20 MB.
const CACHED_MAX: usize = 400_000;

/// Caches which version each body belongs to. The map's key identifies the write or upload that stored the body, and its value is
/// the version's id.
///
/// Without this cache, checking each chunk would cost a listing of its object's versions. An entry may be outdated, and a missing
/// entry proves nothing.
#[derive(Default)]
pub(crate) struct VersionCache(Mutex<HashMap<[u8; 16], Ballot>>);

impl VersionCache {
    pub(super) fn get(&self, owner: &BodyOwner) -> Option<Ballot> {
        self.0.lock().get(&id_of(owner)).copied()
    }

    fn insert(&self, owner: &BodyOwner, version: Ballot) {
        let mut cached = self.0.lock();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(id_of(owner), version);
    }
}

const fn id_of(owner: &BodyOwner) -> [u8; 16] {
    match owner {
        BodyOwner::Operation(operation) => operation.id,
        BodyOwner::Upload(upload) => upload.0,
    }
}

impl Coordinator {
    /// Returns the id of the version of `key` whose body was stored by the write or upload `owner`, if there is one.
    ///
    /// # Errors
    /// If reading the key or listing its versions fails.
    #[boxed]
    pub async fn version_of(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        owner: BodyOwner,
    ) -> Result<Option<Ballot>, ReadError> {
        let row = RowKey::object(bucket.id, key.clone());
        let state = self.read::<KeyState>(bucket, &row, false).await?.state;
        let state = state.unwrap_or_default();
        match &state.head {
            Some(head) if head.owner == owner => Ok(Some(head.version)),
            _ if state.has_noted_versions() => {
                let owners = HashSet::from([owner]);
                Ok(self.versions_of(bucket, key, &owners).await?.remove(&owner))
            }
            _ => Ok(None),
        }
    }

    /// Finds the version that each of `owners` belongs to. Owners without a version are left out of the result. A version that is
    /// added or removed during the call may be missed.
    pub(super) async fn versions_of(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        owners: &HashSet<BodyOwner>,
    ) -> Result<HashMap<BodyOwner, Ballot>, ReadError> {
        let bucket = bucket.with_hidden();
        let limit = self.scan_page();
        let mut found = HashMap::new();
        let born = owners.iter().filter_map(birth_of).max();
        if let Some(born) = born {
            let likely = Ballot::last_at(born.plus_ms(SOON_MS));
            let page = self.older_versions(bucket, key, likely, limit).await?;
            self.match_owners(&page, owners, &mut found);
        }

        let mut from = Ballot::last_at(Timestamp::MAX);
        let mut lost = None;
        while found.len() < owners.len() {
            let page = self.older_versions(bucket, key, from, limit).await?;
            self.match_owners(&page, owners, &mut found);
            let is_lost = |it: &&FoundVersion| matches!(it.object, Some((_, UNKNOWN_OWNER)));
            lost = lost.or(page.iter().find(is_lost).map(|it| it.version.id));
            match page.last() {
                Some(last) if page.len() == limit => from = last.version.id,
                _ => break,
            }
        }

        // A version whose metadata is lost may belong to any of the remaining owners.
        if let Some(lost) = lost {
            for owner in owners {
                found.entry(*owner).or_insert(lost);
            }
        }
        Ok(found)
    }

    /// Searches `page` for versions whose body belongs to one of `owners`, and adds them to `found`. Also caches the owner of
    /// every version in the page.
    fn match_owners(
        &self,
        page: &[FoundVersion],
        owners: &HashSet<BodyOwner>,
        found: &mut HashMap<BodyOwner, Ballot>,
    ) {
        for FoundVersion {
            version, object, ..
        } in page
        {
            let Some((_, owner)) = object else {
                continue;
            };
            if owners.contains(owner) {
                found.insert(*owner, version.id);
            }
            self.inner.version_cache.insert(owner, version.id);
        }
    }
}

const fn birth_of(owner: &BodyOwner) -> Option<Timestamp> {
    match owner {
        BodyOwner::Operation(operation) => Some(operation.born),
        BodyOwner::Upload(_) => None,
    }
}
