//! Parses and validates one lifecycle rule. An invalid rule gets the error that S3 would return.

use super::lifecycle_transition::{check_transitions, read_transition};
use super::malformed::{
    is_enabled, malformed, number, repeated, required, unexpected, wrong_value,
};
use super::read::set_once;
use super::tagging::TagList;
use crate::error::{ErrorCode, S3Error};
use crate::lifecycle::{Expiration, Filter, FilterPlace, NoncurrentExpiration, Rule, Transition};
use crate::tags::{TaggedResource, to_set};
use crate::time::parse_iso8601;
use ringfort_types::labels::Tags;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum length of a rule's id. S3 counts in UTF-16 code units.
const ID_MAX: usize = 255;
const PREFIX_BYTES_MAX: usize = 1_024;
const DAY_MS: u64 = 86_400_000;
const SIZE_MAX: u64 = 1_099_511_627_776_000;

/// Elements that contain other elements, but no text.
const CONTAINERS: [&str; 4] = [
    "Expiration",
    "NoncurrentVersionExpiration",
    "AbortIncompleteMultipartUpload",
    "Filter",
];
const TEXTS: [&str; 9] = [
    "ID",
    "Status",
    "Prefix",
    "Expiration/Days",
    "Expiration/Date",
    "Expiration/ExpiredObjectDeleteMarker",
    "NoncurrentVersionExpiration/NoncurrentDays",
    "NoncurrentVersionExpiration/NewerNoncurrentVersions",
    "AbortIncompleteMultipartUpload/DaysAfterInitiation",
];
const TRANSITION: [&str; 5] = [
    "Days",
    "Date",
    "StorageClass",
    "NoncurrentDays",
    "NewerNoncurrentVersions",
];

/// Collects the elements of one lifecycle rule while the document is parsed.
#[derive(Default)]
pub(super) struct RuleBuilder {
    /// The text of each element, keyed by its path inside the rule, such as `Expiration/Days`.
    texts: BTreeMap<&'static str, String>,
    /// The conditions directly inside `Filter`. Those inside `Filter/And` are in `joined`.
    plain: Conditions,
    joined: Conditions,
    has_and: bool,
    transition: BTreeMap<&'static str, String>,
    transitions: Vec<Transition>,
}

#[derive(Default)]
struct Conditions {
    prefix: Option<String>,
    list: TagList,
    size_above: Option<u64>,
    size_below: Option<u64>,
}

impl Conditions {
    fn take(&mut self, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Prefix"] => set_once(&mut self.prefix, text),
            [name @ "ObjectSizeGreaterThan"] => {
                set_once(&mut self.size_above, number(name, &text)?)
            }
            [name @ "ObjectSizeLessThan"] => set_once(&mut self.size_below, number(name, &text)?),
            _ => self.list.close(path, text),
        }
    }

    fn count(&self) -> usize {
        let others = [
            self.prefix.is_some(),
            self.size_above.is_some(),
            self.size_below.is_some(),
        ];
        self.list.tags.len() + others.iter().filter(|is_there| **is_there).count()
    }
}

