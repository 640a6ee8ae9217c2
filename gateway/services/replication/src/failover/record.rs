//! Stores what the other site has reported about a bucket, and describes the bucket's role to operators. The reports change too
//! often to be kept in the bucket's record.

use super::decide::Seat;
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, incarnation};
use futures_util::FutureExt as _;
use ringfort_admin_api::failover::{BucketRoleInfo, BucketRoleKind, UnsentCount};
use ringfort_catalog::{Bucket, BucketRole, RoleState, Term};
use ringfort_s3::names::BucketName;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The folder of these records. Each is named after its bucket.
pub(super) const ROLES: &str = "role/";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoleRecord {
    /// What was heard before a recovery, or by an earlier bucket with this name, counts for nothing.
    incarnation: String,
    /// The highest term that another site has claimed. Nothing vouches for it.
    pub(super) heard_term: Term,
    /// The bucket that has last reported on its link to this one, and when.
    pub(super) sender: Option<(BucketId, u64)>,
    pub(super) coverage: Option<Coverage>,
    pub(super) scan: Option<UnsentScan>,
}

/// How much of the sender's bucket is here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Coverage {
    pub(super) before_ms: u64,
    pub(super) is_partial: bool,
}

/// The count of what a deposed bucket never sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UnsentScan {
    /// In any other term it starts again.
    pub(super) term: Term,
    pub(super) after: Option<String>,
    pub(super) count: UnsentCount,
}

#[cfg(test)]
ringfort_pins::pin!("replication-role-record", types: [RoleRecord]);

impl RoleRecord {
    pub(super) fn scan_of(&self, term: Term) -> UnsentScan {
        let scan = self.scan.clone().filter(|it| it.term == term);
        scan.unwrap_or(UnsentScan {
            term,
            ..UnsentScan::default()
        })
    }

    fn describe(&self, bucket: &Bucket, now_ms: u64) -> BucketRoleInfo {
        let (role, term) = (bucket.role.as_ref(), bucket.term());
        let kind = match bucket.role_state() {
            None => BucketRoleKind::Copy,
            Some(RoleState::Primary) => BucketRoleKind::Primary,
            Some(RoleState::HandingOver) => BucketRoleKind::HandingOver,
            Some(RoleState::Secondary) => BucketRoleKind::Secondary,
            Some(RoleState::Deposed) => BucketRoleKind::Deposed,
            Some(RoleState::Retired) => BucketRoleKind::Retired,
        };
        let since_ms = role.map(|it| it.since_ms);
        let heard_ms = self.sender.map(|it| it.1).max(since_ms);
        BucketRoleInfo {
            bucket: bucket.name.as_str().to_owned(),
            role: kind,
            term: term.number,
            peer: role
                .and_then(|it| it.peer.as_ref())
                .map(ToString::to_string),
            since_ms,
            complete_before_ms: self.coverage.map(|it| it.before_ms),
            is_partial: self.coverage.is_some_and(|it| it.is_partial),
            silent_ms: heard_ms
                .filter(|_| role.is_none() || bucket.is_demoted())
                .map(|it| now_ms.saturating_sub(it)),
            is_contested: kind == BucketRoleKind::Primary && self.heard_term > term,
            unsent: (kind == BucketRoleKind::Deposed).then(|| self.scan_of(term).count),
        }
    }
}

fn register(name: &BucketName) -> String {
    format!("{ROLES}{}", name.as_str())
}

