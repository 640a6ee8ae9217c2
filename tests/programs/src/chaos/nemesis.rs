//! Each fault by its name. A nemesis strikes; the way back is the same for all: [`Cluster::mend`].

mod pairs;

use super::cluster::Cluster;
use super::machine::Machine;
use super::network::Fault;
use super::segments;
use super::trace::Trouble;
use ringfort_tests::clients::witness::SHOWS_WITHIN;
use ringfort_tests::random::Random;
use std::time::{Duration, Instant};

/// A fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "`Nemesis::what` says it")]
pub enum Nemesis {
    Kill,
    Pause,
    KillGateway,
    PauseGateway,
    Partition,
    PartitionIn,
    PartitionOut,
    PartitionNodes,
    PartitionGateway,
    Loss,
    LinkDown,
    SlowLink,
    Delay,
    PowerLoss,
    PowerLossAll,
    FsyncError,
    FsyncSlow,
    ReadError,
    ReadSlow,
    WriteError,
    DiskFull,
    DiskReadOnly,
    BitFlips,
    TornTail,
    Wipe,
    ClockSkew,
    ClockJump,
    ClockGateway,
    ClockAll,
    ClockFar,
    ClockFarGateway,
    SmallFiles,
    OneReplica,
    FiveReplicas,
    Drain,
    LyingDisks,
    RollingRestart,
    Strangers,
    NoGateway,
    CrashLoop,
    CallsBlocked,
    LargePackets,
    ClockAhead,
    Clock1970,
    CertificateExpired,
    SystemDiskFull,
}

/// Who suffers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suffers {
    /// The node whose turn it is.
    Node,
    /// Another node, which stays of use to everybody.
    Bystander,
    /// A gateway.
    Gateway,
    /// No machine: the layout changes.
    Nobody,
    /// All.
    Everybody,
}

/// Whose turn it is.
#[derive(Clone, Copy, Debug)]
pub struct Victims {
    /// A node.
    pub node: usize,
    /// Another node.
    pub bystander: usize,
    /// A gateway.
    pub gateway: usize,
}

impl Nemesis {
    /// All that a cluster must survive.
    pub const ALL: [Self; 35] = [
        // While there is little to copy. Of a pair, these strike first.
        Self::OneReplica,
        Self::FiveReplicas,
        Self::SmallFiles,
        // Early, so that what nobody else keeps is gone with the garbage before the last scrub.
        Self::BitFlips,
        Self::Kill,
        Self::Pause,
        Self::KillGateway,
        Self::PauseGateway,
        Self::Partition,
        Self::PartitionIn,
        Self::PartitionOut,
        Self::PartitionNodes,
        Self::PartitionGateway,
        Self::Loss,
        Self::LinkDown,
        Self::SlowLink,
        Self::Delay,
        Self::PowerLoss,
        Self::PowerLossAll,
        Self::FsyncError,
        Self::FsyncSlow,
        Self::ReadError,
        Self::ReadSlow,
        Self::WriteError,
        Self::DiskFull,
        Self::DiskReadOnly,
        Self::TornTail,
        Self::Wipe,
        Self::ClockSkew,
        Self::ClockJump,
        Self::ClockGateway,
        Self::ClockAll,
        Self::ClockFar,
        Self::ClockFarGateway,
        Self::Drain,
    ];

    /// Those that test the health report, and last long enough for that.
    pub const INCIDENTS: [Self; 10] = [
        Self::RollingRestart,
        Self::Strangers,
        Self::NoGateway,
        Self::CallsBlocked,
        Self::LargePackets,
        Self::CertificateExpired,
        Self::SystemDiskFull,
        Self::ClockAhead,
        Self::Clock1970,
        Self::CrashLoop,
    ];

