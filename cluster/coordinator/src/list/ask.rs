//! Builds a page of a listing by requesting rows from every disk that holds a shard of the bucket. Waits for a majority of each
//! shard's replicas.
//!
//! This is the fallback. Normally the replicas [compare](super::compared) their rows, which is cheaper. The fallback is used if
//! the cluster does not support comparing, or if a replica is slow, down or out of date.

use super::super::retry_budget::RetryBudget;
use super::super::view::{ClusterView, Place};
use super::super::{BucketRef, Coordinator, ListQuery, ReadError};
use super::merge::{MergedPage, NodePage, exclusive_bound, merge};
use super::{EXAMINE_LIMIT, PageSize, Scan};
use crate::congestion::round_deadline;
use bytes::Bytes;
use ringfort_ring::id::{DiskId, NodeId, Shard};
use ringfort_ring::placement::shard_of;
use ringfort_ring::quorum::QuorumRule;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    After, BRIEF_LISTING, ListReply, ListRequest, ListWhat, SPARSE_LISTING, ShardClaim,
};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::timeline::Timeline;
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a page that wants the rows of all disks waits for the rest, once a majority has answered.
const STRAGGLERS_WAIT: Duration = Duration::from_millis(500);

impl Coordinator {
    /// Fetches one page from a majority of each shard's replicas, with retries, and merges their responses. The merged page ends
    /// at the last position that all of those responses have reached.
    pub(super) async fn merged_page(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        after: &After,
        size: &mut PageSize,
    ) -> Result<(MergedPage, Arc<Vec<NodePage>>, Arc<ClusterView>), ReadError> {
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        let mut list = request(bucket, query, after);
        // Internal listings of the catalog, or of one key's versions, skip the queue. They serve other requests, which must not
        // wait behind clients' listings.
        let is_look_up = bucket.id == BucketRef::SYSTEM.id || bucket.partition.is_some();
        let is_sparse = query.what == ListWhat::Uploads;
        let mut scan_turn = None;

        loop {
            if size.scan != Scan::Brief && scan_turn.is_none() && !is_look_up {
                scan_turn = Some(
                    budget
                        .excluding(self.scan_turn(bucket, &query.prefix))
                        .await,
                );
            }
            list.examine_limit = EXAMINE_LIMIT | if is_sparse { SPARSE_LISTING } else { 0 };
            let turn = match is_look_up {
                true => None,
                false => Some(budget.excluding(self.inner.listing.enter(1)).await),
            };
            let view = self.view().ok_or_else(ReadError::not_formed)?;
            if size.scan == Scan::Brief {
                list.examine_limit |= BRIEF_LISTING;
            }
            let mut page = self.page(bucket, query, &list, *size, &view).await;
            if let Ok((merged, pages)) = &mut page {
                if size.scan != Scan::AllDisks
                    && self.has_uneven_runs(bucket, query.what, merged, pages)
                {
                    size.scan = Scan::AllDisks;
                    budget.note_answers();
                    continue;
                }
                let shared = self.share_dead_rows(bucket, query.what, merged, pages, &view);
                size.scan = match (shared.await, size.scan) {
                    (false, _) => Scan::Brief,
                    (true, Scan::Brief) => Scan::Long,
                    (true, scan) => scan,
                };
            }
            if let Some(turn) = turn {
                turn.end(page.is_ok());
            }

            let why = match page {
                Ok((merged, pages)) => return Ok((merged, Arc::new(pages), view)),
                Err(ListError::Refused(refusal)) if refusal.reason == Reason::Generation => {
                    return Err(ReadError::BucketChanged);
                }
                Err(ListError::Refused(_)) => {
                    self.await_newer_layout(&view).await;
                    budget.note_answers();
                    String::new()
                }
                Err(ListError::Silent(why)) => why,
            };
            if !self.may_try_again(&mut budget).await {
                return Err(ReadError::NotEnoughReplicas(match why.is_empty() {
                    true => "no majority of a shard answered in time".to_owned(),
                    false => why,
                }));
            }
        }
    }

