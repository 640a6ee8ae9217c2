//! A bucket's object ownership and access control list, in its record. Each change raises the generation: once it is done, the
//! old settings admit nobody.

use super::Catalog;
use super::bucket_register::raising;
use super::error::CatalogError;
use super::model::bucket::{Bucket, Sharing};
use super::record::{BucketRecord, RecordError};
use crate::error::corrupt;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_types::access_list::{AccessList, access_list, set_access_list};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

impl Bucket {
    /// The list of an object or an upload in the bucket, read from its extensions.
    pub fn list_of(&self, extensions: &Extensions) -> AccessList {
        let noted = match self.sharing.has_lists() {
            // A list that cannot be decoded was already rejected along with the whole state.
            true => access_list(extensions).ok().flatten(),
            false => None,
        };
        noted.unwrap_or_else(|| AccessList::private(&self.owner))
    }
}

impl BucketRecord {
    /// The sharing stored in the record.
    ///
    /// # Errors
    /// If it holds a value that no release writes.
    pub(super) fn sharing(&self) -> Result<Sharing, RecordError> {
        let ownership = match self.extensions.bytes(ExtensionTag::OBJECT_OWNERSHIP) {
            None => Some(ObjectOwnership::BucketOwnerEnforced),
            Some([1]) => Some(ObjectOwnership::BucketOwnerPreferred),
            Some([2]) => Some(ObjectOwnership::ObjectWriter),
            Some([3]) => None,
            Some(_) => {
                let why = "its object ownership is unknown";
                return Err(RecordError::Malformed(why.to_owned()));
            }
        };
        let list = access_list(&self.extensions)
            .map_err(|error| RecordError::Malformed(format!("its access list: {error}")))?;
        Ok(Sharing {
            ownership,
            list: list.unwrap_or_else(|| AccessList::private(&self.owner)),
        })
    }

    pub(super) fn with_sharing(mut self, sharing: &Sharing) -> Self {
        let noted = match sharing.ownership {
            Some(ObjectOwnership::BucketOwnerEnforced) => None,
            Some(ObjectOwnership::BucketOwnerPreferred) => Some(1),
            Some(ObjectOwnership::ObjectWriter) => Some(2),
            None => Some(3),
        };
        self.extensions
            .set_bytes(ExtensionTag::OBJECT_OWNERSHIP, noted.map(|byte| vec![byte]));
        set_access_list(&mut self.extensions, &sharing.list, &self.owner);
        self
    }
}

impl Catalog {
    /// Changes who owns a bucket's objects, and whether access control lists are enabled.
    ///
    /// # Errors
    /// `ListIsShared` if this would disable lists while the bucket's list grants access to others; `NoSuchBucket`; or if the
    /// register or the rows' nodes could not be reached, in which case the next lookup of the bucket finishes the change.
    #[boxed]
    pub async fn set_ownership(
        &self,
        bucket: &Bucket,
        ownership: Option<ObjectOwnership>,
    ) -> Result<(), CatalogError> {
        self.change_sharing(bucket, |mut sharing| {
            let is_private = sharing.list == AccessList::private(&bucket.owner);
            sharing.ownership = ownership;
            match sharing.has_lists() || is_private {
                true => Ok(sharing),
                false => Err(CatalogError::ListIsShared),
            }
        })
        .await
    }

    /// Changes the access control list of a bucket.
    ///
    /// # Errors
    /// `ListsDoNotCount` if lists were disabled after the caller checked; otherwise as [`Catalog::set_ownership`].
    #[boxed]
    pub async fn set_list(&self, bucket: &Bucket, list: &AccessList) -> Result<(), CatalogError> {
        self.change_sharing(bucket, |sharing| match sharing.has_lists() {
            true => Ok(Sharing {
                list: list.clone(),
                ..sharing
            }),
            false => Err(CatalogError::ListsDoNotCount),
        })
        .await
    }

    /// Replaces a bucket's ownership and access control list at once.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_sharing(
        &self,
        bucket: &Bucket,
        sharing: &Sharing,
    ) -> Result<(), CatalogError> {
        self.change_sharing(bucket, |_| Ok(sharing.clone())).await
    }

    async fn change_sharing(
        &self,
        bucket: &Bucket,
        change: impl Fn(Sharing) -> Result<Sharing, CatalogError> + Sync,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            let sharing = record.sharing().map_err(|source| {
                corrupt(super::bucket_register::register_name(&bucket.name), source)
            })?;
            let next = change(sharing.clone())?;
            Ok((next != sharing).then(|| raising(record).with_sharing(&next)))
        })
        .await
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::record::BucketPhase;
    use super::*;
    use ringfort_ring::id::Generation;
    use ringfort_types::id::BucketId;

    #[test]
    fn how_a_bucket_is_shared_reads_back_and_by_default_leaves_no_trace() {
        let record = BucketRecord {
            id: BucketId([1; 16]),
            name: "bucket".to_owned(),
            owner: "a".to_owned(),
            created_ms: 1,
            region: "r".to_owned(),
            shard_count: 16,
            generation: Generation(4),
            phase: BucketPhase::Live,
            extensions: Extensions::new(),
        };
        let new = Sharing::new(ObjectOwnership::BucketOwnerEnforced, "a");
        assert_eq!(record.sharing().unwrap(), new);
        let mut shared = record.clone();
        for ownership in [None, Some(ObjectOwnership::ObjectWriter)]
            .into_iter()
            .chain(ObjectOwnership::ALL.iter().copied().map(Some))
        {
            let list = AccessList::new("a", Vec::new());
            let sharing = Sharing { ownership, list };
            shared = shared.with_sharing(&sharing);
            assert_eq!(shared.sharing().unwrap(), sharing);
        }
        assert_eq!(shared.with_sharing(&new), record);
    }
}
