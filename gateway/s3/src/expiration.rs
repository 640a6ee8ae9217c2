//! Formats the response headers, such as `x-amz-expiration`, that tell a client when a lifecycle rule will take effect.

use crate::lifecycle::ScheduledExpiry;
use crate::time::http_date;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The value of `x-amz-expiration`.
pub fn expiration_text(expiry: ScheduledExpiry<'_>) -> String {
    let date = http_date(expiry.at_ms);
    format!(
        r#"expiry-date="{date}", rule-id="{}""#,
        rule_id_text(expiry)
    )
}

/// Returns the rule's id for use in a header. Only quotes and characters that a header cannot hold are percent-encoded. Spaces
/// stay as they are, as in S3.
pub fn rule_id_text(expiry: ScheduledExpiry<'_>) -> String {
    const QUOTES: AsciiSet = CONTROLS.add(b'"');
    utf8_percent_encode(&expiry.rule.id, &QUOTES).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::{Filter, Rule};

    #[test]
    fn an_expiration_is_told_as_s3_does() {
        let rule = Rule {
            id: "after \"14\" days \u{e9}".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: None,
            abort_days: None,
            transitions: Vec::new(),
        };
        let expiry = ScheduledExpiry {
            at_ms: 1_356_048_000_000,
            rule: &rule,
        };
        assert_eq!(
            expiration_text(expiry),
            r#"expiry-date="Fri, 21 Dec 2012 00:00:00 GMT", rule-id="after %2214%22 days %C3%A9""#
        );
    }
}