    /// The problem that the health report must have.
    #[must_use]
    pub const fn finding(self) -> Option<&'static str> {
        Some(match self {
            Self::NoGateway => "s3-not-served",
            Self::CrashLoop => "process-crashing",
            Self::CallsBlocked => "node-cut-off",
            Self::ClockAhead => "clocks-astray",
            Self::CertificateExpired => "certificate-invalid",
            Self::SystemDiskFull => "folder-unwritable",
            _ => return None,
        })
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.told().0
    }

    /// What it does.
    #[must_use]
    pub fn what(self) -> &'static str {
        self.told().1
    }

    fn told(self) -> (&'static str, &'static str) {
        match self {
            Self::Kill => ("kill", "a node gets SIGKILL"),
            Self::Pause => ("pause", "a node stands still (SIGSTOP)"),
            Self::KillGateway => ("kill-gateway", "a gateway gets SIGKILL"),
            Self::PauseGateway => ("pause-gateway", "a gateway stands still"),
            Self::Partition => ("partition", "a node and all others do not hear each other"),
            Self::PartitionIn => ("partition-in", "a node hears nobody, and is heard"),
            Self::PartitionOut => ("partition-out", "a node is heard by nobody, and hears"),
            Self::PartitionNodes => (
                "partition-nodes",
                "a node and the other nodes do not hear each other; gateways reach all",
            ),
            Self::PartitionGateway => (
                "partition-gateway",
                "a gateway reaches a minority of the nodes",
            ),
            Self::Loss => ("loss", "a node loses 30 % of all packets, each way"),
            Self::LinkDown => ("link-down", "a node's wire is pulled"),
            Self::SlowLink => ("slow-link", "a node's wire carries 2 Mbit/s"),
            Self::Delay => ("delay", "whatever is asked of a node takes 100 ms more"),
            Self::PowerLoss => (
                "power-loss",
                "a node loses power, and what it had not synced",
            ),
            Self::PowerLossAll => (
                "power-loss-all",
                "all machines lose power in the same instant",
            ),
            Self::FsyncError => ("fsync-error", "a node's syncs fail with EIO"),
            Self::FsyncSlow => ("fsync-slow", "a node's syncs take 200 ms more"),
            Self::ReadError => ("read-error", "a node's reads of files fail with EIO"),
            Self::ReadSlow => ("read-slow", "a node's reads of files take 20 ms more"),
            Self::WriteError => ("write-error", "a node's writes of files fail with EIO"),
            Self::DiskFull => ("disk-full", "a node's file system has not a byte left"),
            Self::DiskReadOnly => (
                "disk-read-only",
                "a node's file system becomes read-only, as after an error",
            ),
            Self::BitFlips => ("bit-flips", "20 bits flip in a node's closed segments"),
            Self::TornTail => ("torn-tail", "a node is killed, and its last write is torn"),
            Self::Wipe => ("wipe", "a node's disk is exchanged for an empty one"),
            Self::ClockSkew => (
                "clock-skew",
                "a node's clock jumps by up to 400 ms, within the bound",
            ),
            Self::ClockJump => (
                "clock-jump",
                "a node's clock jumps by 2 to 30 s, beyond the bound",
            ),
            Self::ClockGateway => ("clock-gateway", "a gateway's clock jumps by 1 to 30 s"),
            Self::ClockAll => (
                "clock-all",
                "all clocks jump together, by 2 to 13 minutes, as after a wrong server of time",
            ),
            Self::ClockFar => (
                "clock-far",
                "a node's clock is wrong by 2 minutes to 3 days",
            ),
            Self::ClockFarGateway => (
                "clock-far-gateway",
                "a gateway's clock is wrong by 2 minutes to 3 days",
            ),
            Self::SmallFiles => (
                "small-files",
                "a node is killed, one of its small files or anchor slots is damaged, and it starts twice",
            ),
            Self::OneReplica => ("one-replica", "the number of replicas goes to 1, and back"),
            Self::FiveReplicas => (
                "five-replicas",
                "the number of replicas goes to 5, and back",
            ),
            Self::Drain => ("drain", "a node gives up what it holds, and takes it back"),
            Self::RollingRestart => (
                "rolling-restart",
                "each process is stopped and started in turn",
            ),
            Self::Strangers => ("strangers", "a flood of requests gets 403"),
            Self::NoGateway => ("no-gateway", "all gateways are stopped"),
            Self::CrashLoop => (
                "crash-loop",
                "a node is killed five times, and is back at once",
            ),
            Self::CallsBlocked => (
                "calls-blocked",
                "a firewall stops the conductor's own calls",
            ),
            Self::LargePackets => ("large-packets", "a gateway's large packets reach no node"),
            Self::ClockAhead => ("clock-ahead", "a gateway's clock is 30 s ahead"),
            Self::Clock1970 => ("clock-1970", "a gateway's clock shows 1970"),
            Self::CertificateExpired => ("certificate-expired", "a gateway's certificate expires"),
            Self::SystemDiskFull => (
                "system-disk-full",
                "all nodes but one restart with a full system disk",
            ),
            Self::LyingDisks => (
                "lying-disks",
                "all machines lose power, and no sync was ever done: writes must be lost, or nothing is tested here",
            ),
        }
    }

    /// The one of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let all = Self::ALL.into_iter().chain([Self::LyingDisks]);
        all.chain(Self::INCIDENTS).find(|it| it.name() == name)
    }

    /// Who suffers.
    #[must_use]
    pub fn suffers(self) -> Suffers {
        match self {
            Self::KillGateway
            | Self::PauseGateway
            | Self::PartitionGateway
            | Self::ClockGateway
            | Self::LargePackets
            | Self::CertificateExpired
            | Self::ClockAhead
            | Self::Clock1970
            | Self::ClockFarGateway => Suffers::Gateway,
            Self::OneReplica | Self::FiveReplicas => Suffers::Nobody,
            Self::PowerLossAll
            | Self::LyingDisks
            | Self::ClockAll
            | Self::NoGateway
            | Self::SystemDiskFull => Suffers::Everybody,
            Self::Drain | Self::ClockSkew => Suffers::Bystander,
            _ => Suffers::Node,
        }
    }

    /// Whether it means anything in a cluster of this size.
    #[must_use]
    pub fn fits(self, nodes: u8, replicas: u8) -> bool {
        self != Self::FiveReplicas || nodes >= 5 && replicas < 5
    }

    /// How long it has to last before a node feels it, whatever is asked for.
    #[must_use]
    pub fn lasts_at_least(self) -> Duration {
        match self {
            // A node looks for room every two seconds, and for each new segment.
            Self::DiskFull => Duration::from_secs(5),
            // A process takes a second to see its new clock.
            _ if Self::INCIDENTS.contains(&self) => SHOWS_WITHIN + Duration::from_secs(3),
            _ => Duration::ZERO,
        }
    }

    /// Whether a replica loses what it had: the others must have it before.
    #[must_use]
    pub fn destroys(self) -> bool {
        matches!(
            self,
            Self::FsyncError
                | Self::ReadError
                | Self::WriteError
                | Self::DiskReadOnly
                | Self::BitFlips
                | Self::Wipe
                | Self::OneReplica
        )
    }

    /// What has to be there before clients begin.
    ///
    /// # Errors
    /// A tool is missing.
    pub fn prepare(self, cluster: &mut Cluster, victims: Victims) -> Result<(), String> {
        match self {
            Self::ClockSkew => cluster.nodes[victims.bystander].take_clock(),
            Self::ClockJump | Self::ClockFar => cluster.nodes[victims.node].take_clock(),
            Self::ClockGateway | Self::ClockFarGateway | Self::ClockAhead | Self::Clock1970 => {
                cluster.gateways[victims.gateway].take_clock()
            }
            // The replica that stays must not be one that an earlier round has let rot.
            Self::OneReplica if cluster.has_rotted => cluster.scrub_all(),
            Self::ClockAll => {
                let machines = cluster.nodes.iter_mut().chain(&mut cluster.gateways);
                machines.into_iter().try_for_each(Machine::take_clock)
            }
            Self::LyingDisks => {
                let mut nodes = cluster.nodes.iter_mut();
                nodes.try_for_each(|node| node.strike_files(Trouble::LyingSyncs))
            }
            Self::BitFlips => {
                cluster.has_rotted = true;
                // After a start the last segment is written to no more.
                let node = &mut cluster.nodes[victims.node];
                node.kill();
                node.start(&[])
            }
            _ => Ok(()),
        }
    }

    /// It strikes.
    ///
    /// # Errors
    /// The system does not have what it takes, or the cluster refuses.
    pub fn strike(
        self,
        cluster: &mut Cluster,
        victims: Victims,
        random: &mut Random,
    ) -> Result<(), String> {
        let others: Vec<_> = (cluster.nodes.iter().enumerate())
            .filter(|(at, _)| *at != victims.node)
            .map(|(_, node)| node.place.address)
            .collect();
        let far: Vec<_> = others
            .iter()
            .copied()
            .skip(cluster.nodes.len() / 2 - 1)
            .collect();
        if self == Self::PowerLossAll || self == Self::LyingDisks {
            return cluster.lose_power();
        }
        match self {
            Self::Drain => return cluster.drain(victims.bystander),
            Self::RollingRestart => return cluster.restart_in_turn(),
            Self::CrashLoop => return cluster.crash_repeatedly(victims.node),
            Self::CallsBlocked => return cluster.conductor()?.strike_wire(&Fault::NoCalls),
            Self::NoGateway => return cluster.gateways.iter_mut().try_for_each(Machine::stop),
            Self::CertificateExpired => return cluster.expire_certificate(victims.gateway),
            Self::SystemDiskFull => return cluster.fill_system_disks(),
            Self::OneReplica => return cluster.change_replicas(1),
            Self::FiveReplicas => return cluster.change_replicas(5),
            Self::SmallFiles => return cluster.damage_small_file(victims.node, random),
            _ => {}
        }
        let sign = random.pick(&[-1, 1]);
        let millis = |random: &mut Random, low, high| {
            sign * i64::try_from(random.between(low, high)).unwrap_or(0)
        };
        if self == Self::ClockAll {
            // Within what a signature's time may be off by: clients go on, and what they write is of that time.
            let ahead_ms = millis(random, 120_000, 780_000);
            let mut machines = cluster.nodes.iter().chain(&cluster.gateways);
            return machines.try_for_each(|machine| machine.move_clock(ahead_ms));
        }
        let machine = match self.suffers() {
            Suffers::Gateway => &mut cluster.gateways[victims.gateway],
            Suffers::Bystander => &mut cluster.nodes[victims.bystander],
            _ => &mut cluster.nodes[victims.node],
        };
        let of_files = |error: std::io::Error| error.to_string();
        match self {
            Self::Kill | Self::KillGateway => {
                machine.kill();
                Ok(())
            }
            Self::Pause | Self::PauseGateway => machine.pause(),
            Self::Partition => {
                machine.strike_wire(&Fault::Deaf)?;
                machine.strike_wire(&Fault::Mute)
            }
            Self::PartitionIn => machine.strike_wire(&Fault::Deaf),
            Self::PartitionOut => machine.strike_wire(&Fault::Mute),
            Self::PartitionNodes => machine.strike_wire(&Fault::CutFrom(others)),
            Self::PartitionGateway => machine.strike_wire(&Fault::CutFrom(far)),
            Self::Loss => machine.strike_wire(&Fault::Lossy),
            Self::LinkDown => machine.strike_wire(&Fault::Pulled),
            Self::SlowLink => machine.strike_wire(&Fault::Narrow),
            Self::Delay => machine.strike_wire(&Fault::Late(50)),
            Self::PowerLoss => Machine::lose_power(&mut [machine]),
            Self::FsyncError => machine.strike_files(Trouble::SyncErrors),
            Self::FsyncSlow => machine.strike_files(Trouble::SlowSyncs(200)),
            Self::ReadError => machine.strike_files(Trouble::ReadErrors),
            Self::ReadSlow => machine.strike_files(Trouble::SlowReads(20)),
            Self::WriteError => machine.strike_files(Trouble::WriteErrors),
            Self::DiskFull => machine.disk.fill(),
            Self::DiskReadOnly => machine.disk.refuse_writes(),
            Self::BitFlips => {
                // The first write after a start begins a new segment; until then the last one counts as open.
                let give_up = Instant::now() + Duration::from_secs(10);
                while segments::flip_bits(&machine.segments(), 20, random).map_err(of_files)? == 0 {
                    if Instant::now() > give_up {
                        return Err("there is no closed segment".to_owned());
                    }
                    std::thread::sleep(Duration::from_millis(100));
                }
                Ok(())
            }
            Self::TornTail => {
                machine.kill();
                segments::tear(&machine.segments(), random).map_err(of_files)
            }
            Self::Wipe => {
                machine.empty()?;
                machine.start(&[])
            }
            Self::ClockSkew => machine.move_clock(millis(random, 50, 400)),
            Self::ClockJump => machine.move_clock(millis(random, 2_000, 30_000)),
            Self::ClockGateway => machine.move_clock(millis(random, 1_000, 30_000)),
            Self::ClockFar | Self::ClockFarGateway => {
                // Minutes, hours and days are equally likely.
                let (low, high) = random.pick(&[(2, 14), (20, 12 * 60), (24 * 60, 72 * 60)]);
                machine.move_clock(millis(random, low * 60_000, high * 60_000))
            }
            Self::LargePackets => machine.strike_wire(&Fault::SmallPacketsOnly),
            Self::ClockAhead => machine.move_clock(30_000),
            Self::Clock1970 => {
                let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
                machine.move_clock(86_400_000 - i64::try_from(now.as_millis()).unwrap_or(0))
            }
            Self::PowerLossAll
            | Self::RollingRestart
            | Self::Strangers
            | Self::CrashLoop
            | Self::CallsBlocked
            | Self::CertificateExpired
            | Self::SystemDiskFull
            | Self::NoGateway
            | Self::LyingDisks
            | Self::ClockAll
            | Self::Drain
            | Self::OneReplica
            | Self::FiveReplicas
            | Self::SmallFiles => Ok(()),
        }
    }
}
