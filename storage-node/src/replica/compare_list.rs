//! Comparing what another replica has shown in a listing with what is held here: the same walk, of which only the rows of
//! differing shards are sent.

use super::DiskReplica;
use super::list::{BYTES_MAX, ENTRIES_MAX, Seen, Walk, sources, walking};
use crate::engine::EngineError;
use ringfort_ring::id::Shard;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    After, CompareListReply, CompareListRequest, ListEntry, ListWhat, Shown,
};

/// A row with a longer state is not kept as it is until it is known whether it is to be sent.
const KEPT_STATE_BYTES: usize = 1_024;
/// A full page of a client, and the row that shows whether more follow.
const USUAL_ROWS: usize = 1_001;

/// What the walk came by.
enum Held {
    Row(Seen),
    Entry(Box<ListEntry>),
}

impl Held {
    fn of(seen: Seen, what: ListWhat) -> Result<Self, EngineError> {
        match what == ListWhat::Objects && seen.row.state.len() <= KEPT_STATE_BYTES {
            true => Ok(Self::Row(seen)),
            false => Ok(Self::Entry(Box::new(seen.into_entry(what)?))),
        }
    }

    fn into_entry(self, what: ListWhat) -> Result<ListEntry, EngineError> {
        match self {
            Self::Row(seen) => seen.into_entry(what),
            Self::Entry(entry) => Ok(*entry),
        }
    }
}

/// Compares over the disks that the request names.
pub(crate) async fn compare_list(
    disks: &[DiskReplica],
    request: CompareListRequest,
) -> Result<CompareListReply, NodeError> {
    if request.shown.len() != request.list.shards.len() {
        return Err(NodeError::new(
            NodeErrorCode::Malformed,
            "the request needs one digest per shard",
        ));
    }
    let sources = match sources(disks, &request.list).await? {
        Ok(sources) => sources,
        Err((shard, refusal)) => return Ok(CompareListReply::Refused { shard, refusal }),
    };
    walking(move || {
        let walk = Walk::new(sources, &request.list, request.up_to.clone());
        compare(walk, &request)
    })
    .await
}

fn compare(walk: Walk, request: &CompareListRequest) -> Result<CompareListReply, EngineError> {
    let what = request.list.what;
    let mut held = vec![Shown::default(); usize::from(request.list.shard_count.max(1))];
    let mut all: Vec<(Shard, Held)> = Vec::with_capacity(USUAL_ROWS);
    // What differs has to fit an answer; the rest takes memory only.
    let limits = (usize::MAX, 2 * ENTRIES_MAX);
    let stopped_at = walk.run(&request.list, limits, |seen| {
        let (key, accepted) = (&seen.row.key, seen.row.accepted);
        let shard = seen.shard;
        if let Some(of_shard) = held.get_mut(usize::from(shard.0)) {
            of_shard.add(key, accepted, seen.prefix.is_some());
        }
        all.push((shard, Held::of(seen, what)?));
        Ok(0)
    })?;
    let nothing = Shown::default();
    let shards = request.list.shards.iter().zip(&request.shown);
    let differing: Vec<Shard> = shards
        .filter(|(claim, shown)| {
            let held = held.get(usize::from(claim.shard.0)).unwrap_or(&nothing);
            // Of a part of it nothing can be said.
            stopped_at.is_some() || held.digest() != **shown
        })
        .map(|(claim, _)| claim.shard)
        .collect();
    let (mut entries, mut bytes): (Vec<ListEntry>, usize) = (Vec::new(), 0);
    let mut examined_to = stopped_at;
    let all = all.into_iter();
    for (_, held) in all.filter(|(shard, _)| differing.contains(shard)) {
        let entry = held.into_entry(what)?;
        bytes += entry.bytes_at_most();
        let is_full = bytes >= BYTES_MAX || entries.len() + 1 >= ENTRIES_MAX;
        if is_full {
            examined_to = Some(match &entry {
                ListEntry::Prefix { prefix, .. } => After::Prefix(prefix.clone()),
                ListEntry::Row { key, .. } | ListEntry::Version { key, .. } => {
                    After::Key(key.as_str().to_owned())
                }
            });
        }
        entries.push(entry);
        if is_full {
            break;
        }
    }
    Ok(CompareListReply::Compared {
        differing,
        entries,
        examined_to,
    })
}
