//! Tests whether a place in a bucket can be trusted with the only copy of objects, and frees them when they are deleted.

use crate::boxed;
use crate::bucket::parse_setting;
use crate::request::S3Request;
use crate::xml::parse_tree;
use crate::{ObjectRef, Payload, RemoteError, RemoteStore, Retention};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use http::HeaderMap;

const CONTENT: &[u8] = b"Ringfort tests this bucket. This object can be deleted.";

impl RemoteStore {
    /// Checks the bucket's settings. Then writes, reads, lists and deletes `prefix` + `name`, with these headers. Returns a
    /// warning if a check could not run. A bucket with versions passes only if the caller `purges` its keys.
    ///
    /// # Errors
    /// [`RemoteError::Config`], which names the step and the reason.
    #[boxed]
    pub async fn probe(
        &self,
        (bucket, prefix): (&str, &str),
        name: &str,
        headers: &HeaderMap,
        purges: bool,
    ) -> Result<Option<String>, RemoteError> {
        let is_versioned = self.has_versions(bucket).await;
        let is_versioned = is_versioned.map_err(failed("reach", bucket))? == Some(true);
        if is_versioned {
            self.refuse_lock(bucket).await?;
        }
        let retention = self.retention(bucket, prefix).await;
        let warning = match retention.map_err(failed("reach", bucket))? {
            Retention::Kept => None,
            Retention::TakenAway => return Err(has_rule(bucket, "expire or archive the objects")),
            Retention::Unknown(why) => Some(format!(
                "the lifecycle rules of the remote bucket {bucket} were not checked ({why}): make sure yourself that no rule expires or archives the objects. To read the rules, the key needs s3:GetLifecycleConfiguration"
            )),
        };
        let key = format!("{prefix}{name}");
        let object = ObjectRef::current(bucket, &key);
        let stored = self.put_object_and_expiry(object, headers, Payload::of(CONTENT));
        let (stored, expiry) = stored.await.map_err(failed("write to", bucket))?;
        let checked = match expiry {
            Some(expiry) => Err(expires(bucket, &expiry)),
            None => self.read_back(object).await,
        };
        let purged = self.purge_key(bucket, &key).await;
        checked?;
        let may_keep = is_versioned || stored.version_id.is_some();
        let step = if may_keep {
            "list and delete versions in"
        } else {
            "delete from"
        };
        let had_versions = purged.map_err(failed(step, bucket))?;
        if had_versions && !purges {
            return Err(has_versions(bucket));
        }
        let mut is_left = self.is_listed(object).await?;
        if may_keep || had_versions {
            let left = self.list_history(bucket, &key).await;
            is_left |= !left.map_err(failed(step, bucket))?.is_empty();
        }
        if is_left {
            let why = RemoteError::protocol("a deleted object is still listed");
            return Err(failed("delete from", bucket)(why));
        }
        Ok(warning)
    }

    /// Reads a bucket's lifecycle rules. Only the store's own word that there are none counts as none.
    ///
    /// # Errors
    /// See [`RemoteError`]. A missing bucket is an error.
    #[boxed]
    pub async fn retention(&self, bucket: &str, prefix: &str) -> Result<Retention, RemoteError> {
        let request = S3Request::bucket(bucket).query("lifecycle", "");
        match self.fetch(&request, parse_setting).await {
            Ok(document) => Ok(Retention::of(&document.unwrap_or_default(), prefix)),
            Err(RemoteError::Refused { status, code, .. }) if code != "NoSuchBucket" => {
                if code != "NoSuchLifecycleConfiguration" {
                    return Ok(Retention::Unknown(format!("{status} {code}")));
                }
                Ok(Retention::Kept)
            }
            Err(error) => Err(error),
        }
    }

    /// If the key may not read the setting, the deletion of the test object decides.
    async fn refuse_lock(&self, bucket: &str) -> Result<(), RemoteError> {
        match self.bucket_setting(bucket, "object-lock").await {
            Ok(Some(it)) if parse_tree(&it)?.text_of("ObjectLockEnabled") == Some("Enabled") => {
                Err(RemoteError::Config(format!(
                    "the remote bucket {bucket} has versioning with object lock, so deleting may free nothing: use a bucket without object lock"
                )))
            }
            Ok(_) | Err(RemoteError::Refused { .. }) => Ok(()),
            Err(error) => Err(failed("reach", bucket)(error)),
        }
    }

    async fn read_back(&self, object: ObjectRef<'_>) -> Result<(), RemoteError> {
        for range in [0..CONTENT.len(), 9..14] {
            let read = async {
                let offsets = range.start as u64..range.end as u64;
                let (body, expiry) = self.get_range_and_expiry(object, offsets).await?;
                if body.try_collect::<Vec<Bytes>>().await?.concat() != CONTENT[range] {
                    return Err(RemoteError::protocol("it has sent other bytes"));
                }
                Ok(expiry)
            };
            if let Some(expiry) = read.await.map_err(failed("read from", object.bucket))? {
                return Err(expires(object.bucket, &expiry));
            }
        }
        if !self.is_listed(object).await? {
            let why = RemoteError::protocol("a new object is not listed");
            return Err(failed("list", object.bucket)(why));
        }
        Ok(())
    }

    async fn is_listed(&self, object: ObjectRef<'_>) -> Result<bool, RemoteError> {
        let listed = self.list_keys(object.bucket, object.key, "").await;
        let (keys, _) = listed.map_err(failed("list", object.bucket))?;
        Ok(!keys.is_empty())
    }
}

fn has_versions(bucket: &str) -> RemoteError {
    RemoteError::Config(format!(
        "the remote bucket {bucket} has versioning, so deleting would free nothing: replace the tier with `ringfort tier create --replace`, so that it deletes versions"
    ))
}

fn expires(bucket: &str, expiry: &str) -> RemoteError {
    has_rule(bucket, &format!("expire the objects ({expiry})"))
}

fn has_rule(bucket: &str, effect: &str) -> RemoteError {
    RemoteError::Config(format!(
        "a lifecycle rule of the remote bucket {bucket} would {effect}: remove the rule, or choose another prefix"
    ))
}

fn failed(step: &str, bucket: &str) -> impl FnOnce(RemoteError) -> RemoteError + use<> {
    let what = format!("cannot {step} the remote bucket {bucket}");
    let missing = format!("the remote store has no bucket {bucket}: create it there");
    move |why| match &why {
        RemoteError::Refused { code, .. } if code == "NoSuchBucket" => RemoteError::Config(missing),
        _ => RemoteError::Config(format!("{what}: {why}")),
    }
}
