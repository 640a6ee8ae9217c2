//! Writes the responses of CopyObject, UploadPartCopy, DeleteObjects and GetObjectAttributes.

use super::write::{Checksums, Document};
use crate::error::S3Error;

fn copy_result(
    root: &'static str,
    etag: &str,
    last_modified_ms: u64,
    checksums: &Checksums,
) -> String {
    let mut document = Document::new(root);
    document.time("LastModified", last_modified_ms);
    document.etag(etag);
    document.checksums(checksums);
    document.finish()
}

/// Writes the response of CopyObject. `etag` must have no quotes.
pub fn copy_object(etag: &str, last_modified_ms: u64, checksums: &Checksums) -> String {
    copy_result("CopyObjectResult", etag, last_modified_ms, checksums)
}

/// Writes the response of UploadPartCopy. `etag` must have no quotes.
pub fn copy_part(etag: &str, last_modified_ms: u64, checksums: &Checksums) -> String {
    copy_result("CopyPartResult", etag, last_modified_ms, checksums)
}

/// The outcome of one DeleteObjects entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// The key as sent.
    pub key: String,
    /// The version id as sent.
    pub version_id: Option<String>,
    /// The result of the deletion. `Ok(Some(id))` holds the version id of a delete marker that was created or removed.
    pub result: Result<Option<String>, S3Error>,
}

/// Writes the response of DeleteObjects. If `is_quiet` is set, it lists only the failures.
pub fn delete_objects(outcomes: &[DeleteOutcome], is_quiet: bool) -> String {
    let mut document = Document::new("DeleteResult");
    for outcome in outcomes {
        match &outcome.result {
            Ok(_) if is_quiet => {}
            Ok(marker) => {
                document.open("Deleted");
                document.text("Key", &outcome.key);
                document.optional("VersionId", outcome.version_id.as_deref());
                if let Some(marker) = marker {
                    document.value("DeleteMarker", true);
                    document.text("DeleteMarkerVersionId", marker);
                }
                document.close("Deleted");
            }
            Err(error) => {
                document.open("Error");
                // The client must know exactly which key was not deleted.
                document.exact("Key", &outcome.key);
                document.optional("VersionId", outcome.version_id.as_deref());
                document.text("Code", error.code.as_str());
                document.text("Message", &error.message);
                document.close("Error");
            }
        }
    }

    document.finish()
}

/// The attributes that a GetObjectAttributes request asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestedAttributes {
    /// Whether the request asks for `ETag`.
    pub etag: bool,
    /// Whether the request asks for `Checksum`.
    pub checksum: bool,
    /// Whether the request asks for `ObjectParts`.
    pub parts: bool,
    /// Whether the request asks for `StorageClass`.
    pub storage_class: bool,
    /// Whether the request asks for `ObjectSize`.
    pub size: bool,
}

impl RequestedAttributes {
    /// Parses `x-amz-object-attributes`, a comma-separated list that may span several header lines. Refuses an empty list and
    /// unknown names.
    pub fn from_headers(headers: &http::HeaderMap) -> Result<Self, S3Error> {
        const NAME: &str = "x-amz-object-attributes";
        let refuse = |value: &str| {
            S3Error::invalid_argument("Invalid attribute name specified.", NAME, value)
        };

        let mut wanted = Self::default();
        for line in headers.get_all(NAME) {
            let line = line.to_str().map_err(|_| refuse(""))?;
            for name in line
                .split(',')
                .map(str::trim)
                .filter(|name| !name.is_empty())
            {
                match name {
                    "ETag" => wanted.etag = true,
                    "Checksum" => wanted.checksum = true,
                    "ObjectParts" => wanted.parts = true,
                    "StorageClass" => wanted.storage_class = true,
                    "ObjectSize" => wanted.size = true,
                    other => return Err(refuse(other)),
                }
            }
        }

        if wanted == Self::default() {
            return Err(S3Error::invalid_request(
                "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty",
            ));
        }
        Ok(wanted)
    }
}

/// One part in `ObjectParts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributesPart {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The part's size.
    pub size_bytes: u64,
    /// The part's checksums. Their `kind` is ignored, because parts have no checksum type.
    pub checksums: Checksums,
}

/// The `ObjectParts` element. It always has the number of parts. If the parts have their own checksums, it also lists one page of
/// parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AttributesParts {
    /// The number of parts in the whole object.
    pub total: u32,
    /// The part number after which this page starts, as requested.
    pub part_number_marker: u16,
    /// The number of the last part on this page, after which the next page starts.
    pub next_part_number_marker: u16,
    /// The requested page size, capped at the limit.
    pub max_parts: u32,
    /// Whether more pages follow.
    pub is_truncated: bool,
    /// The parts of this page.
    pub parts: Vec<AttributesPart>,
}

/// The attributes of an object that GetObjectAttributes can report. The response includes only those that the client asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectAttributes {
    /// The ETag, without quotes. Unlike other responses, GetObjectAttributes does not add them.
    pub etag: String,
    /// The checksums of the whole object.
    pub checksums: Checksums,
    /// The object's parts, or `None` if it was not uploaded in parts.
    pub parts: Option<AttributesParts>,
    /// The storage class. `None` means `STANDARD`.
    pub storage_class: Option<String>,
    /// The object's size.
    pub size_bytes: u64,
}