    /// Waits until no other listing of this prefix is fetching a page of a long scan. Each listing then skips the deleted rows that
    /// the others have met, so together they scan them once.
    ///
    /// A background job takes no turn, because nodes throttle it. The wait is limited, so that an outage fails all listings in time.
    async fn scan_turn(&self, bucket: BucketRef, prefix: &str) -> Option<MutexGuard<'_, ()>> {
        if Lane::current() != Lane::Metadata {
            return None;
        }
        let turns = &self.inner.scan_turns;
        let hash = shard_of(prefix.as_bytes(), u16::MAX).0 ^ u16::from(bucket.id.0[15]);
        let turn = turns[usize::from(hash) % turns.len()].lock();
        timeout(self.inner.options.operation_timeout / 2, turn)
            .await
            .ok()
    }

    async fn page(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        list: &ListRequest,
        size: PageSize,
        view: &Arc<ClusterView>,
    ) -> Result<(MergedPage, Vec<NodePage>), ListError> {
        let shards = places_of(bucket, view);
        let of_all = async {
            let mut pages = self.ask(list, size, &shards).await?;
            let merged = merge(&mut pages, query, bucket);
            Ok((merged, pages))
        };
        if size.scan == Scan::AllDisks {
            return of_all.await;
        }

        // Try the cheap way first, in which replicas compare rows. If that fails or is slow, ask all replicas for their rows.
        let mut compared = Box::pin(self.compared_page(bucket, query, list, size, &shards));
        let hedge = &self.inner.list_hedge;
        let began = Instant::now();
        let is_congested = || self.inner.links.is_any_congested(&[Lane::Metadata]);
        // Only a client's listing falls back to asking all replicas when the comparison is slow. A background job keeps waiting,
        // because its requests can be queued at the node even if the disk is fast.
        let hedges = Lane::current() == Lane::Metadata;
        let page = tokio::select! {
            biased;
            page = &mut compared => match page {
                Some(page) => page,
                None => return of_all.await,
            },
            _permit = hedge.until_late(began, is_congested), if hedges => tokio::select! {
                biased;
                Some(page) = &mut compared => page,
                page = of_all => return page,
            },
        };
        if hedges {
            hedge.note_success(began.elapsed());
        }
        Ok(page)
    }

    /// Asks every disk for its rows, and returns the pages as soon as they cover a majority of each shard. With
    /// [`Scan::AllDisks`], also waits briefly for the other healthy disks.
    async fn ask(
        &self,
        list: &ListRequest,
        size: PageSize,
        shards: &[(Shard, Place)],
    ) -> Result<Vec<NodePage>, ListError> {
        let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
        let mut awaited = Vec::new();
        for ((node, disk), mut claims) in claims_by_disk(shards) {
            if size.scan == Scan::AllDisks && self.is_worth_waiting_for(node, &claims) {
                awaited.push(disk);
            }
            let mut request = size.request(list, &claims);
            let coordinator = self.clone();
            let sender = sender.clone();
            spawn_boxed(Timeline::inherit(async move {
                let mut behind = None;
                loop {
                    request.shards.clone_from(&claims);
                    let reply = coordinator
                        .call(node, Lane::Metadata, request.clone(), Bytes::new())
                        .await;
                    if let Err(CallError::Refused(_)) = &reply {
                        coordinator.inner.health.note_unlisted(disk);
                    }
                    let lacking = shard_lacking(&reply, &claims);
                    behind = behind.or(lacking.and_then(|(_, behind)| behind));
                    match lacking {
                        Some((shard, _)) if claims.len() > 1 => {
                            claims.retain(|claim| claim.shard != shard);
                        }
                        _ => {
                            // The receiver may be gone once a majority has answered.
                            let _ = sender.send((node, claims, reply, behind));
                            return;
                        }
                    }
                }
            }));
        }
        drop(sender);

        let mut pages: Vec<NodePage> = Vec::new();
        let mut refused = None;
        let mut errors = Vec::new();
        let mut deadline = round_deadline();
        let mut has_majority = false;
        while (!has_majority || !awaited.is_empty())
            && let Ok(Some((node, claims, reply, behind))) =
                timeout_at(deadline, answers.recv()).await
        {
            awaited.retain(|disk| claims.iter().all(|it| it.to.disk != *disk));
            // A disk with an outdated layout will catch up, so remember its refusal as a reason to retry.
            refused = refused.or(behind);
            if let Some((Shard(shard), _)) = shard_lacking(&reply, &claims) {
                errors.push(format!("{node}: does not hold shard {shard}"));
                continue;
            }
            match reply {
                Ok((
                    ListReply::Page {
                        entries,
                        examined_to,
                    },
                    _,
                )) => {
                    pages.push(NodePage {
                        replicas: claims.iter().map(|claim| (claim.shard, claim.to)).collect(),
                        entries,
                        up_to: exclusive_bound(examined_to),
                    });
                }
                Ok((ListReply::Refused { refusal, .. }, _)) => {
                    refused.get_or_insert(refusal);
                }
                Err(error) => errors.push(format!("{node}: {error}")),
            }

            let rules = shards.iter().map(|(shard, place)| (*shard, &place.rule));
            has_majority = is_enough(rules, &pages);
            if has_majority {
                deadline = deadline.min(Instant::now() + STRAGGLERS_WAIT);
            }
        }
        if has_majority {
            return Ok(pages);
        }

        Err(match refused {
            Some(refusal) => ListError::Refused(refusal),
            None => ListError::Silent(errors.join("; ")),
        })
    }
}

