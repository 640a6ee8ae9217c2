//! What a bucket can do. It is learned from the store's answers, never from its address, and kept only in memory.

use crate::request::S3Request;
use crate::{ObjectRef, RemoteError, RemoteStore};
use http::HeaderMap;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const VERSION_ID: &str = "x-amz-version-id";
pub(crate) const GENERATION: &str = "x-goog-generation";

/// An operator can enable versioning at any time.
const VERSIONING_AGE_MAX: Duration = Duration::from_secs(60);
/// After this time a missing feature is tried again, so that one wrong answer does not last.
const REFUSAL_AGE_MAX: Duration = Duration::from_hours(1);

/// A part of S3 that some stores lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// `If-Match` and `If-None-Match` on uploads.
    ConditionalWrites,
    /// The tags of objects.
    Tags,
    /// Multipart uploads whose parts differ in size.
    UnevenParts,
    /// `x-amz-checksum-mode` on reads.
    ChecksumMode,
}

#[derive(Default)]
pub(crate) struct BucketProfile {
    /// When the store was last asked whether the bucket has ever had versioning, and its answer unless it refused.
    versioning: Option<(Instant, Option<bool>)>,
    /// Whether it has Google Cloud Storage's generations in place of version ids.
    pub(crate) has_generations: bool,
    refused: BTreeMap<Feature, Instant>,
}

impl BucketProfile {
    pub(crate) fn note_versioning(&mut self, has_versions: Option<bool>) {
        self.versioning = Some((Instant::now(), has_versions));
    }

    /// Learns from the headers of a success, and removes a version id that names nothing. R2 gives one to every upload.
    pub(crate) fn accept_response(&mut self, headers: &mut HeaderMap) {
        self.has_generations |= headers.contains_key(GENERATION);
        if matches!(self.versioning, Some((_, Some(false)))) {
            headers.remove(VERSION_ID);
        }
    }
}

impl RemoteStore {
    /// Whether a bucket has recently refused a feature.
    pub fn lacks(&self, bucket: &str, feature: Feature) -> bool {
        let refused = self.profile(bucket).refused.get(&feature).copied();
        refused.is_some_and(|at| at.elapsed() < REFUSAL_AGE_MAX)
    }

    /// Remembers that a bucket has refused a feature.
    pub fn note_lack(&self, bucket: &str, feature: Feature) {
        self.profile(bucket).refused.insert(feature, Instant::now());
    }

    /// Whether a bucket may hold older versions. `None` if the store refuses to tell.
    pub(crate) async fn has_versions(&self, bucket: &str) -> Result<Option<bool>, RemoteError> {
        let known = self.profile(bucket).versioning;
        if let Some((_, known)) = known.filter(|(at, _)| at.elapsed() < VERSIONING_AGE_MAX) {
            return Ok(known);
        }
        match self.bucket_versioning(bucket).await {
            Err(RemoteError::Refused { code, .. }) if code != "NoSuchBucket" => {
                self.profile(bucket).note_versioning(None);
                Ok(None)
            }
            answer => Ok(Some(answer?.has_versions())),
        }
    }

    /// Whether an upload with tags has got this error because the bucket has no tags at all.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn is_refusal_of_tags(
        &self,
        object: ObjectRef<'_>,
        error: &RemoteError,
    ) -> Result<bool, RemoteError> {
        if error.is_unsupported_header("x-amz-tagging") {
            self.note_lack(object.bucket, Feature::Tags);
            return Ok(true);
        }
        // The status alone may be about any other header.
        Ok(error.is_not_implemented() && !self.has_tags(object).await?)
    }

    /// Asks for an object's tags, to see whether the store knows that request.
    pub(crate) async fn has_tags(&self, object: ObjectRef<'_>) -> Result<bool, RemoteError> {
        if self.lacks(object.bucket, Feature::Tags) {
            return Ok(false);
        }
        let request = S3Request::object(object).query("tagging", "");
        let has_tags = match self.retry(|| self.attempt(&request)).await {
            // Google defines the parameter only for buckets, so it may serve the object itself, or refuse.
            Ok(answer) => !answer.headers().contains_key(GENERATION),
            Err(RemoteError::Refused { status: 400, .. }) => !self.has_generations(object.bucket),
            Err(RemoteError::Refused { status, .. }) => status != 501,
            Err(error) => return Err(error),
        };
        if !has_tags {
            self.note_lack(object.bucket, Feature::Tags);
        }
        Ok(has_tags)
    }
}
