//! Plans the requests for a page: one disk of each shard sends its rows, and enough other disks to form a majority compare those
//! rows with their own.

use super::super::Coordinator;
use super::super::view::Place;
use super::ask::claims_by_disk;
use ringfort_ring::id::{NodeId, Shard};
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_wire::message::ShardClaim;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A request to one or more disks of a node. In a [`Plan`], a request covers at most one replica of each shard.
#[derive(Clone, Debug)]
pub(super) struct NodeRequest {
    pub(super) node: NodeId,
    /// Whether to use this disk only as a last resort, because it is slow, or has recently failed to answer or to list.
    pub(super) is_last_resort: bool,
    pub(super) claims: Vec<ShardClaim>,
}

/// Which disks get which request.
#[derive(Debug)]
pub(super) struct Plan {
    /// The disks that send their rows: one for each shard.
    pub(super) show: Vec<NodeRequest>,
    /// The disks that only compare the sent rows with their own. Together with the disks in `show`, they form a majority of each
    /// shard.
    pub(super) compare: Vec<NodeRequest>,
}

type Rules<'a> = BTreeMap<Shard, &'a QuorumRule>;

impl Coordinator {
    /// Chooses the disks that send their rows, and those that compare them. Returns `None` if some shard has no majority.
    pub(super) fn plan_listing(&self, shards: &[(Shard, Place)]) -> Option<Plan> {
        let rules = shards.iter().map(|(shard, place)| (*shard, &place.rule));
        let rules: Rules<'_> = rules.collect();
        let health = &self.inner.health;
        let by_disk = claims_by_disk(shards).into_iter();
        let mut disks: Vec<NodeRequest> = by_disk
            .map(|((node, disk), mut claims)| {
                claims.retain(|claim| !is_spared(&rules, claim));
                let mut all = claims.iter();
                let is_last_resort = health.is_unlisted(disk)
                    || all.any(|claim| health.is_asked_last(claim.to, node));
                NodeRequest {
                    node,
                    is_last_resort,
                    claims,
                }
            })
            .collect();

        // Vary which disk comes first.
        let count = u64::try_from(disks.len()).unwrap_or(1).max(1);
        let first = self.environment().random_below(count);
        disks.rotate_left(usize::try_from(first).unwrap_or(0));
        plan(&rules, &by_node(disks))
    }
}

/// Merges per-disk requests into one request per node. Requests marked `is_last_resort` stay separate.
///
/// The disks with the most shards come first, so that the plan uses few disks.
fn by_node(mut disks: Vec<NodeRequest>) -> Vec<NodeRequest> {
    disks.sort_by_key(|disk| Reverse(disk.claims.len()));
    let mut nodes: Vec<NodeRequest> = Vec::new();
    for disk in disks {
        let same = nodes
            .iter_mut()
            .find(|it| it.node == disk.node && !it.is_last_resort && !disk.is_last_resort);
        match same {
            Some(node) => node.claims.extend(disk.claims),
            None => nodes.push(disk),
        }
    }
    for node in &mut nodes {
        node.claims.sort_by_key(|claim| claim.shard);
    }
    nodes
}

/// Whether a listing should skip this replica. While a partition is moving, its new replicas may still lack most rows. We skip
/// them if the other replicas can form a quorum.
fn is_spared(rules: &Rules<'_>, claim: &ShardClaim) -> bool {
    let Some(rule) = rules.get(&claim.shard).filter(|rule| rule.is_joint()) else {
        return false;
    };
    let newcomers = rule.newcomers();
    newcomers.contains(&claim.to) && rule.holds(|replica| !newcomers.contains(&replica))
}

