//! What every gateway does about roles in the background. All of it is safe to do twice, so it needs no lease.

use super::record::ROLES;
use crate::state::record::{LINKS, LinkName};
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use ringfort_catalog::{Bucket, CachedPoll, RoleState};
use ringfort_jobs::report;
use ringfort_s3::names::BucketName;
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ROUND_EVERY: Duration = Duration::from_secs(5);
/// How many buckets a quiet round looks at. So idle links cost the same, however many there are.
const BUCKETS_MAX: usize = 32;
/// A fence that is older has lost its command.
const FENCE_MAX: Duration = Duration::from_secs(60);
/// How long a round counts unsent changes.
const SCAN_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Rounds {
    buckets: CachedPoll<Vec<BucketName>>,
    /// Where the next round begins.
    offset: usize,
    /// Otherwise the next round looks at all buckets: a site that has just started, or seen one switch, may have missed many.
    is_quiet: bool,
    /// The date of each fence, and when this gateway first saw it. So a wrong clock lifts none.
    fences: BTreeMap<BucketName, (u64, Instant)>,
}

impl Replicator {
    /// Never returns.
    #[boxed]
    pub(crate) async fn watch_roles(&self) {
        let (mut rounds, pulse) = (Rounds::default(), Pulse::new(self.now_ms()));
        loop {
            if let Err(error) = self.role_round(&mut rounds).await {
                // The survey of links reads the same registers, and reports that.
                tracing::debug!(%error, "cannot look at the roles of buckets");
            }
            pulse.wait(ROUND_EVERY).await;
        }
    }

    #[boxed]
    async fn buckets_with_partners(&self) -> Result<Vec<BucketName>, ReplicationError> {
        let links = self.catalog.replication_records(LINKS).await?;
        let roles = self.catalog.replication_records(ROLES).await?;
        let links = links
            .iter()
            .filter_map(|it| Some(LinkName::parse(it)?.bucket));
        let roles = roles.iter().filter_map(|it| BucketName::parse(it).ok());
        Ok(Vec::from_iter(links.chain(roles).collect::<BTreeSet<_>>()))
    }

    async fn role_round(&self, rounds: &mut Rounds) -> Result<(), ReplicationError> {
        let mut names = rounds
            .buckets
            .get(&self.catalog, self.buckets_with_partners())
            .await?;
        if rounds.is_quiet && names.len() > BUCKETS_MAX {
            rounds.offset = (rounds.offset + BUCKETS_MAX) % names.len();
            names.rotate_left(rounds.offset);
            names.truncate(BUCKETS_MAX);
        }
        let looks = names.iter().map(|name| self.look_at_role(name).boxed());
        let looks = looks.collect();
        let (mut is_quiet, mut fences, mut deposed) = (true, BTreeMap::new(), Vec::new());
        for outcome in run_all(looks).await {
            let Some((bucket, has_changed)) = outcome.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot look at the role of a bucket");
                None
            }) else {
                continue;
            };
            is_quiet &= !has_changed;
            match bucket.role.as_ref().map(|it| (it.state, it.since_ms)) {
                Some((RoleState::HandingOver, since_ms)) => {
                    let known = rounds
                        .fences
                        .get(&bucket.name)
                        .filter(|it| it.0 == since_ms);
                    let seen = known.map_or_else(Instant::now, |it| it.1);
                    if seen.elapsed() >= FENCE_MAX
                        && let Err(error) = self.lift_fence(&bucket).await
                    {
                        report::error(format_args!("bucket {}: {error}", bucket.name));
                    }
                    fences.insert(bucket.name.clone(), (since_ms, seen));
                }
                Some((RoleState::Deposed, _)) => deposed.push(bucket),
                _ => {}
            }
        }
        (rounds.is_quiet, rounds.fences) = (is_quiet && fences.is_empty(), fences);
        let end = Instant::now() + SCAN_MAX;
        let scans = deposed.iter().map(|it| self.count_unsent(it, end).boxed());
        let scans = scans.collect();
        run_all(scans).await.into_iter().collect()
    }

    /// Returns the bucket after an exchange with its partners, and whether that has changed its role.
    #[boxed]
    async fn look_at_role(
        &self,
        name: &BucketName,
    ) -> Result<Option<(Arc<Bucket>, bool)>, ReplicationError> {
        let Some(before) = self.catalog.bucket_fresh(name).await? else {
            self.forget_role(name).await?;
            return Ok(None);
        };
        self.ask_partners(&before).await;
        let after = self.same_bucket(&before).await?;
        let has_changed = after.role != before.role;
        Ok(Some((after, has_changed)))
    }
}
