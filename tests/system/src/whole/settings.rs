//! What a seed decides before anything runs: how large the cluster is, how long it is used, what may go wrong.

use super::ageing;
use super::double_fault;
use super::exemption::Exemption;
use super::fault::Fault;
use super::feature::{self, Feature, Features};
use super::focus::Focus;
use super::health;
use super::length::{Ending, draw_length};
use super::limits::Limits;
use super::mutation::Mutation;
use super::one_disk;
use super::restore::Source;
use super::theme::Theme;
use super::upgrade::draw_levels;
use super::workload::{draw_beside, draw_mix};
use crate::clients::beside::Beside;
use crate::clients::register::Mix;
use crate::random::{Random, mix};
use ringfort_control::conductor::ConductorSettings;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_engine::EngineOptions;
use ringfort_ring::code::Code;
use ringfort_ring::level::Level;
use ringfort_ring::liveness::LivenessSettings;
use ringfort_storage_node::repair::{GarbagePace, JoinPace, ScrubPace, SweepPace};
use ringfort_wire::compression::PackOptions;
use std::collections::BTreeSet;
use std::time::Duration;

/// Partitions: few, so that each has something.
pub const PARTITIONS: u32 = 8;
/// The replicas that a partition has.
pub const REPLICAS: u8 = 3;
/// How far clocks may differ, in milliseconds.
pub const MAX_CLOCK_SKEW_MS: u64 = 500;
/// The room of a disk that is not to be full.
pub const DISK_BYTES: u64 = 1 << 30;

/// Sets the draws about replicas apart from the others of a seed.
const RESIZES: u64 = 0x7265_7369_7a65;
/// The same for the draw about versions.
const VERSIONS: u64 = 0x7665_7273;
/// For the draw about clocks that are far off.
const FAR_CLOCKS: u64 = 0x63_6c6f_636b;
/// For the draw about damage to small files.
const FLIPS: u64 = 0x666c_6970;
/// For the draws about new addresses and lost system disks.
const RELOCATIONS: u64 = 0x6d6f_7665;
/// For the draws about faults that strain the engine.
const STRAINS: u64 = 0x73_7472_6169;
/// For the draw of whether background work yields.
const YIELDS: u64 = 0x7969_656c;
/// For the draw about the size of segments.
const SEGMENTS: u64 = 0x7365_676d;
/// For the draws about limits and the theme.
const THEMES: u64 = 0x74_6865_6d65;
/// For the draws that go with features.
const WITH_FEATURES: u64 = 0x7769_7468;
/// And for the draw about storage classes.
const CLASSES: u64 = 0x63_6c61_7373;
/// The storage class that clients use in seeds that define it.
pub const CLASS: &str = "REDUCED_REDUNDANCY";
/// A cluster is at rest only when its orphans are gone. Rewrites renew theirs after 15 s.
pub(super) const SHORT_ORPHAN_AGE: Duration = Duration::from_secs(16);
/// The length of a day for lifecycle rules, in seeds with versions.
pub const LIFECYCLE_DAY: Duration = Duration::from_secs(2);

/// What is decided in a seed's place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bias {
    /// A lie that the checkers must see.
    pub lie: Option<Mutation>,
    /// The theme. `None`: the seed's, or the mixed one if there is a lie or there are faults.
    pub theme: Option<Theme>,
    /// What goes wrong; nothing here: what the seed says.
    pub faults: Vec<Fault>,
    /// Only these of the faults remain, possibly none. All other draws stay the same.
    pub only_faults: Option<BTreeSet<Fault>>,
    /// The features, as far as the seed allows them. `None`: the seed's, or none if there is a lie, a theme or a fault.
    pub features: Option<Features>,
    /// Clients pause at least this long on average, in milliseconds. A seed then has the same faults and takes less CPU time.
    pub least_pause_ms: u64,
    /// Replaces the number of operations that the seed draws.
    pub operations: Option<u32>,
    /// The feature level at the start.
    pub level: Option<Level>,
    /// Replaces the number of disks in each machine.
    pub disks: Option<u8>,
    /// The exemptions that are turned off.
    pub without: BTreeSet<Exemption>,
    /// Whether the trace's hash covers the contents of messages, so that two runs can be compared.
    pub hashes_messages: bool,
    /// Whether a seed skips its workloads and faults, and only restores an aged backup of its cluster.
    pub only_backups: bool,
}

impl Bias {
    /// Whether the run looks for something in particular.
    pub(super) fn is_narrowed(&self) -> bool {
        self.lie.is_some() || self.theme.is_some() || !self.faults.is_empty()
    }

