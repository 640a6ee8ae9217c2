//! A request that an untrusted proxy has forwarded comes from an unknown address.
//!
//! Simulated connections have no address. A direct request therefore passes `NotIpAddress` and escapes `IpAddress`, as a client
//! outside the named network does. A forwarded one could come from inside.

use super::client::{Client, Request, as_root, element, request, statement};
use ringfort_bench::encode;
use serde_json::{Value, json};

const HEADERS: [(&str, &str); 4] = [
    ("x-forwarded-for", "203.0.113.9"),
    ("forwarded", "for=203.0.113.9"),
    ("x-real-ip", "203.0.113.9"),
    ("via", "1.1 proxy"),
];

/// Two ways to allow an action to all but one network.
fn all_but_one_network(action: &str) -> [Vec<Value>; 2] {
    let condition = |operator: &str| Some(json!({operator: {"aws:SourceIp": "192.0.2.0/24"}}));
    [
        vec![statement("Allow", action, condition("NotIpAddress"))],
        vec![
            statement("Allow", action, None),
            statement("Deny", action, condition("IpAddress")),
        ],
    ]
}

fn document(statements: &[Value], principal: &Value) -> Value {
    let mut statements = statements.to_vec();
    for statement in &mut statements {
        statement["Principal"] = principal.clone();
    }
    json!({"Version": "2012-10-17", "Statement": statements})
}

fn call(fields: &[(&str, &str)]) -> Request {
    let form = request("POST /").header("content-type", "application/x-www-form-urlencoded");
    form.body(&encode::query(fields))
}

async fn only_passes_directly(client: &Client, service: &str, sent: Request) {
    for (name, value) in HEADERS {
        let answer = client
            .send_to(service, sent.clone().header(name, value))
            .await;
        assert_eq!(answer.status(), 403, "{name}: {sent:?}");
    }
    let answer = client.send_to(service, sent.clone()).await;
    assert!(answer.status().is_success(), "{sent:?}: {answer:?}");
}

#[test]
fn a_bucket_policy_gives_an_unknown_address_nothing() {
    as_root(async |root| {
        root.must(request("PUT /intranet")).await;
        root.must(request("PUT /intranet/doc").body("x")).await;
        let user = root.user("ann").await;
        for statements in all_but_one_network("s3:*") {
            let policy = document(&statements, &json!("*")).to_string();
            root.must(request("PUT /intranet?policy").body(&policy))
                .await;
            only_passes_directly(&root.anonymous(), "s3", request("GET /intranet/doc")).await;
            only_passes_directly(&user, "s3", request("GET /intranet")).await;
            only_passes_directly(&user, "s3", request("POST /intranet").field("key", "new")).await;
        }
        // Rights that do not depend on the address stay.
        let (name, value) = HEADERS[0];
        root.must(request("DELETE /intranet?policy").header(name, value))
            .await;
        root.must(request("GET /intranet/doc").header(name, value))
            .await;
    });
}

#[test]
fn identity_and_trust_policies_give_an_unknown_address_nothing() {
    as_root(async |root| {
        root.must(request("PUT /intranet")).await;
        let user = root.user("ann").await;
        for statements in all_but_one_network("*") {
            root.set_policy(&user, &statements).await;
            only_passes_directly(&user, "s3", request("GET /")).await;
            only_passes_directly(&user, "s3", request("PUT /intranet/doc").body("x")).await;
            only_passes_directly(&user, "iam", call(&[("Action", "ListUsers")])).await;
        }
        for (number, mut statements) in all_but_one_network("sts:AssumeRole")
            .into_iter()
            .enumerate()
        {
            for statement in &mut statements {
                statement.as_object_mut().unwrap().remove("Resource");
            }
            let trust = document(&statements, &json!({"AWS": "root"})).to_string();
            let create = call(&[
                ("Action", "CreateRole"),
                ("RoleName", &format!("role{number}")),
                ("AssumeRolePolicyDocument", &trust),
            ]);
            let arn = element(&root.send_to("iam", create).await, "Arn");
            let assume = [
                ("Action", "AssumeRole"),
                ("RoleArn", &arn),
                ("RoleSessionName", "monday"),
            ];
            only_passes_directly(&root, "sts", call(&assume)).await;
        }
    });
}
