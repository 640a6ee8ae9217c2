//! Parses one page of ListObjectVersions or ListObjectsV2.

use super::{KeyHistory, ListedDetails, ListedVersion, by_generation};
use crate::RemoteError;
use crate::xml::{parse_bool, parse_time_ms, parse_tree, required, url_decode};
use ringfort_s3::xml::tree::Element;
use std::collections::BTreeMap;

/// Where a page starts. Empty fields are not sent.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) key: String,
    /// A version id, or the continuation token of a plain listing.
    pub(super) token: String,
}

impl Marker {
    pub(super) fn after(key: String) -> Self {
        Self {
            key,
            token: String::new(),
        }
    }
}

pub(super) struct Page {
    /// In order. The first and the last may be incomplete.
    pub(super) histories: Vec<KeyHistory>,
    /// Set if the page is truncated.
    pub(super) next: Option<Marker>,
    pub(super) has_versions: bool,
    pub(super) has_generations: bool,
    /// Whether it gives its markers Google's names.
    pub(super) has_google_markers: bool,
    /// A truncated page that may be from SeaweedFS, which is known by ignoring `encoding-type`. A proxy could hide its name.
    pub(super) may_have_gaps: bool,
}

pub(super) struct Entry {
    pub(super) version: ListedVersion,
    is_latest: bool,
}

impl Page {
    pub(super) fn parse(document: &[u8]) -> Result<Self, RemoteError> {
        let root = parse_tree(document)?;
        let is_truncated = required(&root, "IsTruncated", parse_bool)?;
        if let Some(page) = by_generation::parse_page(&root, is_truncated)? {
            return Ok(page);
        }
        let is_entry = |element: &&Element| {
            matches!(
                element.name.as_str(),
                "Version" | "DeleteMarker" | "Contents"
            )
        };
        let elements: Vec<&Element> = root.children.iter().filter(is_entry).collect();
        let has_versions = elements
            .first()
            .map_or(root.name != "ListBucketResult", |it| it.name != "Contents");
        let is_interleaved = elements.chunk_by(|a, b| a.name == b.name).count() > 2;

        let mut keys = BTreeMap::<String, Vec<Entry>>::new();
        for element in elements {
            let key = required(element, "Key", |key| decode_key(&root, key))?;
            let (entry, entries) = (Entry::parse(element)?, keys.entry(key).or_default());
            // All of them would pass for the one null version.
            if has_versions
                && element.child("VersionId").is_none()
                && entries
                    .iter()
                    .any(|it| it.version.version_id == entry.version.version_id)
            {
                return Err(RemoteError::protocol("it lists versions without ids"));
            }
            entries.push(entry);
        }
        let histories: Vec<KeyHistory> = keys
            .into_iter()
            .map(|(key, entries)| {
                let entries = if is_interleaved {
                    entries
                } else {
                    interleave(entries)
                };
                let versions = entries
                    .into_iter()
                    .rev()
                    .map(|entry| entry.version)
                    .collect();
                KeyHistory { key, versions }
            })
            .collect();
        Ok(Self {
            next: is_truncated.then(|| next_marker(&root, histories.last())),
            histories,
            has_versions,
            has_generations: false,
            has_google_markers: false,
            may_have_gaps: is_truncated && has_versions && root.child("EncodingType").is_none(),
        })
    }
}

impl Entry {
    pub(super) fn parse(element: &Element) -> Result<Self, RemoteError> {
        let is_delete_marker = element.name == "DeleteMarker";
        let version = ListedVersion {
            version_id: (element.name != "Contents")
                .then(|| element.text_of("VersionId").unwrap_or("null").to_owned()),
            is_delete_marker,
            modified_ms: required(element, "LastModified", parse_time_ms)?,
            etag: element
                .text_of("ETag")
                .unwrap_or_default()
                .trim_matches('"')
                .to_owned(),
            size: if is_delete_marker {
                0
            } else {
                required(element, "Size", |size| size.parse().ok())?
            },
            storage_class: element.text_of("StorageClass").map(str::to_owned),
            details: parse_details(element),
        };
        let is_latest = element.text_of("IsLatest").and_then(parse_bool) == Some(true);
        Ok(Self { version, is_latest })
    }

    fn recency(&self) -> (bool, u64) {
        (self.is_latest, self.version.modified_ms)
    }
}

fn parse_details(element: &Element) -> Option<ListedDetails> {
    let metadata = element.child("UserMetadata")?.children.iter();
    Some(ListedDetails {
        tags: ListedDetails::parse_tags(element.text_of("UserTags").unwrap_or_default())?,
        metadata: metadata
            .map(|it| (it.name.to_ascii_lowercase(), it.text.clone()))
            .collect(),
    })
}

impl ListedDetails {
    /// Reads tags in the form of a query, as MinIO lists and stores them.
    pub fn parse_tags(query: &str) -> Option<Vec<(String, String)>> {
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let tags = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            url_decode(name).zip(url_decode(value))
        });
        tags.collect()
    }
}

/// Some stores list versions and delete markers apart. Each list keeps its order, and the dates decide between the two.
fn interleave(mut entries: Vec<Entry>) -> Vec<Entry> {
    let first_kind = entries.first().map(|it| it.version.is_delete_marker);
    let boundary = entries.partition_point(|it| Some(it.version.is_delete_marker) == first_kind);
    let mut others = entries.split_off(boundary).into_iter().peekable();
    let mut merged = Vec::new();
    for entry in entries {
        while let Some(newer) = others.next_if(|other| other.recency() > entry.recency()) {
            merged.push(newer);
        }
        merged.push(entry);
    }
    merged.extend(others);
    merged
}

/// The last entry supplies what the store leaves out. MinIO names no marker for a null version, and would skip the older ones.
fn next_marker(root: &Element, last: Option<&KeyHistory>) -> Marker {
    let key = root
        .text_of("NextKeyMarker")
        .and_then(|key| decode_key(root, key));
    let key = key.or_else(|| Some(last?.key.clone())).unwrap_or_default();
    let last = last.filter(|last| {
        key == last.key
            || key
                .strip_prefix(last.key.as_str())
                .is_some_and(|rest| rest.starts_with('['))
    });
    let token = root
        .text_of("NextVersionIdMarker")
        .or(root.text_of("NextContinuationToken"));
    let token = token.or_else(|| last?.versions.first()?.version_id.as_deref());
    Marker {
        token: token.unwrap_or_default().to_owned(),
        key,
    }
}

pub(super) fn decode_key(root: &Element, key: &str) -> Option<String> {
    if root.text_of("EncodingType") == Some("url") {
        url_decode(key)
    } else {
        Some(key.to_owned())
    }
}
