//! Sign-ins with a token.

use super::*;
use ringfort_catalog::identity_rules::{BOUNDARY_POLICY, IMPORT_PATH_PREFIX};

impl Company {
    pub(super) async fn key_by_token(&self, claims: Value) -> String {
        let session = self.present(claims).await.unwrap();
        self.create_key(&session).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn keys_follow_the_last_sign_in_and_pause_a_period_after_it() {
    let company = Company::new().await;
    let key = company.key_by_token(json!({})).await;
    assert!(company.reads(&key, "secret").await);
    advance(HOUR / 2).await;
    company.present(json!({})).await.unwrap();
    advance(HOUR - Duration::from_secs(30)).await;
    assert!(company.works(&key).await);
    advance(Duration::from_secs(30)).await;
    assert!(!company.works(&key).await);
    company.present(json!({"groups": []})).await.unwrap();
    assert!(company.works(&key).await && !company.reads(&key, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_new_link_applies_to_the_stored_claim() {
    let company = Company::new().await;
    let key = company
        .key_by_token(json!({"groups": ["staff", "guests"]}))
        .await;
    assert!(company.reads(&key, "plain").await);
    company
        .link("guests", "cn=guests", &policy("Deny", "s3:*", "*"))
        .await;
    assert!(!company.reads(&key, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn an_older_token_brings_no_right_back() {
    let company = Company::new().await;
    let issued_s = company.service.now_ms() / 1_000;
    let key = company.key_by_token(json!({})).await;
    advance(Duration::from_secs(5)).await;
    company.present(json!({"groups": []})).await.unwrap();
    let session = company.present(json!({"iat": issued_s})).await.unwrap();
    assert!(!company.reads(&key, "plain").await && !company.reads(&session, "plain").await);
    advance(HOUR).await;
    assert_eq!(
        company.present(json!({"iat": issued_s})).await,
        Err("AccessDenied")
    );
}

#[tokio::test(start_paused = true)]
async fn a_token_that_may_hide_a_denial_fails_and_stops_the_keys() {
    let company = Company::new().await;
    let many = Vec::from_iter((0..1_025).map(|n| n.to_string()));
    for claims in [
        json!({"groups": null}),
        json!({"groups": {"source": "elsewhere"}}),
        json!({"groups": many}),
    ] {
        let key = company.key_by_token(json!({})).await;
        assert_eq!(company.present(claims).await, Err("AccessDenied"));
        assert!(!company.works(&key).await);
    }
    assert_eq!(
        company.present(json!({"sub": "2", "groups": null})).await,
        Err("AccessDenied")
    );
    assert_eq!(company.user_names().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_claim_names_policies() {
    let company = Company::new().await;
    let new = NewIdentity {
        name: "no-secret".to_owned(),
        ..NewIdentity::default()
    };
    let denial = policy("Deny", "s3:*", "arn:aws:s3:::secret");
    company
        .catalog()
        .create_policy("root", new, "", &denial)
        .await
        .unwrap();
    let claims = json!({"groups": [], "policy": "AmazonS3FullAccess, no-secret"});
    let session = company.present(claims).await.unwrap();
    let key = company.create_key(&session).await.unwrap();
    assert!(company.reads(&key, "plain").await && !company.reads(&key, "secret").await);

    company
        .catalog()
        .withdraw_policy("root", "no-secret")
        .await
        .unwrap();
    company.catalog().settle_keys().await.unwrap();
    assert!(!company.works(&key).await && !company.works(&session).await);
}

#[tokio::test(start_paused = true)]
async fn a_disabled_user_is_told_so_whatever_else_is_wrong() {
    let company = Company::new().await;
    company.present(json!({})).await.unwrap();
    let name = &company.user_names().await[0];
    company
        .catalog()
        .set_user_disabled("root", name, true)
        .await
        .unwrap();
    // After any other refusal, the console would look for a role.
    for claims in [json!({}), json!({"groups": null})] {
        let (service, token) = (&company.service, company.token(claims));
        let web = service
            .oidc_providers
            .identify(&token, service.now_ms())
            .await
            .unwrap();
        let refusal = service.people.sign_in_with_token(&web).await.err();
        assert_eq!(refusal, Some(SignInError::Disabled));
    }
}

#[tokio::test(start_paused = true)]
async fn a_chosen_name_opens_nobodys_folder() {
    let company = Company::new().await;
    let home = policy("Allow", "s3:*", "arn:aws:s3:::homes/${aws:username}");
    company.link("homes", "cn=homes", &home).await;
    let ldap_home = policy("Allow", "s3:*", "arn:aws:s3:::homes/${ldap:username}");
    company.link("ldap-homes", "cn=ldap", &ldap_home).await;
    let claims = json!({"groups": ["homes", "ldap-homes"], "preferred_username": "boss"});
    let key = company.key_by_token(claims).await;
    let own = format!("homes/{}", company.user_names().await[0]);
    assert!(company.reads(&key, &own).await && !company.reads(&key, "homes/boss").await);
}

#[tokio::test(start_paused = true)]
async fn tokens_for_another_audience_become_no_users() {
    let company = Company::new().await;
    assert_eq!(
        company.present(json!({"aud": "ci"})).await,
        Err("ValidationError")
    );
    let web = company.token(json!({}));
    let providers = &company.service.oidc_providers;
    let mut web = providers
        .identify(&web, company.service.now_ms())
        .await
        .unwrap();
    web.verified_by = "kubernetes.default.svc".to_owned();
    assert!(
        company
            .service
            .people
            .sign_in_with_token(&web)
            .await
            .is_err()
    );
    assert!(company.user_names().await.is_empty());
}

/// A provider adds to `aud` every client in which a person has a role. Another application's token must not act as the person.
#[tokio::test(start_paused = true)]
async fn only_a_token_that_was_issued_to_the_peoples_client_counts() {
    let company = Company::new().await;
    let key = company.key_by_token(json!({})).await;
    for mut claims in [
        json!({"aud": ["store", "account"], "azp": "wiki"}),
        json!({"aud": ["store", "wiki"]}),
        json!({"azp": "wiki"}),
        json!({"azp": "ci"}),
        json!({"azp": 7}),
        json!({"client_id": "wiki"}),
        json!({"aud": "wiki", "client_id": "store"}),
        json!({"aud": null, "azp": "store"}),
        json!({"aud": "wiki", "azp": "store", "tid": "a tenant of Entra ID"}),
        json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}),
    ] {
        claims["groups"] = json!([]);
        assert!(company.present(claims.clone()).await.is_err(), "{claims}");
        assert!(company.reads(&key, "plain").await, "{claims}");
    }
    for claims in [
        json!({"aud": "account", "azp": "store"}),
        json!({"aud": ["store", "project"], "client_id": "store"}),
    ] {
        let token = company.token(claims);
        let form = [("Action", "AssumeRoleWithClientGrants"), ("Token", &token)];
        let session = company.send(None, &form).await.unwrap();
        assert!(company.reads(&session, "plain").await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_person_with_too_many_groups_for_a_token_is_told_so() {
    let company = Company::new().await;
    for claims in [
        json!({"groups": null, "_claim_names": {"groups": "src1"}}),
        json!({"groups": null, "hasgroups": true}),
    ] {
        let (service, token) = (&company.service, company.token(claims));
        let web = service.oidc_providers.identify(&token, service.now_ms());
        let web = web.await.unwrap();
        let refusal = service.people.sign_in_with_token(&web).await.err();
        assert!(refusal.unwrap().to_string().contains("assigned to the"));
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_sign_ins_write_nothing() {
    let company = Company::new().await;
    company.present(json!({})).await.unwrap();
    let accepts = company.node.count("Accept");
    advance(Duration::from_secs(60)).await;
    company.present(json!({})).await.unwrap();
    assert_eq!(company.node.count("Accept"), accepts);
}

#[tokio::test(start_paused = true)]
async fn a_first_sign_in_does_not_read_every_user() {
    const PEOPLE: usize = 60;
    let company = Company::new().await;
    let mut reads = 0;
    for number in 0..PEOPLE {
        let before = company.node.count("Read");
        let claims = json!({"sub": number.to_string()});
        company.present(claims).await.unwrap();
        reads = company.node.count("Read") - before;
    }
    assert!(reads < PEOPLE / 2, "{reads}");
}

/// A policy for all buckets meant only MinIO's. People without keys are not in an export, so the import could not confine them.
#[tokio::test(start_paused = true)]
async fn a_newcomer_with_an_imported_policy_stays_in_that_imports_buckets() {
    let company = Company::new().await;
    let all = policy("Allow", "s3:*", "*");
    let denial = |bucket| policy("Deny", "s3:*", &format!("arn:aws:s3:::{bucket}"));
    for (name, import, document) in [
        ("all", "one", all),
        (BOUNDARY_POLICY, "one", denial("secret")),
        ("unclaimed", "one", denial("plain")),
        ("minio-other-buckets-2", "two", denial("plain")),
    ] {
        let new = NewIdentity {
            name: name.to_owned(),
            path: Some(format!("{IMPORT_PATH_PREFIX}{import}/")),
            ..NewIdentity::default()
        };
        let created = company.catalog().create_policy("root", new, "", &document);
        created.await.unwrap();
    }
    for (claimed, is_confined) in [("ALL", true), ("AmazonS3FullAccess", false)] {
        let claims = json!({"sub": claimed, "groups": [], "policy": claimed});
        let key = company.key_by_token(claims).await;
        assert!(company.reads(&key, "plain").await);
        assert_eq!(company.reads(&key, "secret").await, !is_confined);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sign_in_does_not_create_the_peoples_account() {
    let company = Company::with_people_in("frim").await;
    let claims = json!({"policy": "AmazonS3FullAccess"});
    assert_eq!(company.present(claims.clone()).await, Err("AccessDenied"));
    assert!(!company.catalog().has_account("frim").await.unwrap());

    let first = ringfort_catalog::NewKey {
        owner: Some("frim".to_owned()),
        ..ringfort_catalog::NewKey::drawn(ringfort_catalog::Role::Admin)
    };
    company.catalog().create_key(first).await.unwrap();
    company.present(claims).await.unwrap();
}

/// Keycloak omits an empty claim, so with both claims configured, only those who had values in both could sign in.
#[tokio::test(start_paused = true)]
async fn one_of_two_claims_may_be_omitted_unless_a_denial_depends_on_it() {
    let company = Company::new().await;
    let catalog = company.catalog();
    for (name, effect) in [("open", "Allow"), ("closed", "Deny")] {
        let new = NewIdentity {
            name: name.to_owned(),
            ..NewIdentity::default()
        };
        let document = policy(effect, "s3:*", "arn:aws:s3:::secret");
        catalog
            .create_policy("root", new, "", &document)
            .await
            .unwrap();
    }
    let key = company.key_by_token(json!({"policy": null})).await;
    for (claim, is_admitted) in [
        (json!("open"), true),
        (json!(null), true),
        (json!("closed"), true),
        (json!(null), false),
        (json!(null), false),
        (json!([]), true),
    ] {
        let outcome = company.present(json!({"policy": claim})).await;
        assert_eq!(outcome.is_ok(), is_admitted, "{claim}");
        assert_eq!(company.works(&key).await, is_admitted, "{claim}");
    }

    let without_groups = json!({"groups": null, "policy": "open"});
    assert!(company.present(without_groups.clone()).await.is_err());
    catalog
        .purge_identity("root", IdentityKind::Group, "interns")
        .await
        .unwrap();
    company.present(without_groups).await.unwrap();
    assert!(company.reads(&key, "secret").await && !company.reads(&key, "plain").await);
    for claims in [
        json!({"groups": null, "policy": null}),
        json!({"groups": null, "policy": "open", "hasgroups": true}),
    ] {
        assert!(company.present(claims).await.is_err());
    }
}
