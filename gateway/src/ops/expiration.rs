//! The headers that say when lifecycle rules remove an object or an upload.

use super::{RequestContext, put_header};
use http::HeaderMap;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfort_catalog::Bucket;
use ringfort_s3::lifecycle::{LifecycleDay, RuleTarget, ScheduledExpiry};
use ringfort_s3::time::http_date;
use ringfort_types::labels;
use ringfort_types::manifest::Extensions;

impl RequestContext {
    fn day(&self) -> LifecycleDay {
        LifecycleDay::lasting(self.gateway.config().lifecycle_day)
    }

    /// The expiration header for the newest version of the request's key; `None`: no rule expires it.
    pub(super) fn expiration(
        &self,
        bucket: &Bucket,
        (size, labels): (u64, &Extensions),
        made_ms: u64,
    ) -> Option<String> {
        let lifecycle = bucket.lifecycle.as_ref()?;
        let tags = labels::tags(labels);
        let object = RuleTarget {
            key: self.routed.key.as_ref()?.as_str(),
            size,
            tags: Some(&tags),
        };
        lifecycle
            .object_expires(self.day(), object, made_ms)
            .map(expiration_text)
    }

    /// Says when an upload of the request's key is aborted, if a rule does so.
    pub(super) fn put_abort_date(
        &self,
        bucket: &Bucket,
        initiated_ms: u64,
        headers: &mut HeaderMap,
    ) {
        let lifecycle = bucket.lifecycle.as_ref().zip(self.routed.key.as_ref());
        let fate = lifecycle.and_then(|(lifecycle, key)| {
            lifecycle.upload_expires(self.day(), key.as_str(), initiated_ms)
        });
        if let Some(fate) = fate {
            put_header(headers, "x-amz-abort-date", &http_date(fate.at_ms));
            put_header(headers, "x-amz-abort-rule-id", &id_of(fate));
        }
    }
}

/// Says when an object expires.
pub(super) fn put_expiration(expiration: Option<&str>, headers: &mut HeaderMap) {
    if let Some(expiration) = expiration {
        put_header(headers, "x-amz-expiration", expiration);
    }
}

fn expiration_text(fate: ScheduledExpiry<'_>) -> String {
    let date = http_date(fate.at_ms);
    format!(r#"expiry-date="{date}", rule-id="{}""#, id_of(fate))
}

/// The rule's id. Only characters that a header cannot hold are encoded: S3 leaves spaces as they are.
fn id_of(fate: ScheduledExpiry<'_>) -> String {
    const QUOTES: AsciiSet = CONTROLS.add(b'"');
    utf8_percent_encode(&fate.rule.id, &QUOTES).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_s3::lifecycle::{Filter, Rule};

    #[test]
    fn an_expiration_is_told_as_s3_does() {
        let rule = Rule {
            id: "after \"14\" days \u{e9}".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: None,
            abort_days: None,
        };
        let fate = ScheduledExpiry {
            at_ms: 1_356_048_000_000,
            rule: &rule,
        };
        assert_eq!(
            expiration_text(fate),
            r#"expiry-date="Fri, 21 Dec 2012 00:00:00 GMT", rule-id="after %2214%22 days %C3%A9""#
        );
    }
}
