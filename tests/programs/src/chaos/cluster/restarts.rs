//! A node starts behind a damaged small file, and has to keep its disk.

use super::{ADMIN_PORT, Cluster, at, is_ready, wait};
use crate::chaos::small_files;
use ringfort_tests::random::Random;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

impl Cluster {
    /// Kills a node, damages one of its small files, and starts it twice: what the first start only assumes shows at the
    /// second. If that costs it its disk, [`Cluster::misdeeds`] says so.
    ///
    /// # Errors
    /// The system refuses, or the cluster does not say which disk the node has.
    pub fn damage_small_file(&mut self, node: usize, random: &mut Random) -> Result<(), String> {
        let mut disks = Vec::new();
        wait(PATIENCE, || {
            disks = self.disks_in_use(node)?;
            Ok(())
        })?;
        let machine = &mut self.nodes[node];
        machine.kill();
        let damage = small_files::damage(&machine.folder(), &machine.segments(), random);
        let damage = damage.map_err(|error| error.to_string())?;
        for start in ["first", "second"] {
            self.nodes[node].kill();
            self.nodes[node].start(&[])?;
            if let Err(why) = wait(PATIENCE, || self.is_back(node, &disks)) {
                self.wrongs
                    .push(format!("{damage}: at the {start} start: {why}"));
                break;
            }
        }
        Ok(())
    }

    /// Whether a node is ready, and has no other disks than these.
    fn is_back(&self, node: usize, disks: &[String]) -> Result<(), String> {
        if !is_ready(at(&self.nodes[node], ADMIN_PORT), None) {
            return Err("the node is not ready".to_owned());
        }
        let now = self.disks_in_use(node)?;
        match now.iter().all(|id| disks.contains(id)) {
            true => Ok(()),
            false => Err(format!("the node had the disks {disks:?}, and has {now:?}")),
        }
    }

    /// The ids of a node's disks that are not given up: one at least.
    fn disks_in_use(&self, node: usize) -> Result<Vec<String>, String> {
        let name = self.nodes[node].name();
        let nodes = self.status()?.nodes.into_iter();
        let ids: Vec<String> = nodes
            .filter(|it| it.name == name)
            .flat_map(|it| it.disks)
            .filter(|disk| disk.standing != "out")
            .map(|disk| disk.id)
            .collect();
        match ids.is_empty() {
            true => Err(format!("{name} has no disk in use")),
            false => Ok(ids),
        }
    }
}
