//! Compares one key's history in two stores. Pure.
//!
//! A store can remove any version, but adds one only as the newest. So a version that is missing in the middle displaces all newer ones.

use std::collections::{HashMap, HashSet};

/// What a listing says about a version. Two versions with the same summary count as the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VersionSummary<'a> {
    id: &'a str,
    modified_ms: u64,
    object: Option<(u64, &'a str)>,
}

impl<'a> VersionSummary<'a> {
    /// `object` is the size and the ETag; `None`: a delete marker.
    pub fn new(id: &'a str, modified_ms: u64, object: Option<(u64, &'a str)>) -> Self {
        // SeaweedFS lists no ETag for an empty object.
        let object = object.map(|(size, etag)| (size, if size == 0 { "" } else { etag }));
        Self {
            id,
            modified_ms,
            object,
        }
    }

    /// Whether both are delete markers, or objects with the same size and ETag.
    pub fn has_contents_of(&self, other: &VersionSummary<'_>) -> bool {
        self.object == other.object
    }
}

/// What makes the local history equal to the source's. The numbers are indices into the local history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryDiff {
    /// The copies of the source's oldest versions, in their order. The source's other versions must be appended.
    pub kept: Vec<usize>,
    /// Versions whose id the source no longer lists.
    pub deleted: Vec<usize>,
    /// Versions that the source has with other contents, or in another place.
    pub displaced: Vec<usize>,
}

impl HistoryDiff {
    /// Compares two histories, each oldest first, in linear time.
    pub fn new(source: &[VersionSummary<'_>], local: &[VersionSummary<'_>]) -> Self {
        let indices: HashMap<_, _> = local.iter().zip(0..).collect();
        let mut diff = Self::default();
        for version in source {
            match indices.get(version) {
                Some(index) if diff.kept.last() < Some(index) => diff.kept.push(*index),
                _ => break,
            }
        }
        let wanted: HashSet<_> = source[diff.kept.len()..].iter().map(|it| it.id).collect();
        let mut kept = diff.kept.iter().peekable();
        (diff.displaced, diff.deleted) = (0..local.len())
            .filter(|index| kept.next_if_eq(&index).is_none())
            .partition(|index| wanted.contains(local[*index].id));
        diff
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is an id of one letter, followed by the ETag. Without one it is a delete marker.
    fn history(words: &str) -> Vec<VersionSummary<'_>> {
        let versions = words.split_whitespace().map(|word| word.split_at(1));
        versions
            .map(|(id, etag)| VersionSummary::new(id, 0, (!etag.is_empty()).then_some((1, etag))))
            .collect()
    }

    #[track_caller]
    fn check(source: &str, local: &str, expected: [&[usize]; 3]) {
        let diff = HistoryDiff::new(&history(source), &history(local));
        assert_eq!([diff.kept, diff.deleted, diff.displaced], expected);
    }

    #[test]
    fn versions_in_the_right_order_stay() {
        check("a1 b c1", "a1 b c1", [&[0, 1, 2], &[], &[]]);
        check("a1 b c1", "a1", [&[0], &[], &[]]);
        check("a1 c1 d1", "a1 b c1", [&[0, 2], &[1], &[]]);
        check("", "a1 b", [&[], &[0, 1], &[]]);
    }

    #[test]
    fn a_gap_or_another_order_displaces_versions() {
        check("a1 b1 c1", "a1 c1", [&[0], &[], &[1]]);
        check("b1 a1", "a1 b1", [&[1], &[], &[0]]);
    }

    #[test]
    fn an_overwritten_version_is_displaced() {
        check("n2", "n1", [&[], &[], &[0]]);
        check("a1 n", "n1 a1", [&[1], &[], &[0]]);
        let at = |modified_ms| [VersionSummary::new("null", modified_ms, Some((1, "same")))];
        assert_eq!(HistoryDiff::new(&at(2), &at(1)).displaced, [0]);
    }
}
