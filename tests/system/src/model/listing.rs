//! Listings: keys in the order of their bytes, folded at a delimiter, page by page.

use super::expected::Expected;
use super::object::Object;
use super::operation::{Listing, Shown};
use crate::clients::document::Element;
use std::collections::BTreeMap;

/// One entry of a listing: a key, or all keys with a common prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Entry {
    /// A key.
    Key(String),
    /// A common prefix.
    Prefix(String),
}

impl Entry {
    /// The text by which it is sorted.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Key(name) | Self::Prefix(name) => name,
        }
    }
}

/// The entries behind a marker, or behind a key, as `start-after` names one. `keys`: in the order of their bytes.
pub fn entries<'a>(
    keys: impl Iterator<Item = &'a String>,
    shown: &Shown,
    after: &str,
    is_marker: bool,
) -> Vec<Entry> {
    let prefix = shown.prefix.unwrap_or("");
    let delimiter = shown.delimiter.filter(|it| !it.is_empty());
    let mut entries: Vec<Entry> = Vec::new();
    for key in keys {
        let Some(rest) = key.strip_prefix(prefix) else {
            continue;
        };
        let folded = delimiter.and_then(|it| Some(prefix.len() + rest.find(it)? + it.len()));
        let entry = match folded {
            Some(end) => Entry::Prefix(key[..end].to_owned()),
            None => Entry::Key(key.clone()),
        };
        // A common prefix stands for all keys that were shown as it, and so does a marker under it.
        let is_passed = match &entry {
            Entry::Prefix(prefix) if is_marker => after.starts_with(prefix),
            Entry::Prefix(prefix) => after == prefix,
            Entry::Key(_) => false,
        };
        let is_behind = key.as_str() > after && !is_passed;
        if is_behind && entries.last() != Some(&entry) {
            entries.push(entry);
        }
    }
    entries
}

/// A key that the client knows, in a document: what XML cannot say is replaced, unless names are encoded. Names that it learns
/// there are exact.
#[must_use]
pub fn text(text: &str, is_encoded: bool) -> String {
    let is_said = |c: char| {
        is_encoded
            || (c >= ' ' || matches!(c, '\t' | '\n' | '\r')) && c != '\u{fffe}' && c != '\u{ffff}'
    };
    let text = text.chars();
    text.map(|c| if is_said(c) { c } else { '\u{fffd}' })
        .collect()
}

/// How many entries a page has.
pub const PAGE_MAX: usize = 1_000;

/// All pages of a listing of objects.
#[must_use]
pub fn pages(
    bucket: &str,
    objects: &BTreeMap<String, Object>,
    listing: Listing,
    shown: &Shown,
) -> Vec<Expected> {
    let mut after = shown.after.unwrap_or("").to_owned();
    let max = shown.max.unwrap_or(PAGE_MAX).min(PAGE_MAX);
    let mut pages: Vec<Expected> = Vec::new();
    loop {
        let is_marker = !matches!(listing, Listing::ObjectsV2 { .. });
        let left = entries(objects.keys(), shown, &after, is_marker);
        let page = &left[..max.min(left.len())];
        let last = page.last().filter(|_| left.len() > max);
        let mut root = Element::new(match listing {
            Listing::Versions => "ListVersionsResult",
            Listing::Objects | Listing::ObjectsV2 { .. } => "ListBucketResult",
        });
        root.leaf("Name", bucket);
        root.leaf("Prefix", shown.prefix.unwrap_or(""));
        root.leaf("MaxKeys", max.to_string());
        root.leaf("IsTruncated", last.is_some().to_string());
        if let Some(delimiter) = shown.delimiter.filter(|it| !it.is_empty()) {
            root.leaf("Delimiter", delimiter);
        }
        if shown.is_encoded {
            root.leaf("EncodingType", "url");
        }
        let next = match listing {
            Listing::Objects => {
                root.leaf("Marker", after.as_str());
                if let Some(last) =
                    last.filter(|_| shown.delimiter.is_some_and(|it| !it.is_empty()))
                {
                    root.leaf("NextMarker", last.name());
                }
                last.map(|it| vec![("marker", it.name().to_owned())])
            }
            Listing::ObjectsV2 { .. } => {
                root.leaf("KeyCount", page.len().to_string());
                if let Some(first) = shown.after {
                    root.leaf("StartAfter", first);
                }
                if !pages.is_empty() {
                    root.leaf("ContinuationToken", "(token)");
                }
                if last.is_some() {
                    root.leaf("NextContinuationToken", "(token)");
                }
                last.map(|_| Vec::new())
            }
            Listing::Versions => {
                root.leaf("KeyMarker", after.as_str());
                let is_version = |it: &Entry| matches!(it, Entry::Key(_));
                let before = pages.last().and_then(|it| it.next.as_ref());
                let marker = before.is_some_and(|it| it.len() > 1);
                root.leaf("VersionIdMarker", if marker { "null" } else { "" });
                last.map(|it| {
                    root.leaf("NextKeyMarker", it.name());
                    let mut next = vec![("key-marker", it.name().to_owned())];
                    if is_version(it) {
                        root.leaf("NextVersionIdMarker", "null");
                        next.push(("version-id-marker", "null".to_owned()));
                    }
                    next
                })
            }
        };
        for entry in page {
            root.children.push(match entry {
                Entry::Key(key) => row(key, &objects[key], listing),
                Entry::Prefix(prefix) => common_prefix(prefix),
            });
        }
        let last = last.map(|it| it.name().to_owned());
        let mut answer = Expected::document(root);
        if !matches!(listing, Listing::Versions) {
            answer = answer.with("x-amz-bucket-region", "us-east-1");
        }
        pages.push(Expected { next, ..answer });
        match last {
            // A page of nothing has no end, and says that it is the last.
            Some(last) if max > 0 => after = last,
            _ => return pages,
        }
    }
}

/// `CommonPrefixes`.
#[must_use]
pub fn common_prefix(prefix: &str) -> Element {
    let mut common = Element::new("CommonPrefixes");
    common.leaf("Prefix", prefix);
    common
}

fn row(key: &str, object: &Object, listing: Listing) -> Element {
    let mut row = Element::new(match listing {
        Listing::Versions => "Version",
        Listing::Objects | Listing::ObjectsV2 { .. } => "Contents",
    });
    row.leaf("Key", key);
    row.leaf("LastModified", "(time)");
    row.leaf("ETag", format!("\"{}\"", object.etag));
    row.leaf("ChecksumAlgorithm", object.kind.algorithm.name());
    row.leaf("ChecksumType", object.kind.name());
    row.leaf("Size", object.body.len().to_string());
    row.leaf("StorageClass", object.labels.class());
    if listing == Listing::Versions {
        row.leaf("VersionId", "null");
        row.leaf("IsLatest", "true");
    }
    if listing != (Listing::ObjectsV2 { shows_owner: false }) {
        row.children.push(account("Owner"));
    }
    row
}

/// An account, whichever.
#[must_use]
pub fn account(name: &str) -> Element {
    let mut account = Element::new(name);
    account.leaf("ID", "(account)");
    account.leaf("DisplayName", "(account)");
    account
}
