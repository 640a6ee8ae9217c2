//! What the servers have used so far: CPU time, and writes and flushes of their block device.

use std::path::Path;

use ringfort_bench::server_cpu::cpu_ms;

/// The unit of a device's statistics, whatever its sectors are.
const SECTOR_BYTES: u64 = 512;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) cpu_ms: u64,
    pub(crate) written_bytes: u64,
    pub(crate) flushes: u64,
}

impl Usage {
    /// `device` is a file such as `/sys/block/sda/stat`. It counts the writes of all processes.
    pub(crate) fn now(pids: &[u32], device: Option<&Path>) -> Result<Self, String> {
        let (written_bytes, flushes) = match device {
            None => (0, 0),
            Some(path) => {
                let name = path.display();
                let stat = std::fs::read_to_string(path).map_err(|e| format!("{name}: {e}"))?;
                writes(&stat)
                    .ok_or_else(|| format!("{name}: not the statistics of a block device"))?
            }
        };
        Ok(Self {
            cpu_ms: cpu_ms(pids)?,
            written_bytes,
            flushes,
        })
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            cpu_ms: self.cpu_ms.saturating_sub(before.cpu_ms),
            written_bytes: self.written_bytes.saturating_sub(before.written_bytes),
            flushes: self.flushes.saturating_sub(before.flushes),
        }
    }
}

/// Bytes written and flushes, from fields 7 and 16.
fn writes(stat: &str) -> Option<(u64, u64)> {
    let field = |index| {
        stat.split_ascii_whitespace()
            .nth(index)?
            .parse::<u64>()
            .ok()
    };
    Some((field(6)? * SECTOR_BYTES, field(15)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_sectors_and_flushes_of_a_device() {
        let stat = "  1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17\n";
        assert_eq!(writes(stat), Some((7 * 512, 16)));
        assert_eq!(writes("1 2 3 4 5 6 7 8 9 10 11"), None);
    }
}
