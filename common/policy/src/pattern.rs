//! Strings in a policy, with variables and, where they apply, wildcards.
//!
//! Matching never backtracks: the pieces between two `*` are searched for in order, each in one pass over the text, 64 characters
//! of the piece at a time.

use crate::context::{Context, folded};
use std::borrow::Cow;
use std::collections::HashMap;

/// Each may expand to a long string, and a policy serves many requests.
const VARIABLES_MAX: usize = 8;
/// Shorter pieces are tried at every position, which is faster than building a table.
const SHORT: usize = 8;

/// A part of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// This character.
    Char(char),
    /// `?`: any character.
    One,
    /// `*`: any characters, or none.
    Many,
    /// `${name}`: the request's value for it.
    Variable {
        name: String,
        /// The default if the request has no value.
        default: Option<String>,
    },
}

impl Part {
    /// As it was written.
    pub(crate) const fn as_char(&self) -> Option<char> {
        match self {
            Self::Char(character) => Some(*character),
            Self::One => Some('?'),
            Self::Many => Some('*'),
            Self::Variable { .. } => None,
        }
    }

    fn fits(&self, character: char) -> bool {
        match self {
            Self::Char(wanted) => *wanted == character,
            Self::One => true,
            Self::Many | Self::Variable { .. } => false,
        }
    }
}

/// A string in a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<Part>,
    /// The names of the variables among the parts, so that no request has to search for them.
    variables: Vec<String>,
}

impl Template {
    /// Parses a string. `has_variables`: the policy's version supports them. `has_wildcards`: `*` and `?` are wildcards.
    ///
    /// # Errors
    /// What is wrong with a variable.
    pub(crate) fn parse(
        text: &str,
        has_variables: bool,
        has_wildcards: bool,
    ) -> Result<Self, String> {
        let mut parts = Vec::with_capacity(text.len());
        let mut variables = Vec::new();
        let mut rest = text;
        while let Some(character) = rest.chars().next() {
            if has_variables && let Some(begun) = rest.strip_prefix("${") {
                let Some((inner, behind)) = begun.split_once('}') else {
                    return Err("a variable is missing its closing '}'".to_owned());
                };
                let part = variable(inner)?;
                if let Part::Variable { name, .. } = &part {
                    variables.push(name.clone());
                }
                parts.push(part);
                rest = behind;
                continue;
            }
            parts.push(match character {
                '*' if has_wildcards => Part::Many,
                '?' if has_wildcards => Part::One,
                other => Part::Char(other),
            });
            rest = &rest[character.len_utf8()..];
        }
        match variables.len() > VARIABLES_MAX {
            true => Err(format!(
                "a string can have at most {VARIABLES_MAX} variables"
            )),
            false => Ok(Self { parts, variables }),
        }
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Whether it is the same for every request, and has no wildcards.
    pub(crate) fn is_fixed(&self) -> bool {
        self.parts.iter().all(|part| matches!(part, Part::Char(_)))
    }

    /// The text with the request's values for its variables; `None`: one has no value. An unknown value could be any, so it
    /// becomes `*`.
    pub(crate) fn resolve(&self, context: &Context) -> Option<Cow<'_, [Part]>> {
        if self.variables.is_empty() {
            return Some(Cow::Borrowed(&self.parts));
        }
        let mut resolved = Vec::with_capacity(self.parts.len());
        for part in &self.parts {
            let Part::Variable { name, default } = part else {
                resolved.push(part.clone());
                continue;
            };
            if context.is_unknown_variable(name) {
                resolved.push(Part::Many);
                continue;
            }
            // With several values, the variable is ambiguous.
            let value = match context.get(name) {
                [value] => value,
                _ => default.as_ref()?,
            };
            resolved.extend(value.chars().map(Part::Char));
        }
        Some(Cow::Owned(resolved))
    }

    /// The resolved pattern as plain text, with wildcards as they were written.
    pub(crate) fn text(&self, context: &Context) -> Option<String> {
        let resolved = self.resolve(context)?;
        Some(resolved.iter().filter_map(Part::as_char).collect())
    }

