//! People from a directory in memory: the console's sign-in, the test of a name, and what operators see.

use super::*;
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;
use ringfort_access::oidc::Providers;
use ringfort_access::people::{Hooks, LdapPeople, People, PeopleConfig};
use ringfort_catalog::{
    CatalogError, GroupLink, IdentityError, IdentityRights, Person, Provider, Sharing, TokenFacts,
};
use ringfort_directory::{Answer, Directory, DirectoryError, Entry, EntryKey};
use ringfort_s3::names::BucketName;

const STAFF: &str = "cn=staff,dc=example";
const PASSWORD: &str = " pass word ";

/// Has one entry, or fails.
struct OneEntry(Mutex<Result<Entry, DirectoryError>>);

impl Directory for OneEntry {
    fn address(&self) -> String {
        "memory".to_owned()
    }

    fn probe(&self) -> Answer<'_, ()> {
        ready(self.0.lock().clone().map(drop)).boxed()
    }

    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        password: &'a str,
        _: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        self.find(
            EntryKey::Login(if password == PASSWORD { login } else { "" }),
            None,
        )
    }

    fn find<'a>(&'a self, key: EntryKey<'a>, _: Option<&'a str>) -> Answer<'a, Option<Entry>> {
        let is_meant =
            |it: &Entry| [EntryKey::Login(&it.login), EntryKey::Id(&it.id)].contains(&key);
        ready(self.0.lock().clone().map(|it| Some(it).filter(is_meant))).boxed()
    }

    fn find_group<'a>(&'a self, _: &'a str) -> Answer<'a, Option<String>> {
        ready(Ok(None)).boxed()
    }

    fn listing<'a>(&'a self, _: &'a Entry, _: &'a [String], _: bool) -> Answer<'a, Vec<String>> {
        ready(Ok(Vec::new())).boxed()
    }

    fn shows_members<'a>(&'a self, group: &'a str) -> Answer<'a, bool> {
        let is_staff = ringfort_catalog::dn_key(group).is_some_and(|it| it == STAFF);
        // As on many servers, a group goes with its last member.
        let shows = |it: Entry| is_staff && !it.groups.is_empty();
        ready(self.0.lock().clone().map(shows)).boxed()
    }
}

impl Hooks for OneEntry {
    fn is_following(&self) -> BoxFuture<'_, Result<bool, CatalogError>> {
        ready(Ok(false)).boxed()
    }

    fn create_built_in<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
    ) -> BoxFuture<'a, Result<bool, IdentityError>> {
        ready(Ok(false)).boxed()
    }
}

/// People become users of the account `firm`, whose group `staff` may read.
struct Company {
    process: Process,
    service: Arc<IdentityService>,
    directory: Arc<OneEntry>,
}

impl Company {
    async fn new() -> Self {
        let directory = Arc::new(OneEntry(Mutex::new(Ok(Entry {
            id: "1".to_owned(),
            dn: "uid=ann,dc=example".to_owned(),
            login: "ann".to_owned(),
            is_disabled: false,
            groups: vec![STAFF.to_owned()],
        }))));
        let config = PeopleConfig {
            account: "firm".to_owned(),
            ldap: Some(LdapPeople {
                directory: directory.clone(),
                check_every: LdapPeople::CHECK_EVERY,
                keys_last: LdapPeople::KEYS_LAST,
            }),
            openid: None,
        };
        let catalog = OneNode::default().catalog();
        let people = People::new(catalog.clone(), config, directory.clone());
        let service =
            IdentityService::with_providers(catalog, Providers::new(&[], &[]), people, None);
        let process = Process::with_identities(Arc::clone(&service), TOKEN);
        process.administrator("firm").await;
        let company = Self {
            process,
            service,
            directory,
        };
        company
            .change(json!({"change": "create-group", "name": "staff"}))
            .await;
        company.change(json!({"change": "attach", "policy": "AmazonS3ReadOnlyAccess", "to": {"group": "staff"}})).await;
        company
    }

    async fn with_ann() -> Self {
        let company = Self::new().await;
        company.link("link-group", STAFF).await;
        company.check().await;
        assert_eq!(company.sign_in("ann", PASSWORD).await.status, 200);
        company
    }

    async fn call(&self, route: &str, body: Value) -> Reply {
        let bearer = format!("Bearer {TOKEN}");
        self.process
            .send(route, &[("authorization", &bearer)], &body)
            .await
    }

    async fn change(&self, change: Value) -> Reply {
        self.call("POST identities/firm", change).await
    }

    async fn link(&self, change: &str, dn: &str) -> u16 {
        self.change(json!({"change": change, "group": "staff", "link": format!("ldap:{dn}")}))
            .await
            .status
    }

