//! Lists a bucket across all its shards. Every listed row is as consistent as a GET (docs/internals/design/listings.md).
//!
//! A page needs answers from a majority of each shard's replicas. Usually one replica sends its rows, and the others only
//! [compare](compared) them with their own. As a fallback, [all](ask) replicas send their rows. The page ends at the position
//! that all of those replicas have reached.
//!
//! A row is shown with the value that a majority agrees on. Without such a majority, we read the row separately, which makes the
//! replicas agree.
//!
//! A common prefix is shown if it has a *witness*: a live key under the prefix. The witness is checked like any row. If it turns
//! out to be deleted, we search for another.
//!
//! Replicas omit the [deleted rows](dead_rows) that they know to be chosen. When listing multipart uploads, they also omit rows that
//! record no upload, open or ended. If one replica omits a row that another sends, the two count as disagreeing.

mod ask;
mod compared;
mod dead_rows;
mod merge;
mod page_size;
mod plan;
mod snapshot;
mod versions;

use super::view::{ClusterView, Place};
use super::{BucketRef, Coordinator, ListPage, ListQuery, Listed, ReadError};
pub(super) use ask::{claims_by_disk, places_of};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};
use merge::{Candidate, LiveRow, NodePage, resume};
use page_size::{PageSize, Scan};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Shard;
use ringfort_ring::placement;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::reader::{Reader, Reading};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_wire::message::{
    After, ListWhat, ObjectSummary, UploadSummary, VersionsSummary, common_prefix,
};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// How many rows a node may examine for one list request, whether or not they match.
const EXAMINE_LIMIT: u32 = 20_000;
/// How many single-key reads a listing runs concurrently. A key needs such a read if its replicas' listings disagree.
const READS_AT_ONCE: usize = 16;

/// The bucket that a listing reads, and the time by which it should return a page.
#[derive(Clone, Copy)]
struct ListScope {
    bucket: BucketRef,
    deadline: Instant,
}

impl Coordinator {
    /// Lists a bucket: at most `query.limit` entries after `query.after`.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if a shard has no majority.
    ///
    /// The same error is returned if the listing times out after finding only deleted keys. We cannot return an empty page
    /// instead, because the caller needs a last entry to continue from.
    pub async fn list(&self, bucket: BucketRef, query: &ListQuery) -> Result<ListPage, ReadError> {
        let page = self.list_in_pieces(bucket, query).await?;
        found_or_done(page)
    }

    /// As [`Coordinator::list`], for callers that can continue from [`ListPage::next`]. A long run of deleted keys yields empty
    /// pages.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if a shard has no majority.
    pub async fn list_in_pieces(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
    ) -> Result<ListPage, ReadError> {
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        self.list_until(bucket, query, deadline).await
    }

    /// Lists one page. At the deadline, returns the entries found so far as a truncated page.
    #[boxed]
    async fn list_until(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        deadline: Instant,
    ) -> Result<ListPage, ReadError> {
        let mut entries: Vec<Listed> = Vec::new();
        let mut after = query.after.clone();
        let wanted = query.limit.saturating_add(1);
        let mut size = PageSize::new(wanted);
        loop {
            let (merged, pages, view) = self.merged_page(bucket, query, &after, &mut size).await?;
            let up_to = merged.up_to.clone();
            entries.reserve(merged.names.len().min(wanted - entries.len()));

            // First take the leading names that a majority has agreed on already. Usually that is all of them.
            let first = merged.names.iter().take_while(|(_, it)| it.is_known());
            let known_count = first.count();
            let mut names = merged.names.into_iter();
            for ((name, _), candidate) in names.by_ref().take(known_count) {
                if entries.len() < wanted {
                    append(&mut entries, known(query, name, candidate));
                }
            }

            // The remaining names may need reads, which run concurrently.
            let scope = ListScope { bucket, deadline };
            let judged = stream::iter(names)
                .map(|((name, _), candidate)| {
                    self.judge(scope, query, &pages, &view, name, candidate)
                })
                .buffered(READS_AT_ONCE);
            tokio::pin!(judged);
            while entries.len() < wanted
                && let Some(listed) = judged.next().await
            {
                append(&mut entries, listed?);
            }

            if entries.len() == wanted {
                entries.truncate(query.limit);
                return Ok(ListPage {
                    entries,
                    is_truncated: true,
                    next: None,
                });
            }
            let Some(bound) = up_to else {
                return Ok(ListPage {
                    entries,
                    is_truncated: false,
                    next: None,
                });
            };

            size = size.after(entries.len());
            after = resume(&bound, entries.last(), query);
            if Instant::now() >= deadline {
                return Ok(ListPage {
                    entries,
                    is_truncated: true,
                    next: Some(after),
                });
            }
        }
    }