impl RuleBuilder {
    /// Handles the end of an element inside the rule.
    pub(super) fn take(&mut self, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Filter", "And"] if !self.has_and => {
                self.has_and = true;
                Ok(())
            }
            ["Filter", "And", path @ ..] => self.joined.take(path, text),
            ["Filter", path @ ..] if !path.is_empty() => self.plain.take(path, text),
            [action @ ("Transition" | "NoncurrentVersionTransition")] => {
                let texts = std::mem::take(&mut self.transition);
                self.transitions.push(read_transition(action, &texts)?);
                Ok(())
            }
            ["Transition" | "NoncurrentVersionTransition", name] => {
                let known = TRANSITION.into_iter().find(|known| known == name);
                match self.transition.insert(known.ok_or_else(unexpected)?, text) {
                    None => Ok(()),
                    Some(_) => Err(repeated()),
                }
            }
            _ => {
                let path = path.join("/");
                let container = CONTAINERS.into_iter().find(|name| *name == path);
                let is_bare = container.is_some() && text.trim().is_empty();
                let known = TEXTS.into_iter().find(|name| *name == path);
                let name = known.or(container.filter(|_| is_bare));
                let name = name.ok_or_else(unexpected)?;
                match self.texts.insert(name, text) {
                    None => Ok(()),
                    Some(_) => Err(repeated()),
                }
            }
        }
    }

    pub(super) fn has_filter(&self) -> bool {
        self.texts.contains_key("Filter")
    }

    pub(super) fn has_prefix(&self) -> bool {
        self.texts.contains_key("Prefix")
    }

    /// Validates the collected elements and builds the rule. A rule without an id gets one from `new_id`.
    pub(super) fn finish(mut self, new_id: &mut impl FnMut() -> String) -> Result<Rule, S3Error> {
        let id = match self.texts.remove("ID") {
            Some(id) if !id.is_empty() => id,
            _ => new_id(),
        };
        if id.encode_utf16().count() > ID_MAX {
            let message = "ID length should not exceed allowed limit of 255";
            return Err(S3Error::invalid_argument(message, "ID", id));
        }

        let is_enabled = is_enabled("Rule/Status", self.text("Status"))?;
        let expiration = self.expiration()?;
        let older = self.older()?;
        let abort_days = match self.texts.contains_key("AbortIncompleteMultipartUpload") {
            false => None,
            true => Some(self.days(
                "AbortIncompleteMultipartUpload/DaysAfterInitiation",
                "AbortIncompleteMultipartUpload",
            )?),
        };
        if expiration.is_none()
            && older.is_none()
            && abort_days.is_none()
            && self.transitions.is_empty()
        {
            return Err(S3Error::invalid_request(
                "At least one action needs to be specified in a rule",
            ));
        }

        let filter = self.filter()?;
        if abort_days.is_some() {
            refuse_tag_or_size_filter(&filter, "AbortIncompleteMultipartUpload")?;
        }
        if matches!(expiration, Some(Expiration::LoneMarker(_))) {
            refuse_tag_or_size_filter(&filter, "ExpiredObjectDeleteMarker")?;
        }
        if filter.place == FilterPlace::Rule && older.is_some_and(|older| older.newer.is_some()) {
            return Err(S3Error::invalid_request(
                "NewerNoncurrentVersions element can only be used in Lifecycle V2.",
            ));
        }

        let rule = Rule {
            id,
            is_enabled,
            filter,
            expiration,
            older,
            abort_days,
            transitions: self.transitions,
        };
        check_transitions(&rule)?;
        Ok(rule)
    }

    fn text(&self, path: &str) -> Option<&str> {
        self.texts.get(path).map(|text| text.trim())
    }

    fn days(&self, path: &str, action: &str) -> Result<u32, S3Error> {
        positive(required(path, self.text(path))?, path, action)
    }

    fn expiration(&self) -> Result<Option<Expiration>, S3Error> {
        if !self.texts.contains_key("Expiration") {
            return Ok(None);
        }
        let date = self.text("Expiration/Date");
        let marker = self.text("Expiration/ExpiredObjectDeleteMarker");
        Ok(Some(match (self.text("Expiration/Days"), date, marker) {
            (Some(_), None, None) => Expiration::Days(self.days("Expiration/Days", "Expiration")?),
            (None, Some(date), None) => Expiration::From(midnight(date)?),
            (None, None, Some("true")) => Expiration::LoneMarker(true),
            (None, None, Some("false")) => Expiration::LoneMarker(false),
            (None, None, Some(other)) => {
                return Err(wrong_value(
                    "ExpiredObjectDeleteMarker",
                    other,
                    "true or false",
                ));
            }
            _ => {
                return Err(malformed(
                    "Expiration needs exactly one of Days, Date and ExpiredObjectDeleteMarker",
                ));
            }
        }))
    }

    fn older(&self) -> Result<Option<NoncurrentExpiration>, S3Error> {
        const ACTION: &str = "NoncurrentVersionExpiration";
        const NEWER: &str = "NoncurrentVersionExpiration/NewerNoncurrentVersions";
        if !self.texts.contains_key(ACTION) {
            return Ok(None);
        }
        let newer = self.text(NEWER);
        let newer = newer.map(|newer| positive(newer, NEWER, ACTION));
        Ok(Some(NoncurrentExpiration {
            days: self.days("NoncurrentVersionExpiration/NoncurrentDays", ACTION)?,
            newer: newer.transpose()?,
        }))
    }

    pub(super) fn filter(&mut self) -> Result<Filter, S3Error> {
        let prefix = self.texts.remove("Prefix");
        let plain = &self.plain;
        let joined = &self.joined;
        let place = match (self.has_filter(), self.has_and, &prefix) {
            (false, false, Some(_)) => FilterPlace::Rule,
            (true, false, None) if plain.count() <= 1 => FilterPlace::Filter,
            (true, true, None) if plain.count() == 0 && joined.count() > 1 => FilterPlace::And,
            (false, ..) | (_, _, Some(_)) => {
                return Err(malformed("a Rule needs either a Filter or a Prefix"));
            }
            (true, true, None) if plain.count() == 0 => {
                return Err(malformed("Filter/And needs at least two conditions"));
            }
            (true, _, None) => {
                return Err(malformed(
                    "a Filter with several conditions needs them all in And",
                ));
            }
        };

        let conditions = match place {
            FilterPlace::And => std::mem::take(&mut self.joined),
            FilterPlace::Filter | FilterPlace::Rule => std::mem::take(&mut self.plain),
        };
        let filter = Filter {
            place,
            prefix: prefix.or(conditions.prefix),
            tags: check_tags(conditions.list.tags)?,
            size_above: conditions.size_above,
            size_below: conditions.size_below,
        };
        check_filter(&filter)?;
        Ok(filter)
    }
}

