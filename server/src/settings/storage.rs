//! The settings of storage nodes, which `ringfort node` and `ringfort server` share, and what follows from them.

use crate::drain::DrainOptions;
use crate::failure::Failure;
use crate::machine::MACHINE;
use crate::missing::check_mounted;
use crate::settings::DurationArg;
use crate::start_advice::{damaged_disk, unusable_disk};
use crate::startup::Plan;
use clap::Args;
use ringfort_control::conductor::ConductorSettings;
use ringfort_control::layout_store::LayoutStore;
use ringfort_engine::EngineError;
use ringfort_engine::EngineOptions;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_storage_node::assembly::{OpenError, OpenNode};
use ringfort_storage_node::folders::counted_on;
use ringfort_storage_node::node::{NodeConfig, NodeStartError};
use ringfort_storage_node::repair::{GarbagePace, JoinPace, ScrubPace, SweepPace};
use ringfort_wire::blocking::spawn_blocking;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Defines a subcommand's settings: its own fields, then those of storage nodes. serde cannot do it: a struct that flattens
/// another one's fields does not refuse unknown keys.
macro_rules! with_storage_settings {
    ($(#[$of_struct:meta])* struct $name:ident { $($own:tt)* }) => {
        with_storage_settings! {
            @ $(#[$of_struct])* struct $name { $($own)* }
            /// Free space to keep on each disk, in MiB [default: an eighth of the disk, from 64 to 1024]
            #[arg(long, env = "RINGFORT_DISK_RESERVE_MIB")]
            disk_reserve_mib: u64,
            /// A folder on an SSD for the indexes of all disks; give it at every start [default: each on its own disk]
            #[arg(long, env = "RINGFORT_INDEX_DIR")]
            #[serde(skip_serializing_if = "Option::is_none")]
            index_dir: std::path::PathBuf,
            /// Memory for each disk's index, beside the system's page cache, in MiB [default: 1 to 32, by the machine's memory]
            #[arg(long, env = "RINGFORT_INDEX_CACHE_MIB")]
            #[serde(skip_serializing_if = "Option::is_none")]
            index_cache_mib: u16,
            /// The largest allowed difference between clocks, in milliseconds [default: 500]
            #[arg(long, env = "RINGFORT_MAX_CLOCK_SKEW_MS")]
            max_clock_skew_ms: u64,
            /// How often replicas are compared, at least 1s [default: 60s]
            #[arg(long, env = "RINGFORT_SWEEP_INTERVAL")]
            sweep_interval: $crate::settings::DurationArg,
            /// How often each disk is read back completely (scrubbed) [default: 14d]
            #[arg(long, env = "RINGFORT_SCRUB_INTERVAL")]
            scrub_interval: $crate::settings::DurationArg,
            /// Leave a disk alone once it has been unused for this long, so that it can spin down; at least 1m [default: never]
            #[arg(long, env = "RINGFORT_SPIN_DOWN_AFTER")]
            #[serde(skip_serializing_if = "Option::is_none")]
            spin_down_after: $crate::settings::DurationArg,
            /// How often garbage is collected [default: 10m]
            #[arg(long, env = "RINGFORT_GC_INTERVAL")]
            gc_interval: $crate::settings::DurationArg,
            /// How long the records of deletions are kept; must be the same on every node [default: 24h]
            #[arg(long, env = "RINGFORT_TOMBSTONE_AGE")]
            tombstone_age: $crate::settings::DurationArg,
            /// How long an upload of one body may take; the chunks of unfinished writes are deleted afterwards. Must be
            /// the same on every node [default: 24h]
            #[arg(long, env = "RINGFORT_ORPHAN_AGE")]
            orphan_age: $crate::settings::DurationArg,
            /// How long a node must be unreachable to count as down [default: 20s]
            #[arg(long, env = "RINGFORT_DOWN_AFTER")]
            down_after: $crate::settings::DurationArg,
            /// How long a node must be down before its data is rebuilt elsewhere [default: 10m]
            #[arg(long, env = "RINGFORT_OUT_AFTER")]
            out_after: $crate::settings::DurationArg,
            /// How long a node must respond again to count as back [default: 30s]
            #[arg(long, env = "RINGFORT_BACK_AFTER")]
            back_after: $crate::settings::DurationArg,
            /// How long half of a disk's fsyncs must take more than 100 ms for it to count as slow [default: 30s]
            #[arg(long, env = "RINGFORT_SLOW_AFTER")]
            slow_after: $crate::settings::DurationArg,
            /// How many partitions move at a time [default: 512]
            #[arg(long, env = "RINGFORT_MOVES_AT_ONCE")]
            moves_at_once: u16,
            /// Speed of rebuilding lost replicas, in MiB per second into each node [default: 256 for each disk, 512 for an SSD]
            #[arg(long, env = "RINGFORT_REPAIR_RATE_MIB")]
            repair_rate_mib: u64,
            /// Speed of moves that only balance, in MiB per second into each node [default: 64 for each disk, 128 for an SSD]
            #[arg(long, env = "RINGFORT_BALANCE_RATE_MIB")]
            balance_rate_mib: u64,
            /// How long new requests are accepted after SIGTERM, while /health/ready is 503 [default: 0s]
            #[arg(long, env = "RINGFORT_DRAIN_DELAY")]
            drain_delay: $crate::settings::DurationArg,
            /// How long requests in progress may take after that [default: 30s]
            #[arg(long, env = "RINGFORT_DRAIN_TIMEOUT")]
            drain_timeout: $crate::settings::DurationArg,
        }
    };
    (
        @ $(#[$of_struct:meta])* struct $name:ident { $($own:tt)* }
        $($(#[$of_field:meta])* $field:ident: $value:ty,)*
    ) => {
        $(#[$of_struct])*
        pub struct $name {
            $($own)*
            $($(#[$of_field])* pub $field: Option<$value>,)*
        }

        impl From<&$name> for $crate::settings::storage::StorageSettings {
            fn from(all: &$name) -> Self {
                Self { $($field: Clone::clone(&all.$field),)* }
            }
        }
    };
}
pub(crate) use with_storage_settings;

with_storage_settings! {
    /// Only the storage settings; `None`: the default.
    #[derive(Args, Clone, Debug, Default, serde::Serialize)]
    struct StorageSettings {}
}

impl StorageSettings {
    /// Validates the settings before anything is opened.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if let Some(folder) = self.index_dir.as_ref().filter(|it| !it.is_dir()) {
            // Its mount may be late, and systemd does not retry after a usage error.
            return Err(Failure::failed(format!(
                "--index-dir {} is not a folder: mount its file system, or create it",
                folder.display()
            )));
        }
        self.index_dir.as_deref().map_or(Ok(()), check_mounted)?;
        // The last checkpoint must come first.
        at_least("--spin-down-after", self.spin_down_after, 60, Duration::MAX)?;
        self.conductor()?;
        self.join()?;
        self.sweep()?;
        self.scrub()?;
        self.garbage().map(drop)
    }

    /// The options for each of so many disks.
    pub(crate) fn engine(&self, disks: usize) -> EngineOptions {
        let mut engine = MACHINE.engine(disks);
        engine.keeps_reserve_file = true;
        match self.disk_reserve_mib {
            Some(mib) => engine.reserve_bytes = mib.saturating_mul(1 << 20),
            None => engine.fits_reserve = true,
        }
        if let Some(mib) = self.index_cache_mib {
            engine.index_cache_bytes = usize::from(mib).saturating_mul(1 << 20);
        }
        engine.rests_after = self.spin_down_after.map(|it| it.0);
        engine
    }

    /// A node with these settings.
    pub(crate) fn node(
        &self,
        id: NodeId,
        name: String,
        cluster: ClusterId,
        disks: Vec<PathBuf>,
    ) -> Result<NodeConfig, Failure> {
        let engine = self.engine(disks.len());
        let mut join = self.join()?;
        join.window_bytes = MACHINE.window_bytes(disks.len());
        Ok(NodeConfig {
            id,
            name,
            cluster,
            disks,
            awaited: Vec::new(),
            index_dir: self.index_dir.clone(),
            max_clock_skew_ms: self.max_clock_skew_ms.unwrap_or(500),
            engine,
            sweep: self.sweep()?,
            join,
            scrub: self.scrub()?,
            garbage: self.garbage()?,
        })
    }

    /// How the process ends.
    pub(crate) fn drain(&self) -> DrainOptions {
        DrainOptions::new(self.drain_delay, self.drain_timeout)
    }

    /// How the layout is driven.
    pub(crate) fn conductor(&self) -> Result<ConductorSettings, Failure> {
        let mut settings = ConductorSettings::default();
        let ms = |flag: &str, given: Option<DurationArg>, least_s: u64, default: u64| {
            let span = at_least(flag, given, least_s, Duration::from_millis(default))?;
            Ok::<_, Failure>(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
        };
        let liveness = &mut settings.liveness;
        // With a `--down-after` shorter than the time that a check of a node may take, a busy node would count as dead.
        liveness.down_after_ms = ms("--down-after", self.down_after, 3, liveness.down_after_ms)?;
        liveness.out_after_ms = ms("--out-after", self.out_after, 1, liveness.out_after_ms)?;
        liveness.steady_ms = ms("--back-after", self.back_after, 1, liveness.steady_ms)?;
        liveness.slow_for_ms = ms("--slow-after", self.slow_after, 5, liveness.slow_for_ms)?;
        settings.joint_max = match self.moves_at_once {
            None => settings.joint_max,
            Some(0) => return Err(Failure::usage("--moves-at-once must be at least 1")),
            Some(moves) => usize::from(moves),
        };
        Ok(settings)
    }

    /// How much a node's new members copy.
    fn join(&self) -> Result<JoinPace, Failure> {
        let rate = |flag: &str, mib: Option<u64>| match mib {
            Some(0) => Err(Failure::usage(format!(
                "{flag} must be at least 1; `ringfort layout pause` stops moves that only balance"
            ))),
            mib => Ok(mib.map(|mib| mib.saturating_mul(1 << 20))),
        };
        Ok(JoinPace {
            repair_bytes_per_s: rate("--repair-rate-mib", self.repair_rate_mib)?,
            balance_bytes_per_s: rate("--balance-rate-mib", self.balance_rate_mib)?,
            ..JoinPace::default()
        })
    }

    /// How replicas are compared.
    fn sweep(&self) -> Result<SweepPace, Failure> {
        let default = SweepPace::default();
        let every = at_least("--sweep-interval", self.sweep_interval, 1, default.every)?;
        Ok(SweepPace { every, ..default })
    }

    /// How disks are read back.
    fn scrub(&self) -> Result<ScrubPace, Failure> {
        let default = ScrubPace::default();
        let every = at_least("--scrub-interval", self.scrub_interval, 60, default.every);
        let every = every.map_err(|failure| {
            let why = failure.message;
            Failure::usage(format!("{why}; `ringfort scrub` starts a scrub now"))
        })?;
        Ok(ScrubPace { every, ..default })
    }

    /// How garbage is collected.
    fn garbage(&self) -> Result<GarbagePace, Failure> {
        let default = GarbagePace::default();
        let tombstones = default.tombstone_age;
        let orphans = default.orphan_age;
        Ok(GarbagePace {
            every: at_least("--gc-interval", self.gc_interval, 1, default.every)?,
            tombstone_age: at_least("--tombstone-age", self.tombstone_age, 1, tombstones)?,
            orphan_age: at_least("--orphan-age", self.orphan_age, 1, orphans)?,
            ..default
        })
    }
}

fn at_least(
    flag: &str,
    given: Option<DurationArg>,
    least_s: u64,
    default: Duration,
) -> Result<Duration, Failure> {
    match given {
        None => Ok(default),
        Some(span) if span.0 < Duration::from_secs(least_s) => Err(Failure::usage(format!(
            "{flag} must be at least {least_s}s"
        ))),
        Some(span) => Ok(span.0),
    }
}

/// Opens a node off the async threads: recovery reads the log. `folder`: the node's own.
pub(crate) fn open_node(
    folder: PathBuf,
    config: NodeConfig,
    plan: &Plan,
    layouts: &Arc<LayoutStore>,
) -> impl Future<Output = Result<OpenNode, Failure>> + use<> {
    let environment = plan.environment.clone();
    let data = plan.data.clone();
    let layout = layouts.current();
    let node = config.id;
    let layouts = Arc::clone(layouts);
    async move {
        spawn_blocking(move || OpenNode::open(&folder, config, environment, &layouts))
            .await
            .map_err(Failure::failed)?
            .map_err(|error| not_opened(error, &data, layout.as_deref(), node))
    }
}

/// Explains why a node cannot open its folder or its disks. `layout` is the last that it knows.
pub fn not_opened(error: OpenError, data: &Path, layout: Option<&Layout>, node: NodeId) -> Failure {
    let has_other_replicas = layout.is_some_and(|it| it.nodes.len() > 1)
        && counted_on(layout, node)
            .iter()
            .all(|it| it.can_be_lost && it.single_copies.is_none());
    match error {
        OpenError::Folder(error) => Failure::start(error),
        OpenError::Disks(NodeStartError::Disk {
            folder,
            error: EngineError::Corrupt { what, place },
        }) => {
            // The steps replace the engine's general advice.
            let place = place.split(". ").next().unwrap_or_default();
            Failure::usage(format!("disk {folder}: corrupt: {what} at {place}"))
                .with_steps(damaged_disk(data, Path::new(&folder), has_other_replicas))
        }
        OpenError::Disks(
            error @ (NodeStartError::OtherCluster { .. } | NodeStartError::NoDisk),
        ) => Failure::usage(error),
        // A disk may be back in a moment.
        OpenError::Disks(
            ref error @ (NodeStartError::Disk { ref folder, .. }
            | NodeStartError::Folder { ref folder, .. }),
        ) if layout.is_some() => {
            Failure::failed(error).with_steps(unusable_disk(Path::new(folder), has_other_replicas))
        }
        OpenError::Disks(error) => Failure::failed(error),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::node::NodeArgs;
    use crate::server::ServerArgs;
    use crate::settings::parse;

    const ALL: &str = "
        disk-reserve-mib = 3
        index-dir = '/ssd'
        index-cache-mib = 5
        max-clock-skew-ms = 250
        sweep-interval = '2s'
        scrub-interval = '61s'
        spin-down-after = '2m'
        gc-interval = '3s'
        tombstone-age = '4s'
        orphan-age = '6s'
        down-after = '5s'
        out-after = '7s'
        back-after = '9s'
        slow-after = '11s'
        moves-at-once = 3
        repair-rate-mib = 2
        balance-rate-mib = 1
        drain-delay = '8s'
        drain-timeout = '10s'
    ";

    #[test]
    fn every_setting_has_its_effect_in_both_commands() {
        let of_node = StorageSettings::from(&parse::<NodeArgs>(ALL).unwrap());
        let of_server = StorageSettings::from(&parse::<ServerArgs>(ALL).unwrap());
        for settings in [of_node, of_server] {
            let conductor = settings.conductor().unwrap();
            assert_eq!(conductor.liveness.down_after_ms, 5_000);
            assert_eq!(conductor.liveness.out_after_ms, 7_000);
            assert_eq!(conductor.liveness.steady_ms, 9_000);
            assert_eq!(conductor.liveness.slow_for_ms, 11_000);
            assert_eq!(conductor.joint_max, 3);
            let id = NodeId::default();
            let cluster = ClusterId::from_u128(1);
            let node = settings.node(id, String::new(), cluster, Vec::new());
            let node = node.unwrap();
            assert_eq!(node.engine.reserve_bytes, 3 << 20);
            assert_eq!(node.index_dir, Some("/ssd".into()));
            assert_eq!(node.engine.index_cache_bytes, 5 << 20);
            assert_eq!(node.max_clock_skew_ms, 250);
            assert_eq!(node.join.repair_bytes_per_s, Some(2 << 20));
            assert_eq!(node.join.balance_bytes_per_s, Some(1 << 20));
            assert_eq!(node.engine.rests_after, Some(Duration::from_secs(120)));
            let garbage = node.garbage;
            let spans = [
                (node.sweep.every, 2),
                (node.scrub.every, 61),
                (garbage.every, 3),
                (garbage.tombstone_age, 4),
                (garbage.orphan_age, 6),
                (settings.drain().delay, 8),
                (settings.drain().timeout, 10),
            ];
            for (span, wanted_s) in spans {
                assert_eq!(span, Duration::from_secs(wanted_s));
            }
        }
    }

    #[test]
    fn only_the_default_reserve_follows_the_size_of_the_disk() {
        for (text, disk_mib, reserve_mib) in [
            ("", 1 << 20, 1024),
            ("", 1024, 128),
            ("", 200, 64),
            ("disk-reserve-mib = 1024", 1024, 1024),
        ] {
            let settings = StorageSettings::from(&parse::<NodeArgs>(text).unwrap());
            let cluster = ClusterId::from_u128(1);
            let node = settings.node(NodeId::default(), String::new(), cluster, Vec::new());
            let engine = node.unwrap().engine.fitted_to(disk_mib << 20);
            assert_eq!(engine.reserve_bytes, reserve_mib << 20);
        }
    }

    #[test]
    fn a_setting_that_would_do_harm_is_refused_by_name() {
        assert_eq!(StorageSettings::default().check(), Ok(()));
        for wrong in [
            "down-after = '1s'",
            "out-after = '0s'",
            "index-dir = '/no/such/folder'",
            "back-after = '0s'",
            "slow-after = '4s'",
            "moves-at-once = 0",
            "repair-rate-mib = 0",
            "balance-rate-mib = 0",
            "sweep-interval = '0s'",
            "scrub-interval = '59s'",
            "spin-down-after = '59s'",
            "gc-interval = '0s'",
            "tombstone-age = '0s'",
            "orphan-age = '0s'",
        ] {
            let settings = StorageSettings::from(&parse::<NodeArgs>(wrong).unwrap());
            let refusal = settings.check().unwrap_err().message;
            let name = wrong.split(' ').next().unwrap();
            assert!(refusal.starts_with(&format!("--{name} ")), "{refusal}");
        }
    }

    #[test]
    fn an_unknown_key_beside_shared_ones_is_refused_with_its_line() {
        let text = "gc-interval = '3s'\ngc-intervall = '3s'";
        let of_node = parse::<NodeArgs>(text).unwrap_err();
        let of_server = parse::<ServerArgs>(text).unwrap_err();
        for refusal in [of_node, of_server] {
            assert!(refusal.contains("line 2") && refusal.contains("gc-intervall"));
        }
    }
}
