//! Asks the remaining nodes what a recovery would do and what stands in its way.

use super::copies::unready;
use super::{Recoverer, RecoveryForecast, RecoveryOptions, is_done, left_of};
use crate::recovery::AcceptedRecovery;
use ringfort_ring::consent::Availability;
use ringfort_ring::control::place;
use ringfort_ring::id::{DiskId, Era, NodeId};
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::{
    Deciders, Loss, check_has_work, disk_obstacles, node_obstacles, recover, suggest_control,
};
use ringfort_ring::restore::{earliest_era, is_restored, restore};
use ringfort_ring::salvage::stranded;
use ringfort_wire::client::Reconnect;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    ControlStandingReply, ControlStandingRequest, SurveyRecoveryReply, SurveyRecoveryRequest,
    SyncStatusRequest,
};
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many times to look for a newer layout.
const LOOKS_MAX: usize = 5;

type Survey = BTreeMap<NodeId, SurveyRecoveryReply>;
type Standings = BTreeMap<NodeId, ControlStandingReply>;

impl Recoverer {
    /// Previews a recovery.
    ///
    /// # Errors
    /// A sentence, if there is no layout to inspect or no recovery is possible.
    #[boxed]
    pub async fn look(&self, wanted: &RecoveryOptions) -> Result<RecoveryForecast, String> {
        let (base, survey) = self.survey().await?;
        let (mut loss, confirmed) = self.assess_loss(&survey, wanted).await;
        loss.declared_ms = self.environment.now_ms();
        let stranded = stranded(&base, &loss);
        let merges = wanted.is_restore || !stranded.is_empty();
        let left = left_of(&base, wanted);
        let mut silent = left.clone();
        silent.retain(|node| !survey.contains_key(node));
        let standings = self.standings(&survey).await;
        let begun = begun_recoveries(&base, &survey, &standings);
        let mut deciders = deciders(&standings);
        // Beside a restored node, those that have not started yet may be restored too.
        if wanted.is_restore && standings.values().any(|it| it.is_lost) {
            deciders.aside.extend(silent.iter().copied());
        }
        let has_control = loss.leaves_control(&base, &deciders);
        // A node that has accepted a recovery no longer takes part in the control register.
        let is_by_control = has_control && begun.is_empty();
        let answering = survey.keys().copied().collect();
        let working = BTreeSet::from_iter(survey.values().flat_map(|it| &it.serving).copied());
        let mut obstacles = node_obstacles(&base, &loss, &answering, is_by_control);
        obstacles.extend(disk_obstacles(&loss, &working));
        let asked: &[NodeId] = if merges { &left } else { &[] };
        let copies = self.copies(&base, asked).await;
        loss.joined
            .extend(copies.iter().map(|(disk, it)| (*disk, it.joined.clone())));
        let has_lost_control = !is_by_control && standings.values().any(|it| it.is_lost);
        if wanted.is_restore && !is_by_control {
            obstacles.extend(unready(&base, &loss, &copies, &working));
            obstacles.extend(super::pins::mismatch(&base, &copies));
        } else if has_lost_control && self.is_any_marked(&left).await {
            obstacles.push("some disks are restored copies: add --restored".to_owned());
        }
        let resumed = begun
            .iter()
            .find(|taken| !wanted.abandons && is_of(&base, &taken.layout, wanted));
        obstacles.extend(unfinished(&base, &begun, resumed, wanted, &survey));
        let era = next_era(&base, &begun, (!is_by_control).then_some(&standings));
        let earliest = merges.then_some(earliest_era(self.environment.now_ms()));
        let era = era.max(earliest.unwrap_or(era));
        let control = match wanted.control.is_empty() {
            _ if is_by_control => None,
            true if has_control => None,
            true => Some(suggest_control(&base, &loss).map_err(|why| why.to_string())?),
            false => Some(wanted.control.clone()),
        };
        if is_by_control && !wanted.control.is_empty() {
            obstacles.push(
                "the control set has a majority: change it with `ringfort layout apply --control`"
                    .to_owned(),
            );
        }
        let era = resumed.map_or(era, |taken| taken.layout.era);
        let compute = if wanted.is_restore { restore } else { recover };
        let mut recovery =
            compute(&base, era, &loss, control.as_deref()).map_err(|why| why.to_string())?;
        let revoked = copies.values().flat_map(|it| &it.mark.revoked);
        (recovery.layout.revoked).extend(revoked.filter(|it| base.node(**it).is_none()));
        if is_by_control && wanted.is_restore {
            recovery.fates.clear();
            if !is_restored(&base) || !is_done(&base, wanted, &recovery) {
                return Err("no restore is waiting: run `ringfort cluster restore` on every stopped node first, or leave out --restored".to_owned());
            }
        } else if is_by_control {
            check_has_work(&base, &loss, &recovery.fates)?;
        }
        if let Some(taken) = resumed {
            recovery.layout = taken.layout.clone();
        }
        let made_from = resumed.map_or(place(&base), |taken| taken.base);
        let is_done = is_by_control && is_done(&base, wanted, &recovery);
        let mut forecast = RecoveryForecast {
            is_by_control,
            resumes: resumed.is_some(),
            made_from,
            copies,
            base,
            loss,
            recovery,
            silent,
            obstacles,
            is_done,
            access_keys: Vec::new(),
            before: Availability::default(),
            after: Availability::default(),
        };
        self.preview_effect(&mut forecast, &working, &confirmed)
            .await;
        if !wanted.is_restore {
            self.preview_salvage(&mut forecast, &confirmed).await;
        }
        Ok(forecast)
    }

