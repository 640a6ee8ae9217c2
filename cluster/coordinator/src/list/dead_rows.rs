//! Spares later listings the *dead* rows of a page: those for which this kind of listing shows nothing
//! (docs/internals/design/listings.md).
//!
//! A page proves that a row is chosen if a majority holds it at one ballot. We report such rows to all their replicas, which omit
//! them from then on. An omitted row counts as absent.

use super::ask::{claims_by_disk, places_of};
use super::merge::{Candidate, MergedPage, NodePage};
use crate::view::ClusterView;
use crate::{BucketRef, Coordinator};
use bytes::Bytes;
use futures_util::future::join_all;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{NodeId, Shard};
use ringfort_ring::placement::shard_of;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::collect::Holding;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_wire::message::{
    BRIEF_DEAD_ROWS, ListWhat, NoteDeadRowsRequest, ShardClaim, SurveyTombstonesReply,
    SurveyTombstonesRequest, TOMBSTONES_MAX,
};
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// A dead row of a page.
struct DeadRow {
    /// The row's position among the page's names.
    index: usize,
    key: ObjectKey,
    ballot: Ballot,
    /// The replicas that are known to hold the row at this ballot. `None` if a majority has compared the row already.
    holders: Option<Vec<Replica>>,
}

impl DeadRow {
    fn is_held_by(&self, replica: Replica) -> bool {
        self.holders.as_ref().is_none_or(|it| it.contains(&replica))
    }
}

impl Coordinator {
    /// Whether some disk omits far fewer dead rows than the others, as after its restart. Either it alone has sent them, or they
    /// belong to its other shards and have cut its page short.
    pub(super) fn has_uneven_runs(
        &self,
        bucket: BucketRef,
        what: ListWhat,
        merged: &MergedPage,
        pages: &[NodePage],
    ) -> bool {
        // A page of uploads is often empty for another reason: most rows mention none.
        let is_fruitless =
            what != ListWhat::Uploads && merged.names.is_empty() && merged.up_to.is_some();
        is_fruitless || merged.lone_rows(pages, bucket) > self.inner.options.dead_rows_min
    }

    /// Whether the disk that `claims` address is likely to answer soon.
    pub(super) fn is_worth_waiting_for(&self, node: NodeId, claims: &[ShardClaim]) -> bool {
        let health = &self.inner.health;
        !claims.iter().any(|it| health.is_asked_last(it.to, node))
    }

    /// Finds out which of a page's dead rows are chosen, marks them as agreed, and reports them to their replicas. Returns whether
    /// they were so many that the listing counts as a long scan.
    #[boxed]
    pub(super) async fn share_dead_rows(
        &self,
        bucket: BucketRef,
        what: ListWhat,
        merged: &mut MergedPage,
        pages: &[NodePage],
        view: &Arc<ClusterView>,
    ) -> bool {
        let mut dead = worth_reporting(merged, pages, bucket, self.inner.options.dead_rows_min);
        if dead.is_empty() {
            return false;
        }
        let shards = dead.iter_mut();
        join_all(shards.map(|(shard, rows)| self.keep_chosen(bucket, *shard, rows, pages, view)))
            .await;
        for row in dead.values().flatten() {
            merged.names[row.index].1 = Candidate::Agreed(row.ballot, None);
        }

        let lane = Lane::current();
        let mut awaited = Vec::new();
        for ((node, disk), claims) in claims_by_disk(&places_of(bucket, view)) {
            let rows = claims.iter().filter_map(|it| dead.get(&it.shard)).flatten();
            let mut rows: Vec<_> = rows.map(|row| (row.key.clone(), row.ballot)).collect();
            rows.sort();
            let coordinator = self.clone();
            let report = spawn_boxed(async move {
                for rows in rows.chunks(TOMBSTONES_MAX) {
                    let request = NoteDeadRowsRequest {
                        disk,
                        bucket: bucket.id,
                        what,
                        rows: rows.to_vec(),
                    };
                    if let Err(error) = coordinator.call(node, lane, request, Bytes::new()).await {
                        tracing::debug!(%error, %disk, "cannot report dead rows; a later listing will");
                        return;
                    }
                }
            });
            if self.is_worth_waiting_for(node, &claims) {
                awaited.push(report);
            }
        }

        // A long scan waits for its reports, so that the listing which has the next turn can skip these rows.
        let is_long = dead.values().map(Vec::len).sum::<usize>() >= BRIEF_DEAD_ROWS;
        if is_long {
            tokio::select! {
                biased;
                _ = join_all(awaited) => {}
                _ = self.inner.list_hedge.until_late(Instant::now(), || false) => {}
            }
        }
        is_long
    }

