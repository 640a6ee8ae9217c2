//! Finds what a request's bucket name addresses: a bucket, or one of its snapshots.

use crate::{Bucket, Catalog, CatalogError, Snapshot};
use futures_util::TryStreamExt as _;
use ringfort_s3::alias::Alias;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::borrow::Cow;
use std::sync::Arc;

impl Bucket {
    /// The name under which clients read one of its snapshots.
    pub fn alias_of(&self, snapshot: &Snapshot) -> String {
        Alias::text_of(&self.name, &snapshot.name)
    }

    /// The bucket as the snapshot with this alias shows it.
    pub fn at_alias(&self, alias: &Alias<'_>) -> Option<Self> {
        let mut snapshots = self.snapshots.list.iter();
        let snapshot = snapshots.find(|it| alias.names_snapshot(&it.name))?;
        Some(self.at_snapshot(snapshot))
    }
}

impl Catalog {
    /// The name of the bucket behind an alias, and any other name as it is. `None`: no bucket has that generated alias.
    ///
    /// # Errors
    /// If the buckets could not be listed; `Busy` if too many unknown names are being looked up.
    pub async fn real_name<'a>(
        &self,
        name: &'a BucketName,
    ) -> Result<Option<Cow<'a, BucketName>>, CatalogError> {
        Ok(match name.alias() {
            None => Some(Cow::Borrowed(name)),
            Some(Alias::Plain { bucket, .. }) => Some(Cow::Owned(bucket)),
            Some(Alias::Generated { .. }) => self.search_name(name).await?.map(Cow::Owned),
        })
    }

    /// The cached bucket that has this name or alias, however stale.
    pub fn remembered_behind(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        match name.alias() {
            None => self.remembered_bucket(name),
            Some(Alias::Plain { bucket, .. }) => self.remembered_bucket(&bucket),
            Some(Alias::Generated { .. }) => self.remembered_bucket(&self.aliased_names.get(name)?),
        }
    }

    /// An alias always stands for the same name, so what was found never gets stale.
    #[boxed]
    async fn search_name(
        &self,
        generated: &BucketName,
    ) -> Result<Option<BucketName>, CatalogError> {
        if let known @ Some(_) = self.aliased_names.get(generated) {
            return Ok(known);
        }
        let Some(alias @ Alias::Generated { beginning, .. }) = generated.alias() else {
            return Ok(None);
        };
        let _turn = self.strangers.turn().await?;
        let mut names = self.bucket_names(beginning, None);
        while let Some(name) = names.try_next().await? {
            if alias.names_bucket(&name) {
                self.aliased_names.insert(generated.clone(), name.clone());
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}