fn check_filter(filter: &Filter) -> Result<(), S3Error> {
    if filter
        .prefix
        .as_ref()
        .is_some_and(|prefix| prefix.len() > PREFIX_BYTES_MAX)
    {
        return Err(S3Error::invalid_request(
            "The maximum size of a prefix is 1024.",
        ));
    }

    if filter.size_above.is_some_and(|size| size > SIZE_MAX) {
        return Err(S3Error::invalid_request(
            "'ObjectSizeGreaterThan' should be between 0 and 1099511627776000.",
        ));
    }
    if filter
        .size_below
        .is_some_and(|size| !(1..=SIZE_MAX).contains(&size))
    {
        return Err(S3Error::invalid_request(
            "'ObjectSizeLessThan' should be between 1 and 1099511627776000.",
        ));
    }
    match filter.size_above.zip(filter.size_below) {
        Some((above, below)) if above >= below => Err(S3Error::invalid_request(
            "'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.",
        )),
        _ => Ok(()),
    }
}

/// Validates the tags in a rule's filter. They must be valid object tags with distinct keys, but there may be any number of them.
fn check_tags(tags: Tags) -> Result<Tags, S3Error> {
    let mut keys = BTreeSet::new();
    for tag in &tags {
        to_set(TaggedResource::Object, vec![tag.clone()]).map_err(|error| S3Error {
            code: ErrorCode::InvalidRequest,
            ..error
        })?;
        if !keys.insert(tag.0.as_str()) {
            return Err(S3Error::invalid_request(
                "Duplicate Tag Keys are not allowed.",
            ));
        }
    }
    Ok(tags)
}

/// Refuses a lifecycle filter that tests tags or size. Call this if the rule acts on incomplete uploads or on delete markers,
/// because those have no tags and no size.
fn refuse_tag_or_size_filter(filter: &Filter, action: &str) -> Result<(), S3Error> {
    let what = match (
        filter.tags.is_empty(),
        filter.size_above.or(filter.size_below),
    ) {
        (false, _) => "Tags",
        (true, Some(_)) => "Object Size",
        (true, None) => return Ok(()),
    };
    Err(S3Error::invalid_request(format!(
        "{action} cannot be specified with {what}."
    )))
}

/// Parses a positive number of days or versions. `path` and `action` identify the element in error messages.
pub(super) fn positive(text: &str, path: &str, action: &str) -> Result<u32, S3Error> {
    let number: i32 = number(path, text)?;
    let name = path.rsplit('/').next().unwrap_or(path);
    match u32::try_from(number) {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(S3Error::invalid_argument(
            format!("'{name}' for {action} action must be a positive integer"),
            name,
            text,
        )),
    }
}

/// Parses a date into milliseconds since 1970. Refuses any time of day but midnight UTC.
pub(super) fn midnight(text: &str) -> Result<u64, S3Error> {
    let text = text.trim();
    let whole = match text.len() {
        10 => format!("{text}T00:00:00Z"),
        _ => text.to_owned(),
    };
    let time_ms =
        parse_iso8601(&whole).ok_or_else(|| wrong_value("Date", text, "a date in ISO 8601"))?;
    match time_ms % DAY_MS {
        0 => Ok(time_ms),
        _ => Err(S3Error::invalid_argument(
            "'Date' must be at midnight GMT",
            "Date",
            text,
        )),
    }
}