    /// Keeps those of a shard's `rows` that a majority holds, in the epoch of the page.
    ///
    /// A replica that has not sent a row may lack it, or may have omitted it. A survey tells these apart for many rows at once. If
    /// the survey fails, the listing reads the rows, like any others on which replicas disagree.
    #[boxed]
    async fn keep_chosen(
        &self,
        bucket: BucketRef,
        shard: Shard,
        rows: &mut Vec<DeadRow>,
        pages: &[NodePage],
        view: &Arc<ClusterView>,
    ) {
        let Some(place) = view.place_shard(bucket, shard) else {
            return rows.clear();
        };
        let mut listed = place.recipients();
        listed.retain(|(to, _)| pages.iter().any(|it| it.replicas.get(&shard) == Some(to)));
        for (to, node) in listed {
            let mut unsent: Vec<_> = rows.iter_mut().filter(|it| !it.is_held_by(to)).collect();
            for batch in unsent.chunks_mut(TOMBSTONES_MAX) {
                let request = SurveyTombstonesRequest {
                    to,
                    partition: place.partition,
                    epoch: place.epoch,
                    rows: batch
                        .iter()
                        .map(|it| (RowKey::object(bucket.id, it.key.clone()), it.ballot))
                        .collect(),
                };
                let reply = self.call(node, Lane::current(), request, Bytes::new());
                let Ok((SurveyTombstonesReply::Held(held), _)) = reply.await else {
                    break;
                };
                for (row, holding) in batch.iter_mut().zip(held) {
                    if holding == Holding::Same {
                        row.holders.get_or_insert_default().push(to);
                    }
                }
            }
        }
        rows.retain(|row| place.rule.holds(|replica| row.is_held_by(replica)));
    }
}

/// Returns the dead rows that replicas should learn to omit, by shard.
///
/// Sending fewer than `rows_min` consecutive rows is cheaper than reporting them. But if one replica omits a row, all should, or
/// every listing would have to ask about it.
fn worth_reporting(
    merged: &MergedPage,
    pages: &[NodePage],
    bucket: BucketRef,
    rows_min: usize,
) -> BTreeMap<Shard, Vec<DeadRow>> {
    let names = merged.names.iter().enumerate();
    let dead = names.filter_map(|(index, (_, it))| Some((index, it.dead_ballot()?)));
    let dead: Vec<(usize, Ballot)> = dead.collect();

    let mut by_shard: BTreeMap<Shard, Vec<DeadRow>> = BTreeMap::new();
    for stretch in dead.chunk_by(|a, b| a.0 + 1 == b.0) {
        for &(index, ballot) in stretch {
            let ((name, _), candidate) = &merged.names[index];
            if (stretch.len() >= rows_min || candidate.is_lone(name, pages, bucket))
                && let Some(key) = ObjectKey::parse_row(name)
            {
                let holders = match candidate {
                    Candidate::Row(rows) => Some(rows.iter().map(|(from, ..)| *from).collect()),
                    Candidate::Agreed(..) | Candidate::Live | Candidate::Prefix(_) => None,
                };
                let shard = shard_of(name.as_bytes(), bucket.shard_count);
                by_shard.entry(shard).or_default().push(DeadRow {
                    index,
                    key,
                    ballot,
                    holders,
                });
            }
        }
    }
    by_shard
}
