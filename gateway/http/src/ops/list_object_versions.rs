//! ListObjectVersions (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectVersions.html>).

use super::list_objects::listed;
use super::{RequestContext, owner};
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{AfterVersion, ListQuery, Listed, ListedVersion, VersionQuery};
use ringfort_objects::list_position::after_marker;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::paging::encodes_url;
use ringfort_s3::versioning::{Versioning, id_text, stored_id};
use ringfort_s3::xml::write_versions::{
    VersionEntry, VersionEntryKind, VersionsPage, list_versions,
};
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::{After, ListWhat};

/// Lists one page of the bucket's versions and delete markers.
pub(super) async fn list_object_versions(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let query = &request.routed.query;
    let version_id_marker = query.get("version-id-marker");
    let mut page = VersionsPage {
        bucket: request.addressed_name(bucket).to_string(),
        prefix: request.parameters.listing.prefix().to_owned(),
        key_marker: query.get("key-marker").unwrap_or("").to_owned(),
        version_id_marker: version_id_marker.unwrap_or("").to_owned(),
        delimiter: request.parameters.listing.delimiter().map(str::to_owned),
        max_keys: request.parameters.listing.page_size(),
        encodes_url: encodes_url(query)?,
        ..VersionsPage::default()
    };

    let has_ids = bucket.versioning != Versioning::Unversioned;
    let is_id = |text: &str| bucket.has_original_ids() || (has_ids && stored_id(text).is_some());
    let marker = marked_version(&page.key_marker, version_id_marker, is_id)?;
    let after = after_marker(&page.key_marker, &page.prefix, page.delimiter.as_deref());

    if page.max_keys == 0 {
        request.confirm(bucket).await?;
    } else if has_ids {
        let after = match marker {
            // Ignore the version marker in a snapshot, which has only one version of each key.
            Some((key, version)) if bucket.as_of.is_none() => {
                after_version(request, bucket, key, &version).await?
            }
            _ => after_versions_of(after),
        };
        add_versions(request, bucket, after, &mut page).await?;
    } else {
        add_objects(request, bucket, after, &mut page).await?;
    }

    if request.wants_details()? {
        let objects = page
            .versions
            .iter_mut()
            .filter_map(|entry| match &mut entry.what {
                VersionEntryKind::Object(object) => Some((object, Some(entry.id.as_str()))),
                VersionEntryKind::Marker { .. } => None,
            })
            .collect();
        request.add_details(bucket, objects).await?;
    }
    Ok(xml(list_versions(&page)))
}

/// Fills the page from a plain object listing, showing each object as its key's only version.
async fn add_objects(
    request: &RequestContext,
    bucket: &Bucket,
    after: After,
    page: &mut VersionsPage,
) -> Result<(), OperationError> {
    let query = ListQuery {
        prefix: page.prefix.clone(),
        after,
        delimiter: page.delimiter.clone(),
        limit: usize::try_from(page.max_keys).unwrap_or(1),
        what: ListWhat::Objects,
    };
    let found = request.coordinator().list(bucket.reference, &query).await?;

    let null = || VersionId::Null.as_str().to_owned();
    let last = found.entries.last().filter(|_| found.is_truncated);
    page.next = last.map(|last| {
        let is_object = matches!(last, Listed::Object { .. });
        (last.name().to_owned(), is_object.then(null))
    });

    for entry in found.entries {
        match entry {
            Listed::Object { key, summary } => page.versions.push(VersionEntry {
                id: null(),
                is_latest: true,
                what: VersionEntryKind::Object(listed(key, summary, bucket, true)),
            }),
            Listed::Prefix(prefix) => page.common_prefixes.push(prefix),
            Listed::Uploads { .. } | Listed::Versions(_) => {}
        }
    }
    Ok(())
}

