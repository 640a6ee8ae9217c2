//! The greeting on a connection: who asks, who answers, and which protocol they speak.
//!
//! [`judge`] checks a hello. Its claims count only as far as the certificate confirms them.

use crate::error::{NodeError, NodeErrorCode};
use crate::identity::Name;
use crate::message::Role;
use crate::release::Release;
use crate::transport::Lane;
use ringfort_ring::id::{ClusterId, Era, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};

/// The protocols that this release speaks, oldest and newest. Any two releases that run together share at least one.
pub const PROTOCOLS: (u16, u16) = (1, 1);

/// The extension with which a hello asks the node to report requests that time out, and with which a welcome agrees.
/// Every connection reports them, but 0.6.0 does so only if it sees this extension.
///
/// Tag 2 is reserved. With it, 0.6.0 asks to leave TLS, and stays inside TLS unless the welcome repeats it.
pub(crate) const REPORTS_TIMEOUTS: (u16, Vec<u8>) = (3, Vec::new());

/// The first frame of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest protocol that the sender speaks.
    pub protocol_min: u16,
    /// The newest.
    pub protocol_max: u16,
    /// The sender's cluster; `None`: it has none yet, and wants to join.
    pub cluster: Option<ClusterId>,
    /// The sender.
    pub sender: NodeId,
    /// What the sender is.
    pub role: Role,
    /// The lane of the connection's requests: [`Lane::number`].
    pub lane: u8,
    /// Optional fields, such as [`Release::to_extensions`].
    pub extensions: Vec<(u16, Vec<u8>)>,
}

/// The answer to a hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The protocol that this connection speaks.
    pub protocol: u16,
    /// The cluster.
    pub cluster: ClusterId,
    /// Who answers.
    pub node: NodeId,
    /// Optional fields, such as [`Release::to_extensions`].
    pub extensions: Vec<(u16, Vec<u8>)>,
}

#[cfg(test)]
ringfort_pins::pin!("wire-hello", types: [Hello, Welcome, Release, NodeError]);

/// A hello that passed the checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The protocol to speak.
    pub protocol: u16,
    /// The connection's lane.
    pub lane: Lane,
    /// The sender's release.
    pub release: Release,
}

/// Checks a hello against the sender's certificate (`None` for a stranger) and the cluster's feature level.
///
/// # Errors
/// Why the connection is refused.
pub fn judge(
    hello: &Hello,
    certified: Option<&Name>,
    cluster: ClusterId,
    level: Level,
) -> Result<Accepted, NodeError> {
    let (ours_min, ours_max) = PROTOCOLS;
    let protocol = ours_max.min(hello.protocol_max);
    if protocol < ours_min.max(hello.protocol_min) {
        return Err(NodeError::new(
            NodeErrorCode::UnknownRequest,
            format!(
                "this release speaks protocols {ours_min} to {ours_max}, but the peer speaks {} to {}",
                hello.protocol_min, hello.protocol_max
            ),
        ));
    }
    let lane = Lane::of_number(hello.lane)
        .ok_or_else(|| NodeError::malformed(format!("unknown lane {}", hello.lane)))?;
    if let Some(name) = certified {
        if hello.cluster != Some(cluster) || name.cluster != cluster {
            let theirs = hello
                .cluster
                .map_or_else(|| "no cluster".to_owned(), |id| id.to_string());
            return Err(NodeError::new(
                NodeErrorCode::WrongCluster,
                format!("this is cluster {cluster}, not {theirs}"),
            ));
        }
        if hello.sender != name.id || hello.role != name.role {
            return Err(NodeError::new(
                NodeErrorCode::Unauthorised,
                format!(
                    "the certificate names {name}, but the hello names {}",
                    hello.sender
                ),
            ));
        }
    }
    let release = Release::of(&hello.extensions)?;
    release.admit("this process", level)?;
    Ok(Accepted {
        protocol,
        lane,
        release,
    })
}

/// This process's era and the cluster's feature level, shared by its client and its server. Both only rise.
#[derive(Debug, Default)]
pub struct CurrentEra {
    era: AtomicU32,
    level: AtomicU8,
}

impl CurrentEra {
    /// Starts in `era`.
    pub fn new(era: Era) -> Self {
        Self {
            era: AtomicU32::new(era.0),
            level: AtomicU8::default(),
        }
    }

    /// What a process knows at its start.
    pub fn of(layout: Option<&Layout>) -> Self {
        let current = Self::default();
        layout.into_iter().for_each(|layout| current.learn(layout));
        current
    }

    /// Moves up to what a chosen layout says.
    pub fn learn(&self, layout: &Layout) {
        self.raise(layout.era);
        self.raise_level(layout.level);
    }

