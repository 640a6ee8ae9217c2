//! Reads one version at the source, and appends it here. An object in one piece costs one GET, and its tags at most one more.

use crate::attributes::{self, NULL_ID};
use crate::error::{WorkError, has_code};
use crate::job::Goal;
use crate::key::KeyTask;
use crate::progress::item;
use crate::source::Source;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use metrics::counter;
use ringfort_admin_api::import::ImportSeverity;
use ringfort_catalog::failure::OperationError;
use ringfort_kms::{KeyName, KmsError};
use ringfort_objects::history::{
    AppendError, BodyClaim, ForeignObject, ForeignPart, ForeignVersion, HistoryHandle,
};
use ringfort_remote::{
    ListedVersion, ObjectBody, ObjectHead, ObjectRef, RemoteError, RemoteStore, is_implied_marker,
};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_s3::storage_class;
use ringfort_types::labels::{self, Tags};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const LARGE_BODY_BYTES: u64 = 8 << 20;
/// How many unused part numbers in a row are tried.
const PART_GAP_MAX: u32 = 100;
const MD5_DIGITS: usize = 32;
const ARCHIVE_CLASSES: [&str; 2] = ["DEEP_ARCHIVE", "GLACIER"];

impl KeyTask {
    /// Returns the new version's position.
    pub(crate) async fn copy(
        &self,
        history: HistoryHandle<'_>,
        listed: &ListedVersion,
        version: &ForeignVersion,
    ) -> Result<Ballot, WorkError> {
        if listed.is_delete_marker {
            return Ok(history.append_marker::<WorkError>(version).await?);
        }
        if let Some(details) = &listed.details {
            attributes::encryption(&attributes::listed_headers(details))?;
        }
        let _permit = if listed.size > LARGE_BODY_BYTES {
            self.walk.pass.large_bodies.acquire().await.ok()
        } else {
            None
        };
        if let Source::Volume(volume) = &self.walk.pass.source {
            return self.copy_stored(volume, history, listed, version).await;
        }
        if attributes::part_count(&listed.etag) > 0 {
            let has_gaps = AtomicBool::new(false);
            match self.copy_parts(history, listed, version, &has_gaps).await {
                // Where part numbers have gaps, MinIO may serve other parts than were asked for.
                Err(WorkError::Inconsistent(_)) if has_gaps.load(Ordering::Relaxed) => {}
                Err(WorkError::Source(RemoteError::Refused {
                    status: 400 | 416 | 501,
                    ..
                }))
                | Ok(None) => {}
                Ok(Some(position)) => return Ok(position),
                Err(error) => return Err(error),
            }
        }
        let (head, mut body) = self.get(listed, None).await?;
        let mut object = self.describe(listed, &head, 0).await?;
        loop {
            let parts = stream::iter([Ok(self.meter(head.length, body))]).boxed();
            match history.append_object(version, object.clone(), parts).await {
                Err(error) if self.drop_false_claim(listed, &mut object, &error) => {}
                appended => {
                    self.note_lost_parts(listed, 0);
                    return Ok(appended?);
                }
            }
            body = self.get(listed, None).await?.1;
        }
    }

    /// MinIO stores random ETags and wrong checksums, and serves such objects. If other evidence shows that the body is intact, stops
    /// checking the value that `error` is about. Returns whether the copy should be repeated.
    pub(crate) fn drop_false_claim(
        &self,
        listed: &ListedVersion,
        object: &mut ForeignObject,
        error: &AppendError<WorkError>,
    ) -> bool {
        let claim = match error {
            AppendError::Mismatch(claim) => *claim,
            AppendError::ChecksumType(_) => BodyClaim::Checksum,
            _ => return false,
        };
        let pass = &self.walk.pass;
        // Each block on a volume has a hash of its own, and the store checks an ETag before a checksum.
        let has_block_hashes = pass.job.is_from_volume();
        let is_md5 = object.etag.len() == MD5_DIGITS && hex::decode(&object.etag).is_ok();
        let is_intact = has_block_hashes || pass.is_minio() && is_md5 && !object.is_etag_opaque;
        let message = if claim == BodyClaim::ETag && has_block_hashes && !object.is_etag_opaque {
            object.is_etag_opaque = true;
            "its ETag is no digest of its bytes. They match MinIO's own hashes, so it arrives with that ETag"
        } else if claim == BodyClaim::Checksum && is_intact && object.checksum.take().is_some() {
            "MinIO's checksum does not fit its bytes. They are intact, so it arrives without that checksum"
        } else {
            return false;
        };
        let note = item(ImportSeverity::Note, message);
        self.report(listed.version_id.as_deref(), note);
        true
    }

