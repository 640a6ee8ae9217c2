//! Which buckets an access key's list stands for. A name can pass to another account, so a key records the owner of each.

use super::access_keys::to_key;
use super::record::{self, KeyRecord};
use super::{AccessKey, Bucket, Catalog, CatalogError};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_s3::names::BucketName;
use std::collections::BTreeMap;

impl AccessKey {
    /// Whether the key has a list of buckets without this name.
    pub fn list_excludes(&self, name: &str) -> bool {
        self.buckets
            .as_ref()
            .is_some_and(|names| !names.iter().any(|listed| listed == name))
    }

    /// Whether the key's list gives it this bucket: one of its own account, or of the account that had the name when the key was
    /// created.
    pub fn list_grants(&self, bucket: &Bucket) -> bool {
        let name = bucket.name.as_str();
        if self.buckets.is_none() || self.list_excludes(name) {
            return false;
        }
        let was_meant = match &self.terms.bucket_owners {
            Some(owners) => owners.get(name) == Some(&bucket.owner),
            None => bucket.created_ms <= self.created_ms,
        };
        was_meant || bucket.owner == self.owner
    }
}

impl Catalog {
    /// A key's record for a backup. Loading it keeps no creation times, so a key that relies on them gets its owners recorded here.
    pub(super) async fn with_bucket_owners(&self, stored: &[u8]) -> Result<Vec<u8>, CatalogError> {
        // A backup also keeps records that this release cannot read.
        if let Ok(mut record) = record::decode::<KeyRecord>(stored)
            && let Ok(mut key) = to_key(record.clone())
            && let (Some(names), None) = (&key.buckets, &key.terms.bucket_owners)
        {
            key.terms.bucket_owners = Some(self.bucket_owners(names, key.created_ms).await?);
            record.set_terms(&key.terms);
            return Ok(record::encode(&record));
        }
        Ok(stored.to_vec())
    }

    /// The owners of those of the named buckets that exist, and were created no later than `until_ms`.
    pub(super) async fn bucket_owners(
        &self,
        names: &[String],
        until_ms: u64,
    ) -> Result<BTreeMap<String, String>, CatalogError> {
        let names: Vec<_> = names
            .iter()
            .filter_map(|name| BucketName::parse(name).ok())
            .map(Ok)
            .collect();
        let mut buckets = self.buckets_named(stream::iter(names).boxed());
        let mut owners = BTreeMap::new();
        while let Some(bucket) = buckets.try_next().await? {
            if bucket.created_ms <= until_ms {
                owners.insert(bucket.name.as_str().to_owned(), bucket.owner.clone());
            }
        }
        Ok(owners)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::OneNode;
    use crate::testing::{bucket, key};
    use crate::{BackupEntry, NewKey, Role};

    #[tokio::test(start_paused = true)]
    async fn a_listed_name_does_not_reach_its_next_owner_even_from_a_backup() {
        let catalog = OneNode::default().catalog();
        let shared = bucket("shared", "first");
        catalog
            .create_bucket(
                &shared.name,
                "first",
                &Default::default(),
                None,
                &shared.sharing,
            )
            .await
            .unwrap();
        let new = NewKey {
            buckets: Some(vec!["shared".to_owned(), "later".to_owned()]),
            ..NewKey::drawn(Role::ReadWrite)
        };
        let created = catalog.create_key(new).await.unwrap();
        catalog.set_key_active(&created.id, true).await.unwrap();

        let (registers, _) = catalog.save_registers(Some("key/"), 1).await.unwrap();
        let (name, _, bytes) = &registers[0];
        assert_eq!(bytes[0], 1, "every release can read the key");
        let Ok(BackupEntry::Key(new, terms, _)) = BackupEntry::read(name, bytes) else {
            panic!("{name} is not a key")
        };
        let loaded = OneNode::default()
            .catalog()
            .create_key_with(*new, terms)
            .await
            .unwrap();
        for key in [created, loaded] {
            assert!(key.list_grants(&shared) && key.list_grants(&bucket("later", "root")));
            assert!(!key.list_grants(&bucket("shared", "second")));
            assert!(!key.list_grants(&bucket("later", "first")));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_records_the_owners_for_a_key_of_an_older_release() {
        let catalog = OneNode::default().catalog();
        let shared = bucket("shared", "first");
        catalog
            .create_bucket(
                &shared.name,
                "first",
                &Default::default(),
                None,
                &shared.sharing,
            )
            .await
            .unwrap();
        let id = catalog
            .create_key(NewKey::drawn(Role::ReadWrite))
            .await
            .unwrap()
            .id;
        for (created_ms, count) in [(0, 0), (u64::MAX, 1)] {
            let changed = catalog.change_key(&id, |record, _| {
                record.buckets = Some(vec!["shared".to_owned()]);
                record.created_ms = created_ms;
            });
            changed.await.unwrap();
            let (registers, _) = catalog.save_registers(Some("key/"), 1).await.unwrap();
            let (name, _, bytes) = &registers[0];
            let Ok(BackupEntry::Key(_, terms, _)) = BackupEntry::read(name, bytes) else {
                panic!("{name} is not a key")
            };
            assert_eq!(terms.bucket_owners.unwrap().len(), count);
        }
    }

    #[test]
    fn a_key_without_recorded_owners_reaches_only_older_buckets_of_others() {
        let key = key("a", Role::ReadWrite, Some(&["shared"]));
        let mut shared = bucket("shared", "b");
        assert!(key.list_grants(&shared));
        shared.created_ms = key.created_ms + 1;
        assert!(!key.list_grants(&shared));
    }
}
