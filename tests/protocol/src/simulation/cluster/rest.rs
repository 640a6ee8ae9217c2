//! What a cluster has to come to by itself, once everything is mended.

use super::layouts::{identities, is_out};
use super::step::{Facts, next_step};
use super::{Cluster, ClusterEvent, Parts, REST};
use crate::checkers::Violation;
use crate::simulation::message::content_of;
use crate::simulation::world::{Event, identity, index_of};
use ringfort_ring::layout::{Member, Members, NodeStanding};

/// All members of a row hold the same.
const ALIKE: &str = "a healed row's members hold the same";
/// After the last fault: longer than any straggler.
const QUIET_US: u64 = 2_500_000;
/// By then it is at rest, or never will be.
const REST_WITHIN_US: u64 = 60_000_000;
/// Between two looks.
const LOOK_US: u64 = 250_000;

/// Why it is not at rest.
type Unrest = (&'static str, String);

impl Cluster {
    /// Looks whether it is at rest: `None` where it has to be looked again.
    pub(in crate::simulation) fn look(&mut self, parts: &mut Parts<'_>) -> Option<Vec<Violation>> {
        let now = parts.world.now_us;
        let found = self.unrest(parts);
        match found {
            Err((promise, what)) if now > self.healed_at + REST_WITHIN_US => {
                Some(vec![Violation { promise, what }])
            }
            Ok(()) if now >= self.healed_at + QUIET_US => {
                for partition in 0..parts.world.settings.partitions {
                    self.layouts
                        .check_row(partition, parts.world, parts.replicas);
                }
                Some(Vec::new())
            }
            _ => {
                let look = Event::Cluster(ClusterEvent::Rest);
                parts.world.after(LOOK_US, look);
                None
            }
        }
    }

    fn unrest(&self, parts: &Parts<'_>) -> Result<(), Unrest> {
        let layout = self.layouts.newest();
        let restless = |what: String| Err((REST, what));
        if let Some(node) = layout
            .nodes
            .iter()
            .find(|node| node.standing == NodeStanding::Out)
        {
            return restless(format!("{} is out", node.name));
        }
        let mut facts = Facts {
            version: layout.version,
            joint_max: 8,
            ..Facts::default()
        };
        for node in 0..self.nodes.len() {
            let report = self.report_of(node, parts);
            facts.synced.extend(report.synced);
            facts.lost.extend(report.lost);
        }
        if let Some(next) = next_step(&layout, &facts, parts.world) {
            return restless(format!(
                "a step is left: {:?} to {:?}",
                layout.rows, next.rows
            ));
        }
        for (partition, row) in layout.rows.iter().enumerate() {
            let Members::Stable(members) = &row.members else {
                // There may be nowhere else to go for a new member whose disk was lost on the way.
                if row.wanted().iter().any(|member| is_out(&layout, member)) {
                    continue;
                }
                return restless(format!("row {partition} is {row:?}, of {:?}", layout.disks));
            };
            let members: Vec<Member> = members
                .iter()
                .filter(|member| !is_out(&layout, member))
                .copied()
                .collect();
            for member in identities(&layout, &members) {
                let replica = &parts.replicas[index_of(member.disk)];
                let membership = &replica.disk.memberships[partition];
                let is_in = membership.epoch == row.epoch && membership.joined == member.joined;
                if !is_in || !membership.may_vote || !replica.is_idle() {
                    return restless(format!(
                        "row {partition} of {row:?}: {member:?} is at {:?} since {:?}",
                        membership.epoch, membership.joined
                    ));
                }
            }
            self.check_alike(partition, &identities(&layout, &members), parts)?;
            self.check_left(partition, parts)?;
        }
        Ok(())
    }

    fn check_alike(
        &self,
        partition: usize,
        members: &[ringfort_ring::quorum::Replica],
        parts: &Parts<'_>,
    ) -> Result<(), Unrest> {
        for key in parts.world.keys_of(partition) {
            let held: Vec<_> = members
                .iter()
                .map(|member| {
                    let row = parts.replicas[index_of(member.disk)].disk.rows[key].as_ref();
                    row.map(|(ballot, value)| (*ballot, content_of(Some(value))))
                })
                .collect();
            if held.windows(2).any(|pair| pair[0] != pair[1]) {
                return Err((ALIKE, format!("key {key} on {members:?}: {held:?}")));
            }
        }
        Ok(())
    }

    /// Who is no member any more has let go.
    fn check_left(&self, partition: usize, parts: &Parts<'_>) -> Result<(), Unrest> {
        let (_, row) = &parts.world.rows[partition][parts.world.rows[partition].len() - 1];
        for (disk, replica) in parts.replicas.iter().enumerate() {
            let is_member = row.joined(identity(disk, 0).disk).is_some();
            let mut keys = parts.world.keys_of(partition);
            let holds = keys.any(|key| replica.disk.rows[key].is_some());
            if !is_member && holds && !replica.is_closed() {
                return Err((
                    REST,
                    format!("disk {disk} has left row {partition} and keeps it"),
                ));
            }
        }
        Ok(())
    }
}
