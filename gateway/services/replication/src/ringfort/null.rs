//! Keeps the null versions of two Ringforts apart. Pure.

use crate::protocol::message::VersionEntry;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::id_text;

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

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use ringfort_ring::ballot::Ballot;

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
    fn a_null_version_does_not_replace_another() {
        let (mut source, mut destination) = (history("null"), history("null"));
        rename_null(&mut source, &destination);
        assert_eq!(source[0].id, "null");
        destination[0].object = Some((1, "other".to_owned()));
        rename_null(&mut source, &destination);
        assert_eq!(source[0].id, id_text(Ballot::ZERO));
    }
}
