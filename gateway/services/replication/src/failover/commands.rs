//! The changes of role that an operator makes at one site: standing by, promoting, and clearing. Each is safe to repeat.

use crate::configure::{deletes_versions, with_rule};
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, SITE_REMOTE, StoredRemote, site_destination};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_admin_api::failover::{BucketRoleInfo, RoleChange};
use ringfort_admin_api::replication::{AddReplication, LinkAction};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, RoleState, Term};
use ringfort_s3::replication::{Replication, ReplicationDestination};
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a promotion tries to tell the other site.
const HINT_MAX: Duration = Duration::from_secs(1);
/// How many failed buckets an error names.
const FAILURES_SHOWN: usize = 10;
const NO_COPY: &str =
    "no Ringfort has replicated into the bucket: run this command at the site of its copy";
const NO_ROLES: &str = "the other store is no Ringfort, so it keeps no roles";

type Change<'a> = BoxFuture<'a, Result<(), ReplicationError>>;

/// Reads `REMOTE/BUCKET`, or `REMOTE` for the bucket there that the role names, or else the one of the same name.
fn named_peer(bucket: &Bucket, request: &RoleChange) -> Option<ReplicationDestination> {
    let text = request.peer.as_ref()?;
    let known = peer_of(bucket).filter(|it| it.remote == *text);
    Some(ReplicationDestination::parse(text).unwrap_or_else(|| {
        ReplicationDestination {
            remote: text.clone(),
            bucket: known
                .map_or(bucket.name.as_str(), |it| &it.bucket)
                .to_owned(),
        }
    }))
}

pub(super) fn peer_of(bucket: &Bucket) -> Option<&ReplicationDestination> {
    bucket.role.as_ref()?.peer.as_ref()
}

/// Whether the bucket's role names no other remote than the request does.
pub(super) fn is_meant(bucket: &Bucket, request: &RoleChange) -> bool {
    let both = Option::zip(peer_of(bucket), named_peer(bucket, request));
    both.is_none_or(|(peer, named)| peer.remote == named.remote)
}

pub(super) fn has_rule(bucket: &Bucket, destination: &ReplicationDestination) -> bool {
    let mut rules = bucket.settings.replication.iter();
    rules.any(|it| it.rules_to(destination).next().is_some())
}

/// The bucket's rules, with one for everything if none leads to `peer`.
pub(super) fn rules_with(
    bucket: &Bucket,
    peer: &ReplicationDestination,
) -> Result<Replication, ReplicationError> {
    match bucket.settings.replication.as_deref() {
        Some(rules) if has_rule(bucket, peer) => Ok(rules.clone()),
        _ => with_rule(bucket, peer, &AddReplication::default()),
    }
}

