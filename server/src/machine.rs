//! The defaults that follow the machine's memory, cores, disks and limit on open files (docs/reference/limits.md).

use ringfort_coordinator::CoordinatorOptions;
use ringfort_engine::EngineOptions;
use ringfort_wire::client::ClientOptions;
use ringfort_wire::server::ServerOptions;
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use std::sync::LazyLock;

/// The memory for which the components' own defaults are made.
const USUAL_MIB: usize = 1024;
/// The open files that a process needs whatever its load, such as listeners, locks and its own small files.
const FILES_OF_A_PROCESS: usize = 32;
/// The open files that each disk needs besides its finished segments.
const FILES_OF_A_DISK: usize = 16;

/// What this process may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Machine {
    pub(crate) memory_mib: usize,
    pub(crate) cores: usize,
    /// The limit on open files, which includes sockets.
    pub(crate) files: usize,
}

/// This machine, or the container's part of it.
#[allow(clippy::disallowed_methods, reason = "only real processes ask")]
pub(crate) static MACHINE: LazyLock<Machine> = LazyLock::new(|| Machine {
    memory_mib: memory_mib(|path| std::fs::read_to_string(path).ok()).unwrap_or(USUAL_MIB),
    // This heeds the quotas of cgroups.
    cores: std::thread::available_parallelism().map_or(1, usize::from),
    files: open_files_max().unwrap_or(usize::MAX),
});

fn open_files_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current?.try_into().ok()
}

/// The least of the machine's memory and the limits of this process's cgroup and its ancestors.
fn memory_mib(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let number = |path: &Path| {
        read(path)?
            .split_whitespace()
            .find_map(|it| it.parse::<u64>().ok())
    };
    let mut limits = Vec::from_iter(number(Path::new("/proc/meminfo")).map(|kib| kib << 10));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for (controllers, group) in groups
        .lines()
        .filter_map(|it| it.split_once(':')?.1.split_once(":/"))
    {
        // A container may see its own group at the root, whatever the group is called.
        for group in Path::new(group).ancestors() {
            let folder = Path::new("/sys/fs/cgroup").join(controllers).join(group);
            let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
            limits.extend(files.iter().filter_map(|it| number(&folder.join(it))));
        }
    }
    usize::try_from(limits.into_iter().min()? >> 20).ok()
}

impl Machine {
    /// Shrinks a size in proportion below 1 GiB, to an eighth at most. Multiplies it for every 4 GiB, by four at most.
    pub(crate) fn scale(self, usual: usize) -> usize {
        let shrunk = usual / 8 * (8 * self.memory_mib / USUAL_MIB).clamp(1, 8);
        // The kernel reports a little less than is installed.
        shrunk * ((self.memory_mib + USUAL_MIB) / (4 * USUAL_MIB)).clamp(1, 4)
    }

    /// Like [`Self::scale`], but only as far as there are four cores for each multiple.
    pub(crate) fn concurrency(self, usual: usize) -> usize {
        self.scale(usual).min(usual * (self.cores / 4).max(1))
    }

    /// A limit on spare buffers. They come on top of the memory for bodies, so they grow only as far as that has.
    pub(crate) fn spare_bytes(self, usual: usize, body_memory_bytes: usize) -> usize {
        let multiple = body_memory_bytes / CoordinatorOptions::default().body_memory_bytes;
        self.scale(usual).min(usual.saturating_mul(multiple.max(1)))
    }

    /// Returns how many files are left once the process and its disks have theirs.
    ///
    /// Clients get half of them, and finished segments an eighth. The rest is for other processes, outside services and the admin
    /// port. So idle clients cannot take the files that a disk needs.
    fn spare_files(self, disks: usize) -> usize {
        self.files
            .saturating_sub(FILES_OF_A_PROCESS + FILES_OF_A_DISK * disks)
    }

    /// Returns how many connections the S3 and website ports may have together.
    pub(crate) fn client_connections(self, disks: usize) -> usize {
        (self.spare_files(disks) / 2).max(8)
    }

    /// Limits the connections that strangers can open on the admin port, or on the port for other processes.
    pub(crate) fn other_connections(self, usual: usize) -> usize {
        usual.min((self.files / 32).max(8))
    }

    /// For each of so many disks. The usual memory is enough for three.
    pub(crate) fn engine(mut self, disks: usize) -> EngineOptions {
        self.memory_mib = self.memory_mib * 3 / disks.max(3);
        let usual = EngineOptions::default();
        let at_most = |usual| self.scale(usual).min(usual);
        // Two commits of a spinning disk.
        let queue_bytes = self.scale(usual.queue_bytes as usize).min(64 << 20);
        EngineOptions {
            index_cache_bytes: self.scale(usual.index_cache_bytes),
            checkpoint_table_bytes: at_most(usual.checkpoint_table_bytes),
            removals_at_once: at_most(usual.removals_at_once),
            queue_bytes: queue_bytes.try_into().unwrap_or(usual.queue_bytes),
            segments_open: (self.spare_files(disks) / 8 / disks.max(1))
                .clamp(2, usual.segments_open),
            ..usual
        }
    }

