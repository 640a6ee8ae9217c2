//! Groups the items of a report by their cause, so that one cause cannot crowd out the others. Pure.

use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Items with one cause.
pub(super) struct Cause {
    pub(super) count: u64,
    /// The first of them.
    pub(super) items: Vec<ImportItem>,
}

pub(super) struct Causes {
    /// By urgency, by whether they concern single keys, and by their message.
    causes: BTreeMap<(u8, bool, String), Cause>,
    items_max: usize,
}

impl Causes {
    /// Keeps `items_max` items of each cause.
    pub(super) fn new(items_max: usize) -> Self {
        Self {
            causes: BTreeMap::new(),
            items_max,
        }
    }

    pub(super) fn add(&mut self, item: ImportItem) {
        let urgency = match item.severity {
            ImportSeverity::Failed => 0,
            ImportSeverity::Skipped => 1,
            ImportSeverity::Note => 2,
        };
        // A key's message may name its ETag, size or date. That of a bucket may name a code, which must be shown.
        let message = match &item.key {
            Some(_) => item
                .message
                .split(' ')
                .filter(|word| !is_figure(word))
                .collect(),
            None => item.message.clone(),
        };
        let cause = self.causes.entry((urgency, item.key.is_some(), message));
        let cause = cause.or_insert(Cause {
            count: 0,
            items: Vec::new(),
        });
        cause.count += 1;
        if cause.items.len() < self.items_max {
            cause.items.push(item);
        }
    }

    /// Worst first: by severity, whole buckets before keys, and then by count.
    pub(super) fn into_sorted(self) -> Vec<Cause> {
        let mut causes: Vec<_> = self.causes.into_iter().collect();
        causes
            .sort_by_key(|((urgency, is_key, _), cause)| (*urgency, *is_key, Reverse(cause.count)));
        causes.into_iter().map(|(_, cause)| cause).collect()
    }
}

/// Whether a word is a number, a date or a digest.
fn is_figure(word: &str) -> bool {
    let is_allowed =
        |c: char| c.is_ascii_hexdigit() || c.is_ascii_punctuation() || "TZ".contains(c);
    word.contains(|c: char| c.is_ascii_digit()) && word.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_cause_hides_no_other() {
        let item = |severity, key: Option<&str>, message: String| ImportItem {
            severity,
            bucket: Some("photos".to_owned()),
            key: key.map(str::to_owned),
            version_id: None,
            message,
        };
        let mut causes = Causes::new(3);
        causes.add(item(ImportSeverity::Note, None, "a note".to_owned()));
        for size in 0..100 {
            causes.add(item(
                ImportSeverity::Skipped,
                Some("key"),
                format!("it has {size} bytes"),
            ));
        }
        causes.add(item(ImportSeverity::Skipped, None, "a bucket".to_owned()));
        causes.add(item(
            ImportSeverity::Failed,
            Some("key"),
            "denied".to_owned(),
        ));
        let sorted = causes.into_sorted();
        let found: Vec<_> = sorted
            .iter()
            .map(|it| (it.items[0].message.as_str(), it.count, it.items.len()))
            .collect();
        assert_eq!(
            found,
            [
                ("denied", 1, 1),
                ("a bucket", 1, 1),
                ("it has 0 bytes", 100, 3),
                ("a note", 1, 1)
            ]
        );
    }
}