    async fn test(&self, name: &str) -> Value {
        self.call(&format!("GET people/{name}"), Value::Null)
            .await
            .body
    }

    async fn sign_in(&self, username: &str, password: &str) -> Reply {
        let body = json!({"method": "ldap", "username": username, "password": password});
        self.process
            .send("POST session", &[("x-ringfort-request", "1")], &body)
            .await
    }

    async fn check(&self) {
        self.service.people.check().await.unwrap();
    }

    fn edit(&self, edit: impl Fn(&mut Entry)) {
        edit(self.directory.0.lock().as_mut().unwrap());
    }
}

#[track_caller]
fn says(value: &Value, words: &str) {
    assert!(value.to_string().contains(words), "{value}");
}

#[tokio::test(start_paused = true)]
async fn the_form_admits_a_person_and_tells_a_stranger_nothing() {
    let company = Company::with_ann().await;
    assert_eq!(
        company.call("GET sign-in", Value::Null).await.body["has_ldap"],
        true
    );
    let session = company.sign_in("ann", PASSWORD).await.body;
    assert_eq!(
        json!([session["kind"], session["name"], session["rights"]]),
        json!(["ldap", "ann", []])
    );
    assert_eq!(
        session["person"]["keys_pause_ms"],
        company.test("ann").await["person"]["keys_pause_ms"]
    );

    let body = json!({"method": "ldap", "username": "ann", "password": PASSWORD});
    assert_eq!(
        company.process.send("POST session", &[], &body).await.body["code"],
        "CrossSite"
    );
    let (wrong, unknown) = (
        company.sign_in("ann", PASSWORD.trim()).await,
        company.sign_in("bob", PASSWORD).await,
    );
    assert_eq!(
        (wrong.status, unknown.status, wrong.body),
        (403, 403, unknown.body)
    );
    let mut status = 0;
    for _ in 0..20 {
        status = company.sign_in("ann", "wrong").await.status;
    }
    assert_eq!(status, 429);
}

#[tokio::test(start_paused = true)]
async fn a_test_says_what_to_change_and_creates_nobody() {
    let company = Company::new().await;
    says(&company.test("bob").await["problems"], "--ldap-user-filter");
    says(&company.test("ann").await["problems"], "--link");
    assert_eq!(
        company.link("link-group", "CN=Staff, DC=example").await,
        200
    );
    let test = company.test("ann").await;
    assert_eq!(
        json!([test["problems"], test["user"], test["user_exists"]]),
        json!([[], "ann", false])
    );
    assert_eq!(
        test["policies"],
        json!(["AmazonS3ReadOnlyAccess (group staff)"])
    );
    says(&test["warnings"], "paused");
    assert!(
        company
            .process
            .catalog
            .people("firm")
            .await
            .unwrap()
            .is_empty()
    );

    company
        .change(json!({"change": "create-user", "name": "ann"}))
        .await;
    let name = company.test("ann").await["user"]
        .as_str()
        .unwrap()
        .to_owned();
    says(&company.sign_in("ann", PASSWORD).await.body["arn"], &name);
    assert!(name.starts_with("ldap-") && company.test(&name).await["problems"] == json!([]));
    company
        .change(json!({"change": "disable-user", "name": name}))
        .await;
    says(&company.test("ann").await["problems"], "user enable");
    company.edit(|it| it.groups.clear());
    says(
        &company.test("ann").await["warnings"],
        "Only the denials of the group staff",
    );
    company.edit(|it| it.is_disabled = true);
    says(
        &company.test("ann").await["problems"],
        "disabled in the directory",
    );
    *company.directory.0.lock() = Err(DirectoryError::Unavailable("it is down".to_owned()));
    says(&company.test("ann").await["problems"], "it is down");
}

