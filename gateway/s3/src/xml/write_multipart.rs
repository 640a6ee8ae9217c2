//! Writes the responses of CreateMultipartUpload, CompleteMultipartUpload, ListParts and ListMultipartUploads.

use super::write::{Checksums, Document, Owner};

/// Writes the response of CreateMultipartUpload.
pub fn create_multipart_upload(bucket: &str, key: &str, upload_id: &str) -> String {
    let mut document = Document::new("InitiateMultipartUploadResult");
    document.text("Bucket", bucket);
    document.text("Key", key);
    document.text("UploadId", upload_id);
    document.finish()
}

/// Writes the response of CompleteMultipartUpload. `location` is the object's URL, and `etag` must have no quotes.
pub fn complete_multipart_upload(
    location: &str,
    bucket: &str,
    key: &str,
    etag: &str,
    checksums: &Checksums,
) -> String {
    let mut document = Document::new("CompleteMultipartUploadResult");
    document.text("Location", location);
    document.text("Bucket", bucket);
    document.text("Key", key);
    document.etag(etag);
    document.checksums(checksums);
    document.finish()
}

/// One part of ListParts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPart {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// When the part was written.
    pub last_modified_ms: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// The part's size.
    pub size_bytes: u64,
    /// The part's checksums. Their `kind` is ignored, because parts have no checksum type.
    pub checksums: Checksums,
}

/// The response of ListParts (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListParts.html>).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListParts {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The id of the multipart upload.
    pub upload_id: String,
    /// Who began the upload.
    pub initiator: Owner,
    /// Who will own the object.
    pub owner: Owner,
    /// The request's `part-number-marker`, which the response repeats.
    pub part_number_marker: u16,
    /// The number of the last part on this page, after which the next page starts. It is 0 for an empty page.
    pub next_part_number_marker: u16,
    /// The page size that was applied: `max-parts`, capped at the limit.
    pub max_parts: u32,
    /// Whether more pages follow.
    pub is_truncated: bool,
    /// Whether the key is percent-encoded.
    pub encodes_url: bool,
    /// The checksum algorithm that CreateMultipartUpload chose, such as `CRC32`.
    pub checksum_algorithm: Option<&'static str>,
    /// The checksum type: `FULL_OBJECT` for a checksum of all bytes, or `COMPOSITE` for a checksum of the parts' checksums.
    pub checksum_type: Option<&'static str>,
    /// The storage class. `None` means `STANDARD`.
    pub storage_class: Option<String>,
    /// The parts of this page, sorted by number.
    pub parts: Vec<ListedPart>,
}

/// Writes the response of ListParts.
pub fn list_parts(answer: &ListParts) -> String {
    let mut document = Document::new("ListPartsResult");
    document.text("Bucket", &answer.bucket);
    match answer.encodes_url {
        true => document.name("Key", &answer.key, true),
        // `text` replaces characters that XML forbids. That is harmless here, because the client named the key in its request.
        false => document.text("Key", &answer.key),
    }
    document.text("UploadId", &answer.upload_id);
    document.owner("Initiator", &answer.initiator);
    document.owner("Owner", &answer.owner);
    document.storage_class(answer.storage_class.as_deref());

    document.value("PartNumberMarker", answer.part_number_marker);
    document.value("NextPartNumberMarker", answer.next_part_number_marker);
    document.value("MaxParts", answer.max_parts);
    if answer.encodes_url {
        document.text("EncodingType", "url");
    }
    document.value("IsTruncated", answer.is_truncated);
    document.optional("ChecksumAlgorithm", answer.checksum_algorithm);
    document.optional("ChecksumType", answer.checksum_type);

    for part in &answer.parts {
        document.open("Part");
        document.value("PartNumber", part.number);
        document.time("LastModified", part.last_modified_ms);
        document.etag(&part.etag);
        document.value("Size", part.size_bytes);
        document.part_checksums(&part.checksums);
        document.close("Part");
    }
    document.finish()
}

/// One upload of ListMultipartUploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedUpload {
    /// The key.
    pub key: String,
    /// The id of the multipart upload.
    pub upload_id: String,
    /// Who began the upload.
    pub initiator: Owner,
    /// Who will own the object.
    pub owner: Owner,
    /// When the upload began.
    pub initiated_ms: u64,
    /// The checksum algorithm that CreateMultipartUpload chose, such as `CRC32`.
    pub checksum_algorithm: Option<&'static str>,
    /// The checksum type: `FULL_OBJECT` for a checksum of all bytes, or `COMPOSITE` for a checksum of the parts' checksums.
    pub checksum_type: Option<&'static str>,
    /// The storage class. `None` means `STANDARD`.
    pub storage_class: Option<String>,
}

/// The response of ListMultipartUploads (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListMultipartUploads.html>).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListMultipartUploads {
    /// The bucket.
    pub bucket: String,
    /// The request's `key-marker`, or an empty string if it had none.
    pub key_marker: String,
    /// The request's `upload-id-marker`, or an empty string if it had none.
    pub upload_id_marker: String,
    /// The `key-marker` for the next page: the key or common prefix that this page ends with.
    pub next_key_marker: String,
    /// The `upload-id-marker` for the next page: the id of the last upload on this page.
    pub next_upload_id_marker: String,
    /// The request's `prefix`, which the response repeats.
    pub prefix: Option<String>,
    /// The request's `delimiter`, which the response repeats.
    pub delimiter: Option<String>,
    /// The page size that was applied: `max-uploads`, capped at the limit.
    pub max_uploads: u32,
    /// Whether keys and prefixes are percent-encoded in the response, as requested by `encoding-type=url`.
    pub encodes_url: bool,
    /// Whether more pages follow.
    pub is_truncated: bool,
    /// The uploads, sorted by key and then by start time.
    pub uploads: Vec<ListedUpload>,
    /// The common prefixes, in byte order.
    pub common_prefixes: Vec<String>,
}

