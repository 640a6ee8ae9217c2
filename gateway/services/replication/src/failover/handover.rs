//! A planned switch: drain, fence, drain the rest, and hand over.
//!
//! Writes stop only once every bucket's copy is nearly up to date, and resume if the rest does not arrive. The handover is one write
//! to the bucket's record. Before it, the job lifts a fence that nobody attends to; after it, the secondary takes over by itself.

use super::commands::{all_of, is_meant, peer_of};
use super::exchange::sends_everything;
use super::refusal::refusal;
use crate::mirror::mend::is_about_damage;
use crate::mirror::remedies;
use crate::mirror::round::Delay;
use crate::state::record::{LinkName, to_position};
use crate::status::SurveyedLink;
use crate::tasks::run_all;
use crate::{Obstacle, ReplicationError, Replicator, SITE_REMOTE};
use futures_util::FutureExt as _;
use ringfort_admin_api::failover::{Handover, HandoverOutcome, RoleChange};
use ringfort_admin_api::feed::FeedPosition;
use ringfort_admin_api::replication::{Arrival, CheckedCopies};
use ringfort_admin_api::step::StepSite::Follower;
use ringfort_catalog::{Bucket, RoleState};
use ringfort_s3::replication::ReplicationDestination;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// A copy that catches up within this time is close enough to stop writes.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
/// How long writes wait for members that do not answer.
const SETTLE_MAX: Duration = Duration::from_secs(5);
/// How long writes wait for the rest.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// How long one try compares keys.
const COMPARE_MAX: Duration = Duration::from_secs(10);
/// How long a successor is asked again whether it has taken over.
const CONFIRM_MAX: Duration = Duration::from_secs(15);
const EXTRAS: &str = "the other site may show what it has kept, such as older versions that were erased or expired here, or changes of its own";
const UNSETTLED: &str = "not every node has answered in time, so a write that failed before the switch may appear later, and only at this site: once all nodes are up, run `ringfort replication unsent --all` here";
const POLL_EVERY: Duration = Duration::from_millis(50);

impl Replicator {
    /// Tries once to hand buckets over to their copies.
    #[boxed]
    pub async fn fail_over(&self, request: &RoleChange) -> Result<Handover, ReplicationError> {
        let applies = |it: &Bucket| match it.is_demoted() {
            true => is_meant(it, request),
            false => Self::select(it, request.peer.as_deref()).is_ok(),
        };
        let chosen = self.chosen(request, |_| true).await?;
        let (buckets, others): (Vec<_>, Vec<_>) = chosen
            .into_iter()
            .partition(|it| !request.all || applies(it));
        // A kept copy has no clients to switch.
        let staying = others
            .iter()
            .filter(|it| it.accepts_writes() && it.kept.is_none());
        let staying = staying.map(|it| it.name.as_str().to_owned()).collect();
        let (mut fenced_at, mut delay, mut warnings) = (None, None, Vec::new());
        if request.all {
            warnings.extend(self.catalog.skipped_bucket_warning().await?);
        }
        let leaving: Vec<_> = buckets
            .iter()
            .filter(|it| !it.is_demoted())
            .cloned()
            .collect();
        if !leaving.is_empty() {
            let peers = leaving.iter().map(|it| successor(it, request));
            let peers = all_of(&leaving, peers.collect())?;
            delay = self.prepare_all(&leaving, &peers, request).await?;
            if delay.is_none() {
                warnings.extend(self.warn_of_extras(&leaving, &peers));
                fenced_at = Some(Instant::now());
                let switch = self.switch_all(&leaving, &peers, request, &mut warnings);
                delay = switch.await?;
            }
        }
        if delay.is_none() {
            delay = self.confirm_all(buckets.clone()).await?;
        }
        let paused_ms =
            fenced_at.map(|it: Instant| it.elapsed().as_millis().try_into().unwrap_or(u64::MAX));
        let unrefused = |outcome, why| Handover {
            outcome,
            why,
            ..Handover::default()
        };
        let verdict = match delay {
            None => unrefused(HandoverOutcome::Done, None),
            Some(Delay::Waiting(why)) => unrefused(HandoverOutcome::Waiting, Some(why)),
            Some(Delay::Blocked(why)) => unrefused(HandoverOutcome::Blocked, Some(why)),
            Some(Delay::Refused(obstacles)) => refusal(request, &obstacles),
        };
        let names = buckets.iter().map(|it| it.name.clone()).collect();
        Ok(Handover {
            paused_ms,
            staying,
            warnings,
            roles: self.roles_of(names).await?,
            ..verdict
        })
    }

