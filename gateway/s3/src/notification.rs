//! A bucket's event notifications: which events go to which target
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/EventNotifications.html>).

use crate::event::{Dialect, EventPattern, event_name, names_in};
use crate::names::decode_text;
use ringfort_policy::matches_wildcards;
use ringfort_types::event::KeyEvent;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The first segment of subscription names such as `notify/TARGET`. Each notification target has such a subscription to the
/// bucket's change feed (its log of changes).
pub const SUBSCRIPTION_KIND: &str = "notify";

/// A bucket's event notification rules. This type is serialised into the bucket's metadata, so adding a field changes the disk
/// format, and needs a new tagged entry (extension) in that metadata.
///
/// Under AWS's conventions, two rules for the same target never match the same event. They can if both have MinIO-style ARNs, or
/// if they are evaluated with MinIO's event names and wildcards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifications {
    /// The rules, in the order in which they were set.
    pub rules: Vec<NotificationRule>,
}

/// A rule that selects events by type and by object key, and sends them to one notification target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationRule {
    /// The rule's id, which is unique in the bucket. Events carry it as their `configurationId`.
    pub id: String,
    /// The XML element that the client used for this rule. It only affects how the rule is written back.
    pub form: RuleForm,
    /// The target's ARN, exactly as the client sent it.
    pub arn: String,
    /// The events to send. The list is never empty.
    pub events: Vec<EventPattern>,
    /// The key filters, as name and value: at most one `prefix` and one `suffix`. The names keep the client's capitalisation.
    pub filters: Vec<(String, String)>,
}

/// The XML elements for AWS's three kinds of notification targets. The variants are serialised by their index, so do not reorder
/// them.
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
    pub fn targets(&self) -> BTreeSet<&str> {
        self.rules.iter().map(NotificationRule::target).collect()
    }

    /// Returns the names of the subscriptions that these rules need. A subscription reads the bucket's change feed (its log of
    /// changes). All rules for a target share one, so that the target gets each key's events in order.
    pub fn subscriptions(&self) -> impl Iterator<Item = String> {
        self.targets().into_iter().map(subscription_name)
    }
}

impl NotificationRule {
    /// Returns the name of the rule's target.
    pub fn target(&self) -> &str {
        target_name(&self.arn).unwrap_or_default()
    }

    /// Returns whether the rule follows AWS's or MinIO's conventions, judging by its ARN. If the target is configured with a
    /// fixed message format, that format takes precedence.
    pub fn dialect(&self) -> Dialect {
        match self.arn.starts_with("arn:minio:") {
            true => Dialect::Minio,
            false => Dialect::Aws,
        }
    }

