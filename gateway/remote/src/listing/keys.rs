//! Lists only the keys of current objects.

use super::page::decode_key;
use crate::boxed;
use crate::request::S3Request;
use crate::xml::{parse_bool, parse_time_ms, parse_tree_as, required};
use crate::{ListedVersion, RemoteError, RemoteStore};
use std::collections::BTreeMap;

/// Empty pages in a row. A store returns them while it skips deleted keys.
const EMPTY_PAGES_MAX: usize = 10_000;

impl RemoteStore {
    /// The next keys with a prefix that are greater than `after`, and whether more may follow. If so, there is at least one.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn list_keys(
        &self,
        bucket: &str,
        prefix: &str,
        after: &str,
    ) -> Result<(Vec<String>, bool), RemoteError> {
        let (listed, has_more) = self.list_sizes(bucket, prefix, after).await?;
        Ok((listed.into_iter().map(|(key, _)| key).collect(), has_more))
    }

    /// Like [`RemoteStore::list_keys`], with the size of each object if the store gives it.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn list_sizes(
        &self,
        bucket: &str,
        prefix: &str,
        after: &str,
    ) -> Result<(Vec<(String, Option<u64>)>, bool), RemoteError> {
        let mut token = String::new();
        for _ in 0..EMPTY_PAGES_MAX {
            let request = S3Request::bucket(bucket)
                .query("list-type", "2")
                .query("encoding-type", "url")
                .query_if_set("prefix", prefix)
                .query_if_set("start-after", after)
                .query_if_set("continuation-token", &token);
            let parse = |body: bytes::Bytes| parse_tree_as(&body, "ListBucketResult");
            let page = self.fetch(&request, parse).await?;
            let is_truncated = required(&page, "IsTruncated", parse_bool)?;
            let mut keys = Vec::new();
            for entry in page.all("Contents") {
                let key = required(entry, "Key", |key| decode_key(&page, key))?;
                keys.push((
                    key,
                    entry.text_of("Size").and_then(|it| it.trim().parse().ok()),
                ));
            }
            keys.retain(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
            keys.sort_unstable();
            if !keys.is_empty() || !is_truncated {
                return Ok((keys, is_truncated));
            }
            let next = page.text_of("NextContinuationToken");
            match next.filter(|next| *next != token) {
                Some(next) => next.clone_into(&mut token),
                None => break,
            }
        }
        Err(RemoteError::protocol("a listing does not end"))
    }

    /// One page of objects, and of the folders that `delimiter` groups, which have `None`. Also returns the next page's token.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn list_page(
        &self,
        bucket: &str,
        (prefix, delimiter): (&str, &str),
        token: &str,
    ) -> Result<(BTreeMap<String, Option<ListedVersion>>, Option<String>), RemoteError> {
        let request = S3Request::bucket(bucket)
            .query("list-type", "2")
            .query("encoding-type", "url")
            .query_if_set("prefix", prefix)
            .query_if_set("delimiter", delimiter)
            .query_if_set("continuation-token", token);
        let parse = |body: bytes::Bytes| parse_tree_as(&body, "ListBucketResult");
        let page = self.fetch(&request, parse).await?;
        let mut entries = BTreeMap::new();
        for folder in page.all("CommonPrefixes") {
            entries.insert(
                required(folder, "Prefix", |it| decode_key(&page, it))?,
                None,
            );
        }
        for entry in page.all("Contents") {
            let object = ListedVersion {
                modified_ms: required(entry, "LastModified", parse_time_ms)?,
                size: required(entry, "Size", |it| it.trim().parse().ok())?,
                storage_class: entry.text_of("StorageClass").map(str::to_owned),
                ..ListedVersion::default()
            };
            let key = required(entry, "Key", |it| decode_key(&page, it))?;
            entries.insert(key, Some(object));
        }
        let next = page.text_of("NextContinuationToken");
        Ok((entries, next.filter(|it| *it != token).map(str::to_owned)))
    }
}
