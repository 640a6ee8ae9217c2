//! Read-only reports on a bucket's version history: which objects the bucket had at an earlier time, what has changed between two
//! times, and how much space its snapshots use.

use super::{HistoryEntry, KeyHistory};
use crate::rewind::past::Past;
use crate::{Objects, System};
use ringfort_admin_api::quota::UsageInfo;
use ringfort_admin_api::snapshot::{
    DiffPage, KeyChangeKind, KeyDifference, PastObject, PastPage, ShownVersion, SnapshotSpace,
    SpacePage,
};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::id::Generation;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::Instant;

/// The time limit for building one page. A page also ends once it has `PAGE_ENTRIES` entries.
const PAGE_BUDGET: Duration = Duration::from_secs(2);
const PAGE_ENTRIES: usize = 1_000;

/// A point in a bucket's history.
#[derive(Clone, Copy, Debug)]
pub enum Moment {
    /// A snapshot.
    Snapshot(Generation),
    /// A time in milliseconds since 1970. Unlike a snapshot, it cannot show versions that have since been removed.
    Date(u64),
    /// The present.
    Now,
}

/// The range of keys that a page covers.
#[derive(Clone, Copy, Debug)]
pub struct KeyRange<'a> {
    /// The prefix of the keys.
    pub prefix: &'a str,
    /// The position that the previous page has returned.
    pub after: Option<&'a str>,
}

impl KeyHistory {
    /// Returns the object that was the key's current version at `moment`, if there was one.
    pub(crate) fn object_at(&self, moment: Moment) -> Option<&HistoryEntry> {
        let shown = match moment {
            Moment::Snapshot(generation) => self.shown_in(generation),
            Moment::Date(at_ms) => self.versions.iter().rfind(|it| it.modified_ms <= at_ms),
            Moment::Now => self.versions.last(),
        };
        shown.filter(|it| it.object.is_some())
    }
}

impl Objects {
    /// Returns the next page of keys that differ between two moments.
    #[boxed]
    pub async fn diff_page<'a>(
        &self,
        bucket: &'a Bucket,
        from: Moment,
        to: Moment,
        range: KeyRange<'a>,
    ) -> Result<DiffPage, OperationError> {
        let mut page = DiffPage::default();
        let mut changed = Vec::new();
        let visit = |history: &KeyHistory| {
            if let Moment::Date(at_ms) = from
                && (history.versions.last()).is_none_or(|it| it.modified_ms > at_ms)
            {
                changed.push((history.clone(), at_ms));
            }
            let from = history.object_at(from);
            let to = history.object_at(to);
            match change_of(from, to) {
                Some(kind) => page.changes.push(KeyDifference {
                    key: history.key.to_string(),
                    kind,
                    from: from.and_then(describe),
                    to: to.and_then(describe),
                }),
                None => page.unchanged += u64::from(from.is_some()),
            }
            (page.changes.len().max(changed.len()), None)
        };
        page.next = self.walk(bucket, range, visit).await?;

        for (history, at_ms) in changed {
            let object = self.object(&System, bucket, &history.key);
            if let Past::Gone(_) = object.past(&history.versions, at_ms).await? {
                page.unknown.push(history.key.to_string());
            }
        }
        Ok(page)
    }

    /// Returns the next page of objects and folders as they were at `at_ms`.
    #[boxed]
    pub async fn past_page<'a>(
        &self,
        bucket: &'a Bucket,
        at_ms: u64,
        range: KeyRange<'a>,
    ) -> Result<PastPage, OperationError> {
        let mut page = PastPage::default();
        let visit = |history: &KeyHistory| {
            let key = history.key.as_str();
            let then = history.object_at(Moment::Date(at_ms));
            let folder = folder_of(key, range.prefix).filter(|_| then.is_some());
            if let Some(folder) = folder {
                page.folders.push(folder.to_owned());
            } else if let Some(version) = then.and_then(describe) {
                // A restored object is a new version with the old content.
                let now = history.object_at(Moment::Now);
                let is_same = now
                    .and_then(describe)
                    .is_some_and(|it| it.etag == version.etag);
                page.objects.push(PastObject {
                    key: key.to_owned(),
                    version,
                    since: change_of(then, now).filter(|_| !is_same),
                });
            }
            (page.objects.len() + page.folders.len(), folder.map(end_of))
        };

        page.next = self.walk(bucket, range, visit).await?;
        // Remove duplicate folders. To skip a folder's keys, the walk jumps to the folder's name plus `char::MAX`. A key in the
        // folder can still sort after that position, and the folder is then listed twice.
        page.folders.dedup();
        Ok(page)
    }

    /// Measures snapshot usage for the next page of keys. For each snapshot, counts the size of the objects in it, and the space
    /// that it keeps from being freed.
    #[boxed]
    pub async fn space_page(
        &self,
        bucket: &Bucket,
        after: Option<&str>,
    ) -> Result<SpacePage, OperationError> {
        let empty = bucket.snapshots.list.iter().map(|it| SnapshotSpace {
            name: it.name.clone(),
            ..SnapshotSpace::default()
        });
        let mut page = SpacePage {
            snapshots: empty.collect(),
            ..SpacePage::default()
        };
        let generations: Vec<Generation> = bucket.snapshots.generations().collect();
        if !generations.is_empty() {
            let visit = |history: &KeyHistory| {
                count_space(history, &generations, &mut page);
                (0, None)
            };
            page.next = self
                .walk(bucket, KeyRange { prefix: "", after }, visit)
                .await?;
        }
        Ok(page)
    }

    /// Visits keys until the page is full, and returns where the next page begins. `visit` returns the number of entries on the
    /// page so far, and optionally a position to skip to.
    async fn walk(
        &self,
        bucket: &Bucket,
        range: KeyRange<'_>,
        mut visit: impl FnMut(&KeyHistory) -> (usize, Option<String>) + Send,
    ) -> Result<Option<String>, OperationError> {
        let began = Instant::now();
        let mut after = range.after.map(str::to_owned);
        loop {
            let listed = self
                .histories(&bucket.with_hidden(), range.prefix, after.as_deref())
                .await?;
            for history in &listed.keys {
                if after.as_deref() >= Some(history.key.as_str()) {
                    continue;
                }
                let (entries, skipped) = visit(history);
                after = skipped.max(Some(history.key.to_string()));
                if entries >= PAGE_ENTRIES {
                    return Ok(after);
                }
            }

            if !listed.is_truncated || began.elapsed() >= PAGE_BUDGET {
                return Ok(after.filter(|_| listed.is_truncated));
            }
        }
    }
}

