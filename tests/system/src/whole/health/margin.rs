//! Green means green: as many nodes can fail as the report says, also while the cluster is degraded.

use super::census::{self, Counted};
use super::checker::POLL_EVERY;
use super::holdings::{self, fatal_set};
use super::periods::MISSED_WRITE_SHOWS_WITHIN;
use super::stage::Stage;
use crate::clients::client::is_unavailable;
use crate::whole::network::short;
use ringfort_admin_api::capacity::CapacityState;
use ringfort_admin_api::health::Diagnosis;
use ringfort_admin_api::message::GetStatus;
use ringfort_ring::code::Code;
use ringfort_types::id::ChunkId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// A chunk, and the fewest machines whose failure loses it.
struct Weakness {
    chunk: ChunkId,
    code: Option<Code>,
    fatal: BTreeSet<usize>,
}

impl Stage<'_> {
    /// Stops as many nodes as a green report allows. One stopped node is one cause, before and after it is out.
    pub(super) async fn stop_nodes(&mut self) -> Result<(), String> {
        self.write(&[]).await?;
        self.read_all().await?;
        let versions = census::versions(self.run).await?;
        let stopped = self.spend_margin(&versions).await?;
        let [machine] = stopped[..] else {
            return Ok(());
        };
        let name = short(self.run.cluster.machines[machine].lock().id);
        for _ in 0..self.random.pick(&[1, 4, 10]) {
            let report = self.checker.report().await?;
            let checked = self
                .checker
                .check_twice(&report, |it| !blames_only(it, &name));
            (checked.await).map_err(|said| format!("only {name} is stopped: {said}"))?;
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    /// Writes past a member whose disk is full. Then another node may go, and be rebuilt.
    pub(super) async fn thin_margin(&mut self) -> Result<(), String> {
        if self.random.chance(700) {
            let codes = ["2+2", "3+2", "4+2"];
            let widest = self.machines().clamp(4, 6) - 4;
            let code = codes[self.random.index(widest + 1)];
            self.set_code(code).await;
        }
        let full = self.any_machine();
        self.fill_disk(full, 47);
        // An idle engine would not notice until after the writes.
        for engine in holdings::engines(self.run.cluster, full) {
            engine.probe(false).await.map_err(|it| it.to_string())?;
        }
        // The small ones lie in their rows, which a later read has to repair.
        for bytes in [1_500, 4_000, 4_000, 9_500, 800, 800, 800, 800] {
            // Writes that need the full disk are refused, which breaks no promise.
            if let Err(why) = self.write_bytes(bytes, &[]).await
                && !is_unavailable(&why)
            {
                return Err(why);
            }
        }
        for _ in 0..MISSED_WRITE_SHOWS_WITHIN.as_secs() {
            // Compaction makes room.
            self.fill_disk(full, 47);
            sleep(Duration::from_secs(1)).await;
        }
        let versions = census::versions(self.run).await?;
        self.check_margin(&versions).await?;
        let bodies = self.checker.call(GetStatus {}).await?.capacity.bodies;
        if bodies.iter().all(|it| it.can_fail.nodes > 0) && self.random.chance(400) {
            let other = self.another_machine(full);
            self.stop(other);
            for _ in 0..self.random.between(1, 12) {
                sleep(POLL_EVERY).await;
                self.check_margin(&versions).await?;
            }
        }
        self.fill_disk(full, 47);
        if self.spend_margin(&versions).await?.is_empty() {
            // The figure may rise once there is room, but not before the disk has what it missed.
            self.fill_disk(full, 10_000);
            sleep(POLL_EVERY * self.random.pick(&[1, 3, 8])).await;
            self.spend_margin(&versions).await?;
        }
        Ok(())
    }

    /// Compares each figure with what the disks hold, and returns how many nodes the report allows to fail.
    pub(super) async fn check_margin(&self, versions: &[Counted]) -> Result<u64, String> {
        let capacity = self.checker.call(GetStatus {}).await?.capacity;
        let is_overstated = |it: &Weakness| {
            let claimed = can_fail(&capacity, it.code);
            claimed > 0 && claimed >= it.fatal.len() as u64
        };
        if let Some(weak) = self.weaknesses(versions).into_iter().find(is_overstated) {
            // A rewrite may have replaced the chunk since the census.
            let versions = census::versions(self.run).await.unwrap_or_default();
            let is_needed = |it: &Counted| it.chunks.contains(&weak.chunk);
            if versions.is_empty() || versions.iter().any(is_needed) {
                return Err(format!(
                    "{} nodes are said to be able to fail, but chunk {} ({:?}) is lost without machines {:?}",
                    can_fail(&capacity, weak.code),
                    weak.chunk,
                    weak.code,
                    weak.fatal
                ));
            }
        }
        Ok(can_fail(&capacity, None))
    }

    /// Stops as many nodes as the report allows, the worst for some chunk or any, and reads everything. Returns them.
    async fn spend_margin(&mut self, versions: &[Counted]) -> Result<Vec<usize>, String> {
        let count = self.check_margin(versions).await?;
        let weaknesses = self.weaknesses(versions).into_iter();
        let weakest = weaknesses.min_by_key(|it| it.fatal.len());
        let weakest = weakest.filter(|_| self.random.chance(700));
        let mut worst = Vec::from_iter(weakest.into_iter().flat_map(|it| it.fatal));
        let mut stopped = Vec::new();
        while (stopped.len() as u64) < count {
            let index = worst.pop().unwrap_or_else(|| self.any_machine());
            if self.run.cluster.machines[index].lock().is_up() {
                self.stop(index);
                stopped.push(index);
            }
        }
        if !stopped.is_empty() {
            let read = self.read_all().await;
            read.map_err(|why| format!("without machines {stopped:?}, which could fail: {why}"))?;
        }
        Ok(stopped)
    }

    fn weaknesses(&self, versions: &[Counted]) -> Vec<Weakness> {
        let held = holdings::by_chunk(self.run.cluster);
        let placement = self.run.cluster.layout().map(|it| it.chunk_placement());
        let weakness = |chunk: &ChunkId| {
            let code = placement.as_ref().and_then(|it| it.code_of(chunk.0));
            Weakness {
                chunk: *chunk,
                code,
                fatal: fatal_set(held.get(chunk).map_or(&[], Vec::as_slice), code),
            }
        };
        let chunks = versions.iter().flat_map(|it| &it.chunks);
        chunks.map(weakness).collect()
    }
}

/// How many nodes are said to be able to fail: for the chunks of one code, or else for everything.
fn can_fail(capacity: &CapacityState, code: Option<Code>) -> u64 {
    let code = code.map(|it| it.to_string());
    let bodies = capacity.bodies.iter();
    let of_code = bodies.filter(|it| code.is_some() && it.code == code);
    let least = of_code.map(|it| it.can_fail.nodes).min();
    least.unwrap_or_else(|| capacity.weakest().nodes)
}

fn blames_only(report: &Diagnosis, node: &str) -> bool {
    let causes = report.causes().filter(|it| it.is_problem);
    matches!(Vec::from_iter(causes)[..], [cause] if cause.about == node)
}
