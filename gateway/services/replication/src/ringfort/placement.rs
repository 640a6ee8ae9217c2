//! Decides where a version goes in the history of another Ringfort. Pure. Histories are oldest first.
//!
//! A version goes above everything that it followed here, and below everything that follows it here. No clock takes part in that.
//! Dates only order it against *rivals*: the destination's versions in between, of which this bucket knows nothing.

use crate::protocol::message::VersionEntry;
use ringfort_objects::history::{Clocks, Dated};
use ringfort_ring::ballot::Ballot;
use ringfort_types::merge::{Origin, SiteId};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

/// The index of each version here, by its id.
pub(crate) type Ranks<'a> = HashMap<&'a str, usize>;

/// The indices of the rivals of the version with this rank. If there are none, the empty range is its place.
pub(crate) fn rivals(ranks: &Ranks<'_>, rank: usize, destination: &[VersionEntry]) -> Range<usize> {
    let rank_of = |entry: &VersionEntry| ranks.get(entry.id.as_str()).copied();
    let before = destination
        .iter()
        .rposition(|it| rank_of(it).is_some_and(|it| it < rank));
    let start = before.map_or(0, |index| index + 1);
    let unknown = destination[start..]
        .iter()
        .take_while(|it| rank_of(it).is_none());
    start..start + unknown.count()
}

/// What orders a version against its rivals.
pub(crate) struct Contest<'a> {
    pub(crate) site: SiteId,
    pub(crate) clocks: Clocks,
    pub(crate) is_two_way: bool,
    /// Those of the rivals that have one, by position.
    pub(crate) origins: &'a BTreeMap<Ballot, Origin>,
}

impl Contest<'_> {
    /// How many rivals stay below the version, and whether dates have decided that.
    pub(crate) fn place(&self, version: &VersionEntry, rivals: &[VersionEntry]) -> (usize, bool) {
        let stays_above = |rival: &VersionEntry| {
            self.is_write(rival)
                && self
                    .clocks
                    .keeps(dated(rival), dated(version), self.is_two_way)
        };
        let below = rivals.iter().position(stays_above).unwrap_or(rivals.len());
        (below, rivals.iter().any(|it| self.is_write(it)))
    }

    /// Whether a rival is another site's write. Otherwise it is the marker of a lifecycle rule, or it came from here and was deleted
    /// for good. A replica without an origin is taken for the latter.
    fn is_write(&self, rival: &VersionEntry) -> bool {
        match self.origins.get(&rival.position) {
            Some(origin) => !origin.is_expiry && !origin.sites.contains(&self.site),
            None => !rival.is_replica,
        }
    }
}

fn dated(entry: &VersionEntry) -> Dated<'_> {
    Dated {
        at_ms: entry.modified_ms,
        name: entry.id.as_bytes(),
        is_own: !entry.is_replica,
    }
}

/// If each store has the other's current version below its own, they have ordered two writes at once, and differently. The dates as
/// they stand then decide. Returns the positions there of the winner and of the version that hides it, if the winner is current here.
pub(crate) fn disputed(
    source: &[VersionEntry],
    destination: &[VersionEntry],
) -> Option<(Ballot, Ballot)> {
    let (ours, theirs) = (source.last()?, destination.last()?);
    let is_later = (ours.modified_ms, &ours.id) > (theirs.modified_ms, &theirs.id);
    let hidden = destination.iter().rfind(|it| it.id == ours.id)?;
    (is_later && source.iter().any(|it| it.id == theirs.id))
        .then_some((hidden.position, theirs.position))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ringfort::null::tests::history;

    /// The destination's history once the version `id` has arrived.
    fn merged(source: &str, destination: &str, id: &str) -> String {
        let (source, mut destination) = (history(source), history(destination));
        let ranks: Ranks<'_> = source.iter().map(|it| it.id.as_str()).zip(0..).collect();
        let range = rivals(&ranks, ranks[id], &destination);
        let contest = Contest {
            site: SiteId(1),
            clocks: Clocks::measure(1_000, 1_000, 1_000),
            is_two_way: true,
            origins: &BTreeMap::new(),
        };
        let version = &source[ranks[id]];
        let (below, _) = contest.place(version, &destination[range.clone()]);
        destination.insert(range.start + below, version.clone());
        let ids: Vec<_> = destination.iter().map(|it| it.id.as_str()).collect();
        ids.join(" ")
    }

    #[test]
    fn dates_order_only_what_neither_side_knew() {
        for (source, destination, id, expected) in [
            ("a1 a2", "+a1", "a2", "a1 a2"),
            ("a1 a2", "+a1 b3 b4", "a2", "a1 a2 b3 b4"),
            ("a1 a4", "+a1 b3 b5", "a4", "a1 b3 a4 b5"),
            ("+b9 a2", "b9", "a2", "b9 a2"),
            ("a9 +b2", "b2", "a9", "a9 b2"),
            ("a1 a2 a3", "+a1 +a3", "a2", "a1 a2 a3"),
            ("a1 a2", "+a1 +a9", "a2", "a1 a9 a2"),
        ] {
            assert_eq!(merged(source, destination, id), expected);
        }
    }

    #[test]
    fn only_the_side_with_the_later_date_ends_a_dispute() {
        for (source, destination, expected) in [
            ("a1 +b2", "b2 +a1", true),
            ("b2 +a1", "a1 +b2", false),
            ("a1 +b2", "+a1 b2", false),
            ("a3", "+a3 b2", false),
        ] {
            let found = disputed(&history(source), &history(destination));
            assert_eq!(found.is_some(), expected, "{source} | {destination}");
        }
    }
}
