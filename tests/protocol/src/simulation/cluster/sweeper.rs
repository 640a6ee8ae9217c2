//! Anti-entropy: a disk compares sums over each partition with the member after it in the row, goes through the leaves
//! that differ, and has what differs mended by a gateway's rules.

use crate::simulation::message::{Answered, Caller, Process, Reply, Request};
use crate::simulation::replica::Replica;
use crate::simulation::world::{World, identity};
use ringfort_ring::quorum::Replica as Identity;
use std::collections::BTreeMap;

pub(super) struct Sweeper {
    disk: usize,
    /// What was asked: of whom, about which partition, and for which leaves where it was for rows.
    asked: BTreeMap<u64, (Identity, usize, u32)>,
}

impl Sweeper {
    pub(super) fn new(disk: usize) -> Self {
        Self {
            disk,
            asked: BTreeMap::new(),
        }
    }

    pub(super) fn forget(&mut self) {
        self.asked.clear();
    }

    /// Begins a sweep over all partitions.
    pub(super) fn begin(&mut self, world: &mut World, replica: &Replica) {
        self.asked.clear();
        for (partition, &membership) in replica.disk.memberships.iter().enumerate() {
            if !membership.may_vote {
                continue;
            }
            let epoch = membership.epoch;
            let rule = world.row(partition, epoch).rule();
            let (members, newcomers) = (rule.members(), rule.newcomers());
            let own = identity(self.disk, membership.joined.0);
            let Some(at) = members.iter().position(|member| *member == own) else {
                continue;
            };
            // A new member has not copied everything yet: until then a comparison says nothing.
            let next = members[(at + 1) % members.len()];
            if next != own && ![own, next].iter().any(|one| newcomers.contains(one)) {
                let request = Request::Digest { partition, epoch };
                self.ask(world, next, partition, 0, request);
            }
        }
    }

    fn ask(
        &mut self,
        world: &mut World,
        to: Identity,
        partition: usize,
        leaves: u32,
        request: Request,
    ) {
        let call = world.fresh_call();
        self.asked.insert(call, (to, partition, leaves));
        let process = Process::Sweeper(self.disk);
        world.ask(Caller { process, call }, to, request);
    }

    /// The keys in which the two differ.
    pub(super) fn on_answer(
        &mut self,
        world: &mut World,
        replica: &Replica,
        call: u64,
        answered: &Answered,
    ) -> Vec<usize> {
        let Some((to, partition, leaves)) = self.asked.remove(&call) else {
            return Vec::new();
        };
        let epoch = replica.disk.memberships[partition].epoch;
        match &answered.reply {
            _ if answered.from != to => {}
            Reply::Digest(theirs) => {
                let leaves = replica.disk.digest(partition, world).differing(theirs);
                if leaves != 0 {
                    let request = Request::Scan {
                        partition,
                        epoch,
                        leaves,
                    };
                    self.ask(world, to, partition, leaves, request);
                }
            }
            Reply::Keys(theirs) => {
                let mine = replica.disk.scan(partition, leaves, world);
                let only = |some: &[(usize, _)], other: &[(usize, _)]| {
                    let lacking = some.iter().filter(|entry| !other.contains(entry));
                    lacking.map(|(key, _)| *key).collect::<Vec<_>>()
                };
                let mut keys = only(&mine, theirs);
                keys.extend(only(theirs, &mine));
                keys.sort_unstable();
                keys.dedup();
                return keys;
            }
            _ => {}
        }
        Vec::new()
    }
}
