//! Stores the [usage totals](crate::sums) in the index.
//!
//! The table also records which checkpoint last updated it, so that stale totals can be recognised. The [lists](super::lists) do
//! the same.
//!
//! ```text
//! key := partition 4 ‖ bucket 16, or nothing for the partition's records      value := objects 8, bytes 8 ‖ crc32c
//! the empty key: how far they are counted, as in `leaves`
//! ```

use super::lists::{BuildProgress, PROGRESS, ScanPosition};
use super::{IndexError, add_checksum, doubt, strip_checksum, tables};
use crate::segment::record_format::FieldReader;
use crate::usage::UsageDelta;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::BucketId;

/// Identifies a usage total.
///
/// `(Some(bucket), partition)` is the bucket's usage within the partition. `(None, partition)` is the size of all the partition's
/// live records.
pub(crate) type SumKey = (Option<BucketId>, PartitionId);

#[derive(Debug, Default)]
pub struct StoredSums {
    pub(crate) totals: Vec<(SumKey, UsageDelta)>,
    pub(crate) reached: ScanPosition,
}

impl StoredSums {
    pub(super) fn write(
        &self,
        transaction: &redb::WriteTransaction,
        checkpoint: &[u8],
    ) -> Result<(), redb::Error> {
        let mut table = transaction.open_table(tables::SUMS)?;
        for (key, sum) in &self.totals {
            let (key, value) = encode(*key, *sum);
            match *sum == UsageDelta::default() {
                true => table.remove(&key[..])?,
                false => table.insert(&key[..], &value[..])?,
            };
        }
        let progress = BuildProgress {
            checkpoint: checkpoint.to_vec(),
            reached: self.reached.clone(),
        };
        table.insert(PROGRESS, &progress.encode()[..])?;
        Ok(())
    }
}

pub(super) fn encode((bucket, partition): SumKey, sum: UsageDelta) -> (Vec<u8>, Vec<u8>) {
    let mut key = partition.0.to_le_bytes().to_vec();
    key.extend(bucket.iter().flat_map(|it| it.0));
    let value = add_checksum(
        &key,
        [sum.objects, sum.bytes].map(i64::to_le_bytes).concat(),
    );
    (key, value)
}

pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<(SumKey, UsageDelta), IndexError> {
    let mut value = FieldReader(strip_checksum(key, stored)?);
    let mut key = FieldReader(key);
    let mut read = || {
        let partition = PartitionId(key.u32()?);
        let [objects, bytes] = [value.array()?, value.array()?].map(i64::from_le_bytes);
        let sum = UsageDelta {
            objects,
            bytes,
            saved_bytes: 0,
        };
        Some(((key.array().map(BucketId), partition), sum))
    };
    read().ok_or_else(|| doubt("a sum is too short"))
}