    /// Whether a variable refers to a key with this prefix.
    pub(crate) fn asks_for(&self, prefix: &str) -> bool {
        self.variables.iter().any(|name| name.starts_with(prefix))
    }

    /// Whether a variable stands for a value that the request has, but that nobody knows.
    pub(crate) fn is_unknown(&self, context: &Context) -> bool {
        let mut names = self.variables.iter();
        names.any(|name| context.is_unknown_variable(name))
    }
}

/// Parses what is between `${` and `}`.
fn variable(inner: &str) -> Result<Part, String> {
    if let "*" | "?" | "$" = inner {
        return Ok(Part::Char(inner.chars().next().unwrap_or('$')));
    }
    let (name, default) = match inner.split_once(',') {
        None => (inner, None),
        Some((name, default)) => {
            let quoted = default.trim().strip_prefix('\'');
            let Some(default) = quoted.and_then(|text| text.strip_suffix('\'')) else {
                return Err("a variable's default must be in single quotes".to_owned());
            };
            (name, Some(default.to_owned()))
        }
    };
    if !name.contains(':') || name.contains(char::is_whitespace) {
        return Err(format!(
            "{name:?} is not a valid variable: use a condition key"
        ));
    }
    Ok(Part::Variable {
        name: folded(name),
        default,
    })
}

/// The pattern with its ASCII letters in lower case.
pub(crate) fn lowercase(pattern: &[Part]) -> Vec<Part> {
    let lower = |part: &Part| match part {
        Part::Char(character) => Part::Char(character.to_ascii_lowercase()),
        other => other.clone(),
    };
    pattern.iter().map(lower).collect()
}

/// Whether the whole text matches a pattern with the wildcards `*` and `?`.
pub fn matches_wildcards(pattern: &str, text: &str) -> bool {
    Template::parse(pattern, false, true).is_ok_and(|pattern| matches(pattern.parts(), text))
}

/// Whether the whole text matches. Variables must already be resolved.
pub(crate) fn matches(pattern: &[Part], text: &str) -> bool {
    // Most patterns fail at one of their ends, or have a single `*`. They need no copy of the text.
    let mut parts = pattern.iter();
    let mut rest = text.chars();
    loop {
        match parts.next() {
            None => return rest.next().is_none(),
            Some(Part::Many) => break,
            Some(part) if rest.next().is_some_and(|it| part.fits(it)) => {}
            Some(_) => return false,
        }
    }
    loop {
        match parts.next_back() {
            None => return true,
            Some(Part::Many) => break,
            Some(part) if rest.next_back().is_some_and(|it| part.fits(it)) => {}
            Some(_) => return false,
        }
    }

    let inner: Vec<char> = rest.collect();
    let mut pieces = parts.as_slice().split(|part| *part == Part::Many);
    let behind = pieces.try_fold(&inner[..], |rest, piece| {
        Some(&rest[end_of_first(piece, rest)?..])
    });
    behind.is_some()
}

fn fits(piece: &[Part], text: &[char]) -> bool {
    let mut pairs = piece.iter().zip(text);
    pairs.all(|(part, character)| part.fits(*character))
}