impl Replicator {
    /// The buckets that have a role, or that another Ringfort has reported on.
    #[boxed]
    pub async fn roles(&self) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let names = self.catalog.replication_records(ROLES).await?;
        let names = names.iter().filter_map(|it| BucketName::parse(it).ok());
        self.roles_of(names.collect()).await
    }

    /// The same for some buckets.
    #[boxed]
    pub(super) async fn roles_of(
        &self,
        names: Vec<BucketName>,
    ) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let is_rolled_back = match self.gate.as_ref().filter(|_| !names.is_empty()) {
            Some(gate) => gate.peer_revision().await?.is_none(),
            None => false,
        };
        let reads = names.into_iter().map(|name| {
            async move {
                let Some(bucket) = self.catalog.bucket_fresh(&name).await? else {
                    return Ok(None);
                };
                let mut record = self.role_record(&bucket).await?;
                // The recorded time may cover versions that the rollback has lost.
                record
                    .coverage
                    .take_if(|_| is_rolled_back && bucket.follows_site());
                let is_shown = bucket.role.is_some() || record.sender.is_some();
                Ok::<_, ReplicationError>(is_shown.then(|| record.describe(&bucket, self.now_ms())))
            }
            .boxed()
        });
        let reads = reads.collect();
        let found = run_all(reads).await.into_iter();
        found.filter_map(Result::transpose).collect()
    }

    /// The time before which a copy lacks no write of its source, if that is known.
    #[boxed]
    pub async fn complete_before_ms(&self, bucket: &Bucket) -> Option<u64> {
        let record = bucket.is_copy().then(|| self.role_record(bucket))?.await;
        let record = record.inspect_err(|error| tracing::warn!(%error, "cannot read a role"));
        Some(record.ok()?.coverage.filter(|it| !it.is_partial)?.before_ms)
    }

    pub(super) async fn role_record(
        &self,
        bucket: &Bucket,
    ) -> Result<RoleRecord, ReplicationError> {
        let register = register(&bucket.name);
        let record = self.catalog.replication_record::<RoleRecord>(&register);
        let (record, current) = (record.await?, incarnation(&self.catalog, bucket));
        Ok(record
            .filter(|it| it.incarnation == current)
            .unwrap_or_default())
    }

    /// Changes a bucket's record, which it creates if necessary. `change` may be called several times.
    pub(super) async fn update_role_record(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut RoleRecord) + Send + Sync,
    ) -> Result<(), ReplicationError> {
        let (register, current) = (register(&bucket.name), incarnation(&self.catalog, bucket));
        let change = |slot: &mut Option<RoleRecord>| {
            slot.take_if(|it| it.incarnation != current);
            change(slot.get_or_insert_with(|| RoleRecord {
                incarnation: current.clone(),
                ..RoleRecord::default()
            }));
        };
        let updated = self.catalog.update_replication_record(&register, change);
        Ok(updated.await?)
    }

    /// Removes the record of a bucket that is gone. A new bucket with its name keeps a record that it has written meanwhile.
    pub(super) async fn forget_role(&self, name: &BucketName) -> Result<(), ReplicationError> {
        let register = register(name);
        let old = self.catalog.replication_record::<RoleRecord>(&register);
        let old = old.await?;
        if old.is_some() && self.catalog.bucket_fresh(name).await?.is_none() {
            let remove = |slot: &mut Option<RoleRecord>| {
                slot.take_if(|it| Some(&*it) == old.as_ref());
            };
            let removed = self.catalog.update_replication_record(&register, remove);
            removed.await?;
        }
        Ok(())
    }

    /// Changes a bucket's role, and returns the bucket as it is afterwards. The record comes first, because gateways find roles by it.
    pub(super) async fn change_role(
        &self,
        bucket: &Bucket,
        decide: impl Fn(Seat<'_>, &Bucket) -> Option<BucketRole> + Send + Sync,
    ) -> Result<Arc<Bucket>, ReplicationError> {
        self.update_role_record(bucket, |_| ()).await?;
        let decide = |current: &Bucket| decide(self.seat(current), current);
        let changed = self.catalog.change_bucket_role(bucket, decide).await?;
        if changed.role_state() != bucket.role_state() {
            let (name, role) = (bucket.name.as_str(), changed.role_state());
            tracing::info!(
                bucket = name,
                ?role,
                term = changed.term().number,
                "a bucket's role has changed"
            );
        }
        Ok(changed)
    }

    pub(super) fn seat<'a>(&self, bucket: &'a Bucket) -> Seat<'a> {
        Seat {
            id: bucket.reference.id,
            role: bucket.role.as_ref(),
            now_ms: self.now_ms(),
        }
    }
}