/// Covers a majority of each shard with few requests, which are picked greedily. Returns `None` if some shard has no majority.
fn plan(rules: &Rules<'_>, disks: &[NodeRequest]) -> Option<Plan> {
    let mut asked: BTreeMap<Shard, Vec<Replica>> = BTreeMap::new();
    let show = choose(disks, &mut asked, |_, asked| asked.is_empty());
    let has_majority = |shard: Shard, asked: &[Replica]| {
        let rule = rules.get(&shard);
        rule.is_some_and(|rule| rule.holds(|replica| asked.contains(&replica)))
    };
    let compare = choose(disks, &mut asked, |claim, asked| {
        !asked.contains(&claim.to) && !has_majority(claim.shard, asked)
    });
    let mut all = rules.keys();
    let is_enough = all.all(|shard| has_majority(*shard, of_shard(&asked, *shard)));
    is_enough.then_some(Plan { show, compare })
}

fn of_shard(asked: &BTreeMap<Shard, Vec<Replica>>, shard: Shard) -> &[Replica] {
    asked.get(&shard).map(Vec::as_slice).unwrap_or_default()
}

/// Picks requests from `offers` until `is_wanted` rejects every remaining replica. Adds the picked replicas to `asked`.
///
/// Healthy disks are picked first. Among those, the offer with the most shards wins. Each offer's claims must be sorted by shard.
fn choose(
    offers: &[NodeRequest],
    asked: &mut BTreeMap<Shard, Vec<Replica>>,
    is_wanted: impl Fn(&ShardClaim, &[Replica]) -> bool,
) -> Vec<NodeRequest> {
    let shard_count =
        |offer: &NodeRequest| offer.claims.chunk_by(|a, b| a.shard == b.shard).count();
    let mut offers = offers.to_vec();
    let mut chosen = Vec::<NodeRequest>::new();
    loop {
        // Avoid needless calls to `is_wanted`. Since the previous iteration, its answer can have changed only for the shards of
        // the last chosen request.
        let is_unchanged = |shard| {
            chosen.last().is_some_and(|last| {
                last.claims
                    .binary_search_by_key(&shard, |it| it.shard)
                    .is_err()
            })
        };
        offers.retain_mut(|offer| {
            offer
                .claims
                .retain(|it| is_unchanged(it.shard) || is_wanted(it, of_shard(asked, it.shard)));
            !offer.claims.is_empty()
        });

        let best = offers
            .iter()
            .min_by_key(|it| (it.is_last_resort, Reverse(shard_count(it))));
        let Some(mut request) = best.cloned() else {
            return chosen;
        };
        request.claims.dedup_by_key(|claim| claim.shard);
        for claim in &request.claims {
            asked.entry(claim.shard).or_default().push(claim.to);
        }
        chosen.push(request);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch, PartitionId};

    const fn replica(disk: u8) -> Replica {
        Replica {
            disk: DiskId([disk; 16]),
            joined: Epoch(1),
        }
    }

    /// Builds a request to disk number `disk` for `shards`.
    pub(in super::super) fn asked(disk: u8, shards: &[Shard]) -> NodeRequest {
        let claim = |shard: &Shard| ShardClaim {
            shard: *shard,
            partition: PartitionId(0),
            to: replica(disk),
            epoch: Epoch(1),
        };
        NodeRequest {
            node: NodeId([disk; 16]),
            is_last_resort: false,
            claims: shards.iter().map(claim).collect(),
        }
    }

    fn stable(disks: [u8; 3]) -> QuorumRule {
        QuorumRule::stable(disks.map(replica).into())
    }

    fn joint(old: [u8; 3], new: [u8; 3]) -> QuorumRule {
        QuorumRule::joint(old.map(replica).into(), new.map(replica).into())
    }

    /// Returns the numbers of the disks that send their rows, and the numbers of the disks that compare them.
    fn numbers(plan: &Plan) -> (Vec<u8>, Vec<u8>) {
        let numbers = |asked: &[NodeRequest]| asked.iter().map(|it| it.node.0[0]).collect();
        (numbers(&plan.show), numbers(&plan.compare))
    }

    #[test]
    fn a_shard_that_moves_needs_majorities_of_both_halves() {
        let rule = joint([1, 2, 3], [3, 4, 5]);
        let rules = [(Shard(0), &rule)].into();
        let disks = [1, 2, 3, 4, 5].map(|disk| asked(disk, &[Shard(0)]));
        let planned = plan(&rules, &disks).expect("a majority of each half");
        let all = planned.show.iter().chain(&planned.compare);
        let all: Vec<Replica> = all.flat_map(|it| &it.claims).map(|it| it.to).collect();
        assert!(rule.holds(|replica| all.contains(&replica)));
        assert!(plan(&rules, &disks[..3]).is_none());
    }

    #[test]
    fn each_shard_is_shown_once_and_compared_by_a_majority() {
        let (a, b) = (Shard(0), Shard(1));
        let (rule_a, rule_b) = (stable([1, 2, 3]), stable([2, 3, 4]));
        let rules = [(a, &rule_a), (b, &rule_b)].into();
        let disks = [
            asked(1, &[a]),
            asked(2, &[a, b]),
            asked(3, &[a, b]),
            asked(4, &[b]),
        ];
        let planned = plan(&rules, &disks);
        assert_eq!(planned.as_ref().map(numbers), Some((vec![2], vec![3])));
    }

    #[test]
    fn a_disk_that_is_asked_last_is_not_asked_if_the_others_are_enough() {
        let (a, b) = (Shard(0), Shard(1));
        let (rule_a, rule_b) = (stable([1, 2, 3]), stable([1, 4, 5]));
        let rules = [(a, &rule_a), (b, &rule_b)].into();
        let mut disks = [
            asked(1, &[a, b]),
            asked(2, &[a]),
            asked(3, &[a]),
            asked(4, &[b]),
            asked(5, &[b]),
        ];
        disks[0].is_last_resort = true;
        let planned = plan(&rules, &disks);
        assert_eq!(
            planned.as_ref().map(numbers),
            Some((vec![2, 4], vec![3, 5]))
        );
        let planned = plan(&rules, &disks[..4]);
        assert_eq!(
            planned.as_ref().map(numbers),
            Some((vec![2, 4], vec![3, 1]))
        );
    }

    #[test]
    fn a_node_gets_one_request_with_one_replica_of_each_shard() {
        let (a, b) = (Shard(0), Shard(1));
        let (rule_a, rule_b) = (stable([1, 2, 3]), stable([4, 5, 6]));
        let rules = [(a, &rule_a), (b, &rule_b)].into();
        let disks = (1..=6).map(|disk| NodeRequest {
            node: NodeId([9; 16]),
            is_last_resort: disk == 4,
            ..asked(disk, &[if disk <= 3 { a } else { b }])
        });
        let planned = plan(&rules, &by_node(disks.collect())).expect("majorities");
        let requests = planned.show.iter().chain(&planned.compare);
        let disks: Vec<Vec<u8>> = requests
            .map(|it| it.claims.iter().map(|claim| claim.to.disk.0[0]).collect())
            .collect();
        assert_eq!(disks, [[1, 5], [2, 6]]);
    }

    #[test]
    fn a_new_member_is_asked_only_if_there_is_no_majority_without_it() {
        let is_asked = |rule: &QuorumRule, disk| {
            let claims = asked(disk, &[Shard(0)]).claims;
            !is_spared(&[(Shard(0), rule)].into(), &claims[0])
        };
        let one_moves = joint([1, 2, 3], [1, 2, 4]);
        assert_eq!(
            [1, 3, 4].map(|it| is_asked(&one_moves, it)),
            [true, true, false]
        );
        let two_move = joint([1, 2, 3], [3, 4, 5]);
        assert!([1, 3, 4, 5].iter().all(|it| is_asked(&two_move, *it)));
        assert!(is_asked(&stable([1, 2, 3]), 3));
    }
}
