//! Mends the rows in which two replicas differ.

use super::{DifferingPair, PIECE, Scope, SweepReport, Sweeper, leaf_sets};
use crate::repair::diff::{Diff, Difference};
use crate::replica::DiskReplica;
use futures_util::stream::{self, StreamExt};
use ringfort_coordinator::{BucketRef, RepairOutcome};
use ringfort_engine::compare::row_order_key;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{NodeId, PartitionId};
use ringfort_types::id::RowKey;
use ringfort_wire::error::CallError;
use ringfort_wire::message::ScanRowsRequest;

impl Sweeper {
    /// Lists the rows of both replicas where their checksums differ, and repairs the rows that are not the same on both.
    pub(super) async fn mend_rows(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        differing: &[DifferingPair],
        scope: Scope,
        report: &mut SweepReport,
    ) -> Result<(), CallError> {
        let mine = leaf_sets(differing, |one| one.rows, |pair| pair.mine);
        let theirs = leaf_sets(differing, |one| one.rows, |pair| pair.theirs);
        if mine.is_empty() {
            return Ok(());
        }

        let mut diff = Diff::new();
        let mut my_after: Option<RowKey> = None;
        let mut their_after: Option<RowKey> = None;
        while !diff.is_done() {
            let is_mine = diff.wants_mine();
            let request = ScanRowsRequest {
                wanted: if is_mine { &mine } else { &theirs }.clone(),
                after: if is_mine { &my_after } else { &their_after }.clone(),
                limit: PIECE,
            };
            let reply = if is_mine {
                disk.scan_rows(request).await.map_err(CallError::Refused)?
            } else {
                self.ask(node, request).await?
            };
            if !reply.refused.is_empty() {
                // A disk has refused to list a partition, because the layout has changed. Stop, or all rows of that partition
                // would look missing.
                return Err(CallError::Unreachable("the layout has changed".to_owned()));
            }

            let entries = reply.rows.into_iter().map(|(key, partition, ballot)| {
                let order = row_order_key(&key);
                (order, (key, partition, ballot))
            });
            let examined = reply.examined.as_ref().map(row_order_key);
            if is_mine {
                my_after = reply.examined;
                diff.feed_mine(entries, examined);
            } else {
                their_after = reply.examined;
                diff.feed_theirs(entries, examined);
            }

            self.mend_each(disk, diff.take(), scope, report).await;
            tokio::time::sleep(self.pace.pause).await;
        }
        Ok(())
    }

    async fn mend_each<K>(
        &self,
        disk: &DiskReplica,
        differences: Vec<Difference<K, (RowKey, PartitionId, Ballot)>>,
        scope: Scope,
        report: &mut SweepReport,
    ) {
        let now_ms = self.environment.now_ms();
        let rows = differences.into_iter().filter_map(|difference| {
            let either = [difference.mine, difference.theirs];
            let (row, partition, newest) =
                either.into_iter().flatten().max_by_key(|(_, _, at)| *at)?;
            scope
                .covers(newest.time.ms(), now_ms, &self.pace)
                .then_some((row, partition))
        });

        let mended = stream::iter(rows)
            .map(|(row, partition)| async move {
                let held = disk.generation_of(row.bucket);
                let bucket = BucketRef::of_row(row.bucket, held, partition);
                self.coordinator.repair_row(bucket, &row).await
            })
            .buffer_unordered(self.pace.rows_at_once)
            .collect::<Vec<_>>()
            .await;

        for mended in mended {
            match mended {
                Ok(RepairOutcome::Whole) => report.rows_mended += 1,
                Ok(RepairOutcome::NoRoom) => report.failed += 1,
                Err(error) => {
                    tracing::debug!(%error, "cannot repair a row yet; the next sweep tries again");
                    report.failed += 1;
                }
            }
        }
    }
}
