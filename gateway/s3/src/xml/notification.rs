//! Reads and writes the XML for event notifications
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketNotificationConfiguration.html>).

use super::malformed::{missing, unexpected};
use super::read::{set_once, walk_body};
use super::write::Document;
use super::{SETTING_BYTES_MAX, check_written};
use crate::error::S3Error;
use crate::event::{Dialect, EventPattern};
use crate::notification::{NotificationRule, Notifications, RuleForm, target_name};
use crate::operation::not_implemented;
use crate::sha256::Sha256;

const ROOT: &str = "NotificationConfiguration";
const RULES_MAX: usize = 100;
const ID_CHARS_MAX: usize = 255;
const FILTER_BYTES_MAX: usize = 1024;
const UNSUPPORTED: &str = "The event is not supported for notifications";
/// The error message for a duplicate rule. Do not reword it: `mc event add --ignore-existing` recognises the error by this text.
const REPEATED: &str = "An object key name filtering rule defined with overlapping prefixes, overlapping suffixes, or overlapping \
    combinations of prefixes and suffixes for the same event types.";
const FORMS: [RuleForm; 3] = [RuleForm::Topic, RuleForm::Queue, RuleForm::CloudFunction];

/// Returns the name of the XML element for a rule of this form, and the name of the child element that holds the target's ARN.
const fn elements(form: RuleForm) -> (&'static str, &'static str) {
    match form {
        RuleForm::Topic => ("TopicConfiguration", "Topic"),
        RuleForm::Queue => ("QueueConfiguration", "Queue"),
        RuleForm::CloudFunction => ("CloudFunctionConfiguration", "CloudFunction"),
    }
}

/// Parses the body of PutBucketNotificationConfiguration. A document without rules is valid.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`; `InvalidArgument` for rules that S3 refuses; `NotImplemented` for EventBridge.
pub fn read_notifications(body: &[u8]) -> Result<Notifications, S3Error> {
    let mut rules = Vec::new();
    let mut draft = Draft::default();
    walk_body(body, SETTING_BYTES_MAX, ROOT, |path, text| {
        let [outer, inner @ ..] = path else {
            return Ok(());
        };
        if *outer == "EventBridgeConfiguration" {
            return Err(not_implemented(*outer));
        }
        let form = FORMS.into_iter().find(|form| elements(*form).0 == *outer);
        let form = form.ok_or_else(unexpected)?;
        if !inner.is_empty() {
            return draft.take(form, inner, text);
        }
        let rule = std::mem::take(&mut draft).finish(form)?;
        check_among(&rules, &rule)?;
        rules.push(rule);
        Ok(())
    })?;
    let notifications = Notifications { rules };
    check_written(&write_notifications(&notifications), SETTING_BYTES_MAX)?;
    Ok(notifications)
}

/// Collects the elements of one notification rule while the document is parsed.
#[derive(Default)]
struct Draft {
    id: Option<String>,
    arn: Option<String>,
    events: Vec<EventPattern>,
    filters: Vec<(String, String)>,
    filter_name: Option<String>,
    filter_value: Option<String>,
}

impl Draft {
    fn take(&mut self, form: RuleForm, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Id"] => set_once(&mut self.id, text),
            [name] if *name == elements(form).1 => set_once(&mut self.arn, text.trim().to_owned()),
            ["Event"] => {
                let pattern = read_event(text.trim())?;
                if !self.events.contains(&pattern) {
                    self.events.push(pattern);
                }
                Ok(())
            }
            ["Filter", "S3Key", "FilterRule", "Name"] => {
                set_once(&mut self.filter_name, text.trim().to_owned())
            }
            ["Filter", "S3Key", "FilterRule", "Value"] => set_once(&mut self.filter_value, text),
            ["Filter", "S3Key", "FilterRule"] => self.finish_filter(),
            ["Filter"] | ["Filter", "S3Key"] if text.trim().is_empty() => Ok(()),
            ["InvocationRole"] => Err(not_implemented("InvocationRole")),
            _ => Err(unexpected()),
        }
    }

    fn finish_filter(&mut self) -> Result<(), S3Error> {
        let name = self.filter_name.take().ok_or_else(|| missing("Name"))?;
        let value = self.filter_value.take().unwrap_or_default();
        let kind = name.to_ascii_lowercase();
        let why = if kind != "prefix" && kind != "suffix" {
            "filter rule name must be either prefix or suffix".to_owned()
        } else if self
            .filters
            .iter()
            .any(|it| it.0.eq_ignore_ascii_case(&name))
        {
            format!("Cannot specify more than one {kind} rule in a filter.")
        } else if value.len() > FILTER_BYTES_MAX {
            format!(
                "Size of filter rule value cannot exceed {FILTER_BYTES_MAX} bytes in UTF-8 representation"
            )
        } else {
            self.filters.push((name, value));
            return Ok(());
        };
        Err(S3Error::invalid_argument(why, "FilterRule.Name", name))
    }

    fn finish(self, form: RuleForm) -> Result<NotificationRule, S3Error> {
        let arn = self.arn.ok_or_else(|| missing(elements(form).1))?;
        if self.events.is_empty() {
            return Err(missing("Event"));
        }
        if target_name(&arn).is_none() {
            let why = "The ARN could not be parsed: name a target as arn:aws:sqs:::NAME";
            return Err(S3Error::invalid_argument(why, elements(form).1, arn));
        }

        let mut rule = NotificationRule {
            id: self.id.unwrap_or_default(),
            form,
            arn,
            events: self.events,
            filters: self.filters,
        };
        check_events(&rule)?;
        if rule.id.chars().count() > ID_CHARS_MAX {
            let why = format!("ID length should not exceed allowed limit of {ID_CHARS_MAX}");
            return Err(S3Error::invalid_argument(why, "Id", rule.id));
        }

        if rule.id.is_empty() {
            // Derive the id from the rule's content, so that repeating the request changes nothing.
            let digest = Sha256::digest(&ringfort_types::extensions::encode(&rule));
            rule.id = hex::encode(&digest[..16]);
        }
        Ok(rule)
    }
}

