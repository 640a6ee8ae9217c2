//! Deletes a key so that its space is freed, also in a bucket that keeps versions.

use crate::boxed;
use crate::profile::VERSION_ID;
use crate::request::S3Request;
use crate::store::header;
use crate::{ObjectRef, RemoteError, RemoteStore};

impl RemoteStore {
    /// Deletes every version of a key for good, and returns whether it found any to delete by id. It is safe to repeat.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn purge_key(&self, bucket: &str, key: &str) -> Result<bool, RemoteError> {
        let current = ObjectRef::current(bucket, key);
        let has_versions = self.has_versions(bucket).await?;
        if has_versions != Some(true) {
            let headers = match self.once(&S3Request::object(current).delete()).await {
                // An earlier try may have left a generation that is no longer live.
                Err(RemoteError::Refused { code, .. }) if code == "NoSuchKey" => None,
                answer => Some(answer?.0),
            };
            let is_marked = headers.is_some_and(|it| {
                header(&it, "x-amz-delete-marker") == Some("true")
                    || header(&it, VERSION_ID).is_some_and(|id| id != "null")
            });
            let may_have_generations = has_versions.is_none() && self.has_generations(bucket);
            if !is_marked && !may_have_generations {
                return Ok(false);
            }
        }
        // An upload that was repeated has left several versions.
        let versions = self.list_history(bucket, key).await?;
        for version in &versions {
            let unlisted = || RemoteError::protocol("it keeps versions, but does not list them");
            let id = version.version_id.as_deref().ok_or_else(unlisted)?;
            if crate::is_implied_marker(id) {
                continue;
            }
            let version = ObjectRef {
                version_id: Some(id),
                ..current
            };
            match self.delete_object(version).await {
                Err(RemoteError::Refused { code, .. })
                    if matches!(code.as_str(), "NoSuchKey" | "NoSuchVersion") => {}
                outcome => outcome?,
            }
        }
        Ok(!versions.is_empty())
    }
}
