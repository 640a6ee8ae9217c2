//! Merges the nodes' answers into one page, up to the point that all of them have examined. No I/O.

use super::super::{BucketRef, ListQuery, Listed};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Shard;
use ringfort_ring::placement;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::BodyOwner;
use ringfort_wire::message::{After, ListEntry, ObjectSummary, UploadSummary, VersionsSummary};
use std::collections::{BTreeMap, HashMap};

/// An exclusive bound in the order of keys; `None` is after every key.
pub(super) type UpTo = Option<Vec<u8>>;

/// One node's answer.
pub(super) struct NodePage {
    pub(super) replicas: HashMap<Shard, Replica>,
    pub(super) entries: Vec<ListEntry>,
    pub(super) up_to: UpTo,
}

/// The union of the nodes' pages. Entries on which the replicas disagree have not been checked yet.
pub(super) struct MergedPage {
    /// The names in byte order, all below `up_to`. A key and a common prefix may have the same name, such as the folder marker
    /// `a/`, and then each gets its own entry.
    pub(super) names: Vec<(Name, Candidate)>,
    pub(super) up_to: UpTo,
}

impl MergedPage {
    /// Counts the [lone](Candidate::is_lone) rows.
    pub(super) fn lone_rows(&self, pages: &[NodePage], bucket: BucketRef) -> usize {
        let names = self.names.iter();
        let lone = names.filter(|((name, _), it)| it.is_lone(name, pages, bucket));
        lone.count()
    }
}

pub(super) type Name = (String, Kind);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Prefix,
    Row,
}

/// What the replicas have reported about one key or common prefix of a listing.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all are of the largest one"
)]
pub(super) enum Candidate {
    /// A row that a majority agrees on, with its ballot. `None` if it has nothing to list.
    Agreed(Ballot, Option<LiveRow>),
    /// A common prefix, with a live key under it that a majority agrees on.
    Live,
    /// A row that still has to be resolved, with each replica's ballot and value.
    Row(Vec<(Replica, Ballot, Option<LiveRow>)>),
    /// A common prefix that may or may not contain a live key.
    ///
    /// Each element is `(witness, ballot, page index)`. The *witness* is a key under the prefix that the page's node reports as
    /// live.
    Prefix(Vec<(ObjectKey, Ballot, usize)>),
}

impl Candidate {
    /// Whether a majority is already known to agree on this entry, so that it needs no further check.
    pub(super) const fn is_known(&self) -> bool {
        matches!(self, Self::Agreed(..) | Self::Live)
    }

    /// Whether this is a row with nothing to list, which one replica has sent while another has omitted it.
    pub(super) fn is_lone(&self, name: &str, pages: &[NodePage], bucket: BucketRef) -> bool {
        let Self::Row(rows) = self else {
            return false;
        };
        let shard = placement::shard_of(name.as_bytes(), bucket.shard_count);
        let asked = pages.iter().filter(|it| it.replicas.contains_key(&shard));
        rows.len() < asked.count() && rows.iter().all(|(.., found)| found.is_none())
    }

    /// Returns the ballot of a row with nothing to list, if all replicas that have sent the row agree on it.
    pub(super) fn dead_ballot(&self) -> Option<Ballot> {
        match self {
            Self::Agreed(ballot, found) => found.is_none().then_some(*ballot),
            Self::Row(rows) => {
                let (_, ballot, found) = rows.first()?;
                let is_undisputed = rows.iter().all(|(_, other, _)| other == ballot);
                (is_undisputed && found.is_none()).then_some(*ballot)
            }
            Self::Live | Self::Prefix(_) => None,
        }
    }
}

/// What a page needs to know about a live row.
#[derive(Clone, Default)]
pub(super) struct LiveRow {
    pub(super) object: Option<ObjectSummary>,
    pub(super) uploads: Vec<UploadSummary>,
    pub(super) summary: VersionsSummary,
    pub(super) owner: Option<BodyOwner>,
}

type FoundRow = (ObjectKey, Ballot, Option<LiveRow>);