    /// Turns one key or common prefix that the replicas have reported into a listing entry. If the replicas disagree, reads the
    /// keys involved, so that the entry is as consistent as a GET. Returns `None` if there is nothing to show.
    fn judge<'a>(
        &'a self,
        scope: ListScope,
        query: &'a ListQuery,
        pages: &Arc<Vec<NodePage>>,
        view: &Arc<ClusterView>,
        name: String,
        candidate: Candidate,
    ) -> BoxFuture<'a, Result<Option<Listed>, ReadError>> {
        let pages = pages.clone();
        let view = view.clone();
        Box::pin(async move {
            match candidate {
                Candidate::Agreed(..) | Candidate::Live => Ok(known(query, name, candidate)),
                Candidate::Row(rows) => {
                    self.judge_row(scope.bucket, query, &pages, &view, name, rows)
                        .await
                }
                Candidate::Prefix(witnesses) => {
                    let is_live = self
                        .judge_prefix(scope, query, &pages, &view, &name, witnesses)
                        .await?;
                    Ok(is_live.then_some(Listed::Prefix(name)))
                }
            }
        })
    }

    async fn judge_row(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        pages: &[NodePage],
        view: &Arc<ClusterView>,
        name: String,
        rows: Vec<(Replica, Ballot, Option<LiveRow>)>,
    ) -> Result<Option<Listed>, ReadError> {
        let Some((key, shard, place)) = locate(bucket, view, &name) else {
            return Ok(None);
        };
        if key.split().1.is_some() {
            // This row holds an older version of an object. Skip it: the object's key is listed from its main row.
            return Ok(None);
        }
        let found = match agreed(pages, shard, place, rows) {
            Some(found) => found,
            None => self.read_found(bucket, query.what, key).await?,
        };
        Ok(listed(query, name, found))
    }

    /// Returns whether a common prefix has a live key under it. `witnesses` are the keys that replicas have offered as proof.
    async fn judge_prefix(
        &self,
        scope: ListScope,
        query: &ListQuery,
        pages: &[NodePage],
        view: &Arc<ClusterView>,
        prefix: &str,
        witnesses: Vec<(ObjectKey, Ballot, usize)>,
    ) -> Result<bool, ReadError> {
        let ListScope { bucket, deadline } = scope;
        let distinct: BTreeMap<&ObjectKey, Ballot> = witnesses
            .iter()
            .map(|(key, ballot, _)| (key, *ballot))
            .collect();
        for (witness, ballot) in &distinct {
            let Some((_, shard, place)) = locate(bucket, view, witness.as_str()) else {
                continue;
            };
            let agrees = |replica: Replica| {
                witnesses.iter().any(|(key, accepted, page)| {
                    key == *witness
                        && accepted == ballot
                        && pages[*page].replicas.get(&shard) == Some(&replica)
                })
            };
            if place.rule.holds(agrees) {
                return Ok(true);
            }
        }

        // Each replica has named a key as proof that the prefix is not empty. No majority agrees on any of these keys, so read
        // each one to see whether it exists.
        let mut first_dead = None;
        for (witness, _) in distinct {
            let found = self.read_found(bucket, query.what, witness.clone()).await?;
            if found
                .and_then(|found| shown(query.what, witness.as_str().to_owned(), found))
                .is_some()
            {
                return Ok(true);
            }
            first_dead.get_or_insert_with(|| witness.as_str().to_owned());
        }
        let Some(first_dead) = first_dead else {
            return Ok(false);
        };

        // Each replica reported its first key under the prefix, but all these keys turned out to be deleted. Search for a live
        // key after the first deleted one.
        let behind = ListQuery::flat(query.what, prefix, After::Key(first_dead), 1);
        // A search that times out is an error, because the prefix may still have a live key.
        let page = found_or_done(self.list_until(bucket, &behind, deadline).await?)?;
        Ok(!page.entries.is_empty())
    }

    /// Reads one row as consistently as a GET, and returns what a listing needs of it.
    async fn read_found(
        &self,
        bucket: BucketRef,
        what: ListWhat,
        key: ObjectKey,
    ) -> Result<Option<LiveRow>, ReadError> {
        let row = RowKey::object(bucket.id, key);
        let read = self.read_with_placeholder(bucket, &row).await?;
        Ok(read.state.map(|state| LiveRow {
            object: state.head.as_deref().map(ObjectSummary::from),
            uploads: match what {
                ListWhat::Objects | ListWhat::Versions => Vec::new(),
                ListWhat::Uploads => state.uploads.iter().map(UploadSummary::from).collect(),
            },
            summary: VersionsSummary::from(&state),
            owner: state.head.map(|head| head.owner),
        }))
    }
}