    /// Asks all nodes what they know, until nobody knows a newer layout.
    async fn survey(&self) -> Result<(Arc<Layout>, Survey), String> {
        for _ in 0..LOOKS_MAX {
            let layout = self.layouts.current().ok_or("there is no layout yet")?;
            let asked = layout.nodes.iter().map(|node| {
                let request = SurveyRecoveryRequest {
                    known: place(&layout),
                };
                async move { Some((node.id, self.ask_twice(node.id, request).await.ok()?)) }
            });
            let answers = futures_util::future::join_all(asked).await;
            let survey: Survey = answers.into_iter().flatten().collect();
            let newest = survey
                .values()
                .filter_map(|reply| reply.layout.as_ref())
                .max_by_key(|layout| place(layout));
            let Some(newest) = newest else {
                return Ok((layout, survey));
            };
            let newest = Arc::new(newest.clone());
            let kept = self.plane.publish(&layout, &newest);
            kept.await.map_err(|error| error.to_string())?;
        }
        Err("the layout keeps changing: try again".to_owned())
    }

    /// Calls to a node that was down fail at once until it is dialled again. So a node that has just started would look lost.
    async fn ask_twice(
        &self,
        node: NodeId,
        request: SurveyRecoveryRequest,
    ) -> Result<SurveyRecoveryReply, CallError> {
        let first = self.ask(node, request.clone()).await;
        if matches!(first, Ok(_) | Err(CallError::TimedOut)) {
            return first;
        }
        tokio::time::sleep(Reconnect::default().interval_max * 2).await;
        self.ask(node, request).await
    }

    /// How those that answer stand in the control register.
    async fn standings(&self, survey: &Survey) -> Standings {
        let asked = survey.keys().map(|node| async {
            let standing = self.ask(*node, ControlStandingRequest {}).await;
            Some((*node, standing.ok()?))
        });
        let answers = futures_util::future::join_all(asked).await;
        answers.into_iter().flatten().collect()
    }

    /// Asks the remaining nodes which replicas have ended their identity. Also returns the disks that could tell, because their
    /// start is confirmed.
    async fn assess_loss(
        &self,
        survey: &Survey,
        wanted: &RecoveryOptions,
    ) -> (Loss, BTreeSet<DiskId>) {
        let mut loss = Loss {
            nodes: wanted.nodes.clone(),
            disks: wanted.disks.clone(),
            ..Loss::default()
        };
        // A restore takes no disk back in: a copy that works says nothing about the disk that it was made from.
        if !wanted.is_restore {
            loss.serving
                .extend(survey.values().flat_map(|it| &it.serving));
        }

        let left = survey.keys().filter(|node| !wanted.nodes.contains(node));
        let asked = left.map(|node| self.ask(*node, SyncStatusRequest {}));
        let answers = futures_util::future::join_all(asked).await;
        let mut confirmed = BTreeSet::new();
        for reply in answers.into_iter().flatten() {
            confirmed.extend(reply.horizons.iter().map(|(disk, _)| *disk));
            for (disk, partition, joined) in reply.lost {
                loss.unwell.insert((partition, Replica { disk, joined }));
            }
        }
        (loss, confirmed)
    }
}

/// The first era that no recovery has used. Pass `bypassed` if the control register does not decide: an era that it has accepted
/// somewhere may be in effect, or come into effect there.
fn next_era(base: &Layout, begun: &[AcceptedRecovery], bypassed: Option<&Standings>) -> Era {
    let standings = bypassed.into_iter().flat_map(Standings::values);
    let accepted = standings.filter_map(|standing| standing.accepted);
    let used = begun.iter().map(|taken| taken.layout.era).chain(accepted);
    Era(used.fold(base.era, Era::max).0.saturating_add(1))
}

