//! Lists the versions of a bucket, or of one key.
//!
//! A key's *main row* holds its newest version. Each older version has a *version row*, which sorts after the main row. The main
//! row alone decides which version rows are valid.
//!
//! The main row must be read first. A writer copies a version to its version row before replacing it in the main row. So a
//! version that has already left the main row is in its version row by the time we look there. With the opposite order, the
//! version could move between our two reads, and we would miss it in both places.
//!
//! Nodes list rows in that order. But if the replicas disagree on a main row, we read that row again. We must then list its
//! version rows again too.
//!
//! Before listing again, we also read the page's other disputed keys. So a replica that has missed many writes costs only one
//! extra listing.

use super::super::{
    AfterVersion, BucketRef, Coordinator, FoundVersion, ListQuery, ListedVersion, ReadError,
    VersionPage, VersionQuery,
};
use super::merge::{Candidate, LiveRow, MergedPage, Name, resume};
use super::{ListScope, Listed, NodePage, PageSize, READS_AT_ONCE, agreed, locate};
use crate::view::ClusterView;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::{After, ListWhat, VersionsSummary, common_prefix};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// A page being built.
struct Page<'a> {
    query: &'a VersionQuery,
    sees_hidden: bool,
    /// The key whose older versions come next in the listing, with a summary of its main row. The summary says which of those
    /// older versions still exist.
    key: Option<(ObjectKey, VersionsSummary)>,
    /// A key's current version that is waiting for its turn in the listing, with the row name at which it is due.
    ///
    /// The current version is normally listed first. But a deleted version that is kept for a snapshot may be newer, and must
    /// then precede it.
    deferred: Option<(ObjectKey, ListedVersion)>,
    entries: Vec<ListedVersion>,
    /// The values of keys that were read in advance, because their replicas disagreed.
    ///
    /// A key's main row must be read before the rows of its older versions are listed. These keys were read before the latest
    /// list request, so their values can be used without listing again.
    read_ahead: BTreeMap<ObjectKey, Option<LiveRow>>,
}

impl Coordinator {
    /// Lists versions: at most `query.limit` after `query.after`.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if a shard has no majority.
    #[boxed]
    pub async fn list_versions(
        &self,
        bucket: BucketRef,
        query: &VersionQuery,
    ) -> Result<VersionPage, ReadError> {
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        let wanted = query.limit.saturating_add(1);
        let mut size = PageSize::new(wanted);
        let mut page = Page {
            query,
            sees_hidden: bucket.sees_hidden,
            key: None,
            deferred: None,
            entries: Vec::new(),
            read_ahead: BTreeMap::new(),
        };
        let mut after = match &query.after {
            AfterVersion::Key(after) => after.clone(),
            AfterVersion::Version(key, id) => {
                let found = self.read_found(bucket, ListWhat::Versions, key.clone());
                page.resume_within(key, *id, found.await?.unwrap_or_default());
                page.skip_removed(After::Key(key.row_of(*id).into()))
            }
        };

        loop {
            let asked = ListQuery {
                prefix: query.prefix.clone(),
                after: after.clone(),
                delimiter: query.delimiter.clone(),
                limit: query.limit,
                what: ListWhat::Versions,
            };
            let (merged, pages, view) = self.merged_page(bucket, &asked, &after, &mut size).await?;
            let up_to = merged.up_to.clone();
            let scope = ListScope { bucket, deadline };
            let again = self
                .take_in(scope, &asked, merged, &pages, &view, &mut page)
                .await?;
            if again.is_none() {
                page.reach(up_to.as_deref());
            }

            let is_truncated = page.entries.len() >= wanted;
            if is_truncated || (again.is_none() && up_to.is_none()) {
                return Ok(page.finish(is_truncated));
            }

            after = match (again, up_to) {
                (Some(again), _) => again,
                (None, Some(bound)) => {
                    let last = match page.entries.last() {
                        Some(ListedVersion::Prefix(prefix)) => Some(Listed::Prefix(prefix.clone())),
                        _ => None,
                    };
                    resume(&bound, last.as_ref(), &asked)
                }
                (None, None) => After::Start,
            };
            size = size.after(page.entries.len());
            after = page.skip_removed(after);
            if Instant::now() < deadline {
                continue;
            }

            // Out of time. Return a truncated page, provided that there is a position to continue from.
            if !page.entries.is_empty() {
                return Ok(page.finish(true));
            }
            if let Some(row) = row_at(&after) {
                let (key, id) = row.split();
                return Ok(VersionPage {
                    entries: Vec::new(),
                    next: Some((key.to_owned(), Some(id.unwrap_or(Ballot::ZERO)))),
                });
            }
        }
    }