/// Writes the response of ListMultipartUploads.
pub fn list_multipart_uploads(answer: &ListMultipartUploads) -> String {
    let url = answer.encodes_url;
    let mut document = Document::new("ListMultipartUploadsResult");
    document.text("Bucket", &answer.bucket);
    document.name("KeyMarker", &answer.key_marker, url);
    document.text("UploadIdMarker", &answer.upload_id_marker);
    document.name("NextKeyMarker", &answer.next_key_marker, url);
    document.text("NextUploadIdMarker", &answer.next_upload_id_marker);
    if let Some(prefix) = &answer.prefix {
        document.name("Prefix", prefix, url);
    }
    if let Some(delimiter) = &answer.delimiter {
        document.name("Delimiter", delimiter, url);
    }
    document.value("MaxUploads", answer.max_uploads);
    if url {
        document.text("EncodingType", "url");
    }
    document.value("IsTruncated", answer.is_truncated);

    for upload in &answer.uploads {
        document.open("Upload");
        document.name("Key", &upload.key, url);
        document.text("UploadId", &upload.upload_id);
        document.owner("Initiator", &upload.initiator);
        document.owner("Owner", &upload.owner);
        document.storage_class(upload.storage_class.as_deref());
        document.time("Initiated", upload.initiated_ms);
        document.optional("ChecksumAlgorithm", upload.checksum_algorithm);
        document.optional("ChecksumType", upload.checksum_type);
        document.close("Upload");
    }

    document.common_prefixes(&answer.common_prefixes, url);
    document.finish()
}

#[cfg(test)]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;

    fn owner() -> Owner {
        Owner {
            id: "i".into(),
            display_name: "d".into(),
        }
    }

    fn crc(kind: Option<&'static str>) -> Checksums {
        Checksums {
            values: vec![("ChecksumCRC32", "AAAAAA==".into())],
            kind,
        }
    }

    #[test]
    fn an_upload_begins_and_ends() {
        assert_eq!(
            leaves(&create_multipart_upload("b", "k<", "u")),
            ["Bucket=b", "Key=k<", "UploadId=u"]
        );
        assert_eq!(
            leaves(&complete_multipart_upload(
                "http://h/b/k",
                "b",
                "k&",
                "e-2",
                &crc(Some("COMPOSITE"))
            )),
            [
                "Location=http://h/b/k",
                "Bucket=b",
                "Key=k&",
                "ETag=\"e-2\"",
                "ChecksumCRC32=AAAAAA==",
                "ChecksumType=COMPOSITE",
            ]
        );
    }

    #[test]
    fn parts_are_listed_with_their_checksums() {
        let xml = list_parts(&ListParts {
            bucket: "b".into(),
            key: "k +".into(),
            upload_id: "u".into(),
            initiator: owner(),
            owner: owner(),
            part_number_marker: 1,
            next_part_number_marker: 2,
            max_parts: 1,
            is_truncated: true,
            encodes_url: true,
            checksum_algorithm: Some("CRC32"),
            checksum_type: Some("COMPOSITE"),
            storage_class: Some("SNOW".into()),
            parts: vec![ListedPart {
                number: 2,
                last_modified_ms: 0,
                etag: "e".into(),
                size_bytes: 5,
                checksums: crc(Some("COMPOSITE")),
            }],
        });

        let seen = leaves(&xml);
        assert_eq!(seen[..3], ["Bucket=b", "Key=k%20%2B", "UploadId=u"]);
        assert_eq!(
            seen[7..],
            [
                "StorageClass=SNOW",
                "PartNumberMarker=1",
                "NextPartNumberMarker=2",
                "MaxParts=1",
                "EncodingType=url",
                "IsTruncated=true",
                "ChecksumAlgorithm=CRC32",
                "ChecksumType=COMPOSITE",
                "Part/PartNumber=2",
                "Part/LastModified=1970-01-01T00:00:00.000Z",
                "Part/ETag=\"e\"",
                "Part/Size=5",
                "Part/ChecksumCRC32=AAAAAA==",
            ]
        );
    }

    #[test]
    fn uploads_are_listed_with_their_markers() {
        let xml = list_multipart_uploads(&ListMultipartUploads {
            bucket: "b".into(),
            key_marker: "a b".into(),
            next_key_marker: "c d".into(),
            next_upload_id_marker: "u2".into(),
            prefix: Some("p q".into()),
            delimiter: Some("/".into()),
            max_uploads: 1,
            encodes_url: true,
            is_truncated: true,
            uploads: vec![ListedUpload {
                key: "c d".into(),
                upload_id: "u2".into(),
                initiator: owner(),
                owner: owner(),
                initiated_ms: 0,
                checksum_algorithm: None,
                checksum_type: None,
                storage_class: None,
            }],
            common_prefixes: vec!["x y/".into()],
            ..ListMultipartUploads::default()
        });

        let seen = leaves(&xml);
        assert_eq!(
            seen[..10],
            [
                "Bucket=b",
                "KeyMarker=a%20b",
                "UploadIdMarker=",
                "NextKeyMarker=c%20d",
                "NextUploadIdMarker=u2",
                "Prefix=p%20q",
                "Delimiter=/",
                "MaxUploads=1",
                "EncodingType=url",
                "IsTruncated=true",
            ]
        );
        assert_eq!(seen[10..12], ["Upload/Key=c%20d", "Upload/UploadId=u2"]);
        assert_eq!(
            seen.last().map(String::as_str),
            Some("CommonPrefixes/Prefix=x%20y/")
        );
    }
}
