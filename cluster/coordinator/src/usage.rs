//! Computes how much each bucket holds, from the counts that the replicas of its partitions keep.

use super::list::places_of;
use super::view::Place;
use super::{BucketRef, Coordinator};
use crate::congestion::round_deadline;
use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_types::id::BucketId;
use ringfort_wire::message::{DiskUsage, Usage, UsageRequest};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long to wait for the remaining nodes once most have answered.
const STRAGGLER: Duration = Duration::from_millis(250);

/// What each disk reported. A missing entry means that the disk holds nothing of that bucket in that partition.
type UsageReports = HashMap<DiskId, HashMap<(BucketId, PartitionId), Usage>>;

impl Coordinator {
    /// How much each bucket holds, or `None` if no replica knows yet. A node spends a few seconds counting after it starts, and
    /// longer if it has many objects.
    ///
    /// The figure is based on the median of each partition's replicas. It can be off while several replicas of a partition lag.
    #[boxed]
    pub async fn usage(&self, buckets: &[BucketRef]) -> Vec<Option<Usage>> {
        self.totals(buckets, |id| id).await
    }

    /// How many bytes compression saves in one copy of each bucket's versions. Otherwise like [`Self::usage`].
    #[boxed]
    pub async fn saved_bytes(&self, buckets: &[BucketRef]) -> Vec<Option<u64>> {
        let totals = self.totals(buckets, BucketId::savings).await;
        totals.into_iter().map(|it| Some(it?.bytes)).collect()
    }

    /// Adds up what the replicas of each bucket's partitions have counted under the id that `counter` derives from the bucket's.
    async fn totals(
        &self,
        buckets: &[BucketRef],
        counter: fn(BucketId) -> BucketId,
    ) -> Vec<Option<Usage>> {
        let Some(view) = self.view() else {
            return vec![None; buckets.len()];
        };
        let mut usage = Vec::with_capacity(buckets.len());
        for some in buckets.chunks(UsageRequest::MAX) {
            let ids = some.iter().map(|bucket| counter(bucket.id)).collect();
            let said = self.ask_usage(ids).await;
            usage.extend(some.iter().map(|bucket| {
                let places = places_of(*bucket, &view).into_iter();
                let places = places.map(|(_, place)| (place.partition, place));
                // Shards may share a partition.
                let places: BTreeMap<PartitionId, Place> = places.collect();
                let mut sum = Usage::default();
                for place in places.values() {
                    sum += of_partition(counter(bucket.id), place, &said)?;
                }
                Some(sum)
            }));
        }
        usage
    }

    async fn ask_usage(&self, buckets: Vec<BucketId>) -> UsageReports {
        let request = UsageRequest { buckets };
        let layout = self.layout();
        let nodes = layout.iter().flat_map(|layout| &layout.nodes);
        let mut asked: FuturesUnordered<_> = nodes
            .map(|node| self.call(node.id, Lane::Metadata, request.clone(), Bytes::new()))
            .collect();

        let count = asked.len();
        let mut answered = 0;
        let mut deadline = round_deadline();
        let mut said = UsageReports::new();
        while let Ok(Some(reply)) = timeout_at(deadline, asked.next()).await {
            let disks = reply.map(|(reply, _)| reply.disks).unwrap_or_default();
            answered += usize::from(!disks.is_empty());
            for DiskUsage { disk, held } in disks {
                let held = held.into_iter();
                let held = held.map(|(bucket, partition, usage)| ((bucket, partition), usage));
                said.insert(disk, held.collect());
            }
            if answered * 2 > count {
                deadline = deadline.min(Instant::now() + STRAGGLER);
            }
        }
        said
    }
}

/// Returns a bucket's usage in one partition, as the median of the replicas' reports.
///
/// If all replicas report, a minority that has missed writes or deletions cannot skew the median.
fn of_partition(bucket: BucketId, place: &Place, said: &UsageReports) -> Option<Usage> {
    let layout = &place.view.layout;
    // While the partition is moving to other disks, use only the old disks' counts. The new disks have not copied everything yet.
    let holders = layout.old_members(place.partition);
    let holders = holders.unwrap_or_else(|| place.rule.members());
    let disks = holders.iter().filter_map(|holder| said.get(&holder.disk));
    let key = (bucket, place.partition);
    middle(disks.map(|disk| disk.get(&key).copied().unwrap_or_default()))
}

/// Returns the median of the object counts, and separately of the byte counts. With an even number of values, takes the higher
/// one.
fn middle(all: impl Iterator<Item = Usage>) -> Option<Usage> {
    let (mut objects, mut bytes): (Vec<u64>, Vec<u64>) =
        all.map(|usage| (usage.objects, usage.bytes)).unzip();
    objects.sort_unstable();
    bytes.sort_unstable();
    let at = objects.len() / 2;
    Some(Usage {
        objects: *objects.get(at)?,
        bytes: *bytes.get(at)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_behind_does_not_decide() {
        let usage = |objects| Usage {
            objects,
            bytes: objects * 10,
        };
        let of = |all: &[u64]| middle(all.iter().map(|objects| usage(*objects)));
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[4]), Some(usage(4)));
        assert_eq!(of(&[4, 5]), Some(usage(5)));
        assert_eq!(of(&[5, 0, 5]), Some(usage(5)));
        assert_eq!(of(&[9, 5, 5]), Some(usage(5)));
    }
}
