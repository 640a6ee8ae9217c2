//! Reads and writes the XML for lifecycle rules
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketLifecycleConfiguration.html>).

use super::lifecycle_rule::RuleBuilder;
use super::lifecycle_transition::write_transition;
use super::malformed::{check_count, unexpected};
use super::read::walk_body;
use super::write::Document;
use super::{RULES_BYTES_MAX, check_written};
use crate::error::S3Error;
use crate::lifecycle::{Expiration, Filter, FilterPlace, Lifecycle, Rule, TransitionMinimumSize};
use std::collections::BTreeSet;

const ROOT: &str = "LifecycleConfiguration";
/// The maximum size of a lifecycle document.
pub const LIFECYCLE_BYTES_MAX: usize = RULES_BYTES_MAX;
const RULES_MAX: usize = 1_000;

/// Parses the body of PutBucketLifecycleConfiguration. A rule without an id gets one from `new_id`.
///
/// # Errors
/// S3's error for a malformed document or invalid rules.
pub fn read_lifecycle(
    body: &[u8],
    smallest: TransitionMinimumSize,
    mut new_id: impl FnMut() -> String,
) -> Result<Lifecycle, S3Error> {
    let mut rules = Vec::new();
    let mut draft = RuleBuilder::default();
    walk_body(body, LIFECYCLE_BYTES_MAX, ROOT, |path, text| match path {
        ["Rule"] => {
            rules.push(std::mem::take(&mut draft));
            Ok(())
        }
        ["Rule", path @ ..] => draft.take(path, text),
        _ => Err(unexpected()),
    })?;

    check_count("Rule", rules.len(), RULES_MAX)?;
    check_version(&rules)?;
    let rules = rules.into_iter().map(|draft| draft.finish(&mut new_id));
    let rules: Vec<Rule> = rules.collect::<Result<_, _>>()?;
    let mut ids = BTreeSet::new();
    if let Some(twice) = rules.iter().find(|rule| !ids.insert(rule.id.as_str())) {
        return Err(S3Error::invalid_argument(
            "Rule ID must be unique. Found same ID for more than one rule",
            "ID",
            &twice.id,
        ));
    }

    let lifecycle = Lifecycle { rules, smallest };
    check_written(&write_lifecycle(&lifecycle), LIFECYCLE_BYTES_MAX)?;
    Ok(lifecycle)
}

/// Refuses a document that mixes the two versions of the API: rules with a bare `Prefix`, and rules with a `Filter`.
fn check_version(rules: &[RuleBuilder]) -> Result<(), S3Error> {
    if !rules.iter().any(RuleBuilder::has_filter) || !rules.iter().any(RuleBuilder::has_prefix) {
        return Ok(());
    }
    let message = match rules.first().is_some_and(RuleBuilder::has_filter) {
        true => {
            "Base level prefix cannot be used in Lifecycle V2, prefixes are only supported in the Filter."
        }
        false => "Filter element can only be used in Lifecycle V2.",
    };
    Err(S3Error::invalid_request(message))
}

/// Writes the response of GetBucketLifecycleConfiguration, with the rules as the client set them.
pub fn write_lifecycle(lifecycle: &Lifecycle) -> String {
    let mut document = Document::new(ROOT);
    for rule in &lifecycle.rules {
        document.open("Rule");
        document.text("ID", &rule.id);
        write_filter(&mut document, &rule.filter);
        let status = if rule.is_enabled {
            "Enabled"
        } else {
            "Disabled"
        };
        document.text("Status", status);
        write_actions(&mut document, rule);
        document.close("Rule");
    }
    document.finish()
}

pub(super) fn write_filter(document: &mut Document, filter: &Filter) {
    let around: &[&str] = match filter.place {
        FilterPlace::Rule => &[],
        FilterPlace::Filter => &["Filter"],
        FilterPlace::And => &["Filter", "And"],
    };
    around.iter().for_each(|name| document.open(name));
    if let Some(prefix) = &filter.prefix {
        document.exact("Prefix", prefix);
    }
    for (key, value) in &filter.tags {
        document.open("Tag");
        document.text("Key", key);
        document.text("Value", value);
        document.close("Tag");
    }
    document.optional_value("ObjectSizeGreaterThan", filter.size_above);
    document.optional_value("ObjectSizeLessThan", filter.size_below);
    around.iter().rev().for_each(|name| document.close(name));
}

fn write_actions(document: &mut Document, rule: &Rule) {
    for transition in &rule.transitions {
        write_transition(document, transition);
    }

    if let Some(expiration) = rule.expiration {
        document.open("Expiration");
        match expiration {
            Expiration::Days(days) => document.value("Days", days),
            Expiration::From(time_ms) => document.time("Date", time_ms),
            Expiration::LoneMarker(is_removed) => {
                document.value("ExpiredObjectDeleteMarker", is_removed);
            }
        }
        document.close("Expiration");
    }

    if let Some(older) = rule.older {
        document.open("NoncurrentVersionExpiration");
        document.value("NoncurrentDays", older.days);
        document.optional_value("NewerNoncurrentVersions", older.newer);
        document.close("NoncurrentVersionExpiration");
    }

    if let Some(days) = rule.abort_days {
        document.open("AbortIncompleteMultipartUpload");
        document.value("DaysAfterInitiation", days);
        document.close("AbortIncompleteMultipartUpload");
    }
}

#[cfg(test)]
mod tests;
