//! ListObjects and ListObjectsV2 (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>).

use super::{RequestContext, owner, put_header};
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ListQuery, Listed};
use ringfort_objects::list_position::{after_key, after_marker, from_payload, to_payload};
use ringfort_s3::headers::BUCKET_REGION;
use ringfort_s3::paging::{encodes_url, fetches_owner};
use ringfort_s3::xml::write_list::{
    ListPage, ListV2, ListedObject, list_objects as write_v1, list_objects_v2 as write_v2,
};
use ringfort_s3::{stored_checksums, token};
use ringfort_wire::message::{After, ListWhat, ObjectSummary};

/// Handles ListObjects (version 1), which continues from `marker`.
pub(super) async fn list_objects(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let asked = ListRequest::parse(request, true)?;
    let marker = request.routed.query.get("marker").unwrap_or("");
    let after = after_marker(marker, &asked.prefix, asked.delimiter.as_deref());
    let (page, last) = asked.page(request, bucket, after).await?;
    // S3 sends `NextMarker` only with a delimiter, when the last entry may be a common prefix. Otherwise clients use the last
    // key.
    let next = last.filter(|_| page.is_truncated && page.delimiter.is_some());
    let document = write_v1(&page, marker, next.as_ref().map(name_of));
    Ok(answer(request, document))
}

/// Handles ListObjectsV2, which continues from a token or from `start-after`.
pub(super) async fn list_objects_v2(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let query = &request.routed.query;
    let asked = ListRequest::parse(request, fetches_owner(query))?;
    let scope = match bucket.as_of {
        // Bind the token to this snapshot, or a listing could continue in a later snapshot with the same name.
        Some(snapshot) => format!("objects of {} at {}", bucket.reference.id, snapshot.0),
        None => format!("objects of {}", bucket.reference.id),
    };
    let after = match query.get("continuation-token") {
        Some(text) if !text.is_empty() => {
            let key = request.gateway.catalog().token_key().await?;
            from_payload(token::open(&key, &scope, text)?)?
        }
        // An empty token counts as absent, because some clients start their loops with one. The response still echoes it.
        _ => match query.get("start-after") {
            None | Some("") => After::Start,
            Some(key) => after_key(key, &asked.prefix, asked.delimiter.as_deref()),
        },
    };

    // Allow the page to end early, even empty, because a continuation token can encode any position. Version 1 of ListObjects
    // cannot allow that, because its clients continue from the page's last key.
    let (page, last) = asked.page_or_piece(request, bucket, after, true).await?;
    let next = match last.filter(|_| page.is_truncated) {
        Some(last) => {
            let key = request.gateway.catalog().token_key().await?;
            Some(token::sign(&key, &scope, &to_payload(&last)))
        }
        None => None,
    };

    let v2 = ListV2 {
        continuation_token: query.get("continuation-token").map(str::to_owned),
        next_continuation_token: next,
        start_after: query.get("start-after").map(str::to_owned),
    };
    Ok(answer(request, write_v2(&page, &v2)))
}

/// S3 names the bucket's region in both versions of the listing.
fn answer(request: &RequestContext, document: String) -> Response {
    let region = request.gateway.catalog().region();
    let mut response = xml(document);
    put_header(response.headers_mut(), BUCKET_REGION, region);
    response
}

fn name_of(after: &After) -> &str {
    match after {
        After::Key(text) | After::At(text) | After::Prefix(text) => text,
        After::Start => "",
    }
}

struct ListRequest {
    prefix: String,
    delimiter: Option<String>,
    max_keys: u32,
    encodes_url: bool,
    shows_owner: bool,
}

impl ListRequest {
    fn parse(request: &RequestContext, shows_owner: bool) -> Result<Self, OperationError> {
        let query = &request.routed.query;
        Ok(Self {
            prefix: request.parameters.listing.prefix().to_owned(),
            delimiter: request.parameters.listing.delimiter().map(str::to_owned),
            max_keys: request.parameters.listing.page_size(),
            encodes_url: encodes_url(query)?,
            shows_owner,
        })
    }

    /// Lists one page, and returns it with the position after its last entry.
    async fn page(
        self,
        request: &RequestContext,
        bucket: &Bucket,
        after: After,
    ) -> Result<(ListPage, Option<After>), OperationError> {
        self.page_or_piece(request, bucket, after, false).await
    }

    /// Like [`ListRequest::page`]. If `may_be_piece` is set, the page may end early or be empty, and still has a position to
    /// continue at.
    async fn page_or_piece(
        self,
        request: &RequestContext,
        bucket: &Bucket,
        after: After,
        may_be_piece: bool,
    ) -> Result<(ListPage, Option<After>), OperationError> {
        let mut page = ListPage {
            bucket: request.addressed_name(bucket).to_string(),
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.clone(),
            max_keys: self.max_keys,
            encodes_url: self.encodes_url,
            ..ListPage::default()
        };
        // An empty page was requested; saying "truncated" would make some clients loop forever.
        if self.max_keys == 0 {
            request.confirm(bucket).await?;
            return Ok((page, None));
        }

        let query = ListQuery {
            prefix: self.prefix,
            after,
            delimiter: self.delimiter,
            limit: usize::try_from(self.max_keys).unwrap_or(1),
            what: ListWhat::Objects,
        };
        let objects = request.gateway.objects();
        let found = if may_be_piece {
            objects.list_in_pieces(bucket, &query).await?
        } else {
            objects.list(bucket, &query).await?
        };

        page.is_truncated = found.is_truncated;
        let last = found.entries.last().map(|entry| match entry {
            Listed::Object { key, .. } | Listed::Uploads { key, .. } | Listed::Versions(key) => {
                After::Key(key.clone())
            }
            Listed::Prefix(prefix) => After::Prefix(prefix.clone()),
        });
        let last = found.next.filter(|_| may_be_piece).or(last);

        page.objects.reserve(found.entries.len());
        for entry in found.entries {
            match entry {
                Listed::Object { key, summary } => {
                    page.objects
                        .push(listed(key, summary, bucket, self.shows_owner))
                }
                Listed::Prefix(prefix) => page.common_prefixes.push(prefix),
                Listed::Uploads { .. } | Listed::Versions(_) => {}
            }
        }

        if request.wants_details()? {
            let objects = page
                .objects
                .iter_mut()
                .map(|object| (object, None))
                .collect();
            request.add_details(bucket, objects).await?;
        }
        Ok((page, last))
    }
}

pub(super) fn listed(
    key: String,
    summary: ObjectSummary,
    bucket: &Bucket,
    shows_owner: bool,
) -> ListedObject {
    ListedObject {
        key,
        last_modified_ms: bucket.listed_time_ms(summary.modified_ms),
        etag: summary.etag,
        size_bytes: summary.size,
        checksum_algorithms: summary
            .checksums
            .iter()
            .map(|(kind, _)| stored_checksums::to_algorithm(*kind).name())
            .collect(),
        checksum_type: summary
            .checksums
            .first()
            .map(|(_, is_composite)| stored_checksums::to_type(*is_composite).name()),
        storage_class: summary.storage_class,
        restore: None,
        metadata: None,
        tags: Vec::new(),
        owner: shows_owner.then(|| owner(&bucket.owner)),
    }
}