    /// `None`: the source does not serve the parts.
    async fn copy_parts(
        &self,
        history: HistoryHandle<'_>,
        listed: &ListedVersion,
        version: &ForeignVersion,
        has_gaps: &AtomicBool,
    ) -> Result<Option<Ballot>, WorkError> {
        let count = attributes::part_count(&listed.etag);
        // Only the whole object's headers have its checksum.
        let object = self
            .describe(listed, &self.head(listed).await?, count)
            .await?;
        let (mut first, mut progress) = (None, (0, 0));
        if listed.size > 0 {
            let (number, head, body) = self.part_after(listed, 0, has_gaps).await?;
            if head.parts_count != Some(count.into()) {
                return Ok(None);
            }
            (first, progress) = (Some(self.meter(head.length, body)), (number, head.length));
        }
        let rest = stream::try_unfold(progress, move |(number, offset): (u32, u64)| async move {
            // MinIO and SeaweedFS accept an empty last part, but cannot serve it.
            if offset == listed.size {
                let bytes = stream::empty().boxed();
                return Ok(Some((ForeignPart { size: 0, bytes }, (number, offset))));
            }
            let (number, head, body) = self.part_after(listed, number, has_gaps).await?;
            let progress = (number, offset.saturating_add(head.length));
            Ok::<_, WorkError>(Some((self.meter(head.length, body), progress)))
        });
        let parts = stream::iter(first.map(Ok::<_, WorkError>))
            .chain(rest)
            .take(count.into())
            .boxed();
        Ok(Some(history.append_object(version, object, parts).await?))
    }

    /// AWS numbers an object's parts without gaps; MinIO keeps the numbers of the upload.
    async fn part_after(
        &self,
        listed: &ListedVersion,
        last: u32,
        has_gaps: &AtomicBool,
    ) -> Result<(u32, ObjectHead, ObjectBody), WorkError> {
        let mut number = last;
        loop {
            number += 1;
            match self.get(listed, Some(number)).await {
                Err(WorkError::Source(error))
                    if number - last < PART_GAP_MAX
                        && has_code(&error, &["InvalidPartNumber", "InvalidPart"]) =>
                {
                    has_gaps.store(true, Ordering::Relaxed);
                }
                answer => return answer.map(|(head, body)| (number, head, body)),
            }
        }
    }

    pub(crate) async fn describe(
        &self,
        listed: &ListedVersion,
        head: &ObjectHead,
        part_count: u16,
    ) -> Result<ForeignObject, WorkError> {
        let pass = &self.walk.pass;
        let mut object = self.accept(&head.headers).await?;
        (object.size, object.etag, object.part_count) =
            (listed.size, head.etag.clone(), part_count);
        let is_kms = object
            .encryption
            .as_ref()
            .is_some_and(|it| it.algorithm == SseAlgorithm::Kms);
        object.is_etag_opaque = is_kms || pass.request.opaque_etags || listed.size == 0;
        // Garage does not say which kind of checksum it has. The last attempt tries the rarer kind.
        let checksum = attributes::checksum(
            &head.headers,
            attributes::part_count(&head.etag) > 0 && !pass.is_minio() && !self.is_last_attempt,
        );
        object.checksum = checksum.filter(|it| !it.is_composite || part_count > 0);
        if let Some(checksum) = attributes::checksum_in_place_of_md5(&head.headers) {
            (object.is_etag_opaque, object.checksum) = (true, Some(checksum));
        }
        if let Some(Ok(Some(class))) = listed.storage_class.as_deref().map(storage_class::parse) {
            labels::set_storage_class(&mut object.labels, class);
        }
        let locked_until_ms = attributes::source_lock_ms(head.headers.clone());
        attributes::note_source_lock(&mut object.labels, locked_until_ms);
        // Not every store counts tags in a header. The next pass makes up for that, if there is one.
        if listed.details.is_some()
            || head.headers.contains_key("x-amz-tagging-count")
            || pass.job.goal != Goal::Sync
        {
            labels::set_tags(&mut object.labels, &self.tags(listed).await?);
        }
        Ok(object)
    }

