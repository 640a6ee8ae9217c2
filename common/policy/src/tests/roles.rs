//! Roles and their sessions as principals, and trust policies.

use super::*;

const ROLE: Caller<'_> = Caller {
    account: "alice",
    id: None,
    who: Who::Session {
        role: "backup",
        name: "monday",
    },
};

fn trust(statements: &str) -> Policy {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    Policy::parse_trust(&text).unwrap_or_else(|error| panic!("{error} in {text}"))
}

#[test]
fn a_role_is_meant_by_its_arn_and_one_session_by_its_own() {
    let granted = |arn: &str, caller| {
        let principal = format!("\"Principal\": {{\"AWS\": {arn:?}}}");
        let policy = policy(&statement("Allow", &principal));
        judge(
            &policy,
            Some(caller),
            "s3:GetObject",
            "/a",
            &Context::default(),
        )
    };
    let allowed = |grant| Verdict::Allowed(0, grant);
    let role = "arn:aws:iam::alice:role/team/backup";
    assert_eq!(granted(role, ROLE), allowed(Grant::User));
    assert_eq!(granted(role, ME), Verdict::Silent);
    assert_eq!(
        granted("arn:aws:iam::alice:user/backup", ROLE),
        Verdict::Silent
    );
    assert_eq!(
        granted("arn:aws:iam::bob:role/backup", ROLE),
        Verdict::Silent
    );
    assert_eq!(
        granted("arn:aws:iam::alice:root", ROLE),
        allowed(Grant::Account)
    );
    let session = "arn:aws:sts::alice:assumed-role/backup/monday";
    assert_eq!(granted(session, ROLE), allowed(Grant::User));
    let other = "arn:aws:sts::alice:assumed-role/backup/tuesday";
    assert_eq!(granted(other, ROLE), Verdict::Silent);
}

#[test]
fn all_but_one_session_of_a_role_are_denied() {
    let denies = |excepted: &str, role, name| {
        let principal = format!("\"NotPrincipal\": {{\"AWS\": [{excepted}]}}");
        let policy = policy(&statement("Deny", &principal));
        let caller = Caller {
            account: "alice",
            id: None,
            who: Who::Session { role, name },
        };
        let none = Context::default();
        judge(&policy, Some(caller), "s3:GetObject", "/a", &none) == Verdict::Denied(0)
    };
    let role = r#""arn:aws:iam::alice:root", "arn:aws:iam::alice:role/backup""#;
    assert!(!denies(role, "backup", "monday") && !denies(role, "backup", "tuesday"));
    assert!(denies(role, "web", "monday"));
    // As AWS asks for it: the account, the role and the session are each checked in turn.
    let session = format!(r#"{role}, "arn:aws:sts::alice:assumed-role/backup/monday""#);
    assert!(!denies(&session, "backup", "monday") && denies(&session, "backup", "tuesday"));
    // A session of one role says nothing of another.
    let both = format!(r#"{session}, "arn:aws:iam::alice:role/web""#);
    assert!(!denies(&both, "web", "tuesday") && denies(&both, "backup", "tuesday"));
}

#[test]
fn a_trust_policy_says_who_may_assume_a_role() {
    let assume = |policy: &Policy, caller, action, context: &Context| {
        policy.judge(&Request {
            caller: Some(caller),
            action,
            resource: "arn:aws:iam::alice:role/r",
            context,
        })
    };
    let users = trust(
        r#"{"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "sts:AssumeRole",
            "Condition": {"StringEquals": {"sts:ExternalId": "7"}}}"#,
    );
    let bob = Caller {
        account: "bob",
        ..ME
    };
    let known = Context::default().with("sts:ExternalId", "7");
    let allowed = Verdict::Allowed(0, Grant::Account);
    assert_eq!(assume(&users, bob, "sts:AssumeRole", &known), allowed);
    assert_eq!(
        assume(&users, ME, "sts:AssumeRole", &known),
        Verdict::Silent
    );
    let none = Context::default();
    assert_eq!(
        assume(&users, bob, "sts:AssumeRole", &none),
        Verdict::Silent
    );

    for provider in [
        "arn:aws:iam::alice:oidc-provider/idp.example/realm",
        "https://idp.example/realm/",
        "idp.example/realm",
    ] {
        let federated = trust(&format!(
            r#"{{"Effect": "Allow", "Principal": {{"Federated": "{provider}"}}, "Action": "sts:AssumeRoleWithWebIdentity",
                "Condition": {{"StringEquals": {{"idp.example/realm:sub": "ann"}}}}}}"#
        ));
        let by = |url| Caller {
            account: "",
            id: None,
            who: Who::Federated(url),
        };
        let ann = Context::default().with("idp.example/realm:sub", "ann");
        let action = "sts:AssumeRoleWithWebIdentity";
        let allowed = Verdict::Allowed(0, Grant::User);
        assert_eq!(
            assume(&federated, by("idp.example/realm"), action, &ann),
            allowed
        );
        assert_eq!(
            assume(&federated, by("idp.example"), action, &ann),
            Verdict::Silent
        );
        assert_eq!(
            assume(&federated, by("idp.example/realm"), action, &none),
            Verdict::Silent
        );
    }
    for wrong in [
        r#""Principal": "*", "Action": "s3:GetObject""#,
        r#""Principal": "*", "Action": "sts:AssumeRole", "Resource": "*""#,
        r#""Action": "sts:AssumeRole""#,
    ] {
        let text = format!(r#"{{"Statement": {{"Effect": "Allow", {wrong}}}}}"#);
        assert!(Policy::parse_trust(&text).is_err(), "{wrong}");
    }
    let denial = r#"{"Statement": {"Effect": "Deny", "NotPrincipal": {"AWS": "bob"}, "Action": "sts:AssumeRole"}}"#;
    let refused = Policy::parse_trust(denial).unwrap_err().to_string();
    assert!(refused.contains("NotPrincipal"), "{refused}");
}
