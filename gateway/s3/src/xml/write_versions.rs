//! The response of ListObjectVersions (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectVersions.html>).

use super::write::Document;
use super::write::Owner;
use super::write_list::{ListedObject, USUAL_DETAILS_BYTES};

/// One entry in the response of ListObjectVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionEntry {
    /// The version id that clients see.
    pub id: String,
    /// Whether this is the newest version of its key.
    pub is_latest: bool,
    /// The object or the delete marker.
    pub what: VersionEntryKind,
}

/// An object or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionEntryKind {
    /// An object.
    Object(ListedObject),
    /// A delete marker.
    Marker {
        /// The marker's key.
        key: String,
        /// When the marker was created.
        last_modified_ms: u64,
        /// The bucket's owner.
        owner: Owner,
    },
}

/// A page of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionsPage {
    /// The bucket.
    pub bucket: String,
    /// The request's `prefix`, which the response repeats.
    pub prefix: String,
    /// The request's `key-marker`, which the response repeats.
    pub key_marker: String,
    /// The request's `version-id-marker`, which the response repeats.
    pub version_id_marker: String,
    /// The key marker and version id marker for the next page, or `None` on the last page. There is no version id if this page
    /// ends with a common prefix.
    pub next: Option<(String, Option<String>)>,
    /// The request's `delimiter`, which the response repeats.
    pub delimiter: Option<String>,
    /// The page size that was applied: `max-keys`, capped at the limit.
    pub max_keys: u32,
    /// Whether keys and prefixes are percent-encoded in the response, as requested by `encoding-type=url`.
    pub encodes_url: bool,
    /// The versions on this page, sorted by key and then from newest to oldest.
    pub versions: Vec<VersionEntry>,
    /// The common prefixes, in byte order.
    pub common_prefixes: Vec<String>,
}

/// Writes the response of ListObjectVersions.
pub fn list_versions(page: &VersionsPage) -> String {
    let mut document = Document::new("ListVersionsResult");
    document.text("Name", &page.bucket);
    document.name("Prefix", &page.prefix, page.encodes_url);
    document.name("KeyMarker", &page.key_marker, page.encodes_url);
    document.text("VersionIdMarker", &page.version_id_marker);
    if let Some((key, version)) = &page.next {
        document.name("NextKeyMarker", key, page.encodes_url);
        document.optional("NextVersionIdMarker", version.as_deref());
    }
    document.value("MaxKeys", page.max_keys);
    if let Some(delimiter) = &page.delimiter {
        document.name("Delimiter", delimiter, page.encodes_url);
    }
    if page.encodes_url {
        document.text("EncodingType", "url");
    }
    document.value("IsTruncated", page.next.is_some());

    document.reserve(page.versions.iter().map(usual_bytes).sum());
    for version in &page.versions {
        write_version(&mut document, version, page.encodes_url);
    }
    document.common_prefixes(&page.common_prefixes, page.encodes_url);
    document.finish()
}

fn usual_bytes(version: &VersionEntry) -> usize {
    const ID_AND_LATEST_MARKUP_BYTES: usize = 49;
    let rest = match &version.what {
        VersionEntryKind::Object(object) => object.usual_bytes(),
        VersionEntryKind::Marker { key, .. } => USUAL_DETAILS_BYTES + key.len(),
    };
    ID_AND_LATEST_MARKUP_BYTES + version.id.len() + rest
}

fn write_version(document: &mut Document, version: &VersionEntry, encodes_url: bool) {
    let (element, key) = match &version.what {
        VersionEntryKind::Object(object) => ("Version", &object.key),
        VersionEntryKind::Marker { key, .. } => ("DeleteMarker", key),
    };
    document.open(element);
    document.name("Key", key, encodes_url);
    document.text("VersionId", &version.id);
    document.value("IsLatest", version.is_latest);
    match &version.what {
        VersionEntryKind::Object(object) => object.write_details(document),
        VersionEntryKind::Marker {
            last_modified_ms,
            owner,
            ..
        } => {
            document.exact_time("LastModified", *last_modified_ms);
            document.owner("Owner", owner);
        }
    }
    document.close(element);
}

#[cfg(test)]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;

    #[test]
    fn objects_and_markers_come_in_one_order_and_the_last_is_the_next_marker() {
        let owner = Owner {
            id: "i".into(),
            display_name: "d".into(),
        };
        let marker = VersionEntry {
            id: "v2".into(),
            is_latest: true,
            what: VersionEntryKind::Marker {
                key: "a b".into(),
                last_modified_ms: 2_000,
                owner,
            },
        };
        let object = VersionEntry {
            id: "null".into(),
            is_latest: false,
            what: VersionEntryKind::Object(ListedObject {
                key: "a b".into(),
                last_modified_ms: 1_000,
                etag: "e".into(),
                size_bytes: 3,
                checksum_algorithms: Vec::new(),
                checksum_type: None,
                owner: None,
                storage_class: None,
                restore: None,
                metadata: None,
                tags: Vec::new(),
            }),
        };
        let page = VersionsPage {
            encodes_url: true,
            next: Some(("a b".into(), Some("v1".into()))),
            versions: vec![marker, object],
            ..VersionsPage::default()
        };

        let written = list_versions(&page);
        let leaves = leaves(&written);
        let next = ["NextKeyMarker=a%20b", "NextVersionIdMarker=v1"];
        assert_eq!(leaves[4..6], next);
        let first = [
            "DeleteMarker/Key=a%20b",
            "DeleteMarker/VersionId=v2",
            "DeleteMarker/IsLatest=true",
        ];
        assert_eq!(leaves[9..12], first);
        assert!(leaves.contains(&"Version/IsLatest=false".to_owned()));
        assert!(leaves.contains(&"Version/Size=3".to_owned()));
    }
}