fn change_of(from: Option<&HistoryEntry>, to: Option<&HistoryEntry>) -> Option<KeyChangeKind> {
    match (from, to) {
        (None, None) => None,
        (None, Some(_)) => Some(KeyChangeKind::Added),
        (Some(_), None) => Some(KeyChangeKind::Deleted),
        (Some(from), Some(to)) => (from.position != to.position).then_some(KeyChangeKind::Changed),
    }
}

fn describe(entry: &HistoryEntry) -> Option<ShownVersion> {
    let object = entry.object.as_ref()?;
    Some(ShownVersion {
        version_id: entry.id.as_str().to_owned(),
        bytes: object.size,
        modified_ms: entry.modified_ms,
        etag: object.etag.clone(),
    })
}

fn folder_of<'a>(key: &'a str, prefix: &str) -> Option<&'a str> {
    let slash = key.strip_prefix(prefix)?.find('/')?;
    key.get(..=prefix.len() + slash)
}

fn end_of(folder: &str) -> String {
    format!("{folder}{}", char::MAX)
}

fn count_space(history: &KeyHistory, generations: &[Generation], page: &mut SpacePage) {
    let shown = generations
        .iter()
        .map(|it| history.object_at(Moment::Snapshot(*it)));
    let shown: Vec<_> = shown.collect();
    let mut spaces = page.snapshots.iter_mut();
    // Group the snapshots by the version that they show. Snapshots that show the same version are always adjacent in the list.
    for sharers in shown.chunk_by(|one, other| change_of(*one, *other).is_none()) {
        let version = sharers.first().copied().flatten();
        let object = version.and_then(|it| it.object.as_ref());
        let usage = object.map_or_else(UsageInfo::default, |it| UsageInfo {
            objects: 1,
            bytes: it.size,
        });
        let held = match change_of(version, history.versions.last()) {
            Some(_) => usage,
            None => UsageInfo::default(),
        };

        page.held += held;
        for space in spaces.by_ref().take(sharers.len()) {
            space.shown += usage;
            space.held += held;
            if sharers.len() == 1 {
                space.exclusive += held;
            }
        }
    }
}
