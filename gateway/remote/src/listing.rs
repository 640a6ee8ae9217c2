//! Lists a bucket as whole histories, in the byte order of their keys.
//!
//! A listing is no snapshot. A key that changes meanwhile may appear in its old state, its new state, or a mix of both.

mod by_generation;
mod by_marker;
mod by_prefix;
mod keys;
mod page;
mod pager;
mod uploads;

pub use by_generation::is_implied_marker;
pub use uploads::{OpenUpload, UploadListing};

use crate::boxed;
use crate::{RemoteError, RemoteStore};
use by_generation::GenerationScan;
use by_marker::MarkerScan;
use by_prefix::PrefixScan;
use page::Marker;
use pager::Pager;
use std::collections::BTreeMap;

/// A key with all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyHistory {
    /// The key.
    pub key: String,
    /// Versions and delete markers, oldest first.
    pub versions: Vec<ListedVersion>,
}

/// A version or a delete marker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedVersion {
    /// `null` for the null version. `None` if the store does not implement versions.
    pub version_id: Option<String>,
    /// Whether it is a delete marker.
    pub is_delete_marker: bool,
    /// `LastModified` in Unix milliseconds.
    pub modified_ms: u64,
    /// The ETag without its quotes. SeaweedFS lists none for an empty object.
    pub etag: String,
    /// The size in bytes.
    pub size: u64,
    /// The storage class.
    pub storage_class: Option<String>,
    /// What MinIO adds to its listings.
    pub details: Option<ListedDetails>,
}

/// What other stores tell only when asked about each version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedDetails {
    /// The tags.
    pub tags: Vec<(String, String)>,
    /// Content headers, user metadata, locks and encryption, by lower-case header name.
    pub metadata: BTreeMap<String, String>,
}

/// A listing in progress. Continuing one is cheaper for the store than starting another.
pub struct HistoryListing {
    pager: Pager,
    scan: Scan,
}

enum Scan {
    /// The first page shows how the store must be paged.
    Undecided(KeyRange),
    ByMarker(MarkerScan),
    ByPrefix(PrefixScan),
    ByGeneration(GenerationScan),
}

/// The keys with a prefix that are greater than `after`.
#[derive(Clone)]
struct KeyRange {
    prefix: String,
    after: String,
}

impl KeyRange {
    fn new(prefix: &str, after: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            after: after.to_owned(),
        }
    }

    fn contains(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && key > self.after.as_str()
    }
}

impl RemoteStore {
    /// The versions of one key, oldest first.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn list_history(
        &self,
        bucket: &str,
        key: &str,
    ) -> Result<Vec<ListedVersion>, RemoteError> {
        let page = self.list_histories(bucket, key, None).next_page().await?;
        let history = page.into_iter().flatten().find(|it| it.key == key);
        Ok(history.map(|it| it.versions).unwrap_or_default())
    }

    /// Lists versions, or objects if the store does not implement versions.
    pub fn list_histories(
        &self,
        bucket: &str,
        prefix: &str,
        after_key: Option<&str>,
    ) -> HistoryListing {
        HistoryListing {
            pager: Pager::new(self.clone(), bucket),
            scan: Scan::Undecided(KeyRange::new(prefix, after_key.unwrap_or_default())),
        }
    }
}

impl HistoryListing {
    /// At least one history, or `None` at the end. A call that fails or is cancelled loses nothing, and can be repeated.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn next_page(&mut self) -> Result<Option<Vec<KeyHistory>>, RemoteError> {
        loop {
            match self.step().await? {
                Some(histories) if histories.is_empty() => {}
                found => return Ok(found),
            }
        }
    }

    async fn step(&mut self) -> Result<Option<Vec<KeyHistory>>, RemoteError> {
        let range = match &mut self.scan {
            Scan::ByMarker(scan) => return scan.step(&mut self.pager).await,
            Scan::ByPrefix(scan) => return scan.step(&mut self.pager).await,
            Scan::ByGeneration(scan) => return scan.step(&mut self.pager).await,
            Scan::Undecided(range) => range.clone(),
        };
        let page = self.pager.fetch(&range.prefix, Marker::default()).await?;
        if page.has_generations {
            let Pager { store, bucket, .. } = &self.pager;
            store.profile(bucket).has_generations = true;
            let has_versions = store.has_versions(bucket).await? != Some(false);
            let mut scan = GenerationScan::new(range, has_versions);
            let histories = scan.accept(page);
            self.scan = Scan::ByGeneration(scan);
            return Ok(Some(histories));
        }
        if page.may_have_gaps {
            self.scan = Scan::ByPrefix(PrefixScan::new(range));
            return Ok(Some(Vec::new()));
        }
        let mut scan = MarkerScan::new(range);
        let histories = scan.accept(page)?;
        self.scan = Scan::ByMarker(scan);
        Ok(Some(histories))
    }
}