    /// Moves up to a feature level, if it is higher.
    pub fn raise_level(&self, level: Level) {
        self.level.fetch_max(level.0, Ordering::AcqRel);
    }

    /// The feature level now.
    pub fn level(&self) -> Level {
        Level(self.level.load(Ordering::Acquire))
    }

    /// The era now.
    pub fn get(&self) -> Era {
        Era(self.era.load(Ordering::Acquire))
    }

    /// Moves up to an era, if it is newer.
    pub fn raise(&self, era: Era) {
        self.era.fetch_max(era.0, Ordering::AcqRel);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn hello() -> Hello {
        Hello {
            protocol_min: 1,
            protocol_max: 1,
            cluster: Some(CLUSTER),
            sender: NodeId([1; 16]),
            role: Role::Node,
            lane: Lane::Chunks.number(),
            extensions: Release::own().to_extensions(),
        }
    }

    fn name() -> Name {
        Name {
            id: NodeId([1; 16]),
            role: Role::Node,
            cluster: CLUSTER,
        }
    }

    fn code(hello: &Hello, name: Option<&Name>) -> Option<NodeErrorCode> {
        judge(hello, name, CLUSTER, Level::FIRST)
            .err()
            .map(|error| error.code)
    }

    #[test]
    fn releases_meet_at_the_newest_protocol_that_both_speak() {
        let newer = Hello {
            protocol_max: 2,
            ..hello()
        };
        assert_eq!(
            judge(&newer, Some(&name()), CLUSTER, Level::FIRST).unwrap(),
            Accepted {
                protocol: 1,
                lane: Lane::Chunks,
                release: Release::own(),
            }
        );
        let too_new = Hello {
            protocol_min: 2,
            protocol_max: 3,
            ..hello()
        };
        assert_eq!(
            code(&too_new, Some(&name())),
            Some(NodeErrorCode::UnknownRequest)
        );
        let reversed = Hello {
            protocol_min: 3,
            protocol_max: 1,
            ..hello()
        };
        assert_eq!(
            code(&reversed, Some(&name())),
            Some(NodeErrorCode::UnknownRequest)
        );
    }

    #[test]
    fn a_hello_that_its_certificate_does_not_bear_out_is_refused() {
        assert_eq!(code(&hello(), Some(&name())), None);
        let other_cluster = Hello {
            cluster: Some(ClusterId([8; 16])),
            ..hello()
        };
        assert_eq!(
            code(&other_cluster, Some(&name())),
            Some(NodeErrorCode::WrongCluster)
        );
        let no_cluster = Hello {
            cluster: None,
            ..hello()
        };
        assert_eq!(
            code(&no_cluster, Some(&name())),
            Some(NodeErrorCode::WrongCluster)
        );
        let other_node = Hello {
            sender: NodeId([2; 16]),
            ..hello()
        };
        assert_eq!(
            code(&other_node, Some(&name())),
            Some(NodeErrorCode::Unauthorised)
        );
        let other_role = Hello {
            role: Role::Gateway,
            ..hello()
        };
        assert_eq!(
            code(&other_role, Some(&name())),
            Some(NodeErrorCode::Unauthorised)
        );
        let no_lane = Hello { lane: 9, ..hello() };
        assert_eq!(
            code(&no_lane, Some(&name())),
            Some(NodeErrorCode::Malformed)
        );
        assert_eq!(code(&no_cluster, None), None);
    }

    /// An old process would overwrite what it cannot read, even if this one has not stored the raise yet.
    #[test]
    fn only_this_release_and_the_previous_one_are_admitted() {
        let judge = |highest, level| {
            let release = Release {
                version: "other".to_owned(),
                levels: (Level::FIRST, highest),
            };
            let hello = Hello {
                extensions: release.to_extensions(),
                ..hello()
            };
            judge(&hello, Some(&name()), CLUSTER, level).map_err(|why| why.message)
        };
        for level in [Level::FIRST, Level(5), Level::OLDEST] {
            let told = judge(Level(5), level).unwrap_err();
            assert!(told.contains("upgrade the cluster as a whole"), "{told}");
            assert!(judge(Level::OLDEST, level).is_ok());
        }
        let told = judge(Level::OLDEST, Level::NEWEST).unwrap_err();
        assert!(told.contains("the cluster is at feature level 7"), "{told}");
        assert!(judge(Level::NEWEST, Level::NEWEST).is_ok());
    }

    #[test]
    fn an_era_only_rises() {
        let era = CurrentEra::new(Era(2));
        era.raise(Era(1));
        assert_eq!(era.get(), Era(2));
        era.raise(Era(3));
        assert_eq!(era.get(), Era(3));
    }
}
