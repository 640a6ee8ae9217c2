//! A disk's part in the moves: it takes rows in, copies what it newly holds, says when that is done, and lets go what
//! others hold for good.

use super::layouts::{Layouts, identities};
use crate::simulation::copier::{Adopts, Copier};
use crate::simulation::disk::Record;
use crate::simulation::message::{Answered, Caller, Process, Request};
use crate::simulation::replica::Replica;
use crate::simulation::world::{World, identity};
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::layout::{Layout, Members};
use ringfort_ring::quorum::{QuorumRule, Replica as Identity};

pub(super) struct Joiner {
    disk: usize,
    copiers: Vec<(usize, Copier)>,
    /// Partitions that were others' at the last look: they go at this one.
    left: Vec<usize>,
}

impl Joiner {
    pub(super) fn new(disk: usize) -> Self {
        Self {
            disk,
            copiers: Vec::new(),
            left: Vec::new(),
        }
    }

    pub(super) fn forget(&mut self) {
        self.copiers.clear();
        self.left.clear();
    }

    /// Takes in the rows of a layout, as its node knows it.
    pub(super) fn learn(&self, layout: &Layout, world: &mut World, replica: &mut Replica) {
        for (partition, row) in layout.rows.iter().enumerate() {
            if row.epoch > replica.disk.memberships[partition].epoch {
                let caller = Caller {
                    process: Process::Node(world.node_of[self.disk]),
                    call: 0,
                };
                let epoch = row.epoch;
                replica.on_request(world, caller, Request::LearnRow { partition, epoch });
            }
        }
    }

    /// A look at everything that it has to do; the keys that gateways shall settle for it.
    pub(super) fn poll(
        &mut self,
        layouts: &Layouts,
        world: &mut World,
        replica: &mut Replica,
    ) -> Vec<usize> {
        for partition in 0..world.settings.partitions {
            self.copy(partition, layouts, world, replica);
            self.leave(partition, layouts, world, replica);
        }
        let copiers = self.copiers.iter_mut();
        copiers
            .filter_map(|(_, copier)| copier.take_settling())
            .collect()
    }

    fn copy(
        &mut self,
        partition: usize,
        layouts: &Layouts,
        world: &mut World,
        replica: &mut Replica,
    ) {
        let membership = replica.disk.memberships[partition];
        let epoch = membership.epoch;
        let at = self.copiers.iter().position(|(of, _)| *of == partition);
        match at {
            Some(at) if self.copiers[at].1.epoch != epoch => {
                self.copiers.swap_remove(at);
            }
            Some(at) if self.copiers[at].1.is_over() => {
                self.copiers.swap_remove(at);
                replica.note(world, Record::Synced { partition, epoch });
                return;
            }
            Some(at) => return self.copiers[at].1.poll(world),
            None => {}
        }
        let Some((old, member)) = self.duty(partition, layouts, replica) else {
            return;
        };
        if membership.synced < epoch && (membership.may_vote || membership.joined == member.joined)
        {
            let process = Process::Joiner(self.disk);
            let who = (QuorumRule::stable(old), member);
            let adopts = match membership.may_vote {
                false => Adopts::AsNew,
                true if membership.joined < epoch => Adopts::AsStayer,
                true => Adopts::Nothing,
            };
            let copier = Copier::begin(process, partition, epoch, who, adopts, world);
            self.copiers.push((partition, copier));
        }
    }

    /// From whom it copies a partition, and as whom, in the row's epoch that the disk is in.
    fn duty(
        &self,
        partition: usize,
        layouts: &Layouts,
        replica: &Replica,
    ) -> Option<(Vec<Identity>, Identity)> {
        let membership = &replica.disk.memberships[partition];
        let layout = layouts.version(membership.epoch.0);
        let id = u32::try_from(partition).map(PartitionId).ok()?;
        let Members::Joint { old, .. } = &layout.rows[partition].members else {
            return None;
        };
        let own = identity(self.disk, membership.joined.0);
        let syncing = layout.syncing_members(id);
        syncing
            .contains(&own)
            .then(|| (identities(&layout, old), own))
    }

    /// What it held of a partition goes, some time after it has learned that others hold it for good.
    fn leave(
        &mut self,
        partition: usize,
        layouts: &Layouts,
        world: &mut World,
        replica: &mut Replica,
    ) {
        let membership = replica.disk.memberships[partition];
        let layout = layouts.version(membership.epoch.0);
        let row = &layout.rows[partition];
        let is_member = row
            .holders()
            .any(|member| layout.disks[usize::from(member.disk)].id == identity(self.disk, 0).disk);
        let is_over = !row.is_joint() && !is_member && membership.joined.0 > 0;
        let at = self.left.iter().position(|left| *left == partition);
        match (is_over, at) {
            (true, None) => self.left.push(partition),
            (true, Some(_)) => {
                let epoch = membership.epoch;
                replica.note(world, Record::Leave { partition, epoch });
            }
            (false, Some(at)) => {
                self.left.swap_remove(at);
            }
            (false, None) => {}
        }
    }

    pub(super) fn on_answer(&mut self, world: &mut World, call: u64, answered: &Answered) {
        let mut copiers = self.copiers.iter_mut().map(|(_, copier)| copier);
        if let Some(copier) = copiers.find(|copier| copier.has_asked(call)) {
            copier.on_answer(world, call, answered);
        }
    }

    pub(super) fn on_settled(&mut self, world: &mut World, key: usize, chosen: Option<Epoch>) {
        let partition = world.partition_of(key);
        for (of, copier) in &mut self.copiers {
            if *of == partition {
                copier.on_settled(world, key, chosen);
            }
        }
    }
}
