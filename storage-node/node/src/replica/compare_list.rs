//! Checks another replica's page of a bucket listing against this node's rows. The request has a digest of that page for each
//! shard. This node lists the same range, and replies with only the rows of the shards whose digests differ.

use super::DiskReplica;
use super::list::{BYTES_MAX, ENTRIES_MAX, ListingItem, PageLimits, Walk, sources, walking};
use ringfort_engine::EngineError;
use ringfort_ring::id::Shard;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{
    After, BRIEF_DEAD_ROWS, CompareListReply, CompareListRequest, ListEntry, ListWhat, Shown,
};

/// The size limit for keeping a row in its stored form during a comparison. Most rows match and are never sent, so converting
/// them to listing entries is put off. A larger row is converted at once, to limit memory use.
const KEPT_STATE_BYTES: usize = 1_024;
/// The number of rows to allocate room for: a client's full page of 1,000, plus one that shows whether more follow.
const USUAL_ROWS: usize = 1_001;

/// A listed row, either as it is stored or already converted for the reply.
enum WalkedItem {
    Row(ListingItem),
    Entry(Box<ListEntry>),
}

impl WalkedItem {
    fn of(seen: ListingItem, what: ListWhat) -> Result<Self, EngineError> {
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

/// Runs the comparison on the disks that the request names.
pub(crate) async fn compare_list(
    disks: &[DiskReplica],
    request: CompareListRequest,
) -> Result<CompareListReply, NodeError> {
    if request.shown.len() != request.list.shards.len() {
        return Err(NodeError::malformed(
            "the request needs one digest per shard",
        ));
    }
    let sources = match sources(disks, &request.list).await? {
        Ok(sources) => sources,
        Err((shard, refusal)) => return Ok(CompareListReply::Refused { shard, refusal }),
    };
    walking(sources, move |sources| {
        let walk = Walk::new(sources, &request.list, request.up_to.clone());
        compare(walk, &request)
    })
    .await
}

fn compare(walk: Walk, request: &CompareListRequest) -> Result<CompareListReply, EngineError> {
    let what = request.list.what;
    let mut held = vec![Shown::default(); usize::from(request.list.shard_count.max(1))];
    let mut all: Vec<(Shard, WalkedItem)> = Vec::with_capacity(USUAL_ROWS);
    // Only the rows that differ have to fit in the reply, so the walk may collect more than one reply's worth.
    let limits = PageLimits {
        live_max: usize::MAX,
        entries_max: 2 * ENTRIES_MAX,
        dead_max: 2 * BRIEF_DEAD_ROWS,
    };
    let stopped_at = walk.run(&request.list, limits, |seen| {
        let key = &seen.row.key;
        let accepted = seen.row.accepted;
        let shard = seen.shard;
        if let Some(of_shard) = held.get_mut(usize::from(shard.0)) {
            of_shard.add(key, accepted, seen.prefix.is_some());
        }
        all.push((shard, WalkedItem::of(seen, what)?));
        Ok(0)
    })?;

    let nothing = Shown::default();
    let shards = request.list.shards.iter().zip(&request.shown);
    let differing: Vec<Shard> = shards
        .filter(|(claim, shown)| {
            let held = held.get(usize::from(claim.shard.0)).unwrap_or(&nothing);
            // If the walk stopped early, it cannot prove any shard equal, so all count as differing.
            stopped_at.is_some() || held.digest() != **shown
        })
        .map(|(claim, _)| claim.shard)
        .collect();

    let mut entries: Vec<ListEntry> = Vec::new();
    let mut bytes: usize = 0;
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
