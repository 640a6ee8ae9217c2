//! Texts of policies: wildcards, and variables that stand for values of the request.

use super::Request;

/// One character of a policy's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mark {
    Char(char),
    /// `?`, which stands for any one character.
    One,
    /// `*`, which stands for any characters.
    Many,
}

/// A text without variables.
#[must_use]
pub fn plain(text: &str) -> Vec<Mark> {
    text.chars().map(mark).collect()
}

fn mark(character: char) -> Mark {
    match character {
        '?' => Mark::One,
        '*' => Mark::Many,
        other => Mark::Char(other),
    }
}

/// Replaces the variables of a text. `None` if one of them has no value: such a text matches nothing.
///
/// A value is plain text: a `*` in it is no wildcard.
#[must_use]
pub fn replaced(text: &str, request: &Request) -> Option<Vec<Mark>> {
    let mut marks = Vec::new();
    let mut left = text;
    while let Some((before, rest)) = left.split_once("${") {
        let (variable, after) = rest.split_once('}')?;
        marks.extend(plain(before));
        marks.extend(value_of(variable, request)?.chars().map(Mark::Char));
        left = after;
    }
    marks.extend(plain(left));
    Some(marks)
}

/// The value of a variable such as `aws:username` or `aws:PrincipalTag/team, 'none'`.
fn value_of(variable: &str, request: &Request) -> Option<String> {
    if matches!(variable, "*" | "?" | "$") {
        return Some(variable.to_owned());
    }
    let (key, default) = match variable.split_once(", ") {
        Some((key, quoted)) => (key, Some(quoted.trim_matches('\''))),
        None => (variable, None),
    };
    match request.values(key) {
        // A key with several values cannot be a variable.
        Some([value]) => Some(value.clone()),
        _ => default.map(str::to_owned),
    }
}

/// Whether a text is like a pattern, with wildcards.
#[must_use]
pub fn is_like(pattern: &[Mark], text: &[char]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((Mark::Many, rest)), _) => {
            is_like(rest, text) || text.split_first().is_some_and(|(_, t)| is_like(pattern, t))
        }
        (Some((Mark::One, rest)), Some((_, text))) => is_like(rest, text),
        (Some((Mark::Char(wanted), rest)), Some((found, text))) => {
            wanted == found && is_like(rest, text)
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

/// The text itself, where wildcards mean nothing.
#[must_use]
pub fn spelled(pattern: &[Mark]) -> String {
    let characters = pattern.iter().map(|mark| match mark {
        Mark::Char(character) => *character,
        Mark::One => '?',
        Mark::Many => '*',
    });
    characters.collect()
}