/// Where the first occurrence of the piece ends. Bit i of the state says that the piece's first i + 1 characters end here
/// (Baeza-Yates and Gonnet's Shift-And).
fn end_of_first(piece: &[Part], text: &[char]) -> Option<usize> {
    let Some(last) = piece.len().checked_sub(1) else {
        return Some(0);
    };
    if piece.len() > text.len() {
        return None;
    }
    if piece.len() <= SHORT {
        let mut places = text.windows(piece.len());
        return places
            .position(|place| fits(piece, place))
            .map(|at| at + piece.len());
    }
    let words = last / 64 + 1;
    let mut of_any = vec![0_u64; words];
    let mut of_char: HashMap<char, Vec<u64>> = HashMap::new();
    for (index, part) in piece.iter().enumerate() {
        let places = match part {
            Part::Char(character) => of_char.entry(*character).or_insert_with(|| vec![0; words]),
            _ => &mut of_any,
        };
        places[index / 64] |= 1 << (index % 64);
    }
    let mut state = vec![0_u64; words];
    for (index, character) in text.iter().enumerate() {
        let places = of_char.get(character);
        // The piece may begin at every character.
        let mut carried = 1;
        for (word, bits) in state.iter_mut().enumerate() {
            let fitting = of_any[word] | places.map_or(0, |places| places[word]);
            let next = *bits >> 63;
            *bits = (*bits << 1 | carried) & fitting;
            carried = next;
        }
        if state[last / 64] >> (last % 64) & 1 == 1 {
            return Some(index + 1);
        }
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn is_match(pattern: &str, text: &str) -> bool {
        matches(Template::parse(pattern, true, true).unwrap().parts(), text)
    }

    #[test]
    fn a_star_is_any_text_and_a_question_mark_one_character() {
        for (pattern, text) in [
            ("", ""),
            ("*", ""),
            ("*", "a/b"),
            ("a*", "a"),
            ("a?c", "aäc"),
            ("*.jpg", "a.jpg.jpg"),
            ("a*b*c", "a-b-b-c"),
            ("*ab?d*", "aabababcdx"),
            ("a**b", "ab"),
        ] {
            assert!(is_match(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [
            ("", "a"),
            ("?", ""),
            ("a", "A"),
            ("ab*ba", "aba"),
            ("a*b", "a-b-"),
            ("*ab?d*", "aababab"),
            ("a*b*c", "a-c-b"),
        ] {
            assert!(!is_match(pattern, text), "{pattern} {text}");
        }
    }

    #[test]
    fn a_piece_may_be_longer_than_a_word() {
        let piece = format!("{}?{}", "ab".repeat(40), "c".repeat(70));
        let text = format!("xab{}-{}y", "ab".repeat(40), "c".repeat(70));
        assert!(is_match(&format!("*{piece}*"), &text));
        assert!(!is_match(&format!("*{piece}c*"), &text));
    }

    #[test]
    fn variables_are_filled_in_as_plain_text() {
        let context = Context::default().with("aws:username", "a*");
        let resolved = |text: &str| {
            let template = Template::parse(text, true, true).unwrap();
            template.resolve(&context).map(Cow::into_owned)
        };
        let home = resolved("home/${AWS:UserName}/*").unwrap();
        assert!(matches(&home, "home/a*/x") && !matches(&home, "home/ab/x"));
        assert_eq!(resolved("${aws:userid}"), None);
        assert!(matches(&resolved("${aws:userid, 'n*'}").unwrap(), "n*"));
        assert!(matches(&resolved("${*}${?}${$}").unwrap(), "*?$"));
        assert!(is_match("$a", "$a"));
        for wrong in ["${aws:username", "${x}", "${aws:userid, n}", "${}"] {
            assert!(Template::parse(wrong, true, true).is_err(), "{wrong}");
        }
        assert!(Template::parse("${x", false, true).is_ok());
        assert!(Template::parse(&"${aws:userid}".repeat(VARIABLES_MAX), true, true).is_ok());
        assert!(Template::parse(&"${aws:userid}".repeat(VARIABLES_MAX + 1), true, true).is_err());
    }

    /// The obvious way, which takes for ever where it goes back often.
    fn slowly(pattern: &[Part], text: &[char]) -> bool {
        match (pattern.split_first(), text.split_first()) {
            (None, None) => true,
            (Some((Part::Many, rest)), _) => {
                slowly(rest, text) || !text.is_empty() && slowly(pattern, &text[1..])
            }
            (Some((part, rest)), Some((character, behind))) => {
                (*part == Part::One || *part == Part::Char(*character)) && slowly(rest, behind)
            }
            _ => false,
        }
    }

    proptest::proptest! {
        #[test]
        fn the_fast_way_finds_what_the_obvious_one_does(pattern in "[aä*?]{0,9}", text in "[aä]{0,10}") {
            let template = Template::parse(&pattern, true, true).unwrap();
            let characters: Vec<char> = text.chars().collect();
            assert_eq!(matches(template.parts(), &text), slowly(template.parts(), &characters));
        }
    }
}