    /// Returns the event's name if this rule matches the event, and `None` otherwise. In MinIO's dialect, some events have both a
    /// MinIO name and an AWS name. The result is the name that the rule matched.
    pub fn select(&self, event: &KeyEvent, dialect: Dialect) -> Option<&'static str> {
        self.select_by(event_name(&event.event), event.key.as_str(), dialect)
    }

    pub(crate) fn select_by(
        &self,
        aws_name: &'static str,
        key: &str,
        dialect: Dialect,
    ) -> Option<&'static str> {
        let is_wanted = |name: &&str| self.events.iter().any(|it| it.matches(name));
        let name = names_in(dialect, aws_name).find(is_wanted)?;
        let passes = match dialect {
            Dialect::Aws => {
                self.passes("prefix", |it| key.starts_with(it))
                    && self.passes("suffix", |it| key.ends_with(it))
            }
            Dialect::Minio => passes_wildcards(self.filter("prefix"), self.filter("suffix"), key),
        };
        passes.then_some(name)
    }

    /// Returns an event name or a wildcard filter of this rule that works only in MinIO's dialect, if there is one.
    pub fn needs_minio_for(&self) -> Option<&str> {
        let mut events = self.events.iter();
        let event =
            events.find(|it| !it.is_ever_sent(Dialect::Aws) && it.is_ever_sent(Dialect::Minio));
        let mut values = self.filters.iter().map(|(_, value)| value.as_str());
        let wildcard =
            values.find(|it| self.dialect() == Dialect::Minio && it.contains(['*', '?']));
        event.map(EventPattern::as_str).or(wildcard)
    }

    /// Returns whether the two rules have the same ARN, events and filters.
    pub fn repeats(&self, other: &Self) -> bool {
        self.arn == other.arn
            && self.events == other.events
            && ["prefix", "suffix"]
                .iter()
                .all(|name| self.filter(name) == other.filter(name))
    }

    /// Returns whether both rules could send the same event to the same target.
    pub fn overlaps(&self, other: &Self) -> bool {
        let prefix = self.filter("prefix");
        let other_prefix = other.filter("prefix");
        let suffix = self.filter("suffix");
        let other_suffix = other.filter("suffix");
        let is_shared = |pattern: &EventPattern| other.events.iter().any(|it| it.overlaps(pattern));
        self.target() == other.target()
            && (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
            && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
            && self.events.iter().any(is_shared)
    }

    /// Returns whether `test` accepts the value of the filter `name`, either as it is or URL-decoded. AWS expects the value to be
    /// URL-encoded and MinIO does not, and rules written for either must work.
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

/// Returns whether `key` matches a filter as in MinIO, which joins the prefix and the suffix into one pattern where `*` and `?`
/// are wildcards.
pub(crate) fn passes_wildcards(prefix: &str, suffix: &str, key: &str) -> bool {
    matches_wildcards(&format!("{prefix}*{suffix}"), key)
}

/// Returns the name under which the notification target `target` subscribes to a bucket's change feed (its log of changes).
pub fn subscription_name(target: &str) -> String {
    format!("{SUBSCRIPTION_KIND}/{target}")
}

/// The usual ARN of a target. boto3, `mc` and Terraform all accept this shape.
pub fn target_arn(name: &str) -> String {
    format!("arn:aws:sqs:::{name}")
}

/// Extracts the name of a notification target from an ARN. The ARN's region and account are ignored.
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

/// The maximum length of a notification target's name in an ARN. No real target has a name this long. The limit ensures that
/// `notify/TARGET` is short enough to be the name of a subscription.
const TARGET_NAME_BYTES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(pattern: &str, prefix: &str, suffix: &str) -> NotificationRule {
        let filters = [("Prefix", prefix), ("suffix", suffix)];
        NotificationRule {
            id: String::new(),
            form: RuleForm::Queue,
            arn: target_arn("orders"),
            events: Vec::from_iter(EventPattern::parse(pattern)),
            filters: filters.map(|(name, it)| (name.into(), it.into())).into(),
        }
    }

    #[test]
    fn a_filter_may_be_url_encoded_or_not() {
        for (prefix, key, is_selected) in [
            ("year%3D2027/my+files/", "year=2027/my files/a", true),
            ("year=2027/c++/", "year=2027/c++/a", true),
            ("100%/", "100%/a", true),
            ("a%2Bb", "a b", false),
        ] {
            let rule = rule("s3:ObjectCreated:*", prefix, "");
            let name = rule.select_by("s3:ObjectCreated:Put", key, Dialect::Aws);
            assert_eq!(name.is_some(), is_selected, "{prefix}");
        }
    }

    #[test]
    fn only_minios_dialect_has_wildcards() {
        for (prefix, suffix, key, in_aws, in_minio) in [
            ("a/", "*.png", "a/b/c.png", false, true),
            ("a/*/up/", "", "a/b/up/c", false, true),
            ("a?", "", "ab", false, true),
            ("a*", "", "a*b", true, true),
            ("a/", "*.png", "a/c.jpg", false, false),
            ("ab", "b", "ab", true, false),
        ] {
            let rule = rule("s3:ObjectCreated:*", prefix, suffix);
            let selects = |dialect| {
                rule.select_by("s3:ObjectCreated:Put", key, dialect)
                    .is_some()
            };
            let both = (selects(Dialect::Aws), selects(Dialect::Minio));
            assert_eq!(both, (in_aws, in_minio), "{prefix} {suffix}");
        }
    }

    #[test]
    fn an_event_has_the_name_by_which_its_rule_knows_it() {
        let tagging = "s3:ObjectTagging:Put";
        for (pattern, dialect, expected) in [
            ("s3:ObjectCreated:*", Dialect::Aws, None),
            (
                "s3:ObjectCreated:*",
                Dialect::Minio,
                Some("s3:ObjectCreated:PutTagging"),
            ),
            ("s3:ObjectTagging:*", Dialect::Minio, Some(tagging)),
        ] {
            assert_eq!(
                rule(pattern, "", "").select_by(tagging, "key", dialect),
                expected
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
