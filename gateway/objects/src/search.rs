//! Searches for objects, and reads the details that a listing lacks: tags and metadata.
//!
//! There is no index. Each page of results costs one listing, plus at most one read per listed object.

use crate::list_position::{from_payload, to_payload};
use crate::{Actor, Objects, System};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_admin_api::search::{FoundObject, PAGE_KEYS_MAX, SearchPage, SearchRequest};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ListQuery, Listed};
use ringfort_policy::matches_wildcards;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels::{self, Tags};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;

const READS_AT_ONCE: usize = 16;

/// Decides, from a key and its tags, whether the user who searches may read those tags.
pub type MayReadTags<'a> = &'a (dyn Fn(&str, &Tags) -> bool + Sync);

impl Objects {
    /// Reads the metadata for the entries of a listing, each given as a key and an optional version id. An entry is `None` if it
    /// was deleted after the listing.
    #[boxed]
    pub async fn listed_heads(
        &self,
        actor: &dyn Actor,
        bucket: &Bucket,
        listed: &[(&str, Option<&str>)],
    ) -> Result<Vec<Option<Box<ObjectHead>>>, OperationError> {
        let mut reads = Vec::with_capacity(listed.len());
        for (key, version) in listed {
            reads.push(self.listed_head(actor, bucket, key, *version).boxed());
        }
        let heads = stream::iter(reads).buffered(READS_AT_ONCE).boxed();
        heads.try_collect().await
    }

    async fn listed_head(
        &self,
        actor: &dyn Actor,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<Box<ObjectHead>>, OperationError> {
        let Some(key) = ObjectKey::parse(key) else {
            return Ok(None);
        };
        let version = version.map(VersionId::parse).transpose()?;
        let object = self.object(actor, bucket, &key);
        match object.find(version.as_ref(), false).await {
            Ok(found) => Ok(Some(found.head)),
            Err(OperationError::Refused(error)) if error.status() < 500 => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Searches the next page of keys. The caller must have [checked](SearchRequest::check) the request, and authorized listing
    /// its prefix.
    #[boxed]
    pub async fn search_page<'a>(
        &self,
        bucket: &'a Bucket,
        request: &SearchRequest,
        may_read_tags: MayReadTags<'a>,
    ) -> Result<SearchPage, OperationError> {
        let after = request.after.clone().map(|it| from_payload(it.into()));
        let after = after.transpose()?.unwrap_or(After::Start);
        let limit = request.keys_max.unwrap_or(PAGE_KEYS_MAX);
        let query = ListQuery::flat(ListWhat::Objects, &request.prefix, after, limit);
        let coordinator = self.coordinator();
        let listed = coordinator.list_in_pieces(bucket.reference, &query).await?;

        let last = listed.entries.last().map(|it| After::Key(it.name().into()));
        let next = listed.next.or(last).filter(|_| listed.is_truncated);
        let mut page = SearchPage {
            examined: listed.entries.len(),
            next: next.map(|next| String::from_utf8_lossy(&to_payload(&next)).into_owned()),
            ..SearchPage::default()
        };
        for entry in listed.entries {
            if let Listed::Object { key, summary } = entry {
                page.objects.push(FoundObject {
                    key,
                    bytes: summary.size,
                    modified_ms: summary.modified_ms,
                    etag: summary.etag,
                    tags: None,
                });
            }
        }
        page.objects.retain(|object| matches(request, object));
        if request.tags.is_empty() {
            return Ok(page);
        }

        // Listings have no tags, so each remaining candidate costs a read.
        let candidates = std::mem::take(&mut page.objects);
        let keys: Vec<(&str, Option<&str>)> =
            candidates.iter().map(|it| (&*it.key, None)).collect();
        let heads = self.listed_heads(&System, bucket, &keys).await?;
        for (candidate, head) in candidates.into_iter().zip(heads) {
            let Some(head) = head else { continue };
            let tags = labels::tags(&head.extensions);
            if !may_read_tags(&candidate.key, &tags) {
                page.withheld += 1;
                continue;
            }
            // Use the metadata that was just read, because the key may have been overwritten since the listing.
            let object = FoundObject {
                key: candidate.key,
                bytes: head.size,
                modified_ms: head.modified_ms,
                etag: head.etag,
                tags: Some(tags),
            };
            page.objects
                .extend(matches(request, &object).then_some(object));
        }
        Ok(page)
    }
}

/// Whether an object meets the search's conditions. Conditions on tags are ignored until its tags have been read.
fn matches(request: &SearchRequest, object: &FoundObject) -> bool {
    let fits = |pattern: &Option<String>, text: &str| {
        let mut patterns = pattern.iter();
        patterns.all(|pattern| matches_wildcards(pattern, text))
    };
    let mut segments = object.key.trim_end_matches('/').rsplit('/');
    let bytes = object.bytes;
    let time_ms = object.modified_ms;
    let has_tags = |tags: &Tags| {
        request.tags.iter().all(|wanted| {
            tags.iter()
                .any(|(key, value)| *key == wanted.key && matches_wildcards(&wanted.value, value))
        })
    };
    request.larger_than_bytes.is_none_or(|it| bytes > it)
        && request.smaller_than_bytes.is_none_or(|it| bytes < it)
        && request.modified_since_ms.is_none_or(|it| time_ms >= it)
        && request.modified_before_ms.is_none_or(|it| time_ms < it)
        && fits(&request.name, segments.next().unwrap_or_default())
        && fits(&request.path, &object.key)
        && object.tags.as_ref().is_none_or(has_tags)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::PutOptions;
    use crate::tests::{new_bucket, put_text};
    use ringfort_admin_api::search::WantedTag;
    use ringfort_catalog::testing::OneNode;
    use ringfort_s3::versioning::Versioning;

    #[tokio::test(start_paused = true)]
    async fn pages_are_bounded_and_show_only_tags_that_may_be_read() {
        let node = OneNode::default();
        let objects = Objects::new(node.catalog());
        let bucket = new_bucket(objects.catalog(), Versioning::Unversioned).await;
        for (key, colour) in [
            ("x.jpg/b.txt", "red"),
            ("x/1.jpg", "red"),
            ("x/2.jpg", "blue"),
            ("x/secret.jpg", "red"),
            ("xy.jpg", "rose"),
        ] {
            let mut options = PutOptions::default();
            labels::set_tags(&mut options.labels, &vec![("colour".into(), colour.into())]);
            let key = ObjectKey::parse(key).unwrap();
            let object = objects.object(&System, &bucket, &key);
            put_text(object, "body", options).await.unwrap();
        }

        let mut request = SearchRequest {
            // The test node's listings also include the catalog's internal entries. The prefix filters them out.
            prefix: "x".into(),
            name: Some("*.jpg".into()),
            tags: vec![WantedTag {
                key: "colour".into(),
                value: "r*".into(),
            }],
            larger_than_bytes: Some(3),
            keys_max: Some(2),
            ..SearchRequest::default()
        };

        let may_read_tags = |key: &str, _: &Tags| !key.contains("secret");
        let mut pages = Vec::new();
        while pages.is_empty() || request.after.is_some() {
            let page = objects.search_page(&bucket, &request, &may_read_tags).await;
            let page = page.unwrap();
            let keys: Vec<_> = page.objects.iter().map(|it| it.key.as_str()).collect();
            pages.push(format!("{keys:?} {} {}", page.examined, page.withheld));
            request.after = page.next;
        }
        assert_eq!(pages, [r#"["x/1.jpg"] 2 0"#, "[] 2 1", r#"["xy.jpg"] 1 0"#]);
    }
}
