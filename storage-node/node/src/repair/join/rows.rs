//! Copies the rows of a batch of partitions, by scanning all old members side by side in key order.
//!
//! A row on which a majority agrees is copied. Many such rows are collected first, and then fetched in the order of the source
//! disks' logs to avoid seeks. A row on which the members disagree is called *open*. It is repaired (*settled*) by writing it
//! again to the old and new members, including this disk.

use super::judge::{RowVerdict, judge};
use super::window::{Holder, Stretch, Wanted, Window};
use super::{Batch, Joiner, PIECE, is_silence};
use futures_util::future::{FutureExt as _, join_all};
use futures_util::stream::{self, StreamExt};
use ringfort_coordinator::BucketRef;
use ringfort_engine::compare::row_order_key;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::{Payload, RowKey};
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{FetchRowsRequest, FetchedRow, RecordName, ScanRowsRequest};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many rows on which the old members disagree are repaired at the same time.
const SETTLED_AT_ONCE: usize = 8;
/// The rate limiter's extra charges per row while clients are active. They reflect how much the work slows those clients.
///
/// Copying a row costs `ROW_COST_BYTES` on top of the row's size. If the members disagree on a row, it needs a full replicated
/// write instead. That write costs `SETTLING_COST_BYTES`.
const ROW_COST_BYTES: u64 = 8 << 10;
const SETTLING_COST_BYTES: u64 = 64 << 10;

type Order = (bool, Vec<u8>);
/// The partitions that could not be copied, with the reasons. The transfers from all source disks share this map.
type Failures = Mutex<BTreeMap<PartitionId, String>>;

/// The position of a scan of one old member's rows.
#[derive(Default)]
struct Cursor {
    queue: VecDeque<(Order, RowKey, PartitionId, Ballot)>,
    after: Option<RowKey>,
    is_done: bool,
    /// Whether the member has stopped answering. Its listing is then incomplete, so it may hold rows that it has not listed.
    has_failed: bool,
    /// The partitions that the member has refused to list, because it does not vote there in the requested epoch.
    refused: BTreeSet<PartitionId>,
}

/// A row to copy.
struct RowToCopy {
    key: RowKey,
    partition: PartitionId,
    ballot: Ballot,
}

impl Wanted for RowToCopy {
    const STRETCH: usize = FetchRowsRequest::MAX;

    fn name(&self) -> RecordName {
        RecordName::Row(self.key.clone())
    }
}

impl Joiner {
    /// Copies the rows of the batch's partitions to this disk. Marks a partition as failed if its rows cannot all be copied now.
    ///
    /// Where the disk has not joined yet, this only settles the open rows.
    pub(super) async fn copy_rows(&self, batch: &mut Batch<'_>) {
        let mut cursors: BTreeMap<DiskId, Cursor> = batch
            .sources
            .keys()
            .map(|disk| (*disk, Cursor::default()))
            .collect();
        let mut wanted = Window::new();
        let mut open = Vec::new();

        loop {
            self.fill(batch, &mut cursors).await;
            let fronts = cursors
                .values()
                .filter_map(|cursor| cursor.queue.front().map(|(order, ..)| order));
            let Some(order) = fronts.min().cloned() else {
                break;
            };
            consider(batch, &mut cursors, &order, &mut wanted, &mut open);

            if wanted.is_full(self.window_bytes) {
                self.copy(batch, &mut wanted).await;
            }
            if open.len() >= FetchRowsRequest::MAX {
                self.settle(batch, std::mem::take(&mut open)).await;
            }
        }

        self.copy(batch, &mut wanted).await;
        self.settle(batch, open).await;

        let answered: BTreeSet<_> = cursors
            .iter()
            .filter(|(_, cursor)| !cursor.has_failed)
            .flat_map(|(disk, cursor)| {
                let held = batch
                    .sources
                    .get(disk)
                    .into_iter()
                    .flat_map(|one| one.of.keys());
                held.filter(|partition| !cursor.refused.contains(partition))
                    .map(|partition| (*partition, *disk))
            })
            .collect();
        batch.require_majority(&answered, "listed all of its rows");
    }

    /// Fetches pages of rows until every unfinished cursor has a row buffered.
    ///
    /// When one cursor runs empty, every cursor with less than a page buffered fetches its next page. That keeps all source disks
    /// working in parallel.
    async fn fill(&self, batch: &Batch<'_>, cursors: &mut BTreeMap<DiskId, Cursor>) {
        let has_run_out = |cursor: &Cursor| !cursor.is_done && cursor.queue.is_empty();
        while cursors.values().any(has_run_out) {
            let mut pages = Vec::new();
            for (disk, cursor) in &mut *cursors {
                if !cursor.is_done && cursor.queue.len() < usize::from(PIECE) {
                    pages.push(self.advance(batch, *disk, cursor));
                }
            }
            join_all(pages).await;
        }
    }