async fn add_versions(
    request: &RequestContext,
    bucket: &Bucket,
    after: AfterVersion,
    page: &mut VersionsPage,
) -> Result<(), OperationError> {
    let query = VersionQuery {
        prefix: page.prefix.clone(),
        after,
        delimiter: page.delimiter.clone(),
        limit: usize::try_from(page.max_keys).unwrap_or(1),
    };
    let found = request
        .gateway
        .objects()
        .list_versions(bucket, &query)
        .await?;

    let original_id = match found.entries.last() {
        Some(ListedVersion::Version(it)) => it.original_id.clone(),
        _ => None,
    };
    // Clients see the id `null` for a version that was written while versioning was off. If the page ends at such a version, use
    // its internal id as the marker. By the next request, a newer version may have taken over the id `null`.
    page.next = found
        .next
        .map(|(key, id)| (key, original_id.or(id.map(id_text))));

    for entry in found.entries {
        match entry {
            ListedVersion::Version(it) => page.versions.push(VersionEntry {
                id: VersionId::of(it.version, it.original_id.as_deref())
                    .as_str()
                    .to_owned(),
                is_latest: it.is_latest,
                what: match it.object {
                    Some((summary, _)) => {
                        VersionEntryKind::Object(listed(it.key, summary, bucket, true))
                    }
                    None => VersionEntryKind::Marker {
                        key: it.key,
                        last_modified_ms: bucket.listed_time_ms(it.version.made_ms),
                        owner: owner(&bucket.owner),
                    },
                },
            }),
            ListedVersion::Prefix(prefix) => page.common_prefixes.push(prefix),
        }
    }
    Ok(())
}

/// Parses the markers into the version after which the page begins, if they name one. `is_id` says whether a version of this
/// bucket could have a given id.
fn marked_version(
    key_marker: &str,
    marker: Option<&str>,
    is_id: impl Fn(&str) -> bool,
) -> Result<Option<(ObjectKey, VersionId)>, S3Error> {
    let refuse = |message: &'static str| {
        S3Error::invalid_argument(message, "version-id-marker", marker.unwrap_or(""))
    };
    match marker {
        None => Ok(None),
        Some("") if key_marker.is_empty() => Ok(None),
        Some("") => Err(refuse("A version-id marker cannot be empty.")),
        Some(_) if key_marker.is_empty() => Err(refuse(
            "A version-id marker cannot be specified without a key marker.",
        )),
        Some(text) => {
            let version = VersionId::parse(text).ok();
            let is_one =
                |version: &VersionId| *version == VersionId::Null || is_id(version.as_str());
            let version = version.filter(is_one);
            let version = version.ok_or_else(|| refuse("Invalid version id specified"))?;
            // If the key marker is too long to be a key, it has no versions, so the version marker can be ignored.
            Ok(ObjectKey::parse(key_marker).map(|key| (key, version)))
        }
    }
}

async fn after_version(
    request: &RequestContext,
    bucket: &Bucket,
    key: ObjectKey,
    version: &VersionId,
) -> Result<AfterVersion, OperationError> {
    let object = request.gateway.objects().object(request, bucket, &key);
    if let VersionId::Id(text) = version {
        let id = object
            .resolve_alias(Some(version))
            .await?
            .or(stored_id(text));
        // An id imported from another store cannot be resolved if its version was deleted long ago. Restart at the key's newest
        // version then, because repeating versions is better than skipping some.
        let id = id.unwrap_or(Ballot::last_at(Timestamp::MAX));
        return Ok(AfterVersion::Version(key, id));
    }
    let null = object.state().await?.versions().null_version();
    Ok(match null {
        Some(id) => AfterVersion::Version(key, id),
        None => after_versions_of(After::Key(key.as_str().to_owned())),
    })
}

/// Converts a position among keys to one among versions. "After a key" becomes "after all versions of that key".
pub(super) fn after_versions_of(after: After) -> AfterVersion {
    AfterVersion::Key(match after {
        After::Key(key) => After::Prefix(format!("{key}\0")),
        after => after,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_s3::error::ErrorCode;

    #[test]
    fn a_version_marker_is_an_id_and_comes_with_a_key() {
        let id = id_text(Ballot::ZERO);
        let marked_version =
            |key, marker, has_ids| marked_version(key, marker, |text| has_ids && text == id);
        assert!(
            marked_version("k", Some(id.as_str()), true)
                .unwrap()
                .is_some()
        );
        assert!(marked_version("k", Some(&id), false).is_err());
        assert!(marked_version("k", Some("null"), false).unwrap().is_some());
        for (key, marker) in [("", None), ("k", None), ("", Some(""))] {
            assert!(marked_version(key, marker, true).unwrap().is_none());
        }
        for (key, marker) in [("", "null"), ("k", ""), ("k", "zz"), ("", "zz")] {
            let error = marked_version(key, Some(marker), true).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{key} {marker}");
        }
    }
}
