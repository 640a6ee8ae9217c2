//! Makes a snapshot's content final, so that it can no longer change.
//!
//! A write that was in flight during the snapshot may have reached only one replica. A repair could complete that write much
//! later, and so change the snapshot. Two steps prevent this.
//!
//! First, we stop such writes from arriving late. Every write carries the bucket's *generation*, a counter that each snapshot
//! increments. We store the new generation on every replica, so that none accepts a write with an older one.
//!
//! Second, we decide the writes that have already arrived somewhere. Writes to a key are ordered by their *ballots*, and a repair
//! spreads the write with the highest one. So we find each key's highest ballot on any replica, and make sure that a majority
//! holds a value at that ballot or above. After that, no leftover write can replace the majority's value.

use super::list::places_of;
use super::raise::Reach;
use super::view::Place;
use super::{BucketRef, Coordinator, ReadError};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_ring::merkle::Leaves;
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{Call, DigestsRequest, LeafSet, ScanRowsReply, ScanRowsRequest};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use std::time::Duration;

const PARTITIONS_AT_ONCE: usize = 16;
/// How many times the replicas' checksums are compared before we resort to reading their rows.
///
/// Writes in flight make checksums differ for a moment. A checksum that matches in any one comparison needs no further check.
const LOOKS: usize = 12;
const BETWEEN_LOOKS: Duration = Duration::from_millis(15);
const ROWS_PER_PAGE: u16 = 1_000;

impl Coordinator {
    /// Decides the outcome of every write that began under older settings of the bucket. Afterwards, each such write has either
    /// taken effect or never will.
    ///
    /// `bucket.generation` is the version number of the current settings. No rows are read if the replicas' checksums agree.
    ///
    /// # Errors
    /// If any of the bucket's replicas does not answer, or the bucket has changed. Try again.
    #[boxed]
    pub async fn settle_earlier_writes(&self, bucket: BucketRef) -> Result<(), ReadError> {
        let view = self.view().ok_or_else(ReadError::not_formed)?;
        // The order matters: first look up the replicas, then send them the bucket's new generation (the version of its
        // settings).
        //
        // Suppose that a partition gets a new replica meanwhile, which may miss the new generation. `places` then has an outdated
        // epoch, so the replicas refuse the comparison below, and the caller starts over. With the opposite order, we would not
        // notice.
        let places = places_of(bucket, &view);
        self.raise_on(bucket, bucket.generation, Reach::All).await?;
        let settled: Vec<_> = places
            .iter()
            .map(|(_, place)| self.settle_partition(bucket, place).boxed())
            .collect();
        let settled = stream::iter(settled).buffer_unordered(PARTITIONS_AT_ONCE);
        settled.try_collect().await
    }

    async fn settle_partition(&self, bucket: BucketRef, place: &Place) -> Result<(), ReadError> {
        let mut leaves = self.differing_leaves(place).await?;
        for _ in 1..LOOKS {
            if leaves != 0 {
                tokio::time::sleep(BETWEEN_LOOKS).await;
                leaves &= self.differing_leaves(place).await?;
            }
        }

        // Start the scan after "\0", which sorts before every real key.
        let first = ObjectKey::parse("\0").filter(|_| leaves != 0);
        let mut after = first.map(|key| RowKey::object(bucket.id, key));
        while let Some(from) = after {
            let members = place.recipients().into_iter();
            let pages = members.map(|(to, node)| self.scan(place, to, node, leaves, &from));
            let (undecided, next) = compare(&place.rule, &from, try_join_all(pages).await?);
            for (row, highest) in undecided {
                self.decide_above(bucket, place, &row, highest).await?;
            }
            after = next;
        }
        Ok(())
    }

    /// Compares the members' checksum trees, and returns a bit mask of the leaves in which any two differ.
    async fn differing_leaves(&self, place: &Place) -> Result<u32, ReadError> {
        let sums = place.recipients().into_iter().map(|(to, node)| async move {
            let replicas = vec![(to, place.partition, place.epoch)];
            let reply = self.ask_member(node, DigestsRequest { replicas }).await?;
            let digest = reply.digests.into_iter().flatten().next();
            let sums = digest.and_then(|it| Leaves::from_sums(&it.rows));
            sums.ok_or_else(|| not_voting(place, node))
        });
        let sums = try_join_all(sums).await?;
        let pairs = sums.iter().zip(sums.iter().skip(1));
        Ok(pairs.fold(0, |mask, (one, next)| mask | one.differing(next)))
    }

    async fn scan(
        &self,
        place: &Place,
        to: Replica,
        node: NodeId,
        leaves: u32,
        after: &RowKey,
    ) -> Result<(Replica, ScanRowsReply), ReadError> {
        let request = ScanRowsRequest {
            wanted: vec![LeafSet {
                to,
                partition: place.partition,
                epoch: place.epoch,
                leaves,
            }],
            after: Some(after.clone()),
            limit: ROWS_PER_PAGE,
        };
        let reply = self.ask_member(node, request).await?;
        match reply.refused.is_empty() {
            true => Ok((to, reply)),
            false => Err(not_voting(place, node)),
        }
    }

