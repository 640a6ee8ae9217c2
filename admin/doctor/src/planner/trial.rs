//! A copy of the layout, on which the planner tries each step with the code that would carry it out.

use super::faults::Faults;
use crate::advice::look_again;
use ringfort_admin_api::change::{ChangeRequest, WantedChange, short_id};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_ring::capacity::{self, Access, MemberState};
use ringfort_ring::change::apply;
use ringfort_ring::id::{DiskId, PartitionId, Shard};
use ringfort_ring::layout::{Layout, Member, Members, NodeStanding};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::plan::{Preview, preview_in};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::{Deciders, Loss};
use ringfort_ring::space::Space;

/// The id of the bucket that holds the catalog: `BucketId::SYSTEM`.
const SYSTEM_BUCKET: [u8; 16] = [0; 16];

/// The cluster as it would be after `steps`, if nothing that is away comes back.
#[derive(Clone)]
pub(super) struct Trial<'a> {
    pub(super) status: &'a ClusterStatus,
    pub(super) faults: &'a Faults<'a>,
    pub(super) layout: Layout,
    pub(super) loss: Loss,
    pub(super) deciders: Deciders,
    pub(super) steps: Vec<Step>,
    /// How many ids have been made up for new hardware.
    pub(super) invented: u128,
    /// Whether further steps are only tried, and not printed.
    is_cut: bool,
}

impl<'a> Trial<'a> {
    pub(super) fn new(status: &'a ClusterStatus, layout: &Layout, faults: &'a Faults<'a>) -> Self {
        Self {
            status,
            faults,
            layout: layout.clone(),
            loss: faults.loss.clone(),
            deciders: faults.deciders.clone(),
            steps: Vec::new(),
            invented: 0,
            is_cut: false,
        }
    }

    /// Adds a step. No command follows new hardware, whose ids and sizes are only guessed.
    pub(super) fn push(&mut self, step: Step) {
        if self.invented > 0
            && !matches!(
                step.action,
                StepAction::AddHardware { .. } | StepAction::Wait { .. }
            )
        {
            self.cut();
        }
        if !self.is_cut {
            self.steps.push(step);
        }
    }

    /// Ends the printed steps, because the next ones need fresh facts.
    pub(super) fn cut(&mut self) {
        if !std::mem::replace(&mut self.is_cut, true) {
            self.steps.push(look_again());
        }
    }

    /// Adds the step that makes `changes`, if the layout accepts them. `rest` continues the sentence after the command.
    pub(super) fn change(&mut self, changes: Vec<WantedChange>, rest: &str) -> bool {
        let flags: Option<String> = changes.iter().map(flag).collect();
        let Some((flags, next)) = flags.zip(applied(&self.layout, changes)) else {
            return false;
        };
        self.layout = next;
        self.push(Step::new(
            StepAction::Change,
            format!("Run `ringfort layout apply{flags}` {rest}."),
        ));
        true
    }

    fn serves(&self, layout: &Layout, partition: PartitionId, member: &Member) -> bool {
        layout
            .disks
            .get(usize::from(member.disk))
            .is_some_and(|disk| {
                let replica = Replica {
                    disk: disk.id,
                    joined: member.joined,
                };
                self.loss.serving.contains(&disk.id)
                    && member.joined > disk.given_up
                    && !self.loss.unwell.contains(&(partition, replica))
            })
    }

    /// The state of the worst partition, while the node with the index `stopped` is down too.
    pub(super) fn access(&self, stopped: Option<u16>) -> Access {
        let layout = &self.layout;
        let partitions = capacity::partitions(layout, |partition, member| {
            let node = layout.disks.get(usize::from(member.disk)).map(|it| it.node);
            MemberState::up_if(node != stopped && self.serves(layout, partition, member))
        });
        partitions
            .map(|(_, access)| access)
            .max()
            .unwrap_or(Access::Whole)
    }

    pub(super) fn is_available(&self) -> bool {
        self.access(None).is_readable()
    }

    pub(super) fn has_control(&self) -> bool {
        self.loss.leaves_control(&self.layout, &self.deciders)
    }

