//! The documents have the forms that MinIO 2023-08 and 2025-01 write to their volumes.

use super::identities::{allowed, destination};
use super::people::{Company, STAFF};
use super::policies::statement;
use super::skipped;
use crate::apply_identities;
use crate::stored::{Document, identities, inherited_settings, lost_settings};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ringfort_catalog::testing::OneNode;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn documents() -> BTreeMap<String, Document> {
    let policy = |written| json!({"Version": "2012-10-17", "Statement": [statement(written)]});
    let user = json!({"credentials": {"secretKey": "secret123", "status": "on"}});
    let inherits = json!({"sa-policy": "inherited-policy"});
    let service = |parent, claims: &Value| {
        let token = format!("e30.{}.x", URL_SAFE_NO_PAD.encode(claims.to_string()));
        json!({"credentials": {"secretKey": "secret123", "status": "on", "parentUser": parent, "sessionToken": token, "claims": inherits}})
    };
    let reads = STANDARD.encode(policy("Allow s3:GetObject *").to_string());
    let documents = json!({
        "format.json": {"version": 1},
        "users/ann/identity.json": user,
        "users/bob/identity.json": user,
        "groups/staff/members.json": {"status": "enabled", "members": ["bob"]},
        "policies/keep/policy.json": {"Version": 1, "Policy": policy("Deny s3:PutObject *")},
        "policydb/users/ann.json": {"policy": "readwrite"},
        "policydb/users/bob.json": {"policy": "readwrite"},
        "policydb/groups/staff.json": {"policy": "keep"},
        "policydb/sts-users/uid=eve.json": {"policy": "readwrite"},
        "service-accounts/reader/identity.json": service("ann", &json!({"sa-policy": "embedded-policy", "sessionPolicy": reads})),
        "service-accounts/unclear/identity.json": service("ann", &json!({})),
        "service-accounts/of-root/identity.json": service("admin", &inherits),
        "service-accounts/orphan/identity.json": service("former-admin", &inherits),
        "service-accounts/of-ldap/identity.json": service("ann", &json!({"sa-policy": "inherited-policy", "ldapUser": "ann"})),
        "sts/TEMPORARY/identity.json": user,
        "unknown.json": {"version": 1},
    });
    let documents = documents.as_object().unwrap().iter();
    documents
        .map(|(path, json)| (path.clone(), Ok(json.to_string().into_bytes())))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn stored_keys_keep_their_limits_and_the_rest_is_named() {
    let catalog = OneNode::default().catalog();
    let mut omissions = Vec::new();
    let export = identities(&documents(), &mut omissions);
    let report = apply_identities(&catalog, &export, &destination("one", &[])).await;
    omissions.extend(report.unwrap().omissions);
    assert_eq!(
        skipped(&omissions),
        [
            "config/iam/service-accounts/unclear/identity.json",
            "config/iam/unknown.json",
            "service account of-ldap",
            "service account orphan",
            "people from ldap"
        ]
    );
    assert_eq!(
        allowed(&catalog, "GetObject new/k").await,
        ["ann", "bob", "of-root", "reader"]
    );
    assert_eq!(
        allowed(&catalog, "PutObject new/k").await,
        ["ann", "of-root"]
    );
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_document_lifts_no_denial() {
    for (path, writers) in [
        ("policies/keep/policy.json", "ann of-root"),
        ("policydb/users/bob.json", "ann of-root"),
        ("users/bob/", "ann of-root"),
        ("policydb/groups/staff.json", "of-root"),
        ("groups/staff/members.json", "of-root"),
        ("policies/", "of-root"),
    ] {
        let mut documents = documents();
        documents.retain(|it, _| !it.starts_with(path));
        documents.insert(path.to_owned(), Err("damaged".to_owned()));
        let mut omissions = Vec::new();
        let export = identities(&documents, &mut omissions);
        assert!(skipped(&omissions).iter().any(|it| it.ends_with(path)));

        let catalog = OneNode::default().catalog();
        apply_identities(&catalog, &export, &destination("one", &[]))
            .await
            .unwrap();
        assert_eq!(
            allowed(&catalog, "PutObject new/k").await.join(" "),
            writers,
            "{path}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_document_lifts_no_denial_of_a_person() {
    for (path, writes) in [
        ("users/bob/", true),
        ("policydb/users/bob.json", true),
        ("policydb/users/uid=eve,dc=example.json", false),
        ("policydb/sts-users/uid=eve,dc=example.json", false),
        ("policydb/groups/cn=interns,dc=example.json", false),
    ] {
        let (company, mut documents) = (Company::new(), documents());
        let mapping = json!({"policy": "readwrite"}).to_string().into_bytes();
        documents.insert(format!("policydb/groups/{STAFF}.json"), Ok(mapping));
        documents.insert(path.to_owned(), Err("damaged".to_owned()));
        let export = identities(&documents, &mut Vec::new());
        let destination = destination("one", &[]);
        let applied = apply_identities(&company.catalog, &export, &destination);
        applied.await.unwrap();
        company.directory.add("eve", &[STAFF]);
        assert_eq!(
            company.newcomer_may("eve", "PutObject new/k").await,
            writes,
            "{path}"
        );
    }
}

#[test]
fn a_stored_provider_is_shown_as_variables_without_its_secret() {
    let pairs = |pairs: &[(&str, &str)]| {
        Value::from_iter(pairs.iter().map(|it| json!({"key": it.0, "value": it.1})))
    };
    let config = json!({
        "identity_ldap": {"_": pairs(&[
            ("server_addr", "ldap.test"), ("lookup_bind_password", "hunter2"), ("lookup_bind_dn", "cn=o'neil"), ("tls_skip_verify", "off"),
        ])},
        "identity_openid": {
            "_": pairs(&[("config_url", "https://a.test"), ("client_secret", "hunter2"), ("role_policy", "")]),
            "ci": pairs(&[("config_url", "https://b.test"), ("role_policy", "readonly")]),
        },
    });
    let omissions = lost_settings(&Ok(config.to_string().into_bytes()));
    let lines = Vec::from_iter(omissions.iter().map(|it| (it.is_note, it.reason.as_str())));
    // Consent codes are hashes of the lines that are no notes.
    let loss = (
        false,
        "not imported: the people and programs of this provider cannot sign in",
    );
    let ldap = "to keep this provider, set MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD to its secret, and RINGFORT_MINIO_IDENTITY=true \
        MINIO_IDENTITY_LDAP_SERVER_ADDR='ldap.test' MINIO_IDENTITY_LDAP_LOOKUP_BIND_DN='cn=o'\\''neil'";
    let openid = "to keep this provider, set MINIO_IDENTITY_OPENID_CLIENT_SECRET to its secret, and RINGFORT_MINIO_IDENTITY=true \
        MINIO_IDENTITY_OPENID_CONFIG_URL='https://a.test'";
    assert_eq!(lines, [loss, (true, ldap), loss, (true, openid)]);
}

#[test]
fn settings_that_restrict_rights_are_named() {
    let lost = |subsystem: &str, pairs: &[(&str, &str)]| {
        let pairs = Vec::from_iter(pairs.iter().map(|it| json!({"key": it.0, "value": it.1})));
        let config = json!({subsystem: {"_": pairs}, "cache": {"_": null}});
        lost_settings(&Ok(config.to_string().into_bytes())).len()
    };
    assert_eq!(lost("api", &[("root_access", "on")]), 0);
    assert_eq!(lost("api", &[("root_access", "off")]), 1);
    assert_eq!(lost("policy_plugin", &[("url", "")]), 0);
    assert_eq!(lost("policy_plugin", &[("url", "http://opa.test")]), 1);
    assert_eq!(
        lost(
            "identity_ldap",
            &[("enable", "off"), ("server_addr", "ldap.test")]
        ),
        0
    );
    assert_eq!(lost("api", &[("new_restriction", "on")]), 1);
    assert_eq!(lost("new_guard", &[("enable", "off"), ("url", "a")]), 0);
    assert_eq!(lost("api", &[("cors_allow_origin", "https://a.test")]), 0);
    assert_eq!(lost_settings(&Ok(b"[".to_vec())).len(), 1);
}

#[test]
fn a_takeover_inherits_neither_secrets_nor_defaults() {
    let pair = |key: &str, value: &str| json!({"key": key, "value": value});
    let config = json!({
        "api": {"_": [pair("cors_allow_origin", "*"), pair("stale_uploads_expiry", "72h")]},
        "identity_ldap": {"_": [pair("server_addr", "ldap.test"), pair("lookup_bind_password", "hunter2")]},
    });
    let inherited = inherited_settings(&Ok(config.to_string().into_bytes()));
    assert_eq!(
        json!(inherited),
        json!({"MINIO_API_STALE_UPLOADS_EXPIRY": "72h"})
    );
}
