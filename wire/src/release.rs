//! Which release a process is, which feature levels it can do, and who keeps a level from being raised.
//!
//! Processes say it in the greeting of every connection, as an extension that the first release passes over. That one
//! says nothing, and can do level 0.

use crate::error::{CallError, NodeError, NodeErrorCode};
use crate::frame::Sums;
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
    /// The lowest feature level that it can do, and the highest.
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
    /// This one.
    #[must_use]
    pub fn own() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            levels: (Level::FIRST, Level::NEWEST),
        }
    }

    /// As an extension of a hello or a welcome.
    #[must_use]
    pub fn to_extensions(&self) -> Vec<(u16, Vec<u8>)> {
        vec![(TAG, crate::message::encode(self))]
    }

    /// What the extensions of a hello or a welcome say.
    ///
    /// # Errors
    /// They say it in a way that is not known.
    pub fn of(extensions: &[(u16, Vec<u8>)]) -> Result<Self, NodeError> {
        match extensions.iter().find(|(tag, _)| *tag == TAG) {
            Some((_, bytes)) => crate::message::decode(bytes),
            None => Ok(Self::default()),
        }
    }

    /// Whether it can do a level.
    #[must_use]
    pub fn can_do(&self, level: Level) -> bool {
        (self.levels.0..=self.levels.1).contains(&level)
    }

    /// The checksums in frames between this process and that one: all releases that can do level 1 leave out the same.
    /// Without TLS none is left out, because nothing else would protect a part of a chunk.
    pub(crate) fn sums(&self, is_unencrypted: bool) -> Sums {
        if self.can_do(Level(1)) && !is_unencrypted {
            Sums::Short
        } else {
            Sums::All
        }
    }

    /// Lets a process take part in a cluster at this level; `who` it is, for the sentence.
    ///
    /// # Errors
    /// It cannot do that level.
    pub fn admit(&self, who: &str, level: Level) -> Result<(), NodeError> {
        if self.can_do(level) {
            return Ok(());
        }
        let why = format!(
            "the cluster is at feature level {level}, but {who} is {self}: replace it with a release that supports level \
             {level}"
        );
        Err(NodeError::new(NodeErrorCode::UnknownRequest, why))
    }
}

/// Everyone who cannot do a level, or may not be able to, in a sentence each: while there is anybody, it is not raised.
/// `replies` are those of all nodes of the layout.
#[must_use]
pub fn obstacles(
    level: Level,
    layout: &Layout,
    replies: &[(NodeId, Result<ReleasesReply, CallError>)],
) -> Vec<String> {
    let nodes = layout.nodes.iter().filter_map(|node| {
        let reply = replies.iter().find(|(id, _)| *id == node.id);
        obstacle_of_node(level, node, reply.map(|(_, reply)| reply))
    });
    // Each node may have met a gateway in another life: the last meeting counts.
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

fn obstacle_of_node(
    level: Level,
    node: &NodeEntry,
    reply: Option<&Result<ReleasesReply, CallError>>,
) -> Option<String> {
    let name = &node.name;
    let older = |release: &Release| format!("{name} is {release}: start a newer release there");
    match reply {
        Some(Ok(reply)) if reply.own.can_do(level) => None,
        Some(Ok(reply)) => Some(older(&reply.own)),
        Some(Err(CallError::Refused(why))) if why.code == NodeErrorCode::UnknownRequest => {
            Some(older(&Release::default()))
        }
        // It holds nothing that counts; if it comes back with an old release, it is turned away.
        _ if node.standing == NodeStanding::Out => None,
        _ => Some(format!(
            "{name} does not answer, so its feature levels are unknown: start it, or give it up (`ringfort layout apply \
             --out {name}`)"
        )),
    }
}
