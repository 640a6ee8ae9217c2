//! Conditions: what a client demands of the object that is there.

use super::expected::Refusal;
use std::time::{Duration, SystemTime};

/// An entity tag, as a client names it in a condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tag {
    /// The object's.
    Current,
    /// The object's, without quotes.
    Bare,
    /// Another one's, and the object's.
    List,
    /// `*`.
    Any,
    /// The object's, marked as weak.
    Weak,
    /// Another one's.
    Other,
}

/// A tag that no object of a test has.
const OTHER: &str = "00000000000000000000000000000000";

impl Tag {
    /// As it stands in a header. `current`: without quotes.
    #[must_use]
    pub fn text(self, current: Option<&str>) -> String {
        let current = current.unwrap_or("d41d8cd98f00b204e9800998ecf8427e");
        match self {
            Self::Current => format!("\"{current}\""),
            Self::Bare => current.to_owned(),
            Self::List => format!("\"{OTHER}\", \"{current}\""),
            Self::Any => "*".to_owned(),
            Self::Weak => format!("W/\"{current}\""),
            Self::Other => format!("\"{OTHER}\""),
        }
    }

    /// Whether it names an object that is there, as `If-Match` compares.
    #[must_use]
    pub fn is_strong_match(self) -> bool {
        !matches!(self, Self::Weak | Self::Other)
    }

    /// The same, as `If-None-Match` compares.
    #[must_use]
    pub fn is_weak_match(self) -> bool {
        self != Self::Other
    }
}

/// A date, by the time at which the object was modified. Dates have whole seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Date {
    /// An hour before.
    Before,
    /// That very second.
    Same,
    /// An hour after, which is in the future.
    After,
    /// No date.
    Garbage,
}

impl Date {
    /// As it stands in a header.
    #[must_use]
    pub fn text(self, modified: SystemTime) -> String {
        let hour = Duration::from_secs(3_600);
        httpdate::fmt_http_date(match self {
            Self::Before => modified - hour,
            Self::Same => modified,
            Self::After => modified + hour,
            Self::Garbage => return "yesterday".to_owned(),
        })
    }
}

/// What `If-Range` names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Validator {
    /// A tag.
    Tag(Tag),
    /// A time.
    Date(Date),
}

impl Validator {
    /// As it stands in the header.
    #[must_use]
    pub fn text(self, current: Option<&str>, modified: SystemTime) -> String {
        match self {
            Self::Tag(tag) => tag.text(current),
            Self::Date(date) => date.text(modified),
        }
    }

    /// Whether it names the object that is there: by one strong tag. A second may have seen two objects.
    #[must_use]
    pub fn is_match(self) -> bool {
        match self {
            Self::Tag(tag) => matches!(tag, Tag::Current | Tag::Bare),
            Self::Date(_) => false,
        }
    }
}

/// What a read demands, or a copy of its source.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ReadCondition {
    /// `If-Match`.
    pub if_match: Option<Tag>,
    /// `If-None-Match`.
    pub if_none_match: Option<Tag>,
    /// `If-Modified-Since`.
    pub if_modified_since: Option<Date>,
    /// `If-Unmodified-Since`.
    pub if_unmodified_since: Option<Date>,
}

/// What follows from it, where an object is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Go on.
    Proceed,
    /// 304.
    NotModified,
    /// 412.
    Failed,
}

impl ReadCondition {
    /// Tags count before dates, of each pair.
    #[must_use]
    pub fn judge(&self) -> Verdict {
        let is_met = match (self.if_match, self.if_unmodified_since) {
            (Some(tag), _) => tag.is_strong_match(),
            (None, Some(date)) => date != Date::Before,
            (None, None) => true,
        };
        if !is_met {
            return Verdict::Failed;
        }
        let is_known = match (self.if_none_match, self.if_modified_since) {
            (Some(tag), _) => tag.is_weak_match(),
            // A date in the future does not count.
            (None, Some(date)) => date == Date::Same,
            (None, None) => false,
        };
        match is_known {
            true => Verdict::NotModified,
            false => Verdict::Proceed,
        }
    }

    /// Whether it names a date.
    #[must_use]
    pub fn has_date(&self) -> bool {
        self.if_modified_since.is_some() || self.if_unmodified_since.is_some()
    }

    /// Name and value of each header, after a prefix.
    #[must_use]
    pub fn headers(
        &self,
        before: &str,
        current: Option<&str>,
        modified: SystemTime,
    ) -> Vec<(String, String)> {
        let tags = [
            ("if-match", self.if_match),
            ("if-none-match", self.if_none_match),
        ];
        let dates = [
            ("if-modified-since", self.if_modified_since),
            ("if-unmodified-since", self.if_unmodified_since),
        ];
        let tags = tags
            .iter()
            .filter_map(|(name, tag)| Some((format!("{before}{name}"), (*tag)?.text(current))));
        let dates = dates
            .iter()
            .filter_map(|(name, date)| Some((format!("{before}{name}"), (*date)?.text(modified))));
        tags.chain(dates).collect()
    }
}

/// What a write demands of what it replaces.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum WriteCondition {
    /// Nothing.
    #[default]
    None,
    /// `If-Match`.
    Match(Tag),
    /// `If-None-Match: *`.
    Absent,
    /// `If-None-Match` with a tag, which S3 does not have.
    NoneMatch,
    /// Both, which S3 does not have either.
    Both,
    /// `If-Unmodified-Since`, likewise.
    Date,
}

impl WriteCondition {
    /// Whether writes can have it.
    #[must_use]
    pub fn is_known(self) -> bool {
        !matches!(self, Self::NoneMatch | Self::Both | Self::Date)
    }

    /// Why a write does not go on.
    #[must_use]
    pub fn refusal(self, is_there: bool) -> Option<Refusal> {
        match self {
            Self::Match(_) if !is_there => Some((404, "NoSuchKey")),
            Self::Match(tag) if !tag.is_strong_match() => Some((412, "PreconditionFailed")),
            Self::Absent if is_there => Some((412, "PreconditionFailed")),
            _ => None,
        }
    }

    /// Name and value of each header.
    #[must_use]
    pub fn headers(self, current: Option<&str>) -> Vec<(String, String)> {
        let (wanted, unwanted) = match self {
            Self::None | Self::Date => (None, None),
            Self::Match(tag) => (Some(tag), None),
            Self::Absent => (None, Some(Tag::Any)),
            Self::NoneMatch => (None, Some(Tag::Other)),
            Self::Both => (Some(Tag::Current), Some(Tag::Any)),
        };
        let condition = ReadCondition {
            if_match: wanted,
            if_none_match: unwanted,
            if_unmodified_since: (self == Self::Date).then_some(Date::Same),
            ..ReadCondition::default()
        };
        condition.headers("", current, SystemTime::UNIX_EPOCH)
    }
}
