//! Lists the multipart uploads that are still open.

use super::page::{Marker, decode_key};
use super::pager::stuck;
use crate::boxed;
use crate::request::S3Request;
use crate::xml::{parse_bool, parse_tree_as, required};
use crate::{ObjectRef, RemoteError, RemoteStore};

const PAGES_MAX: usize = 10_000;

/// An upload that was neither completed nor aborted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenUpload {
    /// The key.
    pub key: String,
    /// The upload's id.
    pub upload_id: String,
}

/// A listing of uploads in progress.
pub struct UploadListing {
    store: RemoteStore,
    bucket: String,
    request: S3Request,
    /// `None` after the last page.
    marker: Option<Marker>,
    pages: usize,
}

impl RemoteStore {
    /// Lists open uploads. There are none if the store does not implement the listing.
    pub fn list_uploads(&self, bucket: &str) -> UploadListing {
        UploadListing {
            store: self.clone(),
            bucket: bucket.to_owned(),
            request: S3Request::bucket(bucket)
                .query("uploads", "")
                .query("encoding-type", "url"),
            marker: Some(Marker::default()),
            pages: 0,
        }
    }
}

impl UploadListing {
    /// At least one upload, or `None` at the end.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn next_page(&mut self) -> Result<Option<Vec<OpenUpload>>, RemoteError> {
        while let Some(marker) = &self.marker {
            if self.pages == PAGES_MAX {
                return Err(stuck());
            }
            let request = self
                .request
                .clone()
                .query_if_set("key-marker", &marker.key)
                .query_if_set("upload-id-marker", &marker.token);
            let (uploads, next) = match self
                .store
                .fetch(&request, |body| parse(&body, marker))
                .await
            {
                Err(error) if error.is_not_implemented() => (Vec::new(), None),
                page => page?,
            };
            let uploads = self.in_bucket(uploads).await?;
            self.marker = next;
            self.pages += 1;
            if !uploads.is_empty() {
                return Ok(Some(uploads));
            }
        }
        Ok(None)
    }

    /// MinIO lists the uploads of all buckets under each.
    async fn in_bucket(&self, listed: Vec<OpenUpload>) -> Result<Vec<OpenUpload>, RemoteError> {
        if !self.store.is_minio() {
            return Ok(listed);
        }
        let mut uploads = Vec::new();
        for upload in listed {
            let object = ObjectRef::current(&self.bucket, &upload.key);
            let list_parts = S3Request::object(object)
                .query("max-parts", "1")
                .query("uploadId", &upload.upload_id);
            match self.store.fetch(&list_parts, Ok).await {
                Err(error) if error.is_not_found() => {}
                Ok(_) | Err(RemoteError::Refused { .. }) => uploads.push(upload),
                Err(error) => return Err(error),
            }
        }
        Ok(uploads)
    }
}

fn parse(
    document: &[u8],
    marker: &Marker,
) -> Result<(Vec<OpenUpload>, Option<Marker>), RemoteError> {
    let root = parse_tree_as(document, "ListMultipartUploadsResult")?;
    // SeaweedFS announces an encoding that it does not apply.
    let decode = |key: &str| decode_key(&root, key).unwrap_or_else(|| key.to_owned());
    let mut uploads = Vec::new();
    for upload in root.all("Upload") {
        uploads.push(OpenUpload {
            key: decode(required(upload, "Key", Some)?),
            upload_id: required(upload, "UploadId", Some)?.to_owned(),
        });
    }
    if root.text_of("IsTruncated").and_then(parse_bool) != Some(true) {
        return Ok((uploads, None));
    }
    let next = Marker {
        key: root
            .text_of("NextKeyMarker")
            .map(decode)
            .unwrap_or_default(),
        token: root
            .text_of("NextUploadIdMarker")
            .unwrap_or_default()
            .to_owned(),
    };
    if next == *marker || next == Marker::default() {
        return Err(stuck());
    }
    Ok((uploads, Some(next)))
}
