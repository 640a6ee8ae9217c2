//! Buckets and their settings.

use crate::boxed;
use crate::request::S3Request;
use crate::xml::{parse_time_ms, parse_tree, parse_tree_as, required};
use crate::{RemoteError, RemoteStore};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const PAGES_MAX: usize = 10_000;
/// The settings that only S3's own error can declare unset.
const VITAL: [&str; 2] = ["?versioning=", "?object-lock="];
/// Every MinIO names this owner.
const MINIO_OWNER_ID: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";

impl RemoteStore {
    /// The names of the buckets that the key may see.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn list_buckets(&self) -> Result<BTreeSet<String>, RemoteError> {
        Ok(self.bucket_dates().await?.into_keys().collect())
    }

    /// The same buckets, each with its creation date in milliseconds since 1970, if the store tells.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn bucket_dates(&self) -> Result<BTreeMap<String, Option<u64>>, RemoteError> {
        let mut buckets = BTreeMap::new();
        let mut tokens = BTreeSet::new();
        let mut token = String::new();
        while tokens.insert(token.clone()) && tokens.len() <= PAGES_MAX {
            let request = S3Request::path("/").query_if_set("continuation-token", &token);
            let page = self
                .fetch(&request, |body| {
                    parse_tree_as(&body, "ListAllMyBucketsResult")
                })
                .await?;
            if page.child("Owner").and_then(|owner| owner.text_of("ID")) == Some(MINIO_OWNER_ID) {
                self.mark_as_minio();
            }
            for bucket in page.all("Buckets").flat_map(|list| list.all("Bucket")) {
                let created_ms = bucket.text_of("CreationDate").and_then(parse_time_ms);
                buckets.insert(required(bucket, "Name", Some)?.to_owned(), created_ms);
            }
            match page.text_of("ContinuationToken") {
                Some(next) => next.clone_into(&mut token),
                None => return Ok(buckets),
            }
        }
        Err(RemoteError::protocol("the list of buckets does not end"))
    }

    /// The document of a subresource such as `policy`. `None` if it is not set, or the store does not implement it.
    ///
    /// # Errors
    /// See [`RemoteError`]. A missing bucket is an error.
    pub async fn bucket_setting(
        &self,
        bucket: &str,
        subresource: &str,
    ) -> Result<Option<Bytes>, RemoteError> {
        self.setting(S3Request::bucket(bucket).query(subresource, ""))
            .await
    }

    /// A bucket's policy as MinIO's clients see it.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn minio_policy(&self, bucket: &str) -> Result<Option<Bytes>, RemoteError> {
        self.setting(
            S3Request::bucket(bucket)
                .query("policy", "")
                .of_minio_client(),
        )
        .await
    }

    pub(crate) async fn setting(&self, request: S3Request) -> Result<Option<Bytes>, RemoteError> {
        match self.fetch(&request, parse_setting).await {
            // A proxy without a route answers so. The bucket must not pass for one without versions or locks.
            Err(RemoteError::Refused { code, .. })
                if code == "NotFound"
                    && VITAL.iter().any(|it| request.path_and_query.ends_with(it)) =>
            {
                let why = "404 without an S3 error: check any proxy before the store";
                Err(RemoteError::Unavailable(why.to_owned()))
            }
            Err(error) if error.is_unset() => Ok(None),
            outcome => outcome,
        }
    }
}

/// A setting is complete JSON or XML.
pub(crate) fn parse_setting(body: Bytes) -> Result<Option<Bytes>, RemoteError> {
    if body.is_empty() {
        return Ok(None);
    }
    if serde_json::from_slice::<serde_json::Value>(&body).is_ok() {
        return Ok(Some(body));
    }
    // SeaweedFS ignores a subresource that it does not know, and has an empty rule where ownership is not set.
    let root = parse_tree(&body)?;
    let ownership = root
        .child("Rule")
        .and_then(|rule| rule.child("ObjectOwnership"));
    let is_unset =
        root.name == "ListBucketResult" || ownership.is_some_and(|it| it.text.is_empty());
    Ok((!is_unset).then_some(body))
}