    /// The theme of a cluster, by its number among the seeds that run one.
    fn theme_of(&self, seed: u64) -> Theme {
        let is_mixed = self.lie.is_some() || !self.faults.is_empty();
        self.theme
            .or(is_mixed.then_some(Theme::Mixed))
            .unwrap_or(Theme::of(seed))
    }

    /// The features that a seed is asked to run with. [`Settings::of`] leaves out those that it excludes.
    #[must_use]
    pub fn features_of(&self, seed: u64) -> Features {
        match &self.features {
            Some(features) => features.clone(),
            None if self.is_narrowed() => Features::new(),
            None => feature::draw(seed),
        }
    }
}

/// A seed's cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// What the seed concentrates on.
    pub theme: Theme,
    /// The rare check that it makes sure of.
    pub focus: Focus,
    /// What the objects of the model use. Without any, only the other workloads run.
    pub features: Features,
    /// The sizes of pages and batches.
    pub limits: Limits,
    /// The feature level when the faults begin.
    pub level: Level,
    /// The level to which an operator raises it while clients work.
    pub raised_to: Option<Level>,
    /// The erasure code with which the cluster starts.
    pub code: Option<Code>,
    /// Whether each node is a zone. The first gateway is then in the first node's.
    pub has_zones: bool,
    /// Partitions.
    pub partitions: u32,
    /// Storage nodes.
    pub nodes: u8,
    /// The disks of each node.
    pub disks: u8,
    /// Gateways.
    pub gateways: u8,
    /// Clients, each with one request at a time.
    pub clients: u32,
    /// Keys that they use.
    pub keys: u32,
    /// How long a client waits between its requests, on average, in milliseconds.
    pub pause_ms: u64,
    /// The same for the clients of versions.
    pub versions_pause_ms: u64,
    /// What they ask, and how often.
    pub mix: Mix,
    /// What others do beside them.
    pub beside: Vec<Beside>,
    /// Whether clients also use versions, locks and lifecycle rules.
    pub has_versions: bool,
    /// Keys whose older versions clients compete for.
    pub contested_keys: u64,
    /// The longest extra delay of an Accept while clients work, in milliseconds.
    pub accept_jitter_ms: u64,
    /// Whether a segment holds only a few commits, and only a few may be open.
    pub has_tiny_segments: bool,
    /// Whether a large object fills hundreds of tiny segments on each disk.
    pub has_ballast: bool,
    /// The free space below which a disk is full.
    pub reserve_bytes: u64,
    /// Clients hurry until they have performed about this many operations.
    pub operations: u32,
    /// What follows the checks.
    pub ending: Ending,
    /// What the cluster is restored from during the closing.
    pub restore: Option<Source>,
    /// How long clients work. If operations are left then, they go on for up to as long again.
    pub lasts: Duration,
    /// What goes wrong meanwhile, each as often as it is named.
    pub faults: Vec<Fault>,
    /// Those of the faults that strike once for certain, in this order.
    pub scheduled: Vec<Fault>,
    /// Between two faults, on average, in milliseconds.
    pub calm_ms: u64,
}

impl Settings {
    /// Whether versions of all buckets are rewritten amid the faults, whatever the features.
    pub(super) fn has_rewriters(&self) -> bool {
        self.theme == Theme::Rewrites || self.faults.contains(&Fault::Recoded)
    }

    /// Three nodes and two gateways on which nothing goes wrong.
    #[must_use]
    pub fn calm() -> Self {
        Self {
            theme: Theme::Mixed,
            focus: Focus::Free,
            features: Features::new(),
            limits: Limits::usual(),
            partitions: PARTITIONS,
            level: Level::NEWEST,
            raised_to: None,
            code: None,
            has_zones: false,
            nodes: 3,
            disks: 1,
            gateways: 2,
            clients: 1,
            keys: 1,
            pause_ms: 0,
            versions_pause_ms: 0,
            mix: Mix::default(),
            beside: Vec::new(),
            has_versions: false,
            contested_keys: 0,
            accept_jitter_ms: 0,
            has_tiny_segments: false,
            has_ballast: false,
            reserve_bytes: 256 << 10,
            operations: 0,
            ending: Ending::Both,
            restore: None,
            lasts: Duration::ZERO,
            faults: Vec::new(),
            scheduled: Vec::new(),
            calm_ms: 0,
        }
    }