    /// Finds what would keep a version from being copied, without reading its body.
    pub(crate) async fn inspect(&self, listed: &ListedVersion) -> Result<(), WorkError> {
        if listed.is_delete_marker {
            return Ok(());
        }
        let headers = self.headers(listed).await?;
        self.accept(&headers).await?;
        // An archived object has its headers all the same, and may have been restored. Only a GET tells.
        let class = listed.storage_class.as_deref().unwrap_or_default();
        if ARCHIVE_CLASSES.contains(&class) || headers.contains_key("x-amz-archive-status") {
            drop(self.get(listed, None).await?);
        }
        Ok(())
    }

    /// An object's metadata and encryption, if this cluster can store them.
    async fn accept(&self, headers: &HeaderMap) -> Result<ForeignObject, WorkError> {
        let encryption = attributes::encryption(headers)?;
        if let Some(id) = encryption.as_ref().and_then(|it| it.key_id.as_deref()) {
            let key = async {
                self.walk
                    .pass
                    .worker
                    .catalog
                    .kms()
                    .current(&KeyName::from_key_id(id)?)
                    .await
            };
            key.await.map_err(|error| match error {
                KmsError::NoSuchKey(_) | KmsError::Invalid(_) => {
                    WorkError::Rejected(error.to_string())
                }
                error => WorkError::Cluster(error.to_string()),
            })?;
        }
        let headers = attributes::stored_headers(headers).map_err(OperationError::from)?;
        Ok(ForeignObject {
            headers,
            encryption,
            ..ForeignObject::default()
        })
    }

    pub(crate) async fn headers(&self, listed: &ListedVersion) -> Result<HeaderMap, WorkError> {
        match &listed.details {
            Some(details) => Ok(attributes::listed_headers(details)),
            None => Ok(self.head(listed).await?.headers),
        }
    }

    pub(crate) async fn tags(&self, listed: &ListedVersion) -> Result<Tags, WorkError> {
        let mut tags = match &listed.details {
            Some(details) => details.tags.clone(),
            None => {
                self.remote()?
                    .object_tags(self.object(listed.version_id.as_deref()))
                    .await?
            }
        };
        tags.sort();
        tags.dedup_by(|one, other| one.0 == other.0);
        Ok(tags)
    }

    /// Fails if an object is not private. The source's grantees mean nothing here.
    pub(crate) async fn check_acl(&self, listed: &ListedVersion) -> Result<(), WorkError> {
        let object = self.object(listed.version_id.as_deref());
        let acl = self.remote()?.object_setting(object, "acl").await?;
        if acl.is_some_and(|it| attributes::is_shared(&String::from_utf8_lossy(&it))) {
            return Err(WorkError::Unsupported(
                "its ACL is not copied, so it becomes private: share it with a bucket policy",
            ));
        }
        Ok(())
    }

    /// A store leaves tags and locks out of listings and headers if the key may not read them. Asking for them shows that.
    pub(crate) async fn check_labels_are_readable(
        &self,
        listed: &ListedVersion,
    ) -> Result<(), WorkError> {
        let Source::Remote(remote) = &self.walk.pass.source else {
            return Ok(());
        };
        let labels: &[&str] = if self.walk.features.has_lock {
            &["tagging", "retention", "legal-hold"]
        } else {
            &["tagging"]
        };
        for label in labels {
            let object = self.object(listed.version_id.as_deref());
            let read = remote.object_setting(object, label);
            // The work on the version meets any other trouble, too.
            if let Err(error @ RemoteError::Refused { status: 403, .. }) = read.await {
                return Err(WorkError::Rejected(format!(
                    "cannot read `{label}` of its objects: {error}"
                )));
            }
        }
        Ok(())
    }

