//! Machines get new addresses or lose their system disks, and an operator follows the guide.

use super::cluster::Cluster;
use super::joins::request;
use super::network::{Life, STRANGER, short};
use super::node::{Machine, World};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_storage_node::node::Node;
use ringfort_types::id::Payload;
use ringfort_wire::message::{JoinReply, JoinRequest, Role};
use ringfort_wire::transport::{BoxFuture, Lane, call};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A reinstalled machine's token, and whether it was admitted with it.
pub(super) struct Joining {
    secret: [u8; 32],
    is_member: Arc<AtomicBool>,
}

impl Joining {
    pub(super) fn new(secret: [u8; 32]) -> Self {
        Self {
            secret,
            is_member: Arc::default(),
        }
    }

    /// Asks one node after another until it is admitted or refused. `None` if it is a member.
    pub(super) fn join(
        &self,
        machine: &Machine,
        world: &World,
        node: &Node,
    ) -> Option<BoxFuture<Result<(), String>>> {
        if self.is_member.load(Ordering::Relaxed) {
            return None;
        }
        let request = JoinRequest {
            role: Role::Node,
            id: machine.id,
            name: short(machine.id),
            address: machine.address.clone(),
            zone: machine.zone.clone(),
            disks: node.disks(),
            ..request(self.secret, 0, world.seed)
        };
        let line = world
            .network
            .line(NodeId::from_u128(STRANGER.into()), Life::default());
        let (nodes, is_member) = (world.seeds.len() as u128, Arc::clone(&self.is_member));
        Some(Box::pin(async move {
            for number in (1..=nodes).cycle() {
                let (node, within) = (NodeId::from_u128(number), Duration::from_secs(10));
                match call(
                    line.as_ref(),
                    node,
                    Lane::Metadata,
                    request.clone(),
                    Payload::new(),
                    within,
                )
                .await
                {
                    Ok((JoinReply::Joined { .. }, _)) => break,
                    Ok((JoinReply::Refused(why), _)) => return Err(why),
                    Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
                }
            }
            is_member.store(true, Ordering::Relaxed);
            Ok(())
        }))
    }
}

impl Cluster {
    /// Where the nodes listen.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.machines
            .iter()
            .map(|it| it.lock().address.clone())
            .collect()
    }

    /// From its next start on, each node has the address of the next one, the last has a new one, and all have `--peer` flags.
    /// The gateways restart with one.
    pub fn renumber(&self) {
        let mut addresses = self.addresses();
        addresses.remove(0);
        addresses.push(self.unused_address());
        for (machine, address) in self.machines.iter().zip(&addresses) {
            let mut machine = machine.lock();
            machine.address.clone_from(address);
            machine.peers.clone_from(&addresses);
        }
        for gateway in &self.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.peers = addresses[..1].to_vec();
            gateway.start();
        }
    }

    /// Stops all nodes and renumbers them, with `--moved-from`.
    pub fn move_all(&self) {
        for machine in &self.machines {
            let mut machine = machine.lock();
            machine.crash(true);
            machine.moved_from = Some(machine.address.clone());
        }
        self.renumber();
    }

    /// Stops a node and gives it a new address, with no further flag.
    pub fn move_one(&self, machine: usize) {
        let mut machine = self.machines[machine].lock();
        machine.crash(true);
        machine.address = self.unused_address();
    }

    fn unused_address(&self) -> String {
        format!("host{}:9010", self.world.network.carried().sent)
    }

    /// The secret of a token for a node, from any running node that can issue it.
    #[must_use]
    pub fn node_token(&self, replaces: Option<&str>) -> Option<[u8; 32]> {
        self.machines.iter().find_map(|machine| {
            let admission = machine.lock().running.as_ref()?.admission.clone()?;
            let token = admission.issue_token(Role::Node, Duration::from_hours(1_000), replaces);
            token.ok().map(|it| it.secret)
        })
    }

    /// Stops a node and wipes its system disk, if a token to replace it can be had.
    pub fn reinstall(&self, machine: usize) {
        let name = short(self.machines[machine].lock().id);
        let addresses = self.addresses();
        if let Some(secret) = self.node_token(Some(&name)) {
            let mut machine = self.machines[machine].lock();
            machine.reinstall(secret);
            // The answer to a join has them.
            machine.peers = addresses;
        }
    }

    /// Whether a layout lists exactly the machines' nodes, with their names and addresses.
    pub(super) fn check_listed(&self, layout: &Layout) -> Result<(), String> {
        for entry in &layout.nodes {
            let is_there = self.machines.iter().any(|machine| {
                let it = machine.lock();
                (it.id, &it.address, &short(it.id)) == (entry.id, &entry.address, &entry.name)
            });
            if !is_there {
                return Err(format!(
                    "the layout still has {} at {}",
                    entry.name, entry.address
                ));
            }
        }
        Ok(())
    }

    /// Whether all processes run and know that the last move or reinstall is over. An operator waits for that before the next.
    pub(super) fn has_settled(&self) -> bool {
        let nodes = self
            .machines
            .iter()
            .map(|it| it.lock().running.as_ref()?.process.layouts.current());
        let gateways = self
            .gateways
            .0
            .iter()
            .map(|it| it.lock().running.as_ref()?.0.layouts.current());
        nodes.chain(gateways).all(|layout| {
            layout.is_some_and(|it| {
                self.check_listed(&it).is_ok() && super::rest::look_at_control(self, &it).is_ok()
            })
        })
    }
}
