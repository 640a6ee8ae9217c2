//! The names and descriptions of the coordinator's metrics. No other file spells them out.

use crate::MoveReason;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use ringfort_ring::capacity::PartitionCounts;
use ringfort_ring::id::DiskId;

/// Rows and chunks that replicas missed while this process wrote them, and have not been given yet, by `kind`.
pub const HINTS_WAITING: &str = "ringfort_hints_waiting";

/// Partitions by `state`: `whole`, `degraded`, `without_quorum`; and, counted separately, `moving`.
pub const PARTITIONS: &str = "ringfort_partitions";

/// 1 while background work yields to clients.
pub const BACKGROUND_YIELDING: &str = "ringfort_background_yielding";

/// Whole copies of coded chunks that were sent because too few fragments could be stored.
pub const FALLBACK_COPIES: &str = "ringfort_fallback_copies_total";

/// Reads of coded chunks that needed parity or a whole copy.
pub const DEGRADED_READS: &str = "ringfort_degraded_reads_total";

/// Bytes that copies have linked.
pub const COPY_LINKED_BYTES: &str = "ringfort_copy_linked_bytes_total";

/// Bytes that copies have read and stored again, by `reason`.
pub const COPY_MOVED_BYTES: &str = "ringfort_copy_moved_bytes_total";

/// Bytes that copies by links have read for their ETag and checksum.
pub const COPY_HASHED_BYTES: &str = "ringfort_copy_hashed_bytes_total";

/// The names and descriptions of the counters of calls to disks.
#[rustfmt::skip]
const DISK_CALLS: [(&str, &str); 3] = [
    ("ringfort_peer_calls_total", "Calls to a disk for clients' requests, without those that failed."),
    ("ringfort_peer_call_microseconds_total", "The time of those calls, including the network."),
    ("ringfort_peer_call_errors_total", "Calls to a disk that failed or timed out."),
];

pub(crate) fn disk_calls(node: &str, disk: DiskId, kind: &'static str, counts: [u64; 3]) {
    for ((name, _), count) in DISK_CALLS.into_iter().zip(counts) {
        let node = node.to_owned();
        let disk = disk.to_string();
        counter!(name, "peer" => node, "disk" => disk, "kind" => kind).increment(count);
    }
}

/// Tells the recorder what each name means. Call it once, after the recorder is installed.
pub fn describe() {
    for (name, text) in DISK_CALLS {
        describe_counter!(name, format!("{text} Labels: `peer`, `disk`, `kind`."));
    }

    describe_counter!(
        FALLBACK_COPIES,
        "Whole copies of erasure-coded chunks, sent because too few fragments could be stored in time."
    );
    describe_counter!(
        DEGRADED_READS,
        "Reads of erasure-coded chunks that needed parity or a whole copy."
    );
    describe_counter!(
        COPY_LINKED_BYTES,
        "Bytes that copies, restores and clones have linked instead of writing them."
    );
    describe_counter!(
        COPY_MOVED_BYTES,
        "Bytes that copies, restores and clones have read and stored again, because they could not link them. Labels: `reason` \
         (`small`, `cut`, `class`, `tier`, `unsealed`, `encryption`, `upload_key`, `unavailable`, `missing`, `different`, \
         `damaged`, `compacting`)."
    );
    describe_counter!(
        COPY_HASHED_BYTES,
        "Bytes that copies by links have read only for their ETag and checksum."
    );

    copy_linked(0);
    copy_moved(MoveReason::Small, 0);
    copy_hashed(0);
    counter!(FALLBACK_COPIES).increment(0);
    counter!(DEGRADED_READS).increment(0);

    describe_gauge!(
        BACKGROUND_YIELDING,
        "1 while clients are active, so that background work slows down to `--background-floor-mib`. Rebuilds and moves may go faster."
    );
    background_yielding(false);
    describe_gauge!(
        HINTS_WAITING,
        "Writes that a replica missed and has not received yet. Labels: `kind` (`rows`, `chunks`)."
    );
    describe_gauge!(
        PARTITIONS,
        "Partitions, as this process saw them within the last half second. Labels: `state` (`whole`, `degraded`: a majority \
         is available, `without_quorum`: requests get 503, `moving`: also counted in another state)."
    );
}

/// Publishes whether background work yields to clients.
pub fn background_yielding(is_yielding: bool) {
    gauge!(BACKGROUND_YIELDING).set(f64::from(u8::from(is_yielding)));
}

pub(crate) fn whole_copy_sent() {
    counter!(FALLBACK_COPIES).increment(1);
}

pub(crate) fn copy_linked(bytes: u64) {
    counter!(COPY_LINKED_BYTES).increment(bytes);
}

/// Counts bytes that an object copy had to read and store again, because it could not share them with its source.
pub fn copy_moved(reason: MoveReason, bytes: u64) {
    counter!(COPY_MOVED_BYTES, "reason" => reason.name()).increment(bytes);
}

/// Counts bytes that an object copy shares with its source, but still had to read to compute its ETag and checksum.
pub fn copy_hashed(bytes: u64) {
    counter!(COPY_HASHED_BYTES).increment(bytes);
}

pub(crate) fn degraded_read() {
    counter!(DEGRADED_READS).increment(1);
}

/// Publishes the number of row and chunk writes that still have to be delivered to replicas that missed them.
#[allow(
    clippy::cast_precision_loss,
    reason = "a gauge is a float, and hints are bounded far below 2^53"
)]
pub(crate) fn hints_waiting(rows: usize, chunks: usize) {
    gauge!(HINTS_WAITING, "kind" => "rows").set(rows as f64);
    gauge!(HINTS_WAITING, "kind" => "chunks").set(chunks as f64);
}

/// Publishes the partition counts.
pub(crate) fn partitions(counts: PartitionCounts) {
    gauge!(PARTITIONS, "state" => "whole").set(f64::from(counts.whole));
    gauge!(PARTITIONS, "state" => "degraded").set(f64::from(counts.degraded));
    gauge!(PARTITIONS, "state" => "without_quorum").set(f64::from(counts.without_quorum));
    gauge!(PARTITIONS, "state" => "moving").set(f64::from(counts.moving));
}
