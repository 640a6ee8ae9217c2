//! The number of replicas is changed and set back, as an operator does it.

use super::{Cluster, Status, wait};
use std::time::Duration;

/// A majority of the control set may only be coming back, or the set may still be changing.
const PATIENCE: Duration = Duration::from_secs(120);

/// What the layout said before the change.
pub(super) struct Before {
    replicas: u8,
    control: Vec<String>,
}

impl Cluster {
    /// Changes the number of replicas, until [`Cluster::mend`].
    ///
    /// # Errors
    /// The cluster refuses.
    pub fn change_replicas(&mut self, replicas: u8) -> Result<(), String> {
        if self.before.is_none() {
            let status = self.status()?;
            self.before = Some(Before {
                replicas: status.replicas,
                control: status.control.members,
            });
        }
        self.change("--replicas", &replicas.to_string())
    }

    pub(super) fn replace_lost_replicas(&self) -> Result<(), String> {
        let Some(before) = &self.before else {
            return Ok(());
        };
        let replicas = before.replicas.to_string();
        wait(PATIENCE, || self.change("--replicas", &replicas))?;
        // By the layout before, the cluster may look whole. The first node is the one that is asked.
        wait(PATIENCE, || {
            let status: Status = self.ask_node(&self.nodes[0], &["status"])?;
            match status.replicas == before.replicas {
                true => Ok(()),
                false => Err(format!("there are still {} replicas", status.replicas)),
            }
        })
    }

    /// Waits until every partition has as many members as the layout asks for. One that has not begun to change yet is
    /// whole all the same, so [`Cluster::wait_whole`] is not enough.
    ///
    /// # Errors
    /// What is lacking, after so long.
    pub fn wait_replicas(&mut self, patience: Duration) -> Result<(), String> {
        wait(patience, || {
            let status = self.status()?;
            self.exchange_disks(&status)?;
            let of = &status.partitions;
            let disks = status.nodes.iter().flat_map(|node| &node.disks);
            let held: u64 = disks.map(|disk| disk.partitions).sum();
            let wanted = of.total * u64::from(status.replicas);
            match held == wanted && of.whole == of.total && of.moving == 0 {
                true => Ok(()),
                false => Err(format!("{held} replicas instead of {wanted}: {of:?}")),
            }
        })
    }

    /// The control set grows with the number of replicas, and does not shrink with it: it is set back once all nodes are in.
    ///
    /// # Errors
    /// The cluster refuses.
    pub fn refill_control_set(&mut self) -> Result<(), String> {
        let Some(before) = self.before.take() else {
            return Ok(());
        };
        let members = before.control.join(",");
        wait(PATIENCE, || {
            match self.status()?.control.members.len() == before.control.len() {
                true => Ok(()),
                false => self.change("--control", &members),
            }
        })
    }
}
