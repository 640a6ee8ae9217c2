//! What a destination must hold, by the reference's table "What arrives". Pure.

use super::contents::{Contents, Entry, Object};
use crate::whole::exemption::Exemption;
use std::collections::BTreeSet;

/// What a link promises.
#[derive(Clone, Copy, Debug)]
pub(super) struct CopyTerms {
    /// Only keys that begin with this are sent.
    pub(super) prefix: &'static str,
    /// Whether the destination is known to be a Ringfort, which keeps ids and dates.
    pub(super) is_exact: bool,
    pub(super) sends_markers: bool,
    /// Whether a version that is gone here must be gone there.
    pub(super) sends_deletions: bool,
}

/// What has befallen a key that can excuse a difference.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    /// The destination has lost versions that it cannot take again.
    pub(super) has_gap: bool,
    /// A late request may have brought back earlier labels.
    pub(super) has_late_write: bool,
    /// Why versions may have gone here without word to the destination.
    pub(super) silent_removal: Option<Exemption>,
}

impl CopyTerms {
    /// Checks every key of the bucket here, and that the destination has no key that the rule leaves out. `now` is a date.
    pub(super) fn check(
        self,
        [here, there]: [&Contents; 2],
        now: &str,
        circumstances: impl Fn(&str) -> Circumstances,
    ) -> Result<(), String> {
        for key in here.keys().chain(there.keys()).collect::<BTreeSet<_>>() {
            let [here, there] = [here, there].map(|it| it.get(key).map_or(&[][..], Vec::as_slice));
            let checked = match key.starts_with(self.prefix) {
                true => self.check_key([here, there], now, circumstances(key)),
                false if there.is_empty() => Ok(()),
                false => Err("was sent, although the rule leaves it out"),
            };
            checked.map_err(|why| format!("{key} {why}: here {here:?}, there {there:?}"))?;
        }
        Ok(())
    }

    fn check_key(
        self,
        [here, there]: [&[Entry]; 2],
        now: &str,
        circumstances: Circumstances,
    ) -> Result<(), &'static str> {
        let is_copy_of = |copy: &Object, original: &Object| {
            (&copy.digest, &copy.metadata) == (&original.digest, &original.metadata)
                && (has_labels_of(copy, original, now)
                    || circumstances.has_late_write && Exemption::LateWriteAtPlainStore.excuses())
        };
        let is_copy = |copy: &Entry, original: &Entry| {
            let is_named = (&copy.id, &copy.modified) == (&original.id, &original.modified);
            let is_same = match (&copy.object, &original.object) {
                (Some(copy), Some(original)) => is_copy_of(copy, original),
                (copy, original) => copy.is_none() && original.is_none(),
            };
            is_same && (is_named || !self.is_exact)
        };
        // Another store gets a marker only where it hides an object.
        let is_sent = |it: &&Entry| it.object.is_some() || (self.sends_markers && self.is_exact);
        // Another store may have a version twice, and any store may have some that are gone here.
        let has_all = |owed: &[Entry]| {
            let mut copies = there.iter();
            owed.iter()
                .filter(is_sent)
                .all(|original| copies.any(|copy| is_copy(copy, original)))
        };
        let current = &here[here.len().saturating_sub(1)..];
        let is_complete = has_all(here)
            || circumstances.has_gap
                && has_all(current)
                && Exemption::LostHistoryNotRefilled.excuses();
        if !is_complete {
            return Err("lacks a version, or has it with other bytes or labels, or out of order");
        }
        let is_here = |copy: &Entry| here.iter().any(|it| it.id == copy.id);
        if self.sends_deletions
            && !there.iter().all(is_here)
            && !circumstances.silent_removal.is_some_and(Exemption::excuses)
        {
            return Err("keeps a version that was deleted for good");
        }
        let shown = there.last().filter(|it| it.object.is_some());
        let is_right = match here.last() {
            None => true,
            Some(current) if current.object.is_none() && !self.sends_markers => true,
            // Deleting a version for good leaves its copy on top.
            Some(_) if self.is_exact => there
                .last()
                .is_none_or(|top| !is_here(top) || here.last().is_some_and(|it| it.id == top.id)),
            Some(current) if current.object.is_none() => shown.is_none(),
            Some(current) => shown.is_some_and(|it| is_copy(it, current)),
        };
        is_right.then_some(()).ok_or("has another current version")
    }
}

/// A retention is never shortened there, and one that has ended need not be sent.
fn has_labels_of(copy: &Object, original: &Object, now: &str) -> bool {
    let until = original.retained_until.as_str();
    (&copy.tags, copy.has_hold) == (&original.tags, original.has_hold)
        && (copy.retained_until.as_str() >= until || until <= now)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is an object, and each digit a marker.
    fn contents(history: &str) -> Contents {
        let entry = |name: char| Entry {
            id: name.to_string(),
            modified: String::new(),
            object: name.is_alphabetic().then(|| Object {
                digest: name.to_string(),
                ..Object::default()
            }),
        };
        Contents::from([("key".to_owned(), history.chars().map(entry).collect())])
    }

    #[test]
    fn a_copy_may_have_more_but_never_less() {
        for (here, there, is_exact, is_right) in [
            ("a1b", "a1b", true, true),
            ("a1b", "ab", true, false),
            ("ab", "ba", true, false),
            ("ab", "axby", true, true),
            ("a12b", "aa3b", false, true),
            ("ab", "aba", false, false),
            ("a1", "a", false, false),
            ("a", "", false, false),
        ] {
            let promise = CopyTerms {
                prefix: "",
                is_exact,
                sends_markers: true,
                sends_deletions: false,
            };
            let checked = promise.check([&contents(here), &contents(there)], "", |_| {
                Circumstances::default()
            });
            assert_eq!(checked.is_ok(), is_right, "{here} | {there}");
        }
    }
}