/// Builds a list request. The caller fills in the shards and the limit.
fn request(bucket: BucketRef, query: &ListQuery, after: &After) -> ListRequest {
    ListRequest {
        bucket: bucket.id,
        generation: bucket.generation,
        shard_count: bucket.shard_count,
        shards: Vec::new(),
        prefix: query.prefix.clone(),
        after: after.clone(),
        delimiter: query.delimiter.clone(),
        limit: u32::MAX,
        examine_limit: EXAMINE_LIMIT,
        what: query.what,
    }
}

/// Why no page could be built from the nodes' responses.
enum ListError {
    Refused(Refusal),
    Silent(String),
}

pub(crate) fn places_of(bucket: BucketRef, view: &Arc<ClusterView>) -> Vec<(Shard, Place)> {
    (0..bucket.shard_count)
        .filter_map(|shard| Some((Shard(shard), view.place_shard(bucket, Shard(shard))?)))
        .collect()
}

/// Groups the shards' replicas by disk. Grouping by node would not do: a node may hold several replicas of a shard, but a request
/// can address only one replica of each shard.
pub(crate) fn claims_by_disk(
    shards: &[(Shard, Place)],
) -> BTreeMap<(NodeId, DiskId), Vec<ShardClaim>> {
    let mut by_disk: BTreeMap<_, Vec<ShardClaim>> = BTreeMap::new();
    for (shard, place) in shards {
        for (to, node) in place.recipients() {
            by_disk
                .entry((node, to.disk))
                .or_default()
                .push(ShardClaim {
                    shard: *shard,
                    partition: place.partition,
                    to,
                    epoch: place.epoch,
                });
        }
    }
    by_disk
}

/// Whether, for every shard, a majority of its replicas has sent a page.
///
/// A disk has the same `Replica` id in many shards, but may have listed only some of them. So each page is counted only for the
/// shards that it covers.
fn is_enough<'a>(
    rules: impl IntoIterator<Item = (Shard, &'a QuorumRule)>,
    pages: &[NodePage],
) -> bool {
    rules.into_iter().all(|(shard, rule)| {
        rule.holds(|replica| {
            let mut of_shard = pages.iter().map(|page| page.replicas.get(&shard));
            of_shard.any(|it| it == Some(&replica))
        })
    })
}

