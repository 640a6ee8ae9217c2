//! The responses of ListObjects and ListObjectsV2 (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>).
//!
//! A key may hold characters that XML 1.0 cannot represent. With `encoding-type=url` they are percent-encoded, so every parser
//! can read them. Otherwise they become character references, as on S3: see [`super::escape::push_name`].

use super::write::{Document, Owner, push_url_encoded};
use crate::restore::RestoreStatus;

/// One object of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// The object's key.
    pub key: String,
    /// When the object was written.
    pub last_modified_ms: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// The object's size.
    pub size_bytes: u64,
    /// The algorithms of the object's stored checksums, such as `CRC32`.
    pub checksum_algorithms: Vec<&'static str>,
    /// The checksum type: `FULL_OBJECT` for a checksum of all bytes, or `COMPOSITE` for a checksum of the parts' checksums.
    pub checksum_type: Option<&'static str>,
    /// The storage class. `None` means `STANDARD`.
    pub storage_class: Option<String>,
    /// The status of the object's RestoreObject request, if there is one and the listing asks for it.
    pub restore: Option<RestoreStatus>,
    /// The object's headers, with lower-case names, if the listing has MinIO's `metadata=true`.
    pub metadata: Option<Vec<(String, String)>>,
    /// The object's tags, if the listing has MinIO's `metadata=true`.
    pub tags: Vec<(String, String)>,
    /// The object's owner. ListObjects always includes it, and ListObjectsV2 only on request.
    pub owner: Option<Owner>,
}

/// The approximate size of one object's XML in a listing, not counting its key and owner.
pub(super) const USUAL_DETAILS_BYTES: usize = 320;

impl ListedObject {
    /// Estimates the size of this object's XML entry. The estimate is large enough unless much of the key must be escaped.
    pub(super) fn usual_bytes(&self) -> usize {
        const OWNER_MARKUP_BYTES: usize = 51;
        let of_owner = |it: &Owner| OWNER_MARKUP_BYTES + it.id.len() + it.display_name.len();
        USUAL_DETAILS_BYTES + self.key.len() + self.owner.as_ref().map_or(0, of_owner)
    }

    /// Writes the elements of a listing's entry that come after the key and the version id.
    pub(super) fn write_details(&self, document: &mut Document) {
        document.exact_time("LastModified", self.last_modified_ms);
        document.etag(&self.etag);
        for algorithm in &self.checksum_algorithms {
            document.word("ChecksumAlgorithm", algorithm);
        }
        if let Some(kind) = self.checksum_type {
            document.word("ChecksumType", kind);
        }
        document.size(self.size_bytes);
        if let Some(owner) = &self.owner {
            document.owner("Owner", owner);
        }
        document.storage_class(self.storage_class.as_deref());

        if let Some(restore) = self.restore {
            document.open("RestoreStatus");
            document.value("IsRestoreInProgress", restore == RestoreStatus::Ongoing);
            if let RestoreStatus::Until(time_ms) = restore {
                document.time("RestoreExpiryDate", time_ms);
            }
            document.close("RestoreStatus");
        }

        if let Some(metadata) = &self.metadata {
            write_metadata(document, metadata);
        }
        if !self.tags.is_empty() {
            document.text("UserTags", &as_query(&self.tags));
        }
    }
}

/// Writes `UserMetadata` as MinIO does: one element for each header, with `x-amz-*` names capitalised. Skips headers whose names
/// are not valid in XML.
fn write_metadata(document: &mut Document, headers: &[(String, String)]) {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let capitalized = |word: &str| {
        let (first, rest) = word.split_at_checked(1).unwrap_or_default();
        first.to_ascii_uppercase() + rest
    };
    document.open("UserMetadata");
    for (name, value) in headers.iter().filter(|it| it.0.chars().all(is_plain)) {
        if name.starts_with("x-amz-") {
            let name: String = name.split_inclusive('-').map(capitalized).collect();
            document.text(&name, value);
        } else {
            document.text(name, value);
        }
    }
    document.close("UserMetadata");
}

fn as_query(tags: &[(String, String)]) -> String {
    let mut query = String::new();
    for (key, value) in tags {
        if !query.is_empty() {
            query.push('&');
        }
        push_url_encoded(&mut query, key);
        query.push('=');
        push_url_encoded(&mut query, value);
    }
    query
}

/// The fields that the responses of ListObjects and ListObjectsV2 share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// The bucket.
    pub bucket: String,
    /// The request's `prefix`, or an empty string if it had none.
    pub prefix: String,
    /// The request's `delimiter`, which the response repeats.
    pub delimiter: Option<String>,
    /// The page size that was applied: `max-keys`, capped at the limit.
    pub max_keys: u32,
    /// Whether keys and prefixes are percent-encoded in the response, as requested by `encoding-type=url`.
    pub encodes_url: bool,
    /// Whether more pages follow.
    pub is_truncated: bool,
    /// The objects, sorted by the bytes of their keys.
    pub objects: Vec<ListedObject>,
    /// The common prefixes, in byte order.
    pub common_prefixes: Vec<String>,
}

/// Writes the response of ListObjects. Pass `next_marker` if the request had a delimiter and more pages follow.
pub fn list_objects(page: &ListPage, marker: &str, next_marker: Option<&str>) -> String {
    let mut document = Document::new("ListBucketResult");
    document.text("Name", &page.bucket);
    document.name("Prefix", &page.prefix, page.encodes_url);
    document.name("Marker", marker, page.encodes_url);
    if let Some(next) = next_marker {
        document.name("NextMarker", next, page.encodes_url);
    }
    rest_of_page(document, page)
}