    /// Makes sure that a majority holds the row at the ballot `highest` or above. Usually the write with that ballot was merely
    /// still in flight, and a read shows that it has finished.
    async fn decide_above(
        &self,
        bucket: BucketRef,
        place: &Place,
        row: &RowKey,
        highest: Ballot,
    ) -> Result<(), ReadError> {
        // Look up the bucket's current generation (the version of its settings), because replicas refuse requests with an older
        // one. Another snapshot may have incremented the generation since we began. Without this lookup, we would then fail, and
        // the caller would have to start over.
        let current = self.bucket_of_row(bucket.id, place.partition, bucket.generation, row);
        let current = current.await?;
        if self.read_with_placeholder(current, row).await?.ballot < highest {
            self.write_again_past::<KeyState>(current, row, highest)
                .await?;
        }
        Ok(())
    }

    async fn ask_member<C: Call>(&self, node: NodeId, request: C) -> Result<C::Reply, ReadError> {
        match self.call(node, Lane::Repair, request, Bytes::new()).await {
            Ok((reply, _)) => Ok(reply),
            Err(error) => Err(ReadError::NotEnoughReplicas(format!("{node}: {error}"))),
        }
    }
}

fn not_voting(place: &Place, node: NodeId) -> ReadError {
    let partition = place.partition;
    ReadError::NotEnoughReplicas(format!("{node}: does not vote in partition {partition}"))
}

/// Finds the undecided keys in `from`'s bucket, by comparing one page of rows from each replica. A key is *undecided* if no
/// majority holds its highest ballot.
///
/// All pages begin after `from`. The second result is the position after which the next pages begin.
///
/// The separate rows that hold a key's noncurrent versions are ignored, because the key's main row decides which versions exist.
fn compare(
    rule: &QuorumRule,
    from: &RowKey,
    pages: Vec<(Replica, ScanRowsReply)>,
) -> (Vec<(RowKey, Ballot)>, Option<RowKey>) {
    let is_of_bucket = |row: &RowKey| row.bucket == from.bucket && row.part.is_none();
    let ends = pages.iter().filter_map(|(_, page)| page.examined.clone());
    let end = ends.filter(is_of_bucket).min();

    let mut accepted: BTreeMap<RowKey, Vec<(Ballot, Replica)>> = BTreeMap::new();
    for (member, page) in pages {
        for (row, _, ballot) in page.rows {
            let is_covered = end.as_ref().is_none_or(|end| row <= *end);
            if is_covered && is_of_bucket(&row) && row.key.split().1.is_none() {
                accepted.entry(row).or_default().push((ballot, member));
            }
        }
    }

    let undecided = accepted.into_iter().filter_map(|(row, held)| {
        let highest = held.iter().map(|(ballot, _)| *ballot).max()?;
        let is_chosen = rule.holds(|member| held.contains(&(highest, member)));
        (!is_chosen).then_some((row, highest))
    });
    (undecided.collect(), end)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::{DiskId, Epoch, PartitionId};
    use ringfort_types::id::BucketId;

    fn row(bucket: u8, key: &str) -> RowKey {
        RowKey::object(BucketId([bucket; 16]), ObjectKey::parse(key).unwrap())
    }

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    fn member(disk: u8) -> Replica {
        Replica {
            disk: DiskId([disk; 16]),
            joined: Epoch(1),
        }
    }

    fn page(disk: u8, rows: &[(&str, u64)], examined: Option<RowKey>) -> (Replica, ScanRowsReply) {
        let rows = rows
            .iter()
            .map(|(key, ms)| (row(1, key), PartitionId(0), at(*ms)));
        let page = ScanRowsReply {
            rows: rows.collect(),
            examined,
            refused: Vec::new(),
        };
        (member(disk), page)
    }

    #[test]
    fn keys_are_undecided_if_a_minority_is_ahead_as_far_as_all_have_looked() {
        let rule = QuorumRule::stable(vec![member(1), member(2), member(3)]);
        let pages = vec![
            page(1, &[("a", 2), ("b", 1), ("e", 1)], None),
            page(2, &[("a", 2), ("b", 2), ("c", 3)], Some(row(1, "d"))),
            page(3, &[("a", 1), ("b", 1), ("f", 1)], Some(row(2, "a"))),
        ];
        let undecided = vec![(row(1, "b"), at(2)), (row(1, "c"), at(3))];
        assert_eq!(
            compare(&rule, &row(1, "0"), pages),
            (undecided, Some(row(1, "d")))
        );
        let last = vec![page(1, &[], None), page(2, &[], Some(row(2, "a")))];
        assert_eq!(compare(&rule, &row(1, "d"), last), (Vec::new(), None));
    }
}