    /// A listing may leave something out. Only a GET has the error code that tells a missing version from a missing bucket.
    pub(crate) async fn confirm_deleted(&self, id: &str) -> Result<(), WorkError> {
        let bucket = self.walk.name.as_str();
        let remote = match &self.walk.pass.source {
            Source::Remote(remote) => remote,
            Source::Volume(volume) => return volume.check_readable(bucket, &self.key).await,
        };
        // Among generations, only the live object can be what a null version was copied from.
        let is_unnamed = id == NULL_ID && remote.has_generations(bucket);
        if is_implied_marker(id) || (is_unnamed && !self.source.is_empty()) {
            return Ok(());
        }
        let object = self.object((!is_unnamed).then_some(id));
        match remote.get_object(object, None).await {
            Err(error) if has_code(&error, &["NoSuchKey", "NoSuchVersion"]) => Ok(()),
            // SeaweedFS answers for a folder that has taken the name.
            Ok((head, _))
                if head.etag.is_empty()
                    && head
                        .headers
                        .get(CONTENT_TYPE)
                        .is_some_and(|it| it.as_bytes().ends_with(b"directory")) =>
            {
                Ok(())
            }
            Ok(_) | Err(RemoteError::Refused { status: 405, .. }) => Err(WorkError::Inconsistent(
                "the source has this version, but does not list it: the key is left as it is"
                    .to_owned(),
            )),
            Err(error) => Err(error.into()),
        }
    }

    async fn head(&self, listed: &ListedVersion) -> Result<ObjectHead, WorkError> {
        match self
            .remote()?
            .head_object(self.object(listed.version_id.as_deref()), None)
            .await
        {
            // Only a GET says why.
            Err(RemoteError::Refused { status: 400, .. }) => Ok(self.get(listed, None).await?.0),
            head => as_listed(head?, listed),
        }
    }

    async fn get(
        &self,
        listed: &ListedVersion,
        part: Option<u32>,
    ) -> Result<(ObjectHead, ObjectBody), WorkError> {
        let answer = self
            .remote()?
            .get_object(self.object(listed.version_id.as_deref()), part)
            .await;
        let (head, body) = answer.map_err(attributes::read_error)?;
        Ok((as_listed(head, listed)?, body))
    }

    fn remote(&self) -> Result<&RemoteStore, RemoteError> {
        self.walk.pass.source.remote()
    }

    /// A store without versions may not know `versionId=null`.
    fn object<'a>(&'a self, id: Option<&'a str>) -> ObjectRef<'a> {
        ObjectRef {
            bucket: self.walk.name.as_str(),
            key: &self.key,
            version_id: id.filter(|id| self.is_versioned() || *id != NULL_ID),
        }
    }

    /// Limits the rate of a body, and counts it as progress.
    pub(crate) fn meter<E: Into<WorkError> + 'static>(
        &self,
        size: u64,
        body: BoxStream<'static, Result<Bytes, E>>,
    ) -> ForeignPart<WorkError> {
        let (pass, outcome) = (Arc::clone(&self.walk.pass), Arc::clone(&self.outcome));
        let read_bytes = counter!(crate::metrics::READ_BYTES);
        let bytes = body.err_into::<WorkError>().and_then(move |bytes| {
            let (pass, length) = (Arc::clone(&pass), bytes.len() as u64);
            read_bytes.increment(length);
            outcome.lock().bytes_read += length;
            pass.progress.lock().read_ahead(length);
            async move {
                if let Some(rate) = &pass.rate {
                    rate.take(bytes.len()).await;
                }
                Ok(bytes)
            }
        });
        ForeignPart {
            size,
            bytes: bytes.boxed(),
        }
    }
}

fn as_listed(head: ObjectHead, listed: &ListedVersion) -> Result<ObjectHead, WorkError> {
    if head.etag != listed.etag && listed.size > 0 {
        return Err(WorkError::Inconsistent(format!(
            "the source lists the ETag {}, but serves {}",
            listed.etag, head.etag
        )));
    }
    Ok(head)
}
