//! Tests whether a place in a bucket can be trusted with the only copy of objects, and frees them when they are deleted.

use crate::xml::Element;
use crate::{ObjectRef, Payload, RemoteError, RemoteStore};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use http::HeaderMap;

const CONTENT: &[u8] = b"Ringfort tests this bucket. This object can be deleted.";

impl RemoteStore {
    /// Checks the bucket's settings, as far as the key may read them. Then writes, reads, lists and deletes `prefix` + `name`,
    /// with these headers.
    ///
    /// # Errors
    /// [`RemoteError::Config`], which names the step and the reason.
    pub async fn probe(
        &self,
        (bucket, prefix): (&str, &str),
        name: &str,
        headers: &HeaderMap,
    ) -> Result<(), RemoteError> {
        let versioning = self.readable_setting(bucket, "versioning").await?;
        if versioning.text_of("Status").is_some() {
            return Err(has_versions(bucket));
        }
        let lifecycle = self.readable_setting(bucket, "lifecycle").await?;
        if lifecycle.all("Rule").any(|rule| takes_away(rule, prefix)) {
            return Err(RemoteError::Config(format!(
                "a lifecycle rule of the remote bucket {bucket} would expire or archive the objects: remove the rule, or choose another prefix"
            )));
        }
        let key = format!("{prefix}{name}");
        let mut object = ObjectRef {
            bucket,
            key: &key,
            version_id: None,
        };
        let stored = self.put_object(object, headers, Payload::of(CONTENT)).await;
        let stored = stored.map_err(failed("write to", bucket))?;
        object.version_id = stored.version_id.as_deref();
        let checked = match stored.version_id {
            Some(_) => Err(has_versions(bucket)),
            None => Box::pin(self.read_back(object)).await,
        };
        let deleted = self.delete_object(object).await;
        checked?;
        deleted.map_err(failed("delete from", bucket))?;
        if self.is_listed(object).await? {
            let why = RemoteError::protocol("a deleted object is still listed");
            return Err(failed("delete from", bucket)(why));
        }
        Ok(())
    }

    /// Empty if it is not set, or the key may not read it.
    async fn readable_setting(&self, bucket: &str, name: &str) -> Result<Element, RemoteError> {
        match self.bucket_setting(bucket, name).await {
            Ok(Some(document)) => Element::parse(&document),
            Ok(None) | Err(RemoteError::Refused { status: 403, .. }) => Ok(Element::default()),
            Err(error) if error.is_not_found() => Err(RemoteError::Config(format!(
                "the remote store has no bucket {bucket}: create it there, without versioning"
            ))),
            Err(error) => Err(failed("reach", bucket)(error)),
        }
    }

    async fn read_back(&self, object: ObjectRef<'_>) -> Result<(), RemoteError> {
        for range in [0..CONTENT.len(), 9..14] {
            let read = async {
                let offsets = range.start as u64..range.end as u64;
                let body = self.get_range(object, offsets).await?;
                if body.try_collect::<Vec<Bytes>>().await?.concat() != CONTENT[range] {
                    return Err(RemoteError::protocol("it has sent other bytes"));
                }
                Ok(())
            };
            read.await.map_err(failed("read from", object.bucket))?;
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

/// Whether a lifecycle rule makes objects without tags below `prefix` unreadable.
fn takes_away(rule: &Element, prefix: &str) -> bool {
    let filter = rule.child("Filter").unwrap_or(rule);
    let filter = filter.child("And").unwrap_or(filter);
    let covered = filter.text_of("Prefix").or(rule.text_of("Prefix"));
    let covered = covered.unwrap_or_default();
    let expires = |it: &Element| it.text_of("Days").or(it.text_of("Date")).is_some();
    let archives =
        |it: &Element| matches!(it.text_of("StorageClass"), Some("GLACIER" | "DEEP_ARCHIVE"));
    rule.text_of("Status") == Some("Enabled")
        && filter.child("Tag").is_none()
        && (prefix.starts_with(covered) || covered.starts_with(prefix))
        && (rule.all("Expiration").any(expires) || rule.all("Transition").any(archives))
}

fn has_versions(bucket: &str) -> RemoteError {
    RemoteError::Config(format!(
        "the remote bucket {bucket} has versioning or object lock, so deleting would free nothing: use a bucket that never had them"
    ))
}

fn failed(step: &str, bucket: &str) -> impl FnOnce(RemoteError) -> RemoteError + use<> {
    let what = format!("cannot {step} the remote bucket {bucket}");
    move |why| RemoteError::Config(format!("{what}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_reach_the_objects_count() {
        let (on, expiry) = (
            "<Status>Enabled</Status>",
            "<Expiration><Days>9</Days></Expiration>",
        );
        let to =
            |class: &str| format!("<Transition><StorageClass>{class}</StorageClass></Transition>");
        for (rule, is_harmful) in [
            (format!("{on}<Filter/>{expiry}"), true),
            (format!("{on}<Prefix>co</Prefix>{expiry}"), true),
            (
                format!("{on}<Filter><And><Prefix>cold/a</Prefix></And></Filter>{expiry}"),
                true,
            ),
            (format!("{on}{}", to("GLACIER")), true),
            (format!("{on}{}", to("STANDARD_IA")), false),
            (
                format!("{on}<Filter><Prefix>logs/</Prefix></Filter>{expiry}"),
                false,
            ),
            (format!("{on}<Filter><Tag/></Filter>{expiry}"), false),
            (format!("<Status>Disabled</Status>{expiry}"), false),
        ] {
            let parsed = Element::parse(format!("<Rule>{rule}</Rule>").as_bytes());
            assert_eq!(
                parsed.map(|it| takes_away(&it, "cold/")),
                Ok(is_harmful),
                "{rule}"
            );
        }
    }
}
