//! A conductor: asks every node how it is, and takes a step of the layout. One a node of the control set.

use super::layouts::Layouts;
use super::step::{Facts, Report, next_step};
use crate::simulation::world::World;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::liveness::{self, Liveness, LivenessSettings};
use std::collections::BTreeMap;

pub(super) struct Conductor {
    pub(super) node: usize,
    /// Its place among those of the control set: the first that answers acts.
    rank: usize,
    pub(super) round: u64,
    liveness: Liveness,
    settings: LivenessSettings,
    reports: BTreeMap<usize, Report>,
}

impl Conductor {
    pub(super) fn new(node: usize, rank: usize, settings: LivenessSettings) -> Self {
        Self {
            node,
            rank,
            round: 0,
            liveness: Liveness::new(settings),
            settings,
            reports: BTreeMap::new(),
        }
    }

    /// A new life knows nothing.
    pub(super) fn restart(&mut self) {
        self.round += 1;
        self.liveness = Liveness::new(self.settings);
        self.reports.clear();
    }

    pub(super) fn begin_round(&mut self) -> u64 {
        self.round += 1;
        self.reports.clear();
        self.round
    }

    pub(super) fn on_report(&mut self, round: u64, node: usize, report: Report) {
        if round == self.round {
            self.reports.insert(node, report);
        }
    }

    /// The step to propose, from what the round's reports say. It is judged on the newest layout; they, and this node's
    /// own layout, may be older.
    pub(super) fn act(
        &mut self,
        control: &[usize],
        known: &Layout,
        layouts: &Layouts,
        (joint_max, races): (usize, u64),
        world: &mut World,
    ) -> Option<Layout> {
        if self.reports.is_empty() {
            return None;
        }
        let now_ms = world.wall_ms(0);
        for (reporter, report) in &self.reports {
            let reporter = known.nodes[*reporter].id;
            for (about, silent_ms) in &report.silent {
                self.liveness.observe(now_ms, reporter, *about, *silent_ms);
            }
        }
        let reports = self.reports.values();
        let closed: Vec<DiskId> = reports.flat_map(|report| report.closed.clone()).collect();
        let judged = liveness::Facts {
            lost: &closed,
            used_bytes: &[],
        };
        let verdicts = self.liveness.tick(now_ms, known, &judged);
        let facts = self.facts(known, verdicts, joint_max);
        let is_first = !control[..self.rank]
            .iter()
            .any(|node| self.reports.contains_key(node));
        if !is_first && !world.random.chance(races) {
            return None;
        }
        next_step(&layouts.newest(), &facts, world)
    }

    fn facts(&self, known: &Layout, verdicts: Vec<liveness::Verdict>, joint_max: usize) -> Facts {
        let mut silent: Vec<NodeId> = self.liveness.silent();
        let unheard = (0..known.nodes.len()).filter(|node| !self.reports.contains_key(node));
        silent.extend(unheard.map(|node| known.nodes[node].id));
        let reports = self.reports.values();
        Facts {
            version: known.version,
            verdicts,
            synced: reports
                .clone()
                .flat_map(|report| report.synced.iter().copied())
                .collect(),
            lost: reports
                .flat_map(|report| report.lost.iter().copied())
                .collect(),
            silent,
            joint_max,
        }
    }
}
