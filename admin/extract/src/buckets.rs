//! Finds the buckets' names in the catalog's rows. A bucket whose record is gone goes by its id.

use crate::disks::Disks;
use crate::error::{ExtractError, Result};
use ringfort_types::catalog::{BUCKET_PREFIX, bucket_id};
use ringfort_types::id::BucketId;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct Bucket {
    pub(crate) id: BucketId,
    /// Its name, or else its id.
    pub(crate) label: String,
    pub(crate) has_name: bool,
    /// Whether its newest record is intact. A store serves no bucket without that.
    pub(crate) is_served: bool,
}

/// The buckets with these labels, or all, in their order.
pub(crate) fn select(disks: &Disks, wanted: &[String]) -> Result<Vec<Bucket>> {
    let mut names: BTreeMap<BucketId, Option<String>> = disks
        .index
        .buckets()?
        .into_iter()
        .map(|id| (id, None))
        .collect();
    let mut served = BTreeSet::new();
    for register in disks.index.registers(BucketId::SYSTEM, BUCKET_PREFIX)? {
        let register = register?;
        // A bucket's id never changes, so an older record can stand in for a damaged one.
        let record = disks.values(&register).flatten().next();
        if let Some(id) = record.and_then(|it| bucket_id(&it.inline)) {
            let name = register.row.key.as_str().strip_prefix(BUCKET_PREFIX);
            names.insert(id, name.map(str::to_owned));
            served.extend(disks.newest(&register).map(|_| id));
        }
    }
    let bucket = |(id, name): (BucketId, Option<String>)| Bucket {
        id,
        has_name: name.is_some(),
        is_served: served.contains(&id),
        label: name.unwrap_or_else(|| id.to_string()),
    };
    let mut buckets: Vec<Bucket> = names.into_iter().map(bucket).collect();
    if let Some(unknown) = wanted
        .iter()
        .find(|name| buckets.iter().all(|it| it.label != **name))
    {
        return Err(ExtractError::Invalid(format!(
            "these disks know no bucket {unknown}: --list without --bucket shows what they hold"
        )));
    }
    buckets.retain(|it| wanted.is_empty() || wanted.contains(&it.label));
    buckets.sort_by(|one, other| one.label.cmp(&other.label));
    Ok(buckets)
}
