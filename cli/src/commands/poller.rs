//! Paces the wait for a repair or a scrub. A node forgets such an order when it restarts, so the wait must notice restarts.

use crate::failure::Failure;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::message::NodeState;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// The uptimes come with the cluster's status, which costs more than a poll.
const UPTIMES_EVERY_S: u64 = 5;

/// An order that nodes are working on.
pub(crate) struct TaskPoller {
    sent_at: Instant,
    /// The order's age when the uptimes were last read.
    checked_s: u64,
}

impl TaskPoller {
    /// Call this just before sending the order.
    pub(crate) fn begin() -> Self {
        Self {
            sent_at: Instant::now(),
            checked_s: 0,
        }
    }

    /// Sleeps until the next poll. Fails if one of the `awaited` nodes has restarted.
    pub(crate) async fn pause(
        &mut self,
        client: &AdminClient,
        awaited: &[String],
    ) -> Result<(), Failure> {
        let age_s = self.sent_at.elapsed().as_secs() + 1;
        if awaited.is_empty() || age_s < self.checked_s + UPTIMES_EVERY_S {
            sleep(POLL_EVERY).await;
            return Ok(());
        }
        // Uptimes are whole seconds. Asking on the second also reveals a restart in the order's first second.
        sleep_until(self.sent_at + Duration::from_secs(age_s)).await;
        let status = client.status().await;
        self.checked_s = self.sent_at.elapsed().as_secs();
        let nodes = match status {
            Ok(status) => status.nodes,
            // The caller's own polls decide how long the endpoint may be down.
            Err(AdminError::Unreachable { .. }) => return Ok(()),
            Err(error) => return Err(Failure::failed(error)),
        };
        match restarted(&nodes, awaited, age_s) {
            Some(name) => Err(Failure::failed(format!(
                "node {name} restarted while this command was waiting for it: run the command again"
            ))),
            None => Ok(()),
        }
    }
}

/// An awaited node that is younger than the order.
fn restarted<'a>(nodes: &'a [NodeState], awaited: &[String], age_s: u64) -> Option<&'a String> {
    nodes
        .iter()
        .filter(|node| node.uptime_s.is_some_and(|uptime_s| uptime_s < age_s))
        .map(|node| &node.name)
        .find(|name| awaited.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_awaited_node_that_is_younger_than_the_order_has_lost_it() {
        for (name, uptime_s, has_lost_it) in [
            ("awaited", Some(4), true),
            ("awaited", Some(5), false),
            ("awaited", None, false),
            ("finished", Some(4), false),
        ] {
            let nodes = [NodeState {
                name: name.to_owned(),
                uptime_s,
                ..NodeState::default()
            }];
            let found = restarted(&nodes, &["awaited".to_owned()], 5);
            assert_eq!(found.is_some(), has_lost_it, "{name}, {uptime_s:?}");
        }
    }
}