    /// A rebuild's window. All disks may need one at once.
    pub(crate) fn window_bytes(self, disks: usize) -> usize {
        (self.memory_mib / 8 / disks.max(2)).clamp(4, 512) << 20
    }

    /// One task serves each connection, so more cores need more of them.
    pub(crate) fn client(self) -> ClientOptions {
        let mut options = ClientOptions::default();
        for pool in [
            &mut options.metadata,
            &mut options.chunks,
            &mut options.repair,
        ] {
            pool.connections *= (self.cores / 8).clamp(1, 2);
        }
        options
    }

    /// A node takes more calls for each disk, so that those which wait for a slow one leave room.
    pub(crate) fn server(self, disks: usize) -> ServerOptions {
        let mut options = ServerOptions::default();
        options.connections_max = self.scale(options.connections_max);
        options.unproved_max = self.other_connections(options.unproved_max);
        for lane in [
            &mut options.metadata,
            &mut options.chunks,
            &mut options.repair,
        ] {
            lane.in_all_max *= disks.max(1);
            lane.bytes_max = self
                .scale(lane.bytes_max)
                .min(lane.bytes_max * disks.max(1));
        }
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a machine with 8 GiB. The files are below /sys/fs/cgroup.
    fn found(groups: &str, files: &[(&str, &str)]) -> Option<usize> {
        let total = "MemTotal:  8388608 kB\nMemFree: 1024 kB\n";
        let own = [("/proc/meminfo", total), ("/proc/self/cgroup", groups)];
        memory_mib(|path| {
            let mut all = own.iter().chain(files);
            let file = all.find(|it| Path::new("/sys/fs/cgroup").join(it.0) == path);
            file.map(|it| it.1.to_owned())
        })
    }

    #[test]
    fn the_tightest_limit_on_memory_counts() {
        let (limit, v1, v2) = (
            "268435456\n",
            "5:cpu:/x\n4:memory:/a/b\n0::/\n",
            "0::/a/b:c\n",
        );
        for (groups, file) in [
            ("0::/\n", "memory.max"),
            (v2, "a/b:c/memory.high"),
            (v2, "a/memory.max"),
            (v1, "memory/a/b/memory.limit_in_bytes"),
            (v1, "memory/memory.limit_in_bytes"),
        ] {
            let files = [(file, limit), ("a/b:c/memory.max", "536870912\n")];
            assert_eq!(found(groups, &files), Some(256), "{file}");
        }
        let unlimited = [
            ("a/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/x/memory.limit_in_bytes", limit),
        ];
        for groups in [v1, v2, "", "nonsense"] {
            assert_eq!(found(groups, &unlimited), Some(8192));
        }
        assert_eq!(memory_mib(|_| None), None);
    }

    #[test]
    fn spare_buffers_grow_only_with_the_memory_for_bodies() {
        for (memory_mib, bodies_mib, expected) in [
            (32 << 10, 1024, 96),
            (32 << 10, 512, 48),
            (32 << 10, 256, 24),
            (32 << 10, 32, 24),
            (256, 1024, 6),
        ] {
            let machine = Machine {
                memory_mib,
                cores: 2,
                files: usize::MAX,
            };
            let spare = machine.spare_bytes(24 << 20, bodies_mib << 20);
            assert_eq!(spare >> 20, expected, "{machine:?}, {bodies_mib}");
        }
    }

    #[test]
    fn connections_and_segments_fit_the_limit_on_open_files() {
        for (files, disks) in [
            (128, 1),
            (256, 3),
            (256, 8),
            (1024, 0),
            (1024, 36),
            (4096, 60),
        ] {
            let machine = Machine {
                memory_mib: 32 << 10,
                cores: 8,
                files,
            };
            let per_disk = FILES_OF_A_DISK + machine.engine(disks).segments_open;
            let connections = machine.client_connections(disks)
                + machine.other_connections(128)
                + machine.server(disks).unproved_max;
            assert!(
                FILES_OF_A_PROCESS + disks * per_disk + connections < files,
                "{files}, {disks}"
            );
        }
    }

    #[test]
    fn the_defaults_are_those_of_the_reference() {
        for (memory_mib, cores, disks, expected) in [
            (0, 1, 0, [32, 128, 2, 16, 1, 4, 4]),
            (256, 1, 1, [64, 256, 2, 32, 2, 8, 16]),
            (4 << 10, 4, 3, [256, 1024, 2, 128, 8, 32, 170]),
            (32 << 10, 8, 12, [1024, 2048, 2, 512, 16, 64, 341]),
            (128 << 10, 32, 8, [1024, 4096, 4, 512, 32, 64, 512]),
        ] {
            let machine = Machine {
                memory_mib,
                cores,
                files: usize::MAX,
            };
            let sizes = [
                machine.scale(256),
                machine.concurrency(1024),
                machine.client().chunks.connections,
                machine.server(disks).chunks.bytes_max >> 20,
                machine.engine(disks).index_cache_bytes >> 20,
                machine.engine(disks).queue_bytes as usize >> 20,
                machine.window_bytes(disks) >> 20,
            ];
            assert_eq!(sizes, expected, "{machine:?}");
        }
    }
}