fn read_event(text: &str) -> Result<EventPattern, S3Error> {
    EventPattern::parse(text).ok_or_else(|| S3Error::invalid_argument(UNSUPPORTED, "Event", text))
}

/// Refuses a notification rule that asks for an event which Ringfort never sends.
///
/// There is an exception for MinIO's `mc event add`, which includes read events by default, and can only select whole families of
/// events. Its rules are accepted as long as they ask for at least one event that Ringfort does send.
fn check_events(rule: &NotificationRule) -> Result<(), S3Error> {
    let is_sent = |it: &EventPattern| it.is_ever_sent(Dialect::Minio);
    let is_of_mc = |it: &EventPattern| {
        rule.dialect() == Dialect::Minio || it.as_str() == "s3:ObjectAccessed:*"
    };
    let has_effect = rule.events.iter().any(is_sent);
    let is_accepted = |it: &EventPattern| is_sent(it) || (has_effect && is_of_mc(it));
    let Some(refused) = rule.events.iter().find(|it| !is_accepted(it)) else {
        return Ok(());
    };
    let why = format!("{UNSUPPORTED}: Ringfort never sends {}", refused.as_str());
    Err(S3Error::invalid_argument(why, "Event", refused.as_str()))
}

fn check_among(earlier: &[NotificationRule], rule: &NotificationRule) -> Result<(), S3Error> {
    if earlier.iter().any(|it| it.repeats(rule)) {
        return Err(S3Error::invalid_argument(REPEATED, "Id", &rule.id));
    }

    // Two MinIO-style rules may overlap, because MinIO allows that and sends the event only once.
    let are_minios =
        |other: &NotificationRule| [other.dialect(), rule.dialect()] == [Dialect::Minio; 2];
    let overlapping = earlier
        .iter()
        .find(|it| it.overlaps(rule) && !are_minios(it));
    let why = match overlapping {
        Some(other) if other.filters.is_empty() && rule.filters.is_empty() => {
            "Configurations overlap. Configurations on the same bucket cannot share a common event type."
        }
        Some(_) => {
            "Configuration is ambiguously defined. Cannot have overlapping suffixes in two rules if the prefixes are \
             overlapping for the same event type."
        }
        None if earlier.iter().any(|it| it.id == rule.id) => {
            "Same ID used for multiple configurations. IDs must be unique."
        }
        None if earlier.len() == RULES_MAX => "A bucket can have at most 100 configurations.",
        None => return Ok(()),
    };
    Err(S3Error::invalid_argument(why, "Id", &rule.id))
}

/// Writes the rules as XML, grouped into topics, queues and functions.
pub fn write_notifications(notifications: &Notifications) -> String {
    let mut document = Document::new(ROOT);
    for form in FORMS {
        for rule in notifications.rules.iter().filter(|it| it.form == form) {
            write_rule(&mut document, rule);
        }
    }
    document.finish()
}