/// The response fields that only ListObjectsV2 has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListV2 {
    /// The request's `continuation-token`, which the response repeats.
    pub continuation_token: Option<String>,
    /// The token for the next page, or `None` on the last page.
    pub next_continuation_token: Option<String>,
    /// The request's `start-after`, which the response repeats.
    pub start_after: Option<String>,
}

/// Writes the response of ListObjectsV2.
pub fn list_objects_v2(page: &ListPage, v2: &ListV2) -> String {
    let mut document = Document::new("ListBucketResult");
    document.text("Name", &page.bucket);
    document.name("Prefix", &page.prefix, page.encodes_url);
    document.optional("ContinuationToken", v2.continuation_token.as_deref());
    document.optional(
        "NextContinuationToken",
        v2.next_continuation_token.as_deref(),
    );
    if let Some(start_after) = &v2.start_after {
        document.name("StartAfter", start_after, page.encodes_url);
    }
    document.value("KeyCount", page.objects.len() + page.common_prefixes.len());
    rest_of_page(document, page)
}

fn rest_of_page(mut document: Document, page: &ListPage) -> String {
    document.value("MaxKeys", page.max_keys);
    if let Some(delimiter) = &page.delimiter {
        document.name("Delimiter", delimiter, page.encodes_url);
    }
    if page.encodes_url {
        document.text("EncodingType", "url");
    }
    document.value("IsTruncated", page.is_truncated);
    document.reserve(page.objects.iter().map(ListedObject::usual_bytes).sum());
    for object in &page.objects {
        document.open("Contents");
        document.name("Key", &object.key, page.encodes_url);
        object.write_details(&mut document);
        document.close("Contents");
    }
    document.common_prefixes(&page.common_prefixes, page.encodes_url);
    document.finish()
}

#[cfg(test)]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;

    fn page(encodes_url: bool) -> ListPage {
        ListPage {
            bucket: "bkt".into(),
            prefix: "a b".into(),
            delimiter: Some("/".into()),
            max_keys: 2,
            encodes_url,
            is_truncated: true,
            objects: vec![ListedObject {
                key: "a b<\u{1}>".into(),
                last_modified_ms: 1_500,
                etag: "e-2".into(),
                size_bytes: 7,
                checksum_algorithms: vec!["CRC32"],
                checksum_type: Some("COMPOSITE"),
                storage_class: None,
                restore: None,
                metadata: None,
                tags: Vec::new(),
                owner: Some(Owner {
                    id: "i".into(),
                    display_name: "d".into(),
                }),
            }],
            common_prefixes: vec!["a b/".into()],
        }
    }

    #[test]
    fn version_2_is_written_in_full() {
        let v2 = ListV2 {
            continuation_token: Some("t1".into()),
            next_continuation_token: Some("t2".into()),
            start_after: Some("a b".into()),
        };

        assert_eq!(
            leaves(&list_objects_v2(&page(true), &v2)),
            [
                "Name=bkt",
                "Prefix=a%20b",
                "ContinuationToken=t1",
                "NextContinuationToken=t2",
                "StartAfter=a%20b",
                "KeyCount=2",
                "MaxKeys=2",
                "Delimiter=/",
                "EncodingType=url",
                "IsTruncated=true",
                "Contents/Key=a%20b%3C%01%3E",
                "Contents/LastModified=1970-01-01T00:00:01.500Z",
                "Contents/ETag=\"e-2\"",
                "Contents/ChecksumAlgorithm=CRC32",
                "Contents/ChecksumType=COMPOSITE",
                "Contents/Size=7",
                "Contents/Owner/ID=i",
                "Contents/Owner/DisplayName=d",
                "Contents/StorageClass=STANDARD",
                "CommonPrefixes/Prefix=a%20b/",
            ]
        );
    }

    #[test]
    fn metadata_and_tags_are_written_as_minio_writes_them() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mut page = page(true);
        page.objects[0].tags = vec![pair("a", "b+c"), pair("d e", "")];
        page.objects[0].metadata = Some(vec![
            pair("content-type", "a/b"),
            pair("x-amz-meta-my-colour", "red"),
            pair("x-amz-meta-no&name", "left out"),
        ]);
        let mut found = leaves(&list_objects_v2(&page, &ListV2::default()));
        found.retain(|leaf| leaf.starts_with("Contents/User"));
        assert_eq!(
            found,
            [
                "Contents/UserMetadata/content-type=a/b",
                "Contents/UserMetadata/X-Amz-Meta-My-Colour=red",
                "Contents/UserTags=a=b%2Bc&d%20e=",
            ]
        );
    }

    #[test]
    fn an_entry_fits_the_room_that_is_made_for_it() {
        let mut page = page(false);
        let object = &mut page.objects[0];
        object.key = "k".repeat(200);
        object.etag = format!("{}-10000", "e".repeat(32));
        object.size_bytes = 5 << 40;
        object.checksum_algorithms = vec!["CRC64NVME"];
        object.checksum_type = Some("FULL_OBJECT");
        let room = object.usual_bytes();
        let with = list_objects(&page, "", None).len();
        page.objects.clear();
        assert!(with - list_objects(&page, "", None).len() <= room);
    }

    #[test]
    fn version_1_has_markers_and_plain_names() {
        let seen = leaves(&list_objects(&page(false), "m&", Some("n")));
        assert_eq!(
            seen[..4],
            ["Name=bkt", "Prefix=a b", "Marker=m&", "NextMarker=n"]
        );
        assert!(seen.contains(&"Contents/Key=a b<\u{1}>".to_owned()));
        assert!(
            !seen
                .iter()
                .any(|leaf| leaf.starts_with("EncodingType") || leaf.starts_with("KeyCount"))
        );
    }
}