    async fn advance(&self, batch: &Batch<'_>, disk: DiskId, cursor: &mut Cursor) {
        let source = &batch.sources[&disk];
        let wanted = batch.leaf_sets(source);
        if wanted.is_empty() {
            cursor.is_done = true;
            return;
        }

        let partitions: Vec<_> = wanted.iter().map(|set| set.partition).collect();
        let request = ScanRowsRequest {
            wanted,
            after: cursor.after.clone(),
            limit: PIECE,
        };
        let page = self.scan(batch, source.node, request, cursor.after.is_some());
        let Ok(reply) = page.await else {
            cursor.is_done = true;
            cursor.has_failed = true;
            cursor.queue.clear();
            return;
        };

        let refused = reply.refused.into_iter().filter_map(|at| {
            let at = usize::try_from(at).ok()?;
            partitions.get(at).copied()
        });
        cursor.refused.extend(refused);
        for (key, partition, ballot) in reply.rows {
            let order = row_order_key(&key);
            cursor.queue.push_back((order, key, partition, ballot));
        }
        cursor.is_done = reply.examined.is_none();
        cursor.after = reply.examined;
    }

    /// Fetches the `wanted` rows from the source disks, and stores them.
    ///
    /// A row may have been overwritten since it was listed, so that no source has the expected ballot any more. Such a row is
    /// repaired instead of copied. Skipping the row could lose its agreed value, because the newer write may never reach a
    /// majority.
    async fn copy(&self, batch: &mut Batch<'_>, wanted: &mut Window<RowToCopy>) {
        let failures = Mutex::new(std::mem::take(&mut batch.failed));
        let shared = &*batch;
        let failed = &failures;
        let own = batch.disk.id();
        let copy = |holder, rows| self.copy_stretch(shared, failed, holder, rows).boxed();
        let left = self.transfer(own, shared.limiter, wanted, copy).await;
        batch.failed = failures.into_inner();
        for rows in left.chunks(FetchRowsRequest::MAX) {
            let mut open = Vec::new();
            for row in rows {
                if self.is_outdated(&batch.learning[&row.partition]) {
                    batch.fail(row.partition, "the layout has changed");
                }
                open.push((row.key.clone(), row.partition));
            }
            self.settle(batch, open).await;
        }
    }

    /// Copies `rows` from one holder. Returns those that it has not delivered, and whether it has stopped answering.
    async fn copy_stretch(
        &self,
        batch: &Batch<'_>,
        failed: &Failures,
        holder: Holder,
        mut rows: Stretch<RowToCopy>,
    ) -> (Stretch<RowToCopy>, bool) {
        let mut left = Stretch::new();
        let is_silent = loop {
            rows.retain(|(_, row)| !failed.lock().contains_key(&row.partition));
            if rows.is_empty() {
                break false;
            }

            let mut request = FetchRowsRequest { rows: Vec::new() };
            for (_, RowToCopy { key, partition, .. }) in &rows {
                let Some(to) = batch.sources[&holder.disk].of.get(partition) else {
                    left.append(&mut rows);
                    return (left, false);
                };
                let epoch = batch.learning[partition].epoch;
                request.rows.push((*to, *partition, epoch, key.clone()));
            }
            let (reply, mut bodies) = match self.ask_with_retries(holder.node, request).await {
                Ok((reply, bodies)) if !reply.rows.is_empty() => (reply, bodies),
                other => break other.is_err_and(|error| is_silence(&error)),
            };

            let reached = reply.rows.len().min(rows.len());
            let mut taken = Vec::new();
            for ((index, row), fetched) in rows.drain(..reached).zip(reply.rows) {
                let whole = fetched.and_then(|fetched| {
                    let len = usize::try_from(fetched.body_len).ok()?;
                    let body = (len <= bodies.len()).then(|| bodies.split_to(len))?;
                    Some((fetched, body))
                });
                match whole.filter(|(fetched, _)| fetched.accepted == row.ballot) {
                    None => left.push_back((index, row)),
                    Some((fetched, body)) => taken.push((row, fetched, body)),
                }
            }

            while !taken.is_empty() {
                let count = batch.limiter.piece(FetchRowsRequest::MAX).min(taken.len());
                let piece = taken.drain(..count).collect();
                self.store(batch, failed, piece).await;
            }
        };

        left.append(&mut rows);
        (left, is_silent)
    }

