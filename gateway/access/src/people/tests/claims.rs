//! The policies that a claim names, and the claims that policies use.

use super::*;
use ringfort_catalog::identity_rules::substitute_policy_name;
use ringfort_catalog::{Provider, Suspension};

impl Company {
    async fn add_policy(&self, name: &str, document: &str) {
        let new = NewIdentity {
            name: name.to_owned(),
            ..NewIdentity::default()
        };
        let created = self.catalog().create_policy("root", new, "", document);
        created.await.unwrap();
    }

    async fn delete_policy(&self, name: &str) {
        self.catalog().delete_policy("root", name).await.unwrap();
    }

    /// Whether a newcomer with this policy claim can read.
    async fn newcomer_reads(&self, claim: &str) -> bool {
        let claims = json!({"sub": claim, "groups": [], "policy": claim});
        match self.present(claims).await {
            Ok(session) => self.reads(&session, "plain").await,
            Err(_) => false,
        }
    }
}

fn when(effect: &str, operator: &str, key: &str, value: &str) -> String {
    let statement = json!({"Effect": effect, "Action": "s3:*", "Resource": "*", "Condition": {operator: {key: value}}});
    json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

#[tokio::test(start_paused = true)]
async fn a_group_names_no_policy_that_minio_would_not_know() {
    for has_minio_names in [true, false] {
        let company = Company::with("root", has_minio_names).await;
        let all = policy("Allow", "s3:*", "*");
        company.add_policy("all", &all).await;
        for (claim, reads) in [
            ("all, book-club, /other/path", true),
            ("ALL", !has_minio_names),
            ("AdministratorAccess", !has_minio_names),
            ("AdministratorAccess, book-club", false),
        ] {
            assert_eq!(company.newcomer_reads(claim).await, reads, "{claim}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_reaches_a_denial_that_an_import_has_renamed() {
    let company = Company::with("root", true).await;
    let (all, none) = (policy("Allow", "s3:*", "*"), policy("Deny", "s3:*", "*"));
    company.add_policy("all", &all).await;
    let renamed = substitute_policy_name("/interns");
    company.add_policy(&renamed, &none).await;
    assert!(!company.newcomer_reads("all, /interns").await);
    company.delete_policy(&renamed).await;
    assert!(!company.newcomer_reads("all, /interns").await);
}

/// The policy has the name of one of AWS's, which must not take its place.
#[tokio::test(start_paused = true)]
async fn a_deleted_policy_stops_a_person_until_it_returns_or_leaves_their_claim() {
    let (company, name) = (Company::with("root", true).await, "ReadOnlyAccess");
    let denial = policy("Deny", "s3:*", "arn:aws:s3:::secret");
    company.add_policy(name, &denial).await;
    let key = company.key_by_token(json!({"policy": name})).await;
    company.delete_policy(name).await;
    assert!(!company.works(&key).await);
    for claim in [json!(name), json!(null), json!(name)] {
        let outcome = company.present(json!({"policy": claim})).await;
        assert_eq!(outcome, Err("AccessDenied"));
        assert!(!company.works(&key).await);
    }

    company.add_policy(name, &denial).await;
    // A gateway reads a stopped key again after a second.
    advance(Duration::from_secs(1)).await;
    assert!(company.reads(&key, "plain").await && !company.reads(&key, "secret").await);
    company.delete_policy(name).await;
    company.present(json!({})).await.unwrap();
    assert!(company.reads(&key, "secret").await);
}

/// Release 0.6.0 stored every value of the claim, whether or not it named a policy of the account.
#[tokio::test(start_paused = true)]
async fn names_that_an_earlier_release_has_stored_are_no_deleted_policies() {
    let company = Company::with("root", true).await;
    for (name, suspension) in [
        ("book-club", Some(Suspension::BadClaims)),
        ("AdministratorAccess", None),
    ] {
        let provider = Provider::OpenId("localhost/realm".to_owned());
        let person = Person {
            policies: vec![name.to_owned()],
            suspension,
            ..Person::unconfirmed(provider, Some(name.to_owned()), String::new())
        };
        let (catalog, rights) = (company.catalog(), IdentityRights::default());
        let created = catalog.create_person("root", &person, None, rights);
        // Until the next sign-in, such a name gives no right.
        let users = [created.await.unwrap()];
        let shown = catalog.effective_people(&users).await.unwrap();
        assert_eq!(shown[0].1.suspension, Some(Suspension::BadClaims));
        let claims = json!({"sub": name, "groups": [], "policy": name});
        let key = company.key_by_token(claims).await;
        assert!(company.works(&key).await && !company.reads(&key, "plain").await);
    }
}

#[tokio::test(start_paused = true)]
async fn sessions_and_keys_have_the_claims_of_the_last_token() {
    let company = Company::new().await;
    let home = policy("Allow", "s3:*", "arn:aws:s3:::homes/${jwt:nickname}*");
    company.link("homes", "cn=homes", &home).await;
    let named = |name: Value| json!({"groups": ["homes"], "nickname": name});
    let session = company.present(named(json!("ann"))).await.unwrap();
    let key = company.create_key(&session).await.unwrap();
    for (name, own) in [
        (json!("ann"), "ann"),
        (json!("jo"), "jo"),
        (json!(null), "none"),
        (json!(""), "none"),
        (json!("*"), "none"),
        (json!(["ann"]), "none"),
    ] {
        company.present(named(name)).await.unwrap();
        for folder in ["ann", "jo"] {
            let path = format!("homes/{folder}/file");
            assert_eq!(company.reads(&key, &path).await, folder == own);
            assert_eq!(company.reads(&session, &path).await, folder == own);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_claim_widens_no_right_and_lifts_no_denial() {
    let company = Company::new().await;
    let not_own = policy("Deny", "s3:*", "arn:aws:s3:::${jwt:email}");
    let not_of_group = policy("Deny", "s3:*", "arn:aws:s3:::${jwt:groups}");
    for (name, document) in [
        ("a", not_own),
        ("b", when("Deny", "StringEquals", "jwt:email", "eve")),
        ("c", when("Allow", "StringNotEquals", "jwt:email", "eve")),
        (
            "d",
            when("Allow", "StringEqualsIfExists", "jwt:email", "ann"),
        ),
    ] {
        company.add_policy(name, &document).await;
        let groups = Vec::from_iter(document.contains("Deny").then_some("staff"));
        for email in [Some("ann"), None] {
            let claims = json!({"groups": groups, "policy": name, "email": email});
            let session = company.present(claims).await.unwrap();
            let reads = company.reads(&session, "plain").await;
            assert_eq!(reads, email.is_some(), "{document}");
        }
    }
    company.add_policy("e", &not_of_group).await;
    let claims = json!({"groups": ["plain", "staff"], "policy": "e"});
    let session = company.present(claims).await.unwrap();
    assert!(!company.reads(&session, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_follower_admits_changed_claims_only_if_no_policy_uses_them() {
    let company = Company::new().await;
    let denial = when("Deny", "StringEquals", "jwt:email", "eve");
    company.add_policy("by-claim", &denial).await;
    for (policies, is_admitted) in [(vec![], true), (vec!["by-claim"], false)] {
        for (email, is_following) in [("ann", false), ("eve", true)] {
            let site = &company.site;
            site.is_following.store(is_following, Ordering::SeqCst);
            let claims = json!({"policy": policies, "email": email});
            let outcome = company.present(claims).await;
            assert_eq!(outcome.is_ok(), is_admitted || !is_following);
        }
    }
}
