//! ListMultipartUploads (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListMultipartUploads.html>).
//!
//! Uploads are sorted by key, then by upload id, which begins with the upload's start time. So a marker stays valid, whichever
//! uploads are opened or ended between pages.

use super::{RequestContext, owner};
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ListQuery, Listed, ReadError};
use ringfort_objects::list_position::after_marker;
use ringfort_s3::error::S3Error;
use ringfort_s3::paging::{encodes_url, max_uploads};
use ringfort_s3::stored_checksums;
use ringfort_s3::xml::write_multipart::{
    ListMultipartUploads, ListedUpload, list_multipart_uploads as write_uploads,
};
use ringfort_types::id::{ObjectKey, UploadId};
use ringfort_wire::message::{After, ListWhat, UploadSummary};

/// Shows the open uploads of the bucket.
pub(super) async fn list_multipart_uploads(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let query = &request.routed.query;
    let uploads_max = max_uploads(query)?;
    let encodes_url = encodes_url(query)?;
    let prefix = request.parameters.listing.prefix();
    let delimiter = request.parameters.listing.delimiter();
    let key_marker = query.get("key-marker").unwrap_or("");
    let id_marker = id_marker(key_marker, query.get("upload-id-marker"))?;
    let mut response = ListMultipartUploads {
        bucket: request.addressed_name(bucket).to_string(),
        key_marker: key_marker.to_owned(),
        upload_id_marker: query.get("upload-id-marker").unwrap_or("").to_owned(),
        prefix: request.parameters.listing.prefix.clone(),
        delimiter: delimiter.map(str::to_owned),
        max_uploads: uploads_max,
        encodes_url,
        ..ListMultipartUploads::default()
    };

    let limit = usize::try_from(uploads_max).unwrap_or(0);
    // A snapshot has no open uploads.
    if limit == 0 || bucket.as_of.is_some() {
        request.confirm(bucket).await?;
        return Ok(xml(write_uploads(&response)));
    }

    let after = match after_marker(key_marker, prefix, delimiter) {
        // Start at the marker's key instead of after it, because that key may have more uploads after `upload-id-marker`.
        After::Key(key) if id_marker.is_some() => After::At(key),
        after => after,
    };
    let list = ListQuery {
        prefix: prefix.to_owned(),
        after,
        delimiter: delimiter.map(str::to_owned),
        // Ask for one extra key, because the marker's key may have no uploads left.
        limit: limit + 1,
        what: ListWhat::Uploads,
    };
    let found = request
        .coordinator()
        .list_in_pieces(bucket.reference, &list)
        .await?;

    let mut rows = to_rows(found.entries, key_marker, id_marker);
    response.is_truncated = found.is_truncated || rows.len() > limit;
    rows.truncate(limit);
    let last_upload = rows
        .iter()
        .rfind(|row| matches!(row, ListingRow::Upload(..)));
    // Like S3, set the next markers even on the final page, where they name the page's last upload.
    match rows
        .last()
        .filter(|_| response.is_truncated)
        .or(last_upload)
    {
        Some(ListingRow::Upload(key, upload)) => {
            response.next_key_marker = key.clone();
            response.next_upload_id_marker = upload.id.to_string();
        }
        Some(ListingRow::Prefix(prefix)) => response.next_key_marker = prefix.clone(),
        // The listing ran out of time while it passed over keys without uploads. To continue, the client needs the last of those
        // keys as a marker. That reveals an object's name, so the requester must be allowed to list it.
        None if response.is_truncated => match found.next.and_then(|next| marker_of(next, &list)) {
            Some(key) if request.may_list(bucket, &key).await => {
                response.next_key_marker = key.into()
            }
            _ => {
                let why = "the listing timed out after finding only keys without uploads";
                return Err(ReadError::NotEnoughReplicas(why.to_owned()).into());
            }
        },
        None => {}
    }

    for row in rows {
        match row {
            ListingRow::Upload(key, upload) => response.uploads.push(listed(bucket, key, upload)),
            ListingRow::Prefix(prefix) => response.common_prefixes.push(prefix),
        }
    }
    Ok(xml(write_uploads(&response)))
}

/// Converts the position `next` to a `key-marker` for the client's next request. Returns `None` if no marker can express it. For
/// example, with the delimiter `/`, the marker `a/b` would skip all remaining keys under `a/`.
fn marker_of(next: After, list: &ListQuery) -> Option<ObjectKey> {
    let key = match next {
        After::Key(key) => key,
        // The position just after all versions of a key is written as the key followed by `\u{1}`. Strip that suffix to get the
        // key.
        After::At(text) => text.strip_suffix('\u{1}')?.to_owned(),
        After::Start | After::Prefix(_) => return None,
    };
    match after_marker(&key, &list.prefix, list.delimiter.as_deref()) {
        After::Key(key) => ObjectKey::parse(key),
        _ => None,
    }
}

