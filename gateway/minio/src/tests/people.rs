//! The exports have the forms that MinIO 2025-01 writes with LDAP and with OpenID Connect.

use super::directory::{FakeDirectory, people};
use super::identities::{allowed, destination, export};
use super::policies::statement;
use super::{bucket, skipped, with_request};
use crate::{IamDestination, IamReport, apply_identities, correct_boundaries, plan_identities};
use ringfort_access::authorization::identity::{IdentityDecision, ask};
use ringfort_access::people::{OpenIdPeople, People, PeopleConfig};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{
    Catalog, Identity, IdentityKind, KeyTerms, NewIdentity, NewKey, Person, Provider, Role,
    count_max,
};
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) const STAFF: &str = "cn=Staff,dc=example";
const INTERNS: &str = "cn=interns,dc=example";
const ANN: &str = "uid=ann,dc=example";

fn policy(written: &str) -> Value {
    json!({"Version": "2012-10-17", "Statement": [statement(written)]})
}

fn key_of(login: &str, groups: &[&str]) -> Value {
    let dn = format!("uid={},dc=example", login.to_lowercase());
    let claims = json!({"ldapUser": dn, "ldapActualUser": dn, "ldapUsername": login, "sa-policy": "inherited-policy"});
    json!({"parent": dn, "secretKey": "secret123", "status": "on", "groups": groups, "claims": claims})
}

/// `eve` has no key, and may delete nothing.
fn source() -> Value {
    let mut tables = json!({
        "policies": {"all": policy("Allow s3:* *"), "keep": policy("Deny s3:DeleteObject *"), "closed": policy("Deny s3:* new/secret")},
        "group_mappings": {STAFF: {"policy": "all"}, INTERNS: {"policy": "closed"}, "cn=none,dc=example": {"policy": ""}},
        "stsuser_mappings": {"uid=eve,dc=example": {"policy": "keep"}},
        "svcaccts": {
            "of-ann": key_of("ANN", &[STAFF]), "reader": key_of("ann", &[STAFF]), "off": key_of("ann", &[STAFF]),
            "expired": key_of("ann", &[STAFF]), "of-bob": key_of("bob", &[STAFF]), "of-leaver": key_of("leaver", &[STAFF]),
        },
    });
    tables["svcaccts"]["reader"]["sessionPolicy"] = policy("Allow s3:GetObject *");
    tables["svcaccts"]["off"]["status"] = json!("off");
    tables["svcaccts"]["expired"]["expiration"] = json!("2020-01-01T00:00:00Z");
    tables
}

pub(super) struct Company {
    pub(super) catalog: Catalog,
    pub(super) directory: Arc<FakeDirectory>,
    people: Arc<People>,
}

impl Company {
    /// `bob` has become an intern since MinIO has last looked.
    pub(super) fn new() -> Self {
        let (catalog, directory) = (
            OneNode::default().catalog(),
            Arc::new(FakeDirectory::default()),
        );
        directory.add("ann", &[STAFF]);
        directory.add("bob", &[STAFF, INTERNS]);
        Self {
            people: people(&catalog, &directory),
            catalog,
            directory,
        }
    }

    async fn import(&self, origin: &str, tables: &Value) -> IamReport {
        let (export, buckets) = (export(tables), ["new".to_owned()]);
        let destination = IamDestination {
            people: self.people.config(),
            ..destination(origin, &buckets)
        };
        let planned = plan_identities(&self.catalog, &export, &destination).await;
        let applied = apply_identities(&self.catalog, &export, &destination).await;
        assert_eq!(applied.as_ref().unwrap(), &planned.unwrap());
        applied.unwrap()
    }

    async fn check(&self) {
        assert_eq!(self.people.check().await.unwrap(), None);
    }

    async fn user(&self, name: &str) -> Identity {
        let found = self.catalog.identity("root", IdentityKind::User, name);
        found.await.unwrap()
    }

