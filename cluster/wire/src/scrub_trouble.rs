//! Writes and recognises the sentences in [`ScrubPass::trouble`](crate::message::ScrubPass::trouble).
//!
//! Only that text tells a scrub that failed from one that left damage, and says whether another scrub can help. Disks store the text,
//! so the phrases that are recognised here must not change.

use std::fmt::Display;

const INCOMPLETE: &str = "; the scrub is incomplete";
const ONLY_PINNED: &str = "The remaining places hold no data, and disappear with these chunks";

/// Describes a pass that has skipped some of its work. Only another pass can clear such trouble.
pub fn incomplete(error: &impl Display) -> String {
    format!("{error}{INCOMPLETE}")
}

/// The error of an [incomplete] pass; `None` for any other trouble.
pub fn failure_in(trouble: &str) -> Option<&str> {
    trouble.strip_suffix(INCOMPLETE)
}

/// Describes unrepaired damage.
///
/// `left` counts all damaged places, and includes the other two numbers. `unrecoverable` counts the damaged chunks that no other
/// disk has. `pinned` counts the places that hold no live data, but must stay because their segment holds an unrecoverable chunk.
pub fn unmended(left: u64, unrecoverable: u64, pinned: u64) -> String {
    let places = if left == 1 { "place" } else { "places" };
    let mut text = format!("{left} damaged {places} could not be repaired yet");
    if unrecoverable > 0 {
        text += &format!(
            ". {}: those of unfinished writes disappear by themselves; objects that need the others cannot be read",
            without_copy(unrecoverable)
        );
    }
    if pinned > 0 && left == unrecoverable + pinned {
        text += &format!(". {ONLY_PINNED}");
    }
    text
}

/// Whether all `left` [unmended] places are chunks that no other disk has, or lie beside those. No scrub can repair them.
pub fn is_beyond_repair(trouble: &str, left: u64) -> bool {
    // The pass may have left more places, of which garbage collection has deleted some since.
    let left_by_pass = trouble.split(' ').next().and_then(|it| it.parse().ok());
    let are_chunks = |places| trouble.contains(&without_copy(places));
    are_chunks(left) || left_by_pass.is_some_and(are_chunks) || trouble.contains(ONLY_PINNED)
}

fn without_copy(chunks: u64) -> String {
    format!("No other disk has {chunks} of them, which are chunks")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_incomplete_pass_has_a_failure() {
        let stored = "cannot read; the scrub is incomplete";
        assert_eq!(incomplete(&"cannot read"), stored);
        assert_eq!(failure_in(stored), Some("cannot read"));
        assert_eq!(failure_in(&unmended(1, 1, 0)), None);
    }

    #[test]
    fn damage_is_beyond_repair_only_if_no_place_has_a_copy() {
        let is_final =
            |left, chunks, pinned| is_beyond_repair(&unmended(left, chunks, pinned), left);
        assert!(is_final(2, 2, 0) && is_final(3, 1, 2));
        assert!(!is_final(1, 0, 0) && !is_final(2, 1, 0) && !is_final(3, 1, 1));
    }

    #[test]
    fn damage_stays_beyond_repair_while_its_chunks_are_deleted() {
        assert!(is_beyond_repair(&unmended(2, 2, 0), 1));
        assert!(!is_beyond_repair(&unmended(3, 2, 0), 1));
    }
}