/// Recognizes a reply in which a disk refuses to list a shard that it does not hold. The disk can still list its other shards.
///
/// Returns the shard. If the disk's layout is older than ours, also returns the refusal.
///
/// Returns `None` if the disk's layout is newer than ours, because the whole request must then be repeated with that layout.
fn shard_lacking(
    reply: &Result<(ListReply, Bytes), CallError>,
    claims: &[ShardClaim],
) -> Option<(Shard, Option<Refusal>)> {
    match reply {
        Ok((ListReply::Refused { shard, refusal }, _)) => lacking(*shard, refusal, claims),
        _ => None,
    }
}

/// Like [`shard_lacking`], but takes the refusal and its shard instead of the whole reply.
pub(super) fn lacking(
    shard: Shard,
    refusal: &Refusal,
    claims: &[ShardClaim],
) -> Option<(Shard, Option<Refusal>)> {
    let claim = claims.iter().find(|claim| claim.shard == shard)?;
    let is_lacking = refusal.reason == Reason::Epoch && refusal.epoch <= claim.epoch;
    let behind = (refusal.epoch < claim.epoch).then_some(*refusal);
    is_lacking.then_some((shard, behind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::quorum::Replica;

    #[test]
    fn only_a_shard_that_a_disk_lacks_is_left_out() {
        let to = Replica {
            disk: DiskId([1; 16]),
            joined: ringfort_ring::id::Epoch(1),
        };
        let claims = [ShardClaim {
            shard: Shard(3),
            partition: ringfort_ring::id::PartitionId(9),
            to,
            epoch: ringfort_ring::id::Epoch(5),
        }];
        let lacking = |reason, epoch| {
            let refusal = Refusal {
                reason,
                past: Ballot::ZERO,
                floor: Ballot::ZERO,
                bound: ringfort_ring::hlc::Timestamp::ZERO,
                epoch: ringfort_ring::id::Epoch(epoch),
                generation: ringfort_ring::id::Generation(0),
                clock_ms: 0,
            };
            let shard = Shard(3);
            let reply = Ok((ListReply::Refused { shard, refusal }, Bytes::new()));
            let lacking = shard_lacking(&reply, &claims);
            lacking.map(|(shard, behind)| (shard, behind.is_some()))
        };
        assert_eq!(lacking(Reason::Epoch, 5), Some((Shard(3), false)));
        assert_eq!(lacking(Reason::Epoch, 4), Some((Shard(3), true)));
        assert_eq!(lacking(Reason::Epoch, 6), None);
        assert_eq!(lacking(Reason::Generation, 5), None);
    }

    /// A disk's page must count towards a majority only for the shards that it covers. Otherwise keys could be missing from the
    /// listing.
    ///
    /// A disk omits a shard if its layout is outdated for that shard. The `Replica` id does not reveal this, because in a new
    /// cluster a disk has the same id in every shard.
    #[test]
    fn a_page_counts_only_for_the_shards_that_it_has() {
        let replica = |disk| Replica {
            disk: DiskId([disk; 16]),
            joined: ringfort_ring::id::Epoch(1),
        };
        let rule = QuorumRule::stable(vec![replica(1), replica(2), replica(3)]);
        let page = |disk, shards: &[u16]| NodePage {
            replicas: shards
                .iter()
                .map(|it| (Shard(*it), replica(disk)))
                .collect(),
            entries: Vec::new(),
            up_to: None,
        };
        let rules = || [(Shard(0), &rule), (Shard(1), &rule)];
        assert!(!is_enough(rules(), &[page(1, &[0, 1]), page(2, &[0])]));
        assert!(!is_enough(rules(), &[page(1, &[0]), page(2, &[0])]));
        let third = page(3, &[1]);
        assert!(is_enough(
            rules(),
            &[page(1, &[0, 1]), page(2, &[0]), third]
        ));
    }
}