    /// Names the buckets in which the comparison with the paired site has let extra versions pass.
    fn warn_of_extras(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
    ) -> Option<String> {
        let (rounds, mut names) = (self.rounds.lock(), Vec::new());
        for (bucket, peer) in buckets.iter().zip(peers) {
            let round = rounds.get(&LinkName::new(bucket, peer));
            if round.is_some_and(|it| it.has_extras) {
                names.push(bucket.name.as_str());
            }
        }
        (!names.is_empty()).then(|| format!("{}: {EXTRAS}", names.join(", ")))
    }

    /// Everything that can be done while clients still write.
    #[boxed]
    async fn prepare_all(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
        request: &RoleChange,
    ) -> Result<Option<Delay>, ReplicationError> {
        let tasks = buckets.iter().zip(peers);
        let tasks = tasks.map(|(bucket, peer)| self.prepare(bucket, peer, request).boxed());
        let tasks = tasks.collect();
        let outcomes = all_of(buckets, run_all(tasks).await)?;
        if let Some(delay) = outcomes.into_iter().flatten().reduce(Delay::and) {
            return Ok(Some(delay));
        }
        let end = Instant::now() + COMPARE_MAX;
        if let Some(delay) = self.compare_all(buckets, peers, request, Some(end)).await? {
            return Ok(Some(delay));
        }
        // The checks have taken a while.
        let behind = self
            .drain_all(buckets, peers, CATCH_UP_MAX, request)
            .await?;
        Ok(behind.map(Delay::Waiting))
    }

    /// Continues the round of each bucket that goes to the paired site.
    #[boxed]
    async fn compare_all(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
        request: &RoleChange,
        end: Option<Instant>,
    ) -> Result<Option<Delay>, ReplicationError> {
        let rounds = buckets.iter().zip(peers).map(|(bucket, peer)| {
            async move {
                if peer.remote != SITE_REMOTE || request.waives(&bucket.owner) {
                    return Ok::<_, ReplicationError>(None);
                }
                let delay = self
                    .continue_round(&self.survey_link(bucket, peer).await?, end)
                    .await?;
                let info = self.survey_link(bucket, peer).await?.info;
                Ok(delay.or(info.is_blocked().then(|| Delay::Blocked(info.sentence()))))
            }
            .boxed()
        });
        let rounds = rounds.collect();
        let delays = all_of(buckets, run_all(rounds).await)?;
        Ok(delays.into_iter().flatten().reduce(Delay::and))
    }

    #[boxed]
    async fn prepare(
        &self,
        bucket: &Arc<Bucket>,
        peer: &ReplicationDestination,
        request: &RoleChange,
    ) -> Result<Option<Delay>, ReplicationError> {
        self.check_successor(bucket, peer).await?;
        let position = to_position(self.objects.feeds().barrier(bucket).await?);
        let end = Instant::now() + CATCH_UP_MAX;
        let wait = |end| self.await_sent(bucket, peer, position, end, request);
        let mut link = wait(end).await?;
        // A repair tries the failing keys again, and a waiver passes them once the rest is sent.
        let is_final = !link.info.is_mending() && !request.waives(&bucket.owner);
        let is_held = is_final && peer.remote == SITE_REMOTE && link.info.parked_keys > 0;
        if is_held && !self.has_parked_versions(&link.name).await? {
            let obstacle = self.lock_obstacle(&link).await?;
            return Ok(Some(Delay::Refused(vec![obstacle])));
        }
        let is_checked = link.info.has_sent(position);
        if is_checked {
            self.check_link(&link).await?;
            link = wait(Instant::now()).await?;
        }
        if let Some(evidence) = link.info.evidence.as_mut().filter(|_| request.force)
            && evidence.error.take_if(|it| is_about_damage(it)).is_some()
        {
            evidence.unchecked_ms = 0;
        }
        let cause = link
            .info
            .last_error()
            .map_or_default(|it| format!(": {it}"));
        let copies = CheckedCopies {
            position,
            is_checked,
            links: vec![link.info],
        };
        Ok(match copies.arrival() {
            Arrival::Confirmed => None,
            Arrival::Waiting(why) => Some(Delay::Waiting(why)),
            Arrival::Blocked(why) => Some(Delay::Blocked(why + &cause)),
        })
    }