    /// The settings with which a seed runs.
    #[must_use]
    pub fn of(seed: u64, bias: &Bias) -> Self {
        if bias.theme == Some(Theme::Advice) {
            return double_fault::alone(seed, bias);
        }
        if bias.theme == Some(Theme::Pair) {
            return super::stores::differential::settings(seed);
        }
        if one_disk::is_drawn(seed, bias) {
            return Self::of_one_disk(seed, bias).with_only_faults(bias);
        }
        let seed = one_disk::number_among_clusters(seed, bias);
        let mut settings = Self::draw(seed, bias.theme_of(seed)).biased(bias);
        settings.features = feature::allowed(&bias.features_of(seed), &settings);
        draw_levels(&mut settings, seed, bias);
        settings
            .limits
            .draw_traffic(&mut Random::new(mix(seed ^ YIELDS)));
        if !bias.is_narrowed() {
            settings.focus = Focus::of(seed);
            ageing::draw(&mut settings, seed);
            settings.draw_relocations(seed);
            settings.focus.fit_faults(&mut settings);
        }
        settings.disks = bias.disks.unwrap_or(settings.disks);
        let may_add =
            !settings.features.is_empty() && bias.faults.is_empty() && !settings.focus.is_staged();
        health::draw_staged(&mut settings, seed, may_add);
        if !settings.features.is_empty() {
            settings.fit_features(seed, bias);
        }
        draw_length(&mut settings, seed, bias);
        if !bias.is_narrowed() {
            ageing::complete(&mut settings);
            double_fault::draw(&mut settings);
        }
        settings.with_only_faults(bias)
    }

    /// `--theme OneDisk` changes nothing in a seed that has this theme anyway.
    fn of_one_disk(seed: u64, bias: &Bias) -> Self {
        let mut settings = Self::draw(seed, Theme::OneDisk).biased(bias);
        let wanted = match &bias.features {
            None if bias.faults.is_empty() => feature::draw(seed),
            _ => bias.features_of(seed),
        };
        settings.features = feature::allowed(&wanted, &settings);
        draw_levels(&mut settings, seed, bias);
        if !settings.features.is_empty() {
            settings.fit_features(seed, bias);
        }
        settings.operations = bias.operations.unwrap_or(0);
        settings.limits.garbage.orphan_age = SHORT_ORPHAN_AGE;
        settings
    }

    fn with_only_faults(mut self, bias: &Bias) -> Self {
        if let Some(only) = &bias.only_faults {
            self.faults.retain(|fault| only.contains(fault));
            self.scheduled.retain(|fault| only.contains(fault));
        }
        self
    }

    /// The feature level once the clients have stopped.
    #[must_use]
    pub fn final_level(&self) -> Level {
        self.raised_to.unwrap_or(self.level)
    }

    /// Whether the seed has a feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Adds what the features need. No draw depends on which features there are, so that a seed can be shrunk.
    fn fit_features(&mut self, seed: u64, bias: &Bias) {
        self.lighten();
        let mut random = Random::new(mix(seed ^ WITH_FEATURES));
        let code = match self.nodes {
            0..=4 => "2+1",
            5..=6 => random.pick(&["2+1", "2+2", "3+1"]),
            _ => random.pick(&["2+2", "4+2"]),
        };
        if self.has(Feature::Codes) && self.code.is_none() {
            self.code = code.parse().ok();
            self.has_zones = true;
        }
        for (fault, needs, permille) in Fault::OF_FEATURES {
            let is_drawn = random.chance(*permille) && bias.faults.is_empty();
            if is_drawn && needs.iter().any(|it| self.has(*it)) {
                self.faults.push(*fault);
            }
        }
    }

    /// Leaves most of a seed's CPU time to the features. Seeds without features run the other workloads in full.
    fn lighten(&mut self) {
        self.clients = self.clients.min(2);
        self.pause_ms = self.pause_ms.max(400);
        self.has_ballast = false;
        if matches!(
            self.theme,
            Theme::Mixed | Theme::HungDisks | Theme::NineNodes | Theme::Recovery | Theme::Feed
        ) {
            (self.has_versions, self.contested_keys) = (false, 0);
        }
        let garbage = &mut self.limits.garbage;
        garbage.orphan_age = match self.theme {
            Theme::NarrowLinks => Duration::from_secs(120),
            _ => SHORT_ORPHAN_AGE,
        };
        garbage.every = garbage.every.min(Duration::from_secs(2));
        if self.theme != Theme::OlderVersions {
            self.versions_pause_ms = self.versions_pause_ms.max(250);
        }
        if self.lasts > Duration::from_secs(8) {
            (self.lasts, self.calm_ms) = (self.lasts / 2, self.calm_ms / 2);
        }
    }

