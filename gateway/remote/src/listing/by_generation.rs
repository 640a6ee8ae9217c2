//! Lists Google Cloud Storage's generations as S3's versions.
//!
//! They come oldest first, and a deleted key merely has no live one. Its history gets an *implied* delete marker, which no request
//! can name, and which vanishes when the key is written again.

use super::page::{Entry, Marker, Page, decode_key};
use super::pager::{Pager, stuck};
use super::{KeyHistory, KeyRange, ListedVersion};
use crate::RemoteError;
use crate::xml::{parse_bool, parse_time_ms, required};
use ringfort_s3::xml::tree::Element;

/// Follows the number of the generation that an implied marker covers.
const IMPLIED_SUFFIX: &str = "-deleted";

/// Whether this is the id of a delete marker that stands for the lack of a live generation.
pub fn is_implied_marker(id: &str) -> bool {
    id.strip_suffix(IMPLIED_SUFFIX)
        .is_some_and(|it| it.parse::<u64>().is_ok())
}

pub(super) struct GenerationScan {
    range: KeyRange,
    /// Without versioning, a key's only generation is its null version.
    has_versions: bool,
    /// `None` after the last page.
    marker: Option<Marker>,
    /// The last key so far, which may continue on the next page.
    open: Option<KeyHistory>,
}

impl GenerationScan {
    pub(super) const fn new(range: KeyRange, has_versions: bool) -> Self {
        Self {
            range,
            has_versions,
            marker: None,
            open: None,
        }
    }

    /// The histories that the next page completes, or `None` at the end.
    pub(super) async fn step(
        &mut self,
        pager: &mut Pager,
    ) -> Result<Option<Vec<KeyHistory>>, RemoteError> {
        let Some(marker) = self.marker.clone() else {
            return Ok(None);
        };
        let page = pager.fetch(&self.range.prefix, marker.clone()).await?;
        let first = page.histories.first().map(|it| {
            let id = it.versions.first().and_then(|it| it.version_id.as_deref());
            (&it.key, id.and_then(|id| id.parse::<u64>().ok()))
        });
        if first.is_some_and(|it| it <= (&marker.key, marker.token.parse().ok())) {
            return Err(stuck());
        }
        Ok(Some(self.accept(page)))
    }

    pub(super) fn accept(&mut self, page: Page) -> Vec<KeyHistory> {
        let after = &self.range.after;
        self.marker = page.next.map(|next| match next.key < *after {
            true => Marker::after(after.clone()),
            false => next,
        });
        let mut histories = Vec::from_iter(self.open.take());
        for history in page.histories.into_iter().filter(|it| it.key > *after) {
            append(&mut histories, history);
        }
        self.open = histories.pop_if(|_| self.marker.is_some());
        for history in &mut histories {
            if let ([only], false) = (&mut history.versions[..], self.has_versions) {
                only.version_id = Some("null".to_owned());
            }
        }
        histories
    }
}

/// `None` unless it is a listing of generations.
pub(super) fn parse_page(root: &Element, is_truncated: bool) -> Result<Option<Page>, RemoteError> {
    let has_generations = match root.child("Version") {
        Some(first) => first.child("Generation").is_some(),
        None => root.child("GenerationMarker").is_some(),
    };
    if !has_generations {
        return Ok(None);
    }
    let mut entries = Vec::new();
    for element in root.all("Version") {
        let key = required(element, "Key", |key| decode_key(root, key))?;
        let generation = required(element, "Generation", |it| it.parse::<u64>().ok())?;
        entries.push(((key, generation), element));
    }
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    let next = match entries.last() {
        Some(((key, generation), _)) => Marker {
            key: key.clone(),
            token: generation.to_string(),
        },
        None => Marker {
            key: decode_key(root, root.text_of("NextMarker").unwrap_or_default())
                .unwrap_or_default(),
            token: root.text_at(&["NextGenerationMarker"]).to_owned(),
        },
    };
    let mut histories = Vec::new();
    for ((key, generation), element) in entries {
        let versions = versions_of(element, generation)?;
        append(&mut histories, KeyHistory { key, versions });
    }
    Ok(Some(Page {
        histories,
        next: is_truncated.then_some(next),
        has_versions: true,
        has_generations,
        has_google_markers: root.child("NextMarker").is_some(),
        may_have_gaps: false,
    }))
}

/// A generation, followed by an implied marker unless it is live.
fn versions_of(element: &Element, generation: u64) -> Result<Vec<ListedVersion>, RemoteError> {
    let object = ListedVersion {
        version_id: Some(generation.to_string()),
        ..Entry::parse(element)?.version
    };
    if required(element, "IsLatest", parse_bool)? {
        return Ok(vec![object]);
    }
    let deleted_ms = element.text_of("DeletedTime").and_then(parse_time_ms);
    let marker = ListedVersion {
        version_id: Some(format!("{generation}{IMPLIED_SUFFIX}")),
        is_delete_marker: true,
        modified_ms: deleted_ms.unwrap_or(object.modified_ms),
        ..ListedVersion::default()
    };
    Ok(vec![object, marker])
}

/// A newer generation of the last key takes the place of its implied marker.
fn append(histories: &mut Vec<KeyHistory>, newer: KeyHistory) {
    match histories.last_mut().filter(|it| it.key == newer.key) {
        Some(history) => {
            history.versions.pop_if(|it| it.is_delete_marker);
            history.versions.extend(newer.versions);
        }
        None => histories.push(newer),
    }
}