/// Writes the response of GetObjectAttributes (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObjectAttributes.html>).
pub fn object_attributes(wanted: RequestedAttributes, object: &ObjectAttributes) -> String {
    let mut document = Document::new("GetObjectAttributesResponse");
    if wanted.etag {
        document.text("ETag", &object.etag);
    }
    if wanted.checksum && !object.checksums.values.is_empty() {
        document.open("Checksum");
        document.checksums(&object.checksums);
        document.close("Checksum");
    }
    if let Some(parts) = object.parts.as_ref().filter(|_| wanted.parts) {
        object_parts(&mut document, parts);
    }
    if wanted.storage_class {
        document.storage_class(object.storage_class.as_deref());
    }
    if wanted.size {
        document.value("ObjectSize", object.size_bytes);
    }
    document.finish()
}

fn object_parts(document: &mut Document, parts: &AttributesParts) {
    document.open("ObjectParts");
    // The SDKs call this field `TotalPartsCount`, but its XML element is `PartsCount`.
    document.value("PartsCount", parts.total);
    if !parts.parts.is_empty() {
        document.value("PartNumberMarker", parts.part_number_marker);
        document.value("NextPartNumberMarker", parts.next_part_number_marker);
        document.value("MaxParts", parts.max_parts);
        document.value("IsTruncated", parts.is_truncated);
        for part in &parts.parts {
            document.open("Part");
            document.value("PartNumber", part.number);
            document.value("Size", part.size_bytes);
            document.part_checksums(&part.checksums);
            document.close("Part");
        }
    }
    document.close("ObjectParts");
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;
    use crate::error::ErrorCode;

    fn crc() -> Checksums {
        Checksums {
            values: vec![("ChecksumCRC32", "AAAAAA==".into())],
            kind: Some("FULL_OBJECT"),
        }
    }

    #[test]
    fn a_copy_is_answered_with_its_checksums() {
        let expected = [
            "LastModified=1970-01-01T00:00:00.000Z",
            "ETag=\"e\"",
            "ChecksumCRC32=AAAAAA==",
            "ChecksumType=FULL_OBJECT",
        ];
        assert_eq!(leaves(&copy_object("e", 0, &crc())), expected);
        assert_eq!(leaves(&copy_part("e", 0, &crc())), expected);
    }

    #[test]
    fn a_quiet_delete_answers_only_failures() {
        let outcomes = [
            DeleteOutcome {
                key: "a<".into(),
                version_id: Some("null".into()),
                result: Ok(Some("m".into())),
            },
            DeleteOutcome {
                key: "b".into(),
                version_id: None,
                result: Err(ErrorCode::AccessDenied.into()),
            },
        ];

        let failure = [
            "Error/Key=b",
            "Error/Code=AccessDenied",
            "Error/Message=Access Denied",
        ];
        assert_eq!(leaves(&delete_objects(&outcomes, true)), failure);

        let all = leaves(&delete_objects(&outcomes, false));
        let deleted = [
            "Deleted/Key=a<",
            "Deleted/VersionId=null",
            "Deleted/DeleteMarker=true",
            "Deleted/DeleteMarkerVersionId=m",
        ];
        assert_eq!(all[..4], deleted);
        assert_eq!(all[4..], failure);
    }

    #[test]
    fn only_the_attributes_asked_for_are_answered() {
        let object = ObjectAttributes {
            etag: "e-1".into(),
            checksums: crc(),
            parts: Some(AttributesParts {
                total: 1,
                part_number_marker: 0,
                next_part_number_marker: 1,
                max_parts: 1000,
                is_truncated: false,
                parts: vec![AttributesPart {
                    number: 1,
                    size_bytes: 5,
                    checksums: crc(),
                }],
            }),
            storage_class: Some("GLACIER".into()),
            size_bytes: 5,
        };

        let mut headers = http::HeaderMap::new();
        headers.append(
            "x-amz-object-attributes",
            "ETag, ObjectSize".parse().unwrap(),
        );
        let wanted = RequestedAttributes::from_headers(&headers).unwrap();
        assert_eq!(
            leaves(&object_attributes(wanted, &object)),
            ["ETag=e-1", "ObjectSize=5"]
        );

        headers.append(
            "x-amz-object-attributes",
            "Checksum,ObjectParts,StorageClass".parse().unwrap(),
        );
        let wanted = RequestedAttributes::from_headers(&headers).unwrap();
        assert_eq!(
            leaves(&object_attributes(wanted, &object)),
            [
                "ETag=e-1",
                "Checksum/ChecksumCRC32=AAAAAA==",
                "Checksum/ChecksumType=FULL_OBJECT",
                "ObjectParts/PartsCount=1",
                "ObjectParts/PartNumberMarker=0",
                "ObjectParts/NextPartNumberMarker=1",
                "ObjectParts/MaxParts=1000",
                "ObjectParts/IsTruncated=false",
                "ObjectParts/Part/PartNumber=1",
                "ObjectParts/Part/Size=5",
                "ObjectParts/Part/ChecksumCRC32=AAAAAA==",
                "StorageClass=GLACIER",
                "ObjectSize=5",
            ]
        );
    }

    #[test]
    fn unknown_and_missing_attributes_are_refused() {
        let read = |value: &str| {
            let mut headers = http::HeaderMap::new();
            headers.append("x-amz-object-attributes", value.parse().unwrap());
            RequestedAttributes::from_headers(&headers)
                .unwrap_err()
                .code
        };
        assert_eq!(read("Etag"), ErrorCode::InvalidArgument);
        assert_eq!(read("ETag,Colour"), ErrorCode::InvalidArgument);
        assert_eq!(read(""), ErrorCode::InvalidRequest);
        let none = RequestedAttributes::from_headers(&http::HeaderMap::new()).unwrap_err();
        assert_eq!(none.code, ErrorCode::InvalidRequest);
    }
}
