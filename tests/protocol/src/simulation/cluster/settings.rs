//! The weights of one seed of a whole cluster: swarmed, like those of one row.

use crate::random::Random;
use crate::simulation::settings::{Plan, Settings};
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::liveness::LivenessSettings;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

/// A disk's weight, where it has one.
pub(super) const WEIGHT: u64 = 100;

/// The weights. Times are in microseconds, chances in permille.
#[derive(Clone, Debug)]
pub(super) struct ClusterSettings {
    /// The disks of each node.
    pub(super) disks_of: Vec<usize>,
    pub(super) zones: usize,
    pub(super) replicas: u8,
    /// Disks, the last ones, that have no weight at first.
    pub(super) spares: usize,
    pub(super) joint_max: usize,
    /// How often a conductor acts though another one before it answers.
    pub(super) races: u64,
    pub(super) tick_us: u64,
    pub(super) poll_us: u64,
    pub(super) sweep_us: u64,
    /// How long the commit of a layout takes at most, how often far longer, and then how long.
    pub(super) commit_us: u64,
    pub(super) late_commits: u64,
    pub(super) late_commit_us: u64,
    /// How often somebody passes a layout on, at each beat.
    pub(super) gossip: u64,
    pub(super) node_crashes: u64,
    pub(super) pauses: u64,
    pub(super) node_cuts: u64,
    pub(super) wipes: u64,
    pub(super) closes: u64,
    pub(super) changes: u64,
    /// How often N changes, and how often the rules by which requests are judged are changed, or asked for again.
    pub(super) resizes: u64,
    pub(super) raises: u64,
    pub(super) liveness: LivenessSettings,
}

impl ClusterSettings {
    /// Draws both.
    pub(super) fn draw(random: &mut Random) -> (Settings, Self) {
        let mut settings = Settings::draw(random);
        settings.draw_bodies(random);
        let nodes = random.pick(&[3, 4, 4, 5, 5, 6]);
        let disks_of: Vec<usize> = (0..nodes).map(|_| random.pick(&[1, 1, 1, 2])).collect();
        let disks: usize = disks_of.iter().sum();
        let replicas = match random.below(10) {
            0 => 1,
            1 | 2 if disks >= 5 => 5,
            _ => 3,
        };
        let spare_max = disks.saturating_sub(usize::from(replicas)).min(2);
        let is_calm = random.chance(150);
        let some = |random: &mut Random, most: u64| if is_calm { 0 } else { random.below(most) };
        let mut cluster = Self {
            zones: random.pick(&[1, 3, nodes, nodes]),
            replicas,
            spares: random.index(spare_max + 1),
            joint_max: random.pick(&[1, 2, 8]),
            races: random.pick(&[0, 100, 600]),
            tick_us: random.pick(&[60_000, 150_000]),
            poll_us: random.pick(&[30_000, 80_000]),
            sweep_us: random.pick(&[150_000, 400_000, 1_500_000]),
            commit_us: random.pick(&[2_000, 20_000, 120_000]),
            late_commits: random.pick(&[0, 50, 300]),
            late_commit_us: random.pick(&[200_000, 1_000_000]),
            gossip: random.pick(&[50, 300, 900]),
            node_crashes: some(random, 6),
            pauses: some(random, 4),
            node_cuts: some(random, 6),
            wipes: some(random, 4),
            closes: if random.chance(150) { 1 } else { 0 },
            changes: random.below(7),
            resizes: 0,
            raises: 0,
            liveness: LivenessSettings {
                suspect_after_ms: 150,
                down_after_ms: 300,
                out_after_ms: random.pick(&[100, 300, 1_000]),
                report_ttl_ms: 500,
                steady_ms: 200,
                steady_max_ms: 1_000,
                flap_forget_ms: 3_000,
                in_min_percent: 75,
                slow_over_ms: 100,
                slow_for_ms: 30_000,
            },
            disks_of,
        };
        cluster.shape(&mut settings, random);
        (settings, cluster)
    }

    /// In some seeds N goes up and down while buckets are removed, and gateways remember them. Drawn apart, so that the
    /// others stay as they were.
    pub(super) fn draw_resizes(&mut self, settings: &mut Settings, random: &mut Random) {
        if !random.chance(350) {
            return;
        }
        self.resizes = random.between(1, 6);
        self.raises = random.between(4, 30);
        // Nodes that are away while something is raised, and back before N falls.
        self.node_crashes = self.node_crashes.max(random.below(6));
        settings.outage_us = random.pick(&[100_000, 500_000]);
        settings.operations = random.between(20, 50);
    }

    /// What is drawn otherwise than for one row.
    fn shape(&mut self, settings: &mut Settings, random: &mut Random) {
        settings.plan = Plan::Stay;
        settings.replicas = self.disks_of.iter().sum();
        settings.partitions = random.pick(&[2, 2, 3, 4]);
        settings.keys = settings.partitions + random.index(2);
        settings.gateways = random.pick(&[2, 2, 3]);
        settings.clients = random.pick(&[2, 3, 4]);
        settings.operations = random.between(10, 36);
        settings.faults_within_us = random.pick(&[800_000, 1_500_000, 3_000_000]);
        // Clients that are busy all the time, or for a moment.
        let each = settings.faults_within_us * u64::try_from(settings.clients).unwrap_or(1)
            / settings.operations;
        settings.think_us = random.pick(&[each / 4, each, each * 2]).max(1_000);
        settings.outage_us = random.pick(&[30_000, 500_000, 1_500_000, 2_500_000]);
        settings.lost = random.pick(&[0, 20, 100, 250]);
        settings.late = random.pick(&[0, 20, 100]);
        settings.late_us = random.pick(&[20_000, 200_000, 800_000]);
        settings.fsync_us = random.pick(&[100, 2_000, 20_000]);
        settings.attempts = random.pick(&[2, 4, 8]);
        settings.skew_ms = random.pick(&[0, 5, 200, 450]);
        settings.crashes = 0;
        settings.cuts = random.below(4);
        settings.replays = random.pick(&[0, 200, 600]);
        settings.copies_settled = random.chance(300);
        settings.body_us = settings.body_us.min(200_000);
        if settings.bodies > 0 {
            settings.gatherings = random.between(4, 20);
        }
        if random.chance(350) {
            settings.collections = random.between(6, 30);
            settings.delete_weight = 4;
        }
    }

    /// Disks and nodes, with ids by index.
    pub(super) fn topology(&self) -> Topology {
        let disks: usize = self.disks_of.iter().sum();
        let mut next = 0;
        let mut nodes = Vec::new();
        for (index, count) in self.disks_of.iter().enumerate() {
            let disks = (next..next + count).map(|disk| DiskSpec {
                id: DiskId::from_u128(wide(disk) + 1),
                capacity_bytes: if disk + self.spares < disks {
                    WEIGHT
                } else {
                    0
                },
            });
            nodes.push(NodeSpec {
                id: NodeId::from_u128(wide(index) + 1),
                name: format!("n{index}"),
                address: format!("n{index}:1"),
                zone: format!("z{}", index % self.zones),
                disks: disks.collect(),
            });
            next += count;
        }
        Topology {
            cluster: ClusterId::from_u128(1),
            replicas: self.replicas,
            control: Topology::suggest_control(&nodes, 3),
            nodes,
        }
    }
}

fn wide(index: usize) -> u128 {
    u128::try_from(index).unwrap_or(0)
}
