//! How the operators of conditions compare values.

use super::*;

#[test]
fn every_operator_compares_as_aws_says() {
    for (operator, key, wanted, yes, no) in [
        ("StringEquals", "s3:prefix", "a*", "a*", "ab"),
        ("StringNotEquals", "s3:prefix", "a", "A", "a"),
        ("StringEqualsIgnoreCase", "s3:prefix", "ä", "Ä", "a"),
        ("StringNotEqualsIgnoreCase", "s3:prefix", "a", "b", "A"),
        ("StringLike", "s3:prefix", "a?c*", "abcd", "acd"),
        ("StringNotLike", "s3:prefix", "a*", "b", "ab"),
        ("NumericEquals", "s3:max-keys", "10", "10.0", "11"),
        ("NumericNotEquals", "s3:max-keys", "10", "9", "10"),
        ("NumericLessThan", "s3:max-keys", "10", "9", "10"),
        ("NumericLessThanEquals", "s3:max-keys", "10", "10", "11"),
        ("NumericGreaterThan", "s3:max-keys", "10", "11", "10"),
        ("NumericGreaterThanEquals", "s3:max-keys", "10", "10", "x"),
        (
            "DateEquals",
            "aws:CurrentTime",
            "2026-12-24",
            "2026-12-24T01:00:00+01:00",
            "2026-12-24T01:00:00Z",
        ),
        (
            "DateNotEquals",
            "aws:CurrentTime",
            "2026-12-24",
            "2026-12-25T00:00:00Z",
            "2026-12-24T00:00:00Z",
        ),
        (
            "DateEquals",
            "aws:CurrentTime",
            "2026-12",
            "2026-12-01T00:00:00Z",
            "2026-12-24T00:00:00Z",
        ),
        (
            "DateLessThan",
            "aws:CurrentTime",
            "2026-12-24T18:00Z",
            "2026-12-24T17:59:59Z",
            "2026-12-24T18:00:00Z",
        ),
        (
            "DateLessThanEquals",
            "aws:EpochTime",
            "1970-01-02",
            "86400",
            "86401",
        ),
        (
            "DateGreaterThan",
            "aws:CurrentTime",
            "86400",
            "1970-01-02T00:00:00.5Z",
            "1970-01-02T00:00:00Z",
        ),
        (
            "DateGreaterThanEquals",
            "aws:CurrentTime",
            "86400",
            "1970-01-02T00:00:00Z",
            "1970-01-01T00:00:00Z",
        ),
        ("Bool", "aws:SecureTransport", "True", "true", "false"),
        ("BinaryEquals", "s3:prefix", "YWI=", "ab", "YWI="),
        (
            "IpAddress",
            "aws:SourceIp",
            "10.1.0.0/16",
            "10.1.255.1",
            "10.2.0.1",
        ),
        (
            "IpAddress",
            "aws:SourceIp",
            "10.1.0.1",
            "::ffff:10.1.0.1",
            "10.1.0.2",
        ),
        (
            "IpAddress",
            "aws:SourceIp",
            "2001:db8::/32",
            "2001:db8:1::1",
            "2001:db9::1",
        ),
        (
            "NotIpAddress",
            "aws:SourceIp",
            "0.0.0.0/0",
            "::1",
            "1.2.3.4",
        ),
        (
            "ArnEquals",
            "aws:PrincipalArn",
            "arn:aws:iam::*:user/b*",
            "arn:aws:iam::a:user/b:c",
            "arn:aws:iam::a:b:user/bc",
        ),
        (
            "ArnNotLike",
            "aws:PrincipalArn",
            "arn:aws:iam::a:*",
            "arn:aws:iam::b:root",
            "arn:aws:iam::a:root",
        ),
    ] {
        let condition = format!("\"{operator}\": {{\"{key}\": \"{wanted}\"}}");
        assert!(holds(&condition, &[(key, yes)]), "{condition} {yes}");
        assert!(!holds(&condition, &[(key, no)]), "{condition} {no}");
        // Without the key, only a negation is true.
        let is_negation = operator.contains("Not");
        assert_eq!(holds(&condition, &[]), is_negation, "{condition}");
        let if_exists = condition.replacen("\": {", "IfExists\": {", 1);
        assert!(
            holds(&if_exists, &[]) && !holds(&if_exists, &[(key, no)]),
            "{if_exists}"
        );
    }
}

