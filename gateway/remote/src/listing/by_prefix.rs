//! Lists a store whose truncated pages have gaps.
//!
//! SeaweedFS walks its directories until a page is full, and then sorts the page. It visits the directory `a` before `a-1`, and that
//! before `a.versions`, which holds the key `a`. So a page that ends in `a/…` or `a-…` lacks smaller keys, and its marker skips them.
//! Here `a` is called the stem: the page is complete below it, and the stem is listed again as a prefix. Stores without this flaw get
//! the same result, with more requests.

use super::by_marker::MarkerScan;
use super::page::Marker;
use super::pager::{Pager, stuck};
use super::{KeyHistory, KeyRange};
use crate::RemoteError;

pub(super) struct PrefixScan {
    /// A stack with the smallest keys on top.
    ranges: Vec<KeyRange>,
}

impl PrefixScan {
    pub(super) fn new(range: KeyRange) -> Self {
        Self {
            ranges: vec![range],
        }
    }

    /// The histories that the next page completes, or `None` at the end.
    pub(super) async fn step(
        &mut self,
        pager: &mut Pager,
    ) -> Result<Option<Vec<KeyHistory>>, RemoteError> {
        let Some(range) = self.ranges.last() else {
            return Ok(None);
        };
        let page = pager
            .fetch(&range.prefix, Marker::after(range.after.clone()))
            .await?;
        let mut histories = page.histories;
        histories.retain(|history| range.contains(&history.key));
        let mut rest = Vec::new();
        if page.next.is_some() {
            let stem = stem(range, &histories.last().ok_or_else(stuck)?.key).to_owned();
            if stem == range.prefix {
                histories = Vec::from_iter(history_of_prefix(pager, range, histories).await?);
                rest = split(range);
            } else {
                histories.retain(|history| history.key < stem);
                rest = vec![
                    KeyRange::new(&stem, &range.after),
                    KeyRange::new(&range.prefix, &past(&stem)),
                ];
            }
        }
        self.ranges.pop();
        self.ranges.extend(rest.into_iter().rev());
        Ok(Some(histories))
    }
}

/// The shortest start of a page's last key under which keys of the range may be missing.
fn stem<'a>(range: &KeyRange, last_key: &'a str) -> &'a str {
    last_key
        .char_indices()
        .filter(|&(index, character)| index >= range.prefix.len() && character <= '/')
        .map(|(index, _)| &last_key[..index])
        .find(|stem| range.after < before_directory(stem))
        .unwrap_or(last_key)
}

/// One range for each character that sorts before `/`, and one for the rest. Leaves out the key that equals the prefix.
fn split(KeyRange { prefix, after }: &KeyRange) -> Vec<KeyRange> {
    let early = ('\u{1}'..'/')
        .map(|character| KeyRange::new(&format!("{prefix}{character}"), after.max(prefix)));
    early
        .chain([KeyRange::new(prefix, &before_directory(prefix))])
        .collect()
}

fn before_directory(stem: &str) -> String {
    past(&format!("{stem}."))
}

fn past(prefix: &str) -> String {
    format!("{prefix}{}", char::MAX)
}

/// The history of the key that equals the range's prefix, given the range's first page.
async fn history_of_prefix(
    pager: &mut Pager,
    range: &KeyRange,
    page: Vec<KeyHistory>,
) -> Result<Option<KeyHistory>, RemoteError> {
    let key = &range.prefix;
    if !range.contains(key) {
        return Ok(None);
    }
    let Some(mut history) = first_history(pager, &format!("{key}.versions"), key).await? else {
        return first_history(pager, key, key).await;
    };
    // The null version is a file beside that directory, and the first that the walk visits.
    let mut listed = page
        .into_iter()
        .filter(|it| it.key == *key)
        .flat_map(|it| it.versions);
    if let Some(null) = listed.find(|it| it.version_id.as_deref() == Some("null"))
        && history
            .versions
            .iter()
            .all(|it| it.version_id != null.version_id)
    {
        let place = history
            .versions
            .partition_point(|it| it.modified_ms < null.modified_ms);
        history.versions.insert(place, null);
    }
    Ok(Some(history))
}

/// The first history under a prefix, if it is that of this key.
async fn first_history(
    pager: &mut Pager,
    prefix: &str,
    key: &str,
) -> Result<Option<KeyHistory>, RemoteError> {
    let mut scan = MarkerScan::new(KeyRange::new(prefix, ""));
    while let Some(histories) = scan.step(pager).await? {
        if let Some(first) = histories.into_iter().next() {
            return Ok(Some(first).filter(|it| it.key == key));
        }
    }
    Ok(None)
}
