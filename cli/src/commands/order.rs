//! An order to repair or scrub. A node forgets such an order when it restarts, so a wait must notice restarts.

use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use parking_lot::Mutex;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::message::{GetStatus, NodeState};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The uptimes come with the cluster's status, which costs more than a poll.
const UPTIMES_EVERY_S: u64 = 5;

/// An order that nodes are working on.
pub(super) struct Order {
    sent_at: Instant,
    /// The order's age when the uptimes were last read.
    checked_s: Mutex<u64>,
}

impl Order {
    /// Call this just before sending the order.
    pub(super) fn begin() -> Self {
        Self {
            sent_at: Instant::now(),
            checked_s: Mutex::new(0),
        }
    }

    /// Looks for restarts every few seconds, and finds none in between.
    pub(super) async fn restarts(&self, client: &AdminClient) -> Result<Restarts, AdminError> {
        let age_s = self.sent_at.elapsed().as_secs() + 1;
        if age_s < *self.checked_s.lock() + UPTIMES_EVERY_S {
            return Ok(Restarts::default());
        }
        // Uptimes are whole seconds. Ask a whole number of seconds after the order, so that a restart in its first second shows too.
        sleep_until(self.sent_at + Duration::from_secs(age_s)).await;
        let nodes = client.call(GetStatus {}).await?.nodes;
        *self.checked_s.lock() = self.sent_at.elapsed().as_secs();
        Ok(Restarts::among(nodes, age_s))
    }
}

/// Prints known losses, and returns whether there are any. With a loss, the store is not whole, even if the repair or scrub itself met
/// no damage.
pub(super) async fn report_loss(client: &AdminClient) -> Result<bool, Failure> {
    let status = retry_outages(|| client.call(GetStatus {})).await?;
    let loss = status.replication.loss();
    if let Some(loss) = &loss {
        errln!("{loss}");
    }
    Ok(loss.is_some())
}

/// The nodes that are younger than an order.
#[derive(Default)]
pub(super) struct Restarts(Vec<String>);

impl Restarts {
    fn among(mut nodes: Vec<NodeState>, age_s: u64) -> Self {
        nodes.retain(|node| node.uptime_s.is_some_and(|uptime_s| uptime_s < age_s));
        Self(nodes.into_iter().map(|node| node.name).collect())
    }

    /// The failure to report if one of the `awaited` nodes has lost the order.
    pub(super) fn failure(&self, awaited: &[String]) -> Option<Failure> {
        let name = self.0.iter().find(|name| awaited.contains(name))?;
        Some(Failure::failed(format!(
            "node {name} restarted while this command was waiting for it: run the command again"
        )))
    }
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
            let nodes = vec![NodeState {
                name: name.to_owned(),
                uptime_s,
                ..NodeState::default()
            }];
            let found = Restarts::among(nodes, 5).failure(&["awaited".to_owned()]);
            assert_eq!(found.is_some(), has_lost_it, "{name}, {uptime_s:?}");
        }
    }
}
