//! What an operator must know before a recovery merges damaged copies (docs/internals/design/restores.md).

use super::{Recoverer, RecoveryForecast};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, NodeId, PartitionId, Shard};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::{Fate, merge_obstacles};
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_types::catalog::KEY_PREFIX;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{FetchRowsRequest, LeafSet, ScanRowsRequest};
use std::collections::{BTreeMap, BTreeSet};

const ROWS_A_PAGE: u16 = 1_000;

/// The highest ballot of each access key's register, and whether the key may exist at that ballot.
type NewestKeys = BTreeMap<String, (Ballot, bool)>;

impl RecoveryForecast {
    /// The partitions that continue with the copies of damaged disks.
    pub fn salvaged(&self) -> impl Iterator<Item = PartitionId> {
        let fates = (0..).map(PartitionId).zip(&self.recovery.fates);
        fates.filter_map(|(partition, fate)| (*fate == Fate::Salvaged).then_some(partition))
    }

    /// What the damage may have cost in those partitions.
    pub fn salvage_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.salvaged().next().is_some() {
            warnings.push("data that only damaged records held is LOST: `ringfort verify --objects` names the objects that lack a part");
        }
        if self
            .salvaged()
            .any(|it| it.0 < self.base.standard_partitions())
        {
            warnings.extend([
                "the keys of damaged records may roll back to an older value, vanish, or return after their deletion, and \
                 Ringfort cannot name them",
                "object locks may roll back too: set recent retentions and legal holds again",
            ]);
        }
        if self.salvages_catalog() {
            warnings.extend([
                "buckets, policies and access keys may roll back, so a revoked key may work again: check `ringfort key list` \
                 afterwards, and each bucket's versioning and other settings",
                "a whole bucket may vanish, which `doctor` reports afterwards unless the bucket was empty. Its objects stay \
                 on the disks, and `ringfort extract` saves them under the bucket's id",
            ]);
        }
        warnings.into_iter().map(str::to_owned).collect()
    }

    fn catalog(&self) -> PartitionId {
        partition_of_shard(
            BucketId::SYSTEM.0,
            Shard(0),
            self.base.standard_partitions(),
        )
    }

    fn salvages_catalog(&self) -> bool {
        let catalog = self.catalog();
        self.salvaged().any(|it| it == catalog)
    }

    fn members_of(&self, partition: PartitionId) -> Vec<Replica> {
        let rule = self.recovery.layout.rule(partition);
        rule.map(|it| it.members()).unwrap_or_default()
    }
}

impl Recoverer {
    /// Adds a salvage's obstacles and access keys to a forecast. `confirmed` lists the disks that have said what they have lost.
    pub(super) async fn preview_salvage(
        &self,
        forecast: &mut RecoveryForecast,
        confirmed: &BTreeSet<DiskId>,
    ) {
        let absent = merge_obstacles(&forecast.loss, &forecast.recovery);
        forecast.obstacles.extend(absent);
        for disk in &forecast.recovery.merging_disks() & &forecast.loss.serving {
            if forecast.is_by_control && !confirmed.contains(&disk) {
                let why = format!("disk {disk} is still starting: try again in a moment");
                forecast.obstacles.push(why);
            }
        }
        if !forecast.obstacles.is_empty() || !forecast.salvages_catalog() {
            return;
        }

        let catalog = forecast.catalog();
        let mut newest = NewestKeys::new();
        for Replica { disk, .. } in forecast.members_of(catalog) {
            if let Some(node) = forecast.base.node_of(disk)
                && let Err(error) = self.read_keys(node.id, disk, catalog, &mut newest).await
            {
                let why = format!("disk {disk} cannot list its access keys ({error}): try again");
                forecast.obstacles.push(why);
            }
        }
        newest.retain(|_, (_, may_exist)| *may_exist);
        forecast.access_keys = newest.into_keys().collect();
    }

    /// Adds one disk's access keys to `newest`. It reads the disk directly, because the catalog has no quorum.
    async fn read_keys(
        &self,
        node: NodeId,
        disk: DiskId,
        partition: PartitionId,
        newest: &mut NewestKeys,
    ) -> Result<(), CallError> {
        let to = Replica {
            disk,
            joined: ANY_EPOCH,
        };
        let id_of = |row: &RowKey| {
            let id = row.key.as_str().strip_prefix(KEY_PREFIX)?;
            (row.bucket == BucketId::SYSTEM).then(|| id.to_owned())
        };

        let mut after = ObjectKey::parse(KEY_PREFIX).map(|it| RowKey::object(BucketId::SYSTEM, it));
        while after.as_ref().and_then(id_of).is_some() {
            let wanted = vec![LeafSet {
                to,
                partition,
                epoch: ANY_EPOCH,
                leaves: u32::MAX,
            }];
            let request = ScanRowsRequest {
                wanted,
                after,
                limit: ROWS_A_PAGE,
            };
            let page = self.ask(node, request).await?;
            for (key, _, ballot) in page.rows {
                let is_newer = |id: &String| newest.get(id).is_none_or(|it| it.0 < ballot);
                let Some(id) = id_of(&key).filter(is_newer) else {
                    continue;
                };
                let rows = vec![(to, partition, ANY_EPOCH, key)];
                let row = self.ask(node, FetchRowsRequest { rows }).await?.rows.pop();
                // List an unreadable key too, because another disk may hold a whole copy.
                let state = row
                    .flatten()
                    .and_then(|it| KeyState::decode(&it.state).ok());
                newest.insert(id, (ballot, state.is_none_or(|it| it.head.is_some())));
            }
            after = page.examined;
        }
        Ok(())
    }
}