    /// Whether a new key of this person is allowed a request.
    pub(super) async fn newcomer_may(&self, login: &str, request: &str) -> bool {
        let dn = format!("uid={login},dc=example");
        let user = self.people.enrol(&dn).await.unwrap().unwrap();
        self.check().await;
        let new = NewKey::drawn(Role::ByPolicy);
        let key = self
            .catalog
            .create_user_key("root", &user.name, new, KeyTerms::default());
        let id = key.await.unwrap().id;
        let key = self.catalog.access_key(&id).await.unwrap().unwrap();
        let decision = with_request(request, |request| ask(&key, request));
        matches!(decision, IdentityDecision::Allowed(_))
    }
}

#[tokio::test(start_paused = true)]
async fn keys_wait_for_the_directory_and_then_gain_no_right() {
    let company = Company::new();
    let catalog = &company.catalog;
    bucket(catalog, "old").await;
    company.check().await;
    let report = company.import("one", &source()).await;
    assert!(skipped(&report.omissions).is_empty(), "{report:?}");
    assert_eq!(
        [report.users, report.groups, report.service_accounts],
        [4, 2, 6]
    );
    assert!(
        report
            .omissions
            .iter()
            .any(|it| it.reason.contains("paused until"))
    );
    assert!(allowed(catalog, "GetObject new/k").await.is_empty());

    company.check().await;
    assert_eq!(
        allowed(catalog, "GetObject new/k").await,
        ["of-ann", "of-bob", "reader"]
    );
    assert_eq!(allowed(catalog, "PutObject new/secret").await, ["of-ann"]);
    assert!(allowed(catalog, "GetObject old/k").await.is_empty());
    assert_eq!(company.user("ann").await.keys.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn people_who_sign_in_later_get_no_more_than_in_minio() {
    let company = Company::new();
    bucket(&company.catalog, "old").await;
    company.import("one", &source()).await;
    company.directory.add("eve", &[STAFF]);
    company.directory.add("zoe", &[STAFF]);
    assert!(company.newcomer_may("zoe", "DeleteObject new/k").await);
    assert!(!company.newcomer_may("zoe", "GetObject old/k").await);
    assert!(company.newcomer_may("eve", "GetObject new/k").await);
    assert!(!company.newcomer_may("eve", "DeleteObject new/k").await);
}

#[tokio::test(start_paused = true)]
async fn another_attempt_keeps_the_confirmation_and_follows_the_source() {
    let (company, mut tables) = (Company::new(), source());
    company.import("one", &tables).await;
    company.check().await;
    let before = company.user("ann").await;
    tables["svcaccts"].as_object_mut().unwrap().remove("reader");
    tables["stsuser_mappings"][ANN] = json!({"policy": "keep"});
    tables["users"] = json!({"bob": {"secretKey": "secret123", "status": "enabled"}});
    let report = company.import("one", &tables).await;
    assert_eq!(skipped(&report.omissions), ["user bob"]);
    let after = company.user("ann").await;
    assert_eq!(
        (&after.id, after.person().unwrap()),
        (&before.id, before.person().unwrap())
    );
    assert_eq!(
        allowed(&company.catalog, "GetObject new/k").await,
        ["of-ann", "of-bob"]
    );
    assert_eq!(
        allowed(&company.catalog, "DeleteObject new/k").await,
        ["of-bob"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_local_user_is_not_adopted_and_the_persons_folder_stays_theirs() {
    let (company, mut tables) = (Company::new(), source());
    let new = NewIdentity {
        name: "ann".to_owned(),
        ..NewIdentity::default()
    };
    let local = company
        .catalog
        .create_identity("root", IdentityKind::User, new);
    let local = local.await.unwrap();
    tables["users"] = json!({"bob": {"secretKey": "secret123", "status": "enabled"}});
    tables["policies"]["all"] = policy("Allow s3:* new/${aws:username}/*");
    for _ in 0..2 {
        company.import("one", &tables).await;
        company.check().await;
        assert_eq!(company.user("ann").await, local);
        assert_eq!(company.user("bob").await.person().unwrap(), None);
        let request = "PutObject new/ann/k aws:username=ldap-1 ldap:username=ann ldap:user=dn";
        assert!(
            allowed(&company.catalog, request)
                .await
                .contains(&"of-ann".to_owned())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_person_who_has_a_user_keeps_it_and_their_denials() {
    let (company, mut tables) = (Company::new(), source());
    let before = company.people.enrol(ANN).await.unwrap().unwrap();
    tables["stsuser_mappings"][ANN] = json!({"policy": "keep,all"});
    let report = company.import("one", &tables).await;
    for item in ["user uid=ann,dc=example", "service account of-ann"] {
        assert!(skipped(&report.omissions).contains(&item), "{item}");
    }
    let after = company.user("ann").await;
    assert_eq!(
        (&after.id, after.person().unwrap()),
        (&before.id, before.person().unwrap())
    );
    assert!(after.keys.is_empty() && after.attached.is_empty());
    assert!(company.newcomer_may("ann", "GetObject new/k").await);
    assert!(!company.newcomer_may("ann", "DeleteObject new/k").await);
}

#[tokio::test(start_paused = true)]
async fn a_dn_that_is_already_linked_gets_another_group_only_for_a_denial() {
    let company = Company::new();
    let mut tables = source();
    (tables["svcaccts"], tables["stsuser_mappings"]) = (json!({}), json!({}));
    company.import("one", &tables).await;
    tables["policies"]["closed"] = policy("Deny s3:* new/other");
    let report = company.import("two", &tables).await;
    assert_eq!(report.groups, 1);
    assert!(skipped(&report.omissions).contains(&"group cn=Staff,dc=example"));
    assert!(!company.newcomer_may("bob", "GetObject new/other").await);
}

#[tokio::test(start_paused = true)]
async fn two_spellings_of_a_dn_with_different_policies_deny_everything() {
    let (company, mut tables) = (Company::new(), source());
    tables["group_mappings"]["CN=Staff, DC=example"] = json!({"policy": "all"});
    tables["group_mappings"]["CN=interns,DC=example"] = json!({"policy": "all"});
    let report = company.import("one", &tables).await;
    assert_eq!(skipped(&report.omissions), ["group cn=interns,dc=example"]);
    company.check().await;
    assert_eq!(
        allowed(&company.catalog, "PutObject new/k").await,
        ["of-ann"]
    );
}

#[tokio::test(start_paused = true)]
async fn no_group_is_linked_unless_all_of_them_fit() {
    let (company, mut tables) = (Company::new(), source());
    for number in 0..count_max(IdentityKind::Group) {
        tables["group_mappings"][format!("cn=a{number},dc=example")] = json!({"policy": "all"});
    }
    let export = export(&tables);
    let report = apply_identities(&company.catalog, &export, &destination("one", &[])).await;
    assert_eq!(report.unwrap().users, 0);
    let linked = company.catalog.linked_groups("root").await.unwrap();
    assert_eq!(linked.links().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_report_says_what_is_missing_for_the_keys_to_work() {
    let (company, export) = (Company::new(), export(&source()));
    let elsewhere = PeopleConfig {
        account: "staff".to_owned(),
        ..company.people.config().clone()
    };
    for (people, advice) in [
        (&PeopleConfig::default(), "--ldap-url"),
        (&elsewhere, "--people-account root"),
    ] {
        let destination = IamDestination {
            people,
            ..destination("one", &[])
        };
        let report = apply_identities(&company.catalog, &export, &destination)
            .await
            .unwrap();
        let mut losses = report.omissions.iter().filter(|it| !it.is_note);
        assert!(losses.any(|it| it.reason.contains(advice)), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn paused_keys_show_that_a_later_import_has_the_same_source() {
    let (company, later) = (Company::new(), ["later".to_owned()]);
    bucket(&company.catalog, "later").await;
    company.import("one", &source()).await;
    let (export, destination) = (export(&source()), destination("two", &later));
    let corrected = correct_boundaries(&company.catalog, Some(&export), &destination, true);
    corrected.await.unwrap();
    company.check().await;
    assert_eq!(
        allowed(&company.catalog, "PutObject later/k").await,
        ["of-ann", "of-bob"]
    );
}

#[tokio::test(start_paused = true)]
async fn keys_from_openid_wait_for_a_sign_in_whose_claim_decides() {
    let company = Company::new();
    let catalog = &company.catalog;
    bucket(catalog, "old").await;
    let key = |parent: &str| {
        let claims = json!({"iss": "https://idp.test/realm/", "sub": parent, "policy": "all", "sa-policy": "inherited-policy"});
        json!({"parent": parent, "secretKey": "secret123", "status": "on", "claims": claims})
    };
    let mut tables = json!({
        "policies": {"all": policy("Allow s3:* *"), "home": policy("Allow s3:* new/${aws:userid}/*"), "taken": policy("Deny s3:* *")},
        "stsuser_mappings": {"ann": {"policy": "all"}, "bob": {"policy": "home"}, "eve": {"policy": "all,taken"},
            "without-keys": {"policy": "all"}, "tls:app": {"policy": "all"}},
        "svcaccts": {"of-ann": key("ann"), "of-bob": key("bob"), "of-eve": key("eve"), "of-role": key("zoe")},
    });
    tables["svcaccts"]["of-role"]["claims"]["roleArn"] = json!("arn:minio:iam:::role/x");
    let new = NewIdentity {
        name: "taken".to_owned(),
        ..NewIdentity::default()
    };
    let text = policy("Allow s3:* *").to_string();
    catalog.create_policy("root", new, "", &text).await.unwrap();
    let report = company.import("one", &tables).await;
    assert_eq!(
        skipped(&report.omissions).join(", "),
        "service account of-role, service account of-bob, user bob, people from idp.test/realm, user tls:app"
    );
    assert!(allowed(catalog, "GetObject new/k").await.is_empty());

    let provider = Provider::OpenId("idp.test/realm".to_owned());
    let mut person = Person::unconfirmed(provider, Some("ann".to_owned()), String::new());
    (person.suspension, person.keys_last_ms) = (None, u64::MAX);
    for (policies, keys) in [(vec!["all".to_owned()], 1), (Vec::new(), 0)] {
        person.policies = policies;
        let user = company.user(&person.user_names()[0]).await;
        catalog.set_person(&user, &person).await.unwrap();
        catalog.settle_keys().await.unwrap();
        assert_eq!(allowed(catalog, "GetObject new/k").await.len(), keys);
        assert!(allowed(catalog, "GetObject old/k").await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_without_users_prepares_the_boundary_for_newcomers() {
    let catalog = OneNode::default().catalog();
    bucket(&catalog, "old").await;
    let people = PeopleConfig {
        openid: Some(OpenIdPeople {
            issuer: "https://idp.test/realm".parse().unwrap(),
            audience: "store".to_owned(),
            groups_claim: None,
            policy_claim: Some("policy".to_owned()),
            has_minio_names: false,
            scopes: Vec::new(),
            keys_last: OpenIdPeople::KEYS_LAST,
        }),
        ..PeopleConfig::default()
    };
    let all = policy("Allow s3:* *");
    let policies =
        json!({"all": all, "readwrite": all, "consoleAdmin": policy("Allow s3:GetObject *")});
    let export = export(&json!({ "policies": policies }));
    let destination = IamDestination {
        people: &people,
        ..destination("one", &[])
    };
    let applied = apply_identities(&catalog, &export, &destination).await;
    assert!(skipped(&applied.unwrap().omissions).is_empty());

    // Somebody has replaced `consoleAdmin`, so a sign-in must not create the original.
    for claimed in ["all", "readwrite", "consoleAdmin"] {
        let provider = Provider::OpenId("idp.test/realm".to_owned());
        let person = Person {
            policies: vec![claimed.to_owned()],
            ..Person::unconfirmed(provider, None, String::new())
        };
        let boundaries = catalog.import_boundaries("root", &person).await.unwrap();
        let names = Vec::from_iter(boundaries.iter().map(|it| it.name.as_str()));
        assert_eq!(names, ["minio-other-buckets"], "{claimed}");
    }
}
