//! Policies that are refused, and what the error says.

use super::*;

#[test]
fn a_policy_is_refused_with_the_place_of_the_mistake() {
    let with = |more: &str| format!("{{\n\"Statement\":\n {}}}", statement("Allow", more));
    for (text, wanted) in [
        ("", "line 1, column 1: a policy must begin with"),
        ("\u{feff}{}", "byte order mark"),
        ("{}", "line 1, column 1: Statement is missing"),
        (
            r#"{"Version": "2013-01-01", "Statement": []}"#,
            "column 13: Version must be",
        ),
        (r#"{"Statement": []}"#, "at least one statement"),
        (r#"{"Statement": [7]}"#, "column 16: expected a JSON object"),
        (
            r#"{"Statement": {"Effect": "allow"}}"#,
            "column 26: Effect must be",
        ),
        (&with(r#""Resources": 1"#), "line 3"),
        (
            &with(r#""Action": "s3:GetObjct""#),
            "no action \"s3:GetObjct\"",
        ),
        (&with(r#""Action": "ec2:*""#), "no action"),
        (&with(r#""Action": []"#), "this list is empty"),
        (
            &with(r#""Action": "s3:*", "NotAction": "s3:*""#),
            "mutually exclusive",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::other/*""#),
            "not a resource of this bucket",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::photo""#),
            "not a resource of this bucket",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::photos2/*""#),
            "not a resource of this bucket",
        ),
        (
            &with(r#""NotPrincipal": {"AWS": "alice"}"#),
            "needs the effect Deny",
        ),
        (
            &with(r#""Principal": {"AWS": "arn:aws:iam::*:root"}"#),
            "not a valid principal",
        ),
        (
            &with(r#""Principal": {"aws": "*"}"#),
            "not a principal type",
        ),
        (&with(r#""Principal": "alice""#), "a principal must be"),
        (
            &with(r#""Condition": {"StringEqual": {"s3:prefix": "a"}}"#),
            "no condition operator",
        ),
        (
            &with(r#""Condition": {"NullIfExists": {"s3:prefix": "true"}}"#),
            "no condition operator",
        ),
        (
            &with(r#""Condition": {"StringEquals": {"s3:prefx": "a"}}"#),
            "no condition key",
        ),
        (
            &with(r#""Condition": {"NumericEquals": {"s3:max-keys": "ten"}}"#),
            "is not a number",
        ),
        (
            &with(r#""Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/33"}}"#),
            "is not an address",
        ),
        (
            &with(r#""Condition": {"DateLessThan": {"aws:CurrentTime": "tomorrow"}}"#),
            "is not a date",
        ),
        (
            &with(r#""Condition": {"Bool": {"aws:SecureTransport": "no"}}"#),
            "is not true or false",
        ),
        // The names of condition keys are not case-sensitive.
        (
            &with(r#""Condition": {"StringEquals": {"s3:prefix": "a", "S3:Prefix": "b"}}"#),
            "appears twice",
        ),
        (
            &with(r#""Principal": {"Service": "*"}"#),
            "cannot contain wildcards or variables",
        ),
        (
            &with(r#""Principal": {"AWS": "arn:aws:iam::alice:user/${aws:username}"}"#),
            "cannot contain wildcards or variables",
        ),
        (
            &with(r#""Resource": "arn:aws:*:::photos/*""#),
            "service cannot contain a wildcard",
        ),
    ] {
        let refused = refused(text);
        assert!(refused.contains(wanted), "{refused}: {text}");
    }
    let long = format!("{{{}}}", " ".repeat(POLICY_BYTES_MAX));
    assert!(refused(&long).contains("at most 20480 bytes"));
}

/// "Where you can use policy variables" in AWS's guide: after the fifth colon of a resource, and in texts and ARNs of conditions.
#[test]
fn variables_are_refused_where_they_cannot_stand() {
    for (more, wanted) in [
        (
            r#""Resource": "arn:${aws:username}:s3:::photos/*""#,
            "after the fifth colon",
        ),
        (
            r#""Resource": "arn:aws:s3:::photos/${ aws:username}""#,
            "not a valid variable",
        ),
        (
            r#""Condition": {"Bool": {"aws:SecureTransport": "${aws:PrincipalTag/tls, 'true'}"}}"#,
            "is not true or false",
        ),
        (
            r#""Condition": {"NumericLessThan": {"s3:max-keys": "${aws:PrincipalTag/most}"}}"#,
            "is not a number",
        ),
    ] {
        let statement = statement("Allow", more);
        let text = format!(r#"{{"Version": "2012-10-17", "Statement": {statement}}}"#);
        let refused = refused(&text);
        assert!(refused.contains(wanted), "{refused}: {text}");
    }
}
