//! Decides what to do about one key, from its histories in two Ringforts that do not merge. Pure. Histories are oldest first.

use crate::link::reason::SyncReason;
use crate::protocol::message::VersionEntry;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::id_text;
use std::collections::HashSet;

/// Gives the source's null version an id if the destination has another null version, which it must not replace.
pub(crate) fn rename_null(source: &mut [VersionEntry], destination: &[VersionEntry]) {
    let is_null = |entry: &VersionEntry| entry.id == VersionId::Null.as_str();
    let Some(null) = source.iter_mut().find(|it| is_null(it)) else {
        return;
    };
    let name = id_text(null.position);
    let is_rival = |it: &VersionEntry| is_null(it) && it.object != null.object;
    if destination.iter().any(|it| it.id == name || is_rival(it)) {
        null.id = name;
    }
}

/// The indices of the source's versions that may have to be appended.
///
/// A gap is never filled: the destination has removed that version on purpose, and appending it would make it current. But a version
/// that was written here is no gap if only the destination's own versions follow it, because the two stores then wrote concurrently.
pub(crate) fn unsent(
    source: &[VersionEntry],
    destination: &[VersionEntry],
    reason: SyncReason,
) -> Vec<usize> {
    let ids: HashSet<&str> = destination.iter().map(|it| it.id.as_str()).collect();
    let is_there = |entry: &VersionEntry| ids.contains(entry.id.as_str());
    let last_common = source.iter().rposition(is_there);
    let last_own = source.iter().rposition(|it| is_there(it) && !it.is_replica);
    let is_unsent = |index: &usize| match (reason, source[*index].is_replica) {
        (SyncReason::Change | SyncReason::Copy, false) => Some(*index) > last_own,
        (SyncReason::Check, false) | (SyncReason::Copy, true) => Some(*index) > last_common,
        (SyncReason::Check | SyncReason::Change, true) => false,
    };
    (0..source.len()).filter(is_unsent).collect()
}

/// The positions of the destination's own write that should be current, and of the older replica that hides it. Of two concurrent
/// writes, the later date wins in both stores.
pub(crate) fn hidden(
    source: &[VersionEntry],
    destination: &[VersionEntry],
) -> Option<(Ballot, Ballot)> {
    let newest = destination.last().filter(|it| it.is_replica)?;
    let own = destination.iter().rfind(|it| !it.is_replica)?;
    let before = &source[..source.iter().position(|it| it.id == newest.id)?];
    let is_concurrent = before.iter().all(|it| it.id != own.id);
    let is_later = (own.modified_ms, &own.id) > (newest.modified_ms, &newest.id);
    (is_concurrent && is_later).then_some((own.position, newest.position))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Each word is an id, which ends with its date. A `+` before it marks a replica.
    pub(crate) fn history(words: &str) -> Vec<VersionEntry> {
        let entry = |word: &str| VersionEntry {
            id: word.trim_start_matches('+').to_owned(),
            position: Ballot::ZERO,
            modified_ms: word.bytes().last().map_or(0, u64::from),
            object: None,
            is_replica: word.starts_with('+'),
        };
        words.split_whitespace().map(entry).collect()
    }

    #[test]
    fn versions_follow_the_last_that_the_destination_has() {
        for (source, destination, reason, expected) in [
            ("a1 a2 a3", "+a1", SyncReason::Change, &[1, 2][..]),
            ("a1 a2 a3", "+a2", SyncReason::Copy, &[2]),
            ("a1 +b2", "b2", SyncReason::Change, &[0]),
            ("a1 +b2", "b2", SyncReason::Check, &[]),
            ("+b1 a2", "", SyncReason::Change, &[1]),
            ("+b1 a2", "", SyncReason::Copy, &[0, 1]),
            ("+b1 +b2 a3", "b2", SyncReason::Copy, &[2]),
        ] {
            let found = unsent(&history(source), &history(destination), reason);
            assert_eq!(found, expected, "{source} | {destination}");
        }
    }

    #[test]
    fn only_a_later_concurrent_write_is_reinstated() {
        for (source, destination, expected) in [
            ("a1", "b2 +a1", true),
            ("a1 +b2", "b2 +a1", true),
            ("a3", "b2 +a3", false),
            ("+b2 a2", "b2 +a2", false),
            ("a1", "+a1 b2", false),
        ] {
            let found = hidden(&history(source), &history(destination));
            assert_eq!(found.is_some(), expected, "{source} | {destination}");
        }
    }

    #[test]
    fn a_null_version_does_not_replace_another() {
        let (mut source, mut destination) = (history("null"), history("null"));
        rename_null(&mut source, &destination);
        assert_eq!(source[0].id, "null");
        destination[0].object = Some((1, "other".to_owned()));
        rename_null(&mut source, &destination);
        assert_eq!(unsent(&source, &destination, SyncReason::Copy), [0]);
    }
}
