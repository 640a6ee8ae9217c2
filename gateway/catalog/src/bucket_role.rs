//! Which of two sites accepts writes to a bucket. A change raises the generation: once it is done, no write that was checked against
//! the old role succeeds. `ringfort-replication` decides when a role changes.

use crate::bucket_register::raising;
use crate::buckets::to_bucket;
use crate::model::bucket::{BucketRole, RoleState, Term};
use crate::paired_bucket::{LEADER_ENCRYPTION, LEADER_LOCK, SITE_REMOTE};
use crate::record::{BucketRecord, RecordError, read_extension};
use crate::{Bucket, Catalog, CatalogError};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_s3::replication::{ReplicaOperation, ReplicationDestination};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use std::sync::Arc;

const ROLE: Extension<BucketRole> = Extension::new(ExtensionTag::BUCKET_ROLE);
/// The date of the last role that a planned switch gave.
const HANDED_OVER: Extension<u64> = Extension::new(ExtensionTag::optional(141));
/// For how long after a planned switch clients are told to try again, while their load balancer or name server catches up.
const SWITCH_GRACE_MS: u64 = 60_000;

#[cfg(test)]
ringfort_pins::pin!("catalog-bucket-role", extensions: [ROLE, HANDED_OVER]);

/// The message of a write that a planned switch has refused. A stale bucket can cause it.
pub const SWITCHING: &str = "Please try again: the bucket is switching to another site.";
const READ_ONLY: &str = "The bucket is read-only at this site, because another site takes its writes. \
    Use that site's address; `ringfort replication role` names it.";
const PROMOTED: &str = "The bucket is the leader, so it accepts no replicas. \
    To replicate into it, first run `ringfort replication failover` or `ringfort replication role --clear` at its site.";

impl Bucket {
    /// The state of its role, if it has one.
    pub fn role_state(&self) -> Option<RoleState> {
        self.role.as_ref().map(|role| role.state)
    }

    /// The highest term that it knows.
    pub fn term(&self) -> Term {
        self.role.as_ref().map(|role| role.term).unwrap_or_default()
    }

    /// Whether its role lets clients write.
    pub fn accepts_writes(&self) -> bool {
        matches!(self.role_state(), None | Some(RoleState::Primary))
    }

    /// Whether another site has taken over. Its rules to that site then rest.
    pub fn is_demoted(&self) -> bool {
        !self.accepts_writes() && self.role_state() != Some(RoleState::HandingOver)
    }

    /// Whether its rules to this destination rest.
    pub fn follows(&self, destination: &ReplicationDestination) -> bool {
        let peer = self.role.as_ref().and_then(|role| role.peer.as_ref());
        self.is_demoted() && peer == Some(destination)
    }

    /// Whether it is the copy of a bucket at the paired site.
    pub fn follows_site(&self) -> bool {
        let peer = self.role.as_ref().and_then(|role| role.peer.as_ref());
        self.is_demoted() && peer.is_some_and(|it| it.remote == SITE_REMOTE)
    }

    fn is_switching(&self, now_ms: u64) -> bool {
        let is_recent = |then_ms: u64| then_ms.abs_diff(now_ms) < SWITCH_GRACE_MS;
        self.role_state() == Some(RoleState::HandingOver)
            || self.handed_over_ms.is_some_and(is_recent)
    }

    /// Whether lifecycle rules may act. They wait while the bucket may hold the only copy of a change that its successor needs.
    pub fn runs_lifecycle(&self) -> bool {
        let is_frozen = matches!(
            self.role_state(),
            Some(RoleState::HandingOver | RoleState::Deposed)
        );
        !self.is_closed() && !is_frozen
    }

    /// Checks that neither an import nor its role forbids an operation that writes. The role leaves its settings alone.
    ///
    /// # Errors
    /// `InvalidBucketState`; `SlowDown` during a planned switch, and for a minute after it.
    pub fn check_write(&self, operation: Operation, now_ms: u64) -> Result<(), S3Error> {
        self.check_open()?;
        let is_refused = operation.changes_versions() && !self.accepts_writes();
        let why = match operation {
            Operation::Replica(ReplicaOperation::Role) => return Ok(()),
            Operation::Replica(ReplicaOperation::List) if self.has_site_rule() => return Ok(()),
            Operation::Replica(_) if self.role.is_some() && !self.is_demoted() => PROMOTED,
            _ if is_refused && self.is_switching(now_ms) => {
                return Err(S3Error::with_message(ErrorCode::SlowDown, SWITCHING));
            }
            _ if is_refused => READ_ONLY,
            _ => return Ok(()),
        };
        Err(S3Error::with_message(ErrorCode::InvalidBucketState, why))
    }
}

impl BucketRecord {
    pub(super) fn role(&self) -> Result<Option<BucketRole>, RecordError> {
        read_extension(&self.extensions, ROLE, "its role")
    }

    pub(super) fn handed_over_ms(&self) -> Result<Option<u64>, RecordError> {
        let since_ms = self.role()?.map(|it| it.since_ms);
        let stored = read_extension(&self.extensions, HANDED_OVER, "its switch")?;
        Ok(stored.filter(|it| Some(*it) == since_ms))
    }

    pub(super) fn without_role(mut self) -> Self {
        self.extensions.set(HANDED_OVER, None);
        self.extensions.set(ROLE, None);
        self
    }
}

impl Catalog {
    /// Gives a bucket the role that `decide` derives from its current state, in one step. Returns the bucket as it is afterwards.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    pub async fn change_bucket_role(
        &self,
        bucket: &Bucket,
        decide: impl Fn(&Bucket) -> Option<BucketRole> + Send + Sync,
    ) -> Result<Arc<Bucket>, CatalogError> {
        self.change_rules(bucket, &|record| {
            let current = to_bucket(&bucket.name, record)?;
            let role = decide(&current);
            let mut next = raising(record);
            next.extensions.set(ROLE, role.as_ref());
            let has_grace = current.role_state() == Some(RoleState::HandingOver);
            let handed_over = role
                .as_ref()
                .filter(|it| has_grace && it.state == RoleState::Secondary);
            next.extensions
                .set(HANDED_OVER, handed_over.map(|it| &it.since_ms));
            if current.accepts_writes() && current.has_site_rule() {
                next.extensions.set(LEADER_LOCK, current.lock.as_ref());
                let encryption = current.settings.encryption.as_deref();
                let copied = encryption.map(|it| vec![it.clone()]);
                next.extensions.set(LEADER_ENCRYPTION, copied.as_ref());
            }
            Ok((role != current.role).then_some(next))
        })
        .await?;
        let current = self.bucket_fresh(&bucket.name).await?;
        current
            .filter(|it| it.reference.id == bucket.reference.id)
            .ok_or(CatalogError::NoSuchBucket)
    }
}
