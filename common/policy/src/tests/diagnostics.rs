//! Policies that load, but are unsafe or suspicious.

use super::*;

#[test]
fn a_denied_action_must_fit_a_resource() {
    for (actions, resource, fits) in [
        (&["s3:DeleteObject"][..], "photos", false),
        (&["s3:DeleteObject"], "photos/", false),
        (&["s3:AbortMultipartUpload"], "photos", false),
        (&["s3:GetObject*"], "photos", false),
        (&["s3:ListBucket"], "photos/*", false),
        (&["s3:ListBucket"], "*/*", false),
        (&["s3:PutBucketObjectLockConfiguration"], "photos/*", false),
        (&["s3:GetObject", "s3:ListBucket"], "photos/*", false),
        (&["s3:GetObject", "s3:ListBucket"], "photos*", true),
        (&["s3:GetObject", "s3:ListBucket"], "${aws:username}", true),
        (&["s3:DeleteObject"], "photos/a", true),
        (&["s3:Delete*"], "photos", true),
        (&["s3:*"], "photos/*", true),
    ] {
        let more = format!(r#""Action": {actions:?}, "Resource": "arn:aws:s3:::{resource}""#);
        let is_safe = |effect| {
            policy(&statement(effect, &more))
                .diagnostics
                .unsafe_statement
                .is_none()
        };
        assert_eq!(is_safe("Deny"), fits, "{more}");
        assert!(is_safe("Allow"), "{more}");
    }
}

#[test]
fn a_denial_is_dead_only_if_no_action_has_the_key_that_it_needs() {
    let parsed = |effect, actions: &[&str], operator: &str, key: &str| {
        let more =
            format!(r#""Action": {actions:?}, "Condition": {{"{operator}": {{"{key}": "a"}}}}"#);
        policy(&statement(effect, &more))
    };
    // How many of the actions have the key.
    for (actions, key, fitting) in [
        (&["s3:GetObject"][..], "s3:prefix", 0),
        (&["s3:Get*"], "S3:Prefix", 0),
        (&["s3:ListBucket", "s3:GetObject"], "s3:prefix", 1),
        (&["s3:DeleteObject"], "s3:VersionId", 0),
        (
            &["s3:DeleteObject", "s3:DeleteObjectVersion"],
            "s3:VersionId",
            1,
        ),
        (&["s3:GetObject"], "s3:RequestObjectTag/a", 0),
        (&["s3:ListBucket"], "s3:ExistingObjectTag/a", 0),
        (&["s3:GetObject"], "s3:x-amz-server-side-encryption", 0),
        (
            &["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject"],
            "s3:x-amz-copy-source",
            3,
        ),
        (&["s3:List*"], "s3:prefix", 1),
        (&["s3:*"], "s3:prefix", 1),
        (&["s3:PutObject", "s3:PutObjectAcl"], "s3:x-amz-acl", 2),
        (&["s3:DeleteObject"], "s3:ExistingObjectTag/a", 1),
        (&["s3:GetObject"], "s3:authType", 1),
        (&["s3:GetObject"], "aws:Referer", 1),
        (&["s3:GetObjectVersionTorrent"], "s3:VersionId", 1),
    ] {
        for (effect, operator, is_dead) in [
            ("Deny", "StringLike", fitting == 0),
            ("Deny", "StringNotLike", false),
            ("Allow", "StringEqualsIfExists", false),
            ("Allow", "StringLike", false),
        ] {
            let parsed = parsed(effect, actions, operator, key);
            assert_eq!(
                (
                    parsed.new_dead_denial(None).is_some(),
                    !parsed.diagnostics.warnings.is_empty()
                ),
                (is_dead, !is_dead && fitting < actions.len()),
                "{effect} {actions:?} {operator} {key}"
            );
            // Imports check only this.
            assert_eq!(parsed.diagnostics.unsafe_statement, None);
        }
    }
}

#[test]
fn a_stored_dead_denial_may_stay_in_any_spelling() {
    let dead = |sid: &str, actions: [&str; 2], prefixes: [&str; 2]| {
        let more = format!(
            r#""Sid": "{sid}", "Action": {actions:?}, "Condition": {{"StringLike": {{"s3:prefix": {prefixes:?}}}}}"#
        );
        statement("Deny", &more)
    };
    let (get, put) = ("s3:GetObject", "s3:PutObject");
    let stored = policy(&dead("Old", [get, put], ["a", "b"]));
    let sorted = dead("", [put, get], ["b", "a"]);
    let edited = policy(&format!("{},\n{sorted}", statement("Allow", "")));
    assert!(edited.new_dead_denial(None).is_some());
    assert_eq!(edited.new_dead_denial(Some(&stored)), None);
    let another = dead("Old", [get, put], ["a", "c"]);
    let extended = policy(&format!("{sorted},\n{another}"));
    assert_eq!(extended.new_dead_denial(Some(&stored)).unwrap().line, 2);
}

#[test]
fn published_names_load() {
    assert_eq!(
        policy(&statement("Deny", "")).diagnostics,
        Diagnostics::default()
    );
    for more in [
        r#""Condition": {"NumericLessThan": {"s3:TlsVersion": 1.2}}"#,
        r#""Condition": {"StringEquals": {"s3:AccessPointTag/a": "b"}}"#,
        r#""Condition": {"StringEquals": {"idp.example:8443/realm:sub": "ann"}}"#,
        r#""Action": "s3:ListenBucketNotification""#,
    ] {
        assert_eq!(
            policy(&statement("Deny", more)).statements.len(),
            1,
            "{more}"
        );
    }
    for (more, advice) in [
        (r#""Action": "s3:Describe*", "Resource": "*""#, None),
        (r#""Action": ["admin:*", "kms:*"]"#, None),
        (
            r#""Action": "s3:HeadBucket", "Resource": "*""#,
            Some("s3:ListBucket"),
        ),
    ] {
        let text = format!(r#"{{"Statement": {{"Effect": "Allow", {more}}}}}"#);
        let found = Policy::parse_of_identity(&text).unwrap().diagnostics;
        let last_word = found
            .warnings
            .first()
            .and_then(|it| it.message.rsplit(' ').next());
        assert_eq!(last_word, advice);
    }
}

#[test]
fn trust_in_github_must_name_repositories() {
    let github = "token.actions.githubusercontent.com";
    for (operator, claim, value, is_safe) in [
        ("StringEquals", "aud", "ringfort", false),
        ("StringLike", "sub", "*", false),
        ("StringNotLike", "sub", "repo:a/*", false),
        ("StringLike", "sub", "repo:a/*", true),
        ("StringEquals", "repository_id", "7", true),
    ] {
        let text = format!(
            r#"{{"Statement": {{"Effect": "Allow", "Principal": {{"Federated": "{github}"}}, "Action": "sts:*",
                "Condition": {{"{operator}": {{"{github}:{claim}": "{value}"}}}}}}}}"#
        );
        let found = Policy::parse_trust(&text).unwrap().diagnostics;
        assert_eq!(found.unsafe_statement.is_none(), is_safe, "{text}");
    }
}

#[test]
fn an_identitys_denial_that_cannot_match_gets_a_warning() {
    let warns = |version: &str, action: &str, resource: &str, more: &str| {
        let text = format!(
            r#"{{"Version": "{version}-10-17", "Statement": {{"Effect": "Deny", "Action": "{action}", "Resource": "{resource}" {more}}}}}"#
        );
        let diagnostics = Policy::parse_of_identity(&text).unwrap().diagnostics;
        assert_eq!(diagnostics.unsafe_statement, None);
        !diagnostics.warnings.is_empty()
    };
    for (action, resource, expected) in [
        ("s3:DeleteObject", "s3:::a/*, arn:aws:s3:::b/*", true),
        ("s3:DeleteObject", "s3:::a/k - arn:aws:s3:::b/k", true),
        ("s3:DeleteObject", "s3:::app", true),
        ("s3:DeleteObject", "s3:::app/", true),
        ("s3:DeleteObject", "s3:::App/*", true),
        ("s3:DeleteObject", "s3:::/app/*", true),
        ("s3:DeleteObject", "s3::app/*", true),
        ("s3:DeleteBucket", "s3:::app/*", true),
        ("s3:DeleteObject", "s3:::app/Smith, Ann", false),
        ("s3:DeleteObject", "s3:::app*", false),
        ("s3:DeleteObject", "s3:*", false),
        ("s3:DeleteBucket", "s3:::${aws:username}", false),
        ("s3:ForceDeleteBucket", "s3:::app", false),
        ("s3:*", "s3:::app", false),
        ("*", "iam::*:user/ann", false),
        ("iam:*", "iam::*:user/ann", false),
    ] {
        let arn = format!("arn:aws:{resource}");
        assert_eq!(warns("2012", action, &arn, ""), expected, "{action} {arn}");
    }
    assert!(warns("2008", "*", "arn:aws:s3:::a/${aws:username}", ""));
    let under = |prefix| format!(r#", "Condition": {{"StringLike": {{"s3:prefix": "{prefix}"}}}}"#);
    assert!(warns("2012", "s3:GetObject", "*", &under("a/*")));
    assert!(warns("2012", "s3:ListBucket", "*", &under("a/*, b/*")));
    assert!(!warns("2012", "s3:ListBucket", "*", &under("a/*")));
}
