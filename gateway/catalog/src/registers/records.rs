//! Lists records. A listing gives each register's version, so only the records that have changed since the last list are read.

use super::typed::decode;
use super::{READS_AT_ONCE, Registers};
use crate::{CatalogError, Record};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use quick_cache::{Weighter, sync::Cache};
use ringfort_ring::ballot::Ballot;
use ringfort_wire::message::After;
use std::sync::Arc;

/// About how much memory the cache needs for a usual record. Half of it is overhead.
const USUAL_BYTES: usize = 512;

/// A record's bytes, and the ballot that wrote them. A ballot writes only one value, so an entry of any age is safe.
type Entry = (Ballot, Arc<[u8]>);

pub(super) type RecordCache = Cache<String, Entry, BySize>;

#[derive(Clone)]
pub(super) struct BySize;

impl Weighter<String, Entry> for BySize {
    fn weight(&self, name: &String, entry: &Entry) -> u64 {
        (USUAL_BYTES / 2 + name.len() + entry.1.len()) as u64
    }
}

pub(super) fn cache(bytes_max: usize) -> RecordCache {
    Cache::with_weighter(bytes_max / USUAL_BYTES, bytes_max as u64, BySize)
}

impl Registers {
    /// About how many records fit in the cache.
    pub(crate) fn cached_max(&self) -> usize {
        usize::try_from(self.cache.capacity()).unwrap_or(usize::MAX) / USUAL_BYTES
    }

    /// The records of all registers with this prefix, in the byte order of their names. By default, omits lost records.
    pub async fn all_records<T: Record>(&self, prefix: &str) -> Result<Vec<T>, CatalogError> {
        self.records(prefix, After::Start, usize::MAX, &|_| true)
            .await
    }

    /// Those of [`Registers::all_records`] that match. Returns fewer than `wanted` only if no more follow.
    pub(crate) async fn records<T: Record>(
        &self,
        prefix: &str,
        mut after: After,
        wanted: usize,
        matches: &(dyn Fn(&T) -> bool + Sync),
    ) -> Result<Vec<T>, CatalogError> {
        let (mut records, mut batch) = (Vec::new(), wanted);
        loop {
            let listed = self.versions(prefix, after, batch).await?;
            let last = listed.last().filter(|_| listed.len() >= batch).cloned();
            let mut reads = stream::iter(listed)
                .map(|(name, version)| async move { self.read_listed(name, version).await }.boxed())
                .buffered(READS_AT_ONCE);
            while let Some(read) = reads.next().await {
                records.extend(self.list_entry::<T>(read)?.filter(matches));
            }
            match last {
                Some((name, _)) if records.len() < wanted => after = After::Key(name),
                _ => return Ok(records),
            }
            // Few records match, so take longer steps.
            batch = batch.saturating_mul(2);
        }
    }

    /// The record that a listing has shown at this version, or a later one.
    async fn read_listed<T: Record>(
        &self,
        name: String,
        listed: Ballot,
    ) -> Result<Option<T>, CatalogError> {
        // A whole list must notice a record that was lost after it was cached.
        if let Some((version, body)) = self.cache.get(&name)
            && version == listed
            && !self.rereads_lists
        {
            return decode(&name, &body).map(Some);
        }
        let Some((version, body)) = self.read_raw(&name).await? else {
            return Ok(None);
        };
        // Copy the bytes, or they would keep a whole network buffer alive.
        self.cache.insert(name.clone(), (version, body[..].into()));
        decode(&name, &body).map(Some)
    }
}