    /// Stores fetched rows on this disk. They are written concurrently, so that they share fsyncs.
    async fn store(
        &self,
        batch: &Batch<'_>,
        failed: &Failures,
        rows: Vec<(RowToCopy, FetchedRow, Payload)>,
    ) {
        let cost = rows.len() as u64 * ROW_COST_BYTES;
        batch.limiter.give_way(cost).await;

        let mut sizes = Vec::new();
        let mut copies = Vec::new();
        let mut spent = 0;
        for (row, fetched, body) in rows {
            let learning = &batch.learning[&row.partition];
            sizes.push((row.partition, fetched.state.len() + body.len()));
            copies.push(batch.disk.copy_row(learning, row.key, fetched, body));
        }

        for (stored, (partition, bytes)) in join_all(copies).await.into_iter().zip(sizes) {
            match stored {
                Err(error) => {
                    failed.lock().insert(partition, error.to_string());
                }
                Ok(()) => {
                    spent += bytes;
                    let mut totals = self.totals.lock();
                    totals.rows += 1;
                    totals.bytes += u64::try_from(bytes).unwrap_or(0);
                }
            }
        }
        batch.limiter.take(spent).await;
    }

    /// Repairs the `open` rows, on whose values the old members may disagree. While a partition is moving, a repair writes to a
    /// majority of both its old and its new members, so these rows need not be copied afterwards.
    async fn settle(&self, batch: &mut Batch<'_>, open: Vec<(RowKey, PartitionId)>) {
        let under_way = open
            .into_iter()
            .filter(|(_, partition)| !batch.failed.contains_key(partition));
        let disk = batch.disk;
        let limiter = batch.limiter;
        let ended = stream::iter(under_way)
            .map(|(row, partition)| async move {
                limiter.give_way(SETTLING_COST_BYTES).await;
                let held = disk.generation_of(row.bucket);
                let bucket = BucketRef::of_row(row.bucket, held, partition);
                let mended = self.coordinator.repair_row(bucket, &row).await;
                if mended.is_ok() {
                    self.note_step(disk.id());
                }
                (partition, mended)
            })
            .buffer_unordered(SETTLED_AT_ONCE)
            .collect::<Vec<_>>()
            .await;

        for (partition, mended) in ended {
            match mended {
                // The repair counts as done even if a full disk could not store the row. Otherwise that disk could block the very
                // move that replaces it.
                Ok(_) => self.totals.lock().settled += 1,
                Err(error) => batch.fail(partition, error.to_string()),
            }
        }
    }
}

/// Takes the row at `order` from the cursors, and compares its ballots on the old members. Adds it to `wanted` if it has to be
/// copied, or to `open` if the members disagree.
fn consider(
    batch: &mut Batch<'_>,
    cursors: &mut BTreeMap<DiskId, Cursor>,
    order: &Order,
    wanted: &mut Window<RowToCopy>,
    open: &mut Vec<(RowKey, PartitionId)>,
) {
    let mut shown: BTreeMap<DiskId, Ballot> = BTreeMap::new();
    let mut row = None;
    for (disk, cursor) in cursors.iter_mut() {
        if let Some((_, key, partition, ballot)) = cursor.queue.pop_front_if(|it| it.0 == *order) {
            shown.insert(*disk, ballot);
            row = Some((key, partition));
        }
    }

    let Some((key, partition)) = row else { return };
    if batch.failed.contains_key(&partition) {
        return;
    }
    let Some(learning) = batch.learning.get(&partition) else {
        return;
    };

    // Every cursor is at or past this row, so a member that has not listed it does not hold it.
    let answers: Vec<(DiskId, Ballot)> = learning
        .old
        .iter()
        .filter_map(|old| {
            let cursor = cursors.get(&old.disk)?;
            let counts = !cursor.has_failed && !cursor.refused.contains(&partition);
            let ballot = shown.get(&old.disk).copied().unwrap_or(Ballot::ZERO);
            counts.then_some((old.disk, ballot))
        })
        .collect();

    match judge(
        learning.old.len(),
        answers.iter().map(|(_, ballot)| *ballot),
    ) {
        RowVerdict::TooFew => batch.fail(partition, "no majority of its holders returned its rows"),
        RowVerdict::Open => open.push((key, partition)),
        RowVerdict::Chosen(_) if batch.disk.must_adopt(learning) => {}
        RowVerdict::Chosen(ballot) => match batch.disk.holds_row(&key, ballot) {
            Ok(true) => {}
            Ok(false) => {
                let holders = answers.iter().filter(|(_, held)| *held == ballot);
                let holders: Vec<_> = holders.map(|(disk, _)| *disk).collect();
                let key_bytes = key.key.as_bytes().len();
                let row = RowToCopy {
                    key,
                    partition,
                    ballot,
                };
                wanted.push(row, key_bytes, batch.holders(&holders));
            }
            Err(error) => batch.fail(partition, error.to_string()),
        },
    }
}