/// The obstacles that unfinished recoveries pose. `resumed` is the one that this request would finish.
fn unfinished(
    base: &Layout,
    begun: &[AcceptedRecovery],
    resumed: Option<&AcceptedRecovery>,
    wanted: &RecoveryOptions,
    survey: &Survey,
) -> Vec<String> {
    let mut obstacles = Vec::new();
    for taken in begun {
        if Some(taken) != resumed {
            obstacles.extend(obstacle(base, &taken.layout, wanted, survey));
        } else if taken.base != place(base) {
            obstacles.push(format!(
                "the recovery of era {} was started before version {} of the layout, but the cluster has continued \
                 since: start a new one with --abandon",
                taken.layout.era.0, base.version
            ));
        }
    }
    obstacles
}

/// The nodes that answer but cannot decide, and those that must agree besides the control set.
fn deciders(standings: &Standings) -> Deciders {
    let aside = standings
        .iter()
        .filter(|(_, standing)| standing.is_lost || standing.taken.is_some());
    Deciders {
        aside: aside.map(|(node, _)| *node).collect(),
        awaited: standings
            .values()
            .flat_map(|standing| standing.awaited.clone())
            .collect(),
    }
}

/// The recoveries that some node has accepted and that are not in effect.
fn begun_recoveries(
    base: &Layout,
    survey: &Survey,
    standings: &Standings,
) -> Vec<AcceptedRecovery> {
    let mut begun: Vec<AcceptedRecovery> = Vec::new();
    for (node, reply) in survey {
        let taken = reply.taken.as_ref().filter(|taken| taken.era > base.era);
        let Some(layout) = taken else { continue };
        if begun.iter().all(|known| known.layout != *layout) {
            let standing = standings.get(node).and_then(|standing| standing.taken);
            begun.push(AcceptedRecovery {
                layout: layout.clone(),
                // If that is not reported, it may be stale.
                base: standing.map_or((Era(0), 0), |(_, base)| base),
            });
        }
    }
    begun
}

/// Whether a started recovery gives up exactly this.
fn is_of(base: &Layout, taken: &Layout, wanted: &RecoveryOptions) -> bool {
    let nodes = base.nodes.iter().all(|node| {
        let was_out = node.standing == NodeStanding::Out;
        let is_out = taken
            .node(node.id)
            .is_some_and(|(_, node)| node.standing == NodeStanding::Out);
        is_out == (was_out || wanted.nodes.contains(&node.id))
    });
    let disks = base.disks.iter().all(|disk| {
        let node = base.nodes.get(usize::from(disk.node));
        let is_wanted = wanted.disks.contains(&disk.id)
            || node.is_some_and(|node| wanted.nodes.contains(&node.id));
        let was_out = disk.standing == DiskStanding::Out;
        let is_out = taken
            .disk(disk.id)
            .is_some_and(|(_, disk)| disk.standing == DiskStanding::Out);
        // A disk that was out may have been taken back in.
        is_out == is_wanted || (is_out && was_out)
    });
    let control: BTreeSet<NodeId> = taken.control_ids().0.into_iter().collect();
    let is_same_control =
        wanted.control.is_empty() || control == wanted.control.iter().copied().collect();
    let mut members = taken.rows.iter().flat_map(|row| row.deciders());
    let is_restore = members.any(|it| it.joined.0 + 2 == taken.version);
    nodes && disks && is_same_control && is_restore == wanted.is_restore
}

/// Why a started recovery blocks another. It is certainly over only if a node that it needs has not accepted it and is about to
/// accept another, or if all nodes that it needs answer and it is in effect at none: they are about to accept another, and it
/// takes effect nowhere else.
fn obstacle(
    base: &Layout,
    taken: &Layout,
    wanted: &RecoveryOptions,
    survey: &Survey,
) -> Option<String> {
    let era = taken.era.0;
    if !wanted.abandons {
        return Some(format!(
            "another recovery, of era {era}, was started: finish it with the command that started it, or add --abandon"
        ));
    }
    let needed = taken.nodes.iter();
    let mut needed = needed.filter(|node| node.standing != NodeStanding::Out);
    // A node that answers and has it in effect would have shown it: it would be the base.
    let all_answer = needed.clone().all(|node| survey.contains_key(&node.id));
    let is_refused = needed.any(|node| {
        let is_left = base.node(node.id).is_some() && !wanted.nodes.contains(&node.id);
        let reply = survey.get(&node.id);
        is_left && reply.is_some_and(|reply| reply.taken.as_ref() != Some(taken))
    });
    (!all_answer && !is_refused).then(|| {
        format!(
            "the recovery of era {era} may already be in effect at a node that does not answer: finish it instead"
        )
    })
}
