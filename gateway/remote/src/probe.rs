//! Tests whether a place in a bucket can be trusted with the only copy of objects, and frees them when they are deleted.

use crate::bucket::parse_setting;
use crate::request::S3Request;
use crate::xml::parse_tree;
use crate::{ObjectRef, Payload, RemoteError, RemoteStore};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use http::HeaderMap;
use ringfort_s3::xml::tree::Element;

const CONTENT: &[u8] = b"Ringfort tests this bucket. This object can be deleted.";

/// What a bucket's lifecycle rules do to the objects below a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retention {
    /// The store has shown its rules, and they leave the objects readable.
    Kept,
    /// A rule expires or archives them.
    TakenAway,
    /// The store has refused to show its rules, in these words.
    Unknown(String),
}

impl RemoteStore {
    /// Checks the bucket's settings. Then writes, reads, lists and deletes `prefix` + `name`, with these headers. Returns a
    /// warning if a check could not run.
    ///
    /// # Errors
    /// [`RemoteError::Config`], which names the step and the reason.
    pub async fn probe(
        &self,
        (bucket, prefix): (&str, &str),
        name: &str,
        headers: &HeaderMap,
    ) -> Result<Option<String>, RemoteError> {
        self.check_versioning(bucket).await?;
        let retention = self.retention(bucket, prefix).await;
        let warning = match retention.map_err(failed("reach", bucket))? {
            Retention::Kept => None,
            Retention::TakenAway => return Err(has_rule(bucket, "expire or archive the objects")),
            Retention::Unknown(why) => Some(format!(
                "the lifecycle rules of the remote bucket {bucket} were not checked ({why}): allow the key s3:GetLifecycleConfiguration, or make sure yourself that no rule expires or archives the objects"
            )),
        };
        let key = format!("{prefix}{name}");
        let mut object = ObjectRef {
            bucket,
            key: &key,
            version_id: None,
        };
        let stored = self.put_object_and_expiry(object, headers, Payload::of(CONTENT));
        let (stored, expiry) = stored.await.map_err(failed("write to", bucket))?;
        object.version_id = stored.version_id.as_deref();
        let checked = match (&stored.version_id, expiry) {
            (Some(_), _) => Err(has_versions(bucket)),
            (None, Some(expiry)) => Err(expires(bucket, &expiry)),
            (None, None) => self.read_back(object).await,
        };
        let deleted = self.delete_object(object).await;
        checked?;
        deleted.map_err(failed("delete from", bucket))?;
        if self.is_listed(object).await? {
            let why = RemoteError::protocol("a deleted object is still listed");
            return Err(failed("delete from", bucket)(why));
        }
        Ok(warning)
    }

    /// Reads a bucket's lifecycle rules. Only the store's own word that there are none counts as none.
    ///
    /// # Errors
    /// See [`RemoteError`]. A missing bucket is an error.
    pub async fn retention(&self, bucket: &str, prefix: &str) -> Result<Retention, RemoteError> {
        let request = S3Request::bucket(bucket).query("lifecycle", "");
        let rules = match self.fetch(&request, parse_setting).await {
            Ok(Some(document)) => parse_tree(&document)?,
            Ok(None) => Element::default(),
            Err(RemoteError::Refused { status, code, .. }) if code != "NoSuchBucket" => {
                if code != "NoSuchLifecycleConfiguration" {
                    return Ok(Retention::Unknown(format!("{status} {code}")));
                }
                Element::default()
            }
            Err(error) => return Err(error),
        };
        let is_taken_away = rules.all("Rule").any(|rule| takes_away(rule, prefix));
        Ok(if is_taken_away {
            Retention::TakenAway
        } else {
            Retention::Kept
        })
    }

    /// If the key may not read the setting, the version id of the test object decides. Object lock needs versions too.
    async fn check_versioning(&self, bucket: &str) -> Result<(), RemoteError> {
        match self.bucket_setting(bucket, "versioning").await {
            Ok(Some(document)) if parse_tree(&document)?.text_of("Status").is_some() => {
                Err(has_versions(bucket))
            }
            Ok(_) | Err(RemoteError::Refused { status: 403, .. }) => Ok(()),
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
    let missing =
        format!("the remote store has no bucket {bucket}: create it there, without versioning");
    move |why| match &why {
        RemoteError::Refused { code, .. } if code == "NoSuchBucket" => RemoteError::Config(missing),
        _ => RemoteError::Config(format!("{what}: {why}")),
    }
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
            let parsed = parse_tree(format!("<Rule>{rule}</Rule>").as_bytes());
            assert_eq!(
                parsed.map(|it| takes_away(&it, "cold/")),
                Ok(is_harmful),
                "{rule}"
            );
        }
    }
}
