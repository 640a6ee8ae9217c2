//! Policies as people write them, and what they say of requests.

mod conditions;
mod diagnostics;
mod identities;
mod refusals;
mod roles;

use super::*;

const ME: Caller<'_> = Caller {
    account: "alice",
    id: None,
    who: Who::User("backup"),
};

fn policy(statements: &str) -> Policy {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    Policy::parse(&text, "photos").unwrap_or_else(|error| panic!("{error} in {text}"))
}

/// A statement for everyone and everything, but for what is given.
fn statement(effect: &str, more: &str) -> String {
    let mut all = String::new();
    for (name, other, value) in [
        ("Principal", "NotPrincipal", "\"*\""),
        ("Action", "NotAction", "\"s3:*\""),
        (
            "Resource",
            "NotResource",
            "[\"arn:aws:s3:::photos\", \"arn:aws:s3:::photos/*\"]",
        ),
    ] {
        if !more.contains(&format!("{name}\":")) && !more.contains(other) {
            all.push_str(&format!(", \"{name}\": {value}"));
        }
    }
    let more = if more.is_empty() {
        String::new()
    } else {
        format!(", {more}")
    };
    format!("{{\"Effect\": \"{effect}\"{all}{more}}}")
}

fn judge(
    policy: &Policy,
    caller: Option<Caller<'_>>,
    action: &str,
    key: &str,
    context: &Context,
) -> Verdict {
    policy.judge(&Request {
        caller,
        action,
        resource: &format!("arn:aws:s3:::photos{key}"),
        context,
    })
}

fn allows(more: &str, caller: Option<Caller<'_>>, action: &str, key: &str) -> bool {
    let policy = policy(&statement("Allow", more));
    judge(&policy, caller, action, key, &Context::default()) != Verdict::Silent
}

/// Whether a condition holds for a request with these values.
fn holds(condition: &str, values: &[(&str, &str)]) -> bool {
    let mut context = Context::default();
    for (key, value) in values {
        context.add(key, *value);
    }
    let policy = policy(&statement(
        "Allow",
        &format!("\"Condition\": {{{condition}}}"),
    ));
    judge(&policy, None, "s3:GetObject", "/a", &context) != Verdict::Silent
}

fn refused(text: &str) -> String {
    Policy::parse(text, "photos").unwrap_err().to_string()
}

