//! Policies that are refused, and what the error says.

use super::*;

#[test]
fn a_policy_is_refused_with_the_place_of_the_mistake() {
    let with = |more: &str| format!("{{\n\"Statement\":\n {}}}", statement("Allow", more));
    for (text, wanted) in [
        ("", "line 1, column 1: a policy begins with"),
        ("{}", "line 1, column 1: Statement is missing"),
        (
            r#"{"Version": "2013-01-01", "Statement": []}"#,
            "column 13: a version is",
        ),
        (r#"{"Statement": []}"#, "at least one statement"),
        (r#"{"Statement": [7]}"#, "column 16: an object is expected"),
        (
            r#"{"Statement": {"Effect": "allow"}}"#,
            "column 26: an effect is",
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
            "exclude each other",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::other/*""#),
            "no resource of this bucket",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::photo""#),
            "no resource of this bucket",
        ),
        (
            &with(r#""Resource": "arn:aws:s3:::photos2/*""#),
            "no resource of this bucket",
        ),
        (
            &with(r#""NotPrincipal": {"AWS": "alice"}"#),
            "needs the effect Deny",
        ),
        (
            &with(r#""Principal": {"AWS": "arn:aws:iam::*:root"}"#),
            "no principal",
        ),
        (
            &with(r#""Principal": {"aws": "*"}"#),
            "no kind of principal",
        ),
        (&with(r#""Principal": "alice""#), "a principal is"),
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
            "there twice",
        ),
        (
            &with(r#""Principal": {"Service": "*"}"#),
            "no wildcards and no variables",
        ),
        (
            &with(r#""Principal": {"AWS": "arn:aws:iam::alice:user/${aws:username}"}"#),
            "no wildcards and no variables",
        ),
        (
            &with(r#""Resource": "arn:aws:*:::photos/*""#),
            "no wildcard can stand",
        ),
    ] {
        let refused = refused(text);
        assert!(refused.contains(wanted), "{refused}: {text}");
    }
    let long = format!("{{{}}}", " ".repeat(POLICY_BYTES_MAX));
    assert!(refused(&long).contains("at most 20480 bytes"));
}

/// "Where you can use policy variables" in AWS's guide: behind the fifth colon of a resource, and in texts and ARNs of conditions.
#[test]
fn variables_are_refused_where_they_cannot_stand() {
    for (more, wanted) in [
        (
            r#""Resource": "arn:${aws:username}:s3:::photos/*""#,
            "behind the fifth colon",
        ),
        (
            r#""Resource": "arn:aws:s3:::photos/${ aws:username}""#,
            "no variable",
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
