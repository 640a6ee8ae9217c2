//! Optional details in listings, which cost a read per object: the restore status, and MinIO's `metadata=true`.

use super::RequestContext;
use super::object_headers::{TAGGING_COUNT, write_object};
use super::restore_object::restore_status;
use http::HeaderMap;
use http::header::{ACCEPT_RANGES, ETAG, LAST_MODIFIED, USER_AGENT};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::object_encryption;
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_s3::headers::ResponseOverrides;
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::restore::wants_restore_status;
use ringfort_s3::xml::write_list::ListedObject;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

/// An object in a listing, paired with its version id if the listing is a ListObjectVersions.
pub(super) type ListedEntry<'a> = (&'a mut ListedObject, Option<&'a str>);

impl RequestContext {
    /// Whether the listing has to be completed with [`Self::add_details`].
    pub(super) fn wants_details(&self) -> Result<bool, OperationError> {
        Ok(wants_restore_status(self.headers())? || self.wants_metadata())
    }

    /// Whether to honour `metadata=true`, MinIO's option for including object metadata in a listing. Ringfort's own imports and
    /// replication send it to every store, in case that store can provide the metadata cheaply. Here it costs a read per object,
    /// so it is ignored for them.
    fn wants_metadata(&self) -> bool {
        let agent = self.headers().get(USER_AGENT);
        self.routed.query.get("metadata") == Some("true")
            && !agent.is_some_and(|agent| agent.as_bytes().starts_with(b"ringfort/"))
    }

    #[boxed]
    pub(super) async fn add_details<'a>(
        &self,
        bucket: &'a Bucket,
        mut entries: Vec<ListedEntry<'a>>,
    ) -> Result<(), OperationError> {
        let wants_restore = wants_restore_status(self.headers())?;
        let wants_metadata = self.wants_metadata();
        entries.retain(|(object, _)| {
            let class = object.storage_class.as_deref();
            wants_metadata || class.is_some_and(|class| TRANSITION_CLASSES.contains(&class))
        });

        let keys: Vec<(&str, Option<&str>)> =
            entries.iter().map(|(it, id)| (&*it.key, *id)).collect();
        let objects = self.gateway.objects();
        let heads = objects.listed_heads(self, bucket, &keys).await?;

        for ((object, version), head) in entries.into_iter().zip(heads) {
            let Some(head) = head else { continue };
            if wants_restore {
                object.restore = restore_status(&head, self.now_ms());
            }
            if wants_metadata {
                self.add_metadata(bucket, object, version, &head).await?;
            }
        }
        Ok(())
    }

    /// Adds what GetObjectTagging and HeadObject would tell the requester about this object.
    async fn add_metadata(
        &self,
        bucket: &Bucket,
        object: &mut ListedObject,
        version: Option<&str>,
        head: &ObjectHead,
    ) -> Result<(), OperationError> {
        let key = ObjectKey::parse(&object.key);
        let version = version.map(VersionId::parse).transpose()?;
        let key = key.as_ref();
        let version = version.as_ref();
        let read_tags = self.access_for(Operation::GetObjectTagging, key, version);
        if self.may_read(bucket, &read_tags, head).await? {
            object.tags = labels::tags(&head.extensions);
        }

        if !self.may_head(bucket, key, version, head).await? {
            return Ok(());
        }
        let mut headers = HeaderMap::new();
        write_object(head, &ResponseOverrides::default(), &mut headers);
        self.hide_restricted_of(bucket, key, version, head, &mut headers)
            .await?;
        self.put_encryption(object_encryption(head).as_ref(), &mut headers);
        for listed_anyway in [ACCEPT_RANGES, ETAG, LAST_MODIFIED, TAGGING_COUNT] {
            headers.remove(listed_anyway);
        }

        let headers = headers.iter().map(|(name, value)| {
            let value = String::from_utf8_lossy(value.as_bytes());
            (name.to_string(), value.into_owned())
        });
        object.metadata = Some(headers.collect());
        Ok(())
    }

    /// Whether HeadObject would show this version to the requester.
    pub(super) async fn may_head(
        &self,
        bucket: &Bucket,
        key: Option<&ObjectKey>,
        version: Option<&VersionId>,
        head: &ObjectHead,
    ) -> Result<bool, OperationError> {
        // HeadObject needs the customer's key for SSE-C, and a signature for SSE-KMS.
        let is_locked = match object_encryption(head) {
            Some(managed) => managed.algorithm == SseAlgorithm::Kms && self.key.is_none(),
            None => head.body.envelope().is_some(),
        };
        let read_head = self.access_for(Operation::HeadObject, key, version);
        Ok(!is_locked && self.may_read(bucket, &read_head, head).await?)
    }
}
