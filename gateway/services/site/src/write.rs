//! Prepares and commits a follower's changes.

use crate::inventory::{Item, bucket_of, digest, is_check, is_linked};
use crate::plan::{kind_of, replaces_change};
use crate::record::Pair;
use crate::work::{Change, Work, Written};
use crate::{SiteError, Sites};
use ringfort_admin_api::replication::LinkAction;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::audit::{AuditEvent, AuditLog};
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_catalog::{
    Bucket, BucketAccess, CatalogError, IdentityRecord, MirrorWrite, RoleState, SITE_KEY_ID,
};
use ringfort_coordinator::{AfterVersion, VersionQuery};
use ringfort_replication::site_destination;
use ringfort_s3::names::BucketName;
use ringfort_wire::message::After;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// A change that is ready to be made.
pub(crate) enum Step<'a> {
    /// There is nothing to write.
    Over(Written),
    Identity(MirrorWrite, Written),
    /// With the role that the bucket gets, unless it has one.
    Bucket(MirrorWrite, Written, Option<RoleState>),
    /// Closes a bucket, and deletes it if it is empty, or else moves it aside. With whether the leader has another of that name.
    Retire(MirrorWrite, Arc<Bucket>, bool),
    Settings(&'a str, u64),
}

impl Sites {
    /// Prepares a change, or refuses it if this site's record is damaged.
    pub(crate) async fn prepare<'a>(
        &self,
        pair: &Pair,
        change: Change<'a>,
        work: &Work<'_>,
    ) -> Result<Step<'a>, SiteError> {
        match self.prepare_write(pair, change, work).await {
            Err(SiteError::Catalog(error)) if error.damage().is_some() => Ok(Step::Over(
                Written::Partly(change.facts.agreed, error.to_string()),
            )),
            step => step,
        }
    }

    async fn prepare_write<'a>(
        &self,
        pair: &Pair,
        change: Change<'a>,
        work: &Work<'_>,
    ) -> Result<Step<'a>, SiteError> {
        let (name, digest) = (change.name, change.facts.leader.map_or(0, |it| it.digest));
        let bucket = bucket_of(name).map(|_| bucket_name(name)).transpose()?;
        Ok(match (bucket, change.item) {
            (None, None) => Step::Identity(
                self.catalog.prepare_identity(name, None).await?,
                Written::Removed,
            ),
            (None, Some(Item::Identity(bytes))) => {
                let mut record = IdentityRecord::parse(name, bytes.clone())?;
                refuse_operators(&record.account)?;
                if is_check(name) {
                    self.catalog
                        .adopt_check(&mut record, &work.differing_users())
                        .await?;
                }
                if kind_of(name) == "user" && change.facts.follower.is_none() {
                    for former in &work.disabled {
                        let former = self.catalog.identity_record(former).await?;
                        former.inspect(|it| record.disable_if_same(it));
                    }
                }
                let record = self.keep_rotation(pair, change, record).await?;
                let write = self.catalog.prepare_identity(name, Some(&record)).await?;
                Step::Identity(write, Written::Copied(digest))
            }
            (Some(bucket), None) => match self.catalog.bucket_fresh(&bucket).await? {
                Some(found) => {
                    Step::Retire(self.catalog.prepare_closing(&found).await?, found, false)
                }
                None => Step::Over(Written::Removed),
            },
            (Some(bucket), Some(Item::Bucket(access, shards))) => {
                refuse_operators(&access.owner)?;
                self.prepare_bucket(change, &bucket, access, *shards)
                    .await?
            }
            (Some(_), Some(Item::Settings(settings))) => Step::Settings(settings, digest),
            _ => return Err(SiteError::Invalid(format!("{name:?} is of another kind"))),
        })
    }

    /// If the leader has edited a key whose secret was replaced only here, the edit arrives without the old secret.
    async fn keep_rotation(
        &self,
        pair: &Pair,
        change: Change<'_>,
        offered: IdentityRecord,
    ) -> Result<IdentityRecord, SiteError> {
        if kind_of(change.name) == "key"
            && replaces_change(change.facts)
            && let Some(own) = self.catalog.identity_record(change.name).await?
            && let Some(unrotated) = own.with_secret_of(&offered)
            && change.facts.agreed == Some(digest(&pair.secret, &unrotated.bytes))
        {
            return Ok(offered.with_secret_of(&own).unwrap_or(offered));
        }
        Ok(offered)
    }

    async fn prepare_bucket<'a>(
        &self,
        change: Change<'a>,
        name: &BucketName,
        access: &BucketAccess,
        shards: u16,
    ) -> Result<Step<'a>, SiteError> {
        let (digest, was_followed) = (
            change.facts.leader.map_or(0, |it| it.digest),
            change.facts.agreed.is_some(),
        );
        let Some((found, own)) = self.catalog.bucket_access(name).await? else {
            let write = self
                .catalog
                .prepare_bucket((name, None), access, shards, false)
                .await?;
            let role = Some(RoleState::Secondary);
            return Ok(Step::Bucket(write, Written::Created(digest), role));
        };
        let is_copy = own.origin == access.origin;
        if own.owner == access.owner && (is_copy || change.may_adopt) {
            let place = (name, Some(found.reference.id));
            let write = self
                .catalog
                .prepare_bucket(place, access, shards, !was_followed)
                .await?;
            // A copy without a role has accepted writes, which the leader may lack.
            let role = Some(match is_copy {
                true => RoleState::Deposed,
                false => RoleState::Secondary,
            });
            return Ok(match is_copy && was_followed {
                // An old leader's bucket learns its role through its link, which also finds what it never sent.
                true => Step::Bucket(
                    write,
                    Written::Copied(digest),
                    role.filter(|_| !is_linked(&found)),
                ),
                false => Step::Bucket(write, Written::Created(digest), role),
            });
        }
        // Its objects must not appear in the new bucket, under another policy or owner.
        Ok(match was_followed || self.is_empty(&found).await? {
            true => Step::Retire(self.catalog.prepare_closing(&found).await?, found, true),
            false => Step::Over(Written::Conflict),
        })
    }

    pub(crate) async fn commit(
        &self,
        pair: &Pair,
        name: &str,
        step: Step<'_>,
    ) -> Result<Written, SiteError> {
        let written = match step {
            Step::Over(written) => return Ok(written),
            Step::Identity(write, written) => {
                self.catalog.commit_mirrored(write).await?;
                written
            }
            Step::Bucket(write, written, role) => {
                self.catalog.commit_mirrored(write).await?;
                if let Some(role) = role {
                    let bucket = self.catalog.bucket_fresh(&bucket_name(name)?).await?;
                    let bucket = bucket.ok_or(CatalogError::Busy)?;
                    self.replicator
                        .follow_peer(
                            &bucket,
                            &site_destination(&bucket),
                            role == RoleState::Deposed,
                        )
                        .await?;
                }
                written
            }
            Step::Retire(write, bucket, is_replaced) => {
                self.close(write, &bucket.name).await?;
                let deleted = match bucket.snapshots.list.is_empty() {
                    true => self.catalog.delete_bucket(&bucket).await,
                    false => Err(CatalogError::BucketNotEmpty),
                };
                let has_moved = deleted == Err(CatalogError::BucketNotEmpty)
                    && self.settle_copy(bucket.name.as_str()).await;
                match (deleted, is_replaced) {
                    (Ok(()), true) => Written::MadeRoom,
                    (Ok(()), false) => Written::Removed,
                    _ if has_moved => Written::MadeRoom,
                    (Err(CatalogError::BucketNotEmpty), true) => Written::Conflict,
                    (Err(CatalogError::BucketNotEmpty), false) => Written::Closed,
                    (Err(error), _) => return Err(error.into()),
                }
            }
            Step::Settings(settings, digest) => {
                // Settings take several writes, which no fence stops. So they check their turn as late as they can.
                self.in_turn(&pair.pairing, |_| {}).await?;
                let refusals = self.apply_settings(&bucket_name(name)?, settings).await?;
                let now = self
                    .read_item(&pair.secret, name)
                    .await?
                    .map(|it| it.entry.digest);
                match (now == Some(digest), refusals) {
                    (true, None) => Written::Copied(digest),
                    (_, Some(why)) => Written::Partly(now, why),
                    (false, None) => {
                        Written::Partly(now, "they read differently at the follower".to_owned())
                    }
                }
            }
        };
        audit(self.catalog.audit_log(), name, &written);
        Ok(written)
    }

    /// Commits the write that closes a bucket to clients, and ends its part in the pair.
    pub(crate) async fn close(
        &self,
        closing: MirrorWrite,
        name: &BucketName,
    ) -> Result<(), SiteError> {
        self.catalog.commit_mirrored(closing).await?;
        self.release(name).await
    }

    /// Ends a bucket's link to the other site, and the role that names it.
    #[boxed]
    pub(crate) async fn release(&self, name: &BucketName) -> Result<(), SiteError> {
        let Some(bucket) = self.catalog.bucket_fresh(name).await? else {
            return Ok(());
        };
        let destination = site_destination(&bucket);
        if is_linked(&bucket) {
            let named = destination.to_string();
            let removed =
                self.replicator
                    .change_links(name.as_str(), Some(&named), LinkAction::Remove);
            removed.await?;
        }
        if bucket
            .role
            .as_ref()
            .is_some_and(|it| it.peer.as_ref() == Some(&destination))
        {
            self.replicator.clear_role(&bucket).await?;
        }
        Ok(())
    }

    /// Whether the bucket has no version and no snapshot. Only a deletion checks that for certain.
    pub(crate) async fn is_empty(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        let query = VersionQuery {
            prefix: String::new(),
            after: AfterVersion::Key(After::Start),
            delimiter: None,
            limit: 1,
        };
        let page = self
            .catalog
            .coordinator()
            .list_versions(bucket.reference, &query)
            .await?;
        Ok(page.entries.is_empty() && page.next.is_none() && bucket.snapshots.list.is_empty())
    }
}

pub(crate) fn bucket_name(item: &str) -> Result<BucketName, SiteError> {
    BucketName::parse(bucket_of(item).unwrap_or_default())
        .map_err(|_| SiteError::Invalid(format!("{item:?} names no bucket")))
}

/// The leader decides who has access to buckets, but not who runs this cluster.
fn refuse_operators(account: &str) -> Result<(), SiteError> {
    match account == OPERATORS_ACCOUNT {
        true => Err(SiteError::invalid("the operators' account does not follow")),
        false => Ok(()),
    }
}

fn audit(log: &AuditLog, name: &str, written: &Written) {
    let value = match written {
        Written::Copied(_) if is_check(name) => return,
        Written::Copied(_) | Written::Created(_) => "copied",
        Written::Removed | Written::MadeRoom => "removed",
        Written::Closed | Written::Conflict => "closed",
        Written::Partly(..) => "partly copied",
    };
    let event = AuditEvent {
        by: SITE_KEY_ID,
        action: "FollowSite",
        what: name,
        value,
        ..AuditEvent::default()
    };
    log.record(&event);
}
