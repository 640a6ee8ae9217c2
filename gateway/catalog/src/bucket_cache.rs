//! Looks up buckets, from the cache or from their registers.
//!
//! An entry stays while its register is read, so a request that needs a fresh bucket delays no other.

use super::Catalog;
use super::buckets::to_bucket;
use super::error::CatalogError;
use super::model::bucket::Bucket;
use super::state::Lookup;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How old the answer of [`Catalog::recent_bucket`] may be.
const RECENT: Duration = Duration::from_secs(1);

impl Catalog {
    /// The cached bucket, however stale.
    pub fn remembered_bucket(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        self.live.get(name)
    }

    /// The bucket with this name, from the cache if possible. Safe only for callers that go on to send the bucket's generation to
    /// storage nodes.
    ///
    /// # Errors
    /// If the register could not be read, or is between two states.
    pub async fn bucket(&self, name: &BucketName) -> Lookup {
        match self.live.get(name) {
            Some(bucket) => Ok(Some(bucket)),
            None => self.bucket_fresh(name).await,
        }
    }

    /// The bucket with this name, read fresh from its register.
    ///
    /// # Errors
    /// As [`Catalog::bucket`].
    #[boxed]
    pub async fn bucket_fresh(&self, name: &BucketName) -> Lookup {
        let Some(record) = self.settled_bucket(name).await?.record else {
            self.live.remove(name);
            return Ok(None);
        };
        let bucket = Arc::new(to_bucket(name, &record)?);
        self.unfinal.notice(&bucket);
        self.live.insert(name.clone(), Arc::clone(&bucket));
        Ok(Some(bucket))
    }

    /// The bucket with this name or alias, as it was at most a second ago. Unlike [`Catalog::bucket`], this also remembers that
    /// there is none, so every request can afford to ask.
    ///
    /// # Errors
    /// As [`Catalog::bucket`].
    #[boxed]
    pub async fn recent_bucket(&self, name: &BucketName) -> Lookup {
        let Some(name) = self.real_name(name).await? else {
            return Ok(None);
        };
        let cached = self.live.get(&*name);
        // A bucket can leave the cache at any time, and must not pass for missing then.
        if let Some((read_at, did_exist)) = self.recent_reads.get(&*name)
            && read_at.elapsed() < RECENT
            && (cached.is_some() || !did_exist)
        {
            return Ok(cached);
        }
        let began = Instant::now();
        let found = self.bucket_fresh(&name).await?;
        self.recent_reads
            .insert(name.into_owned(), (began, found.is_some()));
        Ok(found)
    }

    /// The bucket with a name that an operator has typed, read fresh. The bucket must exist.
    ///
    /// # Errors
    /// `NoSuchBucket`, or as [`Catalog::bucket`].
    pub async fn require_bucket(&self, name: &str) -> Result<Arc<Bucket>, CatalogError> {
        let found = self.bucket_named(name).await?;
        found.ok_or(CatalogError::NoSuchBucket)
    }

    /// Like [`Catalog::bucket_fresh`], for a name from a record or a cursor. An invalid name is `NoSuchBucket`.
    pub async fn bucket_named(&self, name: &str) -> Lookup {
        let name = BucketName::parse(name).map_err(|_| CatalogError::NoSuchBucket)?;
        self.bucket_fresh(&name).await
    }

    /// The bucket with this name, at a bounded cost however many ask: one read of a name runs at a time. As with unknown keys, only
    /// a few unknown names are read at once.
    ///
    /// # Errors
    /// As [`Catalog::bucket`]; `Busy` if too many are being looked up.
    pub async fn bucket_for_anyone(&self, name: &BucketName, is_fresh: bool) -> Lookup {
        match self.live.get(name) {
            Some(bucket) if !is_fresh => Ok(Some(bucket)),
            cached => self.share_read(name, cached.is_some()).await,
        }
    }

    /// Whether the bucket has changed or gone since it was looked up. Also refreshes the cache.
    ///
    /// # Errors
    /// As [`Catalog::bucket`].
    pub async fn has_changed(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        let current = self.share_read(&bucket.name, true).await?;
        Ok(current.is_none_or(|current| current.reference != bucket.reference))
    }

    /// Takes the result of a read that begins after this call. An earlier one could miss an acknowledged change.
    #[boxed]
    async fn share_read(&self, name: &BucketName, is_known: bool) -> Lookup {
        let Ok(flight) = self
            .bucket_reads
            .get_or_insert_with(name, || Ok::<_, Infallible>(Arc::default()));
        let read = async {
            let _turn = if is_known {
                None
            } else {
                Some(self.strangers.turn().await?)
            };
            self.bucket_fresh(name).await
        };
        flight.run(|_| false, read).await
    }

    /// Drops the bucket from the cache, after a node has reported that it changed.
    pub fn forget_bucket(&self, name: &BucketName) {
        self.live.remove(name);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::Sharing;
    use super::super::testing::OneNode;
    use super::*;
    use futures_util::future::{join, join_all};
    use ringfort_s3::ownership::ObjectOwnership;

    #[tokio::test(start_paused = true)]
    async fn a_recent_answer_costs_one_read_a_second() {
        let (node, name) = (OneNode::default(), BucketName::parse("site").unwrap());
        let catalog = node.catalog();
        let exists = async || catalog.recent_bucket(&name).await.unwrap().is_some();
        assert!(!exists().await);
        let before = node.count("Read");
        assert!(!exists().await);
        assert_eq!(node.count("Read"), before);

        let sharing = Sharing::new(ObjectOwnership::default(), "root");
        node.catalog()
            .create_bucket(&name, "root", &Default::default(), None, &sharing)
            .await
            .unwrap();
        tokio::time::advance(RECENT).await;
        assert!(exists().await);
        let before = node.count("Read");
        assert!(exists().await);
        assert_eq!(node.count("Read"), before);
        catalog.forget_bucket(&name);
        assert!(exists().await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_shares_reads_and_keeps_the_cached_bucket_meanwhile() {
        let (node, name) = (OneNode::default(), BucketName::parse("site").unwrap());
        let sharing = Sharing::new(ObjectOwnership::default(), "root");
        node.catalog()
            .create_bucket(&name, "root", &Default::default(), None, &sharing)
            .await
            .unwrap();
        let catalog = node.catalog();
        for is_cached in [false, true] {
            let before = node.count("Read");
            let crowd = join_all((0..300).map(|_| catalog.bucket_for_anyone(&name, true)));
            let (found, meanwhile) = join(crowd, async { catalog.remembered_bucket(&name) }).await;
            assert!(found.iter().all(|found| matches!(found, Ok(Some(_)))));
            assert_eq!(meanwhile.is_some(), is_cached);
            // The first read began before the others asked, so they need another.
            assert!((2..10).contains(&(node.count("Read") - before)));
        }
    }
}