#[test]
fn conditions_and_keys_must_all_hold_and_one_value_suffices() {
    let both = r#""StringEquals": {"s3:prefix": ["a", "b"], "s3:delimiter": "/"}, "Null": {"aws:username": true}"#;
    assert!(holds(both, &[("S3:Prefix", "b"), ("s3:delimiter", "/")]));
    assert!(!holds(both, &[("s3:prefix", "c"), ("s3:delimiter", "/")]));
    assert!(!holds(both, &[("s3:prefix", "a")]));
    assert!(!holds(
        both,
        &[
            ("s3:prefix", "b"),
            ("s3:delimiter", "/"),
            ("aws:username", "x")
        ]
    ));
    assert!(holds(
        r#""Null": {"aws:username": "false"}"#,
        &[("aws:username", "x")]
    ));
    let neither = r#""StringNotEquals": {"s3:prefix": ["a", "b"]}"#;
    assert!(holds(neither, &[("s3:prefix", "c")]) && !holds(neither, &[("s3:prefix", "b")]));
}

#[test]
fn several_values_pass_together_or_one_of_them() {
    let key = "s3:RequestObjectTagKeys";
    let condition =
        |set: &str, operator: &str| format!("\"{set}:{operator}\": {{\"{key}\": [\"a\", \"b\"]}}");
    let (all, any) = (
        condition("ForAllValues", "StringEquals"),
        condition("ForAnyValue", "StringEquals"),
    );
    assert!(holds(&all, &[(key, "a"), (key, "b")]) && holds(&any, &[(key, "a"), (key, "c")]));
    assert!(!holds(&all, &[(key, "a"), (key, "c")]) && !holds(&any, &[(key, "c")]));
    assert!(holds(&all, &[]) && !holds(&any, &[]));
    let (all, any) = (
        condition("ForAllValues", "StringNotEquals"),
        condition("ForAnyValue", "StringNotEquals"),
    );
    assert!(!holds(&all, &[(key, "a"), (key, "c")]) && holds(&any, &[(key, "a"), (key, "c")]));
    assert!(!holds(&any, &[]));
}

/// "Conditions with multiple context keys or values" in AWS's guide: an empty text is a null data set.
#[test]
fn for_all_values_takes_an_empty_text_for_no_value() {
    let home = |set: &str| format!("\"{set}StringLike\": {{\"s3:prefix\": \"home/*\"}}");
    assert!(holds(&home("ForAllValues:"), &[("s3:prefix", "")]));
    assert!(!holds(&home("ForAnyValue:"), &[("s3:prefix", "")]));
    assert!(!holds(&home(""), &[("s3:prefix", "")]));
}

/// "Null with qualifier" among the checks of AWS's Access Analyzer.
#[test]
fn null_with_a_set_operator_always_says_the_same() {
    for wanted in ["true", "false"] {
        let null = |set: &str| format!("\"{set}:Null\": {{\"s3:prefix\": \"{wanted}\"}}");
        for values in [&[][..], &[("s3:prefix", "a")]] {
            assert!(holds(&null("ForAllValues"), values));
            assert!(!holds(&null("ForAnyValue"), values));
        }
    }
}