    /// Adds the entries of `merged` to `page` in order, and reads a row separately if its replicas disagree. Returns a position
    /// if the remaining entries must be listed again from there.
    async fn take_in(
        &self,
        scope: ListScope,
        asked: &ListQuery,
        merged: MergedPage,
        pages: &Arc<Vec<NodePage>>,
        view: &Arc<ClusterView>,
        page: &mut Page<'_>,
    ) -> Result<Option<After>, ReadError> {
        let bucket = scope.bucket;
        let mut names = merged.names.into_iter();
        while let Some(((name, _), candidate)) = names.next() {
            page.reach(Some(name.as_bytes()));
            if page.entries.len() > page.query.limit {
                return Ok(None);
            }

            let rows = match candidate {
                Candidate::Agreed(_, found) => Ok(found),
                Candidate::Row(rows) => Err(rows),
                Candidate::Live => {
                    page.push_prefix(name);
                    continue;
                }
                Candidate::Prefix(witnesses) => {
                    let is_live = self.judge_prefix(scope, asked, pages, view, &name, witnesses);
                    if Box::pin(is_live).await? {
                        page.push_prefix(name);
                    }
                    continue;
                }
            };

            let Some((row, shard, place)) = locate(bucket, view, &name) else {
                continue;
            };
            if row.split().1.is_some_and(|id| !page.counts(&row, id)) {
                continue;
            }

            let is_key = row.split().1.is_none();
            let is_shown = |found: &Option<LiveRow>| {
                found
                    .as_ref()
                    .is_some_and(|it| it.summary.versions.newest.is_some())
            };
            let found = match rows {
                Ok(found) => Some(found),
                Err(rows) => {
                    // If any replica has this version's row, do not trust a majority that lacks the row, but read it again. A
                    // concurrent write may just have moved the version from the key's main row to this row. That majority can
                    // include a replica that responded before the move.
                    let may_be_new = !is_key && rows.iter().any(|(.., found)| is_shown(found));
                    agreed(pages, shard, place, rows).filter(|it| it.is_some() || !may_be_new)
                }
            };

            let found = found.or_else(|| page.read_ahead.remove(&row));
            let is_read = found.is_none();
            let found = match found {
                Some(found) => found,
                None => self.read_found(bucket, asked.what, row.clone()).await?,
            };
            page.take(row, found.unwrap_or_default());

            // We have just read this key separately, after its version rows were listed. In between, a write may have moved the
            // current version to a new version row. List those rows again, or we would miss that version.
            if is_key && is_read {
                let room = page.query.limit.saturating_sub(page.entries.len());
                let rest = names.by_ref().take(room.saturating_add(1));
                let keys = disputed_keys(bucket, view, pages, rest);
                page.read_ahead = self.read_keys(bucket, keys).await?;
                return Ok(Some(After::Key(name)));
            }
        }
        Ok(None)
    }

    #[boxed]
    async fn read_keys(
        &self,
        bucket: BucketRef,
        keys: Vec<ObjectKey>,
    ) -> Result<BTreeMap<ObjectKey, Option<LiveRow>>, ReadError> {
        let mut reads = Vec::new();
        for key in keys {
            let read = self.read_found(bucket, ListWhat::Versions, key.clone());
            reads.push(read.map(|found| found.map(|it| (key, it))).boxed());
        }
        let reads = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
        reads.try_collect().await
    }
}

/// The keys among these names whose value no majority agrees on.
fn disputed_keys(
    bucket: BucketRef,
    view: &Arc<ClusterView>,
    pages: &[NodePage],
    names: impl Iterator<Item = (Name, Candidate)>,
) -> Vec<ObjectKey> {
    let disputed = names.filter_map(|((name, _), candidate)| {
        let Candidate::Row(rows) = candidate else {
            return None;
        };
        let (row, shard, place) = locate(bucket, view, &name)?;
        (row.split().1.is_none() && agreed(pages, shard, place, rows).is_none()).then_some(row)
    });
    disputed.collect()
}

/// If `after` means "directly after this row", returns the row's name. The row may be a key's main row, or hold an older version.
fn row_at(after: &After) -> Option<ObjectKey> {
    match after {
        After::Key(name) => ObjectKey::parse_row(name),
        After::Start | After::At(_) | After::Prefix(_) => None,
    }
}

