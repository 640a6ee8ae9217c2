//! Lets time pass. The real failure detector and the real conductor decide, and the model only copies the data.

use crate::world::{Condition, MEMBER_BYTES, RESERVE_BYTES, World};
use ringfort_control::conductor::step::{StepInputs, next_step};
use ringfort_ring::assign::{CopyReports, MoveProgress, Obstacles};
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::{Member, Row};
use ringfort_ring::liveness::{Facts, Liveness, LivenessSettings, Verdict};
use ringfort_ring::space::{DiskReport, DiskSpace, Space};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const NOW_MS: u64 = 1_800_000_000_000;
/// Longer than any timeout of the conductor.
const LONG_MS: u64 = 1_000_000;
const STEPS_MAX: usize = 100;

impl World {
    /// Whether a change of the layout can succeed at this node.
    pub(crate) fn can_decide(&self, node: NodeId) -> bool {
        let (control, before) = self.layout.control_ids();
        [control, before].iter().all(|set| {
            set.is_empty()
                || 2 * set.iter().filter(|it| self.reaches(node, **it)).count() > set.len()
        })
    }

    /// Runs the failure detector of `node`. It has watched the faults for half a minute, or for long if the world is slow.
    pub(crate) fn detect(&self, node: NodeId) -> (Liveness, Vec<Verdict>) {
        let mut lost = Vec::new();
        let mut absent = Vec::new();
        let mut used_bytes = Vec::new();
        for (disk, bytes) in self.layout.disks.iter().zip(self.live_bytes()) {
            let is_heard = self.reaches(node, self.node_of(disk.id));
            match self.disks[&disk.id].condition {
                Condition::Failed if is_heard => lost.push(disk.id),
                Condition::Hangs | Condition::Missing if is_heard => absent.push(disk.id),
                _ => used_bytes.push((disk.id, bytes)),
            }
        }
        let facts = Facts {
            lost: &lost,
            used_bytes: &used_bytes,
        };

        let mut liveness = Liveness::new(LivenessSettings {
            report_ttl_ms: u64::MAX,
            ..LivenessSettings::default()
        });
        let since_ms = NOW_MS - u64::from(self.is_slow) * LONG_MS;
        for reporter in self.nodes().filter(|it| self.reaches(node, *it)) {
            for about in self.nodes() {
                let silent_ms = 30_000 * u64::from(!self.reaches(reporter, about));
                liveness.observe(since_ms, reporter, about, silent_ms);
            }
        }
        liveness.observe_absent(since_ms, &absent);
        liveness.tick(since_ms, &self.layout, &facts);
        let verdicts = liveness.tick(NOW_MS, &self.layout, &facts);
        (liveness, verdicts)
    }

    /// Runs the conductor until it has nothing left to do, or only retries moves that get stuck.
    pub(crate) fn wait(&mut self) {
        let mut retries = 0;
        let mut progress = MoveProgress::default();
        let mut now_ms = NOW_MS;
        for _ in 0..STEPS_MAX {
            let control = self.layout.control_ids().0;
            let Some(node) = control.into_iter().find(|it| self.can_decide(*it)) else {
                return;
            };
            let mut inputs = self.inputs(node);
            let counters = self.living().map(|it| (it, 0)).collect();
            let reports = CopyReports {
                synced: &inputs.synced,
                counters: &counters,
            };
            inputs.obstacles.failed_moves =
                progress.observe(now_ms, &self.layout, reports, &inputs.obstacles);
            match next_step(&self.layout, &inputs) {
                Some(step) => {
                    self.copy_data(&inputs.synced);
                    self.install(step.layout);
                }
                None if retries < 2 && self.layout.rows.iter().any(Row::is_joint) => {
                    retries += 1;
                    now_ms += LONG_MS;
                }
                None => return,
            }
        }
        panic!("the conductor never comes to rest: {:?}", self.layout);
    }

    fn inputs(&self, node: NodeId) -> StepInputs {
        let (liveness, verdicts) = self.detect(node);
        let mut silent = liveness.silent();
        silent.extend(self.nodes().filter(|it| !self.reaches(node, *it)));
        let ended = self.ended.iter().copied();
        StepInputs {
            version: self.layout.version,
            verdicts,
            synced: self.synced(node),
            lost: ended.filter(|(_, it)| self.serves(node, it.disk)).collect(),
            silent,
            obstacles: Obstacles {
                space: self.space(node),
                ..Obstacles::of_overdue(liveness.overdue().clone())
            },
            joint_max: usize::MAX,
            ..StepInputs::default()
        }
    }

    fn space(&self, node: NodeId) -> Space {
        let mut reports = BTreeMap::new();
        for (disk, live_bytes) in self.layout.disks.iter().zip(self.live_bytes()) {
            let mut report = DiskReport::default();
            if self.serves(node, disk.id) {
                report.live_bytes = Some(live_bytes);
                report.space.free_bytes = self.free_bytes(disk.id, live_bytes);
                report.space.reserve_bytes = RESERVE_BYTES;
            } else if self.reaches(node, self.node_of(disk.id)) {
                report.space = DiskSpace::UNUSABLE;
            }
            reports.insert(disk.id, report);
        }
        Space::new(&self.layout, &reports)
    }

    /// The members that can copy their moving partition, and report that to `conductor`.
    fn synced(&self, conductor: NodeId) -> BTreeSet<(DiskId, PartitionId, Epoch)> {
        let live_bytes = self.live_bytes();
        let mut synced = BTreeSet::new();
        for (partition, row) in self.rows().filter(|(_, it)| it.is_joint()) {
            let (old, new) = row.members.sets();
            let works = |from: NodeId, it: &Member| {
                self.serves(from, self.disk_of(it)) && self.may_vote(partition, it)
            };
            for member in new
                .iter()
                .filter(|it| old.len() != new.len() || !old.contains(it))
            {
                let disk = self.disk_of(member);
                let node = self.node_of(disk);
                let has_room = old.iter().any(|it| it.disk == member.disk)
                    || self.free_bytes(disk, live_bytes[usize::from(member.disk)]) > MEMBER_BYTES;
                let sources = old.iter().filter(|it| works(node, it)).count();
                if works(conductor, member)
                    && has_room
                    && sources >= self.layout.sources_min(partition, old)
                {
                    synced.insert((disk, partition, row.epoch));
                }
            }
        }
        synced
    }

    /// Gives the synced members their partition's data, if their sources have enough of it.
    fn copy_data(&mut self, synced: &BTreeSet<(DiskId, PartitionId, Epoch)>) {
        for &(disk, partition, _) in synced {
            let at = partition.0 as usize;
            let is_source = |member: &&Member| {
                let source = self.disk_of(member);
                self.copies[at].contains(&source)
                    && self.may_vote(partition, member)
                    && self.serves(self.node_of(disk), source)
            };
            let sources = self.layout.rows[at]
                .deciders()
                .iter()
                .filter(is_source)
                .count();
            self.copies[at].retain(|it| *it != disk);
            if sources >= self.layout.code_of(partition).map_or(1, |it| it.k()) {
                self.copies[at].push(disk);
                self.copies[at].sort_unstable();
            }
        }
    }
}
