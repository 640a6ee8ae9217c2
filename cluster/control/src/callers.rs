//! The members that call this node over the network, and the releases that they report. This finds processes that are in no
//! layout, such as gateways. They are forgotten a few minutes after they disconnect.

use ringfort_ring::id::NodeId;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::Caller;
use ringfort_wire::transport::ConnectedMember;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// A caller that has been gone this long no longer counts.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// The callers. Only members are tracked, so there are never more than were admitted.
#[derive(Debug, Default)]
pub(crate) struct Callers(Mutex<HashMap<NodeId, KnownCaller>>);

#[derive(Debug)]
struct KnownCaller {
    met: ConnectedMember,
    met_at: Instant,
    connections: usize,
    left_at: Instant,
}

impl Callers {
    /// Notes that a connection begins or ends.
    pub(crate) fn note(&self, met: &ConnectedMember, is_there: bool, now: Instant) {
        let mut callers = self.0.lock();
        if is_there {
            let known = callers.entry(met.name.id).or_insert_with(|| KnownCaller {
                met: met.clone(),
                met_at: now,
                connections: 0,
                left_at: now,
            });
            known.met = met.clone();
            known.met_at = now;
            known.connections += 1;
        } else if let Some(known) = callers.get_mut(&met.name.id) {
            known.connections = known.connections.saturating_sub(1);
            known.left_at = now;
        }
    }

    /// The callers that are connected, or were recently.
    pub(crate) fn list(&self, now: Instant) -> Vec<Caller> {
        let mut callers = self.0.lock();
        let since = |then: Instant| now.saturating_duration_since(then);
        callers.retain(|_, known| known.connections > 0 || since(known.left_at) < FORGOTTEN_AFTER);
        let listed = callers.values().map(|known| Caller {
            id: known.met.name.id,
            role: known.met.name.role,
            address: known.met.address.clone(),
            release: known.met.release.clone(),
            met_ms_ago: u64::try_from(since(known.met_at).as_millis()).unwrap_or(u64::MAX),
            left_s_ago: (known.connections == 0).then(|| since(known.left_at).as_secs()),
        });
        listed.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::identity::Name;
    use ringfort_wire::message::Role;
    use ringfort_wire::release::Release;

    /// A gateway is upgraded: its old process may end after the new one has called.
    #[test]
    fn a_caller_is_what_its_last_hello_said_until_it_is_long_gone() {
        let callers = Callers::default();
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        let met = |release| ConnectedMember {
            name: Name {
                id: NodeId::from_u128(1),
                role: Role::Gateway,
                cluster: ClusterId::from_u128(7),
            },
            address: "127.0.0.1".to_owned(),
            release,
        };
        let (old, new) = (met(Release::default()), met(Release::own()));
        callers.note(&old, true, now);
        callers.note(&new, true, at(5));
        callers.note(&old, false, at(6));
        let seen = callers.list(at(9));
        assert_eq!(seen.len(), 1);
        assert_eq!(seen[0].release, Release::own());
        assert_eq!((seen[0].met_ms_ago, seen[0].left_s_ago), (4_000, None));
        callers.note(&new, false, at(10));
        assert_eq!(callers.list(at(30))[0].left_s_ago, Some(20));
        assert!(callers.list(at(10 + FORGOTTEN_AFTER.as_secs())).is_empty());
    }
}
