//! A bucket's event notifications: which events go to which target
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/EventNotifications.html>).

use crate::event::EventPattern;
use crate::names::decode_text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What the names of the feed's subscriptions for targets begin with.
pub const SUBSCRIPTION_KIND: &str = "notify";

/// All rules of a bucket. Stored in the bucket's record, so adding a field requires a new extension.
///
/// No two rules for the same target select the same event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifications {
    /// In the order in which they were set.
    pub rules: Vec<NotificationRule>,
}

/// Sends some events to one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationRule {
    /// Unique in the bucket. Events carry it as their `configurationId`.
    pub id: String,
    /// The element that it was written as, which has no other effect.
    pub form: RuleForm,
    /// The target, as the client has spelled it.
    pub arn: String,
    /// Not empty.
    pub events: Vec<EventPattern>,
    /// At most one prefix and one suffix, each with its name as the client has spelled it.
    pub filters: Vec<(String, String)>,
}

/// The kinds of destinations that AWS has. The order of the variants is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleForm {
    /// `TopicConfiguration`.
    Topic,
    /// `QueueConfiguration`.
    Queue,
    /// `CloudFunctionConfiguration`.
    CloudFunction,
}

impl Notifications {
    /// The names of the targets that the rules use.
    #[must_use]
    pub fn targets(&self) -> BTreeSet<&str> {
        self.rules.iter().map(NotificationRule::target).collect()
    }

    /// The feed's subscriptions. A target has one for all of its rules, which keeps a key's events in order.
    pub fn subscriptions(&self) -> impl Iterator<Item = String> {
        self.targets().into_iter().map(subscription_name)
    }
}

impl NotificationRule {
    /// The name of its target.
    #[must_use]
    pub fn target(&self) -> &str {
        target_name(&self.arn).unwrap_or_default()
    }

    /// Whether it selects an event, by the event's name and key.
    #[must_use]
    pub fn selects(&self, event_name: &str, key: &str) -> bool {
        self.passes("prefix", |it| key.starts_with(it))
            && self.passes("suffix", |it| key.ends_with(it))
            && self.events.iter().any(|it| it.matches(event_name))
    }

    /// Whether both could send the same event to the same target.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let both = |name| (self.filter(name), other.filter(name));
        let (prefixes, suffixes) = (both("prefix"), both("suffix"));
        let is_shared = |pattern: &EventPattern| other.events.iter().any(|it| it.overlaps(pattern));
        self.target() == other.target()
            && (prefixes.0.starts_with(prefixes.1) || prefixes.1.starts_with(prefixes.0))
            && (suffixes.0.ends_with(suffixes.1) || suffixes.1.ends_with(suffixes.0))
            && self.events.iter().any(is_shared)
    }

    /// AWS wants a filter's value URL-encoded, and MinIO does not. A rule that was written for either must not go silent.
    fn passes(&self, name: &str, test: impl Fn(&str) -> bool) -> bool {
        let value = self.filter(name);
        test(value)
            || (value.contains(['%', '+'])
                && decode_text(&value.replace('+', "%20")).is_ok_and(|it| test(&it)))
    }

    fn filter(&self, name: &str) -> &str {
        let found = self
            .filters
            .iter()
            .find(|it| it.0.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value)
    }
}

/// The name of a bucket's subscription for a target.
#[must_use]
pub fn subscription_name(target: &str) -> String {
    format!("{SUBSCRIPTION_KIND}/{target}")
}

/// The usual ARN of a target. boto3, `mc` and Terraform all accept this shape.
#[must_use]
pub fn target_arn(name: &str) -> String {
    format!("arn:aws:sqs:::{name}")
}

/// The target that an ARN names. Its region and account do not matter.
#[must_use]
pub fn target_name(arn: &str) -> Option<&str> {
    let parts: Vec<&str> = arn.splitn(8, ':').collect();
    let name = match parts[..] {
        ["arn", "minio", "sqs" | "sns" | "lambda", _, name, _]
        | ["arn", _, "sqs" | "sns" | "lambda", _, _, name]
        | ["arn", _, "lambda", _, _, "function", name] => name,
        _ => return None,
    };
    (1..=TARGET_NAME_BYTES_MAX)
        .contains(&name.len())
        .then_some(name)
}

/// Longer than any target's name, and short enough for the name of a subscription.
const TARGET_NAME_BYTES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_may_be_url_encoded_or_not() {
        for (prefix, key, is_selected) in [
            ("year%3D2027/my+files/", "year=2027/my files/a", true),
            ("year=2027/c++/", "year=2027/c++/a", true),
            ("100%/", "100%/a", true),
            ("a%2Bb", "a b", false),
        ] {
            let rule = NotificationRule {
                id: String::new(),
                form: RuleForm::Queue,
                arn: target_arn("orders"),
                events: Vec::from_iter(EventPattern::parse("s3:ObjectCreated:*")),
                filters: vec![("Prefix".to_owned(), prefix.to_owned())],
            };
            assert_eq!(
                rule.selects("s3:ObjectCreated:Put", key),
                is_selected,
                "{prefix}"
            );
        }
    }

    #[test]
    fn the_arns_of_aws_and_minio_name_a_target() {
        for arn in [
            target_arn("orders").as_str(),
            "arn:aws:sqs:us-east-1:123456789012:orders",
            "arn:aws:sns:default::orders",
            "arn:aws:lambda:eu-west-1:123456789012:function:orders",
            "arn:minio:sqs::orders:webhook",
        ] {
            assert_eq!(target_name(arn), Some("orders"), "{arn}");
        }
        for wrong in [
            "",
            "orders",
            "arn:aws:s3:::orders",
            "arn:aws:sqs:::",
            "arn:aws:sqs:::a:b",
        ] {
            assert_eq!(target_name(wrong), None, "{wrong}");
        }
    }
}
