//! Answers two questions about one account without reading everybody's records: which buckets it owns, and which names its
//! standalone keys have (docs/internals/design/buckets.md).
//!
//! An index never lacks a name whose creation was acknowledged. It may have names that are gone, so callers read those records.

use crate::key_cache::HOLDS_FOR;
use crate::key_lookup::KEY_NAMES_EPOCH;
use crate::record::{BucketRecord, EpochRecord};
use crate::state::{NameIndex, SharedIndex};
use crate::{Bucket, BucketNames, Catalog, CatalogError, bucket_register};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Catalog {
    /// The buckets of one account, as [`Catalog::recorded_buckets`] reads them.
    #[boxed]
    pub async fn buckets_of(&self, account: &str) -> Result<Vec<Arc<Bucket>>, CatalogError> {
        let names = self.bucket_names_for(account, None).await?;
        let mut buckets: Vec<_> = self.recorded_buckets(names).try_collect().await?;
        buckets.retain(|bucket| bucket.owner == account);
        Ok(buckets)
    }

    /// Like [`Catalog::bucket_names`], but usually omits the buckets of other accounts. The caller must still check the owners.
    pub async fn bucket_names_for(
        &self,
        account: &str,
        after: Option<&str>,
    ) -> Result<BucketNames<'_>, CatalogError> {
        let digest = self.coordinator.catalog_digest().await;
        let is_current = |it: &NameIndex<_>| digest.is_some() && it.version == digest;
        let scan = async {
            let all: Vec<BucketRecord> =
                self.registers.all_records(bucket_register::PREFIX).await?;
            Ok(all.into_iter().map(|it| (it.owner, it.name)).collect())
        };
        let index = self.index(&self.bucket_index, digest.clone(), is_current, scan);
        let Some(names) = &index.await?.names else {
            return Ok(self.bucket_names("", after));
        };

        let own = names
            .range((account.to_owned(), String::new())..)
            .take_while(|(owner, _)| owner == account)
            .filter(|(_, name)| Some(name.as_str()) > after)
            .filter_map(|(_, name)| BucketName::parse(name).ok());
        Ok(stream::iter(Vec::from_iter(own)).map(Ok).boxed())
    }

    /// Returns `false` only if policies see none of the account's standalone keys as `user/NAME`.
    #[boxed]
    pub(crate) async fn may_name_key(
        &self,
        account: &str,
        name: &str,
    ) -> Result<bool, CatalogError> {
        let epoch = self.registers.read::<EpochRecord>(KEY_NAMES_EPOCH).await?;
        // Whoever stores such a key either raises this epoch, or waits until the index has expired.
        let is_current = |it: &NameIndex<_>| {
            it.version == epoch.version && self.moment().elapsed_since(it.began) < HOLDS_FOR
        };
        let scan = async {
            let keys = self.list_keys().await?.into_iter();
            let names = keys.filter_map(|it| Some((it.owner.clone(), it.homonym()?.to_owned())));
            Ok(names.collect())
        };
        let index = self.index(&self.key_index, epoch.version, is_current, scan);
        let names = &index.await?.names;
        let wanted = (account.to_owned(), name.to_owned());
        Ok(names.as_ref().is_none_or(|it| it.contains(&wanted)))
    }

    /// Returns the last index if it is current, and otherwise scans for a new one. An index that was too large is not built again.
    async fn index<V>(
        &self,
        shared: &SharedIndex<V>,
        version: Option<V>,
        is_current: impl FnOnce(&NameIndex<V>) -> bool,
        scan: impl Future<Output = Result<BTreeSet<(String, String)>, CatalogError>>,
    ) -> Result<Arc<NameIndex<V>>, CatalogError> {
        let is_valid = |last: &mut Result<Arc<NameIndex<V>>, CatalogError>| {
            (last.as_deref()).is_ok_and(|it| it.names.is_none() || is_current(it))
        };
        let build = async {
            Ok(Arc::new(NameIndex {
                began: self.moment(),
                version,
                names: Some(scan.await?).filter(|it| it.len() <= self.registers.cached_max()),
            }))
        };
        shared.run(is_valid, build).await
    }
}