/// Parses `upload-id-marker`. As on S3, it is ignored without a key marker.
fn id_marker(key_marker: &str, text: Option<&str>) -> Result<Option<UploadId>, S3Error> {
    match text {
        Some(text) if !key_marker.is_empty() && !text.is_empty() => {
            let refused =
                || S3Error::invalid_argument("Invalid uploadId marker", "upload-id-marker", text);
            UploadId::parse(text).map(Some).ok_or_else(refused)
        }
        _ => Ok(None),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum ListingRow {
    Upload(String, UploadSummary),
    Prefix(String),
}

fn to_rows(entries: Vec<Listed>, key_marker: &str, id_marker: Option<UploadId>) -> Vec<ListingRow> {
    let mut rows = Vec::new();
    for entry in entries {
        match entry {
            Listed::Uploads { key, mut uploads } => {
                uploads.sort_by_key(|upload| upload.id);
                let behind = id_marker.filter(|_| key == key_marker);
                let shown = uploads
                    .into_iter()
                    .filter(|upload| behind.is_none_or(|marker| upload.id > marker));
                rows.extend(shown.map(|upload| ListingRow::Upload(key.clone(), upload)));
            }
            Listed::Prefix(prefix) => rows.push(ListingRow::Prefix(prefix)),
            Listed::Object { .. } | Listed::Versions(_) => {}
        }
    }
    rows
}

fn listed(bucket: &Bucket, key: String, upload: UploadSummary) -> ListedUpload {
    let (checksum_algorithm, checksum_type) = upload.checksum.map(stored_checksums::names).unzip();
    ListedUpload {
        key,
        upload_id: upload.id.to_string(),
        owner: owner(match bucket.sharing.has_lists() {
            true => &upload.initiator,
            false => &bucket.owner,
        }),
        initiator: owner(&upload.initiator),
        initiated_ms: upload.initiated_ms,
        checksum_algorithm,
        checksum_type,
        storage_class: upload.storage_class,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn upload(n: u8) -> UploadSummary {
        UploadSummary {
            id: UploadId([n; 16]),
            initiated_ms: 0,
            initiator: String::new(),
            checksum: None,
            storage_class: None,
        }
    }

    #[test]
    fn a_page_goes_on_behind_an_upload_of_the_same_key() {
        let entries = vec![
            Listed::Uploads {
                key: "a".to_owned(),
                uploads: vec![upload(3), upload(1), upload(2)],
            },
            Listed::Prefix("b/".to_owned()),
            Listed::Uploads {
                key: "c".to_owned(),
                uploads: vec![upload(1)],
            },
        ];
        let rows = to_rows(entries, "a", Some(UploadId([1; 16])));
        let shown = |key: &str, n| ListingRow::Upload(key.to_owned(), upload(n));
        assert_eq!(
            rows,
            [
                shown("a", 2),
                shown("a", 3),
                ListingRow::Prefix("b/".to_owned()),
                shown("c", 1)
            ]
        );
    }

    #[test]
    fn the_marker_of_an_empty_page_skips_nothing_that_was_not_examined() {
        let marker = |next, delimiter: Option<&str>| {
            let list = ListQuery {
                prefix: "a/".to_owned(),
                after: After::Start,
                delimiter: delimiter.map(str::to_owned),
                limit: 1,
                what: ListWhat::Uploads,
            };
            marker_of(next, &list).map(String::from)
        };
        let (key, at) = (
            |text: &str| After::Key(text.into()),
            |text: &str| After::At(text.into()),
        );
        assert_eq!(marker(key("a/b/c"), None).unwrap(), "a/b/c");
        assert_eq!(marker(key("a/b"), Some("/")).unwrap(), "a/b");
        assert_eq!(marker(at("a/b\u{1}"), None).unwrap(), "a/b");
        assert_eq!(marker(key("a/b/c"), Some("/")), None);
        assert_eq!(marker(at("a/b"), None), None);
    }

    #[test]
    fn an_upload_marker_counts_only_with_a_key_marker() {
        let text = UploadId([1; 16]).to_string();
        assert_eq!(id_marker("", Some(&text)).unwrap(), None);
        assert_eq!(
            id_marker("a", Some(&text)).unwrap(),
            Some(UploadId([1; 16]))
        );
        assert!(id_marker("a", Some("../x")).is_err());
    }
}
