//! A statement means an identity, however its name is spelled and whoever holds that name later.

use super::*;

#[test]
fn a_bound_principal_follows_its_id_and_a_denial_also_keeps_the_name() {
    for (bound, name, id, is_granted, is_denied) in [
        ("1", "ann", Some("1"), true, true),
        ("1", "renamed", Some("1"), true, true),
        ("1", "ann", Some("2"), false, true),
        ("1", "ann", None, false, true),
        ("1", "bob", Some("2"), false, false),
        ("", "ann", None, true, true),
        ("", "ann", Some("2"), false, true),
        ("", "bob", None, false, false),
    ] {
        let applies = |effect, element| {
            let more = format!(r#""{element}": {{"AWS": "arn:aws:iam::alice:user/ann"}}"#);
            let mut policy = policy(&statement(effect, &more));
            let names = policy.principal_names().into_keys();
            policy.bind(names.map(|name| (name.arn(), bound.to_owned())).collect());
            let caller = Caller {
                who: Who::User(name),
                id,
                ..ME
            };
            judge(
                &policy,
                Some(caller),
                "s3:GetObject",
                "/a",
                &Context::default(),
            ) != Verdict::Silent
        };
        let found = [
            applies("Allow", "Principal"),
            !applies("Deny", "NotPrincipal"),
            applies("Deny", "Principal"),
        ];
        assert_eq!(
            found,
            [is_granted, is_granted, is_denied],
            "{bound} {name} {id:?}"
        );
    }
}

#[test]
fn an_iam_resource_matches_by_the_accounts_name_and_is_denied_in_any_case() {
    for (effect, element, resource, applies) in [
        ("Allow", "Resource", "alice:role/prod", true),
        ("Allow", "Resource", "bob:role/prod", false),
        ("Allow", "Resource", "alice:role/PROD", false),
        ("Allow", "NotResource", "alice:role/PROD", false),
        ("Deny", "Resource", "alice:role/PROD", true),
        ("Deny", "NotResource", "alice:role/prod", false),
    ] {
        let text = format!(
            r#"{{"Statement": {{"Effect": "{effect}", "Action": "*", "{element}": "arn:aws:iam::{resource}"}}}}"#
        );
        let verdict = Policy::parse_of_identity(&text).unwrap().judge(&Request {
            caller: None,
            action: "sts:AssumeRole",
            resource: &format!("arn:aws:iam::{}:role/prod", account_id("alice")),
            context: &Context::default().with("aws:ResourceAccount", "alice"),
        });
        assert_eq!(verdict != Verdict::Silent, applies, "{text}");
    }
}

#[test]
fn a_second_value_does_not_hide_a_denied_one() {
    let policy = policy(&statement(
        "Deny",
        r#""Condition": {"StringEquals": {"idp:amr": "pwd"}}"#,
    ));
    let context = Context::default()
        .with("idp:amr", "otp")
        .with("idp:amr", "pwd");
    assert_eq!(
        judge(&policy, None, "s3:GetObject", "/a", &context),
        Verdict::Denied(0)
    );
}