fn write_rule(document: &mut Document, rule: &NotificationRule) {
    let (outer, arn) = elements(rule.form);
    document.open(outer);
    document.text("Id", &rule.id);
    document.text(arn, &rule.arn);
    for event in &rule.events {
        document.text("Event", event.as_str());
    }
    if !rule.filters.is_empty() {
        document.literal("<Filter><S3Key>");
        for (name, value) in &rule.filters {
            document.open("FilterRule");
            document.text("Name", name);
            document.text("Value", value);
            document.close("FilterRule");
        }
        document.literal("</S3Key></Filter>");
    }
    document.close(outer);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    fn read(inner: &str) -> Result<Notifications, ErrorCode> {
        read_notifications(format!("<{ROOT}>{inner}</{ROOT}>").as_bytes()).map_err(|it| it.code)
    }

    /// Builds a `QueueConfiguration`. `filters` has the form `prefix=a/ suffix=.jpg`.
    fn queue(target: &str, event: &str, filters: &str) -> String {
        let filter = |text: &str| {
            let (name, value) = text.split_once('=').unwrap();
            format!("<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>")
        };
        let filters: String = filters.split_whitespace().map(filter).collect();
        format!(
            "<QueueConfiguration><Queue>arn:aws:sqs:::{target}</Queue><Event>s3:{event}</Event>\
             <Filter><S3Key>{filters}</S3Key></Filter></QueueConfiguration>"
        )
    }

    #[test]
    fn what_is_written_is_read() {
        let all = read(&format!(
            "<TopicConfiguration><Id>a&amp;b</Id><Topic>arn:aws:sns:::t</Topic><Event>s3:ObjectRemoved:*</Event>\
             </TopicConfiguration>{}<CloudFunctionConfiguration><CloudFunction>arn:aws:lambda:::function:f</CloudFunction>\
             <Event>s3:ObjectTagging:Put</Event></CloudFunctionConfiguration>",
            queue("q", "ObjectCreated:*", "Prefix=a&lt; suffix=.jpg")
        ))
        .unwrap();
        assert_eq!(Vec::from_iter(all.targets()), ["f", "q", "t"]);
        let selects = |name, key| all.rules[1].select_by(name, key, Dialect::Aws).is_some();
        assert!(selects("s3:ObjectCreated:Copy", "a<b.jpg"));
        assert!(!selects("s3:ObjectCreated:Copy", "a<b.png"));
        assert!(!selects("s3:ObjectCreated:Copy", "b.jpg"));
        assert!(!selects("s3:ObjectRemoved:Delete", "a<b.jpg"));
        let written = write_notifications(&all);
        assert_eq!(read_notifications(written.as_bytes()).unwrap(), all);
    }

    #[test]
    fn rules_overlap_if_they_could_send_an_event_to_a_target_twice() {
        let first = queue("q", "ObjectCreated:*", "prefix=img/ suffix=.jpg");
        for (target, event, filters, overlaps) in [
            ("q", "ObjectCreated:Put", "", true),
            ("q", "ObjectCreated:*", "prefix=img/a suffix=g", true),
            ("q", "ObjectCreated:*", "prefix=img/ suffix=.png", false),
            ("q", "ObjectCreated:*", "prefix=log/", false),
            ("q", "ObjectRemoved:*", "", false),
            ("other", "ObjectCreated:*", "", false),
        ] {
            let both = read(&format!("{first}{}", queue(target, event, filters)));
            let expected = overlaps.then_some(ErrorCode::InvalidArgument);
            assert_eq!(both.err(), expected, "{target} {event} {filters}");
        }
    }

    #[test]
    fn the_rules_of_mc_may_overlap_and_name_reads_but_not_repeat() {
        let minio = |event, filters| {
            queue("q", event, filters).replace("arn:aws:sqs:::q", "arn:minio:sqs::q:webhook")
        };
        let all = minio("ObjectCreated:*</Event><Event>s3:ObjectAccessed:*", "");
        assert!(read(&(all.clone() + &minio("ObjectCreated:*", "prefix=a/"))).is_ok());
        assert!(read(&minio("ObjectAccessed:*", "")).is_err());
        let twice = read_notifications(format!("<{ROOT}>{all}{all}</{ROOT}>").as_bytes());
        assert_eq!(twice.unwrap_err().message, REPEATED);
    }

    #[test]
    fn bad_rules_get_the_errors_of_s3() {
        let good = queue("q", "ObjectCreated:*", "");
        let named =
            |target| queue(target, "ObjectCreated:*", "").replace("<Queue>", "<Id>a</Id><Queue>");

        for invalid in [
            queue("q", "ObjectCreated:Nothing", ""),
            queue("q", "ObjectAccessed:*", ""),
            queue("q:r", "ObjectCreated:*", ""),
            queue("q", "ObjectCreated:*", "infix=a"),
            queue("q", "ObjectCreated:*", "prefix=a Prefix=b"),
            queue(
                "q",
                "ObjectCreated:*",
                &format!("prefix={}", "a".repeat(1025)),
            ),
            named("q") + &named("r"),
            (0..=RULES_MAX)
                .map(|n| queue(&n.to_string(), "ObjectCreated:*", ""))
                .collect(),
        ] {
            assert_eq!(
                read(&invalid),
                Err(ErrorCode::InvalidArgument),
                "{invalid:.200}"
            );
        }

        for malformed in [
            "<QueueConfiguration/>",
            "<Other/>",
            &good.replace("Queue>", "Topic>"),
            &good.replace("<Event>s3:ObjectCreated:*</Event>", ""),
        ] {
            assert_eq!(read(malformed), Err(ErrorCode::MalformedXML), "{malformed}");
        }
        assert_eq!(
            read("<EventBridgeConfiguration/>"),
            Err(ErrorCode::NotImplemented)
        );
    }
}