#[tokio::test(start_paused = true)]
async fn lists_show_links_and_people() {
    let company = Company::with_ann().await;
    let list = company.call("GET identities/firm", Value::Null).await.body;
    assert_eq!(list["groups"][0]["links"], json!([format!("ldap:{STAFF}")]));
    assert_eq!(
        list["users"][0]["person"]["linked_groups"],
        json!(["staff"])
    );
    let leave = json!({"change": "remove-from-group", "user": "ann", "group": "staff"});
    says(&company.change(leave).await.body, "a link keeps them");
    assert_eq!(company.link("link-group", "staff").await, 400);
    assert_eq!(
        company.link("unlink-group", "CN=Staff, DC=example").await,
        200
    );
    assert_eq!(company.link("unlink-group", STAFF).await, 404);
    assert_eq!(company.test("ann").await["policies"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn tidying_up_lifts_no_denial() {
    let company = Company::with_ann().await;
    let document = r#"{"Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#;
    let create = json!({"change": "set-policy", "name": "closed", "document": document});
    assert_eq!(company.change(create).await.status, 200);
    let attach = json!({"change": "attach", "policy": "closed", "to": {"group": "staff"}});
    assert_eq!(company.change(attach).await.status, 200);
    let (catalog, former) = (&company.process.catalog, "cn=former,dc=example");
    let group = catalog.identity("firm", IdentityKind::Group, "staff").await;
    let link = |links: &mut Vec<GroupLink>| links.push(GroupLink::Ldap(former.to_owned()));
    catalog
        .edit_group_links(&group.unwrap(), &link)
        .await
        .unwrap();

    assert_eq!(company.link("unlink-group", STAFF).await, 409);
    assert_eq!(company.link("unlink-group", former).await, 200);
    assert_eq!(company.link("unlink-group", STAFF).await, 409);
    let delete = json!({"change": "delete-group", "name": "staff"});
    assert_eq!(company.change(delete.clone()).await.status, 409);

    let detach = json!({"change": "detach", "policy": "closed", "from": {"group": "staff"}});
    assert_eq!(company.change(detach).await.status, 200);
    assert_eq!(company.change(delete).await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn only_a_group_that_the_directory_confirms_is_linked() {
    let company = Company::new().await;
    assert_eq!(company.link("link-group", "cn=stuff,dc=example").await, 400);
    *company.directory.0.lock() = Err(DirectoryError::Unavailable("it is down".to_owned()));
    assert_eq!(company.link("link-group", STAFF).await, 503);
    let linked = company.process.catalog.linked_groups("firm").await.unwrap();
    assert_eq!(linked.links().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_explanation_says_that_keys_are_stopped() {
    let company = Company::with_ann().await;
    let (catalog, name) = (&company.process.catalog, BucketName::parse("one").unwrap());
    let sharing = Sharing::new(Default::default(), "firm");
    catalog
        .create_bucket(&name, "firm", &Default::default(), None, &sharing)
        .await
        .unwrap();
    let key = catalog.create_user_key(
        "firm",
        "ann",
        NewKey::drawn(Role::ByPolicy),
        KeyTerms::default(),
    );
    let key = key.await.unwrap();
    for (is_disabled, reason) in [
        (false, "of group staff"),
        (true, "suspended (disabled in the directory)"),
    ] {
        company.edit(|it| it.is_disabled = is_disabled);
        company.check().await;
        for (field, value) in [("user", "ann"), ("access_key", &key.id)] {
            let request = json!({"action": "s3:ListBucket", field: value});
            let explained = company
                .call("POST buckets/one/policy/explain", request)
                .await
                .body;
            assert_eq!(explained["is_allowed"], !is_disabled, "{explained}");
            says(&explained["reason"], reason);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_policy_in_a_claim_shows_as_a_suspension() {
    let company = Company::new().await;
    let document = r#"{"Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#;
    let create = json!({"change": "set-policy", "name": "closed", "document": document});
    assert_eq!(company.change(create).await.status, 200);
    let provider = Provider::OpenId("idp.test".to_owned());
    let person = Person {
        suspension: None,
        policies: vec!["AmazonS3FullAccess".to_owned(), "closed".to_owned()],
        keys_last_ms: u64::MAX,
        token: Some(TokenFacts {
            names_aws_policy: true,
            ..TokenFacts::default()
        }),
        ..Person::unconfirmed(provider, Some("1".to_owned()), "bob".to_owned())
    };
    let catalog = &company.process.catalog;
    let created = catalog.create_person("firm", &person, None, IdentityRights::default());
    created.await.unwrap();

    let shown = async || {
        let list = company.call("GET identities/firm", Value::Null).await.body;
        [&list["users"][0], &company.test("bob").await].map(|it| it["person"].clone())
    };
    for person in shown().await {
        assert_eq!(person["is_paused"], false, "{person}");
    }
    let delete = json!({"change": "delete-policy", "name": "closed"});
    assert_eq!(company.change(delete).await.status, 200);
    for person in shown().await {
        assert_eq!(person["is_paused"], true, "{person}");
        says(&person["suspension"], "deleted policy");
    }
}

#[tokio::test(start_paused = true)]
async fn a_test_calls_no_key_paused_that_still_works() {
    let company = Company::with_ann().await;
    company.edit(|it| it.is_disabled = true);
    let test = company.test("ann").await;
    assert_eq!(test["person"]["is_paused"], false);
    says(&test["warnings"], "until the next check");
    company.check().await;
    assert_eq!(company.test("ann").await["person"]["is_paused"], true);
}