#[test]
fn a_denial_of_a_kms_key_by_its_arn_covers_its_bare_name() {
    let key = "s3:x-amz-server-side-encryption-aws-kms-key-id";
    for operator in ["StringEquals", "StringLike", "ArnEquals"] {
        let condition = format!(
            r#""Condition": {{"{operator}": {{"{key}": "arn:aws:kms:eu-west-1:111122223333:key/payroll"}}}}"#
        );
        let policy = policy(&statement("Deny", &condition));
        for (name, is_denied) in [("payroll", true), ("payroll-2", false)] {
            let mut context = Context::default();
            context.add_spelled(key, name, vec![name.to_owned()]);
            let verdict = judge(&policy, Some(ME), "s3:PutObject", "/k", &context);
            assert_eq!(verdict != Verdict::Silent, is_denied, "{operator} {name}");
        }
    }
}

fn from_unknown_address() -> Context {
    // The address that the connection has must not count.
    let mut context = Context::default().with("aws:SourceIp", "10.0.0.1");
    context.mark_unknown(&["aws:sourceip"]);
    context.with("aws:Referer", "10.0.0.1")
}

#[test]
fn an_unknown_address_satisfies_no_allow_and_every_deny() {
    let context = from_unknown_address();
    let mut conditions = Vec::new();
    for set in ["", "ForAllValues:", "ForAnyValue:"] {
        for value in ["true", "false"] {
            conditions.push(format!(r#""{set}Null": {{"aws:SourceIp": "{value}"}}"#));
        }
        for operator in ["IpAddress", "NotIpAddress", "StringLike", "StringNotEquals"] {
            for (end, value) in [
                ("", "10.0.0.1"),
                ("IfExists", "10.0.0.1"),
                ("", "192.0.2.1"),
            ] {
                conditions.push(format!(
                    r#""{set}{operator}{end}": {{"AWS:sourceip": "{value}"}}"#
                ));
            }
        }
    }
    for operator in ["StringEquals", "StringNotEquals", "StringLike"] {
        for variable in ["${aws:SourceIp}", "${aws:SourceIp, '10.0.0.1'}"] {
            conditions.push(format!(r#""{operator}": {{"aws:Referer": "{variable}"}}"#));
        }
    }
    for condition in conditions {
        let more = format!(r#""Condition": {{{condition}}}"#);
        for (effect, expected) in [("Allow", Verdict::Silent), ("Deny", Verdict::Denied(0))] {
            let policy = policy(&statement(effect, &more));
            let verdict = judge(&policy, None, "s3:GetObject", "/a", &context);
            assert_eq!(verdict, expected, "{effect} {condition}");
        }
    }
}

#[test]
fn an_unknown_address_in_a_resource_could_be_any() {
    let context = from_unknown_address();
    for variable in ["${aws:SourceIp}", "${aws:SourceIp, '10.0.0.1'}"] {
        for (effect, element, applies_inside, applies_outside) in [
            ("Allow", "Resource", false, false),
            ("Allow", "NotResource", false, true),
            ("Deny", "Resource", true, false),
            ("Deny", "NotResource", true, true),
        ] {
            let more = format!(r#""{element}": "arn:aws:s3:::photos/by/{variable}/*""#);
            let policy = policy(&statement(effect, &more));
            let applies =
                |key| judge(&policy, None, "s3:GetObject", key, &context) != Verdict::Silent;
            for key in ["/by/10.0.0.1/a", "/by/192.0.2.1/a"] {
                assert_eq!(applies(key), applies_inside, "{effect} {more} {key}");
            }
            assert_eq!(applies("/other"), applies_outside, "{effect} {more}");
        }
    }
}

#[test]
fn a_given_value_replaces_an_unknown_one() {
    let mut context = from_unknown_address();
    context.remove("aws:SourceIp");
    context.add("aws:SourceIp", "10.0.0.2");
    let more = r#""Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}"#;
    let verdict = judge(
        &policy(&statement("Allow", more)),
        None,
        "s3:GetObject",
        "/a",
        &context,
    );
    assert_ne!(verdict, Verdict::Silent);
}