    /// Not beside faults that destroy data: only intact disks vouch for a node. A join also needs a quorum without that node.
    fn draw_relocations(&mut self, seed: u64) {
        let rules_out =
            |it: &Fault| it.destroys() || matches!(it, Fault::Resized | Fault::ReturningDisk);
        if self.nodes < 3 || self.faults.is_empty() || self.faults.iter().any(rules_out) {
            return;
        }
        let mut random = Random::new(mix(seed ^ RELOCATIONS));
        for fault in [Fault::Moved, Fault::AllMoved, Fault::Reinstalled] {
            if random.chance(500) {
                self.faults.extend([fault; 3]);
            }
        }
    }

    /// The same with the faults that are asked for, or that a lie needs to be seen.
    fn biased(mut self, bias: &Bias) -> Self {
        if !bias.faults.is_empty() {
            self.faults.clone_from(&bias.faults);
            if self.faults.contains(&Fault::Reweighed) {
                self.nodes = self.nodes.max(4);
            }
            if self.faults.contains(&Fault::Resized) && !self.beside.contains(&Beside::Buckets) {
                self.beside.push(Beside::Buckets);
            }
        }
        self.pause_ms = self.pause_ms.max(bias.least_pause_ms);
        self.versions_pause_ms = self.versions_pause_ms.max(bias.least_pause_ms);
        // Lies are there to test the checker of the register's history.
        self.has_versions &= bias.lie.is_none();
        self.contested_keys *= u64::from(bias.lie.is_none());
        self.has_ballast &= bias.lie.is_none();
        if matches!(
            bias.lie,
            Some(Mutation::SyncsThatLie | Mutation::DisksThatForget)
        ) {
            self.faults = vec![Fault::Blackout, Fault::Storm];
        }
        self
    }

    /// The settings of a seed. Each seed has its own few kinds of faults: all at once would hide what one of them shows.
    fn draw(seed: u64, theme: Theme) -> Self {
        let mut random = Random::new(seed);
        let mut faults: Vec<Fault> = Vec::new();
        for fault in Fault::ALL.iter().filter(|fault| fault.is_drawn()) {
            if random.chance(350) {
                faults.extend([*fault].repeat(random.index(3) + 1));
            }
        }
        // Garbage from a clock that ran ahead stays for days. If it is damaged and has no other copy, no scrub is clean.
        if !faults.contains(&Fault::Rot) && Random::new(mix(seed ^ FAR_CLOCKS)).chance(180) {
            faults.extend([Fault::ClocksFar; 3]);
        }
        // Its check is that no disk is given up, which does not hold beside faults that destroy data.
        let destroys = faults.iter().any(|fault| fault.destroys());
        if !destroys && Random::new(mix(seed ^ FLIPS)).chance(400) {
            faults.extend([Fault::FlippedBit; 3]);
        }
        // Partitions move only where there is a place to go.
        let nodes: &[u8] = match faults.contains(&Fault::Reweighed) {
            true => &[4, 4, 5],
            false => &[3, 3, 3, 4, 5],
        };
        if Random::new(mix(seed ^ CLASSES)).chance(250) {
            faults.extend([Fault::Reclassed; 3]);
        }
        let mut strains = Random::new(mix(seed ^ STRAINS));
        for fault in Fault::OF_THE_ENGINE {
            if strains.chance(130) {
                faults.extend([fault; 3]);
            }
        }
        let nodes = random.pick(nodes);
        let gateways = random.pick(&[1, 2, 2]);
        let clients = u32::try_from(random.between(2, 5)).unwrap_or(2);
        let keys = u32::try_from(random.between(1, 5)).unwrap_or(1);
        let pause_ms = random.pick(&[10, 60, 200]);
        let mut segments = Random::new(mix(seed ^ SEGMENTS));
        let has_tiny_segments = segments.chance(200);
        let mut themed = Random::new(mix(seed ^ THEMES));
        let settings = Self {
            limits: if themed.chance(500) {
                Limits::tiny(&mut themed)
            } else {
                Limits::usual()
            },
            nodes,
            gateways,
            clients,
            keys,
            pause_ms,
            versions_pause_ms: pause_ms.clamp(30, 60),
            mix: draw_mix(&mut random),
            beside: draw_beside(&mut random),
            has_versions: Random::new(mix(seed ^ VERSIONS)).chance(300),
            has_tiny_segments,
            has_ballast: has_tiny_segments && segments.chance(330),
            lasts: Duration::from_millis(random.between(4_000, 16_000)),
            faults,
            calm_ms: random.between(300, 3_000),
            ..Self::calm()
        };
        let mut mixed = settings.with_resizes(&mut Random::new(mix(seed ^ RESIZES)));
        mixed.contested_keys = u64::from(mixed.has_versions);
        theme.narrow(mixed, &mut themed)
    }

