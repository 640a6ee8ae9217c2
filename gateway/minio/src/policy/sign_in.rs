//! Translates the denials that keep a person from signing in with a token.
//!
//! MinIO checks them with no condition key but the duration that the client asks for. A denial of longer durations caps sessions.

use super::conditions::holds_without_value;
use super::document::{Conditions, Statement, strings};
use ringfort_access::sts::{DURATION_KEY, SIGN_IN_ACTION};
use ringfort_policy::matches_wildcards;
use serde_json::{Value, json};

/// The statement for signing in, if this `Deny` can stop that.
pub(super) fn translate(denial: &Statement) -> Option<Value> {
    let matches = |pattern: &String| matches_wildcards(pattern, SIGN_IN_ACTION);
    let is_named = denial.action.is_empty() || denial.action.iter().any(matches);
    if !is_named || denial.not_action.iter().any(matches) {
        return None;
    }

    let mut conditions = Conditions::new();
    for (operator, keys) in denial.condition.iter().flatten() {
        for (key, values) in keys {
            let values = strings(values);
            if key == DURATION_KEY {
                conditions.insert(operator.clone(), [(key.clone(), values)].into());
            } else if !holds_without_value(operator, &values) {
                return None;
            }
        }
    }
    let mut statement = json!({"Effect": "Deny", "Action": SIGN_IN_ACTION, "Resource": "*"});
    if !conditions.is_empty() {
        statement["Condition"] = json!(conditions);
    }
    Some(statement)
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{Holder, Reading, Translation};
    use ringfort_policy::{Context, Policy, Request, Verdict};

    /// Whether the denial stops signing in without a duration, signing in for an hour, and listing users.
    fn stops(mut denial: Value) -> [bool; 3] {
        denial["Effect"] = json!("Deny");
        let written = json!({"Statement": [denial]});
        let translation = Translation::new(
            &written,
            Holder::Identity,
            Reading::default(),
            "p",
            &mut Vec::new(),
        );
        let policy = Policy::parse_of_identity(&translation.document()).unwrap();
        let (none, hour) = (
            Context::default(),
            Context::default().with(DURATION_KEY, "3600"),
        );
        [
            (SIGN_IN_ACTION, &none),
            (SIGN_IN_ACTION, &hour),
            ("iam:ListUsers", &none),
        ]
        .map(|(action, context)| {
            let request = Request {
                caller: None,
                action,
                resource: "arn:aws:iam::root:user/ann",
                context,
            };
            matches!(policy.judge(&request), Verdict::Denied(_))
        })
    }

    #[test]
    fn a_denial_stops_what_it_stopped_in_minio() {
        let but_reads = |resource: &str, condition: Value| json!({"NotAction": "s3:GetObject", "Resource": format!("arn:aws:s3:::{resource}"), "Condition": condition});
        let cap = json!({"NumericGreaterThan": {DURATION_KEY: "1000"}});
        let (inside, outside) = (
            json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
            json!({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
        );
        for (denial, expected) in [
            (json!({"Action": SIGN_IN_ACTION}), [true, true, false]),
            (
                json!({"Action": SIGN_IN_ACTION, "Condition": cap}),
                [false, true, false],
            ),
            (
                json!({"Action": "*", "Resource": "arn:aws:s3:::docs"}),
                [true; 3],
            ),
            (
                json!({"Action": "s3:*", "Resource": "arn:aws:s3:::*"}),
                [false; 3],
            ),
            (but_reads("*/*", json!({})), [true; 3]),
            (but_reads("docs/*", json!({})), [false; 3]),
            (but_reads("*", inside), [false, false, true]),
            (but_reads("*", outside), [true; 3]),
        ] {
            assert_eq!(stops(denial.clone()), expected, "{denial}");
        }
    }
}