impl Page<'_> {
    /// Prepares to continue a listing in the middle of `key`'s versions, after the version `after`.
    ///
    /// Normally an earlier page has listed the key's current version. But suppose that the client has deleted every version on
    /// that page. Then an older version has become current without ever being listed, so we add it to this page.
    fn resume_within(&mut self, key: &ObjectKey, after: Ballot, found: LiveRow) {
        let newest = found.summary.versions.newest;
        let is_unlisted = newest.is_some_and(|newest| newest.id < after);
        if is_unlisted && key.row_of(after).as_str().starts_with(&self.query.prefix) {
            self.take(key.clone(), found);
        } else {
            self.key = Some((key.clone(), found.summary));
        }
    }

    /// Adds the version that is held back in `self.deferred` to the page, once the listing has reached that version's position.
    /// `name` is the listing's current position, and `None` means the end of the listing.
    fn reach(&mut self, name: Option<&[u8]>) {
        let due = (self.deferred).take_if(|(row, _)| name.is_none_or(|it| row.as_bytes() <= it));
        self.entries.extend(due.map(|(_, entry)| entry));
    }

    /// Returns the id of the current key's newest hidden version, if this listing includes hidden versions. A hidden version has
    /// been deleted, but is kept for a snapshot.
    fn highest_hidden(&self) -> Option<Ballot> {
        let (_, at) = self.key.as_ref().filter(|_| self.sees_hidden)?;
        at.hidden.ids().max()
    }

    /// Advances the position `after` past the current key's leftover rows. A version row is a leftover if it is newer than every
    /// version that the key still has.
    fn skip_removed(&self, after: After) -> After {
        let Some((row, (own, at))) = row_at(&after).zip(self.key.as_ref()) else {
            return after;
        };
        let newest = at.versions.newest.map_or(Ballot::ZERO, |newest| newest.id);
        let above = |id: Ballot| Ballot::last_at(id.time.plus_ms(1));
        let newest = newest.max(self.highest_hidden().map_or(newest, above));
        let (key, id) = row.split();
        match key == own.as_str() && id.is_none_or(|id| id > newest) {
            true => After::Key(own.row_of(newest).into()),
            false => after,
        }
    }

    fn finish(mut self, is_truncated: bool) -> VersionPage {
        self.entries.truncate(self.query.limit);
        let last = self.entries.last().filter(|_| is_truncated);
        VersionPage {
            next: last.map(ListedVersion::position),
            entries: self.entries,
        }
    }

    /// Whether the older version `id`, which is stored in `row`, belongs in the listing. The key's main row decides that.
    fn counts(&self, row: &ObjectKey, id: Ballot) -> bool {
        let key = self.key.as_ref();
        key.is_some_and(|(own, at)| {
            let counts = match at.hidden.stamp(id) {
                Some(_) => self.sees_hidden,
                None => at.overrides.counts_row(&at.versions, id),
            };
            own.as_str() == row.split().0 && counts
        })
    }

    /// Adds the version in `row` to the page.
    ///
    /// A key's main row holds its newest version, and is listed first. For such a row, also sets `self.key`, which the older
    /// versions need.
    fn take(&mut self, row: ObjectKey, mut found: LiveRow) {
        let (key, older) = row.split();
        let newest = found.summary.versions.newest;
        let stamp = found.summary.stamp;
        let original_id = found.summary.original_id.take();
        let folded = common_prefix(key, &self.query.prefix, self.query.delimiter.as_deref());
        let key = key.to_owned();
        let folded = folded.map(str::to_owned);
        if older.is_none() {
            self.key = Some((row, found.summary));
        }
        let Some(version) = newest else {
            return;
        };

        let amended = older.and_then(|id| self.key.as_ref()?.1.overrides.amendment(id));
        let object = match amended {
            Some(amended) => amended.object.clone().zip(Some(amended.owner)),
            None => found.object.zip(found.owner),
        };
        let hidden = older.and_then(|id| self.key.as_ref()?.1.hidden.stamp(id));
        let entry = ListedVersion::Version(FoundVersion {
            key,
            version,
            original_id,
            is_latest: older.is_none(),
            object,
            stamp: hidden.unwrap_or(older.map_or(stamp.current(), |_| stamp)),
        });

        match (folded, &self.key) {
            (Some(prefix), _) => self.push_prefix(prefix),
            (None, Some((own, _)))
                if older.is_none() && self.highest_hidden() > Some(version.id) =>
            {
                self.deferred = Some((own.row_of(version.id), entry));
            }
            (None, _) => self.entries.push(entry),
        }
    }

    /// Adds a common prefix, unless it is the last entry already. Both a node's answer and a row under the prefix can yield it.
    fn push_prefix(&mut self, prefix: String) {
        let entry = ListedVersion::Prefix(prefix);
        if self.entries.last() != Some(&entry) {
            self.entries.push(entry);
        }
    }
}