/// Unpacks a list entry. For a row, returns `Ok` with its key, ballot and content. For a common prefix, returns `Err` with the
/// prefix, a live key under it, and that key's ballot.
pub(super) fn found_in(entry: ListEntry) -> Result<FoundRow, (String, ObjectKey, Ballot)> {
    match entry {
        ListEntry::Row {
            key,
            accepted,
            object,
            uploads,
        } => {
            let is_there = object.is_some() || !uploads.is_empty();
            let found = LiveRow {
                object,
                uploads,
                ..LiveRow::default()
            };
            Ok((key, accepted, is_there.then_some(found)))
        }
        ListEntry::Version {
            key,
            accepted,
            versions,
            object,
            owner,
        } => {
            let found = LiveRow {
                object,
                owner,
                summary: *versions,
                ..LiveRow::default()
            };
            let is_there = !found.summary.versions.is_empty() || !found.summary.hidden.is_empty();
            Ok((key, accepted, is_there.then_some(found)))
        }
        ListEntry::Prefix {
            prefix,
            witness,
            accepted,
        } => Err((prefix, witness, accepted)),
    }
}

/// Merges the pages, moving their entries out.
pub(super) fn merge(pages: &mut [NodePage], query: &ListQuery, bucket: BucketRef) -> MergedPage {
    let up_to = pages
        .iter()
        .map(|page| page.up_to.clone())
        .min_by(compare_bounds)
        .unwrap_or(Some(Vec::new()));
    let is_within = |name: &[u8]| up_to.as_deref().is_none_or(|bound| name < bound);

    let mut names: BTreeMap<Name, Candidate> = BTreeMap::new();
    for (index, page) in pages.iter_mut().enumerate() {
        for entry in std::mem::take(&mut page.entries) {
            let (key, accepted, found) = match found_in(entry) {
                Ok(row) => row,
                Err((prefix, witness, accepted)) => {
                    // `witness` is the key that proves that the prefix is not empty. Ignore a witness beyond the end of the
                    // merged page. The other replicas have not listed that far, so they cannot confirm it.
                    if !is_within(witness.as_bytes()) || !prefix.starts_with(&query.prefix) {
                        continue;
                    }
                    let candidate = names
                        .entry((prefix, Kind::Prefix))
                        .or_insert_with(|| Candidate::Prefix(Vec::new()));
                    if let Candidate::Prefix(witnesses) = candidate {
                        witnesses.push((witness, accepted, index));
                    }
                    continue;
                }
            };

            let shard = placement::shard_of(key.as_bytes(), bucket.shard_count);
            let Some(replica) = page.replicas.get(&shard) else {
                continue;
            };
            if !is_within(key.as_bytes()) {
                continue;
            }
            let candidate = names
                .entry((key.into(), Kind::Row))
                .or_insert_with(|| Candidate::Row(Vec::new()));
            if let Candidate::Row(rows) = candidate {
                rows.push((*replica, accepted, found));
            }
        }
    }

    MergedPage {
        names: names.into_iter().collect(),
        up_to,
    }
}

/// Returns the position at which the next list request begins. That is normally `bound`, where the previous page ended. If
/// `bound` lies within the common prefix that was listed last, the rest of that prefix is skipped.
pub(super) fn resume(bound: &[u8], last: Option<&Listed>, query: &ListQuery) -> After {
    if let Some(Listed::Prefix(prefix)) = last
        && query.delimiter.is_some()
        && bound.starts_with(prefix.as_bytes())
    {
        return After::Prefix(prefix.clone());
    }
    position_at(bound)
}

/// Returns the position from which a listing continues at `bound`, inclusive.
fn position_at(bound: &[u8]) -> After {
    if let Some((0, key)) = bound.split_last()
        && let Ok(key) = std::str::from_utf8(key)
    {
        return After::Key(key.to_owned());
    }
    match std::str::from_utf8(bound) {
        Ok(text) => After::At(text.to_owned()),
        // The bound after a prefix is made by incrementing the prefix's last byte, which can give invalid UTF-8. Undo the
        // increment, and continue after that prefix.
        Err(_) => {
            let mut prefix = bound.to_vec();
            if let Some(last) = prefix.last_mut() {
                *last = last.wrapping_sub(1);
            }
            match String::from_utf8(prefix) {
                Ok(prefix) => After::Prefix(prefix),
                Err(error) => {
                    let valid = error.utf8_error().valid_up_to();
                    let bytes = error.into_bytes();
                    After::At(String::from_utf8_lossy(&bytes[..valid]).into_owned())
                }
            }
        }
    }
}

