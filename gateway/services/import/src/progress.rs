//! A job's progress in memory, and the items that are still to be written to its report.

use crate::consent::Reported;
use crate::error::WorkError;
use crate::job::Job;
use metrics::counter;
use ringfort_admin_api::import::{ImportAmount, ImportItem, ImportSeverity};
use ringfort_catalog::ImportPages;
use ringfort_minio::Omission;
use std::sync::Arc;

/// The longest valid key. The source chooses most texts, and an item must fit into a page.
const TEXT_BYTES_MAX: usize = 1024;
/// Once more than this has been read, some of it has been stored.
const BUFFERED_BYTES_MAX: u64 = 256 << 20;

/// Items are added together with the step of the cursor that has found them, so a resumed pass reports each once.
pub(crate) struct Progress {
    pub(crate) job: Job,
    pub(crate) items: Vec<ImportItem>,
    /// For a volume, what all phases of the pass have reported.
    pub(crate) reported: Option<Arc<Reported>>,
}

/// What came of one key.
#[derive(Default)]
pub(crate) struct KeyOutcome {
    pub(crate) key: String,
    pub(crate) checked: ImportAmount,
    pub(crate) bytes_read: u64,
    pub(crate) fingerprint: u64,
    pub(crate) items: Vec<ImportItem>,
}

impl Progress {
    /// Counts bytes of a body whose key is not finished.
    pub(crate) fn read_ahead(&mut self, bytes: u64) {
        self.job.cursor.bytes_ahead += bytes;
        // Bytes that flow end an outage of the source, but say nothing about full disks here.
        if self.job.cursor.bytes_ahead > BUFFERED_BYTES_MAX {
            self.job.error = None;
        }
    }

    /// Moves the cursor past a key.
    pub(crate) fn finish_key(&mut self, outcome: KeyOutcome) {
        let Job { cursor, error, .. } = &mut self.job;
        cursor.checked += outcome.checked;
        cursor.bytes_ahead = cursor.bytes_ahead.saturating_sub(outcome.bytes_read);
        cursor.fingerprint = cursor.fingerprint.wrapping_add(outcome.fingerprint);
        if let Some((_, after)) = cursor
            .bucket
            .as_mut()
            .filter(|_| outcome.key.len() <= TEXT_BYTES_MAX)
        {
            *after = Some(outcome.key);
        }
        *error = None;
        self.report(outcome.items);
    }

    /// Adds items, which belong to the cursor's bucket.
    pub(crate) fn report(&mut self, items: impl IntoIterator<Item = ImportItem>) {
        let Job { pass, cursor, .. } = &mut self.job;
        for item in items {
            let item = ImportItem {
                severity: item.severity,
                bucket: cursor.bucket.as_ref().map(|it| shorten(it.0.clone())),
                key: item.key.map(shorten),
                version_id: item.version_id.map(shorten),
                message: shorten(item.message),
            };
            if self.reported.as_ref().is_some_and(|it| !it.insert(&item)) {
                continue;
            }
            match item.severity {
                ImportSeverity::Note => pass.notes += 1,
                ImportSeverity::Skipped => pass.skipped += 1,
                ImportSeverity::Failed => {
                    pass.failed += 1;
                    counter!(crate::metrics::FAILED).increment(1);
                }
            }
            self.items.push(item);
        }
    }
}

pub(crate) fn item(severity: ImportSeverity, message: impl Into<String>) -> ImportItem {
    ImportItem {
        severity,
        bucket: None,
        key: None,
        version_id: None,
        message: message.into(),
    }
}

pub(crate) fn item_of_error(error: &WorkError) -> ImportItem {
    match error {
        WorkError::Unsupported(why) => item(ImportSeverity::Skipped, *why),
        error => item(ImportSeverity::Failed, error.to_string()),
    }
}

pub(crate) fn item_of_omission(omission: &Omission) -> ImportItem {
    let severity = if omission.is_note {
        ImportSeverity::Note
    } else {
        ImportSeverity::Skipped
    };
    item(severity, omission.to_string())
}

pub(crate) fn shorten(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}

/// A page is one item after another, in postcard.
pub(crate) fn encode_pages(items: &[ImportItem]) -> Vec<Vec<u8>> {
    let mut pages: Vec<Vec<u8>> = Vec::new();
    for item in items {
        let bytes = postcard::to_vec(item).expect("serialising plain data does not fail");
        match pages.last_mut() {
            Some(page) if page.len() + bytes.len() <= ImportPages::PAGE_BYTES_MAX => {
                page.extend(bytes)
            }
            _ => pages.push(bytes),
        }
    }
    pages
}

pub(crate) fn decode_page(mut bytes: &[u8]) -> Option<Vec<ImportItem>> {
    let mut items = Vec::new();
    while !bytes.is_empty() {
        let (item, rest) = postcard::take_from_bytes(bytes).ok()?;
        items.push(item);
        bytes = rest;
    }
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_of_any_length_fit_into_pages() {
        let mut progress = Progress {
            job: Job::default(),
            items: Vec::new(),
            reported: None,
        };
        progress
            .report((0..100).map(|count| item(ImportSeverity::Skipped, "€".repeat(count * 100))));
        let pages = encode_pages(&progress.items);
        assert!(
            pages
                .iter()
                .all(|page| page.len() <= ImportPages::PAGE_BYTES_MAX)
        );
        let read: Vec<_> = pages
            .iter()
            .flat_map(|page| decode_page(page).unwrap())
            .collect();
        assert_eq!((read, progress.job.pass.skipped), (progress.items, 100));
    }
}