    /// Fails if another Ringfort would not take over. Writes would then be refused at both sites.
    #[boxed]
    async fn check_successor(
        &self,
        bucket: &Arc<Bucket>,
        peer: &ReplicationDestination,
    ) -> Result<(), ReplicationError> {
        let Some(standing) = self.exchange(bucket, peer, true).await? else {
            let why = "the destination has become a Ringfort: try again once `ringfort replication show --wait` has passed";
            return match self.open_link(bucket, peer).await?.is_plain() {
                true => Ok(()),
                false => Err(ReplicationError::invalid(why)),
            };
        };
        let there = &peer.bucket;
        let (what, step) = match standing.state {
            Some(RoleState::Secondary) if standing.reached == Some(bucket.reference.id) => {
                return Ok(());
            }
            None => (
                "does not stand by",
                Follower.manual(format!("Define this site with `ringfort remote create`, and run `ringfort replication standby {there} --of REMOTE`.")),
            ),
            Some(RoleState::Secondary | RoleState::Retired) => (
                "does not reach this bucket as its leader",
                Follower.manual(format!("Mend what `ringfort replication role {there}` and `ringfort remote test` report.")),
            ),
            Some(RoleState::Deposed) => (
                "may hold changes that it never sent",
                Follower.run(format!("Run `ringfort replication unsent {there} --keep`, which lists them, and lets the switch bring them back. With --discard instead, it deletes them.")),
            ),
            Some(RoleState::Primary | RoleState::HandingOver) => (
                "is a leader too",
                Follower.manual("Compare `ringfort replication role` with this site's."),
            ),
        };
        Err(ReplicationError::Unready(
            format!("{peer} {what}"),
            vec![step],
        ))
    }

