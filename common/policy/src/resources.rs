//! The resources of a statement, for describing it without a request.

use crate::diagnostics::{may_match_bucket, may_match_object};
use crate::names::ResourceType;
use crate::pattern::{Part, Template, matches};
use crate::policy::{Patterns, Statement};
use std::fmt;

/// Stands for any text. No name of a bucket or object contains it.
const ANY: char = '\0';

/// One pattern of a `Resource`, or a whole `NotResource`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resources(Patterns);

impl Statement {
    /// What it can name in a request without a signature, which has no user name.
    pub fn anonymous_resources(&self) -> Vec<Resources> {
        if self.resources.is_negated {
            return vec![Resources(self.resources.clone())];
        }
        let needs_user = |it: &Part| matches!(it, Part::Variable { name, default: None } if name == "aws:username");
        let mut patterns = self.resources.any_of.clone();
        patterns.retain(|it| !it.parts().iter().any(needs_user));
        patterns.into_iter().map(Resources::of).collect()
    }

    /// Each condition's key in lower case, and the condition in words.
    pub fn conditions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.conditions.iter().map(|it| (&*it.key, &*it.written))
    }
}

impl Resources {
    /// Reads a pattern with wildcards.
    pub fn parse(pattern: &str) -> Option<Self> {
        Template::parse(pattern, false, true).ok().map(Self::of)
    }

    fn of(pattern: Template) -> Self {
        let (any_of, is_negated) = (vec![pattern], false);
        Self(Patterns { any_of, is_negated })
    }

    /// Whether it can name the bucket with this ARN, or one of its objects.
    pub fn may_name(&self, kind: ResourceType, bucket: &str) -> bool {
        self.pattern().is_none_or(|it| match kind {
            ResourceType::Bucket => may_match_bucket(it, bucket),
            ResourceType::Object => may_match_object(it, bucket),
        })
    }

    /// Whether it is certain to name everything that `other` names.
    pub fn includes(&self, other: &Self) -> bool {
        let widen = |part: &Part| match part {
            Part::Char(character) => *character,
            _ => ANY,
        };
        let text = other.pattern().map(|it| it.parts().iter().map(widen));
        let text = text.map_or_else(|| ANY.to_string(), String::from_iter);
        // Only a `*` may match a wildcard.
        let is_exact = |it: &Part| !matches!(it, Part::One | Part::Char(ANY));
        let covers = |it: &Template| it.parts().iter().all(is_exact) && matches(it.parts(), &text);
        self == other || self.pattern().is_some_and(covers)
    }

    /// Whether it matches its own text. A negated pattern does not, and one with variables may not.
    pub fn is_plain(&self) -> bool {
        self.pattern().is_some() && !self.to_string().contains("${")
    }

    /// `None` for a `NotResource`.
    fn pattern(&self) -> Option<&Template> {
        self.0.any_of.first().filter(|_| !self.0.is_negated)
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write = |part: &Part| match part {
            Part::Variable { name, .. } => format!("${{{name}}}"),
            Part::Char(it @ ('*' | '?')) => format!("${{{it}}}"),
            other => String::from_iter(other.as_char()),
        };
        let text = |it: &Template| String::from_iter(it.parts().iter().map(write));
        let texts = Vec::from_iter(self.0.any_of.iter().map(text));
        let start = if self.0.is_negated {
            "anything but "
        } else {
            ""
        };
        write!(f, "{start}{}", texts.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_includes_another_only_if_no_name_escapes_it() {
        for (outer, inner, expected) in [
            ("b/*", "b/photos/*", true),
            ("b/*.key", "b/a/?.key", true),
            ("b/?.key", "b/?.key", true),
            ("b/photos/*", "b/photos*", false),
            ("b/*.key", "b/a*", false),
            ("b/?", "b/*", false),
            ("b/\0", "b/*", false),
        ] {
            let [one, other] = [outer, inner].map(Resources::parse);
            let found = one.zip(other).map(|(one, other)| one.includes(&other));
            assert_eq!(found, Some(expected), "{outer} {inner}");
        }
    }
}
