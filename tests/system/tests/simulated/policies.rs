//! The product's evaluator of policies beside a second one, which was written from AWS's documents.
//!
//! `RINGFORT_POLICY_CASES` sets how many cases are drawn. With `RINGFORT_POLICY_SEED=S RINGFORT_POLICY_CASES=1`, the case of
//! one seed runs again.

#![allow(clippy::unwrap_used, reason = "test code")]

use ringfort_tests::policies::compare;
use ringfort_tests::policies::verdict::{Verdict, judge};
use ringfort_tests::policies::{Request, User};
use serde_json::{Value, json};
use std::io::Write as _;

#[test]
fn the_product_decides_as_aws_documents() {
    let told = |name: &str| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    let since = std::time::UNIX_EPOCH.elapsed().unwrap();
    let seed = told("RINGFORT_POLICY_SEED").unwrap_or(since.as_secs() * 1_000_000);
    let compared = compare::run(seed, told("RINGFORT_POLICY_CASES").unwrap_or(12_000));
    // Past the capture of the tests' output: the figures belong in the report of a run that passes.
    let figures = format!("policies, seeds from {seed}: {compared}\n");
    std::io::stderr().write_all(figures.as_bytes()).unwrap();
    let differences = compared.differences.join("\n\n");
    assert!(differences.is_empty(), "{differences}");
    let enough = compared.cases < 1_000 || compared.allowed * 4 >= compared.cases;
    assert!(enough, "too few requests are allowed to show much");
}

const OWNER: &str = "111122223333";
const OTHER: &str = "444455556666";

/// What the second evaluator says of a read by this user, given its statements and those of the bucket.
fn read(account: Option<&str>, identity: Value, bucket: Value, values: &[(&str, &str)]) -> Verdict {
    let request = Request {
        caller: account.map(|account| User {
            account: account.to_owned(),
            name: "alice".to_owned(),
        }),
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::photos/a".to_owned(),
        owner: OWNER.to_owned(),
        context: values
            .iter()
            .map(|(key, value)| {
                (
                    (*key).to_owned(),
                    value.split(' ').map(str::to_owned).collect(),
                )
            })
            .collect(),
    };
    let policy = |statements: Value| json!({"Version": "2012-10-17", "Statement": statements});
    judge(Some(&policy(identity)), Some(&policy(bucket)), &request)
}

fn statement(effect: &str, principal: Value) -> Value {
    json!({"Effect": effect, "Principal": principal, "Action": "s3:Get*", "Resource": "*"})
}

/// The rules of "Policy evaluation logic" and "Cross-account policy evaluation logic".
#[test]
fn the_second_evaluator_lets_either_policy_allow_in_one_account_and_needs_both_across_two() {
    use Verdict::{Allowed, DeniedExplicitly, DeniedImplicitly};
    let allow = || statement("Allow", json!("*"));
    let root = || {
        statement(
            "Allow",
            json!({"AWS": [OWNER, format!("arn:aws:iam::{OTHER}:root")]}),
        )
    };
    let (none, deny) = (json!([]), statement("Deny", json!("*")));
    for (account, identity, bucket, wanted) in [
        (None, none.clone(), allow(), Allowed),
        (None, none.clone(), root(), DeniedImplicitly),
        (Some(OWNER), none.clone(), none.clone(), DeniedImplicitly),
        (Some(OWNER), allow(), none.clone(), Allowed),
        (Some(OWNER), none.clone(), allow(), Allowed),
        (Some(OWNER), none.clone(), root(), DeniedImplicitly),
        (Some(OWNER), allow(), deny.clone(), DeniedExplicitly),
        (Some(OWNER), deny, allow(), DeniedExplicitly),
        (Some(OTHER), allow(), none.clone(), DeniedImplicitly),
        (Some(OTHER), none, allow(), DeniedImplicitly),
        (Some(OTHER), allow(), root(), Allowed),
    ] {
        let found = read(account, identity.clone(), bucket.clone(), &[]);
        assert_eq!(found, wanted, "{account:?} {identity} {bucket}");
    }
}

/// The tables of "Condition operators" and "Single-valued vs. multivalued context keys", and "Policy variables with no value".
#[test]
fn the_second_evaluator_agrees_with_the_tables_of_the_documents() {
    let tags = "aws:TagKeys";
    let arn = "aws:SourceArn";
    for (condition, values, wanted) in [
        (json!({"StringEquals": {tags: "a"}}), &[][..], false),
        (json!({"StringNotEquals": {tags: "a"}}), &[], true),
        (json!({"StringEqualsIfExists": {tags: "a"}}), &[], true),
        (
            json!({"ForAllValues:StringEquals": {tags: ["a", "b"]}}),
            &[(tags, "a b")],
            true,
        ),
        (
            json!({"ForAllValues:StringEquals": {tags: ["a", "b"]}}),
            &[(tags, "a c")],
            false,
        ),
        (
            json!({"ForAllValues:StringEquals": {tags: ["a", "b"]}}),
            &[],
            true,
        ),
        (
            json!({"ForAllValues:StringEquals": {tags: ["a", "b"]}}),
            &[(tags, "")],
            true,
        ),
        (
            json!({"ForAnyValue:StringEquals": {tags: ["a", "b"]}}),
            &[(tags, "a c")],
            true,
        ),
        (
            json!({"ForAnyValue:StringEquals": {tags: ["a", "b"]}}),
            &[(tags, "c")],
            false,
        ),
        (
            json!({"ForAnyValue:StringEquals": {tags: ["a", "b"]}}),
            &[],
            false,
        ),
        (
            json!({"ForAllValues:StringNotLike": {tags: "a*"}}),
            &[(tags, "b ab")],
            false,
        ),
        (
            json!({"ForAnyValue:StringNotLike": {tags: "a*"}}),
            &[(tags, "b ab")],
            true,
        ),
        (json!({"Null": {tags: "true"}}), &[], true),
        (json!({"Null": {tags: "false"}}), &[], false),
        (
            json!({"ArnLike": {arn: "arn:aws:s:*:1:finance/*"}}),
            &[(arn, "arn:aws:s:e:2:store:1:finance/x")],
            false,
        ),
        (
            json!({"StringLike": {arn: "arn:aws:s:*:1:finance/*"}}),
            &[(arn, "arn:aws:s:e:2:store:1:finance/x")],
            true,
        ),
        (
            json!({"IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}),
            &[("aws:SourceIp", "203.0.113.1")],
            true,
        ),
        (
            json!({"IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}),
            &[("aws:SourceIp", "198.51.100.1")],
            false,
        ),
        (
            json!({"StringEquals": {tags: "${aws:PrincipalTag/Team}"}}),
            &[(tags, "a")],
            false,
        ),
        (
            json!({"StringNotEquals": {tags: "${aws:PrincipalTag/Team}"}}),
            &[(tags, "a")],
            true,
        ),
        (
            json!({"StringEquals": {tags: "${aws:PrincipalTag/Team, 'a'}"}}),
            &[(tags, "a")],
            true,
        ),
        (
            json!({"StringLike": {tags: "a${*}"}}),
            &[(tags, "ab")],
            false,
        ),
    ] {
        let mut allow = statement("Allow", json!("*"));
        allow["Condition"] = condition;
        let found = read(None, json!([]), allow.clone(), values);
        assert_eq!(found == Verdict::Allowed, wanted, "{allow} {values:?}");
    }
}
