//! Swarm testing: each seed has one theme, and leaves out what would hide it. Any eighteen consecutive seeds cover all themes.

use super::fault::Fault;
use super::length::Ending;
use super::limits::Limits;
use super::settings::Settings;
use crate::random::Random;
use std::time::Duration;

/// What a seed concentrates on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Theme {
    /// Any faults and any workloads.
    Mixed,
    /// Tags, holds and removals compete for older versions, through three gateways whose writes overtake each other.
    OlderVersions,
    /// Clocks are ahead and behind while clients use versions, locks and lifecycle rules. Pages are tiny.
    Clocks,
    /// The same, after the whole cluster has once run with a date far ahead.
    WrongDate,
    /// Parallel transfers share a narrow link. Nothing else is wrong.
    NarrowLinks,
    /// Older versions change and expire while their key is overwritten without a pause. Nothing is wrong.
    BusyKeys,
    /// Disks hang: first briefly, then one until its data has been rebuilt.
    HungDisks,
    /// Nine nodes meet any faults, and then two of them are down.
    NineNodes,
    /// Two nodes are lost, and an operator runs `unsafe-recover`.
    Recovery,
    /// Versions are encrypted and rewrapped while clients label and delete them, garbage is collected, and processes crash.
    Rewrites,
    /// Bodies are erasure coded and rewritten, while codes change, partitions move, nodes crash, and disks rot or are wiped.
    Codes,
    /// Every bucket has a change feed, and a consumer that often fails follows one of them, while processes crash and partitions move.
    Feed,
    /// One process on one disk meets faults, is backed up and restored, fills up, and loses a sector. Every third seed has this theme.
    OneDisk,
    /// A small store meets two faults, and an operator follows the printed steps. Nothing else runs. Only a flag chooses this theme.
    Advice,
    /// Two small sites get requests for every route, and switch. Nothing else runs. Only a flag chooses this theme.
    Pair,
    /// Gateways restart with missing, old and new settings amid any faults. Only a flag chooses this theme.
    Restarts,
}

impl Theme {
    const CYCLE: [Self; 12] = [
        Self::Mixed,
        Self::OlderVersions,
        Self::Clocks,
        Self::NarrowLinks,
        Self::BusyKeys,
        Self::Feed,
        Self::WrongDate,
        Self::Codes,
        Self::HungDisks,
        Self::NineNodes,
        Self::Recovery,
        Self::Rewrites,
    ];

