//! Follows a store's markers, and joins the histories that span pages.

use super::page::{Marker, Page};
use super::pager::{Pager, stuck};
use super::{KeyHistory, KeyRange, ListedVersion};
use crate::RemoteError;
use std::collections::BTreeSet;

/// MinIO appends a note to its key markers. After a marker without one, it can end the listing early and call it complete.
const MINIO_NOTE_START: &str = "[minio_cache:";
/// How often one key may start again, because the version that served as the marker was deleted.
const RESTARTS_MAX: u32 = 10;
const VERSIONS_PER_KEY_MAX: usize = 1_000_000;

pub(super) struct MarkerScan {
    /// The keys that have not been returned yet.
    range: KeyRange,
    /// `None` after the last page.
    marker: Option<Marker>,
    /// The last key so far, which may continue on the next page.
    open: Option<OpenHistory>,
    /// MinIO's note from the first page. Later ones name a listing that it has cached.
    marker_note: Option<String>,
    restarts: u32,
}

#[derive(Default)]
struct OpenHistory {
    key: String,
    newest_first: Vec<ListedVersion>,
    ids: BTreeSet<Option<String>>,
}

impl MarkerScan {
    pub(super) fn new(range: KeyRange) -> Self {
        Self {
            range,
            marker: Some(Marker::default()),
            open: None,
            marker_note: None,
            restarts: 0,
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
        if self.restarts > RESTARTS_MAX {
            self.restarts = 0;
            return Err(stuck());
        }
        let has_token = !marker.token.is_empty();
        match self.fetch(pager, marker).await {
            Err(RemoteError::Refused {
                status: 400 | 404, ..
            }) if has_token => {
                self.restart();
                Ok(Some(Vec::new()))
            }
            page => self.accept(page?).map(Some),
        }
    }

    /// MinIO may have lost the listing that a note names, which is like having no note. So a new listing confirms the end.
    async fn fetch(&self, pager: &mut Pager, mut marker: Marker) -> Result<Page, RemoteError> {
        let page = pager.fetch(&self.range.prefix, marker.clone()).await?;
        if page.next.is_none()
            && let Some(note) = self
                .marker_note
                .as_deref()
                .filter(|note| !marker.key.ends_with(*note))
            && let Some(start) = marker.key.rfind(MINIO_NOTE_START)
        {
            marker.key.replace_range(start.., note);
            return pager.fetch(&self.range.prefix, marker).await;
        }
        Ok(page)
    }

    pub(super) fn accept(&mut self, mut page: Page) -> Result<Vec<KeyHistory>, RemoteError> {
        if let (Some(open), Some(first)) = (&self.open, page.histories.first()) {
            if first.key < open.key {
                return Err(RemoteError::Protocol(format!(
                    "the listing goes back from {:?} to {:?}",
                    open.key, first.key
                )));
            }
            if open.newest_first.len() > VERSIONS_PER_KEY_MAX {
                return Err(RemoteError::Protocol(format!(
                    "{:?} has more than {VERSIONS_PER_KEY_MAX} versions",
                    open.key
                )));
            }
        }
        if let Some(next) = &page.next {
            let start = next.key.rfind(MINIO_NOTE_START).unwrap_or(next.key.len());
            self.marker_note
                .get_or_insert_with(|| next.key[start..].to_owned());
        }
        self.marker = page.next;
        page.histories
            .retain(|history| history.key > self.range.after);
        if page.histories.is_empty() && self.marker.is_some() {
            self.restart();
        }

        let mut complete = Vec::new();
        for history in page.histories {
            complete.extend(
                self.open
                    .take_if(|open| open.key != history.key)
                    .map(OpenHistory::close),
            );
            let is_repeated = self.open.get_or_insert_default().extend(history);
            self.restarts += u32::from(is_repeated);
        }
        complete.extend(
            self.open
                .take_if(|_| self.marker.is_none())
                .map(OpenHistory::close),
        );
        if let Some(last) = complete.last() {
            self.range.after.clone_from(&last.key);
            self.restarts = 0;
        }
        Ok(complete)
    }

    /// Continues after the last key that was returned.
    fn restart(&mut self) {
        let after = &self.range.after;
        let note = self
            .marker_note
            .as_deref()
            .filter(|_| !after.is_empty())
            .unwrap_or_default();
        self.marker = Some(Marker::after(format!("{after}{note}")));
        self.open = None;
        self.restarts += 1;
    }
}

impl OpenHistory {
    /// Adds older versions. Returns whether the store has gone back, in which case its new account replaces the old from there on.
    fn extend(&mut self, history: KeyHistory) -> bool {
        let repeated = history
            .versions
            .iter()
            .rfind(|it| self.ids.contains(&it.version_id));
        let is_repeated = repeated.is_some();
        while repeated.is_some_and(|it| self.ids.contains(&it.version_id))
            && let Some(dropped) = self.newest_first.pop()
        {
            self.ids.remove(&dropped.version_id);
        }
        self.key = history.key;
        let unseen = history
            .versions
            .into_iter()
            .rev()
            .filter(|it| self.ids.insert(it.version_id.clone()));
        self.newest_first.extend(unseen);
        is_repeated
    }

    fn close(mut self) -> KeyHistory {
        self.newest_first.reverse();
        KeyHistory {
            key: self.key,
            versions: self.newest_first,
        }
    }
}