impl Replicator {
    /// Makes copies secondaries of the remote that the request names, after asking it.
    #[boxed]
    pub async fn stand_by(
        &self,
        request: &RoleChange,
    ) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let applies = |it: &Bucket| {
            it.has_replicas && it.role_state() != Some(RoleState::Primary) && is_meant(it, request)
        };
        let buckets = self.chosen(request, applies).await?;
        let changes = buckets
            .iter()
            .map(|it| self.stand_by_one(it, request).boxed());
        let changes = changes.collect();
        let roles = self.finish(&buckets, changes).await?;
        self.check_none_skipped(request).await?;
        Ok(roles)
    }

    /// Makes a bucket without a role a secondary without asking its peer, or deposes it if it may hold unsent changes. Any other stays
    /// as it is.
    #[boxed]
    pub async fn follow_peer(
        &self,
        bucket: &Bucket,
        peer: &ReplicationDestination,
        may_have_unsent: bool,
    ) -> Result<(), ReplicationError> {
        if bucket.role.is_some() {
            return Ok(());
        }
        let changed = self.change_role(bucket, |seat, current| match current.role {
            None => seat.stand_by(
                peer,
                Term::default(),
                may_have_unsent || has_rule(current, peer),
            ),
            Some(_) => current.role.clone(),
        });
        changed.await.map(drop)
    }

    /// Makes copies primaries. It needs nothing from the other site.
    #[boxed]
    pub async fn promote(
        &self,
        request: &RoleChange,
    ) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let is_of_site = request.peer.as_deref() == Some(SITE_REMOTE);
        let applies = |it: &Bucket| match it.role_state() {
            // The role of each of the paired site's copies names that site.
            _ if is_of_site && peer_of(it).is_none() => false,
            None => it.has_replicas,
            Some(state) => state != RoleState::Retired && is_meant(it, request),
        };
        let buckets = self.chosen(request, applies).await?;
        let changes = buckets
            .iter()
            .map(|it| self.promote_one(it, request).boxed());
        let changes = changes.collect();
        let roles = self.finish(&buckets, changes).await?;
        // If the old primary is alive, it should stop at once. Otherwise the job goes on trying.
        let hints = buckets.iter().map(|bucket| {
            async move {
                self.ask_partners(&self.same_bucket(bucket).await.ok()?)
                    .await
            }
            .boxed()
        });
        let hints = hints.collect();
        drop(timeout(HINT_MAX, run_all(hints)).await);
        self.check_none_skipped(request).await?;
        Ok(roles)
    }

    /// Removes the roles of buckets.
    #[boxed]
    pub async fn clear_roles(
        &self,
        request: &RoleChange,
    ) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let applies = |it: &Bucket| is_meant(it, request) && it.role.is_some();
        let buckets = self.chosen(request, applies).await?;
        let changes = buckets.iter().map(|it| self.clear_role(it).boxed());
        let changes = changes.collect();
        let roles = self.finish(&buckets, changes).await?;
        self.check_none_skipped(request).await?;
        Ok(roles)
    }

    /// Lets a bucket accept both writes and replicas again. Its rules to another Ringfort wake up.
    #[boxed]
    pub async fn clear_role(&self, bucket: &Bucket) -> Result<(), ReplicationError> {
        if bucket.role.is_none() {
            return Ok(());
        }
        self.end_retired_link(bucket).await?;
        let bucket = self.same_bucket(bucket).await?;
        self.prepare_way_back(&bucket, None).await?;
        self.change_role(&bucket, |_, _| None).await.map(drop)
    }

    #[boxed]
    async fn stand_by_one(
        &self,
        bucket: &Arc<Bucket>,
        request: &RoleChange,
    ) -> Result<(), ReplicationError> {
        let peer = named_peer(bucket, request);
        let peer = peer.ok_or_else(|| ReplicationError::invalid("name the leader's remote"))?;
        let sender = self.role_record(bucket).await?.sender;
        if !bucket.has_replicas && sender.is_none() && bucket.role.is_none() {
            return Err(ReplicationError::invalid(NO_COPY));
        }
        let standing = self.exchange(bucket, &peer, false).await?;
        let standing = standing.ok_or_else(|| ReplicationError::invalid(NO_ROLES))?;
        let is_primary = matches!(
            standing.state,
            None | Some(RoleState::Primary | RoleState::HandingOver)
        );
        // Another bucket may have had this name before the primary was rebuilt, but then this one has a role already.
        let is_stranger = bucket.role.is_none() && sender.is_some_and(|it| it.0 != standing.bucket);
        if !is_primary || is_stranger {
            return Err(ReplicationError::Invalid(format!(
                "{peer} is not the leader of this bucket: see `ringfort replication role` at both sites"
            )));
        }
        let changed = self.change_role(bucket, |seat, current| {
            seat.stand_by(&peer, standing.term, has_rule(current, &peer))
        });
        if !changed.await?.is_demoted() {
            let why = "the bucket is the leader: `ringfort replication failover` hands it over";
            return Err(ReplicationError::invalid(why));
        }
        Ok(())
    }

    #[boxed]
    async fn promote_one(
        &self,
        bucket: &Arc<Bucket>,
        request: &RoleChange,
    ) -> Result<(), ReplicationError> {
        if bucket.role_state() == Some(RoleState::Retired) {
            let why = "the bucket was handed over to another kind of store: `ringfort replication role --clear` opens it again";
            return Err(ReplicationError::invalid(why));
        }
        let record = self.role_record(bucket).await?;
        let is_replicated = bucket.has_replicas || bucket.settings.replication.is_some();
        if !is_replicated && record.sender.is_none() && bucket.role.is_none() {
            return Err(ReplicationError::invalid(NO_COPY));
        }
        let named = named_peer(bucket, request);
        if let Some(named) = named.as_ref().filter(|it| peer_of(bucket) != Some(it)) {
            self.remote(bucket, named).await?;
        }
        // Repeating a promotion must not bring back a link that the operator has removed since.
        let known = peer_of(bucket).filter(|_| bucket.is_demoted());
        let peer = named.as_ref().or(known);
        self.prepare_way_back(bucket, peer).await?;
        let promoted = self.change_role(bucket, |seat, _| {
            Some(seat.promote(record.heard_term, peer))
        });
        promoted.await.map(drop)
    }

    /// Readies the bucket's links before its role wakes them up, and adds one to `peer`. It does not contact that site, which may be lost.
    #[boxed]
    pub(super) async fn prepare_way_back(
        &self,
        bucket: &Bucket,
        peer: Option<&ReplicationDestination>,
    ) -> Result<(), ReplicationError> {
        let Some(peer) = peer else {
            let Some(rules) = bucket.settings.replication.as_deref() else {
                return Ok(());
            };
            return self.store_rules(bucket, Some(rules.clone())).await;
        };
        self.catalog.keep_versions(bucket).await?;
        self.note_writer(bucket, peer, true).await?;
        let bucket = self.same_bucket(bucket).await?;
        let mut rules = rules_with(&bucket, peer)?;
        // The pair's job would set this option only seconds later, and a deletion in between would never be sent.
        let remotes = self.catalog.definitions::<StoredRemote>();
        if *peer == site_destination(&bucket)
            && let Some((_, Ok(StoredRemote(remote)))) = remotes.inspect(SITE_REMOTE).await?
            && remote.allows_version_deletes != deletes_versions(&rules, peer)
        {
            let rule = AddReplication {
                version_deletes: remote.allows_version_deletes,
                ..AddReplication::default()
            };
            rules = with_rule(&bucket, peer, &rule)?;
        }
        self.store_rules(&bucket, Some(rules)).await
    }

    /// Removes the rules to a store that has taken over and keeps no role. If they woke up, they would meet its clients' work.
    #[boxed]
    pub(super) async fn end_retired_link(&self, bucket: &Bucket) -> Result<(), ReplicationError> {
        let is_retired = bucket.role_state() == Some(RoleState::Retired);
        let Some(peer) = peer_of(bucket).filter(|it| is_retired && has_rule(bucket, it)) else {
            return Ok(());
        };
        let peer = peer.to_string();
        self.change_links(bucket.name.as_str(), Some(&peer), LinkAction::Remove)
            .await
    }

    /// The bucket that a request names, or all to which it applies.
    pub(super) async fn chosen(
        &self,
        request: &RoleChange,
        applies: impl Fn(&Bucket) -> bool + Send,
    ) -> Result<Vec<Arc<Bucket>>, ReplicationError> {
        let names_bucket = request.peer.as_ref().is_some_and(|it| it.contains('/'));
        match (&request.bucket, request.all) {
            (Some(name), false) => {
                let bucket = self.bucket(name).await?;
                bucket.check_open().map_err(OperationError::from)?;
                Ok(vec![bucket])
            }
            (None, true) if names_bucket => Err(ReplicationError::invalid(
                "for all buckets, name the other site as REMOTE, without a bucket",
            )),
            (None, true) => {
                let mut buckets = self.catalog.list_buckets().await?;
                buckets.retain(|it| !it.is_closed() && applies(it));
                Ok(buckets)
            }
            _ => Err(ReplicationError::invalid("name either one bucket or all")),
        }
    }

    /// Fails if a change of all buckets has missed one. Call it last, so that a lost record holds up no other bucket.
    async fn check_none_skipped(&self, request: &RoleChange) -> Result<(), ReplicationError> {
        if request.all
            && let Some(why) = self.catalog.skipped_bucket_warning().await?
        {
            return Err(ReplicationError::Invalid(format!(
                "changed the others, but {why}"
            )));
        }
        Ok(())
    }

    /// Carries out a change for each bucket, and returns their roles.
    async fn finish(
        &self,
        buckets: &[Arc<Bucket>],
        changes: Vec<Change<'_>>,
    ) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        all_of(buckets, run_all(changes).await)?;
        let names = buckets.iter().map(|it| it.name.clone()).collect();
        self.roles_of(names).await
    }
}

/// The outcomes for some buckets, or an error that names those which have failed.
pub(super) fn all_of<T>(
    buckets: &[Arc<Bucket>],
    outcomes: Vec<Result<T, ReplicationError>>,
) -> Result<Vec<T>, ReplicationError> {
    let failures = buckets
        .iter()
        .zip(&outcomes)
        .filter_map(|(bucket, outcome)| {
            let error = outcome.as_ref().err()?;
            Some(format!("{}: {error}", bucket.name.as_str()))
        });
    let failures: Vec<_> = failures.collect();
    if failures.is_empty() || buckets.len() == 1 {
        return outcomes.into_iter().collect();
    }
    let (failed, all) = (failures.len(), buckets.len());
    let shown = failures[..failed.min(FAILURES_SHOWN)].join("; ");
    let why = format!(
        "{failed} of {all} buckets have failed; repeat the command once that is mended. {shown}"
    );
    let errors = outcomes.iter().filter_map(|it| it.as_ref().err());
    let steps = errors
        .take(FAILURES_SHOWN)
        .flat_map(ReplicationError::steps);
    Err(ReplicationError::Unready(why, steps.cloned().collect()))
}