/// Converts the position up to which a node has examined its rows into an exclusive bound.
pub(super) fn exclusive_bound(examined_to: Option<After>) -> UpTo {
    match examined_to {
        None => None,
        Some(After::Start) => Some(Vec::new()),
        Some(After::At(text)) => Some(text.into_bytes()),
        Some(After::Key(key)) => {
            let mut bound = key.into_bytes();
            bound.push(0);
            Some(bound)
        }
        Some(After::Prefix(prefix)) => {
            let mut bound = prefix.into_bytes();
            // UTF-8 has no byte 0xff, so the last byte can always be raised.
            if let Some(last) = bound.last_mut() {
                *last = last.saturating_add(1);
            }
            Some(bound)
        }
    }
}

pub(super) fn compare_bounds(a: &UpTo, b: &UpTo) -> std::cmp::Ordering {
    match (a, b) {
        (None, None) => std::cmp::Ordering::Equal,
        (None, Some(_)) => std::cmp::Ordering::Greater,
        (Some(_), None) => std::cmp::Ordering::Less,
        (Some(a), Some(b)) => a.cmp(b),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_wire::message::ListWhat;

    #[test]
    fn a_position_and_its_bound_are_one_another() {
        for after in [
            After::Key("a/b".to_owned()),
            After::Key("\u{10ffff}".to_owned()),
            After::Prefix("\u{7f}".to_owned()),
            After::Prefix("a/".to_owned()),
        ] {
            let bound = exclusive_bound(Some(after.clone())).expect("a bound");
            let again = exclusive_bound(Some(position_at(&bound)));
            assert_eq!(again, Some(bound), "{after:?}");
        }
        assert_eq!(exclusive_bound(None), None);
    }

    #[test]
    fn the_smallest_examined_position_counts() {
        let page = |up_to: UpTo, key: &str| NodePage {
            replicas: [(Shard(0), Replica::default_for_test())].into(),
            entries: vec![ListEntry::Row {
                key: ObjectKey::parse(key).expect("a legal key"),
                accepted: Ballot::ZERO,
                object: None,
                uploads: Vec::new(),
            }],
            up_to,
        };
        let query = ListQuery {
            prefix: String::new(),
            after: After::Start,
            delimiter: None,
            limit: 10,
            what: ListWhat::Objects,
        };
        let bucket = BucketRef {
            shard_count: 1,
            ..BucketRef::SYSTEM
        };
        let mut pages = [
            page(None, "z"),
            page(exclusive_bound(Some(After::Key("m".to_owned()))), "m"),
        ];
        let merged = merge(&mut pages, &query, bucket);
        let names: Vec<_> = merged.names.iter().map(|((name, _), _)| name).collect();
        assert_eq!(names, ["m"]);
    }

    #[test]
    fn a_deleted_folder_marker_does_not_hide_the_folder() {
        let accepted = Ballot::last_at(ringfort_ring::hlc::Timestamp::from_ms(1));
        let key = |text: &str| ObjectKey::parse(text).expect("a legal key");
        let page = NodePage {
            replicas: [(Shard(0), Replica::default_for_test())].into(),
            entries: vec![
                ListEntry::Row {
                    key: key("a/"),
                    accepted,
                    object: None,
                    uploads: Vec::new(),
                },
                ListEntry::Prefix {
                    prefix: "a/".to_owned(),
                    witness: key("a/x"),
                    accepted,
                },
            ],
            up_to: None,
        };
        let query = ListQuery {
            prefix: String::new(),
            after: After::Start,
            delimiter: Some("/".to_owned()),
            limit: 10,
            what: ListWhat::Objects,
        };
        let bucket = BucketRef {
            shard_count: 1,
            ..BucketRef::SYSTEM
        };
        let merged = merge(&mut [page], &query, bucket);
        let is_prefix = |candidate: &Candidate| matches!(candidate, Candidate::Prefix(_));
        assert_eq!(merged.names.len(), 2);
        assert!(merged.names.iter().any(|(_, it)| is_prefix(it)));
    }

    trait ForTest {
        fn default_for_test() -> Self;
    }

    impl ForTest for Replica {
        fn default_for_test() -> Self {
            Self {
                disk: ringfort_ring::id::DiskId([1; 16]),
                joined: ringfort_ring::id::Epoch(1),
            }
        }
    }
}