    /// The theme of a cluster, by its number among the seeds that run one.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        Self::CYCLE[usize::try_from(seed % Self::CYCLE.len() as u64).unwrap_or(0)]
    }

    /// The theme of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::CYCLE
            .into_iter()
            .chain([Self::OneDisk, Self::Advice, Self::Pair, Self::Restarts])
            .find(|it| format!("{it:?}") == name)
    }

    /// Narrows the settings of a mixed seed down to this theme.
    pub(super) fn narrow(self, mixed: Settings, random: &mut Random) -> Settings {
        let light = Settings {
            theme: self,
            clients: 2,
            pause_ms: 300,
            versions_pause_ms: 150,
            beside: Vec::new(),
            has_ballast: false,
            lasts: Duration::from_millis(random.between(3_000, 6_000)),
            calm_ms: random.between(300, 1_500),
            ..mixed.clone()
        };
        let faultless = Settings {
            nodes: 3,
            clients: 1,
            has_versions: false,
            contested_keys: 0,
            faults: Vec::new(),
            ..light.clone()
        };
        let mut with_another = |faults: &[Fault]| {
            let others = [Fault::Cut, Fault::PowerLoss, Fault::GatewayKilled];
            [faults, &[random.pick(&others)]].concat()
        };
        match self {
            // Clients that hardly pause cost the most, so they meet their faults in half the time.
            Self::Mixed if mixed.pause_ms <= 10 => Settings {
                lasts: mixed.lasts / 2,
                calm_ms: mixed.calm_ms / 2,
                ..mixed
            },
            Self::Mixed | Self::Advice | Self::Pair => mixed,
            Self::OlderVersions => Settings {
                gateways: 3,
                pause_ms: 1_000,
                contested_keys: 3,
                versions_pause_ms: 10,
                faults: with_another(&[Fault::ClockWithin]),
                calm_ms: 5_000,
                accept_jitter_ms: random.pick(&[30, 60, 120]),
                lasts: Duration::from_secs(6),
                ..faultless
            },
            Self::Clocks | Self::WrongDate => {
                // Long faults block writes, so most are brief.
                let mut faults = with_another(&[Fault::ClocksFar, Fault::ClockBeyond]);
                faults.extend([Fault::ClockSpike].repeat(if self == Self::Clocks {
                    12
                } else {
                    1
                }));
                Settings {
                    nodes: 3,
                    has_versions: true,
                    contested_keys: 1,
                    faults,
                    limits: Limits::tiny(random),
                    calm_ms: 800,
                    lasts: Duration::from_secs(9),
                    ..light
                }
            }
            Self::NarrowLinks => {
                let mut limits = Limits::usual();
                // It must exceed the longest upload.
                limits.garbage.orphan_age = Duration::from_secs(3_600);
                Settings {
                    limits,
                    ..faultless
                }
            }
            Self::BusyKeys => Settings {
                gateways: random.pick(&[1, 1, 2]),
                limits: Limits::usual(),
                accept_jitter_ms: 100,
                ..faultless
            },
            Self::HungDisks => Settings {
                nodes: 4,
                faults: with_another(&[Fault::HungDisk, Fault::HungDisk]),
                ..light
            },
            Self::NineNodes => Settings {
                nodes: 9,
                partitions: 32,
                ..light
            },
            Self::Rewrites => {
                let mut limits = light.limits.clone();
                limits.garbage.every = Duration::from_secs(1);
                limits.garbage.chunks_every = Duration::ZERO;
                let faults = with_another(&[Fault::PowerLoss, Fault::GatewayKilled, Fault::Storm]);
                Settings {
                    gateways: 2,
                    has_versions: true,
                    contested_keys: 1,
                    accept_jitter_ms: random.pick(&[0, 10, 30]),
                    calm_ms: 1_500,
                    lasts: Duration::from_secs(8),
                    faults,
                    limits,
                    ..light
                }
            }
            Self::Feed => {
                use Fault::{
                    Blackout, ClockWithin, EmptyDisk, FullDisk, GatewayKilled, Reweighed, Storm,
                };
                let mut faults = with_another(&[GatewayKilled, Storm]);
                faults.push(random.pick(&[Blackout, ClockWithin, EmptyDisk, FullDisk, Reweighed]));
                Settings {
                    nodes: 4,
                    gateways: random.pick(&[2, 3]),
                    contested_keys: 0,
                    accept_jitter_ms: random.pick(&[0, 10, 60]),
                    lasts: Duration::from_secs(8),
                    faults,
                    ..light
                }
            }
            Self::Restarts => Settings {
                gateways: random.pick(&[1, 2, 3, 3]),
                has_versions: false,
                contested_keys: 0,
                accept_jitter_ms: random.pick(&[0, 10, 120]),
                // Clients must expect gateways to go away.
                faults: [&mixed.faults[..], &[Fault::GatewayKilled]].concat(),
                calm_ms: random.pick(&[1_500, 5_000]),
                lasts: Duration::from_secs(30),
                ..light
            },
            Self::OneDisk => Settings {
                nodes: 1,
                gateways: 1,
                faults: super::one_disk::draw_faults(random),
                ending: Ending::Closing,
                // Its reserve file then holds several segments, as a real one does.
                reserve_bytes: 2 << 20,
                ..light
            },
            Self::Codes => with_code(light, random),
            Self::Recovery => Settings {
                faults: with_another(&[Fault::Storm]),
                ..light
            },
        }
    }
}

fn with_code(light: Settings, random: &mut Random) -> Settings {
    use Fault::{
        Blackout, EmptyDisk, FailedSync, FullDisk, GatewayKilled, Isolated, PowerLoss, Recoded,
        Reweighed, Rot, SlowDisk, Storm, TornWrite,
    };
    let (code, nodes) = random.pick(&[
        ("2+1", 3),
        ("2+1", 4),
        ("2+1", 5),
        ("2+2", 6),
        ("4+2", 6),
        ("4+2", 8),
    ]);
    let faults = vec![
        random.pick(&[PowerLoss, Isolated]),
        random.pick(&[EmptyDisk, EmptyDisk, Rot, Rot, FailedSync]),
        random.pick(&[Reweighed, Reweighed, Recoded]),
        random.pick(&[
            Blackout,
            FullDisk,
            GatewayKilled,
            Recoded,
            SlowDisk,
            Storm,
            TornWrite,
        ]),
    ];
    Settings {
        code: code.parse().ok(),
        nodes,
        faults,
        keys: 12,
        has_versions: false,
        pause_ms: 100,
        contested_keys: 0,
        calm_ms: 1_500,
        lasts: Duration::from_millis(random.between(6_000, 14_000)),
        ..light
    }
}