#[test]
fn a_denial_counts_before_everything_and_a_decision_names_its_statement() {
    let policy = policy(&format!(
        "{}, {}, {}",
        statement("Allow", r#""Sid": "Read", "Action": "s3:GetObject""#),
        statement("Deny", r#""Resource": "arn:aws:s3:::photos/secret/*""#),
        statement(
            "Allow",
            r#""Principal": {"AWS": "arn:aws:iam::alice:user/backup"}, "Action": "s3:Get*""#
        ),
    ));
    let none = Context::default();
    let judge = |caller, action, key| judge(&policy, caller, action, key, &none);
    assert_eq!(
        judge(None, "s3:GetObject", "/a"),
        Verdict::Allowed(0, Grant::Everyone)
    );
    assert_eq!(
        judge(Some(ME), "s3:GetObject", "/a"),
        Verdict::Allowed(2, Grant::User)
    );
    assert_eq!(
        judge(Some(ME), "s3:GetObject", "/secret/a"),
        Verdict::Denied(1)
    );
    assert_eq!(judge(None, "s3:PutObject", "/a"), Verdict::Silent);
    assert_eq!(policy.statements[0].sid.as_deref(), Some("Read"));
}

#[test]
fn a_principal_is_everyone_an_account_or_a_user() {
    let other = Caller {
        account: "bob",
        id: None,
        who: Who::User("backup"),
    };
    let may = |principal: &str, caller| {
        allows(
            &format!("\"Principal\": {principal}"),
            caller,
            "s3:GetObject",
            "/a",
        )
    };
    for everyone in ["\"*\"", r#"{"AWS": "*"}"#, r#"{"AWS": ["bob", "*"]}"#] {
        assert!(may(everyone, None) && may(everyone, Some(ME)), "{everyone}");
    }
    for mine in [
        r#"{"AWS": "alice"}"#,
        r#"{"AWS": "arn:aws:iam::alice:root"}"#,
        r#"{"AWS": ["arn:aws:iam::alice:user/team/backup"]}"#,
        r#"{"CanonicalUser": "alice"}"#,
    ] {
        assert!(
            may(mine, Some(ME)) && !may(mine, Some(other)) && !may(mine, None),
            "{mine}"
        );
    }
    for nobody in [
        r#"{"AWS": "arn:aws:iam::alice:role/backup"}"#,
        r#"{"Service": "logging.s3.amazonaws.com"}"#,
    ] {
        assert!(!may(nobody, Some(ME)) && !may(nobody, None), "{nobody}");
    }
}

#[test]
fn all_but_some_principals_are_denied() {
    let denies = |excepted: &str, caller| {
        let policy = policy(&statement(
            "Deny",
            &format!("\"NotPrincipal\": {{\"AWS\": {excepted}}}"),
        ));
        judge(&policy, caller, "s3:GetObject", "/a", &Context::default()) == Verdict::Denied(0)
    };
    let colleague = Some(Caller {
        account: "alice",
        id: None,
        who: Who::User("web"),
    });
    assert!(!denies(r#""alice""#, Some(ME)) && !denies(r#""alice""#, colleague));
    assert!(denies(r#""alice""#, None) && denies(r#""bob""#, Some(ME)));
    let one = r#"["arn:aws:iam::alice:root", "arn:aws:iam::alice:user/backup"]"#;
    assert!(!denies(one, Some(ME)) && denies(one, colleague));
}

#[test]
fn actions_and_resources_have_wildcards_and_negations() {
    assert!(allows(
        r#""Action": "S3:getobject""#,
        None,
        "s3:GetObject",
        "/a"
    ));
    assert!(allows(
        r#""Action": "s3:Get*Tagging""#,
        None,
        "s3:GetObjectVersionTagging",
        "/a"
    ));
    assert!(!allows(
        r#""Action": ["s3:GetObject"]"#,
        None,
        "s3:GetObjectVersion",
        "/a"
    ));
    assert!(allows(
        r#""NotAction": "s3:Delete*""#,
        None,
        "s3:GetObject",
        "/a"
    ));
    assert!(!allows(
        r#""NotAction": "s3:Delete*""#,
        None,
        "s3:DeleteObject",
        "/a"
    ));
    let objects = r#""Resource": "arn:aws:s3:::photos/*""#;
    assert!(
        allows(objects, None, "s3:GetObject", "/a/b")
            && !allows(objects, None, "s3:ListBucket", "")
    );
    let others = r#""NotResource": "arn:aws:s3:::photos/a*""#;
    assert!(
        allows(others, None, "s3:GetObject", "/b") && !allows(others, None, "s3:GetObject", "/ab")
    );
}

#[test]
fn a_variable_without_a_value_allows_nothing() {
    let home = r#""Resource": "arn:aws:s3:::photos/${aws:username}/*""#;
    let with = Context::default().with("aws:username", "backup");
    let without = Context::default();
    let mine = policy(&statement("Allow", home));
    assert_ne!(
        judge(&mine, Some(ME), "s3:GetObject", "/backup/a", &with),
        Verdict::Silent
    );
    assert_eq!(
        judge(&mine, Some(ME), "s3:GetObject", "/web/a", &with),
        Verdict::Silent
    );
    assert_eq!(
        judge(&mine, None, "s3:GetObject", "//a", &without),
        Verdict::Silent
    );
    let negated = home.replace("Resource", "NotResource");
    let condition = r#""Condition": {"StringNotEquals": {"s3:prefix": "${aws:username}"}}"#;
    for more in [negated.as_str(), condition] {
        let context = without.clone().with("s3:prefix", "a");
        let verdict = |effect| {
            judge(
                &policy(&statement(effect, more)),
                None,
                "s3:GetObject",
                "/a",
                &context,
            )
        };
        assert_eq!(verdict("Allow"), Verdict::Silent, "{more}");
        assert_eq!(verdict("Deny"), Verdict::Denied(0), "{more}");
    }
    // The first version of the language has no variables.
    let old = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "arn:aws:s3:::photos/${aws:username}"}}"#;
    let old = Policy::parse(old, "photos").unwrap();
    assert_ne!(
        judge(&old, None, "s3:GetObject", "/${aws:username}", &with),
        Verdict::Silent
    );
}

#[test]
fn resources_may_have_wildcards_for_the_bucket() {
    for resource in [
        "*",
        "arn:aws:s3:::*",
        "arn:aws:s3:::*/*",
        "arn:aws:s3:::ph*s/a",
        "arn:aws:s3:::photo?/*",
        "arn:aws:s3:::photos?a",
    ] {
        assert!(
            allows(
                &format!("\"Resource\": \"{resource}\""),
                None,
                "s3:GetObject",
                "/a"
            ),
            "{resource}"
        );
    }
}

#[test]
fn a_policy_is_public_unless_it_names_somebody() {
    let is_public = |more: &str| policy(&statement("Allow", more)).is_public();
    let with = |condition: &str| is_public(&format!("\"Condition\": {{{condition}}}"));
    assert!(is_public(""));
    assert!(!with(r#""StringEquals": {"aws:userid": "AIDA1"}"#));
    for anyone in [
        r#""StringEquals": {"aws:userid": ["AIDA1", "anonymous"]}"#,
        r#""StringEqualsIgnoreCase": {"aws:userid": "Anonymous"}"#,
        r#""StringEquals": {"s3:x-amz-server-side-encryption-aws-kms-key-id": "k"}"#,
    ] {
        assert!(with(anyone), "{anyone}");
    }
    assert!(!is_public(r#""Principal": {"AWS": "alice"}"#));
    assert!(!policy(&statement("Deny", "")).is_public());
    assert!(!with(
        r#""IpAddress": {"aws:SourceIp": ["10.0.0.0/8", "2001:db8::/32"]}"#
    ));
    assert!(with(
        r#""IpAddress": {"aws:SourceIp": ["10.0.0.0/8", "0.0.0.0/1"]}"#
    ));
    assert!(with(r#""NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}"#));
    assert!(!with(
        r#""StringEquals": {"aws:PrincipalAccount": "alice"}"#
    ));
    assert!(with(
        r#""StringEqualsIfExists": {"aws:PrincipalAccount": "alice"}"#
    ));
    assert!(with(r#""StringLike": {"aws:PrincipalAccount": "a*"}"#));
    assert!(with(
        r#""StringLike": {"aws:Referer": "https://example.com/"}"#
    ));
}

#[test]
fn tags_of_objects_have_a_case_and_those_of_users_have_none() {
    let tagged = [("s3:ExistingObjectTag/scan", "clean")];
    let scan = r#""StringEquals": {"S3:existingobjecttag/NAME": "clean"}"#;
    assert!(holds(&scan.replace("NAME", "scan"), &tagged));
    assert!(!holds(&scan.replace("NAME", "Scan"), &tagged));
    let variable = r#""StringEquals": {"aws:username": "${s3:RequestObjectTag/NAME}"}"#;
    let sent = [("aws:username", "a"), ("s3:requestObjectTag/Owner", "a")];
    assert!(holds(&variable.replace("NAME", "Owner"), &sent));
    assert!(!holds(&variable.replace("NAME", "owner"), &sent));
    let two = r#""StringEquals": {"s3:RequestObjectTag/a": "x", "s3:RequestObjectTag/A": "y"}"#;
    let sent = [
        ("s3:RequestObjectTag/A", "y"),
        ("s3:RequestObjectTag/a", "x"),
    ];
    assert!(holds(two, &sent));
    let team = r#""StringEquals": {"aws:PrincipalTag/TEAM": "red"}"#;
    assert!(holds(team, &[("aws:PrincipalTag/team", "red")]));
}

#[test]
fn what_a_policy_asks_for_is_known() {
    let asks = |more: &str| policy(&statement("Allow", more)).asks_for("s3:existingobjecttag/");
    assert!(asks(
        r#""Condition": {"StringEquals": {"s3:ExistingObjectTag/a": "b"}}"#
    ));
    assert!(asks(
        r#""Resource": "arn:aws:s3:::photos/${s3:ExistingObjectTag/a}""#
    ));
    assert!(!asks(
        r#""Condition": {"StringEquals": {"s3:RequestObjectTag/a": "b"}}"#
    ));
}

#[test]
fn a_policy_of_an_identity_is_for_whoever_has_it() {
    let read = |text: &str| Policy::parse_of_identity(text);
    let policy = read(
        r#"{"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/${aws:username}/*"},
            {"Effect": "Deny", "Action": ["s3:DeleteObject", "iam:*"], "Resource": "*"},
            {"Effect": "Allow", "Action": ["kms:Decrypt", "s3:ListAccessPoints"], "Resource": "*",
             "Condition": {"StringEquals": {"kms:ViaService": "s3"}}}]}"#,
    )
    .unwrap();
    let context = Context::default().with("aws:username", "backup");
    let judge = |caller, action, key| judge(&policy, caller, action, key, &context);
    assert_eq!(
        judge(Some(ME), "s3:GetObject", "/backup/a"),
        Verdict::Allowed(0, Grant::Everyone)
    );
    assert_eq!(judge(Some(ME), "s3:GetObject", "/other/a"), Verdict::Silent);
    assert_eq!(
        judge(Some(ME), "s3:DeleteObject", "/backup/a"),
        Verdict::Denied(1)
    );
    assert_eq!(judge(Some(ME), "iam:CreateUser", ""), Verdict::Denied(1));
    for (wrong, why) in [
        (
            r#""Principal": "*", "Action": "s3:*", "Resource": "*""#,
            "principals",
        ),
        (r#""Action": "GetObject", "Resource": "*""#, "no action"),
        (r#""Action": "s3:*", "Resource": "photos""#, "ARN"),
        (r#""Action": "s3:*""#, "Resource is missing"),
        (
            r#""Action": "s3:*", "Resource": "*", "Condition": {"Null": {"aws:usrname": "true"}}"#,
            "condition key",
        ),
    ] {
        let text = format!(r#"{{"Statement": {{"Effect": "Allow", {wrong}}}}}"#);
        let error = read(&text).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn an_account_is_meant_by_its_name_and_by_its_number() {
    let number = account_id("alice");
    assert_eq!((number.len(), account_id(&number)), (12, number.clone()));
    assert_ne!(number, account_id("bob"));
    for (principal, is_meant) in [
        (format!("arn:aws:iam::{number}:user/team/backup"), true),
        (format!("arn:aws:iam::{number}:user/other"), false),
        (number.clone(), true),
        (account_id("bob"), false),
    ] {
        let more = format!(r#""Principal": {{"AWS": "{principal}"}}"#);
        assert_eq!(
            allows(&more, Some(ME), "s3:GetObject", "/a"),
            is_meant,
            "{principal}"
        );
    }
}
