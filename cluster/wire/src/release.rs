//! A process's release, the feature levels that it supports, and what prevents raising the level.
//!
//! Processes announce this in the greeting of every connection, as an extension that the first release ignores. That release
//! announces nothing, and supports only level 0.

use crate::error::{CallError, NodeError, NodeErrorCode};
use crate::message::{ReleasesReply, Role};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Layout, NodeEntry, NodeStanding};
use ringfort_ring::level::Level;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The tag of the extension in a hello and a welcome.
const TAG: u16 = 1;

/// A process' release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// Its version; empty: it did not say.
    pub version: String,
    /// The lowest and highest feature levels that it supports.
    pub levels: (Level, Level),
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version.as_str() {
            "" => f.write_str("an older release")?,
            version => write!(f, "release {version}")?,
        }
        match self.levels {
            (lowest, highest) if lowest == highest => write!(f, " (feature level {lowest} only)"),
            (lowest, highest) => write!(f, " (feature levels {lowest} to {highest})"),
        }
    }
}

impl Release {
    /// This process's release.
    ///
    /// It names every level whose stores it can open, not only those at which it serves. A process of the previous release that has
    /// no layout yet assumes level 0, and would otherwise refuse this one.
    pub fn own() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            levels: (Level::FIRST, Level::NEWEST),
        }
    }

    /// As an extension of a hello or a welcome.
    pub fn to_extensions(&self) -> Vec<(u16, Vec<u8>)> {
        vec![(TAG, crate::message::encode(self))]
    }

    /// Reads the release from the extensions of a hello or a welcome.
    ///
    /// # Errors
    /// If the extension cannot be decoded.
    pub fn of(extensions: &[(u16, Vec<u8>)]) -> Result<Self, NodeError> {
        match extensions.iter().find(|(tag, _)| *tag == TAG) {
            Some((_, bytes)) => crate::message::decode(bytes),
            None => Ok(Self::default()),
        }
    }

    /// Whether it supports a level.
    pub fn can_do(&self, level: Level) -> bool {
        (self.levels.0..=self.levels.1).contains(&level)
    }

    /// Checks that a process may take part in a cluster at this level. `who` names it in the error message.
    ///
    /// # Errors
    /// If it does not support that level, or [`Level::OLDEST`].
    pub fn admit(&self, who: &str, level: Level) -> Result<(), NodeError> {
        let why = if self.levels.1 < Level::OLDEST {
            format!(
                "{who} is {self}, which cannot run beside release {}: upgrade it. Below feature level {}, stop all nodes and \
                 gateways, and upgrade the cluster as a whole",
                env!("CARGO_PKG_VERSION"),
                Level::OLDEST
            )
        } else if self.can_do(level.max(Level::OLDEST)) {
            return Ok(());
        } else {
            format!(
                "the cluster is at feature level {level}, but {who} is {self}: replace it with a release that supports level \
                 {level}"
            )
        };
        Err(NodeError::new(NodeErrorCode::UnknownRequest, why))
    }
}

/// One sentence for each process that does not, or might not, support a level. The level is raised only if there is none.
/// `replies` are from all nodes of the layout.
pub fn obstacles(
    level: Level,
    layout: &Layout,
    replies: &[(NodeId, Result<ReleasesReply, CallError>)],
) -> Vec<String> {
    let nodes = layout.nodes.iter().filter_map(|node| {
        let reply = replies.iter().find(|(id, _)| *id == node.id);
        obstacle_of_node(level, node, reply.map(|(_, reply)| reply))
    });
    // Different nodes may have seen different runs of a gateway. The latest one counts.
    let mut gateways = BTreeMap::new();
    let callers = replies.iter().filter_map(|(_, reply)| reply.as_ref().ok());
    for caller in callers.flat_map(|reply| &reply.callers) {
        if caller.role == Role::Gateway {
            let last = gateways.entry(caller.id).or_insert(caller);
            if caller.met_ms_ago < last.met_ms_ago {
                *last = caller;
            }
        }
    }
    let unable = gateways
        .values()
        .filter(|caller| !caller.release.can_do(level));
    let gateways = unable.map(|caller| {
        let since = match caller.left_s_ago {
            None => "is connected".to_owned(),
            Some(seconds) => format!("was connected {seconds} s ago"),
        };
        format!(
            "gateway {} at {} {since} and is {}: start a newer release in its place, or stop it and wait 10 minutes until \
             it is forgotten",
            &caller.id.to_string()[..8],
            caller.address,
            caller.release
        )
    });
    nodes.chain(gateways).collect()
}

/// The release of a node that has answered, and does not support `level`.
pub fn older_release(level: Level, reply: &Result<ReleasesReply, CallError>) -> Option<Release> {
    match reply {
        Ok(reply) => (!reply.own.can_do(level)).then(|| reply.own.clone()),
        Err(CallError::Refused(why)) if why.code == NodeErrorCode::UnknownRequest => {
            Some(Release::default())
        }
        Err(_) => None,
    }
}

fn obstacle_of_node(
    level: Level,
    node: &NodeEntry,
    reply: Option<&Result<ReleasesReply, CallError>>,
) -> Option<String> {
    let name = &node.name;
    if let Some(release) = reply.and_then(|it| older_release(level, it)) {
        return Some(format!("{name} is {release}: start a newer release there"));
    }
    match reply {
        Some(Ok(_)) => None,
        // It holds nothing that counts; if it comes back with an old release, it is refused.
        _ if node.standing == NodeStanding::Out => None,
        _ => Some(format!(
            "{name} does not answer, so its feature levels are unknown: start it, or give it up (`ringfort layout apply \
             --out {name}`)"
        )),
    }
}