    /// The part during which writes stop. No bucket stays fenced: each is handed over, or accepts writes again.
    #[boxed]
    async fn switch_all(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
        request: &RoleChange,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Delay>, ReplicationError> {
        let outcome = self.fence_and_hand_over(buckets, peers, request, warnings);
        let outcome = outcome.await;
        if !matches!(outcome, Ok(None)) {
            warnings.clear();
            let lifts = buckets.iter().map(|it| self.lift_fence(it).boxed());
            let lifts = lifts.collect();
            all_of(buckets, run_all(lifts).await)?;
        }
        outcome
    }

    /// Returns why the switch has to be given up, if so.
    #[boxed]
    async fn fence_and_hand_over(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
        request: &RoleChange,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Delay>, ReplicationError> {
        let fences = buckets.iter().zip(peers);
        let fences = fences.map(|(bucket, peer)| {
            self.change_role(bucket, move |seat, _| seat.fence(peer))
                .boxed()
        });
        let fences = fences.collect();
        let fenced = all_of(buckets, run_all(fences).await)?;
        if !self.settle_all(&fenced).await {
            warnings.push(UNSETTLED.to_owned());
        }
        if let Some(behind) = self.drain_all(&fenced, peers, DRAIN_MAX, request).await? {
            return Ok(Some(Delay::Blocked(format!(
                "the last changes did not arrive in time, so writes go on here: {behind}"
            ))));
        }
        if let Some(delay) = self.compare_all(&fenced, peers, request, None).await? {
            return Ok(Some(delay));
        }
        let handovers = fenced.iter().zip(peers);
        let handovers = handovers.map(|(bucket, peer)| self.hand_over(bucket, peer).boxed());
        let handovers = handovers.collect();
        all_of(buckets, run_all(handovers).await)?;
        Ok(None)
    }

    /// Decides the writes that the fences have met half-way, or a repair could choose one after the drain. That needs every member.
    /// Nobody has acknowledged these writes, so a member that is down does not prevent the switch. Returns whether all are decided.
    #[boxed]
    async fn settle_all(&self, fenced: &[Arc<Bucket>]) -> bool {
        let end = Instant::now() + SETTLE_MAX;
        let settled = fenced.iter().map(|bucket| {
            async move {
                let settled = self.catalog.coordinator().settle_earlier_writes(bucket.reference);
                let error = match timeout_at(end, settled).await {
                    Ok(Ok(())) => return true,
                    Ok(Err(error)) => error.to_string(),
                    Err(elapsed) => elapsed.to_string(),
                };
                tracing::warn!(bucket = bucket.name.as_str(), %error, "cannot decide the half-done writes before a switch");
                false
            }
            .boxed()
        });
        let settled = settled.collect();
        !run_all(settled).await.contains(&false)
    }

    #[boxed]
    pub(super) async fn lift_fence(&self, bucket: &Bucket) -> Result<(), ReplicationError> {
        let lifted = self.change_role(bucket, |seat, _| seat.lift_fence());
        lifted.await.map(drop)
    }

    /// Waits until the links have sent everything that is acknowledged by now. Otherwise, describes one that has not.
    #[boxed]
    async fn drain_all(
        &self,
        buckets: &[Arc<Bucket>],
        peers: &[ReplicationDestination],
        patience: Duration,
        request: &RoleChange,
    ) -> Result<Option<String>, ReplicationError> {
        let feeds = self.objects.feeds();
        let barriers = buckets.iter().map(|bucket| {
            async move { Ok::<_, ReplicationError>(to_position(feeds.barrier(bucket).await?)) }
                .boxed()
        });
        let barriers = barriers.collect();
        let positions = all_of(buckets, run_all(barriers).await)?;
        let end = Instant::now() + patience;
        let waits = buckets.iter().zip(peers).zip(positions);
        let waits = waits.map(|((bucket, peer), position)| {
            async move {
                let link = self.await_sent(bucket, peer, position, end, request);
                let info = link.await?.info;
                Ok::<_, ReplicationError>((!info.has_sent(position)).then(|| info.sentence()))
            }
            .boxed()
        });
        let waits = waits.collect();
        let behind = all_of(buckets, run_all(waits).await)?;
        Ok(behind.into_iter().flatten().next())
    }

    /// `fenced` is the bucket as it was before its link was drained.
    #[boxed]
    async fn hand_over(
        &self,
        fenced: &Arc<Bucket>,
        peer: &ReplicationDestination,
    ) -> Result<(), ReplicationError> {
        let link = self.survey_link(fenced, peer).await?;
        let standing = self.exchange(fenced, peer, false).await?;
        let incarnation = standing.as_ref().map(|it| &it.incarnation);
        let is_ready = incarnation == link.record.progress.incarnation.as_ref()
            && standing
                .iter()
                .all(|it| it.state == Some(RoleState::Secondary))
            && fenced.role_state() == Some(RoleState::HandingOver)
            && sends_everything(fenced, peer);
        let successor = standing.map(|it| it.bucket);
        let changed = self.change_role(fenced, |seat, current| {
            // Under any other generation, the fence may have been lifted for a while, or the rules changed.
            match is_ready && current.reference.generation == fenced.reference.generation {
                true => Some(seat.hand_over(successor)),
                false => current.role.clone(),
            }
        });
        if !changed.await?.is_demoted() {
            let why = "the bucket or its copy has changed during the switch: try again";
            return Err(ReplicationError::invalid(why));
        }
        Ok(())
    }

    /// A successor takes over only once it has asked this site in turn, which may fail at first.
    #[boxed]
    async fn confirm_all(
        &self,
        mut buckets: Vec<Arc<Bucket>>,
    ) -> Result<Option<Delay>, ReplicationError> {
        let mut end = None;
        loop {
            let confirmations = buckets.iter().map(|it| self.confirm(it).boxed());
            let confirmations = confirmations.collect();
            let delays = all_of(&buckets, run_all(confirmations).await)?;
            let asked = buckets.into_iter().zip(&delays);
            buckets = asked.filter(|it| it.1.is_some()).map(|it| it.0).collect();
            if buckets.is_empty()
                || Instant::now() >= *end.get_or_insert(Instant::now() + CONFIRM_MAX)
            {
                return Ok(delays.into_iter().flatten().next());
            }
            sleep(POLL_EVERY * 10).await;
        }
    }

    /// Tells the successor of a bucket that has been handed over, and checks that it accepts writes.
    #[boxed]
    async fn confirm(&self, bucket: &Bucket) -> Result<Option<Delay>, ReplicationError> {
        let bucket = self.same_bucket(bucket).await?;
        let name = bucket.name.as_str();
        let (Some(RoleState::Secondary), Some(peer)) = (bucket.role_state(), peer_of(&bucket))
        else {
            if bucket.role_state() != Some(RoleState::Retired) {
                return Err(ReplicationError::Invalid(format!(
                    "a promotion has overtaken the switch: see `ringfort replication role {name}`"
                )));
            }
            self.end_retired_link(&bucket).await?;
            return Ok(None);
        };
        let why = match self.exchange(&bucket, peer, false).await {
            Ok(Some(standing)) if matches!(standing.state, None | Some(RoleState::Primary)) => {
                return Ok(None);
            }
            Ok(_) => "it is not the leader".to_owned(),
            Err(error) => error.to_string(),
        };
        Ok(Some(Delay::Blocked(format!(
            "{name} is read-only here, and {peer} has not confirmed that it took over: {why}. It does so as soon as it reaches this site; `ringfort replication promote` at either site ends the wait"
        ))))
    }

    /// Returns the link once it has sent everything before `position`, or at `end`. A forced switch ignores refused deletions.
    #[boxed]
    async fn await_sent(
        &self,
        bucket: &Bucket,
        peer: &ReplicationDestination,
        position: FeedPosition,
        end: Instant,
        request: &RoleChange,
    ) -> Result<SurveyedLink, ReplicationError> {
        let is_forced = request.waives(&bucket.owner);
        let mut seen = None;
        loop {
            let mut link = self.survey_link(bucket, peer).await?;
            let parked_keys = std::mem::take(&mut link.info.parked_keys);
            let may_pass = is_forced && parked_keys > 0 && link.info.has_sent(position);
            // The queue is read again only once the link has worked on it.
            let state = (parked_keys, link.record.progress.stepped_ms);
            let is_news = may_pass && seen.replace(state) != Some(state);
            if !is_news || self.has_parked_versions(&link.name).await? {
                link.info.parked_keys = parked_keys;
            }
            if link.info.has_sent(position) || Instant::now() >= end {
                return Ok(link);
            }
            sleep(POLL_EVERY).await;
        }
    }

    async fn has_parked_versions(&self, name: &LinkName) -> Result<bool, ReplicationError> {
        let queue = self.retry_queue(name);
        queue.load().await?;
        for (hash, _) in queue.after(None) {
            let entry = queue.get(&hash).await?;
            if entry.is_none_or(|it| !it.work.has_only_deletions()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks the follower about the first few keys that its locks make fail, to choose steps that can free them.
    #[boxed]
    async fn lock_obstacle(&self, of: &SurveyedLink) -> Result<Obstacle, ReplicationError> {
        let link = self.open_link(&of.bucket, &of.name.destination).await?;
        let queue = self.retry_queue(&of.name);
        queue.load().await?;
        let (mut can_unlock, mut unrecorded) = (false, Vec::new());
        for (hash, _) in queue.after(None).into_iter().take(remedies::KEYS_SHOWN) {
            let entry = queue.get(&hash).await?;
            match entry.and_then(|it| it.into_work(of.incarnation)) {
                Some(work) => {
                    can_unlock |= !link.meets_compliance(&work).await?;
                    unrecorded.extend(link.unrecorded_erasures(&work).await?);
                }
                None => can_unlock = true,
            }
        }
        Ok(remedies::refused_by_locks(
            &of.bucket,
            can_unlock,
            &unrecorded,
        ))
    }

    async fn survey_link(
        &self,
        bucket: &Bucket,
        peer: &ReplicationDestination,
    ) -> Result<SurveyedLink, ReplicationError> {
        let link = self.survey(&LinkName::new(bucket, peer)).await?;
        let why = "the link has ended during the switch: see `ringfort replication role`";
        link.ok_or_else(|| ReplicationError::invalid(why))
    }
}

/// The destination that is to take over.
fn successor(
    bucket: &Bucket,
    request: &RoleChange,
) -> Result<ReplicationDestination, ReplicationError> {
    let mut destinations = Replicator::select(bucket, request.peer.as_deref())?;
    if let Some(peer) = peer_of(bucket).filter(|it| destinations.contains(it)) {
        destinations = vec![peer.clone()];
    }
    let [destination] = &destinations[..] else {
        let why = "the bucket has several destinations: name one with --to";
        return Err(ReplicationError::invalid(why));
    };
    if !sends_everything(bucket, destination) {
        return Err(ReplicationError::Invalid(format!(
            "the rules leave out some objects or delete markers, which a switch would lose: run `ringfort replication delete {0} --to {destination}`, then `ringfort replication create {0} --to {destination}`",
            bucket.name.as_str()
        )));
    }
    Ok(destination.clone())
}