    /// Whether a node can join. That changes the layout, and records the token's use in the catalog.
    pub(super) fn can_join(&self) -> bool {
        let layout = &self.layout;
        let catalog = partition_of_shard(SYSTEM_BUCKET, Shard(0), layout.standard_partitions());
        let mut partitions = capacity::partitions(layout, |partition, member| {
            MemberState::up_if(self.serves(layout, partition, member))
        });
        self.has_control() && partitions.any(|(id, access)| id == catalog && access.is_writable())
    }

    /// Whether some partition has too few members left for any move to copy it. No hardware helps then.
    pub(super) fn lacks_sources(&self) -> bool {
        let layout = &self.layout;
        (0..layout.partition_count())
            .map(PartitionId)
            .any(|partition| {
                layout.row(partition).is_some_and(|row| {
                    let left = row
                        .deciders()
                        .iter()
                        .filter(|it| self.serves(layout, partition, it));
                    left.count() < layout.sources_min(partition, row.deciders())
                })
            })
    }

    pub(super) fn needs_recovery(&self) -> bool {
        !self.has_control() || self.lacks_sources()
    }

    /// Simulates all moves that the layout calls for.
    pub(super) fn preview(&self) -> Preview {
        // The cluster takes back a move to a full disk, but a preview assumes that every move under way ends.
        let mut layout = self.layout.clone();
        let is_full = |disk: usize| {
            self.faults
                .working
                .get(&self.layout.disks[disk].id)
                .is_some_and(|it| it.is_full())
        };
        for row in layout
            .rows
            .iter_mut()
            .filter(|it| it.newcomers().any(is_full))
        {
            row.members = Members::Stable(row.deciders().to_vec());
        }
        preview_in(
            &layout,
            &layout,
            &Space::new(&layout, &self.faults.reports()),
        )
    }

    /// Whether every partition of `layout` has all its members on working disks that are in use, and enough nodes are left for
    /// the codes and the control set. A damaged member counts, because the others refill it in its place.
    pub(super) fn is_complete(&self, layout: &Layout) -> bool {
        let is_used = Vec::from_iter(
            layout
                .disks
                .iter()
                .map(|it| self.loss.serving.contains(&it.id) && layout.weight_bytes(it) > 0),
        );
        let is_placed = |partition| {
            layout.row(partition).is_none_or(|row| {
                row.wanted().len() >= usize::from(layout.replicas_wanted(partition))
                    && row
                        .holders()
                        .all(|it| is_used.get(usize::from(it.disk)) == Some(&true))
            })
        };
        let nodes = layout
            .nodes
            .iter()
            .filter(|it| it.standing != NodeStanding::Out);
        (0..layout.partition_count())
            .map(PartitionId)
            .all(is_placed)
            && layout.live_pools().all(|pool| layout.has_room_for(pool))
            && nodes.count() >= layout.control.len()
    }
}

/// Returns the layout that `ringfort layout apply` would make with these changes, or `None` if it would refuse them.
pub(crate) fn applied(layout: &Layout, changes: Vec<WantedChange>) -> Option<Layout> {
    let request = ChangeRequest {
        changes,
        ..ChangeRequest::default()
    };
    apply(layout, &request.resolve(layout).ok()?).ok()
}

/// The first digits of a disk's id, or all of them if another disk shares those.
pub(crate) fn disk_name(layout: &Layout, disk: DiskId) -> String {
    let short = short_id(disk);
    match layout
        .disks
        .iter()
        .any(|it| it.id != disk && short_id(it.id) == short)
    {
        true => disk.to_string(),
        false => short,
    }
}

/// Spells the kinds of change that plans use.
fn flag(change: &WantedChange) -> Option<String> {
    Some(match change {
        WantedChange::Use { what } => format!(" --use {}", quoted(what)),
        WantedChange::Drain { what } => format!(" --drain {}", quoted(what)),
        WantedChange::Out { what } => format!(" --out {}", quoted(what)),
        WantedChange::Remove { what } => format!(" --remove {}", quoted(what)),
        WantedChange::In { node } => format!(" --in {}", quoted(node)),
        WantedChange::Weight { disk, bytes } => format!(" --weight {disk}={}MiB", bytes >> 20),
        _ => return None,
    })
}
