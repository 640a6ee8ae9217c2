//! Lies of the machines that no protocol survives: each must be seen by the checkers, or a clean run says nothing.
//!
//! The code under test stays as it is. What is broken is what it stands on, and on more than a minority.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use ringfort_wire::message::{
    AcceptReply, CompareListReply, ListEntry, ListReply, PrepareReply, Request, Response,
};
use std::collections::BTreeMap;

/// A lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Syncs of all machines but one do nothing, and say that they did. A power cut takes all that they left unsynced.
    SyncsThatLie,
    /// Some Accepts are acknowledged on the way, and never delivered.
    AcceptsNotDelivered,
    /// Some reads are answered with what was so once.
    ReadsOfThePast,
    /// Some Prepares are answered as if the register were empty.
    PromisesThatHide,
    /// Now and then all disks are what they were seconds ago, and their machines say that nothing happened.
    DisksThatForget,
    /// Listings leave out some keys on all nodes.
    ListingsThatOmit,
}

impl Mutation {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::SyncsThatLie,
        Self::AcceptsNotDelivered,
        Self::ReadsOfThePast,
        Self::PromisesThatHide,
        Self::DisksThatForget,
        Self::ListingsThatOmit,
    ];

    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SyncsThatLie => "syncs-that-lie",
            Self::AcceptsNotDelivered => "accepts-not-delivered",
            Self::ReadsOfThePast => "reads-of-the-past",
            Self::PromisesThatHide => "promises-that-hide",
            Self::DisksThatForget => "disks-that-forget",
            Self::ListingsThatOmit => "listings-that-omit",
        }
    }

    /// The lie of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|one| one.name() == name)
    }
}

/// A network that lies.
#[derive(Default)]
pub(super) struct Liar {
    lie: Option<Mutation>,
    first_reads: BTreeMap<(NodeId, Vec<u8>), (Response, Payload)>,
}

impl Liar {
    pub(super) fn new(lie: Option<Mutation>) -> Self {
        Self {
            lie,
            ..Self::default()
        }
    }

    pub(super) fn repeats_reads(&self) -> bool {
        self.lie == Some(Mutation::ReadsOfThePast)
    }

    /// An answer in the place of the node's, if there is one.
    pub(super) fn instead(&self, request: &Request) -> Option<(Response, Payload)> {
        match request {
            Request::Accept(asked)
                if self.lie == Some(Mutation::AcceptsNotDelivered)
                    && is_chosen(asked.claim.ballot) =>
            {
                Some((Response::Accept(AcceptReply::Accepted), Payload::new()))
            }
            _ => None,
        }
    }

    /// What becomes of a node's answer. `asked`: the request's kind, bytes and ballot.
    pub(super) fn bend(
        &mut self,
        node: NodeId,
        (asked, ballot): (Vec<u8>, Ballot),
        (response, payload): (Response, Payload),
    ) -> (Response, Payload) {
        match (self.lie, response) {
            (Some(Mutation::ReadsOfThePast), response @ Response::Read(_)) => {
                let known = self.first_reads.entry((node, asked));
                known.or_insert((response, payload)).clone()
            }
            (
                Some(Mutation::PromisesThatHide),
                Response::Prepare(PrepareReply::Promised { floor, is_full, .. }),
            ) if is_chosen(ballot) => {
                let empty = PrepareReply::Promised {
                    accepted: Ballot::ZERO,
                    state: None,
                    floor,
                    is_full,
                };
                (Response::Prepare(empty), payload)
            }
            (Some(Mutation::ListingsThatOmit), Response::List(reply)) => {
                (Response::List(without_some(reply)), payload)
            }
            (
                Some(Mutation::ListingsThatOmit),
                Response::CompareList(CompareListReply::Compared {
                    differing,
                    mut entries,
                    examined_to,
                }),
            ) => {
                entries.retain(is_kept);
                let reply = CompareListReply::Compared {
                    differing,
                    entries,
                    examined_to,
                };
                (Response::CompareList(reply), payload)
            }
            (_, response) => (response, payload),
        }
    }
}

/// The same keys are left out everywhere.
fn without_some(reply: ListReply) -> ListReply {
    match reply {
        ListReply::Page {
            mut entries,
            examined_to,
        } => {
            entries.retain(is_kept);
            ListReply::Page {
                entries,
                examined_to,
            }
        }
        refused @ ListReply::Refused { .. } => refused,
    }
}

fn is_kept(entry: &ListEntry) -> bool {
    match entry {
        ListEntry::Row { key, .. } => {
            let last = key.as_bytes().last().copied().unwrap_or_default();
            !last.is_multiple_of(4)
        }
        ListEntry::Prefix { .. } | ListEntry::Version { .. } => true,
    }
}

/// A third of all rounds: the same for all replicas.
fn is_chosen(ballot: Ballot) -> bool {
    ballot.incarnation.0[0]
        .wrapping_add(ballot.time.0.to_le_bytes()[2])
        .is_multiple_of(3)
}
