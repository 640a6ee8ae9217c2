//! For every S3 operation: adding an unused value, repeating one or respelling one never turns a denial into a success.

use super::client::{Client, Request, as_root, elements, request, statement};
use super::examples::{create_source, operations, prepare};
use super::values::{Input, Place, inputs};
use ringfort_catalog::Role;
use ringfort_s3::operation::Operation::{self, *};
use ringfort_tests::clients::client::Answer;
use serde_json::{Map, Value, json};

/// Puts a name and a value into a request.
type Carrier = fn(Request, &str, &str) -> Request;

/// DeleteObjects reports its errors inside a 200.
fn is_success(answer: &Answer) -> bool {
    answer.status().is_success() && elements(answer, "Code").is_empty()
}

async fn assert_denied(user: &Client, request: Request) {
    let answer = user.send(request.clone()).await;
    let is_denied = answer.status() == 403 || elements(&answer, "Code") == ["AccessDenied"];
    assert!(is_denied, "{request:?}: {answer:?}");
}

async fn assert_fails(user: &Client, request: Request) {
    let answer = user.send(request.clone()).await;
    let is_refused = !is_success(&answer) && ![304, 500, 503].contains(&answer.status().as_u16());
    assert!(is_refused, "{request:?}: {answer:?}");
}

fn when(effect: &str, operator: &str, input: &Input) -> Value {
    statement(
        effect,
        "s3:*",
        Some(json!({operator: {input.key: input.value}})),
    )
}

fn allow_all() -> Value {
    statement("Allow", "s3:*", None)
}

fn allow_source() -> Value {
    json!({"Effect": "Allow", "Action": "s3:Get*", "Resource": "arn:aws:s3:::source/*"})
}

#[test]
fn an_unused_value_never_lifts_a_denial() {
    as_root(async |root| {
        create_source(&root).await;
        let (by_allow, by_deny, free) = (
            root.user("allow").await,
            root.user("deny").await,
            root.user("free").await,
        );
        root.set_policy(&free, &[allow_all()]).await;
        let mut in_force = Map::new();
        for (number, operation) in operations().into_iter().enumerate() {
            let plain = prepare(&root, operation, &format!("bucket{number}")).await;
            let mut unused = inputs();
            unused.retain(|input| {
                input.place != Place::Document && !input.used_by.contains(&operation)
            });
            // Under both policies, any one of the unused values would be enough.
            let values: Map<_, _> = unused
                .iter()
                .map(|it| (it.key.to_owned(), json!(it.value)))
                .collect();
            if values != in_force {
                let allows = unused.iter().map(|it| when("Allow", "StringEquals", it));
                root.set_policy(
                    &by_allow,
                    &allows.chain([allow_source()]).collect::<Vec<_>>(),
                )
                .await;
                let deny = json!({"Effect": "Deny", "Action": "s3:*", "NotResource": "arn:aws:s3:::source/*", "Condition": {"StringNotEquals": values}});
                root.set_policy(&by_deny, &[allow_all(), deny]).await;
                in_force = values;
            }
            let mut carriers: Vec<Carrier> = vec![Request::header, Request::parameter];
            if operation == PostObject {
                carriers.push(Request::field);
            }
            for user in [&by_allow, &by_deny] {
                assert_denied(user, plain.clone()).await;
                for input in &unused {
                    for carry in &carriers {
                        assert_fails(user, carry(plain.clone(), input.name, input.spellings[0]))
                            .await;
                    }
                }
            }
            assert!(is_success(&free.must(plain).await), "{operation:?}");
        }
    });
}

#[test]
fn a_repeated_or_respelled_value_never_lifts_a_denial() {
    as_root(async |root| {
        create_source(&root).await;
        root.with_key("guest", Role::ReadOnly).await;
        let (by_allow, by_deny, control) = (
            root.user("allow").await,
            root.user("deny").await,
            root.user("control").await,
        );
        for (number, input) in inputs().iter().enumerate() {
            root.set_policy(&by_allow, &[when("Allow", "StringNotEquals", input)])
                .await;
            root.set_policy(
                &by_deny,
                &[allow_all(), when("Deny", "StringEquals", input)],
            )
            .await;
            root.set_policy(
                &control,
                &[
                    allow_source(),
                    when("Allow", "ForAnyValue:StringEquals", input),
                ],
            )
            .await;
            for operation in input.used_by {
                let bucket = format!("{}{number}", operation.name().to_lowercase());
                let plain = prepare(&root, *operation, &bucket).await;
                let needs_absence = input.name == "if-none-match";
                if needs_absence {
                    root.must(request(&format!("DELETE /{bucket}/key"))).await;
                }
                let variants = variants(plain, *operation, input);
                for user in [&by_allow, &by_deny] {
                    assert_denied(user, variants[0].clone()).await;
                    for variant in &variants[1..] {
                        assert_fails(user, variant.clone()).await;
                    }
                }
                // An absent object cannot be tagged.
                if !(needs_absence && matches!(operation, PutObjectTagging | DeleteObjectTagging)) {
                    assert!(
                        is_success(&control.must(variants[0].clone()).await),
                        "{operation:?}"
                    );
                }
            }
        }
    });
}

/// The places in which the operation looks for the value.
fn carriers(operation: Operation, input: &Input) -> Vec<Carrier> {
    match input.place {
        Place::Document => {
            vec![|request, document, value| request.body(&document.replace("{}", value))]
        }
        Place::Query => vec![Request::parameter],
        Place::Header if !input.name.starts_with("x-amz-") => vec![Request::header],
        Place::Header if operation == PostObject => {
            vec![Request::field, |request, name, value| {
                request.field(&name.replace("x-amz-acl", "acl").to_uppercase(), value)
            }]
        }
        Place::Header => vec![Request::header, |request, name, value| {
            request.parameter(&name.to_uppercase(), value)
        }],
    }
}

/// Requests that carry the value. The first one is valid.
fn variants(plain: Request, operation: Operation, input: &Input) -> Vec<Request> {
    let carriers = carriers(operation, input);
    let (name, value) = (input.name, input.spellings[0]);
    let plain = match (name, operation) {
        (_, PutBucketAcl | PutObjectAcl) => plain.body(""),
        ("x-amz-tagging", CopyObject) => plain.header("x-amz-tagging-directive", "REPLACE"),
        ("x-amz-object-lock-mode", _) => carriers[0](
            plain,
            "x-amz-object-lock-retain-until-date",
            "2080-01-01T00:00:00Z",
        ),
        _ => plain.without_header(name),
    };
    let mut spellings: Vec<String> = input.spellings.iter().map(ToString::to_string).collect();
    if input.is_keyword {
        let encoded = format!("%{:02X}{}", value.as_bytes()[0], &value[1..]);
        spellings.extend([
            value.to_uppercase(),
            value.to_lowercase(),
            format!(" {value} "),
            format!("{value},{value}"),
            encoded,
        ]);
    }
    let mut variants = Vec::new();
    for carry in &carriers {
        variants.extend(spellings.iter().map(|it| carry(plain.clone(), name, it)));
        if input.place == Place::Document {
            continue;
        }
        for (first, second) in [
            (value, value),
            (value, input.other),
            (input.other, value),
            (value, ""),
            ("", value),
        ] {
            variants.push(carry(carriers[0](plain.clone(), name, first), name, second));
        }
    }
    variants
}