/// Adds a resolved entry to the page, if there is one.
fn append(entries: &mut Vec<Listed>, listed: Option<Listed>) {
    let Some(listed) = listed else { return };
    // The same prefix can come up twice: from a node that grouped keys under it, and from a row under it that needed a read.
    let is_repeated = matches!(listed, Listed::Prefix(_)) && entries.last() == Some(&listed);
    if !is_repeated {
        entries.push(listed);
    }
}

/// Returns the listing entry for a key or common prefix on which a majority of the replicas already agrees.
fn known(query: &ListQuery, name: String, candidate: Candidate) -> Option<Listed> {
    match candidate {
        Candidate::Live => Some(Listed::Prefix(name)),
        // A name that contains a NUL belongs to a row that holds an older version of an object. Skip such rows: the object's key
        // is listed from its main row.
        Candidate::Agreed(_, found) if !name.contains('\0') => listed(query, name, found),
        Candidate::Agreed(..) | Candidate::Row(_) | Candidate::Prefix(_) => None,
    }
}

/// Returns the entry for a row: the key itself, or the common prefix that it is grouped under. Returns `None` if the row has
/// nothing to list.
fn listed(query: &ListQuery, name: String, found: Option<LiveRow>) -> Option<Listed> {
    let folded = common_prefix(&name, &query.prefix, query.delimiter.as_deref());
    let folded = folded.map(str::to_owned);
    let listed = shown(query.what, name, found?)?;
    Some(folded.map_or(listed, Listed::Prefix))
}

/// Looks for a majority that agrees on a row. Returns `None` if there is no such majority, and `Some(None)` if the majority has
/// nothing to list for the row.
#[allow(
    clippy::option_option,
    reason = "the inner one is a row that is not there"
)]
fn agreed(
    pages: &[NodePage],
    shard: Shard,
    place: Place,
    rows: Vec<(Replica, Ballot, Option<LiveRow>)>,
) -> Option<Option<LiveRow>> {
    let mut reader = Reader::new(place.rule);
    for replica in pages.iter().filter_map(|page| page.replicas.get(&shard)) {
        let ballot = rows
            .iter()
            .find(|(from, ..)| from == replica)
            .map_or(Ballot::ZERO, |(_, ballot, _)| *ballot);
        reader.on_answer(*replica, ballot);
    }
    let Reading::Agreed(ballot) = reader.reading() else {
        return None;
    };
    let mut rows = rows.into_iter();
    let row = rows.find(|(_, accepted, _)| *accepted == ballot);
    Some(row.and_then(|(.., found)| found))
}

/// Rejects a page that is truncated but empty.
///
/// # Errors
/// As [`Coordinator::list`].
pub fn found_or_done(page: ListPage) -> Result<ListPage, ReadError> {
    if page.entries.is_empty() && page.is_truncated {
        return Err(ReadError::NotEnoughReplicas(
            "the listing timed out after finding only deleted keys".to_owned(),
        ));
    }
    Ok(page)
}

fn locate(
    bucket: BucketRef,
    view: &Arc<ClusterView>,
    key: &str,
) -> Option<(ObjectKey, Shard, Place)> {
    let key = ObjectKey::parse_row(key)?;
    let shard = placement::shard_of(key.as_bytes(), bucket.shard_count);
    let place = view.place_shard(bucket, shard)?;
    Some((key, shard, place))
}

fn shown(what: ListWhat, key: String, found: LiveRow) -> Option<Listed> {
    match what {
        ListWhat::Objects => {
            let summary = found.object?;
            Some(Listed::Object { key, summary })
        }
        ListWhat::Uploads => {
            let mut uploads = found.uploads;
            uploads.sort_by_key(|upload| upload.id);
            (!uploads.is_empty()).then_some(Listed::Uploads { key, uploads })
        }
        ListWhat::Versions => {
            found.summary.versions.newest?;
            Some(Listed::Versions(key))
        }
    }
}