    /// Whether a day of lifecycle rules lasts [`LIFECYCLE_DAY`].
    pub(super) fn has_short_days(&self) -> bool {
        self.has_versions
            || self.theme == Theme::BusyKeys
            || self.has(Feature::Lifecycle)
            || self.has(Feature::Tiers)
            // The daily pass frees their hidden versions.
            || self.has(Feature::Snapshots)
            || self.has(Feature::TwoSites)
    }

    /// Small segments and early checkpoints, so that all of the engine has its part in a short run.
    #[must_use]
    pub fn engine(&self) -> EngineOptions {
        let usual = EngineOptions {
            segment_bytes: 128 << 10,
            commit_bytes: 64 << 10,
            checkpoint_bytes: u64::from(self.scale()) * (256 << 10),
            checkpoint_rows: usize::from(self.scale()) * 150,
            reserve_bytes: self.reserve_bytes,
            keeps_reserve_file: self.theme == Theme::OneDisk,
            index_cache_bytes: usize::from(self.scale()) * (256 << 10),
            rests_after: self.limits.rests_after,
            is_driven_by_caller: true,
            ..EngineOptions::default()
        };
        match self.has_tiny_segments {
            true => EngineOptions {
                // Two small commits must fit. One alone is mostly padding, and compaction would move it for ever.
                segment_bytes: 8 << 10,
                segments_open: 4,
                removals_at_once: 16,
                // Without ballast, every listing and scan is cut short, as on a very slow disk.
                scan_time: usual.scan_time * u32::from(self.has_ballast),
                hung_after: Duration::from_secs(5),
                ..usual
            },
            false => usual,
        }
    }

    /// In some seeds partitions get more or fewer replicas while buckets come and go. Drawn apart, so that the others stay as
    /// they were. Not beside what takes a disk's bytes away: the only replica may be on it.
    fn with_resizes(mut self, random: &mut Random) -> Self {
        if self.faults.iter().any(|fault| fault.destroys()) || !random.chance(400) {
            return self;
        }
        let resizes = random.index(2) + 2;
        self.faults.extend([Fault::Resized].repeat(resizes));
        if !self.beside.contains(&Beside::Buckets) {
            self.beside.push(Beside::Buckets);
        }
        self
    }
}

/// Small bodies are inline here, and larger ones are several chunks.
#[must_use]
pub fn coordinator() -> CoordinatorOptions {
    CoordinatorOptions {
        inline_max_bytes: 1_000,
        chunk_bytes: 4_000,
        // A compressed chunk has several blocks, of which the last is short. Most inline bodies are compressed too.
        packing: PackOptions {
            block_bytes: 1_024,
            bytes_min: 200,
        },
        // Few clients are enough to ask both ways: all replicas, and a majority first.
        busy_from: 2,
        // Replicas omit deleted rows even in buckets with few keys.
        dead_rows_min: 2,
        delete_grace: Duration::from_secs(5),
        ..CoordinatorOptions::default()
    }
}

/// Sweeps follow each other quickly.
#[must_use]
pub fn sweep() -> SweepPace {
    SweepPace {
        every: Duration::from_secs(6),
        settled_after: Duration::from_secs(2),
        ..SweepPace::default()
    }
}

/// The rates of production. A disk fills several windows.
#[must_use]
pub fn join() -> JoinPace {
    JoinPace {
        window_bytes: 64 << 10,
        ..JoinPace::default()
    }
}

/// Several in a run.
#[must_use]
pub fn scrub() -> ScrubPace {
    ScrubPace {
        every: Duration::from_secs(15),
        piece_bytes: 64 << 10,
        patience: Duration::from_secs(5),
        ..ScrubPace::default()
    }
}

/// Tombstones go soon after the longest time that a message may take.
#[must_use]
pub fn garbage() -> GarbagePace {
    GarbagePace {
        every: Duration::from_secs(4),
        chunks_every: Duration::from_secs(3),
        tombstone_age: Duration::from_secs(25),
        orphan_age: Duration::from_secs(60),
        delete_grace: Duration::from_secs(5),
        ..GarbagePace::default()
    }
}

/// Nodes are out after seconds.
#[must_use]
pub fn conductor() -> ConductorSettings {
    ConductorSettings {
        liveness: LivenessSettings {
            suspect_after_ms: 1_500,
            down_after_ms: 3_000,
            out_after_ms: 5_000,
            report_ttl_ms: 5_000,
            steady_ms: 2_000,
            steady_max_ms: 10_000,
            flap_forget_ms: 20_000,
            ..LivenessSettings::default()
        },
        ..ConductorSettings::default()
    }
}
