//! Fuzzes the parser of access policies, and the parsing of the request values that policy conditions test.

use ringfort_fuzz::fuzz_text;
use ringfort_policy::{Caller, Context, Policy, Request, Who};

const CONDITIONS: [&str; 7] = [
    r#""StringLike":{"aws:Referer":["a*?\u00e9\ud83d\ude00","${aws:username, 'x'}${*}"]}"#,
    r#""ForAnyValue:NumericLessThanIfExists":{"aws:Referer":10.5}"#,
    r#""DateGreaterThan":{"aws:Referer":["2026-12-24T18:00+01:00","2026-12"]}"#,
    r#""NotIpAddress":{"aws:Referer":["10.0.0.0/8","2001:db8::/32"]}"#,
    r#""ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/a"}"#,
    r#""BinaryEquals":{"aws:Referer":"YQ=="}"#,
    r#""Null":{"s3:ExistingObjectTag/a":true},"Bool":{"aws:Referer":"false"}"#,
];
const VALUES: [&str; 5] = [
    "7",
    "2026-12-24T18:00Z",
    "10.1.1.1",
    "arn:aws:iam::root:user/a",
    "true",
];
const OBJECTS: &str = r#""Action":["s3:Get*"],"Resource":"arn:aws:s3:::b/${aws:username}/*""#;

fn documents(members: &str) -> [String; 7] {
    CONDITIONS.map(|condition| {
        format!(r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow",{members},"Condition":{{{condition}}}}}]}}"#)
    })
}

fn evaluate(policy: &Policy, values: &[&str]) {
    let mut context = Context::default().with("aws:username", "a");
    for value in values {
        context.add("aws:Referer", *value);
        context.add("aws:PrincipalArn", *value);
    }
    let _ = policy.is_public();
    let _ = policy.judge(&Request {
        caller: Some(Caller {
            account: "root",
            id: None,
            who: Who::User("a"),
        }),
        action: "s3:GetObject",
        resource: "arn:aws:s3:::b/a/é",
        context: &context,
    });
}

#[test]
fn fuzz_policies() {
    let principals = r#""Principal":{"AWS":["*","arn:aws:iam::root:user/a","arn:aws:sts::root:assumed-role/r/s"]}"#;
    fuzz_text(
        "bucket policies",
        &documents(&format!("{principals},{OBJECTS}")),
        |text| Policy::parse(text, "b").map(|policy| evaluate(&policy, &VALUES)),
    );
    fuzz_text("identity policies", &documents(OBJECTS), |text| {
        Policy::parse_of_identity(text).map(|policy| evaluate(&policy, &VALUES))
    });
    let trust = r#""Principal":{"Federated":"arn:aws:iam::root:oidc-provider/example.com"},"Action":"sts:*""#;
    fuzz_text("trust policies", &documents(trust), Policy::parse_trust);
}

#[test]
fn fuzz_condition_values() {
    let policies = documents(OBJECTS).map(|text| Policy::parse_of_identity(&text).unwrap());
    fuzz_text("condition values", &VALUES, |value| {
        for policy in &policies {
            evaluate(policy, &[value]);
        }
        Ok::<_, ()>(())
    });
}
